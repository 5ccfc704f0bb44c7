//! A running node as its endpoint sees it: questions are put into the node's queue, and wait for their answers.

use std::sync::mpsc::SyncSender;

use serde_json::Value as Json;
use tokio::sync::oneshot;

use super::super::http::Identity;
use super::super::service::{
    AdminChange, CallOptions, FoundValue, KeyListing, PeerService, QuorumInfo, Service, StatusView, WriteResult,
};
use super::backlog::ByteBudget;
use super::event_loop::{NodeInput, NodeLoop, Responder, RpcReply};
use super::operations::{KeyAction, KeyOutcome};
use super::rpc::{call_node, relayed};
use super::status;
use super::words::{Rpc, RpcRequest};
use crate::error::Error;
use crate::sim::recording::Recording;
use crate::types::{Key, Time, TokenRange, Value};
use crate::wire::Frames;

/// See the module's page.
#[derive(Clone, Debug)]
pub(super) struct NodeHandle {
    identity: Identity,
    inputs: SyncSender<NodeInput>,
    backlog: ByteBudget,
}

impl NodeHandle {
    /// To the node that takes its inputs there.
    pub(super) fn new(identity: Identity, inputs: SyncSender<NodeInput>) -> NodeHandle {
        NodeHandle { identity, inputs, backlog: ByteBudget::new() }
    }

    /// Tells the node that nothing more comes.
    pub(super) fn stop(&self) {
        // A node that is gone needs no telling.
        let _ = self.inputs.send(NodeInput::Stop);
    }

    /// Puts a question; `None` where the node has too much to do, or is gone.
    async fn question<T>(&self, input: impl FnOnce(Responder<T>) -> NodeInput) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.inputs.try_send(input(reply)).ok()?;
        answer.await.ok()
    }

    /// Runs `look` on the node's thread, as a question.
    async fn inspect<T: Send + 'static>(&self, look: impl FnOnce(&NodeLoop) -> T + Send + 'static) -> Option<T> {
        self.question(|reply| NodeInput::Inspect(Box::new(|engine| drop(reply.send(look(engine)))))).await
    }

    async fn ask(&self, key: Key, ask: KeyAction, terms: CallOptions) -> Result<(KeyOutcome, QuorumInfo), Error> {
        let is_write = !matches!(ask, KeyAction::Get);
        let value = if let KeyAction::Put { value, .. } = &ask { value.len() } else { 0 };
        let place = self.backlog.enter(key.bytes().len() + value).ok_or_else(overloaded)?;
        let (reply, told) = oneshot::channel();
        self.inputs.try_send(NodeInput::Ask { key, ask, terms, reply, _place: place }).map_err(|_| overloaded())?;
        // It ends without a word only where the node has broken down, and nobody knows what of it.
        let lost = || match is_write {
            true => Error::WriteTimeout { needed: 1, acks: Vec::new(), missing: Vec::new() },
            false => Error::ReadTimeout { needed: 1, acks: Vec::new(), missing: Vec::new() },
        };
        told.await.unwrap_or_else(|_| Err(lost()))
    }

    /// Puts a question of nodes; where the leader is another, to that one, once.
    async fn call(&self, call: Rpc) -> Result<Json, Error> {
        let Rpc { wish, passed_on } = call.clone();
        match self.question(|reply| NodeInput::Call(wish, reply)).await.unwrap_or(Err(overloaded()))? {
            RpcReply::Done(words) => Ok(words),
            RpcReply::Elsewhere(leader) if passed_on == 0 => {
                let call = Rpc { passed_on: 1, ..call };
                let identity = Identity { node: Some(leader.node), ..self.identity };
                let asked = tokio::task::spawn_blocking(move || call_node(&leader.address, identity, &call));
                asked.await.unwrap_or_else(|_| Err(relayed("the conversation broke off")))
            }
            RpcReply::Elsewhere(_) => Err(relayed("the leader has changed while it was looked for")),
        }
    }
}

impl Service for NodeHandle {
    async fn get(&self, key: Key, terms: CallOptions) -> Result<(Option<FoundValue>, QuorumInfo), Error> {
        match self.ask(key, KeyAction::Get, terms).await? {
            (KeyOutcome::Read(read), votes) => Ok((read, votes)),
            (KeyOutcome::Stored(_), votes) => Ok((None, votes)),
        }
    }

    async fn write(
        &self,
        key: Key,
        value: Option<Value>,
        ttl: Option<Time>,
        terms: CallOptions,
    ) -> Result<(WriteResult, QuorumInfo), Error> {
        match self.ask(key, value.map_or(KeyAction::Delete, |value| KeyAction::Put { value, ttl }), terms).await? {
            (KeyOutcome::Stored(written), votes) => Ok((written, votes)),
            (KeyOutcome::Read(_), _) => Err(overloaded()),
        }
    }

    async fn view(&self, page: StatusView) -> Result<Json, Error> {
        self.inspect(move |engine| status::page(engine, page)).await.ok_or_else(overloaded)
    }

    async fn snapshot(&self) -> Result<Recording, Error> {
        self.inspect(status::picture).await.ok_or_else(overloaded)
    }

    async fn metrics(&self) -> String {
        self.inspect(status::metrics).await.unwrap_or_default()
    }

    async fn is_ready(&self) -> bool {
        self.inspect(NodeLoop::is_serving).await.unwrap_or_default()
    }

    async fn keys(&self, after: Option<Key>, limit: usize) -> Result<(Vec<KeyListing>, bool), Error> {
        let list = move |engine: &NodeLoop| {
            engine.node.replica().store().list(&[TokenRange::ALL], after.as_ref(), limit, engine.now().wall)
        };
        self.inspect(list).await.ok_or_else(overloaded)
    }

    async fn change(&self, change: AdminChange) -> Result<Json, Error> {
        self.call(Rpc { wish: RpcRequest::Change(change), passed_on: 0 }).await
    }
}

impl PeerService for NodeHandle {
    fn identity(&self) -> Identity {
        self.identity
    }

    async fn receive_frames(&self, frames: Vec<u8>) -> bool {
        let Ok(read) = Frames::new(&frames).collect() else { return false };
        // What comes while there is too much, or when the node has ended, is lost, as any message may be.
        let Some(place) = self.backlog.enter(frames.len()) else { return true };
        let _ = self.inputs.try_send(NodeInput::Frames(read, place));
        true
    }

    async fn admit(&self, joiner: Vec<u8>) -> Result<Vec<u8>, Error> {
        let call: Rpc =
            serde_json::from_slice(&joiner).map_err(|error| relayed(&format!("not understood: {error}")))?;
        let words = self.call(call).await?;
        Ok(words.to_string().into_bytes())
    }
}

fn overloaded() -> Error {
    Error::NotServing { why: "it has as much waiting as it takes, or is stopping" }
}

/// Inputs that wait for a node.
pub(super) const INPUTS: usize = 65_536;
