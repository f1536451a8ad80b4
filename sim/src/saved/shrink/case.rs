//! All that makes a run, and the ways to make less of it. Does not know whether a run fails.

use tidelog_core::rng::Rng;

use crate::network::Weather;
use crate::report::digest::Digest;
use crate::saved::failure;
use crate::scenario::plan::{Fault, Plan, Timed};
use crate::scenario::{Act, Patience, Rates, SECOND, Scenario, Sizes, Target, TopicSpec};

/// By then a cluster is formed and has its topics.
const FORMED: u64 = SECOND;

/// Where clients write less often, their records grow up to so many bytes.
const PADDING_MAX: u32 = 12_000;

/// All that makes a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Case {
    /// Brokers, clients, surroundings.
    pub scenario: Scenario,
    /// Timed faults.
    pub plan: Plan,
}

/// Each takes something away that is in no list, or makes it what it is in a calm run.
pub(super) const SIMPLER: &[fn(&mut Scenario)] = &[
    |it| it.drills = false,
    |it| it.connect = None,
    |it| it.table = None,
    |it| it.changes = None,
    |it| it.inquiries = 0,
    |it| it.groups.iter_mut().for_each(|group| group.strays = 0),
    |it| it.groups.iter_mut().for_each(|group| group.members = group.members.min(1)),
    |it| it.older = false,
    |it| (it.spread, it.late) = (it.spread.min(50_000), 0),
    |it| it.weather = Weather::default(),
    |it| it.rates.targeted_crash = 0,
    |it| it.held = 0,
    |it| it.bad_pieces = 0,
    |it| it.wrong_list = false,
    |it| it.auto_create = false,
    |it| it.trials = 0,
    |it| it.patience = Patience::default(),
    |it| it.producers.iter_mut().for_each(|producer| producer.skips = 0),
    |it| topics(it, |topic| topic.partitions = 1),
    |it| topics(it, |topic| (topic.deletions, topic.late) = (0, 0)),
    |it| topics(it, |topic| (topic.kept_ms, topic.kept_bytes) = (0, 0)),
];

fn topics(scenario: &mut Scenario, change: fn(&mut TopicSpec)) {
    scenario.topics.iter_mut().for_each(change);
}

impl Case {
    /// The run of a seed.
    pub fn draw(seed: u64) -> Self {
        let scenario = Scenario::draw(seed);
        Self { plan: Plan::draw(&scenario), scenario }
    }

    pub(super) fn digest(&self) -> u64 {
        let mut digest = Digest::default();
        failure::write(&self.scenario, &self.plan).bytes().for_each(|byte| digest.word(byte.into()));
        digest.value()
    }

    /// Forgets the rates that the plan was drawn from.
    pub(super) fn forget_rates(&mut self) {
        self.scenario.rates = Rates { targeted_crash: self.scenario.rates.targeted_crash, ..Rates::default() };
        self.scenario.full_starts = 0;
    }

    /// Everything heals at this moment, and has begun by then.
    pub(super) fn heal_at(&mut self, at: u64) {
        let scenario = &mut self.scenario;
        (scenario.chaos, scenario.spread, scenario.late) = (at, scenario.spread.min(at), scenario.late.min(at));
        scenario.topics.iter_mut().for_each(|topic| topic.late = topic.late.min(at));
        self.plan.faults.retain(|timed| timed.at < at);
    }

    /// All that is planned happens in so much time instead.
    pub(super) fn compress(&mut self, chaos: u64) {
        let before = self.scenario.chaos;
        let scale = |at: &mut u64| *at = (u128::from(*at) * u128::from(chaos) / u128::from(before)) as u64;
        self.plan.faults.iter_mut().for_each(|timed| scale(&mut timed.at));
        self.scenario.topics.iter_mut().for_each(|topic| scale(&mut topic.late));
        self.scenario.groups.iter_mut().for_each(|group| scale(&mut group.glitch));
        self.scenario.changes.iter_mut().for_each(|changes| scale(&mut changes.glitch));
        self.heal_at(chaos);
    }

    /// There are no more brokers than these; what struck the others strikes the last.
    pub(super) fn keep_brokers(&mut self, brokers: u32) {
        let scenario = &mut self.scenario;
        (scenario.brokers, scenario.voters) = (scenario.brokers.min(brokers), scenario.voters.min(brokers));
        for topic in &mut scenario.topics {
            (topic.replication, topic.min_insync) = (topic.replication.min(brokers), topic.min_insync.min(brokers));
        }
        let all = (1 << scenario.brokers) - 1;
        self.plan.faults.retain_mut(|timed| match &mut timed.fault {
            Fault::Split { side, .. } => {
                *side &= all;
                (1..all).contains(side)
            }
            // A broker that is alone does not survive these.
            Fault::Wipe { .. } | Fault::Rot { .. } | Fault::BadRead { .. } if brokers == 1 => false,
            fault => {
                if let Some(Target::Node(node)) = fault.target_mut() {
                    *node = brokers.min(*node);
                }
                true
            }
        });
    }

