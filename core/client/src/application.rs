//! The interface between an application and the host of its client.

use std::collections::BTreeMap;

use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::{Duration, Now};

use crate::api::{
    Consumed, Failure, GroupConfig, IsolationLevel, OffsetToCommit, Operation, Outcome, Record, TransactionConfig,
};
use crate::call::{self, Call, Output, Polled, Produced};

/// A Kafka client, a clock and a source of random numbers, for applications that are written as an `async fn`.
///
/// The node's `client::Driver` implements it over TCP, and the simulator's `lab::Lab` in virtual time. An application
/// that waits only for these methods therefore runs unchanged in production and in a deterministic test.
///
/// The client makes progress, and sends its heartbeats, only while one of these methods is awaited. Dropping a
/// method's future does not cancel its operations; their results are discarded.
///
/// ```
/// use tidelog_client::time::Duration;
/// use tidelog_client::{Failure, GroupConfig, Kafka, Record};
///
/// async fn copy(mut kafka: impl Kafka) -> Result<(), Failure> {
///     kafka.subscribe(&["orders"], GroupConfig::new("copier")).await?;
///     loop {
///         for order in kafka.poll(100, Duration::from_secs(1)).await?.records {
///             kafka.send("copies", Record { key: order.key, value: order.value, ..Record::default() }).await?;
///         }
///         kafka.commit().await?;
///     }
/// }
/// ```
#[allow(async_fn_in_trait, reason = "the futures are `Send` for the node's client, and need not be in the simulator")]
pub trait Kafka {
    /// Starts the operations in order, and returns their results in the same order once all have completed. Records
    /// that are produced together share batches.
    async fn call_all(&mut self, operations: Vec<Operation>) -> Vec<Result<Outcome, Failure>>;

    /// Waits for this long.
    async fn sleep(&mut self, duration: Duration);

    /// Reads the monotonic clock and the wall clock.
    fn now(&self) -> Now;

    /// Returns a random number. It is not suitable for keys or passwords.
    fn random(&mut self) -> u64;

    /// Runs one operation to completion.
    async fn call(&mut self, operation: Operation) -> Result<Outcome, Failure> {
        self.call_all(vec![operation]).await.pop().expect("`call_all` returns a result for each operation")
    }

    /// Runs a [typed call](crate::call) to completion.
    async fn request<T: Output>(&mut self, call: Call<T>) -> Result<T, Failure> {
        T::from_result(self.call(call.into_operation()).await)
    }

    /// Appends a record to the partition that its key selects, and waits for the acknowledgement.
    async fn send(&mut self, topic: &str, record: Record) -> Result<Produced, Failure> {
        self.request(call::produce(topic, None, record)).await
    }

    /// See [`Operation::Subscribe`].
    async fn subscribe(&mut self, topics: &[&str], group: GroupConfig) -> Result<(), Failure> {
        let topics = topics.iter().copied().map(str::to_owned).collect();
        self.call(Operation::Subscribe { topics, group }).await.map(drop)
    }

    /// Leaves the consumer group without committing.
    async fn unsubscribe(&mut self) -> Result<(), Failure> {
        self.call(Operation::Unsubscribe { for_good: true }).await.map(drop)
    }

    /// See [`Operation::Poll`].
    async fn poll(&mut self, max_records: usize, max_wait: Duration) -> Result<Polled, Failure> {
        self.request(call::poll(max_records, max_wait)).await
    }

    /// Commits the offsets of all records that polls have returned.
    async fn commit(&mut self) -> Result<(), Failure> {
        self.call(Operation::Commit { at: None }).await.map(drop)
    }

    /// Commits the offsets that follow these records.
    async fn commit_records(&mut self, records: &[Consumed]) -> Result<(), Failure> {
        self.call(Operation::Commit { at: Some(offsets_after(records)) }).await.map(drop)
    }

    /// See [`Operation::SetIsolationLevel`].
    async fn set_isolation_level(&mut self, level: IsolationLevel) -> Result<(), Failure> {
        self.call(Operation::SetIsolationLevel { level }).await.map(drop)
    }

    /// See [`Operation::InitTransactions`].
    async fn init_transactions(&mut self, config: TransactionConfig) -> Result<(), Failure> {
        self.call(Operation::InitTransactions { config }).await.map(drop)
    }

    /// See [`Operation::BeginTransaction`].
    async fn begin_transaction(&mut self) -> Result<(), Failure> {
        self.call(Operation::BeginTransaction).await.map(drop)
    }

    /// Commits the offsets that follow these records if and only if the open transaction commits. The records must come
    /// from the latest poll that returned any, and [`GroupConfig::commits`] must be off.
    async fn send_offsets_to_transaction(&mut self, records: &[Consumed]) -> Result<(), Failure> {
        let Some(group) = self.request(call::describe_consumer()).await?.group else {
            let message = "the consumer has polled no records as a member of a group; subscribe and poll first";
            return Err(Failure::definite(ErrorCode::InvalidRequest, message));
        };
        self.call(Operation::SendOffsetsToTransaction { offsets: offsets_after(records), group }).await.map(drop)
    }

    /// See [`Operation::CommitTransaction`].
    async fn commit_transaction(&mut self) -> Result<(), Failure> {
        self.call(Operation::CommitTransaction).await.map(drop)
    }

    /// See [`Operation::AbortTransaction`].
    async fn abort_transaction(&mut self) -> Result<(), Failure> {
        self.call(Operation::AbortTransaction).await.map(drop)
    }
}

/// Returns the offset after the last of these records in each partition.
fn offsets_after(records: &[Consumed]) -> Vec<OffsetToCommit> {
    let mut last: BTreeMap<(&str, i32), &Consumed> = BTreeMap::new();
    for record in records {
        let known = last.entry((&record.topic, record.partition)).or_insert(record);
        if known.offset < record.offset {
            *known = record;
        }
    }
    let after = |record: &Consumed| OffsetToCommit {
        topic: record.topic.clone(),
        topic_id: record.topic_id,
        partition: record.partition,
        next: Offset(record.offset.0 + 1),
    };
    last.into_values().map(after).collect()
}
