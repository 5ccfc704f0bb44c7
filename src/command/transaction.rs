//! Transactions at the prompt: `begin`, `switch`, `commit`, `abort`, and the commands on keys between them.
//!
//! A read goes to the cluster at once, and its result becomes a condition of the commit. A write waits for the commit. So an
//! open transaction holds nothing, and one person can interleave several.

use super::grammar::TransactionCommand;
use super::response::{KeyAccess, TransactionResponse};
use super::{Command, CommandError, Response, UsageError, escape};
use crate::api::{
    Backend, Diagnostic, Error, ErrorCode, KeyAction, KeyRequest, OpenTransactions, RequestOptions, TransactionReport,
};
use crate::types::{Entry, Key, KeyChange, KeyWrite, Time, Transaction, TransactionDraft, Value, Version};

/// Executes `begin`, `switch`, `commit` or `abort`.
pub(super) fn control(backend: &mut impl Backend, command: TransactionCommand) -> Result<Response, CommandError> {
    let open = backend.open_transactions()?;
    let response = match command {
        TransactionCommand::Begin { name } => {
            let taken = || UsageError::TransactionExists { name: name.clone().unwrap_or_default() };
            TransactionResponse::Begun { name: open.begin(name.clone()).ok_or_else(taken)? }
        }
        TransactionCommand::Switch { name } => {
            if !open.switch(name.as_deref()) {
                return Err(UsageError::NoTransaction { name, open: open.names() }.into());
            }
            TransactionResponse::Switched { name, open: open.names() }
        }
        TransactionCommand::Abort { name } => {
            let (name, transaction) = end(open, name)?;
            let current = open.current().map(str::to_owned);
            TransactionResponse::Aborted { name, writes: transaction.writes.len(), current }
        }
        TransactionCommand::Commit { name, options } => {
            let (name, transaction) = end(open, name)?;
            return commit(backend, name, transaction, &options);
        }
        TransactionCommand::Explain { name, options, verbose } => {
            // Otherwise the commit would take effect, and only its explanation would be refused.
            backend.simulator()?;
            let (name, transaction) = end(backend.open_transactions()?, name)?;
            return explain(backend, name, transaction, &options, verbose);
        }
    };
    Ok(Response::Transaction(response))
}

/// Closes the transaction of this name, or else the current one.
fn end(open: &mut OpenTransactions, name: Option<String>) -> Result<(String, Transaction), UsageError> {
    let chosen = name.clone().or(open.current().map(str::to_owned));
    let ended = chosen.and_then(|name| open.end(&name).map(|draft| (name, draft.into_transaction())));
    ended.ok_or_else(|| UsageError::NoTransaction { name, open: open.names() })
}

fn commit(
    backend: &mut impl Backend,
    name: String,
    transaction: Transaction,
    options: &RequestOptions,
) -> Result<Response, CommandError> {
    let reads = transaction.conditions.len();
    let writes = transaction.writes.len();
    let report = match KeyRequest::transaction(transaction, options) {
        Some(request) => backend.call(request).map_err(|error| of_commit(&name, &error))?.into_committed(),
        None => TransactionReport::default(),
    };
    let current = backend.open_transactions()?.current().map(str::to_owned);
    Ok(Response::Transaction(TransactionResponse::Committed { name, reads, writes, took: report.took, current }))
}

fn explain(
    backend: &mut impl Backend,
    name: String,
    transaction: Transaction,
    options: &RequestOptions,
    verbose: bool,
) -> Result<Response, CommandError> {
    let Some(request) = KeyRequest::transaction(transaction, options) else {
        return commit(backend, name, Transaction::default(), options);
    };
    let key = request.key.bytes().to_vec();
    let started = backend.time().unwrap_or_default();
    let mut pending = backend.start(request).map_err(|error| of_commit(&name, &error))?;
    let reply = backend.wait_for(&mut pending).map_err(|error| of_commit(&name, &error));
    let explanation = Box::new(backend.simulator()?.explain_request(&pending, &key, started, reply)?);
    Ok(Response::Explained { operation: "commit", key: name.into_bytes(), put: None, explanation, verbose })
}

/// Rewords the error of a commit. The user has named no conditions: they are the results of the transaction's reads.
fn of_commit(name: &str, error: &Error) -> Error {
    let diagnostic = match error {
        Error::ConditionFailed { key, found } => {
            let state = match found {
                Some((value, _)) => {
                    format!("was written after it was read, and is now '{}'", escape::abbreviated(value))
                }
                None => "had a value when it was read, and has none now".to_owned(),
            };
            let message = format!("{name} is aborted by a conflict: '{key}' {state}");
            Diagnostic::new(error.code(), message).unchanged()
        }
        error if error.is_indeterminate() => return Error::Relayed(error.diagnostic().context(name)),
        error => error.diagnostic().context(format_args!("{name} is aborted")),
    };
    Error::Relayed(match error.code() {
        ErrorCode::ConditionFailed => diagnostic.hint("begin again, and repeat its reads and writes"),
        _ => diagnostic,
    })
}

/// Returns the name of the current transaction, if `command` reads or writes keys.
pub(super) fn owner_of(backend: &mut impl Backend, command: &Command) -> Option<String> {
    use Command as C;
    let is_on_keys = matches!(command, C::Get { .. } | C::GetMany { .. } | C::Exists { .. } | C::Delete { .. })
        || matches!(command, C::Put { .. } | C::PutMany { .. } | C::Change { .. })
        || refused_name(command).is_some();
    if is_on_keys { backend.open_transactions().ok()?.current().map(str::to_owned) } else { None }
}

