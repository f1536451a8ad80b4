//! A member of a consumer group. Every record that a poll returns counts as consumed. Offsets are committed explicitly
//! or by auto-commit. To change its subscription or its protocol, the member unsubscribes first.
//!
//! After the faults have ended and all other members have left, a final member resumes from the committed offsets and
//! reads every partition to its end. A record that no member has consumed by then was skipped.

use std::collections::BTreeMap;

use tidelog_client::{
    CallId, Config, Consumed, ConsumerGroupConfig, Failure, GroupConfig, GroupProtocol, IsolationLevel, OffsetSpec,
    Operation, Outcome, Progress,
};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use crate::scenario::{ConsumerProtocolSpec, GroupSpec, Scenario};
use crate::workload::incarnations::number;
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};
use crate::workload::subscriptions::Subscriptions;

/// The delay before a retry, in microseconds.
const RETRY_BACKOFF: u64 = 100_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Call {
    Isolate,
    Subscribe,
    Poll,
    Commit,
    Leave,
    End,
}

/// Identifies a member within the scenario.
#[derive(Clone, Debug)]
pub(super) struct MemberSlot {
    /// The index of the group.
    pub(super) group: u32,
    /// The index of the member, or `None` for the final member.
    pub(super) nth: Option<u32>,
}

#[derive(Debug)]
pub(super) struct GroupMember {
    slot: MemberSlot,
    spec: GroupSpec,
    subscriptions: Subscriptions,
    consumer_protocol: Option<ConsumerProtocolSpec>,
    /// The topics and the protocol of the latest subscription.
    topics: Vec<String>,
    protocol: GroupProtocol,
    config: Config,
    rng: Rng,
    pending: PendingCalls<Call>,
    subscribed: bool,
    /// Whether a login or a request was denied. That can end the membership, and later polls then return no records.
    was_denied: bool,
    draining: bool,
    /// The end offset of each partition. Only the final member tracks them.
    ends: BTreeMap<(String, i32), i64>,
    progress: Vec<Progress>,
}

