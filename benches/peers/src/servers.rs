//! `kvsim serve --fast` beside redis-server, and three processes of `kvsim node` beside three of etcd.

use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value as Json;

use crate::data::VALUE_BYTES;
use crate::table::{Plan, median, print_head, print_row};

/// The keys that redis-benchmark draws from.
const REDIS_KEYS: u64 = 100_000;
const ENGINE_CLIENTS: u64 = 16;

/// Both servers write a log, and sync it in the background. kvsim has five nodes and three copies, Redis one copy.
pub fn compare_with_redis(plan: &Plan, program: &Path) -> Result<()> {
    let place = tempfile::tempdir()?;
    let redis = Server::start(Command::new("redis-server").current_dir(&place), |port| {
        format!("--port {port} --appendonly yes --appendfsync everysec")
    })?;
    output_of(Command::new("redis-cli").args(["-p", &redis.port.to_string(), "config", "set", "save", ""]))?;
    let kvsim = Server::start(Command::new(program).current_dir(&place), |port| {
        format!("serve --fast --redis 127.0.0.1:{port} --data-dir kvsim")
    })?;

    let requests = plan.keys;
    let works = [1, 16, 64].map(|pipeline| ["SET", "GET"].map(|command| (command, pipeline)));
    let works = works.as_flattened();
    let both = |&(command, pipeline): &(&str, u64)| {
        Ok([kvsim.measure(command, pipeline, requests)?, redis.measure(command, pipeline, requests)?])
    };
    let rounds = plan.repeat(|| works.iter().map(both).collect::<Result<Vec<_>>>())?;

    print_head(plan, &format!("`serve --fast`, {requests} requests for {REDIS_KEYS} keys; requests per second"));
    for (index, (command, pipeline)) in works.iter().enumerate() {
        let of = |server: usize| median(rounds.iter().map(|round| round[index][server]));
        print_row(&format!("{command}, pipeline of {pipeline}"), of(0), "redis-server", of(1));
    }
    Ok(())
}

/// Both stores sync a write on a majority before they answer, and read from a majority.
pub fn compare_with_etcd(plan: &Plan, program: &Path) -> Result<()> {
    let rounds = plan.repeat(|| {
        Ok([run_clients(program, "--engine kvsim --set sync=always")?, run_clients(program, "--engine etcd")?])
    })?;

    print_head(plan, &format!("Three processes, {ENGINE_CLIENTS} clients, half puts and half gets"));
    for (index, work) in ["requests per second", "p99 of a put, ms", "p99 of a get, ms"].into_iter().enumerate() {
        let of = |store: usize| median(rounds.iter().map(|round| round[store][index]));
        print_row(work, of(0), "etcd", of(1));
    }
    Ok(())
}

/// Returns the requests per second, and the p99 of puts and of gets in milliseconds.
fn run_clients(program: &Path, flags: &str) -> Result<[f64; 3]> {
    let script = format!("clients {ENGINE_CLIENTS} --for 5s");
    let output = output_of(Command::new(program).args(flags.split(' ')).args(["--format", "json", "-c", &script]))?;
    let report: Json = serde_json::from_str(output.lines().last().context("the clients have no report")?)?;
    let number =
        |path: &str| report.pointer(path).and_then(Json::as_f64).with_context(|| format!("no {path} in {report}"));
    let requests = number("/operations/0/ok")? + number("/operations/1/ok")?;
    Ok([
        requests * 1e6 / number("/took_us")?,
        number("/operations/0/p99_us")? / 1e3,
        number("/operations/1/p99_us")? / 1e3,
    ])
}

/// A process that speaks the protocol of Redis. It is killed when it is dropped.
struct Server {
    child: Child,
    port: u16,
}

impl Server {
    fn start(command: &mut Command, arguments: impl Fn(u16) -> String) -> Result<Server> {
        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let child = command.args(arguments(port).split(' ')).stdout(Stdio::null()).spawn();
        let server = Server { child: child.with_context(|| not_started(command))?, port };
        // redis-benchmark can wait for ever for a server that is not there.
        for _ in 0..600 {
            if TcpStream::connect(("127.0.0.1", port)).is_ok() {
                return Ok(server);
            }
            thread::sleep(Duration::from_millis(100));
        }
        bail!("{command:?} does not serve after a minute; start it by hand to see why")
    }

    /// Returns the requests per second of redis-benchmark's 50 clients.
    fn measure(&self, command: &str, pipeline: u64, requests: u64) -> Result<f64> {
        let flags =
            format!("-p {} -n {requests} -r {REDIS_KEYS} -d {VALUE_BYTES} -P {pipeline} -t {command} --csv", self.port);
        let output = output_of(Command::new("redis-benchmark").args(flags.split(' ')))?;
        let rate = output.lines().last().and_then(|line| line.split('"').nth(3));
        Ok(rate.with_context(|| format!("no rate in {output}"))?.parse()?)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

fn output_of(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| not_started(command))?;
    ensure!(output.status.success(), "{command:?} has failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

fn not_started(command: &Command) -> String {
    format!("cannot start {}; is it installed?", command.get_program().display())
}
