//! The configuration, inputs and effects of a [`Task`](super::Task). All of them are plain data.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidelog_schemas::client::{Request, Response};
use tidelog_spi::contract::{FromConnector, ToConnector};

use super::metrics::TaskMetrics;
use crate::builtin::Builtin;
use crate::client;
use crate::delivery::Boundary;
use crate::offsets::topic::StoredOffsets;
use crate::time::{Duration, Instant};
use crate::{Errors, Format, HeaderFormat, NewTopics, Overrides, RegistryEndpoint, SourceOffsets, TaskId};

/// The immutable configuration of a task.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TaskSpec {
    /// The task id.
    pub id: TaskId,
    /// The connector class and its own settings.
    pub builtin: Builtin,
    /// The topics that a sink consumes.
    pub topics: Vec<String>,
    /// The pattern that a sink subscribes to instead of `topics`.
    pub pattern: Option<String>,
    /// The settings for topics that a source creates.
    pub new_topics: NewTopics,
    /// A sink's `group.instance.id`, which must be unique in its consumer group.
    pub member: String,
    /// The handling of records that fail.
    pub errors: Errors,
    /// The key converter.
    pub key: Format,
    /// The value converter.
    pub value: Format,
    /// The header converter.
    pub headers: HeaderFormat,
    /// The settings of the transforms and predicates.
    pub transforms: BTreeMap<String, String>,
    /// The configuration of each attempt's Kafka client.
    pub client: client::Config,
    /// The producer and consumer overrides, including the consumer group settings.
    pub overrides: Overrides,
    /// The worker's settings for all tasks.
    pub(crate) worker: crate::worker_options::WorkerOptions,
    /// The interval between offset commits.
    pub flush_every: Duration,
    /// How long the task may take to stop gracefully.
    pub grace: Duration,
    /// The maximum backoff between attempts.
    pub restart_pause_max: Duration,
}

impl TaskSpec {
    pub(super) fn transaction_timeout(&self) -> Duration {
        self.overrides.transaction_timeout(self.worker.transaction_timeout)
    }

    /// Returns the `sasl.*` and `ssl.*` settings that the connector overrides for this task's connections.
    pub fn credentials(&self) -> impl Iterator<Item = (&str, &str)> {
        self.overrides
            .credentials
            .iter()
            .filter_map(|(name, value)| Some((*name, str::from_utf8(value.expose()).ok()?)))
    }
}

/// A message from the worker to a task.
#[derive(Clone, PartialEq, Debug)]
pub enum ToTask {
    /// Starts the task from these source offsets. Always the first message, and sent only once.
    Start(SourceOffsets),
    /// The offsets of a [`FromTask::Save`] are durable.
    Saved {
        /// The attempt that submitted them.
        attempt: u32,
        /// They cover all records before this number.
        through: u64,
    },
    /// Finishes in-flight work, then idles until [`ToTask::Resume`].
    Pause,
    /// Resumes a paused task.
    Resume,
    /// Finishes in-flight work, then stops the task.
    Stop {
        /// Whether a sink leaves its consumer group, so that the other members need not wait for its session to expire.
        leaves: bool,
    },
    /// Takes the place of [`ToTask::Start`] on a distributed worker. The task runs only while it has a lease.
    StartAssigned(Box<Ownership>),
    /// Extends or ends the task's lease.
    Lease {
        /// No other worker runs the task before this time.
        until: Instant,
        /// The limit on the size of a source's records in flight.
        buffer_bytes: u64,
    },
    /// The reply to [`FromTask::Confirm`], if the task is still assigned to this worker.
    Confirmed {
        /// The attempt that asked.
        attempt: u32,
        /// The connector's source offsets, read after the attempt asked.
        offsets: Box<StoredOffsets>,
    },
    /// Takes the place of [`ToTask::Start`] for a source of a standalone worker that uses transactions. The offsets
    /// apply only if the brokers refuse those.
    StartExactlyOnce(Box<Ownership>, SourceOffsets),
    /// The reply to [`FromTask::Confirm`] if a standalone worker cannot use its offsets topic.
    Refused {
        /// The attempt that asked.
        attempt: u32,
        /// The reason.
        why: String,
    },
    /// The reply to [`FromTask::Confirm`] if that topic has lost the connector's offsets. The attempt fails.
    OffsetsLost {
        /// The attempt that asked.
        attempt: u32,
        /// The error.
        why: String,
    },
}

/// How a task commits whose attempts the worker confirms. Only the worker and the task look inside.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ownership {
    /// `None` for a sink, and for a source that leaves its offsets to the worker.
    pub(crate) exactly_once: Option<ExactlyOnce>,
}

