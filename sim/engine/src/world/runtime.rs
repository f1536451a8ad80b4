//! The state that every part of the world uses: the scenario, virtual time, the event queue and the trace.

use tidelog_broker::effect::Effect;
use tidelog_protocol::rng::Rng;

use super::loops::{Actor, LoopGuard};
use super::queue::Queue;
use super::{Phase, SimEvent};
use crate::aiming::Aiming;
use crate::disturbances::Disturbances;
use crate::random::streams;
use crate::recording::event::{Process, Weight};
use crate::recording::recorder::Scope;
use crate::report::digest::Digest;
use crate::report::partition_names::PartitionNames;
use crate::report::story::Story;
use crate::report::tally::Tally;
use crate::report::trace::{Sink, show_halt};
use crate::scenario::plan::Fault;
use crate::scenario::{SECOND, Scenario, Target};

/// Added to the limits for disk, network and step latency, in microseconds.
pub(super) const SLACK: u64 = SECOND / 2;

/// The virtual clock, the event queue and the trace of a run.
pub(crate) struct Runtime {
    pub(super) now: u64,
    pub(super) steps: u64,
    pub(super) queue: Queue<SimEvent>,
    pub(super) phase: Phase,
    /// Draws the start times, and the details of the planned faults.
    pub(super) rng: Rng,
    /// When the wall clock glitch starts, if the scenario has one.
    pub(super) glitch_start: Option<u64>,
    pub(super) digest: Digest,
    /// The timeline, with Raft group ids.
    pub(super) story: Story,
    pub(super) partition_names: PartitionNames,
    pub(super) tally: Tally,
    pub(super) disturbances: Disturbances,
    pub(super) aiming: Aiming,
    pub(super) trace: Option<Sink>,
    pub(super) trace_prefix: Option<String>,
    /// Records events for a report. See `World::start_recording`.
    pub(super) recorder: Option<Box<crate::recording::recorder::Recorder>>,
    pub(super) loops: LoopGuard,
    /// The broker or client that is taking a step. Used to attribute a panic.
    pub(super) running: Option<Actor>,
    pub(super) scenario: Scenario,
}

impl Runtime {
    pub(super) fn new(scenario: Scenario, trace: Option<Sink>, keeps_prefix: bool) -> Self {
        Self {
            now: 0,
            steps: 0,
            queue: Queue::new(),
            phase: Phase::Faults,
            rng: Rng::stream(scenario.seed, &[streams::NEMESIS]),
            glitch_start: scenario.glitch(),
            digest: Digest::default(),
            story: Story::default(),
            partition_names: PartitionNames::default(),
            tally: Tally::default(),
            disturbances: Disturbances::default(),
            aiming: Aiming::new(scenario.variations.aim, scenario.seed),
            trace,
            trace_prefix: keeps_prefix.then(String::new),
            recorder: None,
            loops: LoopGuard::new(scenario.seed),
            running: None,
            scenario,
        }
    }

    /// Notes which broker or client takes a step, for the report of a panic or a loop.
    #[inline]
    pub(super) fn begin_step_of(&mut self, actor: Actor) {
        self.running = Some(actor);
        self.loops.begin_step(actor);
    }

    pub(super) fn longest_election(&self) -> u64 {
        crate::machine::host::longest_election(&self.scenario)
    }

    pub(super) fn election_timeouts(&self, count: u64) -> u64 {
        count * self.longest_election() + SLACK
    }

    pub(super) fn extend_trace_prefix(&mut self) {
        if let Some(prefix) = &mut self.trace_prefix
            && self.steps + 1 == crate::saved::failure::course_step(prefix.len())
        {
            prefix.push(
                char::from_digit(self.digest.value() as u32 & 0xf, 16).expect("four bits are one hexadecimal digit"),
            );
        }
    }

    pub(super) fn trace_line(&mut self, broker_index: Option<u32>, text: impl FnOnce() -> String) {
        if let Some(sink) = &mut self.trace {
            sink(crate::report::trace::Line {
                at: self.now,
                step: self.steps,
                node: broker_index.map(|broker_index| broker_index + 1),
                text: text(),
            });
        }
    }

    /// Adds an entry to the timeline, the trace, the trace hash and the recording.
    pub(super) fn add_to_timeline(&mut self, broker_index: Option<u32>, text: String) {
        self.if_recording(|scope| scope.timeline(process(broker_index), &text));
        self.add_to_timeline_unrecorded(broker_index, text);
    }

    /// Like [`Runtime::add_to_timeline`], for an entry that the caller records in more detail.
    pub(super) fn add_to_timeline_unrecorded(&mut self, broker_index: Option<u32>, text: String) {
        self.digest.word(self.now);
        self.digest.bytes(text.as_bytes());
        self.trace_line(broker_index, || format!("*** {text}"));
        self.story.record(self.now, self.steps, broker_index.map(|broker_index| broker_index + 1), text);
    }

