//! A second user of the machine tries the proxies and the files of `--engine`.

#![cfg(target_os = "linux")]

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use crate::cli::{self, parsed, text};
use crate::processes::other_users::User;
use crate::processes::world::PATIENCE;

#[test]
fn kvsim_processes_are_private() {
    is_private("kvsim", HTTP);
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_is_private() {
    is_private("etcd", HTTP);
}

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn valkey_is_private() {
    is_private("valkey", "PING\r\n");
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn redis_is_private() {
    is_private("redis", "PING\r\n");
}

#[test]
fn flag_needs_a_server() {
    for flags in [&[][..], &["--engine", "sim"], &["--connect", "kvsim://127.0.0.1:1"]] {
        let output = cli::run("count", &[flags, &["--allow-other-users"]].concat());
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        assert!(text(&output.stderr).contains("`--allow-other-users`"), "{output:?}");
    }
}

/// Checks that each proxy answers the stranger's `request` only with the flag, and that the files
/// are private even then.
fn is_private(engine: &str, request: &str) {
    let Some(stranger) = User::second() else { return };
    for flags in [&[][..], &["--allow-other-users"]] {
        let folder = tempfile::tempdir().unwrap();
        std::fs::set_permissions(&folder, PermissionsExt::from_mode(0o755)).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
        command.args(["--engine", engine, "--format", "json"]).args(flags);
        command.env("TMPDIR", folder.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut session = command.stderr(Stdio::null()).spawn().unwrap();
        writeln!(session.stdin.as_ref().unwrap(), "nodes").unwrap();
        let mut answers = BufReader::new(session.stdout.take().unwrap()).lines();
        let nodes = parsed(&answers.next().unwrap().unwrap())["nodes"].take();

        for node in nodes.as_array().unwrap() {
            let address = node["address"].as_str().unwrap();
            assert!(is_answered(address, request), "{engine} must serve its owner");
            assert_eq!(stranger.act(|| is_answered(address, request)), !flags.is_empty());
        }
        let files = folder.path().read_dir().unwrap().next().unwrap().unwrap().path();
        let listing = stranger.act(|| files.read_dir().map(drop));
        assert_eq!(listing.unwrap_err().kind(), ErrorKind::PermissionDenied);
        assert!(session.wait().unwrap().success());
    }
}

/// Returns false if the connection is closed without a byte.
fn is_answered(address: &str, request: &str) -> bool {
    let mut connection = TcpStream::connect(address).unwrap();
    connection.set_read_timeout(Some(PATIENCE)).unwrap();
    match connection.write_all(request.as_bytes()).and_then(|()| connection.read(&mut [0])) {
        Ok(length) => length > 0,
        Err(error)
            if matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe) =>
        {
            false
        }
        Err(error) => panic!("{address}: {error}"),
    }
}

const HTTP: &str = "GET /status HTTP/1.1\r\nhost: localhost\r\n\r\n";
