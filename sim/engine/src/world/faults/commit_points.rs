//! Injects the fault that is aimed at a broker's commit point: into one of its operations in flight, or into the broker.

use tidelog_broker::commit_point::CommitPoint;
use tidelog_broker::disk::DiskCommand;
use tidelog_protocol::id::{ConnId, OpId};

use super::store::{Store, StoreEvent};
use crate::network::only;
use crate::random::distribution;
use crate::scenario::aim::{AimedFault, Mishap};
use crate::world::clients::Clients;
use crate::world::machines::Machines;
use crate::world::network::Network;
use crate::world::queue::Queue;
use crate::world::runtime::Runtime;
use crate::world::{Phase, SimEvent};

/// An operation of a broker that is in flight. A slot is that of the event which completes it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Operation {
    Store {
        number: u64,
        slot: usize,
    },
    /// The client request that has led to the commit point.
    Request {
        wire: u64,
    },
    Disk {
        op: OpId,
        slot: usize,
    },
    Job {
        slot: usize,
    },
    /// The envelopes for one peer.
    Peer {
        to: u32,
    },
}

/// The broker that is at a commit point.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Committer {
    broker_index: u32,
    incarnation: u64,
    /// The connection of a request in the step.
    wire: Option<u64>,
}

impl Committer {
    pub(crate) fn new(machines: &mut Machines, broker_index: u32, incarnation: u64, requester: Option<ConnId>) -> Self {
        let wire = requester.and_then(|conn| machines.wire_of(broker_index, incarnation, conn));
        Self { broker_index, incarnation, wire }
    }

    /// Returns the operations in flight. The latest request to the store comes first, because the point has caused it.
    fn operations(self, queue: &Queue<SimEvent>, store: Option<&Store>) -> Vec<Operation> {
        let is_own =
            |broker_index: u32, incarnation: u64| (broker_index, incarnation) == (self.broker_index, self.incarnation);
        let mut operations = Vec::from_iter(self.wire.map(|wire| Operation::Request { wire }));
        for (slot, event) in queue.scheduled() {
            let operation = match *event {
                SimEvent::DiskDone { broker_index, incarnation, op } if is_own(broker_index, incarnation) => {
                    Operation::Disk { op, slot }
                }
                SimEvent::Computed { broker_index, incarnation, .. } if is_own(broker_index, incarnation) => {
                    Operation::Job { slot }
                }
                SimEvent::Peer { from, to, .. } if from == self.broker_index => Operation::Peer { to },
                SimEvent::Store(StoreEvent::Arrive(number))
                    if store.is_some_and(|it| it.is_awaited_by(number, self.broker_index)) =>
                {
                    Operation::Store { number, slot }
                }
                _ => continue,
            };
            operations.push(operation);
        }
        operations.sort_unstable();
        operations.dedup();
        let requests = operations.partition_point(|operation| matches!(operation, Operation::Store { .. }));
        operations[..requests].reverse();
        operations
    }

