//! Drives one share partition with ShareFetch and ShareAcknowledge requests, and checks its entries and responses.
//!
//! The test plays the log and the Raft group: it completes reads and entries late, refuses entries, and changes the
//! leader. Every operation in an entry must be justified by a request, by the log or by a timer. Whenever nothing is in
//! flight, no lock is overdue and no fetch waits for records that it could have.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::collections::CollectTree;
use crate::controller::command::{AlterGroupConfigs, Change, RaiseLevel};
use crate::coordinator::groups::write::WriteId;
use crate::id::ProducerId;
use crate::kafka::ErrorCode;
use crate::kafka::batch::Marker;
use crate::kafka::messages::{
    AcknowledgementBatch, ShareAcknowledgeRequest, ShareFetchPartition, ShareFetchPartitionResponse, ShareFetchRequest,
    ShareFetchTopic,
};
use crate::log::{AbortedTxn, Fetched, Read, ReadError, ReadId};
use crate::model::{self, Draw};
use crate::partition::share::{
    LockId, OffsetRange, Operation, OperationKind, OperationResult, ShareRecords, StateEpoch, Step,
};
use crate::requests::handler::Handler;

const LOCK: Duration = Duration::from_secs(30);
const LOCKS_MAX: u32 = 8;

fn offsets(range: OffsetRange) -> std::ops::Range<i64> {
    range.start.0..range.end.0
}

fn expand<T: Copy>(ranges: &[(OffsetRange, T)]) -> Vec<(i64, T)> {
    ranges.iter().flat_map(|(range, value)| offsets(*range).map(|offset| (offset, *value))).collect()
}

struct LoggedBatch {
    offsets: std::ops::Range<i64>,
    bytes: Bytes,
    producer: usize,
    is_marker: bool,
    is_aborted: bool,
}

/// A request that has no response yet.
#[derive(Default, Debug)]
struct Pending {
    fetch: ShareFetchRequest,
    wait_until: Instant,
    error: ErrorCode,
    acknowledgements: Vec<(i64, i8)>,
    /// Whether they are valid. That is unknown if earlier operations were in flight.
    is_valid: Option<bool>,
    is_acknowledged: bool,
    /// The lock that the request has acquired, and each offset with its delivery count.
    acquired: Option<(LockId, Vec<(i64, i16)>)>,
    /// Whether an entry was refused or the leader changed, so that the request may fail.
    may_fail: bool,
}

#[derive(Default)]
struct Member {
    conn: ConnId,
    /// The next epoch of its session, if it has one.
    epoch: Option<i32>,
    pending: Option<Pending>,
    /// Whether operations of an abandoned request may be in flight. The member sends nothing meanwhile.
    is_muted: bool,
}

struct Fixture {
    draw: Draw,
    harness: Harness,
    batches: Vec<LoggedBatch>,
    aborted: Vec<AbortedTxn>,
    /// The first offset of each producer's open transaction.
    open: BTreeMap<usize, i64>,
    members: [Member; 3],
    /// The earliest and the latest time at which each lock is freed. A lock that was never sent is not listed.
    expiries: BTreeMap<LockId, (Instant, Instant)>,
    /// The locks of earlier terms.
    inherited: BTreeSet<LockId>,
    entry: Option<(Waiter, Bytes)>,
    read: Option<(Waiter, Offset, Offset)>,
    /// Until when the leader may back off after a failure.
    backoff_until: Instant,
    has_acknowledgements_in_flight: bool,
    is_read_committed: bool,
    delivery_limit: u16,
}

