//! [`EngineCluster`]: a real cluster as a backend.
//!
//! The *engine* is the store that the nodes run: etcd, Valkey, Redis or kvsim itself. kvsim's *own
//! nodes* support more operations than the others. There are three kinds of cluster:
//!
//! - A *local* cluster: kvsim has started the nodes ([`LocalCluster`]), and may break them.
//! - An external cluster of kvsim nodes, on which the session is an *operator*.
//! - An external cluster of another engine, on which kvsim is a *guest*. A guest generates keys
//!   only under a prefix, stays within a space quota, and removes those keys at the end.
//!
//! One [`Client`] serves the prompt, and background clients get their own. kvsim learns the state
//! of the store by asking every node for its [`NodeView`]. The *heads* are the leader, or the
//! primaries of a sharded store. The cluster has *settled* when all running nodes are ready and
//! agree on the heads.

mod backend;
mod batch;
mod conflicts;
mod connect;
mod members;
mod own_nodes;
mod shards;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kvsim_core::ring::{Member, Ring};
use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::{Duration, Key, Level, Levels, MAX_REPLICAS, NodeId, check_new_name};
use kvsim_sim::api::workload::{KEY_PREFIX, Workload};
use kvsim_sim::api::{
    AdminResult, Backend, ClientsOptions, ClientsReport, ClusterConfig, Diagnostic, Error,
    ErrorCode, FailoverReport, Fault, KeyAction, KeyRequest, Load, NodeState, OpReport,
    OpenTransactions, RequestOptions, Role, ServerChangeReport, Servers,
};
use kvsim_sim::history::{HistoryRecorder, Ownership, RecordedHistory};

use super::adapter::{
    Access, Client, Engine, MAX_WAIT, NodeView, Placement, Request, Retry, Scan, Site, error,
    locked, unsupported,
};
use super::file_limit::raise_file_limit;
use super::local::LocalCluster;
use super::process::KeyCleaner;
use super::read_back::{self, ReadBack};
use super::room::{Demand, Permit, Room};
use super::workload::{self, BackgroundClients, ClientsPlan, OnFailure, SharedHistory};
use super::{EngineKind, EngineUrl, kvsim};
use crate::quoting::shell_word;

/// Cluster settings. `None` selects the engine's default.
#[derive(Clone, Debug, Default)]
pub struct EngineSettings {
    /// The number of nodes to start.
    pub nodes: Option<usize>,
    /// The number of replicas of a key.
    pub replicas: Option<usize>,
    /// The consistency level of reads.
    pub read: Option<Level>,
    /// The consistency level of writes.
    pub write: Option<Level>,
    /// The client's request timeout.
    pub timeout: Duration,
    /// Settings of the engine's own program, by name.
    pub options: Vec<(String, String)>,
    /// kvsim's space quota on an external cluster, in bytes.
    pub room: Option<u64>,
    /// True if a cluster that kvsim starts serves every user of the machine.
    pub allows_other_users: bool,
}

/// The behaviour of the running command's puts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PutMode {
    /// Keys are written as typed.
    Plain,
    /// For `fill`: a guest's keys get the [session's prefix](EngineCluster::prefix).
    Scratch,
    /// For `load`: replacing a different value is an error, even if it came after the check.
    KeepExisting,
}

/// A real cluster, with the history of the requests sent to it.
pub struct EngineCluster {
    /// The store.
    pub kind: EngineKind,
    /// The version that its nodes report.
    pub version: String,
    /// The mode of the running command's puts.
    pub put_mode: PutMode,
    /// The prefix of generated keys. Empty if kvsim started the cluster.
    pub prefix: String,
    /// True if keys may have been written under the prefix, so that `close` has to remove them.
    is_prefix_used: bool,
    /// The URL of the cluster, if kvsim is a guest there.
    url: Option<EngineUrl>,
    /// The number of [notices](Access::notices) that the user has seen.
    shown_notices: usize,
    /// The options of the running `dump`, which hold for its scan too.
    dump_options: Option<RequestOptions>,
    /// Removes the keys with the prefix, if this process is killed.
    key_cleaner: Option<KeyCleaner>,
    /// The space quota on an external cluster.
    room: Option<Room>,
    /// Charges the requests of the running `fill` or `load` to the quota.
    pub permit: Option<Permit>,
    engine: &'static dyn Engine,
    access: Arc<Access>,
    client: Box<dyn Client>,
    levels: Levels,
    history: Arc<SharedHistory>,
    /// Paces the waits for the nodes, and holds the Ctrl-C flag.
    retry: Retry,
    /// The prompt's transactions. They are tracked even if the engine rejects `begin`, so that the
    /// steps that follow fail too, and do not run as separate requests.
    transactions: OpenTransactions,
    /// The background clients. Dropped before `local`, so that they end while the nodes answer.
    clients: Option<BackgroundClients>,
    local: Option<LocalCluster>,
}

