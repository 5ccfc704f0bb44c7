//! The replicas of a primary, and the wait until enough of them have a write.

use kvsim_core::types::Duration;
use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_sim::api::Error;

use super::connection::{Connection, Reply, UNEXPECTED, field};
use super::rejection::Rejection;
use crate::engine::adapter::{Access, unconfirmed, unexplained, with_hint};

/// A line of a primary's `INFO`, such as `slave0:ip=10.0.0.2,port=6379,state=online,offset=7`.
pub struct ReplicaLine<'a> {
    pub host: &'a str,
    pub port: &'a str,
    /// How much of the primary's stream the replica has acknowledged, once it is online.
    offset: Option<u64>,
    /// True for the second connection, over which a replica may fetch its first data.
    is_rdb_channel: bool,
}

impl<'a> ReplicaLine<'a> {
    /// Returns one line for each replica in `info`.
    pub fn all(info: &'a str) -> Vec<ReplicaLine<'a>> {
        let texts = (0..).map_while(|number| field(info, &format!("slave{number}")));
        // A client that only fetches a backup has no port.
        let lines = texts.filter_map(ReplicaLine::parse).filter(|line| line.port != "0");
        let (rdb_channels, mut replicas): (Vec<_>, Vec<_>) =
            lines.partition(|line| line.is_rdb_channel);
        // That connection comes first, so for a moment it is the replica's only one.
        for channel in rdb_channels {
            if replicas.iter().all(|it| (it.host, it.port) != (channel.host, channel.port)) {
                replicas.push(channel);
            }
        }
        replicas
    }

    fn parse(text: &'a str) -> Option<ReplicaLine<'a>> {
        let value = |name| text.split(',').find_map(|pair| pair.strip_prefix(name));
        let offset = value("offset=").filter(|_| value("state=") == Some("online"));
        Some(ReplicaLine {
            host: value("ip=")?,
            port: value("port=")?,
            offset: offset.and_then(|offset| offset.parse().ok()),
            is_rdb_channel: value("type=") == Some("rdb-channel"),
        })
    }
}

/// Fails if a write could not be [confirmed](wait) by `needed` nodes, for lack of a permission.
/// `WAIT` is in neither of the categories `@read` and `@write`.
pub fn check_can_wait(connection: &mut Connection, needed: usize) -> Result<(), Error> {
    if needed > 1 && !connection.may_wait {
        // A replica has another error for this, and will refuse or redirect the write too.
        if let Reply::Error(why) = connection.send(&["WAIT", "0", "1"], false)?
            && Rejection::parse(&why).is_forbidden()
        {
            return Err(connection.forbidden("WAIT"));
        }
        connection.may_wait = true;
    }
    Ok(())
}

/// Waits until `needed` nodes, the primary among them, have the outcome of the connection's earlier
/// writes. A failure does not undo these.
///
/// `WAIT` covers only commands that have changed something. If one `was_idle`, such as the delete
/// of a missing key, its outcome rests on an earlier write that the replicas may still lack.
pub fn wait(
    connection: &mut Connection,
    access: &Access,
    needed: usize,
    was_idle: bool,
) -> Result<(), Error> {
    // Stay below the socket timeout.
    let timeout = Duration::from_micros(access.timeout.as_micros() * 3 / 4);
    let replicas = if was_idle {
        wait_for_offset(connection, needed - 1, timeout)?
    } else {
        wait_for_writes(connection, needed - 1, timeout)?
    };
    if replicas + 1 >= needed {
        return Ok(());
    }
    let why = format!("only {} of the {needed} required nodes stored it", replicas + 1);
    Err(unconfirmed(&connection.node, why, IS_WRITE))
}

/// Sends `WAIT`. Returns the number of replicas that have the connection's changes.
fn wait_for_writes(
    connection: &mut Connection,
    wanted: usize,
    timeout: Duration,
) -> Result<usize, Error> {
    // Zero would wait forever.
    let milliseconds = timeout.as_micros().div_ceil(1_000).max(1);
    match connection.send(&["WAIT", &wanted.to_string(), &milliseconds.to_string()], IS_WRITE)? {
        Reply::Integer(replicas @ 0..) => Ok(replicas as usize),
        other => Err(not_confirmed(connection, other)),
    }
}

/// Returns the number of replicas that have all that the primary has now.
fn wait_for_offset(
    connection: &mut Connection,
    wanted: usize,
    timeout: Duration,
) -> Result<usize, Error> {
    let clock = MonotonicClock::start();
    let mut info = replication_info(connection)?;
    let Some(goal) = field(&info, "master_repl_offset").and_then(|text| text.parse().ok()) else {
        return Err(unexplained(&connection.node, UNEXPECTED, IS_WRITE));
    };
    loop {
        let lines = ReplicaLine::all(&info);
        let replicas = lines.iter().filter(|line| line.offset >= Some(goal)).count();
        if replicas >= wanted || clock.elapsed() >= timeout {
            return Ok(replicas);
        }
        // Replicas report only once a second, unless a `WAIT` that has to block asks them.
        wait_for_writes(connection, lines.len() + 1, POLL_INTERVAL.min(timeout))?;
        info = replication_info(connection)?;
    }
}

fn replication_info(connection: &mut Connection) -> Result<String, Error> {
    match connection.send(&["INFO", "replication"], IS_WRITE)? {
        Reply::BulkString(text) => Ok(String::from_utf8_lossy(&text).into_owned()),
        other => Err(not_confirmed(connection, other)),
    }
}

fn not_confirmed(connection: &Connection, reply: Reply) -> Error {
    let why = if let Reply::Error(why) = &reply { why } else { UNEXPECTED };
    let error = unexplained(&connection.node, why, IS_WRITE);
    if Rejection::parse(why).is_forbidden() {
        return with_hint(&error, "grant the user `+wait` and `+info`");
    }
    error
}

/// Any failure here leaves the earlier write indeterminate.
const IS_WRITE: bool = true;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_with_two_channels_counts_once() {
        let rdb = "ip=a,port=1,state=wait_bgsave,offset=0,lag=0,type=rdb-channel";
        let main = "ip=a,port=1,state=bg_transfer,offset=9,lag=0,type=main-channel";
        for info in [format!("slave0:{rdb}"), format!("slave0:{rdb}\r\nslave1:{main}")] {
            let offsets: Vec<_> = ReplicaLine::all(&info).iter().map(|line| line.offset).collect();
            assert_eq!(offsets, [None], "{info}");
        }
    }
}
