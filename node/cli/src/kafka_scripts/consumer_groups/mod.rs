//! `kafka-consumer-groups.sh`.

mod describe;
mod flags;
mod lookup;
mod reset;

use tidelog_client::{Failure, GroupListing, GroupType, Operation};
use tidelog_protocol::kafka::ErrorCode;

use super::connection::Connection;
use super::print;
use super::script::Script;
use crate::client::failure_message;
use crate::client::reach::require_advertised;
use crate::error::CommandError;
use crate::group::list_all;
use flags::Flags;
use lookup::{named_partitions, print_error};
use tidelog_service::client::Driver;

const REFUSED: [(&str, &str); 2] = [
    ("--validate-regex", "the broker checks a pattern when a consumer subscribes to it"),
    ("--new-consumer", "remove it, because there is no other consumer"),
];
const STATES: [&str; 7] =
    ["Assigning", "CompletingRebalance", "Dead", "Empty", "PreparingRebalance", "Reconciling", "Stable"];
const TYPES: [&str; 2] = ["Classic", "Consumer"];

pub(super) fn run(script: &Script<'_>) -> Result<(), CommandError> {
    let flags: Flags = script.parse("group", &REFUSED)?;
    if flags.describe && matches!(flags.states, Some(Some(_))) {
        return Err("--describe does not take a value for --state: remove it, or use --list".to_owned().into());
    }
    if flags.reset_offsets && flags.topics.is_empty() && !flags.all_topics && flags.from_file.is_none() {
        return Err("--reset-offsets needs --topic TOPIC, --all-topics or --from-file FILE".to_owned().into());
    }
    let mut properties = flags.connection.properties()?;
    properties.set_from_flag("default.api.timeout.ms", flags.timeout);
    Connection::new(properties, "adminclient")?.run(async |mut driver| act(&mut driver, &flags).await)
}

async fn act(driver: &mut Driver, flags: &Flags) -> Result<(), CommandError> {
    require_advertised(driver).await?;
    if flags.list {
        return list(driver, flags).await;
    }
    let mut groups = flags.groups.clone();
    if flags.all_groups {
        groups.extend(consumer_groups(driver).await?.into_iter().map(|group| group.id));
    }
    groups.sort_unstable();
    groups.dedup();
    if flags.reset_offsets {
        return reset::run(driver, &groups, flags).await;
    }
    if flags.delete {
        return delete(driver, &groups).await;
    }
    for group in &groups {
        if flags.delete_offsets {
            delete_offsets(driver, group, flags).await?;
        } else {
            describe::run(driver, group, flags).await?;
        }
    }
    Ok(())
}

/// Lists the groups, without share groups and those of Connect workers.
async fn consumer_groups(driver: &mut Driver) -> Result<Vec<GroupListing>, CommandError> {
    let listing = list_all(driver).await?;
    listing.completeness?;
    let mut groups: Vec<GroupListing> = listing.items.into_iter().map(|(group, _)| group).collect();
    groups.retain(|group| {
        matches!(group.group_type, GroupType::Classic | GroupType::Consumer)
            && matches!(group.protocol_type.as_str(), "" | "consumer")
    });
    Ok(groups)
}

/// Returns those of `all` that the value of `flag` lists, or all of them if it has no value.
fn chosen(flag: &str, list: Option<String>, all: &[&'static str]) -> Result<Vec<&'static str>, CommandError> {
    let Some(list) = list else { return Ok(all.to_vec()) };
    let find = |name: &str| -> Result<&'static str, CommandError> {
        let known = all.iter().copied().find(|known| known.eq_ignore_ascii_case(name.trim()));
        known.ok_or_else(|| format!("invalid value {name} for {flag}: must be one of {}", all.join(", ")).into())
    };
    list.split(',').map(find).collect()
}

async fn list(driver: &mut Driver, flags: &Flags) -> Result<(), CommandError> {
    let states = chosen("--state", flags.states.clone().flatten(), &STATES)?;
    let types = chosen("--type", flags.types.clone().flatten(), &TYPES)?;
    let groups = consumer_groups(driver).await?;
    if flags.states.is_none() && flags.types.is_none() {
        return groups.iter().try_for_each(|group| print::line(&group.id));
    }
    let mut rows = Vec::new();
    for group in groups.into_iter().filter(|group| states.contains(&group.state.as_str())) {
        let Some(name) = types.iter().find(|name| name.eq_ignore_ascii_case(group.group_type.name())) else { continue };
        let mut row = vec![group.id];
        row.extend(flags.types.is_some().then(|| (*name).to_owned()));
        row.extend(flags.states.is_some().then_some(group.state));
        rows.push(row);
    }
    let longest = rows.iter().map(|row| row[0].chars().count()).fold(15, usize::max);
    let mut columns = vec![("GROUP", longest + 10)];
    columns.extend(flags.types.is_some().then_some(("TYPE", 20)));
    columns.extend(flags.states.is_some().then_some(("STATE", 20)));
    print::table(&columns, &rows)
}

/// Whether the broker has refused because the group is missing or in use.
fn is_about_the_group(failure: &Failure) -> bool {
    use ErrorCode::{GroupIdNotFound, GroupSubscribedToTopic, NonEmptyGroup};
    matches!(failure, Failure::Definite { error: GroupIdNotFound | GroupSubscribedToTopic | NonEmptyGroup, .. })
}

async fn delete(driver: &mut Driver, groups: &[String]) -> Result<(), CommandError> {
    let mut deleted = Vec::new();
    let mut failures = Vec::new();
    for group in groups {
        match driver.run(Operation::DeleteGroup { group: group.clone() }).await {
            Ok(_) => deleted.push(format!("'{group}'")),
            Err(failure) => failures.push((group, failure)),
        }
    }
    let names = deleted.join(", ");
    if failures.is_empty() {
        return print::line(&format!("Deletion of requested consumer groups ({names}) was successful."));
    }
    print_error("Deletion of some consumer groups failed:")?;
    for (group, failure) in &failures {
        print::line(&format!("* Group '{group}' could not be deleted due to: {failure}"))?;
    }
    if !deleted.is_empty() {
        print::line("")?;
        print::line(&format!("These consumer groups were deleted successfully: {names}"))?;
    }
    if failures.iter().all(|(_, failure)| is_about_the_group(failure)) { Ok(()) } else { Err(CommandError::Reported) }
}

async fn delete_offsets(driver: &mut Driver, group: &str, flags: &Flags) -> Result<(), CommandError> {
    let partitions = named_partitions(driver, &flags.topics).await?;
    let operation = Operation::ForgetGroupPositions { group: group.to_owned(), places: partitions.clone() };
    if let Err(failure) = driver.run(operation).await {
        let message = failure_message(&format!("delete the offsets of group {group}"), &failure);
        return if is_about_the_group(&failure) { print_error(&message) } else { Err(message.into()) };
    }
    print::line(&format!("Request succeeded for deleting offsets from group {group}."))?;
    print::line("")?;
    let rows = partitions.into_iter().map(|(topic, index)| vec![topic, index.to_string(), "Successful".to_owned()]);
    print::table(&[("TOPIC", 15), ("PARTITION", 10), ("STATUS", 0)], &rows.collect::<Vec<_>>())
}
