//! Detects runs that loop: events without end, calls that complete each other without end, and a step that never
//! returns. The last needs another thread, which observes the run through a [`StepWatch`].

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use tidelog_broker::effect::Input;
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};
use tidelog_protocol::id::{ConnId, NodeId, OpId, RequestId};

use crate::report::finding::subject_name;
use crate::report::tally::Tally;
use crate::report::verdict::{Outcome, Verdict};
use crate::scenario::SECOND;

/// The broker or client that is taking a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Actor {
    /// A broker's index and the input that it handles.
    Broker(u32, Cause),
    /// A client's Kafka client or its program.
    Client(u32),
}

/// The input of a broker's step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cause {
    Request(ConnId, RequestId),
    Connection(ConnId),
    Peer(NodeId),
    Disk(OpId),
    Other,
}

impl From<&Input> for Cause {
    fn from(input: &Input) -> Self {
        match input {
            Input::Request { conn, id, .. } => Self::Request(*conn, *id),
            Input::Opened { conn, .. } | Input::Flushed { conn } | Input::Closed { conn } => Self::Connection(*conn),
            Input::Peer { from, .. } => Self::Peer(*from),
            Input::DiskDone { op, .. } => Self::Disk(*op),
            Input::Lost { .. }
            | Input::Wake
            | Input::Computed { .. }
            | Input::StoreDone { .. }
            | Input::StoreProgress { .. }
            | Input::DiskSpace(_)
            | Input::Identified { .. }
            | Input::Discovered { .. }
            | Input::Called { .. }
            | Input::OlderPeer { .. }
            | Input::Stop => Self::Other,
        }
    }
}

/// The most events in one simulated second.
const EVENTS_PER_SECOND_MAX: u64 = 400_000;
/// A run that has more events than this in each of [`BUSY_SECONDS_MAX`] consecutive seconds is looping too.
const BUSY_EVENTS: u64 = 100_000;
const BUSY_SECONDS_MAX: u64 = 10;
/// The most calls of a client that may be started, each by the completion of the previous one, within one event.
const NESTED_CALLS_MAX: u32 = 100;
/// Brokers and clients with a higher index share the last slot of their kind.
const ACTORS_MAX: usize = 128;

// The values of `StepWatch::activity`, whose low byte holds the index of a broker or client.
const SIMULATOR: u64 = 0;
const FINAL_CHECKS: u64 = 1 << 8;
const CLIENT: u64 = 2 << 8;
/// Followed by one value for each of [`BROKER_INPUTS`].
const BROKER: u64 = 3 << 8;
const BROKER_INPUTS: [&str; 5] =
    ["a request", "an event of a connection", "a message from a broker", "a disk result", "a timer or a job's result"];

/// Shows another thread where a run is. See [`World::step_watch`](super::World::step_watch).
#[derive(Debug)]
pub struct StepWatch {
    seed: u64,
    events: AtomicU64,
    now: AtomicU64,
    steps: AtomicU64,
    activity: AtomicU64,
    labels: [OnceLock<String>; ACTORS_MAX],
}

impl StepWatch {
    /// Returns a number that increases with every event of the run.
    pub fn events(&self) -> u64 {
        self.events.load(Ordering::Relaxed)
    }

    /// Returns whether the run is in its final checks, which take far longer than any event.
    pub fn is_in_final_checks(&self) -> bool {
        self.activity.load(Ordering::Relaxed) == FINAL_CHECKS
    }

    /// Returns the outcome of a run whose current event never ends. It names the step and the broker or client.
    pub fn hung(&self) -> Outcome {
        let activity = self.activity.load(Ordering::Relaxed);
        let index = activity & 0xff;
        let steps = self.steps.load(Ordering::Relaxed);
        let sentence = match activity - index {
            SIMULATOR => format!("The simulator does not finish the event that follows step {steps}."),
            FINAL_CHECKS => "The checks at the end of the run do not finish.".to_owned(),
            CLIENT => {
                let label = self.labels[index as usize].get().map_or("unknown", String::as_str);
                format!("Client {index} ({label}) does not return from the step that follows step {steps}.")
            }
            broker => {
                let input = BROKER_INPUTS[((broker - BROKER) >> 8) as usize];
                format!("Broker {} does not return from step {}, in which it handles {input}.", index + 1, steps + 1)
            }
        };
        let details = Details::new("every step returns", "one does not");
        Outcome {
            seed: self.seed,
            verdict: Verdict::Liveness,
            trace_hash: 0,
            sim_micros: self.now.load(Ordering::Relaxed),
            steps,
            tally: Tally::default(),
            findings: vec![DetailedViolation::new("endless-step", sentence, details).into()],
            chain: Vec::new(),
        }
    }
}

