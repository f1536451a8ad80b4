//! The state that tiered storage must reach once the faults have ended, and the restore from that state.

use std::collections::BTreeMap;

use tidelog_broker::broker::{Inspection, Tiers};
use tidelog_broker::object_store::names::{Kind, Object};
use tidelog_broker::object_store::{StoreError, StoreHealth};
use tidelog_broker::remote_segments::restore::Histories;
use tidelog_properties::{DetailedViolation, Details, Fact};
use tidelog_protocol::id::{NodeId, Offset, RaftGroupId};
use tidelog_protocol::kafka::batch::Record;

use super::objects::State;
use super::{PartitionName, TieringOracle};
use crate::disturbances::{Disturbance, Rule};
use crate::oracle::findings::Findings;
use crate::oracle::hooks::Run;
use crate::report::objects::{ObjectName, describe_object};

/// The leader of a partition that is or was tiered.
struct Leader<'a> {
    node: NodeId,
    broker: Inspection<'a>,
    group: RaftGroupId,
    name: &'a PartitionName,
    tiers: Tiers,
}

impl TieringOracle {
    fn leaders<'a>(&'a self, run: &Run<'a>) -> Vec<Leader<'a>> {
        let mut leaders = Vec::new();
        for (host, process) in run.hosts.iter().filter_map(|host| Some((host, host.process.as_ref()?))) {
            let broker = process.broker.inspect();
            leaders.extend(process.broker.status().groups.iter().filter(|it| it.serving).filter_map(|replica| {
                let group = replica.group;
                let name = self.partitions.get(&group)?.name.as_ref()?;
                let tiers = broker.tiers(group)?;
                let is_tiered = tiers.generation.or(broker.generation(name.topic_id)).is_some();
                is_tiered.then_some(Leader { node: host.config.node, broker, group, name, tiers })
            }));
        }
        leaders
    }

    /// Describes an upload, a drop or a deletion that is still due.
    pub(in crate::oracle) fn unsettled(&self, run: &Run<'_>) -> Option<Details> {
        for leader in self.leaders(run) {
            if let Some(problem) = self.unfinished_work(&leader).or_else(|| self.expired_object(&leader)) {
                let observed = format!("the leader of {}, broker {}, {problem}", leader.name, leader.node);
                return Some(Details::new("all uploads and deletions finish", observed).about([leader.name.subject()]));
            }
        }
        if self.counter.awaits_takeover() {
            return Some(Details::new("the operator can take the store over", "it is still ahead"));
        }
        let mut brokers = run.hosts.iter().filter_map(|host| host.process.as_ref());
        let mut healths = brokers.clone().map(|process| process.broker.inspect().store_health());
        if let Some(health) = healths.find(|it| matches!(it, StoreHealth::Outdated | StoreHealth::Ahead)) {
            return Some(Details::new("every broker can use the store", format!("one calls it {}", health.name())));
        }
        if let Some((topic, _)) = brokers.find_map(|process| process.broker.inspect().purges().pop_first()) {
            return Some(Details::new("all purges finish", format!("the purge of topic {topic} has not finished")));
        }
        let purge_delay = self.spec?.purge_delay;
        let (name, stored) = self.objects.present().find(|(name, stored)| {
            let Some(name) = ObjectName::parse(name) else { return false };
            let Some((_, ended_at)) = self.ended.get(name.topic_id).filter(|it| name.generation < it.0) else {
                return false;
            };
            // A purge cannot find an object that arrives after its last listing, or while it lists another store.
            stored.changed.1 < ended_at + purge_delay
                && !run.disturbances.excuse(
                    Rule::TieringUnsettled,
                    [Disturbance::OwnStore, Disturbance::OutdatedStore],
                    stored.changed.0.fact("").at,
                )
        })?;
        let details = Details::new("a purge deletes all objects", format!("it has left {}", describe_object(name)));
        Some(details.fact(stored.changed.0.fact("The object is stored")))
    }

    /// Describes what a leader has yet to do, as a phrase that follows its name.
    fn unfinished_work(&self, leader: &Leader<'_>) -> Option<String> {
        let Leader { broker, group, name, tiers, .. } = *leader;
        let ended_below = self.ended.get(&name.topic_id.to_string()).map(|(below, _)| *below);
        if let Some(ended) = tiers.generation.filter(|it| Some(*it) < ended_below) {
            return Some(format!("still lists the segments of generation {}, which has ended", ended.0));
        }
        broker.generation(name.topic_id)?;
        let configs = &broker.image()?.topic(name.topic_id)?.configs;
        if configs.get("remote.log.copy.disable").is_some_and(|value| value == "true") {
            return None;
        }
        let tiered_end = broker.remote_segments(group, Offset(0)).last().map_or(tiers.log_start, |(end, _)| *end);
        let local = broker.local_segments(group);
        if let Some(due) = local.iter().find(|it| it.sealed && it.end > tiered_end && it.end <= tiers.last_stable) {
            return Some(format!("has not uploaded the segment that ends at offset {}", due.end));
        }
        let first = local.first().filter(|first| first.sealed && first.end <= tiered_end)?;
        let kept: u64 = configs.get("local.retention.bytes")?.parse().ok()?;
        let rest: u64 = local[1..].iter().map(|segment| segment.bytes).sum();
        (rest >= kept).then(|| format!("has not dropped its copy of the segment that ends at offset {}", first.end))
    }

    /// Returns the objects of a partition's current generation that the store has.
    fn objects_of(&self, leader: &Leader<'_>) -> BTreeMap<Object, &String> {
        let Some(generation) = leader.tiers.generation else { return BTreeMap::new() };
        let prefix = leader.name.prefix(generation);
        self.objects
            .present()
            .filter_map(|(name, _)| Some((Object::parse(name.strip_prefix(&prefix)?)?, name)))
            .collect()
    }

