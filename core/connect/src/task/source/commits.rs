//! Makes the source offsets of settled records durable, through the worker or in a transaction, and then notifies the
//! connector.

use tidelog_spi::contract::ToConnector;

use super::{BUDGET, Source};
use crate::SourceOffsets;
use crate::mutants::Mutant;
use crate::task::file_copy::FileCopy;
use crate::task::pending_offsets::PendingOffsets;
use crate::task::{Actions, FromTask};
use crate::time::Instant;

impl Source {
    /// Returns the record number up to which source offsets may be saved.
    pub(super) fn safe(&self) -> u64 {
        if self.mutants.planted(Mutant::SourceOffsetAhead) { self.next() } else { self.settled }
    }

    /// Has the worker save the offsets of the settled records.
    pub(super) fn flush(&mut self, now: Instant, actions: &mut Actions) {
        // The positions of records stay in memory until their commit.
        let is_full = self.positions.as_ref().is_some_and(|positions| positions.len() as u64 >= BUDGET.0);
        let hurry = is_full || self.closing || self.pending_failure.is_some();
        match self.file_copy.as_mut().and_then(|file_copy| file_copy.take_due(now, hurry)) {
            Some((through, positions)) if positions.is_empty() => _ = self.saved(through, actions),
            Some((through, positions)) => {
                actions.worker.push(FromTask::Save { attempt: self.attempt, through, positions })
            }
            None => {}
        }
        // Offsets that need no save cost nothing to commit.
        let is_due = hurry || now >= self.flush_at || !self.unsaved.needs_save();
        let Some((through, positions)) = (self.wants_flush() && is_due).then(|| self.unsaved.take()).flatten() else {
            return;
        };
        if !positions.is_empty() {
            self.flush_at = now + self.flush_every;
            self.saving = Some((through, positions.clone()));
            actions.worker.push(FromTask::Save { attempt: self.attempt, through, positions });
        } else if self.mutants.planted(Mutant::QueueNeverTold) {
            self.has_saved = true;
        } else {
            self.saved(through, actions);
        }
    }

    /// Returns whether settled records have offsets for the worker to save, and no save is in flight.
    pub(super) fn wants_flush(&self) -> bool {
        self.transactions.is_none() && self.saving.is_none() && self.unsaved.has_settled()
    }

    /// Produces the held records, and commits or aborts the transaction.
    pub(super) fn drive_transaction(&mut self, now: Instant, actions: &mut Actions) {
        let hurry = self.closing || self.pending_failure.is_some();
        if let Some(transactions) = self.transactions.as_mut()
            && self.probation.held() > 0
        {
            transactions.reopen(now);
        }
        self.send_held(now, hurry, actions);
        // Records that were filtered out are settled already.
        self.unsaved.settle(self.safe());
        let Some(mut transactions) = self.transactions.take() else { return };
        if transactions.is_flushing() && self.sent.is_empty() && self.saving.is_none() {
            let (through, positions) = self.unsaved.take().unwrap_or((self.settled, SourceOffsets::new()));
            let none = SourceOffsets::new();
            let omits_offsets = self.mutants.planted(Mutant::OffsetsOutsideTransaction);
            transactions.commit(if omits_offsets { &none } else { &positions }, actions);
            self.saving = Some((through, positions));
        } else if transactions.is_drained() && (self.closed || self.pending_failure.is_some()) && self.sent.is_empty() {
            // No boundary will follow, and the next attempt reads these records again.
            transactions.abort(actions);
            self.unsaved = PendingOffsets::default();
        }
        let failure = transactions.check_offsets(now);
        self.transactions = Some(transactions);
        failure.into_iter().for_each(|end| self.give_up(0, end, actions));
    }

    pub(super) fn on_transaction_committed(&mut self, actions: &mut Actions) {
        let Some((through, positions)) = self.saving.clone() else { return };
        if self.mutants.planted(Mutant::OffsetsOutsideTransaction) {
            actions.worker.push(FromTask::Save { attempt: self.attempt, through, positions });
        } else if let Some(file_copy) = &mut self.file_copy {
            self.saving = None;
            self.has_saved = true;
            self.last_saved.clone_from(&positions);
            file_copy.add(through, positions);
        } else {
            self.saved(through, actions);
        }
    }

    /// Commits the records whose source offsets have become durable, and returns those offsets.
    pub(in crate::task) fn saved(&mut self, through: u64, actions: &mut Actions) -> SourceOffsets {
        self.has_saved = true;
        if let Some(positions) = &mut self.positions {
            let first = self.settled - positions.len() as u64;
            let count = (through.saturating_sub(first) as usize).min(positions.len());
            actions.connector.push(ToConnector::Produced { first, positions: positions.drain(..count).collect() });
        }
        actions.connector.push(ToConnector::Committed { through });
        if let Some(file_copy) = &mut self.file_copy {
            return file_copy.on_saved();
        }
        let Some((_, offsets)) = self.saving.take_if(|(saving, _)| *saving == through) else { return Vec::new() };
        self.last_saved.clone_from(&offsets);
        offsets
    }

    /// Returns whether no offsets are on their way to a topic or a file.
    pub(super) fn is_saved(&self) -> bool {
        self.saving.is_none() && self.file_copy.as_ref().is_none_or(FileCopy::is_current)
    }
}
