//! Checks ListOffsets results and `OFFSET_OUT_OF_RANGE` errors: end offsets never decrease, the log start offset
//! advances only through retention or DeleteRecords, and timestamp lookups find the right record.
//!
//! Brokers serve these requests behind a read barrier, so a response must reflect everything that any client observed
//! before the request was sent.

use std::collections::BTreeMap;

use super::view::{OffsetLookup, Partition, View};
use crate::Details;
use crate::history::{OpId, Outcome, Process, Record, Which};
use crate::violation::Violations;

pub(super) fn check(view: &View<'_>, partition: &Partition<'_>, violations: &mut Violations, work: &mut u64) {
    if partition.lookups.is_empty() && partition.out_of_range.is_empty() {
        return;
    }
    check_monotonic(view, partition, violations, work);
    check_not_stale(view, partition, violations, work);
    check_time_lookups(view, partition, violations, work);
}

/// Checks the start and end offsets against deletions, the final read, and the same client's earlier lookups.
fn check_monotonic(view: &View<'_>, partition: &Partition<'_>, violations: &mut Violations, work: &mut u64) {
    let name = partition.name();
    let mut highest: BTreeMap<(Process, bool), OffsetLookup<'_>> = BTreeMap::new();
    let final_end = final_end(partition);
    for lookup in &partition.lookups {
        *work += 1;
        let earliest = match lookup.which {
            Which::Earliest => true,
            Which::Latest => false,
            Which::Time(_) => continue,
        };
        let Some(offset) = lookup.offset else {
            violations.add("unexplained", name.clone(), || {
                (
                    format!("ListOffsets for the start or end of {name} succeeded without returning an offset."),
                    Details::new("an offset", "none").about(partition.subjects(None)).facts(view.facts(lookup.id)),
                )
            });
            continue;
        };
        if earliest {
            check_log_start(view, partition, lookup, offset, violations);
        }
        if let Some((end, poll)) = final_end.filter(|&(end, _)| end < offset && !partition.deleted) {
            violations.add("latest-goes-back", name.clone(), || {
                (
                    format!(
                        "ListOffsets returned offset {offset} for {name}, but the final read found the end of the \
                         log at offset {end}."
                    ),
                    Details::new(format!("a log end offset of at least {offset}"), format!("offset {end}"))
                        .about(partition.subjects(end))
                        .facts(view.facts(lookup.id))
                        .facts(view.facts(poll)),
                )
            });
        }
        let key = (lookup.record.process, earliest);
        let before = highest.get(&key).copied();
        if before.is_none_or(|before| before.offset <= lookup.offset) {
            highest.insert(key, *lookup);
        }
        let ended = |before: &OffsetLookup<'_>| {
            before.record.completed.as_ref().is_some_and(|(moment, _)| moment.seq < lookup.record.invoked.seq)
        };
        let Some(before) = before.filter(|before| before.offset > lookup.offset && ended(before)) else {
            continue;
        };
        let (kind, end) = if earliest { ("retention", "start") } else { ("latest-goes-back", "end") };
        violations.add(kind, name.clone(), || {
            (
                format!(
                    "The log {end} offset of {name} went back from {} to {offset} between two lookups by one client.",
                    before.offset.unwrap_or(offset)
                ),
                Details::new(
                    format!("offset {} or higher", before.offset.unwrap_or(offset)),
                    format!("offset {offset}"),
                )
                .about(partition.subjects(offset))
                .facts(view.facts(before.id))
                .facts(view.facts(lookup.id)),
            )
        });
    }
}

/// Returns the log end offset that the final read found, and the poll that reached it.
fn final_end(partition: &Partition<'_>) -> Option<(i64, OpId)> {
    let finals = partition.polls.iter().filter(|polled| polled.poll.is_final);
    let final_end = finals.max_by_key(|polled| (polled.next, polled.id));
    // A final reader that stopped short of the latest offset it had looked up does not show where the log ends.
    let goal = |reader: Process| {
        let latest = partition.lookups.iter().filter(|lookup| lookup.which == Which::Latest);
        latest.filter(|lookup| lookup.record.process == reader).filter_map(|lookup| lookup.offset).max()
    };
    final_end
        .filter(|last| goal(last.record.process).is_none_or(|goal| goal <= last.next))
        .map(|last| (last.next, last.id))
}

