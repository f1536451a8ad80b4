//! The consumer group workload (`--groups`).
//!
//! Members join, process records, commit, leave, are killed, and are paused for longer than the session timeout. The
//! checks are:
//!
//! - **group-skip**: members commit only records that they have processed, so by the end every acknowledged record must
//!   have been processed.
//! - **commit-regress**: the committed offset that a member fetches for a newly assigned partition is at least any
//!   offset whose commit completed before that fetch. All members run on one machine and share its monotonic clock.
//! - **double-owner**: no partition is assigned to two members in one generation.
//!
//! No member process outlives the run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};
use tidelog_properties::Violation;
use tidelog_properties::history::{Op, Outcome};

use crate::context::Context;
use crate::python::Client;
use crate::read::query_client;
use crate::rng::Rng;

const GROUP: &str = "jepsen-members";
/// The size of the group when all members are running.
pub(crate) const MEMBERS: u64 = 6;
/// The members' session timeout.
pub(crate) const SESSION: Duration = Duration::from_secs(3);
/// The minimum counts for a 30-minute run not to be vacuous. Shorter runs need proportionally less.
const MINIMUMS: [(&str, u64); 3] = [("members killed", 100), ("rebalances", 200), ("records processed", 100_000)];

/// The events reported by the members so far.
#[derive(Clone, Debug, Default)]
struct State {
    /// Processed offsets, by partition.
    done: BTreeMap<i32, BTreeSet<i64>>,
    /// Completed commits by partition, as (time in microseconds, offset).
    committed: BTreeMap<i32, Vec<(i64, i64)>>,
    /// Fetched committed offsets, as (time of the request, partition, offset, member).
    positions: Vec<(i64, i32, i64, String)>,
    /// The owner of each (generation, partition).
    owners: BTreeMap<(i64, i32), String>,
    generations: BTreeSet<i64>,
    killed: u64,
    left: u64,
    paused: u64,
    violations: Vec<Violation>,
}

/// A shared handle to the consumer group workload.
#[derive(Clone, Debug, Default)]
pub(crate) struct Members(Arc<Mutex<State>>);

/// The results of the consumer group workload.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    state: State,
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let State { killed, left, paused, .. } = self.state;
        let [(_, _), (_, rebalances), (_, records)] = self.counts();
        write!(
            f,
            "members: {records} records processed, {rebalances} rebalances, {killed} killed, {left} left, \
                 {paused} paused past the session timeout"
        )
    }
}

impl Tally {
    /// Returns the counts that correspond to [`MINIMUMS`].
    fn counts(&self) -> [(&'static str, u64); 3] {
        let records = self.state.done.values().map(|done| done.len() as u64).sum();
        let rebalances = self.state.generations.len() as u64;
        [(MINIMUMS[0].0, self.state.killed), (MINIMUMS[1].0, rebalances), (MINIMUMS[2].0, records)]
    }

    /// Returns the reasons, if any, why a run of this length is vacuous. The first minute does not raise the minimums,
    /// because its counts vary too much.
    pub fn vacuous(&self, time: Duration) -> Vec<String> {
        let (minute, half_hour) = (Duration::from_secs(60), Duration::from_secs(30 * 60));
        let share = time.saturating_sub(minute).as_secs_f64() / (half_hour - minute).as_secs_f64();
        let minimum = |all: u64| ((all as f64 * share.min(1.0)) as u64).max(1);
        let few = self.counts().into_iter().zip(MINIMUMS).filter(|((_, seen), (_, all))| *seen < minimum(*all));
        few.map(|((detail, seen), (_, all))| {
            format!("only {seen} {detail}; a conclusive run needs at least {}", minimum(all))
        })
        .collect()
    }

    /// Returns the violations found.
    pub fn violations(&self) -> &[Violation] {
        &self.state.violations
    }
}

impl Members {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs the commit-regress check and returns the results so far.
    pub(crate) fn tally(&self) -> Tally {
        let mut state = self.lock().clone();
        for committed in state.committed.values_mut() {
            committed.sort_unstable();
            // Replace each offset with the running maximum.
            let highest = committed.iter_mut().scan(-1, |highest, (_, next)| {
                *highest = (*next).max(*highest);
                *next = *highest;
                Some(())
            });
            highest.for_each(drop);
        }
        for (requested, partition, offset, name) in std::mem::take(&mut state.positions) {
            let committed = state.committed.get(&partition).map(Vec::as_slice).unwrap_or_default();
            let before = committed.partition_point(|(at, _)| *at < requested);
            let minimum = before.checked_sub(1).map_or(-1, |last| committed[last].1);
            if offset < minimum {
                let detail = format!("{name} fetched committed offset {offset} for partition {partition}");
                state.violations.push(violation(
                    "commit-regress",
                    format!("{detail}, but offset {minimum} had already been committed."),
                ));
            }
        }
        Tally { state }
    }

