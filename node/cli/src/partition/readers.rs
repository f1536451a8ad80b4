//! Finds the groups that read a partition, and the SQL queries and connectors behind them.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use tidelog_client::{GroupListing, GroupType, call};
use tidelog_service::client::Driver;
use tidelog_service::warn;
use tidelog_text::escape;

use crate::client::lookup::{Listing, TopicPartition};
use crate::error::CommandError;
use crate::group::list_all;

/// A group that has an offset or a member in a partition, or a query that keeps its state there.
pub(super) struct Reader {
    group: String,
    /// The committed offset, or the start offset of a share group.
    offset: Option<i64>,
    is_changelog: bool,
}

impl Reader {
    /// A query's group is `_tidelog-sql-SERVICE-QUERY-NUMBER`, and its id has no hyphen.
    fn query(&self) -> Option<&str> {
        self.group.strip_prefix("_tidelog-sql-")?.rsplit('-').nth(1)
    }

    fn connector(&self) -> Option<&str> {
        self.group.strip_prefix("connect-")
    }

    /// `end` is where the recovered log ends.
    pub(super) fn json(&self, end: i64) -> Json {
        json!({
            "group": self.group,
            "query": self.query(),
            "connector": self.connector(),
            "offset": self.offset,
            "beyond_end": self.offset > Some(end),
        })
    }

    pub(super) fn line(&self, end: i64) -> String {
        let name = match (self.query(), self.connector()) {
            (Some(query), _) => format!("query {query} (group {})", self.group),
            (_, Some(connector)) => format!("connector {connector} (group {})", self.group),
            _ => format!("group {}", self.group),
        };
        let state = match self.offset {
            Some(offset) if offset > end => format!("is at offset {offset}, {} beyond the end", offset - end),
            Some(offset) => format!("is at offset {offset}"),
            None if self.is_changelog => "keeps its state here: TERMINATE it and create it again".to_owned(),
            None => "reads it, and has no committed offset".to_owned(),
        };
        format!("{} {state}", escape(&name))
    }
}

/// Returns the readers of each partition. A failure is only a warning, because the coordinators may need recovery too.
pub(super) async fn find(driver: &mut Driver, partitions: &[TopicPartition]) -> BTreeMap<TopicPartition, Vec<Reader>> {
    let mut readers: BTreeMap<_, _> = partitions.iter().map(|partition| (partition.clone(), Vec::new())).collect();
    if readers.is_empty() {
        return readers;
    }
    let listing = list_all(driver).await;
    let Listing { items, completeness } =
        listing.unwrap_or_else(|error| Listing { items: Vec::new(), completeness: Err(error) });
    if let Err(CommandError::Failed(error)) = completeness {
        warn!("more groups may be affected: {error}");
    }
    let groups: Vec<GroupListing> = items.into_iter().map(|(group, _)| group).collect();
    for (group, mut offsets) in groups.iter().zip(offsets(driver, &groups).await) {
        let changelog = (format!("{}-changelog", group.id), 0);
        if group.id.starts_with("_tidelog-sql-") {
            offsets.insert(changelog.clone(), None);
        }
        for (partition, offset) in offsets {
            if let Some(readers) = readers.get_mut(&partition) {
                readers.push(Reader { group: group.id.clone(), offset, is_changelog: partition == changelog });
            }
        }
    }
    readers
}

/// Returns each group's offsets. A partition that is only assigned to a member has none.
async fn offsets(driver: &mut Driver, groups: &[GroupListing]) -> Vec<BTreeMap<TopicPartition, Option<i64>>> {
    let wait = driver.timeout();
    let of_shares = groups.iter().filter(|it| it.group_type == GroupType::Share);
    let of_shares = driver.request_all(of_shares.map(|it| call::list_share_offsets(&it.id)), wait).await;
    let of_others = groups.iter().filter(|it| it.group_type != GroupType::Share);
    let of_others = driver.request_all(of_others.map(|it| call::group_positions(&it.id)), wait).await;
    let described = driver.request_all(groups.iter().map(|it| call::describe_any_group(&it.id)), wait).await;
    let mut of_shares = of_shares.into_iter().map(|result| {
        let offsets = result?.ok()?.into_iter();
        Some(offsets.map(|it| ((it.topic, it.partition), it.start.map(|start| start.0))).collect::<Vec<_>>())
    });
    let mut of_others = of_others.into_iter().map(|result| {
        Some(result?.ok()?.into_iter().map(|(topic, index, next)| ((topic, index), Some(next.0))).collect())
    });
    let all = groups.iter().zip(described).map(|(group, described)| {
        let offsets = if group.group_type == GroupType::Share { of_shares.next() } else { of_others.next() }.flatten();
        if offsets.is_none() {
            warn!("could not read the offsets of group {}, which may be affected", escape(&group.id));
        }
        let members = described.into_iter().flatten().flat_map(|it| it.members);
        let assigned = members.flat_map(|member| member.partitions).map(|partition| (partition, None));
        assigned.chain(offsets.unwrap_or_default()).collect()
    });
    all.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_names_the_query_or_connector_of_a_group() {
        let line = |group: &str, offset| Reader { group: group.to_owned(), offset, is_changelog: false }.line(10);
        assert_eq!(line("g", None), "group g reads it, and has no committed offset");
        assert_eq!(line("connect-s", Some(10)), "connector s (group connect-s) is at offset 10");
        let query = "query CSAS_C_0 (group _tidelog-sql-a-b-CSAS_C_0-3) is at offset 30, 20 beyond the end";
        assert_eq!(line("_tidelog-sql-a-b-CSAS_C_0-3", Some(30)), query);
    }
}
