//! ListOffsets and OffsetForLeaderEpoch: answers that must not be stale, each behind a read barrier of its group.

use super::fetch::read_error;
use super::pending::{Key, Table, Wait};
use super::{Ask, Caller, Cx, Kind, Outcome, Search, Waiter};
use crate::compute::{Job, Output};
use crate::id::{Offset, RaftGroupId};
use crate::kafka::ErrorCode;
use crate::kafka::batch::Header;
use crate::kafka::messages::{
    ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopicResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartitionResult,
    OffsetForLeaderTopicResult,
};
use crate::log::{Candidate, Lookup, ReadId};
use crate::mutants::Mutant;
use crate::time::Timestamp;

/// Special timestamps of ListOffsets (KIP-734, KIP-405, KIP-1005).
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

/// What is asked of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Question {
    /// The offset at a timestamp, or at one of the special ones.
    At(i64),
    /// The end of what a client with this isolation level is given.
    Latest(i8),
    /// Where a leader epoch ends.
    EpochEnd(i32),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Found {
    offset: i64,
    timestamp: i64,
    epoch: i32,
}

const NOTHING: Found = Found { offset: -1, timestamp: -1, epoch: -1 };

#[derive(Clone, PartialEq, Eq, Debug)]
enum State {
    Barrier,
    /// The log was asked; the answer comes in the same step.
    Asked,
    Reading(ReadId),
    /// A batch is looked into; if the record is not in it, the next one that may have it begins at the offset. The timestamp is the
    /// largest that its header names.
    Computing(Offset, Timestamp),
    Done(Result<Found, ErrorCode>),
}

/// One partition of a request.
#[derive(Debug)]
struct Part {
    topic: String,
    partition: i32,
    question: Question,
    group: Option<RaftGroupId>,
    state: State,
    /// The record with the largest timestamp so far, while later batches may have a larger one.
    best: Found,
}

/// A request under way.
#[derive(Debug)]
pub(super) struct OffsetLookup {
    caller: Caller,
    /// Whether it asks for the ends of epochs.
    epochs: bool,
    parts: Vec<Part>,
    /// How many of them are not done.
    open: usize,
}

impl OffsetLookup {
    /// For checks: what is waited for.
    pub(super) fn waits(&self, key: Key) -> Vec<Wait> {
        let wait = |(at, part): (usize, &Part)| {
            let waiter = Waiter::new(Kind::ListOffsets, key, at);
            match part.state {
                State::Barrier => Some(Wait::Group(waiter, part.group?)),
                State::Reading(read) => Some(Wait::Disk(waiter, part.group?, read)),
                State::Computing(..) => Some(Wait::Job(waiter)),
                State::Asked | State::Done(_) => None,
            }
        };
        self.parts.iter().enumerate().filter_map(wait).collect()
    }
}

/// The requests under way.
#[derive(Debug, Default)]
pub(super) struct OffsetLookups {
    pub(super) requests: Table<OffsetLookup>,
}

/// A question about one partition, and the leader epoch that the client believes in.
struct Asked {
    topic: String,
    partition: i32,
    epoch: i32,
    question: Question,
}

impl OffsetLookups {
    pub(super) fn list(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: ListOffsetsRequest) {
        let isolation_level = request.isolation_level;
        let asked = request.topics.into_iter().flat_map(|topic| {
            let name = topic.name;
            topic.partitions.into_iter().map(move |partition| Asked {
                topic: name.clone(),
                partition: partition.partition_index,
                epoch: partition.current_leader_epoch,
                question: match partition.timestamp {
                    LATEST => Question::Latest(isolation_level),
                    timestamp => Question::At(timestamp),
                },
            })
        });
        self.start(cx, key, OffsetLookup { caller, epochs: false, parts: Vec::new(), open: 0 }, asked.collect());
    }

    pub(super) fn epoch_ends(
        &mut self,
        cx: &mut Cx<'_>,
        key: Key,
        caller: Caller,
        request: OffsetForLeaderEpochRequest,
    ) {
        let asked = request.topics.into_iter().flat_map(|topic| {
            let name = topic.topic;
            topic.partitions.into_iter().map(move |partition| Asked {
                topic: name.clone(),
                partition: partition.partition,
                epoch: partition.current_leader_epoch,
                question: Question::EpochEnd(partition.leader_epoch),
            })
        });
        self.start(cx, key, OffsetLookup { caller, epochs: true, parts: Vec::new(), open: 0 }, asked.collect());
    }

