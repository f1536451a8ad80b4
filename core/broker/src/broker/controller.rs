//! This broker's traffic with the controller: registration, commands, and their results.

use super::{Broker, journal_damage};
use crate::cluster_view::commands::Purpose;
use crate::controller::command::{Command, Origin, RegisterBroker};
use crate::controller::image::{Applied, Rejection};
use crate::coverage;
use crate::effect::Effects;
use crate::event::Event;
use crate::id::{NodeId, RaftGroupId};
use crate::level::FeatureLevel;
use crate::membership::MembershipChange;
use crate::partition::entry::{EntryHead, EntryKind};
use crate::requests::{Outcome, Waiter};
use crate::retention_settings;
use crate::time::Duration;

/// A node that cannot register for this long may have been removed.
const REMOVAL_SUSPECTED_AFTER: Duration = Duration::from_secs(10);

impl Broker {
    /// Handles a command that was applied or has timed out.
    fn command_finished(&mut self, purpose: Purpose, outcome: Outcome, out: &mut Effects) {
        match (purpose, outcome) {
            (Purpose::Request(token), outcome) => self.resume(token.into(), outcome, out),
            (Purpose::RenewReplicas, Outcome::CommandApplied(result)) => {
                journal_damage::renewed(self, &result, out);
                self.requests.changed = true;
            }
            (Purpose::RenewReplicas, _) => {}
            (Purpose::FinishMoves, _) => self.cluster.moves.is_finishing = false,
            (Purpose::Claim, _) => self.cluster.moves.is_claiming = false,
            (Purpose::Balance, _) => self.cluster.moves.balancer.is_proposing = false,
            (Purpose::Counter, outcome) => {
                let is_applied = matches!(outcome, Outcome::CommandApplied(_));
                self.with_tiering(out, |tiering, cx| tiering.command_done(is_applied, cx));
            }
        }
    }

    /// Fails the commands that have timed out and sends those that are due.
    pub(super) fn submit_due(&mut self, out: &mut Effects) {
        let now = self.now.mono;
        for purpose in self.cluster.commands.take_expired(now) {
            self.command_finished(purpose, Outcome::CommandTimedOut, out);
        }
        if self.registered() {
            for command in self.cluster.commands.due(now, &self.config.settings.limits) {
                self.send_command(command);
            }
        }
    }

    /// Proposes a command if this broker is the controller leader, and otherwise forwards it to the leader.
    pub(super) fn send_command(&mut self, command: bytes::Bytes) {
        if self.replicas.get(RaftGroupId::CONTROLLER).is_some_and(|replica| replica.raft.serving()) {
            let head = EntryHead { kind: EntryKind::Command, stamp: self.stamp(), rolls: None };
            if let Some(replica) = self.replicas.touch(RaftGroupId::CONTROLLER) {
                replica.raft.propose(Waiter::NOTHING.into(), head.encode(), command);
            }
        } else if let Some(route) = self.route(RaftGroupId::CONTROLLER) {
            self.cluster.envelope(&self.config, route.node).commands.push(command);
        }
    }

    /// Sends this broker's registration, unless the metadata image already has it.
    pub(super) fn register(&mut self) {
        if self.cluster.outdated.cause.is_some() {
            return;
        }
        self.register_profile();
        // An offline recovery may have lost the role that a separate controller's own image still shows.
        let controller = self.replicas.get(RaftGroupId::CONTROLLER).zip(self.route(RaftGroupId::CONTROLLER));
        let may_have_lost_role = !self.config.settings.membership.role.is_broker()
            && controller
                .is_some_and(|(own, leader)| own.raft.predates_recovery(own.machine.applied_term, leader.term));
        if self.awaits_controller_role() || may_have_lost_role {
            return;
        }
        // An upgrade makes a registered broker register again, with its settings.
        let lacks_settings = |image| !retention_settings::is_registered(image, &self.config);
        if self.registered() && !self.replicas.image().is_some_and(lacks_settings) {
            return self.register_listeners();
        }
        // Members report a removal only in response to a status, which the lowest levels lack. This node may have been
        // removed before it has learned of a higher level.
        let since = *self.cluster.members.first_registration.get_or_insert(self.now.mono);
        if self.cluster.level() < FeatureLevel::BROKER_STATE && self.now.mono >= since + REMOVAL_SUSPECTED_AFTER {
            self.cluster.formation().send_join();
        }
        let has_defaults = self.replicas.level().max(self.cluster.level()) >= FeatureLevel::LAST_COPY;
        let command = RegisterBroker {
            node: self.config.node,
            host: self.config.host.clone(),
            port: self.config.port,
            rack: self.config.rack.clone(),
            directory: self.config.directory,
            boot: self.boot.counter,
            retention: has_defaults.then(|| retention_settings::own_settings(&self.config)),
        };
        self.send_command(Command::RegisterBroker(command).encode());
        self.register_listeners();
    }

