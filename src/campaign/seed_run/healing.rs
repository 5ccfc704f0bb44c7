//! The end of a run: the faults stop, and the cluster has to become whole without help (AV-2).
//!
//! In some runs only a quorum is healed first, and has to work while the other nodes stay out, as in TigerBeetle's liveness mode.

use std::collections::BTreeSet;

use super::{RunResult, SeedRun, Violation};
use crate::campaign::plan::{NemesisOp, Outage};
use crate::cluster::{Cluster, Fault, HealScope, NodeReport, OpReport, OperationId, Probe, RequestOptions};
use crate::command::render::counted;
use crate::error::Error;
use crate::sim::recording::RecordedEvent;
use crate::types::{Level, Time};

impl SeedRun<'_> {
    pub(super) fn heal(&mut self) -> RunResult {
        let text = "Now the faults end, and the cluster has to become whole.";
        self.cluster.narrate(|| RecordedEvent::Say { text: text.to_owned(), conclusion: false });
        self.cluster.end_campaign_faults();
        drop(self.operate(&NemesisOp::Heal(HealScope::All)));
        self.wait_until(Time::SECOND, |episode| !episode.cluster.is_trap_pending())?;
        let mut absent = self.choose_absent();
        let mut damaged = self.restart_all_but(&absent);
        if !damaged.is_empty() || !self.cluster.has_quorum_without(&absent) {
            absent.clear();
            damaged = self.restart_all_but(&absent);
        }
        if let Some(outage) = self.plan.outage.filter(|_| !absent.is_empty()) {
            self.go_on_without(&absent, outage)?;
        }
        self.remove_or_fail(&damaged)?;
        self.remove_voters_without_votes()?;
        if self.is_stranded {
            return self.check().and_then(|()| self.check_history());
        }
        self.await_background_work(&[])?;
        self.check_history()?;
        self.repair_in_vain()?;
        self.join_one_more()?;
        self.check()?;
        self.use_keys(&self.clients.keys().clone(), &self.distinct_levels(), true)?;
        if self.plan.damages_all { self.damage_all_logs() } else { Ok(()) }
    }

    /// Notes a step of the healing.
    pub(super) fn say(&mut self, text: String) {
        self.cluster.narrate(|| RecordedEvent::Command { text: text.clone() });
        self.healing.push((self.cluster.now(), text));
    }

    fn operate(&mut self, disturbance: &NemesisOp) -> Result<(), Error> {
        self.say(disturbance.to_string());
        self.disturb(disturbance)
    }

    /// Chooses as many nodes as a quorum can do without: those that are down, then the leader, then any.
    fn choose_absent(&self) -> Vec<String> {
        let Some(outage) = self.plan.outage else { return Vec::new() };
        let (nodes, leader) = (self.cluster.nodes(), self.cluster.leader().leader);
        let spare = usize::from(self.plan.copies).min(nodes.len()).saturating_sub(1) / 2;
        let is_first =
            |node: &NodeReport| outage == Outage::Dead && node.state == "down" || Some(&node.id) == leader.as_ref();
        let (first, others): (Vec<_>, Vec<_>) = nodes.into_iter().partition(is_first);
        first.into_iter().chain(others).take(spare).map(|node| node.id).collect()
    }

    /// Starts the nodes that are down or whose logs have failed. Returns those that refuse a damaged log.
    fn restart_all_but(&mut self, absent: &[String]) -> Vec<String> {
        let mut damaged = Vec::new();
        for node in self.cluster.nodes() {
            if matches!(node.state, "down" | "stopped" | "read-only") && !absent.contains(&node.id) {
                let started = self.operate(&NemesisOp::Restart(node.id.clone()));
                damaged.extend(matches!(started, Err(Error::Storage(error)) if error.is_damage()).then_some(node.id));
            }
        }
        damaged
    }

    /// The quorum has to recover and serve while the `absent` nodes stay out. Then it has to remove them.
    fn go_on_without(&mut self, absent: &[String], outage: Outage) -> RunResult {
        let others: Vec<String> = self.labels().filter(|label| !absent.contains(label)).collect();
        self.say(format!("from here on the others must do without {}", absent.join(" and ")));
        let one_way = |from, to| NemesisOp::Fault(Fault::Partition { sides: vec![from, to], is_one_way: true });
        match outage {
            Outage::Dead => self.kill_all(absent),
            Outage::Deaf => drop(self.operate(&one_way(others, absent.to_vec()))),
            Outage::Mute => drop(self.operate(&one_way(absent.to_vec(), others))),
        }
        self.await_background_work(absent)?;
        self.kill_all(absent);
        drop(self.operate(&NemesisOp::Heal(HealScope::Network)));
        self.check()?;
        // A node that has lost data needs more than a quorum to get it back, and answers no reads until then.
        let can_read = self.cluster.nodes().iter().all(|node| node.state != "recovering");
        // The other half keeps its values for the removal.
        let keys = self.clients.keys().iter().step_by(2).cloned().collect();
        self.use_keys(&keys, &[Level::Quorum], can_read)?;
        self.met.push(Probe::QuorumAlone);
        self.remove_or_fail(absent)
    }

    fn labels(&self) -> impl Iterator<Item = String> + use<> {
        self.cluster.nodes().into_iter().map(|node| node.id)
    }

    fn kill_all(&mut self, labels: &[String]) {
        for node in self.cluster.nodes().into_iter().filter(|node| labels.contains(&node.id) && node.state != "down") {
            drop(self.operate(&NemesisOp::Kill { node: node.id, power_loss: false }));
        }
    }

    /// Where nodes that lost their votes leave no majority of voters, the operator removes them.
    fn remove_voters_without_votes(&mut self) -> RunResult {
        if self.cluster.leader().forgetful.is_empty() {
            return Ok(());
        }
        self.wait_until(TIMEOUT, |episode| episode.cluster.leader().is_ready && episode.cluster.is_at_rest())?;
        let report = self.cluster.leader();
        if report.leader.is_some() {
            return Ok(());
        }
        self.kill_all(&report.forgetful);
        if self.cluster.nodes().len() == 1 {
            // A node that is alone votes again once it is started.
            for node in report.forgetful {
                drop(self.operate(&NemesisOp::Restart(node)));
            }
        } else {
            // Outside the contract: only all nodes that start together would have a leader again.
            self.is_stranded = self.remove_for_good(&report.forgetful)?.is_err();
        }
        Ok(())
    }

    fn remove_or_fail(&mut self, dead: &[String]) -> RunResult {
        let removed = self.remove_for_good(dead)?;
        removed
            .or_else(|error| self.violated(&format!("MOVE-4 {} cannot be removed by force: {error}", dead.join(" "))))
    }

    fn remove_for_good(&mut self, dead: &[String]) -> Result<Result<(), Error>, Violation> {
        let give_up = self.cluster.now().plus(TIMEOUT);
        loop {
            let left: Vec<String> = self.labels().filter(|label| dead.contains(label)).collect();
            if left.is_empty() {
                return Ok(Ok(()));
            }
            self.say(format!("removenode {} --force", left.join(" ")));
            match self.cluster.remove_nodes(&left, true) {
                // Nodes that were just started have to be heard first.
                Err(_) if self.cluster.now() < give_up => self.wait_until(Time::SECOND, |_| false)?,
                removed => return Ok(removed.map(drop)),
            }
        }
    }

    /// AV-2: nobody touches anything, and the nodes do all that is left to do.
    fn await_background_work(&mut self, absent: &[String]) -> RunResult {
        self.say("wait for a leader, equal replicas, no hints and merged logs".to_owned());
        // One repair may have begun just too early.
        let timeout = TIMEOUT.plus(self.plan.repair_every).plus(self.plan.repair_every);
        self.wait_until(timeout, |episode| {
            episode.clients.is_idle() && episode.cluster.unfinished_work(absent).is_none()
        })?;
        let Some(work) = self.cluster.unfinished_work(absent) else { return Ok(()) };
        self.violated(&format!("AV-2 {work}, {} s after the healing", timeout.0 / Time::SECOND.0))
    }

    /// REP-2: a repair of equal replicas finds nothing.
    fn repair_in_vain(&mut self) -> RunResult {
        self.say(NemesisOp::Repair.to_string());
        let wrong = match self.cluster.repair() {
            Ok(report) if !report.left_out.is_empty() => format!("{} did not answer", report.left_out.join(" ")),
            Ok(report) if report.pairs.is_empty() && report.compared.dropped == 0 => return Ok(()),
            Ok(_) => "it found differences".to_owned(),
            Err(error) => error.to_string(),
        };
        self.violated(&format!("REP-2 a repair should have had nothing to do: {wrong}"))
    }

    fn join_one_more(&mut self) -> RunResult {
        self.say("addnode last".to_owned());
        if let Err(error) = self.cluster.add_node("last", 1.0) {
            return self.violated(&format!("MOVE-4 no node can join after the healing: {error}"));
        }
        self.wait_until(TIMEOUT, |episode| episode.cluster.is_at_rest() && episode.cluster.is_agreed())
    }

    fn copies(&self) -> usize {
        usize::from(self.plan.copies).min(self.labels().count())
    }

    /// Returns one level for each number of replicas that a level can ask for.
    fn distinct_levels(&self) -> Vec<Level> {
        let copies = self.copies();
        let levels = [Level::Quorum, Level::All, Level::One, Level::Two, Level::Three];
        (1..=copies).filter_map(|need| levels.into_iter().find(|level| level.need(copies) == need)).collect()
    }

    /// AV-1: each key is written, read and deleted at each of the levels; only written unless the cluster `can_read`.
    fn use_keys(&mut self, keys: &BTreeSet<String>, levels: &[Level], can_read: bool) -> RunResult {
        // Clocks that were ahead have left versions, which would hide these writes.
        let ahead = self.cluster.newest_version().time.since(self.cluster.now());
        self.wait_until(ahead, |_| false)?;
        let copies = self.copies();
        for level in levels {
            let verbs = if can_read { "put, get and del" } else { "put" };
            self.say(format!("{verbs} {} --consistency {}", counted(keys.len() as u64, "key"), level.name()));
            let options = RequestOptions { level: Some(*level), ..RequestOptions::default() };
            // The empty value is the shortest there is.
            let value = if *level == Level::All { "" } else { level.name() }.as_bytes();
            let is_majority = 2 * level.need(copies) > copies;
            self.on_every_key(keys, &|cluster, key| cluster.start_put(key, value, &options))?;
            if can_read {
                self.read_back(keys, &options, &|found| !is_majority || found == Some(value))?;
                self.on_every_key(keys, &|cluster, key| cluster.start_delete(key, &options))?;
            }
            if can_read && *level == Level::Quorum {
                self.read_back(keys, &options, &|found| found.is_none())?;
            }
        }
        self.collect()
    }

    fn read_back(
        &mut self,
        keys: &BTreeSet<String>,
        options: &RequestOptions,
        is_right: &dyn Fn(Option<&[u8]>) -> bool,
    ) -> RunResult {
        let reads = self.on_every_key(keys, &|cluster, key| cluster.start_get(key, options))?;
        let wrong = keys
            .iter()
            .zip(reads)
            .find(|(_, answer)| !matches!(answer, OpReport::Read(read) if is_right(read.value.as_deref())));
        wrong.map_or(Ok(()), |(key, _)| self.violated(&format!("KV-3 a read of {key} misses the write just before it")))
    }

    /// Starts an operation on each key at once. All must succeed.
    pub(super) fn on_every_key(
        &mut self,
        keys: &BTreeSet<String>,
        start: StartOperation<'_>,
    ) -> Result<Vec<OpReport>, Violation> {
        let started: Vec<_> = keys.iter().map(|key| start(&mut self.cluster, key.as_bytes())).collect();
        let mut answers = Vec::new();
        for (key, started) in keys.iter().zip(started) {
            match started.and_then(|operation| self.cluster.wait(operation)) {
                Ok(answer) => answers.push(answer),
                Err(error) => self.violated(&format!("AV-1 an operation on {key} fails after the healing: {error}"))?,
            }
        }
        Ok(answers)
    }

    /// Lets time pass until the run `is_ready`, at most for the `timeout`.
    pub(super) fn wait_until(&mut self, timeout: Time, is_ready: impl Fn(&Self) -> bool) -> RunResult {
        let give_up = self.cluster.now().plus(timeout);
        while self.cluster.now() < give_up && !is_ready(self) {
            self.cluster.advance_part(self.cluster.now().plus(BETWEEN_LOOKS));
            self.collect()?;
        }
        Ok(())
    }
}

type StartOperation<'a> = &'a dyn Fn(&mut Cluster, &[u8]) -> Result<OperationId, Error>;

/// In this time views agree (MEM-4), a leader is elected, and a ring change that was held up ends.
pub(super) const TIMEOUT: Time = Time(20_000_000);
/// How often it is looked whether all is well.
pub(super) const BETWEEN_LOOKS: Time = Time(200_000);
