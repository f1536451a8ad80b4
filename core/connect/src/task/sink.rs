//! The way of records from the log to a connector.
//!
//! What was fetched is put, one portion after the other, while the next is fetched. Now and then the connector makes everything durable; only then is
//! the group told that it has been done.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidelog_spi::contract::{Class, FromConnector, Refused, SinkRecord, ToConnector, TopicPartition};

use super::source::class;
use super::stage::{Misfit, Stage};
use super::topics::{LOOK_AGAIN, Topics};
use super::{End, FromTask, TaskSpec, Wishes};
use crate::Errors;
use crate::client::{CallId, Consumed, Done, Failure, GroupConfig, Operation, Outcome, Position, Progress, Record};
use crate::id::{Offset, TopicId};
use crate::kafka::ErrorCode;
use crate::mutants::{Mutant, Mutants};
use crate::time::{Duration, Instant};

/// How long a poll waits for records.
const POLL_MAX: Duration = Duration::from_secs(10);

/// So long others wait for a sink that died and does not come back. One that does has its partitions at once.
const SESSION: Duration = Duration::from_secs(10);
/// So long others wait at most for what it has under way. What it is not done with by then comes to them, too.
const YIELD_MAX: Duration = Duration::from_secs(10);
/// How long after one that failed the group is told again.
const RETRY: Duration = Duration::from_secs(1);

/// Up to where something was done in each partition: the next offset, and the id of the topic that it is one of.
type Reached = BTreeMap<TopicPartition, (TopicId, i64)>;

/// What a call is for.
#[derive(Debug)]
enum Call {
    Subscribe,
    Poll,
    Commit(Reached),
    /// Puts a record aside that cannot be read: of this topic and partition, from this offset.
    Letter(String, i32, i64),
    /// Makes the topic for such.
    MakeTopic,
    /// Lists all topics.
    Look,
    Leave,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Sink {
    mutants: Mutants,
    group: GroupConfig,
    topics: Topics,
    flush_every: Duration,
    stage: Stage,
    /// When the topic of dead letters is to be made, or looked for.
    letters_make_at: Option<Instant>,
    /// It is as brokers make it, since this one knows less.
    letters_plain: bool,
    letters_refused: Option<String>,
    opened: bool,
    subscribed: bool,
    calls: BTreeMap<CallId, Call>,
    last_call: u64,
    errors: Errors,
    /// What was fetched and not put, and up to where that goes with what was left out.
    portion: Vec<SinkRecord>,
    portion_max: usize,
    /// The same as it stands in the log, and what is being put: some of it may have to be put aside.
    originals: Vec<Consumed>,
    originals_put: Vec<Consumed>,
    fetched: Reached,
    last_put: u64,
    polled: bool,
    /// The last one is not accepted yet.
    putting: bool,
    put: Reached,
    /// What the connector is making durable.
    flushing: Option<Reached>,
    flushed: Reached,
    committed: Reached,
    /// Where this attempt began in each partition.
    began: Reached,
    flush_at: Instant,
    retry_at: Instant,
    /// Behind what was put and fetched comes a record that cannot be read.
    stuck: Option<End>,
    /// Others may read on in its partitions, as soon as the group knows what was done there, or then.
    yields: Option<Instant>,
    closing: bool,
    /// Whether it leaves its group as it ends.
    pub(super) leaves: bool,
    told_close: bool,
    closed: bool,
}

impl Sink {
    pub(super) fn new(spec: &TaskSpec) -> Self {
        let mut group = GroupConfig {
            instance: Some(spec.member.clone()),
            session: SESSION,
            reset: match spec.client.mutants.planted(Mutant::ResetToLatest) {
                true => Position::Latest,
                false => Position::Earliest,
            },
            commits: false,
            ..GroupConfig::new(format!("connect-{}", spec.id.connector))
        };
        spec.overrides.apply_to_group(&mut group);
        Self {
            mutants: spec.client.mutants,
            group,
            topics: Topics::new(spec),
            flush_every: spec.flush_every,
            stage: Stage::new(spec),
            letters_make_at: Some(Instant(0)),
            letters_plain: false,
            letters_refused: None,
            opened: false,
            subscribed: false,
            calls: BTreeMap::new(),
            last_call: 0,
            errors: spec.errors.clone(),
            portion: Vec::new(),
            portion_max: spec.overrides.portion(spec.builtin.portion()),
            originals: Vec::new(),
            originals_put: Vec::new(),
            fetched: Reached::new(),
            last_put: 0,
            polled: false,
            putting: false,
            put: Reached::new(),
            flushing: None,
            flushed: Reached::new(),
            committed: Reached::new(),
            began: Reached::new(),
            flush_at: Instant(0),
            retry_at: Instant(0),
            stuck: None,
            yields: None,
            closing: false,
            leaves: false,
            told_close: false,
            closed: false,
        }
    }

