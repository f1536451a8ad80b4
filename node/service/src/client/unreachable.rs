//! Remembers the addresses from which a client gets no response, and why.
//!
//! The sans-IO client only learns that a connection was lost, and retries until its timeout. These are the causes that
//! a user needs.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::time::Instant;

use crate::advertise::Advertise;

/// An address is forgotten this long after the client last tried it. This exceeds the client's longest backoff.
const RETENTION: Duration = Duration::from_secs(3);
/// An attempt that has neither failed nor succeeded counts as failed after this time.
const SILENCE_MIN: Duration = Duration::from_secs(1);

/// The addresses that one client cannot reach. Clones share their state.
#[derive(Clone, Default, Debug)]
pub struct UnreachableAddresses {
    bootstrap: Arc<[(String, u16)]>,
    entries: Arc<Mutex<BTreeMap<(String, u16), Entry>>>,
}

#[derive(Debug)]
struct Entry {
    since: Instant,
    error: Option<String>,
    pending_attempts: usize,
    last_attempt: Instant,
}

/// An address that has not responded.
#[derive(Clone, Debug)]
pub struct Unreachable {
    pub address: Advertise,
    /// Whether the address comes from the cluster's metadata, and not from the user.
    pub is_advertised: bool,
    /// `None` if the attempts have only taken long so far.
    pub error: Option<String>,
    pub duration: Duration,
}

impl Unreachable {
    /// Every description starts with these words.
    pub const PREFIX: &str = "cannot connect to ";
}

impl UnreachableAddresses {
    pub(super) fn new(bootstrap: &[(String, u16)]) -> Self {
        Self { bootstrap: bootstrap.into(), entries: Arc::default() }
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<(String, u16), Entry>> {
        let mut entries = self.entries.lock().expect("the lock is not poisoned");
        entries.retain(|_, entry| entry.pending_attempts > 0 || entry.last_attempt.elapsed() < RETENTION);
        entries
    }

    /// Returns the addresses that are failing now.
    pub fn list(&self) -> Vec<Unreachable> {
        let describe = |(key, entry): (&(String, u16), &Entry)| Unreachable {
            address: Advertise { host: key.0.clone(), port: key.1 },
            is_advertised: !self.bootstrap.contains(key),
            error: entry.error.clone(),
            duration: entry.since.elapsed(),
        };
        self.entries().iter().map(describe).filter(|it| it.error.is_some() || it.duration >= SILENCE_MIN).collect()
    }

    /// Describes the addresses that are failing now, with the next step. Returns `None` if there are none.
    pub fn explain(&self) -> Option<String> {
        explain(&self.list())
    }

    pub(super) fn attempt(&self, host: &str, port: u16) -> Attempt {
        Attempt { addresses: self.clone(), key: (host.to_owned(), port), is_pending: AtomicBool::new(false) }
    }
}

/// Describes unreachable addresses, with the next step. Returns `None` if there are none.
pub fn explain(addresses: &[Unreachable]) -> Option<String> {
    let describe = |it: &Unreachable| {
        let kind = if it.is_advertised { "the advertised address " } else { "" };
        format!("{kind}{} ({})", it.address, it.error.as_deref().unwrap_or("no response"))
    };
    let causes: Vec<String> = addresses.iter().map(describe).collect();
    let hint = match addresses.iter().any(|it| it.is_advertised) {
        true => "start the broker if it is down, or else correct its advertised.listeners or --advertise",
        false => "check that a broker has its client listener there",
    };
    (!causes.is_empty()).then(|| format!("{}{}: {hint}", Unreachable::PREFIX, causes.join(" or ")))
}

/// One connection, from its start until the broker's first bytes.
pub(super) struct Attempt {
    addresses: UnreachableAddresses,
    key: (String, u16),
    is_pending: AtomicBool,
}

impl Attempt {
    pub(super) fn begin(&self) {
        if !self.is_pending.swap(true, Ordering::Relaxed) {
            let now = Instant::now();
            let new = Entry { since: now, error: None, pending_attempts: 0, last_attempt: now };
            self.addresses.entries().entry(self.key.clone()).or_insert(new).pending_attempts += 1;
        }
    }

    pub(super) fn succeed(&self) {
        if self.is_pending.swap(false, Ordering::Relaxed) {
            self.addresses.entries().remove(&self.key);
        }
    }

    /// Has no effect once the attempt has ended.
    pub(super) fn fail(&self, error: impl fmt::Display) {
        self.end(Some(error.to_string()));
    }

    fn end(&self, error: Option<String>) {
        if !self.is_pending.swap(false, Ordering::Relaxed) {
            return;
        }
        let mut entries = self.addresses.entries();
        // The entry is gone if another connection has succeeded.
        let Some(entry) = entries.get_mut(&self.key) else { return };
        entry.pending_attempts = entry.pending_attempts.saturating_sub(1);
        entry.last_attempt = Instant::now();
        entry.error = error.or(entry.error.take());
        if entry.error.is_none() && entry.pending_attempts == 0 && entry.since.elapsed() < SILENCE_MIN {
            // The client no longer needed the connection.
            entries.remove(&self.key);
        }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.end(None);
    }
}
