//! Compares the object store, the replicas' lists of remote segments and the responses with the committed batches.
//!
//! It follows every partition from its first batch, because a topic can be enabled at any time. Each forced recovery
//! starts another [`History`], beside which the replaced replicas may continue theirs.

mod counter;
mod history;
mod limits;
mod objects;
mod reads;
mod settled;

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::broker::{Inspection, Tiers};
use tidelog_broker::controller::command::TopicKind;
use tidelog_broker::event::{BatchOutcome, Event, PlacementEvent};
use tidelog_broker::object_store::StoreCommand;
use tidelog_broker::object_store::names::{self, Kind, Object};
use tidelog_properties::{Details, Subject};
use tidelog_protocol::id::{ConnId, Index, NodeId, Offset, RaftGroupId, TopicId};
use tidelog_protocol::kafka::RequestBody;
use tidelog_protocol::kafka::batch::{Check, views};
use tidelog_protocol::level::FeatureLevel;

use super::fastest_clock::FastestClock;
use super::findings::Findings;
use super::hooks::{Context, Emitted, Oracle, Received, Responded, Run, StoreChange};
use crate::machine::host::Host;
use crate::report::objects::{ObjectName, describe_command, describe_object, is_marker, parse_count};
use crate::scenario::{Scenario, TieringSpec};
use crate::workload::topic_names::ARCHIVE_PREFIX;
use counter::CounterOracle;
use history::History;
use limits::Limits;
use objects::{Objects, State, Stored};
use reads::Reads;

/// A forced recovery raises a partition's Raft index to the next multiple of this power of two.
const RECOVERY_BITS: u32 = 40;

#[derive(Default)]
pub(super) struct TieringOracle {
    /// `None` in a run without a store.
    spec: Option<TieringSpec>,
    partitions: BTreeMap<RaftGroupId, Partition>,
    objects: Objects,
    /// For each topic id, the first generation that has not ended, and since when on the fastest clock.
    ended: BTreeMap<String, (Index, u64)>,
    /// The highest generation of each topic in any image.
    generations: BTreeMap<TopicId, Index>,
    /// The marker that the cluster has adopted.
    marker: Option<String>,
    /// The highest count that any broker has applied.
    count_number: u64,
    counter: CounterOracle,
    clock: FastestClock,
    reads: Reads,
    limits: Limits,
}

#[derive(Debug, Default)]
struct Partition {
    /// Unknown until a broker has the partition in its metadata.
    name: Option<PartitionName>,
    /// By their number of forced recoveries.
    histories: BTreeMap<u64, History>,
    /// The survivors that apply their uncommitted entries, each with the history that it begins.
    forcing: BTreeMap<NodeId, u64>,
    /// The summaries that were compared with a history.
    listed: BTreeSet<(Index, Object)>,
    /// The highest offset of any DeleteRecords request.
    deletable_below: i64,
}

#[derive(Clone, Debug)]
struct PartitionName {
    topic: String,
    topic_id: TopicId,
    index: i32,
    topic_prefix: String,
}

impl PartitionName {
    fn prefix(&self, generation: Index) -> String {
        names::partition_prefix(&self.topic_prefix, generation, self.index)
    }

    fn subject(&self) -> Subject {
        Subject::Partition(self.topic.clone(), self.index)
    }
}

impl std::fmt::Display for PartitionName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// Reports a violation by the broker of `cx`. `action` follows the broker's name.
fn report(cx: &mut Context<'_>, rule: &'static str, action: &str, details: Details) {
    let details = details.fact(cx.fact(action));
    cx.findings.invariant(rule, cx.node, format!("Broker {} {action}.", cx.node), details);
}

impl Partition {
    fn history_of(&mut self, node: NodeId, index: Index) -> &mut History {
        let recoveries = self.forcing.get(&node).copied().unwrap_or(index.0 >> RECOVERY_BITS);
        self.histories.entry(recoveries).or_default()
    }

    /// Begins the history of a survivor whose log ended at index `last`, and which now has these tiers.
    fn force(&mut self, node: NodeId, last: Index, tiers: Tiers) {
        let mut history = self.histories.get(&(last.0 >> RECOVERY_BITS)).cloned().unwrap_or_default();
        history.truncate(tiers.next_offset.0);
        history.log_start = tiers.log_start.0;
        history.stored_below = history.stored_below.min(tiers.local_start.max(tiers.first_local).0);
        self.histories.insert(tiers.recoveries, history);
        self.forcing.insert(node, tiers.recoveries);
    }
}

