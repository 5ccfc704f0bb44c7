//! Tells a request that has never had a connection from one that may have arrived.
//!
//! The kind of an error cannot: "no route to host" comes from `connect`, but also from a read on a
//! connection that has broken. So the two steps before a request mark their own errors.
//!
//! A node also checks whose port it has reached, before it sends anything there. Another user may
//! have taken the port of a peer that is down.

use std::{fmt, io};

use ureq::config::{Config, ConfigBuilder};
use ureq::http::Uri;
use ureq::typestate::AgentScope;
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{ConnectionDetails, Connector, DefaultConnector, NextTimeout};
use ureq::{Agent, Error};

use crate::users::{Listener, Users};

/// Returns an HTTP client whose errors [`never_connected`] understands. It sends requests only to
/// the ports of `users`.
pub(crate) fn agent(config: ConfigBuilder<AgentScope>, users: Users) -> Agent {
    let connector = Checking { connector: DefaultConnector::default(), users };
    Agent::with_parts(config.build(), Marking(connector), Marking(DefaultResolver::default()))
}

/// The error for a port of another user: either this side has sent nothing, or that side has
/// refused the request unread.
#[derive(Debug, thiserror::Error)]
#[error("the port belongs to another user")]
pub(crate) struct OtherUser;

impl OtherUser {
    pub(crate) fn is_cause_of(error: &Error) -> bool {
        matches!(error, Error::Other(cause) if cause.is::<OtherUser>())
    }
}

impl From<OtherUser> for Error {
    fn from(error: OtherUser) -> Error {
        Error::Other(Box::new(error))
    }
}

/// Returns the reason if a request has failed before it had a connection. Such a request cannot
/// take effect.
pub(crate) fn never_connected(error: &Error) -> Option<String> {
    match error {
        Error::Io(io) => Some(io.get_ref()?.downcast_ref::<NotConnected>()?.to_string()),
        Error::Timeout(ureq::Timeout::Connect | ureq::Timeout::Resolve) => Some(TIMED_OUT.into()),
        Error::HostNotFound | Error::ConnectionFailed | Error::BadUri(_) => Some(error.to_string()),
        _ if OtherUser::is_cause_of(error) => Some(OtherUser.to_string()),
        _ => None,
    }
}

/// A connector that drops a connection to a port of other users.
#[derive(Debug)]
struct Checking {
    connector: DefaultConnector,
    users: Users,
}

impl Connector for Checking {
    type Out = <DefaultConnector as Connector>::Out;

    fn connect(
        &self,
        details: &ConnectionDetails,
        chained: Option<()>,
    ) -> Result<Option<Self::Out>, Error> {
        let connection = self.connector.connect(details, chained)?;
        // Ask afterwards, or a stranger could begin to listen in between.
        for address in &details.addrs {
            match self.users.listener(*address) {
                Listener::Admitted => {}
                Listener::Stranger => return Err(OtherUser.into()),
                Listener::Gone => return Err(Error::Io(io::ErrorKind::ConnectionRefused.into())),
            }
        }
        Ok(connection)
    }
}

/// A resolver or a connector that wraps its I/O errors in [`NotConnected`].
#[derive(Debug)]
struct Marking<T>(T);

impl Resolver for Marking<DefaultResolver> {
    fn resolve(
        &self,
        uri: &Uri,
        config: &Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, Error> {
        self.0.resolve(uri, config, timeout).map_err(marked)
    }
}

impl Connector for Marking<Checking> {
    type Out = <Checking as Connector>::Out;

    fn connect(
        &self,
        details: &ConnectionDetails,
        chained: Option<()>,
    ) -> Result<Option<Self::Out>, Error> {
        self.0.connect(details, chained).map_err(marked)
    }
}

pub(crate) fn marked(error: Error) -> Error {
    match error {
        Error::Io(io) => Error::Io(io::Error::new(io.kind(), NotConnected(io))),
        error => error,
    }
}

#[derive(Debug)]
struct NotConnected(io::Error);

impl fmt::Display for NotConnected {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.kind() {
            io::ErrorKind::ConnectionRefused => formatter.write_str("connection refused"),
            _ => self.0.fmt(formatter),
        }
    }
}

impl std::error::Error for NotConnected {}

pub(super) const TIMED_OUT: &str = "timed out";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_before_the_request_mean_unsent() {
        let no_route = || Error::Io(io::ErrorKind::HostUnreachable.into());
        assert!(never_connected(&marked(no_route())).is_some());
        assert!(never_connected(&no_route()).is_none());

        // Nothing listens on a port that has just been given up.
        let address = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let agent = agent(Agent::config_builder().proxy(None), Users::All);
        let refused = agent.get(format!("http://{address}")).call().unwrap_err();
        assert_eq!(never_connected(&refused).as_deref(), Some("connection refused"));
    }
}
