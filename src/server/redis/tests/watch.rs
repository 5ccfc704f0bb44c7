//! Tests which changes to a watched key abort `EXEC`, with both engines.

use super::*;

/// `before`, then `WATCH key`, then `meanwhile` by another client. Whether `EXEC` runs the transaction.
fn commits(served: &Served, before: &str, meanwhile: &str) -> bool {
    let (mut client, mut other) = (served.client(), served.client());
    client.run(before);
    client.run("WATCH key");
    other.run(meanwhile);
    client.ask("MULTI", "+OK\r\n");
    client.ask("PING", "+QUEUED\r\n");
    let reply = client.run("EXEC");
    assert!(reply == "*1\r\n+PONG\r\n" || reply == "*-1\r\n", "{reply}");
    reply != "*-1\r\n"
}

/// This includes a key that is created and deleted again before `EXEC`.
#[test]
fn any_write_to_watched_key_aborts_exec() {
    for served in [Served::start(10), Served::realtime()] {
        for meanwhile in [
            "SET key 1|FLUSHALL",
            "SET key 1|DEL key",
            "SET key 1 EXAT 1",
            "MULTI|SET key 1|DEL key|EXEC",
            "KVSIM put key 1|FLUSHALL",
            "KVSIM put key 1 --ttl 1h|KVSIM del key",
        ] {
            assert!(!commits(&served, "FLUSHALL", meanwhile), "{meanwhile}");
        }
        for meanwhile in ["FLUSHALL", "DEL key", "SET key old", "KVSIM del key", "EXPIRE key 100", "EXPIRE key -1"] {
            assert!(!commits(&served, "SET key old", meanwhile), "{meanwhile}");
        }
    }
}

#[test]
fn no_ops_and_repairs_do_not_abort_exec() {
    for served in [Served::start(10), Served::realtime()] {
        for (before, meanwhile) in [
            ("SET key 1|DEL key", "FLUSHALL"),
            ("SET key 1|DEL key", "KVSIM repair"),
            ("SET key 1|DEL key", "DEL key|KVSIM del key|GETDEL key|SET key 1 XX"),
            ("SET key 1", "KVSIM repair|GET key|SET key 2 NX|PERSIST key|SET other 1"),
        ] {
            assert!(commits(&served, before, meanwhile), "{before}, then {meanwhile}");
        }
    }
    // A replica that missed the value has it from a read.
    assert!(commits(&Served::realtime(), "KVSIM kill node3|SET key 1|KVSIM restart node3", "GET key|GET key"));
}
