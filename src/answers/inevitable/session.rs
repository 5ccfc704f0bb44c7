//! `inevitable` for a session or a script. Replays run in memory, and write no file.
//!
//! Typed commands are not random. If they alone make the ending likely, the curve says little; then replays without
//! each command show which ones the ending depends on.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::{CauseSearch, HitRate, choose, name, quoted, trials};
use crate::answers::{Pool, bar_plot, table};
use crate::cluster::{Backing, Branch, Cluster, ClusterConfig, ReplayPoint, RequestName};
use crate::command::findings::{Figure, Findings};
use crate::command::{Command, CommandError, Query, escape, repeat};
use crate::storage::disk::MemoryDisk;

/// The settings, files and commands from which a session is replayed.
#[derive(Debug)]
pub struct SessionHistory<'a> {
    /// The settings that its cluster was opened with.
    pub config: &'a ClusterConfig,
    /// The files that it found.
    pub files: MemoryDisk,
    /// Its commands, without those that only look.
    pub commands: Vec<PastCommand<'a>>,
    /// The event hash that an exact replay ends with.
    pub event_hash: u64,
}

/// A command of a session.
#[derive(Debug)]
pub struct PastCommand<'a> {
    /// The command as it was typed.
    pub text: &'a str,
    /// The command.
    pub command: &'a Command,
    /// The place where it was stopped.
    pub stop: Option<ReplayPoint>,
}

/// Answers `inevitable` about a session. Errors are those of [`answer`](crate::answers::answer).
pub fn answer_session(
    query: &Query,
    history: &SessionHistory<'_>,
    interrupt: Arc<AtomicBool>,
) -> Result<Findings, CommandError> {
    let (pool, trials) = (&Pool::new(query, interrupt)?, trials(query)?.unwrap_or(200));
    let cluster = history.replay(pool, Branch::default(), &|_| false, &|_| pool.check().is_err())?;
    pool.check()?;
    if cluster.event_hash() != history.event_hash {
        let problem = "the session ends differently when it is replayed; check that its files are as they were";
        return Err(query.error(problem).into());
    }
    let original = &cluster.into_branch();
    let hint = "cause one first: kill two nodes, then get a key";
    let ending = choose(query, original, |kind, moment| (Reverse(moment), kind), hint)?;
    let name = name(ending.kind, &history.describe(&ending.request));
    let search = CauseSearch { pool, seed: history.config.seed, trials, original, ending, name };
    let (mut findings, start) =
        search.run(&|branch, is_done| Ok(history.replay(pool, branch, &|_| false, is_done)?.into_branch()))?;
    if start.share() >= LIKELY {
        history.leave_out_commands(&search, start, &mut findings)?;
    }
    findings.remarks.push("A replay keeps the commands. Later delays, losses and timers are drawn anew.".to_owned());
    Ok(findings)
}

