//! Writes to every partition after the faults have ended, until each has acknowledged one record. This detects a
//! cluster that elects leaders but does not accept writes.

use tidelog_client::{Config, Failure, Kafka, Operation, Outcome};
use tidelog_properties::history::OpId;
use tidelog_properties::transactions::Partition;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::rng::Rng;

use super::history::SendOptions;
use super::process::{CallResult, InFlight, Process, Workload};
use super::producer;

/// The failed writes are retried together once no other has failed for this long, in microseconds.
const RETRY_BACKOFF: u64 = 300_000;

pub(crate) const LABEL: &str = "write probe";

/// Creates the probe. If `producers_expire`, partitions expire producer state, so a retried record may be stored twice.
pub(super) fn workload(config: Config, producers_expire: bool) -> Box<Workload> {
    Workload::new(LABEL, config, (), async move |(), process| probe(&process, producers_expire).await)
}

async fn probe(process: &Process, producers_expire: bool) {
    let mut unsent = process.shared(|shared| shared.partitions());
    let mut writes = InFlight::<(Partition, OpId)>::new();
    let mut backoff = None;
    while !unsent.is_empty() || !writes.is_empty() {
        if backoff.is_none() {
            unsent.drain(..).for_each(|partition| send(process, partition, producers_expire, &mut writes));
        }
        let unwritten = writes.tags().map(|(partition, _)| partition).chain(&unsent);
        let mut names: Vec<String> = unwritten.map(|(topic, index)| format!("{topic}-{index}")).collect();
        names.sort();
        process.waits_for(format!("one acknowledged record in each of {}", names.join(", ")));
        let next = match &mut backoff {
            Some(backoff) => writes.next_before(backoff).await,
            None => writes.next().await,
        };
        let Some(((partition, op), result)) = next else {
            backoff = None;
            continue;
        };
        if !record_result(process, &partition, op, result) {
            unsent.push(partition);
            backoff = Some(process.wait(RETRY_BACKOFF));
        }
    }
}

fn send(
    process: &Process,
    (topic, partition): Partition,
    producers_expire: bool,
    writes: &mut InFlight<(Partition, OpId)>,
) {
    let value = process.history(|history| history.value());
    let record = producer::record(value, 8, process.now().wall, &mut Rng::stream(value, &[]));
    let how = SendOptions {
        idempotent: !producers_expire,
        acks: -1,
        topic: &topic,
        partition,
        may_repeat: producers_expire,
        by_key: false,
    };
    let op = process.history(|history| history.send(&how, &record, value));
    let call = process.call(Operation::Produce { topic: topic.clone(), partition: Some(partition), record });
    writes.push(((topic, partition), op), call);
}

/// Records the result of a write, and returns whether the partition has passed the probe.
fn record_result(process: &Process, (topic, partition): &Partition, op: OpId, result: CallResult) -> bool {
    match result {
        Ok(Outcome::Produced { offset, .. }) => {
            let offset = offset.map(|offset| offset.0);
            process.history(|history| history.sent(op, offset, -1));
            if let Some(offset) = offset {
                process.shared(|shared| shared.acked((topic.clone(), *partition, offset), process.time()));
            }
            true
        }
        Ok(other) => panic!("unexpected outcome for a produce call: {other:?}"),
        Err(failure) => {
            process.history(|history| history.fail(op, &failure));
            // The client's or the broker's clock is off by hours. The partition has responded as its topic's config
            // requires.
            matches!(failure, Failure::Definite { error: ErrorCode::InvalidTimestamp, .. })
        }
    }
}
