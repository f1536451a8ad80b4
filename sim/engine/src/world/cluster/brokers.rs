//! Starts and ends the brokers' processes, and replaces their disks.

use tidelog_broker::effect::Input;
use tidelog_properties::{Details, Fact};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;

use crate::disturbances::Disturbance;
use crate::machine::damage::FileUse;
use crate::machine::host::FormerDisk;
use crate::oracle::Oracles;
use crate::scenario::SECOND;
use crate::world::SimEvent;
use crate::world::checks::audit::check_space;
use crate::world::checks::full_disk::schedule_full_start_check;
use crate::world::loops::{Actor, Cause};
use crate::world::machines::Machines;
use crate::world::network::Network;
use crate::world::runtime::Runtime;

/// Reports a broker that halted without a cause.
pub(crate) fn on_unexpected_halt(
    rt: &mut Runtime,
    machines: &mut Machines,
    network: &mut Network,
    oracles: &mut Oracles,
    broker_index: u32,
    why: &str,
) {
    end_process(rt, machines, network, oracles, broker_index, false);
    let node = NodeId(broker_index + 1);
    let message = format!("Broker {node} halted, although no fault other than crashes was injected: {why}.");
    let details = Details::new("the broker runs", format!("it halts: {why}"))
        .fact(machines.start_fact(broker_index))
        .fact(Fact::broker(rt.now, node, format!("halts: {why}")));
    oracles.findings.invariant("restart", node, message, details);
}

/// Checks that a broker does not take its disk for outdated. Only the robustness tests use such a disk.
pub(crate) fn check_is_current(rt: &Runtime, machines: &Machines, oracles: &mut Oracles, broker_index: u32) {
    let reason = machines[broker_index].process.as_ref().and_then(|process| process.broker.waiting_for());
    if let Some(reason) = reason.filter(|reason| reason.starts_with("an operator")) {
        let node = NodeId(broker_index + 1);
        let details = Details::new("the broker runs its replicas", "it stops them")
            .fact(machines.start_fact(broker_index))
            .fact(Fact::broker(rt.now, node, "stops replicas"));
        oracles.findings.invariant("wrongly-outdated", node, format!("Broker {node} waits for {reason}."), details);
    }
}

pub(crate) fn boot(
    rt: &mut Runtime,
    machines: &mut Machines,
    network: &mut Network,
    oracles: &mut Oracles,
    broker_index: u32,
    incarnation: u64,
) {
    let host = &mut machines[broker_index];
    if host.incarnation != incarnation || host.process.is_some() || host.lost || host.is_given_up || host.awaits_damage
    {
        return;
    }
    host.boot(rt.now);
    rt.disturbances.end(Disturbance::Down(host.config.node), rt.now);
    let incarnation = host.incarnation;
    network.with_transport(rt, machines, |links, cx| links.on_start(cx, broker_index));
    oracles.notify(rt.now, NodeId(broker_index + 1), |oracle, cx| oracle.on_start(cx));
    schedule_full_start_check(rt, machines, broker_index, incarnation);
    rt.if_recording(|scope| scope.started(broker_index + 1, incarnation));
    rt.add_to_timeline_unrecorded(
        Some(broker_index),
        format!("broker {} starts (incarnation {incarnation})", broker_index + 1),
    );
    network.delayed.redeliver_at_start(rt, broker_index);
    machines.deliver(rt, broker_index, incarnation, Input::Wake);
    machines.measure_volume(rt, oracles, broker_index, false);
}

/// Handles a broker with a corrupt disk as an operator would: retires it, or restarts it on an empty disk so that
/// it is admitted again.
pub(crate) fn retire_or_replace_disk(
    rt: &mut Runtime,
    machines: &mut Machines,
    network: &mut Network,
    oracles: &mut Oracles,
    broker_index: u32,
    incarnation: u64,
) {
    let node = broker_index + 1;
    let images = machines.hosts.iter().filter_map(|host| host.process.as_ref()?.broker.inspect().image());
    let unknown = images.map(|image| !image.brokers().contains_key(&NodeId(node))).min().unwrap_or(false);
    let host = &mut machines[broker_index];
    // Raising the feature level needs every broker, and `__consumer_offsets` is created only after enough brokers
    // have registered (seed 0xa80713).
    // A run that scales loses its brokers in a way that lets the operator decommission them.
    if host.crash_rng.per_mille(500) && !rt.scenario.older && !unknown && rt.scenario.variations.scaling.is_none() {
        host.lost = true;
        rt.tally.fault("broker_lost");
        return rt.add_to_timeline(
            Some(broker_index),
            format!("broker {node} is retired permanently because its disk is corrupt"),
        );
    }
    let after = host.crash_rng.between(SECOND / 2, 8 * SECOND);
    empty_disk(rt, machines, network, oracles, broker_index);
    rt.tally.fault("disk_replaced");
    let text = format!("the corrupt disk of broker {node} is replaced with an empty one");
    rt.add_to_timeline(Some(broker_index), text);
    rt.queue.push(rt.now + after, SimEvent::Boot { broker_index, incarnation });
}

