//! An operator's link to the store of the backups. Requests fail, take effect late, and share a limited bandwidth.

use std::collections::{BTreeMap, VecDeque};

use tidelog_broker::backup::{Done, Failure};
use tidelog_broker::object_store::StoreCommand;
use tidelog_protocol::rng::Rng;

use super::commands::Command;
use crate::machine::faulty_store::{CHUNKS, FaultyStore};
use crate::scenario::aim::Mishap;
use crate::scenario::{BackupSpec, SECOND};
use crate::workload::program::WorkloadContext;

/// The longest duration of a request on a fast link, in microseconds.
pub(super) const STORE_LATENCY: u64 = 4_000;
/// The duration of a request that an aimed fault hits.
const HANG_TIME: u64 = 300_000;

#[derive(Debug)]
struct Request {
    command: StoreCommand,
    /// When the command that has sent it began.
    sender: u64,
    /// What an aimed fault does to it.
    mishap: Option<Mishap>,
    is_unmounted: bool,
}

#[derive(Debug)]
pub(super) struct StoreLink {
    spec: BackupSpec,
    rng: Rng,
    /// The requests in flight, by the time of their effect and their ticket. They survive a kill.
    requests: BTreeMap<(u64, u64), Request>,
    /// When their bytes have passed.
    free_at: u64,
}

impl StoreLink {
    pub(super) fn new(spec: BackupSpec, rng: Rng) -> Self {
        Self { spec, rng, requests: BTreeMap::new(), free_at: 0 }
    }

    pub(super) fn in_flight(&self) -> usize {
        self.requests.len()
    }

    pub(super) fn next_at(&self) -> Option<u64> {
        self.requests.keys().next().map(|(at, _)| *at)
    }

    pub(super) fn send(&mut self, ticket: u64, command: StoreCommand, sender: &mut Command, cx: &WorkloadContext<'_>) {
        let bytes = match &command {
            StoreCommand::Put { bytes, .. } => bytes.len() as u64,
            StoreCommand::Get { range: Some(range), .. } => range.end - range.start,
            StoreCommand::Get { name, range: None } => cx.shared.backups.store.size_of(name),
            StoreCommand::List { .. } | StoreCommand::Delete { .. } => 0,
        };
        if matches!(&command, StoreCommand::Put { name, .. } if name.starts_with(CHUNKS)) {
            sender.observed.first_chunk_at.get_or_insert(cx.now);
        }
        let transfer = (bytes * SECOND).checked_div(self.spec.bandwidth.into()).unwrap_or(0);
        self.free_at = (self.free_at.max(cx.now) + transfer).min(cx.faults_end).max(cx.now);
        let at = self.free_at + self.rng.between(1, STORE_LATENCY);
        let is_unmounted = sender.empty_folder.is_some();
        self.requests.insert((at, ticket), Request { command, sender: sender.started, mishap: None, is_unmounted });
    }

    /// Lets the other requests overtake one of them, and gives it a mishap. Returns whether it exists.
    pub(super) fn hang(&mut self, position: usize, mishap: Mishap, now: u64) -> bool {
        let Some(&key) = self.requests.keys().nth(position) else { return false };
        let request = self.requests.remove(&key).expect("the key was just found");
        self.requests.insert((self.free_at.max(now) + HANG_TIME, key.1), Request { mishap: Some(mishap), ..request });
        true
    }

    /// Completes the requests that are due. A failed one may take effect.
    pub(super) fn complete(
        &mut self,
        mut running: Option<&mut Command>,
        done: &mut VecDeque<(u64, Done)>,
        cx: &mut WorkloadContext<'_>,
    ) {
        let later = self.requests.split_off(&(cx.now + 1, 0));
        for ((_, ticket), mut request) in std::mem::replace(&mut self.requests, later) {
            if cx.now < cx.faults_end && self.rng.per_mille(self.spec.errors.into()) {
                request.mishap = Some(if self.rng.per_mille(500) { Mishap::Fails } else { Mishap::IsLost });
            }
            let mut sender = running.as_deref_mut().filter(|command| command.started == request.sender);
            let store = match &mut sender {
                _ if !request.is_unmounted => Some(&mut cx.shared.backups.store),
                Some(command) => command.empty_folder.as_mut(),
                None => None,
            };
            let mut result = None;
            if let Some(store) = store
                && request.mishap != Some(Mishap::IsLost)
            {
                result = Some(self.execute(store, &request.command, cx.now, cx.faults_end));
            }
            let Some(Command { observed, .. }) = sender else { continue };
            match result {
                Some(result) if request.mishap != Some(Mishap::Fails) => {
                    if let StoreCommand::Get { name, range: None } = request.command {
                        observed.read.insert(name);
                    }
                    done.push_back((ticket, result));
                }
                _ => {
                    observed.has_store_error = true;
                    done.push_back((ticket, Err(Failure::Failed("timeout".to_owned()))));
                }
            }
        }
    }

    /// Carries out a request. A retention policy protects each new object, until the faults end at the latest.
    fn execute(&self, store: &mut FaultyStore, command: &StoreCommand, now: u64, faults_end: u64) -> Done {
        let output = store.execute(command, now)?;
        if let StoreCommand::Put { name, .. } = command
            && self.spec.retention > 0
        {
            store.protected_until.insert(name.clone(), faults_end.min(now + u64::from(self.spec.retention)));
        }
        Ok(output)
    }
}
