//! A group member whose committed offset is out of range, and the check of where its client continues.
//!
//! Each round uses a new group on a topic of the plain producers. It lists the bounds of the partitions, and commits an
//! offset for each. One offset is beyond the end, or its record is then deleted. The member subscribes and polls until
//! it has fetched from every partition.
//!
//! The client must continue at the start or the end of that log, as it is configured to, and report the position that
//! it gave up. It must not move any position that is in range.

use std::collections::VecDeque;

use tidelog_client::link::Link;
use tidelog_client::{CallId, Config, Failure, GroupConfig, Input, OffsetSpec, Operation, Outcome};
use tidelog_properties::history::{self, Op, OpId};
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};
use tidelog_protocol::id::Offset;
use tidelog_protocol::mutants::Mutants;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::program::{Program, WorkloadContext, client_config, config_for_incarnation};
use super::shared_topics::plain_topic;
use crate::random::streams;
use crate::scenario::{SECOND, Scenario};

/// The client id, and the prefix of the groups.
pub(super) const CLIENT_ID: &str = "lagging";
/// No partition of a run grows by this many records.
const FAR: i64 = 1_000_000;
/// The longest pause between two rounds, in microseconds.
const PAUSE_MAX: u64 = 2 * SECOND;

/// Creates the member, if the run has one.
pub(super) fn program(scenario: &Scenario, mutants: Mutants) -> Option<Box<dyn Program>> {
    if !scenario.variations.offset_resets {
        return None;
    }
    let mut rng = Rng::stream(scenario.seed, &[streams::PAIRS, 2]);
    Some(Box::new(LaggingMember {
        topic: plain_topic(scenario)?,
        offsets_expire: scenario.groups.iter().any(|group| group.kept > 0),
        config: Config { mutants, ..client_config(scenario, CLIENT_ID, &mut rng) },
        rng,
        rounds: 0,
        round: None,
        next_round_at: 0,
        is_draining: false,
    }))
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Lists a partition's log start offset or high watermark.
    List {
        partition: usize,
        at: OffsetSpec,
    },
    Commit,
    Delete {
        partition: usize,
        before: i64,
    },
    Subscribe,
    Poll,
    Unsubscribe,
}

/// The observations of a round in one partition.
#[derive(Clone, Debug, Default)]
struct Observed {
    /// The log start offset and the high watermark before the commit, and both again after the polls.
    bounds: Vec<i64>,
    committed: i64,
    /// The first position that the client gave up.
    abandoned: Option<i64>,
    /// The offset of the first successful fetch.
    resumed: Option<i64>,
}

impl Observed {
    /// Returns what the client should have done, unless it did that.
    fn check(&self, reset: OffsetSpec, offsets_expire: bool) -> Option<String> {
        let (&[start, end, later_start, later_end], committed) = (&self.bounds[..], self.committed) else {
            return None;
        };
        let resumed = self.resumed?;
        let has_reported = self.abandoned == Some(committed);
        if resumed == committed || (offsets_expire && !has_reported) {
            return None;
        }
        if (later_start..=end).contains(&committed) {
            return Some(format!("it continues at its committed offset {committed}, which is in range"));
        }
        let (name, range) = match reset {
            OffsetSpec::Earliest => ("start", start..=later_start),
            _ => ("end", end..=later_end),
        };
        if !range.contains(&resumed) {
            return Some(format!("it continues at the {name} of the log, from {} to {}", range.start(), range.end()));
        }
        (!has_reported).then(|| format!("it reports that it gave up offset {committed}"))
    }
}

#[derive(Debug)]
struct Round {
    link: Link,
    group: GroupConfig,
    /// Where the client must continue if a position is out of range.
    reset: OffsetSpec,
    partitions: Vec<Observed>,
    /// The first step is in progress.
    steps: VecDeque<Step>,
    deletion: Option<OpId>,
}

impl Round {
    fn listings(&self) -> impl Iterator<Item = Step> + use<> {
        let both = |partition| [OffsetSpec::Earliest, OffsetSpec::Latest].map(|at| Step::List { partition, at });
        (0..self.partitions.len()).flat_map(both)
    }

