//! The consumer: assigned partitions, their positions, and records fetched ahead of the caller.
//!
//! Promises that records of a partition are given in the order of their offsets, each once, from the position on, and that a
//! position changes only by what was given or by the caller's word: an offset out of range is an error, not a jump. Does not
//! know how a group shares its partitions, nor connections.

use std::collections::{BTreeMap, VecDeque};

use super::admin::AdminRequest;
use super::api::{Assignment, CallId, Config, Consumed, Failure, Outcome, Position, Progress, Trouble};
use super::calls::Owner;
use super::decode::{Fetched, decode};
use super::producer::{Completion, Place};
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::PartitionData;
use tidelog_protocol::time::{Duration, Instant};

/// The position of a partition whose offset is still looked for.
pub(super) const UNKNOWN: Offset = Offset(-1);

/// One assigned partition.
///
/// - `position` is what the caller gets next; `fetched`, never below it, is what is fetched next; `ahead` is between them.
/// - A fetch in flight belongs to one `life`; a seek begins another.
#[derive(Debug)]
struct Reading {
    life: u64,
    position: i64,
    fetched: i64,
    ahead: VecDeque<Consumed>,
    high_watermark: Option<Offset>,
    error: Option<Failure>,
    in_flight: bool,
    retry_at: Instant,
    /// What came of the last fetch, if that is to be tried again.
    trouble: Option<(i32, ErrorCode)>,
}

#[derive(Debug)]
struct Poll {
    call: CallId,
    max_records: usize,
    deadline: Instant,
}

/// A partition that is to be read from an offset that is not known yet.
#[derive(Debug)]
struct Sought {
    at: Position,
    by: Seeker,
    /// The number of the question under way.
    asked: Option<u64>,
    retry_at: Instant,
    /// Why there will be no offset unless somebody does something, until a poll tells.
    error: Option<Failure>,
}

/// For whom an offset is looked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Seeker {
    /// The group, which wants the others read meanwhile, and this one as soon as its offset is found.
    Group,
    /// A caller, who waits for all of them.
    Assign(CallId),
    Seek(CallId),
}

/// What to ask a leader for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Wanted {
    pub(super) place: Place,
    pub(super) life: u64,
    pub(super) offset: i64,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Consumer {
    retry_backoff: Duration,
    assigned: BTreeMap<Place, Reading>,
    /// The partition that was served last: the others come first.
    served: Option<Place>,
    last_life: u64,
    poll: Option<Poll>,
    sought: BTreeMap<Place, Sought>,
    /// What was asked for and not answered; some of it is not sought any more.
    questions: BTreeMap<u64, Place>,
    last_question: u64,
}

