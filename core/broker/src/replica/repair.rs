//! Repair: a replica with damaged files gets their content from other replicas, and keeps its replica id.
//!
//! Its votes, Raft log and configuration are in the journal, which is intact, so it continues to vote and to
//! acknowledge entries. Only applied data is affected:
//!
//! - If the **state file** of its last checkpoint is damaged, the replica applies nothing and does not campaign until
//!   it is repaired.
//! - The same holds while the journal has lost the data of some entries ([`super::holes`]).
//! - If a **segment** is damaged, only the records in that segment are unreadable. A leader first transfers its
//!   leadership.
//!
//! Any replica [rebuilds](super::rebuild) its damaged segments from the batches of all replicas. If that fails, or the
//! state file is damaged, a follower requests a snapshot that covers at least its applied index
//! ([`SnapshotBody::Want`]), and downloads it like a lagging follower would ([`super::transfer`]). If it has applied
//! further in the meantime, it pauses applying and downloads the difference. One checkpoint record then switches to the
//! new files.
//!
//! [`crate::log`] detects damage: at startup, when it reads the state file and compares file lengths, and on every
//! later read. Reads come from fetches and from the [scrub](super::scrub), which also checks a replica out of turn when
//! a follower could not use its snapshot.
//!
//! If no replica has a batch, its readers get a storage error, and the damaged files stay. Other partitions are
//! unaffected. The operator can delete the records up to the end of the [`Damage`], or the topic.

use super::holes::{self, Holes};
use super::transfer::{bytes, message};
use super::{Cx, Replica, Replicas, rebuild};
use crate::collections::VecMap;
use crate::config::Config;
use crate::coverage;
use crate::event::Event;
use crate::id::{Index, NodeId, RaftGroupId, ReplicaId};
use crate::journal::Entry;
use crate::kafka::ErrorCode;
use crate::level::FeatureLevel;
use crate::limits::{COPY_RETRY_TICKS, HAND_OVER_AGAIN_TICKS, LEASE_ELECTIONS, LOST_WINDOWS_MAX};
use crate::log::Rebuilder;
use crate::peer_protocol::{MessageKind, RaftMessage, RepairMessage, SnapshotBody, SnapshotMessage};
use crate::raft::{Committed, Offered, RaftGroup, Token};
use crate::requests::view::Damage;
use crate::time::{Duration, Instant};
use crate::work_limits::WorkLimit;

/// The damage of one replica and the progress of its repair.
#[derive(Debug, Default)]
pub(crate) struct Repair {
    /// Why the state file cannot be read. While this is set, nothing is applied.
    lost: Option<String>,
    /// Set while entries lack their data, and for what is left of a suspended replica. Nothing is applied then either.
    pub(super) holes: Option<Holes>,
    /// The size of the replica's in-memory entries when it started.
    initial_window_bytes: u64,
    /// Whether applying is paused until a snapshot covers the applied index.
    apply_paused: bool,
    /// The number of ticks for which applying has been paused.
    paused_ticks: u32,
    /// Committed entries that wait to be applied.
    waiting: Vec<Committed>,
    /// Whether the damage has been logged.
    reported: bool,
    /// Leader only: ticks until the next attempt to transfer leadership.
    transfer_retry_ticks: u32,
    /// Leader only: the number of such transfers so far.
    transfers: u32,
    /// Set once a segment is rebuilt: the bytes that other replicas have supplied.
    pub(super) copied: Option<u64>,
    /// Ticks since the replica started requesting a snapshot.
    ticks: u32,
    /// Leader only: the members that recently reported damaged files, with the time of the report.
    damaged_members: VecMap<ReplicaId, Instant>,
}

impl Repair {
    pub(super) fn of(lost: Option<String>, holes: Option<Holes>, initial_window_bytes: u64) -> Self {
        Self { lost, holes, initial_window_bytes, ..Self::default() }
    }

