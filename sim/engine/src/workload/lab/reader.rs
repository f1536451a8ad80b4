//! The final read of a lab run. It reads the committed records of one partition after another, so that a partition
//! without a majority does not hide the others.

use tidelog_client::{Assignment, Config, Consumed, Failure, IsolationLevel, OffsetSpec, Operation, Outcome};
use tidelog_protocol::time::{Duration, Timestamp};

use super::RETRY_BACKOFF;
use crate::scenario::lab::LabSpec;
use crate::workload::ledger::{Partition, SendResult};
use crate::workload::process::{Process, Workload};
use crate::workload::program::WorkloadContext;

pub(super) fn workload(config: Config, spec: &LabSpec) -> Box<Workload> {
    let mut reads = Vec::new();
    for (position, topic) in spec.topics.iter().enumerate() {
        for index in 0..topic.partitions {
            reads.push(PartitionRead { topic: topic.name.clone(), partition: (position, index), counted: 0 });
        }
    }
    let config = Config { fetch_max_wait: Duration::from_millis(10), ..config };
    let gives_up = spec.allow_data_loss;
    Workload::new("final consumer", config, reads, async move |reads, reader| read_all(&reader, reads, gives_up).await)
}

/// With `gives_up`, a partition that fails is skipped instead of retried.
async fn read_all(reader: &Process, reads: &mut [PartitionRead], gives_up: bool) {
    if reads.is_empty() {
        return;
    }
    let isolate = Operation::SetIsolationLevel { level: IsolationLevel::ReadCommitted };
    reader.call(isolate).await.expect("the client accepts every isolation level");
    let mut pause = 1;
    for read in reads {
        reader.waits_for(format!("the records of {}-{}", read.topic, read.partition.1));
        loop {
            reader.wait(pause).await;
            let result = read.attempt(reader).await;
            pause = if result.is_ok() { 1 } else { RETRY_BACKOFF };
            if result.is_ok() || gives_up {
                break;
            }
        }
    }
}

struct PartitionRead {
    topic: String,
    partition: Partition,
    /// The offset up to which an earlier attempt has counted the records.
    counted: i64,
}

impl PartitionRead {
    async fn attempt(&mut self, reader: &Process) -> Result<(), Failure> {
        let end = self.find_end(reader).await?;
        let assignment =
            Assignment { topic: self.topic.clone(), partition: self.partition.1, from: OffsetSpec::Earliest };
        let start = match reader.call(Operation::Assign { partitions: vec![assignment] }).await? {
            Outcome::Assigned { progress } => progress[0].position.0,
            other => panic!("unexpected outcome for an assignment: {other:?}"),
        };
        reader.history(|history| history.assigned(&self.topic, self.partition.1));
        let mut position = start;
        loop {
            reader.wait(1).await;
            let max_wait = Duration::from_millis(if position < end { 200 } else { 0 });
            let (records, next) = match reader.call(Operation::Poll { max_records: 5_000, max_wait }).await? {
                Outcome::Polled { records, progress } => (records, progress[0].position.0),
                other => panic!("unexpected outcome for a poll: {other:?}"),
            };
            reader.with(|cx| self.record(records, position, next, cx));
            if next >= end {
                reader.shared(|shared| shared.lab.log_starts.insert(self.partition, start));
                return Ok(());
            }
            position = next;
        }
    }

    /// The markers of a committed transaction may still be on their way, so the read ends at the high watermark.
    async fn find_end(&self, reader: &Process) -> Result<i64, Failure> {
        let list = Operation::ListOffsetsWithIsolation {
            topic: self.topic.clone(),
            partition: self.partition.1,
            at: OffsetSpec::Latest,
            level: IsolationLevel::ReadUncommitted,
        };
        loop {
            let outcome = reader.call(list.clone()).await?;
            reader.wait(1).await;
            if let Outcome::Offset { offset: Some(end), .. } = outcome {
                return Ok(end.0);
            }
        }
    }

    /// Passes the lab's own records to the ledger and to the history.
    fn record(&mut self, mut records: Vec<Consumed>, from: i64, next: i64, cx: &mut WorkloadContext<'_>) {
        let Self { topic, partition, counted } = self;
        let ledger = &mut cx.shared.lab;
        records.retain_mut(|record| {
            let Some(id) = ledger.identify(partition.0, record) else { return false };
            if record.offset.0 >= *counted {
                ledger.entries.entry(id).and_modify(|entry| entry.copies += 1);
                ledger.stored.push((id, record.offset.0));
            }
            // With `acks = 0`, this is the first news of the record's offset.
            if matches!(ledger.entries[&id].result, Some((_, SendResult::Acknowledged(None)))) {
                ledger.expect_offset(*partition, record.offset.0);
            }
            // The history has no timestamp for a send, because the client or the broker chooses it.
            record.timestamp = Timestamp(0);
            true
        });
        *counted = next.max(*counted);
        let op = cx.recorder.poll(topic, partition.1, from, true);
        cx.recorder.polled(op, records.iter(), next);
    }
}
