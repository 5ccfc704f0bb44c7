//! Sends requests to etcd members through their JSON gateway, the HTTP form of etcd's gRPC API.
//!
//! The password is sent only to *named* members: those that are in the URL, or that kvsim has
//! started. The address of a discovered member may lead to another server, so such a member gets
//! only the auth token, and only after reporting the expected cluster and member ids.

use std::sync::Arc;

use kvsim_sim::api::{Error, ErrorCode};
use ureq::Agent;

use super::call::Call;
use super::failure::{Cause, Failure};
use super::metrics::Metrics;
use super::reply::{Body, Ignored, Login, Reply};
use crate::engine::adapter::{
    Access, Endpoint, PreferredNode, error, is_closed, no_response, unproven, unreachable,
    with_hint,
};
use crate::engine::live::{connecting, peer_config};
use crate::users::Users;

pub struct Gateway {
    pub access: Arc<Access>,
    agent: Agent,
    /// Set by a login: the auth token, or `None` if the cluster has no authentication.
    token: Option<Option<String>>,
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
        Gateway { agent: connecting::agent(config, Users::All), access, token: None }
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
        if self.access.password.is_none() {
            return self.send(node, call, None);
        }
        if let Some(token) = &self.token {
            match self.exchange(node, call, token.as_deref())? {
                // A rejected request is safe to resend.
                Err(Failure { cause: Cause::StaleToken | Cause::Denied, .. }) => {}
                result => return result.map_err(|failure| failure.into_error(node, call)),
            }
        }

