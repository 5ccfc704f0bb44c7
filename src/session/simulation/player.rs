//! Runs journal entries on a cluster. A typed command and its replay take the same path, so they
//! have the same effects and make the same recording.
//!
//! The [journal](super::journal) has an [`Entry`] for each command of the session.
//! [`Player::play_command`] runs a command that the user has just typed. [`Player::play`] runs any
//! entry, as in a replay. Both take three steps:
//!
//! 1. [`Player::begin`] tells the cluster where to stop, if the entry has a [`Stop`]. A new entry
//!    has none. It gets one if Ctrl-C interrupts it, so that its replays stop at the same point.
//! 2. The entry's action runs. Its [`Impact`] notes how much it has affected the cluster.
//! 3. [`Player::end`] completes the entry's outcome, and *narrates* the response: it adds the
//!    response to the recording of the session, if there is one.
//!
//! A step that fails inside a transaction *spoils* it: the transaction can then no longer commit.

use std::hash::{Hash, Hasher};
use std::iter;
use std::sync::Arc;

use kvsim_core::types::{Duration, ErrorCode, Level, Time};
use kvsim_sim::api::{Backend, Error, OpReport, OpenReport, RequestOptions, Spoils};
use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig, ReplayPoint, TestOptions};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use super::journal::{Action, Entry, Fingerprint, Impact, ResultDigest, Stop};
use super::narration::{self, Narration, Picture};
use crate::command::grammar::{DataCommand, TransactionCommand};
use crate::command::numbers::{plural, timespan};
use crate::command::render::clients_sample;
use crate::command::response::{PutResponse, TransactionResponse};
use crate::command::settings;
use crate::command::{
    self, Command, CommandError, CommandFile, CommandResult, Effect, Hints, ProgressFn, Response,
    UsageError, escape,
};
use crate::session::input::LostStep;
use crate::session::progress::Report;
use crate::session::roles::Roles;
use crate::session::{CtrlC, verdict};

/// The state that a replay rebuilds.
pub struct Player {
    pub cluster: Cluster,
    /// The configuration that the cluster started with, and a hash of its settings.
    pub start: Arc<ClusterConfig>,
    pub start_hash: u64,
    /// The picture that `save FILE.svg` writes. Updated only while the cluster is recording.
    pub picture: Picture,
    /// The notes and the results of background work that the user has not been shown yet.
    pub reports: Vec<Report>,
    /// A note on each command whose result has changed in a replay on another shape.
    pub differences: Vec<String>,
    roles: Roles,
}

/// The state before a command, from which to tell the command's [`Impact`].
struct StateBefore {
    time: Time,
    event_hash: u64,
    transaction_changes: u64,
    /// True if the current transaction was spoiled already.
    was_spoiled: bool,
}

impl Player {
    /// Opens the cluster, and waits for it to start up.
    pub fn open(
        config: ClusterConfig,
        test_options: TestOptions,
        backing: Backing,
        is_recording: bool,
        interrupt: &CtrlC,
    ) -> Result<(Player, OpenReport), Error> {
        let (mut cluster, opened) =
            Cluster::open_with(config, test_options, backing, interrupt.flag())?;
        cluster.await_effects();
        cluster.records().start_history();
        if is_recording {
            cluster.records().start_recording();
        }

        let start = Arc::new(cluster.config().clone());
        let flags = settings::flags(settings::difference(&settings::defaults(), &start));
        let player = Player {
            cluster,
            start,
            start_hash: xxh3_64(flags.as_bytes()),
            picture: Picture::Ring(None),
            reports: Vec::new(),
            differences: Vec::new(),
            roles: Roles::default(),
        };
        Ok((player, opened))
    }

