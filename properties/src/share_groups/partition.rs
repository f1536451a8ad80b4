//! The deliveries and acknowledgements of one share group in one partition.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use tidelog_client::AcknowledgeType;
use tidelog_protocol::id::{ConnId, NodeId, RaftGroupId};

use crate::ownership::RequestKey;
use crate::violation::Violations;
use crate::{Details, Fact, Stamp, Subject};

/// A fetch can find nothing because another has just acquired the record. That one responds within this time, in
/// microseconds.
const RESPONSE_DELAY_MAX: u64 = 1_000_000;

/// An event that the checker has seen.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Moment {
    pub(super) sequence: u64,
    pub(super) stamp: Stamp,
    /// The time on the fastest of the brokers' clocks, in microseconds.
    pub(super) clock: u64,
}

#[derive(Debug)]
pub(super) struct Delivery {
    member: String,
    connection: (NodeId, ConnId),
    count: i16,
    requested: Moment,
    responded: Moment,
    /// The request that acquired the record or last renewed the lock. The lock's timer cannot have started earlier.
    locked: Moment,
    /// The duration of the lock, in microseconds.
    lock: u64,
}

impl Delivery {
    pub(super) fn new((key, member): (RequestKey, &str), count: i16, lock: u64, moments: [Moment; 2]) -> Self {
        let [requested, responded] = moments;
        let connection = (key.0, key.1);
        Self { member: member.to_owned(), connection, count, requested, responded, locked: requested, lock }
    }

    fn fact(&self, offset: i64) -> Fact {
        let Self { member, count, .. } = self;
        self.responded
            .stamp
            .fact(format!("ShareFetch gives offset {offset} to member {member}, with delivery count {count}"))
    }
}

/// A successful accept or reject.
#[derive(Debug)]
struct Finish {
    connection: (NodeId, ConnId),
    requested: Moment,
    responded: Moment,
    /// Whether the log still had the record at the response. The acknowledgement of a deleted record has no effect.
    was_retained: bool,
}

#[derive(Debug, Default)]
struct Record {
    deliveries: Vec<Delivery>,
    /// The sequence number of each member's latest request to release the record.
    releases: BTreeMap<String, u64>,
    /// Whether a member has tried to accept or reject it, or its history is incomplete because of a reset.
    may_be_finished: bool,
    /// The same, without the rejections.
    may_be_accepted: bool,
    /// The members that have sent any acknowledgement other than a renewal.
    acknowledgers: BTreeSet<String>,
    finish: Option<Finish>,
    /// The latest request or response that had the record.
    touched: Moment,
}

impl Record {
    fn last_delivery(&self) -> Option<&Delivery> {
        self.deliveries.iter().max_by_key(|delivery| delivery.count)
    }

    /// Whether the record may have reached the delivery limit. It was first acquired after the sequence number `floor`.
    fn may_be_exhausted(&self, floor: u64, (limit, losses): (i16, &[u64])) -> bool {
        let (count, since) = self.last_delivery().map_or((0, floor), |it| (it.count, it.requested.sequence));
        losses.iter().filter(|loss| **loss > since).count() >= usize::try_from(limit - count).unwrap_or(0)
    }

    /// Finds the delivery to another member whose lock must still be in force.
    fn holder(&self, next: &Delivery, session_ends: &BTreeMap<String, u64>) -> Option<&Delivery> {
        let previous = self.deliveries.iter().filter(|it| it.count < next.count).max_by_key(|it| it.count)?;
        (previous.member != next.member && self.is_locked(previous, next.responded, session_ends)).then_some(previous)
    }

    fn is_locked(&self, delivery: &Delivery, now: Moment, session_ends: &BTreeMap<String, u64>) -> bool {
        let ends = [&self.releases, session_ends].map(|ends| ends.get(&delivery.member));
        let is_released = ends.into_iter().flatten().any(|end| *end > delivery.requested.sequence);
        !is_released && now.clock < delivery.locked.clock + delivery.lock / 8 * 7
    }
}

/// A violation in a partition.
pub(super) struct Problem {
    rule: &'static str,
    offset: i64,
    /// Completes the sentence "The record ...".
    observed: String,
    expected: String,
    facts: Vec<Fact>,
}

impl Problem {
    pub(super) fn with(mut self, fact: Fact) -> Self {
        self.facts.push(fact);
        self
    }