    /// Returns whether committed entries are waiting to be applied.
    pub(crate) fn waits(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns whether the state file or an entry after it is unreadable.
    pub(crate) fn is_state_lost(&self) -> bool {
        self.lost.is_some() || self.holes.is_some()
    }

    pub(super) fn is_state_file_lost(&self) -> bool {
        self.lost.is_some()
    }

    /// Returns the index that a snapshot must cover to repair a replica that has applied this much.
    fn needed_index(&self, applied: Index) -> Index {
        self.holes.as_ref().and_then(Holes::last).unwrap_or(applied)
    }

    /// Gives the waiting holes the data of these entries.
    pub(super) fn replace_waiting(&mut self, entries: &[Entry]) {
        for entry in entries {
            if let Ok(position) = self.waiting.binary_search_by_key(&entry.index, |waiting| waiting.index) {
                self.waiting[position] = super::committed(entry);
            }
        }
    }

    /// Runs on each tick of a damaged leader. Returns whether it has tried to transfer its leadership to a voter that
    /// is not `excluded`.
    fn transfer_leadership(&mut self, raft: &mut RaftGroup, excluded: &[ReplicaId], config: &Config) -> bool {
        if self.transfer_retry_ticks > 0 {
            self.transfer_retry_ticks -= 1;
            return false;
        }
        // A leader without its state never starts serving, so it cannot wait for that.
        if !(raft.serving() || self.is_state_lost()) || raft.is_transferring_leadership() {
            return false;
        }
        raft.transfer_leadership(excluded);
        // A transfer blocks writes until it times out. Its target may only lag, or be damaged without having reported
        // it, so the pause starts short and doubles. There is none if this leader cannot serve at all.
        if raft.is_transferring_leadership() && !self.is_state_lost() {
            self.transfers = self.transfers.saturating_add(1);
            let pause = config.settings.election_ticks_max.saturating_mul(1 << self.transfers.min(16));
            self.transfer_retry_ticks = pause.min(HAND_OVER_AGAIN_TICKS);
        }
        true
    }

    /// Records that a member has damaged segments. Returns whether this replica has stepped down as leader.
    pub(super) fn note_damaged_segments(&mut self, member: ReplicaId, raft: &mut RaftGroup, cx: &Cx<'_>) -> bool {
        if !raft.conf().contains(member) {
            return false;
        }
        self.damaged_members.insert(member, cx.now.mono);
        // A leader without its state serves nothing, and that member would refuse a transfer. Once it has all entries
        // it can win an election, and serve all but the damaged records.
        let steps_down = self.is_state_lost()
            && raft.leading()
            && raft.conf().voters.contains(&member)
            && raft.has_matched(member, raft.last_entry().1)
            && !raft.is_transferring_leadership();
        if steps_down {
            raft.step_down();
        }
        steps_down
    }

    /// Returns whether no repair is pending or in progress.
    pub(crate) fn is_idle(&self) -> bool {
        !self.is_state_lost() && !self.reported && !self.apply_paused && self.waiting.is_empty()
    }
}

impl Replica {
    /// Returns whether any of the replica's files is known to be damaged.
    pub(crate) fn is_damaged(&self) -> bool {
        self.repair.is_state_lost() || self.machine.log.damage().is_some()
    }

    /// Returns whether the state file or an entry after it is unreadable, so that the replica can neither apply entries nor serve.
    pub(crate) fn is_state_lost(&self) -> bool {
        self.repair.is_state_lost()
    }

    /// Returns whether the state is lost and there is no other replica to repair it from.
    pub(crate) fn is_unrecoverable(&self) -> bool {
        self.repair.is_state_lost() && self.raft.conf().is_alone(self.raft.replica())
    }

    /// Returns the error for clients of a replica that is not serving.
    pub(crate) fn not_serving_error(&self) -> ErrorCode {
        if self.is_unrecoverable() { ErrorCode::KafkaStorageError } else { ErrorCode::NotLeaderOrFollower }
    }

