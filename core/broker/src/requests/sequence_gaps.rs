//! Batches of idempotent producers that arrive behind one that was refused, and what they are told.
//!
//! Batches travel one behind the other on a connection. If one is refused for a reason that passes (there is no leader here, the disk
//! is full, its time was over), and the next is not, that one has a gap before it only because of the first: it is told the same, so
//! that both are sent again in order. `OUT_OF_ORDER_SEQUENCE_NUMBER` would make librdkafka begin a new epoch, and send under it
//! again whatever else it is in doubt of.
//!
//! A partition goes by its name here: a topic may be deleted and made again between the two, and what found no topic of the name is
//! refused as well. Where a producer is unknown and may begin anywhere (see [`producers`](crate::partition::producers)), the partition
//! could not tell that the second comes too early, and would lose the place of the first: so such a second is refused without being
//! proposed, and what is behind it as well.
//!
//! This holds only while the producer may not have heard of the first refusal. Once the producer resends, or more than max.in.flight
//! batches arrive, the answer is OUT_OF_ORDER_SEQUENCE_NUMBER: it has seen the first error, and may have dropped that batch.

use std::collections::BTreeMap;

use super::pending::Key;
use crate::id::ProducerId;
use crate::kafka::ErrorCode;
use crate::kafka::batch::Batch;
use crate::limits::{BATCHES_BEHIND_MAX, BEGINNERS_HELD_MAX};

/// Where in the sequence of its producer a batch stands.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sequence {
    /// What brought it: requests are refused in another order than they arrive in.
    request: Key,
    producer: ProducerId,
    epoch: i16,
    first: i32,
    /// Where the next one begins.
    next: i32,
}

impl Sequence {
    /// None for a batch of a producer without an id.
    pub(super) fn of(request: Key, batch: &Batch) -> Option<Self> {
        let producer = batch.producer_id()?;
        let next = batch.last_sequence().wrapping_add(1) & i32::MAX;
        Some(Self { request, producer, epoch: batch.producer_epoch(), first: batch.base_sequence(), next })
    }

    /// Whether it goes on where the other ends. One that begins farther ahead has a gap before it that is not for the other.
    fn follows(self, other: Self) -> bool {
        self.epoch == other.epoch && self.first == other.next
    }
}

/// A refused batch that was not sent again.
#[derive(Debug)]
struct Refusal {
    /// What it was told.
    error: ErrorCode,
    /// The last batch that arrived since, and how many did.
    last: Sequence,
    behind: usize,
    /// How many arrived since the last one that was refused.
    since: usize,
    /// How many could begin anywhere, and were refused for it.
    held: usize,
}

/// A batch arrived behind one that was refused.
#[derive(Clone, Copy, Debug)]
pub(super) struct Behind {
    error: ErrorCode,
    /// Whether its producer may not have heard of the first.
    of_first: bool,
}

impl Behind {
    /// What the batch is told instead of OUT_OF_ORDER_SEQUENCE_NUMBER, if anything.
    pub(super) fn gap_error(self) -> Option<ErrorCode> {
        self.of_first.then_some(self.error)
    }
}

/// A partition by name.
pub(super) type Place<'a> = (&'a str, i32);

/// The refusals of one connection, by partition and producer. See the module.
#[derive(Debug, Default)]
pub(super) struct SequenceGaps(BTreeMap<(String, i32, ProducerId), Refusal>);

impl SequenceGaps {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// A batch arrived. Says whether it is behind one that was refused.
    pub(super) fn on_batch(&mut self, (topic, at): Place<'_>, sequence: Sequence) -> Option<Behind> {
        if self.0.is_empty() {
            return None;
        }
        let key = (topic.to_owned(), at, sequence.producer);
        let refusal = self.0.get_mut(&key)?;
        let of_first = refusal.behind < BATCHES_BEHIND_MAX;
        if sequence.follows(refusal.last) && (of_first || refusal.since < BATCHES_BEHIND_MAX) {
            (refusal.last, refusal.behind, refusal.since) = (sequence, refusal.behind + 1, refusal.since + 1);
            return Some(Behind { error: refusal.error, of_first });
        }
        self.0.remove(&key);
        None
    }

    /// The batch that has just arrived could begin anywhere. Gives what it is told, so that it does not take the place of those before
    /// it: nothing if there are none that are about to come again. A client with five batches under way sends a refused one again
    /// before long; one that never does is let through at last.
    pub(super) fn retry_error(&mut self, (topic, at): Place<'_>, sequence: Sequence) -> Option<ErrorCode> {
        let refusal = self.0.get_mut(&(topic.to_owned(), at, sequence.producer))?;
        if refusal.since > BATCHES_BEHIND_MAX || refusal.held >= BEGINNERS_HELD_MAX {
            return None;
        }
        (refusal.since, refusal.held) = (0, refusal.held + 1);
        Some(refusal.error)
    }