impl Consumer {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            retry_backoff: config.retry_backoff,
            assigned: BTreeMap::new(),
            served: None,
            last_life: 0,
            poll: None,
            sought: BTreeMap::new(),
            questions: BTreeMap::new(),
            last_question: 0,
        }
    }

    /// Reads these partitions, and no others. The caller is told once all offsets are known.
    pub(super) fn assign(
        &mut self,
        now: Instant,
        call: CallId,
        partitions: Vec<Assignment>,
        done: &mut Vec<Completion>,
    ) {
        self.replace(now, Seeker::Assign(call), partitions, done);
    }

    /// Reads these partitions, and no others, for a group: each as soon as its offset is known.
    pub(super) fn share(&mut self, now: Instant, partitions: Vec<Assignment>, done: &mut Vec<Completion>) {
        self.replace(now, Seeker::Group, partitions, done);
    }

    fn replace(&mut self, now: Instant, by: Seeker, partitions: Vec<Assignment>, done: &mut Vec<Completion>) {
        self.assigned.clear();
        let failure = Failure::definite(ErrorCode::InvalidRequest, "another assignment took its place");
        while let Some(sought) = self.sought.values().next() {
            self.give_up(sought.by, &failure, done);
        }
        self.begin(now, by, partitions, done);
    }

    /// Reads an assigned partition from another place.
    pub(super) fn seek(&mut self, now: Instant, call: CallId, to: Assignment, done: &mut Vec<Completion>) {
        let place = (to.topic.clone(), to.partition);
        if !self.assigned.contains_key(&place) {
            let (error, message) = match self.sought.contains_key(&place) {
                true => (ErrorCode::OffsetNotAvailable, "its offset is still looked for: seek again later"),
                false => (ErrorCode::InvalidRequest, "it is not assigned: assign it first"),
            };
            let message = format!("{}/{}: {message}", to.topic, to.partition);
            done.push((call, Err(Failure::definite(error, message))));
            return;
        }
        if let Some(sought) = self.sought.get(&place) {
            let failure = Failure::definite(ErrorCode::InvalidRequest, "another seek took its place");
            self.give_up(sought.by, &failure, done);
        }
        self.begin(now, Seeker::Seek(call), vec![to], done);
    }

    fn begin(&mut self, now: Instant, by: Seeker, partitions: Vec<Assignment>, done: &mut Vec<Completion>) {
        for Assignment { topic, partition, from } in partitions {
            let place = (topic, partition);
            match from {
                Position::Offset(offset) => self.read(now, place, offset),
                at @ (Position::Earliest | Position::Latest | Position::MaxTimestamp | Position::Timestamp(_)) => {
                    self.sought.insert(place, Sought { at, by, asked: None, retry_at: now, error: None });
                }
            }
        }
        self.finish(by, done);
    }

    fn read(&mut self, now: Instant, place: Place, Offset(position): Offset) {
        self.last_life += 1;
        let reading = Reading {
            life: self.last_life,
            position,
            fetched: position,
            ahead: VecDeque::new(),
            high_watermark: None,
            error: None,
            in_flight: false,
            retry_at: now,
            trouble: None,
        };
        self.assigned.insert(place, reading);
    }

    /// Which offsets are to be asked for now.
    pub(super) fn questions(&mut self, now: Instant) -> Vec<(Owner, AdminRequest)> {
        let due = self.sought.iter_mut().filter(|(_, sought)| sought.asked.is_none() && sought.retry_at <= now);
        let questions = due.map(|((topic, partition), sought)| {
            self.last_question += 1;
            sought.asked = Some(self.last_question);
            self.questions.insert(self.last_question, (topic.clone(), *partition));
            let what = AdminRequest::Offset { topic: topic.clone(), partition: *partition, at: sought.at };
            (Owner::Consumer(self.last_question), what)
        });
        questions.collect()
    }

    /// Whether it still wants to know this.
    pub(super) fn awaits(&mut self, question: u64) -> bool {
        let place = self.questions.get(&question);
        let sought = place.and_then(|place| self.sought.get(place));
        let awaits = sought.is_some_and(|sought| sought.asked == Some(question));
        if !awaits {
            self.questions.remove(&question);
        }
        awaits
    }

    /// Whether an offset is still looked for.
    pub(super) fn seeks(&self) -> bool {
        !self.sought.is_empty()
    }

    /// Takes the answer to a question.
    pub(super) fn found(
        &mut self,
        now: Instant,
        question: u64,
        result: Result<Outcome, Failure>,
        done: &mut Vec<Completion>,
    ) {
        let Some(place) = self.questions.remove(&question) else { return };
        let Some(sought) = self.sought.get_mut(&place).filter(|sought| sought.asked == Some(question)) else { return };
        let by = sought.by;
        sought.asked = None;
        let failure = match result {
            Ok(Outcome::Offset { offset: Some(offset), .. }) => {
                self.sought.remove(&place);
                self.read(now, place, offset);
                self.finish(by, done);
                return;
            }
            Ok(_) if sought.at != Position::Latest => {
                // There is no such record yet.
                sought.at = Position::Latest;
                return;
            }
            Ok(_) => {
                let message = format!("the leader of {}/{} tells no offset", place.0, place.1);
                Failure::definite(ErrorCode::OffsetNotAvailable, message)
            }
            Err(failure) => failure,
        };
        if by == Seeker::Group {
            // Its topic may be gone: then the next generation knows.
            sought.retry_at = now + self.retry_backoff;
            let lasts = |error: &ErrorCode| !error.is_retriable() && *error != ErrorCode::UnknownServerError;
            sought.error = Some(failure).filter(|it| matches!(it, Failure::Definite { error, .. } if lasts(error)));
        } else {
            self.give_up(by, &failure, done);
        }
    }

    fn give_up(&mut self, by: Seeker, failure: &Failure, done: &mut Vec<Completion>) {
        self.sought.retain(|_, sought| sought.by != by);
        match by {
            Seeker::Group => {}
            Seeker::Seek(call) => done.push((call, Err(failure.clone()))),
            Seeker::Assign(call) => {
                self.assigned.clear();
                done.push((call, Err(failure.clone())));
                // Seeks in what was assigned.
                while let Some(sought) = self.sought.values().next() {
                    self.give_up(sought.by, failure, done);
                }
            }
        }
    }

    /// Tells a caller that all offsets are known that it waits for, if they are.
    fn finish(&self, by: Seeker, done: &mut Vec<Completion>) {
        if let Seeker::Assign(call) | Seeker::Seek(call) = by
            && self.sought.values().all(|sought| sought.by != by)
        {
            done.push((call, Ok(Outcome::Assigned { progress: self.progress() })));
        }
    }

    pub(super) fn poll(
        &mut self,
        now: Instant,
        call: CallId,
        max_records: usize,
        max_wait: Duration,
        done: &mut Vec<Completion>,
    ) {
        if self.poll.is_some() {
            let failure = Failure::definite(ErrorCode::InvalidRequest, "another poll waits: one at a time");
            done.push((call, Err(failure)));
            return;
        }
        self.poll = Some(Poll { call, max_records: max_records.max(1), deadline: now + max_wait });
    }

    /// Answers the poll that waits, if it can be; with records only if it `gives` some now.
    pub(super) fn serve(&mut self, now: Instant, gives: bool, done: &mut Vec<Completion>) {
        let Some(poll) = self.poll.take() else { return };
        let records = if gives { self.take_records(poll.max_records) } else { Vec::new() };
        let error = if gives && records.is_empty() {
            let mut errors = self.assigned.values_mut().map(|reading| &mut reading.error);
            let mut seeks = self.sought.values_mut().map(|sought| &mut sought.error);
            errors.find_map(Option::take).or_else(|| seeks.find_map(Option::take))
        } else {
            None
        };
        if let Some(failure) = error {
            done.push((poll.call, Err(failure)));
        } else if !records.is_empty() || now >= poll.deadline {
            done.push((poll.call, Ok(Outcome::Polled { records, progress: self.progress() })));
        } else {
            self.poll = Some(poll);
        }
    }

    fn take_records(&mut self, max: usize) -> Vec<Consumed> {
        let mut records = Vec::new();
        let after = |place: &Place| self.served.as_ref().is_some_and(|served| place > served);
        let (first, then): (Vec<Place>, Vec<Place>) = self.assigned.keys().cloned().partition(after);
        for place in first.into_iter().chain(then) {
            let Some(reading) = self.assigned.get_mut(&place) else {
                continue;
            };
            let room = max - records.len();
            if room == 0 {
                break;
            }
            let count = room.min(reading.ahead.len());
            if count == 0 {
                continue;
            }
            records.extend(reading.ahead.drain(..count));
            // What lies between the last record and the next fetch is gaps: passed once everything before them was given.
            let next = reading.ahead.front().map(|next| next.offset.0);
            reading.position = next.unwrap_or(reading.fetched);
            self.served = Some(place);
        }
        records
    }

    /// Whether a poll waits: then its caller is done with what it was given before.
    pub(super) fn is_polled(&self) -> bool {
        self.poll.is_some()
    }

    /// The partitions whose position is out of range, which the next poll would tell as an error.
    pub(super) fn take_out_of_range(&mut self) -> Vec<Place> {
        let out = |error: &mut Failure| matches!(error, Failure::Definite { error: ErrorCode::OffsetOutOfRange, .. });
        let readings =
            self.assigned.iter_mut().filter_map(|(place, reading)| reading.error.take_if(out).map(|_| place));
        readings.cloned().collect()
    }

    /// Ends the poll that waits so.
    pub(super) fn interrupt(&mut self, result: Result<Outcome, Failure>, done: &mut Vec<Completion>) {
        done.extend(self.poll.take().map(|poll| (poll.call, result)));
    }

    /// Reads nothing any more, for this reason, which the poll that waits is told.
    pub(super) fn fail(&mut self, now: Instant, failure: Failure, done: &mut Vec<Completion>) {
        self.interrupt(Err(failure), done);
        self.share(now, Vec::new(), done);
    }

    /// What it reads, and from where it would go on.
    pub(super) fn assignments(&self) -> Vec<Assignment> {
        let read = self.assigned.iter().map(|(place, reading)| (place, Position::Offset(Offset(reading.position))));
        // A caller who seeks is told that he has to do so again.
        let sought = self.sought.iter().filter(|(_, sought)| sought.by == Seeker::Group);
        let sought = sought.map(|(place, sought)| (place, sought.at));
        let all = read.chain(sought);
        all.map(|((topic, partition), from)| Assignment { topic: topic.clone(), partition: *partition, from }).collect()
    }

    pub(super) fn progress(&self) -> Vec<Progress> {
        let read = self.assigned.iter().map(|(place, reading)| (place, reading.position, reading.high_watermark));
        let unread = self.sought.keys().filter(|place| !self.assigned.contains_key(*place));
        let all = read.chain(unread.map(|place| (place, UNKNOWN.0, None)));
        let progress = all.map(|((topic, partition), position, high_watermark)| Progress {
            topic: topic.clone(),
            partition: *partition,
            position: Offset(position),
            high_watermark,
        });
        progress.collect()
    }

    /// What the waiting poll wants fetched; nothing if no poll waits. The partitions that were not served last come first.
    pub(super) fn wanted(&self, now: Instant) -> Vec<Wanted> {
        if self.poll.is_none() {
            return Vec::new();
        }
        let idle = self.assigned.iter().filter(|(_, reading)| {
            reading.ahead.is_empty() && !reading.in_flight && reading.error.is_none() && now >= reading.retry_at
        });
        let mut wanted: Vec<_> = idle
            .map(|(place, reading)| Wanted { place: place.clone(), life: reading.life, offset: reading.fetched })
            .collect();
        let served = wanted.partition_point(|wanted| Some(&wanted.place) <= self.served.as_ref());
        wanted.rotate_left(served);
        wanted
    }

    /// How long the waiting poll still waits.
    pub(super) fn patience(&self, now: Instant) -> Duration {
        self.poll.as_ref().map_or(Duration::ZERO, |poll| poll.deadline.since(now))
    }

    pub(super) fn sent(&mut self, wanted: &Wanted) {
        if let Some(reading) = self.reading(wanted) {
            reading.in_flight = true;
        }
    }

    fn reading(&mut self, wanted: &Wanted) -> Option<&mut Reading> {
        self.assigned.get_mut(&wanted.place).filter(|reading| reading.life == wanted.life)
    }

    /// Takes what came of a fetch from this broker; `None` if nothing did. Says whether metadata proved stale.
    pub(super) fn fetched(
        &mut self,
        now: Instant,
        node: i32,
        wanted: &Wanted,
        data: Option<(TopicId, &PartitionData)>,
        room: &mut usize,
    ) -> bool {
        let retry_at = now + self.retry_backoff;
        let Some(reading) = self.reading(wanted) else {
            return false;
        };
        reading.in_flight = false;
        let Some((topic_id, data)) = data else {
            reading.retry_at = retry_at;
            reading.trouble = Some((node, ErrorCode::NetworkException));
            return true;
        };
        reading.trouble = None;
        let (topic, partition) = &wanted.place;
        let known = ErrorCode::from_code(data.error_code);
        match known.unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => {
                reading.high_watermark = Some(Offset(data.high_watermark)).filter(|at| at.0 >= 0);
                let records = data.records.as_ref().map(|records| records.to_bytes()).unwrap_or_default();
                match decode(&wanted.place, topic_id, wanted.offset, records, room) {
                    Ok(Fetched { records, next }) => {
                        if next == wanted.offset && data.high_watermark > wanted.offset {
                            // Nothing although there is something: not at once again.
                            reading.retry_at = retry_at;
                        }
                        reading.fetched = next;
                        reading.ahead = records;
                        if reading.ahead.is_empty() {
                            reading.position = next;
                        }
                    }
                    Err(damage) => {
                        let message = format!("{topic}/{partition} can not be read at {}: {damage}", wanted.offset);
                        reading.error = Some(Failure::definite(ErrorCode::CorruptMessage, message));
                        reading.retry_at = retry_at;
                    }
                }
                false
            }
            ErrorCode::OffsetOutOfRange => {
                let message = format!("offset {} of {topic}/{partition} is out of range: seek first", wanted.offset);
                reading.error = Some(Failure::definite(ErrorCode::OffsetOutOfRange, message));
                false
            }
            error if error.is_retriable() || error == ErrorCode::UnknownServerError => {
                reading.retry_at = retry_at;
                reading.trouble = Some((node, error));
                true
            }
            error => {
                let message = format!("{topic}/{partition} can not be read: {}", error.name());
                reading.error = Some(Failure::definite(error, message));
                reading.retry_at = retry_at;
                false
            }
        }
    }

    /// Whether there are records of some partition, or its leader is asked for them.
    pub(super) fn is_fed(&self) -> bool {
        self.assigned.values().any(|it| it.trouble.is_none() && (it.in_flight || !it.ahead.is_empty()))
    }

    /// Partitions that could not be fetched from, and why.
    pub(super) fn troubles(&self) -> impl Iterator<Item = Trouble> {
        self.assigned.iter().filter_map(|(place, reading)| {
            let (broker, error) = reading.trouble?;
            Some(Trouble { place: Some(place.clone()), broker: Some(broker), error })
        })
    }

    /// The next moment at which something here changes by itself, after `now`.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let seeks = self.sought.values().map(|sought| sought.retry_at);
        let polls = self
            .poll
            .iter()
            .flat_map(|poll| self.assigned.values().map(|reading| reading.retry_at).chain([poll.deadline]));
        seeks.chain(polls).filter(|at| *at > now).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_without_a_leader_keeps_its_group_from_no_other() {
        let mut consumer = Consumer::new(&Config::new(Vec::new()));
        let (mut now, mut done) = (Instant(0), Vec::new());
        let one = |partition, from| Assignment { topic: "t".to_owned(), partition, from };
        let both = vec![one(0, Position::Earliest), one(1, Position::Offset(Offset(5)))];
        consumer.share(now, both.clone(), &mut done);
        consumer.poll(now, CallId(1), 1, Duration::from_secs(9), &mut done);
        let read = |consumer: &Consumer, now| -> Vec<i32> {
            consumer.wanted(now).into_iter().map(|wanted| wanted.place.1).collect()
        };
        for _ in 0..3 {
            let questions = consumer.questions(now);
            let [(Owner::Consumer(question), _)] = &questions[..] else { panic!("{questions:?}") };
            assert_eq!(read(&consumer, now), [1]);
            let failure = Failure::definite(ErrorCode::LeaderNotAvailable, "no leader");
            consumer.found(now, *question, Err(failure), &mut done);
            assert_eq!(consumer.questions(now), []);
            assert_eq!(consumer.assignments().len(), both.len());
            now = consumer.deadline(now).unwrap();
        }
        let question = consumer.last_question + 1;
        assert_eq!(consumer.questions(now).len(), 1);
        let found = Outcome::Offset { offset: Some(Offset(3)), timestamp: None, leader_epoch: 0 };
        consumer.found(now, question, Ok(found), &mut done);
        assert_eq!(read(&consumer, now), [0, 1]);
        assert_eq!(done, []);
    }
}