    /// Draws the offsets to commit, and plans the rest of the round.
    fn plan(&mut self, rng: &mut Rng) {
        let victim = rng.below(self.partitions.len() as u64) as usize;
        for (partition, observed) in self.partitions.iter_mut().enumerate() {
            let (start, end) = (observed.bounds[0], observed.bounds[1]);
            observed.committed = start + rng.between(0, start.abs_diff(end)) as i64;
            if partition == victim && start < end && rng.per_mille(600) {
                observed.committed = (start + rng.below(3) as i64).min(end - 1);
                self.steps.push_back(Step::Delete { partition, before: observed.committed + 1 });
            } else if partition == victim {
                observed.committed = end + FAR;
            }
        }
        self.steps.extend([Step::Subscribe, Step::Poll]);
        self.steps.extend(self.listings().chain([Step::Unsubscribe]));
    }

    /// Starts the call of the first step.
    fn begin_step(&mut self, name: &str, rng: &mut Rng, cx: &mut WorkloadContext<'_>) {
        let topic = name.to_owned();
        let operation = match self.steps[0] {
            Step::List { partition, at } => Operation::ListOffsets { topic, partition: partition as i32, at },
            Step::Commit => {
                self.plan(rng);
                let offsets =
                    (0..).zip(&self.partitions).map(|(index, it)| (topic.clone(), index, Offset(it.committed)));
                Operation::SetGroupPositions { group: self.group.group.clone(), positions: offsets.collect() }
            }
            Step::Delete { partition, before } => {
                let partition = partition as i32;
                self.deletion = Some(cx.recorder.begin(Op::DeleteRecords { topic: topic.clone(), partition, before }));
                Operation::DeleteRecords { topic, partition, before: Some(Offset(before)) }
            }
            Step::Subscribe => Operation::Subscribe { topics: vec![topic], group: self.group.clone() },
            Step::Poll => Operation::Poll { max_records: 20, max_wait: Duration::from_millis(200) },
            Step::Unsubscribe => Operation::Unsubscribe { for_good: false },
        };
        self.link.call(operation);
    }

    fn completed(&mut self, outcome: Outcome) {
        match (self.steps[0], outcome) {
            (Step::List { partition, .. }, Outcome::Offset { offset, .. }) => {
                self.partitions[partition].bounds.push(offset.map_or(0, |offset| offset.0));
            }
            (Step::Poll, Outcome::Polled { records, progress }) => {
                for at in progress.iter().filter(|at| at.high_watermark.is_some()) {
                    let first = records.iter().find(|record| record.partition == at.partition);
                    if let Some(observed) = self.partitions.get_mut(at.partition as usize) {
                        observed.resumed.get_or_insert(first.map_or(at.position, |record| record.offset).0);
                    }
                }
            }
            _ => {}
        }
        if !matches!(self.steps[0], Step::Poll) || self.partitions.iter().all(|it| it.resumed.is_some()) {
            self.steps.pop_front();
        }
    }

    fn note_abandoned_positions(&mut self) {
        for ((_, partition), position) in self.link.client.take_abandoned_positions() {
            if let Some(observed) = self.partitions.get_mut(partition as usize) {
                observed.abandoned.get_or_insert(position.0);
            }
        }
    }
}

/// A raw program that owns its Kafka client, because these settings and reports are not operations.
#[derive(Debug)]
struct LaggingMember {
    topic: String,
    /// Whether a committed offset may expire before the member reads it.
    offsets_expire: bool,
    config: Config,
    rng: Rng,
    rounds: u64,
    round: Option<Round>,
    next_round_at: u64,
    is_draining: bool,
}

impl LaggingMember {
    fn begin_round(&mut self, partitions: usize, cx: &mut WorkloadContext<'_>) {
        self.rounds += 1;
        let mut link = Link::new(self.rounds, config_for_incarnation(&self.config, self.rounds));
        let [default, mut reset] =
            [(); 2].map(|()| [OffsetSpec::Earliest, OffsetSpec::Latest][self.rng.below(2) as usize]);
        if self.rng.per_mille(600) {
            link.client.set_out_of_range_reset(reset);
        } else {
            reset = default;
        }
        let group = GroupConfig {
            session: Duration::from_secs(2),
            heartbeat: Duration::from_millis(500),
            rebalance: Duration::from_secs(2),
            reset: default,
            commits: false,
            ..GroupConfig::new(format!("{CLIENT_ID}-{}", self.rounds))
        };
        let partitions = vec![Observed::default(); partitions];
        let mut round = Round { link, group, reset, partitions, steps: VecDeque::new(), deletion: None };
        round.steps = round.listings().chain([Step::Commit]).collect();
        round.begin_step(&self.topic, &mut self.rng, cx);
        self.round = Some(round);
    }

