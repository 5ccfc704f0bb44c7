//! Transactions at the prompt: `begin`, `switch`, `commit`, `abort`, and the commands on keys
//! between them.
//!
//! Transactions are optimistic. A read goes to the cluster immediately, and its result becomes a
//! commit condition. Writes are buffered until the commit. The transaction's *draft* collects both.
//! An open transaction holds no locks, so one user can interleave several. Commands on keys go to
//! the *current* one.
//!
//! A *step* is a key command or an unparsable line. A failed step *spoils* its transaction, as in
//! PostgreSQL: later steps are rejected and the commit writes nothing. This prevents partial
//! commits.
//!
//! A commit is *indeterminate* if it may or may not have taken effect, as after a timeout. Then
//! `commit NAME` *repeats* it, with the same conditions and writes. Starting over would be unsafe:
//! the new transaction might read the first one's writes, and with concurrent clients no read can
//! tell whether the first one committed.
//!
//! The entry points are [`control`] for the four commands, and [`take_step`] for a key command.

use kvsim_core::types::{
    CacheMode, Key, KeyChange, KeyWrite, Transaction, TransactionDraft, Value,
};
use kvsim_sim::Cluster;
use kvsim_sim::api::backend::unsupported;
use kvsim_sim::api::{
    Backend, Diagnostic, Error, ErrorCode, FailedStep, KeyAction, KeyRequest, OpReport,
    OpenTransaction, OpenTransactions, OperationKind, RequestOptions, RequestSender, Spoils,
    TransactionReport,
};

use super::availability::WITHOUT_TRANSACTIONS;
use super::grammar::{DataCommand, TransactionCommand};
use super::response::{KeyAccess, TransactionResponse};
use super::{Command, CommandBackend, CommandError, Hints, Response, UsageError, escape};

/// Executes `begin`, `switch`, `commit` or `abort`.
pub(super) fn control(
    backend: &mut dyn CommandBackend,
    command: TransactionCommand,
) -> Result<Response, CommandError> {
    let runs_transactions = backend.runs_transactions();
    let open = backend.open_transactions()?;
    // A backend without transactions rejects `begin`. The failed `begin` still opens a spoiled
    // transaction, so the other commands must work until the user has closed that one.
    let is_begin = matches!(command, TransactionCommand::Begin { .. });
    if !runs_transactions && (is_begin || open.names().is_empty()) {
        return Err(unsupported("a transaction").into());
    }

    // Ctrl-C or `goto` can leave a commit in flight. Its name cannot be used until it ends.
    if let TransactionCommand::Begin { name: Some(name) }
    | TransactionCommand::Switch { name: Some(name) }
    | TransactionCommand::Abort { name: Some(name) }
    | TransactionCommand::Commit { name: Some(name), .. }
    | TransactionCommand::Explain { name: Some(name), .. } = &command
        && open.is_in_flight(name)
    {
        return Err(UsageError::CommitInFlight { name: name.clone() }.into());
    }

    let response = match command {
        TransactionCommand::Begin { name } => {
            let Some(name) = open.begin(name.clone()) else {
                let name = name.expect("a generated name is never taken");
                return Err(UsageError::TransactionExists { name }.into());
            };
            TransactionResponse::Begun { name }
        }
        TransactionCommand::Switch { name } => {
            if !open.switch(name.as_deref()) {
                return Err(no_transaction(open, name).into());
            }
            TransactionResponse::Switched { name, open: open.names() }
        }
        TransactionCommand::Abort { name } => {
            let OpenTransaction { name, draft, .. } = end(open, name)?;
            let current = open.current().map(str::to_owned);
            let writes = draft.into_transaction().writes.len();
            TransactionResponse::Aborted { name, writes, current }
        }
        TransactionCommand::Commit { name, options } => {
            let attempt = end_for_commit(backend, name)?;
            return commit(backend, attempt, &options);
        }
        TransactionCommand::Explain { name, options, verbose } => {
            let cluster = backend.simulator().ok_or_else(|| unsupported("virtual time"))?;
            let attempt = end_for_commit(cluster, name)?;
            return explain(cluster, attempt, &options, verbose);
        }
    };
    Ok(Response::Transaction(response))
}

/// Closes the transaction of this name, or else the current one.
fn end(open: &mut OpenTransactions, name: Option<String>) -> Result<OpenTransaction, UsageError> {
    let target = name.clone().or(open.current().map(str::to_owned));
    if let Some(target) = target
        && let Some(transaction) = open.end(&target)
    {
        return Ok(transaction);
    }
    Err(no_transaction(open, name))
}