    pub(super) fn record_fault(&mut self, fault: &Fault, broker_index: Option<u32>) {
        self.tally.fault(fault.kind());
        self.add_planned_fault(fault, broker_index);
        if matches!(fault, Fault::Wipe { .. }) {
            self.story.mark_last_permanent();
        }
    }

    /// Calls `action` if the run is being recorded.
    #[inline]
    pub(super) fn if_recording(&mut self, action: impl FnOnce(&mut Scope<'_>)) {
        if let Some(recorder) = &mut self.recorder {
            let names = &self.partition_names;
            action(&mut Scope { recorder, names, now: self.now, step: self.steps, cause: &mut self.queue.cause });
        }
    }

    /// Adds a planned fault to the timeline. The recording names the broker that it hit instead of its target.
    pub(super) fn add_planned_fault(&mut self, fault: &Fault, broker_index: Option<u32>) {
        self.if_recording(|scope| {
            let mut resolved = fault.clone();
            if let (Some(target), Some(index)) = (resolved.target_mut(), broker_index) {
                *target = Target::Node(index + 1);
            }
            let text = match *fault {
                // The timeline rounds the rates down to thousandths.
                Fault::Storm { weather, lasts } if weather.duplicate == 0 && weather.late == 0 && weather.loss > 0 => {
                    #[expect(clippy::float_arithmetic, reason = "a division is exactly rounded on every machine")]
                    let percent = weather.loss as f64 / 10_000.0;
                    format!("{percent}% of the peer messages are dropped for {} ms", lasts / 1_000)
                }
                _ => resolved.to_string(),
            };
            scope.fault(process(broker_index), &text, duration(fault));
        });
        let suffix = broker_index.map_or(String::new(), |index| format!(" (broker {})", index + 1));
        self.add_to_timeline_unrecorded(broker_index, format!("fault: {fault}{suffix}"));
    }

    /// Adds a fault that lasts for `lasts` microseconds to the timeline.
    pub(super) fn add_lasting_fault(&mut self, broker_index: u32, text: String, lasts: u64) {
        self.add_fault(process(Some(broker_index)), text, Some(lasts));
    }

    /// Adds a fault of any process to the timeline, and to the recording with its duration, if it has one.
    pub(super) fn add_fault(&mut self, process: Process, text: String, lasts: Option<u64>) {
        self.if_recording(|scope| scope.fault(process, text.trim_start_matches("fault: "), lasts));
        let broker_index = if let Process::Broker(node) = process { Some(node - 1) } else { None };
        self.add_to_timeline_unrecorded(broker_index, text);
    }

    /// Records an effect before it is carried out. Responses and envelopes are recorded as they are sent.
    #[inline]
    pub(super) fn record_effect(&mut self, broker_index: u32, effect: &Effect) {
        self.if_recording(|scope| {
            scope.next_effect();
            let (text, weight) = match effect {
                Effect::Respond { .. } | Effect::Send { .. } | Effect::WakeAt(_) => return,
                Effect::Disk { op, command } => return scope.disk_command(broker_index + 1, *op, command),
                Effect::Close { reason, .. } => (format!("closes a client connection: {reason}"), Weight::Normal),
                Effect::Flush { .. } => ("waits until its responses are sent".to_owned(), Weight::Routine),
                Effect::Mute { .. } => ("stops reading from a client connection".to_owned(), Weight::Routine),
                Effect::Credentials(_) => ("updates the credentials for logins".to_owned(), Weight::Routine),
                Effect::LogLevel { .. } => ("changes a log level".to_owned(), Weight::Routine),
                Effect::Peers(_) => ("updates its links to other brokers".to_owned(), Weight::Routine),
                Effect::Unmute { .. } => ("resumes reading from a client connection".to_owned(), Weight::Routine),
                Effect::Compute { .. } => ("starts a background job".to_owned(), Weight::Normal),
                Effect::Store { command, .. } => return scope.store_command(broker_index + 1, command),
                Effect::Halt(halt) => (show_halt(halt), Weight::Major),
            };
            scope.other_effect(text, weight);
        });
    }
}

/// Returns the process of a broker, or the whole cluster.
fn process(broker_index: Option<u32>) -> Process {
    broker_index.map_or(Process::Cluster, |index| Process::Broker(index + 1))
}

/// Returns how long a fault lasts, in microseconds, unless it is over at once.
fn duration(fault: &Fault) -> Option<u64> {
    match *fault {
        Fault::Isolate { lasts, .. }
        | Fault::Split { lasts, .. }
        | Fault::Storm { lasts, .. }
        | Fault::Stall { lasts, .. }
        | Fault::Pause { lasts, .. }
        | Fault::Clog { lasts, .. }
        | Fault::Full { lasts, .. }
        | Fault::FullStart { lasts, .. } => Some(lasts),
        Fault::Kill { down, .. } | Fault::Power { down, .. } | Fault::Blackout { down, .. } => Some(down),
        Fault::Wipe { .. } => Some(u64::MAX),
        _ => None,
    }
}
