//! Carries the brokers' requests to the object store, and injects its faults.
//!
//! As on a real host, each command gets one attempt. Its effect and its response are separate events, so a command can
//! take effect after it has failed, or after its broker has crashed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tidelog_broker::broker::Inspection;
use tidelog_broker::effect::Input;
use tidelog_broker::object_store::names::Kind;
use tidelog_broker::object_store::{StoreCommand, StoreError, StoreHealth, StoreOutput, StoreResult};
use tidelog_protocol::id::{NodeId, OpId};
use tidelog_protocol::rng::Rng;

use super::bit_flips::flip;
use super::diverged_store::Divergence;
use crate::disturbances::Disturbance;
use crate::machine::command_host;
use crate::machine::host::Host;
use crate::machine::store::ObjectStore;
use crate::oracle::{Oracles, StoreChange};
use crate::random::streams;
use crate::report::objects::{ObjectName, describe_command, describe_object};
use crate::report::trace;
use crate::scenario::aim::Mishap;
use crate::scenario::{SECOND, Scenario, TieringSpec};
use crate::workload::backup_store::SharedBackups;
use crate::workload::write_probe;
use crate::world::clients::Clients;
use crate::world::machines::Machines;
use crate::world::runtime::Runtime;
use crate::world::{Phase, SimEvent};

/// The interval at which outages and failed mounts begin and end, in microseconds.
const POLL_INTERVAL: u64 = SECOND / 10;
/// The longest time until a slow request completes, or one fails in an outage.
const SLOW_MAX: u64 = SECOND;
/// The longest time until a failed or held request takes effect.
const LATE_MAX: u64 = 4 * SECOND;
/// The longest outage, and the longest time for which a broker has its own store.
const OUTAGE_MAX: u64 = 3 * SECOND;
/// The share of chunks, per thousand, beside which someone else stores an object.
const FOREIGN_OBJECTS: u64 = 20;

#[derive(Debug)]
pub(crate) enum StoreEvent {
    /// The request with this number reaches the store.
    Arrive(u64),
    Respond {
        broker_index: u32,
        incarnation: u64,
        op: OpId,
        result: Box<StoreResult>,
    },
    Poll,
}

/// A command that has not reached the store yet.
#[derive(Debug)]
struct Request {
    broker_index: u32,
    /// The incarnation and the operation that await the response, unless they have got an error instead.
    waiter: Option<(u64, OpId)>,
    command: StoreCommand,
    is_for_own_store: bool,
    is_held: bool,
    /// Whether an object is gone from the folder that it lists.
    loses_object: bool,
}

/// The store that one broker has while its mount has failed.
#[derive(Debug, Default)]
struct Mount {
    /// Until this time, the broker's requests go to `own_store`.
    unmounted_until: u64,
    own_store: ObjectStore,
}

#[derive(Debug)]
pub(crate) struct Store {
    spec: TieringSpec,
    pub(crate) rng: Rng,
    shared: ObjectStore,
    mounts: Vec<Mount>,
    requests: BTreeMap<u64, Request>,
    last_number: u64,
    /// Whether a broker has uploaded a chunk. Until then, no broker can tell a failed mount from a corrected setting.
    has_uploads: bool,
    divergence: Divergence,
    has_final_outage_begun: bool,
    has_final_outage_ended: bool,
    /// The folders whose summary a broker has read, after which the replicas may drop their copies at any time.
    verified: BTreeSet<String>,
}

impl Store {
    pub(crate) fn new(scenario: &Scenario) -> Option<Box<Self>> {
        Some(Box::new(Self {
            spec: scenario.variations.tiering?,
            rng: Rng::stream(scenario.seed, &[streams::TIERING, 1]),
            shared: ObjectStore::default(),
            mounts: (0..scenario.nodes()).map(|_| Mount::default()).collect(),
            requests: BTreeMap::new(),
            last_number: 0,
            has_uploads: false,
            divergence: Divergence::None,
            has_final_outage_begun: false,
            has_final_outage_ended: false,
            verified: BTreeSet::new(),
        }))
    }

    /// Returns how often a broker would fill its cache to read every stored object once.
    pub(crate) fn cache_fills(&self) -> u64 {
        let stored_bytes: u64 = self.shared.objects.values().map(|bytes| bytes.len() as u64).sum();
        // One read may exceed the limit, so even the smallest cache holds a block.
        stored_bytes / self.spec.cache_bytes.max(self.spec.block_bytes.into())
    }

