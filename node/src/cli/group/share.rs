//! Reads the progress of a share group.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use tidelog_core::client::{GroupMember, OffsetSpec, ShareOffset, call};
use tidelog_core::kafka::ErrorCode;

use crate::cli::client::lookup::{TopicPartition, UNREACHABLE_MAX, diagnose, list_offsets};
use crate::cli::client::request;
use crate::cli::error::CommandError;
use crate::client::Driver;

pub(super) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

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

/// Describes each partition, as JSON and as a line of text.
pub(super) async fn describe_partitions(
    driver: &mut Driver,
    group: &str,
    members: &[GroupMember],
) -> Result<(Vec<Json>, Vec<String>), CommandError> {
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
        let note = note.map(|note| format!("  ({note})")).unwrap_or_default();
        let [start, end] = [start, end].map(or_dash);
        let lag = or_dash(*lag);
        (value, format!("{topic} {partition}  start {start}  end {end}  lag {lag}  members {}{note}", readers.len()))
    });
    Ok(described.unzip())
}