impl EngineCluster {
    /// Starts a local cluster and waits until it is ready. Dropping it kills the processes and
    /// removes their files.
    pub fn start(kind: EngineKind, settings: &EngineSettings) -> Result<EngineCluster, Error> {
        let mut cluster = EngineCluster::new(kind, Access::new(settings.timeout), settings)?;
        let (nodes, replicas) = cluster.engine.size(settings.nodes, settings.replicas)?;
        check_size(nodes)?;
        raise_file_limit(PROXY_DESCRIPTORS);
        let local = LocalCluster::start(
            cluster.engine,
            nodes,
            replicas,
            settings.options.clone(),
            settings.allows_other_users,
        )?;
        let sites = local.sites();
        cluster.local = Some(local);
        cluster.update_endpoints();

        for site in &sites {
            cluster.wait_for_answer(site, &sites)?;
        }
        cluster.engine.form(&sites, replicas, &cluster.retry)?;
        cluster.wait_until_settled()?;
        Ok(cluster)
    }

    fn new(
        kind: EngineKind,
        access: Access,
        settings: &EngineSettings,
    ) -> Result<EngineCluster, Error> {
        let engine = kind.adapter();
        let access = Arc::new(access);
        let defaults = engine.default_levels();
        let levels = Levels {
            read: settings.read.unwrap_or(defaults.read),
            write: settings.write.unwrap_or(defaults.write),
        };
        let cluster = EngineCluster {
            kind,
            version: String::new(),
            put_mode: PutMode::Plain,
            prefix: String::new(),
            is_prefix_used: false,
            url: None,
            shown_notices: 0,
            dump_options: None,
            key_cleaner: None,
            room: None,
            permit: None,
            engine,
            client: engine.client(Arc::clone(&access), 0),
            access,
            levels,
            history: new_history(Ownership::Host(KEY_PREFIX.to_owned())),
            retry: Retry::default(),
            transactions: OpenTransactions::default(),
            clients: None,
            local: None,
        };
        cluster.check_request_levels(Some(levels.read), Some(levels.write))?;
        Ok(cluster)
    }

    /// Stops the clients and removes the keys under the session's prefix. Returns the number
    /// removed.
    pub(crate) fn close(mut self) -> Result<u64, Error> {
        self.clients = None;
        if !self.is_prefix_used {
            return Ok(0);
        }
        // Clear the interrupt, so that cleanup also runs after Ctrl-C.
        self.retry = Retry::default();
        let removed = self.remove_prefix(&self.prefix.clone());
        if let Some(key_cleaner) = self.key_cleaner.take() {
            key_cleaner.cancel();
        }
        removed
    }

    /// Removes the keys under a session's prefix from an external cluster. Returns the number
    /// removed.
    pub(crate) fn remove_prefix(&mut self, prefix: &str) -> Result<u64, Error> {
        self.delete_all(prefix).map_err(|failure| {
            let url = self.url.as_ref().map_or_else(String::new, EngineUrl::to_string);
            let (url, prefix) = (shell_word(&url), shell_word(prefix));
            let hint = format!(
                "once the cluster is available, run `kvsim --connect {url} --remove-prefix \
                 {prefix}` with the same login"
            );
            Error::External(
                failure.diagnostic().hint(hint).context("kvsim's own keys were not removed"),
            )
        })
    }

    /// Sets the flag that stops the running command.
    pub(crate) fn set_interrupt(&mut self, interrupt: Arc<AtomicBool>) {
        if let Some(client) = self.client.own_nodes() {
            client.set_interrupt(Arc::clone(&interrupt));
        }
        self.retry = Retry { interrupt };
        if let Some(local) = &mut self.local {
            local.retry = self.retry.clone();
        }
    }

