//! Keeps a batch that is damaged in the leader's memory from spreading, and from stalling its partition.
//!
//! Followers verify every batch, and drop a damaged one. The leader reads a batch again only when it has a reason to:
//! it resends it after a rejection, is about to commit it after a long wait, or has lost its leadership before the
//! commit. What it does about damage depends on the entry:
//!
//! | The entry is | The leader |
//! |---|---|
//! | Applied | Releases it. A follower that lacks it gets a snapshot, whose files have checksums. |
//! | Its own, and uncommitted | Steps down, and drops it with all later entries. Their producers retry. |
//! | An earlier leader's, and uncommitted | Steps down, so that a replica with an intact copy or with none leads. |
//!
//! Dropping is safe because no quorum has counted this copy: the replica has neither committed the entry nor
//! acknowledged it to another leader. It is as if the leader had crashed before its own write (Ongaro's dissertation,
//! section 10.2.1). A follower that has the entry intact may still commit it in a later term.

use bytes::Bytes;
use raft::ProgressState;

use super::RaftGroup;
use crate::batch_entry::{has_damaged_batch, is_batch};
use crate::effect::Effects;
use crate::event::Event;
use crate::id::{Index, ReplicaId};
use crate::journal::Journal;
use crate::mutants::Mutant;
use crate::peer_protocol::RaftMessage;
use crate::raft::types::Output;
use crate::raft::window::entry_digest;

/// What a replica needs to know to drop its own entries.
#[derive(Debug)]
pub(super) struct OwnEntries {
    /// The replica may have acknowledged the entries up to this index. It has appended the later ones as a leader.
    acknowledged: Index,
    /// The commit index, and the ticks for which later entries have waited without being verified.
    waiting: (Index, u32),
    /// A damaged entry that is dropped once no write is pending. Until then, the replica ignores ticks and messages.
    damaged: Option<Index>,
}

impl OwnEntries {
    /// Nothing records who has appended the recovered entries, which end at `last`.
    pub(super) fn new(last: Index) -> Self {
        Self { acknowledged: last, waiting: (Index(0), 0), damaged: None }
    }

    /// Records that the replica, whose log now ends at `last`, has handled an append that ends at `end`.
    pub(super) fn received(&mut self, end: Index, last: Index) {
        self.acknowledged = self.acknowledged.max(end).min(last);
    }

    pub(super) fn tick(&mut self, commit: Index, last: Index) {
        let (known, ticks) = self.waiting;
        self.waiting = (commit, if known == commit && commit < last { ticks.saturating_add(1) } else { 0 });
    }

    pub(super) fn is_dropping(&self) -> bool {
        self.damaged.is_some()
    }
}

/// Returns whether the start of an entry in memory has changed, or with `reads_batch` any byte of its batch.
fn is_damaged(group: &RaftGroup, index: Index, reads_batch: bool) -> bool {
    if group.setup.mutants.planted(Mutant::DamagedBatchResent) {
        return false;
    }
    let window = group.raw.store();
    window.entry(index).is_some_and(|entry| {
        window.digest(index) != Some(entry_digest(&entry.context, &entry.data))
            || (reads_batch && has_damaged_batch(&entry.context, &entry.data))
    })
}

/// Returns whether an append may be sent. If it has a damaged entry, this starts the remedy.
pub(super) fn verify_append(group: &mut RaftGroup, to: ReplicaId, append: &RaftMessage, output: &mut Output) -> bool {
    // raft-rs has built the other appends of this step before the damaged entry was released, so they still have it.
    if output.damaged.is_some_and(|index| append.index < index) {
        return false;
    }
    // A follower that drops a batch rejects the next append, which makes raft-rs probe it.
    let is_probe = group.raw.raft.prs().get(to.0).is_some_and(|progress| progress.state == ProgressState::Probe);
    // Entries are normally sent as they are appended. A later append may have what no follower can verify.
    let end = Index(append.index.0 + append.entries.len() as u64);
    let end = if is_probe { end } else { end.min(group.persisted) };
    let Some(index) = (append.index.0 + 1..=end.0).map(Index).find(|it| is_damaged(group, *it, is_probe)) else {
        return true;
    };
    if index <= group.applied {
        group.raw.mut_store().release(index);
        output.damaged = Some(index);
    } else if index > group.commit() && group.is_elected() {
        give_up(group, index);
        if !group.own.is_dropping() {
            output.damaged = Some(index);
        }
    }
    false
}

/// Verifies a leader's own uncommitted entries if they have waited for half an election timeout. Call this before an
/// acknowledgement or a completed write can commit them. The followers' copies say nothing about what has happened here
/// since they were sent, and a sole voter has no followers.
pub(super) fn verify_before_commit(group: &mut RaftGroup) {
    if group.own.waiting.1 < group.setup.election_ticks_min.div_ceil(2) || !group.is_elected() {
        return;
    }
    group.own.waiting.1 = 0;
    verify_own(group);
}

/// Verifies the uncommitted entries that the replica has appended as a leader. Call this before a later leader can
/// count them, after which they cannot be dropped.
pub(super) fn verify_own(group: &mut RaftGroup) {
    let own = group.own.acknowledged.max(group.commit()).0 + 1..=group.last().0;
    if let Some(index) = own.map(Index).find(|index| is_damaged(group, *index, true)) {
        give_up(group, index);
    }
}

fn give_up(group: &mut RaftGroup, index: Index) {
    // An index and a term identify an entry, so this replica must append nothing more in its term.
    group.step_down();
    // A leader may have counted an acknowledged entry towards its quorum, so dropping it could lose a commit.
    if index > group.own.acknowledged {
        group.own.damaged = Some(group.own.damaged.map_or(index, |known| known.min(index)));
    }
}

/// Drops the log from a damaged entry on, if that is due. raft-rs must have no `Ready`.
pub(super) fn drop_damaged(group: &mut RaftGroup, journal: &mut Journal, events: &mut Effects, output: &mut Output) {
    // raft-rs would never learn that the entries before a dropped one in a pending write are durable.
    if group.waits_for_disk() {
        return;
    }
    let Some(from) = group.own.damaged.take() else { return };
    // A snapshot or a forced recovery may have taken the entry over meanwhile.
    if from <= group.commit() || from > group.last() || group.stopped {
        return;
    }
    let last = Index(from.0 - 1);
    let term = group.raw.store().term_at(last).expect("the entry before an unapplied one has a known term");
    group.raw.mut_store().truncate(from);
    let log = &mut group.raw.raft.raft_log;
    log.unstable.offset = from.0;
    log.persisted = last.0;
    group.persisted = last;
    // No message waits for this write. If a crash undoes it, the entries only return.
    journal.append(group.setup.group, Vec::new(), Some(from), None);
    events.event(Event::Truncated { group: group.setup.group, last, term });
    output.damaged = Some(from);
}

/// For simulations: replaces the batch at `index` in memory with what `damage` makes of it, and returns the result.
pub(crate) fn damage_batch(group: &mut RaftGroup, index: Index, damage: &mut dyn FnMut(&mut [u8])) -> Option<Bytes> {
    let entry = group.raw.mut_store().entry_mut(index).filter(|entry| is_batch(&entry.context))?;
    let mut data = entry.data.to_vec();
    damage(&mut data);
    entry.data = data.into();
    Some(entry.data.clone())
}
