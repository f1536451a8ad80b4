//! The settings of a lab run, read from a lab file.
//!
//! Unlike a drawn [`Scenario`], they are the same for every seed: a seed changes only timing.

mod application;
pub(crate) mod bad_records;
pub(crate) mod clients;
pub(crate) mod cluster;
pub(crate) mod document;
pub(crate) mod error;
pub(crate) mod faults;
pub(crate) mod life;
pub(crate) mod load;
pub(crate) mod measures;
mod policies;
pub(crate) mod processes;
pub(crate) mod racks;
pub(crate) mod scaling;
pub(crate) mod section;
pub(crate) mod values;

use tidelog_protocol::kafka::ApiKey;

use clients::{CLIENTS_MAX, Consumer, Producer};
use cluster::{Cluster, PARTITIONS_MAX, Topic};
use document::Item;
use error::{LabError, quoted, suggestion};
use faults::{Action, Context, LabFault, LabTarget, Trigger};
use measures::Expectation;
use processes::ProcessSpec;
use racks::Racks;
use scaling::Change;
use section::{EffectiveSettings, Section};
use values::HOUR;

use super::{SECOND, ScalingSpec, Scenario, TopicSpec, no_timestamp_limit};

/// The keys of a file. `seeds`, `sweep` and `point` belong to the experiment, which removes them.
pub(crate) const KEYS: &[&str] = &[
    "duration",
    "seeds",
    "settle",
    "allow_data_loss",
    "schema_registry",
    "cluster",
    "rack",
    "topic",
    "producer",
    "consumer",
    "process",
    "fault",
    "sweep",
    "point",
    "expect",
];

/// The most records, and the most bytes of their values, in one run. All replicas are in memory.
const RECORDS_MAX: u64 = 1_000_000;
const BYTES_MAX: u64 = 256 << 20;

/// The validated settings of a lab run: its cluster, topics, clients, faults and expectations. Together with a seed
/// they determine the run. See [`World::with_lab`](crate::World::with_lab).
#[derive(Clone, Debug)]
pub struct LabSpec {
    /// The keys as the user wrote them.
    pub(crate) document: Item,
    settings: EffectiveSettings,
    /// How long producers send and faults fire, in microseconds.
    pub(crate) duration: u64,
    /// How long brokers and clients may take to recover afterwards, in microseconds.
    pub(crate) settle: u64,
    pub(crate) allow_data_loss: bool,
    pub(crate) has_schema_registry: bool,
    pub(crate) cluster: Cluster,
    pub(crate) racks: Racks,
    pub(crate) topics: Vec<Topic>,
    pub(crate) producers: Vec<Producer>,
    pub(crate) consumers: Vec<Consumer>,
    pub(crate) processes: Vec<ProcessSpec>,
    pub(crate) faults: Vec<LabFault>,
    pub(crate) expectations: Vec<Expectation>,
}

impl LabSpec {
    /// Validates a document without a sweep.
    pub(crate) fn new(document: Item) -> Result<Self, LabError> {
        let mut settings = Vec::new();
        let mut root = Section::root(&document, &mut settings);
        root.expect_only(KEYS)?;
        if let Some(key) = ["seeds", "sweep", "point"].into_iter().find(|key| root.peek(key).is_some()) {
            return Err(root.error(key, "applies to a whole experiment, so it cannot be set for one run"));
        }
        let duration = root.or("duration", "10s", |text| values::duration(text, SECOND / 10, HOUR))?;
        let settle = root.or("settle", "120s", |text| values::duration(text, SECOND, HOUR))?;
        let allow_data_loss = root.or("allow_data_loss", false, values::flag)?;
        let has_schema_registry = root.optional("schema_registry", values::flag)?.unwrap_or(false);
        let cluster = root.table("cluster", Cluster::read)?;
        let racks = Racks::read(&mut root, &cluster)?;
        let racks_line = root.line_of("rack");
        let topics = root.named("topic", |name, section| Topic::read(name, section, &cluster))?;
        if topics.iter().map(|topic| i64::from(topic.partitions)).sum::<i64>() > PARTITIONS_MAX.into() {
            return Err(root.error("topic", format_args!("may have at most {PARTITIONS_MAX} partitions in all")));
        }
        let context = clients::Context { duration, cluster: &cluster, topics: &topics, racks: &racks };
        let producers = root.named("producer", |name, section| Producer::read(name, section, context))?;
        let consumers = root.named("consumer", |name, section| Consumer::read(name, section, context))?;
        check_clients(&root, &producers, &consumers, duration)?;
        let processes = root.named("process", |name, section| ProcessSpec::read(name, section, context))?;
        let has_store = cluster.settings.store.is_some();
        let faults =
            faults::read_all(&mut root, Context { duration, brokers: cluster.brokers, has_store, topics: &topics })?;
        let expectations =
            root.table("expect", |section| Expectation::read_all(section, context, !producers.is_empty(), &consumers))?;
        let spec = Self {
            document,
            settings,
            duration,
            settle,
            allow_data_loss,
            has_schema_registry,
            cluster,
            racks,
            topics,
            producers,
            consumers,
            processes,
            faults,
            expectations,
        };
        spec.racks.check_brokers(spec.brokers(), racks_line)?;
        spec.faults.iter().try_for_each(|fault| spec.check_consumer_fault(fault))?;
        spec.check_wipes()?;
        spec.check_application_faults()?;
        spec.check_processes(spec.processes.iter().map(|it| (it.name.as_str(), it.instances, it.line)))?;
        Ok(spec)
    }