    /// Returns the name and the version of the store.
    pub(crate) fn title(&self) -> String {
        format!("{} {}", self.kind.name(), self.version)
    }

    /// Returns the name and the address of each node.
    pub(crate) fn addresses(&self) -> Vec<(String, String)> {
        self.access.endpoints().into_iter().map(|node| (node.name, node.address)).collect()
    }

    /// Returns the directory of the nodes, if kvsim has started them.
    pub(crate) fn directory(&self) -> Option<&Path> {
        self.local.as_ref().map(LocalCluster::directory)
    }

    /// Returns a warning if kvsim has started the nodes, and cannot keep other users away.
    pub(crate) fn user_warning(&self) -> Option<&'static str> {
        self.local.as_ref()?.user_warning()
    }

    /// Returns true on an external etcd, Valkey or Redis cluster.
    pub(crate) fn is_guest(&self) -> bool {
        self.url.is_some()
    }

    /// Returns true on external kvsim nodes.
    pub(crate) fn is_operator(&self) -> bool {
        self.local.is_none() && !self.is_guest()
    }

    /// Refuses consistency levels that the engine does not have.
    fn check_request_levels(&self, read: Option<Level>, write: Option<Level>) -> Result<(), Error> {
        // The engine checks whole requests, so make up a read and a write. Neither is sent.
        let key = &Key::new("any")?;
        for (action, level) in [(&KeyAction::Get, read), (&KeyAction::Delete, write)] {
            if let Some(level) = level {
                self.engine.check(&Request::new(key, action, level))?;
            }
        }
        Ok(())
    }

    /// Refuses a command that would harm a cluster on which kvsim is a guest.
    pub(crate) fn check_not_guest(&mut self) -> Result<(), Error> {
        // A guest has no local cluster, so `local` returns the error.
        if self.is_guest() { self.local().map(drop) } else { Ok(()) }
    }

    /// Returns the local cluster, or E147 if kvsim has not started the nodes.
    fn local(&mut self) -> Result<&mut LocalCluster, Error> {
        self.local.as_mut().ok_or_else(|| {
            let message =
                "kvsim does not break, heal, resize or clear a cluster that it has not started";
            unsupported(
                message,
                &format!("try it on a new cluster, with `kvsim --engine {}`", self.kind.name()),
            )
        })
    }

    /// Tells all clients the addresses of the local nodes.
    fn update_endpoints(&self) {
        let sites = self.local.iter().flat_map(LocalCluster::sites);
        *locked(&self.access.endpoints) = sites.map(|site| site.endpoint()).collect();
    }

    /// Returns another client. Clients with different numbers prefer different nodes, where the
    /// store leaves a choice.
    fn new_client(&mut self, number: usize) -> Box<dyn Client> {
        match self.client.own_nodes() {
            Some(client) => Box::new(client.fork()),
            None => self.engine.client(Arc::clone(&self.access), number),
        }
    }

    fn wait_until_settled(&mut self) -> Result<(), Error> {
        self.settle(&mut |_, _| ()).map(drop)
    }

    /// Waits until the cluster has settled. Calls `progress` with the elapsed time and the timeout.
    fn settle(
        &mut self,
        progress: &mut dyn FnMut(Duration, Duration),
    ) -> Result<FailoverReport, Error> {
        let clock = MonotonicClock::start();
        let retry = self.retry.clone();
        let heads = retry
            .until(|| self.settled_heads().inspect_err(|_| progress(clock.elapsed(), MAX_WAIT)))?;

        // Reset the prompt client's cached routing state.
        let first_up = self.first_up();
        if let Some(client) = self.client.own_nodes()
            && let Some(node) = self.access.endpoints().get(first_up)
        {
            let ring = retry.until(|| kvsim::ring(client, node))?;
            client.start_over(ring);
        } else {
            self.client = self.new_client(first_up);
        }
        Ok(FailoverReport { heads, has_primaries: self.engine.has_shards(), took: clock.elapsed() })
    }

    /// Returns the index of the first local node that is up, or else 0.
    fn first_up(&mut self) -> usize {
        let Some(local) = &mut self.local else { return 0 };
        local.sites().iter().position(|site| local.state(&site.name) == NodeState::Up).unwrap_or(0)
    }

    /// Returns the leader or the primaries, or an error if the cluster has not settled yet.
    fn settled_heads(&mut self) -> Result<Vec<String>, Error> {
        // Every local node must answer, unless it is down or paused.
        let views = self.views();
        let mut up = Vec::new();
        for (node, view) in &views {
            match view {
                Some(view) if node.state == NodeState::Up => up.push((&node.name, view)),
                None if node.state == NodeState::NoAnswer && self.local.is_some() => {
                    return Err(unsettled(format!("{} does not respond", node.name)));
                }
                _ => {}
            }
        }

        // The heads that the first node names must be running. Each group lists its head first.
        let Some((_, first)) = up.first() else {
            return Err(unsettled("no node reaches a majority".to_owned()));
        };
        check_sees_roles(first)?;
        let heads: Vec<String> = first.groups.iter().map(|group| group[0].clone()).collect();
        if let Some(head) = heads.iter().find(|head| up.iter().all(|(name, _)| name != head)) {
            return Err(unsettled(format!("no node has replaced {head}")));
        }

        // Every running node must agree with the first one.
        for (name, view) in &up {
            // Only on a local cluster does kvsim know for certain how many nodes there are.
            let knows_all = self.local.is_none() || view.members.len() == views.len();
            let is_stray_replica =
                view.role == Some(Role::Replica) && !view.groups.concat().contains(name);
            if !view.is_ready || view.groups != first.groups || !knows_all || is_stray_replica {
                return Err(unsettled(format!("{name} is not ready")));
            }
        }
        for (name, _) in &up {
            if up.iter().any(|(_, view)| view.suspected.contains(name)) {
                return Err(unsettled(format!("{name} is still suspected to be down")));
            }
        }

        if let Some(version) = &first.version {
            self.version.clone_from(version);
        }
        Ok(heads)
    }

    /// Waits until `node` answers. Fails immediately if a `started` node has exited.
    fn wait_for_answer(&mut self, node: &Site, started: &[Site]) -> Result<(), Error> {
        self.retry.clone().until(|| {
            for site in started {
                self.local()?.check_running(site)?;
            }
            self.client.view(&node.endpoint()).map(drop)
        })
    }

    /// Starts a node that is down. Returns false if it runs, but does not answer yet.
    fn restart(&mut self, name: &str) -> Result<bool, Error> {
        let local = self.local()?;
        local.restart(name)?;
        let site = local.sites().swap_remove(local.index(name)?);

        // A member of etcd answers only once it has reached a majority, which may have to be
        // restarted next.
        let clock = MonotonicClock::start();
        while clock.elapsed() < MAX_RESTART && !self.retry.is_interrupted() {
            self.local()?.check_running(&site)?;
            if self.client.view(&site.endpoint()).is_ok() {
                return Ok(true);
            }
            self.retry.pause();
        }
        Ok(false)
    }

    /// Adds a node, and waits until it has its keys. In a sharded store the node is a primary, and
    /// gets new replicas too, its *followers*.
    fn add_node(&mut self, name: &str) -> Result<AdminResult, Error> {
        let members = self.local()?.sites();
        let followers = self.follower_names(name)?;
        for name in std::iter::once(name).chain(followers.iter().map(String::as_str)) {
            check_new_name(name)?;
            if members.iter().any(|site| site.name.eq_ignore_ascii_case(name)) {
                return Err(Error::NodeExists { label: name.to_owned() });
            }
        }
        check_size(members.len() + 1 + followers.len())?;

        // Remember where the keys are, to report which have moved.
        let before = self.prepare_change(&members)?;
        let baseline = self.own_nodes().and_then(|client| client.baseline());
        self.note_faults(true);

        let clock = MonotonicClock::start();
        let site = self.local()?.new_site(name)?;
        if let Err(failure) = self.engine.before_join(&site, &members, &self.retry) {
            self.local()?.discard(name);
            return Err(failure);
        }
        if let Err(failure) = self.join(&site, &followers, &members) {
            let hint = format!("to remove the node again, run `removenode {name}`");
            return Err(unfinished(&failure, hint));
        }

        if self.kind == EngineKind::Kvsim {
            return self.report_own_join(name, baseline, clock.elapsed());
        }
        self.report_movement(name, &members, &before, followers, clock.elapsed())
    }

    /// Starts a node and its `followers`, and waits until the node has its share of the keys.
    fn join(&mut self, site: &Site, followers: &[String], members: &[Site]) -> Result<(), Error> {
        self.start_joining(site, members)?;
        // Add the replicas first, so that the moved keys are replicated too.
        self.add_followers(site, followers)?;
        if let Err(failure) = self.engine.after_join(site, members, &self.retry) {
            // If the node has exited, that explains more than the failed step.
            self.local()?.check_running(site)?;
            return Err(failure);
        }
        self.wait_until_settled()
    }

    /// Starts the process of a node that joins the running `members`.
    fn start_joining(&mut self, site: &Site, members: &[Site]) -> Result<(), Error> {
        let all = [members, std::slice::from_ref(site)].concat();
        let result = self.local()?.add(site, &all, true);
        // A node that fails to start is still listed, until it is removed.
        self.update_endpoints();
        result
    }

    /// Removes a node, after it has handed its keys over. A node that is down needs `force`.
    fn remove_node(&mut self, name: &str, force: bool) -> Result<AdminResult, Error> {
        let kind = self.kind;
        let local = self.local()?;
        let members = local.sites();
        let mut others = members.clone();
        let site = others.remove(local.index(name)?);
        let is_down = local.state(name) == NodeState::Down;
        if is_down && !force {
            return Err(Error::LeavingNodeDown { label: name.to_owned() });
        }
        if others.is_empty() {
            let hint = if kind == EngineKind::Redis {
                "to shut the cluster down, run `exit`"
            } else {
                "add another node first"
            };
            return Err(error(ErrorCode::LastNode, format!("{name} is the last node"), hint));
        }

        // If another kvsim node is down too, the error offers to remove all dead nodes at once,
        // because the survivors may have no leader until then.
        let down = local.down_nodes();
        let has_survivor = down.len() < members.len();
        if kind == EngineKind::Kvsim
            && is_down
            && has_survivor
            && let Some(other) = down.iter().find(|other| *other != name)
        {
            return Err(Error::ReceiverDown { label: other.clone(), leavers: down });
        }

        let before = self.prepare_change(if is_down { &others } else { &members })?;
        if kind == EngineKind::Kvsim {
            return self.remove_own_process(name, is_down);
        }
        let followers = self.take_followers(&site, &mut others)?;
        self.note_faults(true);

        let clock = MonotonicClock::start();
        if let Err(failure) = self.engine.remove(&site, is_down, &others, &self.retry) {
            return Err(match failure.code() {
                ErrorCode::Unsupported | ErrorCode::NodeState => failure,
                _ => unfinished(&failure, format!("run `removenode {name}` again")),
            });
        }
        self.local()?.discard(name);
        self.update_endpoints();
        self.remove_followers(&followers, &others)?;

        // Consistency levels use the highest replica count seen, so that a quorum does not shrink
        // when a replica dies. After a removal it may shrink, so let the clients count again.
        self.access.replicas.store(0, Ordering::Relaxed);
        self.wait_until_settled()?;
        let followers = followers.into_iter().map(|site| site.name).collect();
        self.report_movement(name, &members, &before, followers, clock.elapsed())
    }

    /// Checks that no `needed` node is down and no fault but latency is active. Returns the current
    /// placement.
    fn prepare_change(&mut self, needed: &[Site]) -> Result<Placement, Error> {
        let local = self.local()?;
        if let Some(fault) = local.faults.iter().find(|fault| !matches!(fault, Fault::Latency(_))) {
            return Err(error(
                ErrorCode::NodeState,
                format!("the fault `{fault}` is active"),
                "run `heal` first",
            ));
        }
        if let Some(site) = needed.iter().find(|site| local.state(&site.name) == NodeState::Down) {
            return Err(Error::NodeDown { label: site.name.clone() });
        }
        Ok(self.best_view()?.placement)
    }

    /// Reports how many keys another engine has moved when the node `name` joined or left, and how
    /// many kvsim's ring would have moved. `before` gives the replicas of a key before the change.
    fn report_movement(
        &mut self,
        name: &str,
        members_before: &[Site],
        before: &Placement,
        followers: Vec<String>,
        took: Duration,
    ) -> Result<AdminResult, Error> {
        let after = self.best_view()?.placement;
        let local = self.local()?;
        let replicas = local.replicas.min(MAX_REPLICAS);
        let members = local.sites();
        let old_ring = ring_of(members_before, replicas);
        let new_ring = ring_of(&members, replicas);

        // A node that has left has no address.
        let site = members.iter().find(|site| site.name == name);
        let address = site.map(|site| site.endpoint().address);
        let mut movement = ServerChangeReport {
            node: name.to_owned(),
            address,
            replicas,
            followers,
            took,
            ..Default::default()
        };
        for key in self.client.scan(&Scan::new(""))?.found {
            let Ok(key) = Key::new(key) else { continue };
            let old_replicas: BTreeSet<_> = before(&key).into_iter().collect();
            let new_replicas: BTreeSet<_> = after(&key).into_iter().collect();
            let gained = new_replicas.difference(&old_replicas).count() as u64;
            movement.keys += 1;
            movement.minimum += gained;
            if new_replicas != old_replicas {
                movement.changed += 1;
            }
            if gained > 0 {
                movement.moved += 1;
            }
            let new_owners = new_ring.owners(key.token()).without(old_ring.owners(key.token()));
            if !new_owners.is_empty() {
                movement.on_ring += 1;
            }
        }
        Ok(AdminResult::ServerChanged(movement))
    }

    /// Returns an error if `options` are not valid for this engine.
    pub(crate) fn check_clients(&mut self, options: ClientsOptions) -> Result<(), Error> {
        Workload::check(options, self.max_value())?;
        if let Load::Clients(given) = options.load
            && given > MAX_CLIENTS
        {
            return Err(Error::Setting { setting: "clients", given, least: 1, most: MAX_CLIENTS });
        }

        let read_level = if options.reads > 0.0 { options.level } else { None };
        let write_level = if options.reads < 1.0 { options.level } else { None };
        self.check_request_levels(read_level, write_level)?;

        if options.has_counters() {
            let message = "only a simulated cluster counts lost updates";
            return Err(error(
                ErrorCode::Usage,
                message,
                "use `--workload ycsb-f`, which also reads and then writes",
            ));
        }
        // Real time passes while the prompt waits, so forgotten clients would go on writing.
        if options.is_endless() {
            let message = "clients on a real engine need `--for`";
            return Err(error(ErrorCode::Usage, message, "add `--for 10s`"));
        }
        Ok(())
    }

    /// Admits clients with `options`, and returns their settings. Their keys begin with the
    /// session's prefix, followed by `prefix`.
    fn plan(
        &mut self,
        options: ClientsOptions,
        history: Arc<SharedHistory>,
        prefix: &str,
        max_requests: u64,
    ) -> Result<ClientsPlan, Error> {
        if let Some(others) = &self.clients {
            let message = format!("{} clients are still running", others.count());
            return Err(error(
                ErrorCode::Unavailable,
                message,
                "run `check` to wait for them, or `clients stop` to stop them",
            ));
        }

        let permit =
            self.admit(Demand::for_clients(&options, workload::client_count(options.load)))?;
        if options.reads < 1.0 {
            self.use_prefix()?;
        }
        Ok(ClientsPlan {
            access: Arc::clone(&self.access),
            history,
            options,
            levels: self.levels,
            prefix: self.prefix.clone() + prefix,
            max_requests,
            permit,
        })
    }

    /// Tells the history and running clients which faults are active, and whether the ring
    /// `is_changing`.
    pub(crate) fn note_faults(&mut self, is_changing: bool) {
        let Some(local) = &mut self.local else { return };
        let mut faults: Vec<String> = local.faults.iter().map(ToString::to_string).collect();
        faults.extend(local.down_nodes().iter().map(|name| format!("{name} down")));
        if is_changing {
            faults.push("ring change".to_owned());
        }

        self.history.note_faults(faults.clone());
        if let Some(clients) = &mut self.clients {
            clients.note_faults(faults);
        }
    }

    /// Returns the report of the clients, if they have ended since the previous call.
    pub(crate) fn take_clients(&mut self) -> Option<ClientsReport> {
        self.clients.take_if(|clients| clients.has_ended()).map(BackgroundClients::finish)
    }

    /// Waits until the clients have ended, or until Ctrl-C.
    pub(crate) fn await_clients(&mut self) {
        let Some(clients) = &self.clients else { return };
        while !clients.has_ended() && !self.retry.is_interrupted() {
            self.retry.pause();
        }
    }

    /// Stops the clients, and leaves their report for [`Self::take_clients`].
    pub(crate) fn end_clients(&mut self) {
        if let Some(clients) = &mut self.clients {
            clients.stop();
        }
    }

    /// Runs each workload on scratch keys, outside the history, then deletes the keys.
    pub(crate) fn benchmark(
        &mut self,
        workloads: &[ClientsOptions],
        max_requests: u64,
    ) -> Result<Vec<ClientsReport>, Error> {
        let mut reports = Vec::new();
        let outcome = self.run_workloads(workloads, max_requests, &mut reports);
        // Skip the cleanup if not even the first workload has started.
        if reports.is_empty() {
            outcome?;
            return Ok(reports);
        }

        // Clean up even after an error or Ctrl-C.
        let interrupt = Arc::clone(&self.retry.interrupt);
        self.set_interrupt(Arc::default());
        let cleanup = self.delete_all(&(self.prefix.clone() + BENCHMARK));
        self.set_interrupt(interrupt);

        outcome?;
        cleanup?;
        Ok(reports)
    }

    /// Runs the workloads of a benchmark in turn, up to the first error, and adds their `reports`.
    fn run_workloads(
        &mut self,
        workloads: &[ClientsOptions],
        max_requests: u64,
        reports: &mut Vec<ClientsReport>,
    ) -> Result<(), Error> {
        for &options in workloads {
            let history = SharedHistory::new(HistoryRecorder::default());
            let plan = self.plan(options, history, BENCHMARK, max_requests)?;
            self.clients = Some(BackgroundClients::start(plan, |number| self.new_client(number))?);
            self.await_clients();
            reports.extend(self.stop_clients());
            if let Some(why) = reports.last().and_then(|report| report.stopped_by.clone()) {
                return Err(Error::External(why.context("the benchmark was stopped")));
            }
        }
        Ok(())
    }

    /// Deletes the keys that begin with `prefix`, outside the history. Returns their number.
    fn delete_all(&mut self, prefix: &str) -> Result<u64, Error> {
        let level = self.engine.default_levels().write;
        let scanned = self.client.scan(&Scan::new(prefix))?;
        let keys = scanned.found;
        for batch in keys.chunks(self.client.max_batch()) {
            if self.retry.is_interrupted() {
                return Err(error(
                    ErrorCode::Unavailable,
                    "the command was stopped after deleting some keys",
                    "repeat the command",
                ));
            }
            let keys = batch.iter().map(Key::new).collect::<Result<Vec<_>, _>>()?;
            let deletes: Vec<_> =
                keys.iter().map(|key| Request::new(key, &KeyAction::Delete, level)).collect();
            for result in workload::call_batch(&mut *self.client, &deletes, OnFailure::Stop) {
                result?;
            }
        }

        if scanned.is_rebalancing {
            return Err(error(
                ErrorCode::Unavailable,
                "keys were moving between nodes, so some may be left",
                "try again when the cluster has finished rebalancing",
            ));
        }
        Ok(keys.len() as u64)
    }

    /// Returns true if the cluster is local, no node is down, no fault other than latency is
    /// active, and some node responds.
    pub(crate) fn is_healed(&mut self) -> bool {
        let Some(local) = &self.local else { return false };
        let sites = local.sites();
        self.prepare_change(&sites).is_ok()
    }

    /// Rereads every key in the history, as reliably as the engine allows. Returns the number of
    /// unreadable keys.
    ///
    /// Calls `progress` with the number of keys so far and the total.
    pub(crate) fn read_back(&mut self, progress: &mut dyn FnMut(u64, u64)) -> usize {
        // On kvsim's nodes, a write at level one may be on a single replica, so read them all.
        let level = if self.kind == EngineKind::Kvsim {
            Level::All
        } else {
            self.engine.default_levels().read
        };
        let first_up = self.first_up();
        // A guest opens no extra connections, because they use server memory.
        let count = if self.is_guest() { 0 } else { read_back::MAX_NEW_CLIENTS };
        let new_clients: Vec<_> = (0..count).map(|_| self.new_client(first_up)).collect();
        ReadBack::new(&self.history, level, &self.retry).run(
            &mut *self.client,
            new_clients.into_iter(),
            progress,
        )
    }

    /// Returns the requests so far.
    pub(crate) fn history(&self) -> RecordedHistory {
        self.history.recorder().history()
    }

    /// Executes and records a request from the prompt.
    fn send(&mut self, request: &KeyRequest) -> Result<OpReport, Error> {
        let request = self.prepare_request(request)?;
        self.history.call(&mut *self.client, &request)
    }

    /// Fills in the defaults of a request, checks it, and charges it to the quota.
    fn prepare_request<'a>(
        &mut self,
        KeyRequest { key, action, options }: &'a KeyRequest,
    ) -> Result<Request<'a>, Error> {
        let via = match &options.via {
            Some(name) => Some(self.endpoint(name)?),
            None => None,
        };
        let default_level =
            if matches!(action, KeyAction::Get) { self.levels.read } else { self.levels.write };
        let mut request = Request {
            via,
            ttl: options.ttl.map(Into::into),
            only_if_absent: action.is_write() && self.must_keep(),
            cache: options.cache,
            ..Request::new(key, action, options.level.unwrap_or(default_level))
        };

        self.engine.check(&request)?;
        if let Some(permit) = &self.permit {
            permit.charge(&mut request)?;
        }
        Ok(request)
    }
}