    /// Returns the members that recently reported damage or are being repaired. They would refuse a leadership
    /// transfer.
    pub(crate) fn damaged_members(&self, now: Instant, damage_ttl: Duration) -> Vec<ReplicaId> {
        let recent = self.repair.damaged_members.iter().filter(|(_, at)| now.since(**at) <= damage_ttl);
        recent.map(|(replica, _)| *replica).chain(self.transfer.repairing_members()).collect()
    }

    /// Records that a member has finished its repair.
    pub(crate) fn member_repaired(&mut self, member: ReplicaId) {
        self.repair.damaged_members.remove(&member);
    }

    /// Returns whether to drop a Raft message as if the network had lost it. A damaged replica drops TimeoutNow, so
    /// that a healthy one takes over if possible. A replica without its state drops entries above a limit, because it
    /// cannot apply them and they would exhaust the shared memory budget. Its leader then offers a snapshot.
    pub(crate) fn should_drop(&self, message: &RaftMessage, window_bytes: u64) -> bool {
        if message.kind == MessageKind::TimeoutNow {
            return self.is_damaged();
        }
        let limit = self.repair.initial_window_bytes.saturating_add(window_bytes.saturating_mul(LOST_WINDOWS_MAX));
        let has_data = message.entries.iter().any(|entry| !entry.data.is_empty());
        self.repair.is_state_lost() && has_data && self.raft.window_bytes() > limit
    }

    /// Returns whether the replica needs a snapshot to repair its files, as opposed to catching up.
    pub(crate) fn repairs_files(&self) -> bool {
        self.is_damaged() && !self.raft.leading() && !self.transfer.is_installing()
    }

    /// Returns whether the offered snapshot can replace the damaged files now.
    pub(crate) fn repairs(&self, offered: &Offered) -> bool {
        let Offered { index, index_term, .. } = offered;
        // Raft has not yet delivered entries that are committed but not durable locally. If the snapshot covered them,
        // they would be applied twice.
        let delivered = self.raft.commit().min(self.raft.persisted());
        // An older snapshot would take back applied entries, or leave a hole.
        let covers = *index >= self.repair.needed_index(self.machine.applied) && *index <= delivered;
        // A repair keeps the Raft log, which must therefore continue from the snapshot's last entry.
        self.repairs_files() && covers && self.raft.agrees(*index, *index_term)
    }

    /// Returns the committed entries that may be applied now, and queues the rest.
    pub(crate) fn take_applicable(&mut self, committed: Vec<Committed>) -> Vec<Committed> {
        // A leader must apply entries in order to serve, so it never stays paused.
        self.repair.apply_paused &= !self.raft.leading() && self.is_damaged();
        // Raft delivers an entry only once, so it is queued. Applying it now would use a lost state, or pass the
        // snapshot that is to replace the files.
        if self.repair.is_state_lost() || self.repair.apply_paused || self.transfer.is_repairing() {
            self.repair.waiting.extend(committed);
            return Vec::new();
        }
        if self.repair.waiting.is_empty() {
            return committed;
        }
        let mut all = std::mem::take(&mut self.repair.waiting);
        all.extend(committed);
        all
    }

    /// Ends the repair after installing a snapshot that covers `index`. Returns the tokens of the queued proposals that
    /// it covers, whose outcomes will never be known.
    pub(crate) fn repaired(&mut self, index: Index) -> Vec<Token> {
        let repair = std::mem::take(&mut self.repair);
        let (covered, waiting): (Vec<_>, Vec<_>) = repair.waiting.into_iter().partition(|entry| entry.index <= index);
        test_assert!(
            self.checks,
            waiting.first().is_none_or(|first| first.index == index.next()),
            "Raft delivers an entry once, so the queue continues from the snapshot"
        );
        self.repair.waiting = waiting;
        self.raft.disable_campaigns(false);
        covered.into_iter().filter_map(|entry| entry.token).collect()
    }

