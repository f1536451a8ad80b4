//! Redelivers old messages at the moments when they are most likely to do harm.
//!
//! The network also delivers late duplicates at random (`Delivery::Late`), but rarely hits these moments. This module
//! keeps copies of a few envelopes and delivers one just after a newer message of its kind took effect: a controller
//! command after another was applied, a vote after a new election began, a membership entry after the membership
//! changed, or a bootstrap message after its sender's disk was replaced or its receiver restarted.
//!
//! The same per-run budget pays for power losses right after a checkpoint of a Raft group in a joint configuration.

use tidelog_core::controller::command::Origin;
use tidelog_core::event::CommandOutcome;
use tidelog_core::id::{NodeId, RaftGroupId};
use tidelog_core::peer::{Envelope, MessageKind};
use tidelog_core::rng::Rng;
use tidelog_properties::{Details, Fact};

use super::{Phase, SimEvent, World};
use crate::network::Delivery;
use crate::random::distribution;
use crate::random::streams;
use crate::scenario::SECOND;

/// The kind of a kept message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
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
pub(super) struct DelayedMessages {
    pub(super) rng: Rng,
    left: u64,
    kept: Vec<Kept>,
}

/// The most messages that are kept at a time.
const KEPT_MAX: usize = 48;
/// Chance of a power loss after a checkpoint in a joint configuration, per mille.
const JOINT_CRASH_ODDS: u64 = 400;
/// Chance that the admin client deletes a topic right after a replica is suspended, per mille.
const DELETE_TOPIC_ODDS: u64 = 700;

impl DelayedMessages {
    pub(super) fn new(seed: u64, left: u64) -> Self {
        Self { rng: Rng::stream(seed, &[streams::DELAYED_MESSAGES]), left, kept: Vec::new() }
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
        | MessageKind::Heartbeat
        | MessageKind::HeartbeatResponse
        | MessageKind::PreVote
        | MessageKind::PreVoteResponse => None,
    });
    of_raft.or_else(|| envelope.copies.first().map(|copy| (Kind::Copy(copy.group), 30)))
}

impl World {
    pub(super) fn keep_for_redelivery(&mut self, from: u32, to: u32, envelope: &Envelope) {
        if self.phase == Phase::Faults {
            self.delayed.maybe_keep(from, to, envelope);
        }
    }

    fn deliver_kept(&mut self, odds: u64, filter: impl Fn(&Kept) -> bool, delay: impl FnOnce(&mut Rng) -> u64) {
        if self.phase != Phase::Faults {
            return;
        }
        if let Some(Kept { from, to, envelope, .. }) = self.delayed.take(odds, filter) {
            let at = self.now + delay(&mut self.delayed.rng);
            self.tally.fault("kept_message");
            self.queue.push(at, SimEvent::Peer { sent: 0, from, to, envelope, how: Delivery::Late });
        }
    }

    /// May redeliver an old message of `kind`. Called when a newer one has taken effect.
    pub(super) fn redeliver(&mut self, kind: Kind, to: Option<u32>) {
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
        self.deliver_kept(odds, filter, |rng| distribution::TARGETED_CRASH.draw(rng));
    }

    /// Handles the controller's decision on a command. If it accepted the command, may redeliver one from the broker's
    /// former disk.
    pub(super) fn on_command_decided(&mut self, origin: Origin, ruling: CommandOutcome) {
        match ruling {
            CommandOutcome::Decided => {
                let broker_index = origin.node.0 - 1;
                // A broker that catches up also applies the commands of former disks. Only those of the current disk
                // count here.
                let nth =
                    origin.sequence.wrapping_sub(Origin::beginning(self.hosts[broker_index as usize].config.directory));
                let filter =
                    |kept: &Kept| kept.is_old_disk_command() && kept.from == broker_index && nth < u32::MAX.into();
                self.deliver_kept(500, filter, |rng| distribution::TARGETED_CRASH.draw(rng));
            }
            CommandOutcome::OtherDisk => self.tally.mark("command_of_former_disk"),
            CommandOutcome::Stands | CommandOutcome::Repeated | CommandOutcome::OtherBoot => {}
        }
    }

