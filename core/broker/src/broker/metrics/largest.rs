//! Selects the largest items of a stream in bounded memory.

use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Keeps the `MAX` items with the largest weights. Among equal weights, the earlier item stays.
#[derive(Debug)]
pub(super) struct Largest<T, const MAX: usize> {
    kept: BTreeMap<(u64, Reverse<u64>), T>,
    offered: u64,
}

impl<T, const MAX: usize> Default for Largest<T, MAX> {
    fn default() -> Self {
        Self { kept: BTreeMap::new(), offered: 0 }
    }
}

impl<T, const MAX: usize> Largest<T, MAX> {
    /// Offers an item, which is built only if it is kept.
    pub(super) fn offer(&mut self, weight: u64, item: impl FnOnce() -> T) {
        self.offered += 1;
        if self.kept.len() >= MAX {
            match self.kept.first_entry().filter(|smallest| smallest.key().0 < weight) {
                Some(smallest) => drop(smallest.remove()),
                None => return,
            }
        }
        self.kept.insert((weight, Reverse(self.offered)), item());
    }

    /// Returns the kept items, largest first, and the number of the others.
    pub(super) fn finish(self) -> (Vec<T>, u64) {
        let omitted = self.offered - self.kept.len() as u64;
        (self.kept.into_values().rev().collect(), omitted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn largest_items_are_kept_and_the_rest_are_counted() {
        let mut largest = Largest::<char, 3>::default();
        for (weight, name) in [(0, 'a'), (5, 'b'), (2, 'c'), (2, 'd'), (9, 'e'), (2, 'f'), (1, 'g')] {
            largest.offer(weight, || name);
        }
        assert_eq!(largest.finish(), (vec!['e', 'b', 'c'], 4));
    }
}