impl TieringOracle {
    fn read_metadata(&mut self, cx: &mut Context<'_>, broker: Inspection<'_>) {
        let Some(image) = broker.image() else { return };
        if let Some(count) = broker.store_count() {
            self.count_number = self.count_number.max(count.number);
            self.counter.on_current_count(cx, count);
        }
        let purges = broker.purges();
        for (topic, below) in &purges {
            // Deleting a topic ends all its generations, whichever the purge names.
            let deleted = if image.topic(*topic).is_none() { self.generations.get(topic) } else { None };
            let below = deleted.map_or(*below, |last| Index(last.0 + 1).max(*below));
            let ended = self.ended.entry(topic.to_string()).or_insert((below, self.clock.now()));
            if below > ended.0 {
                *ended = (below, self.clock.now());
            }
        }
        for topic in image.topics().values() {
            let generation = broker.generation(topic.id);
            if let Some(generation) = generation {
                let highest = self.generations.entry(topic.id).or_default();
                *highest = generation.max(*highest);
            }
            let is_compacted = topic.configs.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
            let problem = match (generation, purges.get(&topic.id)) {
                (Some(_), _) if is_compacted || topic.kind != TopicKind::Records => {
                    "is tiered, and compacted or internal"
                }
                (Some(generation), Some(below)) if generation < *below => "uses a generation that is being purged",
                (_, Some(_)) if !topic.name.starts_with(ARCHIVE_PREFIX) => "is purged without the operator's consent",
                _ => "",
            };
            if !problem.is_empty() {
                let details = Details::new("the controller refuses such a change", format!("the topic {problem}"));
                let action = format!("has metadata in which {} {problem}", topic.name);
                report(cx, "tiering-misconfigured", &action, details.about([Subject::Topic(topic.name.clone())]));
            }
            if topic.kind != TopicKind::Records {
                continue;
            }
            for (index, partition) in (0..).zip(&topic.partitions) {
                self.partitions.entry(partition.group).or_default().name.get_or_insert_with(|| PartitionName {
                    topic: topic.name.clone(),
                    topic_id: topic.id,
                    index,
                    topic_prefix: names::topic_prefix(image.cluster(), &topic.name, topic.id),
                });
            }
        }
    }

    /// Adds the batches from `base` up to `end` that a replica has applied in its last step.
    fn record_batches(history: &mut History, emitted: &Emitted<'_>, group: RaftGroupId, mut base: i64, end: i64) {
        while base < end
            && let Some(bytes) =
                emitted.broker.inspect().applied_batch(group, Offset(base), |it| emitted.disk.content(it))
            && let Some(Ok(batch)) = views(bytes, Check::Header).next()
        {
            base = batch.last_offset().0 + 1;
            history.append(batch);
        }
    }

    /// Compares the segments that a replica has newly listed with its history.
    fn check_list(&mut self, cx: &mut Context<'_>, broker: Inspection<'_>, group: RaftGroupId, tiers: Tiers) {
        let Some(Partition { name: Some(name), histories, listed, .. }) = self.partitions.get_mut(&group) else {
            return;
        };
        let (Some(generation), Some(history)) = (tiers.generation, histories.get_mut(&tiers.recoveries)) else {
            return;
        };
        let summaries = broker.remote_segments(group, Offset(history.stored_below)).into_iter().filter_map(|it| it.1);
        for summary in summaries.filter(|summary| listed.insert((generation, *summary))) {
            cx.findings.situations.insert("segment_uploaded");
            let end = summary.folder.offset;
            let (rule, offset, problem) = match self.objects.segment(&name.prefix(generation), summary, |_| true) {
                Err(object) => {
                    ("listed-unstored", end.0 - 1, format!("the store never had {}", describe_object(&object)))
                }
                Ok(segment) => {
                    let offsets = segment.summary.offsets.start.0..summary.folder.offset.0;
                    let aborted = segment.summary.aborted().iter().map(|txn| (txn.producer, txn.first_offset.0));
                    if offsets.start < history.compacted_below {
                        cx.findings.situations.insert("compacted_segment_uploaded");
                    }
                    if let Some(offset) = history.first_difference(offsets, &segment.batches) {
                        (
                            "wrong-upload",
                            offset,
                            format!("its objects differ from the committed batch at offset {offset}"),
                        )
                    } else if let Some(offset) = history.unlisted_abort(&segment.batches, &aborted.collect::<Vec<_>>())
                    {
                        (
                            "wrong-upload",
                            offset,
                            format!("its summary omits the aborted transaction at offset {offset}"),
                        )
                    } else {
                        continue;
                    }
                }
            };
            let action = format!("lists the segment of {name} that ends at offset {end}, although {problem}");
            let details = Details::new("the store has the segment's batches and aborted transactions", problem);
            report(cx, rule, &action, details.about([name.subject(), Subject::Offset(offset)]));
        }
    }

