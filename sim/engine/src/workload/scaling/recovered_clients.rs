//! A transactional producer, a group consumer and a share consumer of the recovered topic, whose partition and
//! coordinators lose records.
//!
//! After a failure, a client restarts, and the producer often leaves its transactional id behind. Once the cluster has
//! settled, the producer commits a last transaction. Both consumers read with `read_committed`, and must receive it.

use tidelog_client::{
    AcknowledgeType, CallId, Config, Failure, GroupConfig, GroupMetadata, GroupOperation, IsolationLevel, OffsetSpec,
    OffsetToCommit, Operation, Outcome, Record, ShareConfig, ShareConsumerOperation, TransactionConfig,
    TransactionProtocol,
};
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use crate::scenario::SECOND;
use crate::workload::log_reader::Log;
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};
use crate::workload::recovered_history::{RecoveredHistory, Transaction};
use crate::workload::shared_state::RECOVERED_CLIENT_ID;
use crate::workload::topic_names::RECOVERED_TOPIC;

/// The mean pause between two calls, in microseconds.
const PAUSE: u64 = SECOND / 30;
const POLL_WAIT: Duration = Duration::from_millis(200);
const CONSUMER_GROUP: &str = "recovered-consumers";
const SHARE_GROUP: &str = "recovered-share";
/// The group whose offsets the transactions commit.
const PRODUCER_GROUP: &str = "recovered-producers";

pub(super) fn transactional_id(number: u32) -> String {
    format!("recovered-{number}")
}

impl RecoveredHistory {
    /// Whether both consumers have received the last transaction.
    pub(super) fn is_complete(&self) -> bool {
        self.last.as_ref().is_some_and(|last| self.consumed.contains(last) && self.acquired.contains(last))
    }

    /// Finds an aborted record that was read, or a record of the final log that the group has skipped.
    pub(super) fn violation(&self, log: &Log) -> Option<DetailedViolation> {
        let partition = Subject::Partition(RECOVERED_TOPIC.to_owned(), 0);
        for transaction in self.transactions.iter().filter(|it| !it.may_be_committed) {
            let value = transaction.value();
            if self.consumed.contains(&value) || self.acquired.contains(&value) {
                let id = transactional_id(transaction.id);
                let message = format!("A read_committed consumer received a record that {id} never committed.");
                let details = Details::new("the record is hidden", "it is read")
                    .fact(Fact::new(transaction.sent_at, format!("The producer {id} sends the record")))
                    .about([partition, Subject::TransactionalId(id)]);
                return Some(DetailedViolation::new("aborted-read", message, details));
            }
        }
        let mut records = log.records.iter().take_while(|record| record.value != self.last);
        let Offset(offset) = records.find(|it| it.value.as_ref().is_some_and(|it| !self.consumed.contains(it)))?.offset;
        let message = format!("Group {CONSUMER_GROUP} never received offset {offset} of {RECOVERED_TOPIC}-0.");
        let details = Details::new("the group continues at the first lost offset", "it skips a record").about([
            partition,
            Subject::Offset(offset),
            Subject::ConsumerGroup(CONSUMER_GROUP.to_owned()),
        ]);
        Some(DetailedViolation::new("group-skip", message, details))
    }
}

/// A client's next call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Init,
    Begin,
    Produce,
    SendOffsets,
    Commit,
    Abort,
    IsolateOffsets,
    ReadOffsets,

    IsolateRecords,
    Subscribe,
    Poll,
    CommitPolled,

    ConfigureShareGroup,
    JoinShareGroup,
    Acquire,
    Accept,

    Exit,
}

#[derive(Debug)]
struct Client {
    config: Config,
    rng: Rng,
    pending: PendingCalls<()>,
    /// The first step of each incarnation, which decides the client's role.
    first: Step,
    step: Step,
    /// The acknowledgement of the records that were last acquired.
    acceptance: Option<Operation>,
    /// Whether the current transaction began after the cluster had settled.
    is_last: bool,
    is_finished: bool,
}

