//! Writes histories to the new topic.
//!
//! The n-th committed record of a history gets offset n, which every acknowledgement confirms. So the end of a partition
//! shows where a repeated command continues.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use tidelog_broker::backup::NOT_COPIED;
use tidelog_broker::remote_segments::restore::{Cause, Committed, Loss};
use tidelog_client::{Assignment, CallId, Config, Consumed, Failure, OffsetSpec, Operation, Outcome, Record, call};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::batch::{self, Compressor};
use tidelog_protocol::time::Duration;
use tidelog_service::client::{Driver, OperationResult};
use tidelog_service::limits;
use tokio::sync::mpsc;

use super::RestoreArgs;
use crate::client::{failure_message, find_topic, request};
use crate::error::{CommandError, Failures};
use crate::topic::topic_error;

const NO_LIMIT: &str = "9223372036854775807";
const TIMESTAMP_TYPE: &str = "message.timestamp.type";
/// The configs with which a topic accepts and keeps every record, whatever the brokers' defaults are.
const CONFIGS: [(&str, &str); 7] = [
    ("cleanup.policy", "delete"),
    ("max.message.bytes", "2147483647"),
    ("message.timestamp.after.max.ms", NO_LIMIT),
    ("message.timestamp.before.max.ms", NO_LIMIT),
    (TIMESTAMP_TYPE, "CreateTime"),
    ("retention.bytes", "-1"),
    ("retention.ms", "-1"),
];
/// The batches that are read ahead of the producer.
const QUEUED_BATCHES_MAX: usize = 16;

/// Passes the batches and the losses of a partition to a function, until that breaks. It may block.
pub(super) type Reader =
    Box<dyn FnOnce(&mut dyn FnMut(Result<Committed, Loss>) -> ControlFlow<()>) -> Result<(), CommandError> + Send>;

/// The records for one partition of the new topic.
pub(super) trait Source {
    fn partition(&self) -> i32;
    fn reader(&self) -> Reader;
    /// Prints the result, and reports each loss as a failure.
    fn print(&self, tally: &Tally, failures: &mut Failures) -> Result<(), CommandError>;
}

/// The result of reading a history.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) verified: Option<i64>,
    /// The records that the new topic has, and how many of them an earlier command wrote.
    pub(super) restored: Option<(i64, i64)>,
    pub(super) losses: Vec<Loss>,
}

pub(super) fn restore(
    args: &RestoreArgs,
    name: &str,
    partitions: i32,
    sources: &[&dyn Source],
    failures: &mut Failures,
) -> Result<(), CommandError> {
    let config = Config {
        linger: Duration::from_millis(limits::CLIENT_LINGER_MS),
        batch_bytes: limits::CLIENT_BATCH_BYTES,
        // `Writer` bounds the pending records itself.
        buffer_bytes: usize::MAX,
        ..args.client.config()
    };
    args.client.run_on_brokers(config, async |mut driver| {
        create(&mut driver, args, name, partitions).await?;
        let mut ends = Vec::new();
        for source in sources {
            let lookup = call::list_offsets(name, source.partition(), OffsetSpec::Latest);
            let end = request(&mut driver, &format!("find the end of topic {name}"), lookup).await?.offset;
            ends.push((source, end.unwrap_or_default().0));
        }
        // The partitions with records come first, so that a topic with other content is refused before any write.
        ends.sort_by_key(|(_, end)| *end == 0);
        for (source, earlier) in ends {
            let partition = source.partition();
            let mut writer = Writer {
                driver: &mut driver,
                name,
                partition,
                next: 0,
                earlier,
                last: None,
                pending: Pending::default(),
            };
            writer.read_last(args).await?;
            let tally = writer.write(source.reader(), args.skip_lost).await?;
            source.print(&tally, failures)?;
            if let Some(loss) = tally.losses.first()
                && !args.skip_lost
            {
                let hint = match &loss.cause {
                    Cause::Backup(problem) if problem == NOT_COPIED => {
                        "restore another backup to a new topic, or add --skip-lost"
                    }
                    _ => "put the objects back and repeat the command, or add --skip-lost",
                };
                failures.report(Err(format!("{name}-{partition} ends before those offsets: {hint}").into()))?;
            }
        }
        Ok(())
    })
}

