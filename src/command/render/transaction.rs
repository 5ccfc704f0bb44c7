//! Renders the responses to `begin`, `switch`, `commit`, `abort`, and key commands inside a
//! transaction.

use kvsim_core::types::prose::list;

use super::TextWriter;
use crate::command::escape;
use crate::command::numbers::{counted, timespan};
use crate::command::response::{KeyAccess, TransactionResponse};

pub(super) fn text(out: &mut TextWriter, response: &TransactionResponse) {
    match response {
        TransactionResponse::Begun { name } => {
            out.line(&format!("[{name}] BEGIN"));
            out.dim("Writes take effect at `commit`, and `abort` discards them.");
        }
        TransactionResponse::Switched { name: Some(name), .. } => {
            out.line(&format!("Now in {name}."))
        }
        TransactionResponse::Switched { name: None, open } => {
            out.line("Now outside any transaction.");
            if !open.is_empty() {
                out.dim(&format!("Still open: {}.", list(open)));
            }
        }
        TransactionResponse::Accessed { accesses, is_quiet: true, .. } => {
            for access in accesses {
                out.value(access.value.as_deref());
            }
        }
        TransactionResponse::Accessed { name, accesses, .. } => {
            for access in accesses {
                out.line(&format!("[{name}] {}", access_line(access)));
            }
        }
        TransactionResponse::Committed { name, reads, writes, took, current } => {
            out.line(&format!("[{name}] COMMIT"));
            let reads = counted(*reads as u64, "read");
            let writes = counted(*writes as u64, "write");
            out.dim(&format!("Validated {reads} and applied {writes} in {}.", timespan(*took)));
            now_in(out, current.as_deref());
        }
        TransactionResponse::Aborted { name, writes, current } => {
            out.line(&format!("[{name}] ABORT"));
            out.dim(&format!("Discarded {}.", counted(*writes as u64, "write")));
            now_in(out, current.as_deref());
        }
    }
}

fn access_line(KeyAccess { key, value, is_write }: &KeyAccess) -> String {
    let key = escape::word(key);
    if *is_write {
        match value.as_deref() {
            Some([]) => format!("PUT {key} = \"\" (at commit)"),
            Some(value) => format!("PUT {key} = {} (at commit)", escape::abbreviated(value)),
            None => format!("DEL {key} (at commit)"),
        }
    } else {
        match value.as_deref() {
            Some(value) => format!("GET {key} = {}", escape::escaped(value)),
            None => format!("GET {key} (nil)"),
        }
    }
}

fn now_in(out: &mut TextWriter, current: Option<&str>) {
    if let Some(current) = current {
        out.dim(&format!("Now in {current}."));
    }
}
