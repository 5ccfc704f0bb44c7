//! Local node processes and their temporary directory. Neither outlives kvsim.
//!
//! kvsim cannot clean up after `kill -9`, so a watchdog shell does. The shell reads the process
//! list from a pipe. When the pipe closes for any reason, it kills the processes and removes the
//! directory.
//!
//! On an external cluster, a [`KeyCleaner`] removes kvsim's keys in the same way.
//!
//! The shell and each node have a process group of their own, so that Ctrl-C at the terminal does
//! not reach them.

use std::collections::BTreeMap;
use std::env;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// The running nodes, by name.
pub struct Processes {
    directory: PathBuf,
    watchdog: Child,
    children: BTreeMap<String, Child>,
}

#[derive(Clone, Copy)]
pub enum Signal {
    Terminate,
    Kill,
    Stop,
    Continue,
}

impl Processes {
    /// Creates the directory and starts the watchdog.
    pub fn new() -> io::Result<Processes> {
        let mut builder = tempfile::Builder::new();
        // The stores create their files by the umask, which usually lets everybody read them.
        #[cfg(unix)]
        builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
        let directory = builder.prefix("kvsim-engine-").tempdir()?;
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", CLEAN_UP, "kvsim-cleaner"]).arg(directory.path());
        let watchdog =
            spawn_group(shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()))?;
        Ok(Processes { directory: directory.keep(), watchdog, children: BTreeMap::new() })
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Starts a node in its `directory`. Its output is appended to a log there.
    pub fn start(&mut self, name: &str, command: &mut Command, directory: &Path) -> io::Result<()> {
        let log = File::options().create(true).append(true).open(directory.join(LOG))?;
        command.current_dir(directory).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.children.insert(name.to_owned(), spawn_group(command)?);
        self.update_watchdog();
        Ok(())
    }

    /// Sends a signal to a node, and to the processes that it has forked.
    pub fn signal(&self, name: &str, signal: Signal) {
        if let Some(child) = self.children.get(name) {
            signal_group(child, signal);
        }
    }

    /// Kills a node, and waits until it is gone.
    pub fn kill(&mut self, name: &str) {
        self.signal(name, Signal::Kill);
        if let Some(mut child) = self.children.remove(name) {
            // Update the watchdog first, because the OS may reuse the PID after the wait.
            self.update_watchdog();
            let _ = child.wait();
        }
    }

    /// Returns true if the node's process is alive. If it has exited, cleans up after it.
    pub fn poll_running(&mut self, name: &str) -> bool {
        let is_running =
            self.children.get_mut(name).is_some_and(|child| matches!(child.try_wait(), Ok(None)));
        if !is_running {
            // Its forks may still run, and write to its files.
            self.kill(name);
        }
        is_running
    }

    /// Sends the watchdog the process groups to kill, as one line that replaces the previous one.
    fn update_watchdog(&mut self) {
        let groups: String =
            self.children.values().map(|child| format!("-{} ", child.id())).collect();
        if let Some(pipe) = &mut self.watchdog.stdin {
            // Fails only if the watchdog was killed. `drop` still cleans up.
            let _ = pipe.write_all((groups + "\n").as_bytes());
        }
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        for name in self.children.keys().cloned().collect::<Vec<_>>() {
            self.kill(&name);
        }
        let _ = fs::remove_dir_all(&self.directory);
        // Waiting closes the pipe.
        let _ = self.watchdog.wait();
    }
}

/// A shell that waits on a pipe to start a cleanup run of kvsim. Unless it is cancelled, the
/// cleanup starts when the pipe closes: when this value is dropped, or this process ends.
pub struct KeyCleaner(Child);

