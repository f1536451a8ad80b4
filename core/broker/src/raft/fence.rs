//! The fence: translates messages between brokers into those of raft-rs and back, and refuses those that raft-rs must not get.
//!
//! raft-rs trusts its peers and panics where they lie. Whatever could make it panic is refused here, with a reason.

use raft::CAMPAIGN_TRANSFER;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};

use super::change::Change;
use super::conf::Conf;
use crate::id::{Index, ReplicaId, Term};
use crate::peer::{MessageKind, Offer, RaftEntry, RaftMessage};

/// Why a message was not let through.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refused {
    /// It is for another replica, or from one that is no member.
    Stranger,
    /// Its term does not fit a Kafka leader epoch.
    Term,
    /// Its entries or indexes do not hang together.
    Malformed,
    /// It names entries that this replica cannot have.
    BeyondLog,
}

/// The largest term listened to: terms are leader epochs, which are 31 bits wide.
const TERM_MAX: u64 = (i32::MAX / 2) as u64;
/// The kind of an entry that carries a command or nothing.
const NORMAL: u8 = 0;
/// The kind of an entry that changes the configuration.
const CHANGE: u8 = 2;

/// A checkpoint that a leader offers, in terms raft-rs can take.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Offered {
    /// The leader's term.
    pub term: Term,
    /// What the checkpoint covers.
    pub index: Index,
    /// The term of the entry there.
    pub index_term: Term,
    /// The configuration there.
    pub conf: Conf,
}

impl Offered {
    /// Judges what a leader offers.
    ///
    /// # Errors
    /// If raft-rs could not take it.
    pub fn judge(index: Index, offer: &Offer) -> Result<Self, Refused> {
        let Offer { term, index_term, conf, manifest: _ } = offer;
        if term.0 == 0 || term.0 > TERM_MAX {
            return Err(Refused::Term);
        }
        if index.0 == 0 || index.0 > u64::MAX / 2 || index_term.0 == 0 || index_term > term {
            return Err(Refused::Malformed);
        }
        let conf = Conf::decode(conf.clone()).map_err(|_| Refused::Malformed)?;
        Ok(Self { term: *term, index, index_term: *index_term, conf })
    }
}

/// Translates a message from a member of the group, if raft-rs can take it.
pub(super) fn inward(
    message: RaftMessage,
    from: ReplicaId,
    to: ReplicaId,
    last: Index,
    leading: Option<Term>,
) -> Result<Message, Refused> {
    judge_message(&message, last, leading)?;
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
        entries.into_iter().zip(index.0 + 1..).map(|(entry, at)| entry_inward(entry, Index(at))).collect();
    raft.entries = entries.into();
    Ok(raft)
}

/// Refuses a message that raft-rs must not get. `last` is the end of this replica's log, `leading` the term it leads.
fn judge_message(message: &RaftMessage, last: Index, leading: Option<Term>) -> Result<(), Refused> {
    let &RaftMessage { kind, term, index, commit, reject, reject_hint, .. } = message;
    // Far below the end, so that campaigns that follow still fit.
    if term.0 == 0 || term.0 > TERM_MAX {
        return Err(Refused::Term);
    }
    if index.0 > u64::MAX / 2 || commit.0 > u64::MAX / 2 || reject_hint.0 > u64::MAX / 2 {
        return Err(Refused::Malformed);
    }
    if kind != MessageKind::Append && !message.entries.is_empty() {
        return Err(Refused::Malformed);
    }
    let context_fits = match kind {
        MessageKind::Heartbeat | MessageKind::HeartbeatResponse => true,
        // A vote asked for by the leader itself is not held up by its lease.
        MessageKind::Vote => message.context.is_empty() || message.context == CAMPAIGN_TRANSFER,
        MessageKind::Append
        | MessageKind::AppendResponse
        | MessageKind::VoteResponse
        | MessageKind::PreVote
        | MessageKind::PreVoteResponse
        | MessageKind::TimeoutNow => message.context.is_empty(),
    };
    if !context_fits {
        return Err(Refused::Malformed);
    }
    match kind {
        MessageKind::Append => judge_append(message, leading)?,
        // A heartbeat commits only what this replica told the leader it holds.
        MessageKind::Heartbeat if commit > last || leading == Some(term) => return Err(Refused::BeyondLog),
        MessageKind::AppendResponse if !reject && leading == Some(term) && index > last => {
            return Err(Refused::BeyondLog);
        }
        MessageKind::TimeoutNow if leading == Some(term) => return Err(Refused::Malformed),
        MessageKind::AppendResponse
        | MessageKind::TimeoutNow
        | MessageKind::Vote
        | MessageKind::VoteResponse
        | MessageKind::Heartbeat
        | MessageKind::HeartbeatResponse
        | MessageKind::PreVote
        | MessageKind::PreVoteResponse => {}
    }
    Ok(())
}