    fn expired_object(&self, leader: &Leader<'_>) -> Option<String> {
        let Tiers { log_start, recoveries, generation, .. } = leader.tiers;
        let objects = self.objects_of(leader);
        let is_current = |it: &Object| {
            (it.folder.offset, it.folder.forced_recoveries(), it.kind) == (log_start, recoveries, Kind::Start)
        };
        if generation.is_some() && !objects.keys().any(is_current) {
            return Some(format!("has not stored its log start offset {log_start}"));
        }
        let is_expired = |it: &Object| it.folder.offset.0 + i64::from(it.kind == Kind::Start) <= log_start.0;
        let (_, name) = objects.iter().find(|(it, _)| is_expired(it) && it.folder.forced_recoveries() <= recoveries)?;
        Some(format!("has not deleted {}", describe_object(name)))
    }

    /// Returns the end of the last remote segment of a topic that lacks an object and a local copy. Since every
    /// deletion is checked, only the log start offset of a replaced history can have caused that.
    pub(in crate::oracle) fn unreadable_below(&self, run: &Run<'_>, topic: &str) -> Option<Offset> {
        let leader = self.leaders(run).into_iter().find(|leader| leader.name.topic == topic)?;
        let prefix = leader.name.prefix(leader.tiers.generation?);
        let lacks_object = |summary| self.objects.segment(&prefix, summary, |state| state == State::Present).is_err();
        let mut listed = leader.broker.remote_segments(leader.group, Offset(0)).into_iter();
        let (end, _) =
            listed.rfind(|(end, summary)| *end <= leader.tiers.local_start && summary.is_some_and(lacks_object))?;
        Some(end)
    }

    /// Returns the offset below which the replaced replicas of a topic may have no records on their disks.
    pub(in crate::oracle) fn replaced_local_start(&self, topic: &str) -> i64 {
        let partitions = self.partitions.values().filter(|it| it.name.as_ref().is_some_and(|name| name.topic == topic));
        let replaced = partitions.flat_map(|partition| partition.histories.values().rev().skip(1));
        replaced.map(|history| history.log_start.max(history.stored_below)).max().unwrap_or(0)
    }

    /// Checks that the objects alone yield the committed records of each partition, up to the end of its list.
    pub(in crate::oracle) fn check_restores(&self, run: &Run<'_>, findings: &mut Findings) {
        for leader in self.leaders(run) {
            if let Some(problem) = self.wrong_restore(&leader, findings) {
                let message = format!("A restore of {} from the object store {problem}", leader.name);
                let details = Details::new("the committed records", format!("it {problem}"))
                    .about([leader.name.subject()])
                    .fact(Fact::new(run.now, &message));
                findings.violation(DetailedViolation::new("wrong-restore", message + ".", details));
            }
        }
    }

    fn wrong_restore(&self, leader: &Leader<'_>, findings: &mut Findings) -> Option<String> {
        let Leader { broker, group, name, tiers, .. } = *leader;
        let prefix = name.prefix(tiers.generation?);
        // The leader notices a lost object only when it is about to drop its copy. Until then a restore lacks it too.
        let listed = broker.remote_segments(group, Offset(0)).into_iter().map(|(end, summary)| Some((end, summary?)));
        let is_whole = |(_, summary): &(Offset, Object)| {
            self.objects.segment(&prefix, *summary, |it| it == State::Present).is_ok()
        };
        let (end, _) = listed.map_while(|segment| segment.filter(is_whole)).last()?;
        let objects = self.objects_of(leader);
        let get = |object: Object| {
            objects.get(&object).map(|name| self.objects.0[*name].bytes.clone()).ok_or(StoreError::Missing)
        };
        let Ok(found) = Histories::find(objects.keys().copied(), &get) else {
            return Some("cannot read a summary".to_owned());
        };
        let committed = self.partitions[&group].histories.get(&tiers.recoveries)?;
        let offsets = tiers.log_start.0..end.0;
        let is_complete = |records: &[Record]| {
            let mut restored = records.iter().filter(|record| record.offset < end).peekable();
            let mut expected = committed.committed_records(offsets.clone());
            expected
                .all(|it| restored.next_if(|next| **next == it).is_some() || it.offset.0 < committed.compacted_below)
                && restored.next().is_none()
        };
        let has_diverged = self.partitions[&group].histories.len() > 1 || self.counter.was_taken_over;
        if found.histories.len() > 1 && !has_diverged {
            return Some(format!("finds {} histories, although no recovery was forced", found.histories.len()));
        }
        let mut problem = "finds nothing".to_owned();
        for history in &found.histories {
            let mut records = Vec::new();
            let mut losses = Vec::new();
            for batch in history.read(&get) {
                match batch {
                    Ok(batch) => records.extend(batch.records),
                    Err(loss) if loss.offsets.start < end => losses.push(loss),
                    Err(_) => {}
                }
            }
            // A replaced history may have stored another log start offset.
            records.retain(|record| !has_diverged || record.offset >= tiers.log_start);
            if losses.is_empty() && is_complete(&records) {
                findings.situations.insert("partition_restored");
                return None;
            }
            problem = match losses.first() {
                Some(loss) => {
                    format!("loses the offsets {} to {}: {}", loss.offsets.start, loss.offsets.end, loss.cause)
                }
                None => format!("yields {} records that are not those of the offsets {offsets:?}", records.len()),
            };
        }
        Some(problem)
    }
}