/// Returns the error for a transaction that is not open. If the user may mean one whose commit was
/// indeterminate, the error names it.
fn no_transaction(open: &OpenTransactions, name: Option<String>) -> UsageError {
    let mut candidates = open.indeterminate_names();
    if let Some(name) = &name {
        candidates.retain(|candidate| candidate == name);
    }
    UsageError::NoTransaction { name, open: open.names(), indeterminate: candidates.pop() }
}

/// Closes a transaction for commit, or retrieves an indeterminate one to retry. Fails with E141 if
/// spoiled.
fn end_for_commit(
    backend: &mut dyn Backend,
    name: Option<String>,
) -> Result<CommitAttempt, CommandError> {
    let open = backend.open_transactions()?;
    if let Some(name) = &name
        && let Some(transaction) = open.take_indeterminate(name)
    {
        return Ok(CommitAttempt { name: name.clone(), transaction, is_repeat: true });
    }

    let OpenTransaction { name, draft, failed_step, .. } = end(open, name)?;
    match failed_step {
        None => Ok(CommitAttempt { name, transaction: draft.into_transaction(), is_repeat: false }),
        Some(step) => {
            let diagnostic = Diagnostic::new(
                ErrorCode::StepFailed,
                format!("{name} is aborted because {}", failure_of(&step)),
            );
            let hint = begin_again_hint(backend, "run `begin`, and repeat all its steps");
            Err(diagnostic.unchanged().hint(hint).into())
        }
    }
}

/// Fails with E141 if the current transaction is spoiled.
fn check_not_spoiled(backend: &mut dyn Backend) -> Result<(), CommandError> {
    let open = backend.open_transactions()?;
    let Some(name) = open.current() else { return Ok(()) };
    let Some(step) = open.failed_step() else { return Ok(()) };

    let diagnostic = Diagnostic::new(
        ErrorCode::StepFailed,
        format!("{name} takes no more steps because {}", failure_of(step)),
    );
    let hint = format!("run `abort`, then {}", begin_again_hint(backend, "`begin` again"));
    Err(diagnostic.hint(hint).into())
}