    /// Returns the warning about the damage, the first time only.
    fn damage_report(&mut self, can_rebuild: bool) -> Option<String> {
        if std::mem::replace(&mut self.repair.reported, true) {
            return None;
        }
        let detail = match (&self.repair.lost, self.machine.log.damage()) {
            (Some(detail), _) => format!("the state file is damaged ({detail})"),
            (None, _) if self.repair.holes.is_some() => "entries in the journal are damaged".to_owned(),
            (None, Some((file, detail))) => format!("{file} is damaged ({detail})"),
            (None, None) => return None,
        };
        let alone = self.raft.conf().is_alone(self.raft.replica());
        let remedy = if can_rebuild && alone && Rebuilder::may_succeed(&self.machine.log, alone) {
            "rebuilding it from its segment; check this broker's disk"
        } else if alone {
            "there is no other replica, so the damaged data is unavailable; `tidelog cluster status` shows what to do"
        } else if self.repair.holes.is_some() {
            "requesting them from the other replicas; if that fails, `tidelog cluster status` shows what to do"
        } else if can_rebuild && !self.is_state_lost() {
            "repairing it from the other replicas; check this broker's disk"
        } else {
            "repairing it with a snapshot from an undamaged leader; check this broker's disk"
        };
        Some(format!("{detail}: {remedy}"))
    }
}

impl Replicas {
    /// Returns the known damage of the local replica of a partition.
    pub(crate) fn damage(&self, group: RaftGroupId) -> Option<Damage> {
        match self.get(group) {
            Some(replica) if replica.is_state_lost() => Some(Damage::Whole),
            Some(Replica { machine, raft, .. }) => {
                let end = machine.log.damaged_below()?;
                let is_rebuilding = self.level() >= FeatureLevel::LAST_COPY
                    && Rebuilder::may_succeed(&machine.log, raft.conf().is_alone(raft.replica()));
                Some(if is_rebuilding { Damage::Rebuilding(end) } else { Damage::RecordsBelow(end) })
            }
            None => self.suspended.contains(group).then_some(Damage::Whole),
        }
    }

    /// Advances the repair of every damaged replica by one tick.
    pub(crate) fn repair_tick(&mut self, cx: &mut Cx<'_>) {
        if !self.tick_round.is_new() {
            return;
        }
        let ticking = self.ticking.iter().filter_map(|group| self.get(*group));
        let damaged = ticking.filter(|replica| replica.is_damaged() || replica.repair.reported);
        let groups: Vec<RaftGroupId> = damaged.map(|replica| replica.raft.id()).collect();
        let is_rebuilding = |replicas: &Self, group| replicas.running[&group].machine.log.rebuilder.is_running();
        let mut rebuilding = groups.iter().filter(|group| is_rebuilding(self, **group)).count();
        for group in groups {
            holes::tick(self, group, cx);
            rebuild::report(self, group, cx);
            self.repair(group, cx);
            if self.level() >= FeatureLevel::LAST_COPY {
                rebuilding -= usize::from(is_rebuilding(self, group));
                rebuild::tick(
                    self,
                    group,
                    !cx.config.settings.limits.is_reached(WorkLimit::SnapshotDownloads, rebuilding),
                    cx,
                );
                rebuilding += usize::from(is_rebuilding(self, group));
            }
        }
    }

