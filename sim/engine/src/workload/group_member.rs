//! A member of a consumer group. Every record that a poll returns counts as consumed. Offsets are committed explicitly
//! or by auto-commit. To change its subscription or its protocol, the member unsubscribes first.
//!
//! After the faults have ended and all other members have left, a final member resumes from the committed offsets and
//! reads every partition to its end. A record that no member has consumed by then was skipped.

use std::collections::BTreeMap;

use tidelog_client::{
    Config, Consumed, ConsumerGroupConfig, Failure, GroupConfig, GroupProtocol, IsolationLevel, OffsetSpec, Operation,
    Outcome, Progress,
};
use tidelog_properties::transactions::Partition;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use crate::scenario::{ConsumerProtocolSpec, GroupSpec, Scenario};
use crate::workload::incarnations::number;
use crate::workload::process::{CallResult, Process, Workload};
use crate::workload::program::WorkloadContext;
use crate::workload::shared_state::SharedState;
use crate::workload::subscriptions::Subscriptions;

/// The delay before a retry, in microseconds.
const RETRY_BACKOFF: u64 = 100_000;

/// Identifies a member within the scenario.
#[derive(Clone, Debug)]
pub(super) struct MemberSlot {
    /// The index of the group.
    pub(super) group: u32,
    /// The index of the member, or `None` for the final member.
    pub(super) nth: Option<u32>,
}

pub(super) fn workload(scenario: &Scenario, slot: MemberSlot, config: Config, rng: Rng) -> Box<Workload> {
    let spec = &scenario.groups[slot.group as usize];
    let is_final = slot.nth.is_none();
    let member = GroupMember {
        spec: spec.clone(),
        subscriptions: Subscriptions::new(scenario, slot.group),
        slot,
        consumer_protocol: scenario.variations.consumer_protocol,
        topics: Vec::new(),
        protocol: GroupProtocol::Classic,
        rng,
        is_subscribed: false,
        was_denied: false,
        ends: BTreeMap::new(),
        has_read_all: false,
        progress: Vec::new(),
    };
    let workload = Workload::new("group member", config, member, GroupMember::run).with_turns(spec.pause);
    if is_final { workload } else { workload.until_drained() }
}

struct GroupMember {
    slot: MemberSlot,
    spec: GroupSpec,
    subscriptions: Subscriptions,
    consumer_protocol: Option<ConsumerProtocolSpec>,
    /// The topics and the protocol of the latest subscription.
    topics: Vec<String>,
    protocol: GroupProtocol,
    rng: Rng,
    is_subscribed: bool,
    /// Whether a login or a request was denied. That can end the membership, and later polls then return no records.
    was_denied: bool,
    /// The end offset of each partition. Only the final member tracks them.
    ends: BTreeMap<Partition, i64>,
    /// Whether the final member has reached those ends, and its audit is over.
    has_read_all: bool,
    progress: Vec<Progress>,
}

/// The pause after a successful call in microseconds, or the failure of the call.
type TurnResult = Result<u64, Failure>;

impl GroupMember {
    async fn run(&mut self, process: Process) {
        self.is_subscribed = false;
        while self.is_subscribed || !self.is_stopping(&process) {
            let pause = self.take_turn(&process).await.unwrap_or_else(|failure| {
                self.on_failure(&failure);
                RETRY_BACKOFF
            });
            if self.is_subscribed {
                process.wait(pause).await;
            } else if !self.is_stopping(&process) {
                process.rest(pause).await;
            }
        }
    }

    fn is_stopping(&self, process: &Process) -> bool {
        if self.slot.nth.is_some() { process.is_draining() } else { self.has_read_all }
    }

    async fn take_turn(&mut self, process: &Process) -> TurnResult {
        let max_wait = Duration::from_millis(self.rng.between(10, 300));
        // The final member must read the whole backlog before a deadline.
        let max_records = if self.slot.nth.is_some() { self.rng.between(1, 200) as usize } else { 1_000 };
        if let Some(partition) = process.shared(|shared| self.unknown_end(shared)) {
            self.list_end(process, partition).await
        } else if !self.is_subscribed {
            self.subscribe(process).await
        } else if std::mem::take(&mut self.was_denied) {
            self.leave(process).await
        } else if self.awaits_convergence(process) {
            self.poll(process, max_records, max_wait).await
        } else if self.is_stopping(process)
            || self.is_outdated(process.time())
            || (self.slot.nth.is_some() && self.rng.per_mille(self.spec.leaves))
        {
            self.leave(process).await
        } else if self.rng.per_mille(self.spec.commits) {
            self.waits_for(process, "a commit");
            let result = process.call(Operation::Commit { at: None }).await;
            self.draw_pause(&result)
        } else {
            self.poll(process, max_records, max_wait).await
        }
    }