    /// Draws whether a fault with this share hits, and counts it.
    fn hits(&mut self, rt: &mut Runtime, fault: &str, per_mille: u64) -> bool {
        let hits = rt.phase == Phase::Faults && self.rng.per_mille(per_mille);
        if hits {
            rt.tally.fault(fault);
        }
        hits
    }

    fn one_way(&mut self) -> u64 {
        self.rng.between(self.spec.latency_min, self.spec.latency_max).div_ceil(2)
    }

    /// Begins a command that a broker issues at the time `at`.
    pub(crate) fn issue(
        &mut self,
        rt: &mut Runtime,
        oracles: &mut Oracles,
        host: &Host,
        at: u64,
        op: OpId,
        command: StoreCommand,
    ) {
        let broker_index = host.index;
        let node = NodeId(broker_index + 1);
        rt.digest.word(op.0);
        trace::store_command(&mut rt.digest, &command);
        rt.trace_line(Some(broker_index), || format!("  store {op:?}: {}", describe_command(&command)));
        oracles.notify(rt.now, node, |oracle, cx| oracle.on_store_command(cx, host, &command));
        let incarnation = host.incarnation;
        let is_cut = rt.now < host.store_cut_until;
        let is_for_own_store = rt.now < self.mounts[broker_index as usize].unmounted_until;
        let delay = host.store_delays.iter().rfind(|(_, until)| rt.now < *until).map_or(0, |(delay, _)| *delay);
        let mut arrival = at + self.one_way() + delay;
        if self.hits(rt, "store_delay", self.spec.delays) {
            arrival += self.rng.below(SLOW_MAX);
        }
        let is_held = !is_cut && self.hits(rt, "store_hold", self.spec.holds);
        let fails = is_cut || self.hits(rt, "store_error", self.spec.errors) || (is_held && self.rng.per_mille(500));
        if fails {
            let failed_at = arrival + self.rng.below(2) * self.rng.below(SLOW_MAX);
            rt.disturbances.add(Disturbance::StoreFailure(node), failed_at);
            let result = Box::new(Err(StoreError::Failed("the connection was reset".to_owned())));
            rt.queue.push(failed_at, SimEvent::Store(StoreEvent::Respond { broker_index, incarnation, op, result }));
            if is_cut || (!is_held && self.rng.per_mille(500)) {
                return;
            }
            arrival += self.rng.below(2) * self.rng.below(LATE_MAX);
        }
        if is_held {
            arrival = (at + LATE_MAX).min(rt.scenario.chaos).max(arrival);
            let text = format!("fault: broker {node}'s request to {} is held", describe_command(&command));
            rt.add_lasting_fault(broker_index, text + " until a leader changes", arrival - rt.now);
        }
        self.last_number += 1;
        let waiter = (!fails).then_some((incarnation, op));
        self.requests.insert(
            self.last_number,
            Request { broker_index, waiter, command, is_for_own_store, is_held, loses_object: false },
        );
        rt.queue.push(arrival, SimEvent::Store(StoreEvent::Arrive(self.last_number)));
    }

    /// Whether a broker waits for the response to a request that has not reached the store.
    pub(crate) fn is_awaited_by(&self, number: u64, broker_index: u32) -> bool {
        self.requests
            .get(&number)
            .is_some_and(|it| it.broker_index == broker_index && it.waiter.is_some() && !it.is_held)
    }

    /// Injects a fault into such a request, whose arrival is in `slot` of the queue. Returns a clause that describes it.
    pub(crate) fn hit(&mut self, rt: &mut Runtime, (number, slot): (u64, usize), mishap: Mishap, lasts: u64) -> String {
        let request = self.requests.get_mut(&number).expect("the request is in flight");
        let broker_index = request.broker_index;
        let text = format!("its request to {} {}", describe_command(&request.command), mishap.verb());
        if mishap == Mishap::IsLost && matches!(request.command, StoreCommand::List { .. }) {
            request.loses_object = true;
            return format!("an object may be gone before its request to {}", describe_command(&request.command));
        }
        if mishap != Mishap::Hangs
            && let Some((incarnation, op)) = request.waiter.take()
        {
            rt.disturbances.add(Disturbance::StoreFailure(NodeId(broker_index + 1)), rt.now);
            let result = Box::new(Err(StoreError::Failed("the connection was reset".to_owned())));
            rt.queue.push(rt.now, SimEvent::Store(StoreEvent::Respond { broker_index, incarnation, op, result }));
        }
        match mishap {
            Mishap::IsLost => _ = self.requests.remove(&number),
            Mishap::Fails | Mishap::Hangs => rt.queue.reschedule(slot, rt.now + lasts),
        }
        text
    }

