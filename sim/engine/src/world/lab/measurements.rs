//! Computes the measures and the timeline of a lab run from its ledger and from the world's counters.

use std::collections::BTreeMap;

use tidelog_protocol::id::{NodeId, RaftGroupId};

use super::balance::Shares;
use super::majorities::Majorities;
use crate::scenario::lab::measures::{Expectation, Measure};
use crate::workload::ledger::{Entry, Fate, Ledger, Partition, SendResult};
use crate::world::network::Sent;

/// The measures that count records which never reach the log or a consumer.
pub(crate) const LOSSES: [Measure; 6] =
    [Measure::Lost, Measure::Unreadable, Measure::Missed, Measure::Expired, Measure::Failed, Measure::Unknown];

/// The results of a lab run. Times are in microseconds since the start of the experiment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Measurements {
    values: BTreeMap<Measure, u64>,
    unbounded_losses: Vec<Measure>,
    /// One entry for each [`Interval::LENGTH`] of the experiment.
    pub timeline: Vec<Interval>,
    /// The faults that fired, in order.
    pub faults: Vec<FiredFault>,
    /// Sentences that explain the measures, such as why records failed.
    pub notes: Vec<String>,
}

/// The outcomes of the records that were due in one interval, and the events in it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Interval {
    /// The number of records that were due.
    pub sent: u64,
    /// The number of those that were acknowledged, at any time.
    pub acknowledged: u64,
    /// The median time until their acknowledgement.
    pub latency_p50: Option<u64>,
    /// The longest time until their acknowledgement.
    pub latency_max: Option<u64>,
    /// The longest time until a consumer had processed one of them.
    pub delivery_max: Option<u64>,
    /// The number of acknowledgements that arrived in the interval, for records of any interval.
    pub throughput: u64,
    /// The number of won elections.
    pub elections: u64,
    /// The number of faults that were active at some time in the interval.
    pub faults: u64,
    /// The highest lag of any consumer or group, in records. `None` without a consumer.
    pub lag: Option<u64>,
    /// The number of rebalances that completed.
    pub rebalances: u64,
}

impl Interval {
    /// The length of an interval, in microseconds.
    pub const LENGTH: u64 = 100_000;
}

/// A fault that fired.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FiredFault {
    /// Its kind and target as the file spells them.
    pub label: String,
    /// When it fired.
    pub at: u64,
    /// How long it lasted.
    pub lasts: u64,
    /// The periods in which it was in effect. A fault with several victims has one for each.
    pub(crate) periods: Vec<FaultPeriod>,
}

/// A time in which a fault was in effect. It is empty for a fault that is over at once.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct FaultPeriod {
    /// The name of the broker or client, if the fault has struck one.
    pub(crate) victim: Option<String>,
    pub(crate) from: u64,
    pub(crate) to: u64,
}

/// Counts the work of the brokers during the experiment.
#[derive(Debug, Default)]
pub(in crate::world) struct Counters {
    pub(super) is_counting: bool,
    /// The time, the Raft group and the winner of each election.
    pub(super) elections: Vec<(u64, RaftGroupId, NodeId)>,
    /// The syncs of each broker, by its id.
    pub(super) syncs: BTreeMap<u32, u64>,
    pub(super) has_racks: bool,
    pub(in crate::world) majorities: Majorities,
    pub(super) shares: Vec<Shares>,
}

impl Counters {
    pub(in crate::world) fn on_leader_change(&mut self, now: u64, group: RaftGroupId, leader: NodeId) {
        self.elections.extend(self.is_counting.then_some((now, group, leader)));
    }

    pub(in crate::world) fn on_sync(&mut self, node: u32) {
        if self.is_counting {
            *self.syncs.entry(node).or_default() += 1;
        }
    }
}

impl Measurements {
    /// Returns the value of a measure, or `None` if the run has none, such as a latency without any acknowledgement.
    pub fn get(&self, measure: Measure) -> Option<u64> {
        self.values.get(&measure).copied()
    }

    /// Returns a warning for each measure of loss that is above 0, and that `[expect]` does not bound.
    pub fn warnings(&self) -> Vec<String> {
        LOSSES.iter().filter_map(|measure| self.warning(*measure)).collect()
    }

