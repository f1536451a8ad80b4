//! The compacted topic workload (`--table`).
//!
//! One producer writes and deletes keys while a consumer repeatedly reads the topic from start to end. For each key, a
//! full read must return a value at least as recent as the last one acknowledged before the read started.
//! [`tidelog_properties::tables`] checks this.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tidelog_properties::{Tables, Violation};

use crate::context::Context;
use crate::load::ProducerKind;
use crate::payload::padding;
use crate::python::RpcClient;
use crate::read::{PollResponse, create_topic, query_client};
use crate::rng::Rng;

const TOPIC: &str = "jepsen-table";
const KEYS: u64 = 300;
/// The topic's `delete.retention.ms`. Only a read that finishes within this time must see every tombstone.
const DELETE_RETENTION: Duration = Duration::from_secs(15);
const TICK: Duration = Duration::from_millis(20);
/// librdkafka reports the end of a partition only after an empty fetch. So the producer pauses for longer than a fetch
/// waits, after this many ticks.
const TICKS_PER_PAUSE: u32 = 200;
const PAUSE: Duration = Duration::from_millis(600);
const POLL: Duration = Duration::from_millis(300);
/// The id of the only reader.
const READER: u64 = 0;
/// A run with fewer full reads is vacuous.
const READS_PER_MINUTE_MIN: f64 = 2.0;

#[derive(Clone, Debug, Default)]
struct State {
    tables: Tables,
    /// The current name suffix of each key. It usually changes when the key is deleted.
    names: Vec<u64>,
    /// The keys of the records without an outcome, by version.
    in_flight: BTreeMap<u64, String>,
    written: u64,
    acknowledged: u64,
    last_read_records: u64,
}

/// A shared handle to the compacted topic workload.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table(Arc<Mutex<State>>);

/// The results of the compacted topic workload.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    state: State,
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let State { written, acknowledged, last_read_records, tables, .. } = &self.state;
        write!(
            f,
            "table: {written} records written, {acknowledged} acknowledged, {last_read_records} remaining \
                 after compaction, {} full reads",
            tables.reads()
        )
    }
}

impl Tally {
    /// Returns the violations found.
    pub fn violations(&self) -> Vec<Violation> {
        self.state.tables.violations()
    }

    /// Returns the reasons, if any, why a run of this length is vacuous.
    pub fn vacuous(&self, time: Duration) -> Vec<String> {
        let State { acknowledged, last_read_records, tables, .. } = &self.state;
        let minimum = ((time.as_secs_f64() / 60.0 * READS_PER_MINUTE_MIN) as u64).max(1);
        let few = (tables.reads() < minimum).then(|| {
            format!("only {} full reads of {TOPIC}; a conclusive run needs at least {minimum}", tables.reads())
        });
        let whole = (last_read_records * 2 > *acknowledged)
            .then(|| format!("{last_read_records} of {acknowledged} records of {TOPIC} were never compacted"));
        few.into_iter().chain(whole).collect()
    }
}

impl Table {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the results so far.
    pub(crate) fn tally(&self) -> Tally {
        Tally { state: self.lock().clone() }
    }

    /// Creates the compacted topic.
    ///
    /// # Errors
    /// Fails if the topic cannot be created within [`Context::patience`].
    pub(crate) fn create(&self, context: &Context, replicas: u32) -> Result<(), String> {
        self.lock().names = vec![0; KEYS as usize];
        let configs = json!({
            "cleanup.policy": "compact",
            "segment.ms": "1000",
            "min.cleanable.dirty.ratio": "0.01",
            "delete.retention.ms": DELETE_RETENTION.as_millis().to_string(),
        });
        create_topic(context, &json!({"create": TOPIC, "partitions": 1, "replicas": replicas, "configs": configs}))
    }

    /// Produces until the run stops, then flushes.
    ///
    /// # Errors
    /// Fails if the client process cannot be started or exits unexpectedly.
    pub(crate) fn write(&self, context: &Arc<Context>) -> Result<(), String> {
        let failed = |error| format!("the producer process for {TOPIC} failed: {error}");
        let mut rng = Rng::new(context.seed, "table");
        let mut client = ProducerKind::Idempotent.client(context, "table-producer").map_err(failed)?;
        let lines = client.lines().ok_or("the table producer has no stdout")?;
        let table = self.clone();
        let reporter = std::thread::Builder::new().spawn(move || table.handle_reports(lines)).map_err(failed)?;
        let mut due = 0.0;
        for tick in (1..=TICKS_PER_PAUSE).cycle().take_while(|_| !context.stopping()) {
            std::thread::sleep(if tick == TICKS_PER_PAUSE { PAUSE } else { TICK });
            due += context.rate as f64 * TICK.as_secs_f64();
            let records: Vec<Value> = (0..due as u64).map(|_| self.record(&mut rng)).collect();
            due = due.fract();
            client.send(&json!({"topic": TOPIC, "send": records})).map_err(failed)?;
        }
        client.send(&json!({"flush": context.patience.as_secs_f64()})).map_err(failed)?;
        let unresolved = reporter.join().map_err(|_| "a thread panicked")?;
        if unresolved != Some(0) {
            context.fatal(0, "some records of the compacted topic have no outcome", false);
        }
        Ok(())
    }

