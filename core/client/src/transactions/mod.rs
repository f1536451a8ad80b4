//! The state machine of a transactional producer (KIP-98, KIP-890).
//!
//! - A commit is sent only after every record and offset of the transaction was acknowledged, except for the records
//!   that the caller [knows to be rejected](crate::Client::isolate_rejected_records).
//! - Once a commit may have reached the coordinator, the transaction can only be committed again.
//! - After a transaction with a failed or unacknowledged request, the next one has a new epoch, so that the brokers
//!   reject that request if it arrives late. Only the coordinator assigns epochs.

mod coordinators;
mod requests;

use std::collections::{BTreeSet, VecDeque};

use super::api::{
    CallId, Config, Effect, Failure, GroupMetadata, OffsetToCommit, Outcome, RetriableError, TransactionConfig,
    TransactionProtocol,
};
use super::connections::{Channel, Connections, Lost};
use super::coverage::{self, Reached};
use super::metadata::Metadata;
use super::producer::{Completion, Identity, Producer, TopicPartition};
use coordinators::Coordinators;
use requests::{NO_IDENTITY, Reply, Request};
pub(super) use requests::{hint, partition_error, txn_topics};
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::time::{Duration, Instant};

#[derive(Clone, PartialEq, Eq, Debug)]
enum State {
    /// The client is not a transactional producer.
    Unused,
    Initializing,
    Ready,
    Open,
    /// The open transaction cannot commit, for this reason.
    Abortable(String),
    /// Waiting for the records and offsets, and then for EndTxn. `in_doubt` is set once an attempt may have succeeded.
    Committing {
        in_doubt: bool,
    },
    /// Waiting for EndTxn. `needs_epoch` is set if InitProducerId must follow.
    Aborting {
        needs_epoch: bool,
    },
    /// Waiting for InitProducerId to complete an abort with a new epoch.
    BumpingEpoch,
    Fatal(ErrorCode, String),
}

/// A pending `SendOffsetsToTransaction` call.
#[derive(Debug)]
struct PendingOffsets {
    call: CallId,
    deadline: Instant,
    /// Each offset with its leader epoch.
    offsets: Vec<(OffsetToCommit, i32)>,
    group: GroupMetadata,
}

/// The progress of the current transaction.
#[derive(Debug, Default)]
struct Transaction {
    /// Whether it has had a record or an offset. The coordinator never learns of an empty transaction.
    has_writes: bool,
    /// The pending `Produce` calls.
    records: BTreeSet<CallId>,
    offsets: VecDeque<PendingOffsets>,
    /// The groups that AddOffsetsToTxn has added.
    groups: BTreeSet<String>,
}

#[derive(Debug)]
pub(super) struct Transactions {
    is_idempotent: bool,
    call_timeout: Duration,
    config: TransactionConfig,
    protocol: TransactionProtocol,
    identity: Identity,
    state: State,
    current: Transaction,
    /// The pending init, commit or abort call and its deadline. Its requests are sent only while it is pending.
    call: Option<(CallId, Instant)>,
    /// The request in flight, unless its result no longer matters.
    awaited: Option<Request>,
    coordinators: Coordinators,
    pub(super) reached: Reached,
}

