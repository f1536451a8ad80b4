//! Checks that records are stored in the order in which they were sent.
//!
//! - `nonmonotonic-send`: two acknowledged values of one producer are stored in reverse order.
//! - `order`: the same, but one of the values was read without having been acknowledged (acks=0, or an unknown
//!   outcome).
//! - `real-time-order`: a value is stored before another producer's value that was acknowledged before it was sent.
//!
//! Two sends of one producer are ordered if the first completed before the second was invoked. Idempotent sends and
//! sends with acks=0 are also ordered if they share a session. A non-idempotent send with an unknown outcome may be
//! appended at any time after its invocation.

use std::collections::BTreeMap;

use super::view::{Partition, Sent, View};
use crate::Details;
use crate::violation::Violations;

/// A send and its offset. Sends that are ordered after it must not have a lower offset.
#[derive(Clone, Copy)]
struct Written<'a> {
    offset: i64,
    sent: Sent<'a>,
}

fn higher<'a>(written: Option<Written<'a>>, new: Written<'a>) -> Option<Written<'a>> {
    written.filter(|written| written.offset >= new.offset).or(Some(new))
}

/// The acknowledged send with the highest offset, and the highest one from any other producer.
#[derive(Default)]
struct Top<'a> {
    first: Option<Written<'a>>,
    second: Option<Written<'a>>,
}

impl<'a> Top<'a> {
    fn add(&mut self, new: Written<'a>) {
        let producer = new.sent.send.producer;
        match self.first {
            Some(first) if first.sent.send.producer == producer => self.first = higher(self.first, new),
            Some(first) if first.offset < new.offset => {
                self.second = Some(first);
                self.first = Some(new);
            }
            Some(_) => {
                // `second` never has the same producer as `first`.
                self.second = higher(self.second, new);
            }
            None => self.first = Some(new),
        }
    }

    fn of_others(&self, producer: u64) -> Option<Written<'a>> {
        self.first.filter(|written| written.sent.send.producer != producer).or(self.second)
    }
}

pub(super) fn check(view: &View<'_>, partition: &Partition<'_>, violations: &mut Violations, work: &mut u64) {
    let mut moments = Vec::with_capacity(partition.sends.len() * 2);
    for (at, sent) in partition.sends.iter().enumerate() {
        moments.push((sent.record.invoked.seq, false, at));
        if let (Some((moment, _)), Some(_)) = (&sent.record.completed, sent.success()) {
            moments.push((moment.seq, true, at));
        }
    }
    moments.sort_unstable();
    let mut top = Top::default();
    let mut ended: BTreeMap<u64, Written<'_>> = BTreeMap::new();
    let mut sessions: BTreeMap<(u64, u64, bool), Written<'_>> = BTreeMap::new();
    for (_, is_end, at) in moments {
        *work += 1;
        let sent = partition.sends[at];
        let Some(offset) = partition.offset_of(&sent) else { continue };
        let written = Written { offset, sent };
        let producer = sent.send.producer;
        if is_end {
            if sent.acknowledged() {
                top.add(written);
                ended
                    .entry(producer)
                    .and_modify(|old| *old = higher(Some(*old), written).unwrap_or(written))
                    .or_insert(written);
            }
            continue;
        }
        let mut before = ended.get(&producer).copied();
        if sent.send.idempotent || sent.send.acks == 0 {
            let session = (producer, sent.send.session, sent.send.idempotent);
            before = sessions.get(&session).copied().map_or(before, |written| higher(before, written));
            sessions
                .entry(session)
                .and_modify(|old| *old = higher(Some(*old), written).unwrap_or(written))
                .or_insert(written);
        }
        report(view, partition, violations, written, before, top.of_others(producer));
    }
}

fn report(
    view: &View<'_>,
    partition: &Partition<'_>,
    violations: &mut Violations,
    written: Written<'_>,
    before: Option<Written<'_>>,
    others: Option<Written<'_>>,
) {
    let name = partition.name();
    let (value, offset) = (written.sent.send.value, written.offset);
    if let Some(before) = before.filter(|before| before.offset > offset) {
        let both = before.sent.acknowledged() && written.sent.acknowledged();
        violations.add(if both { "nonmonotonic-send" } else { "order" }, name.clone(), || {
            (
                format!(
                    "Producer {} sent value {} before value {value}, but {name} stores them in reverse order, \
                     at offsets {} and {offset}.",
                    written.sent.send.producer, before.sent.send.value, before.offset
                ),
                Details::new(format!("value {value} after offset {}", before.offset), format!("at offset {offset}"))
                    .about(partition.subjects(offset))
                    .facts(view.facts(before.sent.id))
                    .facts(view.facts(written.sent.id)),
            )
        });
    }
    if let Some(earlier) = others.filter(|earlier| earlier.offset > offset) {
        violations.add("real-time-order", name.clone(), || {
            (
                format!(
                    "Value {value} was sent to {name} after value {} was acknowledged, but is stored before \
                     it: at offset {offset}, which is below {}.",
                    earlier.sent.send.value, earlier.offset
                ),
                Details::new(format!("value {value} after offset {}", earlier.offset), format!("at offset {offset}"))
                    .about(partition.subjects(offset))
                    .facts(view.facts(earlier.sent.id))
                    .facts(view.facts(written.sent.id)),
            )
        });
    }
}