/// The settings of a source task that commits its records and offsets in one transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ExactlyOnce {
    pub(crate) transactional_id: String,
    pub(crate) boundary: Boundary,
    pub(crate) offsets_topics: Vec<String>,
    /// Whether the task delivers at least once where it cannot deliver exactly once, instead of failing.
    pub(crate) is_optional: bool,
    /// The rights that the transactions need, for messages.
    pub(crate) grants: String,
    /// Whether the task also has the worker save the offsets that it has committed.
    pub(crate) copies_to_file: bool,
    /// Whether the cluster may have no transactions at all, because this source has not used any yet.
    pub(crate) is_untried: bool,
}

/// A message from a task to the worker.
#[derive(Clone, PartialEq, Debug)]
pub enum FromTask {
    /// The task's state has changed.
    Is(State),
    /// Requests that source offsets be stored, or the partitions that a sink has read.
    Save {
        /// The current attempt, echoed in [`ToTask::Saved`].
        attempt: u32,
        /// The offsets cover all records before this number. Echoed in [`ToTask::Saved`].
        through: u64,
        /// The offsets. The brokers have acknowledged all records that they cover.
        positions: SourceOffsets,
    },
    /// A message for the worker's log.
    Note(String),
    /// The task has stopped in response to [`ToTask::Stop`]. This is its last message.
    Stopped,
    /// A message for the worker's log that needs an operator's attention.
    Warning(String),
    /// What the task has done since its last such message.
    Activity {
        /// The increase of each counter, and the current lag.
        metrics: TaskMetrics,
        /// The topics that records came from or went to.
        topics: BTreeSet<Arc<str>>,
    },
    /// Asks the worker for the current offsets, and in a cluster to confirm the task's assignment, before an attempt
    /// opens its connector.
    Confirm {
        /// The attempt, echoed in [`ToTask::Confirmed`].
        attempt: u32,
    },
    /// The connector's progress, for the task's status. An empty text clears it.
    Progress(String),
}

/// The state of a task.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum State {
    /// The task is running.
    Running,
    /// The task is stalled, for example by unavailable brokers, and continues as soon as it can.
    Waiting {
        /// The cause of the stall.
        why: String,
    },
    /// The task is paused.
    Paused,
    /// The last attempt failed, and another is scheduled.
    Restarting {
        /// The error of the last attempt.
        why: String,
        /// The backoff before the next attempt.
        pause: Duration,
    },
    /// The task has failed and stays in this state until it is restarted.
    Failed {
        /// The error of the last attempt.
        why: String,
    },
}

/// An input to a task.
#[derive(Clone, Debug)]
pub enum TaskInput {
    /// The time requested by [`TaskEffect::WakeAt`] has been reached. Early, late and spurious wakes are harmless.
    Wake,
    /// A message from the worker.
    Worker(ToTask),
    /// A network event on one of the task's broker connections.
    Net(client::Input),
    /// Messages from the connector.
    Connector {
        /// The attempt that sent them.
        attempt: u32,
        /// The messages, in order.
        said: Vec<FromConnector>,
    },
    /// The result of a [`TaskEffect::Registry`].
    Registry {
        /// The attempt of the request.
        attempt: u32,
        /// The id of the request.
        id: u64,
        /// The response, whatever its status, or the reason that there is none. The reason must not contain a secret.
        result: Result<Response, String>,
    },
}

/// An action that the host must perform for a task, in order.
#[derive(Clone, PartialEq, Debug)]
pub enum TaskEffect {
    /// Deliver [`TaskInput::Wake`] at this time. Replaces any earlier request.
    WakeAt(Instant),
    /// Send a message to the worker.
    Worker(FromTask),
    /// Connect, transmit or disconnect.
    Net(client::Effect),
    /// Start a new instance of the connector.
    Launch {
        /// The attempt number, which increases with each launch.
        attempt: u32,
    },
    /// Send a message to the connector.
    Connector {
        /// The attempt to send it to.
        attempt: u32,
        /// The message.
        message: ToConnector,
    },
    /// Terminate the connector instance and discard any further messages from it.
    Kill {
        /// The attempt to terminate.
        attempt: u32,
    },
    /// Send an HTTP request to a converter's schema registry, and deliver exactly one [`TaskInput::Registry`] for it.
    Registry {
        /// The attempt that waits for the result.
        attempt: u32,
        /// Tells the attempt's requests in flight apart.
        id: u64,
        /// The registry.
        endpoint: Arc<RegistryEndpoint>,
        /// The request.
        request: Request,
    },
}
