//! The end of a run: the faults stop, and the cluster has to recover without help (AV-2).
//!
//! In some runs only a quorum is healed first, and has to work while the other nodes stay out, as
//! in TigerBeetle's liveness mode.

use std::collections::BTreeSet;

use kvsim_core::node::SWEEP_EVERY;
use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{Duration, Invariant, Key, Level, Violation};
use kvsim_sim::api::recording::RecordedEvent;
use kvsim_sim::api::{
    DiskCorruption, Error, Fault, HealScope, LeaderReport, NodeReport, NodeState, OpReport,
    RequestOptions,
};
use kvsim_sim::cluster::Cluster;

use super::{RunResult, SeedRun, an_error};
use crate::counted;
use crate::plan::{LastingFault, NemesisOp, PlanOp, PlanRequest, PlanStep, TransactionOp};
use crate::transactions::{is_of_transactions, plan_request};
use crate::updates::is_hot;
use crate::watcher::Watch;
use crate::watcher::convergence;
use crate::watcher::probes::Probe;

impl SeedRun<'_> {
    /// Ends all faults, and checks that the cluster recovers.
    pub(super) fn heal(&mut self) -> RunResult {
        let text = "Now the faults end, and the cluster must recover.";
        self.cluster
            .records()
            .narrate(|| RecordedEvent::Say { text: text.to_owned(), conclusion: false });
        self.cluster.rig().end_campaign_faults();
        self.operate(NemesisOp::Heal(HealScope::All));

        // Work that began on a slow node ends at that pace, and holds up the queue behind it.
        let healed_at = self.cluster.now();
        self.wait_until(TIMEOUT, |run| !run.cluster.world_view().has_backlog_from(healed_at))?;
        // A trap may wait for a sync that began on a slow disk, which takes seconds.
        self.wait_until(TIMEOUT, |run| !run.cluster.world_view().is_trap_pending())?;
        self.wait_until(TIMEOUT, |run| run.jobs.is_empty())?;
        if let Some((op, _)) = self.jobs.first() {
            return Err(Violation::new(
                Invariant::Move5,
                format!("'{op}'"),
                "no answer",
                "a result or an error",
            ));
        }

        let mut absent = self.choose_absent();
        let mut damaged = self.restart_all_but(&absent);
        // Nodes may stay out only if all others have started and are a quorum.
        if !damaged.is_empty()
            || !convergence::has_quorum_without(&self.cluster.world_view(), &absent)
        {
            absent.clear();
            damaged = self.restart_all_but(&absent);
        }
        if damaged.len() == self.names().count() {
            // The only node has a damaged log, and may not recover a prefix. Refusing is all that
            // it can do.
            if !damaged.is_empty() && !self.has_lost_ring() {
                return Err(Violation::new(
                    Invariant::Av2,
                    "a restart with an intact log",
                    "a refusal",
                    "success",
                ));
            }
            return self.recover_stranded();
        }

        if let Some(outage) = self.plan.outage
            && !absent.is_empty()
        {
            self.go_on_without(&absent, outage)?;
        }
        self.remove_or_fail(&damaged)?;
        if !self.outcome.is_stranded {
            self.replace_lost_votes()?;
        }
        if self.outcome.is_stranded {
            return self.recover_stranded();
        }

        self.finish_transactions()?;
        if self.plan.config.repair_every.is_none() {
            // A put that a slow network has delayed may reach one replica after the only repair.
            let longest_delay = Duration::from_secs(600);
            self.wait_until(longest_delay, |run| {
                !run.cluster.world_view().has_request_in_flight()
            })?;
        }
        if let Some(only) = self.plan.only {
            self.rely_on(only)?;
        }
        self.await_background_work(&[])?;
        self.check_history()?;
        if self.cluster.world_view().ring_names().is_empty() {
            // The removal of the last node was still running when the faults ended.
            return self.check();
        }
        self.check_repair_is_idle()?;

        self.check_join()?;
        self.wait_until(TIMEOUT, |run| {
            convergence::is_at_rest(&run.cluster)
                && convergence::is_agreed(&run.cluster.world_view())
        })?;
        self.check()?;

        // One level for each number of replicas that a level can ask for.
        let replicas = self.replica_count();
        let candidates = [Level::Quorum, Level::All, Level::One, Level::Two, Level::Three];
        let levels = (1..=replicas)
            .filter_map(|need| candidates.into_iter().find(|level| level.need(replicas) == need));
        self.use_keys(&self.clients.keys.clone(), levels, true)?;
        self.check_progress()?;

        if self.plan.damages_all {
            self.damage_all_logs()?;
        }
        Ok(())
    }

    /// Notes a step of the healing.
    pub(super) fn say(&mut self, text: String) {
        self.cluster.records().narrate(|| RecordedEvent::Command { text: text.clone() });
        self.outcome.healing.push((self.cluster.now(), text));
    }

    /// Notes and applies an operation. Returns its error, which most callers leave to later checks.
    pub(super) fn operate(&mut self, op: NemesisOp) -> Option<Error> {
        self.say(op.to_string());
        self.apply(&op).err()
    }

    /// AV-2: checks that the nodes finish all transactions by themselves. Then it reads all keys of
    /// transactions once more.
    fn finish_transactions(&mut self) -> RunResult {
        let is_transaction = |step: &_| {
            matches!(step, PlanStep::Request(PlanRequest { op: PlanOp::Transaction(..), .. }))
        };
        if !self.plan.steps.iter().any(is_transaction) {
            return Ok(());
        }

        self.say("wait until no node has an intent or a record".to_owned());
        // A sweep acts on what the one before has seen, and the first of them may fail.
        self.await_end_of(TIMEOUT + SWEEP_EVERY * 3, |cluster| {
            convergence::unfinished_transaction(&cluster.world_view())
        })?;
        for kind in [TransactionOp::ReadAll, TransactionOp::Audit] {
            let request = plan_request(kind, 0);
            self.say(PlanStep::Request(request.clone()).to_string());
            self.clients.start(&mut self.cluster, &request);
        }
        self.wait_until(TIMEOUT, |run| run.clients.open.is_empty())
    }

    pub(super) fn check_history(&mut self) -> RunResult {
        self.outcome.is_undecided = self.clients.check_history()? > 0;
        Ok(())
    }

    pub(super) fn names(&self) -> impl Iterator<Item = String> + use<> {
        self.cluster.inspect().nodes().into_iter().map(|node| node.id)
    }

    fn replica_count(&self) -> usize {
        usize::from(self.plan.config.replicas).min(self.names().count())
    }

    /// Chooses as many nodes as a quorum can do without: first those that are down and the leader,
    /// then any.
    fn choose_absent(&self) -> Vec<String> {
        let Some(outage) = self.plan.outage else { return Vec::new() };
        let mut nodes = self.cluster.inspect().nodes();
        let leader = self.cluster.inspect().leader().leader;
        let is_dead =
            |node: &NodeReport| outage == LastingFault::Dead && node.state == NodeState::Down;
        // `false` sorts first.
        nodes.sort_by_key(|node| !is_dead(node) && Some(&node.id) != leader.as_ref());

        let minority = self.replica_count().saturating_sub(1) / 2;
        nodes.into_iter().take(minority).map(|node| node.id).collect()
    }

    /// Restarts the nodes that are down or whose logs have failed. Returns those that may not
    /// start: their logs are damaged, or a forced removal has given them up.
    fn restart_all_but(&mut self, absent: &[String]) -> Vec<String> {
        let mut damaged = Vec::new();
        for node in self.cluster.inspect().nodes() {
            let is_stopped = node.state == NodeState::Down || node.state.has_failed_log();
            if !is_stopped || absent.contains(&node.id) {
                continue;
            }
            let stays_down = match self.operate(NemesisOp::Restart(node.id.clone())) {
                Some(Error::Storage(error)) => error.is_damage(),
                Some(Error::NodeGivenUp { leavers, .. }) => !leavers.is_empty(),
                error => matches!(error, Some(Error::ChangeForgotten { .. })),
            };
            if stays_down {
                damaged.push(node.id);
            }
        }
        damaged
    }

    /// The quorum has to recover and serve while the `absent` nodes stay out. Then it has to remove
    /// them.
    fn go_on_without(&mut self, absent: &[String], outage: LastingFault) -> RunResult {
        let others: Vec<String> = self.names().filter(|name| !absent.contains(name)).collect();
        self.say(format!("the other nodes must now continue without {}", absent.join(" and ")));
        let one_way = |from, to| {
            NemesisOp::Fault(Fault::Partition { sides: vec![from, to], is_one_way: true })
        };
        match outage {
            LastingFault::Dead => self.kill_all(absent),
            LastingFault::Deaf => _ = self.operate(one_way(others, absent.to_vec())),
            LastingFault::Mute => _ = self.operate(one_way(absent.to_vec(), others)),
        }
        self.await_background_work(absent)?;

        self.kill_all(absent);
        self.operate(NemesisOp::Heal(HealScope::Network));
        self.check()?;

        // A node that has lost data needs more than a quorum to get it back, and answers no reads
        // until then.
        let can_read =
            self.cluster.inspect().nodes().iter().all(|node| node.state != NodeState::Recovering);
        // The other half of the keys keeps its values for the removal.
        let mut half: KeySet = self.clients.keys.iter().step_by(2).cloned().collect();
        // A put that meets a ballot has to read too. The keys of transactions are read once more,
        // for their history.
        half.retain(|key| (can_read || !is_hot(key)) && !is_of_transactions(key));
        self.use_keys(&half, [Level::Quorum], can_read)?;
        self.outcome.probes.insert(Probe::QuorumAlone, 1);
        self.remove_or_fail(absent)
    }

    fn kill_all(&mut self, names: &[String]) {
        for node in self.cluster.inspect().nodes() {
            if names.contains(&node.id) && node.state != NodeState::Down {
                self.operate(NemesisOp::Kill { node: node.id, power_loss: false });
            }
        }
    }

    /// Gets a leader as an operator would, if nodes that have lost their votes leave no majority of
    /// voters. Mostly that is a forced repair, as the hints say, and sometimes a forced removal.
    fn replace_lost_votes(&mut self) -> RunResult {
        if self.outcome.faults.contains_key(DiskCorruption::Backup.name())
            || self.cluster.world_view().hosts.has_unnoticed_loss()
        {
            // A node that runs on a backup, or took damage for a torn tail, loses its vote only
            // when another node has noticed that.
            self.wait_until(NOTICE_TIME, |_| false)?;
        }
        if self.cluster.inspect().leader().lost_votes.is_empty() {
            return Ok(());
        }

        // The other voters may still elect a leader. Then no operator is needed.
        self.wait_until(TIMEOUT, |run| {
            run.cluster.inspect().leader().is_ready && convergence::is_at_rest(&run.cluster)
        })?;
        let LeaderReport { leader: None, lost_votes: voters, .. } = self.cluster.inspect().leader()
        else {
            return Ok(());
        };

        if self.names().count() > 1 && self.plan.config.seed.is_multiple_of(4) {
            self.kill_all(&voters);
            return self.remove_or_fail(&voters);
        }
        self.say(NemesisOp::ForceRepair.to_string());
        let Err(error) = self.cluster.force_repair() else { return self.collect() };
        self.accept_if_stranded("a forced repair", error)
    }

    fn remove_or_fail(&mut self, dead: &[String]) -> RunResult {
        let Some(error) = self.remove_by_force(dead)? else { return Ok(()) };
        self.accept_if_stranded(&format!("the forced removal of {}", dead.join(" ")), error)
    }

    /// Accepts the `error` of a forced `command` only if no member runs, or none that knows the
    /// ring. `guide membership` then advises to reopen the directory.
    fn accept_if_stranded(&mut self, command: &str, error: Error) -> RunResult {
        let world = self.cluster.world_view();
        let members = world.topology.record().survivors(&BTreeSet::new());
        let are_all_down = members.iter().all(|member| world.hosts.is_down(member.id));
        if self.has_lost_ring() && (are_all_down || matches!(error, Error::ChangeForgotten { .. }))
        {
            self.outcome.is_stranded = true;
            return Ok(());
        }
        Err(Violation::new(Invariant::Move4, command, an_error(error), "success"))
    }

    /// Returns true if injected damage has left no member that runs and has the newest
    /// topology. An error alone proves nothing, because a broken command could always return it.
    fn has_lost_ring(&self) -> bool {
        let world = self.cluster.world_view();
        let lacks_ring = |node| match world.hosts.agent(node) {
            Some(agent) => agent.election().committed().epoch() < world.topology.epoch(),
            None => self.cluster.is_damaged(node) || world.is_given_up(node),
        };
        let members = world.topology.record().survivors(&BTreeSet::new());
        world.hosts.ids().any(|node| self.cluster.is_damaged(*node))
            && members.iter().all(|member| lacks_ring(member.id))
    }

    /// Tries for a while to remove the `dead` nodes. Returns the last error if that fails.
    fn remove_by_force(&mut self, dead: &[String]) -> RunResult<Option<Error>> {
        let deadline = self.cluster.now() + TIMEOUT;
        loop {
            let left: Vec<String> = self.names().filter(|name| dead.contains(name)).collect();
            if left.is_empty() {
                return Ok(None);
            }
            self.say(format!("removenode {} --force", left.join(" ")));
            match self.cluster.force_remove_nodes(&left) {
                // Trying again cannot help, as the hint says.
                Err(Error::ChangeForgotten { gone }) if gone.is_empty() => {
                    return Ok(Some(Error::ChangeForgotten { gone }));
                }
                // The leader has to hear first from nodes that were just started.
                Err(_) if self.cluster.now() < deadline => {
                    self.wait_until(Duration::SECOND, |_| false)?
                }
                removed => return Ok(removed.err()),
            }
        }
    }

    /// AV-2: checks that the nodes finish all their background work by themselves. If periodic
    /// repair is off, they get one `repair`.
    fn await_background_work(&mut self, absent: &[String]) -> RunResult {
        let repairs = match self.plan.config.repair_every {
            // One repair may have begun just too early, so there must be time for two.
            Some(period) => period * 2,
            None => {
                self.say("wait for a leader and no hints".to_owned());
                self.await_end_of(TIMEOUT, |it| convergence::unfinished_tasks(it, absent))?;
                self.operate(NemesisOp::Repair);
                Duration::ZERO
            }
        };
        self.say("wait for a leader, equal replicas, no hints and merged logs".to_owned());
        self.await_end_of(TIMEOUT + repairs, |cluster| {
            convergence::unfinished_work(cluster, absent)
        })
    }

    /// AV-2: checks that all clients have their answers, and `work` finds nothing, before the
    /// `timeout`.
    pub(super) fn await_end_of(
        &mut self,
        timeout: Duration,
        work: impl Fn(&Cluster) -> Option<Violation>,
    ) -> RunResult {
        self.wait_until(timeout, |run| {
            run.clients.open.is_empty() && work(&run.cluster).is_none()
        })?;
        let seconds = timeout.as_micros() / Duration::SECOND.as_micros();
        match work(&self.cluster) {
            Some(left) => Err(left.in_context(format!("{seconds} s after healing"))),
            None => Ok(()),
        }
    }

    /// REP-2: checks that a repair of equal replicas finds nothing.
    fn check_repair_is_idle(&mut self) -> RunResult {
        self.say(NemesisOp::Repair.to_string());
        let may_drop = convergence::values_to_drop(&self.cluster.world_view());
        let wrong = match self.cluster.repair() {
            Ok(report) if !report.left_out.is_empty() => {
                format!("no answer from {}", report.left_out.join(" "))
            }
            Ok(report) if report.pairs.is_empty() && report.compared.dropped <= may_drop => {
                return Ok(());
            }
            Ok(_) => "differences".to_owned(),
            Err(error) => an_error(error),
        };
        Err(Violation::new(Invariant::Rep2, "a repair of equal replicas", wrong, "nothing to do"))
    }

    /// MOVE-4 and STAT-1: checks that a node can join, and that the report counts one copy for each
    /// key that it gains.
    fn check_join(&mut self) -> RunResult {
        let keys_before = self.cluster.world_view().stored_keys().keys;
        self.say("addnode last".to_owned());
        let failure = |found: &str| {
            Violation::new(Invariant::Move4, "a join after healing", found, "a new member")
        };
        let report =
            self.cluster.add_node("last", 1.0).map_err(|error| failure(&an_error(error)))?;
        let world = self.cluster.world_view();
        let Some(joiner) = world.ring_members().iter().find(|member| &*member.name == "last")
        else {
            return Err(failure("a ring without that node"));
        };

        // A value that expires during the join may or may not count. Nor need one that has expired
        // only on its donor: after a clock skew, the replicas end a TTL at different times.
        let is_gained = |key: &&Key| world.topology.replicas(key.token()).contains(joiner.id);
        let most = keys_before.iter().filter(is_gained).count() as u64;
        let least = world.stored_keys().copies[&joiner.id];
        for count in [report.transferred, report.copied] {
            if !(least..=most).contains(&count) {
                let subject = "the copies that a join has moved";
                return Err(Violation::new(Invariant::Stat1, subject, count, least));
            }
        }
        Ok(())
    }

    /// AV-1: writes, reads and deletes each key at each of the levels. It only writes unless the
    /// cluster `can_read`.
    fn use_keys(
        &mut self,
        keys: &KeySet,
        levels: impl IntoIterator<Item = Level>,
        can_read: bool,
    ) -> RunResult {
        // A version that is less than 500 ms ahead may hide these writes. One that is hours ahead
        // must not.
        let ahead = self.cluster.world_view().newest_version().time.since(self.cluster.now());
        self.wait_until(ahead.min(SMALL_SKEW), |_| false)?;

        let replicas = self.replica_count();
        let verbs = if can_read { "put, get and del" } else { "put" };
        for level in levels {
            self.say(format!(
                "{verbs} {} --consistency {}",
                counted(keys.len() as u64, "key"),
                level.name()
            ));
            let options = RequestOptions { level: Some(level), ..RequestOptions::default() };
            // One level tries the empty value.
            let value = if level == Level::All { "" } else { level.name() }.as_bytes();
            // Only majorities are sure to overlap. At a lower level, a read may miss the write.
            let is_majority = 2 * level.need(replicas) > replicas;

            self.on_every_key(keys, &|cluster, key| cluster.start_put(key, value, &options))?;
            if !can_read {
                continue;
            }
            if level.need(replicas) == replicas {
                self.check_listing(keys)?;
            }
            self.read_back(keys, &options, is_majority, Some(value))?;
            self.on_every_key(keys, &|cluster, key| cluster.start_delete(key, &options))?;
            if level == Level::Quorum {
                self.read_back(keys, &options, true, None)?;
            }
        }
        self.collect()
    }

    /// KV-3: checks that a listing in small pages has these `keys`, which all replicas have, and no
    /// others.
    fn check_listing(&self, keys: &KeySet) -> RunResult {
        let (mut listed, mut after) = (Vec::new(), None);
        // One page more than there are keys shows a listing that never ends.
        for _ in 0..=keys.len() {
            let (page, has_more) = self.cluster.world_view().list(after.as_ref(), LISTING_PAGE);
            listed.extend(
                page.iter()
                    .filter(|it| it.visible)
                    .map(|it| it.key.bytes().escape_ascii().to_string()),
            );
            after = page.last().map(|it| it.key.clone());
            if !has_more {
                break;
            }
        }
        listed.sort_unstable();
        let expected: Vec<_> = keys.iter().cloned().collect();
        if listed == expected {
            Ok(())
        } else {
            Err(Violation::new(Invariant::Kv3, "a listing", listed.join(" "), expected.join(" ")))
        }
    }

    /// KV-3: reads each key. If the level `is_majority`, it checks that the value is the `expected`
    /// one.
    fn read_back(
        &mut self,
        keys: &KeySet,
        options: &RequestOptions,
        is_majority: bool,
        expected: Option<&[u8]>,
    ) -> RunResult {
        let answers = self.on_every_key(keys, &|cluster, key| cluster.start_get(key, options))?;
        if !is_majority {
            return Ok(());
        }
        for (key, answer) in keys.iter().zip(&answers) {
            let OpReport::Read(read) = answer else {
                unreachable!("a get ends with a read report")
            };
            if read.value.as_deref() != expected {
                let subject = format!("a read of {key} just after a write");
                return Err(Violation::new(
                    Invariant::Kv3,
                    subject,
                    shown_value(read.value.as_deref()),
                    shown_value(expected),
                ));
            }
        }
        Ok(())
    }

    /// Starts an operation on each key at once, and waits for the answers. All must succeed.
    pub(super) fn on_every_key(
        &mut self,
        keys: &KeySet,
        start: StartOperation<'_>,
    ) -> RunResult<Vec<OpReport>> {
        let started: Vec<_> =
            keys.iter().map(|key| (key, start(&mut self.cluster, key.as_bytes()))).collect();

        let mut answers = Vec::with_capacity(started.len());
        for (key, operation) in started {
            match operation.and_then(|operation| self.cluster.wait(operation)) {
                Ok(answer) => answers.push(answer),
                Err(error) => {
                    return Err(Violation::new(
                        Invariant::Av1,
                        format!("an operation on {key} after healing"),
                        an_error(error),
                        "success",
                    ));
                }
            }
        }
        Ok(answers)
    }

    /// Lets time pass until the run `is_ready`, at most for the `timeout`.
    fn wait_until(&mut self, timeout: Duration, is_ready: impl Fn(&Self) -> bool) -> RunResult {
        let deadline = self.cluster.now() + timeout;
        while self.cluster.now() < deadline && !is_ready(self) {
            self.cluster.advance_part(self.cluster.now() + POLL_INTERVAL);
            self.collect()?;
        }
        Ok(())
    }
}

/// Displays a value as violations name it.
pub(super) fn shown_value(value: Option<&[u8]>) -> String {
    match value {
        Some(value) => format!("the value '{}'", value.escape_ascii()),
        None => "no value".to_owned(),
    }
}

type KeySet = BTreeSet<String>;
type StartOperation<'a> = &'a dyn Fn(&mut Cluster, &[u8]) -> Result<OperationId, Error>;

/// Within this time views agree (MEM-4), a leader is elected, and a ring change that was held up
/// ends.
pub(super) const TIMEOUT: Duration = Duration::from_secs(20);
/// Long enough for nodes that have just started to hear from each other.
const NOTICE_TIME: Duration = Duration::from_secs(3);
/// The time between two looks at a condition that is awaited.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// More than any clock error of a plan, except those of hours.
const SMALL_SKEW: Duration = Duration::from_secs(6);
/// The number of keys in a page of a listing.
const LISTING_PAGE: usize = 3;
