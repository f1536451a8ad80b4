//! A member of a share group that processes the records of a poll, accepts them all, and polls again.

use tidelog_client::{
    AcknowledgeType, Acknowledgement, CallId, Client, Config, Failure, GroupOperation, Operation, Outcome, ShareConfig,
    ShareConsumerOperation,
};
use tidelog_protocol::time::Duration;

use super::RETRY_BACKOFF;
use super::instance::Instance;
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
    instance: Instance,
    /// The acknowledgements for the records that it is processing.
    unsent: Vec<Acknowledgement>,
    spec: Consumer,
    config: ShareConfig,
    pending: PendingCalls<Call>,
    /// The next call other than an acknowledgement. `None` while one is pending.
    next: Option<Call>,
    has_partitions: bool,
    /// Whether the leaders of all its partitions have once responded to a fetch.
    has_fetched: bool,
    draining: bool,
    last_failure: Option<Failure>,
}

impl SteadyShareConsumer {
    pub(super) fn new(member: usize, spec: Consumer, config: ShareConfig) -> Self {
        Self {
            instance: Instance::new(member, &spec),
            unsent: Vec::new(),
            spec,
            config,
            pending: PendingCalls::default(),
            next: Some(Call::Configure),
            has_partitions: false,
            has_fetched: false,
            draining: false,
            last_failure: None,
        }
    }

    fn group_configs(&self) -> GroupOperation {
        let configs = [("share.auto.offset.reset", "earliest"), ("share.isolation.level", self.spec.isolation.name())];
        let configs = configs.map(|(name, value)| (name.to_owned(), Some(value.to_owned())));
        GroupOperation::AlterConfigs(self.config.group.clone(), configs.into())
    }

    fn work(&mut self, cx: &mut WorkloadContext<'_>) {
        self.instance.work(cx, |_| {});
        if !self.instance.is_busy() && !self.unsent.is_empty() {
            let acknowledgements = std::mem::take(&mut self.unsent);
            let operation = ShareConsumerOperation::Acknowledge { acknowledgements, linger: POLL_WAIT };
            self.pending.begin(Call::Acknowledge, operation.into(), cx);
        }
    }
}

impl Program for SteadyShareConsumer {
    fn label(&self) -> String {
        format!("consumer {}", self.spec.name)
    }

    fn config(&self) -> Config {
        self.spec.config.clone()
    }

    fn configure_client(&self, client: &mut Client) {
        client.set_retry_backoff_max(self.spec.retry_backoff_max);
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.pending = PendingCalls::default();
        self.unsent.clear();
        self.instance.restarted();
        self.next = Some(if self.has_partitions { Call::Subscribe } else { Call::Configure });
        config_for_incarnation(&self.spec.config, incarnation)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.instance.member(cx).is_absent {
            return;
        }
        self.work(cx);
        if self.instance.is_busy() {
            return;
        }
        let Some(mut call) = self.next.take() else { return };
        if self.instance.member(cx).must_stop {
            if matches!(call, Call::Configure | Call::Subscribe) {
                return self.instance.member(cx).has_closed = true;
            }
            call = Call::Leave;
        }
        let operation = match call {
            Call::Configure => Operation::Groups(Box::new(self.group_configs())),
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
                self.instance.report_failure(&self.spec.name, &failure, cx);
                self.last_failure = Some(failure);
                // The client retries what it can, so the error of a poll may have ended the membership.
                if call == Call::Poll { Call::Leave } else { call }
            }
            (Call::Configure | Call::Leave, Ok(_)) => Call::Subscribe,
            (_, Ok(Outcome::Acquired { records, .. })) if !records.is_empty() => {
                self.has_partitions = true;
                self.has_fetched = true;
                self.unsent = records.iter().map(|it| it.acknowledge(AcknowledgeType::Accept)).collect();
                self.instance.take(records.into_iter().map(|it| it.record), cx);
                self.work(cx);
                Call::Poll
            }
            (_, Ok(Outcome::Acquired { partitions, is_drained, .. })) => {
                self.has_fetched |= is_drained || !self.instance.awaits_first_fetch;
                self.has_partitions |= !partitions.is_empty();
                if self.draining { Call::ListOffsets } else { Call::Poll }
            }
            (_, Ok(Outcome::ShareOffsets { offsets })) => {
                let own = offsets.iter().filter(|it| self.config.topics.contains(&it.topic));
                let starts = own.filter_map(|it| Some((it.partition, it.start?.0)));
                let subscriber = self.instance.member(cx).subscriber;
                cx.shared.lab.subscribers[subscriber].positions.extend(starts);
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
        !self.instance.is_busy()
    }

    fn ready(&self) -> bool {
        (self.has_partitions && self.has_fetched) || self.spec.life.join_at.is_some()
    }

    fn waiting_for(&self) -> String {
        let awaited = if self.has_partitions { "records" } else { "its partitions" };
        super::waiting_for(awaited, &self.label(), self.last_failure.as_ref())
    }
}