    fn start(&mut self, cx: &mut Cx<'_>, key: Key, mut lookup: OffsetLookup, asked: Vec<Asked>) {
        for Asked { topic, partition, epoch, question } in asked {
            let group = cx.view.group_of(&topic, partition);
            let waiter = Waiter::new(Kind::ListOffsets, key, lookup.parts.len());
            let state = match may_answer(cx, group, epoch) {
                Ok(group) if matches!(question, Question::Latest(_)) && cx.planted(Mutant::LatestGoesBack) => {
                    look_up(cx, waiter, group, question)
                }
                Ok(group) => {
                    cx.asks.push(Ask::Barrier { group, waiter });
                    State::Barrier
                }
                Err(error) => State::Done(Err(error)),
            };
            lookup.open += usize::from(!matches!(state, State::Done(_)));
            lookup.parts.push(Part { topic, partition, question, group, state, best: NOTHING });
        }
        let (conn, deadline) = (lookup.caller.conn, cx.now.mono + cx.config.settings.request_timeout);
        self.requests.insert_reader(key, lookup, deadline, conn);
        self.progress(cx, key);
    }

    /// Takes what came of an ask.
    pub(super) fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        let Some(part) = self.requests.get(waiter.key).and_then(|lookup| lookup.parts.get(waiter.at())) else {
            return;
        };
        let (group, question, state) = (part.group, part.question, part.state.clone());
        let state = match (outcome, state) {
            (Outcome::Confirmed(leads), State::Barrier) => match group {
                Some(group) if leads => look_up(cx, waiter, group, question),
                Some(_) | None => State::Done(Err(ErrorCode::NotLeaderOrFollower)),
            },
            (Outcome::Found(Lookup::Found(candidate)), State::Asked) => self.look_into(cx, waiter, candidate),
            (Outcome::Found(Lookup::None), State::Asked) => State::Done(Ok(part.best)),
            (Outcome::Found(Lookup::Pending(read)), State::Asked) => State::Reading(read),
            (Outcome::FindDone(read, result), State::Reading(of)) if read == of => match result {
                Ok(Some(candidate)) => self.look_into(cx, waiter, candidate),
                Ok(None) => State::Done(Ok(part.best)),
                Err(error) => State::Done(Err(read_error(&error))),
            },
            (Outcome::Computed(output), State::Computing(next, promised)) => {
                match (Self::looked(cx, waiter, (group, question), next, output), question) {
                    (State::Done(Ok(found)), Question::At(MAX_TIMESTAMP)) => {
                        self.weigh(cx, waiter, found, (next, promised))
                    }
                    (state, _) => state,
                }
            }
            (Outcome::PartitionGone, _) => State::Done(Err(ErrorCode::UnknownTopicOrPartition)),
            _ => return,
        };
        self.set_state(cx, waiter, state);
    }

    fn set_state(&mut self, cx: &mut Cx<'_>, waiter: Waiter, state: State) {
        if let Some(lookup) = self.requests.get_mut(waiter.key)
            && let Some(part) = lookup.parts.get_mut(waiter.at())
        {
            let (before, now) = (matches!(part.state, State::Done(_)), matches!(state, State::Done(_)));
            lookup.open -= usize::from(now && !before);
            part.state = state;
        }
        self.progress(cx, waiter.key);
    }

    /// The batch that may hold the record is known: finding the record may mean unfolding it, which the driver does not do.
    fn look_into(&self, cx: &mut Cx<'_>, waiter: Waiter, candidate: Candidate) -> State {
        let part = self.requests.get(waiter.key).and_then(|lookup| lookup.parts.get(waiter.at()));
        let part = part.expect("a batch was found for a request");
        let batches = candidate.batch;
        let promised = Timestamp(Header::read(&batches).map_or(NOTHING.timestamp, |header| header.max_timestamp));
        let partition = part.group.and_then(|group| cx.view.partition(group).ok());
        let from = partition.map_or(Offset(0), |partition| partition.log_start);
        let job = match part.question {
            Question::At(timestamp) if timestamp >= 0 => {
                Job::FindTimestamp { batches, from, at_least: Timestamp(timestamp) }
            }
            Question::At(_) | Question::Latest(_) | Question::EpochEnd(_) => Job::FindMaxTimestamp { batches, from },
        };
        cx.asks.push(Ask::Compute { waiter, job });
        State::Computing(candidate.next, promised)
    }

    /// The largest timestamp of a batch was found. If its header promised more, that was of a record which is deleted, and the
    /// batches behind it are searched, too.
    fn weigh(&mut self, cx: &mut Cx<'_>, waiter: Waiter, found: Found, (next, promised): (Offset, Timestamp)) -> State {
        let part = self.requests.get_mut(waiter.key).and_then(|lookup| lookup.parts.get_mut(waiter.at()));
        let part = part.expect("a batch was looked into for a request");
        if found.timestamp > part.best.timestamp {
            part.best = found;
        }
        let group = part.group.filter(|_| !cx.planted(Mutant::DeletedTimeMisleads));
        match group {
            Some(group) if part.best.timestamp < promised.0 => {
                cx.asks.push(Ask::Find { group, waiter, search: Search::MaxTimestamp(next) });
                State::Asked
            }
            Some(_) | None => State::Done(Ok(part.best)),
        }
    }

    /// The batch was looked into.
    fn looked(
        cx: &mut Cx<'_>,
        waiter: Waiter,
        part: (Option<RaftGroupId>, Question),
        next: Offset,
        output: Output,
    ) -> State {
        let (Output::FoundTimestamp(found), (group, question)) = (output, part) else {
            unreachable!("a timestamp was looked for")
        };
        let partition = group.and_then(|group| Some((group, cx.view.partition(group).ok()?)));
        match (found, question, partition) {
            (.., None) => State::Done(Err(ErrorCode::UnknownTopicOrPartition)),
            (Some((offset, timestamp)), _, Some((_, partition))) => {
                let epoch = partition.serves_in.map(|term| i32::try_from(term.0).unwrap_or(-1));
                State::Done(epoch.map(|epoch| Found { offset: offset.0, timestamp: timestamp.0, epoch }))
            }
            // The header promised a record that is not there: a later batch may have it.
            (None, Question::At(timestamp), Some((group, _))) if timestamp >= 0 => {
                cx.asks.push(Ask::Find { group, waiter, search: Search::Since(next, Timestamp(timestamp)) });
                State::Asked
            }
            (None, Question::At(_) | Question::Latest(_) | Question::EpochEnd(_), Some(_)) => State::Done(Ok(NOTHING)),
        }
    }

    /// The group did not answer in time: another broker may lead it.
    pub(super) fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        self.requests.expired(key);
        let Some(lookup) = self.requests.get_mut(key) else { return };
        for part in lookup.parts.iter_mut().filter(|part| !matches!(part.state, State::Done(_))) {
            part.state = State::Done(Err(ErrorCode::NotLeaderOrFollower));
        }
        lookup.open = 0;
        self.progress(cx, key);
    }

    fn progress(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(lookup) = self.requests.get(key) else { return };
        if lookup.open == 0
            && let Some(lookup) = self.requests.remove(key)
        {
            lookup.answer(cx);
        }
    }
}

