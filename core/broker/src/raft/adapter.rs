//! Converts between tidelog's peer messages and raft-rs messages, and validates incoming ones.
//!
//! raft-rs trusts its peers, and panics on some inconsistent messages. Those are rejected here, before they reach it.

use raft::CAMPAIGN_TRANSFER;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};

use super::change::Change;
use super::conf::Conf;
use crate::id::{Index, ReplicaId, Term};
use crate::peer_protocol::{MessageKind, Offer, RaftEntry, RaftMessage};

/// The reason why a Raft message or snapshot offer was rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refused {
    /// It is addressed to another replica, or its sender is not a member.
    Stranger,
    /// Its term is zero, or too large for a Kafka leader epoch.
    Term,
    /// Its fields contradict each other or this replica's state.
    Malformed,
    /// It refers to entries that this replica cannot have.
    BeyondLog,
}

/// The highest term accepted from a peer. Terms serve as Kafka leader epochs, which have 31 bits.
const TERM_MAX: u64 = (i32::MAX / 2) as u64;
/// The entry kind for commands and empty entries.
const NORMAL: u8 = 0;
/// The entry kind for configuration changes.
const CHANGE: u8 = 2;

/// A validated snapshot offer from a leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Offered {
    /// The leader's term.
    pub term: Term,
    /// The last index that the snapshot covers.
    pub index: Index,
    /// The term of the entry at `index`.
    pub index_term: Term,
    /// The configuration at `index`.
    pub conf: Conf,
}

impl Offered {
    /// Validates a leader's offer of a snapshot at `index`.
    ///
    /// # Errors
    /// Fails if a term or the index is out of range, or if the configuration is invalid.
    pub fn validate(index: Index, offer: &Offer) -> Result<Self, Refused> {
        let Offer { term, index_term, conf, manifest: _ } = offer;
        if term.0 == 0 || term.0 > TERM_MAX {
            return Err(Refused::Term);
        }
        // No checkpoint ends before the first entry or in a term after its leader's. The upper limit keeps later
        // indexes from overflowing.
        if index.0 == 0 || index.0 > u64::MAX / 2 || index_term.0 == 0 || index_term > term {
            return Err(Refused::Malformed);
        }
        let conf = Conf::decode(conf.clone()).map_err(|_| Refused::Malformed)?;
        Ok(Self { term: *term, index, index_term: *index_term, conf })
    }
}

/// Validates a message from a member of the group, and converts it for raft-rs.
pub(super) fn inbound(
    message: RaftMessage,
    from: ReplicaId,
    to: ReplicaId,
    last: Index,
    leading: Option<Term>,
) -> Result<Message, Refused> {
    validate_message(&message, last, leading)?;
    let RaftMessage { kind, term, log_term, index, commit, commit_term, reject, reject_hint, context, entries } =
        message;
    let mut raft = Message::default();
    raft.set_msg_type(match kind {
        MessageKind::Append => MessageType::MsgAppend,
        MessageKind::AppendResponse => MessageType::MsgAppendResponse,
        MessageKind::Vote => MessageType::MsgRequestVote,
        MessageKind::VoteResponse => MessageType::MsgRequestVoteResponse,
        MessageKind::Heartbeat => MessageType::MsgHeartbeat,
        MessageKind::HeartbeatResponse => MessageType::MsgHeartbeatResponse,
        MessageKind::PreVote => MessageType::MsgRequestPreVote,
        MessageKind::PreVoteResponse => MessageType::MsgRequestPreVoteResponse,
        MessageKind::TimeoutNow => MessageType::MsgTimeoutNow,
        MessageKind::WantEntries | MessageKind::Entries => return Err(Refused::Malformed),
    });
    raft.from = from.0;
    raft.to = to.0;
    raft.term = term.0;
    raft.log_term = log_term.0;
    raft.index = index.0;
    raft.commit = commit.0;
    raft.commit_term = commit_term.0;
    raft.reject = reject;
    raft.reject_hint = reject_hint.0;
    raft.context = context;
    let entries: Vec<Entry> =
        entries.into_iter().zip(index.0 + 1..).map(|(entry, at)| inbound_entry(entry, Index(at))).collect();
    raft.entries = entries.into();
    Ok(raft)
}

