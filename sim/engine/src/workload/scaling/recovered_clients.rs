//! A transactional producer, a group consumer and a share consumer of the recovered topic, whose partition and
//! coordinators lose records.
//!
//! After a failure, a client restarts, and the producer often leaves its transactional id behind. Once the cluster has
//! settled, the producer commits a last transaction. Both consumers read with `read_committed`, and must receive it.

use tidelog_client::{
    AcknowledgeType, Config, GroupConfig, GroupMetadata, GroupOperation, IsolationLevel, OffsetSpec, OffsetToCommit,
    Operation, Outcome, Record, ShareConfig, ShareConsumerOperation, TransactionConfig, TransactionProtocol,
};
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use crate::report::trace::clipped;
use crate::scenario::SECOND;
use crate::workload::log_reader::Log;
use crate::workload::process::{Process, Workload};
use crate::workload::program::{Program, config_for_incarnation};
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

#[derive(Clone, Copy)]
enum Role {
    Producer,
    GroupConsumer,
    ShareConsumer,
}

pub(super) fn programs(config: &Config, rng: &mut Rng) -> [Box<dyn Program>; 3] {
    let roles = [
        (Role::Producer, "transactional producer"),
        (Role::GroupConsumer, "group consumer"),
        (Role::ShareConsumer, "share consumer"),
    ];
    roles.map(|(role, name)| -> Box<dyn Program> {
        let mut config = config_for_incarnation(config, rng.next_u64());
        config.client_id = RECOVERED_CLIENT_ID.to_owned();
        config.request_timeout = Duration::from_secs(1);
        config.delivery_timeout = Duration::from_millis(rng.between(1_500, 5_000));
        let run = async move |rng: &mut Rng, process| Client { process, rng }.run(role).await;
        Workload::new(format!("{name} of {RECOVERED_TOPIC}"), config, Rng::stream(rng.next_u64(), &[]), run)
    })
}

/// One incarnation of a client. Its methods return `None` if it must exit.
struct Client<'a> {
    process: Process,
    rng: &'a mut Rng,
}