    /// Releases the held requests soon, so that they meet those of a new leader.
    pub(crate) fn on_elected(&mut self, rt: &mut Runtime) {
        for (number, request) in self.requests.iter_mut().filter(|(_, request)| request.is_held) {
            request.is_held = false;
            rt.tally.mark("store_request_held_past_election");
            rt.queue.push(rt.now + self.rng.below(SLOW_MAX / 2), SimEvent::Store(StoreEvent::Arrive(*number)));
        }
    }

    pub(crate) fn on_event(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        clients: &mut Clients,
        oracles: &mut Oracles,
        event: StoreEvent,
    ) {
        match event {
            StoreEvent::Arrive(number) => {
                self.requests.remove(&number).into_iter().for_each(|it| self.serve(rt, machines, oracles, it))
            }
            StoreEvent::Respond { broker_index, incarnation, op, result } => {
                let input = Input::StoreDone { op, result: *result };
                machines.deliver(rt, broker_index, incarnation, input);
            }
            StoreEvent::Poll => {
                rt.queue.push(rt.now + POLL_INTERVAL, SimEvent::Store(StoreEvent::Poll));
                self.poll_divergence(rt, machines, clients, oracles);
                self.poll(rt, machines, clients, oracles);
            }
        }
    }

    fn serve(&mut self, rt: &mut Runtime, machines: &mut Machines, oracles: &mut Oracles, request: Request) {
        let Request { broker_index, waiter, command, is_for_own_store, loses_object, .. } = request;
        let node = NodeId(broker_index + 1);
        let page_len = self.rng.between(self.spec.page_len / 3, self.spec.page_len) as usize;
        let mut result = if is_for_own_store {
            if let StoreCommand::Put { name, bytes } = &command {
                notify(rt, oracles, node, StoreChange::PutElsewhere(name, bytes));
            }
            self.mounts[broker_index as usize].own_store.execute(&command, page_len)
        } else if let StoreCommand::Put { name, bytes } = &command
            && !bytes.is_empty()
            && !self.shared.objects.contains_key(name)
            && self.hits(rt, "damaged_upload", self.spec.damaged_uploads)
        {
            // The host reads the object back. On a server, its attempt to repair it fails, so the damaged one stays.
            // A store whose mount can go is a folder, in which a file gets its name only after it was read back.
            let mut damaged = bytes.to_vec();
            damaged[self.rng.below(bytes.len() as u64) as usize] ^= 0x10;
            if self.spec.own_stores == 0 {
                self.shared.objects.insert(name.clone(), damaged.into());
            }
            notify(rt, oracles, node, StoreChange::PutElsewhere(name, bytes));
            rt.disturbances.add(Disturbance::StoreFailure(node), rt.now);
            Err(StoreError::Failed("the stored object differs from the upload".to_owned()))
        } else {
            self.before_shared_command(rt, oracles, &machines[broker_index], &command, loses_object);
            self.shared.execute(&command, page_len)
        };
        let is_awaited = waiter.is_some_and(|(incarnation, _)| machines[broker_index].alive(incarnation).is_some());
        if !is_awaited && matches!(command, StoreCommand::Put { .. } | StoreCommand::Delete { .. }) {
            rt.tally.mark("store_changed_late");
        }
        let Some((incarnation, op)) = waiter else { return };
        let at = rt.now + self.one_way();
        if let (StoreCommand::Get { name, range }, Ok(StoreOutput::Read(bytes))) = (&command, &mut result)
            && (range.is_some() || name.ends_with(".chunk"))
            && self.hits(rt, "store_damaged_response", self.spec.damaged_responses)
        {
            *bytes = self.damage(name, bytes);
            rt.disturbances.add(Disturbance::StoreFailure(node), at);
        }
        if matches!(&command, StoreCommand::Get { name, range: Some(_) } if name.ends_with(".chunk")) {
            rt.disturbances.add(Disturbance::Download, at);
        }
        if is_for_own_store {
            rt.disturbances.add(Disturbance::StoreFailure(node), at);
        } else if result == Err(StoreError::Missing) {
            rt.disturbances.add(Disturbance::ObjectGone(node), at);
        }
        let result = Box::new(result);
        rt.queue.push(at, SimEvent::Store(StoreEvent::Respond { broker_index, incarnation, op, result }));
    }