    pub(crate) fn warning(&self, measure: Measure) -> Option<String> {
        if !self.unbounded_losses.contains(&measure) {
            return None;
        }
        let name = measure.name();
        Some(format!(
            "The measure {name} is {} ({}), and the file does not bound it. Add `{name} = 0` or `{name}_max` to \
             [expect].",
            self.get(measure)?,
            measure.about().to_lowercase()
        ))
    }

    /// Measures a run at the time `now`. `was_read` says whether its final read is over.
    pub(super) fn new(
        ledger: &Ledger,
        counters: &Counters,
        sent: &Sent,
        fired: &[FiredFault],
        now: u64,
        was_read: bool,
    ) -> Self {
        let mut it = Self::default();
        let Some((start, end)) = ledger.window else { return it };
        let end = end.min(now);
        it.faults = fired.to_vec();
        for fault in &mut it.faults {
            fault.lasts = fault.lasts.min(end.saturating_sub(fault.at));
            fault.at -= start;
            for period in &mut fault.periods {
                period.from -= start;
                period.to = period.to.min(end) - start;
            }
        }
        it.timeline = timeline(ledger, counters, &it.faults, start, end);
        it.notes = ledger.notes.values().cloned().collect();
        if ledger.window.is_some_and(|(_, end)| now >= end) {
            it.notes.extend(note_cut_short(fired, end));
        }
        it.measure_lag(ledger, start, end);
        it.measure_groups(ledger, start, end);
        it.measure_placement(counters, sent);
        it.measure_sends(ledger, now);
        it.measure_deliveries(ledger, was_read);
        if was_read {
            it.measure_log(ledger);
        }
        it.values.extend([
            (Measure::Elections, counters.elections.len() as u64),
            (Measure::Messages, sent.links.values().map(|[messages, _]| messages).sum()),
            (Measure::Bytes, sent.links.values().map(|[_, bytes]| bytes).sum()),
            (Measure::Syncs, counters.syncs.values().sum()),
        ]);
        it
    }

    fn measure_placement(&mut self, counters: &Counters, sent: &Sent) {
        for shares in &counters.shares {
            if let Some(imbalance) = shares.imbalance() {
                let worst = self.values.entry(shares.measure).or_default();
                *worst = imbalance.max(*worst);
            }
        }
        if counters.has_racks {
            self.values.insert(Measure::RackBytes, sent.rack_bytes.values().sum());
        }
        if let Some(outages) = counters.majorities.outages {
            self.values.insert(Measure::Outages, outages);
            self.values.insert(Measure::WithoutMajority, counters.majorities.worst.len() as u64);
        }
    }

    fn measure_sends(&mut self, ledger: &Ledger, now: u64) {
        let entries = || ledger.entries.values();
        let latencies: Vec<u64> = entries().filter_map(latency).collect();
        let sent = ledger.entries.len() as u64;
        let acknowledged = latencies.len() as u64;
        let failed = entries().filter(|entry| matches!(entry.result, Some((_, SendResult::Failed)))).count() as u64;
        self.values.extend([
            (Measure::Sent, sent),
            (Measure::Acknowledged, acknowledged),
            (Measure::Failed, failed),
            (Measure::Unknown, sent - acknowledged - failed),
        ]);
        self.add_percentiles([Measure::LatencyP50, Measure::LatencyP99, Measure::LatencyMax], latencies);
        self.values.extend(longest_wait(ledger, now).map(|(length, ..)| (Measure::Unavailable, length)));
    }

    fn measure_deliveries(&mut self, ledger: &Ledger, was_read: bool) {
        if ledger.subscribers.is_empty() {
            return;
        }
        let delays: Vec<u64> = deliveries(ledger).map(|(entry, at)| at - entry.due).collect();
        self.values.insert(Measure::Received, delays.len() as u64);
        let all: usize = ledger.subscribers.iter().map(|it| it.deliveries.len()).sum();
        self.values.insert(Measure::Redelivered, (all - delays.len()) as u64);
        self.add_percentiles([Measure::DeliveryP50, Measure::DeliveryP99, Measure::DeliveryMax], delays);
        if !was_read {
            return;
        }
        let [mut missed, mut expired] = [0; 2];
        for (id, entry) in &ledger.entries {
            let readers = ledger.subscribers.iter().filter(|it| it.topic == entry.partition.0);
            let unread = readers.filter(|it| !it.received.contains_key(id)).count() as u64;
            match ledger.fate(entry) {
                Some(Fate::Stored) => missed += unread,
                Some(Fate::Deleted) => expired += unread,
                Some(Fate::Lost | Fate::Unreadable) | None => {}
            }
        }
        self.values.extend([(Measure::Missed, missed), (Measure::Expired, expired)]);
    }

