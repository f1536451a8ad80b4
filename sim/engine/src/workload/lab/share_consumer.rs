//! A member of a share group that processes the records of a poll, accepts them all, and polls again.

use tidelog_client::{
    AcknowledgeType, AcquiredRecord, GroupOperation, Operation, Outcome, ShareConfig, ShareConsumerOperation,
};
use tidelog_protocol::time::Duration;

use super::instance::{self, Instance};
use crate::scenario::lab::clients::Consumer;
use crate::workload::process::{Process, Workload};

/// How long a poll waits for a record, and the most that an acknowledgement waits for a fetch to carry it.
const POLL_WAIT: Duration = Duration::from_millis(200);

pub(super) fn workload(member: usize, spec: &Consumer, config: ShareConfig) -> Box<Workload> {
    let instance = Instance::new(member, spec);
    let consumer =
        SteadyShareConsumer { instance, spec: spec.clone(), config, has_partitions: false, has_fetched: false };
    instance::workload(spec, consumer, SteadyShareConsumer::run)
}

struct SteadyShareConsumer {
    instance: Instance,
    spec: Consumer,
    config: ShareConfig,
    has_partitions: bool,
    /// Whether the leaders of all its partitions have once responded to a fetch.
    has_fetched: bool,
}

impl SteadyShareConsumer {
    async fn run(&mut self, process: Process) {
        self.instance.start(&process).await;
        let mut is_configured = self.has_partitions;
        while !self.instance.must_stop(&process) {
            if !is_configured {
                is_configured = self.succeeds(&process, self.group_configs()).await;
            } else if self.succeeds(&process, ShareConsumerOperation::Subscribe(self.config.clone()).into()).await {
                self.consume(&process).await;
                while !self.succeeds(&process, ShareConsumerOperation::Unsubscribe.into()).await {}
            }
        }
        self.instance.close(&process).await;
    }

    /// Makes a call, and waits until the next one is due.
    async fn succeeds(&self, process: &Process, operation: Operation) -> bool {
        let result = process.call(operation).await;
        match &result {
            Ok(_) => process.rest(1).await,
            Err(failure) => self.instance.back_off(process, failure).await,
        }
        result.is_ok()
    }

    fn group_configs(&self) -> Operation {
        let configs = [("share.auto.offset.reset", "earliest"), ("share.isolation.level", self.spec.isolation.name())];
        let configs = configs.map(|(name, value)| (name.to_owned(), Some(value.to_owned())));
        Operation::Groups(Box::new(GroupOperation::AlterConfigs(self.config.group.clone(), configs.into())))
    }

    /// Polls until the instance must stop, or a poll fails.
    async fn consume(&mut self, process: &Process) {
        while !self.instance.must_stop(process) {
            process.waits_for(if self.has_partitions { "records" } else { "its partitions" });
            let poll = ShareConsumerOperation::Poll { max_records: self.spec.poll_records, max_wait: POLL_WAIT };
            let (records, partitions, is_drained) = match process.call(poll.into()).await {
                Ok(Outcome::Acquired { records, partitions, is_drained }) => (records, partitions, is_drained),
                Ok(other) => panic!("unexpected outcome for a poll: {other:?}"),
                // The client retries what it can, so the error may have ended the membership.
                Err(failure) => return self.instance.back_off(process, &failure).await,
            };
            self.has_partitions |= !records.is_empty() || !partitions.is_empty();
            self.has_fetched |= !records.is_empty() || is_drained || !self.instance.awaits_first_fetch;
            if self.has_partitions && self.has_fetched {
                process.set_ready(true);
            }
            if !records.is_empty() {
                self.process_records(process, records).await;
            } else if process.is_draining() {
                process.rest(1).await;
                self.read_start_offsets(process).await;
            } else {
                process.rest(1).await;
            }
        }
    }

    async fn process_records(&mut self, process: &Process, records: Vec<AcquiredRecord>) {
        let acknowledgements = records.iter().map(|it| it.acknowledge(AcknowledgeType::Accept)).collect();
        let polled_at = process.time();
        self.instance.take(process, records.into_iter().map(|it| it.record));
        while let Some(time_left) = self.instance.work(process, |_| {}) {
            process.rest(time_left).await;
        }
        // The next poll does not wait for the result.
        process.call(ShareConsumerOperation::Acknowledge { acknowledgements, linger: POLL_WAIT }.into());
        if process.time() == polled_at {
            process.rest(1).await;
        }
    }

    /// Reads the group's start offsets, which are its positions in the ledger.
    async fn read_start_offsets(&self, process: &Process) {
        while !self.instance.must_stop(process) {
            let list = GroupOperation::ListShareOffsets(self.config.group.clone());
            match process.call(Operation::Groups(Box::new(list))).await {
                Ok(Outcome::ShareOffsets { offsets }) => {
                    let own = offsets.iter().filter(|it| self.config.topics.contains(&it.topic));
                    let starts = own.filter_map(|it| Some((it.partition, it.start?.0)));
                    let subscriber = self.instance.member(process, |member| member.subscriber);
                    process.shared(|shared| shared.lab.subscribers[subscriber].positions.extend(starts));
                    return process.rest(1).await;
                }
                Ok(other) => panic!("unexpected outcome for a list of share offsets: {other:?}"),
                Err(failure) => self.instance.back_off(process, &failure).await,
            }
        }
    }
}