impl GroupMember {
    pub(super) fn new(scenario: &Scenario, slot: MemberSlot, config: Config, rng: Rng) -> Self {
        Self {
            spec: scenario.groups[slot.group as usize].clone(),
            subscriptions: Subscriptions::new(scenario, slot.group),
            slot,
            consumer_protocol: scenario.variations.consumer_protocol,
            topics: Vec::new(),
            protocol: GroupProtocol::Classic,
            config,
            rng,
            pending: PendingCalls::default(),
            subscribed: false,
            was_denied: false,
            draining: false,
            ends: BTreeMap::new(),
            progress: Vec::new(),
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
    fn awaits_convergence(&self, cx: &mut WorkloadContext<'_>) -> bool {
        let (true, GroupProtocol::Consumer, Some(nth)) = (self.draining, self.protocol, self.slot.nth) else {
            return false;
        };
        let is_wanted = |(topic, _): &&(String, i32)| self.topics.contains(topic) && cx.shared.topic(topic).is_some();
        let wanted: Vec<&(String, i32)> = self.subscriptions.lasting.iter().filter(is_wanted).collect();
        let group = cx.shared.convergence.entry(self.slot.group).or_default();
        group.assigned.insert(nth, self.progress.iter().map(|it| (it.topic.clone(), it.partition)).collect());
        group.is_reached |= wanted.iter().all(|partition| group.assigned.values().flatten().any(|it| it == *partition));
        !group.is_reached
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
    fn unknown_end(&self, cx: &WorkloadContext<'_>) -> Option<(String, i32)> {
        let lasting = |(topic, _): &(String, i32)| cx.shared.topic(topic).is_some_and(|topic| !topic.recreated);
        let mut topic_partitions = cx.shared.partitions().into_iter().filter(lasting);
        topic_partitions.find(|topic_partition| self.slot.nth.is_none() && !self.ends.contains_key(topic_partition))
    }

    /// Returns a partition that the final member has not read to its end.
    fn unread(&self) -> Option<&(String, i32)> {
        let behind = |(topic_partition, end): &(&(String, i32), &i64)| {
            let at =
                self.progress.iter().find(|at| (&at.topic, at.partition) == (&topic_partition.0, topic_partition.1));
            at.is_none_or(|at| at.position.0 < **end)
        };
        self.ends.iter().find(behind).map(|(topic_partition, _)| topic_partition)
    }
}

impl Program for GroupMember {
    fn label(&self) -> String {
        "group member".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        (self.pending, self.subscribed) = (PendingCalls::default(), false);
        config_for_incarnation(&self.config, incarnation)
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.pause)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if !self.pending.is_idle() {
            return;
        }
        let max_wait = Duration::from_millis(self.rng.between(10, 300));
        // The final member must read the whole backlog before a deadline.
        let max_records = if self.slot.nth.is_some() { self.rng.between(1, 200) as usize } else { 1_000 };
        let (pending, operation) = if let Some((topic, partition)) = self.unknown_end(cx) {
            (Call::End, Operation::ListOffsets { topic, partition, at: OffsetSpec::Latest })
        } else if self.draining && !self.subscribed {
            return;
        } else if !self.subscribed {
            if !self.subscriptions.shared.is_empty() {
                let level = IsolationLevel::ReadCommitted;
                self.pending.begin(Call::Isolate, Operation::SetIsolationLevel { level }, cx);
            }
            (Call::Subscribe, self.subscription(cx.now))
        } else if std::mem::take(&mut self.was_denied) {
            (Call::Leave, Operation::Unsubscribe { for_good: false })
        } else if self.awaits_convergence(cx) {
            (Call::Poll, Operation::Poll { max_records, max_wait })
        } else if self.draining
            || self.is_outdated(cx.now)
            || (self.slot.nth.is_some() && self.rng.per_mille(self.spec.leaves))
        {
            (Call::Leave, Operation::Unsubscribe { for_good: false })
        } else if self.rng.per_mille(self.spec.commits) {
            (Call::Commit, Operation::Commit { at: None })
        } else {
            (Call::Poll, Operation::Poll { max_records, max_wait })
        };
        self.pending.begin(pending, operation, cx);
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let pending = self.pending.end(call);
        let mut pause = self.rng.between(1, self.spec.pause);
        match (pending, result) {
            (Call::Subscribe, Ok(Outcome::Subscribed)) => self.subscribed = true,
            (Call::Leave, Ok(Outcome::Unsubscribed)) => {
                self.subscribed = false;
                pause = self.rng.between(1, self.spec.session);
            }
            (Call::Isolate, Ok(_)) | (Call::Commit, Ok(Outcome::Committed { .. })) => {}
            (Call::Poll, Ok(Outcome::Polled { records, progress })) => {
                self.consume(&records, cx);
                self.progress = progress;
                if self.slot.nth.is_none() {
                    let reception = cx.shared.reader(&self.reader_name());
                    self.draining =
                        self.unread().is_none() && reception.await_audit(&self.subscriptions.shared, cx.user, cx.now);
                    pause = 1;
                } else if self.rng.per_mille(self.spec.sleeps) && !self.awaits_convergence(cx) {
                    pause = self.spec.rebalance + self.spec.session;
                }
            }
            (Call::End, Ok(Outcome::Offset { offset, .. })) => {
                let topic_partition = self.unknown_end(cx).expect("the end offset of this partition was requested");
                self.ends.extend(offset.map(|end| (topic_partition, end.0)));
                pause = 1;
            }
            (pending, Ok(other)) => panic!("unexpected outcome for {pending:?}: {other:?}"),
            (pending, Err(failure)) => {
                pause = RETRY_BACKOFF;
                let ends = |error| matches!(error, ErrorCode::FencedInstanceId | ErrorCode::InvalidRequest);
                // The member was fenced by another with the same instance id, or an earlier error already removed it
                // from the group.
                let gone = matches!(&failure, Failure::Definite { error, .. } if ends(*error));
                self.subscribed &= !(gone || matches!(pending, Call::Subscribe | Call::Leave));
                let is_rejected =
                    matches!(failure, Failure::Definite { error: ErrorCode::SaslAuthenticationFailed, .. });
                self.was_denied = self.subscribed && (is_rejected || failure.is_unauthorized());
            }
        }
        cx.wake = Some(cx.now + pause);
    }

    fn drain(&mut self) {
        self.draining |= self.slot.nth.is_some();
    }

    fn idle(&self) -> bool {
        self.draining && self.pending.is_idle() && !self.subscribed
    }

    fn waiting_for(&self) -> String {
        let description = match (self.pending.first(), self.unread()) {
            (None, None) => "nothing".to_owned(),
            (_, Some((topic, partition))) => format!("the end of {topic}-{partition}"),
            (Some(pending), None) => format!("the completion of {pending:?}"),
        };
        format!("{description} (member of group-{})", self.slot.group)
    }
}
