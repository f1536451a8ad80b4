//! Creates the topics of a lab file.

use tidelog_client::{CallId, Config, Failure, Operation, Outcome};
use tidelog_properties::history::{self, Op, OpId};
use tidelog_protocol::kafka::ErrorCode;

use super::RETRY_BACKOFF;
use crate::scenario::lab::cluster::Topic;
use crate::workload::program::{PendingCalls, Program, WorkloadContext};

#[derive(Debug)]
pub(super) struct TopicCreator {
    config: Config,
    /// The topics that do not exist yet, the next one last.
    left: Vec<Topic>,
    pending: PendingCalls<OpId>,
    last_failure: Option<Failure>,
}

impl TopicCreator {
    pub(super) fn new(config: Config, topics: &[Topic]) -> Self {
        let left = topics.iter().rev().cloned().collect();
        Self { config, left, pending: PendingCalls::default(), last_failure: None }
    }
}

impl Program for TopicCreator {
    fn label(&self) -> String {
        "topic admin".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        let Some(Topic { name, partitions, replication, overrides, .. }) = self.left.last().cloned() else { return };
        let op = cx.recorder.begin(Op::CreateTopic { topic: name.clone(), partitions, retention: true });
        let configs = overrides.into_iter().collect();
        let operation = Operation::CreateTopic { name, partitions, replication_factor: replication as i16, configs };
        self.pending.begin(op, operation, cx);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let op = self.pending.end(call);
        match result {
            Ok(_) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }) => {
                cx.recorder.end(op, history::Outcome::Done);
                self.left.pop();
                cx.wake = Some(cx.now);
            }
            Err(failure) => {
                cx.recorder.fail(op, &failure);
                self.last_failure = Some(failure);
                cx.wake = Some(cx.now + RETRY_BACKOFF);
            }
        }
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        self.left.is_empty()
    }

    fn ready(&self) -> bool {
        self.idle()
    }

    fn waiting_for(&self) -> String {
        let name = self.left.last().map_or("", |topic| &topic.name);
        super::waiting_for(&format!("the creation of {name}"), &self.label(), self.last_failure.as_ref())
    }
}
