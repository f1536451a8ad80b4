//! A set of positions in a list, with a short text form for the token of a restore.

use std::fmt;
use std::ops::RangeInclusive;

/// Ascending runs of positions, written as in `0-2_7`.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct Positions(Vec<RangeInclusive<usize>>);

impl Positions {
    /// Adds a position above all others.
    pub(super) fn push(&mut self, position: usize) {
        match self.0.last_mut() {
            Some(last) if last.end() + 1 == position => *last = *last.start()..=position,
            _ => self.0.push(position..=position),
        }
    }

    pub(super) fn contains(&self, position: usize) -> bool {
        let run = self.0.get(self.0.partition_point(|run| *run.end() < position));
        run.is_some_and(|run| run.contains(&position))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut runs = Vec::new();
        for run in text.split('_') {
            let (first, last) = run.split_once('-').unwrap_or((run, run));
            runs.push(first.parse().ok()?..=last.parse().ok()?);
        }
        runs.is_sorted_by(|a: &RangeInclusive<usize>, b| a.end() < b.start()).then_some(Self(runs))
    }
}

impl fmt::Display for Positions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for run in &self.0 {
            write!(f, "{separator}{}", run.start())?;
            if run.start() != run.end() {
                write!(f, "-{}", run.end())?;
            }
            separator = "_";
        }
        Ok(())
    }
}
