//! Chooses an operator's commands and their flags, and harms the store between them.

use std::fmt;
use std::pin::Pin;

use tidelog_broker::backup::{self, Backup, BackupId, CreateOptions, Destination};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Timestamp};

use crate::machine::command_host::CommandHost;
use crate::machine::faulty_store::{CHUNKS, FaultyStore, Harm, MANIFESTS, MARKERS};
use crate::scenario::{BackupSpec, SECOND, Scenario};
use crate::workload::backup_store::{Creation, Observed, Pruning, Report};
use crate::workload::program::WorkloadContext;

/// The length of the head of a manifest or a marker, and that of its start, which is never padding.
const HEAD_BYTES: u64 = 128;
const UNPADDED_BYTES: u64 = 32;

type Work = Pin<Box<dyn Future<Output = Report>>>;

/// A running command.
pub(super) struct Command {
    pub(super) work: Work,
    pub(super) started: u64,
    pub(super) wall: Timestamp,
    /// The store at its start.
    pub(super) before: FaultyStore,
    /// What the command finds in place of the store, if that is not mounted.
    pub(super) empty_folder: Option<FaultyStore>,
    /// Until when the operator's previous command has had a request in flight.
    pub(super) previous_until: u64,
    pub(super) observed: Observed,
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a command of {}", self.started)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Create,
    Verify,
    Prune,
}

#[derive(Debug)]
pub(super) struct Chooser {
    spec: BackupSpec,
    rng: Rng,
    topics: Vec<String>,
    /// Whether the last `create` has refused the store, and has named the flag that adopts it.
    pub(super) adopts_store: bool,
}

impl Chooser {
    pub(super) fn new(scenario: &Scenario, spec: BackupSpec, rng: Rng) -> Self {
        Self { spec, rng, topics: scenario.topics.iter().map(|it| it.name.clone()).collect(), adopts_store: false }
    }

    /// Returns the kind of the next command during the faults. One may strike the store first.
    pub(super) fn next_kind(&mut self, prunes_per_mille: u64, cx: &mut WorkloadContext<'_>) -> Kind {
        let is_harmed = cx.now < cx.faults_end && self.rng.per_mille(self.spec.harms.into()) && self.harm(cx);
        let has_backup = cx.shared.backups.store.names(MANIFESTS).next().is_some();
        if has_backup && self.rng.per_mille(if is_harmed { 500 } else { 50 }) {
            Kind::Verify
        } else if self.rng.per_mille(prunes_per_mille) {
            Kind::Prune
        } else {
            Kind::Create
        }
    }

    /// Harms an object, or puts a hold on it. Returns whether there was one.
    fn harm(&mut self, cx: &mut WorkloadContext<'_>) -> bool {
        let store = &mut cx.shared.backups.store;
        let prefix = [CHUNKS, CHUNKS, CHUNKS, CHUNKS, MANIFESTS, MANIFESTS, MARKERS][self.rng.below(7) as usize];
        let names: Vec<&String> = store.names(prefix).filter(|name| !store.harms.contains_key(*name)).collect();
        let Some(name) = self.rng.pick(&names).map(|name| name.to_string()) else { return false };
        let effect = if self.rng.per_mille(150) {
            store.protected_until.insert(name.clone(), cx.faults_end);
            "cannot be deleted while the faults last".to_owned()
        } else {
            let mut at = self.rng.below(store.size_of(&name));
            // No command reads the padding of a head.
            if prefix != CHUNKS && at < HEAD_BYTES {
                at %= UNPADDED_BYTES;
            }
            let harms = [Harm::Flipped(at), Harm::Flipped(at), Harm::Cut(at), Harm::Archived, Harm::Denied, Harm::Lost];
            // Nothing shows that a lost manifest or marker has ever existed.
            let choices = harms.len() - usize::from(prefix != CHUNKS);
            let harm = harms[self.rng.below(choices as u64) as usize];
            store.harms.insert(name.clone(), harm);
            harm.to_string()
        };
        cx.shared.servers.lines.push((Some("backup_object"), format!("the object {name} {effect}")));
        true
    }

    /// Starts a command. One that `is_final` backs up everything, or prunes all but that.
    pub(super) fn start(
        &mut self,
        kind: Kind,
        is_final: bool,
        mut host: CommandHost,
        previous_until: u64,
        cx: &mut WorkloadContext<'_>,
    ) -> Command {
        let before = cx.shared.backups.store.clone();
        let latest = before.runs(MANIFESTS).pop_last();
        let mut empty_folder = None;
        let work: Work = match (kind, latest) {
            (Kind::Verify, Some(id)) => Box::pin(async move {
                let verify = async { Backup::open(&mut host, Some(id)).await?.verify(&mut host).await };
                Report::Verify(id, verify.await)
            }),
            (Kind::Prune, _) => {
                let keep = Duration(if is_final { 0 } else { self.rng.below(8 * SECOND) });
                let named = if !is_final && self.rng.per_mille(300) { latest } else { None };
                Box::pin(async move {
                    let result = backup::prune(&mut host, Some(keep), named.as_slice()).await;
                    Report::Prune(Box::new(Pruning { keep, named, result }))
                })
            }
            (Kind::Create | Kind::Verify, _) => {
                let unmounted_after = self.unmount(cx);
                empty_folder = unmounted_after.map(|_| FaultyStore::default());
                self.create(is_final, unmounted_after, host, cx)
            }
        };
        let observed = Observed::default();
        Command { work, started: cx.now, wall: cx.clocks.wall, before, empty_folder, previous_until, observed }
    }

    /// Decides whether the store is missing for a `create`. If so, returns when a backup began that the cluster has
    /// recorded. Before that, an empty folder is as good as any store.
    fn unmount(&mut self, cx: &mut WorkloadContext<'_>) -> Option<u64> {
        let recorded = cx.shared.backups.last_recorded(cx.shared.restored_cluster)?;
        if cx.now >= cx.faults_end || !self.rng.per_mille(self.spec.unmounts.into()) {
            return None;
        }
        let text = "a backup finds an empty folder in place of its store".to_owned();
        cx.shared.servers.lines.push((Some("backup_unmounted"), text));
        Some(recorded)
    }

    fn create(
        &mut self,
        is_final: bool,
        unmounted_after: Option<u64>,
        mut host: CommandHost,
        cx: &WorkloadContext<'_>,
    ) -> Work {
        let is_adopted = unmounted_after.is_none() && self.adopts_store;
        let options = CreateOptions {
            id: BackupId::new(cx.clocks.wall, self.rng.next_u64()),
            store: Destination { location: "/mnt/backups".to_owned(), is_adopted },
            timeout: Duration(self.rng.between(SECOND / 2, 3 * SECOND)),
            // A slow copy gives retention, compaction and faults time to change the pinned files.
            rate: (!is_final && self.rng.per_mille(400)).then(|| self.rng.between(100_000, 1_000_000)),
            is_full: self.rng.per_mille(100),
            allows_partial: !is_final && self.rng.per_mille(600),
            chunk_bytes: 1_024 << self.spec.chunk_shift.min(12),
        };
        let excluded = if !is_final && self.rng.per_mille(100) { self.rng.pick(&self.topics).cloned() } else { None };
        Box::pin(async move {
            let excludes = |topic: &str| Ok(excluded.as_deref() == Some(topic));
            let result = backup::create(&mut host, options.clone(), &excludes).await;
            Report::Create(Box::new(Creation { options, excluded, unmounted_after, result }))
        })
    }
}
