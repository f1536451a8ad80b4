//! Holds retention and compaction to the topics' configs.
//!
//! It follows the compacted topic and the topics with a retention, for which the history checkers excuse missing
//! records, and all topics if brokers have defaults of their own. Each entry that removes records is checked in the
//! step in which its leader proposes it. The oracle believes neither the leader's defaults nor its clock.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::broker::{Cleanup, Inspection};
use tidelog_broker::event::{AppliedBatch, BatchOutcome, Event};
use tidelog_properties::fields::Topic;
use tidelog_properties::retention::{Decision, Policy, Retention};
use tidelog_properties::{DetailedViolation, Stamp, Subject};
use tidelog_protocol::id::{Index, NodeId, RaftGroupId, Term};
use tidelog_protocol::kafka::batch::{Check, views};
use tidelog_protocol::kafka::messages::FetchResponse;
use tidelog_protocol::kafka::{Records, RequestBody, ResponseBody};
use tidelog_protocol::time::Instant;

use super::fastest_clock::FastestClock;
use super::findings::Findings;
use super::hooks::{Context, Emitted, Oracle, Received, RequestKey, Responded, Run};
use super::true_time::TrueTime;
use crate::machine::host::Host;
use crate::report::verdict::Verdict;
use crate::scenario::{Scenario, TableSpec, TopicSpec};

pub(super) struct CleanupOracle {
    /// The names of the topics to follow.
    topics: BTreeSet<String>,
    partitions: BTreeMap<RaftGroupId, Partition>,
    /// The configs of each topic in each broker's metadata.
    configs: BTreeMap<NodeId, BTreeMap<String, KnownConfigs>>,
    clock: FastestClock,
    time: TrueTime,
    /// The offsets of the pending fetches from the compacted topic.
    fetches: BTreeMap<RequestKey, (RaftGroupId, i64)>,
}

struct Partition {
    topic: String,
    index: i32,
    checker: Retention,
    /// The highest index appended in each term. The leader appends an entry before any follower does.
    proposed: BTreeMap<Term, Index>,
}

/// A topic's configs in one broker's metadata.
struct KnownConfigs {
    /// The configs before and after the latest change.
    policies: [Policy; 2],
    changed_at: u64,
}

impl KnownConfigs {
    /// Returns the configs that the broker may have used in its step at `now`.
    fn at(&self, now: u64) -> &[Policy] {
        &self.policies[usize::from(self.changed_at != now)..]
    }
}

impl CleanupOracle {
    /// Learns new partitions and changed configs from a broker's metadata.
    fn read_metadata(&mut self, node: NodeId, now: u64, broker: Inspection<'_>) {
        let Some(image) = broker.image() else { return };
        let configs = self.configs.entry(node).or_default();
        for topic in self.topics.iter().filter_map(|name| image.topic_named(name)) {
            let policy = Policy::of(&topic.configs);
            let known = configs.entry(topic.name.clone());
            let known = known.or_insert(KnownConfigs { policies: [policy; 2], changed_at: now });
            if known.policies[1] != policy {
                *known = KnownConfigs { policies: [known.policies[1], policy], changed_at: now };
            }
            for (index, partition) in (0..).zip(&topic.partitions) {
                self.partitions.entry(partition.group).or_insert_with(|| Partition {
                    topic: topic.name.clone(),
                    index,
                    checker: Retention::new(format!("{}-{index}", topic.name)),
                    proposed: BTreeMap::new(),
                });
            }
        }
    }

    fn on_appended(
        &mut self,
        cx: &Context<'_>,
        emitted: &Emitted<'_>,
        (group, term, index): (RaftGroupId, Term, Index),
    ) -> Option<Result<(), Box<DetailedViolation>>> {
        let highest = self.partitions.get_mut(&group)?.proposed.entry(term).or_insert(Index(0));
        if index <= *highest {
            return None;
        }
        *highest = index;
        let cleanup = emitted.broker.inspect().cleanup_at(group, index)?;
        self.read_metadata(cx.node, cx.now, emitted.broker.inspect());
        let partition = self.partitions.get_mut(&group)?;
        let policies = self.configs.get(&cx.node)?.get(&partition.topic)?.at(cx.now);
        let decision = Decision::new(self.time.latest(cx.now), Instant(self.clock.now()), policies);
        partition.checker.at(cx.stamp());
        match cleanup {
            Cleanup::LogStart(offset) => Some(partition.checker.deletion_decided(offset.0, &decision)),
            Cleanup::Compaction { to, tombstones_to } => {
                Some(partition.checker.compaction_decided(to.0, tombstones_to.0, &decision))
            }
        }
    }

    /// Passes a batch to the checker when the first replica applies it.
    fn on_batch(&mut self, cx: &Context<'_>, group: RaftGroupId, batch: &AppliedBatch, emitted: &Emitted<'_>) {
        let (Some(partition), BatchOutcome::Appended(base)) = (self.partitions.get_mut(&group), batch.fate) else {
            return;
        };
        if base.0 == partition.checker.end()
            && let Some(bytes) = emitted.broker.inspect().applied_batch(group, base, |file| emitted.disk.content(file))
        {
            let appended = batch.stamp.min(self.time.latest(cx.now));
            for view in views(bytes, Check::Header).flatten() {
                partition.checker.at(cx.stamp());
                partition.checker.appended(&view.records().unwrap_or_default(), view.bytes().len() as u64, appended);
            }
        }
    }

