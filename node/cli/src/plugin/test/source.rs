//! The checks for sources.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use serde_json::json;
use tidelog_connect::{Finding, SourceOffsets};
use tidelog_sdk::protocol::Capability;
use tidelog_spi::contract::{FromConnector, SourceRecord, ToConnector, TopicPartition};
use tokio::time::Instant;

use super::common::ask;
use super::harness::{Case, CheckError, CheckResult, Run, require};

/// A source that is silent for this long has nothing to send. The SDKs poll an idle source twice as often.
const QUIET: Duration = Duration::from_secs(1);
/// How long to go on reading from a source that is never silent.
const READ_TIME_MAX: Duration = Duration::from_secs(3);
/// The credit for a source whose test does not say how many records it has.
const RECORDS_DEFAULT: u64 = 100;
/// Time for a source to act on a commit before it is killed.
const COMMIT_TIME: Duration = Duration::from_millis(200);
const UNLIMITED: u64 = 1 << 50;
/// As seconds, these timestamps are in the years 2001 to 2286. As milliseconds, they are in 1970.
const SECONDS: Range<i64> = 1_000_000_000..10_000_000_000;

/// An attempt and the records that it has sent.
struct Reader<'a> {
    case: &'a Case<'a>,
    run: Run<'a>,
    records: Vec<SourceRecord>,
    /// The credit in records and in bytes.
    credit: (u64, u64),
}

impl<'a> Reader<'a> {
    fn new(case: &'a Case<'a>, run: Run<'a>) -> Self {
        Self { case, run, records: Vec::new(), credit: (0, 0) }
    }

    /// Starts in a fresh directory, and reads the test's records.
    async fn fresh(case: &'a Case<'a>) -> CheckResult<Self> {
        let mut reader = Self::new(case, case.open_fresh().await?);
        let expected = case.test.records.unwrap_or(1) as usize;
        reader.read(expected).await?;
        let (sent, seconds) = (produced(&reader.records), case.timeout.as_secs());
        require(sent >= expected, || {
            format!("the source sent {sent} of {expected} records, and no more for {seconds} s")
        })?;
        Ok(reader)
    }

    fn grant(&mut self, records: u64, bytes: u64) {
        self.credit = (records, bytes);
        self.run.attempt.send(ToConnector::Credit { records, bytes });
    }

    /// Handles a message from the source, and returns any that is not about records.
    fn handle(&mut self, message: FromConnector) -> CheckResult<Option<FromConnector>> {
        match message {
            FromConnector::Batch { records, .. } => {
                self.credit.0 += (records.len() - produced(&records)) as u64;
                self.records.extend(records);
                // A task also grants credit whenever it has written what it received.
                self.grant(self.credit.0, self.credit.1);
            }
            FromConnector::TransactionBoundary => {
                require(self.records.last().is_none_or(|it| it.offset.is_some()), || {
                    format!("a transaction ends after record {}, which has no offset", self.records.len() - 1)
                })?
            }
            other => return Ok(Some(other)),
        }
        Ok(None)
    }

    /// Handles messages until a batch arrives or `time` has passed. Returns whether one has arrived.
    async fn next_batch(&mut self, time: Duration) -> CheckResult<bool> {
        let (deadline, before) = (Instant::now() + time, self.records.len());
        while self.records.len() == before
            && let Some(message) = self.run.next_until(deadline).await?
        {
            self.handle(message)?;
        }
        Ok(self.records.len() > before)
    }

    /// Waits for `expected` records, and then takes any more that follow at once.
    async fn read(&mut self, expected: usize) -> CheckResult<()> {
        let limit =
            self.case.test.records.map_or(RECORDS_DEFAULT, |count| count.saturating_add(1)).max(expected as u64);
        self.grant(limit, UNLIMITED);
        let mut deadline = Instant::now() + self.case.timeout;
        while produced(&self.records) < expected {
            let before = produced(&self.records);
            if !self.next_batch(deadline.saturating_duration_since(Instant::now())).await? {
                return Ok(());
            }
            if produced(&self.records) > before {
                deadline = Instant::now() + self.case.timeout;
            }
        }
        let end = Instant::now() + READ_TIME_MAX;
        while (produced(&self.records) as u64) < limit && Instant::now() < end && self.next_batch(QUIET).await? {}
        Ok(())
    }