impl Client<'_> {
    async fn run(&mut self, role: Role) {
        if self.is_complete() {
            return;
        }
        self.process.waits_for(format!("the creation of {RECOVERED_TOPIC}"));
        while !self.process.shared(|shared| shared.servers.topics.contains(RECOVERED_TOPIC)) {
            self.process.wait(PAUSE).await;
        }
        let result = match role {
            Role::Producer => self.produce().await,
            Role::GroupConsumer => self.consume_in_group().await,
            Role::ShareConsumer => self.consume_in_share_group().await,
        };
        if result.is_none() {
            self.process.set_unfinished(!self.is_complete());
            self.process.exit(SECOND / 5).await;
        }
    }

    fn history<T>(&self, access: impl FnOnce(&mut RecoveredHistory) -> T) -> T {
        self.process.shared(|shared| access(&mut shared.scaling.recovered))
    }

    fn is_complete(&self) -> bool {
        self.history(|history| history.is_complete())
    }

    /// Waits between two calls. A consumer exits at the end, because its heartbeats would keep the cluster busy.
    async fn pause(&mut self) -> Option<()> {
        self.process.wait(self.rng.between(1, 2 * PAUSE)).await;
        (!self.is_complete()).then_some(())
    }

    /// Makes a call. The caller pauses after it has recorded the outcome.
    async fn call(&mut self, operation: Operation) -> Option<Outcome> {
        let step = clipped(format!("{operation:?}"), 60);
        self.process.waits_for(format!("the last transaction of {RECOVERED_TOPIC}, in step {step}"));
        let outcome = self.process.call(operation).await.ok();
        if outcome.is_none() {
            self.pause().await;
        }
        outcome
    }

    async fn call_and_pause(&mut self, operation: Operation) -> Option<()> {
        self.call(operation).await?;
        self.pause().await
    }

    async fn produce(&mut self) -> Option<()> {
        self.init().await?;
        loop {
            let is_last = self.begin().await?;
            self.send_record().await?;
            self.send_offsets().await?;
            let commits = is_last || self.rng.per_mille(750);
            self.pause().await?;
            if commits {
                self.commit().await?;
            } else {
                self.call_and_pause(Operation::AbortTransaction).await?;
            }
            if is_last {
                return self.check_offsets().await;
            }
        }
    }

    async fn init(&mut self) -> Option<()> {
        let is_new_id = self.rng.per_mille(500);
        self.history(|history| history.id += u32::from(is_new_id));
        let id = self.history(|history| history.id);
        let mut config = TransactionConfig::new(transactional_id(id));
        config.timeout = Duration::from_millis(self.rng.between(1_000, 6_000));
        if self.rng.per_mille(400) {
            config.protocol = Some(TransactionProtocol::V1);
            self.history(|history| history.old_protocol_ids.push(id));
        }
        self.call_and_pause(Operation::InitTransactions { config }).await
    }

    /// Returns whether the transaction is the last one, which begins after the cluster has settled.
    async fn begin(&mut self) -> Option<bool> {
        let is_last = self.process.with(|cx| cx.now >= cx.faults_end);
        while is_last && self.process.shared(|it| it.scaling.unsettled.is_some() || it.scaling.may_have_orphans) {
            self.process.waits_for("the cluster to settle before the last transaction");
            self.process.wait(PAUSE).await;
        }
        self.call_and_pause(Operation::BeginTransaction).await?;
        Some(is_last)
    }

    async fn send_record(&mut self) -> Option<()> {
        let transaction = Transaction {
            id: self.history(|history| history.id),
            sent_at: self.process.time(),
            acknowledged: None,
            may_be_committed: false,
            is_committed: false,
        };
        self.history(|history| history.transactions.push(transaction));
        let timestamp = Some(self.process.with(|cx| cx.clocks.wall));
        let record = Record { key: None, value: Some(transaction.value()), headers: Vec::new(), timestamp };
        match self.call(Operation::Produce { topic: RECOVERED_TOPIC.to_owned(), partition: Some(0), record }).await? {
            Outcome::Produced { offset, .. } => {
                let acknowledged = offset.map(|offset| (offset.0, self.process.time()));
                self.transaction(|transaction| transaction.acknowledged = acknowledged);
            }
            other => panic!("unexpected outcome for a produce call: {other:?}"),
        }
        self.pause().await
    }

    /// Gives `access` the transaction of the latest record.
    fn transaction<T>(&self, access: impl FnOnce(&mut Transaction) -> T) -> T {
        self.history(|history| access(history.transactions.last_mut().expect("the producer has sent a record")))
    }

    /// Returns the offset that the current transaction commits.
    fn offset(&self) -> i64 {
        self.history(|history| history.transactions.len() as i64)
    }

    async fn send_offsets(&mut self) -> Option<Outcome> {
        let topic = RECOVERED_TOPIC.to_owned();
        let offsets =
            vec![OffsetToCommit { topic, topic_id: TopicId::ZERO, partition: 0, next: Offset(self.offset()) }];
        self.call(Operation::SendOffsetsToTransaction { offsets, group: GroupMetadata::new(PRODUCER_GROUP) }).await
    }

    async fn commit(&mut self) -> Option<()> {
        self.transaction(|transaction| transaction.may_be_committed = true);
        self.call(Operation::CommitTransaction).await?;
        self.transaction(|transaction| transaction.is_committed = true);
        self.pause().await
    }

    /// Reads back the offset of the last transaction.
    async fn check_offsets(&mut self) -> Option<()> {
        self.call_and_pause(Operation::SetIsolationLevel { level: IsolationLevel::ReadCommitted }).await?;
        let observed = match self.call(Operation::GroupPositions { group: PRODUCER_GROUP.to_owned() }).await? {
            Outcome::Positions { positions } => positions.first().map_or(-1, |(.., offset)| offset.0),
            other => panic!("unexpected outcome for a read of offsets: {other:?}"),
        };
        let value = self.transaction(|transaction| transaction.value());
        self.history(|history| history.last = Some(value));
        let expected = self.offset();
        if observed != expected {
            let message = format!("Group {PRODUCER_GROUP} lost an offset that was committed after the faults.");
            let details = Details::new(format!("offset {expected}"), format!("offset {observed}"))
                .about([Subject::ConsumerGroup(PRODUCER_GROUP.to_owned())]);
            self.process.history(|history| history.report(DetailedViolation::new("lost-commit", message, details)));
        }
        Some(())
    }

    async fn consume_in_group(&mut self) -> Option<()> {
        self.call_and_pause(Operation::SetIsolationLevel { level: IsolationLevel::ReadCommitted }).await?;
        let mut group = GroupConfig::new(CONSUMER_GROUP);
        group.session = Duration::from_secs(2);
        group.heartbeat = Duration::from_millis(500);
        group.rebalance = Duration::from_secs(2);
        group.reset = OffsetSpec::Earliest;
        self.call_and_pause(Operation::Subscribe { topics: vec![RECOVERED_TOPIC.to_owned()], group }).await?;
        loop {
            let outcome = self.call(Operation::Poll { max_records: 100, max_wait: POLL_WAIT }).await?;
            if let Outcome::Polled { records, .. } = outcome
                && !records.is_empty()
            {
                self.history(|history| history.consumed.extend(records.into_iter().filter_map(|it| it.value)));
                self.pause().await?;
                // A consumer that keeps running after a failure must notice the truncation too.
                let _ = self.process.call(Operation::Commit { at: None }).await;
            }
            self.pause().await?;
        }
    }

    async fn consume_in_share_group(&mut self) -> Option<()> {
        let configs = [("share.auto.offset.reset", "earliest"), ("share.isolation.level", "read_committed")];
        let configs = configs.map(|(name, value)| (name.to_owned(), Some(value.to_owned())));
        let configure = GroupOperation::AlterConfigs(SHARE_GROUP.to_owned(), configs.into());
        self.call_and_pause(Operation::Groups(Box::new(configure))).await?;
        let config = ShareConfig::new(SHARE_GROUP, vec![RECOVERED_TOPIC.to_owned()]);
        self.call_and_pause(ShareConsumerOperation::Subscribe(config).into()).await?;
        loop {
            let outcome =
                self.call(ShareConsumerOperation::Poll { max_records: 100, max_wait: POLL_WAIT }.into()).await?;
            if let Outcome::Acquired { records, .. } = outcome
                && !records.is_empty()
            {
                let acknowledgements = records.iter().map(|it| it.acknowledge(AcknowledgeType::Accept)).collect();
                self.history(|history| history.acquired.extend(records.into_iter().filter_map(|it| it.record.value)));
                self.pause().await?;
                let accept = ShareConsumerOperation::Acknowledge { acknowledgements, linger: Duration::from_millis(0) };
                // This consumer also keeps running after a failure.
                let _ = self.process.call(accept.into()).await;
            }
            self.pause().await?;
        }
    }
}