    /// Draws the usual pause after a call. Saved runs depend on one draw for each call, also if it remains unused.
    fn draw_pause(&mut self, result: &CallResult) -> TurnResult {
        let pause = self.rng.between(1, self.spec.pause);
        result.as_ref().map(|_| pause).map_err(Failure::clone)
    }

    fn waits_for(&self, process: &Process, call: &str) {
        let group = self.slot.group;
        process.waits_for(match self.unread() {
            Some((topic, partition)) => format!("the end of {topic}-{partition} in group-{group}"),
            None => format!("the completion of {call} in group-{group}"),
        });
    }

    fn on_failure(&mut self, failure: &Failure) {
        let error = if let Failure::Definite { error, .. } = failure { Some(*error) } else { None };
        // The member was fenced by another with the same instance id, or an earlier error already removed it from the
        // group.
        if matches!(error, Some(ErrorCode::FencedInstanceId | ErrorCode::InvalidRequest)) {
            self.is_subscribed = false;
        }
        let is_denied = error == Some(ErrorCode::SaslAuthenticationFailed) || failure.is_unauthorized();
        self.was_denied = self.is_subscribed && is_denied;
    }

    async fn list_end(&mut self, process: &Process, (topic, partition): Partition) -> TurnResult {
        self.waits_for(process, "a ListOffsets call");
        let result =
            process.call(Operation::ListOffsets { topic: topic.clone(), partition, at: OffsetSpec::Latest }).await;
        self.draw_pause(&result)?;
        let Ok(Outcome::Offset { offset, .. }) = result else {
            panic!("unexpected outcome for ListOffsets: {result:?}")
        };
        self.ends.extend(offset.map(|end| ((topic, partition), end.0)));
        Ok(1)
    }

    async fn subscribe(&mut self, process: &Process) -> TurnResult {
        self.waits_for(process, "a subscription");
        let isolate = Operation::SetIsolationLevel { level: IsolationLevel::ReadCommitted };
        let isolation = (!self.subscriptions.shared.is_empty()).then(|| process.call(isolate));
        let subscription = process.call(self.subscription(process.time()));
        // Saved runs number the turns, including one that passes during the subscription.
        let _unused_turn = match isolation {
            Some(isolation) => Some(process.wait(self.draw_pause(&isolation.await)?)),
            None => None,
        };
        let result = subscription.await;
        self.is_subscribed = result.is_ok();
        self.draw_pause(&result)
    }

    async fn leave(&mut self, process: &Process) -> TurnResult {
        self.waits_for(process, "an unsubscription");
        let result = process.call(Operation::Unsubscribe { for_good: false }).await;
        self.is_subscribed = false;
        self.draw_pause(&result)?;
        Ok(self.rng.between(1, self.spec.session))
    }

    async fn poll(&mut self, process: &Process, max_records: usize, max_wait: Duration) -> TurnResult {
        self.waits_for(process, "a poll");
        let result = process.call(Operation::Poll { max_records, max_wait }).await;
        let pause = self.draw_pause(&result)?;
        let Ok(Outcome::Polled { records, progress }) = result else {
            panic!("unexpected outcome for a poll: {result:?}")
        };
        process.with(|cx| self.consume(&records, cx));
        self.progress = progress;
        if self.slot.nth.is_none() {
            let topics = &self.subscriptions.shared;
            self.has_read_all = self.unread().is_none()
                && process.with(|cx| cx.shared.reader(&self.reader_name()).await_audit(topics, cx.user, cx.now));
            Ok(1)
        } else if self.rng.per_mille(self.spec.sleeps) && !self.awaits_convergence(process) {
            Ok(self.spec.rebalance + self.spec.session)
        } else {
            Ok(pause)
        }
    }

