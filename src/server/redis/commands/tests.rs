//! Tests the command table, and runs command handlers on a working set.

use super::docs::DOCS;
use super::scan::kvsim;
use super::table::COMMANDS;
use super::*;
use crate::server::redis::engine::RedisCall;
use crate::types::{Entry, Time, Version};

/// What the issue names.
const WANTED: &str = "ping echo set setnx setex psetex get getdel getex getset mset msetnx mget del unlink exists expire \
    pexpire expireat pexpireat ttl pttl expiretime pexpiretime persist type strlen append incr decr incrby decrby dbsize \
    keys scan randomkey flushall flushdb select hello auth client command config info multi exec discard watch unwatch \
    quit reset time cluster kvsim";

#[test]
fn table_is_sorted_complete_and_documented() {
    assert!(COMMANDS.is_sorted_by(|one, other| one.name < other.name));
    for name in WANTED.split_whitespace() {
        assert!(COMMANDS.iter().any(|spec| spec.name == name), "{name}");
    }
    let names: Vec<_> = COMMANDS.iter().map(|spec| spec.name).collect();
    assert_eq!(names, DOCS.iter().map(|[name, ..]| *name).collect::<Vec<_>>());
    for spec in COMMANDS.iter().filter(|spec| spec.name.contains('|')) {
        let container = spec.name.split('|').next().unwrap();
        assert!(COMMANDS.iter().any(|spec| spec.name == container), "{container}");
    }
}

fn words(line: &str) -> Vec<Bytes> {
    line.split_whitespace().map(|word| Bytes::copy_from_slice(word.as_bytes())).collect()
}

fn refusal(line: &str) -> String {
    look_up(&words(line), None).err().unwrap_or_default()
}

#[test]
fn lookup_is_independent_of_previous_command() {
    let typed = COMMANDS.iter().flat_map(|spec| [spec.name.to_owned(), spec.name.replace('|', " ").to_uppercase()]);
    for name in typed {
        for line in [name.clone(), format!("{name} a"), format!("{name} a b")] {
            let found = |last| look_up(&words(&line), last).map(|spec| spec.name);
            assert!(COMMANDS.iter().all(|last| found(Some(last)) == found(None)), "{line}");
        }
    }
}

#[test]
fn scan_cursor_parses_as_in_redis() {
    let cursor = |word: &str| match RedisCall::new(
        look_up(&words("SCAN 0"), None).unwrap(),
        vec!["scan".into(), word.to_owned().into()],
    )
    .store
    {
        Some(StoreCall::Query(KeyQuery::Scan { cursor, .. })) => Some(cursor),
        _ => None,
    };
    for (word, read) in [("7", 7), ("+7", 7), ("", 0), ("-0", 0), ("-1", u64::MAX), ("18446744073709551615", u64::MAX)]
    {
        assert_eq!(cursor(word), Some(read), "{word}");
    }
    for word in ["-", "+", "-+1", "1x", " 1", "abc", "18446744073709551616", "-18446744073709551616"] {
        assert_eq!(cursor(word), None, "{word}");
    }
}

#[test]
fn lookup_ignores_case_and_reports_errors() {
    for (line, name) in [("get k", "get"), ("GET k", "get"), ("cLiEnT iD", "client|id"), ("COMMAND", "command")] {
        assert_eq!(look_up(&words(line), None).unwrap().name, name);
    }
    assert_eq!(refusal("get"), "ERR wrong number of arguments for 'get' command");
    assert_eq!(refusal("client"), "ERR wrong number of arguments for 'client' command");
    assert_eq!(refusal("CLIENT setname"), "ERR wrong number of arguments for 'client|setname' command");
    assert_eq!(refusal("client FOO bar"), "ERR unknown subcommand 'FOO'. Try CLIENT HELP.");
    assert_eq!(refusal("client|id"), "ERR unknown command 'client|id', with args beginning with: ");
    assert_eq!(refusal("Foo a b"), "ERR unknown command 'Foo', with args beginning with: 'a' 'b' ");
    let long = "x".repeat(200);
    let shown = "x".repeat(128);
    assert_eq!(
        refusal(&format!("{long} {long} b")),
        format!("ERR unknown command '{shown}', with args beginning with: '{shown}' ")
    );
}

