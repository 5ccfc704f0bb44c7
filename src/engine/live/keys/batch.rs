//! Batches: concurrent requests, each on its own connection to the first node of its route.

use kvsim_core::types::Time;
use kvsim_sim::api::{Error, KeyAction, KeyRequest, OpReport};

use super::is_declined;
use crate::engine::live::http::{NoResponse, NodeRequest, NodeResponse};
use crate::engine::live::{LiveClient, NodeAddr};

/// The result of one request in a batch.
pub(crate) struct BatchReply {
    /// The name of the node that was asked.
    pub name: String,
    pub result: Result<OpReport, Error>,
}

impl LiveClient {
    /// Sends gets, puts and deletes at once, and returns one element for each request.
    ///
    /// `None` means that the request was not sent, or failed without effect. The caller may repeat
    /// it with [`LiveClient::request`], which also tries the other nodes.
    pub(crate) fn request_batch(&mut self, requests: &[KeyRequest]) -> Vec<Option<BatchReply>> {
        self.refresh();
        let mut replies: Vec<_> = requests.iter().map(|_| None).collect();
        let mut nodes = Vec::new();
        let mut http_requests = Vec::new();
        // Stop at the first request that cannot be batched, so that the indexes stay aligned.
        for request in requests {
            let Some((node, request)) = self.first_attempt(request) else { break };
            nodes.push(node);
            http_requests.push(request);
        }

        let started = self.http.now();
        let attempts = nodes.iter().zip(http_requests).map(|(node, request)| {
            // Give up early on a node that did not answer last time, but only for a read, which can
            // then go to another node.
            let wait =
                if request.is_repeatable { self.timeout_for(node) } else { self.full_timeout() };
            (node, request, wait)
        });
        let responses = self.http.send_all(attempts.collect());
        for (index, (node, response)) in nodes.into_iter().zip(responses).enumerate() {
            let result = self.batch_result(&requests[index], &node, response, started);
            replies[index] = result.map(|result| BatchReply { name: node.name, result });
        }
        replies
    }

    /// Returns the node to ask first and the request for it, or `None` if it cannot be batched.
    fn first_attempt(
        &mut self,
        KeyRequest { key, action, options }: &KeyRequest,
    ) -> Option<(NodeAddr, NodeRequest)> {
        let level = options.level.unwrap_or_default();
        let request = match action {
            KeyAction::Get => self.read_request(key, level, options.cache),
            KeyAction::Put(value) => self.write_request(key, Some(value), options),
            KeyAction::Delete => self.write_request(key, None, options),
            KeyAction::Change(_) | KeyAction::Transaction(_) => return None,
        };
        let route = self.route(key, options, action.is_write()).ok()?;
        Some((route.into_iter().next()?, request))
    }

    /// Returns the result of a request, or `None` if it has failed and is safe to send again.
    fn batch_result(
        &mut self,
        KeyRequest { key, action, .. }: &KeyRequest,
        node: &NodeAddr,
        response: Result<NodeResponse, NoResponse>,
        started: Time,
    ) -> Option<Result<OpReport, Error>> {
        let is_write = action.is_write();
        let response = match response {
            Ok(response) if !is_declined(&response, is_write) => response,
            Err(failure) if is_write && failure.may_have_arrived() => {
                self.observe(node, Some(&failure));
                return Some(Err(Error::WriteUnanswered { asked: failure.describe(node) }));
            }
            _ => return None,
        };
        self.observe_response(node, &response);

        if !is_write {
            // A failed read is left for a retry. It may have timed out only because the batch had
            // many large values.
            let report = self.read_report(key, &response, started).ok()?;
            return Some(Ok(OpReport::Read(report)));
        }
        if !response.is_success() {
            return Some(Err(response.error()));
        }
        let is_delete = matches!(action, KeyAction::Delete);
        Some(self.write_report(key, &response, is_delete, started).map(OpReport::Written))
    }
}
