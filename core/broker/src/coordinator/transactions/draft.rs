//! The rules of the transaction protocol.
//!
//! A [`Draft`] starts as the stored state of one transactional id. Each operation validates a request against the draft
//! and may change it. All changes become one write, so the completion of a transaction and the first partitions of the
//! next one cost one Raft round together. A result may be sent to its client only once that write is applied.
//!
//! The producer is checked before the state, so a fenced producer always learns that it is fenced (KAFKA-19690).

use super::metadata::{Bump, Metadata, Partitions, ProducerIdAndEpoch, State};
use super::table::Transaction;
use super::write::TxnWrite;
use crate::id::{ProducerId, RaftGroupId};
use crate::kafka::ErrorCode;
use crate::limits::TRANSACTION_PARTITIONS_MAX;
use crate::mutants::{Mutant, Mutants};
use crate::time::Timestamp;

/// The inputs of the rules that are not part of the id's state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Conditions {
    pub(crate) now: Timestamp,
    /// The highest epoch that a producer may use. Markers may have the next one.
    pub(crate) epoch_max: i16,
    /// Whether the disk is full. Transactions can then end, but nothing else is written.
    pub(crate) is_full: bool,
    pub(crate) mutants: Mutants,
}

/// The reason why an operation did not succeed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refusal {
    /// The operation must be repeated once the prepared transaction is complete, or a producer id is available.
    Wait,
    Error(ErrorCode),
}

impl From<ErrorCode> for Refusal {
    fn from(error: ErrorCode) -> Self {
        Self::Error(error)
    }
}

/// Returns an unused producer id, if one is available.
pub(crate) type NewProducerId<'a> = &'a mut dyn FnMut() -> Option<ProducerId>;

/// The next state of one transactional id.
#[derive(Debug)]
pub(crate) struct Draft<'a> {
    stored: Option<&'a Transaction>,
    conditions: Conditions,
    metadata: Option<Metadata>,
    begins: bool,
    added: Partitions,
}

impl<'a> Draft<'a> {
    pub(crate) fn new(stored: Option<&'a Transaction>, conditions: Conditions) -> Self {
        let metadata = stored.map(|stored| stored.metadata);
        Self { stored, conditions, metadata, begins: false, added: Partitions::new() }
    }

    /// Returns the write that stores the draft, or `None` if nothing has changed.
    pub(crate) fn into_write(self, id: &str) -> Option<TxnWrite> {
        let Self { stored, metadata, begins, added, .. } = self;
        let is_changed = begins || !added.is_empty() || metadata != stored.map(|stored| stored.metadata);
        is_changed.then(|| TxnWrite {
            id: id.to_owned(),
            expected: stored.map(|it| it.version),
            metadata,
            begins,
            added,
        })
    }

    /// Completes the prepared transaction. All its markers must be applied.
    pub(crate) fn complete(&mut self) {
        if let Some(metadata) = self.metadata.as_mut().filter(|metadata| metadata.state.is_prepared()) {
            let committed = metadata.state == State::PrepareCommit;
            metadata.state = if committed { State::CompleteCommit } else { State::CompleteAbort };
            metadata.marker = None;
        }
    }

    /// Aborts the ongoing transaction, if there is one, after a timeout or for an operator. The producer may resume
    /// with InitProducerId.
    ///
    /// The producer id stays even if its epochs are used up, so that an abort never waits for the controller.
    pub(crate) fn abort(&mut self) {
        if let Some(metadata) = self.metadata.as_mut().filter(|metadata| metadata.state == State::Ongoing) {
            metadata.previous = Some((metadata.producer, Bump::End));
            metadata.producer.epoch = metadata.producer.epoch.saturating_add(1);
            (metadata.state, metadata.marker) = (State::PrepareAbort, Some(metadata.producer));
        }
    }

    /// Deletes the id. It must have no open transaction.
    pub(crate) fn delete(&mut self) {
        self.metadata = None;
    }

