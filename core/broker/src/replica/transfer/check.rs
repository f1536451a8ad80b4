//! Assertions about snapshot transfers: invariants between steps, and the expected effects of a tick or a message.

use super::Transfer;
use crate::config::Config;
use crate::id::{FileId, Index, Offset, ReplicaId};
use crate::journal::Ticket;
use crate::limits::{COPY_RETRY_TICKS, LEASE_ELECTIONS};
use crate::log::Progress;
use crate::peer_protocol::{SnapshotBody, SnapshotMessage};
use crate::replica::Replica;

impl Transfer {
    /// Returns each transfer's receiver (`None` for this replica's own download), its snapshot index, and its ticks
    /// without activity.
    pub(in crate::replica) fn check_timers(&self) -> Vec<(Option<ReplicaId>, Index, u32)> {
        let leases = self.leases.iter().map(|(to, lease)| (Some(*to), lease.index, lease.silent_ticks));
        leases.chain(self.download.iter().map(|download| (None, download.offered.index, download.idle_ticks))).collect()
    }
}

impl Replica {
    /// Asserts the transfer invariants. Returns the pinned files, each once per pin.
    pub(in crate::replica) fn check_transfer(&self, durable: Ticket, config: &Config) -> Vec<FileId> {
        let (transfer, mut pinned) = (&self.transfer, Vec::new());
        let limit = config.settings.election_ticks_max.saturating_mul(LEASE_ELECTIONS);
        for (to, lease) in &transfer.leases {
            assert!(
                lease.silent_ticks < limit && lease.index <= self.checkpoint_index.max(transfer.memory_index),
                "a lease is unexpired and covers a durable checkpoint or a snapshot from memory"
            );
            assert_eq!(
                transfer.lease_of(*to),
                Some((lease.repairs_files, lease.index)),
                "a lease can be looked up by its member"
            );
            assert!(transfer.pinned().contains(&lease.index), "every leased checkpoint is listed as pinned");
            lease.pinned.check(&mut pinned);
        }
        self.backup_pins.iter().for_each(|pin| pin.snapshot.check(&mut pinned));
        if let Some(download) = &transfer.download {
            download.files.check(&mut pinned);
            assert!(
                download.files.files().take(1).all(|file| self.has_file(file)),
                "downloaded files belong to the replica"
            );
        }
        if let Some(installing) = &transfer.installing {
            assert!(installing.ticket > durable, "a snapshot is installed as soon as its checkpoint record is durable");
            installing.received.check(&mut pinned);
        }
        pinned
    }

    /// Asserts after a tick that each side retries when the other is silent, and aborts transfers that are no longer
    /// needed.
    pub(in crate::replica) fn check_snapshot_tick(
        &self,
        before: &[(Option<ReplicaId>, Index, u32)],
        sent: &[&SnapshotMessage],
        config: &Config,
    ) {
        let limit = config.settings.election_ticks_max.saturating_mul(LEASE_ELECTIONS);
        for (to, index, silent_ticks) in before {
            let silent_ticks = silent_ticks.saturating_add(1);
            let retry_due = silent_ticks.is_multiple_of(COPY_RETRY_TICKS) && silent_ticks < limit;
            if let Some(to) = *to {
                let should_end = !self.raft.leading() || silent_ticks >= limit || self.raft.matched(to) >= Some(*index);
                let may_end = should_end || !self.raft.conf().contains(to) || self.transfer.failures.has_failed(to);
                assert!(may_end || self.transfer.leases.contains_key(&to), "no lease ends without a reason");
                let offers = sent.iter().any(|it| it.to == to && matches!(it.body, SnapshotBody::Offer(_)));
                let Some(lease) = self.transfer.leases.get(&to).filter(|it| it.node != config.node) else { continue };
                // Skip a lease that was created in this step.
                if lease.silent_ticks > 0 || !offers {
                    assert_eq!(
                        (lease.silent_ticks, offers),
                        (silent_ticks, retry_due),
                        "an offer is repeated at the retry interval"
                    );
                    assert!(
                        lease.repairs_files || self.raft.matched(to) < Some(lease.index),
                        "a member that has caught up holds no lease"
                    );
                }
            } else if let Some(download) =
                self.transfer.download.as_ref().filter(|it| it.files.progress() == Progress::Going)
            {
                let busy = sent.iter().any(|message| message.body == SnapshotBody::Busy);
                assert_eq!(
                    (download.idle_ticks, busy),
                    (silent_ticks, retry_due),
                    "a downloading follower sends Busy at the retry interval"
                );
                assert!(
                    download.offered.index > self.raft.commit() || !self.repair.check_is_idle(),
                    "a follower does not download a snapshot that it already covers"
                );
            }
        }
    }

    /// Checks a step that received only `message` and ran no tick. `sent` holds the responses.
    pub(crate) fn check_response(&self, message: &SnapshotMessage, sent: &[&SnapshotMessage]) {
        let lease = self.transfer.leases.get(&message.from);
        let matching = lease.filter(|lease| lease.index == message.index);
        match message.body {
            SnapshotBody::Busy | SnapshotBody::Pull { .. } => {
                assert!(matching.is_none_or(|it| it.silent_ticks == 0), "a follower's message renews its lease")
            }
            SnapshotBody::Failed => {
                assert!(matching.is_none() || !sent.is_empty(), "a lease ends when its transfer fails")
            }
            SnapshotBody::Had => {
                assert!(lease.is_none_or(|lease| !lease.repairs_files), "a repair lease ends when the repair completes")
            }
            SnapshotBody::Want => {
                let can_offer = self.raft.serving() && !self.is_damaged() && message.index <= self.machine.applied;
                let helps =
                    lease.is_some_and(|it| !it.repairs_files || it.index >= message.index) || self.is_checkpointing();
                let owed = can_offer
                    && message.index.0 > 0
                    && self.raft.conf().contains(message.from)
                    && !self.is_installing()
                    && !self.transfer.failures.has_failed(message.from);
                assert!(helps || !owed, "a repair request leads to an offer or a checkpoint");
            }
            SnapshotBody::HowCompacted => {
                let stays = self.transfer.download.is_none() && self.transfer.installing.is_none();
                let to = if stays { self.machine.log.recorded_compaction().to } else { Offset(0) };
                assert!(
                    sent.iter().any(|it| it.body == SnapshotBody::Compacted(to)),
                    "a follower reports its durable compacted offset"
                );
            }
            SnapshotBody::Offer(_)
            | SnapshotBody::Piece { .. }
            | SnapshotBody::Compacted(_)
            | SnapshotBody::Repair(_) => {}
        }
    }
}
