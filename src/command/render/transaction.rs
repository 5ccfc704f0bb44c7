//! Renders the responses to `begin`, `switch`, `commit`, `abort`, and key commands inside a
//! transaction.

use super::TextWriter;
use crate::command::escape;
use crate::command::numbers::counted;
use crate::command::response::{KeyAccess, TransactionResponse};

pub(super) fn text(out: &mut TextWriter, response: &TransactionResponse) {
    match response {
        TransactionResponse::Begun { name } => {
            out.line(&format!("[{name}] BEGIN"));
            out.dim("its writes wait for commit; abort drops them");
        }
        TransactionResponse::Switched { name: Some(name), .. } => {
            out.line(&format!("now in {name}"))
        }
        TransactionResponse::Switched { name: None, open } => {
            out.line("now outside any transaction");
            if !open.is_empty() {
                out.dim(&format!("still open: {}", open.join(" ")));
            }
        }
        TransactionResponse::Accessed { accesses, is_quiet: true, .. } => {
            accesses.iter().for_each(|access| out.value(access.value.as_deref()));
        }
        TransactionResponse::Accessed { name, accesses, .. } => {
            accesses
                .iter()
                .for_each(|access| out.line(&format!("[{name}] {}", access_line(access))));
        }
        TransactionResponse::Committed { name, reads, writes, took, current } => {
            out.line(&format!("[{name}] COMMIT"));
            let checked = format!("{} still valid", counted(*reads as u64, "read"));
            let applied = format!("{} applied", counted(*writes as u64, "write"));
            out.dim(&format!("{checked}, {applied}; {}", out.base.timespan(*took)));
            now_in(out, current.as_deref());
        }
        TransactionResponse::Aborted { name, writes, current } => {
            out.line(&format!("[{name}] ABORT"));
            out.dim(&format!("{} dropped", counted(*writes as u64, "write")));
            now_in(out, current.as_deref());
        }
    }
}

fn access_line(KeyAccess { key, value, is_write }: &KeyAccess) -> String {
    let key = escape::word(key);
    match (value.as_deref(), is_write) {
        (Some([]), true) => format!("PUT {key} = \"\" (at commit)"),
        (Some(value), true) => format!("PUT {key} = {} (at commit)", escape::abbreviated(value)),
        (None, true) => format!("DEL {key} (at commit)"),
        (Some(value), false) => format!("GET {key} = {}", escape::escaped(value)),
        (None, false) => format!("GET {key} (nil)"),
    }
}

fn now_in(out: &mut TextWriter, current: Option<&str>) {
    if let Some(current) = current {
        out.dim(&format!("now in {current}"));
    }
}
