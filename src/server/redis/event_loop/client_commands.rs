//! Commands on the connections of all clients: `CLIENT INFO`, `CLIENT LIST` and `CLIENT KILL`.

use bytes::Bytes;

use super::session_commands::protocol_version;
use super::{RespLoop, ServerInfo};
use crate::server::redis::commands::{OK, RespResult, SYNTAX, is, shown};
use crate::server::redis::connection::Connection;
use crate::server::redis::resp::Resp;
use crate::server::redis::session::RespSession;
use crate::types::{Time, parse_integer};

/// `CLIENT INFO`.
pub fn info(event_loop: &mut RespLoop, slot: usize) -> RespResult {
    Ok(Resp::Text(client_line(event_loop.connections.at(slot), &event_loop.server)))
}

/// `CLIENT LIST`.
pub fn list(args: &[Bytes], RespLoop { connections, server, .. }: &RespLoop) -> RespResult {
    let mut filter = ClientFilter::default();
    match &args[2..] {
        [] => {}
        [option, kind] if is(option, "type") => filter.matches_none = !is_normal_type(kind)?,
        [option, ids @ ..] if is(option, "id") && !ids.is_empty() => {
            filter.ids = Some(ids.iter().map(|id| parse_id(id)).collect::<Option<_>>().ok_or("ERR Invalid client ID")?);
        }
        _ => return Err(SYNTAX.to_owned()),
    }
    let listed = connections.iter().filter(|(_, connection)| filter.matches(&connection.session, server));
    Ok(Resp::Text(listed.map(|(_, connection)| client_line(connection, server)).collect()))
}

/// `CLIENT KILL`, with an address or with filters.
pub fn kill(args: &[Bytes], event_loop: &mut RespLoop, slot: usize) -> RespResult {
    let mut filter = ClientFilter::default();
    // The form with only an address may close the caller too, and is not answered with a number.
    if let [address] = &args[2..] {
        let killed = close_matching(event_loop, &ClientFilter { address: Some(&address[..]), ..filter }, slot, false);
        return Ok(if killed > 0 { OK } else { Resp::Error("ERR No such client".to_owned()) });
    }

    let mut skips_me = true;
    for option in args[2..].chunks(2) {
        match option {
            [name, id] if is(name, "id") => {
                filter.ids = Some(vec![parse_id(id).ok_or("ERR client-id should be greater than 0")?]);
            }
            [name, kind] if is(name, "type") => filter.matches_none |= !is_normal_type(kind)?,
            [name, address] if is(name, "addr") => filter.address = Some(&address[..]),
            [name, address] if is(name, "laddr") => filter.local_address = Some(&address[..]),
            [name, user] if is(name, "user") && user == "default" => {}
            [name, user] if is(name, "user") => return Err(format!("ERR No such user '{}'", shown(user))),
            [name, flag] if is(name, "skipme") && (is(flag, "yes") || is(flag, "no")) => skips_me = is(flag, "yes"),
            _ => return Err(SYNTAX.to_owned()),
        }
    }
    Ok(Resp::Integer(close_matching(event_loop, &filter, slot, skips_me)))
}

/// Closes the connections that match, and returns their number. The `caller` gets its reply before it is closed.
fn close_matching(event_loop: &mut RespLoop, filter: &ClientFilter<'_>, caller: usize, skips_caller: bool) -> i64 {
    let RespLoop { connections, server, .. } = event_loop;
    let matching = connections.iter().filter(|(_, other)| !other.is_dead && filter.matches(&other.session, server));
    let slots: Vec<_> = matching.map(|(slot, _)| slot).filter(|slot| !(skips_caller && *slot == caller)).collect();
    for &slot in &slots {
        if slot == caller {
            connections.at(slot).session.is_closing = true;
        } else {
            connections.kill(slot);
        }
    }
    slots.len() as i64
}

/// Selects the clients that meet all given conditions.
#[derive(Default)]
struct ClientFilter<'a> {
    ids: Option<Vec<u64>>,
    address: Option<&'a [u8]>,
    local_address: Option<&'a [u8]>,
    /// Set for a type that no client has here, such as `replica`.
    matches_none: bool,
}

impl ClientFilter<'_> {
    fn matches(&self, session: &RespSession, server: &ServerInfo) -> bool {
        !self.matches_none
            && self.ids.as_ref().is_none_or(|ids| ids.contains(&session.id))
            && self.address.is_none_or(|address| address == session.address.as_bytes())
            && self.local_address.is_none_or(|address| address == server.address.to_string().as_bytes())
    }
}

fn parse_id(arg: &[u8]) -> Option<u64> {
    u64::try_from(parse_integer(arg)?).ok().filter(|id| *id > 0)
}

fn is_normal_type(kind: &[u8]) -> Result<bool, String> {
    let is_known = ["normal", "master", "replica", "slave", "pubsub"].iter().any(|name| is(kind, name));
    if is_known { Ok(is(kind, "normal")) } else { Err(format!("ERR Unknown client type '{}'", shown(kind))) }
}

/// Returns a client's line in `CLIENT LIST`.
fn client_line(connection: &Connection, server: &ServerInfo) -> String {
    let session @ RespSession { id, address, name, database, transaction, .. } = &connection.session;
    let local = server.address;
    let age = server.now.since(session.connected).0 / Time::SECOND.0;
    let idle = server.now.since(session.last_active).0 / Time::SECOND.0;
    let flags = if transaction.is_some() { 'x' } else { 'N' };
    let queued = transaction.as_ref().map_or(-1, |transaction| transaction.steps.len() as i64);
    let watched = session.watched.borrow().len();
    let unsent = connection.replies.unsent();
    let command = session.last_command.map_or("NULL", |command| command.name);
    let protocol = protocol_version(session);
    format!(
        "id={id} addr={address} laddr={local} name={name} age={age} idle={idle} flags={flags} db={database} sub=0 psub=0 \
         ssub=0 multi={queued} watch={watched} omem={unsent} cmd={command} user=default resp={protocol}\n"
    )
}
