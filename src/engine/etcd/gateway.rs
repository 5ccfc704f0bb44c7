//! Sends requests to etcd members through their JSON gateway, the HTTP form of etcd's gRPC API.
//!
//! The password is sent only to *named* members: those that are in the URL, or that kvsim has
//! started. The address of a discovered member may lead to another server, so such a member gets
//! only the auth token, and only after reporting the expected cluster and member ids.

use std::sync::Arc;

use kvsim_sim::api::{Error, ErrorCode};
use ureq::Agent;

use super::call::Call;
use super::reply::{Body, Failure, Ignored, Login, Reply};
use crate::engine::adapter::{
    Access, Endpoint, PreferredNode, denied, full, no_response, refused, unconfirmed, unproven,
};
use crate::engine::live::peer_config;

pub struct Gateway {
    pub access: Arc<Access>,
    agent: Agent,
    /// The auth token, once logged in.
    token: Option<String>,
}

impl Gateway {
    pub fn new(access: Arc<Access>) -> Gateway {
        let config = peer_config(access.timeout());
        #[cfg(feature = "tls")]
        let config = if access.uses_tls {
            config.tls_config(crate::engine::tls::http_config())
        } else {
            config
        };
        Gateway { agent: config.build().into(), access, token: None }
    }

    /// Returns the URL scheme.
    pub fn scheme(&self) -> &'static str {
        if self.access.uses_tls { "https://" } else { "http://" }
    }

    /// Posts a request, after a login if there is a password.
    pub fn post<T: Body>(&mut self, node: &Endpoint, call: &Call) -> Result<Reply<T>, Error> {
        // The agent may open a new connection at any time, so the ids are checked before each
        // request.
        if !node.is_named {
            self.check_ids(node)?;
        }
        let Some(password) = &self.access.password else { return self.send(node, call, None) };
        if let Some(token) = &self.token {
            match self.send(node, call, Some(token)) {
                // The token may have expired. A rejected request is safe to resend.
                Err(error) if error.code() == ErrorCode::AccessDenied => self.token = None,
                result => return result,
            }
        }

        let login = Call::LogIn { name: self.access.user.as_deref().unwrap_or("root"), password };
        // Only a named member may see the password. If `node` is not one, `PreferredNode` tries the
        // named members, starting with the first.
        let via = if node.is_named { Some(node) } else { None };
        let reply: Reply<Login> = PreferredNode { index: 0 }
            .send(&self.access, via, |node| self.send(node, &login, None))?;
        self.token = Some(reply.body.token);
        self.send(node, call, self.token.as_deref())
    }

    /// Posts a read-only request. Returns `None` if the configured user lacks permission.
    pub fn post_if_allowed<T: Body>(
        &mut self,
        node: &Endpoint,
        call: &Call,
    ) -> Result<Option<Reply<T>>, Error> {
        match self.post(node, call) {
            Err(error)
                if error.code() == ErrorCode::AccessDenied && self.access.password.is_some() =>
            {
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    /// Returns the text of a member's metrics. They need no login.
    pub fn metrics(&self, node: &Endpoint) -> Result<String, Error> {
        let is_write = false;
        let to_error = |failure| no_response(node, &failure, is_write);
        let response = self
            .agent
            .get(format!("{}{}/metrics", self.scheme(), node.address))
            .call()
            .map_err(to_error)?;
        response
            .into_body()
            .with_config()
            .limit(MAX_RESPONSE_BYTES)
            .read_to_string()
            .map_err(to_error)
    }

    /// Fails unless the server at the address of `node` reports the ids that `node` has.
    fn check_ids(&self, node: &Endpoint) -> Result<(), Error> {
        match self.send::<Ignored>(node, &Call::IDENTIFY, None) {
            Ok(Reply { header, .. }) if node.id == Some(header.qualified_id(header.member_id)) => {
                Ok(())
            }
            Err(error) if error.code() != ErrorCode::AccessDenied => Err(error),
            // The server has other ids, or does not reveal them without a login.
            _ => Err(unproven(node)),
        }
    }

    fn send<T: Body>(
        &self,
        node: &Endpoint,
        call: &Call,
        token: Option<&str>,
    ) -> Result<Reply<T>, Error> {
        let (path, is_write) = (call.path(), call.is_write());
        let mut request = self.agent.post(format!("{}{}/v3/{path}", self.scheme(), node.address));
        if let Some(token) = token {
            request = request.header("authorization", token);
        }
        let to_error = |failure| no_response(node, &failure, is_write);
        let body = serde_json::to_string(call).expect("a call has no map, so it always serializes");
        let (head, mut body) = request.send(body).map_err(to_error)?.into_parts();
        let bytes = body.with_config().limit(MAX_RESPONSE_BYTES).read_to_vec().map_err(to_error)?;

        if head.status.is_success()
            && let Some(reply) = Reply::parse(&bytes, call)
        {
            return Ok(reply);
        }
        Err(error_of(node, call, &bytes))
    }
}

/// Returns the error for a `reply` that reports a failure or is invalid.
fn error_of(node: &Endpoint, call: &Call, reply: &[u8]) -> Error {
    // An invalid reply has no code, so its outcome counts as unknown.
    let failure: Failure = serde_json::from_slice(reply).unwrap_or_default();
    let why = failure.message.as_deref().unwrap_or("not a valid etcd response");

    // Only the three gRPC codes below prove that the request had no effect. After any other error,
    // even "database space exceeded", a write may have been stored.
    match failure.code {
        Some(PERMISSION_DENIED | UNAUTHENTICATED) => denied(node, why),
        Some(INVALID_ARGUMENT)
            if matches!(call, Call::LogIn { .. }) || why.ends_with("user name is empty") =>
        {
            denied(node, why)
        }
        Some(INVALID_ARGUMENT) => refused(node, why),
        _ if why.ends_with("database space exceeded") => full(node, why, call.is_write()),
        _ => unconfirmed(node, why, call.is_write()),
    }
}

const INVALID_ARGUMENT: u64 = 3;
const PERMISSION_DENIED: u64 = 7;
const UNAUTHENTICATED: u64 = 16;
/// The maximum response size: enough for the largest value or a page of keys.
const MAX_RESPONSE_BYTES: u64 = 64 << 20;

#[cfg(test)]
mod tests {
    use super::super::call::{Bytes, Delete, Range};
    use super::super::reply::KeyResult;
    use super::*;

    #[test]
    fn invalid_reply_leaves_only_writes_indeterminate() {
        let node = Endpoint::named("a", "a:1");
        let write = Call::Delete(Delete { key: Bytes(b"a") });
        let read = Call::Range(Range::default());

        for reply in [r#"{"header":{},"deleted":"x"}"#, r#"{"header":{"revision":1.5}}"#, "{}", "<"]
        {
            let reply = reply.as_bytes();
            assert!(Reply::<KeyResult>::parse(reply, &write).is_none());
            assert!(error_of(&node, &write, reply).is_indeterminate());
            assert!(!error_of(&node, &read, reply).is_indeterminate());
        }
    }
}