    fn call(&mut self, what: Call, operation: Operation, wishes: &mut Wishes) {
        self.last_call += 1;
        self.calls.insert(CallId(self.last_call), what);
        wishes.calls.push((CallId(self.last_call), operation));
    }

    pub(super) fn said(&mut self, said: FromConnector, wishes: &mut Wishes) -> Result<(), End> {
        match said {
            FromConnector::Opened => self.opened = true,
            FromConnector::Accepted { id, refused } if id == self.last_put && self.putting => {
                self.putting = false;
                self.refuse(refused, wishes);
            }
            FromConnector::Flushed if self.flushing.is_some() => {
                self.flushed = self.flushing.take().unwrap_or_default();
            }
            FromConnector::Closed => self.closed = true,
            other => return Err(End::Failed(Class::Bug, format!("a sink said {other:?}"))),
        }
        Ok(())
    }

    /// The outside does not take some of what was put.
    fn refuse(&mut self, refused: Vec<Refused>, wishes: &mut Wishes) {
        let originals = std::mem::take(&mut self.originals_put);
        if refused.is_empty() {
            return;
        }
        if self.errors.tolerates {
            for Refused { place, offset, why } in refused {
                self.leave_out(&place, offset, &why, wishes);
                let is_it = |it: &&Consumed| {
                    it.offset.0 == offset && it.partition == place.partition && *it.topic == *place.topic
                };
                if let Some(original) = originals.iter().find(is_it) {
                    let exception = "org.apache.kafka.connect.errors.ConnectException";
                    self.put_aside(original.clone(), &Misfit { stage: "TASK_PUT", exception, why }, wishes);
                }
            }
            return;
        }
        // What stands before these is done. What comes behind them comes again.
        self.portion.clear();
        self.originals.clear();
        self.fetched = self.put.clone();
        for Refused { place, offset, .. } in &refused {
            let known = [Some(&mut self.fetched), Some(&mut self.put), self.flushing.as_mut()];
            for next in known.into_iter().flatten().filter_map(|known| known.get_mut(place)) {
                next.1 = next.1.min(*offset);
            }
        }
        let Refused { place, offset, why } = &refused[0];
        self.stuck = Some(stuck(place, *offset, "was refused", why));
    }