    pub(super) fn report(self, group: &str, partition: RaftGroupId, violations: &mut Violations) {
        let Self { rule, offset, observed, expected, facts } = self;
        violations.add(rule, format!("{group} {partition}"), || {
            let sentence = format!("In share group {group}, offset {offset} of Raft group {partition} {observed}.");
            let details = Details::new(expected, format!("it {observed}"))
                .about([
                    Subject::ConsumerGroup(group.to_owned()),
                    Subject::RaftGroup(partition),
                    Subject::Offset(offset),
                ])
                .facts(facts);
            (sentence, details)
        });
    }
}

#[derive(Debug, Default)]
pub(super) struct Partition {
    records: BTreeMap<i64, Record>,
    /// The start offset of the latest reset, if that set one.
    start: Option<i64>,
    /// The sequence numbers of the resets that may still take effect. Nothing is checked while there are any.
    open_resets: BTreeSet<u64>,
    /// The sequence number at which the latest reset succeeded. An earlier request may have seen the old state.
    reset_at: u64,
    /// An overdue offset with the sequence number at which it was last touched, and the first fetch that missed it.
    overdue: Option<((i64, u64), Moment)>,
    /// The offsets that a member has tried to reject, and the offset and count of each delivery. Resets keep them.
    rejected: BTreeSet<i64>,
    counts: BTreeSet<(i64, i16)>,
}

impl Partition {
    pub(super) fn reset_requested(&mut self, now: Moment) {
        self.open_resets.insert(now.sequence);
    }

    pub(super) fn reset_refused(&mut self, requested: Moment) {
        self.open_resets.remove(&requested.sequence);
    }

    /// Forgets the deliveries. A reset that was requested earlier can no longer take effect.
    pub(super) fn reset(&mut self, start: Option<i64>, [requested, responded]: [Moment; 2]) {
        if !self.open_resets.contains(&requested.sequence) {
            return;
        }
        self.open_resets.retain(|other| *other > requested.sequence);
        self.records.retain(|_, record| record.touched.sequence > requested.sequence);
        for record in self.records.values_mut() {
            *record =
                Record { may_be_finished: true, may_be_accepted: true, touched: record.touched, ..Record::default() };
        }
        self.start = start;
        self.reset_at = responded.sequence;
    }

    pub(super) fn acknowledging(&mut self, offset: i64, kind: AcknowledgeType, member: &str, now: Moment) {
        let record = self.records.entry(offset).or_default();
        record.touched = now;
        record.may_be_finished |= matches!(kind, AcknowledgeType::Accept | AcknowledgeType::Reject);
        record.may_be_accepted |= kind == AcknowledgeType::Accept;
        if kind == AcknowledgeType::Reject {
            self.rejected.insert(offset);
        }
        if kind != AcknowledgeType::Renew {
            record.acknowledgers.insert(member.to_owned());
        }
        if kind == AcknowledgeType::Release {
            record.releases.insert(member.to_owned(), now.sequence);
        }
    }

    /// Records that a member gives up an offset because its batch has no record there.
    pub(super) fn reporting_gap(&mut self, offset: i64, member: &str) {
        self.records.entry(offset).or_default().acknowledgers.insert(member.to_owned());
    }

    /// Checks that no other member held a record throughout a successful acknowledgement.
    pub(super) fn check_holder(
        &self,
        offset: i64,
        member: &str,
        [requested, responded]: [Moment; 2],
        session_ends: &BTreeMap<String, u64>,
    ) -> Result<(), Problem> {
        let (Some(record), true) = (self.records.get(&offset), self.open_resets.is_empty()) else { return Ok(()) };
        let holder = record.last_delivery().filter(|it| {
            let is_earlier = it.responded.sequence < requested.sequence && it.member != member;
            is_earlier && !record.acknowledgers.contains(&it.member) && record.is_locked(it, responded, session_ends)
        });
        let Some(holder) = holder else { return Ok(()) };
        let arrival = requested.stamp.fact(format!("Member {member} acknowledges offset {offset}"));
        Err(Problem {
            rule: "foreign-acknowledgement",
            offset,
            observed: format!("was acknowledged by member {member} while member {} held it", holder.member),
            expected: "INVALID_RECORD_STATE".to_owned(),
            facts: vec![holder.fact(offset), arrival, responded.stamp.fact("The leader confirms the acknowledgement")],
        })
    }

    pub(super) fn acknowledged(
        &mut self,
        (offset, kind): (i64, AcknowledgeType),
        (key, member): (RequestKey, &str),
        [requested, responded]: [Moment; 2],
        log_start: i64,
    ) {
        let Some(record) = self.records.get_mut(&offset) else { return };
        match kind {
            _ if requested.sequence < self.reset_at => {}
            AcknowledgeType::Accept | AcknowledgeType::Reject => {
                let was_retained = offset >= log_start;
                record.finish.get_or_insert(Finish { connection: (key.0, key.1), requested, responded, was_retained });
            }
            AcknowledgeType::Renew => {
                let own = record.deliveries.iter_mut().rfind(|delivery| delivery.member == member);
                own.into_iter().for_each(|delivery| delivery.locked = requested);
            }
            _ => {}
        }
    }