pub(super) fn programs(config: &Config, rng: &mut Rng) -> [Box<dyn Program>; 3] {
    [Step::Init, Step::IsolateRecords, Step::ConfigureShareGroup].map(|first| -> Box<dyn Program> {
        let mut config = config_for_incarnation(config, rng.next_u64());
        config.client_id = RECOVERED_CLIENT_ID.to_owned();
        config.request_timeout = Duration::from_secs(1);
        config.delivery_timeout = Duration::from_millis(rng.between(1_500, 5_000));
        Box::new(Client {
            config,
            rng: Rng::stream(rng.next_u64(), &[]),
            pending: PendingCalls::default(),
            first,
            step: first,
            acceptance: None,
            is_last: false,
            is_finished: false,
        })
    })
}

impl Client {
    fn operation(&mut self, cx: &mut WorkloadContext<'_>) -> Option<Operation> {
        let topic = RECOVERED_TOPIC.to_owned();
        let shared = &mut cx.shared.scaling;
        let history = &mut shared.recovered;
        Some(match self.step {
            Step::Init => {
                history.id += u32::from(self.rng.per_mille(500));
                let mut config = TransactionConfig::new(transactional_id(history.id));
                config.timeout = Duration::from_millis(self.rng.between(1_000, 6_000));
                if self.rng.per_mille(400) {
                    config.protocol = Some(TransactionProtocol::V1);
                    history.old_protocol_ids.push(history.id);
                }
                Operation::InitTransactions { config }
            }
            Step::Begin => {
                self.is_last = cx.now >= cx.faults_end;
                if self.is_last && (shared.unsettled.is_some() || shared.may_have_orphans) {
                    return None;
                }
                Operation::BeginTransaction
            }
            Step::Produce => {
                let transaction = Transaction {
                    id: history.id,
                    sent_at: cx.now,
                    acknowledged: None,
                    may_be_committed: false,
                    is_committed: false,
                };
                history.transactions.push(transaction);
                let value = Some(transaction.value());
                let record = Record { key: None, value, headers: Vec::new(), timestamp: Some(cx.clocks.wall) };
                Operation::Produce { topic, partition: Some(0), record }
            }
            Step::SendOffsets => {
                let next = Offset(history.transactions.len() as i64);
                let offsets = vec![OffsetToCommit { topic, topic_id: TopicId::ZERO, partition: 0, next }];
                Operation::SendOffsetsToTransaction { offsets, group: GroupMetadata::new(PRODUCER_GROUP) }
            }
            Step::Commit => {
                history.transactions.last_mut()?.may_be_committed = true;
                Operation::CommitTransaction
            }
            Step::Abort => Operation::AbortTransaction,
            Step::IsolateOffsets | Step::IsolateRecords => {
                Operation::SetIsolationLevel { level: IsolationLevel::ReadCommitted }
            }
            Step::ReadOffsets => Operation::GroupPositions { group: PRODUCER_GROUP.to_owned() },
            Step::Subscribe => {
                let mut group = GroupConfig::new(CONSUMER_GROUP);
                group.session = Duration::from_secs(2);
                group.heartbeat = Duration::from_millis(500);
                group.rebalance = Duration::from_secs(2);
                group.reset = OffsetSpec::Earliest;
                Operation::Subscribe { topics: vec![topic], group }
            }
            Step::Poll => Operation::Poll { max_records: 100, max_wait: POLL_WAIT },
            Step::CommitPolled => Operation::Commit { at: None },
            Step::ConfigureShareGroup => {
                let configs = [("share.auto.offset.reset", "earliest"), ("share.isolation.level", "read_committed")];
                let configs = configs.map(|(name, value)| (name.to_owned(), Some(value.to_owned())));
                Operation::Groups(Box::new(GroupOperation::AlterConfigs(SHARE_GROUP.to_owned(), configs.into())))
            }
            Step::JoinShareGroup => {
                ShareConsumerOperation::Subscribe(ShareConfig::new(SHARE_GROUP, vec![topic])).into()
            }
            Step::Acquire => ShareConsumerOperation::Poll { max_records: 100, max_wait: POLL_WAIT }.into(),
            Step::Accept => self.acceptance.take()?,
            Step::Exit => return None,
        })
    }

