//! Checks that each offset holds one value, that each value is stored at one offset, and that records are read as they
//! were sent.

use std::collections::BTreeMap;

use super::facts::describe_value;
use super::view::{Partition, View};
use crate::Details;
use crate::history::name_of;
use crate::violation::Violations;

pub(super) fn check(view: &View<'_>, partition: &Partition<'_>, violations: &mut Violations, work: &mut u64) {
    seen(view, partition, violations, work);
    acknowledged(view, partition, violations, work);
    keys(view, partition, violations, work);
}

/// Compares every polled record with the first read of its offset and with the send of its value.
fn seen(view: &View<'_>, partition: &Partition<'_>, violations: &mut Violations, work: &mut u64) {
    let name = partition.name();
    for polled in &partition.polls {
        for seen in polled.records {
            *work += 1;
            let offset = seen.offset;
            let first = &partition.seen[&offset];
            if first.value != seen.value {
                violations.add("inconsistent-offsets", name.clone(), || {
                    (
                        format!("Consumers read two different records at offset {offset} of {name}."),
                        Details::new(
                            format!("{} at offset {offset}", describe_value(first.value)),
                            format!("{} there", describe_value(seen.value)),
                        )
                        .about(partition.subjects(offset))
                        .facts(view.read(first.poll, offset))
                        .facts(view.read(polled.id, offset)),
                    )
                });
            }
            let mut report = |message: String, details: Details, sent: Option<crate::history::OpId>| {
                violations.add("wrong-bytes", name.clone(), || {
                    let facts = sent.into_iter().flat_map(|id| view.facts(id)).chain(view.read(polled.id, offset));
                    (message, details.about(partition.subjects(offset)).facts(facts))
                });
            };
            let Some(value) = seen.value else {
                report(
                    format!("The record at offset {offset} of {name} does not match any record that was sent."),
                    Details::new("a record that was sent", "an undecodable record"),
                    None,
                );
                continue;
            };
            let Some(sent) = view.sends.get(&value) else {
                report(
                    format!("Value {value} was read at offset {offset} of {name}, but no producer sent it."),
                    Details::new("a value that was sent", format!("value {value}")),
                    None,
                );
                continue;
            };
            let elsewhere = sent.send.topic != partition.topic && name_of(&sent.send.topic) != name_of(partition.topic);
            if elsewhere || sent.send.partition != partition.partition {
                report(
                    format!("Value {value} was read from {name}, but was sent to another partition."),
                    Details::new(
                        format!("value {value} in {}-{}", sent.send.topic, sent.send.partition),
                        format!("in {name}"),
                    ),
                    Some(sent.id),
                );
            } else if sent.send.digest != seen.digest {
                let message = format!(
                    "Value {value} at offset {offset} of {name} was read with a different key, value, header \
                     or timestamp than was sent."
                );
                report(
                    message,
                    Details::new(format!("digest {}", sent.send.digest), format!("digest {}", seen.digest)),
                    Some(sent.id),
                );
            }
        }
    }
}

/// Checks each send for duplicates and for a wrong offset in its acknowledgement.
fn acknowledged(view: &View<'_>, partition: &Partition<'_>, violations: &mut Violations, work: &mut u64) {
    let name = partition.name();
    let mut unread: BTreeMap<i64, crate::history::OpId> = BTreeMap::new();
    for sent in &partition.sends {
        *work += 1;
        let value = sent.send.value;
        let copies_are_legal = !sent.send.idempotent && sent.record.retries > 0;
        let ack = sent.ack_offset();
        let Some(locations) = partition.locations.get(&value) else {
            // The value was never read, so its acknowledgement can only conflict with another acknowledgement.
            let Some(offset) = ack else { continue };
            if let Some(&other) = unread.get(&offset) {
                violations.add("inconsistent-offsets", name.clone(), || {
                    (
                        format!("Two different values were acknowledged at offset {offset} of {name}."),
                        Details::new(format!("one value at offset {offset}"), format!("value {value} and another"))
                            .about(partition.subjects(offset))
                            .facts(view.facts(other))
                            .facts(view.facts(sent.id)),
                    )
                });
            }
            unread.insert(offset, sent.id);
            continue;
        };
        if let (Some(other), false, true) = (locations.other, copies_are_legal, sent.send.acks != 0) {
            let (offset, poll) = locations.lowest;
            violations.add("duplicate", name.clone(), || {
                let why = if sent.send.idempotent { "by an idempotent producer" } else { "once, without retries" };
                (
                    format!(
                        "Value {value} was sent {why}, but is stored at offsets {offset} and {} of {name}.",
                        other.0
                    ),
                    Details::new(format!("value {value} once"), format!("at offsets {offset} and {}", other.0))
                        .about(partition.subjects(other.0))
                        .facts(view.facts(sent.id))
                        .facts(view.read(poll, offset))
                        .facts(view.read(other.1, other.0)),
                )
            });
        }
        let Some(ack) = ack else { continue };
        let there = partition.seen.get(&ack);
        let found = locations.lowest.0 == ack || there.is_some_and(|observation| observation.value == Some(value));
        if !found && (!copies_are_legal || partition.covered.contains(ack)) {
            let (offset, poll) = locations.lowest;
            violations.add("wrong-bytes", name.clone(), || {
                (
                    format!(
                        "Value {value} was acknowledged at offset {ack} of {name}, but was read at offset {offset}."
                    ),
                    Details::new(format!("value {value} at offset {ack}"), format!("at offset {offset}"))
                        .about(partition.subjects(ack))
                        .facts(view.facts(sent.id))
                        .facts(view.read(poll, offset)),
                )
            });
        }
    }
}

/// Checks that all sends of a key go to one partition. A violation is reported for the partition of the later send.
fn keys(view: &View<'_>, partition: &Partition<'_>, violations: &mut Violations, work: &mut u64) {
    let name = partition.name();
    for sent in &partition.sends {
        *work += 1;
        let Some(hash) = sent.send.key_hash else { continue };
        let Some(&first_value) = view.first_by_key.get(&(partition.topic, hash)) else {
            continue;
        };
        if let Some(first) = view.sends.get(&first_value).filter(|first| first.send.partition != partition.partition) {
            violations.add("wrong-bytes", name.clone(), || {
                (
                    format!(
                        "Records with the same key were sent to both {}-{} and {name}.",
                        partition.topic, first.send.partition
                    ),
                    Details::new(
                        format!("partition {}", first.send.partition),
                        format!("partition {}", partition.partition),
                    )
                    .about(partition.subjects(None))
                    .facts(view.facts(first.id))
                    .facts(view.facts(sent.id)),
                )
            });
        }
    }
}