    /// InitProducerId. A new producer passes no `current` epoch, and fences its predecessor.
    pub(crate) fn init(
        &mut self,
        current: Option<ProducerIdAndEpoch>,
        timeout_ms: i32,
        new_id: NewProducerId<'_>,
    ) -> Result<ProducerIdAndEpoch, Refusal> {
        let previous = current.map(|current| (current, Bump::Init));
        let (state, started) = (State::Empty, Timestamp(-1));
        let Some(metadata) = self.metadata else {
            self.require_space()?;
            let producer = ProducerIdAndEpoch { id: new_id().ok_or(Refusal::Wait)?, epoch: 0 };
            self.metadata =
                Some(Metadata { producer, timeout_ms, state, started, previous, retired: None, marker: None });
            return Ok(producer);
        };
        let is_known = |it| it == metadata.producer || metadata.previous.is_some_and(|(previous, _)| previous == it);
        if !current.is_none_or(is_known) {
            return Err(ErrorCode::ProducerFenced.into());
        }
        if previous.is_some() && previous == metadata.previous {
            // The response to the same request was lost.
            return Ok(metadata.producer);
        }
        let keeps_epoch = current.is_none() && self.conditions.mutants.planted(Mutant::InitWithoutEpochBump);
        if metadata.state == State::Ongoing {
            self.abort();
            if let (None, Some(aborted)) = (current, &mut self.metadata) {
                aborted.previous = None;
                if keeps_epoch {
                    (aborted.producer, aborted.marker) = (metadata.producer, Some(metadata.producer));
                }
            }
        }
        if metadata.state.is_open() {
            return Err(Refusal::Wait);
        }
        self.require_space()?;
        let bumped = if keeps_epoch { metadata } else { self.bumped(metadata, new_id)? };
        self.metadata = Some(Metadata { timeout_ms, state, started, previous, ..bumped });
        Ok(bumped.producer)
    }

    /// Adds partitions to the ongoing transaction, and begins one if there is none.
    pub(crate) fn add(&mut self, producer: ProducerIdAndEpoch, partitions: &Partitions) -> Result<(), Refusal> {
        let metadata = self.validate_for_transaction(producer)?;
        let new = || partitions.iter().filter(|(group, _)| !self.contains(**group));
        let count = new().count();
        if count == 0 {
            return Ok(());
        }
        if self.stored_partitions().map_or(0, Partitions::len) + self.added.len() + count > TRANSACTION_PARTITIONS_MAX {
            return Err(ErrorCode::PolicyViolation.into());
        }
        self.require_space()?;
        let new: Vec<_> = new().map(|(group, name)| (*group, name.clone())).collect();
        self.added.extend(new);
        if metadata.state != State::Ongoing {
            let started = self.conditions.now;
            self.metadata = Some(Metadata { state: State::Ongoing, started, previous: None, ..metadata });
            self.begins = true;
        }
        Ok(())
    }

    /// Checks that a partition is in the producer's ongoing transaction.
    pub(crate) fn verify(&self, producer: ProducerIdAndEpoch, partition: RaftGroupId) -> Result<(), Refusal> {
        self.validate_for_transaction(producer)?;
        if self.contains(partition) { Ok(()) } else { Err(ErrorCode::TransactionAbortable.into()) }
    }

    /// EndTxn up to version 4, which keeps the epoch.
    pub(crate) fn end(&mut self, producer: ProducerIdAndEpoch, commit: bool) -> Result<(), Refusal> {
        let metadata = self.validate(producer)?;
        if metadata.state == State::Ongoing {
            self.metadata = Some(Metadata { state: prepared(commit), marker: Some(producer), ..metadata });
        } else if metadata.state.committed() != Some(commit) {
            return Err(ErrorCode::InvalidTxnState.into());
        }
        Ok(())
    }