    pub(super) fn ended(
        &mut self,
        now: Instant,
        call: CallId,
        result: Result<Outcome, Failure>,
        wishes: &mut Wishes,
    ) -> Result<(), End> {
        let Some(what) = self.calls.remove(&call) else { return Ok(()) };
        match (what, result) {
            (_, Err(Failure::Definite { error: ErrorCode::FencedInstanceId, .. })) => {
                let name = self.group.instance.as_deref().unwrap_or_default();
                return Err(End::Replaced(format!(
                    "another process has the name {name:?} in group {}: give each a file of its own in offset.storage.file.filename",
                    self.group.group
                )));
            }
            (Call::Subscribe, Ok(_)) => self.subscribed = true,
            // If it could not, its session ends by itself.
            (Call::Leave, _) => (self.subscribed, self.polled) = (false, false),
            (Call::Poll, Ok(Outcome::Polled { records, progress })) if !self.closing && self.stuck.is_none() => {
                self.take(records, wishes);
                self.mark(progress);
            }
            (Call::Poll, Ok(Outcome::Rebalances)) => self.yields = Some(now + YIELD_MAX),
            (Call::Commit(reached), Ok(Outcome::Committed { positions })) => {
                let taken = |place: &TopicPartition| {
                    positions.iter().any(|at| at.topic == *place.topic && at.partition == place.partition)
                };
                let news = reached.iter().filter(|(place, next)| self.committed.get(place) != Some(next));
                let lost = news.filter(|(place, _)| !taken(place)).map(|(place, (id, _))| (place.clone(), *id));
                let lost: Vec<(TopicPartition, TopicId)> = lost.collect();
                self.committed = reached;
                // Others have them by now, or this one begins there anew.
                for (place, lost) in lost {
                    for known in [&mut self.fetched, &mut self.put, &mut self.flushed, &mut self.committed] {
                        if known.get(&place).is_some_and(|(id, _)| *id == lost) {
                            known.remove(&place);
                        }
                    }
                }
            }
            (Call::Commit(_), Err(_)) => self.retry_at = now + RETRY,
            (Call::Look, Ok(Outcome::Cluster { topics, .. })) => self.topics.found(&topics),
            // They are looked for again.
            (Call::Look, _) => {}
            (Call::MakeTopic, Ok(_) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. })) => {
                self.letters_refused = None;
            }
            (Call::MakeTopic, Err(Failure::Definite { error: ErrorCode::InvalidConfig, .. }))
                if !self.letters_plain =>
            {
                (self.letters_plain, self.letters_make_at) = (true, Some(now));
            }
            // Its letters wait, unless somebody else makes it.
            (Call::MakeTopic, Err(failure)) => {
                self.letters_make_at = Some(now + RETRY);
                let why = failure.to_string();
                if self.letters_refused.as_ref() != Some(&why) {
                    let note = format!("the topic of dead letters is not made yet, and tried again: {why}");
                    wishes.worker.push(FromTask::Note(note));
                    self.letters_refused = Some(why);
                }
            }
            (Call::Poll | Call::Letter(..) | Call::Commit(_), Ok(_)) => {}
            (Call::Letter(topic, partition, offset), Err(failure)) => {
                let why =
                    format!("the record at offset {offset} of {topic}/{partition} could not be put aside: {failure}");
                let cure = "have the topic of dead letters take it, or leave out errors.deadletterqueue.topic.name";
                return Err(End::Failed(class_of(&failure), format!("{why}: {cure}")));
            }
            (Call::Subscribe | Call::Poll, Err(_)) if self.closing => {}
            (Call::Subscribe | Call::Poll, Err(failure)) => {
                return Err(End::Failed(class_of(&failure), failure.to_string()));
            }
        }
        Ok(())
    }

    /// Reads what was fetched, up to a record that cannot be read, unless such are left out.
    fn take(&mut self, records: Vec<Consumed>, wishes: &mut Wishes) {
        self.portion.reserve(records.len());
        for mut record in records {
            let topic = match self.topics.names().iter().find(|name| ***name == *record.topic) {
                Some(name) => Arc::clone(name),
                None => Arc::from(record.topic.as_str()),
            };
            let place = TopicPartition { topic, partition: record.partition };
            let next = (record.topic_id, record.offset.0 + 1);
            self.began.entry(place.clone()).or_insert((record.topic_id, record.offset.0));
            let original = self.errors.letters.as_ref().map(|_| record.clone());
            match self.stage.read(&mut record, &place) {
                Ok(Some(record)) => {
                    self.originals.extend(original);
                    self.portion.push(record);
                }
                Ok(None) => {}
                Err(misfit) if self.errors.tolerates => {
                    self.leave_out(&place, record.offset.0, &misfit.why, wishes);
                    self.put_aside(record, &misfit, wishes);
                }
                Err(misfit) => {
                    self.stuck = Some(stuck(&place, record.offset.0, "cannot be read", &misfit.why));
                    return;
                }
            }
            self.fetched.insert(place, next);
        }
    }

    /// Has the group told where partitions ended that have given nothing yet: who takes one over would begin behind what comes until then.
    fn mark(&mut self, progress: Vec<Progress>) {
        if self.group.reset != Position::Latest || self.stuck.is_some() {
            return;
        }
        for at in progress.into_iter().filter(|at| at.position.0 >= 0) {
            let place = TopicPartition { topic: Arc::from(at.topic), partition: at.partition };
            self.fetched.entry(place).or_insert((TopicId::ZERO, at.position.0));
        }
    }

    /// A record goes no farther, and people may want to know.
    fn leave_out(
        &self,
        TopicPartition { topic, partition }: &TopicPartition,
        offset: i64,
        why: &str,
        wishes: &mut Wishes,
    ) {
        if self.errors.tells {
            let note = format!("the record at offset {offset} of {topic}/{partition} is left out: {why}");
            wishes.worker.push(FromTask::Note(note));
        }
    }

    /// Puts a record where somebody looks for such, if there is such a place, under Kafka's headers.
    fn put_aside(&mut self, record: Consumed, misfit: &Misfit, wishes: &mut Wishes) {
        let (topic, partition, offset) = (record.topic, record.partition, record.offset.0);
        let Some(letters) = self.errors.letters.clone() else { return };
        let mut headers = record.headers;
        if letters.headers {
            headers
                .extend(self.stage.letter_headers(misfit, [topic.clone(), partition.to_string(), offset.to_string()]));
        }
        let (key, value, timestamp) = (record.key, record.value, Some(record.timestamp));
        let letter = Record { key, value, headers, timestamp };
        let call = Call::Letter(topic, partition, offset);
        self.call(call, Operation::Produce { topic: letters.topic, partition: None, record: letter }, wishes);
    }

    pub(super) fn drive(&mut self, now: Instant, wishes: &mut Wishes) -> Result<(), End> {
        if !self.opened {
            return Ok(());
        }
        self.make_topic(now, wishes);
        self.choose_topics(now, wishes);
        if self.calls.is_empty() && !self.subscribed && !self.closing && !self.topics.names().is_empty() {
            let topics = self.topics.names().iter().map(ToString::to_string).collect();
            self.call(Call::Subscribe, Operation::Subscribe { topics, group: self.group.clone() }, wishes);
        }
        if !self.putting && self.put != self.fetched {
            self.put = self.fetched.clone();
        }
        if !self.putting && !self.portion.is_empty() {
            let mut records = std::mem::take(&mut self.portion);
            if self.mutants.planted(Mutant::PutReordered) {
                records.reverse();
            }
            self.originals_put = std::mem::take(&mut self.originals);
            (self.last_put, self.putting) = (self.last_put + 1, true);
            wishes.connector.push(ToConnector::Put { id: self.last_put, records });
        }
        // What is put aside takes memory until it is in the log.
        let is_polled = || self.calls.values().any(|call| matches!(call, Call::Poll | Call::Letter(..)));
        self.yields = self.yields.filter(|until| now < *until && !self.is_done());
        if self.subscribed && !is_polled() && self.portion.is_empty() && !self.ends() {
            // The first tells at once where it begins.
            let max_wait = if self.polled { POLL_MAX } else { Duration::ZERO };
            self.polled = true;
            let poll = Operation::Poll { max_records: self.portion_max, max_wait };
            self.call(Call::Poll, poll, wishes);
        }
        self.commit(now, wishes);
        if let Some(end) =
            self.stuck.take_if(|_| self.portion.is_empty() && !self.putting && self.committed == self.fetched)
        {
            return Err(end);
        }
        if self.closing && self.is_done() && !self.told_close {
            if self.leaves && self.is_member() {
                if !self.calls.values().any(|call| matches!(call, Call::Leave)) {
                    self.call(Call::Leave, Operation::Unsubscribe { for_good: true }, wishes);
                }
            } else {
                self.told_close = true;
                wishes.connector.push(ToConnector::Close);
            }
        }
        Ok(())
    }

    /// Looks which topics there are, if that matters, and turns to others once all is done with those before.
    fn choose_topics(&mut self, now: Instant, wishes: &mut Wishes) {
        if !self.closing && self.topics.looks(now) && !self.calls.values().any(|call| matches!(call, Call::Look)) {
            self.call(Call::Look, Operation::Describe { topics: None }, wishes);
        }
        if !self.topics.turns() || self.closing {
            return;
        }
        if !self.is_member() {
            self.topics.turn();
        } else if self.is_done() && self.calls.is_empty() {
            // Who comes back under its name has the partitions that it had, whatever it wants to read now.
            self.call(Call::Leave, Operation::Unsubscribe { for_good: true }, wishes);
        }
    }

    /// What it waits for, if that is no broker.
    pub(super) fn obstacle(&self) -> Option<String> {
        let why = self.letters_refused.as_ref().filter(|_| self.has_letters())?;
        Some(format!("the topic of dead letters is not there and cannot be made: {why}"))
    }

    /// Whether its group may count on it: while it joins, too, and until it has left.
    fn is_member(&self) -> bool {
        self.subscribed || self.calls.values().any(|call| matches!(call, Call::Subscribe | Call::Leave))
    }

    /// Makes the topic of dead letters, once there are any.
    fn make_topic(&mut self, now: Instant, wishes: &mut Wishes) {
        let Some(letters) = self.errors.letters.clone().filter(|_| self.has_letters()) else { return };
        if self.letters_make_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        // Somebody may delete it.
        self.letters_make_at = Some(now + LOOK_AGAIN);
        // Its records keep their times, whatever those are.
        let times = ("message.timestamp.after.max.ms".to_owned(), i64::MAX.to_string());
        let configs = if self.letters_plain { Vec::new() } else { vec![times] };
        let (name, replication_factor) = (letters.topic, letters.replicas);
        self.call(Call::MakeTopic, Operation::CreateTopic { name, partitions: 1, replication_factor, configs }, wishes);
    }

    /// Whether it takes no more records for now.
    fn ends(&self) -> bool {
        self.closing || self.stuck.is_some() || self.yields.is_some() || self.topics.turns()
    }

    fn is_done(&self) -> bool {
        self.portion.is_empty() && !self.putting && self.committed == self.fetched
    }

    /// Has durable what was put, and then tells the group.
    fn commit(&mut self, now: Instant, wishes: &mut Wishes) {
        let due = now >= self.flush_at || self.ends();
        if due && self.may_flush() {
            self.flush_at = now + self.flush_every;
            self.flushing = Some(self.put.clone());
            wishes.connector.push(ToConnector::Flush);
        }
        let done = self.done();
        if self.may_commit() && now >= self.retry_at {
            // What stands as it did may be somebody else's by now.
            let news = done.iter().filter(|(place, next)| self.committed.get(place) != Some(next));
            let at = news.map(|(place, (topic_id, next))| {
                let (topic, partition) = (place.topic.to_string(), place.partition);
                Done { topic, topic_id: *topic_id, partition, next: Offset(*next) }
            });
            let (at, done) = (Some(at.collect()), done.clone());
            self.call(Call::Commit(done), Operation::Commit { at }, wishes);
        }
    }

    /// Whether there is something to make durable.
    fn may_flush(&self) -> bool {
        self.flushing.is_none() && self.flushed != self.put && !self.has_letters()
    }

    /// Whether the group is to be told something that it does not know.
    fn may_commit(&self) -> bool {
        *self.done() != self.committed && !self.is_committing() && !self.has_letters()
    }

    /// Whether something is being put aside: it has to be in the log before its record counts as done.
    fn has_letters(&self) -> bool {
        let waits = self.calls.values().any(|call| matches!(call, Call::Letter(..)));
        waits && !self.mutants.planted(Mutant::DeadLetterUnacked)
    }

    /// Up to where the group may be told that it has been done.
    fn done(&self) -> &Reached {
        let ahead = self.mutants.planted(Mutant::SinkOffsetAhead)
            || (self.yields.is_some() && self.mutants.planted(Mutant::RevokeWithoutFlush));
        if ahead { &self.put } else { &self.flushed }
    }

    fn is_committing(&self) -> bool {
        self.calls.values().any(|call| matches!(call, Call::Commit(_)))
    }

    pub(super) fn close(&mut self) {
        self.closing = true;
    }

    /// How far it is: more each time it gets farther.
    pub(super) fn progress(&self) -> u64 {
        self.last_put
    }

    /// Whether the group has moved by it.
    pub(super) fn has_moved(&self) -> bool {
        self.committed.iter().any(|(place, next)| self.began.get(place).is_some_and(|began| next.1 != began.1))
    }

    pub(super) fn is_over(&self) -> bool {
        self.closed
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let flush = self.may_flush().then_some(self.flush_at);
        let commit = self.may_commit().then_some(self.retry_at);
        let makes = self.letters_make_at.filter(|_| self.has_letters());
        flush
            .into_iter()
            .chain(commit)
            .chain(makes)
            .chain(self.yields)
            .chain(self.topics.deadline().filter(|_| self.opened && !self.closing))
            .min()
    }
}

fn class_of(failure: &Failure) -> Class {
    match failure {
        Failure::Definite { error, .. } => class(*error),
        Failure::Unknown { .. } => Class::Retriable,
    }
}

/// An attempt ends at this record.
fn stuck(TopicPartition { topic, partition }: &TopicPartition, offset: i64, what: &str, why: &str) -> End {
    let ways = format!(
        "mend what refuses it, leave such records out (errors.tolerance=all, and errors.deadletterqueue.topic.name keeps them), or stop the connector and have it go on behind this one (offset {})",
        offset + 1
    );
    End::Failed(Class::Data, format!("the record at offset {offset} of {topic}/{partition} {what}: {why}: {ways}"))
}