    pub(super) fn delivered(
        &mut self,
        offset: i64,
        delivery: Delivery,
        limit: Option<i16>,
        session_ends: &BTreeMap<String, u64>,
    ) -> Result<(), Problem> {
        let record = self.records.entry(offset).or_default();
        record.touched = delivery.responded;
        self.counts.insert((offset, delivery.count));
        if delivery.requested.sequence < self.reset_at {
            record.may_be_finished = true;
            record.may_be_accepted = true;
            return Ok(());
        }
        let result = check_delivery(offset, record, &delivery, limit, session_ends);
        record.deliveries.push(delivery);
        if self.open_resets.is_empty() { result } else { Ok(()) }
    }

    /// Checks a fetch that has found no record. Records from `log_start` on that were last touched before the time
    /// `since` must have been available.
    pub(super) fn found_nothing(
        &mut self,
        (log_start, since): (i64, u64),
        limits: (i16, &[u64]),
        requested: Moment,
    ) -> Result<(), Problem> {
        let is_overdue = |record: &Record| {
            let is_unfinished = !record.may_be_finished && !record.deliveries.is_empty();
            is_unfinished && record.touched.stamp.at < since && !record.may_be_exhausted(0, limits)
        };
        let overdue = self.records.range(log_start..).find(|(_, record)| is_overdue(record));
        let (Some((&offset, record)), true) = (overdue, self.open_resets.is_empty()) else { return Ok(()) };
        let state = (offset, record.touched.sequence);
        self.overdue.take_if(|(known, _)| *known != state);
        let (_, first) = *self.overdue.get_or_insert((state, requested));
        if requested.stamp.at < first.stamp.at + RESPONSE_DELAY_MAX {
            return Ok(());
        }
        let misses =
            [first, requested].map(|it| it.stamp.fact("A ShareFetch for the partition arrives, and gets nothing"));
        Err(Problem {
            rule: "share-late",
            offset,
            observed: "was not delivered again, although its lock had expired".to_owned(),
            expected: "the next fetch receives the record".to_owned(),
            facts: record.last_delivery().map(|it| it.fact(offset)).into_iter().chain(misses).collect(),
        })
    }

    /// Returns an offset from which the group has had to finish every record since its latest reset.
    fn known_start(&self, from_earliest: bool) -> Option<i64> {
        if !self.open_resets.is_empty() {
            return None;
        }
        let first_delivered = self.records.iter().find(|(_, record)| !record.deliveries.is_empty()).map(|it| *it.0);
        self.start.or(from_earliest.then_some(0)).or(first_delivered)
    }

    /// Returns whether a finished record can only have been rejected or have reached the delivery limit.
    pub(super) fn needs_dead_letter(&self, from_earliest: bool) -> impl Fn(i64) -> bool {
        let start = self.known_start(from_earliest);
        move |offset| {
            start.is_some_and(|start| start <= offset) && self.records.get(&offset).is_none_or(|it| !it.may_be_accepted)
        }
    }

    /// Returns the offsets whose accept or reject a leader has confirmed before their deletion, if they were deleted.
    pub(super) fn confirmed(&self) -> impl Iterator<Item = &i64> {
        self.records.iter().filter(|(_, it)| it.finish.as_ref().is_some_and(|it| it.was_retained)).map(|it| it.0)
    }

    /// Returns whether a member may have rejected the record after the delivery with this count.
    pub(super) fn may_be_rejected(&self, offset: i64, count: i16) -> bool {
        // A late rejection also applies to a later delivery whose response was lost.
        self.rejected.contains(&offset) && self.counts.range((offset, 1)..=(offset, count.max(1))).next().is_some()
    }

    /// Returns whether the record may have reached the delivery limit without being accepted.
    pub(super) fn may_have_reached_limit(&self, offset: i64, limits: (i16, &[u64])) -> bool {
        self.reset_at > 0
            || !self.open_resets.is_empty()
            || self.records.get(&offset).unwrap_or(&Record::default()).may_be_exhausted(0, limits)
    }

