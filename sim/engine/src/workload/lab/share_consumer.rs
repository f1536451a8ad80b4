//! A member of a share group that polls without a pause and accepts every record, until the run ends.

use tidelog_core::client::{
    AcknowledgeType, AcquiredRecord, CallId, Config, Failure, GroupOperation, Operation, Outcome, ShareConfig,
    ShareConsumerOperation,
};
use tidelog_core::time::Duration;

use super::RETRY_BACKOFF;
use crate::scenario::lab::clients::Consumer;
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};

/// How long a poll waits for a record, and the most that an acknowledgement waits for a fetch to carry it.
const POLL_WAIT: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Call {
    Configure,
    Subscribe,
    Poll,
    Acknowledge,
    /// Reads the group's start offsets, which are its positions in the ledger.
    ListOffsets,
    Leave,
}

#[derive(Debug)]
pub(super) struct SteadyShareConsumer {
    /// The consumer's position in the ledger's subscribers.
    subscriber: usize,
    spec: Consumer,
    config: ShareConfig,
    pending: PendingCalls<Call>,
    /// The next call other than an acknowledgement. `None` while one is pending.
    next: Option<Call>,
    has_partitions: bool,
    draining: bool,
    last_failure: Option<Failure>,
}

impl SteadyShareConsumer {
    pub(super) fn new(subscriber: usize, spec: Consumer, config: ShareConfig) -> Self {
        Self {
            subscriber,
            spec,
            config,
            pending: PendingCalls::default(),
            next: Some(Call::Configure),
            has_partitions: false,
            draining: false,
            last_failure: None,
        }
    }

    fn configure(&self) -> GroupOperation {
        let configs = [("share.auto.offset.reset", "earliest"), ("share.isolation.level", self.spec.isolation.name())];
        let configs = configs.map(|(name, value)| (name.to_owned(), Some(value.to_owned())));
        GroupOperation::AlterConfigs(self.config.group.clone(), configs.into())
    }

    fn accept(&mut self, records: &[AcquiredRecord], cx: &mut WorkloadContext<'_>) {
        cx.recorder.reads(records.len());
        records.iter().for_each(|it| cx.shared.lab.receive(self.subscriber, &it.record, cx.now));
        let acknowledgements = records.iter().map(|it| it.acknowledge(AcknowledgeType::Accept)).collect();
        let operation = ShareConsumerOperation::Acknowledge { acknowledgements, linger: POLL_WAIT };
        self.pending.begin(Call::Acknowledge, operation.into(), cx);
    }
}

impl Program for SteadyShareConsumer {
    fn label(&self) -> String {
        format!("consumer {}", self.spec.name)
    }

    fn config(&self) -> Config {
        self.spec.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.pending = PendingCalls::default();
        self.next = Some(if self.has_partitions { Call::Subscribe } else { Call::Configure });
        config_for_incarnation(&self.spec.config, incarnation)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        let Some(call) = self.next.take() else { return };
        let operation = match call {
            Call::Configure => Operation::Groups(Box::new(self.configure())),
            Call::Subscribe => ShareConsumerOperation::Subscribe(self.config.clone()).into(),
            Call::Poll | Call::Acknowledge => {
                ShareConsumerOperation::Poll { max_records: self.spec.poll_records, max_wait: POLL_WAIT }.into()
            }
            Call::ListOffsets => {
                Operation::Groups(Box::new(GroupOperation::ListShareOffsets(self.config.group.clone())))
            }
            Call::Leave => ShareConsumerOperation::Unsubscribe.into(),
        };
        self.pending.begin(call, operation, cx);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let call = self.pending.end(call);
        if call == Call::Acknowledge {
            return;
        }
        cx.wake = Some(if result.is_ok() { cx.now } else { cx.now + RETRY_BACKOFF });
        self.next = Some(match (call, result) {
            (_, Err(failure)) => {
                self.last_failure = Some(failure);
                // The client retries what it can, so the error of a poll may have ended the membership.
                if call == Call::Poll { Call::Leave } else { call }
            }
            (Call::Configure | Call::Leave, Ok(_)) => Call::Subscribe,
            (_, Ok(Outcome::Acquired { records, .. })) if !records.is_empty() => {
                self.has_partitions = true;
                self.accept(&records, cx);
                Call::Poll
            }
            (_, Ok(Outcome::Acquired { partitions, .. })) => {
                self.has_partitions |= !partitions.is_empty();
                if self.draining { Call::ListOffsets } else { Call::Poll }
            }
            (_, Ok(Outcome::ShareOffsets { offsets })) => {
                let own = offsets.iter().filter(|it| self.config.topics.contains(&it.topic));
                let starts = own.filter_map(|it| Some((it.partition, it.start?.0)));
                cx.shared.lab.subscribers[self.subscriber].positions.extend(starts);
                Call::Poll
            }
            (_, Ok(_)) => Call::Poll,
        });
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        // Only the ledger knows whether the whole group has caught up.
        true
    }

    fn ready(&self) -> bool {
        self.has_partitions
    }

    fn waiting_for(&self) -> String {
        let awaited = if self.has_partitions { "records" } else { "its partitions" };
        super::waiting_for(awaited, &self.label(), self.last_failure.as_ref())
    }
}
