//! What a coordinator proposes to its partition: one entry is on its way, and meanwhile the next gathers. So one write serves all who ask at
//! the same time, and nothing that is decided is overtaken.

use crate::id::Term;

/// Parts of entries, and who hears what came of each.
#[derive(Debug)]
pub(in crate::requests) struct Flight<P, H> {
    /// In which this broker leads the partition.
    pub(in crate::requests) term: Term,
    gathered: Vec<(P, H)>,
    under_way: Vec<(P, H)>,
    /// What was under way did not enter the log, although this broker leads still.
    lost: bool,
}

impl<P, H> Flight<P, H> {
    pub(in crate::requests) fn new(term: Term) -> Self {
        Self { term, gathered: Vec::new(), under_way: Vec::new(), lost: false }
    }

    /// A part goes with the next entry.
    pub(in crate::requests) fn gather(&mut self, part: P, hears: H) {
        self.gathered.push((part, hears));
    }

    /// What is to be proposed now, if anything is: as many parts as `fits` lets into one entry, but one at least.
    pub(in crate::requests) fn depart(&mut self, mut fits: impl FnMut(&P) -> bool) -> Option<Vec<&P>> {
        if !self.under_way.is_empty() || self.gathered.is_empty() {
            return None;
        }
        let most = self.gathered.iter().take_while(|(part, _)| fits(part)).count().max(1);
        self.under_way = self.gathered.drain(..most).collect();
        Some(self.under_way.iter().map(|(part, _)| part).collect())
    }

    /// The entry was applied: its parts, in order.
    pub(in crate::requests) fn landed(&mut self) -> Vec<(P, H)> {
        std::mem::take(&mut self.under_way)
    }

    /// The entry did not enter the log: it goes again, ahead of what has gathered.
    pub(in crate::requests) fn lose(&mut self) {
        self.lost = !self.under_way.is_empty();
    }

    /// What was lost, to be proposed again.
    pub(in crate::requests) fn again(&mut self) -> Option<Vec<&P>> {
        std::mem::take(&mut self.lost).then(|| self.under_way.iter().map(|(part, _)| part).collect())
    }

    /// For checks: whether an entry is in the hands of the partition.
    pub(in crate::requests) fn is_under_way(&self) -> bool {
        !self.under_way.is_empty() && !self.lost
    }

    /// This broker leads no more: nobody will hear here what came of it.
    pub(in crate::requests) fn end(self) -> impl Iterator<Item = H> {
        self.under_way.into_iter().chain(self.gathered).map(|(_, hears)| hears)
    }

    pub(in crate::requests) fn check(&self) {
        let waits = self.under_way.is_empty() && !self.gathered.is_empty();
        assert!(!waits, "what has gathered goes when nothing is on its way");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_entry_is_under_way_and_what_was_lost_goes_first() {
        let mut flight = Flight::new(Term(1));
        flight.gather('a', 1);
        assert_eq!(flight.depart(|_| true), Some(vec![&'a']));
        ['b', 'c', 'd'].into_iter().zip(2..).for_each(|(part, hears)| flight.gather(part, hears));
        assert_eq!(flight.depart(|_| true), None);
        flight.lose();
        assert!(!flight.is_under_way());
        assert_eq!(flight.again(), Some(vec![&'a']));
        assert_eq!(flight.again(), None);
        assert_eq!(flight.landed(), [('a', 1)]);
        assert_eq!(flight.depart(|part| *part != 'd'), Some(vec![&'b', &'c']));
        assert_eq!(flight.end().collect::<Vec<_>>(), [2, 3, 4]);
    }
}
