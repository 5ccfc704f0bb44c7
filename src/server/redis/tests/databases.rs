//! `SELECT`, with both engines.

use super::*;

/// Commands with a bar between two, and their replies in the same way.
fn ask(client: &mut Client, commands: &str, replies: &str) {
    assert_eq!(client.run(commands).trim_end().replace("\r\n", "|"), replies, "{commands}");
}

#[test]
fn select_switches_database() {
    for served in [Served::start(10), Served::realtime()] {
        let (mut zero, mut one) = (served.client(), served.client());
        ask(&mut zero, "SET a 0|SET b 0", "+OK|+OK");
        ask(&mut one, "SELECT 1|GET a|SET a 1|GET a|DEL b|DBSIZE|RANDOMKEY", "+OK|$-1|+OK|$1|1|:0|:1|$1|a");
        ask(&mut one, "KEYS *|KEYS @*|SCAN 0 COUNT 100", "*1|$1|a|*0|*2|$1|0|*1|$1|a");
        ask(&mut zero, "GET a|DBSIZE", "$1|0|:2");
        ask(&mut one, "SELECT 15|DBSIZE|RANDOMKEY|SELECT 16", "+OK|:0|$-1|-ERR DB index is out of range");
        assert!(one.run("CLIENT INFO").contains(" db=15 "));
        ask(&mut one, "RESET|GET a", "+RESET|$1|0");
    }
}

#[test]
fn flushdb_clears_one_and_flushall_all() {
    for served in [Served::start(10), Served::realtime()] {
        let mut client = served.client();
        let keyspace = |client: &mut Client| {
            let info = client.run("INFO keyspace");
            let counted =
                info.lines().filter_map(|line| line.strip_prefix("db")?.split_once(",avg")).map(|(line, _)| line);
            counted.collect::<Vec<_>>().join("|")
        };
        ask(
            &mut client,
            "MSET a 0 b 0 c 0|SELECT 1|MSET a 1 b 1|EXPIRE a 100|SELECT 12|SET a 12",
            "+OK|+OK|+OK|:1|+OK|+OK",
        );
        assert_eq!(keyspace(&mut client), "0:keys=3,expires=0|1:keys=2,expires=1|12:keys=1,expires=0");
        ask(
            &mut client,
            "SELECT 1|FLUSHDB|DBSIZE|GET a|SELECT 0|GET a|FLUSHDB|DBSIZE",
            "+OK|+OK|:0|$-1|+OK|$1|0|+OK|:0",
        );
        assert_eq!(keyspace(&mut client), "12:keys=1,expires=0");
        ask(&mut client, "SELECT 12|GET a|FLUSHDB|DBSIZE|SET a 12", "+OK|$2|12|+OK|:0|+OK");
        ask(
            &mut client,
            "SELECT 3|MULTI|SET a 3|FLUSHDB|SET b 3|EXEC|KEYS *",
            "+OK|+OK|+QUEUED|+QUEUED|+QUEUED|*3|+OK|+OK|+OK|*1|$1|b",
        );
        ask(&mut client, "FLUSHALL|SELECT 12|DBSIZE", "+OK|+OK|:0");
        assert_eq!(keyspace(&mut client), "");
    }
}

#[test]
fn key_prefix_cannot_cross_databases() {
    for served in [Served::start(10), Served::realtime()] {
        let mut client = served.client();
        ask(
            &mut client,
            "SELECT 1|SET a 1|SELECT 0|GET @db1:a|SET @db1:a 0|KEYS *",
            "+OK|+OK|+OK|$-1|+OK|*1|$6|@db1:a",
        );
        ask(&mut client, "SELECT 1|GET a|KEYS *", "+OK|$1|1|*1|$1|a");
        // The operator sees all of them.
        ask(&mut client, "KVSIM \"get @db1:a -q\"|KVSIM \"get @db0:@db1:a -q\"", "$1|1|$1|0");
        // What the operator puts is there for clients, whatever its name.
        client.run("KVSIM \"put @db0:x 1\"");
        ask(&mut client, "SELECT 0|GET @db0:x|SET @db0:x 2|KEYS *x|SELECT 1", "+OK|$1|1|+OK|*1|$6|@db0:x|+OK");
        let long = "k".repeat(1_020);
        let refused = "-ERR KV-E130 a key must be 1 to 1019 bytes long, not 1020; choose another key";
        ask(&mut client, &format!("GET {long}|MSET a 2 {long} 2|GET a"), &format!("{refused}|{refused}|$1|1"));
        ask(&mut client, &format!("SELECT 0|GET {long}"), "+OK|$-1");
    }
}

#[test]
fn select_works_inside_transaction() {
    for served in [Served::start(10), Served::realtime()] {
        let (mut client, mut other) = (served.client(), served.client());
        let transaction = "MULTI|SET a 0|SELECT 1|SET a 1|EXEC|GET a";
        let queued = "+OK|+QUEUED|+QUEUED|+QUEUED";
        ask(&mut client, transaction, &format!("{queued}|*3|+OK|+OK|+OK|$1|1"));
        ask(&mut other, "GET a", "$1|0");
        // What was not run has not selected either.
        ask(&mut client, "SELECT 0|MULTI|SELECT 1|DISCARD|GET a|WATCH a", "+OK|+OK|+QUEUED|+OK|$1|0|+OK");
        ask(&mut other, "SET a 2", "+OK");
        ask(&mut client, transaction, &format!("{queued}|*-1|$1|2"));
        // A key of another database is another key.
        ask(&mut client, "SELECT 1|WATCH a", "+OK|+OK");
        ask(&mut other, "SET a 3", "+OK");
        ask(&mut client, "MULTI|PING|EXEC", "+OK|+QUEUED|*1|+PONG");
    }
}
