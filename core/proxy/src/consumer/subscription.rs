//! Changes which partitions an instance reads: by a list of topics, by a pattern, or by hand.

use std::collections::BTreeSet;
use std::task::{Poll, ready};

use tidelog_client::call::{self, Cluster};
use tidelog_client::{Assignment, GroupOffset, OffsetSpec};
use tidelog_pattern::Pattern;
use tidelog_protocol::time::{Duration, Instant};

use super::reader::Reader;
use super::request::TopicPartition;
use crate::context::Context;
use crate::kafka::Slot;
use crate::metadata::{find_partition, is_internal};
use crate::response::{Error, code};

/// How often fetches look for new topics that match a pattern.
const PATTERN_REFRESH: Duration = Duration::from_secs(5);

/// Commits all responses so far, if commits are automatic, and waits for the result.
#[derive(Debug, Default)]
pub(super) struct FinalCommit {
    has_started: bool,
}

impl FinalCommit {
    pub(super) fn run(&mut self, cx: &mut Context<'_>, reader: &mut Reader) -> Poll<()> {
        if !self.has_started {
            ready!(reader.auto_commit(cx));
            self.has_started = true;
        }
        reader.await_auto_commit(cx)
    }
}

/// Replaces the subscription, and leaves the group. The reader's next `join` uses the new topics.
pub(super) fn set_topics(
    cx: &mut Context<'_>,
    reader: &mut Reader,
    topics: &BTreeSet<String>,
    commit: &mut FinalCommit,
) -> Poll<()> {
    reader.confirm();
    ready!(commit.run(cx, reader));
    reader.release(cx);
    reader.topics.clone_from(topics);
    Poll::Ready(())
}

#[derive(Debug)]
pub(super) struct Matcher {
    pattern: Box<Pattern>,
    slot: Slot,
    due: Instant,
    /// The topics that match, while the subscription changes to them.
    change: Option<(BTreeSet<String>, FinalCommit)>,
}

impl Matcher {
    pub(super) fn new(pattern: Box<Pattern>) -> Self {
        Self { pattern, slot: Slot::default(), due: Instant::default(), change: None }
    }

    pub(super) fn is_changing(&self) -> bool {
        self.change.is_some()
    }

    /// Subscribes to the topics that match now, unless that was done recently.
    pub(super) fn refresh(&mut self, cx: &mut Context<'_>, reader: &mut Reader) -> Poll<Result<(), Error>> {
        if self.change.is_none() && cx.now.mono >= self.due {
            let cluster = ready!(reader.kafka.run(cx, &mut self.slot, || call::describe(None)));
            self.due = cx.now.mono + PATTERN_REFRESH;
            let mut topics = BTreeSet::new();
            for topic in cluster?.topics {
                if self.pattern.is_full_match(&topic.name).map_err(Error::invalid)? && !is_internal(&topic.name) {
                    topics.insert(topic.name);
                }
            }
            self.change = (topics != reader.topics).then(|| (topics, FinalCommit::default()));
        }
        if let Some((topics, commit)) = &mut self.change {
            ready!(set_topics(cx, reader, topics, commit));
            self.change = None;
        }
        Poll::Ready(Ok(()))
    }

    pub(super) fn cancel(mut self, reader: &mut Reader) {
        reader.kafka.forget(&mut self.slot);
    }
}

/// The state of a manual assignment.
#[derive(Debug, Default)]
pub(super) struct Assign {
    slot: Slot,
    is_checked: bool,
    commit: FinalCommit,
    starts: Option<Vec<Assignment>>,
}

impl Assign {
    /// A partition that stays keeps its position. A new one starts at the group's offset, or else at
    /// `auto.offset.reset`.
    pub(super) fn run(
        &mut self,
        cx: &mut Context<'_>,
        reader: &mut Reader,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Poll<Result<(), Error>> {
        if !self.is_checked {
            let topics: BTreeSet<String> = partitions.iter().map(|(topic, _)| topic.clone()).collect();
            let describe = || call::describe(Some(topics.into_iter().collect()));
            let cluster: Cluster = ready!(reader.kafka.run(cx, &mut self.slot, describe))?;
            partitions.iter().try_for_each(|(topic, index)| find_partition(&cluster, topic, *index).map(drop))?;
            self.is_checked = true;
            reader.confirm();
        }
        if self.starts.is_none() {
            ready!(self.commit.run(cx, reader));
            let committed =
                ready!(reader.kafka.run(cx, &mut self.slot, || call::list_group_offsets(&reader.group.group)))?;
            let mut offsets = reader.delivered();
            for GroupOffset { topic, partition, next, leader_epoch, .. } in committed {
                offsets.entry((topic, partition)).or_insert_with_key(|(topic, _)| {
                    reader.kafka.client().set_leader_epoch(topic, partition, next, leader_epoch);
                    next
                });
            }
            let start = |partition: &TopicPartition| Assignment {
                topic: partition.0.clone(),
                partition: partition.1,
                from: offsets.get(partition).map_or(reader.group.reset, |offset| OffsetSpec::Offset(*offset)),
            };
            self.starts = Some(partitions.iter().map(start).collect());
            reader.release(cx);
        }
        ready!(reader.kafka.run(cx, &mut self.slot, || call::assign(self.starts.clone().unwrap_or_default())))?;
        reader.assigned.clone_from(partitions);
        Poll::Ready(Ok(()))
    }
}

pub(super) fn exclusive() -> Error {
    let message =
        "A consumer instance has either a subscription or assigned partitions: delete its subscription first.";
    Error::new(code::ILLEGAL_STATE, message)
}