    /// Records the outcome of the current step, and returns the next step.
    fn advance(&mut self, outcome: Outcome, cx: &mut WorkloadContext<'_>) -> Step {
        let history = &mut cx.shared.scaling.recovered;
        match (self.step, outcome, history.transactions.last_mut()) {
            (Step::Init | Step::Abort, ..) => Step::Begin,
            (Step::Begin, ..) => Step::Produce,
            (Step::Produce, Outcome::Produced { offset, .. }, Some(transaction)) => {
                transaction.acknowledged = offset.map(|offset| (offset.0, cx.now));
                Step::SendOffsets
            }
            (Step::SendOffsets, ..) if self.is_last || self.rng.per_mille(750) => Step::Commit,
            (Step::SendOffsets, ..) => Step::Abort,
            (Step::Commit, _, Some(transaction)) => {
                transaction.is_committed = true;
                if self.is_last { Step::IsolateOffsets } else { Step::Begin }
            }
            (Step::IsolateOffsets, ..) => Step::ReadOffsets,
            (Step::ReadOffsets, Outcome::Positions { positions }, Some(transaction)) => {
                history.last = Some(transaction.value());
                self.is_finished = true;
                let expected = history.transactions.len() as i64;
                let observed = positions.first().map_or(-1, |(.., offset)| offset.0);
                if observed != expected {
                    let message = format!("Group {PRODUCER_GROUP} lost an offset that was committed after the faults.");
                    let details = Details::new(format!("offset {expected}"), format!("offset {observed}"))
                        .about([Subject::ConsumerGroup(PRODUCER_GROUP.to_owned())]);
                    cx.recorder.report(DetailedViolation::new("lost-commit", message, details));
                }
                Step::Begin
            }
            (Step::IsolateRecords, ..) => Step::Subscribe,
            (Step::Poll, Outcome::Polled { records, .. }, _) if !records.is_empty() => {
                for record in records {
                    history.consumed.extend(record.value);
                }
                Step::CommitPolled
            }
            (Step::Subscribe | Step::Poll | Step::CommitPolled, ..) => Step::Poll,
            (Step::ConfigureShareGroup, ..) => Step::JoinShareGroup,
            (Step::Acquire, Outcome::Acquired { records, .. }, _) if !records.is_empty() => {
                let mut acknowledgements = Vec::new();
                for acquired in records {
                    acknowledgements.push(acquired.acknowledge(AcknowledgeType::Accept));
                    history.acquired.extend(acquired.record.value);
                }
                let linger = Duration::from_millis(0);
                self.acceptance = Some(ShareConsumerOperation::Acknowledge { acknowledgements, linger }.into());
                Step::Accept
            }
            (Step::JoinShareGroup | Step::Acquire | Step::Accept, ..) => Step::Acquire,
            (step, outcome, _) => panic!("unexpected outcome of step {step:?}: {outcome:?}"),
        }
    }
}

impl Program for Client {
    fn label(&self) -> String {
        let role = match self.first {
            Step::Init => "transactional producer",
            Step::IsolateRecords => "group consumer",
            _ => "share consumer",
        };
        format!("{role} of {RECOVERED_TOPIC}")
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.pending = PendingCalls::default();
        self.step = self.first;
        config_for_incarnation(&self.config, incarnation)
    }

    fn exits_for(&self) -> Option<u64> {
        (self.step == Step::Exit).then_some(SECOND / 5)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.is_finished || !self.pending.is_idle() {
            return;
        }
        // A consumer exits at the end, because its heartbeats would keep the cluster busy.
        if cx.shared.scaling.recovered.is_complete() {
            self.is_finished = true;
            self.step = Step::Exit;
            return;
        }
        let has_topic = cx.shared.servers.topics.contains(RECOVERED_TOPIC);
        match if has_topic { self.operation(cx) } else { None } {
            Some(operation) => self.pending.begin((), operation, cx),
            None => cx.wake = Some(cx.now + PAUSE),
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        self.pending.end(call);
        self.step = match (result, self.step) {
            (Ok(outcome), _) => self.advance(outcome, cx),
            // A consumer that keeps running must notice the truncation too.
            (Err(_), Step::CommitPolled) => Step::Poll,
            (Err(_), Step::Accept) => Step::Acquire,
            (Err(_), _) => Step::Exit,
        };
        cx.wake = Some(cx.now + self.rng.between(1, 2 * PAUSE));
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        self.is_finished
    }

    fn waiting_for(&self) -> String {
        format!("the last transaction of {RECOVERED_TOPIC}, in step {:?}", self.step)
    }
}