    /// Runs the action of an entry, and sets its outcome.
    pub fn play(&mut self, entry: &mut Entry, progress: ProgressFn<'_>) {
        if let Action::Execute(command, effect) = entry.action.clone() {
            let mut file = CommandFile::replayed(entry.file.clone());
            let old = entry.outcome;
            let result = self.play_command(entry, &command, effect, &mut file, progress);
            // Looking changes nothing, not even the report of a later replay.
            let is_compared = old.fingerprint.is_some() && effect != Effect::Looks;
            if is_compared && entry.outcome.result != old.result {
                self.differences.push(difference(entry, &result, old.result));
            }
            return;
        }

        let may_stop = true;
        self.begin(entry, may_stop);
        entry.outcome.impact = match &entry.action {
            Action::Spoil(step) => {
                let was_spoiled = self.cluster.transactions().failed_step().is_some();
                entry.outcome.spoiled = self.spoil(step);
                // Only the first failed step changes a transaction.
                match entry.outcome.spoiled {
                    None => Impact::None,
                    Some(_) if was_spoiled => Impact::Read,
                    Some(_) => Impact::Attempt,
                }
            }
            Action::Reshape(_) => Impact::Change,
            Action::Nothing | Action::Execute(..) => Impact::None,
        };
        self.end(entry, None);
    }

    /// Executes the command of an entry, and sets its outcome.
    pub fn play_command(
        &mut self,
        entry: &mut Entry,
        command: &Command,
        effect: Effect,
        file: &mut CommandFile,
        progress: ProgressFn<'_>,
    ) -> CommandResult {
        // Never stop a transaction step halfway, or the commit could apply a partial transaction.
        let is_step =
            matches!(command, Command::Data(_)) && self.cluster.transactions().current().is_some();
        let may_stop = !is_step;
        self.begin(entry, may_stop);

        let before = StateBefore {
            time: entry.outcome.began,
            event_hash: self.cluster.inspect().event_hash(),
            transaction_changes: self.cluster.transactions().changes(),
            was_spoiled: self.cluster.transactions().failed_step().is_some(),
        };

        // Drop what the clients saw during earlier commands.
        self.cluster.clients().take_sample();
        let (mut result, effect) = match command {
            Command::CheckHistory => {
                let has_clients = self.cluster.inspect().workload().is_running();
                let effect = if has_clients { Effect::Writes } else { Effect::Reads };
                (self.check_history(progress), effect)
            }
            command => {
                let result =
                    self.roles.run(&mut self.cluster, command.clone(), |cluster, command| {
                        command::execute_with(cluster, command, file, progress)
                    });
                (result, effect)
            }
        };
        let elapsed = self.cluster.now().since(entry.outcome.began);
        let is_stopped_by_goto =
            entry.stop == Some(Stop::After(elapsed)) && !self.has_its_reply(command, &result);

        self.await_effects(&mut result);
        if let Err(error) = &mut result
            && let Some(typed) = &entry.typed
        {
            typed.suggestions.apply(error);
        }

        // Spoil the transaction of a failed step, so that the other steps cannot commit without it.
        entry.outcome.spoiled = None;
        if let Err(error) = &result
            && let Some(step) = entry.lost_step(command, error)
        {
            entry.outcome.spoiled = self.spoil(&step);
        }
        entry.outcome.result = digest(&result);
        entry.outcome.impact = self.impact_since(&before, command, effect, &result);
        if entry.stop.is_none() {
            // A running command *polls* for Ctrl-C, and its replays stop at the same poll.
            entry.stop = self.cluster.session().stop_poll().map(Stop::Poll);
        }

        // The report of the clients that the command has stopped belongs before its response.
        if command.treatment().stops_clients && !entry.is_quiet() {
            self.report_ended();
        }

        if !entry.is_quiet() {
            self.note_clients(entry.outcome.began);
        }

        // A command that `goto` has stopped has no response to record.
        let response = if is_stopped_by_goto { None } else { Some(&result) };
        self.end(entry, response);
        result
    }

    /// Returns true if a request or a ring change has ended. If that happens at the very instant
    /// of a stop, nothing will report it later.
    fn has_its_reply(&self, command: &Command, result: &CommandResult) -> bool {
        let inspector = self.cluster.inspect();
        matches!(command, Command::Data(_) | Command::Transaction(_) | Command::Operator(_))
            && !matches!(result, Err(CommandError::Stopped { .. }))
            && inspector.requests_in_flight().is_empty()
            && inspector.change_under_way().is_none()
    }