    /// Describes a violation that concerns the record's dead letter.
    pub(super) fn letter_problem(&self, rule: &'static str, offset: i64, [observed, expected]: [String; 2]) -> Problem {
        let record = self.records.get(&offset);
        let delivery = record.and_then(Record::last_delivery).map(|it| it.fact(offset));
        let finish = record.and_then(|it| it.finish.as_ref());
        let finish = finish.map(|it| it.responded.stamp.fact(format!("The leader confirms that {offset} is finished")));
        Problem { rule, offset, observed, expected, facts: delivery.into_iter().chain(finish).collect() }
    }

    /// Checks that each of the offsets, which the start offset has passed, had a reason to be finished.
    pub(super) fn check_finished(
        &self,
        offsets: &[i64],
        from_earliest: bool,
        limits: (i16, &[u64]),
        now: Moment,
    ) -> Result<(), Problem> {
        let Some(start) = self.known_start(from_earliest) else { return Ok(()) };
        let unseen = Record::default();
        // Records are first acquired in the order of their offsets.
        let mut floor = 0;
        for &offset in offsets.iter().filter(|offset| **offset >= start) {
            let record = self.records.get(&offset).unwrap_or(&unseen);
            if !record.may_be_finished && !record.may_be_exhausted(floor, limits) {
                let count = record.last_delivery().map_or(0, |it| it.count);
                let passed = now.stamp.fact(format!("The group's start offset is above {offset}"));
                return Err(Problem {
                    rule: "share-skip",
                    offset,
                    observed: format!(
                        "was dropped after {count} of {} deliveries, without an accept or reject",
                        limits.0
                    ),
                    expected: "the record is delivered again".to_owned(),
                    facts: record.last_delivery().map(|it| it.fact(offset)).into_iter().chain([passed]).collect(),
                });
            }
            floor = record.deliveries.iter().find(|it| it.count == 1).map_or(floor, |it| it.requested.sequence);
        }
        Ok(())
    }

    pub(super) fn check_committed(&self, range: Range<i64>, committed: &[i64]) -> Result<(), Problem> {
        let records = self.records.iter().filter(|(offset, _)| range.contains(offset));
        let mut aborted = records.filter(|(offset, _)| committed.binary_search(offset).is_err());
        let Some((offset, delivery)) = aborted.find_map(|(offset, it)| Some((*offset, it.last_delivery()?))) else {
            return Ok(());
        };
        Err(Problem {
            rule: "aborted-read",
            offset,
            observed: "was delivered with read_committed, although it is not a committed record".to_owned(),
            expected: "the group skips the offset".to_owned(),
            facts: vec![delivery.fact(offset)],
        })
    }
}

fn check_delivery(
    offset: i64,
    record: &Record,
    next: &Delivery,
    limit: Option<i16>,
    session_ends: &BTreeMap<String, u64>,
) -> Result<(), Problem> {
    let problem = |rule, observed: String, expected: String, earlier: Vec<Fact>| {
        Err(Problem {
            rule,
            offset,
            observed,
            expected,
            facts: earlier.into_iter().chain([next.fact(offset)]).collect(),
        })
    };
    let count = next.count;
    // The requests of one connection are processed in order, and the acknowledgements of a fetch come first.
    let precedes = |it: &&Finish| {
        let since = if it.connection == next.connection { it.requested } else { it.responded };
        since.sequence <= next.requested.sequence
    };
    if let Some(finish) = record.finish.as_ref().filter(precedes) {
        let fact = finish.responded.stamp.fact(format!("The leader confirms the accept or reject of offset {offset}"));
        let observed = "was delivered again after a member had accepted or rejected it".to_owned();
        return problem("redelivered", observed, "no further delivery".to_owned(), vec![fact]);
    }
    let limit = limit.unwrap_or(i16::MAX);
    if !(1..=limit).contains(&count) {
        let expected = format!("a delivery count from 1 to {limit}");
        return problem("delivery-count", format!("was delivered with count {count}"), expected, Vec::new());
    }
    let conflicts =
        |it: &&Delivery| it.count == count || (it.count > count && it.responded.sequence < next.requested.sequence);
    if let Some(earlier) = record.deliveries.iter().find(conflicts) {
        let observed = format!("was delivered with count {count} after count {}", earlier.count);
        let expected = format!("a delivery count above {}", earlier.count);
        return problem("delivery-count", observed, expected, vec![earlier.fact(offset)]);
    }
    if let Some(holder) = record.holder(next, session_ends) {
        let observed = format!("was delivered to member {} while member {} held it", next.member, holder.member);
        let expected = format!("the lock lasts for {} ms", holder.lock / 1_000);
        let locked = holder.locked.stamp.fact("The request arrives that starts or renews the lock");
        return problem("lock-broken", observed, expected, vec![locked, holder.fact(offset)]);
    }
    Ok(())
}
