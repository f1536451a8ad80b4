//! Creates the topic of a service, which would create it with a limit on timestamps. The clocks of a run can be hours
//! apart.

use tidelog_client::{Config, Failure, Operation};
use tidelog_protocol::kafka::ErrorCode;

use super::process::{Process, Workload};
use crate::scenario::{SECOND, Scenario};

/// The delay after a failed call, in microseconds.
const RETRY_BACKOFF: u64 = SECOND / 5;

/// Adds its topic to [`SharedServers::topics`](super::shared_state::SharedServers::topics) once the topic exists.
pub(super) struct TopicCreator {
    name: &'static str,
    partitions: i32,
    pub(super) replication_factor: i16,
    configs: Vec<(String, String)>,
}

impl TopicCreator {
    pub(super) fn new(scenario: &Scenario, name: &'static str, partitions: i32, configs: Vec<(&str, String)>) -> Self {
        let mut configs: Vec<_> = configs.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        configs.push(("message.timestamp.after.max.ms".to_owned(), i64::MAX.to_string()));
        Self { name, partitions, replication_factor: scenario.brokers.min(3) as i16, configs }
    }

    /// The run does not wait for this workload, because the service's own workload waits for the topic.
    pub(super) fn into_workload(self, config: Config) -> Box<Workload> {
        Workload::new(format!("creator of {}", self.name), config, self, Self::run).in_background()
    }

    async fn run(&mut self, process: Process) {
        while !process.shared(|shared| shared.servers.topics.contains(self.name)) {
            // A broker was lost before it registered. Converters would wait forever for a registry without its topic.
            if process.shared(|shared| shared.has_few_replicas()) {
                self.replication_factor = self.replication_factor.min(2);
            }
            let create = Operation::CreateTopic {
                name: self.name.to_owned(),
                partitions: self.partitions,
                replication_factor: self.replication_factor,
                configs: self.configs.clone(),
            };
            match process.call(create).await {
                Ok(_) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }) => {
                    process.shared(|shared| shared.servers.topics.insert(self.name));
                }
                Err(_) => process.wait(RETRY_BACKOFF).await,
            }
        }
    }
}