/// The group, if this broker may be asked about it.
fn may_answer(cx: &Cx<'_>, group: Option<RaftGroupId>, epoch: i32) -> Result<RaftGroupId, ErrorCode> {
    let group = group.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let partition = cx.view.partition(group)?;
    let early = cx.planted(Mutant::LatestGoesBack) && partition.leading;
    if let (Err(error), false) = (partition.serves_in, early) {
        return Err(error);
    }
    partition.validate_epoch(epoch)?;
    Ok(group)
}

/// Answers from what is in memory, or asks the log.
fn look_up(cx: &mut Cx<'_>, waiter: Waiter, group: RaftGroupId, question: Question) -> State {
    let Ok(partition) = cx.view.partition(group) else {
        return State::Done(Err(ErrorCode::UnknownTopicOrPartition));
    };
    // The epoch that the answer is from: a message of a newer one may have come already, in which another broker leads.
    let epoch = match partition.serves_in {
        Ok(_) if cx.planted(Mutant::EndsInEpochZero) => 0,
        Ok(term) => i32::try_from(term.0).unwrap_or(-1),
        Err(_) if cx.planted(Mutant::LatestGoesBack) => 1,
        Err(error) => return State::Done(Err(error)),
    };
    let found = |offset: Offset| State::Done(Ok(Found { offset: offset.0, timestamp: -1, epoch }));
    let search = match question {
        Question::EpochEnd(..0) | Question::At(LATEST_TIERED) => return State::Done(Ok(NOTHING)),
        Question::EpochEnd(epoch) if cx.planted(Mutant::EpochsEndAtEnd) => {
            return State::Done(Ok(Found { offset: partition.next_offset.0, timestamp: -1, epoch }));
        }
        Question::EpochEnd(asked) => {
            let end = cx.view.epoch_end(group, asked);
            let found = end.map(|(epoch, end)| Found { offset: end.0, timestamp: -1, epoch });
            return State::Done(Ok(found.unwrap_or(NOTHING)));
        }
        Question::Latest(isolation_level) => return found(partition.bound(isolation_level)),
        Question::At(EARLIEST | EARLIEST_LOCAL) => return found(partition.log_start),
        Question::At(MAX_TIMESTAMP) => Search::MaxTimestamp(partition.log_start),
        Question::At(timestamp) if timestamp < 0 => return State::Done(Err(ErrorCode::InvalidRequest)),
        Question::At(timestamp) => Search::Since(partition.log_start, Timestamp(timestamp)),
    };
    cx.asks.push(Ask::Find { group, waiter, search });
    State::Asked
}

