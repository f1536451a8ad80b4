//! Detects messages that are impossible unless some replica has forgotten entries that it acknowledged.
//!
//! Raft assumes that an index and a term identify an entry. A replica from an older copy of a data directory can help to
//! elect a second leader in a term, so an append also carries a digest of the entry that it follows. The digest travels
//! in `reject_hint`, which appends do not use otherwise. Zero means that it is unknown.

use super::RaftGroup;
use super::disk::is_hole;
use crate::id::{Index, NodeId, Term};
use crate::peer_protocol::{GroupMessage, MessageKind};
use crate::raft::adapter::{Refused, validate_message};
use crate::raft::window::entry_digest;

/// What a message proves about this replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Conflict {
    /// It lacks entries that it has acknowledged.
    Forgotten,
    /// It has an entry that the leader must have too, but the leader has another.
    Contradicted,
    /// It leads, but lacks entries that a follower has committed. The next term either restores or contradicts them.
    FollowerAhead,
}

/// Fits a digest into an index field.
fn shortened(digest: u64) -> Index {
    Index(digest >> 32)
}

impl RaftGroup {
    /// Returns the digest of the entry at `index`, or zero if it is a hole or not in memory.
    pub(super) fn digest_at(&self, index: Index) -> Index {
        let store = self.raw.store();
        if store.entry(index).is_some_and(is_hole) {
            return Index(0);
        }
        store.digest(index).map_or(Index(0), shortened)
    }

    pub(crate) fn conflict(&self, node: NodeId, message: &GroupMessage) -> Option<Conflict> {
        let GroupMessage { group, from, to, raft } = message;
        let is_member = self.addresses.contains_key(from) && self.validate_sender(node, *group, *from, *to).is_ok();
        // A conflict can stop this replica, so only a known sender in a current term counts. A deposed leader may have
        // entries that were rightly replaced.
        if !is_member || raft.term < self.term() || self.frozen || self.stopped {
            return None;
        }
        let validity = || validate_message(raft, self.last(), self.is_elected().then(|| self.term()));
        match raft.kind {
            // A heartbeat's commit index never exceeds the index that this replica has acknowledged.
            MessageKind::Heartbeat if raft.commit > self.last() => {
                (validity() == Err(Refused::BeyondLog)).then_some(Conflict::Forgotten)
            }
            MessageKind::AppendResponse if raft.index > self.last() => {
                (validity() == Err(Refused::BeyondLog)).then_some(Conflict::FollowerAhead)
            }
            MessageKind::Append if raft.index <= self.last() => {
                let known = raft.entries.iter().zip((raft.index.0 + 1..=self.last().0).map(Index));
                let mut known = known
                    .map(|(entry, index)| (index, entry.term, shortened(entry_digest(&entry.context, &entry.data))));
                let differs = self.contradicts(raft.index, raft.log_term, raft.reject_hint)
                    || known.any(|(index, term, digest)| self.contradicts(index, term, digest));
                // A malformed append is no evidence against this log, and must not stop a healthy replica.
                (differs && validity().is_ok()).then_some(Conflict::Contradicted)
            }
            _ => None,
        }
    }

    /// Compares this log with an entry of the leader.
    fn contradicts(&self, index: Index, term: Term, digest: Index) -> bool {
        let log = self.raw.store();
        match log.term_at(index) {
            Some(own) if own == term => {
                let own = self.digest_at(index);
                own != digest && own != Index(0) && digest != Index(0)
            }
            // Another term is an ordinary conflict, which truncates the log (Raft section 5.3). But every later leader
            // must have an applied entry (section 5.4).
            Some(_) => index <= self.applied,
            // Terms never fall along a log, and all entries up to the base are committed.
            None => index < log.base().0 && term > log.base().1,
        }
    }
}
