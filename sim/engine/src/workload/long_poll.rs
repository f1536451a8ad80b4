//! The consumer of the long-poll liveness check. It waits at the end of every partition in long fetches, and notes in
//! the shared state when it receives each record.

use tidelog_client::{Config, Failure, OffsetSpec};
use tidelog_protocol::time::Duration;

use super::process::{Process, Workload};
use super::recorded_consumer::RecordedConsumer;

/// The delay before a retry, in microseconds.
const RETRY_BACKOFF: u64 = 100_000;

/// Creates the consumer. It polls until the check kills it, and is ready while a poll is pending.
pub(super) fn workload(config: Config, max_wait: Duration) -> Box<Workload> {
    let run = async move |(): &mut (), process: Process| {
        process.waits_for("more records");
        let mut consumer = RecordedConsumer::default();
        let mut from = OffsetSpec::Latest;
        loop {
            let result = if consumer.positions.is_empty() {
                assign_all(&process, &mut consumer, from).await
            } else {
                // From now on, the assignment is lost only if the records at a position have been deleted.
                from = OffsetSpec::Earliest;
                poll(&process, &mut consumer, max_wait).await
            };
            process.wait(if result.is_ok() { 1 } else { RETRY_BACKOFF }).await;
        }
    };
    Workload::new("long-poll consumer", config, (), run).in_background().with_setup()
}

async fn assign_all(process: &Process, consumer: &mut RecordedConsumer, from: OffsetSpec) -> Result<(), Failure> {
    let partitions = process.shared(|shared| shared.partitions());
    consumer.assign(process, partitions, from).await?;
    if from == OffsetSpec::Earliest {
        for ((topic, partition), position) in &consumer.positions {
            process.shared(|shared| shared.set_log_start(topic, *partition, *position));
        }
    }
    Ok(())
}

async fn poll(process: &Process, consumer: &mut RecordedConsumer, max_wait: Duration) -> Result<(), Failure> {
    process.set_ready(true);
    let result = consumer.poll(process, 500, max_wait).await;
    process.set_ready(false);
    for record in result? {
        process.shared(|shared| shared.received((record.topic, record.partition, record.offset.0), process.time()));
    }
    Ok(())
}
