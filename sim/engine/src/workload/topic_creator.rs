//! Creates the topic of a service, which would create it with a limit on timestamps. The clocks of a run can be hours
//! apart.

use tidelog_client::{CallId, Config, Failure, Operation, Outcome};
use tidelog_protocol::kafka::ErrorCode;

use super::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};
use crate::scenario::{SECOND, Scenario};

/// The delay after a failed call, in microseconds.
const RETRY_BACKOFF: u64 = SECOND / 5;

#[derive(Debug)]
pub(super) struct TopicCreator {
    name: &'static str,
    operation: Operation,
    config: Config,
    pending: PendingCalls<()>,
}

impl TopicCreator {
    /// Creates a program that adds `name` to [`SharedServers::topics`](super::shared_state::SharedServers::topics) once the
    /// topic exists.
    pub(super) fn new(
        scenario: &Scenario,
        (name, partitions): (&'static str, i32),
        mut configs: Vec<(&str, String)>,
        config: Config,
    ) -> Self {
        configs.push(("message.timestamp.after.max.ms", i64::MAX.to_string()));
        let operation = Operation::CreateTopic {
            name: name.to_owned(),
            partitions,
            replication_factor: scenario.brokers.min(3) as i16,
            configs: configs.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
        };
        Self { name, operation, config, pending: PendingCalls::default() }
    }

    pub(super) fn set_replication_factor(&mut self, replicas: i16) {
        if let Operation::CreateTopic { replication_factor, .. } = &mut self.operation {
            *replication_factor = replicas;
        }
    }
}

impl Program for TopicCreator {
    fn label(&self) -> String {
        format!("creator of {}", self.name)
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.pending = PendingCalls::default();
        config_for_incarnation(&self.config, incarnation)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if cx.shared.servers.topics.contains(self.name) {
            return;
        }
        // A broker was lost before it registered. Converters would wait forever for a registry without its topic.
        if let (true, Operation::CreateTopic { replication_factor, .. }) =
            (cx.shared.has_few_replicas(), &mut self.operation)
        {
            *replication_factor = 2.min(*replication_factor);
        }
        self.pending.begin((), self.operation.clone(), cx);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        self.pending.end(call);
        match result {
            Ok(_) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }) => {
                cx.shared.servers.topics.insert(self.name);
            }
            Err(_) => cx.wake = Some(cx.now + RETRY_BACKOFF),
        }
    }

    fn drain(&mut self) {}

    /// The service's own workload waits for the topic.
    fn idle(&self) -> bool {
        true
    }

    fn waiting_for(&self) -> String {
        format!("the creation of {}", self.name)
    }
}