impl SessionHistory<'_> {
    fn replay(
        &self,
        pool: &Pool,
        branch: Branch,
        is_left_out: &dyn Fn(usize) -> bool,
        is_done: &dyn Fn(&Cluster) -> bool,
    ) -> Result<Cluster, CommandError> {
        let (mut cluster, _) = Cluster::open(self.config.clone(), Backing::Disk(Arc::new(self.files.after_kill())))?;
        cluster.set_interrupt(Arc::clone(&pool.interrupt));
        cluster.start_branch(branch);
        for (nth, past) in self.commands.iter().enumerate().filter(|(nth, _)| !is_left_out(*nth)) {
            cluster.begin_step(Some(nth), || match past.command {
                Command::Kill { power_loss: true, .. } => format!("{} cuts the log", quoted(past.text)),
                _ => quoted(past.text),
            });
            cluster.begin_command(match past.stop {
                // This replay may be past that time, and time must not go back.
                Some(ReplayPoint::Time(time)) => Some(ReplayPoint::Time(time.max(cluster.now()))),
                stop => stop,
            });
            repeat(&mut cluster, past.command.clone(), &mut |_| Ok(()));
            if is_done(&cluster) {
                break;
            }
        }
        Ok(cluster)
    }

    fn describe(&self, request: &RequestName) -> String {
        let key = request.key.as_ref().map(|key| escape::abbreviated(key.bytes()));
        match (request.command.and_then(|nth| self.commands.get(nth)), key) {
            (None, key) => format!("key {}", key.unwrap_or_default()),
            (Some(past), None) => format!("a request of {}", quoted(past.text)),
            (Some(past), _) if !has_many_keys(past.command) => quoted(past.text),
            (Some(past), Some(key)) => format!("key {key} of {}", quoted(past.text)),
        }
    }

    /// Adds the chance without each command to the findings. `start` is the chance with all of them.
    fn leave_out_commands(
        &self,
        search: &CauseSearch<'_>,
        start: HitRate,
        findings: &mut Findings,
    ) -> Result<(), CommandError> {
        let own = search.ending.request.command;
        let without = |first: usize, last: usize| {
            let is_left_out = |nth| (first..=last).contains(&nth) && Some(nth) != own;
            let replay =
                |branch, is_done: &dyn Fn(&Cluster) -> bool| self.replay(search.pool, branch, &is_left_out, is_done);
            search.measure(&|branch, is_done| Ok(replay(branch, is_done)?.into_branch()), 0, 0)
        };
        let suspects = self.suspects(search, &mut findings.remarks);
        let (mut rows, mut bars, mut needed) = (Vec::new(), Vec::new(), Vec::new());
        for (nth, past) in &suspects {
            let (rate, text) = (without(*nth, *nth)?, escape::abbreviated(past.text.as_bytes()));
            let chance = Figure::new("chance", "chance", rate.share(), rate.to_string());
            rows.push(vec![Figure::words("command", "without", &text), chance]);
            bars.push((text, rate.share(), rate.to_string()));
            needed.extend(rate.is_clearly_below(start).then(|| quoted(past.text)));
        }
        if let Some(last) = needed.pop() {
            let and = if needed.is_empty() { "" } else { " and " };
            findings.headline += &format!(" It depends on {}{and}{last}.", needed.join(", "));
        } else {
            // Commands can stand in for each other, as three kills do where two are enough.
            for (nth, past) in suspects.iter().rev() {
                let (rate, text) = (without(*nth, usize::MAX)?, quoted(past.text));
                if rate.is_clearly_below(start) {
                    findings.headline +=
                        &format!(" Without {text} and the other commands after it, the chance is {rate}.");
                    break;
                }
            }
        }
        if !rows.is_empty() {
            let title = "Replays without one command. The lower the chance, the more that command matters.";
            findings.tables.push(table("without", title, 1, rows));
            let title = format!("chance of {} without one command", search.name);
            findings.plots.push(bar_plot(&title, bars, Some((start.share(), "with all"))));
        }
        Ok(())
    }

    /// Returns the commands to leave out: those up to the ending, but not the request itself.
    fn suspects(&self, search: &CauseSearch<'_>, remarks: &mut Vec<String>) -> Vec<(usize, &PastCommand<'_>)> {
        let (RequestName { command, key }, (end, _)) = (&search.ending.request, search.original.endings[search.ending]);
        let begun = self.commands.iter().enumerate().take(search.original.steps.partition_point(|first| *first < end));
        // Without the node that it names, the request could not be typed.
        let request = command.and_then(|nth| self.commands.get(nth)).map_or("", |past| past.text);
        let is_named = |past: &PastCommand<'_>| matches!(past.command, Command::AddNode { id, .. } if request.split([' ', '=']).any(|word| word == id));
        let mut suspects: Vec<_> = begun.filter(|(nth, past)| Some(*nth) != *command && !is_named(past)).collect();
        if suspects.len() > MAX_SUSPECTS {
            remarks.push(format!("Only {MAX_SUSPECTS} of {} commands were left out in turn.", suspects.len()));
            suspects.sort_by_cached_key(|(nth, past)| {
                let keys = past.command.keys();
                let is_about_others = !keys.is_empty() && key.as_ref().is_none_or(|key| !keys.contains(&key.bytes()));
                (is_about_others, Reverse(*nth))
            });
            suspects.truncate(MAX_SUSPECTS);
            suspects.sort_by_key(|(nth, _)| *nth);
        }
        suspects
    }
}

fn has_many_keys(command: &Command) -> bool {
    command.keys().len() > 1 || matches!(command, Command::Load { .. } | Command::Dump { .. })
}

/// From this chance at the start on, the commands matter more than luck.
const LIKELY: f64 = 0.5;
/// The table fits a screen.
const MAX_SUSPECTS: usize = 16;
