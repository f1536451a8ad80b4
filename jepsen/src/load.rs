//! The producer workload, and the mapping from delivery reports to history outcomes.
//!
//! librdkafka does not report its retries or producer id changes, so there are two configurations:
//!
//! - **Idempotent**, with no delivery timeout (`message.timeout.ms=0`). The process then keeps one producer id for its
//!   lifetime and is one session in the history. After a timeout, librdkafka would silently switch to a new producer
//!   id, and ordering could no longer be checked. One such producer is killed periodically, which creates new sessions
//!   and records with an unknown outcome.
//! - **Plain**, with `acks=all` and a delivery timeout of a few seconds. It retries silently, so each of its records
//!   counts as possibly sent more than once.
//!
//! A send counts as failed only for the errors that `client.py` lists as definite. After any other error its outcome is
//! unknown.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant, SystemTime};

use serde_json::{Value, json};
use tidelog_properties::history::{Op, OpId, Outcome, Process, Send};

use crate::context::Context;
use crate::payload::Payload;
use crate::python::Client;
use crate::rng::Rng;

/// The limit on a process's sends without an outcome, so that a long outage does not grow the queue.
const OUTSTANDING_MAX: u64 = 1000;
/// The interval between bursts of records.
const TICK: Duration = Duration::from_millis(20);
/// Errors that show that the broker lost part of an idempotent producer's sequence.
const SEQUENCE_ERRORS: [&str; 3] = ["OUT_OF_ORDER_SEQUENCE_NUMBER", "DUPLICATE_SEQUENCE_NUMBER", "UNKNOWN_PRODUCER_ID"];

/// How a producer is configured and whether it is restarted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ProducerKind {
    /// Idempotent, with one process for the whole run.
    Idempotent,
    /// Idempotent, with a process that is killed and restarted periodically.
    Restarted,
    /// Not idempotent, with a short delivery timeout.
    Plain,
}

impl ProducerKind {
    fn idempotent(self) -> bool {
        match self {
            Self::Idempotent | Self::Restarted => true,
            Self::Plain => false,
        }
    }

    fn config(self, bootstrap: &str) -> Value {
        let mut config = json!({
            "bootstrap.servers": bootstrap,
            "acks": "all",
            "linger.ms": 5,
            "compression.type": "none",
            "socket.timeout.ms": 6000,
            "request.timeout.ms": 5000,
            "retry.backoff.ms": 50,
            "retry.backoff.max.ms": 500,
            "reconnect.backoff.ms": 50,
            "reconnect.backoff.max.ms": 1000,
            "topic.metadata.refresh.interval.ms": 2000,
            "topic.metadata.propagation.max.ms": 60000,
        });
        match self {
            Self::Idempotent | Self::Restarted => {
                config["enable.idempotence"] = json!(true);
                config["message.timeout.ms"] = json!(0);
                // Only these producers compress, so the log holds both compressed and uncompressed batches.
                config["compression.type"] = json!("lz4");
            }
            Self::Plain => config["message.timeout.ms"] = json!(4000),
        }
        config
    }

    /// The equivalent of `config` for the Java client.
    fn java_config(self, bootstrap: &str) -> Value {
        // The Java client has no infinite delivery timeout; the maximum is 24 days.
        let (idempotent, patience, compression) =
            if self.idempotent() { (true, i32::MAX, "lz4") } else { (false, 5_010, "none") };
        json!({
            "bootstrap.servers": bootstrap,
            "acks": "all",
            "linger.ms": 5,
            "request.timeout.ms": 5000,
            "retry.backoff.ms": 50,
            "retry.backoff.max.ms": 500,
            "reconnect.backoff.ms": 50,
            "reconnect.backoff.max.ms": 1000,
            "metadata.max.age.ms": 2000,
            "enable.idempotence": idempotent,
            "delivery.timeout.ms": patience,
            "compression.type": compression,
        })
    }

    /// Starts a producer process of this kind.
    pub(crate) fn client(self, context: &Context, name: &str) -> io::Result<Client> {
        match &context.java {
            None => context.python.start(name, "producer", &self.config(&context.bootstrap)),
            Some(java) => {
                let first = json!({"role": "producer", "config": self.java_config(&context.bootstrap)});
                Client::start(java.command(), context.python.logs(), name, &first)
            }
        }
    }
}

/// A producer process, which is one session in the history.
struct Session {
    client: Client,
    number: u64,
    outstanding: Arc<AtomicU64>,
    /// Set when the client reports a fatal error.
    fatal_error: Arc<AtomicBool>,
    flushed: Receiver<u64>,
    kill_at: Instant,
}