impl Fixture {
    fn new(draw: Draw) -> Self {
        let mut harness = Harness::new();
        let origin = Origin { node: HERE, boot: 1, sequence: 2 };
        harness
            .view
            .image
            .apply(Index(3), Command::RaiseLevel(RaiseLevel { origin, level: FeatureLevel::NEWEST }))
            .unwrap();
        harness.config.settings.fetch_bytes = 1 << 30;
        harness.config.settings.group_protocols.share.record_locks_max.default = LOCKS_MAX;
        harness.partition().next_offset = Offset(10);
        harness.partition().last_stable = Offset(10);
        let mut fixture = Self {
            draw,
            harness,
            batches: Vec::new(),
            aborted: Vec::new(),
            open: BTreeMap::new(),
            members: Default::default(),
            expiries: BTreeMap::new(),
            inherited: BTreeSet::new(),
            entry: None,
            read: None,
            backoff_until: Instant(0),
            has_acknowledgements_in_flight: false,
            is_read_committed: false,
            delivery_limit: 0,
        };
        let epoch = StateEpoch { coordinator: RaftGroupId(1), write: WriteId { index: Index(1), ordinal: 0 } };
        let kind = OperationKind::Initialize { epoch, start: Offset(0) };
        let log = fixture.log();
        let operation = Operation { group: "g".into(), delivery_limit: 5, dead_letters: None, kind };
        fixture.harness.view.shares.apply(&operation, log, Mutants::NONE).unwrap();
        fixture.configure();
        (0..3).for_each(|at| fixture.connect(at));
        fixture
    }

    fn view(&self) -> &PartitionView {
        self.harness.view.partitions.values().next().unwrap()
    }

    fn log(&self) -> OffsetRange {
        OffsetRange::new(self.view().log_start, self.view().next_offset)
    }

    fn records(&self) -> &ShareRecords {
        self.harness.view.shares.records("g").unwrap()
    }

    fn is_at_rest(&self) -> bool {
        self.entry.is_none() && self.read.is_none() && self.backoff_until <= self.harness.now.mono
    }

    fn step(&mut self) {
        let at = self.draw.below(3);
        match self.draw.below(100) {
            0..50 if self.members[at].pending.is_none() && !self.members[at].is_muted => self.request(at),
            50..72 => self.produce(),
            72..75 => {
                let log_start = (self.view().log_start.0 + self.draw.below(9) as i64).min(self.view().last_stable.0);
                self.draw.note("log start", &log_start);
                self.harness.partition().log_start = Offset(log_start);
                self.harness.view.shares.advance_log_start(Offset(log_start));
                self.wake();
            }
            75..78 => self.disconnect(at),
            78..80 => self.change_leader(),
            80..84 if self.entry.is_some() => self.refuse_entry(),
            84 if self.is_at_rest() && self.members.iter().all(|it| it.pending.is_none()) => self.configure(),
            85..100 => self.advance(),
            _ => {}
        }
        while (self.entry.is_some() || self.read.is_some()) && !self.draw.one_in(3) {
            self.complete();
        }
        self.check_at_rest();
    }

    fn configure(&mut self) {
        self.is_read_committed = !self.draw.one_in(3);
        self.delivery_limit = self.draw.of(&[2, 3, 5]);
        let level = if self.is_read_committed { "read_committed" } else { "read_uncommitted" };
        let changes =
            [("share.isolation.level", level.into()), ("share.delivery.count.limit", self.delivery_limit.to_string())];
        self.draw.note("configs", &changes);
        let changes = changes.into_iter().map(|(name, value)| (name.to_owned(), Change::Set(value))).collect_map();
        let image = &mut self.harness.view.image;
        let origin = Origin { node: HERE, boot: 1, sequence: image.applied().0 };
        let alter = AlterGroupConfigs { origin, group: "g".into(), changes, replaces: true };
        image.apply(image.applied().next(), Command::AlterGroupConfigs(alter)).unwrap();
    }

    /// Appends a batch or a marker. Producer 0 has no transactions, and compaction may have left a gap before it.
    fn produce(&mut self) {
        let producer = self.draw.below(3);
        let id = ProducerId(producer as i64);
        let base = self.view().next_offset.0 + i64::from(producer == 0 && self.draw.one_in(4));
        let ended = if self.draw.one_in(3) { None } else { self.open.remove(&producer) };
        let commits = self.draw.one_in(2);
        let mut builder = Builder::new().producer(id, 0, 0);
        (0..=self.draw.below(4)).for_each(|_| builder.push(WALL, None, Some(b"value"), &[]));
        let batch = match ended {
            Some(_) => Marker::new(id, 0, commits, 0).to_batch(WALL),
            None if producer == 0 => Batch::parse(builder.build()).unwrap(),
            None => {
                self.open.entry(producer).or_insert(base);
                Batch::parse(builder.transactional().build()).unwrap()
            }
        };
        let stored = batch.assign(Offset(base), 0);
        let end = stored.last_offset.0 + 1;
        let last_stable = Offset(self.open.values().copied().min().unwrap_or(end));
        self.draw.note("batch", &(base..end, id, ended.map(|_| commits)));
        if let Some(first) = ended.filter(|_| !commits) {
            self.batches
                .iter_mut()
                .for_each(|it| it.is_aborted |= it.producer == producer && it.offsets.start >= first);
            self.aborted.push(AbortedTxn {
                producer: id,
                first_offset: Offset(first),
                marker_offset: Offset(base),
                last_stable,
            });
        }
        let bytes = [stored.head, stored.body].concat().into();
        self.batches.push(LoggedBatch {
            offsets: base..end,
            bytes,
            producer,
            is_marker: ended.is_some(),
            is_aborted: false,
        });
        self.harness.partition().next_offset = Offset(end);
        self.harness.partition().last_stable = last_stable;
        self.wake();
    }