/// Kills a broker's process, and cuts the machine's power if `power` is set. Returns the incarnation that ended.
pub(crate) fn end_process(
    rt: &mut Runtime,
    machines: &mut Machines,
    network: &mut Network,
    oracles: &mut Oracles,
    broker_index: u32,
    power: bool,
) -> u64 {
    rt.if_recording(|scope| scope.exited(broker_index + 1));
    network.hang_up_all(rt, broker_index);
    check_space(rt, machines, oracles, broker_index);

    let host = &mut machines[broker_index];
    if let Some(process) = &host.process {
        let before = rt.running.replace(Actor::Broker(broker_index, Cause::Other));
        process.broker.check();
        rt.running = before;
        if rt.scenario.variations.damage.is_some() {
            host.last_file_use = FileUse::of(process.broker.inspect(), &host.disk);
        }
    }
    host.process = None;
    rt.disturbances.add(Disturbance::Down(host.config.node), u64::MAX);
    host.started_at = None;
    host.paused_until = 0;
    host.stop_requested = None;
    host.failed = None;
    let mut rng: Rng = host.crash_rng.clone();
    let damage = match power {
        true => host.disk.power_loss(&mut rng),
        false => host.disk.kill(&mut rng),
    };
    host.crash_rng = rng;
    // Each power of two replaces the copy, so that it is of any age.
    if rt.scenario.drills && host.member && !host.corrupted && host.incarnation.is_power_of_two() {
        let (disk, directory) = (host.disk.copy(), host.config.directory);
        host.former_disk = Some(FormerDisk { disk, directory, boots: host.boots });
    }
    let incarnation = host.incarnation;
    for count in [damage.unsynced, damage.lost, damage.in_flight] {
        rt.digest.word(count);
    }
    if power && damage.unsynced + damage.in_flight > 0 {
        rt.tally.dirty_crashes += 1;
    }
    network.with_transport(rt, machines, |links, cx| links.on_exit(cx, broker_index, power));
    // The OS closes the connections of a killed process. After a power loss the peers get no notification.
    if !power {
        for other in (0..rt.scenario.nodes()).filter(|other| *other != broker_index) {
            let delay = network.net.peer_latency(broker_index, other).draw(&mut network.lost_rng);
            let arrival = network.net.arrival(broker_index, other, rt.now + delay);
            rt.queue.push(arrival, SimEvent::Lost { from: broker_index, to: other });
        }
    }
    oracles.notify(rt.now, NodeId(broker_index + 1), |oracle, cx| oracle.on_exit(cx));
    if power {
        let text = format!(
            "the disk of broker {} loses {} of {} unsynced sectors ({} writes were in flight)",
            broker_index + 1,
            damage.lost,
            damage.unsynced,
            damage.in_flight
        );
        rt.add_to_timeline(Some(broker_index), text);
    }
    incarnation
}

/// Like [`end_process`], and starts the broker again after `down` microseconds.
pub(crate) fn restart_after(
    rt: &mut Runtime,
    machines: &mut Machines,
    network: &mut Network,
    oracles: &mut Oracles,
    broker_index: u32,
    power: bool,
    down: u64,
) {
    let incarnation = end_process(rt, machines, network, oracles, broker_index, power);
    rt.queue.push(rt.now.saturating_add(down), SimEvent::Boot { broker_index, incarnation });
}

/// Gives a stopped broker an empty disk.
pub(crate) fn empty_disk(
    rt: &mut Runtime,
    machines: &mut Machines,
    network: &mut Network,
    oracles: &mut Oracles,
    broker_index: u32,
) {
    machines.replaced_disks.push((machines[broker_index].config.directory, rt.now));
    machines[broker_index].wipe();
    // The manual requires the address that the cluster knows.
    let node = NodeId(broker_index + 1);
    let known = network.transport.registered(node);
    let address = &mut machines[broker_index].config.settings.membership.peer_address;
    *address = known.or(address.take());
    oracles.notify(rt.now, node, |oracle, cx| oracle.on_wipe(cx));
    network.delayed.redeliver_from_old_disk(rt, broker_index);
}

/// Ends all faults: heals the network, restores the disks, and starts every broker that is down.
pub(crate) fn end_all_faults(rt: &mut Runtime, machines: &mut Machines, network: &mut Network, oracles: &mut Oracles) {
    rt.add_to_timeline(None, "all faults end".to_owned());
    network.net.heal();
    if rt.scenario.variations.links.is_some() {
        network.net.bandwidth.host_rate = None;
    }
    for broker_index in 0..rt.scenario.nodes() {
        let now = rt.now;
        let host = &mut machines[broker_index];
        host.store_cut_until = 0;
        host.store_delays.clear();
        host.stalled_until = 0;
        host.overloaded_until = host.overloaded_until.min(now);
        host.paused_until = host.paused_until.min(now);
        host.fail_next = None;
        host.is_given_up = false;
        host.awaits_damage = false;
        // The oracles still need to know that the disk was full until now.
        host.full_until = host.full_until.min(rt.now);
        if let Some(volume) = &mut host.volume {
            volume.enlarge();
        }
        host.config.newest_level = FeatureLevel::NEWEST;
        if host.supported_level < FeatureLevel::NEWEST && host.process.is_some() {
            // Upgrade the brokers that still run an older version.
            end_process(rt, machines, network, oracles, broker_index, false);
        }
        let host = &mut machines[broker_index];
        let (incarnation, down) = (host.incarnation, host.process.is_none());
        if down {
            boot(rt, machines, network, oracles, broker_index, incarnation);
        } else {
            machines.resume_steps(rt, broker_index);
        }
    }
}