    /// Waits for the direct effects of the command that has just returned `result`.
    fn await_effects(&mut self, result: &mut CommandResult) {
        let Ok(Response::Put(PutResponse { report, .. }) | Response::Deleted(report)) = result
        else {
            return self.cluster.await_effects();
        };
        // The next read must race such a write to the other replicas, as it does for a real client.
        // After a wait, no read on a healthy cluster could be stale.
        if report.races_reads {
            return;
        }
        self.cluster.await_effects();
        self.cluster.inspect().add_late_replicas(report);
    }

    /// Executes a command that only looks, without an entry.
    pub fn look(&mut self, command: Command) -> CommandResult {
        self.roles.run(&mut self.cluster, command, |cluster, command| {
            command::execute(cluster, command, &mut |_| {})
        })
    }

    /// Says what the clients saw during a long command, such as a join in an overload. After an
    /// `advance` nothing is left to say, because it has taken the sample.
    fn note_clients(&mut self, began: Time) {
        let Some(sample) = self.cluster.clients().take_sample() else { return };
        let took = self.cluster.now().since(began);
        if took >= LONG_COMMAND {
            let note = format!("{} passed. {}", timespan(took), clients_sample(&sample));
            self.reports.push(Report::Note(note));
        }
    }

    /// Returns the impact of the `command` that has just run.
    fn impact_since(
        &self,
        before: &StateBefore,
        command: &Command,
        effect: Effect,
        result: &CommandResult,
    ) -> Impact {
        let has_advanced = self.cluster.now() != before.time
            || self.cluster.inspect().event_hash() != before.event_hash;
        let mut impact = impact_of_result(effect, result, has_advanced);

        // A command that has changed a transaction is at least an `Attempt`.
        if self.cluster.transactions().changes() != before.transaction_changes {
            impact = impact.max(Impact::Attempt);
        }

        // A `Change` would discard the commands that `redo` can restore. Aborting a spoiled
        // transaction must not do that.
        let is_abort = matches!(command, Command::Transaction(TransactionCommand::Abort { .. }));
        if is_abort && before.was_spoiled {
            impact = impact.min(Impact::Attempt);
        }
        impact
    }

    /// Starts an entry, and narrates its command. The entry's [`Stop`] applies only if `may_stop`
    /// is set.
    pub fn begin(&mut self, entry: &mut Entry, may_stop: bool) {
        if entry.is_command() {
            self.cluster.records().narrate(|| narration::command(entry.text()));
        }
        let now = self.cluster.now();
        entry.outcome.began = now;

        let stop_at = match entry.stop {
            Some(Stop::Poll(poll)) if may_stop => Some(ReplayPoint::Poll(poll)),
            Some(Stop::After(duration)) if may_stop => Some(ReplayPoint::Time(now + duration)),
            _ => None,
        };
        self.cluster.session().begin_command(stop_at);
    }

    /// Completes the outcome of an entry, and narrates its response: the one that the entry has
    /// kept, or else `result`.
    pub fn end(&mut self, entry: &mut Entry, result: Option<&CommandResult>) {
        // Clear the entry's stop, so that it does not interrupt later work.
        self.cluster.session().begin_command(None);
        entry.outcome.ended = self.cluster.now();
        let event_hash = self.cluster.inspect().event_hash();
        entry.outcome.fingerprint = Some(Fingerprint { start_hash: self.start_hash, event_hash });

        let reports = self.take_ended();
        if entry.is_quiet() {
            return;
        }
        if let Some(answer) = &entry.answer {
            // If `goto` stopped the entry, its response had not appeared yet.
            if entry.stopped_at().is_none() {
                self.narrate(|_| Narration::clone(answer));
            }
        } else if let Some(result) = result {
            self.narrate(|cluster| Narration::from_result(result, cluster));
        }
        self.report(reports);
    }