    /// Returns the batch with this offset, if the group should receive that record.
    fn visible(&self, offset: i64) -> Option<&LoggedBatch> {
        let batch = self.batches.iter().rfind(|batch| batch.offsets.contains(&offset))?;
        (!(batch.is_marker || (batch.is_aborted && self.is_read_committed))).then_some(batch)
    }

    /// Returns the offsets that can be acquired or archived, each with its delivery count so far.
    fn available(&self) -> impl Iterator<Item = (i64, u16)> {
        let end = if self.is_read_committed { self.view().last_stable } else { self.view().next_offset };
        let released = self.records().ranges().filter(|(_, state)| state.lock.is_none());
        let released = released.flat_map(|(range, state)| offsets(range).map(|offset| (offset, state.deliveries)));
        released.chain((self.records().end().0..end.0).map(|offset| (offset, 0))).filter(move |(at, _)| *at < end.0)
    }

    fn free_locks(&self) -> usize {
        let inherited = self.records().locks().filter(|(_, lock)| self.inherited.contains(&lock.id));
        let counted = self.records().unfinished() - inherited.map(|(range, _)| range.len()).sum::<u64>();
        u64::from(LOCKS_MAX).saturating_sub(counted) as usize
    }

    /// Acknowledges records of the member, or now and then of another member or of no member.
    fn acknowledgements(&mut self, member: &str) -> (Vec<(i64, i8)>, bool) {
        let records = self.harness.view.shares.records("g").unwrap();
        let is_rude = self.draw.one_in(6);
        let held =
            records.locks().filter(|(_, lock)| is_rude || *lock.member == *member).flat_map(|(it, _)| offsets(it));
        let count = self.draw.below(8);
        let mut chosen = self.draw.sample(held, count).into_iter().collect_set();
        if self.draw.one_in(8) {
            chosen.insert(records.end().0 - self.draw.below(8) as i64);
        }
        let is_held =
            |at: &i64| records.locks().any(|(range, lock)| offsets(range).contains(at) && *lock.member == *member);
        let is_valid = chosen.iter().all(|at| *at < records.start().0 || is_held(at));
        (chosen.into_iter().map(|offset| (offset, self.draw.of(&[0, 1, 1, 2, 2, 2, 2, 3, 4, 4]))).collect(), is_valid)
    }

    fn topic(&self, acknowledgements: &[(i64, i8)]) -> ShareFetchTopic {
        let batch = |run: &[(i64, i8)]| AcknowledgementBatch {
            first_offset: run[0].0,
            last_offset: run[run.len() - 1].0,
            acknowledge_types: run.iter().map(|(_, kind)| *kind).collect(),
        };
        let batches = acknowledgements.chunk_by(|a, b| a.0 + 1 == b.0).map(batch).collect();
        ShareFetchTopic {
            topic_id: self.harness.view.image.topic_named("t").unwrap().id,
            partitions: vec![ShareFetchPartition { acknowledgement_batches: batches, ..Default::default() }],
        }
    }

