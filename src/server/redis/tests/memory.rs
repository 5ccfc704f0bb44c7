//! Tests the limits on the memory that clients can use.

use super::*;

const MIB: usize = 1 << 20;

/// Returns a request whose last word has `length` bytes.
fn request(words: &[&str], length: usize) -> Vec<u8> {
    let start: String = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    [format!("*{}\r\n{start}${length}\r\n", words.len() + 1).as_bytes(), &vec![b'x'; length], b"\r\n"].concat()
}

/// Returns a server with a value of 1 MiB under the key `big`, and its client.
fn with_big_value() -> (Served, Client) {
    let served = Served::start(20);
    let mut client = served.client();
    client.send(request(&["SET", "big"], MIB));
    client.expect("+OK\r\n");
    (served, client)
}

fn evicted(client: &mut Client) -> usize {
    let stats = client.run("INFO stats");
    stats.lines().find_map(|line| line.strip_prefix("evicted_clients:")).unwrap().parse().unwrap()
}

/// Six clients hold 60 MiB each. Four fit, and the client that holds nothing is served throughout.
fn assert_largest_are_evicted(fill: impl Fn(&mut Client)) {
    let (served, mut witness) = with_big_value();
    let mut greedy = Vec::new();
    for count in 1..=6 {
        greedy.push(served.client());
        fill(greedy.last_mut().unwrap());
        assert!(count > 4 || evicted(&mut witness) == 0, "{count} fit");
    }
    assert!((0..1_000_000).any(|_| evicted(&mut witness) >= 2));
    assert_eq!(evicted(&mut witness), 2);
}

#[test]
fn transactions_share_a_limit() {
    assert_largest_are_evicted(|client| {
        client.send([b"MULTI\r\n", &request(&["SET", "k"], 20 * MIB).repeat(3)[..]].concat());
        client.expect("+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n");
    });
}

#[test]
fn unfinished_requests_share_a_limit() {
    assert_largest_are_evicted(|client| client.send(&request(&["SET", "k"], 61 * MIB)[..60 * MIB]));
}

#[test]
fn unread_replies_share_a_limit() {
    assert_largest_are_evicted(|client| {
        client.send(format!("MGET{}\r\n", " big".repeat(60)));
        // The reply has begun, or the client is evicted.
        client.stream.peek(&mut [0]).unwrap();
    });
}

#[test]
fn finished_requests_release_memory() {
    let (served, mut witness) = with_big_value();
    let too_large = request(&["SET", "k"], 50 * MIB);
    let mut clients = [(); 6].map(|()| served.client());
    for client in &mut clients {
        client.send(&too_large);
        client.expect("-ERR KV-E131 ");
    }
    assert_eq!(evicted(&mut witness), 0);
}

#[test]
fn reply_size_is_limited() {
    let (_served, mut client) = with_big_value();
    let reply = client.run(&format!("MGET{}", " big".repeat(10_000)));
    assert!(reply.starts_with("-ERR the command has run, but its reply exceeds 64 MiB"), "{}", reply.len());
}

#[test]
fn transaction_writes_are_limited() {
    let (_served, mut client) = with_big_value();
    client.send(request(&["SET", "k"], MIB - 100));
    client.expect("+OK\r\n");
    let replies = client.run(&format!("MULTI|{}EXEC", "APPEND k x|".repeat(70)));
    assert_eq!(replies.matches("-ERR the transaction writes more than 64 MiB").count(), 6, "{replies}");
}

#[test]
fn mset_beyond_the_limit_writes_nothing() {
    let (_served, mut client) = with_big_value();
    client.send(request(&["SET", "k"], MIB - 100));
    client.expect("+OK\r\n");
    // The appends leave room for the first value, but not for the second.
    let mset = format!("MSET first x second {}", "x".repeat(10_000));
    let replies = client.run(&format!("MULTI|{}{mset}|EXEC", "APPEND k x|".repeat(64)));
    assert_eq!(replies.matches("-ERR the transaction writes more than 64 MiB").count(), 1, "{replies}");
    assert_eq!(client.run("EXISTS first"), ":0\r\n");
}