/// Returns the name of a command on keys that cannot be a part of a transaction.
fn refused_name(command: &Command) -> Option<&'static str> {
    Some(match command {
        Command::Fill { .. } => "fill",
        Command::Load { .. } => "load",
        Command::Dump { .. } => "dump",
        Command::ClearData { .. } => "clear --data",
        Command::ExplainGet { .. } | Command::ExplainPut { .. } | Command::ExplainChange { .. } => {
            "explain of a single key"
        }
        _ => return None,
    })
}

/// Returns E401 for a command that would act outside the current transaction.
pub fn not_in_transaction(command: &'static str) -> CommandError {
    let instead = "commit or abort first, or leave it open with switch".to_owned();
    UsageError::NotHere { command, place: "a transaction", instead }.into()
}

/// Executes a command on keys in the transaction `name`. If it fails, it has added no write.
pub(super) fn access(backend: &mut impl Backend, name: String, command: Command) -> Result<Response, CommandError> {
    let mut member = InTransaction { backend, name: &name };
    let is_quiet = matches!(command, Command::Get { quiet: true, .. });
    let accesses = match command {
        Command::Get { key, options, .. } | Command::Exists { key, options } => vec![member.get(key, &options)?],
        Command::GetMany { keys, options } => {
            keys.into_iter().map(|key| member.get(key, &options)).collect::<Result<_, _>>()?
        }
        Command::Put { key, value, options } => member.write(vec![(key, Some(value))], &options)?,
        Command::PutMany { pairs, options } => {
            member.write(pairs.into_iter().map(|(key, value)| (key, Some(value))).collect(), &options)?
        }
        Command::Delete { key, options } => member.write(vec![(key, None)], &options)?,
        Command::Change { key, change, options } => vec![member.change(key, &change, &options)?],
        other => return Err(not_in_transaction(refused_name(&other).unwrap_or("this command"))),
    };
    Ok(Response::Transaction(TransactionResponse::Accessed { name, accesses, is_quiet }))
}

/// A backend, and the name of one of its open transactions.
struct InTransaction<'a, B> {
    backend: &'a mut B,
    name: &'a str,
}

impl<B: Backend> InTransaction<'_, B> {
    fn draft(&mut self) -> Result<&mut TransactionDraft, Error> {
        let Some(draft) = self.backend.open_transactions()?.draft(self.name) else {
            unreachable!("the current transaction is open");
        };
        Ok(draft)
    }

    /// Returns the key's value as the transaction sees it. It asks the cluster only the first time.
    fn read(&mut self, key: &Key, options: &RequestOptions) -> Result<KeyWrite, Error> {
        if !self.draft()?.knows(key) {
            let options = RequestOptions { ttl: None, ..options.clone() };
            let read = self.backend.call(KeyRequest { key: key.clone(), action: KeyAction::Get, options })?.into_read();
            self.draft()?.observe(key.clone(), read.value.zip(read.version), read.expires);
        }
        Ok(self.draft()?.get(key))
    }

    fn get(&mut self, key: Vec<u8>, options: &RequestOptions) -> Result<KeyAccess, Error> {
        let value = self.read(&Key::new(&key)?, options)?.value;
        Ok(KeyAccess { key, value, is_write: false })
    }

    fn write(
        &mut self,
        pairs: Vec<(Vec<u8>, Option<Vec<u8>>)>,
        options: &RequestOptions,
    ) -> Result<Vec<KeyAccess>, CommandError> {
        if options.level.is_some() || options.via.is_some() {
            let instead = "give it to commit, which makes the writes".to_owned();
            let command = "--consistency or --via";
            return Err(UsageError::NotHere { command, place: "a write of a transaction", instead }.into());
        }

        let max_value = self.backend.max_value();
        let mut writes = Vec::new();
        for (key, value) in pairs {
            let value = value.map(Value::from);
            if let Some(value) = &value {
                KeyAction::Put(value.clone()).check_limits(max_value)?;
            }
            let write = value.map_or(KeyWrite::DELETE, |value| KeyWrite::put(value, options.ttl));
            writes.push((Key::new(key).map_err(Error::from)?, write));
        }
        Ok(writes.into_iter().map(|(key, write)| self.add(key, write)).collect::<Result<_, _>>()?)
    }

    fn change(&mut self, key: Vec<u8>, change: &KeyChange, options: &RequestOptions) -> Result<KeyAccess, Error> {
        KeyAction::Change(change.clone()).check_limits(self.backend.max_value())?;
        let key = Key::new(key)?;
        let old = self.read(&key, options)?;
        // A value that the transaction has written has no version yet.
        let entry = Entry::new(old.value.clone(), self.draft()?.version(&key).unwrap_or(Version::ZERO), None);
        let (value, _) = change.apply(Some(&entry), Time(0), None).map_err(|reason| Error::unchanged(&key, reason))?;
        let write = match (change, value) {
            (KeyChange::Increment(_), value) if old.value.is_some() => KeyWrite { value, ..old },
            (_, value) => value.map_or(KeyWrite::DELETE, |value| KeyWrite::put(value, options.ttl)),
        };
        self.add(key, write)
    }

    fn add(&mut self, key: Key, write: KeyWrite) -> Result<KeyAccess, Error> {
        let access = KeyAccess { key: key.bytes().to_vec(), value: write.value.clone(), is_write: true };
        self.draft()?.write(key, write);
        Ok(access)
    }
}
