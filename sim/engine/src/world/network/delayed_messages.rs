//! Redelivers old messages at the moments when they are most likely to do harm.
//!
//! The network also delivers late duplicates at random (`Delivery::Late`), but rarely hits these moments. This module
//! keeps copies of a few envelopes and delivers one just after a newer message of its kind took effect: a controller
//! command after another was applied, a vote after a new election began, a membership entry after the membership
//! changed, or a bootstrap message after its sender's disk was replaced or its receiver restarted.
//!
//! The same per-run budget pays for power losses right after a checkpoint of a Raft group in a joint configuration.

use std::collections::BTreeSet;

use tidelog_broker::controller::command::Origin;
use tidelog_broker::event::CommandOutcome;
use tidelog_broker::peer_protocol::{Envelope, MessageKind};
use tidelog_protocol::id::RaftGroupId;
use tidelog_protocol::rng::Rng;

use crate::network::Delivery;
use crate::random::{distribution, streams};
use crate::scenario::SECOND;
use crate::world::machines::Machines;
use crate::world::runtime::Runtime;
use crate::world::{Phase, SimEvent};

/// The most messages that are kept at a time.
const KEPT_MAX: usize = 48;
/// Chance of a power loss after a checkpoint in a joint configuration, per mille.
const JOINT_CRASH_ODDS: u64 = 400;

/// The kind of a kept message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// A bootstrap or cluster membership message.
    Formation,
    /// A command for the controller.
    Command,
    /// An append with an entry that changes the membership of a Raft group.
    Members(RaftGroupId),
    /// A vote request or response.
    Vote(RaftGroupId),
    /// A follower's acknowledgement of an append.
    Ack(RaftGroupId),
    /// A leadership transfer (`TimeoutNow`).
    LeaderTransfer(RaftGroupId),
    /// Part of a snapshot transfer.
    Copy(RaftGroupId),
}

#[derive(Debug)]
struct Kept {
    kind: Kind,
    from: u32,
    to: u32,
    envelope: Box<Envelope>,
    /// The sender's disk has been replaced, so no newer message overwrites this copy.
    from_old_disk: bool,
}

impl Kept {
    /// Such a command is held until the controller accepts a command from the sender's new disk.
    fn is_old_disk_command(&self) -> bool {
        self.kind == Kind::Command && self.from_old_disk
    }
}

/// The kept messages, and the remaining budget of redeliveries and power losses.
#[derive(Debug)]
pub(crate) struct DelayedMessages {
    pub(crate) rng: Rng,
    left: u64,
    kept: Vec<Kept>,
    /// The replicas that are in a joint configuration, by broker index and Raft group.
    joint_replicas: BTreeSet<(u32, RaftGroupId)>,
}

/// Returns the kind of an envelope and the chance per mille of keeping it, or `None` if a late copy is of no interest.
fn kind(envelope: &Envelope) -> Option<(Kind, u64)> {
    if envelope.formation.is_some() {
        return Some((Kind::Formation, 700));
    }
    if !envelope.commands.is_empty() {
        return Some((Kind::Command, 500));
    }
    let of_raft = envelope.messages.iter().find_map(|message| match message.raft.kind {
        MessageKind::Append => {
            let changes = message.raft.entries.iter().any(|entry| entry.kind != 0);
            changes.then_some((Kind::Members(message.group), 700))
        }
        MessageKind::Vote | MessageKind::VoteResponse => Some((Kind::Vote(message.group), 200)),
        MessageKind::TimeoutNow => Some((Kind::LeaderTransfer(message.group), 700)),
        MessageKind::AppendResponse if !message.raft.reject => Some((Kind::Ack(message.group), 30)),
        MessageKind::AppendResponse
        | MessageKind::WantEntries
        | MessageKind::Entries
        | MessageKind::Heartbeat
        | MessageKind::HeartbeatResponse
        | MessageKind::PreVote
        | MessageKind::PreVoteResponse => None,
    });
    of_raft.or_else(|| envelope.copies.first().map(|copy| (Kind::Copy(copy.group), 30)))
}

impl DelayedMessages {
    pub(crate) fn new(seed: u64, left: u64) -> Self {
        Self {
            rng: Rng::stream(seed, &[streams::DELAYED_MESSAGES]),
            left,
            kept: Vec::new(),
            joint_replicas: BTreeSet::new(),
        }
    }

    /// Keeps a copy of an envelope, with a probability that depends on its kind.
    fn maybe_keep(&mut self, from: u32, to: u32, envelope: &Envelope) {
        if self.left == 0 {
            return;
        }
        let Some((kind, odds)) = kind(envelope) else { return };
        if !self.rng.per_mille(odds) {
            return;
        }
        let kept = Kept { kind, from, to, envelope: Box::new(envelope.clone()), from_old_disk: false };
        let same = |old: &Kept| (old.kind, old.from, old.to, old.from_old_disk) == (kind, from, to, false);
        match self.kept.iter().position(same) {
            Some(at) => self.kept[at] = kept,
            None if self.kept.len() < KEPT_MAX => self.kept.push(kept),
            None => {}
        }
    }

    /// Removes and returns the first matching message, with a chance of `odds` per mille.
    fn take(&mut self, odds: u64, filter: impl Fn(&Kept) -> bool) -> Option<Kept> {
        let at = self.kept.iter().position(filter)?;
        if self.left == 0 || !self.rng.per_mille(odds) {
            return None;
        }
        self.left -= 1;
        Some(self.kept.remove(at))
    }

