//! Checks offset commits, and the offsets that OffsetFetch returns.

use tidelog_protocol::id::RaftGroupId;
use tidelog_protocol::kafka::messages::{OffsetCommitRequest, OffsetFetchRequest, OffsetFetchResponse};

use super::{Connection, ConsumerGroups, DEFINITE_ERRORS, Write, is_legal, subjects};
use crate::fields::{Groups as Partitions, Topic};
use crate::{Details, Fact, Stamp, Subject};

impl ConsumerGroups {
    /// Records the offsets of the current request.
    pub(super) fn committing(
        &mut self,
        name: &str,
        targets: &[(Option<RaftGroupId>, i64)],
        connection: Connection,
        is_transactional: bool,
    ) {
        let group = self.groups.entry(name.to_owned()).or_default();
        for &(target, offset) in targets {
            let write = Write { offset, began: self.seq, ended: None, at: self.now, connection, is_transactional };
            match target {
                Some(target) => group.commits.entry(target).or_default().push(write),
                None => drop(group.unresolved_offsets.insert(offset)),
            }
        }
    }

    pub(super) fn committed(
        &mut self,
        began: u64,
        request: &OffsetCommitRequest,
        results: impl Iterator<Item = ((Option<RaftGroupId>, i64), i16)>,
    ) {
        let (name, now) = (&request.group_id, self.seq);
        let Some(group) = self.groups.get_mut(name) else { return };
        let mut accepted = false;
        for ((target, offset), code) in results {
            let Some(writes) = target.and_then(|target| group.commits.get_mut(&target)) else { continue };
            let Some(at) = writes.iter().position(|write| write.began == began && write.offset == offset) else {
                continue;
            };
            if code == 0 {
                writes[at].ended = Some(now);
                accepted = true;
            } else if DEFINITE_ERRORS.iter().any(|error| error.code() == code) {
                writes.remove(at);
            }
        }
        let known = request.generation_id;
        let newer = group.first_seen.range(known.saturating_add(1)..).find(|(_, first_seen)| first_seen.0 < began);
        if let Some((newer, (_, started))) = newer.filter(|_| accepted && known >= 0) {
            let member = &request.member_id;
            self.violations.add("stale-commit", name.clone(), || {
                let detail = format!("although generation {newer} had started before it was sent");
                (
                    format!(
                        "An offset commit by member {member} in generation {known} of consumer group {name} was \
                         accepted, {detail}."
                    ),
                    Details::new(format!("ILLEGAL_GENERATION for generation {known}"), "the commit succeeds")
                        .about(subjects(name, member))
                        .fact(started.fact(format!("Generation {newer} of {name} starts")))
                        .fact(self.requested.fact(format!("OffsetCommit of generation {known} arrives from {member}")))
                        .fact(self.current.fact("The coordinator accepts the commit")),
                )
            });
        }
    }

    /// Checks that each fetched offset was committed, and was not overwritten before the fetch was sent.
    pub(super) fn check_fetched_offsets(
        &mut self,
        fetch: (u64, Connection),
        response: &OffsetFetchResponse,
        partitions: Partitions<'_>,
    ) {
        for group in response.groups.iter().filter(|group| group.error_code == 0) {
            let Some(known) = self.groups.get(&group.group_id) else { continue };
            for topic in &group.topics {
                // A partition with an error reports no offset, and a consumer does not reset its position for it.
                for one in topic.partitions.iter().filter(|one| one.error_code == 0) {
                    let Some(target) = partitions(Topic::of(&topic.name, topic.topic_id), one.partition_index) else {
                        continue;
                    };
                    let writes = known.commits.get(&target).map(Vec::as_slice).unwrap_or_default();
                    let offset = one.committed_offset;
                    let expired = offset < 0 && known.may_have_expired(self.expiry, target, fetch, self.now);
                    let deleting = offset < 0 && self.deleting.contains(&target);
                    if deleting
                        || expired
                        || is_legal(writes, offset, fetch)
                        || known.unresolved_offsets.contains(&offset)
                    {
                        continue;
                    }
                    let (name, partition) = (&group.group_id, one.partition_index);
                    let kind = if offset < 0 { "lost-commit" } else { "commit-regress" };
                    self.violations.add(kind, format!("{name} {}", topic.name), || {
                        let details = fetch_details(name, target, writes, offset, [self.requested, self.current]);
                        let target = format!("{}-{partition}", topic.name);
                        let detail = "which was not the committed offset at any time during the request";
                        (
                            format!(
                                "OffsetFetch for consumer group {name} returned offset {offset} for {target}, {detail}."
                            ),
                            details,
                        )
                    });
                }
            }
        }
    }

