//! Checks that acknowledged records are never lost and that rejected records never appear.
//!
//! An acknowledged value that no consumer read is `lost-write` if a poll advanced past its offset, and otherwise
//! `unseen` if the history has final reads. A value that a consumer did read is `unseen` only if the final reads ended
//! before it. A final read that jumps over it is a `poll-skip`.

use super::view::{Partition, Polled, Sent, View};
use crate::Details;
use crate::violation::Violations;

pub(super) fn check(view: &View<'_>, partition: &Partition<'_>, violations: &mut Violations, work: &mut u64) {
    let name = partition.name();
    for sent in &partition.sends {
        *work += 1;
        check_rejected(view, partition, &name, sent, violations);
        if !partition.locations.contains_key(&sent.send.value) && sent.acknowledged() {
            check_unread(view, partition, &name, sent, violations);
        }
    }
    if !view.final_reads || partition.deleted {
        return;
    }
    for (&value, locations) in &partition.locations {
        *work += 1;
        let offset = locations.lowest.0;
        if locations.in_final
            || partition.covered_final.contains(offset)
            || offset < partition.deletable_below && below_start(partition, offset)
        {
            continue;
        }
        violations.add("unseen", name.clone(), || {
            (
                format!(
                    "Value {value} was read at offset {offset} of {name}, but the final read of the partition did \
                     not return it."
                ),
                unseen(view, partition, value, Some(offset)).facts(view.read(locations.lowest.1, offset)),
            )
        });
    }
}

/// Checks that a rejected value is never read, and that no broker rejects an idempotent producer's next sequence
/// number.
fn check_rejected(
    view: &View<'_>,
    partition: &Partition<'_>,
    name: &str,
    sent: &Sent<'_>,
    violations: &mut Violations,
) {
    let value = sent.send.value;
    let locations = partition.locations.get(&value);
    if let (true, Some(locations)) = (sent.failed(), locations) {
        violations.add("failed-write-visible", name.to_owned(), || {
            (
                format!("Value {value} was rejected with a non-retriable error, but a consumer read it from {name}."),
                Details::new(format!("value {value} is not stored"), format!("it is at offset {}", locations.lowest.0))
                    .about(partition.subjects(locations.lowest.0))
                    .facts(view.facts(sent.id))
                    .facts(view.read(locations.lowest.1, locations.lowest.0)),
            )
        });
    }
    if !partition.deleted
        && !partition.shares_name
        && let Some(error) = sent.broken_sequence()
    {
        violations.add("sequence-broken", name.to_owned(), || {
            (
                format!(
                    "A broker rejected the sequence number of value {value} for {name}, although it was the \
                     idempotent producer's next record."
                ),
                Details::new("the next sequence number is accepted", format!("{error:.300}"))
                    .about(partition.subjects(None))
                    .facts(view.facts(sent.id)),
            )
        });
    }
}

/// Reports an acknowledged value that no consumer read, unless it may have been deleted legitimately.
fn check_unread(view: &View<'_>, partition: &Partition<'_>, name: &str, sent: &Sent<'_>, violations: &mut Violations) {
    let value = sent.send.value;
    let offset = sent.ack_offset();
    if let Some(offset) = offset.filter(|&offset| partition.covered.contains(offset)) {
        violations.add("lost-write", name.to_owned(), || {
            let passes = |poll: &&Polled<'_>| poll.poll.from_offset <= offset && offset < poll.next;
            let passed = partition.polls.iter().find(passes);
            let details = Details::new(format!("value {value} at offset {offset}"), "no consumer receives it")
                .about(partition.subjects(offset))
                .facts(view.facts(sent.id))
                .facts(passed.into_iter().flat_map(|poll| view.facts(poll.id)))
                .facts(partition.seen.get(&offset).and_then(|there| view.read(there.poll, offset)));
            (
                format!(
                    "Value {value} was acknowledged at offset {offset} of {name} and then lost: consumers \
                     read past that offset without receiving it."
                ),
                details,
            )
        });
        return;
    }
    let deletable = partition.deleted
        || partition.deletable_below > 0
            && offset.is_none_or(|offset| offset < partition.deletable_below && below_start(partition, offset));
    if view.final_reads && !deletable {
        violations.add("unseen", name.to_owned(), || {
            (
                format!(
                    "Value {value} was acknowledged for {name}, but the final read of the partition did not \
                     return it."
                ),
                unseen(view, partition, value, offset).facts(view.facts(sent.id)),
            )
        });
    }
}

/// Whether `offset` is below the start of a final read. A final read restarts at a higher offset if retention overtakes
/// it.
fn below_start(partition: &Partition<'_>, offset: i64) -> bool {
    partition.final_from.is_some_and(|from| offset < from)
}

fn unseen(view: &View<'_>, partition: &Partition<'_>, value: u64, offset: Option<i64>) -> Details {
    let mut finals = partition.polls.iter().filter(|polled| polled.poll.is_final);
    let (first, last) = (finals.next(), finals.next_back());
    let observed = match last.or(first) {
        Some(last) => format!("it ends at offset {} without the value", last.next),
        None => format!("no final read of {}", partition.name()),
    };
    Details::new(format!("the final read returns value {value}"), observed)
        .about(partition.subjects(offset))
        .facts(first.into_iter().chain(last).flat_map(|polled| view.facts(polled.id)))
}