    /// A run of the same kind under another seed, `chaos` microseconds long, and with less of everything.
    pub(super) fn sketch(&self, chaos: u64, rng: &mut Rng) -> Self {
        let mut sketch = self.clone();
        sketch.scenario.seed = rng.next_u64() >> 32;
        sketch.scenario.turns.clear();
        sketch.compress(chaos);
        sketch.plan.faults = self.some_faults(chaos, rng);
        if rng.per_mille(700) {
            sketch.keep_brokers(3);
        }
        let scenario = &mut sketch.scenario;
        let odds = [100, 300, 600][rng.below(3) as usize];
        SIMPLER.iter().filter(|_| rng.per_mille(odds * 2 / 3)).for_each(|simpler| simpler(scenario));
        some(&mut scenario.topics, 1, odds, rng);
        some(&mut scenario.producers, 1, 2 * odds, rng);
        some(&mut scenario.consumers, 0, odds + 200, rng);
        some(&mut scenario.raw, 0, odds, rng);
        some(&mut scenario.groups, 0, odds, rng);
        some(&mut scenario.ending, 0, odds, rng);
        if scenario.table.is_none() {
            scenario.ending.retain(|act| *act != Act::Compact);
        }
        slow_down(scenario, rng);
        if rng.per_mille(500) {
            shrink_sizes(&mut scenario.sizes);
        }
        sketch
    }

    /// Faults for a run of `chaos` microseconds, from those of this one.
    fn some_faults(&self, chaos: u64, rng: &mut Rng) -> Vec<Timed> {
        let mut faults = self.plan.faults.clone();
        let from = FORMED.min(chaos / 2);
        match rng.below(8) {
            // The last ones, at their distances.
            0..=2 => {
                let earlier = self.scenario.chaos.saturating_sub(chaos);
                faults.retain(|timed| timed.at >= earlier);
                faults.iter_mut().for_each(|timed| timed.at -= earlier);
                some(&mut faults, 1, rng.below(400), rng);
            }
            // The first ones.
            3 => faults.retain(|timed| timed.at < chaos),
            // A few in their order, of all or of the last.
            kind => {
                if kind < 6 {
                    faults.drain(..faults.len().saturating_sub(6));
                }
                some(&mut faults, rng.between(1, 2 + chaos / SECOND / 2) as usize, 1_000, rng);
                let mut moments: Vec<u64> = faults.iter().map(|_| rng.between(from, chaos - 1)).collect();
                moments.sort_unstable();
                faults.iter_mut().zip(moments).for_each(|(timed, at)| timed.at = at);
            }
        }
        faults
    }
}

/// Leaves out `odds` in a thousand of a list, as long as more than `least` are left.
fn some<T>(list: &mut Vec<T>, least: usize, odds: u64, rng: &mut Rng) {
    for _ in least..list.len() {
        if rng.per_mille(odds) {
            list.remove(rng.below(list.len() as u64) as usize);
        }
    }
}

/// Clients take fewer turns, and producers write as many bytes in them.
fn slow_down(scenario: &mut Scenario, rng: &mut Rng) {
    let slower = |pause: &mut u64, times: u32| *pause = (*pause * u64::from(times)).min(SECOND.max(*pause));
    let times = 1 << rng.below(4);
    let padding = if rng.per_mille(300) { 1_500 } else { 100 };
    for producer in scenario.producers.iter_mut().filter(|_| times > 1) {
        slower(&mut producer.pause, times);
        producer.padding = (producer.padding.max(padding) * times).min(PADDING_MAX);
    }
    let times = 1 << rng.below(4);
    scenario.consumers.iter_mut().for_each(|consumer| slower(&mut consumer.pause, times));
    scenario.groups.iter_mut().for_each(|group| slower(&mut group.pause, 1 << rng.below(2)));
}

/// The least that seeds draw: with them, few records fill a file.
fn shrink_sizes(sizes: &mut Sizes) {
    let Sizes { journal_file, tail, checkpoint, window, segment, .. } = sizes;
    for (size, kib) in [(journal_file, 64), (tail, 8), (checkpoint, 16), (window, 8), (segment, 8)] {
        *size = (*size).min(kib * 1024);
    }
}