/// Checks that a returned log start offset is consistent with retention and DeleteRecords.
fn check_log_start(
    view: &View<'_>,
    partition: &Partition<'_>,
    lookup: &OffsetLookup<'_>,
    offset: i64,
    violations: &mut Violations,
) {
    let name = partition.name();
    if offset > partition.deletable_below {
        violations.add("retention", name.clone(), || {
            (
                format!(
                    "The log start offset of {name} is {offset}, but neither retention nor DeleteRecords \
                     allowed the records below it to be deleted."
                ),
                Details::new(
                    format!("a log start offset up to {}", partition.deletable_below),
                    format!("offset {offset}"),
                )
                .about(partition.subjects(offset))
                .facts(view.facts(lookup.id)),
            )
        });
    }
    let earlier = partition.deletions.partition_point(|(seq, ..)| *seq < lookup.record.invoked.seq);
    let deleted = partition.deletions[..earlier].last().filter(|(_, start, _)| offset < *start);
    if let Some((_, start, id)) = deleted {
        violations.add("deletion-forgotten", name.clone(), || {
            (
                format!(
                    "The records of {name} below offset {start} were deleted, but ListOffsets later returned \
                     log start offset {offset}."
                ),
                Details::new(format!("a log start offset of at least {start}"), format!("offset {offset}"))
                    .about(partition.subjects(offset))
                    .facts(view.facts(*id))
                    .facts(view.facts(lookup.id)),
            )
        });
    }
}

/// Checks latest offsets and out-of-range errors against the highest offset that any client had observed before.
fn check_not_stale(view: &View<'_>, partition: &Partition<'_>, violations: &mut Violations, work: &mut u64) {
    let observed = observed_ends(partition);
    let mut highest: Vec<(i64, OpId)> = Vec::with_capacity(observed.len());
    for (_, end, id) in &observed {
        *work += 1;
        let before = highest.last().copied().filter(|(before, _)| before >= end);
        highest.push(before.unwrap_or((*end, *id)));
    }
    let name = partition.name();
    for (id, poll, record) in &partition.out_of_range {
        *work += 1;
        let before = observed.partition_point(|(seq, ..)| *seq < record.invoked.seq);
        let known = before.checked_sub(1).map(|at| highest[at]).filter(|(end, _)| poll.from_offset <= *end);
        let Some((end, why)) = known.filter(|_| poll.from_offset >= partition.deletable_below && !partition.deleted)
        else {
            continue;
        };
        violations.add("false-out-of-range", name.clone(), || {
            (
                format!(
                    "A fetch from {name} at offset {} failed with OFFSET_OUT_OF_RANGE, but that offset cannot \
                     have been deleted and the log was known to reach offset {end}.",
                    poll.from_offset
                ),
                Details::new(format!("a fetch at offset {} succeeds", poll.from_offset), "OFFSET_OUT_OF_RANGE")
                    .about(partition.subjects(poll.from_offset))
                    .facts(view.facts(why))
                    .facts(view.facts(*id)),
            )
        });
    }
    for lookup in partition.lookups.iter().filter(|lookup| lookup.which == Which::Latest) {
        *work += 1;
        let before = observed.partition_point(|(seq, ..)| *seq < lookup.record.invoked.seq);
        let Some((end, id)) = before.checked_sub(1).map(|at| highest[at]) else {
            continue;
        };
        let Some(offset) = lookup.offset.filter(|offset| *offset < end && !partition.deleted) else {
            continue;
        };
        violations.add("latest-goes-back", name.clone(), || {
            (
                format!(
                    "{name} was known to reach offset {end}, but ListOffsets later returned log end offset {offset}."
                ),
                Details::new(format!("offset {end} or higher"), format!("offset {offset}"))
                    .about(partition.subjects(offset))
                    .facts(view.facts(id))
                    .facts(view.facts(lookup.id)),
            )
        });
    }
}

/// Returns each log end offset that an operation showed, in the order of completion, with its sequence number.
fn observed_ends(partition: &Partition<'_>) -> Vec<(u64, i64, OpId)> {
    let mut observed: Vec<(u64, i64, OpId)> = Vec::new();
    let mut observe = |record: &Record, end: i64, id: OpId| {
        if let Some((moment, _)) = &record.completed {
            observed.push((moment.seq, end, id));
        }
    };
    for sent in partition.sends.iter().filter(|sent| sent.acknowledged()) {
        sent.ack_offset().into_iter().for_each(|offset| observe(sent.record, offset.saturating_add(1), sent.id));
    }
    for polled in &partition.polls {
        polled
            .records
            .last()
            .into_iter()
            .for_each(|last| observe(polled.record, last.offset.saturating_add(1), polled.id));
    }
    for lookup in partition.lookups.iter().filter(|lookup| lookup.which == Which::Latest) {
        lookup.offset.into_iter().for_each(|offset| observe(lookup.record, offset, lookup.id));
    }
    observed.sort_unstable();
    observed
}

