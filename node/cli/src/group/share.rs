//! Reads the progress of a share group.

use std::collections::BTreeMap;

use serde_json::json;
use tidelog_client::{GroupMember, OffsetSpec, ShareOffset, call};
use tidelog_protocol::kafka::ErrorCode;

use super::progress::PartitionProgress;
use crate::client::lookup::{TopicPartition, UNREACHABLE_MAX, diagnose, list_offsets};
use crate::client::request;
use crate::error::CommandError;
use crate::output::or_dash;
use tidelog_service::client::Driver;

async fn offsets(driver: &mut Driver, group: &str) -> Result<BTreeMap<TopicPartition, ShareOffset>, CommandError> {
    let action = format!("read the offsets of share group {group}");
    let offsets = request(driver, &action, call::list_share_offsets(group)).await?;
    Ok(offsets.into_iter().map(|offset| ((offset.topic.clone(), offset.partition), offset)).collect())
}

/// Returns the start offsets for a reset, which must not skip a partition because its leader is unavailable.
pub(super) async fn start_offsets(
    driver: &mut Driver,
    group: &str,
) -> Result<BTreeMap<TopicPartition, i64>, CommandError> {
    let offsets = offsets(driver, group).await?;
    if let Some(ShareOffset { topic, partition, error, .. }) = offsets.values().find(|it| it.error != ErrorCode::None) {
        return Err(CommandError::Failed(format!(
            "cannot read the offset of share group {group} in {topic}-{partition} ({error}): check `tidelog cluster \
             status`, and try again"
        )));
    }
    Ok(offsets.into_iter().filter_map(|(key, offset)| Some((key, offset.start?.0))).collect())
}

/// Describes each partition.
pub(super) async fn describe_partitions(
    driver: &mut Driver,
    group: &str,
    members: &[GroupMember],
) -> Result<Vec<PartitionProgress>, CommandError> {
    let offsets = offsets(driver, group).await?;
    let partitions: Vec<TopicPartition> = offsets.keys().cloned().collect();
    let ends = list_offsets(driver, &partitions, OffsetSpec::Latest, UNREACHABLE_MAX).await?;
    let reasons = diagnose(driver, partitions.iter().filter(|partition| !ends.contains_key(partition))).await;
    let mut readers: BTreeMap<&TopicPartition, Vec<&str>> = BTreeMap::new();
    for member in members {
        member.partitions.iter().for_each(|partition| readers.entry(partition).or_default().push(&member.id));
    }
    let described = offsets.iter().map(|(key, ShareOffset { topic, partition, start, lag, error, .. })| {
        let start = start.map(|start| start.0);
        let end = ends.get(key).copied().flatten();
        let readers = readers.remove(key).unwrap_or_default();
        let error = (*error != ErrorCode::None).then(|| error.to_string());
        let note = reasons.get(key).map(ToString::to_string).or(error);
        let value = json!({
            "topic": topic,
            "partition": partition,
            "position": start,
            "end": end,
            "lag": lag,
            "note": note,
            "members": readers,
        });
        let remark = note.as_ref().map(|note| format!("  ({note})")).unwrap_or_default();
        let [start_text, end_text] = [start, end].map(or_dash);
        let lag_text = or_dash(*lag);
        let readers = readers.len().to_string();
        let line = format!(
            "{topic} {partition}  start {start_text}  end {end_text}  lag {lag_text}  members {readers}{remark}"
        );
        PartitionProgress {
            topic: topic.clone(),
            partition: *partition,
            offset: start,
            end,
            lag: *lag,
            readers,
            note,
            json: value,
            line,
        }
    });
    Ok(described.collect())
}