/// Returns the ring that kvsim would build from `sites`.
fn ring_of(sites: &[Site], replicas: usize) -> Ring {
    let vnodes = ClusterConfig::default().vnodes;
    // Ports are unique and do not change, so they serve as node ids.
    let member = |site: &Site| Member::new(NodeId(site.client.own.into()), &*site.name, vnodes);
    let members: Vec<Member> = sites.iter().map(member).collect();
    Ring::from_members(&members, replicas as u8)
}

fn new_history(ownership: Ownership) -> Arc<SharedHistory> {
    SharedHistory::new(HistoryRecorder::new(MAX_HISTORY_BYTES, ownership))
}

/// Returns the error for a cluster that has not settled yet.
fn unsettled(why: String) -> Error {
    let hint = "bring the nodes back, because a failover needs a majority and a running replica";
    error(ErrorCode::NoLeader, format!("the cluster has not settled because {why}"), hint)
}

fn check_sees_roles(view: &NodeView) -> Result<(), Error> {
    if view.role.is_none() {
        let message = "this user may not see which node leads";
        return Err(unsupported(message, "connect as a user with more permissions"));
    }
    Ok(())
}

fn check_size(nodes: usize) -> Result<(), Error> {
    if (1..=MAX_NODES).contains(&nodes) {
        return Ok(());
    }
    Err(Error::Setting {
        setting: "the number of real nodes",
        given: nodes,
        least: 1,
        most: MAX_NODES,
    })
}

/// Marks an error as leaving a membership change incomplete.
fn unfinished(failure: &Error, hint: String) -> Error {
    let diagnostic = failure.diagnostic().hint(hint).context("the change is incomplete");
    Error::External(Diagnostic { is_indeterminate: true, ..diagnostic })
}

/// The maximum number of local nodes. Each pair of nodes holds several connections, which pass
/// through kvsim's proxies.
const MAX_NODES: usize = 24;
/// The maximum number of background clients. Each may have a connection to each node, and a
/// connection through a proxy takes three descriptors.
const MAX_CLIENTS: usize = 100;
/// How long `restart` waits for a response.
const MAX_RESTART: Duration = Duration::from_secs(5);
/// The open files requested for a local cluster. A connection through a proxy takes three, so one
/// batch could exhaust the 256 that macOS allows by default.
const PROXY_DESCRIPTORS: u64 = 4_096;
/// The history's size limit: about five million small operations.
const MAX_HISTORY_BYTES: usize = 1 << 30;
/// The prefix of benchmark keys, after the session's prefix.
const BENCHMARK: &str = "kvsim:benchmark:";
