//! A liveness check that creates a topic, writes one record to it and deletes it. Each step must complete promptly.
//!
//! No other client uses the topic, so these operations are not recorded in the history.

use bytes::Bytes;
use tidelog_client::{CallId, Config, Failure, Operation, Outcome, Record};

use crate::workload::program::{Calls, Program, WorkloadContext};

/// The delay before a retry, in microseconds.
const RETRY_BACKOFF: u64 = 100_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Create,
    Write,
    Delete,
    Done,
}

#[derive(Debug)]
pub(super) struct TopicRoundTrip {
    config: Config,
    name: String,
    replication_factor: i16,
    calls: Calls,
    stage: Stage,
    call_pending: bool,
    last_failure: String,
}

impl TopicRoundTrip {
    pub(super) fn new(config: Config, name: String, replication_factor: i16) -> Self {
        let last_failure = "no response yet".to_owned();
        Self {
            config,
            name,
            replication_factor,
            calls: Calls::default(),
            stage: Stage::Create,
            call_pending: false,
            last_failure,
        }
    }
}

impl Program for TopicRoundTrip {
    fn label(&self) -> String {
        "topic admin".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.call_pending {
            return;
        }
        let name = self.name.clone();
        let operation = match self.stage {
            Stage::Create => {
                let replication_factor = self.replication_factor;
                // Clocks can be hours apart, and timestamps are irrelevant to this check.
                let configs = vec![("message.timestamp.after.max.ms".to_owned(), i64::MAX.to_string())];
                Operation::CreateTopic { name, partitions: 2, replication_factor, configs }
            }
            Stage::Write => {
                let record = Record { value: Some(Bytes::from_static(b"x")), ..Record::default() };
                Operation::Produce { topic: name, partition: Some(1), record }
            }
            Stage::Delete => Operation::DeleteTopic { name },
            Stage::Done => return,
        };
        self.call_pending = true;
        cx.calls.push((self.calls.next_id(), operation));
    }

    fn completed(&mut self, _call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        self.call_pending = false;
        cx.wake = Some(cx.now + 1);
        match result {
            Ok(_) => {
                self.stage = match self.stage {
                    Stage::Create => Stage::Write,
                    Stage::Write => Stage::Delete,
                    Stage::Delete | Stage::Done => Stage::Done,
                };
            }
            Err(failure) => {
                self.last_failure = failure.to_string();
                cx.wake = Some(cx.now + RETRY_BACKOFF);
            }
        }
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        self.stage == Stage::Done
    }

    fn waiting_for(&self) -> String {
        let description = match self.stage {
            Stage::Create => "the creation of a topic",
            Stage::Write => "the first record of a topic",
            Stage::Delete => "the deletion of a topic",
            Stage::Done => "nothing",
        };
        format!("{description} (topic round trip; {})", self.last_failure)
    }
}