/// Rejects a message that is unsafe to pass to raft-rs. `last` is this replica's last log index, and `leading` is its
/// term if it is the leader.
pub(super) fn validate_message(message: &RaftMessage, last: Index, leading: Option<Term>) -> Result<(), Refused> {
    let &RaftMessage { kind, term, index, commit, reject, reject_hint, .. } = message;
    // The limit is half of the epoch range, which leaves headroom for later elections.
    if term.0 == 0 || term.0 > TERM_MAX {
        return Err(Refused::Term);
    }
    // Both raft-rs and the conversion add to these indexes, which must not overflow.
    if index.0 > u64::MAX / 2 || commit.0 > u64::MAX / 2 || reject_hint.0 > u64::MAX / 2 {
        return Err(Refused::Malformed);
    }
    if kind != MessageKind::Append && !message.entries.is_empty() {
        return Err(Refused::Malformed);
    }
    let context_fits = match kind {
        MessageKind::Heartbeat | MessageKind::HeartbeatResponse => true,
        // A vote request that results from a leadership transfer is marked, so that it bypasses the leader lease.
        MessageKind::Vote => message.context.is_empty() || message.context == CAMPAIGN_TRANSFER,
        MessageKind::Append
        | MessageKind::AppendResponse
        | MessageKind::VoteResponse
        | MessageKind::PreVote
        | MessageKind::PreVoteResponse
        | MessageKind::TimeoutNow => message.context.is_empty(),
        MessageKind::WantEntries | MessageKind::Entries => false,
    };
    if !context_fits {
        return Err(Refused::Malformed);
    }
    match kind {
        MessageKind::Append => validate_append(message, leading)?,
        // A heartbeat's commit index never exceeds the index that this replica has acknowledged.
        MessageKind::Heartbeat if commit > last || leading == Some(term) => return Err(Refused::BeyondLog),
        // The leader would count this follower for entries that it has yet to append, and commit them without a quorum.
        MessageKind::AppendResponse if !reject && leading == Some(term) && index > last => {
            return Err(Refused::BeyondLog);
        }
        // Only the leader of a term sends this, and a term has one leader (Raft section 5.2).
        MessageKind::TimeoutNow if leading == Some(term) => return Err(Refused::Malformed),
        MessageKind::AppendResponse
        | MessageKind::TimeoutNow
        | MessageKind::Vote
        | MessageKind::VoteResponse
        | MessageKind::Heartbeat
        | MessageKind::HeartbeatResponse
        | MessageKind::PreVote
        | MessageKind::PreVoteResponse
        | MessageKind::WantEntries
        | MessageKind::Entries => {}
    }
    Ok(())
}

/// Rejects an append whose entries are inconsistent, or that implies a second leader in this replica's term.
fn validate_append(message: &RaftMessage, leading: Option<Term>) -> Result<(), Refused> {
    let &RaftMessage { term, log_term, index, .. } = message;
    // A term has only one leader, and a leader sends no appends to itself.
    if leading == Some(term) {
        return Err(Refused::Malformed);
    }
    // Only index 0 has term 0. raft-rs also returns term 0 for an index beyond its log, so that would count as a match.
    if (index.0 == 0) != (log_term.0 == 0) {
        return Err(Refused::Malformed);
    }
    let mut previous = log_term;
    for entry in &message.entries {
        // Elections compare logs by their last term (Raft section 5.4.1), which works only if terms never fall along a
        // log and never exceed the leader's.
        if entry.term < previous || entry.term > term || entry.term.0 == 0 {
            return Err(Refused::Malformed);
        }
        let readable = match entry.kind {
            NORMAL => true,
            CHANGE => Change::decode(entry.data.clone()).is_ok(),
            _ => false,
        };
        // Once it is committed, a change that cannot be decoded would make this replica panic at every start.
        if !readable {
            return Err(Refused::Malformed);
        }
        previous = entry.term;
    }
    Ok(())
}