#[test]
fn kvsim_arguments_become_prompt_line() {
    let line = |words: &[&str]| {
        let words: Vec<Bytes> = words.iter().map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
        match kvsim(&words).unwrap() {
            StoreCall::Prompt(line) => String::from_utf8(line.to_vec()).unwrap(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(line(&["kvsim", "kill node2"]), "kill node2");
    assert_eq!(line(&["kvsim", "kill", "node2"]), "kill node2");
    assert_eq!(line(&["kvsim", "stats"]), "stats");
    assert_eq!(line(&["kvsim", "put", "a b", "c;d", "--level", "one"]), "put \"a b\" \"c;d\" --level one");
    assert_eq!(line(&["kvsim", "put", "k", "-1"]), "put k \"-1\"");
    assert_eq!(line(&["kvsim", "put", "k", "--a b"]), "put k \"--a b\"");
}

/// Commands on a view that begins empty, one after the other, all their keys known.
struct Table(WorkingSet);

impl Table {
    fn new() -> Table {
        let mut view = WorkingSet::new(MAX_VALUE);
        view.begin(NOW, NOW);
        Table(view)
    }

    fn run(&mut self, line: &str) -> Result<Resp, String> {
        let words = words(line);
        let spec = look_up(&words, None)?;
        for key in RedisCall::new(spec, words.clone()).keys() {
            self.0.announce(&key);
        }
        match spec.handler {
            Handler::Keys { run, .. } => run(&words, &mut self.0),
            _ => panic!("{line}"),
        }
    }

    fn is(&mut self, line: &str, reply: Resp) {
        assert_eq!(self.run(line), Ok(reply), "{line}");
    }

    fn says(&mut self, line: &str, error: &str) {
        let told = self.run(line).expect_err(line);
        assert!(told.starts_with(error), "{line}: {told}");
    }
}

fn value(text: &str) -> Resp {
    Resp::Value(text.as_bytes().into())
}

const NOW: Time = Time(1_700_000_000_000_000);
const MAX_VALUE: usize = 100;

#[test]
fn set_options_control_reads_and_writes() {
    let reads = |line| RedisCall::new(look_up(&words(line), None).unwrap(), words(line)).reads();
    assert!(!reads("set k v"));
    assert!(reads("set k v nx"));
    let mut table = Table::new();
    table.is("set k 1 xx", Resp::Nil);
    table.is("set k 1 nx", OK);
    table.is("set k 2 nx", Resp::Nil);
    table.is("set k 2 xx get", value("1"));
    table.is("set k 3 nx get", value("2"));
    table.is("get k", value("2"));
    table.is("set k 4 ex 100", OK);
    table.is("set k 5 keepttl", OK);
    table.is("ttl k", Resp::Integer(100));
    table.is("set k 6", OK);
    table.is("ttl k", Resp::Integer(-1));
    for line in ["set k 1 nx xx", "set k 1 ex 1 px 1", "set k 1 ex", "set k 1 keepttl ex 1", "set k 1 persist"] {
        table.says(line, "ERR syntax error");
    }
    table.says("set k 1 ex 0", "ERR invalid expire time in 'set' command");
    table.says("set k 1 ex 9223372036854775807", "ERR invalid expire time in 'set' command");
    table.says("set k 1 ex a", NO_INTEGER);
}

#[test]
fn past_expiry_deletes_key() {
    let mut table = Table::new();
    for line in ["expire k -1", "expire k 0", "expireat k 1", "pexpire k -1", "pexpireat k 1000"] {
        table.is("set k v", OK);
        table.is(line, Resp::Integer(1));
        table.is("exists k", Resp::Integer(0));
        table.is(line, Resp::Integer(0));
    }
    table.is("set k v exat 1", OK);
    table.is("get k", Resp::Nil);
    table.is("set k v", OK);
    table.is("getex k pxat 1", value("v"));
    table.is("get k", Resp::Nil);
    assert!(table.0.writes.iter().all(|write| write.expires.is_none()), "no value is written that nobody sees");
}

#[test]
fn ttl_commands_set_and_report_expiry() {
    let mut table = Table::new();
    table.is("ttl k", Resp::Integer(-2));
    table.is("set k v px 1499", OK);
    table.is("ttl k", Resp::Integer(1));
    table.is("pttl k", Resp::Integer(1_499));
    table.is("pexpireat k 1700000100500", Resp::Integer(1));
    table.is("pexpiretime k", Resp::Integer(1_700_000_100_500));
    table.is("expiretime k", Resp::Integer(1_700_000_101));
    table.is("ttl k", Resp::Integer(101));
    table.is("persist k", Resp::Integer(1));
    table.is("persist k", Resp::Integer(0));
    table.is("pexpiretime k", Resp::Integer(-1));
    table.is("expire k 100 gt", Resp::Integer(0));
    table.is("expire k 100 xx", Resp::Integer(0));
    table.is("expire k 100 lt", Resp::Integer(1));
    table.is("expire k 200 nx", Resp::Integer(0));
    table.is("expire k 200 gt", Resp::Integer(1));
    table.is("expire k 100 gt xx", Resp::Integer(0));
    table.says("expire k 1 gt lt", "ERR GT and LT options at the same time are not compatible");
    table.says("expire k 1 nx lt", "ERR NX and XX, GT or LT options at the same time are not compatible");
    table.says("expire k 1 foo", "ERR Unsupported option foo");
    table.says("expire k 9223372036854775807", "ERR invalid expire time in 'expire' command");
    table.says("pexpire k 9223372036854775807", "ERR invalid expire time in 'pexpire' command");
}

#[test]
fn incr_and_decr_reject_overflow() {
    let mut table = Table::new();
    table.is("incr n", Resp::Integer(1));
    table.is("pexpire n 5000", Resp::Integer(1));
    table.is("incrby n 9223372036854775806", Resp::Integer(i64::MAX));
    table.is("pttl n", Resp::Integer(5_000));
    table.says("incr n", "ERR increment or decrement would overflow");
    table.is("get n", value("9223372036854775807"));
    table.says("decrby n -9223372036854775808", "ERR decrement would overflow");
    table.is("set n a", OK);
    table.says("decr n", NO_INTEGER);
}

#[test]
fn oversized_key_or_value_writes_nothing() {
    let mut table = Table::new();
    let (large, key) = ("v".repeat(MAX_VALUE + 1), "k".repeat(Key::MAX_LEN + 1));
    table.says(&format!("set k {large}"), "ERR KV-E131");
    table.says(&format!("mset a 1 k {large}"), "ERR KV-E131");
    table.says(&format!("mset a 1 {key} 1"), "ERR KV-E130");
    table.says(&format!("del a {key}"), "ERR KV-E130");
    table.is(&format!("set k {}", "v".repeat(MAX_VALUE)), OK);
    table.says("append k v", "ERR KV-E131");
    table.is("exists a k", Resp::Integer(1));
    assert_eq!(table.0.writes.len(), 1);
}

#[test]
fn multi_key_commands_apply_in_order() {
    let mut table = Table::new();
    table.is("mset a 1 b 2 a 3", OK);
    table.is("mget a b c", Resp::Array(vec![value("3"), value("2"), Resp::Nil]));
    table.is("msetnx c 1 a 1", Resp::Integer(0));
    table.is("msetnx c 1 d 1", Resp::Integer(1));
    table.is("del a a b e", Resp::Integer(2));
    table.is("exists c c d a", Resp::Integer(3));
    table.says("mset a 1 b", "ERR wrong number of arguments for 'mset' command");
}

#[test]
fn patterns_are_limited() {
    let call = |line: String| match look_up(&words(&line), None).unwrap().handler {
        Handler::Store(read) => read(&words(&line)).err().unwrap_or_default(),
        _ => panic!("{line}"),
    };
    assert_eq!(call(format!("keys {}", "*".repeat(4_096))), "");
    for line in ["keys", "scan 0 match"] {
        assert_eq!(call(format!("{line} {}", "*".repeat(4_097))), "ERR the pattern is too long");
    }
}

/// An entry can expire between the read from the store and the batch that uses it.
#[test]
fn expired_entry_reads_as_absent() {
    let mut table = Table::new();
    let key = Key::new("k").unwrap();
    table.0.announce(&key);
    let entry = Entry::new(Some("v".as_bytes().into()), Version::ZERO, Some(NOW));
    table.0.load(&key, Ok(Some(entry)));
    table.is("get k", Resp::Nil);
    table.is("append k w", Resp::Integer(1));
    table.is("ttl k", Resp::Integer(-1));
}