    fn repair(&mut self, group: RaftGroupId, cx: &mut Cx<'_>) {
        let limit = cx.config.settings.election_ticks_max.saturating_mul(LEASE_ELECTIONS);
        let local_node = cx.config.node;
        let can_rebuild = self.level() >= FeatureLevel::LAST_COPY;
        let Some(replica) = self.running.get_mut(&group) else { return };
        if !replica.is_damaged() {
            return end_repair(self, group, cx);
        }
        if let Some(damage_report) = replica.damage_report(can_rebuild) {
            let text = format!("broker {local_node}, {}: {damage_report}", self.name_of(group));
            cx.out.event(Event::Note(text));
            cx.out.event(Event::Sometimes(coverage::DAMAGE_FOUND));
        }
        let Some(replica) = self.running.get_mut(&group) else { return };
        if replica.raft.leading() {
            let excluded = replica.damaged_members(cx.now.mono, cx.config.settings.damage_report_ttl());
            if excluded.len() + 1 >= replica.raft.voters() {
                // No replica can take over from this one.
                replica.machine.log.isolate_damage();
                self.disk_pending.insert(group);
            }
            if replica.repair.transfer_leadership(&mut replica.raft, &excluded, cx.config) {
                self.dirty.insert(group);
            }
            return;
        }
        replica.repair.transfers = 0;
        replica.repair.transfer_retry_ticks = 0;
        let leader = replica.raft.leader().filter(|(node, _)| *node != local_node);
        if replica.repair.apply_paused {
            // Resume applying if the snapshot may never arrive: there is no leader, or the leader's files are damaged
            // too.
            replica.repair.paused_ticks += 1;
            if leader.is_none() || replica.repair.paused_ticks >= limit {
                (replica.repair.apply_paused, replica.repair.paused_ticks) = (false, 0);
                self.dirty.insert(group);
                return;
            }
        }
        let Some((node, leader)) = leader else { return };
        let at = replica.repair.ticks;
        replica.repair.ticks = at.wrapping_add(1);
        if !replica.repairs_files() || !at.is_multiple_of(COPY_RETRY_TICKS) {
            return;
        }
        let applied = replica.repair.needed_index(replica.machine.applied);
        if can_rebuild && !replica.is_state_lost() {
            // A snapshot copies whole files and needs an intact leader, but also replaces a segment that the others
            // have compacted.
            let needs_snapshot = Rebuilder::has_failed(&replica.machine.log);
            let message = message(replica, leader, applied, SnapshotBody::Repair(RepairMessage::Damaged));
            self.send_snapshot_message(node, message);
            if !needs_snapshot {
                return;
            }
        }
        let Some(replica) = self.running.get_mut(&group) else { return };
        if replica.transfer.is_behind(applied) {
            // Pause applying, so that the next snapshot covers the applied index.
            replica.repair.apply_paused = true;
        }
        if !replica.transfer.has_usable_download(applied, replica.raft.term(), limit) {
            let message = message(replica, leader, applied, SnapshotBody::Want);
            self.send_snapshot_message(node, message);
        }
    }

    /// Handles a follower's request for a snapshot that covers `index`, which it needs to repair its files.
    pub(crate) fn handle_repair_request(
        &mut self,
        group: RaftGroupId,
        node: NodeId,
        to: ReplicaId,
        index: Index,
        cx: &mut Cx<'_>,
    ) -> bool {
        let (now, level) = (cx.now.mono, self.level());
        let Some(replica) = self.running.get_mut(&group) else { return true };
        if !replica.raft.conf().contains(to) {
            return true;
        }
        replica.repair.damaged_members.insert(to, now);
        // A damaged leader cannot repair a follower. A leader that is not serving yet can and must, because it may be
        // waiting for this follower's acknowledgement.
        if !replica.raft.leading() || replica.is_damaged() {
            return true;
        }
        if index > replica.machine.applied {
            // The follower has applied more than this leader. It will repeat the request.
            return true;
        }
        match replica.transfer.lease_of(to) {
            Some((true, pinned)) if pinned >= index => {}
            // The member is catching up from a snapshot, which replaces its damaged files as well.
            Some((false, _)) => {}
            // The follower can use no checkpoint that is below `index`, or whose configuration lacks it.
            Some((true, _)) | None if replica.checkpoint_index >= index && replica.checkpoint_conf.contains(to) => {
                self.offer_snapshot(group, node, to, true, cx);
            }
            Some((true, _)) | None => {
                replica.begin_checkpoint(level);
                self.disk_pending.insert(group);
            }
        }
        true
    }
}

/// Ends the repair of a replica whose damage is gone: its segments are rebuilt, a regular snapshot has replaced the
/// files, or they are no longer part of the log.
fn end_repair(replicas: &mut Replicas, group: RaftGroupId, cx: &mut Cx<'_>) {
    let name = replicas.name_of(group);
    replicas.dirty.insert(group);
    let Some(replica) = replicas.running.get_mut(&group) else { return };
    replica.repair.reported = false;
    replica.repair.transfers = 0;
    replica.repair.transfer_retry_ticks = 0;
    replica.transfer.failures = Default::default();
    let Some(copied) = replica.repair.copied.take() else { return };
    cx.out.event(Event::Sometimes(coverage::HEALED));
    cx.out.event(Event::Progress(format!("broker {} repaired {name}: {} copied", cx.config.node, bytes(copied))));
    if let Some((node, leader)) = replica.raft.leader().filter(|(node, _)| *node != cx.config.node) {
        let message = message(replica, leader, replica.machine.applied, SnapshotBody::Had);
        replicas.send_snapshot_message(node, message);
    }
}

impl Repair {
    pub(super) fn check_is_idle(&self) -> bool {
        !(self.is_state_lost() || self.reported || self.apply_paused)
    }

