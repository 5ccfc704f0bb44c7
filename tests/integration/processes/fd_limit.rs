//! Tests that idle clients cannot use up the file descriptors of a server with a low `ulimit -n`.

#![cfg(target_os = "linux")]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use super::world::{PATIENCE, free_port};

/// The soft and the hard limit of open files.
const LIMIT: usize = 128;

/// A process that ends with its test.
struct Limited(Child);

impl Drop for Limited {
    fn drop(&mut self) {
        drop((self.0.kill(), self.0.wait()));
    }
}

/// Runs kvsim, fills its port with idle clients, and checks that descriptors are left.
fn assert_descriptors_remain(arguments: &str) {
    let directory = tempfile::tempdir().unwrap();
    let mut command = Command::new("sh");
    command.args([
        "-c",
        &format!("ulimit -n {LIMIT}; exec \"$0\" {arguments}"),
        env!("CARGO_BIN_EXE_kvsim"),
    ]);
    command.current_dir(directory.path()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut server = Limited(command.spawn().unwrap());
    let mut lines = BufReader::new(server.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    let url = lines.find(|line| line.contains("://")).unwrap();
    let address = url.split('/').nth(2).unwrap();
    let _idle: Vec<_> = (0..LIMIT).map(|_| TcpStream::connect(address).unwrap()).collect();

    // Connections are accepted in order, so all are when this one has been turned away.
    let mut last = TcpStream::connect(address).unwrap();
    last.set_read_timeout(Some(PATIENCE)).unwrap();
    drop(last.write_all(b"GET / HTTP/1.0\r\nHost: localhost\r\n\r\n"));
    let mut answer = String::new();
    drop(last.read_to_string(&mut answer));
    assert!(answer.is_empty() || answer.contains("KV-E203"), "{answer}");

    let open = std::fs::read_dir(format!("/proc/{}/fd", server.0.id())).unwrap().count();
    assert!(open < LIMIT * 3 / 4, "{open} of {LIMIT} descriptors are in use");
}

#[test]
fn node_keeps_descriptors_for_its_log() {
    assert_descriptors_remain(&format!("node {}", free_port()));
}

#[test]
fn ui_keeps_descriptors_for_its_logs() {
    assert_descriptors_remain("ui --no-open");
}