impl Transactions {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            is_idempotent: config.idempotent,
            call_timeout: config.delivery_timeout,
            config: TransactionConfig::new(""),
            protocol: TransactionProtocol::V1,
            identity: NO_IDENTITY,
            state: State::Unused,
            current: Transaction::default(),
            call: None,
            awaited: None,
            coordinators: Coordinators::new(config),
            reached: Reached::new(),
        }
    }

    pub(super) fn init(
        &mut self,
        (now, call): (Instant, CallId),
        config: TransactionConfig,
        producer: &mut Producer,
        done: &mut Vec<Completion>,
    ) -> Result<(), Failure> {
        if !self.is_idempotent {
            let message = "transactions need an idempotent producer; set acks to -1 and enable idempotence";
            return Err(Failure::definite(ErrorCode::InvalidConfig, message));
        }
        if self.call.is_some() {
            return Err(self.refusal("initialize transactions"));
        }
        if self.state == State::Unused && !producer.is_idle() {
            let message = "cannot initialize transactions while records are pending; wait for them to complete";
            return Err(Failure::definite(ErrorCode::InvalidTxnState, message));
        }
        self.fail_writes(ErrorCode::InvalidTxnState, "the producer was initialized again", producer, done);
        (self.config, self.identity, self.state) = (config, NO_IDENTITY, State::Initializing);
        self.call = Some((call, now + self.call_timeout));
        Ok(())
    }

    pub(super) fn begin(&mut self, producer: &mut Producer) -> Result<Outcome, Failure> {
        if self.state != State::Ready {
            return Err(self.refusal("begin a transaction"));
        }
        (self.state, self.current) = (State::Open, Transaction::default());
        producer.begin_transaction(&self.config.transactional_id, self.identity, self.protocol);
        Ok(Outcome::TransactionBegun)
    }

    /// Counts a `Produce` call as part of the open transaction, if the producer is transactional.
    pub(super) fn add_record(&mut self, call: CallId) -> Result<(), Failure> {
        match self.state {
            State::Unused => {}
            State::Open => {
                self.current.has_writes = true;
                self.current.records.insert(call);
            }
            _ => return Err(self.refusal("produce a record")),
        }
        Ok(())
    }

    pub(super) fn send_offsets(
        &mut self,
        (now, call): (Instant, CallId),
        offsets: Vec<(OffsetToCommit, i32)>,
        group: GroupMetadata,
        done: &mut Vec<Completion>,
    ) -> Result<(), Failure> {
        if self.state != State::Open {
            return Err(self.refusal("send offsets"));
        }
        if offsets.is_empty() {
            done.push((call, Ok(Outcome::OffsetsSent)));
        } else {
            self.current.has_writes = true;
            self.current.offsets.push_back(PendingOffsets { call, deadline: now + self.call_timeout, offsets, group });
        }
        Ok(())
    }

    /// Makes the open transaction abortable, because the offsets for it are invalid. Returns the failure to report.
    pub(super) fn reject_offsets(
        &mut self,
        cause: &Failure,
        producer: &mut Producer,
        done: &mut Vec<Completion>,
    ) -> Failure {
        if self.state == State::Open {
            self.fail_transaction(cause.to_string(), producer, done);
        }
        self.refusal("send offsets")
    }

    pub(super) fn commit(&mut self, (now, call): (Instant, CallId), producer: &mut Producer) -> Result<(), Failure> {
        match self.state {
            State::Open => self.state = State::Committing { in_doubt: false },
            State::Committing { .. } if self.call.is_none() => {}
            _ => return Err(self.refusal("commit")),
        }
        producer.flush_transaction();
        self.call = Some((call, now + self.call_timeout));
        Ok(())
    }

    pub(super) fn abort(
        &mut self,
        (now, call): (Instant, CallId),
        producer: &mut Producer,
        done: &mut Vec<Completion>,
    ) -> Result<(), Failure> {
        match self.state {
            State::Open | State::Abortable(_) => {
                let all_acknowledged = self.state == State::Open && self.is_flushed();
                self.fail_writes(ErrorCode::TransactionAbortable, "the transaction was aborted", producer, done);
                // With V2, EndTxn itself bumps the epoch.
                let needs_epoch = !all_acknowledged && self.protocol == TransactionProtocol::V1;
                self.state = State::Aborting { needs_epoch };
            }
            State::Aborting { .. } | State::BumpingEpoch if self.call.is_none() => {}
            _ => return Err(self.refusal("abort")),
        }
        self.call = Some((call, now + self.call_timeout));
        Ok(())
    }

    /// Returns the failure of a call that the current state does not allow.
    fn refusal(&self, action: &str) -> Failure {
        let reason = match &self.state {
            State::Abortable(cause) => return abortable(cause),
            State::Fatal(error, message) => return Failure::definite(*error, message),
            _ if self.call.is_some() => "another transaction operation is pending; wait for it to complete",
            State::Unused | State::Initializing => "transactions are not initialized; initialize them first",
            State::Ready => "no transaction is open; begin one first",
            State::Open => "a transaction is open; commit or abort it first",
            State::Committing { .. } => "the outcome of the commit is unknown; commit again",
            State::Aborting { .. } | State::BumpingEpoch => "the abort has not completed; abort again",
        };
        Failure::definite(ErrorCode::InvalidTxnState, format!("cannot {action}: {reason}"))
    }

    fn is_flushed(&self) -> bool {
        self.current.records.is_empty() && self.current.offsets.is_empty()
    }

    /// Follows the results of the transaction's records in `done`, and sends the next request. `unadded` holds the
    /// partitions whose batches wait for AddPartitionsToTxn.
    pub(super) fn drive(
        &mut self,
        now: Instant,
        (producer, unadded): (&mut Producer, &[TopicPartition]),
        (metadata, net): (&mut Metadata, &mut Connections),
        done: &mut Vec<Completion>,
        out: &mut Vec<Effect>,
    ) {
        if self.state == State::Unused {
            return;
        }
        let mut results = done.iter().filter(|(call, _)| self.current.records.remove(call));
        let may_omit = producer.isolates_rejections && self.state == State::Open;
        let is_fatal = |failure: &&Failure| !(may_omit && failure.is_record_rejection());
        if let Some(cause) = results.find_map(|(_, it)| it.as_ref().err().filter(is_fatal).map(Failure::to_string)) {
            self.fail_transaction(cause, producer, done);
        }
        self.expire(now, producer, done);
        if !self.current.has_writes && matches!(self.state, State::Committing { .. } | State::Aborting { .. }) {
            self.complete_call(done);
        }
        let Some(request) = self.next_request(unadded) else { return };
        let key = request.coordinator(&self.config);
        let Some(node) = self.coordinators.reach(now, &key, (metadata, net), out) else { return };
        if self.state == State::Initializing {
            let of_cluster = match net.transaction_version(node, Channel::Transaction) {
                ..2 => TransactionProtocol::V1,
                2.. => TransactionProtocol::V2,
            };
            self.protocol = self.config.protocol.unwrap_or(of_cluster);
        }
        self.coordinators.send(now, node, request.encode(&self.config, self.identity, self.protocol), net, out);
        self.awaited = Some(request);
    }

    fn next_request(&self, unadded: &[TopicPartition]) -> Option<Request> {
        if self.awaited.is_some() {
            return None;
        }
        let is_writing = matches!(self.state, State::Open | State::Committing { .. });
        if is_writing && !unadded.is_empty() {
            return Some(Request::AddPartitions(unadded.to_vec()));
        }
        if let Some(PendingOffsets { offsets, group, .. }) = self.current.offsets.front() {
            let must_add = self.protocol == TransactionProtocol::V1 && !self.current.groups.contains(&group.group);
            return Some(match must_add {
                true => Request::AddOffsets { group: group.group.clone() },
                false => Request::CommitOffsets { offsets: offsets.clone(), group: group.clone() },
            });
        }
        self.call?;
        match self.state {
            State::Initializing | State::BumpingEpoch => Some(Request::InitProducerId),
            State::Committing { .. } if self.is_flushed() => Some(Request::EndTxn { commit: true }),
            State::Aborting { .. } => Some(Request::EndTxn { commit: false }),
            _ => None,
        }
    }

    /// Restarts the timeout of the pending call at `until`, because a commit waits for the throttled records.
    pub(super) fn on_throttled(&mut self, until: Instant) {
        if let Some((_, deadline)) = &mut self.call {
            *deadline = (*deadline).max(until + self.call_timeout);
        }
    }

    /// Fails the calls that have exceeded the delivery timeout.
    fn expire(&mut self, now: Instant, producer: &mut Producer, done: &mut Vec<Completion>) {
        let offsets_are_late = self.current.offsets.front().is_some_and(|offsets| offsets.deadline <= now);
        if !offsets_are_late && self.call.is_none_or(|(_, deadline)| now < deadline) {
            return;
        }
        self.reached.insert(coverage::TRANSACTION_TIMED_OUT);
        let why = match self.coordinators.last_error() {
            Some((_, message)) => format!("timed out waiting for the coordinator; last error: {message}"),
            None => "timed out waiting for the coordinator".to_owned(),
        };
        if let (State::Committing { in_doubt }, Some(Request::EndTxn { .. })) = (&mut self.state, self.awaited.take()) {
            *in_doubt = true;
            self.reached.insert(coverage::COMMIT_IN_DOUBT);
        }
        match self.state {
            State::Open | State::Committing { in_doubt: false } => self.fail_transaction(why, producer, done),
            _ => self.fail_call(Failure::unknown(self.with_id(&why)), done),
        }
    }

    /// Handles the result of a FindCoordinator request.
    pub(super) fn on_lookup(
        &mut self,
        now: Instant,
        result: Result<ResponseBody, Lost>,
        (producer, unadded): (&mut Producer, &[TopicPartition]),
        done: &mut Vec<Completion>,
    ) {
        if let Some((key, error, message)) = self.coordinators.on_lookup(now, result)
            && self.next_request(unadded).is_some_and(|request| request.coordinator(&self.config) == key)
        {
            self.on_rejected(error, message, producer, done);
        }
    }

    /// Handles the result of a request to a coordinator.
    pub(super) fn on_result(
        &mut self,
        now: Instant,
        result: Result<ResponseBody, Lost>,
        (producer, metadata): (&mut Producer, &mut Metadata),
        done: &mut Vec<Completion>,
    ) {
        let Some(request) = self.awaited.take() else {
            self.reached.insert(coverage::TRANSACTION_RESULT_IGNORED);
            return self.coordinators.on_finished();
        };
        match requests::interpret(result, self.protocol) {
            Reply::Done(identity) => {
                self.coordinators.on_finished();
                self.identity = identity.unwrap_or(self.identity);
                self.on_success(request, producer, done);
            }
            Reply::Retry(error, message) => {
                if let (State::Committing { in_doubt }, Request::EndTxn { .. }) = (&mut self.state, &request) {
                    // A deposed coordinator returns an error for a decision that its successor may carry out.
                    *in_doubt |= error != ErrorCode::ConcurrentTransactions;
                    self.reached.extend(in_doubt.then_some(coverage::COMMIT_IN_DOUBT));
                }
                if error == ErrorCode::UnknownTopicOrPartition {
                    metadata.mark_stale();
                }
                self.coordinators.on_retry(now, &request.coordinator(&self.config), error, message);
            }
            Reply::Rejected(error, message) => {
                self.coordinators.on_finished();
                self.on_rejected(error, request.name_denied(error, message), producer, done);
            }
        }
    }

    fn on_success(&mut self, request: Request, producer: &mut Producer, done: &mut Vec<Completion>) {
        match request {
            Request::AddPartitions(partitions) => producer.on_partitions_added(partitions),
            Request::AddOffsets { group } => _ = self.current.groups.insert(group),
            Request::CommitOffsets { .. } => {
                done.extend(self.current.offsets.pop_front().map(|sent| (sent.call, Ok(Outcome::OffsetsSent))));
            }
            Request::EndTxn { .. } if self.state == (State::Aborting { needs_epoch: true }) => {
                self.state = State::BumpingEpoch;
                self.reached.insert(coverage::ABORT_BUMPS_EPOCH);
            }
            Request::EndTxn { .. } | Request::InitProducerId => self.complete_call(done),
        }
    }

    fn on_rejected(&mut self, error: ErrorCode, message: String, producer: &mut Producer, done: &mut Vec<Completion>) {
        use ErrorCode::{
            InvalidProducerIdMapping, ProducerFenced, TransactionalIdAuthorizationFailed, UnsupportedVersion,
        };
        let is_final =
            matches!(error, InvalidProducerIdMapping | TransactionalIdAuthorizationFailed | UnsupportedVersion);
        match self.state {
            // The transaction may have timed out or never begun. InitProducerId with the current epoch ends it if
            // necessary, and fails only if the producer has a successor.
            State::Aborting { .. } if !is_final => self.state = State::BumpingEpoch,
            State::Open | State::Committing { in_doubt: false } if !is_final && error != ProducerFenced => {
                self.fail_transaction(message, producer, done);
            }
            _ => {
                let message = self.with_id(&message);
                // That code would classify the failure as abortable.
                let error = if error == ErrorCode::TransactionAbortable { ErrorCode::InvalidTxnState } else { error };
                let failure = match self.state {
                    State::Committing { in_doubt: true } => {
                        self.reached.insert(coverage::COMMIT_UNKNOWN);
                        Failure::unknown(&message)
                    }
                    _ => Failure::definite(error, &message),
                };
                self.fail_writes(error, &message, producer, done);
                self.fail_call(failure, done);
                self.state = State::Fatal(error, message);
            }
        }
    }

    /// Completes the pending init, commit or abort call.
    fn complete_call(&mut self, done: &mut Vec<Completion>) {
        let outcome = match std::mem::replace(&mut self.state, State::Ready) {
            State::Initializing => Outcome::TransactionsInitialized {
                producer_id: self.identity.id,
                producer_epoch: self.identity.epoch,
                protocol: self.protocol,
            },
            State::Committing { .. } => Outcome::TransactionCommitted,
            _ => Outcome::TransactionAborted,
        };
        done.extend(self.call.take().map(|(call, _)| (call, Ok(outcome))));
    }

    fn fail_call(&mut self, failure: Failure, done: &mut Vec<Completion>) {
        done.extend(self.call.take().map(|(call, _)| (call, Err(failure))));
    }

    /// Makes the open transaction abortable, and fails its pending calls.
    fn fail_transaction(&mut self, cause: String, producer: &mut Producer, done: &mut Vec<Completion>) {
        self.fail_writes(ErrorCode::TransactionAbortable, &format!("the transaction failed: {cause}"), producer, done);
        self.fail_call(abortable(&cause), done);
        self.state = State::Abortable(cause);
    }

    /// Fails the pending records and offsets, and ignores the result of the request in flight.
    fn fail_writes(&mut self, error: ErrorCode, reason: &str, producer: &mut Producer, done: &mut Vec<Completion>) {
        self.awaited = None;
        self.current.records.clear();
        producer.fail_all(error, reason, done);
        done.extend(
            self.current.offsets.drain(..).map(|offsets| (offsets.call, Err(Failure::definite(error, reason)))),
        );
    }

    fn with_id(&self, message: &str) -> String {
        let prefix = format!("transactional id {}: ", self.config.transactional_id);
        format!("{prefix}{}", message.strip_prefix(&prefix).unwrap_or(message))
    }

    /// Returns the error that delays a pending call, if there is one.
    pub(super) fn retriable_error(&self) -> Option<RetriableError> {
        let is_waiting = self.call.is_some() || !self.is_flushed();
        self.coordinators.last_error().filter(|_| is_waiting).map(|(error, _)| error.clone())
    }

    /// Returns the earliest timeout or retry time after `now`.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let call = self.call.map(|(_, deadline)| deadline);
        let offsets = self.current.offsets.front().map(|offsets| offsets.deadline);
        [call, offsets, self.coordinators.deadline(now)].into_iter().flatten().filter(|at| *at > now).min()
    }
}

fn abortable(cause: &str) -> Failure {
    Failure::definite(ErrorCode::TransactionAbortable, format!("the transaction must be aborted: {cause}"))
}
