//! What holds of copies between two steps, and what a tick or a message has done to them.

use super::Transfer;
use crate::config::Config;
use crate::id::{FileId, Index, Offset, ReplicaId};
use crate::journal::Ticket;
use crate::limits::{COPY_RETRY_TICKS, LEASE_ELECTIONS};
use crate::log::Progress;
use crate::peer::{CopyBody, CopyMessage};
use crate::replica::Replica;

impl Transfer {
    /// Each copy, to a member or to this replica: what it covers, and for how many ticks nothing was heard of it.
    pub(in crate::replica) fn check_timers(&self) -> Vec<(Option<ReplicaId>, Index, u32)> {
        let leases = self.leases.iter().map(|(to, lease)| (Some(*to), lease.index, lease.silent));
        leases.chain(self.download.iter().map(|download| (None, download.offered.index, download.quiet))).collect()
    }
}

impl Replica {
    /// Panics with what does not hold. Gives the files that copies keep, each as often as it is kept.
    pub(in crate::replica) fn check_transfer(&self, durable: Ticket, config: &Config) -> Vec<FileId> {
        let (transfer, mut pinned) = (&self.transfer, Vec::new());
        let limit = config.settings.election_ticks_max.saturating_mul(LEASE_ELECTIONS);
        for (to, lease) in &transfer.leases {
            assert!(lease.silent < limit && lease.index <= self.marked, "a checkpoint is lent while it is asked for");
            assert_eq!(transfer.lease_of(*to), Some((lease.repairs_files, lease.index)), "a lease is found");
            assert!(transfer.pinned().contains(&lease.index), "it is known which checkpoints are lent");
            lease.pinned.check(&mut pinned);
        }
        if let Some(download) = &transfer.download {
            download.files.check(&mut pinned);
            assert!(download.files.files().take(1).all(|file| self.has_file(file)), "files that arrive are known");
        }
        if let Some(installing) = &transfer.installing {
            assert!(installing.ticket > durable, "files count once their mark is durable");
            installing.received.check(&mut pinned);
        }
        pinned
    }

    /// After a tick: each side of a copy speaks again when the other is silent for a while, and gives up what is of no use.
    pub(in crate::replica) fn check_copy_tick(
        &self,
        before: &[(Option<ReplicaId>, Index, u32)],
        said: &[&CopyMessage],
        config: &Config,
    ) {
        let limit = config.settings.election_ticks_max.saturating_mul(LEASE_ELECTIONS);
        for (to, index, silent) in before {
            let silent = silent.saturating_add(1);
            let again = silent.is_multiple_of(COPY_RETRY_TICKS) && silent < limit;
            if let Some(to) = *to {
                let over = !self.raft.leading() || silent >= limit || self.raft.matched(to) >= Some(*index);
                assert!(over || self.transfer.leases.contains_key(&to), "a lease ends for a cause");
                let offers = said.iter().any(|it| it.to == to && matches!(it.body, CopyBody::Offer(_)));
                let Some(lease) = self.transfer.leases.get(&to).filter(|it| it.node != config.node) else { continue };
                // Unless it is a new one.
                if lease.silent > 0 || !offers {
                    assert_eq!((lease.silent, offers), (silent, again), "an offer is made again now and then");
                    assert!(
                        lease.repairs_files || self.raft.matched(to) < Some(lease.index),
                        "who has all needs no files"
                    );
                }
            } else if let Some(download) =
                self.transfer.download.as_ref().filter(|it| it.files.progress() == Progress::Going)
            {
                let busy = said.iter().any(|message| message.body == CopyBody::Busy);
                assert_eq!((download.quiet, busy), (silent, again), "who copies says so now and then");
                assert!(
                    download.offered.index > self.raft.commit() || !self.repair.check_is_idle(),
                    "what is here is not copied"
                );
            }
        }
    }

    /// A member said this and nothing else, in a step without a tick; this was `said` in return.
    pub(crate) fn check_answered(&self, message: &CopyMessage, said: &[&CopyMessage]) {
        let lease = self.transfer.leases.get(&message.from);
        let meant = lease.filter(|lease| lease.index == message.index);
        match message.body {
            CopyBody::Busy | CopyBody::Pull { .. } => {
                assert!(meant.is_none_or(|it| it.silent == 0), "who asks keeps the lease")
            }
            CopyBody::Failed => assert!(meant.is_none() || !said.is_empty(), "a lease ends when its copy fails"),
            CopyBody::Had => assert!(lease.is_none_or(|lease| !lease.repairs_files), "a lease ends with its repair"),
            CopyBody::Want => {
                let able = self.raft.serving() && !self.is_damaged() && message.index <= self.machine.applied;
                let helps =
                    lease.is_some_and(|it| !it.repairs_files || it.index >= message.index) || self.is_checkpointing();
                let owed =
                    able && message.index.0 > 0 && self.raft.conf().contains(message.from) && !self.is_installing();
                assert!(helps || !owed, "who wants files is offered some, or they are made");
            }
            CopyBody::HowCompacted => {
                let stays = self.transfer.download.is_none() && self.transfer.installing.is_none();
                let to = if stays { self.machine.log.marked_compacted().to } else { Offset(0) };
                assert!(
                    said.iter().any(|it| it.body == CopyBody::Compacted(to)),
                    "a leader is told what a crash would leave"
                );
            }
            CopyBody::Offer(_) | CopyBody::Piece { .. } | CopyBody::Compacted(_) => {}
        }
    }
}