        self.token = None;
        let token = self.log_in(node)?;
        let result = self.send(node, call, token.as_deref());
        self.token = Some(token);
        result
    }

    /// Returns a new token for a request to `node`, or `None` if the cluster needs none.
    fn log_in(&self, node: &Endpoint) -> Result<Option<String>, Error> {
        let name = self.access.user.as_deref().unwrap_or("root");
        let password = self.access.password.as_deref().unwrap_or_default();
        let call = Call::LogIn { name, password };
        let try_at = |node: &Endpoint| match self.exchange::<Login>(node, &call, None) {
            Ok(Ok(reply)) => Ok(Some(reply.body.token)),
            Ok(Err(Failure { cause: Cause::NoAuthentication, .. })) => Ok(None),
            Ok(Err(Failure { cause: Cause::NoMajority, .. })) => Err(no_login(node)),
            Ok(Err(failure)) => Err(failure.into_error(node, &call)),
            Err(error) if error.code() == ErrorCode::Timeout && self.is_alive(node) => {
                Err(no_login(node))
            }
            Err(error) => Err(error),
        };

        // Only a named member may see the password. If `node` is none, or takes no logins because
        // it is a learner, `PreferredNode` tries the named members, starting with the first.
        match node.is_named.then(|| try_at(node)) {
            Some(Err(error))
                if error.code() == ErrorCode::NoAnswer && self.access.has_members() => {}
            Some(result) => return result,
            None => {}
        }
        PreferredNode { index: 0 }.send(&self.access, None, try_at)
    }

    fn is_alive(&self, node: &Endpoint) -> bool {
        self.exchange::<Ignored>(node, &Call::IDENTIFY, None).is_ok()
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

    pub fn metrics(&self, node: &Endpoint) -> Result<Metrics, Error> {
        if !node.is_named {
            self.check_ids(node)?;
        }
        self.unchecked_metrics(node)
    }

    fn unchecked_metrics(&self, node: &Endpoint) -> Result<Metrics, Error> {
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
            .map(Metrics)
            .map_err(to_error)
    }

    /// Fails unless the server at the address of `node` reports the ids that `node` has.
    fn check_ids(&self, node: &Endpoint) -> Result<(), Error> {
        if node.address == NO_ADDRESS {
            let hint = "start that member, or remove it";
            return Err(with_hint(&unreachable(node, "it has never started"), hint));
        }
        let reply = match self.identify(node)? {
            Err(Failure { cause: Cause::Learner, .. }) if self.is_this_learner(node) => {
                return Ok(());
            }
            Err(Failure { cause: Cause::Learner, .. }) => self.send(node, &Call::Status {}, None),
            result => result.map_err(|failure| failure.into_error(node, &Call::IDENTIFY)),
        };
        match reply {
            Ok(Reply { header, .. }) if node.id == Some(header.qualified_id(header.member_id)) => {
                Ok(())
            }
            Err(error) if error.code() != ErrorCode::AccessDenied => Err(error),
            // The server has other ids, or does not reveal them without a login.
            _ => Err(unproven(node)),
        }
    }

    /// Asks an advertised address for its ids. A port for gRPC may close the connection before its
    /// greeting is read. So may a member that is dying, but only once.
    fn identify(&self, node: &Endpoint) -> Result<Result<Reply<Ignored>, Failure>, Error> {
        for _ in 0..2 {
            match self.try_exchange(node, &Call::IDENTIFY, None) {
                Err(ureq::Error::Io(failure)) if is_closed(&failure) => {}
                result => return result.map_err(|failure| self.error(node, &failure, false)),
            }
        }
        Err(self.no_http(node))
    }

    /// A learner's status may need a login. Its metrics lack the cluster's id, but its own id is
    /// enough, because etcd derives that from the time at which it was added.
    fn is_this_learner(&self, node: &Endpoint) -> bool {
        let own_id = self.unchecked_metrics(node).ok().and_then(|metrics| metrics.member_id());
        let ids = own_id.zip(node.id.as_ref());
        ids.is_some_and(|(own, expected)| expected.starts_with(&format!("{own:x} ")))
    }

    fn send<T: Body>(
        &self,
        node: &Endpoint,
        call: &Call,
        token: Option<&str>,
    ) -> Result<Reply<T>, Error> {
        self.exchange(node, call, token)?.map_err(|failure| failure.into_error(node, call))
    }

    /// Returns the member's response. Fails if there is none.
    fn exchange<T: Body>(
        &self,
        node: &Endpoint,
        call: &Call,
        token: Option<&str>,
    ) -> Result<Result<Reply<T>, Failure>, Error> {
        self.try_exchange(node, call, token)
            .map_err(|failure| self.error(node, &failure, call.is_write()))
    }

    fn error(&self, node: &Endpoint, failure: &ureq::Error, is_write: bool) -> Error {
        match failure {
            ureq::Error::Protocol(_) if !is_write => self.no_http(node),
            _ => no_response(node, failure, is_write),
        }
    }

    fn try_exchange<T: Body>(
        &self,
        node: &Endpoint,
        call: &Call,
        token: Option<&str>,
    ) -> Result<Result<Reply<T>, Failure>, ureq::Error> {
        let url = format!("{}{}/v3/{}", self.scheme(), node.address, call.path());
        let mut request = self.agent.post(url);
        if let Some(token) = token {
            request = request.header("authorization", token);
        }
        let body = serde_json::to_string(call).expect("a call has no map, so it always serializes");
        let (head, mut body) = request.send(body)?.into_parts();
        let bytes = body.with_config().limit(MAX_RESPONSE_BYTES).read_to_vec()?;

        if head.status.is_success()
            && let Some(reply) = Reply::parse(&bytes, call)
        {
            return Ok(Ok(reply));
        }
        Ok(Err(Failure::parse(call, head.status, &bytes)))
    }

    /// Returns the error for a port that does not speak HTTP/1. A member that has a port for HTTP
    /// advertises only the other one, for gRPC.
    fn no_http(&self, node: &Endpoint) -> Error {
        let message = format!("{} does not speak HTTP, so it may serve only gRPC", node.address);
        if node.is_named {
            return error(ErrorCode::Unsupported, message, LIST_HTTP_PORTS);
        }
        self.access
            .notify(format!("some members advertise a port without HTTP; {LIST_HTTP_PORTS}"));
        error(ErrorCode::NodeState, message, LIST_HTTP_PORTS)
    }
}

fn no_login(node: &Endpoint) -> Error {
    let message = format!("{} answers, but etcd checks no password without a majority", node.name);
    error(ErrorCode::NoQuorum, message, "bring the members back")
}

/// The address of a member that has advertised none yet.
pub const NO_ADDRESS: &str = "?";
pub const LIST_HTTP_PORTS: &str = "if etcd runs with `--listen-client-http-urls`, list that port \
                                   of each member, as in `--connect etcd://HOST:PORT,HOST:PORT`";
/// The maximum response size: enough for the largest value or a page of keys.
const MAX_RESPONSE_BYTES: u64 = 64 << 20;
