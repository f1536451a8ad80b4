//! The copy workload: a consume-transform-produce loop (KIP-447). Each transaction writes one output for each polled
//! input, and commits the consumer's offsets. After an abort, the consumer goes back to the first of those inputs.

use std::collections::BTreeMap;

use tidelog_client::{
    Assignment, Assignor, Consumed, GroupConfig, GroupMetadata, GroupProtocol, OffsetSpec, OffsetToCommit, Operation,
    Outcome,
};
use tidelog_properties::transactions::Content;
use tidelog_protocol::id::Offset;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::instance::{Application, Next, Step};
use super::{COPY_GROUP, INPUT, OUTPUT, record};
use crate::scenario::{ConsumerProtocolSpec, SECOND, Scenario};
use crate::workload::program::WorkloadContext;

/// The session timeout and the rebalance timeout, in microseconds. A stalled member is often removed before its
/// transaction times out.
const SESSION: u64 = 2 * SECOND;

#[derive(Debug, Default)]
pub(super) struct CopyLoop {
    /// See [`TransactionSpec::rebalances`](crate::TransactionSpec::rebalances).
    rebalances: u64,
    /// The use of KIP-848, with the member's position in the order of a migration.
    consumer_protocol: Option<(ConsumerProtocolSpec, u32)>,
    subscribed: bool,
    /// Whether the last poll returned no records.
    lacks_input: bool,
    /// The records of the last poll, until their transaction begins.
    input: Vec<Consumed>,
    /// The membership under which `input` was polled.
    group: Option<GroupMetadata>,
    /// The first offset in each partition whose output is not committed.
    uncommitted: BTreeMap<i32, Offset>,
}

impl CopyLoop {
    pub(super) fn new(scenario: &Scenario, nth: u32) -> Self {
        let consumer_protocol = scenario.variations.consumer_protocol.map(|spec| (spec, nth));
        Self { rebalances: scenario.transaction_spec().rebalances, consumer_protocol, ..Self::default() }
    }

    fn transaction(&mut self, group: GroupMetadata, rng: &mut Rng, cx: &mut WorkloadContext<'_>) -> Vec<Step> {
        let (mut steps, mut offsets) = (Vec::new(), BTreeMap::new());
        for Consumed { topic, topic_id, partition, offset, .. } in std::mem::take(&mut self.input) {
            let (value, content) =
                (cx.recorder.value(), Content::Copy { input: (topic.clone(), partition), offset: offset.0 });
            steps.push(Step::Write(value, (OUTPUT.to_owned(), 0), content, record(None, value, 0, rng)));
            self.uncommitted.entry(partition).or_insert(offset);
            offsets.insert(partition, OffsetToCommit { topic, topic_id, partition, next: Offset(offset.0 + 1) });
        }
        let offsets = offsets.into_values().collect();
        steps.push(Step::SendOffsets(Operation::SendOffsetsToTransaction { offsets, group }));
        if rng.per_mille(self.rebalances) {
            // Another member takes over the partitions while their offsets are pending.
            steps.push(Step::Call(Operation::Unsubscribe { for_good: false }));
            steps.push(Step::Sleep(rng.between(SECOND / 10, 3 * SECOND / 2)));
        }
        steps
    }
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

impl Application for CopyLoop {
    fn next(&mut self, rng: &mut Rng, cx: &mut WorkloadContext<'_>) -> Next {
        if !self.subscribed {
            self.uncommitted.clear();
            let protocol = self.consumer_protocol.map(|(spec, nth)| spec.protocol_at(cx.now, nth));
            return Next::Call(subscription(protocol.unwrap_or_default()));
        }
        if let Some((partition, offset)) = self.uncommitted.pop_first() {
            let to = Assignment { topic: INPUT.to_owned(), partition, from: OffsetSpec::Offset(offset) };
            return Next::Call(Operation::Seek { to });
        }
        match self.group.take() {
            Some(group) => Next::Transact(self.transaction(group, rng, cx)),
            None if !self.input.is_empty() => Next::Call(Operation::DescribeConsumer),
            None => Next::Call(Operation::Poll {
                max_records: rng.between(1, 20) as usize,
                max_wait: Duration::from_millis(rng.between(100, 400)),
            }),
        }
    }

    fn completed(&mut self, outcome: Outcome, _: &mut WorkloadContext<'_>) {
        match outcome {
            Outcome::Subscribed => self.subscribed = true,
            Outcome::Unsubscribed => self.subscribed = false,
            Outcome::Polled { records, .. } => (self.lacks_input, self.input) = (records.is_empty(), records),
            Outcome::Consumer { group, .. } => {
                self.group = Some(group.expect("a member that has polled records has group metadata"));
            }
            _ => {}
        }
    }

    fn ended(&mut self, committed: bool) {
        if committed {
            self.uncommitted.clear();
        }
    }

    fn lacks_input(&self) -> bool {
        self.lacks_input
    }

    fn shutdown(&self) -> Option<Operation> {
        self.subscribed.then_some(Operation::Unsubscribe { for_good: false })
    }

    fn reset(&mut self) {
        *self = Self { rebalances: self.rebalances, consumer_protocol: self.consumer_protocol, ..Self::default() };
    }
}
