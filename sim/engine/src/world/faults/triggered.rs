//! Faults that are triggered by a broker's events and messages.

use tidelog_broker::effect::Input;
use tidelog_broker::peer_protocol::{Envelope, SnapshotBody};
use tidelog_protocol::kafka::{Request, RequestBody};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Now;

use crate::oracle::Oracles;
use crate::random::{distribution, streams};
use crate::report::invariants;
use crate::scenario::{SECOND, Scenario};
use crate::world::clients::Clients;
use crate::world::cluster::brokers::end_process;
use crate::world::machines::Machines;
use crate::world::network::Network;
use crate::world::network::delayed_messages::DelayedMessages;
use crate::world::runtime::Runtime;
use crate::world::{Phase, SimEvent};

/// Duration of a wall clock glitch, in microseconds.
const GLITCH: u64 = 500_000;
/// How far the wall clock is ahead during a glitch: 14 years, in milliseconds.
const GLITCH_MS: i64 = 14 * 365 * 24 * 60 * 60 * 1_000;
/// Chance that the admin client deletes a topic right after a replica is suspended, per mille.
const DELETE_TOPIC_ODDS: u64 = 700;

/// Chance that disks become slow after an election, per mille.
const ELECTION_STALL_ODDS: u64 = 250;

/// Chance that disks become slow after a broker is admitted, per mille.
const ADMISSION_STALL_ODDS: u64 = 400;

/// Chance of a power loss during a write of a formation file, per mille.
const FORMATION_CRASH_ODDS: u64 = 8;

/// Chance of corrupting a snapshot chunk while the run's budget lasts, per mille.
const BAD_CHUNK_ODDS: u64 = 40;

/// The random streams and the remaining budgets of these faults.
pub(crate) struct TriggeredFaults {
    pub(crate) crash_rng: Rng,
    pub(crate) formation_rng: Rng,
    pub(crate) deletion_rng: Rng,
    pub(crate) chunk_rng: Rng,
    targeted_crashes_left: u64,
    bad_chunks_left: u64,
}