    /// Runs one member after another in this slot of the group until the run stops.
    ///
    /// # Errors
    /// Fails if a member cannot be started.
    pub(crate) fn run_slot(&self, context: &Arc<Context>, slot: u64) -> Result<(), String> {
        let mut rng = Rng::new(context.seed, &format!("member {slot}"));
        let mut incarnation = 0;
        while !context.quieting() {
            let mut member = self.start(context, &format!("member-{slot}.{incarnation}"))?;
            incarnation += 1;
            let wait = |duration: Duration| {
                let until = Instant::now() + duration;
                while Instant::now() < until && !context.quieting() {
                    std::thread::sleep(Duration::from_millis(50));
                }
            };
            wait(Duration::from_millis(rng.range(3_000, 20_000)));
            while rng.one_in(4) && !context.quieting() {
                member.signal(Signal::STOP);
                wait(SESSION + Duration::from_millis(rng.range(500, 4_000)));
                member.signal(Signal::CONT);
                self.lock().paused += 1;
                wait(Duration::from_millis(rng.range(3_000, 20_000)));
            }
            if rng.one_in(3) || context.quieting() {
                // A member exits after leaving the group. If it cannot leave, dropping it kills the process.
                let requested = member.send(&json!({"leave": true}));
                if requested.is_ok() && member.ends_within(Duration::from_secs(10)) {
                    self.lock().left += 1;
                }
            } else {
                member.kill();
                self.lock().killed += 1;
            }
        }
        Ok(())
    }

    /// Starts a final member, waits until it has committed the end of every partition, and runs the group-skip check.
    /// Returns a message if it times out. Call this after the faults and the producers have stopped.
    ///
    /// # Errors
    /// Fails if a client process cannot be started or stops responding.
    pub(crate) fn finish(&self, context: &Arc<Context>) -> Result<Option<String>, String> {
        let acked = acknowledged(context);
        let _last = self.start(context, "member-last")?;
        let mut client = query_client(context, "members-ends")?;
        let deadline = Instant::now() + context.patience + SESSION;
        let mut ends = BTreeMap::new();
        while Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(100));
            for partition in (0..context.partitions).filter_map(|it| i32::try_from(it).ok()) {
                if !ends.contains_key(&partition) {
                    let request = json!({"watermarks": partition, "topic": context.topic});
                    let high =
                        client.request(&request, Duration::from_secs(5))?.ok().and_then(|it| it["high"].as_i64());
                    ends.extend(high.map(|high| (partition, high)));
                }
            }
            let mut state = self.lock();
            let positions = |partition: &i32| state.committed.get(partition)?.iter().map(|(_, next)| *next).max();
            let at_end = |(partition, end): (&i32, &i64)| *end == 0 || positions(partition) >= Some(*end);
            if ends.len() < context.partitions as usize || !ends.iter().all(at_end) {
                continue;
            }
            let empty = BTreeSet::new();
            let skipped: Vec<Violation> = acked
                .iter()
                .filter_map(|(partition, offsets)| {
                    let done = state.done.get(partition).unwrap_or(&empty);
                    let missed: Vec<i64> = offsets.difference(done).copied().collect();
                    let first = missed.first()?;
                    let count = missed.len();
                    let detail =
                        format!("{count} acknowledged records of partition {partition}, the first at offset {first}");
                    Some(violation(
                        "group-skip",
                        format!("No member processed {detail}, but the group has committed past them."),
                    ))
                })
                .collect();
            state.violations.extend(skipped);
            return Ok(None);
        }
        let state = self.lock();
        let positions: Vec<_> =
            state.committed.iter().filter_map(|(at, all)| Some((at, all.iter().map(|it| it.1).max()?))).collect();
        Ok(Some(format!("the consumer group did not catch up: committed offsets {positions:?}, end offsets {ends:?}")))
    }

    fn start(&self, context: &Arc<Context>, name: &str) -> Result<Client, String> {
        let failed = |error: io::Error| format!("cannot start {name}: {error}");
        let mut config = json!({
            "bootstrap.servers": context.bootstrap,
            "group.id": GROUP,
            "client.id": name,
            "enable.auto.commit": false,
            "auto.offset.reset": "earliest",
            "session.timeout.ms": SESSION.as_millis() as u64,
            "heartbeat.interval.ms": 500,
            "reconnect.backoff.ms": 50,
            "reconnect.backoff.max.ms": 1000,
        });
        let mut client = match &context.java {
            None => {
                config["partition.assignment.strategy"] = json!("range");
                config["socket.timeout.ms"] = json!(6000);
                context.python.start(name, "member", &config)
            }
            Some(java) => {
                config["default.api.timeout.ms"] = json!(10_000);
                Client::start(java.command(), context.python.logs(), name, &json!({"role": "member", "config": config}))
            }
        }
        .map_err(failed)?;
        client
            .send(&json!({"subscribe": context.topic}))
            .map_err(|error| format!("cannot write to the process of {name}: {error}"))?;
        if let Some(lines) = client.lines() {
            let (members, name) = (self.clone(), name.to_owned());
            let read = move || lines.for_each(|line| members.handle_line(&name, &line));
            std::thread::Builder::new().spawn(read).map_err(failed)?;
        }
        Ok(client)
    }

    fn handle_line(&self, name: &str, line: &Value) {
        let mut state = self.lock();
        let pairs =
            |detail: &str| -> Vec<(i32, i64)> { serde_json::from_value(line[detail].clone()).unwrap_or_default() };
        if let Some(partitions) = line["assigned"].as_array() {
            let generation = line["generation"].as_i64().unwrap_or(-1);
            state.generations.insert(generation);
            for partition in partitions.iter().filter_map(|it| i32::try_from(it.as_i64()?).ok()) {
                let before = state.owners.insert((generation, partition), name.to_owned());
                if let Some(before) = before.filter(|before| before != name) {
                    let detail = format!(
                        "Partition {partition} is assigned to both {before} and {name} in generation \
                             {generation}."
                    );
                    state.violations.push(violation("double-owner", detail));
                }
            }
        }
        let at = line["at"].as_i64().unwrap_or(i64::MAX);
        for (partition, offset) in pairs("stands") {
            // Clients use different negative values for "no committed offset".
            state.positions.push((at, partition, offset.max(-1), name.to_owned()));
        }
        for (first, last, partition) in
            serde_json::from_value::<Vec<(i64, i64, i32)>>(line["done"].clone()).unwrap_or_default()
        {
            state.done.entry(partition).or_default().extend(first..=last);
        }
        for (partition, next) in pairs("committed") {
            state.committed.entry(partition).or_default().push((at, next));
        }
    }
}

