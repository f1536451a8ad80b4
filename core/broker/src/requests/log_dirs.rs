//! DescribeLogDirs: the sizes of this broker's replicas.
//!
//! Many replicas are read in [slices](crate::slices). Requests for all of them share one scan, and its result. A request
//! that arrives during a scan waits for the next one, so no response is older than its request.

use std::collections::BTreeMap;

use super::handler::Handler;
use super::pending::{Key, Wait};
use super::unfinished::Unfinished;
use super::view::Damage;
use super::{Caller, Cx, Outcome, Waiter};
use crate::collections::{SharedSort, sorted_distinct};
use crate::controller::image::Image;
use crate::disk::DiskSpace;
use crate::id::RaftGroupId;
use crate::kafka::messages::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeLogDirsResult,
    DescribeLogDirsTopic,
};
use crate::kafka::{ErrorCode, Shared};
use crate::slices::{Budget, SMALL_SCAN_ITEMS};
use crate::time::Instant;

/// The work of describing one replica.
const REPLICA_UNITS: usize = 4;

type ByTopic = BTreeMap<String, Vec<DescribeLogDirsPartition>>;

/// The replicas that some requests ask for, and the descriptions so far.
#[derive(Debug, Default)]
struct Scan {
    callers: Vec<Caller>,
    is_for_all: bool,
    remaining: Vec<RaftGroupId>,
    intact: ByTopic,
    damaged: ByTopic,
}

/// The handler for DescribeLogDirs.
#[derive(Debug, Default)]
pub(super) struct LogDirs {
    unfinished: Unfinished<Scan>,
    /// The requests for all replicas that wait for the running scan of them to end.
    waiting: Vec<Caller>,
    is_scanning_all: bool,
}

impl LogDirs {
    pub(super) fn start(&mut self, cx: &mut Cx<'_>, caller: Caller, request: &DescribeLogDirsRequest) {
        if cx.view.image().is_none() {
            return cx.close_as_starting(&caller);
        }
        let Some(topics) = &request.topics else {
            self.waiting.push(caller);
            return self.scan_all(cx);
        };
        let partitions = topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| (&topic.topic, *index)));
        let remaining = sorted_distinct(partitions.filter_map(|(topic, index)| cx.view.group_of(topic, index)));
        self.begin(cx, Scan { callers: vec![caller], remaining, ..Scan::default() });
    }

    /// Begins a scan for the waiting requests, unless one is running.
    fn scan_all(&mut self, cx: &mut Cx<'_>) {
        if self.is_scanning_all || self.waiting.is_empty() {
            return;
        }
        self.is_scanning_all = true;
        let replicas = cx.view.image().into_iter().flat_map(|image| image.replicas_on(cx.config.node));
        let remaining = replicas.map(|(group, _)| group).collect();
        let callers = std::mem::take(&mut self.waiting);
        self.begin(cx, Scan { callers, is_for_all: true, remaining, ..Scan::default() });
    }

    fn begin(&mut self, cx: &mut Cx<'_>, scan: Scan) {
        let is_small = scan.remaining.len() <= SMALL_SCAN_ITEMS;
        let budget = if is_small { Budget::new(usize::MAX) } else { self.unfinished.first_budget(cx) };
        self.proceed(cx, scan, budget);
    }

    /// Describes replicas until the budget is spent, and responds once all are done.
    fn proceed(&mut self, cx: &mut Cx<'_>, mut scan: Scan, mut budget: Budget) {
        let image = cx.view.image();
        if let Some(image) = image {
            while !budget.is_spent()
                && let Some(group) = scan.remaining.pop()
            {
                scan.describe(cx, image, group);
                budget.spend(REPLICA_UNITS);
            }
            if !scan.remaining.is_empty() {
                return self.unfinished.push(scan, cx.now.mono);
            }
        }
        let response = response(cx, scan.intact, scan.damaged);
        for caller in &scan.callers {
            match image {
                Some(_) => cx.respond(caller, response.clone()),
                None => cx.close_as_starting(caller),
            }
        }
        if scan.is_for_all {
            self.is_scanning_all = false;
            self.scan_all(cx);
        }
    }
}

impl Scan {
    /// In a damaged replica, `offset_lag` is the offset at which the damage ends, or -1 if the whole replica is
    /// unusable. `is_future_key` is set while new files are being built to replace the damaged ones.
    fn describe(&mut self, cx: &Cx<'_>, image: &Image, group: RaftGroupId) {
        let Some((topic, partition, info)) = image.partition_of(group) else { return };
        let damage = cx.view.damage(group);
        let Some(bytes) = cx.view.bytes(group).or(damage.map(|_| 0)) else { return };
        if image.replica_on(info, cx.config.node).is_none() {
            return;
        }
        let (compacted_to, compacted_bytes) = cx.view.compacted(group).unwrap_or_default();
        let (topics, offset_lag) = match damage {
            None => (&mut self.intact, 0),
            Some(Damage::RecordsBelow(end) | Damage::Rebuilding(end)) => (&mut self.damaged, end.0),
            Some(Damage::Whole) => (&mut self.damaged, -1),
        };
        topics.entry(topic.name.clone()).or_default().push(DescribeLogDirsPartition {
            partition_index: partition,
            partition_size: i64::try_from(bytes).unwrap_or(i64::MAX),
            offset_lag,
            is_future_key: matches!(damage, Some(Damage::Rebuilding(_))),
            compacted_to: compacted_to.0,
            compacted_bytes: i64::try_from(compacted_bytes).unwrap_or(i64::MAX),
        });
    }
}

/// Damaged replicas are listed in a second directory with a storage error, which is how Kafka's tools expect a failed
/// disk.
fn response(cx: &Cx<'_>, intact: ByTopic, damaged: ByTopic) -> DescribeLogDirsResponse {
    let space =
        |bytes: fn(DiskSpace) -> u64| cx.disk_space.map_or(-1, |it| i64::try_from(bytes(it)).unwrap_or(i64::MAX));
    let mut results = vec![DescribeLogDirsResult {
        log_dir: cx.config.log_dir.clone(),
        topics: sorted(intact),
        total_bytes: space(|it| it.total_bytes),
        usable_bytes: space(|it| it.usable_bytes),
        ..DescribeLogDirsResult::default()
    }];
    if !damaged.is_empty() {
        results.push(DescribeLogDirsResult {
            error_code: ErrorCode::KafkaStorageError.code(),
            log_dir: format!("{} (damaged)", cx.config.log_dir),
            topics: sorted(damaged),
            ..DescribeLogDirsResult::default()
        });
    }
    DescribeLogDirsResponse { results, ..Default::default() }
}

fn sorted(topics: ByTopic) -> Shared<Vec<DescribeLogDirsTopic>> {
    let topics = topics.into_iter().map(|(name, mut partitions)| {
        partitions.shared_sort_by_key(|partition| partition.partition_index);
        DescribeLogDirsTopic { name, partitions }
    });
    topics.collect()
}

impl Handler for LogDirs {
    /// This handler requests no actions.
    fn resume(&mut self, _: &mut Cx<'_>, _: Waiter, _: Outcome) {}

    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.unfinished.deadline()
    }

    fn expire(&mut self, cx: &mut Cx<'_>, _: Key) {
        for (scan, budget) in self.unfinished.start_slice(cx) {
            self.proceed(cx, scan, budget);
        }
    }

    fn waits(&self, _: Instant, all: &mut Vec<Wait>) {
        let callers = self.unfinished.iter().flat_map(|scan| &scan.callers).chain(&self.waiting);
        all.extend(callers.map(|_| Wait::Slice));
    }
}
