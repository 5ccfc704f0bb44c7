//! Connects a session to an external cluster (`--connect URL`).
//!
//! On kvsim's own nodes the session is the operator. On etcd, Valkey or Redis it is a *guest*,
//! because other programs may use the store too. A guest keeps its generated keys under a random
//! prefix, removes them at the end, and stays within a space quota ([`Room`]).
//!
//! A member is *named* if its address is in the URL, and so is trusted. The session discovers the
//! other members from the named ones.

use std::sync::Arc;

use kvsim_core::types::clock::boot_id;
use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::{Duration, Key};
use kvsim_sim::api::{Error, ErrorCode, KeyAction};
use kvsim_sim::history::Ownership;

use super::{EngineCluster, EngineSettings, new_history};
use crate::engine::adapter::{Access, Endpoint, NodeView, Request, error, locked, with_hint};
use crate::engine::live::{UndecidedPeers, parse_peer};
use crate::engine::process::KeyCleaner;
use crate::engine::room::{Demand, Permit, Room};
use crate::engine::{EngineKind, EngineUrl, etcd};

impl EngineCluster {
    /// Connects to a running cluster and discovers its nodes. `login` is the user and the password
    /// to use where the URL has none.
    pub fn connect(
        url: &EngineUrl,
        login: (Option<String>, Option<String>),
        settings: &EngineSettings,
    ) -> Result<EngineCluster, Error> {
        if !url.is_foreign() {
            // The addresses were validated when the URL was parsed.
            let peers = url.addresses.iter().filter_map(|it| parse_peer(it).ok()).collect();
            return EngineCluster::connect_as_operator(peers, UndecidedPeers::LeaveOut, settings);
        }

        let (default_user, default_password) = login;
        let user = url.user.clone().or(default_user);
        let mut password = url.password.clone().or(default_password);
        // A user may need no password. Log in with an empty one, because without a login the
        // requests would run as the default user.
        if user.is_some() && password.is_none() {
            password = Some(String::new());
        }
        let access = Access {
            user,
            password,
            uses_tls: url.uses_tls,
            database: url.database,
            url_addresses: url.addresses.clone(),
            ..Access::new(settings.timeout)
        };
        let mut cluster = EngineCluster::new(url.kind, access, settings)?;

        // Ask each address of the URL for its view of the members. At least one must answer.
        let mut views = Vec::new();
        let mut failures = Vec::new();
        for address in &url.addresses {
            match cluster.first_view(address) {
                Ok(view) => views.push(view),
                Err(failure) => failures.push(failure),
            }
        }
        let Some(first) = views.first() else {
            let failure = failures.into_iter().next().ok_or(Error::NoNodes)?;
            return Err(with_advice(failure, url));
        };

        cluster.access.set_members(merged_members(&views)?);
        cluster.version = first.version.clone().unwrap_or_else(|| "(version unknown)".to_owned());
        cluster.prefix = format!("kvsim:{:08x}:", boot_id::random() as u32);
        cluster.history = new_history(Ownership::Guest(cluster.prefix.clone()));
        cluster.url = Some(url.clone());
        if let Some(footprint) = url.kind.footprint() {
            let access = Arc::clone(&cluster.access);
            cluster.room = Some(Room::new(cluster.engine, footprint, access, settings.room));
        }
        Ok(cluster)
    }

    /// Fetches the view at a URL address. A new Valkey or Redis replica fails with `NoLeader` until
    /// it has synchronized with its primary, so that error is retried for a while.
    fn first_view(&mut self, address: &str) -> Result<NodeView, Error> {
        let clock = MonotonicClock::start();
        loop {
            match self.client.view(&Endpoint::named(address, address)) {
                Err(failure)
                    if failure.code() == ErrorCode::NoLeader
                        && clock.elapsed() < MAX_FIRST_SYNC =>
                {
                    self.retry.pause()
                }
                result => return result,
            }
        }
    }