type Answer = (String, i32, Result<Found, ErrorCode>);

impl OffsetLookup {
    fn answer(self, cx: &mut Cx<'_>) {
        let answers = self.parts.into_iter().map(|part| match part.state {
            State::Done(result) => (part.topic, part.partition, result),
            State::Barrier | State::Asked | State::Reading(_) | State::Computing(..) => {
                unreachable!("every part is done")
            }
        });
        if self.epochs {
            cx.answer(&self.caller, epochs_response(answers));
        } else {
            cx.answer(&self.caller, offsets_response(answers));
        }
    }
}

fn offsets_response(answers: impl Iterator<Item = Answer>) -> ListOffsetsResponse {
    let mut topics: Vec<ListOffsetsTopicResponse> = Vec::new();
    for (name, partition_index, result) in answers {
        let (error, found) = split(result);
        let answer = ListOffsetsPartitionResponse {
            partition_index,
            error_code: error.code(),
            timestamp: found.timestamp,
            offset: found.offset,
            leader_epoch: found.epoch,
        };
        match topics.last_mut().filter(|last| last.name == name) {
            Some(last) => last.partitions.push(answer),
            None => topics.push(ListOffsetsTopicResponse { name, partitions: vec![answer] }),
        }
    }
    ListOffsetsResponse { topics, ..ListOffsetsResponse::default() }
}

fn epochs_response(answers: impl Iterator<Item = Answer>) -> OffsetForLeaderEpochResponse {
    let mut topics: Vec<OffsetForLeaderTopicResult> = Vec::new();
    for (topic, partition, result) in answers {
        let (error, found) = split(result);
        let answer = OffsetForLeaderPartitionResult {
            error_code: error.code(),
            partition,
            leader_epoch: found.epoch,
            end_offset: found.offset,
        };
        match topics.last_mut().filter(|last| last.topic == topic) {
            Some(last) => last.partitions.push(answer),
            None => topics.push(OffsetForLeaderTopicResult { topic, partitions: vec![answer] }),
        }
    }
    OffsetForLeaderEpochResponse { topics, ..OffsetForLeaderEpochResponse::default() }
}

fn split(result: Result<Found, ErrorCode>) -> (ErrorCode, Found) {
    match result {
        Ok(found) => (ErrorCode::None, found),
        Err(error) => (error, NOTHING),
    }
}