/// Produces until the run stops, then flushes. Returns the number of records that still have no outcome.
pub(crate) fn produce(context: &Arc<Context>, producer: u64, kind: ProducerKind) -> Result<u64, String> {
    let mut rng = Rng::new(context.seed, &format!("producer {producer}"));
    let mut session = start(context, producer, kind, 0, &mut rng)?;
    let per_tick = context.rate * TICK.as_micros() as u64;
    let mut due_millionths = 0;
    while !context.stopping() {
        std::thread::sleep(TICK);
        let expired = kind == ProducerKind::Restarted && session.kill_at <= Instant::now();
        if expired || session.fatal_error.load(Ordering::Relaxed) {
            let number = session.number + 1;
            session.client.kill();
            session = start(context, producer, kind, number, &mut rng)?;
        }
        due_millionths += per_tick;
        let capacity = OUTSTANDING_MAX.saturating_sub(session.outstanding.load(Ordering::Relaxed));
        let count = (due_millionths / 1_000_000).min(capacity);
        due_millionths -= (due_millionths / 1_000_000) * 1_000_000;
        if count > 0 {
            let records: Vec<Value> =
                (0..count).map(|_| record(context, producer, kind, session.number, &mut rng)).collect();
            session.outstanding.fetch_add(count, Ordering::Relaxed);
            let sent = session.client.send(&json!({"topic": context.topic, "send": records}));
            sent.map_err(|error| format!("cannot write to the process of producer {producer}: {error}"))?;
        }
    }
    let patience = context.patience;
    let sent = session.client.send(&json!({"flush": patience.as_secs_f64()}));
    sent.map_err(|error| format!("cannot write to the process of producer {producer}: {error}"))?;
    session
        .flushed
        .recv_timeout(patience + Duration::from_secs(20))
        .map_err(|_| format!("producer {producer} did not finish its flush; see producer-{producer}.log"))
}

fn start(
    context: &Arc<Context>,
    producer: u64,
    kind: ProducerKind,
    number: u64,
    rng: &mut Rng,
) -> Result<Session, String> {
    let failed = |error: io::Error| format!("cannot start producer {producer}: {error}");
    let name = format!("producer-{producer}");
    let mut client = kind.client(context, &name).map_err(failed)?;
    let outstanding = Arc::new(AtomicU64::new(0));
    let fatal_error = Arc::new(AtomicBool::new(false));
    let (sender, flushed) = mpsc::channel();
    if let Some(lines) = client.lines() {
        let (context, outstanding, fatal_error) =
            (Arc::clone(context), Arc::clone(&outstanding), Arc::clone(&fatal_error));
        let read = move || {
            for line in lines {
                if let Some(unresolved) = handle_line(&context, producer, &outstanding, &fatal_error, &line) {
                    // The receiver is gone if the run was aborted.
                    let _ = sender.send(unresolved);
                }
            }
        };
        std::thread::Builder::new().name(name).spawn(read).map_err(failed)?;
    }
    let kill_at = Instant::now() + Duration::from_millis(rng.range(4000, 15_000));
    Ok(Session { client, number, outstanding, fatal_error, flushed, kill_at })
}

/// Generates a record, adds its send to the history, and returns it in the client's JSON format.
fn record(context: &Context, producer: u64, kind: ProducerKind, session: u64, rng: &mut Rng) -> Value {
    let value = context.next_value();
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let payload = Payload::draw(value, i64::try_from(since.as_millis()).unwrap_or(0), rng);
    let partition = i32::try_from(rng.below(u64::from(context.partitions))).unwrap_or(0);
    let send = Send {
        producer,
        session,
        idempotent: kind.idempotent(),
        acks: -1,
        topic: context.topic.clone(),
        partition,
        value,
        key_hash: None,
        digest: payload.digest(),
    };
    let id = context.recorder.invoke(Process(producer), Op::Send(send));
    if !kind.idempotent() {
        context.recorder.retry(id);
    }
    json!({
        "id": id.0, "partition": partition, "key": payload.key, "value": payload.value, "headers": payload.headers,
        "timestamp": payload.timestamp,
    })
}

/// Records one line of a producer's output. After a flush, returns the number of records without an outcome.
fn handle_line(
    context: &Context,
    producer: u64,
    outstanding: &AtomicU64,
    fatal_error: &AtomicBool,
    line: &Value,
) -> Option<u64> {
    for report in line["reports"].as_array().into_iter().flatten() {
        if let Some(id) = report["id"].as_u64() {
            context.recorder.complete(OpId(id), outcome(report));
            outstanding.fetch_sub(1, Ordering::Relaxed);
        }
    }
    if let Some(fatal) = line["fatal"].as_str() {
        fatal_error.store(true, Ordering::Relaxed);
        context.fatal(producer, fatal, SEQUENCE_ERRORS.iter().any(|name| fatal.contains(name)));
    }
    line["flushed"].as_u64()
}

/// Converts a delivery report to a history outcome.
fn outcome(report: &Value) -> Outcome {
    match report["error"].as_str() {
        None => Outcome::Sent { offset: report["offset"].as_i64().filter(|&offset| offset >= 0) },
        Some(error) if report["refused"].as_bool() == Some(true) => Outcome::Failed { error: error.to_owned() },
        Some(error) => Outcome::Unknown { error: error.to_owned() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_definite_rejection_counts_as_failed() {
        let of = |report: Value| outcome(&report);
        assert_eq!(of(json!({"id": 1, "offset": 5})), Outcome::Sent { offset: Some(5) });
        assert_eq!(of(json!({"id": 1, "offset": -1})), Outcome::Sent { offset: None });
        let error = || "e".to_owned();
        assert_eq!(of(json!({"id": 1, "error": "e", "refused": false})), Outcome::Unknown { error: error() });
        assert_eq!(of(json!({"id": 1, "error": "e"})), Outcome::Unknown { error: error() });
        assert_eq!(of(json!({"id": 1, "error": "e", "refused": true})), Outcome::Failed { error: error() });
    }
}
