//! Checks that each consumer reads in offset order and skips no records.
//!
//! A consumer's position is set by a seek or by the first poll after an assignment, and advances past each record that
//! it reads. A record below the position is `nonmonotonic-poll`. Skipping an offset that any consumer has read is
//! `poll-skip`.

use super::view::{ConsumerStep, Partition, Polled, View};
use crate::violation::Violations;
use crate::{Details, Fact};

pub(super) fn check(view: &View<'_>, partition: &Partition<'_>, violations: &mut Violations, work: &mut u64) {
    for (&consumer, steps) in &partition.steps {
        let mut reader = Reader { view, partition, consumer, position: None, last: None };
        for step in steps {
            *work += 1;
            match step {
                ConsumerStep::Assign => (reader.position, reader.last) = (None, None),
                ConsumerStep::Seek(offset) => {
                    (reader.position, reader.last) = (Some(*offset).filter(|&o| o >= 0), None)
                }
                ConsumerStep::Polled(polled) => reader.poll(polled, violations, work),
            }
        }
    }
}

struct Reader<'a> {
    view: &'a View<'a>,
    partition: &'a Partition<'a>,
    consumer: u64,
    position: Option<i64>,
    last: Option<Polled<'a>>,
}

impl<'a> Reader<'a> {
    fn poll(&mut self, polled: &Polled<'a>, violations: &mut Violations, work: &mut u64) {
        let mut position = self.position.unwrap_or(polled.poll.from_offset);
        let mut inside = false;
        for seen in polled.records {
            *work += 1;
            if seen.offset < position {
                self.went_back(polled, violations, position, seen.offset);
            } else {
                self.skipped(polled, violations, position, seen.offset, inside);
                position = seen.offset.saturating_add(1);
            }
            inside = true;
        }
        if polled.next < position {
            self.went_back(polled, violations, position, polled.next);
        } else {
            self.skipped(polled, violations, position, polled.next, true);
        }
        self.position = Some(polled.next.max(position));
        self.last = Some(*polled);
    }

    fn went_back(&self, polled: &Polled<'_>, violations: &mut Violations, position: i64, offset: i64) {
        let name = self.partition.name();
        violations.add("nonmonotonic-poll", name.clone(), || {
            let details = Details::new(format!("offset {position} or higher"), format!("offset {offset}"))
                .about(self.partition.subjects(offset))
                .facts(self.facts(polled));
            (
                format!("Consumer {} went backwards in {name}, from offset {position} to {offset}.", self.consumer),
                details,
            )
        });
    }

    fn skipped(&self, polled: &Polled<'_>, violations: &mut Violations, from: i64, to: i64, inside: bool) {
        let Some(missed) = self.partition.known_between(from, to) else {
            return;
        };
        let name = self.partition.name();
        violations.add("poll-skip", name.clone(), || {
            let details =
                Details::new(format!("the record at offset {missed}"), format!("a jump from offset {from} to {to}"))
                    .about(self.partition.subjects(missed))
                    .facts(self.partition.seen.get(&missed).and_then(|there| self.view.read(there.poll, missed)))
                    .facts(self.facts(polled));
            let how = if inside { "within one poll" } else { "between two polls" };
            (
                format!(
                    "Consumer {} skipped the record at offset {missed} of {name}: it jumped from offset {from} to \
                     {to} {how}.",
                    self.consumer
                ),
                details,
            )
        });
    }

    fn facts(&self, polled: &Polled<'_>) -> Vec<Fact> {
        self.last.iter().chain([polled]).flat_map(|polled| self.view.facts(polled.id)).collect()
    }
}