    pub(crate) fn keep_for_redelivery(&mut self, rt: &Runtime, from: u32, to: u32, envelope: &Envelope) {
        if rt.phase == Phase::Faults {
            self.maybe_keep(from, to, envelope);
        }
    }

    fn deliver_kept(
        &mut self,
        rt: &mut Runtime,
        odds: u64,
        filter: impl Fn(&Kept) -> bool,
        delay: impl FnOnce(&mut Rng) -> u64,
    ) {
        if rt.phase != Phase::Faults {
            return;
        }
        if let Some(Kept { from, to, envelope, .. }) = self.take(odds, filter) {
            let at = rt.now + delay(&mut self.rng);
            rt.tally.fault("kept_message");
            rt.queue.push(at, SimEvent::Peer { sent: 0, from, to, envelope, how: Delivery::Late });
        }
    }

    /// May redeliver an old message of `kind`. Called when a newer one has taken effect.
    pub(crate) fn redeliver(&mut self, rt: &mut Runtime, kind: Kind, to: Option<u32>) {
        let odds = match kind {
            Kind::Formation => 700,
            Kind::Command => 300,
            Kind::Members(_) => 500,
            Kind::Vote(_) | Kind::Ack(_) => 500,
            Kind::LeaderTransfer(_) => 500,
            Kind::Copy(_) => 600,
        };
        let filter =
            |kept: &Kept| kept.kind == kind && !kept.is_old_disk_command() && to.is_none_or(|to| kept.to == to);
        self.deliver_kept(rt, odds, filter, |rng| distribution::TARGETED_CRASH.draw(rng));
    }

    /// Handles the controller's decision on a command. If it accepted the command, may redeliver one from the broker's
    /// former disk.
    pub(crate) fn on_command_decided(
        &mut self,
        rt: &mut Runtime,
        machines: &Machines,
        origin: Origin,
        ruling: CommandOutcome,
    ) {
        match ruling {
            CommandOutcome::Decided => {
                let broker_index = origin.node.0 - 1;
                // A broker that catches up also applies the commands of former disks. Only those of the current disk
                // count here.
                let nth = origin.sequence.wrapping_sub(Origin::beginning(machines[broker_index].config.directory));
                let filter =
                    |kept: &Kept| kept.is_old_disk_command() && kept.from == broker_index && nth < u32::MAX.into();
                self.deliver_kept(rt, 500, filter, |rng| distribution::TARGETED_CRASH.draw(rng));
            }
            CommandOutcome::OtherDisk => rt.tally.mark("command_of_former_disk"),
            CommandOutcome::Stands | CommandOutcome::Repeated | CommandOutcome::OtherBoot => {}
        }
    }

    /// Marks the kept messages of a broker whose disk was replaced, and may redeliver one.
    pub(crate) fn redeliver_from_old_disk(&mut self, rt: &mut Runtime, broker_index: u32) {
        for kept in &mut self.kept {
            kept.from_old_disk |= matches!(kept.kind, Kind::Formation | Kind::Command) && kept.from == broker_index;
        }
        let filter = |kept: &Kept| kept.kind == Kind::Formation && kept.from_old_disk && kept.from == broker_index;
        self.deliver_kept(rt, 300, filter, |rng| rng.between(10_000, 3 * SECOND));
    }

    /// May deliver messages to a starting broker that were sent to an earlier incarnation.
    pub(crate) fn redeliver_at_start(&mut self, rt: &mut Runtime, broker_index: u32) {
        for _ in 0..2 {
            let filter = |kept: &Kept| kept.kind == Kind::Formation && kept.to == broker_index && kept.from_old_disk;
            self.deliver_kept(rt, 800, filter, |rng| rng.between(5_000, 200_000));
        }
        let filter = |kept: &Kept| kept.kind == Kind::Formation && kept.to == broker_index;
        self.deliver_kept(rt, 300, filter, |rng| rng.between(5_000, SECOND));
    }

    /// Tracks whether a replica is in a joint configuration, and may redeliver an old membership entry.
    pub(crate) fn on_configured(&mut self, rt: &mut Runtime, broker_index: u32, group: RaftGroupId, joint: bool) {
        match joint {
            true => self.joint_replicas.insert((broker_index, group)),
            false => self.joint_replicas.remove(&(broker_index, group)),
        };
        self.redeliver(rt, Kind::Members(group), None);
    }

    /// May cut the power after a checkpoint record became durable, if the Raft group is in a joint configuration.
    pub(crate) fn maybe_crash_after_checkpoint(
        &mut self,
        rt: &mut Runtime,
        machines: &Machines,
        broker_index: u32,
        group: RaftGroupId,
    ) {
        let joint = self.joint_replicas.contains(&(broker_index, group));
        if rt.phase != Phase::Faults || self.left == 0 || !joint || !self.rng.per_mille(JOINT_CRASH_ODDS) {
            return;
        }
        self.left -= 1;
        rt.tally.fault("unsettled_mark");
        let at = rt.now + distribution::TARGETED_CRASH.draw(&mut self.rng);
        let incarnation = machines[broker_index].incarnation;
        rt.queue.push(at, SimEvent::TargetedCrash { broker_index, incarnation });
    }
}
