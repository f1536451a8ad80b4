//! The event queue, ordered by virtual time and then by insertion.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::recording::event::EventId;

/// The number of low bits of a key that hold the slot index.
const SLOT_BITS: u32 = 26;

/// A priority queue of events, keyed by virtual microseconds.
#[derive(Debug)]
pub(crate) struct Queue<T> {
    /// Each key packs the time, the sequence number and the slot index. Events are large, so they stay in their slots.
    keys: BinaryHeap<Reverse<u128>>,
    /// A key that is smaller than all keys in the heap. Most events are due at once and so bypass the heap.
    first: Option<u128>,
    slots: Vec<Option<(T, Option<EventId>)>>,
    free: Vec<usize>,
    sequence: u64,
    /// The recorded event that causes what is scheduled next. Removing an entry restores the cause that it was
    /// scheduled with.
    pub(crate) cause: Option<EventId>,
}

impl<T> Queue<T> {
    pub(crate) fn new() -> Self {
        Self { keys: BinaryHeap::new(), first: None, slots: Vec::new(), free: Vec::new(), sequence: 0, cause: None }
    }

    /// Schedules `event` for time `at`.
    #[inline]
    pub(crate) fn push(&mut self, at: u64, event: T) {
        let slot = self.free.pop().unwrap_or_else(|| {
            assert!(self.slots.len() < 1 << SLOT_BITS, "too many events are scheduled");
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[slot] = Some((event, self.cause));
        self.sequence += 1 << SLOT_BITS;
        let key = u128::from(at) << 64 | u128::from(self.sequence | slot as u64);
        let first = self.first.or_else(|| self.keys.peek().map(|key| key.0));
        let later = if first.is_none_or(|first| key < first) { self.first.replace(key) } else { Some(key) };
        if let Some(later) = later {
            self.keys.push(Reverse(later));
        }
    }

    /// Returns the scheduled events, each with its slot, in no particular order.
    pub(crate) fn scheduled(&self) -> impl Iterator<Item = (usize, &T)> {
        self.slots.iter().enumerate().filter_map(|(slot, entry)| Some((slot, &entry.as_ref()?.0)))
    }

    /// Moves the event in `slot` to the time `at`. It takes time in proportion to the length of the queue.
    pub(crate) fn reschedule(&mut self, slot: usize, at: u64) {
        self.keys.extend(self.first.take().map(Reverse));
        self.keys.retain(|key| key.0 as usize % (1 << SLOT_BITS) != slot);
        self.sequence += 1 << SLOT_BITS;
        self.keys.push(Reverse(u128::from(at) << 64 | u128::from(self.sequence | slot as u64)));
    }

    /// Returns the time of the next event, or `u64::MAX` if there is none.
    #[inline]
    pub(crate) fn next_at(&self) -> u64 {
        self.first.or_else(|| self.keys.peek().map(|key| key.0)).map_or(u64::MAX, |key| (key >> 64) as u64)
    }

    /// Removes the next event and returns it with its time.
    pub(crate) fn pop(&mut self) -> Option<(u64, T)> {
        let key = self.first.take().or_else(|| Some(self.keys.pop()?.0))?;
        let slot = key as usize % (1 << SLOT_BITS);
        self.free.push(slot);
        let (event, cause) = self.slots[slot].take().expect("every key refers to a filled slot");
        self.cause = cause;
        Some(((key >> 64) as u64, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_by_time_then_by_insertion() {
        let mut queue = Queue::new();
        queue.push(5, 'c');
        queue.push(1, 'a');
        queue.push(5, 'd');
        queue.push(1, 'b');
        let order: Vec<_> = std::iter::from_fn(|| queue.pop()).collect();
        assert_eq!(order, [(1, 'a'), (1, 'b'), (5, 'c'), (5, 'd')]);
    }

    #[test]
    fn rescheduled_event_occurs_once_at_its_new_time() {
        let mut queue = Queue::new();
        [(1, 'a'), (2, 'b'), (3, 'c')].into_iter().for_each(|(at, event)| queue.push(at, event));
        let (slot, _) = queue.scheduled().find(|(_, event)| **event == 'a').unwrap();
        queue.reschedule(slot, 3);
        let order: Vec<_> = std::iter::from_fn(|| queue.pop()).collect();
        assert_eq!(order, [(2, 'b'), (3, 'c'), (3, 'a')]);
    }
}