    /// Reports a command's change to the oracles and the timeline, and lets others change the store first.
    fn before_shared_command(
        &mut self,
        rt: &mut Runtime,
        oracles: &mut Oracles,
        host: &Host,
        command: &StoreCommand,
        loses_object: bool,
    ) {
        let broker_index = host.index;
        let node = NodeId(broker_index + 1);
        let kind = |name: &str| ObjectName::parse(name).map(|parsed| parsed.object.kind);
        match command {
            StoreCommand::Put { name, bytes } => {
                notify(rt, oracles, node, StoreChange::Put(name, bytes));
                if matches!(kind(name), Some(Kind::Chunk(_))) {
                    self.has_uploads = true;
                    if self.rng.per_mille(FOREIGN_OBJECTS) {
                        self.shared.objects.insert(format!("{name}.bak"), bytes.clone());
                    }
                } else if !self.shared.objects.contains_key(name) {
                    let text = format!("broker {node} stores {}", describe_object(name));
                    rt.add_to_timeline(Some(broker_index), text);
                }
            }
            StoreCommand::Delete { name } => {
                if !self.divergence.forget(name) && !self.shared.objects.contains_key(name) {
                    return;
                }
                if matches!(kind(name), Some(Kind::Summary(_))) {
                    let text = format!("broker {node} deletes {}", describe_object(name));
                    rt.add_to_timeline(Some(broker_index), text);
                }
                notify(rt, oracles, node, StoreChange::Deleted(name));
            }
            // Only a verification or an audit lists the folder of a segment.
            StoreCommand::List { prefix, .. } if kind(&format!("{prefix}start")).is_some() => {
                let odds = if loses_object { 1_000 } else { self.spec.lifecycle_deletions };
                self.maybe_lose_object(rt, oracles, host, prefix, odds);
            }
            _ => {}
        }
    }

    /// Answers the reads of the backup commands.
    pub(crate) fn serve_backups(&mut self, backups: &mut SharedBackups) {
        for (command, result) in backups.remote.values_mut() {
            result.get_or_insert_with(|| command_host::request(&mut self.shared, command));
        }
    }

    /// Deletes or damages an object of a segment, at the last moment at which the leader must notice it.
    fn maybe_lose_object(&mut self, rt: &mut Runtime, oracles: &mut Oracles, host: &Host, folder: &str, odds: u64) {
        if !self.verified.insert(folder.to_owned()) {
            return;
        }
        let later = self.shared.objects.range(folder.to_owned()..).map(|(name, _)| name);
        let names: Vec<String> = later.take_while(|name| name.starts_with(folder)).cloned().collect();
        let Some(name) = self.rng.pick(&names) else { return };
        // In any other state, the listing is that of an audit, which lets no copy go and reads no chunk.
        let health = host.process.as_ref().map(|process| process.broker.inspect().store_health());
        let may_rot = health == Some(StoreHealth::Usable) && self.spec.rotten_objects > 0;
        let mut bytes = self.shared.objects[name].to_vec();
        let text = if self.hits(rt, "lifecycle_deletion", odds) {
            self.shared.objects.remove(name);
            format!("fault: a lifecycle rule deletes {}", describe_object(name))
        } else if may_rot && !bytes.is_empty() && self.hits(rt, "rotten_object", self.spec.rotten_objects) {
            flip(&mut self.rng, &mut bytes);
            self.shared.objects.insert(name.clone(), bytes.into());
            rt.disturbances.add(Disturbance::StoreFailure(NodeId(host.index + 1)), rt.now);
            format!("fault: a bit flips in {}", describe_object(name))
        } else {
            return;
        };
        self.divergence.forget(name);
        rt.add_lasting_fault(host.index, text, 0);
        notify(rt, oracles, NodeId(host.index + 1), StoreChange::Expired(name));
    }

