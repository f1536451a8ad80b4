//! A producer that leaves a transaction with a record and an offset open, so that only the timeout can end it.

use tidelog_client::{Config, Failure, GroupMetadata, OffsetToCommit, Operation, Outcome, TransactionConfig};
use tidelog_properties::transactions::Content;
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::{ABANDONED_ID, LEDGER, RETRY_BACKOFF, record};
use crate::scenario::SECOND;
use crate::workload::process::{Process, Workload};

/// The transaction's timeout, in microseconds. It is long enough that a timer which restarts at a failover misses the
/// deadline.
pub(crate) const ABANDONED_TIMEOUT: u64 = 10 * SECOND;

pub(super) fn workload((config, rng): (Config, Rng)) -> Box<Workload> {
    Workload::new("transactional producer", config, rng, run).keeping_seed()
}

async fn run(rng: &mut Rng, producer: Process) {
    producer.waits_for("a transaction to open");
    if open_transaction(&producer, rng).await.is_err() {
        producer.exit(RETRY_BACKOFF).await;
    }
}

async fn open_transaction(producer: &Process, rng: &mut Rng) -> Result<(), Failure> {
    let mut config = TransactionConfig::new(ABANDONED_ID);
    config.timeout = Duration::from_micros(ABANDONED_TIMEOUT);
    let session = producer.with(|cx| cx.transactions().initializing(ABANDONED_ID));
    producer.call(Operation::InitTransactions { config }).await?;
    producer.call(Operation::BeginTransaction).await?;
    let began = producer.time();

    let value = producer.history(|history| history.value());
    let transaction = producer.with(|cx| cx.transactions().begin(session));
    producer.with(|cx| cx.transactions().write(transaction, value, (LEDGER.to_owned(), 0), Content::Plain));
    let record = record(None, value, 0, rng);
    producer.call(Operation::Produce { topic: LEDGER.to_owned(), partition: Some(0), record }).await?;

    let offset = OffsetToCommit { topic: LEDGER.to_owned(), topic_id: TopicId::ZERO, partition: 0, next: Offset(1) };
    let group = GroupMetadata::new(ABANDONED_ID);
    producer.call(Operation::SendOffsetsToTransaction { offsets: vec![offset], group }).await?;

    let outcome = producer.call(Operation::DescribeTransaction { transactional_id: ABANDONED_ID.to_owned() }).await?;
    let Outcome::Transaction { description } = outcome else { panic!("unexpected description: {outcome:?}") };
    producer.shared(|shared| shared.transactions.abandoned = Some((description.coordinator, began)));
    Ok(())
}