    /// Returns a copy in which the key with this dotted path has another value. A string needs no quotes.
    ///
    /// # Errors
    ///
    /// If the key is unknown, or the value is invalid.
    pub fn with(&self, path: &str, value: &str) -> Result<Self, LabError> {
        let mut document = self.document.clone();
        document.set(path, Item::parse_argument(value))?;
        Self::new(document)
    }

    /// Returns the dotted path and the effective value of every key, including those that have their default.
    pub fn settings(&self) -> &[(String, String)] {
        &self.settings
    }

    /// Returns how long producers send and faults fire, in microseconds.
    pub fn duration(&self) -> u64 {
        self.duration
    }

    /// Checks that faults name only the file's own clients, groups and transactional ids. Call it unless other clients
    /// will join the run.
    ///
    /// # Errors
    ///
    /// Returns the first unknown name.
    pub fn check_names(&self) -> Result<(), LabError> {
        if let Some(process) = self.processes.first() {
            return Err(LabError::new(process.line, "only `tidelog-sim serve` starts a [process]"));
        }
        self.check_without_application()?;
        let producers = self.producers.iter().map(|it| it.name.as_str());
        let clients: Vec<&str> = producers.chain(self.consumers.iter().map(|it| it.name.as_str())).collect();
        let groups: Vec<&str> = self.consumers.iter().filter_map(|it| it.group_id()).collect();
        let transactional = self.producers.iter().flat_map(|it| &it.transactions);
        let ids: Vec<&str> = transactional.map(|it| it.config.transactional_id.as_str()).collect();
        for fault in &self.faults {
            let target = match &fault.target {
                Some(LabTarget::Client(name)) => Some(("client", name, &clients)),
                Some(LabTarget::GroupCoordinator(name)) => Some(("group", name, &groups)),
                Some(LabTarget::TransactionCoordinator(name)) => Some(("transactional id", name, &ids)),
                _ => None,
            };
            let sender = match &fault.trigger {
                Trigger::On { client: Some(name), .. } => Some(("client", name, &clients)),
                _ => None,
            };
            let mut names = target.into_iter().chain(sender);
            if let Some((kind, name, known)) = names.find(|(_, name, known)| !known.contains(&name.as_str())) {
                let message = format!("unknown {kind} {} in a fault; {}", quoted(name), suggestion(name, known));
                return Err(LabError::new(fault.line, message));
            }
        }
        Ok(())
    }

    /// Checks the target of a fault that only the file's own consumers or processes can carry out.
    fn check_consumer_fault(&self, fault: &LabFault) -> Result<(), LabError> {
        let fail = |problem: String| Err(LabError::new(fault.line, format!("{} {problem}", quoted(&fault.label))));
        let name = match (fault.action, &fault.target) {
            (
                Action::Stop | Action::RollingRestart { .. } | Action::SlowConsumer { .. },
                Some(LabTarget::Client(name)),
            ) => name,
            (Action::RollingRestart { .. }, Some(_)) => {
                return fail("needs a consumer or a process as its target; write `client:NAME`".to_owned());
            }
            (Action::SlowConsumer { .. }, Some(_)) => {
                return fail("needs a consumer as its target; write `client:NAME`".to_owned());
            }
            _ => return Ok(()),
        };
        let takes_process = !matches!(fault.action, Action::SlowConsumer { .. });
        if !takes_process && self.is_process(name) {
            return fail("cannot set the speed of a process; use `pause` or `slow_network`".to_owned());
        }
        let mut names: Vec<&str> = self.consumers.iter().map(|it| it.name.as_str()).collect();
        let mut instances: Vec<u32> = self.consumers.iter().map(|it| it.instances).collect();
        for process in if takes_process { &self.processes[..] } else { &[] } {
            names.push(&process.name);
            instances.push(process.instances);
        }
        let Some(position) = names.iter().position(|known| known == name) else {
            let tables = if takes_process { "[consumer] or a [process]" } else { "[consumer]" };
            return fail(format!("needs the name of a {tables} in the file; {}", suggestion(name, &names)));
        };
        if let (Action::RollingRestart { gap }, Trigger::At(_, latest)) = (fault.action, &fault.trigger) {
            let last = latest + u64::from(instances[position] - 1) * (fault.lasts + gap);
            if last >= self.duration {
                let [last, end] = [last, self.duration].map(values::show_duration);
                return fail(format!(
                    "stops its last instance at {last}, and the experiment ends at {end}; raise `duration`"
                ));
            }
        }
        Ok(())
    }