    /// EndTxn from version 5 on (KIP-890). Returns the producer for the next transaction.
    pub(crate) fn end_and_bump(
        &mut self,
        producer: ProducerIdAndEpoch,
        commit: bool,
        new_id: NewProducerId<'_>,
    ) -> Result<ProducerIdAndEpoch, Refusal> {
        let previous = Some((producer, Bump::End));
        let metadata = match self.metadata.filter(|metadata| metadata.previous == previous) {
            // This is a retry, or the coordinator has aborted the transaction.
            Some(metadata) => match metadata.state.committed() {
                Some(false) if commit => return Err(ErrorCode::ProducerFenced.into()),
                Some(true) if !commit => return Err(ErrorCode::InvalidTxnState.into()),
                _ if metadata.producer.epoch <= self.conditions.epoch_max => return Ok(metadata.producer),
                // The coordinator's abort used up the epochs.
                _ => metadata,
            },
            None => self.validate(producer)?,
        };
        let (state, marker) = match metadata.state {
            State::Ongoing => {
                (prepared(commit), Some(ProducerIdAndEpoch { epoch: producer.epoch.saturating_add(1), ..producer }))
            }
            State::PrepareCommit | State::PrepareAbort => return Err(Refusal::Wait),
            _ if commit => return Err(ErrorCode::InvalidTxnState.into()),
            // The producer cannot know whether its Produce requests began a transaction. The bump stops late ones.
            State::Empty | State::CompleteCommit | State::CompleteAbort => {
                self.require_space()?;
                (State::CompleteAbort, None)
            }
        };
        let bumped = self.bumped(metadata, new_id)?;
        self.metadata = Some(Metadata { state, marker, previous, ..bumped });
        Ok(bumped.producer)
    }

    /// Returns the metadata if `producer` is the id's current producer.
    fn validate(&self, producer: ProducerIdAndEpoch) -> Result<Metadata, ErrorCode> {
        match self.metadata {
            Some(metadata) if metadata.producer == producer => Ok(metadata),
            Some(metadata) if metadata.producer.id == producer.id || metadata.retired == Some(producer.id) => {
                Err(ErrorCode::ProducerFenced)
            }
            Some(_) | None => Err(ErrorCode::InvalidProducerIdMapping),
        }
    }

    /// Returns the metadata if `producer` may begin or continue a transaction now.
    fn validate_for_transaction(&self, producer: ProducerIdAndEpoch) -> Result<Metadata, Refusal> {
        let metadata = self.validate(producer)?;
        if metadata.state.is_prepared() {
            Err(Refusal::Wait)
        } else if metadata.state != State::Ongoing && producer.epoch > self.conditions.epoch_max {
            // No producer was given this epoch.
            Err(ErrorCode::ProducerFenced.into())
        } else {
            Ok(metadata)
        }
    }

    fn require_space(&self) -> Result<(), ErrorCode> {
        if self.conditions.is_full { Err(ErrorCode::CoordinatorNotAvailable) } else { Ok(()) }
    }

    /// Returns the metadata with the next epoch, or with a new producer id if the epochs are used up.
    fn bumped(&self, metadata: Metadata, new_id: NewProducerId<'_>) -> Result<Metadata, Refusal> {
        let ProducerIdAndEpoch { id, epoch } = metadata.producer;
        if epoch < self.conditions.epoch_max {
            return Ok(Metadata { producer: ProducerIdAndEpoch { id, epoch: epoch + 1 }, ..metadata });
        }
        let producer = ProducerIdAndEpoch { id: new_id().ok_or(Refusal::Wait)?, epoch: 0 };
        Ok(Metadata { producer, retired: Some(id), ..metadata })
    }

    /// The stored partitions, if they belong to the draft's ongoing transaction.
    fn stored_partitions(&self) -> Option<&Partitions> {
        let is_ongoing = self.metadata.is_some_and(|metadata| metadata.state == State::Ongoing);
        self.stored.filter(|_| is_ongoing && !self.begins).map(|stored| &stored.partitions)
    }

    fn contains(&self, partition: RaftGroupId) -> bool {
        self.added.contains_key(&partition) || self.stored_partitions().is_some_and(|it| it.contains_key(&partition))
    }
}

fn prepared(commit: bool) -> State {
    if commit { State::PrepareCommit } else { State::PrepareAbort }
}
