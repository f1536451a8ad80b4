//! The cluster's record of the counter that it shares with its object store. [`crate::tiering`] explains its use.
//!
//! # Invariants
//!
//! - A count is a *ticket* here before any broker stores it. A crash therefore never leaves a count in the store that
//!   the cluster does not know.
//! - The current count is replaced only by a broker that has found both it and its successor in its store.

use std::collections::BTreeMap;

use crate::controller::digest::Digest;
use crate::controller::origin::Origin;
use crate::object_store::names::Count;

/// Tickets accumulate only while brokers keep crashing before they finish a round.
const TICKETS_MAX: usize = 1_024;

/// An operator's order to adopt the store as it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Takeover {
    /// Whether the records that the store lacks are given up.
    pub(crate) accepts_loss: bool,
}

impl Takeover {
    /// Parses tidelog's `action` field of UnregisterBroker.
    pub(crate) fn from_action(action: i8) -> Option<Self> {
        matches!(action, 3 | 4).then_some(Self { accepts_loss: action == 4 })
    }
}

/// A change of the store's counter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CounterCommand {
    pub(crate) origin: Origin,
    pub(crate) change: CounterChange,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CounterChange {
    /// Changes nothing. A broker that has applied it has also applied all that was committed before its submission.
    Sync,
    /// Adds a ticket whose number exceeds `above` and all earlier ones.
    Reserve {
        random: u64,
        above: u64,
    },
    /// Makes the ticket with the number `to` the current count, if that still has the number `from`.
    Advance {
        from: u64,
        to: u64,
    },
    /// Precedes the cluster's first upload.
    BeginUploads,
    TakeOver(Takeover),
    /// Withdraws a takeover that makes no progress, so that it cannot take effect at a time that the operator does not
    /// expect.
    Withdraw,
}

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct CounterState {
    /// The number of the current count, or zero before the first.
    pub(crate) number: u64,
    /// The random parts of the current count and of the later tickets, by their numbers.
    pub(super) tickets: BTreeMap<u64, u64>,
    /// Whether the store may ever have had records of this cluster.
    pub(crate) has_uploads: bool,
    /// The takeover that has been ordered and is not complete.
    pub(crate) takeover: Option<Takeover>,
}

impl CounterState {
    pub(crate) fn current(&self) -> Option<Count> {
        self.tickets.get(&self.number).map(|random| Count { number: self.number, random: *random })
    }

    pub(crate) fn ticket(&self, random: u64) -> Option<Count> {
        self.tickets.iter().find(|(_, it)| **it == random).map(|(number, _)| Count { number: *number, random })
    }

    /// Returns whether a count is the current one or a later ticket.
    pub(crate) fn knows(&self, count: Count) -> bool {
        self.tickets.get(&count.number) == Some(&count.random)
    }

    pub(crate) fn takeovers(&self) -> u64 {
        self.number >> u32::BITS
    }

    /// Returns the number above which a count completes a takeover from the history that has reached `number`.
    pub(crate) fn end_of_history(number: u64) -> u64 {
        number | u64::from(u32::MAX)
    }

    pub(in crate::controller) fn apply(&mut self, change: CounterChange) {
        match change {
            CounterChange::Sync => {}
            CounterChange::Reserve { random, above } => {
                let last = self.tickets.keys().next_back().map_or(above, |last| above.max(*last));
                if last < Count::MAX {
                    self.tickets.insert(last + 1, random);
                }
                if self.tickets.len() > TICKETS_MAX
                    && let Some((&oldest, _)) = self.tickets.range(self.number + 1..).next()
                {
                    self.tickets.remove(&oldest);
                }
            }
            CounterChange::Advance { from, to } => {
                if from == self.number && self.tickets.contains_key(&to) {
                    if to > Self::end_of_history(from) {
                        self.takeover = None;
                    }
                    self.number = to;
                    self.tickets = self.tickets.split_off(&to);
                }
            }
            CounterChange::BeginUploads => self.has_uploads = true,
            CounterChange::TakeOver(takeover) => self.takeover = Some(takeover),
            CounterChange::Withdraw => self.takeover = None,
        }
    }

    /// Returns whether applying commands could have produced this state.
    pub(in crate::controller) fn is_consistent(&self) -> bool {
        let is_valid = |number: &u64| (self.number.max(1)..=Count::MAX).contains(number);
        self.tickets.keys().all(is_valid) && (self.number == 0 || self.current().is_some())
    }

    /// Adds nothing for a counter that was never used.
    pub(in crate::controller) fn digest(&self, digest: Digest) -> Digest {
        let last = self.tickets.keys().next_back();
        last.map_or(digest, |last| digest.u64(self.number).u64(*last).u64(self.takeover.is_some().into()))
    }
}
