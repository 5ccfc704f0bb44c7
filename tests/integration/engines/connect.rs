//! `--connect`: the prompt on a server that the test runs. kvsim must leave that server's keys
//! alone.

use std::fs;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::{PATIENT, Run};
use crate::cli::{kvsim, text};
use crate::processes::world::free_port;

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_keeps_its_keys() {
    keeps_its_keys(&Server::etcd("etcd", "http", ""));
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn redis_keeps_its_keys() {
    keeps_its_keys(&Server::redis());
}

fn keeps_its_keys(server: &Server) {
    server.run("put key1 mine; put kvsim:client:1 mine; dump before.tsv");
    let run = server.run("fill 5; clients 2 --for 300ms; check; benchmark 20");
    assert_eq!((run.codes(), &run.last("check")["linearizable"]), (vec![], &json!(true)));
    assert!(run.last("check")["keys"].as_u64().unwrap() > 5);

    let refused = server.run(
        "kill @primary:a; partition @primary:a; addnode n; removenode @primary:a; \
         clear --data --yes",
    );
    assert_eq!(refused.codes(), ["KV-E147"; 5]);
    server.run("fill 2; dump after.tsv");
    let dump = |name| fs::read_to_string(server.folder.path().join(name)).unwrap();
    assert!(dump("before.tsv").contains("key1\tmine"));
    assert_eq!(dump("after.tsv"), dump("before.tsv"));

    fs::write(server.folder.path().join("keys.tsv"), "new\t1\nkey1\ttheirs\n").unwrap();
    assert_eq!(server.run("load keys.tsv").codes(), ["KV-E138"]);
    assert_eq!(server.run("get new; get key1").field("get", "value"), [json!(null), json!("mine")]);
    serves_the_shell(server);
}

fn serves_the_shell(server: &Server) {
    let shell = |line: &str| {
        let mut program = kvsim(server.folder.path());
        program.args(line.split(' ')).args(["--connect", &server.url, "--timeout", PATIENT]);
        program.assert()
    };
    shell("put apple red --ttl 1h").success().stderr("");
    shell("get apple").success().stdout("red\n").stderr("");
    assert!(text(&shell("ttl apple").success().get_output().stdout).ends_with(" s\n"));
    shell("keys app*").success().stdout("apple\n");
    shell("del apple new").success();
    shell("get apple").code(4).stdout("");
    assert!(!server.folder.path().join("kvsim-data").exists());
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_expires_keys_by_leases() {
    let server = Server::etcd("etcd", "http", "");
    let run = server.run(
        "put a 1 --ttl 1s; put b 1 --ttl 1s --if-absent; put kept 1; \
         put kept 2 --ttl 1h --if-absent",
    );
    assert_eq!(run.codes(), ["KV-E139"]);
    assert!(eventually(|| server.count() == 1));

    // The refused put has left no lease behind.
    let url = server.url.replace("etcd://", "http://") + "/v3/lease/leases";
    let leases = || ureq::post(&url).send("{}").unwrap().into_body().read_to_string().unwrap();
    assert!(eventually(|| !leases().contains("\"ID\"")), "{}", leases());
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn own_keys_are_removed_after_kill_9() {
    let server = Server::redis();
    server.run("put mine 1");
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.args(["--connect", &server.url, "--timeout", PATIENT, "-c", "fill 5; advance 1h"]);
    let mut session = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let was_filled = eventually(|| server.count() == 6);
    session.kill().unwrap();
    session.wait().unwrap();
    assert!(was_filled);
    assert!(eventually(|| server.count() == 1));
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn only_a_prefix_of_kvsim_is_removed() {
    let server = Server::redis();
    server.run("put kvsim:0123abcd:a 1; put kvsim:0123abce:a 1; put kvsim:a 1");
    let remove = |prefix| {
        let arguments = ["--connect", &server.url, "--timeout", PATIENT, "--remove-prefix", prefix];
        kvsim(server.folder.path()).args(arguments).output().unwrap().status.code().unwrap()
    };
    assert_eq!(["", "kvsim:", "kvsim:0123abc*:", "kvsim:0123abcd:"].map(remove), [2, 2, 2, 0]);
    assert_eq!(server.count(), 2);
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn help_and_page_know_the_engine() {
    let server = Server::redis();
    let arguments =
        ["--connect", &server.url, "--timeout", PATIENT, "-c", "help; put a 1; save a.html"];
    let help = text(&kvsim(server.folder.path()).args(arguments).output().unwrap().stdout);
    assert!(help.contains("wait failover"), "{help}");
    assert!(!help.contains("demo"), "{help}");
    assert!(
        fs::read_to_string(server.folder.path().join("a.html"))
            .unwrap()
            .contains("check  # on redis ")
    );
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn empty_history_is_not_called_linearizable() {
    let server = Server::redis();
    let output = kvsim(server.folder.path())
        .args(["--connect", &server.url, "-c", "check"])
        .output()
        .unwrap();
    assert!(text(&output.stdout).starts_with("Undecided"), "{output:?}");
    assert!(output.status.code() == Some(3), "{output:?}");
}

#[test]
fn password_in_a_url_is_not_repeated() {
    let url = "redis://:sesame@host";
    for arguments in [&[url][..], &["--connect", url], &["--engine", url], &["client", url]] {
        let output = kvsim(&std::env::temp_dir()).args(arguments).output().unwrap();
        assert!(!output.status.success(), "{output:?}");
        assert!(!text(&output.stderr).contains("sesame"), "{output:?}");
    }
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn e138_overwrite_replaces_values() {
    let server = Server::redis();
    let refused = server.run("put a 1; dump a.tsv; load a.tsv; put a 2; load a.tsv");
    assert_eq!(refused.codes(), ["KV-E138"]);
    refused.assert_advises("--overwrite");
    assert_eq!(server.run("load a.tsv --overwrite; get a").last("get")["value"], "1");
}

#[test]
#[ignore = "needs etcd and Redis: .ci/test-engines runs it"]
fn load_does_not_pass_over_a_missing_ttl() {
    for server in [Server::redis(), Server::etcd("etcd", "http", "")] {
        let refused = server.run("put a 1 --ttl 1h; dump a.tsv; load a.tsv; put a 1; load a.tsv");
        assert_eq!(refused.codes(), ["KV-E138"]);
        assert_eq!(server.run("load a.tsv --overwrite; dump b.tsv").last("dump")["ttls"], 1);
    }
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn dump_is_refused_without_the_ttls() {
    let server = Server::start("redis", "redis-server --port PORT --rename-command PTTL hidden");
    assert_eq!(server.run("put a 1 --ttl 1h; dump a.tsv").codes().len(), 1);
    assert!(!server.folder.path().join("a.tsv").exists());
}

/// Another client keeps replacing a value that has a TTL by one that has none.
#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn dump_pairs_each_value_with_its_own_ttl() {
    let server = Server::redis();
    server.run("put a kept");
    let mut writer = TcpStream::connect(server.url.trim_start_matches("redis://")).unwrap();
    writer.write_all(b"CLIENT REPLY OFF\r\n").unwrap();
    let dumps: Vec<_> = (0..100).map(|number| format!("dump {number}.tsv")).collect();

    std::thread::scope(|scope| {
        let dumping = scope.spawn(|| server.run(&dumps.join("; ")));
        for write in ["SET a timed EX 1000\r\n", "SET a kept\r\n"]
            .iter()
            .cycle()
            .take_while(|_| !dumping.is_finished())
        {
            writer.write_all(write.as_bytes()).unwrap();
        }
    });

    for number in 0..100 {
        let line = fs::read_to_string(server.folder.path().join(format!("{number}.tsv"))).unwrap();
        assert_eq!(line.contains("timed"), line.contains("ttl="), "{line}");
    }
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn only_the_last_line_of_a_key_is_compared() {
    let server = Server::redis();
    fs::write(server.folder.path().join("a.tsv"), "new\t1\nnew\t2\nold\t1\nold\t2\n").unwrap();
    assert_eq!(server.run("put old 1; load a.tsv").codes(), ["KV-E138"]);
    let run = server.run("put old 2; load a.tsv; get new; get old");
    assert_eq!((run.codes(), run.field("get", "value")), (vec![], vec![json!("2"); 2]));
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn password_comes_from_the_environment() {
    let server = Server::start("redis", "redis-server --port PORT --requirepass sesame");

    for (password, is_right) in [("", false), ("not-sesame", false), ("sesame", true)] {
        let mut command = kvsim(server.folder.path());
        command
            .args(["--connect", &server.url, "-c", "put a 1; nodes; save h.edn"])
            .env("KVSIM_PASSWORD", password);
        let output = command.output().unwrap();
        let printed = text(&[output.stdout, output.stderr].concat());
        assert_eq!(
            [output.status.success(), !printed.contains("KV-E122")],
            [is_right; 2],
            "{printed}"
        );
        assert!(!printed.contains("sesame"), "{printed}");
    }

    assert!(!fs::read_to_string(server.folder.path().join("h.edn")).unwrap().contains("sesame"));
}

#[test]
#[cfg(feature = "tls")]
#[ignore = "needs etcd and Redis: .ci/test-engines runs it"]
fn tls_needs_a_trusted_certificate() {
    let files = "--tls-cert-file server.crt --tls-key-file server.key --tls-auth-clients no";
    let redis = Server::start(
        "rediss",
        &format!("{CERTIFICATES} redis-server --port 0 --tls-port PORT {files}"),
    );

    let etcd = Server::etcd("etcds", "https", "--cert-file server.crt --key-file server.key");
    for server in [redis, etcd] {
        let run = |authority| {
            let mut command = assert_cmd::Command::new(env!("CARGO_BIN_EXE_kvsim"));
            command.args(["--connect", &server.url, "--timeout", PATIENT, "-c", "put a 1; get a"]);
            Run::from_command(command.env("SSL_CERT_FILE", server.folder.path().join(authority)))
        };
        assert_eq!(run("ca.crt").last("get")["value"], "1");
        run("other.crt").assert_advises("SSL_CERT_FILE");
    }
}

/// Shell commands that make two authorities, and a server's certificate from the first.
const CERTIFICATES: &str = "
    new() { name=$1; shift; openssl req -x509 -newkey rsa:2048 -nodes -subj \"/CN=$name\" \
        -keyout $name.key -out $name.crt \"$@\"; }
    new ca; new other
    new server -CA ca.crt -CAkey ca.key -addext subjectAltName=IP:127.0.0.1 \
        -addext basicConstraints=CA:FALSE
";

/// A server in a temporary directory.
pub(super) struct Server {
    pub url: String,
    process: Child,
    pub folder: TempDir,
}

impl Server {
    pub fn redis() -> Server {
        Server::start("redis", "redis-server --port PORT")
    }

    pub fn etcd(scheme: &str, protocol: &str, flags: &str) -> Server {
        let url = format!("{protocol}://127.0.0.1:PORT");
        let urls = format!(
            "--listen-client-urls {url} --advertise-client-urls {url} --listen-peer-urls \
             http://127.0.0.1:0"
        );
        Server::start(
            scheme,
            &format!("{} etcd {urls} {flags}", if protocol == "https" { CERTIFICATES } else { "" }),
        )
    }

    /// Runs a shell script whose last line starts a server on `PORT`.
    pub fn start(scheme: &str, script: &str) -> Server {
        Server::start_at(free_port(), scheme, script)
    }

    pub fn start_at(port: u16, scheme: &str, script: &str) -> Server {
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        let script = script.replace("PORT", &port.to_string());
        let (setup, server) = script.rsplit_once('\n').unwrap_or(("", &script));
        let folder = tempfile::tempdir().unwrap();
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("{setup}\nexec {server}")]).current_dir(&folder);
        let process =
            shell.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let server = Server { url: format!("{scheme}://{address}"), process, folder };
        assert!(eventually(|| TcpStream::connect(address).is_ok()), "{script}");
        server
    }

    pub fn run(&self, commands: &str) -> Run {
        Run::in_folder(
            self.folder.path(),
            &["--connect", &self.url, "--timeout", PATIENT],
            commands,
        )
    }

    /// Returns true if the commands succeed, and all that they print, with their notes.
    pub fn run_as_text(&self, commands: &str) -> (bool, String) {
        let arguments = ["--connect", &self.url, "--timeout", PATIENT, "-c", commands];
        let output = kvsim(self.folder.path()).args(arguments).output().unwrap();
        (output.status.success(), text(&[output.stdout, output.stderr].concat()))
    }

    pub fn address(&self) -> &str {
        self.url.rsplit('/').next().unwrap()
    }

    pub fn port(&self) -> &str {
        self.url.rsplit(':').next().unwrap()
    }

    /// Returns the reply of Redis to a command of its owner.
    pub fn cli(&self, command: &str) -> String {
        let output = Command::new("redis-cli")
            .args(["-p", self.port()])
            .args(command.split(' '))
            .output()
            .unwrap();
        text(&output.stdout).trim().to_owned()
    }

    /// Returns the reply of etcd to a request of its owner.
    pub fn post(&self, path: &str, body: &Value) -> Value {
        let response = ureq::post(format!("http://{}/v3/{path}", self.address()))
            .send(body.to_string())
            .unwrap();
        serde_json::from_str(&response.into_body().read_to_string().unwrap()).unwrap()
    }

    /// Runs commands with a `login` such as `USER:PASSWORD` in the URL.
    pub fn run_as(&self, login: &str, commands: &str) -> Run {
        let url = self.url.replace("://", &format!("://{login}@"));
        Run::in_folder(self.folder.path(), &["--connect", &url, "--timeout", PATIENT], commands)
    }

    pub fn count(&self) -> u64 {
        self.run("stats").last("stats")["nodes"][0]["keys"].as_u64().unwrap()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns true if a condition comes to hold within about a minute.
#[expect(clippy::disallowed_methods, reason = "it waits for another process")]
pub fn eventually(mut holds: impl FnMut() -> bool) -> bool {
    (0..1_200).any(|_| {
        std::thread::sleep(Duration::from_millis(50));
        holds()
    })
}