/// Counts the events and steps of the current simulated second.
#[derive(Debug)]
pub(super) struct LoopGuard {
    pub(super) watch: Arc<StepWatch>,
    events: u64,
    /// When the current second began, and the value of `events` then.
    second: (u64, u64),
    /// The number of seconds in a row before the current one that had more than [`BUSY_EVENTS`].
    busy_seconds: u64,
    /// The steps of each broker, and then of each client, in the current second.
    steps: [u64; 2 * ACTORS_MAX],
    nested_calls: u32,
}

impl LoopGuard {
    pub(super) fn new(seed: u64) -> Self {
        let [events, now, steps, activity] = Default::default();
        let labels = std::array::from_fn(|_| OnceLock::new());
        let watch = Arc::new(StepWatch { seed, events, now, steps, activity, labels });
        Self { watch, events: 0, second: (0, 0), busy_seconds: 0, steps: [0; 2 * ACTORS_MAX], nested_calls: 0 }
    }

    pub(super) fn name_client(&self, client: u32, label: String) {
        if let Some(slot) = self.watch.labels.get(client as usize) {
            slot.get_or_init(|| label);
        }
    }

    /// Counts an event, and returns a violation if there have been too many.
    #[inline]
    pub(super) fn begin_event(&mut self, now: u64, steps: u64) -> Option<DetailedViolation> {
        self.events += 1;
        self.watch.events.store(self.events, Ordering::Relaxed);
        self.watch.now.store(now, Ordering::Relaxed);
        self.watch.steps.store(steps, Ordering::Relaxed);
        self.watch.activity.store(SIMULATOR, Ordering::Relaxed);
        let (since, before) = self.second;
        let events = self.events - before;
        let limit = if self.busy_seconds + 1 == BUSY_SECONDS_MAX { BUSY_EVENTS } else { EVENTS_PER_SECOND_MAX };
        if events <= limit && now < since + SECOND {
            return None;
        }
        let violation = (events > limit).then(|| self.runaway(now, events));
        self.busy_seconds = if events > BUSY_EVENTS { self.busy_seconds + 1 } else { 0 };
        self.second = (now, self.events);
        self.steps.fill(0);
        violation
    }

    #[inline]
    pub(super) fn begin_step(&mut self, actor: Actor) {
        let (kind, first_slot, index) = match actor {
            Actor::Client(client) => (CLIENT, ACTORS_MAX, client),
            Actor::Broker(index, cause) => {
                let input = match cause {
                    Cause::Request(..) => 0,
                    Cause::Connection(_) => 1,
                    Cause::Peer(_) => 2,
                    Cause::Disk(_) => 3,
                    Cause::Other => 4,
                };
                (BROKER + (input << 8), 0, index)
            }
        };
        let index = (index as usize).min(ACTORS_MAX - 1);
        self.steps[first_slot + index] += 1;
        self.watch.activity.store(kind + index as u64, Ordering::Relaxed);
    }

    pub(super) fn begin_final_checks(&mut self) {
        self.events += 1;
        self.watch.events.store(self.events, Ordering::Relaxed);
        self.watch.activity.store(FINAL_CHECKS, Ordering::Relaxed);
    }

    /// Counts a call that a client's program starts, until [`LoopGuard::end_call`]. If this returns a violation, the
    /// call must be dropped, because the stack would overflow.
    pub(super) fn begin_call(&mut self, client: u32, now: u64) -> Option<DetailedViolation> {
        if self.nested_calls < NESTED_CALLS_MAX {
            self.nested_calls += 1;
            return None;
        }
        let observed = format!("{NESTED_CALLS_MAX} calls in a row complete at once, and each starts the next");
        let subject = Subject::Client(client.into());
        let sentence = format!("Client {client} loops while no time passes: {observed}.");
        let details = Details::new("a client that waits before it tries again", observed)
            .about([subject.clone()])
            .fact(Fact::new(now, &sentence).by(subject));
        Some(DetailedViolation::new("runaway", sentence, details))
    }

