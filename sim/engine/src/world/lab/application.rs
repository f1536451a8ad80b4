//! The user's application in a lab run: the clients outside the simulator, or the processes of a Rust test.
//!
//! An application may send any request, and may itself be wrong. The oracles that compare requests with responses
//! assume the simulator's own clients: their assignors, timeouts, topics and record values. They would blame tidelog
//! for what the application does, so they do not see its traffic, and only [`INDEPENDENT_ORACLES`] stay on.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_properties::{DetailedViolation, Details, Fact, Stamp, Subject};
use tidelog_protocol::id::ConnId;
use tidelog_protocol::kafka::{ApiKey, RequestBody};

use super::measurements::FiredFault;
use super::witness::processes::explain_deaths;
use super::{LabRun, Stage};
use crate::oracle::Oracles;
use crate::recording::key_events::fault_fact;
use crate::scenario::lab::LabSpec;
use crate::workload::program::Program;
use crate::world::clients::Clients;
use crate::world::machines::Machines;
use crate::world::network::Network;
use crate::world::runtime::Runtime;
use crate::world::{SimEvent, World};

/// The oracles that hold whatever other clients do. `history` and `progress` concern the file's own producers and
/// consumers, and last until the application interferes with those.
const INDEPENDENT_ORACLES: &[&str] =
    &["consensus", "responses", "readiness", "disks", "identity", "audit", "bulk", "history", "progress"];

/// The requests with which an application can remove the records or offsets of the file's clients, or hold them up.
const INTERFERING: [ApiKey; 10] = [
    ApiKey::DeleteTopics,
    ApiKey::DeleteRecords,
    ApiKey::AlterConfigs,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::DeleteGroups,
    ApiKey::OffsetDelete,
    ApiKey::CreateAcls,
    ApiKey::AlterClientQuotas,
    ApiKey::WriteTxnMarkers,
    ApiKey::AddRaftVoter,
];

/// The most faults that the report of a failure names as facts.
const FAULT_FACTS_MAX: usize = 4;

/// A failure of the application, which becomes a failed expectation.
#[derive(Clone, Debug)]
pub(crate) struct ApplicationFailure {
    /// Identifies the failure while the run is shrunk.
    pub(crate) name: String,
    pub(crate) message: String,
    pub(crate) details: Details,
}

#[derive(Debug, Default)]
pub(super) struct Application {
    clients: BTreeSet<u32>,
    /// The connections of those clients, by broker index and incarnation.
    connections: BTreeSet<(u32, u64, ConnId)>,
    /// The processes that start with the experiment, each with its name.
    processes: Vec<(String, Box<dyn Program>)>,
    /// The client that starts with the final read.
    observer: Option<Box<dyn Program>>,
    /// Its index, once it has started.
    observer_index: Option<usize>,
    /// The consumer groups that it has joined. A report shows their events.
    groups: BTreeSet<String>,
    /// The groups and transactional ids whose coordinator any client has looked up, with their key types.
    pub(super) coordinated: BTreeSet<(i8, String)>,
    /// What a client has noticed of a fault, by the fault's position among those that have fired.
    noticed: BTreeMap<usize, Fact>,
    /// Whether it may have changed what the file's own clients see.
    has_interfered: bool,
    pub(super) failures: Vec<(String, DetailedViolation)>,
}

impl LabRun {
    /// Like [`LabRun::add_client`], for a client of the application.
    pub(super) fn add_application_client(
        &mut self,
        rt: &mut Runtime,
        network: &mut Network,
        clients: &mut Clients,
        name: &str,
        program: Box<dyn Program>,
    ) -> Option<u32> {
        let client = self.add_client(rt, network, clients, name, program)?;
        self.application.as_mut()?.clients.insert(client);
        Some(client)
    }

    /// Adds a client that works for the application's faults. It has no name, so it triggers none.
    pub(super) fn add_helper(
        &mut self,
        rt: &mut Runtime,
        network: &mut Network,
        clients: &mut Clients,
        program: Box<dyn Program>,
    ) -> u32 {
        let client = clients.add(rt, network, program, 1);
        if let Some(application) = &mut self.application {
            application.clients.insert(client);
        }
        client
    }