    /// Checks that a fetch of all offsets of a group omits no committed partition.
    pub(super) fn check_missing_offsets(
        &mut self,
        fetch: (u64, Connection),
        request: &OffsetFetchRequest,
        response: &OffsetFetchResponse,
        partitions: Partitions<'_>,
    ) {
        for group in response.groups.iter().filter(|group| group.error_code == 0) {
            let all = request.groups.iter().any(|it| it.group_id == group.group_id && it.topics.is_none());
            let Some(known) = self.groups.get(&group.group_id).filter(|_| all) else { continue };
            let listed = group.topics.iter().flat_map(|topic| {
                let target = |partition| partitions(Topic::of(&topic.name, topic.topic_id), partition);
                topic.partitions.iter().map(move |one| (target(one.partition_index), one.committed_offset))
            });
            let listed: Vec<(Option<RaftGroupId>, i64)> = listed.collect();
            for (target, writes) in &known.commits {
                let expired = known.may_have_expired(self.expiry, *target, fetch, self.now);
                // A broker also returns offsets for topics that it does not know yet. Those are matched by their value.
                let fits = |(of, offset): &(Option<RaftGroupId>, i64)| {
                    of.map_or_else(|| is_legal(writes, *offset, fetch), |of| of == *target)
                };
                if listed.iter().any(fits) || self.deleting.contains(target) || expired || is_legal(writes, -1, fetch) {
                    continue;
                }
                let name = &group.group_id;
                self.violations.add("lost-commit", name.clone(), || {
                    let details = fetch_details(name, *target, writes, -1, [self.requested, self.current]);
                    (
                        format!(
                            "OffsetFetch for consumer group {name} omitted a partition with a committed offset (Raft \
                             group id {target})."
                        ),
                        details,
                    )
                });
            }
        }
    }
}

/// Describes a fetch that returned `offset`, which is negative for none, after the commits in `writes`.
fn fetch_details(
    group: &str,
    target: RaftGroupId,
    writes: &[Write],
    offset: i64,
    [requested, responded]: [Stamp; 2],
) -> Details {
    let describe = |offset| if offset < 0 { "no offset".to_owned() } else { format!("offset {offset}") };
    let last =
        writes.iter().rfind(|write| write.ended.is_some() && !write.is_transactional && write.at <= requested.at);
    let commit = |write: &Write| {
        let result = if write.ended.is_some() { "later acknowledges it" } else { "does not acknowledge it" };
        let kind = if write.is_transactional { "transactional commit" } else { "commit" };
        Fact::broker(
            write.at,
            write.connection.0,
            format!("receives a {kind} of offset {} for {group}, and {result}", write.offset),
        )
    };
    Details::new(describe(last.map_or(-1, |write| write.offset)), describe(offset))
        .about([Subject::ConsumerGroup(group.to_owned()), Subject::RaftGroup(target)])
        .facts(writes.iter().rfind(|write| write.offset == offset).into_iter().chain(last).map(commit))
        .fact(requested.fact(format!("OffsetFetch for {group} arrives")))
        .fact(responded.fact(format!("OffsetFetch returns {} for Raft group {target}", describe(offset))))
}