    pub(super) fn end_call(&mut self) {
        self.nested_calls -= 1;
    }

    #[cold]
    fn runaway(&self, now: u64, events: u64) -> DetailedViolation {
        let (slot, steps) = self.steps.iter().enumerate().max_by_key(|(_, steps)| **steps).expect("there are slots");
        let subject = match slot.checked_sub(ACTORS_MAX) {
            Some(client) => Subject::Client(client as u64),
            None => Subject::Broker(NodeId(slot as u32 + 1)),
        };
        let since = self.second.0;
        let observed = format!("{events} events in {} ms of simulated time", (now - since) / 1_000);
        let busiest = format!("{} took {steps} steps", subject_name(&subject));
        let expected =
            format!("at most {EVENTS_PER_SECOND_MAX} events in a second, and {BUSY_EVENTS} for many seconds in a row");
        let sentence = format!("The run loops: it had {observed}, in which {busiest}.");
        let details = Details::new(expected, observed)
            .about([subject.clone()])
            .fact(Fact::new(since, "The count of events starts"))
            .fact(Fact::new(now, format!("The limit is exceeded, and {busiest}")).by(subject));
        DetailedViolation::new("runaway", sentence, details)
    }
}

#[cfg(test)]
mod tests {
    use tidelog_protocol::id::OpId;

    use super::*;

    /// Has broker 2 take a step every `interval` microseconds. Returns the time and the text of the first violation.
    fn first_violation(interval: u64, events: u64) -> Option<(u64, String)> {
        let mut guard = LoopGuard::new(1);
        (0..events).find_map(|nth| {
            let violation = guard.begin_event(nth * interval, nth);
            guard.begin_step(Actor::Broker(1, Cause::Other));
            violation.map(|it| (nth * interval / SECOND, it.sentence))
        })
    }

    #[test]
    fn endless_events_are_reported_with_the_busiest_actor() {
        let (second, sentence) = first_violation(0, 2 * EVENTS_PER_SECOND_MAX).expect("time stands still");
        assert_eq!(second, 0);
        assert!(sentence.ends_with(&format!("broker 2 took {EVENTS_PER_SECOND_MAX} steps.")), "{sentence}");
        let busy = first_violation(SECOND / BUSY_EVENTS / 2, 3 * BUSY_SECONDS_MAX * BUSY_EVENTS);
        assert_eq!(busy.map(|(second, _)| second), Some(BUSY_SECONDS_MAX - 1));
        assert_eq!(first_violation(2 * SECOND / BUSY_EVENTS, BUSY_SECONDS_MAX * BUSY_EVENTS), None);
    }

    #[test]
    fn only_calls_within_calls_count_as_a_loop() {
        let mut guard = LoopGuard::new(1);
        for _ in 0..2 * NESTED_CALLS_MAX {
            assert!(guard.begin_call(3, 0).is_none());
            guard.end_call();
        }
        let nested = (0..).position(|_| guard.begin_call(3, 0).is_some());
        assert_eq!(nested, Some(NESTED_CALLS_MAX as usize));
    }

    #[test]
    fn hung_step_is_described_with_its_seed_step_and_actor() {
        let mut guard = LoopGuard::new(42);
        guard.name_client(4, "producer".to_owned());
        guard.begin_event(7_000, 99);
        guard.begin_step(Actor::Broker(2, Cause::Disk(OpId(1))));
        let outcome = guard.watch.hung();
        assert_eq!((outcome.seed, outcome.verdict, outcome.sim_micros), (42, Verdict::Liveness, 7_000));
        let sentence = |guard: &LoopGuard| guard.watch.hung().findings.remove(0).sentence;
        assert_eq!(sentence(&guard), "Broker 3 does not return from step 100, in which it handles a disk result.");
        guard.begin_step(Actor::Client(4));
        assert_eq!(sentence(&guard), "Client 4 (producer) does not return from the step that follows step 99.");
    }
}