    fn end_round(&mut self, round: &Round, cx: &mut WorkloadContext<'_>) {
        round.link.close(&mut |effect| cx.net_effects.push(effect));
        self.next_round_at = cx.now + self.rng.between(1, PAUSE_MAX);
        for (index, observed) in (0..).zip(&round.partitions) {
            if observed.abandoned.is_some() && observed.resumed.is_some() {
                cx.shared.count_work("offset_reset", 1);
            }
            let Some(expected) = observed.check(round.reset, self.offsets_expire) else { continue };
            let Observed { committed, abandoned, resumed, .. } = observed;
            let resumed = resumed.unwrap_or_default();
            let message = format!(
                "A member of {} whose committed offset of {}-{index} was {committed} continued at offset {resumed}.",
                round.group.group, self.topic
            );
            let reported = abandoned.map_or("no position".to_owned(), |position| format!("offset {position}"));
            let details =
                Details::new(expected, format!("it continues at {resumed}, and reports {reported} as given up"))
                    .about([
                        Subject::Partition(self.topic.clone(), index),
                        Subject::ConsumerGroup(round.group.group.clone()),
                    ])
                    .fact(Fact::new(cx.now, &message));
            cx.recorder.report(DetailedViolation::new("wrong-reset", message, details));
        }
    }

    /// Runs the client until it waits, and sets the next wake-up.
    fn run_due(&mut self, cx: &mut WorkloadContext<'_>) {
        while let Some(mut round) = self.round.take() {
            round.link.flush(cx.clocks, &mut |effect| cx.net_effects.push(effect));
            round.note_abandoned_positions();
            let Some((_, result)) = round.link.take_completed().pop() else {
                cx.wake = round.link.deadline().map(|at| cx.when(at));
                self.round = Some(round);
                return;
            };
            match (round.deletion.take(), &result) {
                (Some(op), Ok(_)) => cx.recorder.end(op, history::Outcome::Done),
                (Some(op), Err(failure)) => cx.recorder.fail(op, failure),
                (None, _) => {}
            }
            match result {
                Ok(outcome) => round.completed(outcome),
                Err(_) => round.steps.clear(),
            }
            if round.steps.is_empty() {
                self.end_round(&round, cx);
            } else {
                round.begin_step(&self.topic, &mut self.rng, cx);
                self.round = Some(round);
            }
        }
        cx.wake = (!self.is_draining).then_some(self.next_round_at);
    }
}

impl Program for LaggingMember {
    fn label(&self) -> String {
        "lagging group member".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn restarted(&mut self, _: u64) -> Config {
        self.round = None;
        self.config()
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.round.is_none() && !self.is_draining && cx.now >= self.next_round_at {
            match cx.shared.topic(&self.topic) {
                Some(topic) => self.begin_round(topic.partitions as usize, cx),
                None => self.next_round_at = cx.now + PAUSE_MAX,
            }
        }
        self.run_due(cx);
    }

    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        if let Some(round) = &mut self.round {
            round.link.on_net(cx.clocks, &input, &mut |effect| cx.net_effects.push(effect));
            self.run_due(cx);
        }
    }

    fn completed(&mut self, call: CallId, _: Result<Outcome, Failure>, _: &mut WorkloadContext<'_>) {
        unreachable!("a raw program has no Kafka client that could complete {call:?}")
    }

    fn drain(&mut self) {
        self.is_draining = true;
    }

    fn idle(&self) -> bool {
        self.is_draining && self.round.is_none()
    }

    fn waiting_for(&self) -> String {
        let step = self.round.as_ref().and_then(|round| round.steps.front());
        format!("{step:?}, with an offset of {} that is out of range", self.topic)
    }
}