    /// Returns the [notices](Access::notices) that the user has yet to see.
    pub(crate) fn take_notices(&mut self) -> Vec<String> {
        let notices = locked(&self.access.notices)[self.shown_notices..].to_vec();
        self.shown_notices += notices.len();
        notices
    }

    /// Returns a permit for a workload, or E124 if it exceeds the quota. Returns `None` if there is
    /// no quota, because the session is not a guest.
    pub(crate) fn admit(&mut self, demand: Demand) -> Result<Option<Permit>, Error> {
        self.renew_members();
        self.room.as_ref().map(|room| room.admit(demand)).transpose()
    }

    /// Makes sure that a guest's keys can be removed at the end. Must be called before the first
    /// write under the session's prefix.
    pub(super) fn use_prefix(&mut self) -> Result<(), Error> {
        let Some(url) = &self.url else { return Ok(()) };
        if self.is_prefix_used {
            return Ok(());
        }

        // Try the two steps of the cleanup: a scan, and a delete of a key that is never written.
        let key = Key::new(&self.prefix)?;
        let delete = Request::new(&key, &KeyAction::Delete, self.engine.default_levels().write);
        let trial =
            self.client.check_can_scan(&self.prefix).and_then(|()| self.client.call(&delete));
        // Only a permission error is fatal: an unavailable cluster may recover before cleanup.
        if let Err(failure) = trial
            && failure.code() == ErrorCode::AccessDenied
        {
            return Err(Error::External(
                failure
                    .diagnostic()
                    .context("kvsim would be unable to remove its own keys afterwards"),
            ));
        }

        self.is_prefix_used = true;

        // Start a shell that runs kvsim with `--remove-prefix` if this process is killed.
        let timeout = format!("{}us", self.access.timeout.as_micros());
        let arguments =
            ["--connect", &url.to_string(), "--timeout", &timeout, "--remove-prefix", &self.prefix];
        let login = [("KVSIM_USER", &self.access.user), ("KVSIM_PASSWORD", &self.access.password)];
        let variables = login.map(|(name, value)| (name, value.as_deref().unwrap_or_default()));
        // Windows has no `/bin/sh`, so only a clean exit removes the keys there.
        self.key_cleaner = KeyCleaner::schedule(&arguments, &variables).ok();
        Ok(())
    }
}

/// Returns the first view's members. If another view has a member under an address from the URL,
/// that address replaces a discovered one. Fails if the first view lacks that member.
fn merged_members(views: &[NodeView]) -> Result<Vec<Endpoint>, Error> {
    let Some((first, others)) = views.split_first() else { return Ok(Vec::new()) };
    let mut members = first.members.clone();
    for endpoint in others.iter().flat_map(|view| &view.members).filter(|member| member.is_named) {
        match members.iter_mut().find(|member| member.id == endpoint.id) {
            Some(member) if member.is_named => {}
            Some(member) => member.clone_from(endpoint),
            None => {
                let message = format!(
                    "{} is not in the same cluster as the URL's earlier addresses",
                    endpoint.address
                );
                return Err(error(
                    ErrorCode::Usage,
                    message,
                    "list the members of one cluster only",
                ));
            }
        }
    }
    Ok(members)
}

/// Adds a connection hint to the first request's error.
fn with_advice(failure: Error, url: &EngineUrl) -> Error {
    if !matches!(failure.code(), ErrorCode::NoAnswer | ErrorCode::Timeout) {
        return failure;
    }

    let mut hint = "check the URL, and that the server is running".to_owned();
    // A port for gRPC may close the connection without a word.
    if url.kind == EngineKind::Etcd && failure.code() == ErrorCode::Timeout {
        hint += &format!("; {}", etcd::LIST_HTTP_PORTS);
    }
    if url.uses_tls {
        hint += "; use the host that its certificate names, and set `SSL_CERT_FILE` to the CA \
             certificate";
    }
    with_hint(&failure, hint)
}

/// By default, a primary waits 5 s before it sends its data to a new replica.
const MAX_FIRST_SYNC: Duration = Duration::from_secs(10);
