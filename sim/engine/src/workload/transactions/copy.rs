//! The copy workload: a consume-transform-produce loop (KIP-447). Each transaction writes one output for each polled
//! input, and commits the consumer's offsets. After an abort, the consumer goes back to the first of those inputs.

use std::collections::BTreeMap;
use std::convert::Infallible;

use tidelog_client::{
    Assignment, Assignor, Consumed, GroupConfig, GroupMetadata, GroupProtocol, OffsetSpec, OffsetToCommit, Operation,
    Outcome,
};
use tidelog_properties::transactions::Content;
use tidelog_protocol::id::Offset;
use tidelog_protocol::time::Duration;

use super::instance::{Instance, Step, Stop};
use super::{COPY_GROUP, INPUT, OUTPUT, record};
use crate::scenario::{ConsumerProtocolSpec, SECOND, Scenario};

/// The session timeout and the rebalance timeout, in microseconds. A stalled member is often removed before its
/// transaction times out.
const SESSION: u64 = 2 * SECOND;

pub(super) struct CopyLoop {
    /// See [`TransactionSpec::rebalances`](crate::TransactionSpec::rebalances).
    rebalances: u64,
    consumer_protocol: Option<ConsumerProtocolSpec>,
    /// The member's position in the order of a migration to KIP-848.
    nth: u32,
}

impl CopyLoop {
    pub(super) fn new(scenario: &Scenario, nth: u32) -> Self {
        let consumer_protocol = scenario.variations.consumer_protocol;
        Self { rebalances: scenario.transaction_spec().rebalances, consumer_protocol, nth }
    }

    pub(super) async fn run(&self, instance: &mut Instance<'_>) -> Result<Infallible, Stop> {
        loop {
            instance.turn().await?;
            let protocol = self.consumer_protocol.map(|spec| spec.protocol_at(instance.process.time(), self.nth));
            instance.call(subscription(protocol.unwrap_or_default())).await?;
            while instance.is_subscribed {
                let input = poll(instance).await?;
                if !input.is_empty() {
                    self.copy(instance, input).await?;
                }
            }
        }
    }

    async fn copy(&self, instance: &mut Instance<'_>, input: Vec<Consumed>) -> Result<(), Stop> {
        let Outcome::Consumer { group: Some(group), .. } = instance.call(Operation::DescribeConsumer).await? else {
            panic!("a member that has polled records has group metadata");
        };
        let mut first_offsets = BTreeMap::new();
        for record in &input {
            first_offsets.entry(record.partition).or_insert(record.offset);
        }
        instance.turn().await?;
        let steps = self.steps(instance, input, group);
        let is_committed = instance.transact(steps).await?;
        if !is_committed && instance.is_subscribed {
            for (partition, offset) in first_offsets {
                let to = Assignment { topic: INPUT.to_owned(), partition, from: OffsetSpec::Offset(offset) };
                instance.call(Operation::Seek { to }).await?;
            }
        }
        Ok(())
    }

    /// Returns the steps of the transaction for `input`, which was polled under the membership `group`.
    fn steps(&self, instance: &mut Instance<'_>, input: Vec<Consumed>, group: GroupMetadata) -> Vec<Step> {
        let process = instance.process;
        let rng = instance.rng();
        let mut steps = Vec::new();
        let mut offsets = BTreeMap::new();
        for Consumed { topic, topic_id, partition, offset, .. } in input {
            let value = process.history(|history| history.value());
            let content = Content::Copy { input: (topic.clone(), partition), offset: offset.0 };
            steps.push(Step::Write(value, (OUTPUT.to_owned(), 0), content, record(None, value, 0, rng)));
            offsets.insert(partition, OffsetToCommit { topic, topic_id, partition, next: Offset(offset.0 + 1) });
        }
        let offsets = offsets.into_values().collect();
        steps.push(Step::SendOffsets(Operation::SendOffsetsToTransaction { offsets, group }));
        if rng.per_mille(self.rebalances) {
            // Another member takes over the partitions while their offsets are pending.
            steps.push(Step::Unsubscribe);
            steps.push(Step::Sleep(rng.between(SECOND / 10, 3 * SECOND / 2)));
        }
        steps
    }
}

async fn poll(instance: &mut Instance<'_>) -> Result<Vec<Consumed>, Stop> {
    instance.turn().await?;
    let max_records = instance.rng().between(1, 20) as usize;
    let max_wait = Duration::from_millis(instance.rng().between(100, 400));
    let outcome = instance.call(Operation::Poll { max_records, max_wait }).await?;
    // A rebalance ends a poll without records.
    let Outcome::Polled { records, .. } = outcome else { return Ok(Vec::new()) };
    instance.lacks_input = records.is_empty();
    Ok(records)
}

fn subscription(protocol: GroupProtocol) -> Operation {
    let group = GroupConfig {
        session: Duration::from_micros(SESSION),
        heartbeat: Duration::from_micros(SESSION / 8),
        rebalance: Duration::from_micros(SESSION),
        assignors: vec![Assignor::Range],
        reset: OffsetSpec::Earliest,
        commits: false,
        ..GroupConfig::new(COPY_GROUP)
    };
    protocol.subscribe(vec![INPUT.to_owned()], group)
}
