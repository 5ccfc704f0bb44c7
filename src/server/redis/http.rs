//! Serves the same cluster over HTTP: the routes of [`server::http`](crate::server::http), without `/peer`.
//!
//! Requests go through the event loop like Redis commands, so a write that one protocol has acknowledged is visible to both.
//!
//! # Caveats
//! - The consistency level is the server's. A request with its own `consistency` or `timeout` is rejected with E401.
//! - `/status`, `/ring` and `/members` return what the prompt's commands of these names print with `--format json`.

use serde_json::Value as Json;
use tokio::sync::oneshot::Sender;

use super::engine::HttpCall;
use super::event_loop::{ENDED, LoopHandle, ServerInfo};
use super::prompt;
use crate::api::recording::Recording;
use crate::api::{Diagnostic, Error, ErrorCode, KeyRequest, OpReport};
use crate::command::render::json;
use crate::command::{CommandError, escape};
use crate::server::prometheus::figure;
use crate::server::service::{AdminChange, ListedKeys, Service, StatusView};
use crate::types::{Key, Time};

impl LoopHandle {
    /// Passes a call to the engine and waits for the result. Fails with `lost` if the loop ends meanwhile.
    async fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(Sender<T>) -> HttpCall + Send + 'static,
        lost: fn() -> Error,
    ) -> Result<T, Error> {
        self.run(|event_loop, reply| event_loop.http_calls.push(call(reply))).await?.ok_or_else(lost)
    }

    async fn server_info(&self) -> Option<ServerInfo> {
        self.run(|event_loop, reply| _ = reply.send(event_loop.server_info().clone())).await.ok()?
    }

    /// Executes one statement of the prompt.
    async fn execute(&self, line: &str) -> Result<Json, Error> {
        let Some(statement) = prompt::statements(line.as_bytes()).next() else { return Ok(Json::Null) };
        let statement = statement.map_err(relayed)?;
        let name = statement.spec.name;
        let response = self.call(|reply| HttpCall::Execute { statement, reply }, unknown_outcome).await?;
        let rendered = json::render(name, &response.map_err(relayed)?);
        Ok(serde_json::from_slice(&rendered).unwrap_or_default())
    }
}

impl Service for LoopHandle {
    async fn request(&self, request: KeyRequest, timeout: Option<Time>) -> Result<OpReport, Error> {
        if request.options.level.is_some() || timeout.is_some() {
            let error = Diagnostic::new(ErrorCode::Usage, "consistency and timeout cannot be set per request");
            return Err(Error::Relayed(error.hint("omit them, or start the server with --consistency")));
        }

        // If the loop ends meanwhile, a read has simply failed, but a write may have been stored.
        let lost = if request.action.is_write() { unknown_outcome } else { || ENDED };
        self.call(|reply| HttpCall::Request { request, reply }, lost).await?
    }

    async fn view(&self, view: StatusView) -> Result<Json, Error> {
        match view {
            StatusView::Status => self.execute("nodes").await,
            StatusView::Ring => self.execute("ring").await,
            StatusView::Members => self.execute("members").await,
        }
    }

    async fn snapshot(&self) -> Result<Recording, Error> {
        let events = self.call(|reply| HttpCall::Snapshot { reply }, || ENDED).await?;
        Ok(Recording::of_state("The cluster of kvsim serve".to_owned(), events))
    }

    async fn metrics(&self) -> String {
        let Some(ServerInfo { clients, counters, engine, .. }) = self.server_info().await else { return String::new() };
        let keys = engine.databases.iter().map(|(_, count)| count.keys).sum();
        [
            figure("nodes", "Nodes in the cluster.", engine.nodes as u64),
            figure("nodes_up", "Nodes that are up.", engine.nodes_up as u64),
            figure("keys", "Estimated number of keys: stored copies divided by replicas per key.", keys),
            figure("log_bytes", "Size of all logs in bytes.", engine.log_bytes),
            figure("redis_clients", "Redis clients that are connected.", clients as u64),
            figure("redis_connections_total", "Redis clients that have connected.", counters.connections),
            figure(
                "redis_connections_refused_total",
                "Connections refused because of the client limit.",
                counters.rejected,
            ),
            figure("redis_commands_total", "Commands received from Redis clients.", counters.commands),
            figure("redis_errors_total", "Commands answered with an error.", counters.errors),
            figure("redis_malformed_total", "Connections closed because of a protocol error.", counters.malformed),
            figure("redis_received_bytes_total", "Bytes received from Redis clients.", counters.received_bytes),
            figure("redis_sent_bytes_total", "Bytes sent to Redis clients.", counters.sent_bytes),
        ]
        .concat()
    }

    async fn health(&self) -> Result<(), Error> {
        let engine = self.server_info().await.ok_or(ENDED)?.engine;
        match (engine.nodes, engine.nodes_up) {
            (0, _) => Err(Error::NoNodes),
            (_, 0) => Err(engine.failure.map_or(Error::AllDown, Error::Relayed)),
            _ => Ok(()),
        }
    }

    async fn keys(&self, after: Option<Key>, limit: usize) -> Result<ListedKeys, Error> {
        self.call(move |reply| HttpCall::List { after, limit, reply }, || ENDED).await
    }

    async fn change(&self, change: AdminChange) -> Result<Json, Error> {
        match change {
            AdminChange::Remove { labels, force } => {
                // The names come from the URL. Unquoted, they could add flags or statements to the line.
                let labels: Vec<_> = labels.iter().map(|label| escape::word(label.as_bytes())).collect();
                let force = if force { " --force" } else { "" };
                self.execute(&format!("removenode {}{force}", labels.join(" "))).await
            }
            AdminChange::Repair => self.execute("repair").await,
            AdminChange::Clear => self.execute("clear --data --yes").await,
        }
    }
}

fn relayed(error: CommandError) -> Error {
    if let CommandError::Cluster(error) = error { error } else { Error::Relayed(error.diagnostic()) }
}

/// Returns the error for a change that was running when the loop ended.
fn unknown_outcome() -> Error {
    Error::WriteUnanswered { asked: "the server shut down before the result was known".to_owned() }
}