    fn damage(&mut self, name: &str, bytes: &Bytes) -> Bytes {
        let mut damaged = bytes.to_vec();
        let at = self.rng.below(damaged.len().max(1) as u64) as usize;
        match self.rng.below(4) {
            0 => damaged.truncate(at),
            1 => damaged.push(0),
            2 => return self.shared.objects.get(name).cloned().unwrap_or_default(),
            _ => damaged.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 0x10),
        }
        damaged.into()
    }

    /// Lets the store diverge from the cluster, and calls the operator if it needs a takeover.
    fn poll_divergence(&mut self, rt: &mut Runtime, machines: &Machines, clients: &mut Clients, oracles: &mut Oracles) {
        let brokers = machines.hosts.iter().filter_map(|host| Some(host.process.as_ref()?.broker.inspect()));
        let current = brokers.clone().filter_map(Inspection::store_count).max_by_key(|count| count.number);
        let is_ahead = brokers.map(Inspection::store_health).any(|health| health == StoreHealth::Ahead);
        clients.shared.is_store_ahead = is_ahead;
        self.divergence.poll(rt, oracles, &mut self.shared, &mut self.rng, current);
        // No counter can show what has happened before its first count.
        if rt.phase != Phase::Faults || !matches!(self.divergence, Divergence::None) || current.is_none() || is_ahead {
            return;
        }
        if self.rng.per_mille(odds(self.spec.outdated_stores)) {
            self.divergence = Divergence::copy(rt, &self.shared, &mut self.rng);
        } else if self.rng.per_mille(odds(self.spec.foreign_counts)) {
            self.divergence = Divergence::count(rt, oracles, &mut self.shared, &mut self.rng);
        }
    }

    /// Begins outages and failed mounts, none of which outlasts the other faults.
    fn poll(&mut self, rt: &mut Runtime, machines: &mut Machines, clients: &Clients, oracles: &mut Oracles) {
        if rt.phase != Phase::Faults {
            return self.poll_final_outage(rt, machines, clients);
        }
        let broker_index = self.rng.below(self.mounts.len() as u64) as u32;
        let node = NodeId(broker_index + 1);
        let until = (rt.now + self.rng.between(POLL_INTERVAL, OUTAGE_MAX)).min(rt.scenario.chaos);
        let lasts = until.saturating_sub(rt.now);
        if self.hits(rt, "store_outage", odds(self.spec.outages)) {
            let is_total = self.rng.per_mille(500);
            let cut = machines.hosts.iter_mut().filter(|host| is_total || host.index == broker_index);
            cut.for_each(|host| host.store_cut_until = until);
            let subject = if is_total { "all brokers".to_owned() } else { format!("broker {node}") };
            let text = format!("fault: {subject} cannot reach the object store for {} ms", lasts / 1_000);
            rt.add_lasting_fault(broker_index, text, lasts);
        } else if self.has_uploads && self.hits(rt, "own_store", odds(self.spec.own_stores)) {
            let mount = &mut self.mounts[broker_index as usize];
            if mount.unmounted_until < rt.now {
                mount.own_store = ObjectStore::default();
            }
            mount.unmounted_until = until;
            rt.disturbances.add(Disturbance::OwnStore, until);
            notify(rt, oracles, node, StoreChange::Unmounted);
            let text = format!("fault: broker {node} has an object store of its own for {} ms", lasts / 1_000);
            rt.add_lasting_fault(broker_index, text, lasts);
        }
    }

    /// Keeps the store away until the brokers are ready and every partition has accepted a write.
    ///
    /// A failed mount has not ended for its broker until that has read the marker again. Moves to it rightly wait until
    /// then, so its outage begins afterwards.
    fn poll_final_outage(&mut self, rt: &mut Runtime, machines: &mut Machines, clients: &Clients) {
        if self.has_final_outage_ended {
            return;
        }
        let Phase::Settling { quiet_from, .. } = rt.phase else {
            // The clients have finished since the last poll.
            self.has_final_outage_ended = true;
            return machines.hosts.iter_mut().for_each(|host| host.store_cut_until = 0);
        };
        if !self.spec.final_outage {
            return;
        }
        for (host, mount) in machines.hosts.iter_mut().zip(&self.mounts) {
            let health = host.process.as_ref().map(|process| process.broker.inspect().store_health());
            let is_remounting = mount.unmounted_until > 0 && health == Some(StoreHealth::MarkerMissing);
            host.store_cut_until = if is_remounting { 0 } else { u64::MAX };
        }
        if !std::mem::replace(&mut self.has_final_outage_begun, true) {
            rt.tally.fault("store_outage");
            rt.add_to_timeline(None, "fault: no broker can reach the object store until writes succeed".to_owned());
        }
        let is_probing = clients.all.iter().any(|it| it.program.label() == write_probe::LABEL && !it.program.idle());
        if is_probing || machines.stuck_brokers().is_some() {
            return;
        }
        self.has_final_outage_ended = true;
        machines.hosts.iter_mut().for_each(|host| host.store_cut_until = 0);
        rt.tally.mark("written_during_store_outage");
        rt.add_to_timeline(None, "the brokers can reach the object store again".to_owned());
        rt.phase = Phase::Settling { deadline: rt.now + rt.scenario.settle, quiet_from };
    }
}

/// Returns the share of polls, per thousand, at which a fault with this mean interval begins.
fn odds(interval: u64) -> u64 {
    (POLL_INTERVAL * 1_000).checked_div(interval).unwrap_or(0)
}

fn notify(rt: &Runtime, oracles: &mut Oracles, node: NodeId, change: StoreChange<'_>) {
    oracles.notify(rt.now, node, |oracle, cx| oracle.on_store_change(cx, change));
}