    fn on_fetched(
        &mut self,
        now: Stamp,
        group: RaftGroupId,
        from: i64,
        response: &FetchResponse,
    ) -> Result<(), Box<DetailedViolation>> {
        let Some(partition) = self.partitions.get_mut(&group) else { return Ok(()) };
        let data = response.responses.first().and_then(|topic| topic.partitions.first());
        let bytes = data.and_then(|data| data.records.as_ref()).map(Records::to_bytes).unwrap_or_default();
        let mut offsets = Vec::new();
        for view in views(bytes, Check::Header).flatten() {
            let (base, last) = (view.base_offset().0, view.last_offset().0);
            // Decode only the batches that have gaps.
            match i64::from(view.header().record_count) > last - base {
                true => offsets.extend(base..=last),
                false => offsets.extend(view.records().unwrap_or_default().iter().map(|record| record.offset.0)),
            }
        }
        partition.checker.at(now);
        partition.checker.fetched(from, &offsets)
    }

    /// Reports a violation, and stops following the topics, whose later states would only repeat it.
    fn report(&mut self, findings: &mut Findings, group: RaftGroupId, result: Result<(), Box<DetailedViolation>>) {
        if let Err(mut violation) = result {
            let Partition { topic, index, .. } = &self.partitions[&group];
            violation.details.subjects.insert(0, Subject::Partition(topic.clone(), *index));
            findings.push(Verdict::History, *violation);
            self.topics.clear();
            self.partitions.clear();
        }
    }
}

impl Oracle for CleanupOracle {
    fn rules() -> &'static str {
        // The checker also reports `lost-key`, which is a rule of `tables`.
        "compacted-early deleted-early tombstone-early"
    }

    fn new(scenario: &Scenario) -> Self {
        let has_defaults = scenario.variations.retention.is_some_and(|spec| spec.short_defaults > 0);
        let may_lose_records = |topic: &TopicSpec| has_defaults || topic.kept_ms > 0 || topic.kept_bytes > 0;
        let retained = scenario.topics.iter().filter(|topic| topic.deletions == 0 && may_lose_records(topic));
        let table = scenario.table.iter().map(|_| TableSpec::TOPIC.to_owned());
        Self {
            topics: retained.map(|topic| topic.name.clone()).chain(table).collect(),
            partitions: BTreeMap::new(),
            configs: BTreeMap::new(),
            clock: FastestClock::default(),
            time: TrueTime::new(scenario),
            fetches: BTreeMap::new(),
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_>, host: &Host) {
        self.time.observe_host(cx, host);
    }

    fn on_exit(&mut self, cx: &mut Context<'_>) {
        self.clock.forget(cx.node);
        self.fetches.retain(|(node, ..), _| *node != cx.node);
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        if self.topics.is_empty() {
            return;
        }
        self.clock.observe(cx.node, emitted.clocks.mono);
        self.time.observe(cx, emitted.clocks.wall);
        let (group, result) = match *emitted.event {
            Event::Applied { group: RaftGroupId::CONTROLLER, .. }
            | Event::Installed { group: RaftGroupId::CONTROLLER, .. }
            | Event::Healed { group: RaftGroupId::CONTROLLER, .. }
            | Event::Recovered { .. } => return self.read_metadata(cx.node, cx.now, emitted.broker.inspect()),
            Event::Judged { group, judged, .. } => {
                return self.on_batch(cx, group, &judged, emitted);
            }
            Event::Appended { group, term, index, .. } => (group, self.on_appended(cx, emitted, (group, term, index))),
            Event::Applied { group, log_start, .. } => {
                let Some(partition) = self.partitions.get_mut(&group) else { return };
                partition.checker.at(cx.stamp());
                (group, Some(partition.checker.log_starts_at(log_start.0)))
            }
            _ => return,
        };
        self.report(cx.findings, group, result.unwrap_or(Ok(())));
    }

    fn on_request(&mut self, cx: &mut Context<'_>, received: &Received<'_>) {
        match &received.request.body {
            RequestBody::DeleteRecords(request) => {
                for Partition { topic, index, checker, .. } in self.partitions.values_mut() {
                    let named = request.topics.iter().filter(|it| it.name == *topic).flat_map(|it| &it.partitions);
                    named
                        .filter(|it| it.partition_index == *index)
                        .for_each(|it| checker.deletion_requested(it.offset));
                }
            }
            // The readers of the compacted topic fetch nothing else.
            RequestBody::Fetch(request) if request.session_epoch <= 0 => {
                if let [topic] = request.topics.as_slice()
                    && let [wanted] = topic.partitions.as_slice()
                    && let Some(group) = (received.raft_groups)(Topic::Id(topic.topic_id), wanted.partition)
                    && self.partitions.get(&group).is_some_and(|partition| partition.topic == TableSpec::TOPIC)
                {
                    self.fetches.insert((cx.node, received.conn, received.id), (group, wanted.fetch_offset));
                }
            }
            _ => {}
        }
    }

    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        if let ResponseBody::Fetch(response) = &sent.response.body
            && let Some((group, from)) = self.fetches.remove(&(cx.node, sent.conn, sent.id))
        {
            let result = self.on_fetched(cx.stamp(), group, from, response);
            self.report(cx.findings, group, result);
        }
    }

    fn on_finish(&mut self, _: &Run<'_>, findings: &mut Findings) {
        findings.situations.extend(self.partitions.values().flat_map(|partition| partition.checker.situations()));
    }
}