async fn create(driver: &mut Driver, args: &RestoreArgs, name: &str, partitions: i32) -> Result<(), CommandError> {
    let defaults = CONFIGS.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let configs: BTreeMap<String, String> = defaults.into_iter().chain(args.configs.clone()).collect();
    if configs["retention.ms"] != "-1" && configs.get("tidelog.retention.by").is_some_and(|by| by == "timestamp") {
        tidelog_service::warn!("the records keep their timestamps, so retention.ms may delete them as they arrive");
    }
    let replicas = args.replication_factor.unwrap_or(-1);
    let existed =
        match driver.request(call::create_topic(name, partitions, replicas, Vec::from_iter(configs.clone()))).await {
            Ok(_) => false,
            Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }) => true,
            Err(failure) => return Err(topic_error(&format!("create topic {name}"), &failure)),
        };
    let found = find_topic(driver, name).await?.partitions.len();
    if usize::try_from(partitions) != Ok(found) {
        return Err(
            format!("topic {name} exists with {found} partition(s), not {partitions}: choose another name").into()
        );
    }
    if existed {
        // Its retention could delete old records as they arrive.
        let action = format!("read the configs of topic {name}");
        for entry in request(driver, &action, call::describe_topic_configs(name)).await?.entries {
            let is_given = args.configs.iter().any(|(key, _)| *key == entry.name);
            if let Some(value) = entry.value.filter(|value| configs.get(&entry.name).is_some_and(|it| it != value)) {
                let setting = format!("{}={value}", entry.name);
                if !is_given {
                    let hint = format!("choose another name, or accept that with --config {setting}");
                    return Err(format!("topic {name} exists with {setting}: {hint}").into());
                }
                tidelog_service::warn!("topic {name} exists, and keeps {setting}");
            }
        }
    }
    Ok(())
}

/// The records that are not acknowledged yet.
#[derive(Default)]
struct Pending {
    /// The expected offset and the size of each.
    records: BTreeMap<CallId, (i64, usize)>,
    bytes: usize,
}

/// Writes one partition.
struct Writer<'a> {
    driver: &'a mut Driver,
    name: &'a str,
    partition: i32,
    /// The new offset of the history's next record.
    next: i64,
    /// The number of records that the partition had at the start.
    earlier: i64,
    /// The last of them. It has no timestamp if the brokers replace timestamps.
    last: Option<Record>,
    pending: Pending,
}