impl TriggeredFaults {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        Self {
            crash_rng: Rng::stream(scenario.seed, &[streams::TARGETED_CRASH]),
            formation_rng: Rng::stream(scenario.seed, &[streams::FORMATION_CRASH]),
            deletion_rng: Rng::stream(scenario.seed, &[streams::SLOW_DELETION]),
            chunk_rng: Rng::stream(scenario.seed, &[streams::BAD_PIECES, 1]),
            targeted_crashes_left: scenario.rates.targeted_crash,
            bad_chunks_left: scenario.bad_pieces,
        }
    }

    /// Cuts a broker's power shortly after a rare event, with a chance of `odds` per mille.
    pub(crate) fn maybe_crash_after(&mut self, rt: &mut Runtime, machines: &Machines, broker_index: u32, odds: u64) {
        if odds == 0 || self.targeted_crashes_left == 0 || rt.phase != Phase::Faults {
            return;
        }
        if self.crash_rng.per_mille(odds) {
            self.targeted_crashes_left -= 1;
            let at = rt.now + distribution::TARGETED_CRASH.draw(&mut self.crash_rng);
            let incarnation = machines[broker_index].incarnation;
            rt.queue.push(at, SimEvent::TargetedCrash { broker_index, incarnation });
        }
    }

    /// May cut a broker's power while it writes a formation file, which holds its bootstrap state and its journal
    /// watermark.
    pub(crate) fn maybe_crash_in_formation_write(&mut self, rt: &mut Runtime, machines: &Machines, broker_index: u32) {
        if self.targeted_crashes_left == 0
            || rt.phase != Phase::Faults
            || !self.formation_rng.per_mille(FORMATION_CRASH_ODDS)
        {
            return;
        }
        self.targeted_crashes_left -= 1;
        let at = rt.now + distribution::TARGETED_CRASH.draw(&mut self.formation_rng);
        let incarnation = machines[broker_index].incarnation;
        rt.queue.push(at, SimEvent::TargetedCrash { broker_index, incarnation });
    }

    /// May slow down all disks after an election, to lengthen the time in which the new leader cannot serve yet.
    pub(crate) fn maybe_stall_after_election(&mut self, rt: &mut Runtime, machines: &mut Machines) {
        if rt.phase != Phase::Faults
            || rt.scenario.rates.targeted_crash == 0
            || !self.crash_rng.per_mille(rt.scenario.slowdown_odds(ELECTION_STALL_ODDS))
        {
            return;
        }
        let until = rt.now + self.crash_rng.between(100_000, 900_000);
        machines.hosts.iter_mut().for_each(|host| host.stalled_until = host.stalled_until.max(until));
        rt.tally.fault("slow_start");
        rt.add_to_timeline(None, "fault: all disks are slow after an election".to_owned());
    }

    /// May slow down all disks after a broker is admitted, so that the membership changes overlap with other work.
    pub(crate) fn maybe_stall_after_admission(&mut self, rt: &mut Runtime, machines: &mut Machines) {
        if rt.phase != Phase::Faults
            || rt.scenario.rates.targeted_crash == 0
            || !self.formation_rng.per_mille(rt.scenario.slowdown_odds(ADMISSION_STALL_ODDS))
        {
            return;
        }
        let until = rt.now + self.formation_rng.between(300_000, 3_000_000);
        machines.hosts.iter_mut().for_each(|host| host.stalled_until = host.stalled_until.max(until));
        rt.tally.fault("slow_change");
        rt.add_to_timeline(None, "fault: all disks are slow during a membership change".to_owned());
    }

    /// May slow down all disks when a topic is deleted, so that reads of the topic are in flight during the deletion.
    pub(crate) fn maybe_stall_during_deletion(&mut self, rt: &mut Runtime, machines: &mut Machines) {
        let odds = rt.scenario.patience.slow_deletions;
        if rt.phase != Phase::Faults || odds == 0 || !self.deletion_rng.per_mille(odds) {
            return;
        }
        let until = rt.now + self.deletion_rng.between(300_000, 1_500_000);
        machines.hosts.iter_mut().for_each(|host| host.stalled_until = host.stalled_until.max(until));
        rt.tally.fault("slow_deletion");
        rt.add_to_timeline(None, "fault: all disks are slow while a topic is deleted".to_owned());
    }

    pub(crate) fn targeted_crash(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        oracles: &mut Oracles,
        broker_index: u32,
        incarnation: u64,
    ) {
        let host = &machines[broker_index];
        if rt.phase != Phase::Faults || host.incarnation != incarnation || host.process.is_none() {
            return;
        }
        rt.tally.fault("targeted-crash");
        let text = format!("fault: broker {} loses power at a critical moment", broker_index + 1);
        rt.add_to_timeline(Some(broker_index), text);
        let incarnation = end_process(rt, machines, network, oracles, broker_index, true);
        let back = rt.now + self.crash_rng.between(20_000, 1_500_000);
        rt.queue.push(back, SimEvent::Boot { broker_index, incarnation });
    }

    /// May flip a bit in a snapshot chunk, as faulty memory would. TCP checksums do not detect that.
    pub(crate) fn corrupt_snapshot_chunks(&mut self, rt: &mut Runtime, to: u32, envelope: &mut Envelope) {
        for copy in &mut envelope.copies {
            let SnapshotBody::Piece { bytes, .. } = &mut copy.body else { continue };
            let may = self.bad_chunks_left > 0 && rt.phase == Phase::Faults && !bytes.is_empty();
            if may && self.chunk_rng.per_mille(BAD_CHUNK_ODDS) {
                self.bad_chunks_left -= 1;
                let mut damaged = bytes.to_vec();
                damaged[self.chunk_rng.below(bytes.len() as u64) as usize] ^= 1 << self.chunk_rng.below(8);
                *bytes = damaged.into();
                rt.tally.fault("bad_piece");
                let group = invariants::group_name(copy.group);
                let text = format!("fault: a bit flips in a snapshot chunk of {group} sent to broker {}", to + 1);
                rt.add_to_timeline(Some(to), text);
            }
        }
    }
}

/// Returns the clock reading for a step. During a glitch the wall clock is far ahead for a group member's
/// OffsetCommit, and for Produce if the scenario changes topic configs.
pub(crate) fn apply_clock_glitch(rt: &mut Runtime, mut clocks: Now, input: &Input) -> Now {
    let affected = match input {
        Input::Request { request: Request { body: RequestBody::OffsetCommit(commit), .. }, .. } => {
            commit.generation_id >= 0
        }
        Input::Request { request: Request { body: RequestBody::Produce(_), .. }, .. } => rt.scenario.changes.is_some(),
        _ => false,
    };
    if affected && rt.glitch_start.is_some_and(|from| (from..from + GLITCH).contains(&rt.now)) {
        rt.tally.fault("clock_glitch");
        clocks.wall.0 += GLITCH_MS;
    }
    clocks
}

/// May make the admin client delete and recreate a topic while a broker waits for new replica ids.
pub(crate) fn maybe_delete_topic_now(rt: &mut Runtime, delayed: &mut DelayedMessages, clients: &mut Clients) {
    let early = rt.now + rt.scenario.paced(20 * SECOND) < rt.scenario.chaos;
    if rt.scenario.held == 0 || rt.phase != Phase::Faults || !early || !delayed.rng.per_mille(DELETE_TOPIC_ODDS) {
        return;
    }
    clients.shared.request_deletion();
    let at = rt.now + delayed.rng.between(1, SECOND);
    if let Some(at) = clients.all[0].program_alarm.set(at) {
        rt.queue.push(at, SimEvent::ProgramWake { client: 0, at });
    }
}