    /// Commits as many of the first `count` records as offsets cover, and returns their number.
    fn commit(&mut self, count: usize) -> usize {
        let through = self.records[..count].iter().rposition(|record| record.offset.is_some()).map_or(0, |at| at + 1);
        if through > 0 {
            if self.case.connector.declared().has(&Capability::RecordMetadata) {
                let position = |(offset, record): (i64, &SourceRecord)| {
                    (!record.is_offset_only()).then(|| {
                        (
                            TopicPartition { topic: record.topic.clone(), partition: record.partition.unwrap_or(0) },
                            offset,
                        )
                    })
                };
                let positions = (0..).zip(&self.records[..through]).map(position).collect();
                self.run.attempt.send(ToConnector::Produced { first: 0, positions });
            }
            self.run.attempt.send(ToConnector::Committed { through: through as u64 });
        }
        through
    }
}

/// Counts the records that have more than an offset.
fn produced(records: &[SourceRecord]) -> usize {
    records.iter().filter(|record| !record.is_offset_only()).count()
}

/// Stores the offsets of `records`, as a worker does.
fn store(offsets: &mut SourceOffsets, records: &[SourceRecord]) {
    for record in records {
        if let Some(offset) = record.offset.as_ref().filter(|offset| !offset.is_empty()) {
            offsets.retain(|(source, _)| *source != *record.source);
            offsets.push(((*record.source).clone(), (**offset).clone()));
        }
    }
}

/// A batch without credit fails the attempt, so this check only has to give the source time to send one.
pub(super) async fn credit(case: &Case<'_>) -> CheckResult<String> {
    for (records, bytes) in [(1, UNLIMITED), (UNLIMITED, 1)] {
        let mut reader = Reader::new(case, case.open_fresh().await?);
        reader.next_batch(QUIET / 2).await?;
        reader.grant(records, bytes);
        let has_sent = reader.next_batch(if case.test.records == Some(0) { QUIET } else { case.timeout }).await?;
        require(has_sent || case.test.records == Some(0), || {
            "the source sent no record when it had credit".to_owned()
        })?;
        reader.next_batch(QUIET / 2).await?;
    }
    Ok("sends only while it has credit".to_owned())
}

pub(super) async fn records(case: &Case<'_>) -> CheckResult<String> {
    let records = Reader::fresh(case).await?.records;
    if records.iter().filter_map(|record| record.timestamp).any(|timestamp| SECONDS.contains(&timestamp)) {
        case.warn("a record has a timestamp in 1970: use milliseconds, not seconds");
    }
    if records.iter().all(|record| record.offset.is_none()) && !records.is_empty() {
        case.warn("no record has an offset, so the source cannot resume after a restart: set one, or {} for a queue");
    }
    let sent = produced(&records) as u64;
    let expected = case.test.records.unwrap_or(sent);
    require(sent == expected, || format!("the source sent {sent} records or more, but the test expects {expected}"))?;
    Ok(format!("sends {sent} valid records with consecutive numbers"))
}

pub(super) async fn offsets(case: &Case<'_>) -> CheckResult<String> {
    let mut reader = Reader::new(case, case.open_fresh().await?);
    reader.grant(1, UNLIMITED);
    reader.next_batch(case.timeout).await?;
    let mut offsets = Vec::new();
    store(&mut offsets, &reader.records);
    reader.run.kill().await?;
    if offsets.is_empty() {
        return Ok(format!("{}, because its first batch has no offset to store", super::NOT_CHECKED));
    }
    match ask(case, Some(&offsets)).await? {
        Finding::InvalidOffset(why) => {
            Err(CheckError::Unmet(format!("check_offset rejects the source's own offset: {why}")))
        }
        _ => Ok("check_offset accepts its own offsets".to_owned()),
    }
}

/// Kills the source after none, half and all of its records are committed, and restarts it from their offsets.
pub(super) async fn restart(case: &Case<'_>) -> CheckResult<String> {
    let can_replay = case.connector.declared().has(&Capability::Replay);
    let (mut reader, mut offsets) = (Reader::fresh(case).await?, Vec::new());
    let has_offsets = reader.records.is_empty() || reader.records.iter().any(|record| record.offset.is_some());
    require(has_offsets || !can_replay, || {
        "no record has an offset to resume from: set one, or remove the capability replay".to_owned()
    })?;
    for halves in 0..=2 {
        let committed = reader.commit((reader.records.len() * halves).div_ceil(2));
        reader.next_batch(COMMIT_TIME).await?;
        let Reader { run, records, .. } = reader;
        run.kill().await?;
        store(&mut offsets, &records[..committed]);
        reader = Reader::new(case, case.open(offsets.clone()).await?);
        let restart =
            Restart { uncommitted: &records[committed..], offsets: &offsets, is_finite: case.test.records.is_some() };
        reader.read(produced(restart.uncommitted)).await?;
        restart.check_nothing_lost(&reader.records)?;
        if can_replay {
            restart.check_replayed(&reader.records)?;
        } else if starts_over(&records[..committed], &reader.records) {
            case.warn("after a restart, the source sends committed records again: resume from the offsets in open");
        }
    }
    Ok(format!(
        "{} after kill -9",
        if can_replay { "sends exactly the uncommitted records again" } else { "loses no record" }
    ))
}

