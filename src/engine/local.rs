//! A local cluster: the processes that kvsim started, their proxies, and the active faults.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::process::Command;

use kvsim_core::types::clock::boot_id;
use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{Duration, Time};
use kvsim_sim::api::{
    Error, ErrorCode, Fault, FaultInjection, FaultReport, HealReport, HealScope, NodeState,
    PowerLossReport,
};

use super::adapter::{Engine, Launch, Port, Retry, Site, error, unsupported};
use super::process::{Processes, Signal, exit_reason};
use super::proxy::Network;
use crate::users::Users;

/// A node that ignores SIGTERM for this long is killed. Valkey waits up to 10 s for its replicas.
const MAX_STOP: Duration = Duration::from_secs(20);

pub struct LocalCluster {
    engine: &'static dyn Engine,
    /// The replication factor that the cluster was started with.
    pub replicas: usize,
    /// The user's settings for the store (`--set`), as names and values.
    settings: Vec<(String, String)>,
    nodes: Vec<LocalNode>,
    /// The partitions, the latency and the pauses.
    pub faults: Vec<Fault>,
    /// The number of nodes ever created. Keeps directories unique when a name is reused.
    created: usize,
    /// The [reservations](reserve) of all ports so far.
    reservations: Vec<UdpSocket>,
    network: Network,
    processes: Processes,
    pub retry: Retry,
}

struct LocalNode {
    site: Site,
    command: Command,
}

impl LocalCluster {
    /// Starts the nodes `node1` and so on, and returns at once.
    pub fn start(
        engine: &'static dyn Engine,
        nodes: usize,
        replicas: usize,
        settings: Vec<(String, String)>,
        allows_other_users: bool,
    ) -> Result<LocalCluster, Error> {
        let mut cluster = LocalCluster {
            engine,
            replicas,
            settings,
            nodes: Vec::new(),
            faults: Vec::new(),
            created: 0,
            reservations: Vec::new(),
            network: Users::new(allows_other_users).and_then(Network::new).map_err(cannot_start)?,
            processes: Processes::new().map_err(cannot_start)?,
            retry: Retry::default(),
        };
        let sites = (1..=nodes).map(|number| cluster.new_site(&format!("node{number}")));
        let sites = sites.collect::<Result<Vec<Site>, Error>>()?;
        let is_joining = false;
        for site in &sites {
            cluster.add(site, &sites, is_joining)?;
        }
        Ok(cluster)
    }

    pub fn directory(&self) -> &std::path::Path {
        self.processes.directory()
    }

