//! The checks for sinks. Record number `n` has offset `n / 2` in partition `n % 2`.

use std::ops::Range;
use std::path::Path;
use std::{fs, io};

use tidelog_sdk::protocol::Capability;
use tidelog_spi::contract::{FromConnector, SinkRecord, ToConnector, TopicPartition};
use tidelog_spi::{Datum, Value};
use tokio::time::Instant;

use super::harness::{Case, CheckError, CheckResult, Run, require};

const PARTITIONS: usize = 2;
const PUT_RECORDS: usize = 20;
/// The timestamp of the first record, in milliseconds since the Unix epoch.
const FIRST_TIMESTAMP: i64 = 1_700_000_000_000;

/// An attempt and what it has confirmed.
struct Writer<'a> {
    case: &'a Case<'a>,
    run: Run<'a>,
    /// The number of records that the sink has accepted, including those of earlier attempts.
    accepted: usize,
    /// For each partition, the offset before which the sink has reported the records as durable.
    durable: [i64; PARTITIONS],
}

impl<'a> Writer<'a> {
    fn new(case: &'a Case<'a>, run: Run<'a>) -> Self {
        let mut writer = Self { case, run, accepted: 0, durable: [0; PARTITIONS] };
        if case.connector.declared().has(&Capability::OwnFlush) {
            writer.run.attempt.send(ToConnector::Assigned { partitions: partitions(case) });
        }
        writer
    }

    /// Starts in a fresh directory, and delivers the first records.
    async fn fresh(case: &'a Case<'a>) -> CheckResult<Self> {
        let mut writer = Self::new(case, case.open_fresh().await?);
        writer.put(0..PUT_RECORDS).await?;
        Ok(writer)
    }

    /// Sends a request, and returns its reply.
    async fn call(&mut self, name: &str, request: ToConnector) -> CheckResult<FromConnector> {
        self.run.attempt.send(request);
        let deadline = Instant::now() + self.case.timeout;
        loop {
            match self.run.next_before(deadline, name).await? {
                FromConnector::FlushedTo { offsets } => {
                    offsets.into_iter().try_for_each(|it| self.on_flushed_to(it))?
                }
                reply => return Ok(reply),
            }
        }
    }

    fn on_flushed_to(&mut self, (place, offset): (TopicPartition, i64)) -> CheckResult<()> {
        let index = partitions(self.case).iter().position(|known| *known == place);
        let index = index.filter(|_| offset <= (self.accepted / PARTITIONS) as i64).ok_or_else(|| {
            CheckError::Unmet(format!(
                "the sink reported {}-{} as durable before offset {offset}, but has not accepted those records",
                place.topic, place.partition
            ))
        })?;
        self.durable[index] = self.durable[index].max(offset);
        Ok(())
    }

    async fn put(&mut self, numbers: Range<usize>) -> CheckResult<()> {
        let records = numbers.clone().map(|number| record(self.case, number)).collect::<CheckResult<_>>()?;
        let reply = self.call("put", ToConnector::Put { id: numbers.end as u64, records }).await?;
        if let FromConnector::Accepted { refused, .. } = reply
            && let Some(refused) = refused.first()
        {
            return Err(CheckError::Unmet(format!(
                "the sink rejected a record ({}); if it needs other records, list them in the test's \"values\"",
                refused.why
            )));
        }
        self.accepted = numbers.end;
        Ok(())
    }

    async fn flush(&mut self) -> CheckResult<()> {
        self.call("flush", ToConnector::Flush).await?;
        self.durable = [(self.accepted / PARTITIONS) as i64; PARTITIONS];
        Ok(())
    }