    fn measure_lag(&mut self, ledger: &Ledger, start: u64, end: u64) {
        let mut at_end = None;
        for subscriber in &ledger.subscribers {
            let mut changes = subscriber.lag.changes.iter().peekable();
            let mut lag = 0;
            for (number, interval) in (1..).zip(&mut self.timeline) {
                let until = end.min(start + number * Interval::LENGTH);
                interval.lag = interval.lag.max(Some(lag));
                while let Some((_, changed)) = changes.next_if(|(at, _)| *at < until) {
                    lag = *changed;
                    interval.lag = interval.lag.max(Some(lag));
                }
            }
            at_end = at_end.max(Some(lag));
        }
        self.values.extend(self.timeline.iter().filter_map(|it| it.lag).max().map(|lag| (Measure::LagMax, lag)));
        self.values.extend(at_end.map(|lag| (Measure::LagEnd, lag)));
    }

    fn measure_groups(&mut self, ledger: &Ledger, start: u64, end: u64) {
        for group in ledger.groups.values() {
            for (at, ..) in group.rebalances.iter().filter(|(at, ..)| (start..end).contains(at)) {
                self.timeline[((at - start) / Interval::LENGTH) as usize].rebalances += 1;
            }
        }
        if ledger.members.iter().any(|member| member.group.is_some()) {
            self.values.insert(Measure::Rebalances, self.timeline.iter().map(|it| it.rebalances).sum());
        }
        for partitions in ledger.subscribers.iter().map(|it| &it.ownerships).filter(|it| !it.is_empty()) {
            *self.values.entry(Measure::Reassigned).or_default() +=
                partitions.iter().map(|it| it.handovers).sum::<u64>();
            let ended = partitions.iter().flat_map(|it| &it.pauses).map(|(from, to)| to - from);
            let open = partitions.iter().filter_map(|it| Some(end.saturating_sub(it.paused_at?)));
            let pauses: Vec<u64> = ended.chain(open).collect();
            let longest = pauses.iter().copied().max().unwrap_or(0);
            let mean = pauses.iter().sum::<u64>() / partitions.len() as u64;
            for (measure, value) in [(Measure::PauseMax, longest), (Measure::PausedPerPartition, mean)] {
                let worst = self.values.entry(measure).or_default();
                *worst = value.max(*worst);
            }
        }
    }

    fn measure_log(&mut self, ledger: &Ledger) {
        let [mut lost, mut unreadable, mut duplicated] = [0; 3];
        for entry in ledger.entries.values() {
            duplicated += entry.copies.saturating_sub(1);
            lost += u64::from(ledger.fate(entry) == Some(Fate::Lost));
            unreadable += u64::from(ledger.fate(entry) == Some(Fate::Unreadable));
        }
        self.values.extend([
            (Measure::Lost, lost),
            (Measure::Unreadable, unreadable),
            (Measure::Duplicated, duplicated),
        ]);
    }

    /// Notes the measures of loss that are above 0 and have no expectation.
    pub(super) fn find_unbounded_losses(&mut self, ledger: &Ledger, expectations: &[Expectation]) {
        for measure in LOSSES {
            // A record whose result is unknown may well be in the log.
            let is_loss = measure != Measure::Unknown
                || ledger.entries.values().any(|it| {
                    it.copies == 0 && !matches!(it.result, Some((_, SendResult::Acknowledged(_) | SendResult::Failed)))
                });
            if self.get(measure) > Some(0) && is_loss && expectations.iter().all(|it| it.measure != measure) {
                self.unbounded_losses.push(measure);
            }
        }
    }

    fn add_percentiles(&mut self, measures: [Measure; 3], mut values: Vec<u64>) {
        values.sort_unstable();
        for (measure, percent) in measures.into_iter().zip([50, 99, 100]) {
            self.values.extend(percentile(&values, percent).map(|value| (measure, value)));
        }
    }
}

/// Names the faults that would have lasted beyond the time `end`.
fn note_cut_short(fired: &[FiredFault], end: u64) -> Option<String> {
    let mut labels: Vec<&str> = Vec::new();
    for fault in fired {
        if fault.lasts > end.saturating_sub(fault.at) && !labels.contains(&fault.label.as_str()) {
            labels.push(&fault.label);
        }
    }
    let noun = if labels.len() == 1 { "fault" } else { "faults" };
    (!labels.is_empty()).then(|| format!("The end of `duration` cuts the {noun} `{}` short.", labels.join("`, `")))
}