    /// Generates the next record or tombstone.
    fn record(&self, rng: &mut Rng) -> Value {
        let mut state = self.lock();
        state.written += 1;
        let version = state.written;
        let key = rng.below(KEYS);
        let name = format!("{key}.{}", state.names[key as usize]);
        let deletes = rng.one_in(10);
        state.tables.sent(&name, version, deletes);
        state.in_flight.insert(version, name.clone());
        // Most deleted keys are never written again, because a later value would hide a missing tombstone.
        state.names[key as usize] += u64::from(deletes && !rng.one_in(5));
        let padding = padding(rng);
        json!({
            "id": version, "partition": 0, "key": name, "value": (!deletes).then_some(padding),
            "headers": [["version", version.to_string()]], "timestamp": 0,
        })
    }

    /// Records delivery reports until the flush. Returns the number of records that still have no outcome.
    fn handle_reports(&self, lines: impl Iterator<Item = Value>) -> Option<u64> {
        for line in lines {
            for report in line["reports"].as_array().into_iter().flatten() {
                let mut state = self.lock();
                let key = report["id"].as_u64().and_then(|version| state.in_flight.remove_entry(&version));
                if let (Some((version, key)), None) = (key, report["error"].as_str()) {
                    state.acknowledged += 1;
                    state.tables.acked(&key, version, None);
                }
            }
            if let Some(unresolved) = line["flushed"].as_u64() {
                return Some(unresolved);
            }
        }
        None
    }

    /// Reads the whole topic repeatedly until the run stops.
    ///
    /// # Errors
    /// Fails if the client process cannot be started or exits unexpectedly.
    pub(crate) fn read(&self, context: &Arc<Context>) -> Result<(), String> {
        let mut client = query_client(context, "table-reader")?;
        while !context.quieting() {
            self.read_once(&mut client, &|| context.quieting())?;
        }
        Ok(())
    }

    /// Reads the whole topic a final time, and returns a message if that times out. Call this after the faults and the
    /// producer have stopped.
    ///
    /// # Errors
    /// Fails if the client process cannot be started or exits unexpectedly.
    pub(crate) fn finish(&self, context: &Context) -> Result<Option<String>, String> {
        let deadline = Instant::now() + context.patience;
        let whole = self.read_once(&mut query_client(context, "table-last")?, &|| deadline <= Instant::now())?;
        Ok((!whole).then(|| "the compacted topic could not be read to its end".to_owned()))
    }

    /// Reads the topic from start to end. Returns false if `should_stop` interrupted the read.
    fn read_once(&self, client: &mut RpcClient, should_stop: &dyn Fn() -> bool) -> Result<bool, String> {
        let fetch_end_offset = |client: &mut RpcClient| {
            let response = client.request(&json!({"watermarks": 0, "topic": TOPIC}), Duration::from_secs(5))?;
            Ok::<_, String>(response.ok().and_then(|response| response["high"].as_i64()))
        };
        self.lock().tables.read_begins(READER);
        let (started, mut last_read_records) = (Instant::now(), 0);
        let high = loop {
            match fetch_end_offset(client)? {
                Some(high) => break high,
                None if should_stop() => return Ok(false),
                None => {}
            }
        };
        let mut assigned = false;
        while !should_stop() {
            if !assigned {
                assigned =
                    client.request(&json!({"assign": [[0, 0]], "topic": TOPIC}), Duration::from_secs(10))?.is_ok();
                continue;
            }
            let Ok(response) = client.request(&json!({"poll": 500}), POLL)? else { continue };
            let response: PollResponse = serde_json::from_value(response)
                .map_err(|error| format!("invalid poll response from a client process: {error}"))?;
            let mut state = self.lock();
            for record in &response.records {
                let version = record.payload.headers.iter().find(|(name, _)| name == "version");
                let version = version.and_then(|(_, value)| value.as_deref()?.parse().ok()).unwrap_or(0);
                state.tables.seen(READER, record.payload.key.as_deref().unwrap_or_default(), version, record.offset);
                last_read_records += 1;
            }
            // Once the read passes the end offset fetched at its start, it has seen the latest value of each key.
            if response.ends.iter().any(|(_, end)| *end >= high) {
                state.tables.read_ends(READER, started.elapsed() < DELETE_RETENTION);
                state.last_read_records = last_read_records;
                return Ok(true);
            }
        }
        Ok(false)
    }
}