    /// Takes the reports of background work that has finished: requests that `goto` left in flight,
    /// a ring change, simulated clients, and restored nodes.
    pub fn take_ended(&mut self) -> Vec<Report> {
        // Each item is the name of a command, with its result.
        let mut ended: Vec<_> = iter::from_fn(|| command::take_ended(&mut self.cluster)).collect();

        // A stopped `fill` or `load` leaves many puts in flight, so summarise them.
        let shown = MAX_SHOWN_REQUESTS.min(ended.len());
        let hidden_puts: Vec<_> = ended.extract_if(shown.., |(name, _)| *name == "put").collect();
        let mut notes = self.cluster.session().take_restores();
        if !hidden_puts.is_empty() {
            let acknowledged = hidden_puts.iter().filter(|(_, result)| result.is_ok()).count();
            notes.push(format!(
                "{} ended ({acknowledged} acknowledged)",
                plural(hidden_puts.len(), "more put")
            ));
        }

        if let Some((command, result)) = self.cluster.session().take_ring_change() {
            let result = result
                .map(Response::Admin)
                .map_err(|error| CommandError::with_hints(error, &Hints::new(&mut self.cluster)));
            ended.push((command::admin_name(&command), result));
        }
        if let Some(report) = self.cluster.clients().take_report() {
            let response = command::clients_ended(report, &Hints::new(&mut self.cluster));
            ended.push(("clients", Ok(response)));
        }

        let ended = ended.into_iter().map(|(name, result)| Report::Ended(name, Box::new(result)));
        ended.chain(notes.into_iter().map(Report::Note)).collect()
    }

    /// Reports the background work that has finished.
    pub fn report_ended(&mut self) {
        let ended = self.take_ended();
        self.report(ended);
    }

    /// Narrates the reports from [`Player::take_ended`], and queues them to be shown.
    pub fn report(&mut self, reports: Vec<Report>) {
        for report in reports {
            if let Report::Ended(_, result) = &report {
                self.narrate(|cluster| Narration::from_result(result, cluster));
            }
            self.reports.push(report);
        }
    }

    fn narrate(&mut self, narration: impl FnOnce(&Cluster) -> Narration) {
        if !self.cluster.inspect().is_recording() {
            return;
        }
        let Narration { events, picture } = narration(&self.cluster);
        for event in events {
            self.cluster.records().narrate(|| event);
        }
        if let Some(picture) = picture {
            self.picture = picture;
        }
    }

    fn spoil(&mut self, step: &LostStep) -> Option<Spoils> {
        step.spoil(self.cluster.open_transactions().ok()?)
    }

    /// Stops the clients, reads every key of the history from all its replicas, and judges it.
    fn check_history(&mut self, progress: ProgressFn<'_>) -> CommandResult {
        if self.cluster.transactions().current().is_some() {
            let instead = "`commit` or `abort` first, or leave it open with `switch`".to_owned();
            return Err(UsageError::NotHere {
                command: "check --history",
                place: "a transaction",
                instead,
            }
            .into());
        }

        // Under an overload, each of the reads below would wait for its timeout.
        self.cluster.stop_clients();

        let keys = self.cluster.inspect().history_keys();
        // A write at level one may be on a single replica.
        let options = RequestOptions { level: Some(Level::All), ..RequestOptions::default() };
        let reads = Command::Data(DataCommand::GetMany { keys, options });
        let unread = match command::execute(&mut self.cluster, reads, progress)? {
            Response::GetMany(reads) => reads.iter().filter(|read| read.result.is_err()).count(),
            _ => 0,
        };
        Ok(verdict::judge(&self.cluster.inspect().history(), unread))
    }
}