impl Writer<'_> {
    fn mismatch(&self) -> CommandError {
        let Self { name, partition, earlier, .. } = self;
        format!(
            "{name}-{partition} has {earlier} record(s) that do not match the start of this history: use the flags of \
             the interrupted command, or restore to a new topic"
        )
        .into()
    }

    async fn read_last(&mut self, args: &RestoreArgs) -> Result<(), CommandError> {
        if self.earlier == 0 {
            return Ok(());
        }
        let action = format!("read the last record of {}-{}", self.name, self.partition);
        let from = OffsetSpec::Offset(Offset(self.earlier - 1));
        let assignment = Assignment { topic: self.name.to_owned(), partition: self.partition, from };
        request(self.driver, &action, call::assign(vec![assignment])).await?;
        let polled = match self.driver.request(call::poll(1, Duration::from_secs(args.client.timeout.into()))).await {
            Err(Failure::Definite { error: ErrorCode::OffsetOutOfRange, .. }) => return Err(self.mismatch()),
            result => result.map_err(|failure| failure_message(&action, &failure))?,
        };
        request(self.driver, &action, call::assign(Vec::new())).await?;
        let Consumed { key, value, headers, timestamp, .. } =
            polled.records.into_iter().next().ok_or_else(|| self.mismatch())?;
        let is_replaced = args.configs.iter().any(|(key, value)| key == TIMESTAMP_TYPE && value == "LogAppendTime");
        self.last = Some(Record { key, value, headers, timestamp: (!is_replaced).then_some(timestamp) });
        Ok(())
    }

    async fn write(&mut self, reader: Reader, skips_lost: bool) -> Result<Tally, CommandError> {
        let mut batches = read(reader)?;
        let mut losses = Vec::new();
        while losses.is_empty() || skips_lost {
            let item = tokio::select! {
                biased;
                (call, result) = self.driver.next() => {
                    self.acknowledge(call, result)?;
                    continue;
                }
                item = batches.recv() => item,
            };
            match item.ok_or_else(|| "reading the store has failed unexpectedly".to_owned())?? {
                Some(Ok(batch)) => self.produce(batch).await?,
                Some(Err(loss)) => losses.push(loss),
                None if self.next < self.earlier => return Err(self.mismatch()),
                None => break,
            }
        }
        self.await_acknowledgements(0, 0).await?;
        Ok(Tally { restored: Some((self.next.max(self.earlier), self.earlier)), losses, verified: None })
    }

    async fn produce(&mut self, Committed { compression, records, .. }: Committed) -> Result<(), CommandError> {
        self.driver.set_compressor(Compressor::new(compression));
        for batch::Record { key, value, headers, timestamp, .. } in records {
            let mut record = Record { key, value, headers, timestamp: Some(timestamp) };
            let offset = self.next;
            self.next += 1;
            if offset >= self.earlier {
                self.await_acknowledgements(limits::CLIENT_RECORDS_OPEN_MAX, limits::CLIENT_BYTES_OPEN_MAX).await?;
                let bytes = size(&record);
                let produce =
                    Operation::Produce { topic: self.name.to_owned(), partition: Some(self.partition), record };
                self.pending.records.insert(self.driver.call(produce), (offset, bytes));
                self.pending.bytes += bytes;
            } else if self.next == self.earlier {
                record.timestamp = self.last.as_ref().and_then(|last| last.timestamp).and(record.timestamp);
                if self.last != Some(record) {
                    return Err(self.mismatch());
                }
            }
        }
        Ok(())
    }

    /// Waits until at most so many records and bytes are pending.
    async fn await_acknowledgements(&mut self, records: usize, bytes: usize) -> Result<(), CommandError> {
        while self.pending.records.len() > records || self.pending.bytes > bytes || self.driver.has_ended() {
            let (call, result) = self.driver.next().await;
            self.acknowledge(call, result)?;
        }
        Ok(())
    }

    fn acknowledge(&mut self, call: CallId, result: OperationResult) -> Result<(), CommandError> {
        let Some((expected, bytes)) = self.pending.records.remove(&call) else { return Ok(()) };
        self.pending.bytes -= bytes;
        let Self { name, partition, .. } = self;
        match result {
            Ok(Outcome::Produced { offset, .. }) if offset.is_some_and(|offset| offset.0 != expected) => Err(format!(
                "another producer has written to {name}-{partition} at offset {expected}: restore to a new topic"
            ))?,
            Ok(_) => Ok(()),
            Err(failure) => {
                let message = failure_message(&format!("write to {name}-{partition}"), &failure);
                // Later records may have passed a rejected one.
                let hint = match failure.is_record_rejection() {
                    true => "delete the topic, and restore with another --config",
                    false => "repeat the command to continue",
                };
                Err(format!("{message}; {hint}").into())
            }
        }
    }
}

/// A batch or a loss, or `None` at the end of the history.
type Item = Result<Option<Result<Committed, Loss>>, CommandError>;

/// Reads a history on a thread of its own, because the client must keep running while the store is slow.
fn read(reader: Reader) -> Result<mpsc::Receiver<Item>, CommandError> {
    let (sender, receiver) = mpsc::channel(QUEUED_BATCHES_MAX);
    let spawned = std::thread::Builder::new().spawn(move || {
        let send =
            |item| if sender.blocking_send(item).is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) };
        let end = reader(&mut |item| send(Ok(Some(item))));
        _ = send(end.map(|()| None));
    });
    spawned.map_err(|error| format!("could not start a thread ({error}): check the limits on memory and processes"))?;
    Ok(receiver)
}

fn size(record: &Record) -> usize {
    let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|(name, value)| name.len() + len(value));
    len(&record.key) + len(&record.value) + headers.sum::<usize>()
}
