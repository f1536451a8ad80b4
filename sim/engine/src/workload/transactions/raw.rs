//! A transactional producer that builds its own requests, in all versions from before KIP-890. It does what tidelog's
//! client never does:
//!
//! - It sends a batch after its transaction has ended, which must not open another.
//! - It reuses the sequence number of an aborted batch, which must not count as a duplicate.
//! - It repeats the requests of an epoch that its successor has fenced, which must fail.
//! - It has a topic recreated before that topic's marker is written.
//! - It adds idempotent producers to a partition, which must not evict its own open transaction.
//! - It ends a transaction and has its state evicted while a batch still waits for its verification.
//! - It never ends a transaction, so that only the timeout can.
//!
//! It otherwise sends one request at a time, and starts again as a new producer after any unexpected result.

use std::collections::{BTreeMap, VecDeque};

use tidelog_client::{CallId, Config, Failure, Input, Outcome};
use tidelog_properties::transactions::{Content, Session, Transaction};
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};
use tidelog_protocol::id::ProducerId;
use tidelog_protocol::kafka::batch::Builder;
use tidelog_protocol::kafka::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest, MetadataRequest,
    MetadataRequestTopic, PartitionProduceData, PartitionProduceResponse, ProduceRequest, TopicProduceData, TxnTopic,
};
use tidelog_protocol::kafka::{ErrorCode, Records, RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;

use super::{LEDGER, RAW_ID, RETRY_BACKOFF, SCRATCH};
use crate::scenario::{SECOND, Scenario, TransactionSpec};
use crate::workload::program::{Program, WorkloadContext};
use crate::workload::raw_connections::RawConnections;
use crate::workload::raw_member::coordinator;

/// The time after which the producer gives up on a response, in microseconds.
const REQUEST_TIMEOUT: u64 = 3 * SECOND;
/// The key type of a transactional id in FindCoordinator.
const TRANSACTION: i8 = 1;
/// The shares of transactions, per thousand, with each kind of unusual behaviour.
const LATE_BATCHES: u64 = 60;
const REUSED_SEQUENCES: u64 = 400;
const RECREATIONS: u64 = 25;
const EVICTIONS: u64 = 100;
const ZOMBIES: u64 = 150;
const OVERTAKEN_BATCHES: u64 = 300;
const ABANDONMENTS: u64 = 40;
/// The longest delay of an overtaken batch, in microseconds. A leader gives up on a verification after two seconds.
pub(crate) const VERIFICATION_DELAY_MAX: u64 = SECOND;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    FindCoordinator,
    Metadata,
    Init,
    /// Raises its own epoch (KIP-360), and remembers both epochs.
    Bump,
    /// Sends InitProducerId, or else EndTxn, with a remembered epoch.
    Zombie {
        initializes: bool,
    },
    Add(&'static str),
    /// Writes a checked record to the ledger. If `reuses` is set, it has the sequence number of the previous one.
    Write {
        reuses: bool,
    },
    /// Writes a record that no checker follows, and accepts any result.
    WriteUnchecked(&'static str),
    /// Writes such a record to the ledger on a connection of its own, and does not wait for the result.
    WriteOvertaken,
    RequestRecreation,
    /// Gets an id for an idempotent producer, which `WriteIdempotent` then uses once.
    InitIdempotent,
    WriteIdempotent,
    End {
        commits: bool,
    },
    Sleep(u64),
}

#[derive(Debug)]
pub(super) struct RawTransactions {
    spec: TransactionSpec,
    brokers: u64,
    /// The number of producers that a partition remembers, if a few more can exceed it.
    capacity: Option<u32>,
    is_stubborn: bool,
    config: Config,
    rng: Rng,
    connections: RawConnections<Step>,
    steps: VecDeque<Step>,
    coordinator: i32,
    leaders: BTreeMap<String, i32>,
    session: Option<Session>,
    producer: (i64, i16),
    /// The producer before and after its last [`Step::Bump`].
    fenced: [(i64, i16); 2],
    idempotent_id: i64,
    /// The next sequence number in each topic.
    sequences: BTreeMap<&'static str, i32>,
    transaction: Option<Transaction>,
    /// The unique value of the last checked record.
    value: u64,
    /// Whether the previous transaction of this epoch wrote to the ledger and was aborted.
    aborted: bool,
    /// Whether a request is waiting for its response.
    busy: bool,
    draining: bool,
}

const START: [Step; 3] = [Step::FindCoordinator, Step::Metadata, Step::Init];

/// Reports a request of a fenced producer that has succeeded, and then returns `None`.
fn check_fenced(api: &str, error_code: i16, cx: &mut WorkloadContext<'_>) -> Option<()> {
    if error_code != 0 {
        return Some(());
    }
    let text = format!("{api} of a producer of {RAW_ID} succeeds after its successor has initialized");
    let details = Details::new("PRODUCER_FENCED", "the request succeeds")
        .about([Subject::TransactionalId(RAW_ID.to_owned())])
        .fact(Fact::new(cx.now, &text));
    cx.recorder.report(DetailedViolation::new("zombie-write", format!("{text}."), details));
    None
}

impl RawTransactions {
    pub(super) fn new(scenario: &Scenario, spec: TransactionSpec, (config, rng): (Config, Rng)) -> Self {
        Self {
            spec,
            brokers: scenario.brokers.into(),
            capacity: Some(scenario.sizes.producers).filter(|capacity| *capacity < 10),
            is_stubborn: scenario.variations.stubborn_clients,
            config,
            rng,
            connections: RawConnections::named("txn-raw"),
            steps: START.into(),
            coordinator: 0,
            leaders: BTreeMap::new(),
            session: None,
            producer: (-1, -1),
            fenced: [(-1, -1); 2],
            idempotent_id: -1,
            sequences: BTreeMap::new(),
            transaction: None,
            value: 0,
            aborted: false,
            busy: false,
            draining: false,
        }
    }

    /// Returns the steps that evict every producer without an open transaction from the ledger.
    fn evictions(capacity: u32) -> impl Iterator<Item = Step> {
        (0..=capacity).flat_map(|_| [Step::InitIdempotent, Step::WriteIdempotent])
    }

    fn plan_overtaken_batch(&mut self, capacity: u32) {
        let end = Step::End { commits: false };
        // The pauses are for the verification and for the marker.
        let pause = Step::Sleep(self.rng.between(10_000, 60_000));
        self.steps.extend([Step::Add(LEDGER), Step::WriteOvertaken, pause, end, pause]);
        self.steps.extend(Self::evictions(capacity));
        self.steps.extend([Step::Sleep(VERIFICATION_DELAY_MAX), Step::WriteUnchecked(LEDGER)]);
        self.steps.extend(START);
    }

    fn plan_transaction(&mut self) {
        if let Some(capacity) = self.capacity
            && self.spec.delayed_verifications
            && self.rng.per_mille(OVERTAKEN_BATCHES)
        {
            return self.plan_overtaken_batch(capacity);
        }
        let rng = &mut self.rng;
        let reuses = std::mem::take(&mut self.aborted) && rng.per_mille(REUSED_SEQUENCES);
        let steps = &mut self.steps;
        steps.extend([Step::Sleep(rng.between(1, 4 * self.spec.pause)), Step::Add(LEDGER), Step::Write { reuses }]);
        if self.leaders.contains_key(SCRATCH) && rng.per_mille(RECREATIONS) {
            steps.extend([Step::Add(SCRATCH), Step::WriteUnchecked(SCRATCH), Step::RequestRecreation]);
            steps.extend([Step::Sleep(rng.between(1, 2 * self.spec.pause)), Step::Metadata]);
        }
        if let Some(capacity) = self.capacity.filter(|_| rng.per_mille(EVICTIONS)) {
            steps.extend(Self::evictions(capacity));
            steps.push_back(Step::Sleep(self.spec.pause));
        }
        if self.is_stubborn && rng.per_mille(ABANDONMENTS) {
            // The pause gives the `timers` oracle time to miss the timeout.
            steps.push_back(Step::Sleep(self.spec.timeout + 3 * SECOND));
            return steps.extend(START);
        }
        steps.push_back(Step::End { commits: reuses || !rng.per_mille(self.spec.aborts) });
        if rng.per_mille(LATE_BATCHES) {
            // The pause gives the monitor time to find a transaction that this batch has opened.
            steps.extend([Step::Sleep(rng.between(1, 30_000)), Step::WriteUnchecked(LEDGER), Step::Sleep(2 * SECOND)]);
            steps.extend(START);
        } else if self.spec.zombies && rng.per_mille(ZOMBIES) {
            // Any producer can create an expired id again.
            let initializes = self.spec.id_expiration == 0 && rng.per_mille(600);
            steps.extend([Step::Bump, Step::Init, Step::Zombie { initializes }]);
        }
    }

    /// Returns the receiver, the version and the body of a step's request.
    fn request(&mut self, step: Step, cx: &mut WorkloadContext<'_>) -> (i32, u64, RequestBody) {
        let any_broker = self.rng.between(1, self.brokers) as i32;
        let (transactional_id, (producer_id, producer_epoch)) = (RAW_ID.to_owned(), self.producer);
        let transaction_timeout_ms = (self.spec.timeout / 1_000) as i32;
        let init = InitProducerIdRequest { transaction_timeout_ms, ..Default::default() };
        match step {
            Step::FindCoordinator => {
                let coordinator_keys = vec![transactional_id];
                let find = FindCoordinatorRequest { key_type: TRANSACTION, coordinator_keys, ..Default::default() };
                (any_broker, self.rng.between(4, 6), find.into())
            }
            Step::Metadata => {
                let topic = |name: &str| MetadataRequestTopic { name: Some(name.to_owned()), ..Default::default() };
                let topics = Some(vec![topic(LEDGER), topic(SCRATCH)]);
                let metadata = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
                (self.coordinator, 12, metadata.into())
            }
            Step::Init => {
                self.session = Some(cx.transactions().initializing(RAW_ID));
                let init = InitProducerIdRequest { transactional_id: Some(transactional_id), ..init };
                (self.coordinator, self.rng.below(6), init.into())
            }
            Step::Bump | Step::Zombie { initializes: true } => {
                let (producer_id, producer_epoch) = self.producer_for(step);
                let transactional_id = Some(transactional_id);
                (
                    self.coordinator,
                    4,
                    InitProducerIdRequest { transactional_id, producer_id, producer_epoch, ..init }.into(),
                )
            }
            Step::Zombie { .. } => {
                let mut end =
                    EndTxnRequest { transactional_id, committed: self.rng.per_mille(500), ..Default::default() };
                (end.producer_id, end.producer_epoch) = self.producer_for(step);
                (self.coordinator, self.rng.below(6), end.into())
            }
            Step::InitIdempotent => {
                (self.coordinator, 4, InitProducerIdRequest { transactional_id: None, ..init }.into())
            }
            Step::Add(name) => {
                let (mut add, mut topic) = (AddPartitionsToTxnRequest::default(), TxnTopic::default());
                (topic.name, topic.partitions) = (name.to_owned(), vec![0]);
                (add.v3_and_below_transactional_id, add.v3_and_below_topics) = (transactional_id, vec![topic]);
                (add.v3_and_below_producer_id, add.v3_and_below_producer_epoch) = self.producer;
                (self.coordinator, self.rng.below(4), add.into())
            }
            Step::End { commits } => {
                match self.transaction {
                    Some(transaction) if commits => cx.transactions().committing(transaction),
                    Some(transaction) => cx.transactions().aborting(transaction),
                    None => {}
                }
                let end = EndTxnRequest { transactional_id, committed: commits, producer_id, producer_epoch };
                (self.coordinator, self.rng.below(5), end.into())
            }
            Step::Write { .. } | Step::WriteUnchecked(_) | Step::WriteOvertaken | Step::WriteIdempotent => {
                self.produce(step, any_broker, cx)
            }
            Step::RequestRecreation | Step::Sleep(_) => unreachable!("{step:?} sends no request"),
        }
    }

    fn producer_for(&mut self, step: Step) -> (i64, i16) {
        if step == Step::Bump { self.producer } else { self.fenced[self.rng.below(2) as usize] }
    }

    fn produce(&mut self, step: Step, any_broker: i32, cx: &mut WorkloadContext<'_>) -> (i32, u64, RequestBody) {
        let topic = if let Step::WriteUnchecked(topic) = step { topic } else { LEDGER };
        let sequence =
            self.sequences.get(topic).copied().unwrap_or(0) - i32::from(step == Step::Write { reuses: true });
        let (mut builder, transactional_id) = match (step, self.producer) {
            (Step::WriteIdempotent, _) => (Builder::new().producer(ProducerId(self.idempotent_id), 0, 0), None),
            (_, (id, epoch)) => {
                (Builder::new().producer(ProducerId(id), epoch, sequence).transactional(), Some(RAW_ID))
            }
        };
        let mut value = Vec::new();
        if let (Step::Write { .. }, Some(session)) = (step, self.session) {
            let transaction = *self.transaction.insert(cx.transactions().begin(session));
            self.value = cx.recorder.value();
            cx.transactions().write(transaction, self.value, (LEDGER.to_owned(), 0), Content::Plain);
            value.extend(self.value.to_be_bytes());
        }
        builder.push(cx.clocks.wall, None, Some(&value), &[]);
        let partition_data = vec![PartitionProduceData { index: 0, records: Some(Records(vec![builder.build()])) }];
        let topic_data = vec![TopicProduceData { name: topic.to_owned(), partition_data, ..Default::default() }];
        let transactional_id = transactional_id.map(str::to_owned);
        let produce = ProduceRequest { transactional_id, acks: -1, timeout_ms: 2_000, topic_data };
        (self.leaders.get(topic).copied().unwrap_or(any_broker), self.rng.between(3, 11), produce.into())
    }

    /// Handles a response. Returns `None` if the producer must start again.
    fn responded(&mut self, step: Step, response: ResponseBody, cx: &mut WorkloadContext<'_>) -> Option<()> {
        match response {
            ResponseBody::InitProducerId(it) if matches!(step, Step::Zombie { .. }) => {
                check_fenced("InitProducerId", it.error_code, cx)?
            }
            ResponseBody::EndTxn(it) if matches!(step, Step::Zombie { .. }) => {
                check_fenced("EndTxn", it.error_code, cx)?
            }
            ResponseBody::FindCoordinator(response) => self.coordinator = coordinator(&response)?,
            ResponseBody::Metadata(response) => {
                let leaders =
                    response.topics.into_iter().filter_map(|it| Some((it.name?, it.partitions.first()?.leader_id)));
                self.leaders = leaders.filter(|(_, leader)| *leader > 0).collect();
            }
            ResponseBody::InitProducerId(response) if response.error_code != 0 => return None,
            ResponseBody::InitProducerId(response) if step == Step::Init => {
                cx.transactions().initialized(self.session?);
                (self.producer, self.aborted) = ((response.producer_id, response.producer_epoch), false);
                self.sequences.clear();
                self.transaction = None;
            }
            ResponseBody::InitProducerId(response) if step == Step::Bump => {
                self.fenced = [self.producer, (response.producer_id, response.producer_epoch)];
            }
            ResponseBody::InitProducerId(response) => self.idempotent_id = response.producer_id,
            ResponseBody::AddPartitionsToTxn(response) => {
                (response.results_by_topic_v3_and_below[0].partitions[0].error_code == 0).then_some(())?;
            }
            ResponseBody::Produce(response) => {
                self.produced(step, &response.responses[0].partition_responses[0], cx)?
            }
            ResponseBody::EndTxn(response) if response.error_code != 0 => return None,
            ResponseBody::EndTxn(_) => match (self.transaction.take(), step) {
                (Some(transaction), Step::End { commits: true }) => cx.transactions().committed(transaction),
                _ => self.aborted = true,
            },
            other => panic!("unexpected response for {step:?}: {other:?}"),
        }
        Some(())
    }

    fn produced(&mut self, step: Step, result: &PartitionProduceResponse, cx: &mut WorkloadContext<'_>) -> Option<()> {
        match (step, ErrorCode::from_code(result.error_code)?) {
            (Step::Write { reuses }, ErrorCode::None) => {
                cx.transactions().acknowledged(self.value, result.base_offset);
                *self.sequences.entry(LEDGER).or_default() += i32::from(!reuses);
            }
            // Clients treat this error as an acknowledgement without an offset.
            (Step::Write { .. }, ErrorCode::DuplicateSequenceNumber) => {}
            (Step::Write { reuses: true }, ErrorCode::OutOfOrderSequenceNumber) => {
                self.steps = VecDeque::from([Step::End { commits: false }]);
            }
            (Step::Write { .. }, _) => return None,
            (Step::WriteUnchecked(topic), ErrorCode::None) => *self.sequences.entry(topic).or_default() += 1,
            _ => {}
        }
        Some(())
    }

    fn start_again(&mut self, cx: &mut WorkloadContext<'_>) {
        self.connections.all().into_iter().for_each(|conn| self.connections.close(conn, &mut cx.net_effects));
        (self.steps, self.transaction, self.busy) = (START.into(), None, false);
        cx.wake = Some(cx.now + 2 * RETRY_BACKOFF);
    }
}

impl Program for RawTransactions {
    fn label(&self) -> String {
        "transactional producer".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn restarted(&mut self, _incarnation: u64) -> Config {
        self.connections.reset();
        (self.steps, self.transaction, self.busy) = (START.into(), None, false);
        self.config.clone()
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.pause)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.busy || !cx.shared.transactions.has_topics {
            return self.start_again(cx);
        }
        if self.draining {
            return;
        }
        if self.steps.is_empty() {
            self.plan_transaction();
        }
        let delay = match self.steps.pop_front().expect("a transaction has steps") {
            Step::Sleep(micros) => micros,
            Step::RequestRecreation => {
                cx.shared.transactions.recreation_requested = true;
                1
            }
            Step::WriteOvertaken => {
                let (node, version, body) = self.request(Step::WriteOvertaken, cx);
                // The other requests use the oldest connection.
                self.connections.get_or_open(node, &mut cx.net_effects);
                let conn = self.connections.open(node, &mut cx.net_effects);
                self.connections.send(conn, version as i16, &body, Step::WriteOvertaken, &mut cx.net_effects);
                cx.shared.transactions.overtaken = Some(RAW_ID);
                1
            }
            step => {
                let (node, version, body) = self.request(step, cx);
                let conn = self.connections.get_or_open(node, &mut cx.net_effects);
                self.connections.send(conn, version as i16, &body, step, &mut cx.net_effects);
                self.busy = true;
                REQUEST_TIMEOUT
            }
        };
        cx.wake = Some(cx.now + delay);
    }

    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        for (step, response) in self.connections.handle(input, &mut cx.net_effects) {
            if step != Step::WriteOvertaken && self.responded(step, response, cx).is_some() {
                (self.busy, cx.wake) = (false, Some(cx.now + 1));
            }
        }
        if self.busy && !self.connections.has_pending() {
            self.start_again(cx);
        }
    }

    fn completed(&mut self, call: CallId, _: Result<Outcome, Failure>, _: &mut WorkloadContext<'_>) {
        unreachable!("a raw program has no Kafka client that could complete {call:?}")
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        self.draining && !self.busy
    }

    fn waiting_for(&self) -> String {
        "the response to a raw transactional request".to_owned()
    }
}
