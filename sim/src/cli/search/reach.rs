//! Records what a run reaches, and when.

use std::collections::BTreeMap;

use tidelog_sim::{Feature, Outcome, Pass, SECOND, Tally, World};

use super::edges;
use crate::cli::pool;

/// The run is examined at this interval of virtual time. Two marks form a pair if they occur in the same interval or in
/// consecutive ones.
const INTERVAL: u64 = SECOND / 10;

/// Something that a run can reach. A *mark* is a situation or a kind of fault, identified by the checksum of its name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Point {
    Edge(u32),
    Mark(u32),
    /// A mark, and another that occurred with it or just after it.
    Pair(u32, u32),
    /// A feature did its work in a cluster in which a leader changed.
    Failover(Feature),
}

/// The points that one run reached, and its cost.
#[derive(Default)]
pub(in crate::cli) struct Reach {
    /// Each point, with the virtual time at which it was first seen.
    pub(super) moments: BTreeMap<Point, u64>,
    /// The number of events. Unlike the real time, it is the same on every machine.
    pub(super) cost: u64,
    pub(super) passes: Vec<Pass>,
}

/// The marks of a run so far.
#[derive(Default)]
struct Marks {
    counts: BTreeMap<u32, u64>,
    /// Those of the latest interval.
    latest: Vec<u32>,
}

impl Reach {
    /// Runs a world to completion.
    pub(in crate::cli) fn of(world: &mut World) -> (Outcome, Self) {
        let mut reach = Self::default();
        let mut marks = Marks::default();
        let mut outcome = pool::finish_with(world, |world| {
            loop {
                let end = world.now() + INTERVAL;
                world.run_until(end);
                reach.add(world.tally(), &mut marks, world.now());
                if world.now() < end {
                    return;
                }
            }
        });
        // The final checks count some marks only now, so their order is unknown.
        let last = marks.update(&outcome.tally).into_iter().map(Point::Mark);
        reach.extend(last.chain(edges::take_new().into_iter().map(Point::Edge)), world.now());
        let scenario = world.inputs().0;
        if scenario.brokers > 1 && outcome.tally.leader_changes > 0 {
            let features = scenario.focus().into_iter().filter(|feature| feature.did_work(&outcome.tally));
            reach.extend(features.map(Point::Failover), world.now());
        }
        reach.passes = std::mem::take(&mut outcome.tally.passes);
        reach.cost = world.step_watch().events();
        (outcome, reach)
    }

    fn add(&mut self, tally: &Tally, marks: &mut Marks, now: u64) {
        let new = marks.update(tally);
        for &mark in &new {
            let others = marks.latest.iter().chain(&new).filter(|other| **other != mark);
            self.extend(others.map(|other| Point::Pair(*other, mark)).chain([Point::Mark(mark)]), now);
        }
        marks.latest = new;
        self.extend(edges::take_new().into_iter().map(Point::Edge), now);
    }

    fn extend(&mut self, points: impl Iterator<Item = Point>, now: u64) {
        for point in points {
            self.moments.entry(point).or_insert(now);
        }
    }
}

impl Marks {
    /// Returns the marks that have occurred since the last call.
    fn update(&mut self, tally: &Tally) -> Vec<u32> {
        // A name with a colon counts the cases of an oracle.
        let named = tally.marks.iter().chain(&tally.faults).filter(|(name, _)| !name.contains(':'));
        let counts = named.map(|(name, count)| (name.as_str(), *count)).chain([("election", tally.leader_changes)]);
        let counts = counts.map(|(name, count)| (crc32c::crc32c(name.as_bytes()), count));
        let risen = counts.filter(|(mark, count)| self.counts.insert(*mark, *count).unwrap_or(0) < *count);
        risen.map(|(mark, _)| mark).collect()
    }
}