    /// Marks the kept messages of a broker whose disk was replaced, and may redeliver one.
    pub(super) fn redeliver_from_old_disk(&mut self, broker_index: u32) {
        for kept in &mut self.delayed.kept {
            kept.from_old_disk |= matches!(kept.kind, Kind::Formation | Kind::Command) && kept.from == broker_index;
        }
        let filter = |kept: &Kept| kept.kind == Kind::Formation && kept.from_old_disk && kept.from == broker_index;
        self.deliver_kept(300, filter, |rng| rng.between(10_000, 3 * SECOND));
    }

    /// May deliver messages to a starting broker that were sent to an earlier incarnation.
    pub(super) fn redeliver_at_start(&mut self, broker_index: u32) {
        for _ in 0..2 {
            let filter = |kept: &Kept| kept.kind == Kind::Formation && kept.to == broker_index && kept.from_old_disk;
            self.deliver_kept(800, filter, |rng| rng.between(5_000, 200_000));
        }
        let filter = |kept: &Kept| kept.kind == Kind::Formation && kept.to == broker_index;
        self.deliver_kept(300, filter, |rng| rng.between(5_000, SECOND));
    }

    /// Tracks whether a replica is in a joint configuration, and may redeliver an old membership entry.
    pub(super) fn on_configured(&mut self, broker_index: u32, group: RaftGroupId, joint: bool) {
        match joint {
            true => self.joint_replicas.insert((broker_index, group)),
            false => self.joint_replicas.remove(&(broker_index, group)),
        };
        self.redeliver(Kind::Members(group), None);
    }

    /// May cut the power after a checkpoint record became durable, if the Raft group is in a joint configuration.
    pub(super) fn maybe_crash_after_checkpoint(&mut self, broker_index: u32, group: RaftGroupId) {
        let joint = self.joint_replicas.contains(&(broker_index, group));
        if self.phase != Phase::Faults
            || self.delayed.left == 0
            || !joint
            || !self.delayed.rng.per_mille(JOINT_CRASH_ODDS)
        {
            return;
        }
        self.delayed.left -= 1;
        self.tally.fault("unsettled_mark");
        let at = self.now + distribution::TARGETED_CRASH.draw(&mut self.delayed.rng);
        let incarnation = self.hosts[broker_index as usize].incarnation;
        self.queue.push(at, SimEvent::TargetedCrash { broker_index, incarnation });
    }

    /// May make the admin client delete and recreate a topic while a broker waits for new replica ids.
    pub(super) fn maybe_delete_topic_now(&mut self) {
        let early = self.now + self.scenario.paced(20 * SECOND) < self.scenario.chaos;
        if self.scenario.held == 0
            || self.phase != Phase::Faults
            || !early
            || !self.delayed.rng.per_mille(DELETE_TOPIC_ODDS)
        {
            return;
        }
        self.shared.request_deletion();
        let at = self.now + self.delayed.rng.between(1, SECOND);
        if let Some(at) = self.clients[0].program_alarm.set(at) {
            self.queue.push(at, SimEvent::ProgramWake { client: 0, at });
        }
    }

    /// Checks the initial voters of a new cluster. The broker that bootstraps it must have collected their votes in its
    /// current incarnation, so none of their disks can have been replaced before it started.
    pub(super) fn check_initial_voters(
        &mut self,
        broker_index: u32,
        members: &[(NodeId, tidelog_core::id::DirectoryId)],
    ) {
        let host = &self.hosts[broker_index as usize];
        let Some(process) = host.process.as_ref().filter(|process| process.wrote_formation) else { return };
        let replaced = members.iter().find_map(|(node, directory)| {
            let (_, when) = self.replaced_disks.iter().find(|(replaced, _)| replaced == directory)?;
            (*when < process.booted_at).then_some((*node, *when))
        });
        if let Some((member, when)) = replaced {
            let node = NodeId(broker_index + 1);
            let message = format!(
                "Broker {node} bootstrapped a cluster with the vote of a disk of broker {member} that was replaced \
                 before broker {node} started."
            );
            let details = Details::new(
                "only votes of current disks count",
                format!("the vote of broker {member}'s old disk counts"),
            )
            .fact(Fact::broker(when, member, "gets an empty disk"))
            .fact(self.start_fact(broker_index))
            .fact(Fact::broker(
                self.now,
                node,
                format!("bootstraps a cluster that lists the old disk of broker {member}"),
            ));
            self.oracles.findings.invariant("founded-on-nothing", node, message, details);
        }
    }
}
