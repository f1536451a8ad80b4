//! `tidelog group list`, `describe` and `lag`.

use std::collections::BTreeMap;
use std::io::{self, Write};

use serde_json::json;
use tidelog_client::{Failure, GroupDescription, GroupListing, GroupType, call};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_service::availability::OFFSETS_TOPIC;
use tidelog_service::state_topics::REGISTRY_PROTOCOL;

use super::progress::{self, PartitionProgress, member_label};
use super::share;
use crate::client::lookup::{Listing, list_on_coordinators};
use crate::client::{operation_error, print_json};
use crate::error::{CommandError, Failures};
use crate::output::{self, Rows, or_dash};
use tidelog_service::client::Driver;

/// Lists each group once, in the order of the names.
pub(crate) async fn list_all(driver: &mut Driver) -> Result<Listing<GroupListing>, CommandError> {
    let mut listing =
        list_on_coordinators(driver, "list the consumer groups", OFFSETS_TOPIC, call::list_all_groups).await?;
    // A schema registry's group only shows that it runs, and no command can do anything with it.
    listing.items.retain(|(group, _)| group.protocol_type != REGISTRY_PROTOCOL);
    listing.items.sort_unstable();
    // Two brokers can list a group while its coordinator moves.
    listing.items.dedup_by(|(a, _), (b, _)| a.id == b.id);
    Ok(listing)
}

pub(super) async fn list(driver: &mut Driver, json: bool) -> Result<(), CommandError> {
    let Listing { items, completeness } = list_all(driver).await?;
    let mut out = output::stdout();
    let mut rows = Rows::new(["GROUP", "STATE", "TYPE"]);
    for (GroupListing { id: name, group_type, protocol_type, state, .. }, _) in items {
        if json {
            let value = json!({"group": name, "type": group_type.name(), "kind": protocol_type, "state": state});
            print_json(&mut out, &value)?;
        } else {
            rows.push(format!("{name}  {state}{}", type_label(group_type)), [&name, &state, &group_type.name()]);
        }
    }
    rows.print(&mut out)?;
    out.flush()?;
    completeness
}

/// The end of a line that names a group. A classic group has none.
fn type_label(group_type: GroupType) -> String {
    if group_type == GroupType::Classic { String::new() } else { format!("  type {}", group_type.name()) }
}

struct Group {
    name: String,
    description: GroupDescription,
    partitions: Vec<PartitionProgress>,
}

/// Returns `None` for a group that was deleted after it was listed.
async fn read(driver: &mut Driver, name: String, was_listed: bool) -> Result<Option<Group>, CommandError> {
    let description = match driver.request(call::describe_any_group(&name)).await {
        Ok(description) => description,
        Err(Failure::Definite { error: ErrorCode::GroupIdNotFound, .. }) if was_listed => return Ok(None),
        Err(failure) => return Err(operation_error(&format!("describe group {name}"), &failure)),
    };
    let partitions = match description.group_type {
        GroupType::Share => share::describe_partitions(driver, &name, &description.members).await?,
        _ => progress::describe_partitions(driver, &name, &description.members).await?,
    };
    Ok(Some(Group { name, description, partitions }))
}

/// Reads the named groups, or all, and reports those that it cannot read to `failures`.
async fn read_all(
    driver: &mut Driver,
    names: Option<Vec<String>>,
    failures: &mut Failures,
) -> Result<Vec<Group>, CommandError> {
    let was_listed = names.is_none();
    let names: Vec<String> = match names {
        Some(names) => names,
        None => {
            let Listing { items, completeness } = list_all(driver).await?;
            failures.report(completeness)?;
            items.into_iter().filter(|(it, _)| it.group_type != GroupType::Other).map(|(it, _)| it.id).collect()
        }
    };
    let mut groups = Vec::new();
    for name in names {
        failures.report(read(driver, name, was_listed).await.map(|group| groups.extend(group)))?;
    }
    Ok(groups)
}

pub(super) async fn describe(driver: &mut Driver, names: Option<Vec<String>>, json: bool) -> Result<(), CommandError> {
    let mut failures = Failures::default();
    let groups = read_all(driver, names, &mut failures).await?;
    let mut out = output::stdout();
    for group in &groups {
        match json {
            true => group.print_json(&mut out)?,
            false => group.print_text(&mut out)?,
        }
    }
    out.flush()?;
    failures.finish()
}

