//! The cluster's time, which no single clock decides.
//!
//! From feature level 17 on, each status carries its sender's wall clock. A broker derives two times from them:
//!
//! - Data expires by the latest time that a majority of the voters has reached, and a majority of the members that are
//!   in contact. Nothing expires by age while most voters are silent.
//! - Entries are stamped with the median of the clocks, because a Raft group's time never goes back. A broker whose
//!   own clock is close to the median uses that, which is more precise.
//!
//! A single node, and every broker at a lower level, has only its own clock.

use super::peers::Peers;
use crate::cluster_time::{ClusterTime, is_wrong};
use crate::collections::SharedSort;
use crate::config::Config;
use crate::id::RaftGroupId;
use crate::level::FeatureLevel;
use crate::mutants::{Mutant, Mutants};
use crate::replica::Replicas;
use crate::time::{Duration, Instant, Now, Timestamp, WallClock, extrapolate};

/// While memory is short, producers expire from this long after a start.
const URGENT_STARTUP_DISTRUST: Duration = Duration::from_secs(10);

/// Whether a broker that has started knows if its clock is right.
#[derive(Clone, Copy, Debug)]
enum Startup {
    /// It does not know the members yet.
    Recovering,
    /// It waits for their clocks. `last_stamp` is the time of the controller's last entry.
    Waiting {
        deadline: Instant,
        last_stamp: Timestamp,
    },
    Done,
}

/// This broker's wall clock, corrected by those of the other members.
#[derive(Debug)]
pub(crate) struct ClusterClock {
    own: WallClock,
    startup: Startup,
    /// The median when at least two clocks were last known.
    median: Option<Now>,
    /// The limit that the other clocks put on expiry, or `None` if too few are known.
    reached: Option<Timestamp>,
    now: Instant,
    mutants: Mutants,
    /// Whether nothing may be deleted, because the settings for that are not final.
    pub(crate) is_paused: bool,
}

impl ClusterClock {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            own: WallClock::new(config.settings.retention_look_every),
            startup: Startup::Recovering,
            median: None,
            reached: None,
            now: Instant::default(),
            mutants: config.mutants,
            is_paused: false,
        }
    }

    /// Records the time of a step. If the wall clock has jumped, returns the size of the jump in milliseconds.
    pub(crate) fn observe(&mut self, now: Now) -> Option<i64> {
        self.now = now.mono;
        self.own.observe(now)
    }

    /// Returns this broker's own clock, without a recent jump.
    pub(crate) fn own(&self) -> Timestamp {
        self.own.steady()
    }

    /// Returns whether the broker has just started, and must not serve clients before it has compared its clock.
    pub(crate) fn is_awaited(&self) -> bool {
        !matches!(self.startup, Startup::Done)
    }

    /// Like [`Self::is_awaited`], but false while the broker lacks the metadata, without which it stamps nothing.
    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self.startup, Startup::Waiting { .. })
    }

    /// Compares the clocks that the members have reported.
    pub(crate) fn update(&mut self, replicas: &Replicas, peers: &Peers, config: &Config) {
        self.reached = None;
        let Some((image, controller)) = replicas.image().zip(replicas.get(RaftGroupId::CONTROLLER)) else { return };
        let members = image.controllers();
        if image.level() < FeatureLevel::LAST_COPY || members.len() < 2 || self.mutants.planted(Mutant::OwnClockExpires)
        {
            self.startup = Startup::Done;
            self.median = None;
            self.reached = Some(Timestamp(i64::MAX));
            return;
        }
        let own = Now { mono: self.now, wall: self.own() };
        let mut readings = Vec::new();
        let mut of_voters = Vec::new();
        for (node, member) in members {
            let reading = if *node == config.node { Some(own) } else { peers.clock(*node) };
            // The clock of a silent member may have been corrected since.
            let Some(reading) = reading.filter(|it| self.now.since(it.mono) < config.settings.broker_session_timeout)
            else {
                continue;
            };
            readings.push(reading);
            if member.voter {
                of_voters.push(reading.wall);
            }
        }
        // The second majority matters if there is only one voter, whose clock must not overrule the other members.
        let by_voters = reached_by_majority(of_voters, members.values().filter(|member| member.voter).count());
        let by_members = reached_by_majority(readings.iter().map(|it| it.wall).collect(), readings.len());
        self.reached = by_voters.min(by_members);

        let last_stamp = controller.machine.group_time;
        if readings.len() >= 2 {
            let expected = self.median.map_or(last_stamp, |median| extrapolate(median, self.now));
            let times = readings.iter().map(|reading| extrapolate(*reading, self.now)).collect();
            self.median = Some(Now { mono: self.now, wall: median(times, expected) });
        }
        self.startup = match self.startup {
            _ if 2 * readings.len() > members.len() => Startup::Done,
            // Each member that is up reports within one round, and the second allows for a new connection.
            Startup::Recovering => {
                let round = config.settings.gossip_every;
                Startup::Waiting { deadline: self.now + round + round, last_stamp }
            }
            Startup::Waiting { deadline, .. } if self.now < deadline => Startup::Waiting { deadline, last_stamp },
            Startup::Waiting { .. } | Startup::Done => Startup::Done,
        };
    }

    /// Returns the timestamp that a leader writes into an entry.
    pub(crate) fn stamp(&self) -> Timestamp {
        let own = self.own();
        if let Startup::Waiting { last_stamp, .. } = self.startup {
            // No client is served yet, and a stamp from the past does not move a Raft group's time.
            return own.min(last_stamp);
        }
        match self.median.map(|median| extrapolate(median, self.now)) {
            Some(median) if is_wrong(own, median) => median,
            Some(_) | None => own,
        }
    }

    pub(crate) fn time(&self) -> ClusterTime {
        let stamp = self.stamp();
        let is_trusted = self.own.trusted().is_some() && !self.is_paused;
        let expiry = if is_trusted { self.reached.min(Some(stamp)) } else { None };
        ClusterTime { stamp, expiry, is_paused: self.is_paused }
    }

    /// Returns the time by which producers expire while memory is short. Unlike records, they do not wait for a whole
    /// check interval after a start: new producers are refused meanwhile, and an early expiry loses no data.
    pub(crate) fn urgent_expiry(&self) -> Option<Timestamp> {
        if self.own.has_run_for(URGENT_STARTUP_DISTRUST) && !self.is_paused {
            return self.reached.min(Some(self.stamp()));
        }
        self.time().expiry
    }
}

/// Returns the latest time that more than half of `count` clocks have reached, of which `times` are known.
fn reached_by_majority(mut times: Vec<Timestamp>, count: usize) -> Option<Timestamp> {
    times.shared_sort();
    times.into_iter().nth_back(count / 2)
}

/// Returns the median of some times. Of two in the middle, it takes the one that is nearer to `expected`.
fn median(mut times: Vec<Timestamp>, expected: Timestamp) -> Timestamp {
    times.shared_sort();
    let lower = times[(times.len() - 1) / 2];
    let upper = times[times.len() / 2];
    if upper.0.abs_diff(expected.0) < lower.0.abs_diff(expected.0) { upper } else { lower }
}