    /// Whether producers connect and get their ids before time starts. A fault may wait for those requests.
    pub(crate) fn warms_up_producers(&self) -> bool {
        let is_startup = |api| matches!(api, ApiKey::ApiVersions | ApiKey::Metadata | ApiKey::InitProducerId);
        !self.faults.iter().any(|fault| {
            matches!(fault.trigger, Trigger::On { request, .. } if is_startup(request))
                || matches!(fault.action, Action::Intercept { request, .. } if is_startup(request))
        })
    }

    fn changes(&self) -> impl Iterator<Item = &Change> {
        self.faults.iter().flat_map(|fault| &fault.change)
    }

    /// Returns the number of brokers, including those that join.
    pub(crate) fn brokers(&self) -> u32 {
        self.cluster.brokers + self.changes().filter(|change| matches!(change, Change::Join { .. })).count() as u32
    }

    /// Returns the lowest replication factor that any partition of the topic has during the run.
    fn fewest_replicas(&self, topic: &Topic) -> u32 {
        let moved = self.changes().filter_map(|change| match change {
            Change::Move { topic: name, to, .. } if *name == topic.name => Some(to.len() as u32),
            _ => None,
        });
        moved.fold(topic.replication, u32::min)
    }

    /// Refuses more wipes than the smallest Raft group survives. Whether a disk is refilled between two wipes depends
    /// on the seed, so all of them count.
    fn check_wipes(&self) -> Result<(), LabError> {
        let settings = &self.cluster.settings;
        let internal = [settings.groups.offsets_replicas, settings.transactions.log_replicas].map(u32::from);
        let replicas = self.topics.iter().map(|topic| self.fewest_replicas(topic)).chain(internal).min().unwrap_or(1);
        let survived = (replicas as usize - 1) / 2;
        let mut wiped = 0;
        let mut wipes = self.faults.iter().filter(|fault| matches!(fault.action, Action::Wipe));
        let fatal = wipes.find(|fault| {
            wiped += fault.count as usize;
            wiped > survived || matches!(fault.trigger, Trigger::Every(_))
        });
        match fatal {
            Some(fault) if !self.allow_data_loss => Err(LabError::new(
                fault.line,
                format!(
                    "this wipe can destroy a majority: a partition with a replication factor of {replicas} survives \
                     the loss of {survived} of its disks; set `allow_data_loss = true` to count the lost records"
                ),
            )),
            _ => Ok(()),
        }
    }

    /// Returns the scenario of a run: the cluster and the topics that the oracles must know, without any workload or
    /// drawn fault.
    pub fn scenario(&self, seed: u64) -> Scenario {
        let topic = |topic: &Topic| TopicSpec {
            name: topic.name.clone(),
            partitions: topic.partitions.cast_unsigned(),
            replication: topic.replication,
            deletions: 0,
            min_insync: topic.config.min_insync_replicas.cast_unsigned().min(self.fewest_replicas(topic)),
            late: 0,
            ahead_max_ms: no_timestamp_limit(),
            behind_max_ms: no_timestamp_limit(),
            kept_ms: 0,
            kept_bytes: 0,
        };
        let mut scenario = Scenario::baseline(seed);
        scenario.brokers = self.brokers();
        scenario.variations.tiering = self.cluster.tiering();
        scenario.variations.scaling = self.changes().next().map(|_| ScalingSpec::default());
        scenario.voters = self.cluster.brokers;
        scenario.chaos = self.duration;
        scenario.settle = self.settle;
        scenario.topics = self.topics.iter().map(topic).collect();
        scenario.auto_create = self.cluster.auto_create;
        scenario.sizes.tick = self.cluster.settings.tick.0;
        scenario.sizes.journal_files = self.cluster.settings.journal_files_target;
        scenario
    }
}

fn check_clients(
    root: &Section<'_>,
    producers: &[Producer],
    consumers: &[Consumer],
    duration: u64,
) -> Result<(), LabError> {
    if producers.len() as u32 + consumers.iter().map(|it| it.instances).sum::<u32>() > CLIENTS_MAX {
        let message = format!("a file may have at most {CLIENTS_MAX} producers and consumer instances");
        return Err(LabError::new(root.line_of("consumer").max(root.line_of("producer")), message));
    }
    if let Some(both) = consumers.iter().find(|consumer| producers.iter().any(|it| it.name == consumer.name)) {
        return Err(root.error("consumer", format_args!("uses the name `{}`, which a producer has", both.name)));
    }
    let records: u64 = producers.iter().map(|it| it.records_in(duration)).sum();
    let bytes: u64 = producers.iter().map(|it| it.records_in(duration) * it.size as u64).sum();
    if records > RECORDS_MAX || bytes > BYTES_MAX {
        let message = format!(
            "the producers would send {records} records of {} MiB in all, and the limits are {RECORDS_MAX} and {} MiB; \
             lower `rate`, `size` or `duration`",
            bytes >> 20,
            BYTES_MAX >> 20
        );
        return Err(LabError::new(root.line_of("producer"), message));
    }
    Ok(())
}
