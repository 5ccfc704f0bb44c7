//! Tests the replies to clients while nodes are down or partitioned.

use super::*;

#[test]
fn flushall_hides_keys_of_partitioned_node() {
    let served = Served::realtime();
    let mut client = served.client();
    client.run("MSET a 1 b 2");
    client.send("KVSIM \"partition node3 | node1,node2\"\r\n");
    let told = client.run("FLUSHALL|DBSIZE|KEYS *|SCAN 0|RANDOMKEY|INFO keyspace|KVSIM count");
    let nothing = ":0\r\n*0\r\n*2\r\n$1\r\n0\r\n*0\r\n$-1\r\n$12\r\n# Keyspace\r\n\r\n$6\r\n0 keys\r\n";
    assert!(told.ends_with(&format!("+OK\r\n{nothing}")), "{told}");
}

#[test]
fn info_counts_keys_of_live_nodes() {
    let served = Served::realtime();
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