/// Returns `hint`, which says to begin again, unless the backend lacks transactions.
fn begin_again_hint(backend: &mut dyn Backend, hint: &'static str) -> &'static str {
    if backend.runs_transactions() { hint } else { WITHOUT_TRANSACTIONS }
}

/// Describes a failed step, to follow "because". A step without an error code was interrupted.
fn failure_of(FailedStep { text, code }: &FailedStep) -> String {
    match code {
        Some(code) => format!("its step `{text}` failed ({code})"),
        None => format!("Ctrl-C stopped `{text}`"),
    }
}

/// A closed transaction, ready to send.
struct CommitAttempt {
    name: String,
    transaction: Transaction,
    /// True if an earlier attempt was indeterminate.
    is_repeat: bool,
}

/// Sends a commit and waits for its result. An empty transaction needs no request.
fn commit(
    backend: &mut dyn CommandBackend,
    attempt: CommitAttempt,
    options: &RequestOptions,
) -> Result<Response, CommandError> {
    let reply = match KeyRequest::transaction(attempt.transaction.clone(), options) {
        Some(request) => backend.call(request),
        None => Ok(OpReport::Committed(TransactionReport::default())),
    };
    conclude(backend, attempt, reply)
}

/// Returns the response to a commit that `goto` had left in flight.
pub(super) fn conclude_stopped(
    backend: &mut dyn CommandBackend,
    name: String,
    transaction: Transaction,
    reply: Result<OpReport, Error>,
) -> Result<Response, CommandError> {
    let is_repeat = backend.open_transactions()?.take_in_flight(&name);
    conclude(backend, CommitAttempt { name, transaction, is_repeat }, reply)
}

/// Turns the reply to a commit into a response or an error.
fn conclude(
    backend: &mut dyn CommandBackend,
    attempt: CommitAttempt,
    reply: Result<OpReport, Error>,
) -> Result<Response, CommandError> {
    let report = reply.map_err(|error| attempt.on_error(backend, &error))?.into_committed();
    let CommitAttempt { name, transaction, .. } = attempt;
    let reads = transaction.conditions.len();
    let writes = transaction.writes.len();
    let current = backend.open_transactions()?.current().map(str::to_owned);
    Ok(Response::Transaction(TransactionResponse::Committed {
        name,
        reads,
        writes,
        took: report.took.into(),
        current,
    }))
}

/// Like [`commit`], but returns the trace of the request.
fn explain(
    cluster: &mut Cluster,
    attempt: CommitAttempt,
    options: &RequestOptions,
    verbose: bool,
) -> Result<Response, CommandError> {
    let Some(request) = KeyRequest::transaction(attempt.transaction.clone(), options) else {
        return commit(cluster, attempt, options);
    };

    let key = request.key.bytes().to_vec();
    let started = cluster.now();
    let id = cluster.start(request).map_err(|error| attempt.on_error(cluster, &error))?;
    let reply = cluster.wait_for(id);
    let failure = match &reply {
        Ok(_) => None,
        Err(error) => Some(attempt.on_error(cluster, error).diagnostic()),
    };

    let explanation = Box::new(cluster.records().explain_request(id, &key, started, reply)?);
    Ok(Response::Explained {
        operation: OperationKind::Transaction,
        key: attempt.name.into_bytes(),
        put: None,
        explanation,
        failure,
        verbose,
    })
}

impl CommitAttempt {
    /// Returns the error to show for this attempt. If the commit is still in flight or its outcome
    /// is unknown, also records that in the session's transactions.
    fn on_error(&self, backend: &mut dyn CommandBackend, error: &Error) -> CommandError {
        let name = &self.name;

        // An interrupted commit stays in flight, and is reported when it ends.
        if error.is_interrupt()
            && let Some(cluster) = backend.simulator()
        {
            cluster.session().set_sender_of_left_requests(&RequestSender::Commit(name.clone()));
            if let Ok(open) = backend.open_transactions() {
                open.keep_in_flight(name.clone(), self.is_repeat);
            }
            return error.clone().into();
        }

        let cause = Hints::new(backend).diagnose(error);
        if error.is_indeterminate() {
            self.keep_for_repeat(backend);
            let hint = format!("do not `begin` again, but {}", self.repeat_hint());
            return cause.context(name).hint(hint).into();
        }

        // This attempt had no effect. For a first attempt, that settles the outcome.
        if self.is_repeat {
            self.on_failed_repeat(backend, error, cause).into()
        } else {
            aborted(name, error, cause).into()
        }
    }

    /// Rewords the error of a repeat that had no effect. The outcome is still indeterminate,
    /// because the earlier attempt may have committed.
    fn on_failed_repeat(
        &self,
        backend: &mut dyn CommandBackend,
        error: &Error,
        cause: Diagnostic,
    ) -> Diagnostic {
        let (summary, hint) = if error.code() == ErrorCode::ConditionFailed {
            // Another repeat would fail the same condition, so the transaction is not kept.
            let hint = String::from(
                "its earlier commit or another client has changed that key, so read its keys in \
                 a new transaction, and redo it only if they lack its writes and no other \
                 client writes them (see `kvsim guide transactions`)",
            );
            ("was not repeated", hint)
        } else {
            self.keep_for_repeat(backend);
            let hint = match &cause.hint {
                Some(remedy) => format!("{remedy}, then {}", self.repeat_hint()),
                None => self.repeat_hint(),
            };
            ("its repeat has failed", hint)
        };

        let message =
            format!("{} may have committed already, and {summary}: {}", self.name, cause.message);
        let timeout = Diagnostic::new(ErrorCode::Timeout, message);
        Diagnostic { is_indeterminate: true, ..timeout }.hint(hint)
    }

    /// Keeps the transaction, so that `commit NAME` can send it again.
    fn keep_for_repeat(&self, backend: &mut dyn Backend) {
        if let Ok(open) = backend.open_transactions() {
            open.keep_indeterminate(self.name.clone(), self.transaction.clone());
        }
    }

    /// Says how to repeat the commit, and whether that is safe.
    fn repeat_hint(&self) -> String {
        let effect = if self.transaction.applies_at_most_once() {
            "which cannot apply it twice"
        } else {
            "which may write the same values a second time, also over later writes"
        };
        format!("repeat it with `commit {}`, {effect}", escape::word(self.name.as_bytes()))
    }
}

/// Rewords the error of a commit that had no effect. Failed conditions are reported as read
/// conflicts.
fn aborted(name: &str, error: &Error, cause: Diagnostic) -> Diagnostic {
    let diagnostic = match error {
        Error::ConditionFailed { key, found } => {
            let state = match found {
                Some((value, _)) => {
                    format!(
                        "was written after it was read, and is now '{}'",
                        escape::abbreviated(value)
                    )
                }
                None => "had a value when it was read, and has none now".to_owned(),
            };
            let message = format!("{name} is aborted by a conflict: '{key}' {state}");
            Diagnostic::new(error.code(), message).unchanged()
        }
        _ => cause.context(format_args!("{name} is aborted")),
    };
    // The transaction has ended, so after following the error's own hint the user must begin again.
    let hint = match &diagnostic.hint {
        Some(remedy) if error.code() != ErrorCode::ConditionFailed => {
            format!("{remedy}, then `begin` again")
        }
        _ => "run `begin`, and repeat its reads and writes".to_owned(),
    };
    diagnostic.hint(hint)
}

/// Returns the name of the current transaction, if there is one.
pub(super) fn current(backend: &mut dyn Backend) -> Option<String> {
    Some(backend.open_transactions().ok()?.current()?.to_owned())
}

/// Returns the command's text without flags, if it would count as a transaction step.
pub(crate) fn step_text(command: &Command) -> Option<String> {
    match command {
        Command::Data(command) => Some(without_flags(command)),
        command => command.treatment().refused_in_transaction.map(str::to_owned),
    }
}

/// Returns the text of a key command, as errors quote it.
fn without_flags(command: &DataCommand) -> String {
    match command {
        DataCommand::Get { key, .. } => short_line("get", [&key[..]]),
        DataCommand::Exists { key, .. } => short_line("exists", [&key[..]]),
        DataCommand::Ttl { key, .. } => short_line("ttl", [&key[..]]),
        DataCommand::DeleteMany { keys, .. } => short_line("del", keys.iter().map(Vec::as_slice)),
        DataCommand::Write { key, action, .. } => {
            let argument = match action.change() {
                Some(KeyChange::Increment(by)) => Some(by.to_string().as_bytes().into()),
                Some(KeyChange::Write { .. }) | None => action.value().cloned(),
            };
            short_line(action.kind().name(), [&key[..]].into_iter().chain(argument.as_deref()))
        }
        DataCommand::GetMany { keys, .. } => short_line("mget", keys.iter().map(Vec::as_slice)),
        DataCommand::PutMany { pairs, .. } => {
            short_line("mput", pairs.iter().flat_map(|(key, value)| [&key[..], &value[..]]))
        }
    }
}

/// Returns a command's name and its first arguments, with `..` in place of the rest.
fn short_line<'a>(name: &str, arguments: impl IntoIterator<Item = &'a [u8]>) -> String {
    let mut line = name.to_owned();
    for (index, argument) in arguments.into_iter().enumerate() {
        if index == MAX_STEP_WORDS {
            line.push_str(" ..");
            break;
        }
        line.push(' ');
        line.push_str(&escape::abbreviated(argument));
    }
    line
}