/// Returns the nearest-rank percentile of sorted values.
pub(crate) fn percentile(sorted: &[u64], percent: usize) -> Option<u64> {
    sorted.get((sorted.len() * percent).div_ceil(100).checked_sub(1)?).copied()
}

pub(super) fn latency(entry: &Entry) -> Option<u64> {
    if let Some((at, SendResult::Acknowledged(_))) = entry.result { Some(at - entry.due) } else { None }
}

/// Returns each first delivery of a record to a subscriber, with its time.
fn deliveries(ledger: &Ledger) -> impl Iterator<Item = (&Entry, u64)> {
    ledger.subscribers.iter().flat_map(|it| &it.received).map(|(id, at)| (&ledger.entries[id], *at))
}

/// Returns the longest time in which a partition had been sent a record and acknowledged none, its end, and that
/// partition. A failed send does not end that time, but the death of the last waiting producer does.
pub(super) fn longest_wait(ledger: &Ledger, now: u64) -> Option<(u64, u64, Partition)> {
    let mut partitions: BTreeMap<Partition, Vec<&Entry>> = BTreeMap::new();
    ledger.entries.values().for_each(|entry| partitions.entry(entry.partition).or_default().push(entry));
    let waits = partitions.iter().map(|(partition, entries)| {
        let (length, end) = longest_wait_of(entries, now);
        (length, end, *partition)
    });
    waits.max()
}

fn longest_wait_of(entries: &[&Entry], now: u64) -> (u64, u64) {
    let ends = entries.iter().map(|entry| entry.result.unwrap_or((now, SendResult::Unknown)));
    let mut events: Vec<(u64, Option<SendResult>)> = entries.iter().map(|entry| (entry.sent, None)).collect();
    events.extend(ends.map(|(at, result)| (at, Some(result))));
    // The sort is stable, so a send stays before its own end.
    events.sort_by_key(|(at, _)| *at);
    let mut longest = (0, 0);
    let mut pending = 0;
    let mut since = None;
    for (at, result) in events {
        longest = longest.max((at - *since.get_or_insert(at), at));
        pending += if result.is_some() { -1 } else { 1 };
        match result {
            Some(SendResult::Acknowledged(_) | SendResult::Abandoned) if pending == 0 => since = None,
            Some(SendResult::Acknowledged(_)) => since = Some(at),
            _ => {}
        }
    }
    longest
}

fn timeline(ledger: &Ledger, counters: &Counters, faults: &[FiredFault], start: u64, end: u64) -> Vec<Interval> {
    let mut timeline = vec![Interval::default(); (end - start).div_ceil(Interval::LENGTH) as usize];
    let mut latencies = vec![Vec::new(); timeline.len()];
    let index = |at: u64| ((at - start) / Interval::LENGTH) as usize;
    let mut update =
        |index: usize, change: &dyn Fn(&mut Interval)| timeline.get_mut(index).into_iter().for_each(change);
    for entry in ledger.entries.values() {
        update(index(entry.due), &|it| it.sent += 1);
        if let Some((latency, latencies)) = latency(entry).zip(latencies.get_mut(index(entry.due))) {
            latencies.push(latency);
            update(index(entry.due + latency), &|it| it.throughput += 1);
        }
    }
    for (entry, at) in deliveries(ledger) {
        update(index(entry.due), &|it| it.delivery_max = it.delivery_max.max(Some(at - entry.due)));
    }
    counters.elections.iter().for_each(|(at, ..)| update(index(*at), &|it| it.elections += 1));
    for fault in faults {
        // The periods start in order, and a fault counts once in an interval that several of them touch.
        let mut uncounted = 0;
        for period in &fault.periods {
            let after = index(start + period.to.saturating_sub(1).max(period.from)) + 1;
            (index(start + period.from).max(uncounted)..after).for_each(|index| update(index, &|it| it.faults += 1));
            uncounted = after.max(uncounted);
        }
    }
    for (interval, mut latencies) in timeline.iter_mut().zip(latencies) {
        latencies.sort_unstable();
        interval.acknowledged = latencies.len() as u64;
        interval.latency_p50 = percentile(&latencies, 50);
        interval.latency_max = latencies.last().copied();
    }
    timeline
}