    fn request(&mut self, at: usize) {
        let session = self.members[at].epoch;
        let epoch = self.draw.of(&[0, -1, session.unwrap_or(0) + 1]);
        let epoch = if self.draw.one_in(8) { epoch } else { session.unwrap_or(0) };
        let (acknowledgements, is_valid) =
            if epoch == 0 { (Vec::new(), true) } else { self.acknowledgements(&at.to_string()) };
        let topics = vec![self.topic(&acknowledgements)];
        let is_renew_ack = acknowledgements.iter().any(|(_, kind)| *kind == 4);
        let is_fetch = epoch == 0 || !(is_renew_ack || self.draw.one_in(4));
        let mut fetch = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(at.to_string()),
            share_session_epoch: epoch,
            topics,
            ..Default::default()
        };
        if is_fetch && epoch >= 0 {
            fetch.max_wait_ms = self.draw.of(&[0, 0, 500]);
            fetch.min_bytes = 1;
            fetch.max_bytes = self.draw.of(&[1, 200, 9_000, 9_000]);
            fetch.max_records = self.draw.of(&[1, 3, 6, 20]);
            fetch.share_acquire_mode = self.draw.of(&[0, 1]);
        };
        let error = match session {
            None if epoch != 0 => ErrorCode::ShareSessionNotFound,
            Some(next) if epoch > 0 && epoch != next => ErrorCode::InvalidShareSessionEpoch,
            _ => ErrorCode::None,
        };
        if error == ErrorCode::None {
            if epoch <= 0 {
                self.end_session(at);
            }
            self.members[at].epoch = (epoch >= 0).then_some(epoch + 1);
        }
        self.draw.note(if is_fetch { "fetch" } else { "acknowledge" }, &fetch);
        let wait_until = self.harness.now.mono + Duration::from_millis(fetch.max_wait_ms as u64);
        let is_valid = self.is_at_rest().then_some(is_valid);
        self.has_acknowledgements_in_flight |= !acknowledgements.is_empty();
        let pending =
            Pending { fetch: fetch.clone(), wait_until, error, acknowledgements, is_valid, ..Pending::default() };
        self.members[at].pending = Some(pending);
        self.harness.conn = self.members[at].conn;
        let output = if is_fetch {
            self.harness.send(ApiKey::ShareFetch, 2, fetch.into(), Vec::new())
        } else {
            let request = ShareAcknowledgeRequest {
                group_id: fetch.group_id,
                member_id: fetch.member_id,
                topics: fetch.topics,
                share_session_epoch: epoch,
                is_renew_ack,
            };
            self.harness.send(ApiKey::ShareAcknowledge, 2, request.into(), Vec::new())
        };
        self.take(output);
        self.run(|_, _| ());
    }

    fn end_session(&mut self, at: usize) {
        let now = self.harness.now.mono;
        let locks = self.harness.view.shares.records("g").unwrap().locks();
        if self.members[at].epoch.take().is_some() {
            for (_, lock) in locks.filter(|(_, lock)| *lock.member == at.to_string()) {
                self.expiries.entry(lock.id).and_modify(|expiry| *expiry = (now, now));
            }
        }
    }

    fn connect(&mut self, at: usize) {
        self.harness.last_request += 1;
        self.harness.connect(1 + self.harness.last_request);
        self.members[at] = Member { conn: self.harness.conn, is_muted: !self.is_at_rest(), ..Member::default() };
    }

    fn disconnect(&mut self, at: usize) {
        self.draw.note("disconnect", &at);
        let conn = self.members[at].conn;
        self.end_session(at);
        self.harness.connections.closed(conn);
        self.connect(at);
        self.run(|requests, cx| requests.end_share_sessions(cx, conn));
    }

    /// Begins a term on the same broker or on another. The entry in flight may have been committed.
    fn change_leader(&mut self) {
        let is_elsewhere = self.draw.one_in(2);
        if let Some((_, entry)) = self.entry.take().filter(|_| self.draw.one_in(2)) {
            self.apply(entry);
        }
        self.draw.note("new leader, on another broker", &is_elsewhere);
        self.read = None;
        self.backoff_until = Instant(0);
        let term = Term(self.view().term.0 + 1);
        self.harness.partition().term = term;
        self.harness.partition().serving_term = Ok(term);
        self.members.iter_mut().flat_map(|it| &mut it.pending).for_each(|it| it.may_fail = true);
        if is_elsewhere {
            self.harness.requests = Requests::default();
            (0..3).for_each(|at| self.connect(at));
        }
        let until = self.harness.now.mono + LOCK;
        self.inherited = self.records().locks().map(|(_, lock)| lock.id).collect_set();
        self.expiries = self.inherited.iter().map(|lock| (*lock, (until, until))).collect_map();
        self.wake();
    }

    fn refuse_entry(&mut self) {
        let (waiter, _) = self.entry.take().unwrap();
        self.draw.note("refused", &waiter);
        let now = self.harness.now.mono;
        self.backoff_until = now + self.harness.config.settings.tick;
        self.members.iter_mut().flat_map(|it| &mut it.pending).for_each(|it| it.may_fail = true);
        // A lock whose acknowledgement fails may get a new timer.
        if self.has_acknowledgements_in_flight {
            self.expiries.values_mut().for_each(|(_, latest)| *latest = now + LOCK);
        }
        self.run(|requests, cx| requests.resume(cx, waiter, Outcome::PartitionGone));
    }

    /// Advances the clock a little, to a lock's expiry or to just before it, or pauses the broker.
    fn advance(&mut self) {
        let now = self.harness.now.mono;
        let mut gap = Duration::from_millis(self.draw.of(&[20, 499, 500, 2_000]));
        let expiry = self.draw.pick(self.expiries.values().filter(|(_, latest)| *latest > now));
        if let Some((_, latest)) = expiry.filter(|_| self.draw.one_in(3)) {
            gap = Duration(latest.since(now).0 - self.draw.of(&[0, 1]));
        } else if self.draw.one_in(5) {
            self.draw.note("paused", &gap);
            self.harness.requests.paused(gap);
            for (earliest, latest) in self.expiries.values_mut() {
                [earliest, latest].into_iter().filter(|at| **at > now).for_each(|at| *at = *at + gap);
            }
        }
        self.harness.now.mono = now + gap;
        self.draw.note("time", &self.harness.now.mono);
        self.run(|requests, cx| requests.handlers.shares.metadata_changed(cx));
    }

    fn wake(&mut self) {
        let group = self.harness.group();
        self.run(|requests, cx| requests.wake_share_groups(cx, group));
    }

    fn run(&mut self, work: impl FnOnce(&mut Requests, &mut Cx<'_>)) {
        let output = self.harness.with(|requests, cx| {
            work(requests, cx);
            while requests.expire_next(cx) {}
        });
        self.take(output);
    }

    fn take(&mut self, output: Output) {
        for action in output.actions {
            match action {
                Action::ProposeShareOperations { waiter, operations, .. } => {
                    assert!(self.entry.replace((waiter, operations)).is_none(), "one entry is in flight at a time");
                }
                Action::Read { waiter, from, below, committed, .. } => {
                    assert_eq!(committed, self.is_read_committed);
                    self.read = Some((waiter, from, below));
                    self.run(|requests, cx| {
                        requests.resume(cx, waiter, Outcome::Read(Read::Pending(ReadId(1)), Vec::new()))
                    });
                }
                other => panic!("{other:?}"),
            }
        }
        output.conns.into_iter().zip(output.responses).for_each(|(conn, response)| self.check_response(conn, response));
    }

    /// Completes the read, with all or some of its batches, or applies the entry.
    fn complete(&mut self) {
        if let Some((waiter, from, below)) = self.read.take_if(|_| self.entry.is_none() || self.draw.one_in(2)) {
            let batches = self.batches.iter().filter(|it| it.offsets.end > from.0 && it.offsets.start < below.0);
            let batches = batches.take(self.draw.of(&[1, 3, 99, 99])).map(|it| it.bytes.clone()).collect();
            let aborted = self.aborted.iter().filter(|it| self.is_read_committed && it.marker_offset >= from);
            let mut result = Ok(Fetched { batches, aborted: aborted.copied().collect() });
            if from < self.view().log_start {
                result = Err(ReadError::OutOfRange);
                self.backoff_until = self.harness.now.mono + self.harness.config.settings.tick;
            }
            self.draw.note("read", &(from, below));
            self.run(|requests, cx| requests.resume(cx, waiter, Outcome::ReadDone(ReadId(1), result)));
        } else if let Some((waiter, entry)) = self.entry.take() {
            let results = self.apply(entry);
            self.run(|requests, cx| requests.resume(cx, waiter, Outcome::ShareApplied(results)));
        }
    }

    fn apply(&mut self, entry: Bytes) -> Vec<OperationResult> {
        let apply = |operation: Operation| {
            self.draw.note("applied", &operation.kind);
            assert_eq!(operation.delivery_limit, self.delivery_limit);
            self.check_operation(&operation.kind);
            let log = self.log();
            let changes = self.harness.view.shares.apply(&operation, log, Mutants::NONE);
            assert!(changes.is_ok(), "the leader proposed an invalid operation");
            OperationResult { group: operation.group, changes }
        };
        Operation::decode(entry, Default::default()).unwrap().into_iter().map(apply).collect()
    }

    fn check_operation(&mut self, kind: &OperationKind) {
        let now = self.harness.now.mono;
        let start = self.records().start().0;
        let is_due = |lock: &LockId| self.expiries.get(lock).is_some_and(|(earliest, _)| *earliest <= now);
        let mut locks = self.records().locks().map(|(_, lock)| lock);
        match kind {
            OperationKind::Release { member } => assert!(locks.all(|it| it.member != *member || is_due(&it.id))),
            OperationKind::ExpireLocks { locks: ids } => {
                assert!(locks.all(|it| !ids.contains(&it.id) || is_due(&it.id)))
            }
            OperationKind::Withdraw { lock } => assert!(!self.expiries.contains_key(lock), "the records were sent"),
            OperationKind::Acquire { lock, steps } => {
                assert!(locks.all(|held| held.id != lock.id), "the lock id is new");
                drop(locks);
                let at: usize = lock.member.parse().unwrap();
                let delivered = self.check_acquisition(steps, self.members[at].pending.as_ref().map(|it| &it.fetch));
                if steps.iter().any(|(_, step)| *step == Step::Deliver) {
                    let Some(pending) = &mut self.members[at].pending else {
                        return assert!(self.members[at].is_muted);
                    };
                    assert_eq!(pending.acquired.replace((lock.id, delivered)), None);
                }
            }
            OperationKind::Acknowledge { lock, ranges } => {
                drop(locks);
                let member = &mut self.members[lock.member.parse::<usize>().unwrap()];
                let until = if member.epoch.is_some() { now + LOCK } else { now };
                self.expiries.extend(kind.renewal().map(|lock| (lock, (until, until))));
                let Some(pending) = &mut member.pending else { return assert!(member.is_muted) };
                let applied = expand(ranges).into_iter().map(|(offset, kind)| (offset, kind as i8));
                let sent = pending.acknowledgements.iter().copied();
                assert!(applied.filter(|it| it.0 >= start).eq(sent.filter(|it| it.0 >= start)));
                pending.is_acknowledged = true;
            }
            other => panic!("{other:?}"),
        }
    }

    /// Checks that the steps take the first available offsets within all limits, and returns the deliveries.
    fn check_acquisition(&self, steps: &[(OffsetRange, Step)], fetch: Option<&ShareFetchRequest>) -> Vec<(i64, i16)> {
        let mut available = self.available();
        let mut delivered = Vec::new();
        for (offset, step) in expand(steps).into_iter().filter(|(offset, _)| *offset >= self.view().log_start.0) {
            let (next, count) = available.next().expect("the offset is available");
            let is_due = self.visible(offset).is_some() && count < self.delivery_limit;
            assert_eq!((offset, step), (next, if is_due { Step::Deliver } else { Step::Archive }));
            delivered.extend(is_due.then_some((offset, count as i16 + 1)));
        }
        let Some((fetch, last)) = fetch.zip(delivered.last()) else { return delivered };
        // Only a fetch without a strict limit gets the rest of its last batch.
        let last = if fetch.share_acquire_mode == 1 { last.0 } else { self.visible(last.0).unwrap().offsets.start };
        let earlier = delivered.iter().filter(|(offset, _)| *offset < last);
        assert!(earlier.clone().count() < fetch.max_records as usize, "more than max_records");
        let is_new = |(offset, _): &&(i64, i16)| *offset >= self.records().end().0;
        let is_within_lock_limit = earlier.filter(is_new).count() < self.free_locks();
        assert!(is_within_lock_limit || !delivered.iter().any(|it| is_new(&it)), "too many locks");
        let threshold = self.delivery_limit.div_ceil(2).max(2) as i16;
        for (_, count) in delivered.iter().filter(|(_, count)| *count > threshold) {
            let most = if *count == self.delivery_limit as i16 { 1 } else { fetch.max_records >> (count - threshold) };
            assert!(delivered.len() <= most.max(1) as usize, "a failing record takes others with it");
        }
        delivered
    }

    fn check_response(&mut self, conn: ConnId, response: ResponseBody) {
        self.draw.note("  response", &(conn, &response));
        let now = self.harness.now.mono;
        let at = self.members.iter().position(|member| member.conn == conn).unwrap();
        let pending = self.members[at].pending.take().expect("a request gets one response");
        let (error, part) = match response {
            ResponseBody::ShareFetch(mut it) => {
                (it.error_code, it.responses.pop().and_then(|mut it| it.partitions.pop()))
            }
            ResponseBody::ShareAcknowledge(it) => {
                let error = it.responses.first().map(|topic| topic.partitions[0].error_code);
                (
                    it.error_code,
                    error.map(|error| ShareFetchPartitionResponse {
                        acknowledge_error_code: error,
                        ..Default::default()
                    }),
                )
            }
            other => panic!("{other:?}"),
        };
        assert_eq!((error, part.is_some()), (pending.error.code(), pending.error == ErrorCode::None));
        let Some(part) = part else { return };
        let is_late = pending.wait_until + self.harness.config.settings.request_timeout <= now;
        self.members[at].is_muted = is_late;
        let may_fail = |code| {
            (pending.may_fail && code == ErrorCode::NotLeaderOrFollower.code())
                || (is_late && code == ErrorCode::RequestTimedOut.code())
        };
        match part.acknowledge_error_code {
            0 => assert!(
                pending.acknowledgements.is_empty() || (pending.is_acknowledged && pending.is_valid != Some(false))
            ),
            code if may_fail(code) => {}
            code => {
                assert!([ErrorCode::InvalidRecordState.code(), ErrorCode::InvalidRequest.code()].contains(&code));
                assert!(!pending.is_acknowledged && pending.is_valid != Some(true), "valid acknowledgements failed");
            }
        }
        let ranges = part.acquired_records.iter();
        let acquired =
            ranges.flat_map(|it| (it.first_offset..=it.last_offset).map(|offset| (offset, it.delivery_count)));
        match pending.acquired {
            _ if part.error_code != 0 => assert!(may_fail(part.error_code) && acquired.count() == 0),
            None => assert!(pending.wait_until <= now && acquired.count() == 0, "an empty response came early"),
            Some((lock, delivered)) => {
                assert_eq!(acquired.collect::<Vec<_>>(), delivered);
                let batches = &part.records.0;
                assert!(delivered.iter().all(|(offset, _)| batches.contains(&self.visible(*offset).unwrap().bytes)));
                assert!(
                    batches.len() <= 1
                        || batches.iter().map(Bytes::len).sum::<usize>() <= pending.fetch.max_bytes as usize
                );
                self.expiries.extend(delivered.first().map(|_| (lock, (now + LOCK, now + LOCK))));
            }
        }
    }

    fn check_at_rest(&mut self) {
        let now = self.harness.now.mono;
        self.harness.requests.handlers.shares.waits(now, &mut Vec::new());
        if !self.is_at_rest() {
            return;
        }
        let locks = self.records().locks().map(|(_, lock)| lock.id).collect_set();
        self.expiries.retain(|lock, _| locks.contains(lock));
        assert!(
            locks.iter().all(|lock| self.expiries.get(lock).is_some_and(|(_, latest)| now < *latest)),
            "a lock is overdue"
        );
        let has_records =
            self.available().next().is_some_and(|(at, _)| at < self.records().end().0 || self.free_locks() > 0);
        for member in &mut self.members {
            assert!(
                member.pending.as_ref().is_none_or(|it| now < it.wait_until && !has_records),
                "{:?}",
                member.pending
            );
            member.is_muted = false;
        }
        self.has_acknowledgements_in_flight = false;
    }
}

#[test]
fn share_partition_delivers_each_record_within_its_locks_and_limits() {
    model::check(160, 250, |draw| {
        let mut fixture = Fixture::new(draw);
        while fixture.draw.next_step() {
            fixture.step();
        }
    });
}