    /// Starts the programs of the application that belong to a stage.
    pub(super) fn start_application(
        &mut self,
        rt: &mut Runtime,
        network: &mut Network,
        clients: &mut Clients,
        stage: Stage,
    ) {
        let Some(application) = self.application.as_mut() else { return };
        match stage {
            Stage::CreatingTopics => {
                self.start_registry(rt, network, clients);
                self.start_record_writer(rt, network, clients);
            }
            Stage::Running => {
                for (name, program) in std::mem::take(&mut application.processes) {
                    self.add_application_client(rt, network, clients, &name, program)
                        .expect("a test has few enough processes");
                }
            }
            Stage::Reading => {
                if let Some(observer) = application.observer.take() {
                    application.observer_index = Some(clients.add(rt, network, observer, 1) as usize);
                }
                // A transaction that the application has left open holds up the read until it times out.
                self.deadline += self.spec.cluster.settings.transactions.timeout_max.0;
            }
            _ => {}
        }
    }

    pub(super) fn busy_observer(&self, clients: &Clients) -> Option<Details> {
        let observer = self.application.as_ref()?.observer_index?;
        (!clients.all[observer].program.idle()).then(|| clients.waiting_client(observer))
    }

    pub(crate) fn is_application_client(&self, client: u32) -> bool {
        self.application.as_ref().is_some_and(|it| it.clients.contains(&client))
    }

    pub(crate) fn note_application_connection(
        &mut self,
        machines: &Machines,
        client: u32,
        broker_index: u32,
        conn: ConnId,
    ) {
        let incarnation = machines[broker_index].incarnation;
        if let Some(application) = self.application.as_mut().filter(|it| it.clients.contains(&client)) {
            application.connections.insert((broker_index, incarnation, conn));
        }
    }

    /// Whether a connection of a running broker is the application's, and so hidden from the oracles.
    pub(crate) fn is_application_connection(&self, machines: &Machines, broker_index: u32, conn: ConnId) -> bool {
        let key = || (broker_index, machines[broker_index].incarnation, conn);
        self.application.as_ref().is_some_and(|it| it.connections.contains(&key()))
    }

    /// Notes the application's groups, and stops checking the file's own clients once it can have changed what they
    /// see. A record that it deletes is not lost, and one that it writes back to its topic is no duplicate.
    pub(super) fn on_application_request(&mut self, oracles: &mut Oracles, client: u32, request: &RequestBody) {
        if let (RequestBody::FindCoordinator(find), Some(application)) = (request, &mut self.application) {
            let keys = find.coordinator_keys.iter().chain([&find.key]).filter(|key| !key.is_empty());
            application.coordinated.extend(keys.map(|key| (find.key_type, key.clone())));
        }
        if !self.is_application_client(client) {
            return;
        }
        let joined = match request {
            RequestBody::JoinGroup(join) => Some(&join.group_id),
            RequestBody::ConsumerGroupHeartbeat(heartbeat) => Some(&heartbeat.group_id),
            RequestBody::ShareGroupHeartbeat(heartbeat) => Some(&heartbeat.group_id),
            _ => None,
        };
        if let (Some(group), Some(application)) = (joined, self.application.as_mut()) {
            application.groups.insert(group.clone());
        }
        let spec = &self.spec;
        let has_producer = |topic: &str| spec.producers.iter().any(|it| spec.topics[it.topic].name == topic);
        let has_group = |group: &String| spec.consumers.iter().any(|it| it.group_id() == Some(group));
        let has_id =
            |id: &str| spec.producers.iter().flat_map(|it| &it.transactions).any(|it| it.config.transactional_id == id);
        let interferes = match request {
            RequestBody::Produce(produce) => produce.topic_data.iter().any(|topic| has_producer(&topic.name)),
            RequestBody::AlterShareGroupOffsets(alter) => has_group(&alter.group_id),
            RequestBody::DeleteShareGroupOffsets(delete) => has_group(&delete.group_id),
            RequestBody::InitProducerId(init) => init.transactional_id.as_deref().is_some_and(has_id),
            other => joined.is_some_and(has_group) || INTERFERING.contains(&other.api_key()),
        };
        if interferes && self.application.as_mut().is_some_and(|it| !std::mem::replace(&mut it.has_interfered, true)) {
            oracles.disable(&["history", "progress", "too-few-copies", "owners", "shares"]);
        }
    }

    pub(super) fn has_application_interfered(&self) -> bool {
        self.application.as_ref().is_some_and(|it| it.has_interfered)
    }

