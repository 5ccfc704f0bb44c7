//! Commands that need no state but the engine's clock: `PING`, `TIME` and `AUTH`.

use bytes::Bytes;

use super::{OK, RespResult, SYNTAX, wrong_arity};
use crate::server::redis::resp::Resp;
use crate::server::redis::working_set::WorkingSet;
use crate::types::Time;

pub fn ping(args: &[Bytes], _: &mut WorkingSet) -> RespResult {
    match args {
        [_] => Ok(Resp::Simple("PONG")),
        [_, text] => Ok(Resp::Bulk(text.clone())),
        _ => Err(wrong_arity("ping")),
    }
}

pub fn time(_: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    let Time(now) = keys.unix_time(keys.now);
    let seconds = now / Time::SECOND.0;
    let micros = now % Time::SECOND.0;
    Ok(Resp::Array(vec![Resp::bulk(seconds.to_string()), Resp::bulk(micros.to_string())]))
}

pub fn auth(args: &[Bytes], _: &mut WorkingSet) -> RespResult {
    match args {
        [_, _] => Err("ERR AUTH <password> called without any password configured for the default user. \
                       Are you sure your configuration is correct?"
            .to_owned()),
        [_, user, _] => authenticate(user),
        _ => Err(SYNTAX.to_owned()),
    }
}

/// Accepts the only user, `default`, with any password.
pub fn authenticate(user: &[u8]) -> RespResult {
    if user == b"default" {
        Ok(OK)
    } else {
        Err("WRONGPASS invalid username-password pair or user is disabled.".into())
    }
}
