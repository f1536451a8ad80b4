//! Submits the changes that one request makes to the replicas of partitions, and tracks their results.

use std::collections::BTreeMap;

use super::pending::{Key, Wait};
use super::{Action, Cx, Kind, Outcome, Waiter};
use crate::controller::command::Command;
use crate::controller::image::{Applied, Image, PartitionInfo, Rejection, TopicInfo};
use crate::controller::moves::{MoveChange, MovesCommand};
use crate::id::{NodeId, RaftGroupId};
use crate::kafka::ErrorCode;
use crate::level::FeatureLevel;
use crate::time::Instant;
use crate::work_limits::WorkLimit;

/// Some clients send a zero timeout, but every change has to commit an entry first.
pub(super) const TIMEOUT_MS_MIN: i32 = 1_000;

/// The position of a partition in a response: its topic's, and its own within the topic.
pub(super) type Position = (usize, usize);

/// The commands of one request.
#[derive(Debug)]
pub(super) struct MoveCommands {
    kind: Kind,
    key: Key,
    deadline: Instant,
    submitted: usize,
    /// The partitions of each command that has not been applied, by its waiter's slot.
    pending: BTreeMap<usize, Vec<RaftGroupId>>,
}

impl MoveCommands {
    pub(super) fn new(kind: Kind, key: Key, deadline: Instant) -> Self {
        Self { kind, key, deadline, submitted: 0, pending: BTreeMap::new() }
    }

    pub(super) fn submit(&mut self, cx: &mut Cx<'_>, changes: &[(RaftGroupId, MoveChange)]) {
        for changes in changes.chunks(cx.config.settings.limits.cap(WorkLimit::MovesPerCommand, changes.len().max(1))) {
            let waiter = Waiter::new(self.kind, self.key, self.submitted);
            self.pending.insert(self.submitted, changes.iter().map(|(group, _)| *group).collect());
            self.submitted += 1;
            let command = Command::Moves(MovesCommand { origin: cx.ids.next_origin(), changes: changes.to_vec() });
            cx.actions.push(Action::Command { waiter, command, deadline: self.deadline });
        }
    }

    /// Returns the result for each partition of an applied command. A command that timed out has none, because the
    /// request has the same deadline.
    pub(super) fn results(&mut self, waiter: Waiter, outcome: Outcome) -> Vec<(RaftGroupId, Result<(), Rejection>)> {
        let Outcome::CommandApplied(result) = outcome else { return Vec::new() };
        let groups = self.pending.remove(&waiter.index()).unwrap_or_default();
        match result {
            Ok(Applied::Moves(applied)) => {
                applied.results.into_iter().map(|(group, it)| (group, it.map(drop))).collect()
            }
            other => groups.into_iter().map(|group| (group, other.clone().map(drop))).collect(),
        }
    }

    pub(super) fn waits(&self) -> impl Iterator<Item = Wait> {
        self.pending.keys().map(|slot| Wait::Command(Waiter::new(self.kind, self.key, *slot)))
    }
}

pub(super) fn find_partition<'a>(
    image: &'a Image,
    topic: &str,
    index: i32,
) -> Result<(&'a TopicInfo, &'a PartitionInfo), Rejection> {
    let found = image.topic_named(topic).and_then(|it| Some((it, it.partitions.get(usize::try_from(index).ok()?)?)));
    found.ok_or_else(unknown_partition)
}

pub(super) fn unknown_partition() -> Rejection {
    Rejection::new(ErrorCode::UnknownTopicOrPartition, "The topic or partition does not exist.")
}

pub(super) fn repeated_partition() -> Rejection {
    Rejection::new(ErrorCode::InvalidRequest, "The request names the partition more than once.")
}

/// Fails with `error` if the cluster's feature level is too low for moves and elections.
pub(super) fn require_level(image: &Image, error: ErrorCode) -> Result<(), Rejection> {
    if image.level() >= FeatureLevel::SCALING {
        return Ok(());
    }
    Err(Rejection::new(error, image.level().too_low_for("Moves and elections", FeatureLevel::SCALING)))
}

/// Returns the `error_code` and `error_message` of a response.
pub(super) fn error_fields(result: Result<(), Rejection>) -> (i16, Option<String>) {
    match result {
        Ok(()) => (ErrorCode::None.code(), None),
        Err(rejection) => (rejection.error.code(), Some(rejection.message)),
    }
}

/// Converts a broker id for a response.
pub(super) fn broker_id(node: NodeId) -> i32 {
    i32::try_from(node.0).unwrap_or(-1)
}