/// Refuses entries that do not hang together, and those of another leader of this replica's own term.
fn judge_append(message: &RaftMessage, leading: Option<Term>) -> Result<(), Refused> {
    let &RaftMessage { term, log_term, index, .. } = message;
    // A leader is the only one of its term, and never hears its own entries.
    if leading == Some(term) {
        return Err(Refused::Malformed);
    }
    // Only the place before the first entry has no term; raft-rs takes one beyond its log for such a place.
    if (index.0 == 0) != (log_term.0 == 0) {
        return Err(Refused::Malformed);
    }
    let mut previous = log_term;
    for entry in &message.entries {
        if entry.term < previous || entry.term > term || entry.term.0 == 0 {
            return Err(Refused::Malformed);
        }
        let readable = match entry.kind {
            NORMAL => true,
            CHANGE => Change::decode(entry.data.clone()).is_ok(),
            _ => false,
        };
        if !readable {
            return Err(Refused::Malformed);
        }
        previous = entry.term;
    }
    Ok(())
}

fn entry_inward(entry: RaftEntry, index: Index) -> Entry {
    let mut raft = Entry::default();
    raft.index = index.0;
    raft.term = entry.term.0;
    raft.context = entry.context;
    raft.data = entry.data;
    raft.set_entry_type(entry_type(entry.kind));
    raft
}

/// The type of an entry of a kind that was judged.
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
        EntryType::EntryConfChange => panic!("nobody proposes changes of the first kind"),
    }
}

/// Translates what raft-rs wants sent; `None` for what brokers do not say to each other (yet).
pub(super) fn outward(mut message: Message) -> Option<(ReplicaId, RaftMessage)> {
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

    const FAR: u64 = u64::MAX / 2;

    #[test]
    fn an_offer_is_of_an_entry_that_a_leader_of_its_term_can_have() {
        let conf = Conf::of(&[(NodeId(1), ReplicaId(1), true)]).encode();
        let refusal = |term, index, index_term, conf: &Bytes| {
            let offer =
                Offer { term: Term(term), index_term: Term(index_term), conf: conf.clone(), manifest: Bytes::new() };
            Offered::judge(Index(index), &offer).err()
        };
        let (term, malformed) = (Some(Refused::Term), Some(Refused::Malformed));
        for (offer, expected) in [
            ((1, 1, 1), None),
            ((TERM_MAX, FAR, 1), None),
            ((0, 1, 1), term),
            ((TERM_MAX + 1, 1, 1), term),
            ((1, 0, 1), malformed),
            ((1, FAR + 1, 1), malformed),
            ((1, 1, 0), malformed),
            ((1, 1, 2), malformed),
        ] {
            assert_eq!(refusal(offer.0, offer.1, offer.2, &conf), expected, "{offer:?}");
        }
        assert_eq!(refusal(1, 1, 1, &Bytes::new()), malformed);
    }

    /// What a follower with ten entries says to a message of term 3 that was changed so.
    fn refusal(kind: MessageKind, change: impl FnOnce(&mut RaftMessage)) -> Option<Refused> {
        let mut message = RaftMessage { kind, term: Term(3), ..RaftMessage::default() };
        change(&mut message);
        judge_message(&message, Index(10), None).err()
    }

    #[test]
    fn numbers_leave_room_to_count_on() {
        for (term, expected) in
            [(0, Some(Refused::Term)), (1, None), (TERM_MAX, None), (TERM_MAX + 1, Some(Refused::Term))]
        {
            assert_eq!(refusal(MessageKind::Vote, |it| it.term = Term(term)), expected, "{term}");
        }
        for (index, expected) in [(Index(FAR), None), (Index(FAR + 1), Some(Refused::Malformed))] {
            assert_eq!(refusal(MessageKind::Vote, |it| it.index = index), expected);
            assert_eq!(refusal(MessageKind::Vote, |it| it.commit = index), expected);
            assert_eq!(refusal(MessageKind::Vote, |it| it.reject_hint = index), expected);
        }
        assert_eq!(refusal(MessageKind::Heartbeat, |it| it.commit = Index(10)), None);
        assert_eq!(refusal(MessageKind::Heartbeat, |it| it.commit = Index(11)), Some(Refused::BeyondLog));
    }

    #[test]
    fn a_message_carries_only_what_its_kind_does() {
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
    fn entries_hang_together() {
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
        for (refusal, what) in [
            (append((0, 1), &[]), "a term before the first entry"),
            (append((1, 0), &[]), "an entry without a term"),
            (append((0, 0), &[(0, NORMAL, b"")]), "a first entry without one"),
            (append((5, 2), &[(1, NORMAL, b"")]), "a term below the one before"),
            (append((5, 1), &[(3, NORMAL, b""), (2, NORMAL, b"")]), "terms that fall"),
            (append((5, 1), &[(4, NORMAL, b"")]), "a term above the leader's"),
            (append((5, 1), &[(1, 1, b"")]), "an unknown kind"),
            (append((5, 1), &[(1, CHANGE, b"?")]), "a change that is none"),
        ] {
            assert_eq!(refusal, Some(Refused::Malformed), "{what}");
        }
    }
}