    /// A batch was refused. Without `room` nothing more is remembered.
    pub(super) fn refused(&mut self, (topic, at): Place<'_>, sequence: Sequence, error: ErrorCode, room: bool) {
        if !error.is_retriable() || (!room && self.0.is_empty()) {
            return;
        }
        let key = (topic.to_owned(), at, sequence.producer);
        match self.0.get_mut(&key) {
            // The client has heard of nothing yet: this one arrived before the last of those behind, is that one, or follows it.
            Some(refusal)
                if refusal.last.epoch >= sequence.epoch
                    && refusal.behind <= BATCHES_BEHIND_MAX
                    && (sequence.request <= refusal.last.request || sequence.follows(refusal.last)) =>
            {
                if sequence.request > refusal.last.request {
                    (refusal.last, refusal.behind) = (sequence, refusal.behind + 1);
                }
                refusal.since = 0;
            }
            None if !room => {}
            known => {
                let held = known.map_or(0, |refusal| refusal.held);
                self.0.insert(key, Refusal { error, last: sequence, behind: 0, since: 0, held });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLACE: Place<'static> = ("t", 0);
    const AWAY: ErrorCode = ErrorCode::NotLeaderOrFollower;

    fn batch(request: u64, first: i32) -> Sequence {
        Sequence { request: Key(request), producer: ProducerId(7), epoch: 0, first, next: first + 1 }
    }

    fn told(gaps: &mut SequenceGaps, batch: Sequence) -> Option<ErrorCode> {
        gaps.on_batch(PLACE, batch).and_then(Behind::gap_error)
    }

    /// The one from 10 was under way when the one from 7 came again, and both are refused: those behind 7 come too early.
    #[test]
    fn the_first_is_the_one_that_arrived_last_however_late_others_are_refused() {
        let (ten, seven) = (batch(1, 10), batch(2, 7));
        for refused in [[ten, seven], [seven, ten]] {
            let mut gaps = SequenceGaps::default();
            assert_eq!((told(&mut gaps, ten), told(&mut gaps, seven)), (None, None));
            for batch in refused {
                gaps.refused(PLACE, batch, AWAY, true);
            }
            assert_eq!(told(&mut gaps, batch(3, 8)), Some(AWAY));
            assert_eq!(told(&mut gaps, batch(4, 9)), Some(AWAY));
            // It comes again, and takes its place.
            assert_eq!(told(&mut gaps, batch(5, 7)), None);
            assert_eq!(told(&mut gaps, batch(6, 9)), None);
        }
    }

    /// A batch that is refused for good does not come again: the gap behind it is the producer's own.
    #[test]
    fn only_a_refusal_that_passes_is_told_to_those_behind() {
        let mut gaps = SequenceGaps::default();
        gaps.refused(PLACE, batch(1, 1), ErrorCode::MessageTooLarge, true);
        assert_eq!(told(&mut gaps, batch(2, 2)), None);
    }

    /// A producer that has more batches under way than it may has heard of the first refusal, and one that goes on for ever is let through.
    #[test]
    fn only_so_many_are_held_back_behind_one_refusal() {
        let mut gaps = SequenceGaps::default();
        gaps.refused(PLACE, batch(0, 0), AWAY, true);
        let (mut gaps_told, mut held) = (0, 0);
        for nth in 1..4 * (BATCHES_BEHIND_MAX + BEGINNERS_HELD_MAX) {
            let Some(behind) = gaps.on_batch(PLACE, batch(nth as u64, nth as i32)) else { break };
            gaps_told += usize::from(behind.gap_error() == Some(AWAY));
            held += usize::from(gaps.retry_error(PLACE, batch(nth as u64, nth as i32)) == Some(AWAY));
        }
        assert_eq!((gaps_told, held, gaps.len()), (BATCHES_BEHIND_MAX, BEGINNERS_HELD_MAX, 0));
    }

    /// What was refused was given up long ago. A batch that is refused later is the first of a run of its own.
    #[test]
    fn one_that_begins_farther_ahead_is_not_behind_the_last() {
        let mut gaps = SequenceGaps::default();
        assert_eq!(told(&mut gaps, batch(1, 1)), None);
        gaps.refused(PLACE, batch(1, 1), AWAY, true);
        assert_eq!(told(&mut gaps, batch(2, 70)), None);
        gaps.refused(PLACE, batch(2, 70), AWAY, true);
        for nth in 1..=4 {
            assert_eq!(told(&mut gaps, batch(2 + nth, 70 + nth as i32)), Some(AWAY));
        }
    }
}