pub(super) async fn lag(driver: &mut Driver, names: Option<Vec<String>>, json: bool) -> Result<(), CommandError> {
    let mut failures = Failures::default();
    let groups = read_all(driver, names, &mut failures).await?;
    let mut out = output::stdout();
    let mut rows = Rows::new(["GROUP", "TOPIC", "LAG", "STATE"]);
    for Group { name, description: GroupDescription { state, group_type, .. }, partitions } in &groups {
        let mut topics: BTreeMap<&str, Vec<&PartitionProgress>> = BTreeMap::new();
        for partition in partitions {
            topics.entry(&partition.topic).or_default().push(partition);
        }
        let mut lags: Vec<_> = topics.into_iter().map(|(topic, partitions)| (topic, total_lag(&partitions))).collect();
        if json {
            let topics: Vec<_> = lags.iter().map(|(topic, lag)| json!({"topic": topic, "lag": lag})).collect();
            let total = total_lag(&partitions.iter().collect::<Vec<_>>());
            let value =
                json!({"group": name, "type": group_type.name(), "state": state, "lag": total, "topics": topics});
            print_json(&mut out, &value)?;
            continue;
        }
        if lags.is_empty() {
            lags.push(("-", None));
        }
        for (topic, lag) in lags {
            let lag = or_dash(lag);
            rows.push(format!("{name}  {topic}  lag {lag}  {state}"), [name, &topic, &lag, state]);
        }
    }
    rows.print(&mut out)?;
    out.flush()?;
    failures.finish()
}

/// Sums the lag of the partitions that have an offset. An unavailable partition makes the sum unknown, not smaller.
fn total_lag(partitions: &[&PartitionProgress]) -> Option<u64> {
    if partitions.iter().any(|partition| partition.lag.is_none() && partition.note.is_some()) {
        return None;
    }
    partitions.iter().filter_map(|partition| partition.lag).reduce(u64::saturating_add)
}

impl Group {
    fn print_json(&self, out: &mut impl Write) -> io::Result<()> {
        let group = &self.description;
        let members = group.members.iter().map(|member| {
            json!({"id": member.id, "instance": member.instance, "client": member.client_id, "host": member.host})
        });
        let value = json!({
            "group": self.name,
            "type": group.group_type.name(),
            "state": group.state,
            "kind": group.protocol_type,
            "protocol": group.assignor,
            "epoch": group.epoch,
            "coordinator": group.coordinator,
            "members": members.collect::<Vec<_>>(),
            "positions": self.partitions.iter().map(|partition| &partition.json).collect::<Vec<_>>(),
        });
        print_json(out, &value)
    }

    fn print_text(&self, out: &mut impl Write) -> io::Result<()> {
        let GroupDescription { group_type, state, coordinator, members, .. } = &self.description;
        let is_share = *group_type == GroupType::Share;
        let label = type_label(*group_type);
        writeln!(out, "group {}  {state}  members {}  coordinator {coordinator}{label}", self.name, members.len())?;
        let (offset, readers) = if is_share { ("START", "MEMBERS") } else { ("COMMITTED", "MEMBER") };
        let mut rows = Rows::new(["TOPIC", "PARTITION", offset, "END", "LAG", readers]);
        for it in &self.partitions {
            let readers =
                it.note.as_ref().map_or_else(|| it.readers.clone(), |note| format!("{}  ({note})", it.readers));
            let [offset, end] = [it.offset, it.end].map(or_dash);
            rows.push(it.line.clone(), [&it.topic, &it.partition, &offset, &end, &or_dash(it.lag), &readers]);
        }
        rows.print(out)?;
        if is_share {
            for member in members {
                writeln!(out, "member {}  client {}", member_label(member), tidelog_text::escape(&member.client_id))?;
            }
        }
        for idle in members.iter().filter(|member| member.partitions.is_empty()) {
            writeln!(out, "no partitions assigned to {}", member_label(idle))?;
        }
        Ok(())
    }
}