    /// Checks that the store has the records that a replica has dropped or may drop.
    fn check_drop(&mut self, cx: &mut Context<'_>, broker: Inspection<'_>, group: RaftGroupId, tiers: Tiers) {
        let Some(Partition { name: Some(name), histories, .. }) = self.partitions.get_mut(&group) else { return };
        let Some(history) = histories.get_mut(&tiers.recoveries) else { return };
        let dropped_below = tiers.local_start.max(tiers.first_local).0;
        let mut next = history.stored_below.max(history.log_start).max(tiers.log_start.0);
        if next >= dropped_below {
            return;
        }
        history.stored_below = dropped_below;
        cx.findings.situations.insert("local_segment_dropped");
        let prefix = name.prefix(tiers.generation.unwrap_or_default());
        let mut missing = None;
        let dropped_earlier = |below: i64| {
            let listed = broker.remote_segments(group, Offset(history.log_start)).into_iter();
            listed.filter(move |(end, _)| end.0 <= below).filter_map(|(_, summary)| Some(summary?.under(&prefix)))
        };
        let first = next;
        for (end, summary) in broker.remote_segments(group, Offset(next)) {
            if let Some(summary) = summary
                && end <= tiers.local_start
            {
                self.counter.on_drop(cx, &summary.under(&prefix), || dropped_earlier(first).collect());
            }
            // Each deletion by a broker was checked when it took effect.
            missing = summary.and_then(|it| self.objects.segment(&prefix, it, |state| state != State::Lost).err());
            next = if missing.is_some() { next } else { end.0 };
            if missing.is_some() || next >= dropped_below {
                break;
            }
        }
        if next < dropped_below {
            let lacks = missing.as_deref().map_or_else(|| format!("offset {next}"), describe_object);
            let action =
                format!("drops the records of {name} below offset {dropped_below}, but the store lacks {lacks}");
            let lost = missing.and_then(|name| self.objects.0.get(&name));
            let details = Details::new("the store has the records", format!("it lacks {lacks}"))
                .about([name.subject(), Subject::Offset(next)])
                .facts(lost.map(|stored| stored.changed.0.fact("The object is lost, or goes to another store")));
            report(cx, "dropped-unstored", &action, details);
        }
    }

    fn on_applied(
        &mut self,
        cx: &mut Context<'_>,
        emitted: &Emitted<'_>,
        group: RaftGroupId,
        index: Index,
        log: [i64; 2],
    ) {
        let [log_start, end] = log;
        let Some(partition) = self.partitions.get_mut(&group) else { return };
        // The operator's own topics have no retention, and disabling one deletes only what is not local.
        let own = partition.name.clone().filter(|name| name.topic.starts_with(ARCHIVE_PREFIX));
        let deletable_below = partition.deletable_below;
        let history = partition.history_of(cx.node, index);
        Self::record_batches(history, emitted, group, history.end(), end);
        let tiers = emitted.broker.inspect().tiers(group);
        history.compacted_below = history.compacted_below.max(tiers.map_or(0, |tiers| tiers.compacted_to.0));
        if let Some(name) = own
            && log_start > history.log_start.max(deletable_below)
        {
            let has_ended = self.ended.contains_key(&name.topic_id.to_string());
            if has_ended && tiers.is_none_or(|tiers| log_start <= tiers.local_start.0) {
                cx.findings.situations.insert("remote_records_discarded");
            } else {
                let details = Details::new("only DeleteRecords and disabling delete records", "others are deleted");
                let action = format!("moves the log start offset of {name} to {log_start} without a reason");
                report(cx, "dropped-early", &action, details.about([name.subject(), Subject::Offset(log_start - 1)]));
            }
        }
        history.log_start = history.log_start.max(log_start);
    }

