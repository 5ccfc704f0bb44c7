//! Requests to the JSON gateways of the members.
//!
//! The password is sent only to explicitly named members. Other members get the auth token, and
//! only after reporting the expected cluster and member ids.

use std::sync::Arc;

use kvsim_sim::api::{Error, ErrorCode};
use serde_json::Value as Json;
use ureq::Agent;

use super::call::Call;
use super::number;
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
    pub fn post(&mut self, node: &Endpoint, call: &Call) -> Result<Json, Error> {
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
        let log_in = |node: &Endpoint| self.send(node, &login, None);
        let reply =
            PreferredNode(0).send(&self.access, Some(node).filter(|node| node.is_named), log_in)?;
        self.token = reply["token"].as_str().map(str::to_owned);
        self.send(node, call, self.token.as_deref())
    }

    /// Posts a read-only request. Returns `None` if the configured user lacks permission.
    pub fn post_if_allowed(&mut self, node: &Endpoint, call: &Call) -> Result<Option<Json>, Error> {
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
        let lost = |failure| no_response(node, &failure, false);
        let response = self
            .agent
            .get(format!("{}{}/metrics", self.scheme(), node.address))
            .call()
            .map_err(lost)?;
        response.into_body().with_config().limit(MAX_RESPONSE_BYTES).read_to_string().map_err(lost)
    }

    fn check_ids(&self, node: &Endpoint) -> Result<(), Error> {
        match self.send(node, &Call::IDENTIFY, None) {
            Ok(reply)
                if node.id == Some(member_id(&reply["header"], &reply["header"]["member_id"])) =>
            {
                Ok(())
            }
            Err(error) if error.code() != ErrorCode::AccessDenied => Err(error),
            _ => Err(unproven(node)),
        }
    }

    fn send(&self, node: &Endpoint, call: &Call, token: Option<&str>) -> Result<Json, Error> {
        let (path, is_write) = (call.path(), call.is_write());
        let mut request = self.agent.post(format!("{}{}/v3/{path}", self.scheme(), node.address));
        if let Some(token) = token {
            request = request.header("authorization", token);
        }
        let lost = |failure| no_response(node, &failure, is_write);
        // Serializing to memory fails only for a map whose keys are not text.
        let body = serde_json::to_string(call).unwrap_or_default();
        let (head, mut body) = request.send(body).map_err(lost)?.into_parts();
        let bytes = body.with_config().limit(MAX_RESPONSE_BYTES).read_to_vec().map_err(lost)?;

        let reply: Json = serde_json::from_slice(&bytes).unwrap_or_default();
        if head.status.is_success() && reply["header"].is_object() {
            return Ok(reply);
        }
        let why = reply["message"].as_str().unwrap_or("not a valid etcd response");
        // Only these gRPC codes rule out an effect. Even "database space exceeded" may follow a
        // stored write.
        Err(match reply["code"].as_u64() {
            Some(PERMISSION_DENIED | UNAUTHENTICATED) => denied(node, why),
            Some(INVALID_ARGUMENT)
                if matches!(call, Call::LogIn { .. }) || why.ends_with("user name is empty") =>
            {
                denied(node, why)
            }
            Some(INVALID_ARGUMENT) => refused(node, why),
            _ if why.ends_with("database space exceeded") => full(node, why, is_write),
            _ => unconfirmed(node, why, is_write),
        })
    }
}

/// Returns `member`'s id, qualified by the cluster id in `header`.
pub fn member_id(header: &Json, member: &Json) -> String {
    format!("{:x} of {:x}", number(member), number(&header["cluster_id"]))
}

const INVALID_ARGUMENT: u64 = 3;
const PERMISSION_DENIED: u64 = 7;
const UNAUTHENTICATED: u64 = 16;
/// The maximum response size: enough for the largest value or a page of keys.
const MAX_RESPONSE_BYTES: u64 = 64 << 20;
