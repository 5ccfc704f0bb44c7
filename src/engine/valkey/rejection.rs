//! The error replies of Valkey and Redis. Their first word is a code, but `ERR` stands for many
//! causes, which only the text tells apart.

/// The cause of an error reply. The server has not run the command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rejection {
    /// `MOVED` or `ASK`: another node has the key.
    Redirected,
    NotLoggedIn,
    WrongPassword,
    NotPermitted,
    /// The server lacks the command, and repeats its arguments in the reply.
    UnknownCommand,
    /// The server is a replica.
    ReadOnly,
    WrongType,
    OutOfMemory,
    /// The server has reached `maxclients`, and closes the connection.
    TooManyClients,
    NotANumber,
    Overflow,
    /// The server misses a majority of the primaries, or some slots have none.
    ClusterDown,
    /// The server is a replica without a link to its primary, and serves no stale data.
    PrimaryDown,
    TooFewReplicas,
    /// Any other `ERR`.
    Generic,
    /// Any other code, such as `LOADING`.
    Other,
}

impl Rejection {
    /// Returns true if the user may not run the command, or the server lacks it.
    pub fn is_forbidden(self) -> bool {
        matches!(self, Rejection::NotPermitted | Rejection::UnknownCommand)
    }

    pub fn parse(reply: &str) -> Rejection {
        let (code, text) = reply.split_once(' ').unwrap_or((reply, ""));
        match code {
            "MOVED" | "ASK" => Rejection::Redirected,
            "NOAUTH" => Rejection::NotLoggedIn,
            "WRONGPASS" => Rejection::WrongPassword,
            "NOPERM" => Rejection::NotPermitted,
            "READONLY" => Rejection::ReadOnly,
            "WRONGTYPE" => Rejection::WrongType,
            "OOM" => Rejection::OutOfMemory,
            "CLUSTERDOWN" => Rejection::ClusterDown,
            "MASTERDOWN" => Rejection::PrimaryDown,
            "NOREPLICAS" => Rejection::TooFewReplicas,
            // A command within a script: in the words of Redis 7.2 and later, and of 7.0.
            "ERR" if text.starts_with("ACL failure in script") => Rejection::NotPermitted,
            "ERR" if text.starts_with("The user executing the script") => Rejection::NotPermitted,
            "ERR" if text.starts_with("unknown") => Rejection::UnknownCommand,
            "ERR" if text.starts_with("max number of clients") => Rejection::TooManyClients,
            "ERR" if text.starts_with("value is not an integer") => Rejection::NotANumber,
            "ERR" if text.ends_with("would overflow") => Rejection::Overflow,
            "ERR" => Rejection::Generic,
            _ => Rejection::Other,
        }
    }
}
