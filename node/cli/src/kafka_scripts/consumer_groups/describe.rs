//! `kafka-consumer-groups.sh --describe`.
//!
//! The client does not report leader epochs of offsets, epochs of members or target assignments. Their columns in
//! `--verbose` have a dash, so that the other columns keep their positions.

use std::collections::BTreeMap;

use tidelog_client::{GroupDescription, GroupMember, OffsetSpec, call};

use super::flags::Flags;
use super::lookup::{find_group, print_error};
use crate::client::lookup::{TopicPartition, UNREACHABLE_MAX, list_offsets};
use crate::client::request;
use crate::error::CommandError;
use crate::group::committed_offsets;
use crate::kafka_scripts::print;
use crate::output::or_dash;
use tidelog_service::client::Driver;

const UNKNOWN: &str = "-";

pub(super) async fn run(driver: &mut Driver, name: &str, flags: &Flags) -> Result<(), CommandError> {
    let Some(group) = find_group(driver, name).await? else {
        return print_error(&format!("Consumer group '{name}' does not exist."));
    };
    if group.state != "Stable" {
        print::notice("");
        print::notice(&match group.state.as_str() {
            "Empty" => format!("Consumer group '{name}' has no active members."),
            _ => format!("Warning: Consumer group '{name}' is rebalancing."),
        });
    }
    if flags.members {
        members(name, &group.members, flags.verbose)
    } else if flags.states.is_some() {
        state(driver, name, &group, flags.verbose).await
    } else {
        offsets(driver, name, &group.members, flags.verbose).await
    }
}

async fn offsets(driver: &mut Driver, name: &str, members: &[GroupMember], verbose: bool) -> Result<(), CommandError> {
    let committed = committed_offsets(driver, name).await?;
    let mut readers: BTreeMap<TopicPartition, Option<&GroupMember>> =
        committed.keys().map(|partition| (partition.clone(), None)).collect();
    for member in members {
        readers.extend(member.partitions.iter().map(|partition| (partition.clone(), Some(member))));
    }
    let partitions: Vec<TopicPartition> = readers.keys().cloned().collect();
    if partitions.is_empty() {
        return Ok(());
    }
    let ends = list_offsets(driver, &partitions, OffsetSpec::Latest, UNREACHABLE_MAX).await?;
    let mut columns = vec![("GROUP", 15), ("TOPIC", 15), ("PARTITION", 10)];
    columns.extend(verbose.then_some(("LEADER-EPOCH", 15)));
    columns.extend(["CURRENT-OFFSET", "LOG-END-OFFSET", "LAG", "CONSUMER-ID", "HOST", "CLIENT-ID"].map(|it| (it, 15)));
    let mut rows = Vec::new();
    for (partition, reader) in &readers {
        let offset = committed.get(partition).copied();
        let end = ends.get(partition).copied().flatten();
        let mut row = vec![name.to_owned(), partition.0.clone(), partition.1.to_string()];
        row.extend(verbose.then(|| UNKNOWN.to_owned()));
        row.extend([offset, end, offset.zip(end).map(|(offset, end)| end.saturating_sub(offset))].map(or_dash));
        row.extend([reader.map(|it| &it.id), reader.map(|it| &it.host), reader.map(|it| &it.client_id)].map(or_dash));
        rows.push(row);
    }
    print::line("")?;
    print::table(&columns, &rows)
}

fn members(name: &str, members: &[GroupMember], verbose: bool) -> Result<(), CommandError> {
    let has_static_member = members.iter().any(|member| member.instance.is_some());
    let mut columns = vec![("GROUP", 15), ("CONSUMER-ID", 15)];
    columns.extend(has_static_member.then_some(("GROUP-INSTANCE-ID", 17)));
    columns.extend([("HOST", 15), ("CLIENT-ID", 15), ("#PARTITIONS", 15)]);
    if verbose {
        columns.extend([
            ("CURRENT-EPOCH", 15),
            ("CURRENT-ASSIGNMENT", 20),
            ("TARGET-EPOCH", 15),
            ("TARGET-ASSIGNMENT", 0),
        ]);
    }
    let mut rows = Vec::new();
    for member in members {
        let mut row = vec![name.to_owned(), member.id.clone()];
        row.extend(has_static_member.then(|| member.instance.clone().unwrap_or_default()));
        row.extend([member.host.clone(), member.client_id.clone(), member.partitions.len().to_string()]);
        if verbose {
            row.extend([UNKNOWN, assignment(member).as_str(), UNKNOWN, UNKNOWN].map(str::to_owned));
        }
        rows.push(row);
    }
    print::line("")?;
    print::table(&columns, &rows)
}

/// Formats a member's partitions as `orders:0,1;payments:0`.
fn assignment(member: &GroupMember) -> String {
    let mut partitions = member.partitions.clone();
    partitions.sort_unstable();
    let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in partitions {
        topics.entry(topic).or_default().push(partition);
    }
    let topics: Vec<_> = topics.iter().map(|(topic, indexes)| format!("{topic}:{}", print::numbers(indexes))).collect();
    if topics.is_empty() { UNKNOWN.to_owned() } else { topics.join(";") }
}

async fn state(driver: &mut Driver, name: &str, group: &GroupDescription, verbose: bool) -> Result<(), CommandError> {
    let brokers = request(driver, "list the brokers", call::describe(Some(Vec::new()))).await?.brokers;
    let address = brokers.iter().find(|it| it.id == group.coordinator).map(|it| format!("{}:{}", it.host, it.port));
    let coordinator = format!("{}  ({})", or_dash(address), group.coordinator);
    let assignor = if group.assignor.is_empty() { UNKNOWN } else { group.assignor.as_str() };
    let mut columns = vec![("GROUP", 15), ("COORDINATOR (ID)", 25), ("ASSIGNMENT-STRATEGY", 20), ("STATE", 20)];
    let mut row = vec![name.to_owned(), coordinator, assignor.to_owned(), group.state.clone()];
    if verbose {
        columns.extend([("GROUP-EPOCH", 15), ("TARGET-ASSIGNMENT-EPOCH", 25)]);
        row.extend([or_dash(group.epoch), UNKNOWN.to_owned()]);
    }
    columns.push(("#MEMBERS", 0));
    row.push(group.members.len().to_string());
    print::line("")?;
    print::table(&columns, &[row])
}