fn violation(kind: &'static str, sentence: String) -> Violation {
    Violation { kind, sentence, evidence: Vec::new() }
}

/// Returns the offsets of all acknowledged records, by partition.
fn acknowledged(context: &Context) -> BTreeMap<i32, BTreeSet<i64>> {
    let mut acked: BTreeMap<i32, BTreeSet<i64>> = BTreeMap::new();
    for record in context.recorder.history().records() {
        if let (Op::Send(send), Some((_, Outcome::Sent { offset: Some(offset) }))) = (&record.op, &record.completed) {
            acked.entry(send.partition).or_default().insert(*offset);
        }
    }
    acked
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kinds(members: &Members) -> Vec<&'static str> {
        members.tally().violations().iter().map(|violation| violation.kind).collect()
    }

    #[test]
    fn committed_offset_regression_is_detected() {
        let members = Members::default();
        members.handle_line("a", &json!({"committed": [[1, 10]], "at": 5}));
        members.handle_line("b", &json!({"stands": [[1, -1]], "at": 4}));
        members.handle_line("b", &json!({"stands": [[1, 10]], "at": 6}));
        assert!(kinds(&members).is_empty());
        members.handle_line("b", &json!({"stands": [[1, 9]], "at": 6}));
        assert_eq!(kinds(&members), ["commit-regress"]);
    }

    #[test]
    fn a_partition_has_one_owner_in_a_generation() {
        let members = Members::default();
        members.handle_line("a", &json!({"assigned": [0, 1], "generation": 3}));
        members.handle_line("b", &json!({"assigned": [2], "generation": 3}));
        members.handle_line("b", &json!({"assigned": [1], "generation": 4}));
        assert!(kinds(&members).is_empty());
        members.handle_line("b", &json!({"assigned": [1], "generation": 3}));
        assert_eq!(kinds(&members), ["double-owner"]);
        assert!(!members.tally().vacuous(Duration::from_secs(1_800)).is_empty());
    }
}
