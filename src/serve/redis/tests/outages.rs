//! What clients are told while nodes are down or out of reach.

use super::*;

#[test]
fn an_error_tells_how_many_keys_did_not_change() {
    let served = Served::start(10);
    let mut client = served.client();
    client.run("KVSIM addnode node4|KVSIM addnode node5|SELECT 1|SET other 1|SELECT 0");
    let keys: Vec<String> = (0..20).map(|key| format!("key{key}")).collect();
    let set_all = |value| format!("MSET {}", keys.iter().map(|key| format!("{key} {value} ")).collect::<String>());
    assert_eq!(client.run(&set_all(0)), "+OK\r\n");
    client.run("KVSIM kill node1|KVSIM kill node2");
    let unchanged = |error: String| {
        let (before, _) = error.split_once(" of 20 keys did not change; ").expect(&error);
        assert!(error.starts_with("-KV-E202 ") && !error.contains("nothing was changed"), "{error}");
        before.rsplit(' ').next().unwrap().parse::<usize>().unwrap()
    };
    let kept = unchanged(client.run(&set_all(1)));
    // It reads before it deletes.
    let error = client.run(&format!("DEL {}", keys.join(" ")));
    assert!(error.starts_with("-KV-E201 "), "{error}");
    client.run("KVSIM restart node1|KVSIM restart node2");
    let values = client.run(&format!("MGET {}", keys.join(" ")));
    assert_eq!(values.matches("\r\n0").count(), kept, "{values}");
    assert_eq!(values.matches("\r\n1").count(), 20 - kept, "{values}");
    client.run("KVSIM kill node1|KVSIM kill node2");
    assert_eq!(unchanged(client.run("FLUSHDB")), kept);
    client.run("KVSIM restart node1|KVSIM restart node2");
    assert_eq!(client.run("DBSIZE"), format!(":{kept}\r\n"));
    // Where no key changed, that is what is told.
    client.run("KVSIM kill node1|KVSIM kill node2|KVSIM kill node3|KVSIM kill node4");
    let error = client.run(&set_all(2));
    assert!(error.starts_with("-KV-E201 ") && error.contains(": nothing was changed; "), "{error}");
}

#[test]
fn what_was_flushed_is_gone_also_where_a_node_has_not_heard_of_it() {
    for served in [Served::start(10), Served::realtime()] {
        let mut client = served.client();
        client.run("MSET a 1 b 2");
        client.send("KVSIM \"partition node3 | node1,node2\"\r\n");
        let told = client.run("FLUSHALL|DBSIZE|KEYS *|SCAN 0|RANDOMKEY|INFO keyspace|KVSIM count");
        let nothing = ":0\r\n*0\r\n*2\r\n$1\r\n0\r\n*0\r\n$-1\r\n$12\r\n# Keyspace\r\n\r\n$6\r\n0 keys\r\n";
        assert!(told.ends_with(&format!("+OK\r\n{nothing}")), "{told}");
    }
}

#[test]
fn info_counts_the_keys_of_the_nodes_that_are_up() {
    for served in [Served::start(10), Served::realtime()] {
        let mut client = served.client();
        let set_all = |keys| format!("MSET {}", (0..keys).map(|key| format!("key{key} 1 ")).collect::<String>());
        client.run(&format!("SET a 1|SELECT 1|{}|KVSIM kill node3|FLUSHDB", set_all(100)));
        let told = client.run("INFO keyspace");
        assert!(told.contains("db0:keys=1,") && !told.contains("db1"), "{told}");
        // Many are not counted one by one.
        client.run(&set_all(3_000));
        let told = client.run("INFO keyspace");
        assert!(told.contains("db0:keys=1,") && told.contains("db1:keys=3000,"), "{told}");
    }
}