/// Rejects `command`, and spoils the current transaction.
pub(super) fn refuse_step(
    backend: &mut dyn Backend,
    command: &'static str,
) -> Result<Response, CommandError> {
    run_step(backend, command.to_owned(), |_| Err(not_a_step(command)))
}

fn not_a_step(command: &'static str) -> CommandError {
    let instead = "run `abort`, then try again outside a transaction".to_owned();
    UsageError::NotHere { command, place: "a transaction", instead }.into()
}

/// Executes a step of the current transaction `name`.
pub(super) fn take_step(
    backend: &mut dyn Backend,
    name: String,
    command: DataCommand,
) -> Result<Response, CommandError> {
    let is_quiet = matches!(command, DataCommand::Get { quiet: true, .. });
    run_step(backend, without_flags(&command), |backend| {
        let accesses = InTransaction { backend }.access(command)?;
        Ok(Response::Transaction(TransactionResponse::Accessed { name, accesses, is_quiet }))
    })
}

/// Runs a step unless the current transaction is spoiled. A failure spoils the transaction.
fn run_step(
    backend: &mut dyn Backend,
    text: String,
    step: impl FnOnce(&mut dyn Backend) -> Result<Response, CommandError>,
) -> Result<Response, CommandError> {
    check_not_spoiled(backend)?;
    let result = step(backend);
    if let Err(error) = &result {
        backend
            .open_transactions()?
            .spoil(Spoils::Current, &FailedStep { text, code: error.code() });
    }
    result
}

/// A backend that has a current transaction.
struct InTransaction<'a> {
    backend: &'a mut dyn Backend,
}

