//! What the actions of `kafka-consumer-groups.sh` have in common.

use tidelog_client::{Failure, GroupDescription, GroupType, call};
use tidelog_protocol::kafka::ErrorCode;

use crate::client::lookup::TopicPartition;
use crate::client::{find_topic, operation_error};
use crate::error::CommandError;
use crate::kafka_scripts::print;
use tidelog_service::client::Driver;

/// Reports that a group is missing or in use. Kafka's tool does so on stdout, and still exits with status 0.
pub(super) fn print_error(message: &str) -> Result<(), CommandError> {
    print::line("")?;
    print::line(&format!("Error: {message}"))
}

/// Returns `None` if there is no such group, and fails if it is not a consumer group.
pub(super) async fn find_group(driver: &mut Driver, name: &str) -> Result<Option<GroupDescription>, CommandError> {
    match driver.request(call::describe_any_group(name)).await {
        Ok(group) if group.state == "Dead" => Ok(None),
        Ok(group) if matches!(group.group_type, GroupType::Classic | GroupType::Consumer) => Ok(Some(group)),
        Ok(_) => Err(format!("group {name} is not a consumer group: use `tidelog group`").into()),
        Err(Failure::Definite { error: ErrorCode::GroupIdNotFound, .. }) => Ok(None),
        Err(failure) => Err(operation_error(&format!("describe group {name}"), &failure)),
    }
}

/// Returns the partitions that the values of `--topic` select, in order.
pub(super) async fn named_partitions(
    driver: &mut Driver,
    topics: &[(String, Vec<i32>)],
) -> Result<Vec<TopicPartition>, CommandError> {
    let mut selected = Vec::new();
    for (name, partitions) in topics {
        let all: Vec<i32> = find_topic(driver, name).await?.partitions.iter().map(|it| it.partition).collect();
        if let Some(missing) = partitions.iter().find(|partition| !all.contains(partition)) {
            return Err(format!("topic {name} has no partition {missing}: use one below {}", all.len()).into());
        }
        let chosen = if partitions.is_empty() { &all } else { partitions };
        selected.extend(chosen.iter().map(|partition| (name.clone(), *partition)));
    }
    selected.sort_unstable();
    selected.dedup();
    Ok(selected)
}