    fn protocol_at(&self, now: u64) -> GroupProtocol {
        match (self.consumer_protocol, self.slot.nth) {
            (None, _) => GroupProtocol::Classic,
            (Some(spec), Some(nth)) => spec.protocol_at(now, nth),
            (Some(_), None) => GroupProtocol::Consumer,
        }
    }

    /// Whether the member must subscribe to other topics, or with the other protocol.
    fn is_outdated(&self, now: u64) -> bool {
        (self.subscriptions.change() && self.topics != self.subscriptions.at(now, self.slot.nth))
            || self.protocol != self.protocol_at(now)
    }

    /// Whether the member must stay in its KIP-848 group after the faults, because a partition has no owner yet.
    fn awaits_convergence(&self, process: &Process) -> bool {
        let (true, GroupProtocol::Consumer, Some(nth)) = (process.is_draining(), self.protocol, self.slot.nth) else {
            return false;
        };
        process.shared(|shared| {
            let is_wanted = |(topic, _): &&Partition| self.topics.contains(topic) && shared.topic(topic).is_some();
            let wanted: Vec<&Partition> = self.subscriptions.lasting.iter().filter(is_wanted).collect();
            let group = shared.convergence.entry(self.slot.group).or_default();
            group.assigned.insert(nth, self.progress.iter().map(|it| (it.topic.clone(), it.partition)).collect());
            group.is_reached |= wanted.iter().all(|wanted| group.assigned.values().flatten().any(|it| it == *wanted));
            !group.is_reached
        })
    }

    fn subscription(&mut self, now: u64) -> Operation {
        self.topics = self.subscriptions.at(now, self.slot.nth);
        self.protocol = self.protocol_at(now);
        let instance = self.slot.nth.filter(|_| self.spec.named).map(|nth| format!("member-{nth}"));
        let session = Duration::from_micros(self.spec.session);
        let group = GroupConfig {
            instance,
            session,
            heartbeat: Duration::from_micros(self.spec.session / 4),
            rebalance: Duration::from_micros(self.spec.rebalance),
            assignors: self.spec.assignors(),
            reset: OffsetSpec::Earliest,
            ..GroupConfig::new(format!("group-{}", self.slot.group))
        };
        let (Some(spec), GroupProtocol::Consumer) = (self.consumer_protocol, self.protocol) else {
            return Operation::Subscribe { topics: self.topics.clone(), group };
        };
        let mut config = ConsumerGroupConfig::new(self.topics.clone(), group);
        config.assignor = (self.spec.assignor == 0).then(|| "range".to_owned());
        if self.rng.per_mille(spec.patterns) {
            config.pattern = Some(std::mem::take(&mut config.topics).join("|"));
        }
        config.into()
    }

    fn reader_name(&self) -> String {
        format!("consumer group group-{}", self.slot.group)
    }

    fn consume(&self, records: &[Consumed], cx: &mut WorkloadContext<'_>) {
        cx.recorder.reads(records.len());
        cx.shared.count_work("group_records_consumed", records.len() as u64);
        if self.protocol == GroupProtocol::Consumer {
            cx.shared.count_work("consumer_protocol_records", records.len() as u64);
        }
        let (shared, plain): (Vec<_>, Vec<_>) =
            records.iter().partition(|it| self.subscriptions.shared.contains(&it.topic));
        cx.shared.add_consumed(self.slot.group, plain.iter().filter_map(|record| number(record.value.as_deref())));
        let reception = cx.shared.reader(&self.reader_name());
        shared.iter().for_each(|record| reception.receive(&record.topic, record.partition, record.offset.0, cx.now));
    }

    /// Returns a partition whose end offset the final member has yet to list.
    fn unknown_end(&self, shared: &SharedState) -> Option<Partition> {
        if self.slot.nth.is_some() {
            return None;
        }
        let is_lasting = |(topic, _): &Partition| shared.topic(topic).is_some_and(|topic| !topic.recreated);
        shared.partitions().into_iter().find(|partition| is_lasting(partition) && !self.ends.contains_key(partition))
    }

    /// Returns a partition that the final member has not read to its end.
    fn unread(&self) -> Option<&Partition> {
        let is_behind = |((topic, partition), end): &(&Partition, &i64)| {
            let at = self.progress.iter().find(|at| at.topic == *topic && at.partition == *partition);
            at.is_none_or(|at| at.position.0 < **end)
        };
        self.ends.iter().find(is_behind).map(|(partition, _)| partition)
    }
}
