//! The named clients of a lab run, and the faults that strike them: kills, pauses and isolation.
//!
//! Only named clients trigger faults and are their targets. The clients that set up and read back the topics have no
//! name.

use std::collections::BTreeMap;

use tidelog_properties::Details;

use super::LabEvent;
use crate::network::connection::Direction;
use crate::network::{CLIENTS, EndpointSet, only};
use crate::recording::event::Process;
use crate::scenario::plan::IsolationDirection;
use crate::workload;
use crate::workload::program::Program;
use crate::world::{SimEvent, World};

/// The clients that the network can tell apart, less one for the operator.
const CLIENTS_MAX: usize = (EndpointSet::BITS - CLIENTS) as usize - 1;

#[derive(Debug, Default)]
pub(super) struct LabClients {
    /// The name of each named client, by its index. The instances of a consumer or process share one.
    names: BTreeMap<u32, String>,
    /// The indexes of the file's producers, in the file's order.
    producers: Vec<u32>,
    /// The position of each of the file's consumers in the ledger's subscribers.
    subscribers: BTreeMap<u32, usize>,
    /// The index of the client of the final read, once that has started.
    reader: Option<usize>,
    /// The paused clients, each with the end of its pause and the events that it has missed.
    paused: BTreeMap<u32, (u64, Vec<SimEvent>)>,
}

impl LabClients {
    pub(super) fn name(&self, client: u32) -> Option<&str> {
        self.names.get(&client).map(String::as_str)
    }

    pub(super) fn is_paused(&self, client: u32) -> bool {
        self.paused.contains_key(&client)
    }

    pub(super) fn named(&self, name: &str) -> impl Iterator<Item = u32> {
        self.names.iter().filter(move |(_, known)| *known == name).map(|(client, _)| *client)
    }
}

impl World {
    /// Adds a client that faults can name, at any time of a lab run. Returns its index, or `None` if the network has no
    /// room for it.
    pub(crate) fn add_lab_client(&mut self, name: &str, program: Box<dyn Program>) -> Option<u32> {
        if self.clients.len() >= CLIENTS_MAX {
            return None;
        }
        let client = self.clients.len() as u32;
        self.add_client(program, 1);
        self.lab_mut().clients.names.insert(client, name.to_owned());
        Some(client)
    }

    /// Starts the producers and consumers of the file.
    pub(super) fn add_declared_clients(&mut self) {
        let spec = self.lab().spec.clone();
        for named in workload::lab::programs(&spec, self.scenario.seed, &mut self.shared.lab) {
            let client = self.add_lab_client(&named.name, named.program).expect("a file has few enough clients");
            let clients = &mut self.lab_mut().clients;
            match named.subscriber {
                Some(subscriber) => drop(clients.subscribers.insert(client, subscriber)),
                None => clients.producers.push(client),
            }
        }
    }

    pub(super) fn wake_producers(&mut self) {
        for client in self.lab().clients.producers.clone() {
            if let Some(at) = self.clients[client as usize].program_alarm.set(self.now) {
                self.queue.push(at, SimEvent::ProgramWake { client, at });
            }
        }
    }

    pub(super) fn unready_client(&self) -> Option<Details> {
        self.clients.iter().position(|client| !client.program.ready()).map(|client| self.waiting_client(client))
    }

    pub(super) fn busy_client(&mut self) -> Option<Details> {
        self.clients.iter_mut().for_each(|client| client.program.drain());
        self.clients.iter().position(|client| !client.program.idle()).map(|client| self.waiting_client(client))
    }

    pub(super) fn start_final_read(&mut self) {
        // Only a run that may lose data gets here with a busy producer. A record that is acknowledged after the read
        // would count as lost.
        for (producer, client) in self.lab().clients.producers.clone().into_iter().enumerate() {
            if !self.clients[client as usize].program.idle() {
                self.shared.lab.abandon(producer, self.now);
                self.kill_client(client, u64::MAX);
            }
        }
        self.lab_mut().clients.reader = Some(self.clients.len());
        self.add_client(workload::lab::final_read(&self.spec_of_final_read(), self.scenario.seed), 1);
    }

    pub(super) fn busy_reader(&self) -> Option<Details> {
        let reader = self.lab().clients.reader?;
        (!self.clients[reader].program.idle()).then(|| self.waiting_client(reader))
    }