    /// Kills the sink, and looks for every record that it has reported as durable. Returns what was verified.
    async fn kill_and_verify(self) -> CheckResult<String> {
        let Self { case, run, accepted, durable } = self;
        run.kill().await?;
        let unchecked =
            format!("its output is {}, which needs a test with \"output\" and without \"values\"", super::NOT_CHECKED);
        let Some(path) = case.test.output_in(&case.tmp) else { return Ok(unchecked) };
        let mut output = String::new();
        match read_all(&path, &mut output) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(CheckError::File(path, error)),
            _ => {}
        }
        let is_durable = |number: &usize| ((number / PARTITIONS) as i64) < durable[number % PARTITIONS];
        let expected: Vec<String> = (0..accepted).filter(is_durable).map(text).collect();
        if !case.test.values.is_empty() {
            // The form in which a sink writes structured values is unknown.
            require(expected.is_empty() || !output.is_empty(), || {
                format!(
                    "the sink reported {} records as durable, but after kill -9 its output is empty",
                    expected.len()
                )
            })?;
            return Ok(unchecked);
        }
        for text in &expected {
            require(output.contains(text), || {
                format!("the sink reported the record {text:?} as durable, but after kill -9 it is not in the output")
            })?;
        }
        Ok(format!("all {} durable records are in the output after kill -9", expected.len()))
    }
}

fn partitions(case: &Case<'_>) -> Vec<TopicPartition> {
    (0..PARTITIONS as i32).map(|partition| TopicPartition { topic: case.topic.as_str().into(), partition }).collect()
}

fn text(number: usize) -> String {
    format!("record-{number:04}")
}

fn record(case: &Case<'_>, number: usize) -> CheckResult<SinkRecord> {
    let value = match number.checked_rem(case.test.values.len()) {
        Some(index) => {
            tidelog_spi::json::read(&case.test.values[index].to_string().into()).map_err(CheckError::Unmet)?
        }
        None => Value::String(text(number).into()),
    };
    let place = partitions(case).swap_remove(number % PARTITIONS);
    Ok(SinkRecord {
        topic: place.topic.clone(),
        place,
        offset: (number / PARTITIONS) as i64,
        timestamp: FIRST_TIMESTAMP + number as i64,
        key: Datum { schema: None, value: Value::String(format!("key-{number:04}").into()) },
        value: Datum { schema: None, value },
        headers: Vec::new(),
    })
}

/// Appends the text of a file, or of all files under a directory.
fn read_all(path: &Path, text: &mut String) -> io::Result<()> {
    if !path.is_dir() {
        text.push_str(&String::from_utf8_lossy(&fs::read(path)?));
        return Ok(());
    }
    fs::read_dir(path)?.try_for_each(|entry| read_all(&entry?.path(), text))
}

pub(super) async fn put(case: &Case<'_>) -> CheckResult<String> {
    let mut writer = Writer::fresh(case).await?;
    writer.put(PUT_RECORDS..2 * PUT_RECORDS).await?;
    Ok(format!("accepts {} records from {PARTITIONS} partitions", writer.accepted))
}

pub(super) async fn flush(case: &Case<'_>) -> CheckResult<String> {
    let mut writer = Writer::fresh(case).await?;
    writer.flush().await?;
    Ok(format!("flushes; {}", writer.kill_and_verify().await?))
}

pub(super) async fn revoke(case: &Case<'_>) -> CheckResult<String> {
    let mut writer = Writer::fresh(case).await?;
    writer.call("revoke", ToConnector::Revoke { partitions: partitions(case) }).await?;
    Ok(format!("gives up its partitions; {}", writer.kill_and_verify().await?))
}

/// Kills the sink with records that are not flushed, and delivers those again to its successor.
pub(super) async fn restart(case: &Case<'_>) -> CheckResult<String> {
    let mut writer = Writer::fresh(case).await?;
    writer.flush().await?;
    writer.put(PUT_RECORDS..2 * PUT_RECORDS).await?;
    writer.run.kill().await?;
    let mut writer = Writer::new(case, case.open(Vec::new()).await?);
    writer.put(PUT_RECORDS..3 * PUT_RECORDS).await?;
    writer.flush().await?;
    Ok(format!("accepts redelivered records; {}", writer.kill_and_verify().await?))
}

pub(super) async fn close(case: &Case<'_>) -> CheckResult<String> {
    let mut writer = Writer::fresh(case).await?;
    writer.flush().await?;
    writer.call("close", ToConnector::Close).await?;
    writer.run.await_exit("it sent closed").await?;
    Ok("closes and exits".to_owned())
}