/// Whether a restarted source begins with the first of several committed records.
fn starts_over(committed: &[SourceRecord], again: &[SourceRecord]) -> bool {
    let ([first, _, ..], [repeated, ..]) = (committed, again) else { return false };
    position(first).is_some() && position(first) == position(repeated) && content(first) == content(repeated)
}

/// What a source owes after a crash.
struct Restart<'a> {
    uncommitted: &'a [SourceRecord],
    offsets: &'a SourceOffsets,
    /// Whether the source is known to have no other records.
    is_finite: bool,
}

impl Restart<'_> {
    fn error(&self, what: String) -> CheckError {
        CheckError::Unmet(format!("after kill -9 and a restart from the offsets {}, {what}", json!(self.offsets)))
    }

    fn check_nothing_lost(&self, again: &[SourceRecord]) -> CheckResult<()> {
        // A record counts as the same if it has the same offset, because its content may include the time.
        let positions: BTreeSet<String> = again.iter().filter_map(position).collect();
        let contents: BTreeSet<String> = again.iter().map(content).collect();
        let is_lost = |record: &&SourceRecord| {
            !contents.contains(&content(record)) && !position(record).is_some_and(|at| positions.contains(&at))
        };
        match self.uncommitted.iter().filter(|_| self.is_finite).find(is_lost) {
            Some(lost) => Err(self.error(format!("the source lost {}", describe(lost)))),
            None if again.len() < self.uncommitted.len() => {
                let (sent, owed) = (again.len(), self.uncommitted.len());
                Err(self.error(format!("the source lost records: it sent {sent}, but {owed} were not committed")))
            }
            None => Ok(()),
        }
    }

    /// Records of different source partitions may interleave in another way.
    fn check_replayed(&self, again: &[SourceRecord]) -> CheckResult<()> {
        let mut owed: BTreeMap<String, Vec<&SourceRecord>> = BTreeMap::new();
        for record in self.uncommitted.iter().rev() {
            owed.entry(json!(*record.source).to_string()).or_default().push(record);
        }
        for record in again {
            let what = match owed.get_mut(&json!(*record.source).to_string()).and_then(Vec::pop) {
                Some(next) if content(next) != content(record) => format!("in place of {}", describe(next)),
                None if self.is_finite => "although it was committed".to_owned(),
                _ => continue,
            };
            let hint = "resume exactly after the offset, or remove the capability replay";
            return Err(self.error(format!("the source sent {} {what}: {hint}", describe(record))));
        }
        Ok(())
    }
}

fn content(record: &SourceRecord) -> String {
    format!("{:?}", (&record.topic, record.partition, &record.key.value, &record.value.value))
}

fn position(record: &SourceRecord) -> Option<String> {
    let offset = record.offset.as_deref().filter(|offset| !offset.is_empty())?;
    Some(json!([*record.source, offset]).to_string())
}

fn describe(record: &SourceRecord) -> String {
    const CHARS_MAX: usize = 60;
    let mut value = Vec::new();
    record.value.write_text(&mut value);
    let value: String = String::from_utf8_lossy(&value).chars().take(CHARS_MAX).collect();
    format!("the record {value:?} (offset {})", json!(record.offset.as_deref()))
}

pub(super) async fn close(case: &Case<'_>) -> CheckResult<String> {
    let mut reader = Reader::new(case, case.open_fresh().await?);
    reader.grant(1, UNLIMITED);
    reader.next_batch(case.timeout).await?;
    reader.run.attempt.send(ToConnector::Close);
    reader.commit(reader.records.len());
    let deadline = Instant::now() + case.timeout;
    loop {
        let message = reader.run.next_before(deadline, "close").await?;
        if reader.handle(message)? == Some(FromConnector::Closed) {
            break;
        }
    }
    reader.run.await_exit("it sent closed").await?;
    Ok("closes and exits".to_owned())
}