    pub fn user_warning(&self) -> Option<&'static str> {
        self.network.users.warning()
    }

    /// Creates the directory of a new node, and chooses its ports.
    pub fn new_site(&mut self, name: &str) -> Result<Site, Error> {
        self.created += 1;
        let directory = self.directory().join(format!("{}-{name}", self.created));
        fs::create_dir(&directory).map_err(cannot_start)?;
        let client = Port { own: self.free_port()?, advertised: self.free_port()? };
        let peer = Port { own: self.free_port()?, advertised: self.free_port()? };
        let site = Site { name: name.to_owned(), client, peer, directory };

        // The proxies recognise the node's connections by its marks, strings that it sends on them.
        // Register the marks before the node starts: an unrecognised connection cannot be cut.
        let marks = self.engine.marks(&site).into_iter().map(|mark| (mark, name.to_owned()));
        self.network.change(|links| links.marks.extend(marks));
        Ok(site)
    }

    /// Reserves a random port that is not in use.
    fn free_port(&mut self) -> Result<u16, Error> {
        let mut rng = Rng::from_seed(boot_id::random());
        let mut failure = io::Error::other("no port is free");
        for _ in 0..MAX_PORT_ATTEMPTS {
            let port = PORTS.start + rng.below(PORTS.len() as u64) as u16;
            match reserve(port) {
                Ok(reservation) => {
                    self.reservations.push(reservation);
                    return Ok(port);
                }
                Err(other) if other.kind() != ErrorKind::AddrInUse => failure = other,
                Err(_) => {}
            }
        }
        Err(cannot_start(failure))
    }

    /// Starts a node for the first time. `members` includes it. `is_joining` is true if the other
    /// members are a running cluster already.
    pub fn add(&mut self, site: &Site, members: &[Site], is_joining: bool) -> Result<(), Error> {
        let launch = Launch {
            node: site,
            members,
            is_joining,
            replicas: self.replicas,
            settings: &self.settings,
        };
        let command = self.engine.prepare(&launch).map_err(cannot_start)?;
        self.nodes.push(LocalNode { site: site.clone(), command });
        self.restart(&site.name)
    }

    /// Starts the process of a node that is down.
    pub fn restart(&mut self, name: &str) -> Result<(), Error> {
        let index = self.index(name)?;
        if self.processes.poll_running(name) {
            return Err(Error::NodeUp { label: name.to_owned() });
        }

        // A crashed node's proxies are still open.
        self.network.close(name);
        let LocalNode { site, command } = &mut self.nodes[index];
        for port in [site.client, site.peer] {
            self.network.open(name, port).map_err(cannot_start)?;
        }
        match self.processes.start(name, command, &site.directory) {
            Ok(()) => Ok(()),
            Err(failure) if failure.kind() == ErrorKind::NotFound => {
                let program = command.get_program().display();
                let message = format!("the program `{program}` is not in the PATH");
                Err(error(ErrorCode::EngineFailed, message, self.engine.how_to_install()))
            }
            Err(failure) => Err(cannot_start(failure)),
        }
    }

    /// Kills a node, and removes its files.
    pub fn discard(&mut self, name: &str) {
        self.stop(name);
        self.network.change(|links| links.marks.retain(|(_, owner)| owner != name));
        for node in self.nodes.extract_if(.., |node| node.site.name == name) {
            // Leftovers are removed with the cluster's directory.
            let _ = fs::remove_dir_all(node.site.directory);
        }
    }

    /// Kills a node, closes its proxies, and ends its pause.
    fn stop(&mut self, name: &str) {
        self.processes.kill(name);
        self.network.close(name);
        self.faults.retain(|fault| fault.node() != Some(name));
    }

    pub fn sites(&self) -> Vec<Site> {
        self.nodes.iter().map(|node| node.site.clone()).collect()
    }

    fn names(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.site.name.clone()).collect()
    }

    /// Returns the names of the nodes whose process is not running.
    pub fn down_nodes(&mut self) -> Vec<String> {
        let mut names = self.names();
        names.retain(|name| !self.processes.poll_running(name));
        names
    }

    /// Returns the node's index, or E133 for an unknown name.
    pub fn index(&self, name: &str) -> Result<usize, Error> {
        let index = self.nodes.iter().position(|node| node.site.name == name);
        index.ok_or_else(|| Error::UnknownNode { label: name.to_owned(), known: self.names() })
    }

    /// Returns the state implied by the injected faults, without contacting the node.
    pub fn state(&mut self, name: &str) -> NodeState {
        // The majority includes the node itself.
        let has_link = |other: &&LocalNode| {
            !self.network.is_cut(name, &other.site.name)
                && !self.network.is_cut(&other.site.name, name)
        };
        let reaches_majority = self.nodes.iter().filter(has_link).count() > self.nodes.len() / 2;
        if !self.processes.poll_running(name) {
            NodeState::Down
        } else if self.is_paused(name) {
            NodeState::Paused
        } else if reaches_majority {
            NodeState::Up
        } else {
            NodeState::CutOff
        }
    }

    /// Returns E149, with the tail of the node's output, if the node exited unexpectedly.
    pub fn check_running(&mut self, site: &Site) -> Result<(), Error> {
        if self.processes.poll_running(&site.name) {
            return Ok(());
        }
        let message = format!("{} has exited: {}", site.name, exit_reason(&site.directory));
        let hint = if self.settings.is_empty() {
            "fix the cause, then try again"
        } else {
            "correct or omit `--set`"
        };
        Err(error(ErrorCode::EngineFailed, message, hint))
    }

    fn is_paused(&self, name: &str) -> bool {
        self.faults.contains(&Fault::Pause { node: name.to_owned() })
    }

    fn check_up(&mut self, name: &str) -> Result<(), Error> {
        self.index(name)?;
        if self.processes.poll_running(name) {
            Ok(())
        } else {
            Err(Error::NodeDown { label: name.to_owned() })
        }
    }

    /// Returns the nodes that are on no side of a partition, or an error if the sides are invalid.
    fn bystanders(&self, sides: &[Vec<String>]) -> Result<Vec<String>, Error> {
        let mut on_a_side = BTreeSet::new();
        for side in sides {
            // A name may be repeated within one side.
            for name in side.iter().collect::<BTreeSet<_>>() {
                self.index(name)?;
                if !on_a_side.insert(name) {
                    return Err(Error::TwoSides { label: name.clone() });
                }
            }
        }
        Ok(self.names().into_iter().filter(|name| !on_a_side.contains(name)).collect())
    }

    /// Applies the active faults to the proxies.
    fn update_links(&self) {
        self.network.change(|links| {
            links.cuts.clear();
            links.latency = None;
            for fault in &self.faults {
                match fault {
                    Fault::Partition { sides, is_one_way } => {
                        links.cuts.extend(cuts(sides, *is_one_way))
                    }
                    Fault::Latency(latency) => links.latency = Some(latency.clone()),
                    _ => {}
                }
            }
        });
    }
}

impl FaultInjection for LocalCluster {
    fn kill_node(&mut self, name: &str) -> Result<(), Error> {
        self.check_up(name)?;
        self.stop(name);
        Ok(())
    }

    fn stop_node(&mut self, name: &str) -> Result<bool, Error> {
        self.check_up(name)?;
        if self.state(name) == NodeState::Paused {
            return Err(Error::NodePaused { label: name.to_owned() });
        }
        self.processes.signal(name, Signal::Terminate);
        let clock = MonotonicClock::start();
        while self.processes.poll_running(name)
            && clock.elapsed() < MAX_STOP
            && !self.retry.is_interrupted()
        {
            self.retry.pause();
        }
        let has_stopped = !self.processes.poll_running(name);
        self.stop(name);
        Ok(has_stopped)
    }