impl InTransaction<'_> {
    /// Runs a key command, and returns the keys that it has read or buffered.
    fn access(&mut self, command: DataCommand) -> Result<Vec<KeyAccess>, CommandError> {
        Ok(match command {
            DataCommand::Get { key, options, .. } | DataCommand::Exists { key, options } => {
                vec![self.get(key, &options)?]
            }
            DataCommand::GetMany { keys, options } => {
                keys.into_iter().map(|key| self.get(key, &options)).collect::<Result<_, _>>()?
            }
            DataCommand::Write { key, action, options } => match action.change() {
                Some(change) => vec![self.change(key, change, &options)?],
                None => {
                    let value = action.value().map(|value| value.to_vec());
                    self.write(vec![(key, value)], &options)?
                }
            },
            DataCommand::DeleteMany { keys, options } => {
                self.write(keys.into_iter().map(|key| (key, None)).collect(), &options)?
            }
            // The TTL of a buffered write only begins at the commit.
            DataCommand::Ttl { .. } => return Err(not_a_step("ttl")),
            DataCommand::PutMany { pairs, options } => self.write(
                pairs.into_iter().map(|(key, value)| (key, Some(value))).collect(),
                &options,
            )?,
        })
    }

    fn draft(&mut self) -> Result<&TransactionDraft, Error> {
        Ok(self.backend.open_transactions()?.draft().expect(NO_CURRENT))
    }

    fn draft_mut(&mut self) -> Result<&mut TransactionDraft, Error> {
        Ok(self.backend.open_transactions()?.draft_mut().expect(NO_CURRENT))
    }

    /// Returns the key's value as the transaction sees it. It asks the cluster only the first time.
    fn read(&mut self, key: &Key, options: &RequestOptions) -> Result<KeyWrite, Error> {
        if !self.draft()?.knows(key) {
            let options = RequestOptions { ttl: None, ..options.clone() };
            let request = KeyRequest { key: key.clone(), action: KeyAction::Get, options };
            let read = self.backend.call(request)?.into_read();
            self.draft_mut()?.observe(key.clone(), read.value.zip(read.version), read.expires);
        }
        Ok(self.draft()?.get(key))
    }

    fn get(&mut self, key: Vec<u8>, options: &RequestOptions) -> Result<KeyAccess, Error> {
        let value = self.read(&Key::new(&key)?, options)?.value;
        Ok(KeyAccess { key, value, is_write: false })
    }

    /// Buffers puts, and a delete for each value that is `None`.
    fn write(
        &mut self,
        pairs: Vec<(Vec<u8>, Option<Vec<u8>>)>,
        options: &RequestOptions,
    ) -> Result<Vec<KeyAccess>, CommandError> {
        if options.level.is_some() || options.via.is_some() {
            let instead =
                "run `abort; begin`, and pass it to `commit`, which makes the writes".to_owned();
            let command = if options.level.is_some() { "--consistency" } else { "--via" };
            return Err(UsageError::NotHere {
                command,
                place: "a write of a transaction",
                instead,
            }
            .into());
        }

        // Check every pair before adding any to the transaction.
        let max_value = self.backend.max_value();
        let mut writes = Vec::new();
        for (key, value) in pairs {
            let write = match value.map(Value::from) {
                Some(value) => {
                    KeyAction::Put(value.clone()).check_limits(max_value)?;
                    KeyWrite::put(value, options.ttl.map(Into::into))
                }
                None => KeyWrite::DELETE,
            };
            writes.push((Key::new(key).map_err(Error::from)?, write));
        }

        let mut accesses = Vec::new();
        for (key, write) in writes {
            accesses.push(self.buffer(key, write)?);
        }
        Ok(accesses)
    }

    /// Reads a key, and buffers the result of a conditional write or an increment on that value.
    fn change(
        &mut self,
        key: Vec<u8>,
        change: &KeyChange,
        options: &RequestOptions,
    ) -> Result<KeyAccess, Error> {
        KeyAction::Change(change.clone()).check_limits(self.backend.max_value())?;
        let key = Key::new(key)?;

        // Make the draft know the key's value. This read serves a write, so it leaves the cache as
        // it is.
        self.read(&key, &RequestOptions { cache: CacheMode::Peek, ..options.clone() })?;
        let changed = self.draft()?.changed(&key, change, options.ttl.map(Into::into));
        let write = changed.map_err(|reason| Error::unchanged(&key, reason))?;
        self.buffer(key, write)
    }

    fn buffer(&mut self, key: Key, write: KeyWrite) -> Result<KeyAccess, Error> {
        let access =
            KeyAccess { key: key.bytes().to_vec(), value: write.value.clone(), is_write: true };
        self.draft_mut()?.write(key, write);
        Ok(access)
    }
}

/// The maximum number of step arguments quoted in an error.
const MAX_STEP_WORDS: usize = 4;
const NO_CURRENT: &str = "a step has a current transaction";
