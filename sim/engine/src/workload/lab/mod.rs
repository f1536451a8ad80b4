//! The clients of a lab run: the producers and consumers of its file, and those that set up and read back its topics.

mod admin;
mod consumer;
mod instance;
mod keys;
mod producer;
mod reader;
pub(crate) mod record_writer;
pub(crate) mod registry;
mod share_consumer;

use std::collections::BTreeMap;

use tidelog_client::{Config, ShareConfig};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use crate::random::streams;
use crate::scenario::lab::LabSpec;
use crate::scenario::lab::life::Life;
use crate::scenario::lab::racks::Location;
use crate::workload::ledger::groups::{Member, Ownership};
use crate::workload::ledger::{Ledger, Subscriber};
use crate::workload::program::Program;

/// The delay before a failed call is repeated, in microseconds.
const RETRY_BACKOFF: u64 = 100_000;

/// The label of a program's own random stream. The streams of its Kafka client have the same seed and low labels.
const STREAM_PROGRAM: u64 = 1_000;

/// A producer or a consumer instance of a lab file.
pub(crate) struct NamedProgram {
    pub(crate) name: String,
    pub(crate) program: Box<dyn Program>,
    pub(crate) location: Location,
    /// A consumer's position in [`Ledger::members`], and its life cycle.
    pub(crate) member: Option<(usize, Life)>,
}

/// Adds the bootstrap servers and a seed to a client's config.
pub(crate) fn connected(config: Config, spec: &LabSpec, rng: &mut Rng) -> Config {
    let bootstrap = (1..=spec.brokers()).map(|node| (format!("broker-{node}"), 9092)).collect();
    Config { bootstrap, seed: rng.next_u64(), ..config }
}

/// Returns the config of a client that the lab adds itself. Its timeouts are short, but allow for the slowest network.
pub(crate) fn own_config(name: &str, spec: &LabSpec, seed: u64) -> Config {
    let cluster = &spec.cluster;
    let network = cluster.network_latency.max().max(spec.racks.latency_max());
    let round_trips = 10 * (cluster.client_latency.max() + network + cluster.disk_sync.max());
    let request_timeout = Duration(Duration::from_secs(2).0 + round_trips);
    let delivery_timeout = Duration(2 * request_timeout.0);
    let config = Config { client_id: name.to_owned(), request_timeout, delivery_timeout, ..Config::new(Vec::new()) };
    connected(config, spec, &mut Rng::stream(seed, &[streams::LAB, 0]))
}

pub(crate) fn topic_creator(spec: &LabSpec, seed: u64) -> Box<dyn Program> {
    admin::workload(own_config("lab-admin", spec, seed), spec.topics.clone())
}

pub(crate) fn final_read(spec: &LabSpec, seed: u64) -> Box<dyn Program> {
    reader::workload(own_config("lab-reader", spec, seed), spec)
}

/// Creates the producers and consumers of a file, and registers the consumers in the ledger.
pub(crate) fn programs(spec: &LabSpec, seed: u64, ledger: &mut Ledger) -> Vec<NamedProgram> {
    let mut programs = Vec::new();
    let mut rng = Rng::stream(seed, &[streams::LAB, 1]);
    for (index, mut producer) in spec.producers.iter().cloned().enumerate() {
        producer.config = connected(producer.config, spec, &mut rng);
        let name = producer.name.clone();
        let location = producer.location;
        let topic = spec.topics[producer.topic].clone();
        let program = producer::workload(index, producer, topic, spec.warms_up_producers(), &mut rng);
        programs.push(NamedProgram { name, program, location, member: None });
    }
    let mut subscribers = BTreeMap::new();
    for consumer in &spec.consumers {
        let owner = consumer.group_id().map_or((false, &*consumer.name), |group| (true, group));
        let subscriber = *subscribers.entry((owner, consumer.topic)).or_insert_with(|| {
            let topic = &spec.topics[consumer.topic];
            let partitions = if consumer.group.is_some() { topic.partitions as usize } else { 0 };
            ledger.subscribers.push(Subscriber {
                name: format!("{} {} on {}", if owner.0 { "group" } else { "consumer" }, owner.1, topic.name),
                topic: consumer.topic,
                is_share_group: consumer.share_group.is_some(),
                ownerships: vec![Ownership::default(); partitions],
                ..Subscriber::default()
            });
            ledger.subscribers.len() - 1
        });
        for instance in 1..=consumer.instances {
            let mut own = consumer.clone();
            own.config = connected(own.config, spec, &mut rng);
            if let Some(id) = own.group.as_mut().and_then(|group| group.config.instance.as_mut()) {
                *id += &format!("-{instance}");
            }
            let member = ledger.members.len();
            ledger.members.push(Member {
                name: if consumer.instances > 1 { format!("{}-{instance}", own.name) } else { own.name.clone() },
                subscriber,
                group: consumer.group_id().map(str::to_owned),
                is_absent: consumer.life.join_at.is_some(),
                ..Member::default()
            });
            let topic = spec.topics[consumer.topic].clone();
            let program = match &consumer.share_group {
                Some(group) => {
                    let mut config = ShareConfig::new(group, vec![topic.name]);
                    config.keeps_heartbeat_interval = true;
                    share_consumer::workload(member, &own, config)
                }
                None => consumer::workload(member, &own, topic),
            };
            programs.push(NamedProgram {
                name: consumer.name.clone(),
                program,
                location: consumer.location,
                member: Some((member, consumer.life)),
            });
        }
    }
    programs
}