    /// Returns why an object must not be deleted.
    fn need_for(&self, name: &str) -> Option<String> {
        let Some(ObjectName { topic_id, generation, partition, object, .. }) = ObjectName::parse(name) else {
            let is_candidate = is_marker(name) && self.marker.as_deref() != Some(name);
            let is_old_count = parse_count(name).is_some_and(|count| count.number < self.count_number);
            return (!is_candidate && !is_old_count).then(|| "no broker may delete it".to_owned());
        };
        if self.ended.get(topic_id).is_some_and(|(below, _)| generation < *below) {
            return None;
        }
        let is_named = |it: &PartitionName| it.index == partition && it.topic_id.to_string() == topic_id;
        let partition = self.partitions.values().find(|it| it.name.as_ref().is_some_and(is_named));
        let histories = partition.into_iter().flat_map(|it| it.histories.range(object.folder.forced_recoveries()..));
        let log_start = histories.map(|(_, history)| history.log_start).max().unwrap_or(0);
        let is_expired = object.folder.offset.0 + i64::from(object.kind == Kind::Start) <= log_start;
        (!is_expired).then(|| format!("the log start offset of its history is {log_start}"))
    }
}

impl Oracle for TieringOracle {
    fn rules() -> &'static str {
        "listed-unstored wrong-upload dropped-unstored dropped-early object-changed needed-object-deleted \
         tiering-misconfigured wrong-tiered-read store-error-unexplained local-read-delayed cache-overfull \
         store-rate-exceeded tiering-unsettled wrong-restore wrong-store-trusted wrong-store-verdict"
    }

    fn new(scenario: &Scenario) -> Self {
        Self { spec: scenario.variations.tiering, ..Self::default() }
    }

    fn on_exit(&mut self, cx: &mut Context<'_>) {
        self.clock.forget(cx.node);
        self.limits.forget(cx.node);
        self.counter.on_exit(cx.node);
        self.reads.close(cx.node, None);
        self.partitions.values_mut().for_each(|partition| partition.forcing.retain(|node, _| *node != cx.node));
    }

    fn on_controller_recovered(&mut self, _: &mut Context<'_>, _: u64) {
        // The metadata may have forgotten counts, and may name one that was deleted since.
        self.counter.may_be_ahead = true;
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        if self.spec.is_none() {
            return;
        }
        self.clock.observe(cx.node, emitted.clocks.mono);
        let broker = emitted.broker.inspect();
        match *emitted.event {
            Event::Applied { group: RaftGroupId::CONTROLLER, .. }
            | Event::Installed { group: RaftGroupId::CONTROLLER, .. }
            | Event::Healed { group: RaftGroupId::CONTROLLER, .. }
            | Event::Recovered { .. } => self.read_metadata(cx, broker),
            Event::Applied { group, index, next_offset, log_start, .. } => {
                self.on_applied(cx, emitted, group, index, [log_start.0, next_offset.0]);
                // The replica's state is that after the step, so it is compared after the step's last entry.
                let is_last = |it: &Tiers| (it.log_start, it.next_offset) == (log_start, next_offset);
                if let Some(tiers) = broker.tiers(group).filter(is_last) {
                    self.check_list(cx, broker, group, tiers);
                    self.check_drop(cx, broker, group, tiers);
                }
            }
            // A survivor's uncommitted batch can differ from the one that the others have committed.
            Event::Judged { group, index, judged } => {
                let partition = self.partitions.get_mut(&group).filter(|it| it.forcing.contains_key(&cx.node));
                if let (Some(partition), BatchOutcome::Appended(base)) = (partition, judged.fate) {
                    Self::record_batches(partition.history_of(cx.node, index), emitted, group, base.0, base.0 + 1);
                }
            }
            Event::Placement(PlacementEvent::Forcing { group, last, .. }) => {
                if let (Some(partition), Some(tiers)) = (self.partitions.get_mut(&group), broker.tiers(group)) {
                    partition.force(cx.node, last, tiers);
                }
            }
            Event::Placement(PlacementEvent::Restarted { group, .. }) => {
                self.partitions.entry(group).or_default().forcing.remove(&cx.node);
            }
            _ => {}
        }
    }

    fn on_request(&mut self, cx: &mut Context<'_>, received: &Received<'_>) {
        if self.spec.is_none() {
            return;
        }
        if let RequestBody::DeleteRecords(request) = &received.request.body {
            for Partition { name, deletable_below, .. } in self.partitions.values_mut() {
                let Some(name) = name else { continue };
                let named = request.topics.iter().filter(|it| it.name == name.topic).flat_map(|it| &it.partitions);
                let offsets = named.filter(|it| it.partition_index == name.index).map(|it| it.offset);
                *deletable_below = offsets.fold(*deletable_below, i64::max);
            }
        }
        self.reads.on_request(cx, received);
    }

    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        self.reads.on_response(cx, sent, &self.partitions);
    }

    fn on_close(&mut self, cx: &mut Context<'_>, conn: ConnId) {
        self.reads.close(cx.node, Some(conn));
    }

    fn on_timer(&mut self, cx: &mut Context<'_>, host: &Host) {
        let (Some(spec), Some(process)) = (&self.spec, &host.process) else { return };
        self.limits.check_cache(cx, spec, process.broker.inspect().remote_cache_bytes());
        self.counter.check_health(cx, process.broker.inspect().store_health());
    }

    fn on_store_command(&mut self, cx: &mut Context<'_>, host: &Host, command: &StoreCommand) {
        let (Some(spec), Some(process)) = (&self.spec, &host.process) else { return };
        if process.broker.inspect().image().is_none_or(|image| image.level() < FeatureLevel::TIERED_STORAGE) {
            let details = Details::new("no request below the feature level of tiered storage", "a request");
            let action = format!("tries to {} before the cluster is upgraded", describe_command(command));
            report(cx, "tiering-misconfigured", &action, details);
        }
        if let StoreCommand::Get { name, range: None } = command
            && is_marker(name)
        {
            self.marker = Some(name.clone());
        }
        self.counter.on_command(cx, command);
        self.limits.on_command(cx, spec, process.clock.read(cx.now).mono, command);
    }

    fn on_store_change(&mut self, cx: &mut Context<'_>, change: StoreChange<'_>) {
        let changed = (cx.stamp(), self.clock.now());
        match change {
            StoreChange::Put(name, bytes) | StoreChange::PutElsewhere(name, bytes) => {
                if matches!(change, StoreChange::Put(..)) {
                    self.counter.on_put(name, !self.objects.0.contains_key(name));
                }
                let new = Stored { bytes: bytes.clone(), state: State::Lost, changed };
                let stored = self.objects.0.entry(name.to_owned()).or_insert(new);
                if stored.bytes != *bytes {
                    let details = Details::new("equal names have equal content", "other content")
                        .fact(stored.changed.0.fact("The object is stored"));
                    report(cx, "object-changed", &format!("overwrites {}", describe_object(name)), details);
                }
                if matches!(change, StoreChange::Put(..)) {
                    (stored.state, stored.changed) = (State::Present, changed);
                }
            }
            StoreChange::Deleted(name) | StoreChange::Expired(name) => {
                let is_expired = matches!(change, StoreChange::Expired(_));
                if let Some(stored) = self.objects.0.get_mut(name) {
                    (stored.state, stored.changed) = (if is_expired { State::Lost } else { State::Deleted }, changed);
                }
                if !is_expired && let Some(need) = self.need_for(name) {
                    let subject =
                        ObjectName::parse(name).map(|it| Subject::Partition(it.topic.to_owned(), it.partition));
                    let action = format!("deletes {}, although {need}", describe_object(name));
                    let details = Details::new("the object stays", "it is deleted").about(subject);
                    report(cx, "needed-object-deleted", &action, details);
                }
            }
            StoreChange::Unmounted => self.counter.may_be_outdated = true,
            StoreChange::RolledBack(hidden) => self.counter.roll_back(hidden.keys().cloned().collect()),
            StoreChange::CopiedBack => self.counter.copy_back(),
            StoreChange::ForeignCount(count) => {
                let names = self.objects.present().map(|(name, _)| name);
                let needed = names.filter(|name| self.need_for(name).is_some()).cloned().collect();
                self.counter.on_foreign_count(count, cx.stamp(), needed);
            }
        }
    }

    fn on_finish(&mut self, _: &Run<'_>, findings: &mut Findings) {
        let has_recovered =
            |it: &Partition| it.listed.iter().any(|(_, summary)| summary.folder.forced_recoveries() > 0);
        if self.partitions.values().any(has_recovered) {
            findings.situations.insert("uploaded_after_recovery");
        }
    }
}