fn check_time_lookups(view: &View<'_>, partition: &Partition<'_>, violations: &mut Violations, work: &mut u64) {
    let name = partition.name();
    let mut highest = i64::MIN;
    let mut latest_so_far = Vec::with_capacity(partition.known.len());
    for observation in partition.seen.values() {
        *work += 1;
        highest = highest.max(observation.timestamp);
        latest_so_far.push(highest);
    }
    let observed = KnownOffsets::new(partition, work);
    for lookup in &partition.lookups {
        *work += 1;
        let Which::Time(wanted) = lookup.which else { continue };
        let mut report = |message: String, observed: String, at: Option<i64>| {
            violations.add("time-lookup", name.clone(), || {
                let there = at.and_then(|at| view.read(partition.seen.get(&at)?.poll, at));
                let details = Details::new(format!("the first record at or after timestamp {wanted}"), observed);
                (message, details.about(partition.subjects(at)).facts(view.facts(lookup.id)).facts(there))
            });
        };
        let found = lookup.offset.and_then(|offset| Some((offset, partition.seen.get(&offset)?)));
        if let Some((offset, observation)) = found {
            let stamp = observation.timestamp;
            if stamp < wanted || lookup.timestamp.is_some_and(|returned| returned != stamp) {
                let message = format!(
                    "A lookup of the first record at or after timestamp {wanted} in {name} returned offset \
                     {offset}, whose timestamp is {stamp}."
                );
                report(message, format!("offset {offset} with timestamp {stamp}"), Some(offset));
                continue;
            }
        }
        if let Some(missing) = lookup.offset.filter(|&o| found.is_none() && partition.covered.contains(o)) {
            report(
                format!(
                    "A lookup of timestamp {wanted} in {name} returned offset {missing}, where consumers \
                     found no record."
                ),
                format!("offset {missing}, which has no record"),
                None,
            );
            continue;
        }
        if partition.deletable_below > 0 {
            continue;
        }
        let first = latest_so_far.partition_point(|&stamp| stamp < wanted);
        let Some(&first) = partition.known.get(first) else {
            continue;
        };
        // If no offset was returned, only the records that this client already knew of count as missed.
        let below = lookup.offset.unwrap_or_else(|| observed.before(lookup).saturating_add(1));
        if first < below {
            report(
                format!(
                    "A lookup of the first record at or after timestamp {wanted} in {name} missed the record at \
                     offset {first}."
                ),
                format!("a result beyond offset {first}"),
                Some(first),
            );
        }
    }
}

/// The highest offset that each client knew to exist, by event sequence number.
struct KnownOffsets(BTreeMap<Process, Vec<(u64, i64)>>);

impl KnownOffsets {
    fn new(partition: &Partition<'_>, work: &mut u64) -> Self {
        let mut observed: BTreeMap<Process, Vec<(u64, i64)>> = BTreeMap::new();
        for polled in &partition.polls {
            *work += 1;
            if let Some(last) = polled.records.last() {
                insert(&mut observed, polled.record, last.offset);
            }
        }
        for sent in &partition.sends {
            *work += 1;
            if let Some(offset) = sent.ack_offset() {
                insert(&mut observed, sent.record, offset);
            }
        }
        for list in observed.values_mut() {
            list.sort_unstable();
            let mut highest = i64::MIN;
            for (_, offset) in list {
                highest = highest.max(*offset);
                *offset = highest;
            }
        }
        Self(observed)
    }

    fn before(&self, lookup: &OffsetLookup<'_>) -> i64 {
        let list = self.0.get(&lookup.record.process).map_or(&[][..], Vec::as_slice);
        let after = list.partition_point(|&(seq, _)| seq < lookup.record.invoked.seq);
        if after == 0 { -1 } else { list[after - 1].1 }
    }
}

fn insert(observed: &mut BTreeMap<Process, Vec<(u64, i64)>>, record: &Record, offset: i64) {
    if let Some((moment, Outcome::Sent { .. } | Outcome::Polled { .. })) = &record.completed {
        observed.entry(record.process).or_default().push((moment.seq, offset));
    }
}