fn inbound_entry(entry: RaftEntry, index: Index) -> Entry {
    let mut raft = Entry::default();
    raft.index = index.0;
    raft.term = entry.term.0;
    raft.context = entry.context;
    raft.data = entry.data;
    raft.set_entry_type(entry_type(entry.kind));
    raft
}

/// Converts a validated entry kind to the raft-rs entry type.
pub(super) fn entry_type(kind: u8) -> EntryType {
    if kind == CHANGE { EntryType::EntryConfChangeV2 } else { EntryType::EntryNormal }
}

/// Whether an entry of this kind changes the configuration.
pub(crate) fn is_change(kind: u8) -> bool {
    kind == CHANGE
}

/// The inverse of [`entry_type`].
pub(super) fn entry_kind(kind: EntryType) -> u8 {
    match kind {
        EntryType::EntryNormal => NORMAL,
        EntryType::EntryConfChangeV2 => CHANGE,
        EntryType::EntryConfChange => panic!("V1 configuration changes are never proposed"),
    }
}

/// Converts a raft-rs message for sending. Returns `None` for message types that brokers do not exchange.
pub(super) fn outbound(mut message: Message) -> Option<(ReplicaId, RaftMessage)> {
    let kind = match message.get_msg_type() {
        MessageType::MsgAppend => MessageKind::Append,
        MessageType::MsgAppendResponse => MessageKind::AppendResponse,
        MessageType::MsgRequestVote => MessageKind::Vote,
        MessageType::MsgRequestVoteResponse => MessageKind::VoteResponse,
        MessageType::MsgHeartbeat => MessageKind::Heartbeat,
        MessageType::MsgHeartbeatResponse => MessageKind::HeartbeatResponse,
        MessageType::MsgRequestPreVote => MessageKind::PreVote,
        MessageType::MsgRequestPreVoteResponse => MessageKind::PreVoteResponse,
        MessageType::MsgTimeoutNow => MessageKind::TimeoutNow,
        MessageType::MsgHup
        | MessageType::MsgBeat
        | MessageType::MsgPropose
        | MessageType::MsgSnapshot
        | MessageType::MsgUnreachable
        | MessageType::MsgSnapStatus
        | MessageType::MsgCheckQuorum
        | MessageType::MsgTransferLeader
        | MessageType::MsgReadIndex
        | MessageType::MsgReadIndexResp => return None,
    };
    let entries = message
        .take_entries()
        .into_iter()
        .map(|entry| {
            let kind = entry_kind(entry.get_entry_type());
            RaftEntry { term: Term(entry.term), kind, context: entry.context, data: entry.data }
        })
        .collect();
    Some((
        ReplicaId(message.to),
        RaftMessage {
            kind,
            term: Term(message.term),
            log_term: Term(message.log_term),
            index: Index(message.index),
            commit: Index(message.commit),
            commit_term: Term(message.commit_term),
            reject: message.reject,
            reject_hint: Index(message.reject_hint),
            context: message.context,
            entries,
        },
    ))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::id::NodeId;

    const INDEX_MAX: u64 = u64::MAX / 2;

    #[test]
    fn offers_with_an_impossible_term_or_index_are_rejected() {
        let conf = Conf::of(&[(NodeId(1), ReplicaId(1), true)]).encode();
        let refusal = |term, index, index_term, conf: &Bytes| {
            let offer =
                Offer { term: Term(term), index_term: Term(index_term), conf: conf.clone(), manifest: Bytes::new() };
            Offered::validate(Index(index), &offer).err()
        };
        let (term, malformed) = (Some(Refused::Term), Some(Refused::Malformed));
        for (offer, expected) in [
            ((1, 1, 1), None),
            ((TERM_MAX, INDEX_MAX, 1), None),
            ((0, 1, 1), term),
            ((TERM_MAX + 1, 1, 1), term),
            ((1, 0, 1), malformed),
            ((1, INDEX_MAX + 1, 1), malformed),
            ((1, 1, 0), malformed),
            ((1, 1, 2), malformed),
        ] {
            assert_eq!(refusal(offer.0, offer.1, offer.2, &conf), expected, "{offer:?}");
        }
        assert_eq!(refusal(1, 1, 1, &Bytes::new()), malformed);
    }

    /// Validates a term 3 message, modified by `change`, on a follower with ten entries.
    fn refusal(kind: MessageKind, change: impl FnOnce(&mut RaftMessage)) -> Option<Refused> {
        let mut message = RaftMessage { kind, term: Term(3), ..RaftMessage::default() };
        change(&mut message);
        validate_message(&message, Index(10), None).err()
    }

    #[test]
    fn out_of_range_terms_and_indexes_are_rejected() {
        for (term, expected) in
            [(0, Some(Refused::Term)), (1, None), (TERM_MAX, None), (TERM_MAX + 1, Some(Refused::Term))]
        {
            assert_eq!(refusal(MessageKind::Vote, |it| it.term = Term(term)), expected, "{term}");
        }
        for (index, expected) in [(Index(INDEX_MAX), None), (Index(INDEX_MAX + 1), Some(Refused::Malformed))] {
            assert_eq!(refusal(MessageKind::Vote, |it| it.index = index), expected);
            assert_eq!(refusal(MessageKind::Vote, |it| it.commit = index), expected);
            assert_eq!(refusal(MessageKind::Vote, |it| it.reject_hint = index), expected);
        }
        assert_eq!(refusal(MessageKind::Heartbeat, |it| it.commit = Index(10)), None);
        assert_eq!(refusal(MessageKind::Heartbeat, |it| it.commit = Index(11)), Some(Refused::BeyondLog));
    }

    #[test]
    fn fields_that_do_not_belong_to_the_message_kind_are_rejected() {
        let malformed = Some(Refused::Malformed);
        assert_eq!(refusal(MessageKind::Vote, |it| it.entries = vec![RaftEntry::default()]), malformed);
        assert_eq!(refusal(MessageKind::Vote, |it| it.context = Bytes::from_static(CAMPAIGN_TRANSFER)), None);
        for (kind, expected) in
            [(MessageKind::Heartbeat, None), (MessageKind::Vote, malformed), (MessageKind::PreVote, malformed)]
        {
            assert_eq!(refusal(kind, |it| it.context = Bytes::from_static(b"?")), expected, "{kind:?}");
        }
    }

    #[test]
    fn inconsistent_entries_are_rejected() {
        let append = |(index, log_term), entries: &[(u64, u8, &'static [u8])]| {
            let entry = |&(term, kind, data): &(u64, u8, &'static [u8])| RaftEntry {
                term: Term(term),
                kind,
                data: Bytes::from_static(data),
                ..RaftEntry::default()
            };
            let entries = entries.iter().map(entry).collect();
            refusal(MessageKind::Append, |it| {
                (it.index, it.log_term, it.entries) = (Index(index), Term(log_term), entries)
            })
        };
        assert_eq!(append((0, 0), &[(1, NORMAL, b"?"), (1, CHANGE, b""), (3, NORMAL, b"")]), None);
        for (refusal, case) in [
            (append((0, 1), &[]), "index 0 with a nonzero term"),
            (append((1, 0), &[]), "a previous entry with term 0"),
            (append((0, 0), &[(0, NORMAL, b"")]), "a first entry with term 0"),
            (append((5, 2), &[(1, NORMAL, b"")]), "a term below that of the previous entry"),
            (append((5, 1), &[(3, NORMAL, b""), (2, NORMAL, b"")]), "decreasing terms"),
            (append((5, 1), &[(4, NORMAL, b"")]), "a term above the leader's"),
            (append((5, 1), &[(1, 1, b"")]), "an unknown kind"),
            (append((5, 1), &[(1, CHANGE, b"?")]), "an undecodable configuration change"),
        ] {
            assert_eq!(refusal, Some(Refused::Malformed), "{case}");
        }
    }
}
