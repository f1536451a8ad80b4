//! Writes to every partition after the faults have ended, until each has acknowledged one record. This detects a
//! cluster that elects leaders but does not accept writes.

use std::collections::BTreeMap;

use tidelog_client::{CallId, Config, Failure, Operation, Outcome};
use tidelog_properties::history::OpId;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::rng::Rng;

use super::producer;
use crate::workload::history::SendOptions;
use crate::workload::program::{Calls, Program, WorkloadContext};

/// The delay before a retry, in microseconds.
const RETRY_BACKOFF: u64 = 300_000;

pub(crate) const LABEL: &str = "write probe";

#[derive(Debug)]
pub(super) struct WriteProbe {
    config: Config,
    calls: Calls,
    left: Option<Vec<(String, i32)>>,
    waiting: BTreeMap<CallId, (String, i32, OpId)>,
    last_failure: String,
    /// Whether partitions expire producer state, so that a retried record may be stored twice.
    producers_expire: bool,
}

impl WriteProbe {
    pub(super) fn new(config: Config, producers_expire: bool) -> Self {
        Self {
            config,
            calls: Calls::default(),
            left: None,
            waiting: BTreeMap::new(),
            last_failure: "no response yet".to_owned(),
            producers_expire,
        }
    }
}

impl Program for WriteProbe {
    fn label(&self) -> String {
        LABEL.to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        let left = self.left.get_or_insert_with(|| cx.shared.partitions());
        for (topic, partition) in std::mem::take(left) {
            let value = cx.recorder.value();
            let record = producer::record(value, 8, cx.clocks.wall, &mut Rng::stream(value, &[]));
            let how = SendOptions {
                idempotent: !self.producers_expire,
                acks: -1,
                topic: &topic,
                partition,
                may_repeat: self.producers_expire,
                by_key: false,
            };
            let op = cx.recorder.send(&how, &record, value);
            let call = self.calls.next_id();
            cx.calls.push((call, Operation::Produce { topic: topic.clone(), partition: Some(partition), record }));
            self.waiting.insert(call, (topic, partition, op));
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let Some((topic, partition, op)) = self.waiting.remove(&call) else {
            panic!("the client completed the unknown call {call:?}");
        };
        match result {
            Ok(Outcome::Produced { offset, .. }) => {
                let offset = offset.map(|offset| offset.0);
                cx.recorder.sent(op, offset, -1);
                if let Some(offset) = offset {
                    cx.shared.acked((topic, partition, offset), cx.now);
                }
            }
            Ok(other) => panic!("unexpected outcome for a produce call: {other:?}"),
            Err(failure) => {
                cx.recorder.fail(op, &failure);
                self.last_failure = failure.to_string();
                // The client's or the broker's clock is off by hours. The partition has responded as its topic's config
                // requires.
                if matches!(failure, Failure::Definite { error: ErrorCode::InvalidTimestamp, .. }) {
                    return;
                }
                self.left.get_or_insert_default().push((topic, partition));
                cx.wake = Some(cx.now + RETRY_BACKOFF);
            }
        }
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        self.waiting.is_empty() && self.left.as_ref().is_some_and(Vec::is_empty)
    }

    fn waiting_for(&self) -> String {
        let waiting = self.waiting.values().map(|(topic, partition, _)| (topic, partition));
        let left = self.left.iter().flatten().map(|(topic, partition)| (topic, partition));
        let topic_partitions: Vec<String> =
            waiting.chain(left).map(|(topic, partition)| format!("{topic}-{partition}")).collect();
        format!("one acknowledged record in each of {} ({})", topic_partitions.join(", "), self.last_failure)
    }
}