/// Classifies a command by its declared `effect` and its `result`. `has_advanced` is true if time
/// passed or an event ran.
fn impact_of_result(effect: Effect, result: &CommandResult, has_advanced: bool) -> Impact {
    // A spoiled transaction has refused this step. Count it as a `Read`, so that `back` lists it
    // among the undone commands and the user knows to repeat it.
    if let Err(error) = result
        && error.code() == Some(ErrorCode::StepFailed)
    {
        return Impact::Read;
    }

    let is_rejected = result.as_ref().is_err_and(|error| {
        matches!(error, CommandError::Usage(_)) || error.code() == Some(ErrorCode::File)
    });
    if effect == Effect::Looks || (is_rejected && !has_advanced) {
        return Impact::None;
    }
    if effect == Effect::Reads {
        return Impact::Read;
    }

    // The command writes or lets time pass. It is a `Change` unless it has certainly failed.
    match result {
        // It was refused before anything ran.
        Err(_) if !has_advanced => Impact::Read,
        // It ran, but its error says that nothing was changed.
        Err(error @ (CommandError::Cluster { .. } | CommandError::Session(_)))
            if error.diagnostic().says_unchanged =>
        {
            Impact::Attempt
        }
        // Its response reports a failure, and nothing ran.
        Ok(response) if !response.ok() && !has_advanced => Impact::Attempt,
        _ => Impact::Change,
    }
}

/// Describes how the `result` of an entry differs from its `old` one.
fn difference(entry: &Entry, result: &CommandResult, old: ResultDigest) -> String {
    let how = match result {
        _ if entry.stopped_at().is_some() => "is still running at its `goto`".to_owned(),
        Err(error) => format!("now fails: {}", error.diagnostic().message),
        Ok(response) if !response.ok() => "now fails".to_owned(),
        // The user must not believe that the file exists now.
        Ok(Response::Dumped { .. }) if old.has_failed => {
            "now succeeds, but a replay writes no file".to_owned()
        }
        Ok(_) if old.has_failed => "now succeeds".to_owned(),
        Ok(Response::Get { read, .. }) => match &read.value {
            Some(value) => format!("now returns '{}'", escape::abbreviated(value)),
            None => "now finds no value".to_owned(),
        },
        Ok(_) => "now has another result".to_owned(),
    };
    format!("`{}` {how}", entry.short_text())
}

/// Summarises a result, so that a replay on another shape can report what differs.
fn digest(result: &CommandResult) -> ResultDigest {
    let response = match result {
        Ok(response) => response,
        Err(error) => return ResultDigest { has_failed: true, code: error.code(), values: 0 },
    };
    let values: Vec<Option<&[u8]>> = match response {
        Response::Get { read, .. } | Response::Exists(read) | Response::Ttl(read) => {
            vec![read.value.as_deref()]
        }
        Response::Put(put) => vec![put.report.value.as_deref()],
        Response::GetMany(reads) => {
            reads.iter().map(|read| read.result.as_ref().ok()?.value.as_deref()).collect()
        }
        Response::PutMany(puts) => {
            // The keys of the successful puts stand in for values.
            puts.iter().map(|put| if put.result.is_ok() { Some(&*put.key) } else { None }).collect()
        }
        Response::Transaction(TransactionResponse::Accessed { accesses, .. }) => {
            accesses.iter().map(|access| access.value.as_deref()).collect()
        }
        Response::Explained { explanation, .. } => match &explanation.answer {
            Ok(OpReport::Read(read)) => vec![read.value.as_deref()],
            Ok(OpReport::Written(write)) => vec![write.value.as_deref()],
            _ => Vec::new(),
        },
        Response::Dumped { size, .. } => {
            return ResultDigest { has_failed: !response.ok(), code: None, values: size.hash };
        }
        _ => return ResultDigest { has_failed: !response.ok(), ..ResultDigest::default() },
    };
    let mut hasher = Xxh3::new();
    values.hash(&mut hasher);
    ResultDigest { has_failed: !response.ok(), code: None, values: hasher.finish() }
}

/// Most commands take milliseconds, and a request that times out takes a second by default.
const LONG_COMMAND: Duration = Duration::from_secs(2);
/// Of the background requests that end during one command, this many are always shown. Puts beyond
/// them are only counted.
const MAX_SHOWN_REQUESTS: usize = 3;
