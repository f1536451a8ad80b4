//! Follows the manual's recovery of a controller that has lost its majority: the operator stops all nodes, runs `tidelog
//! cluster recover` on their disks, and starts them again.

use tidelog_broker::controller::command::Origin;
use tidelog_broker::effect::Effect;
use tidelog_broker::event::{CommandOutcome, Event};
use tidelog_broker::halt::Halt;
use tidelog_broker::membership::ControllerRecovery;
use tidelog_properties::{Details, Fact};
use tidelog_protocol::id::{DirectoryId, Index, NodeId, RaftGroupId, Term, TopicId};
use tidelog_protocol::rng::Rng;

use super::brokers::end_process;
use crate::machine::host::Host;
use crate::machine::offline::Offline;
use crate::oracle::{Oracles, RecoveredLog};
use crate::scenario::SECOND;
use crate::world::SimEvent;
use crate::world::machines::Machines;
use crate::world::network::Network;
use crate::world::runtime::Runtime;

/// The most steps of the command.
const STEPS_MAX: u64 = 10_000;

/// A node's copy of the metadata.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Metadata {
    last: (Term, Index),
    votes: bool,
    /// What the workloads rely on.
    contents: (Vec<TopicId>, Vec<DirectoryId>),
    broker_index: u32,
    /// The commands that the controller evaluated in applying the whole log, whether or not they were committed.
    commands: Vec<Origin>,
    /// The index of the image that the command left.
    applied: Index,
}

/// Recovers the controller from the node with the latest metadata. If the operator `forgets`, it takes the earliest
/// copy that has the same topics and members, as if the others were out of reach.
pub(crate) fn recover_controller(
    rt: &mut Runtime,
    machines: &mut Machines,
    network: &mut Network,
    oracles: &mut Oracles,
    forgets: bool,
    rng: &mut Rng,
) {
    let now = rt.now;
    rt.add_to_timeline(None, "the operator stops all nodes to recover the controller".to_owned());
    let mut copies = Vec::new();
    for broker_index in 0..rt.scenario.nodes() {
        end_process(rt, machines, network, oracles, broker_index, false);
        let host = &mut machines[broker_index];
        if host.member && !host.lost {
            copies.extend(run_command(host, now, ControllerRecovery::Inspect, STEPS_MAX));
        }
    }
    copies.sort_unstable();
    let same = copies.iter().filter(|copy| copies.last().is_some_and(|latest| copy.contents == latest.contents));
    let Some(chosen) = (if forgets { same.min() } else { same.max() }) else {
        return report_failed_recovery(rt, oracles, NodeId(1));
    };
    let host = &mut machines[chosen.broker_index];
    let node = host.config.node;
    // The command can be repeated after a power loss.
    if rng.per_mille(400) {
        run_command(host, now, ControllerRecovery::Force, rng.below(100));
    }
    let Some(recovered) = run_command(host, now, ControllerRecovery::Force, STEPS_MAX) else {
        return report_failed_recovery(rt, oracles, node);
    };
    rt.tally.mark("controller_recovered");
    if copies.last().is_some_and(|latest| chosen.last < latest.last) {
        rt.tally.mark("metadata_forgotten");
    }
    let text = format!("fault: the operator recovers the controller on node {node}, from entry {}", chosen.last.1);
    rt.add_lasting_fault(chosen.broker_index, text, u64::MAX);
    oracles.notify(now, node, |oracle, cx| oracle.on_loss_accepted(cx, RaftGroupId::CONTROLLER));
    let log = RecoveredLog { last: chosen.last.1, commands: &chosen.commands, checkpoint: recovered.applied };
    oracles.notify(now, node, |oracle, cx| oracle.on_log_recovered(cx, &log));
    for host in &machines.hosts {
        oracles.notify(now, host.config.node, |oracle, cx| oracle.on_controller_recovered(cx, host.boots));
        let delay = if host.index == chosen.broker_index { 0 } else { rng.between(SECOND / 10, SECOND) };
        rt.queue.push(now + delay, SimEvent::Boot { broker_index: host.index, incarnation: host.incarnation });
    }
}

fn report_failed_recovery(rt: &Runtime, oracles: &mut Oracles, node: NodeId) {
    let action = "fails to run `tidelog cluster recover`";
    let details = Details::new("the command succeeds", "it fails").fact(Fact::broker(rt.now, node, action));
    oracles.findings.liveness("recovery-failed", node, format!("Broker {node} {action}."), details);
}

/// Runs the command on a stopped node, whose machine loses power after `steps`. Returns the report if it succeeded.
fn run_command(host: &mut Host, now: u64, step: ControllerRecovery, steps: u64) -> Option<Metadata> {
    host.config.settings.membership.recovery = Some(step);
    host.boot(now);
    host.config.settings.membership.recovery = None;
    let mut process = host.process.take()?;
    let mut offline = Offline::default();
    let mut commands = Vec::new();
    let halt = (0..steps).find_map(|millis| {
        let effects = offline.step(&mut process.broker, process.clock.read(now + millis * 1_000), &mut host.disk);
        commands.extend(offline.events.iter().filter_map(|event| match *event {
            Event::Commanded { origin, ruling: CommandOutcome::Decided, .. } => Some(origin),
            _ => None,
        }));
        effects.into_iter().find_map(|effect| if let Effect::Halt(reason) = effect { Some(reason) } else { None })
    });
    if halt != Some(Halt::Stopped) {
        host.disk.power_loss(&mut host.crash_rng);
        return None;
    }
    host.disk.kill(&mut host.crash_rng);
    let report = process.broker.recovery_report()?;
    let image = process.broker.inspect().image()?;
    let directories = image.controllers().values().map(|member| member.directory);
    Some(Metadata {
        last: (report.last_term, report.last_index),
        votes: report.members[&host.config.node],
        contents: (image.topics().keys().copied().collect(), directories.collect()),
        broker_index: host.index,
        commands,
        applied: image.applied(),
    })
}