    /// Returns whether the image holds this incarnation's registration. Until it does, the controller rejects this
    /// broker's commands.
    pub(super) fn registered(&self) -> bool {
        let config = &self.config;
        let image = self.replicas.image();
        image.and_then(|image| image.brokers().get(&config.node)).is_some_and(|broker| {
            (&broker.host, broker.port, &broker.rack, broker.directory, broker.boot)
                == (&config.host, config.port, &config.rack, config.directory, self.boot.counter)
        })
    }

    fn report_fencing(&self, node: NodeId, fenced: bool, out: &mut Effects) {
        out.event(Event::Sometimes(if fenced { coverage::BROKER_FENCED } else { coverage::BROKER_UNFENCED }));
        // A broker that is catching up applies commands from the past.
        if !self.caught_up || self.stopping.is_some() {
            return;
        }
        out.event(match fenced {
            true => Event::Note(format!("the controller fenced broker {node}, because it stopped or is unreachable")),
            false => Event::Progress(format!("the controller unfenced broker {node}")),
        });
    }

    /// Handles an applied controller command, whichever broker submitted it.
    pub(super) fn command_applied(
        &mut self,
        origin: Option<Origin>,
        result: Result<Applied, Rejection>,
        out: &mut Effects,
    ) {
        self.requests.changed = true;
        // A mark changes nothing, and so causes no other mark.
        self.cluster.outdated.marks.has_written |=
            result.as_ref().is_ok_and(|applied| !matches!(applied, Applied::Members(MembershipChange::Unchanged)));
        if let Ok(applied) = &result {
            self.cluster.moves.balancer.command_applied(applied);
        }
        match &result {
            Ok(Applied::BrokerAdmitted { repeated, .. }) => {
                self.replicas.set_all_addresses();
                if self.caught_up && !repeated {
                    self.warn_of_lost_partitions(out);
                }
            }
            Ok(Applied::ReplicasRenewed { .. } | Applied::ControllerRenewed { .. }) => {
                self.replicas.set_all_addresses()
            }
            Ok(Applied::BrokerFenced { node, fenced, repeated: false }) => self.report_fencing(*node, *fenced, out),
            Ok(Applied::Members(applied)) => self.members_applied(applied, out),
            Ok(Applied::Moves(applied)) => self.moves_applied(applied, out),
            Ok(Applied::BrokerRegistered { .. }) => self.submit_due(out),
            Ok(Applied::LevelRaised { level }) => out.event(Event::LevelRaised { level: *level }),
            Ok(
                Applied::TopicCreated { .. }
                | Applied::TopicAltered { .. }
                | Applied::TopicDeleted { .. }
                | Applied::BrokerFenced { .. }
                | Applied::BrokerConfigsAltered { .. }
                | Applied::GroupConfigsAltered { .. }
                | Applied::Tiering
                | Applied::Backup
                | Applied::SecurityAltered(_)
                | Applied::ListenersRegistered { .. }
                | Applied::ProducerIds { .. },
            )
            | Err(_) => {}
        }
        let own = origin.filter(|origin| (origin.node, origin.boot) == (self.config.node, self.boot.counter));
        if let Some(purpose) =
            own.and_then(|origin| self.cluster.commands.applied(origin, &self.config.settings.limits))
        {
            self.command_finished(purpose, Outcome::CommandApplied(result), out);
        }
    }
}