    /// Called after the effects of the step that has passed `point`.
    pub(crate) fn pass(
        self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        clients: &mut Clients,
        store: Option<&mut Store>,
        point: CommitPoint,
    ) {
        let Self { broker_index, incarnation, .. } = self;
        // The first start of a broker has a deadline that only a planned fault suspends.
        if rt.phase != Phase::Faults
            || !machines[broker_index].member
            || machines[broker_index].recovered_incarnation == 0
        {
            return;
        }
        let count = || self.operations(&rt.queue, store.as_deref()).len();
        let Some(fault) = rt.aiming.pass(rt.now, point, &count) else { return };
        let election = rt.longest_election();
        let lasts = rt.aiming.rng.between(election, 3 * election).min(rt.scenario.chaos.saturating_sub(rt.now));
        let rested = std::mem::replace(&mut rt.aiming.rests_until, rt.now + lasts + 2 * election);
        let effect = match fault {
            AimedFault::Quiet => "the clients stop".to_owned(),
            AimedFault::Crash => {
                let soon = rt.now + distribution::TARGETED_CRASH.draw(&mut rt.aiming.rng);
                rt.queue.push(soon, SimEvent::TargetedCrash { broker_index, incarnation });
                "it is about to lose power".to_owned()
            }
            AimedFault::Operation(position, mishap) => {
                let Some(&operation) = self.operations(&rt.queue, store.as_deref()).get(usize::from(position)) else {
                    return;
                };
                match operation {
                    Operation::Store { number, slot } => {
                        // The other work of the broker goes on.
                        rt.aiming.rests_until = rested;
                        store.expect("the store has the request").hit(rt, (number, slot), mishap, lasts)
                    }
                    Operation::Request { wire } => hit_request(rt, network, clients, wire, mishap, lasts),
                    Operation::Disk { op, slot } => self.hit_disk(rt, machines, (op, slot), mishap, lasts),
                    Operation::Job { slot } => {
                        let host = &mut machines[broker_index];
                        host.computes_until = host.computes_until.max(rt.now + lasts);
                        host.recompresses_until = host.recompresses_until.max(host.computes_until);
                        rt.queue.reschedule(slot, rt.now + lasts);
                        "a background job hangs".to_owned()
                    }
                    Operation::Peer { to } => self.hit_link(rt, network, to, mishap, lasts),
                }
            }
        };
        rt.tally.fault("commit_point");
        let text = format!("fault: at the commit point `{point}` of broker {}, {effect}", broker_index + 1);
        rt.add_lasting_fault(broker_index, text, lasts);
    }

    /// A lost operation hangs while the others complete, until the machine loses power.
    fn hit_disk(
        self,
        rt: &mut Runtime,
        machines: &mut Machines,
        (op, slot): (OpId, usize),
        mishap: Mishap,
        lasts: u64,
    ) -> String {
        let Self { broker_index, incarnation, .. } = self;
        let host = &mut machines[broker_index];
        let can_fail = matches!(host.disk.in_flight(op), Some(DiskCommand::Write { .. } | DiskCommand::Sync { .. }));
        let mishap = if mishap == Mishap::Fails && !can_fail { Mishap::Hangs } else { mishap };
        if mishap == Mishap::Fails {
            host.fail_next = Some(lasts);
            host.fail_outside_journal = false;
            rt.queue.reschedule(slot, rt.now);
        } else {
            host.held_until = host.held_until.max(rt.now + lasts);
            rt.queue.reschedule(slot, rt.now + lasts);
        }
        if mishap == Mishap::IsLost {
            let at = rt.now + rt.aiming.rng.below(lasts.max(1));
            rt.queue.push(at, SimEvent::TargetedCrash { broker_index, incarnation });
        }
        format!("a disk operation {}", mishap.verb())
    }

    fn hit_link(self, rt: &mut Runtime, network: &mut Network, to: u32, mishap: Mishap, lasts: u64) -> String {
        let fault = network.new_fault_id();
        network.end_fault_after(rt, fault, lasts);
        if mishap != Mishap::Hangs {
            network.net.cut(fault, only(self.broker_index), only(to));
        }
        if mishap != Mishap::IsLost {
            network.net.cut(fault, only(to), only(self.broker_index));
        }
        let subject = match mishap {
            Mishap::Fails => "its messages to and from",
            Mishap::Hangs => "the responses of",
            Mishap::IsLost => "its messages to",
        };
        format!("{subject} broker {} are lost for {} ms", to + 1, lasts / 1_000)
    }
}

fn hit_request(
    rt: &mut Runtime,
    network: &mut Network,
    clients: &mut Clients,
    id: u64,
    mishap: Mishap,
    lasts: u64,
) -> String {
    let Some(wire) = network.wires.get_mut(&id) else { return "its connection has closed".to_owned() };
    let client = wire.client;
    match mishap {
        Mishap::Hangs => {
            wire.down.stall(rt.now + lasts);
            format!("its responses to client {client} are delayed for {} ms", lasts / 1_000)
        }
        // Client 0 creates the topics, and cannot restart.
        Mishap::IsLost if client > 0 => {
            clients.kill(rt, network, client, lasts / 4);
            format!("client {client} is killed")
        }
        Mishap::Fails | Mishap::IsLost => {
            network.break_wire(rt, id, false);
            format!("the connection of client {client} breaks")
        }
    }
}