    fn cut_power(&mut self, _name: &str) -> Result<PowerLossReport, Error> {
        let message =
            "a real node cannot lose power, because the operating system keeps its unsynced writes";
        Err(unsupported(message, "omit `--power-loss`, or use the simulated cluster"))
    }

    fn inject(&mut self, mut fault: Fault) -> Result<FaultReport, Error> {
        // A single side is cut off from all other nodes. List them now, because real nodes cannot
        // join during a partition.
        if let Fault::Partition { sides, .. } = &mut fault
            && sides.len() == 1
        {
            sides.push(self.bystanders(sides)?);
        }

        let mut bystanders = Vec::new();
        match &fault {
            Fault::Partition { sides, .. } => bystanders = self.bystanders(sides)?,
            Fault::Latency(_) => self.faults.retain(|fault| !matches!(fault, Fault::Latency(_))),
            Fault::Pause { node } if self.is_paused(node) => {
                return Err(Error::NodePaused { label: node.clone() });
            }
            Fault::Pause { node } => {
                self.check_up(node)?;
                self.processes.signal(node, Signal::Stop);
            }
            Fault::Drop { .. } | Fault::Duplicate { .. } => {
                let message =
                    "real nodes talk over TCP, which neither loses nor repeats single messages";
                return Err(unsupported(
                    message,
                    "use `partition` or `latency`, or the simulated cluster",
                ));
            }
            Fault::Slow { .. } | Fault::Skew { .. } | Fault::Disk { .. } => {
                let message = "real nodes on one machine share its clock and its disk";
                return Err(unsupported(
                    message,
                    "use `pause` or `latency`, or the simulated cluster",
                ));
            }
            Fault::ScheduledKill { .. } => {
                return Err(unsupported(
                    "kvsim cannot see the stages inside a real node",
                    "omit `--at`",
                ));
            }
        }

        if !self.faults.contains(&fault) {
            self.faults.push(fault.clone());
        }
        self.update_links();
        let is_on = true;
        Ok(FaultReport { bystanders, ..report(fault, is_on) })
    }

    fn resume_node(&mut self, name: &str) -> Result<FaultReport, Error> {
        self.check_up(name)?;
        if !self.is_paused(name) {
            return Err(Error::NotPaused { label: name.to_owned() });
        }
        self.processes.signal(name, Signal::Continue);
        self.faults.retain(|fault| fault.node() != Some(name));
        let is_on = false;
        Ok(report(Fault::Pause { node: name.to_owned() }, is_on))
    }

    fn heal_faults(&mut self, scope: HealScope) -> HealReport {
        let ended: Vec<Fault> = self.faults.extract_if(.., |fault| fault.is_in(scope)).collect();
        // A pause is the only fault here that names a node.
        for name in ended.iter().filter_map(Fault::node) {
            self.processes.signal(name, Signal::Continue);
        }
        self.update_links();

        let mut notes = Vec::new();
        if scope == HealScope::All {
            for name in self.down_nodes() {
                notes.push(format!("{name} is down, and `restart {name}` brings it back"));
            }
        }
        HealReport { ended, conflicts: Vec::new(), conflict_count: 0, notes }
    }
}

fn report(fault: Fault, is_on: bool) -> FaultReport {
    FaultReport {
        fault,
        is_on,
        bystanders: Vec::new(),
        waited: None,
        notes: Vec::new(),
        now: Time(0),
    }
}

/// Returns the (sender, receiver) links that a partition cuts. A one-way partition cuts only the
/// links from each side to the sides after it.
fn cuts(sides: &[Vec<String>], is_one_way: bool) -> Vec<(String, String)> {
    let mut links = Vec::new();
    for (from, senders) in sides.iter().enumerate() {
        for (to, receivers) in sides.iter().enumerate() {
            let is_cut = if is_one_way { from < to } else { from != to };
            if !is_cut {
                continue;
            }
            for sender in senders {
                links.extend(receivers.iter().map(|receiver| (sender.clone(), receiver.clone())));
            }
        }
    }
    links
}

/// Reserves a free TCP port against other kvsim clusters until the socket is dropped.
///
/// A node holds its TCP port only while running, so the UDP port with the same number acts as the
/// lock.
fn reserve(port: u16) -> io::Result<UdpSocket> {
    let reservation = UdpSocket::bind((Ipv4Addr::LOCALHOST, port))?;
    TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    Ok(reservation)
}

fn cannot_start(failure: io::Error) -> Error {
    error(
        ErrorCode::EngineFailed,
        format!("cannot start a node: {failure}"),
        "fix the cause, then try again",
    )
}

/// Node ports lie below the ephemeral range, so that an outgoing connection cannot take a killed
/// node's port.
const PORTS: std::ops::Range<u16> = 10_000..32_000;
const MAX_PORT_ATTEMPTS: usize = 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_port_is_left_to_its_node() {
        let (port, _reservation) =
            PORTS.into_iter().find_map(|port| Some((port, reserve(port).ok()?))).unwrap();
        assert_eq!(reserve(port).unwrap_err().kind(), ErrorKind::AddrInUse);
        TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
    }
}