    pub(super) fn lagging_consumer(&self) -> Option<Details> {
        let mut consumers = self.lab().clients.subscribers.iter();
        let (client, _) = consumers.find(|(_, subscriber)| !self.shared.lab.has_caught_up(**subscriber))?;
        Some(self.waiting_client(*client as usize))
    }

    /// Adds a fault of a client to the timeline. `action` follows the client's name.
    pub(super) fn add_client_fault(&mut self, client: u32, action: &str, lasts: Option<u64>) {
        let name = tidelog_text::escape(self.lab().clients.name(client).unwrap_or_default()).to_string();
        let text = format!("client {client} ({name}) {action}");
        self.if_recording(|scope| scope.fault(Process::Client(client), &text, lasts));
        self.add_to_timeline_unrecorded(None, format!("fault: {text}"));
    }

    pub(super) fn kill_lab_client(&mut self, client: u32, down: u64) {
        self.tally.fault("client_kill");
        let name = tidelog_text::escape(self.lab().clients.name(client).unwrap_or_default()).to_string();
        let text = format!("fault: client {client} ({name}) is killed and restarts after {} ms", down / 1_000);
        self.add_to_timeline_unrecorded(None, text);
        if let Some(producer) = self.lab().clients.producers.iter().position(|producer| *producer == client) {
            self.shared.lab.abandon(producer, self.now);
        }
        self.kill_client(client, down);
        self.resume_client(client);
    }

    /// Suspends a client. Its connections stay open, and its clocks keep running.
    pub(super) fn pause_client(&mut self, client: u32, lasts: u64) {
        self.tally.fault("pause");
        self.add_client_fault(client, &format!("is paused for {} ms", lasts / 1_000), Some(lasts));
        let end = self.now + lasts;
        let (until, _) = self.lab_mut().clients.paused.entry(client).or_default();
        *until = end.max(*until);
        self.queue.push(end, SimEvent::Lab(LabEvent::ResumeClient { client }));
    }

    pub(super) fn isolate_client(&mut self, client: u32, direction: IsolationDirection, lasts: u64) {
        self.tally.fault("partition");
        self.add_client_fault(client, &format!("is cut off from the brokers for {} ms", lasts / 1_000), Some(lasts));
        let id = self.next_fault;
        self.next_fault += 1;
        let brokers = only(CLIENTS) - 1;
        if direction != IsolationDirection::Deaf {
            self.net.cut(id, only(CLIENTS + client), brokers);
        }
        if direction != IsolationDirection::Mute {
            self.net.cut(id, brokers, only(CLIENTS + client));
        }
        self.queue.push(self.now + lasts, SimEvent::EndFault { id });
    }

    /// Returns an event, unless it is for a paused client. That client gets it when it resumes.
    pub(in crate::world) fn unless_client_is_paused(&mut self, event: SimEvent) -> Option<SimEvent> {
        let Some(lab) = self.lab.as_mut().filter(|lab| !lab.clients.paused.is_empty()) else { return Some(event) };
        let client = match &event {
            SimEvent::ProgramWake { client, .. }
            | SimEvent::ClientWake { client, .. }
            | SimEvent::Refused { client, .. } => Some(*client),
            SimEvent::Connected { wire }
            | SimEvent::ClientHangsUp { wire }
            | SimEvent::Stream { wire, way: Direction::Down } => self.wires.get(wire).map(|wire| wire.client),
            _ => None,
        };
        let Some((_, missed)) = client.and_then(|client| lab.clients.paused.get_mut(&client)) else {
            return Some(event);
        };
        missed.push(event);
        None
    }

    pub(super) fn resume_client_if_due(&mut self, client: u32) {
        if self.lab().clients.paused.get(&client).is_some_and(|(until, _)| *until <= self.now) {
            self.resume_client(client);
        }
    }

    fn resume_client(&mut self, client: u32) {
        let (_, missed) = self.lab_mut().clients.paused.remove(&client).unwrap_or_default();
        missed.into_iter().for_each(|event| self.queue.push(self.now, event));
    }

    /// Resumes the paused clients, and restarts those that are down.
    pub(super) fn restore_clients(&mut self) {
        for client in 0..self.clients.len() as u32 {
            self.resume_client(client);
            self.restart_client(client, self.clients[client as usize].incarnation);
        }
    }
}
