//! A liveness check that creates a topic, writes one record to it and deletes it. Each step must complete promptly.
//!
//! No other client uses the topic, so these operations are not recorded in the history.

use bytes::Bytes;
use tidelog_client::{Config, Operation, Record};

use super::process::{Process, Workload};

/// The delay before a retry, in microseconds.
const RETRY_BACKOFF: u64 = 100_000;

pub(super) fn workload(config: Config, name: String, replication_factor: i16) -> Box<Workload> {
    Workload::new("topic admin", config, (), async move |(), admin| round_trip(admin, &name, replication_factor).await)
}

async fn round_trip(admin: Process, name: &str, replication_factor: i16) {
    // Clocks can be hours apart, and timestamps are irrelevant to this check.
    let configs = vec![("message.timestamp.after.max.ms".to_owned(), i64::MAX.to_string())];
    let create = Operation::CreateTopic { name: name.to_owned(), partitions: 2, replication_factor, configs };
    let record = Record { value: Some(Bytes::from_static(b"x")), ..Record::default() };
    let steps = [
        ("the creation of a topic", create),
        ("the first record of a topic", Operation::Produce { topic: name.to_owned(), partition: Some(1), record }),
        ("the deletion of a topic", Operation::DeleteTopic { name: name.to_owned() }),
    ];
    for (goal, operation) in steps {
        admin.waits_for(goal);
        while admin.call(operation.clone()).await.is_err() {
            admin.wait(RETRY_BACKOFF).await;
        }
        admin.wait(1).await;
    }
}