    pub(super) fn check_ticks(&self) -> u32 {
        self.ticks
    }
}

impl Replica {
    /// Asserts that entries are queued only during a repair. Returns the last index that Raft has delivered.
    pub(super) fn check_repair(&self) -> Index {
        let is_lost = self.is_state_lost();
        let (Repair { apply_paused, waiting, transfer_retry_ticks, .. }, applied) =
            (&self.repair, self.machine.applied);
        assert!(
            waiting.iter().zip(applied.0 + 1..).all(|(entry, at)| entry.index.0 == at),
            "queued entries are contiguous"
        );
        assert!(
            waiting.is_empty() || is_lost || *apply_paused || self.transfer.is_repairing(),
            "entries are queued only during a repair"
        );
        assert_eq!(self.repair.waits(), !waiting.is_empty(), "queued entries are detected");
        assert!(!is_lost || applied == self.checkpoint_index, "no entry is applied while the state is lost");
        assert!(
            *transfer_retry_ticks <= HAND_OVER_AGAIN_TICKS,
            "a damaged leader retries the leadership transfer in time"
        );
        waiting.last().map_or(applied, |entry| entry.index)
    }

    /// Asserts after a tick that damage is reported and that a damaged follower requests a snapshot periodically.
    /// `ticks` is its counter before the tick.
    pub(super) fn check_repair_tick(&self, ticks: u32, sent: &[&SnapshotMessage], config: &Config) {
        let requests_snapshot = sent.iter().any(|message| message.body == SnapshotBody::Want);
        let reports = sent.iter().any(|message| message.body == SnapshotBody::Repair(RepairMessage::Damaged));
        let damaged = self.is_state_lost() || self.machine.log.damage().is_some();
        assert!(!damaged || self.repair.reported, "damage is reported to the operator");
        assert!(
            !requests_snapshot || (self.repair.reported && ticks.is_multiple_of(COPY_RETRY_TICKS)),
            "a repair is requested only for reported damage, at the retry interval"
        );
        let follows = self.raft.leader().is_some_and(|(node, _)| node != config.node);
        // The tick that resumes applying does nothing else.
        if damaged && follows && self.repair.ticks != ticks {
            assert_eq!(
                (self.repair.ticks, self.repair.transfer_retry_ticks),
                (ticks.wrapping_add(1), 0),
                "a damaged follower counts ticks"
            );
            assert!(
                requests_snapshot || reports || !ticks.is_multiple_of(COPY_RETRY_TICKS) || !self.transfer.is_idle(),
                "a damaged follower requests a snapshot or reports its damage"
            );
        }
        assert!(!requests_snapshot || self.repair.ticks != ticks, "a repair request advances the retry timer");
    }
}
