//! Reads how far a consumer group has come in each partition.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use tidelog_client::{GroupMember, OffsetSpec, call};
use tidelog_service::availability::Unavailable;

use crate::client::lookup::{TopicPartition, UNREACHABLE_MAX, diagnose, list_offsets};
use crate::client::request;
use crate::error::CommandError;
use crate::output::or_dash;
use tidelog_service::client::Driver;

/// The progress of a group of any type in one partition.
pub(super) struct PartitionProgress {
    pub(super) topic: String,
    pub(super) partition: i32,
    /// The committed offset, or the start offset of a share group.
    pub(super) offset: Option<i64>,
    pub(super) end: Option<i64>,
    pub(super) lag: Option<u64>,
    /// The member that reads the partition, or the number of such members in a share group.
    pub(super) readers: String,
    /// Why the lag is unknown, or is not the distance from the offset to the end.
    pub(super) note: Option<String>,
    pub(super) json: Json,
    pub(super) line: String,
}

/// A group's committed offset (`position`) in one partition, and the range of its log unless that is unavailable.
struct PartitionLag {
    topic: String,
    partition: i32,
    position: Option<i64>,
    start: Option<i64>,
    end: Option<i64>,
    unavailable: Option<Unavailable>,
}

impl PartitionLag {
    /// Deleted records do not count.
    fn lag(&self) -> Option<u64> {
        Some((self.end? - self.position?.max(self.start?)).max(0).unsigned_abs())
    }

    /// Says why the lag is unknown, or is not the distance from the committed offset to the end.
    fn note(&self) -> Option<String> {
        let is_below = |low: Option<i64>, high: Option<i64>| low.zip(high).filter(|(low, high)| low < high);
        if let Some((position, start)) = is_below(self.position, self.start) {
            return Some(format!("offsets {position} to {} were deleted unread", start - 1));
        }
        if is_below(self.end, self.position).is_some() {
            return Some("the committed offset is beyond the end".to_owned());
        }
        self.unavailable.map(|reason| reason.to_string())
    }
}

/// Describes each partition of a consumer group.
pub(super) async fn describe_partitions(
    driver: &mut Driver,
    name: &str,
    members: &[GroupMember],
) -> Result<Vec<PartitionProgress>, CommandError> {
    let assignees: BTreeMap<&TopicPartition, &GroupMember> =
        members.iter().flat_map(|member| member.partitions.iter().map(move |partition| (partition, member))).collect();
    let committed = committed_offsets(driver, name).await?;
    let mut partitions: Vec<_> = committed.keys().chain(assignees.keys().copied()).cloned().collect();
    partitions.sort_unstable();
    partitions.dedup();
    let ends = list_offsets(driver, &partitions, OffsetSpec::Latest, UNREACHABLE_MAX).await?;
    let readable: Vec<_> = ends.keys().cloned().collect();
    let starts = list_offsets(driver, &readable, OffsetSpec::Earliest, UNREACHABLE_MAX).await?;
    let reasons = diagnose(driver, partitions.iter().filter(|partition| !starts.contains_key(partition))).await;
    let row = |key: TopicPartition| PartitionLag {
        position: committed.get(&key).copied(),
        start: starts.get(&key).copied().flatten(),
        end: ends.get(&key).copied().flatten(),
        unavailable: reasons.get(&key).copied(),
        topic: key.0,
        partition: key.1,
    };
    let rows: Vec<PartitionLag> = partitions.into_iter().map(row).collect();
    let assignee = |row: &PartitionLag| assignees.get(&(row.topic.clone(), row.partition)).copied();
    let described = rows.iter().map(|row| {
        let PartitionLag { topic, partition, position, end, .. } = row;
        let value = json!({
            "topic": topic,
            "partition": partition,
            "position": position,
            "end": end,
            "lag": row.lag(),
            "note": row.note(),
            "member": assignee(row).map(|member| &member.id),
        });
        let note = row.note().map(|note| format!("  ({note})")).unwrap_or_default();
        let [position, end] = [*position, *end].map(or_dash);
        let lag_text = or_dash(row.lag());
        let assignee = or_dash(assignee(row).map(member_label));
        let line =
            format!("{topic} {partition}  committed {position}  end {end}  lag {lag_text}  read by {assignee}{note}");
        PartitionProgress {
            topic: topic.clone(),
            partition: *partition,
            offset: row.position,
            end: row.end,
            lag: row.lag(),
            readers: assignee,
            note: row.note(),
            json: value,
            line,
        }
    });
    Ok(described.collect())
}

pub(super) fn member_label(member: &GroupMember) -> String {
    format!("{} at {}", member.instance.as_ref().unwrap_or(&member.id), member.host.trim_start_matches('/'))
}

pub(crate) async fn committed_offsets(
    driver: &mut Driver,
    group: &str,
) -> Result<BTreeMap<TopicPartition, i64>, CommandError> {
    let action = format!("read the committed offsets of group {group}");
    let positions = request(driver, &action, call::group_positions(group)).await?;
    Ok(positions.into_iter().map(|(topic, partition, offset)| ((topic, partition), offset.0)).collect())
}