    /// Returns the settings for the final read. It skips the topics that only the application writes, and the
    /// partitions that the application may have deleted.
    pub(super) fn spec_of_final_read(&self) -> LabSpec {
        let mut spec = self.spec.clone();
        spec.allow_data_loss |= self.has_application_interfered();
        for (position, topic) in spec.topics.iter_mut().enumerate() {
            if self.application.as_ref().is_some() && spec.producers.iter().all(|producer| producer.topic != position) {
                topic.partitions = 0;
            }
        }
        spec
    }

    /// Prepares for the kill of a client. Returns true if its program puts the kill off until its next call.
    pub(super) fn defers_kill(
        &self,
        rt: &mut Runtime,
        clients: &mut Clients,
        client: u32,
        down: u64,
        is_seeded: bool,
    ) -> bool {
        let state = &mut clients.all[client as usize];
        if !(is_seeded && state.program.defer_kill(rt.now, down)) {
            clients.shared.outside.close_all_of(client);
            return false;
        }
        if let Some(at) = state.program_alarm.set(rt.now) {
            rt.queue.push(at, SimEvent::ProgramWake { client, at });
        }
        rt.tally.fault("client_kill");
        self.add_client_fault(rt, client, "will be killed before its next call", None);
        true
    }

    /// Adds a client's view of the fault that has just fired to the timeline, and to the report of a failure.
    pub(super) fn note_effect(&mut self, rt: &mut Runtime, client: u32, action: &str) {
        self.add_client_fault(rt, client, action, None);
        let name = tidelog_text::escape(self.clients.name(client).unwrap_or_default());
        let fact = Stamp::client(rt.now, client.into()).fact(format!("Fault: client {client} ({name}) {action}"));
        if let (Some(application), Some(latest)) = (&mut self.application, self.faults.fired.len().checked_sub(1)) {
            application.noticed.insert(latest, fact);
        }
    }

    pub(super) fn add_failure(&mut self, rt: &Runtime, clients: &Clients, failure: ApplicationFailure) {
        let ApplicationFailure { name, message, mut details } = failure;
        let deaths = explain_deaths(&self.requests, clients);
        if !deaths.observed.is_empty() {
            details.observed = details.observed.trim_end_matches('.').to_owned() + &deaths.observed;
        }
        // The facts of a Rust application are its own calls.
        let deaths = if self.outside.is_some() { deaths } else { Details::default() };
        let fired = self.faults.fired.iter().enumerate().rev().take(FAULT_FACTS_MAX);
        let fact = |(index, fired): (usize, &FiredFault)| {
            let noticed = self.application.as_ref().and_then(|it| it.noticed.get(&index).cloned());
            noticed.unwrap_or_else(|| fault_fact(fired.at, &fired.label))
        };
        let mut facts: Vec<Fact> = fired.map(fact).collect();
        facts.extend(self.life_cycle.kills.last().cloned());
        let end = Fact::new(rt.now, &message);
        // The page then shows the elections of these partitions beside the application's requests.
        let partitions = self
            .spec
            .topics
            .iter()
            .flat_map(|topic| (0..topic.partitions).map(|index| Subject::Partition(topic.name.clone(), index)));
        let partitions: Vec<Subject> = partitions.collect();
        let Some(application) = self.application.as_mut() else { return };
        let clients = application.clients.iter().filter(|client| self.clients.name(**client).is_some());
        let clients = clients.map(|client| Subject::Client((*client).into()));
        let groups = application.groups.iter().cloned().map(Subject::ConsumerGroup);
        let details = details.about(groups).about(clients).about(deaths.subjects).about(partitions);
        let details = details.facts(deaths.facts).facts(facts).fact(end);
        application.failures.push((name, DetailedViolation::new("expectation", message + ".", details)));
    }
}

impl World {
    /// Adds an application to a lab run that has not started.
    pub(crate) fn add_application(
        &mut self,
        processes: Vec<(String, Box<dyn Program>)>,
        observer: Option<Box<dyn Program>>,
    ) {
        self.cluster.oracles.disable_all_except(INDEPENDENT_ORACLES);
        LabRun::of(&mut self.lab).application = Some(Application { processes, observer, ..Application::default() });
    }

    /// Whether the experiment's clock has started.
    pub(crate) fn has_started(&self) -> bool {
        self.lab().stage >= Stage::Running
    }

    /// Records a failure of the application, which [`World::outcome`] reports unless tidelog itself has failed.
    pub(crate) fn fail_application(&mut self, failure: ApplicationFailure) {
        LabRun::of(&mut self.lab).add_failure(&self.cluster.rt, &self.cluster.clients, failure);
    }
}