impl KeyCleaner {
    /// Schedules the cleanup. Pass secrets in `variables`, because other local users can read
    /// `arguments`.
    pub fn schedule(arguments: &[&str], variables: &[(&str, &str)]) -> io::Result<KeyCleaner> {
        let mut shell = Command::new("/bin/sh");
        shell.envs(variables.iter().copied());
        shell
            .args(["-c", r#"read -r line || exec "$@""#, "kvsim-cleaner"])
            .arg(env::current_exe()?)
            .args(arguments);
        spawn_group(shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()))
            .map(KeyCleaner)
    }

    pub fn cancel(mut self) {
        // A line makes the shell exit without the cleanup. Writing and waiting fail only if the
        // shell was killed.
        if let Some(pipe) = &mut self.0.stdin {
            let _ = pipe.write_all(b"\n");
        }
        let _ = self.0.wait();
    }
}

/// Returns the lines of a node's log that best explain why it exited.
pub fn exit_reason(directory: &Path) -> String {
    let log = fs::read(directory.join(LOG)).unwrap_or_default();
    let log = String::from_utf8_lossy(&log);
    let lines: Vec<&str> = log.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    // A program names the cause first, and may then print pages of help or a stack trace.
    let causes = ["flag provided but not defined", "invalid value", "error[KV-E", "panic: "];
    match lines.iter().rfind(|line| causes.iter().any(|start| line.starts_with(start))) {
        Some(line) => (*line).to_owned(),
        None => lines[lines.len().saturating_sub(2)..].join(" "),
    }
}

#[cfg(unix)]
fn spawn_group(command: &mut Command) -> io::Result<Child> {
    std::os::unix::process::CommandExt::process_group(command, 0).spawn()
}

#[cfg(unix)]
fn signal_group(child: &Child, signal: Signal) {
    use rustix::process::{self, Pid};
    let signal = match signal {
        Signal::Terminate => process::Signal::TERM,
        Signal::Kill => process::Signal::KILL,
        Signal::Stop => process::Signal::STOP,
        Signal::Continue => process::Signal::CONT,
    };
    // Fails only if the node has already exited.
    let _ = process::kill_process_group(Pid::from_child(child), signal);
}

#[cfg(not(unix))]
fn spawn_group(_command: &mut Command) -> io::Result<Child> {
    Err(io::Error::other("it needs the signals of Linux or macOS; on Windows, use WSL"))
}

#[cfg(not(unix))]
fn signal_group(_child: &Child, _signal: Signal) {}

/// The script of the watchdog. A dying node may still create a file, so the removal is tried twice.
const CLEAN_UP: &str = r#"
while read -r line; do groups=$line; done
for group in $groups; do kill -s KILL -- "$group"; done
rm -rf -- "$1" || { sleep 1; rm -rf -- "$1"; }
"#;
const LOG: &str = "output.log";

#[cfg(test)]
mod tests {
    use super::*;

    /// Valkey forks to write a snapshot, and the fork can outlive a server that crashes.
    #[cfg(unix)]
    #[test]
    fn exited_node_leaves_no_fork_behind() {
        let mut processes = Processes::new().unwrap();
        let mut node = Command::new("/bin/sh");
        node.args(["-c", "(sleep 60; echo survived) &"]).stdout(Stdio::piped());
        let mut child = spawn_group(&mut node).unwrap();
        let output = child.stdout.take().unwrap();
        processes.children.insert("node1".to_owned(), child);

        while processes.poll_running("node1") {
            std::thread::yield_now();
        }

        // The pipe closes when the fork ends.
        assert_eq!(io::read_to_string(output).unwrap(), "");
    }

    #[cfg(unix)]
    #[test]
    fn directory_is_private() {
        use std::os::unix::fs::MetadataExt;
        let processes = Processes::new().unwrap();
        assert_eq!(processes.directory().metadata().unwrap().mode() & 0o777, 0o700);
    }

    #[test]
    fn stack_trace_does_not_hide_the_cause() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(
            directory.path().join(LOG),
            "panic: no space left on device\n\nmain.main()\n\tmain.go:28\n",
        )
        .unwrap();
        assert_eq!(exit_reason(directory.path()), "panic: no space left on device");
    }
}
