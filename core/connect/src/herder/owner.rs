//! Runs the tasks that are assigned to this worker, and releases them when they must stop.
//!
//! A task that has stopped never starts again under the same assignment, so a release in flight stays true.

use std::collections::{BTreeMap, BTreeSet};

use super::cluster::Cluster;
use super::committer::{Commit, Waiter};
use super::records::{Assignment, AssignmentState, assignments_of_all, offsets_topic_id};
use super::resolver::Resolver;
use super::source_offsets::Read;
use crate::api::WorkerEffect;
use crate::client::compacted::{End, Ticket};
use crate::client::coverage::Reached;
use crate::collections::SharedSort;
use crate::connectors::{Connector, Connectors, TargetState, TaskReport, task_range};
use crate::coverage;
use crate::delivery::Guarantee;
use crate::mutants::Mutant;
use crate::offsets::topic::StoredOffsets;
use crate::task::{ExactlyOnce, Ownership};
use crate::time::{Duration, Instant};
use crate::{ConnectorConfig, SourceOffsets, TaskId, ToTask};

/// How long a task waits to start before its status says what it waits for, and how often that is updated.
const EXPLAIN_INTERVAL: Duration = Duration::from_secs(2);

/// Each change of an assignment causes a heartbeat, and so extends the lease a little. With more tasks than this, the
/// worker passes an extension on only if it is at least the share of the session below.
const ALWAYS_RENEWED_TASKS_MAX: usize = 32;
const RENEWALS_PER_SESSION_MAX: u64 = 16;

const SUSPENDED: &str = "the worker has lost contact with its group coordinator, or a rebalance is taking long";

/// An assignment that this worker has begun to act on.
#[derive(Debug)]
struct Owned {
    epoch: i64,
    is_source: bool,
    /// Whether the task has been started, or never will be.
    is_spent: bool,
    /// Why the task cannot run on this worker.
    failure: Option<String>,
    /// The lease that the task has last been sent.
    lease: Instant,
    /// The topics to write its offsets to, and the offsets that it started from.
    offsets: Option<(Vec<String>, StoredOffsets)>,
}

/// An attempt that waits for [`ToTask::Confirmed`].
#[derive(Debug)]
struct Confirmation {
    attempt: u32,
    assignment: Ticket,
    offsets: Option<Read>,
    since: Instant,
    obstacle: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct Owner {
    owned: BTreeMap<TaskId, Owned>,
    /// The number of sources among them.
    sources: usize,
    confirming: BTreeMap<TaskId, Confirmation>,
    /// What those attempts wait for, as of the last time that they were checked, and the time of the next check.
    progress: (u64, u64, usize),
    explain_at: Option<Instant>,
    /// The tasks that have stopped, and whose assignments this worker still holds.
    stopped: Vec<TaskId>,
    /// The lease of the tasks. It never ends later than the worker's.
    lease: Instant,
    /// Whether the lease has expired while tasks were running.
    is_suspended: bool,
    /// Whether all tasks must stop, because the worker is about to leave the group.
    pub(super) is_draining: bool,
    pub(super) reached: Reached,
}

impl Owner {
    /// Returns the connector whose task this assignment should be running now.
    fn wanted<'a>(&self, task: &TaskId, assignment: &Assignment, connectors: &'a Connectors) -> Option<&'a Connector> {
        let is_current = |it: &&Connector| assignment.version == Some(it.version) && task.nth < it.tasks();
        let is_assigned = assignment.state == AssignmentState::Assigned && !self.is_draining;
        connectors.get(&task.connector).filter(is_current).filter(|_| is_assigned)
    }

    pub(super) fn tasks(&self) -> impl Iterator<Item = &TaskId> {
        self.owned.keys()
    }

    fn tasks_of(&self, names: &BTreeSet<String>) -> Vec<TaskId> {
        let mut tasks = Vec::new();
        for name in names {
            for (task, _) in self.owned.range(task_range(name)) {
                tasks.push(task.clone());
            }
        }
        tasks
    }

    /// Starts, pauses and stops the tasks of these connectors until they match the assignments.
    pub(super) fn reconcile(
        &mut self,
        now: Instant,
        names: &BTreeSet<String>,
        (cluster, connectors): (&mut Cluster, &mut Connectors),
        resolver: &mut Resolver,
        out: &mut Vec<WorkerEffect>,
    ) {
        self.stopped.retain(|task| !names.contains(&task.connector));
        // A task whose assignment is gone loses its lease before it receives `Stop`.
        self.send_leases(names, cluster, connectors, out);
        for task in self.tasks_of(names) {
            let Some(mut owned) = self.owned.remove(&task) else { continue };
            let held = cluster.held(&task).filter(|it| it.epoch == owned.epoch);
            let target = held.and_then(|it| self.wanted(&task, it, connectors)).map(|connector| connector.target);
            owned.is_spent |= target.is_none();
            if connectors.is_live(&task) {
                let target = target.filter(|_| owned.failure.is_none()).unwrap_or(TargetState::Stopped);
                connectors.set_task_target(&task, target, out);
            } else if held.is_none() {
                self.confirming.remove(&task);
                self.sources -= usize::from(owned.is_source);
                continue;
            } else if owned.is_spent && (target.is_none() || owned.failure.is_none()) {
                self.stopped.push(task.clone());
            }
            self.owned.insert(task, owned);
        }
        self.stopped.shared_sort();
        self.start_tasks(now, names, (cluster, connectors), resolver, out);
        self.send_leases(names, cluster, connectors, out);
    }

    fn start_tasks(
        &mut self,
        now: Instant,
        names: &BTreeSet<String>,
        (cluster, connectors): (&mut Cluster, &mut Connectors),
        resolver: &mut Resolver,
        out: &mut Vec<WorkerEffect>,
    ) {
        let assigned = assignments_of_all(&cluster.assignments, names).into_iter().map(|(task, _)| task);
        let held: Vec<TaskId> = assigned.filter(|task| cluster.held(task).is_some()).cloned().collect();
        for task in held {
            let assignment = cluster.assignments[&task].clone();
            let is_wanted = self.wanted(&task, &assignment, connectors).is_some();
            let owned = self.owned.entry(task.clone()).or_insert_with(|| {
                self.stopped.extend((!is_wanted).then(|| task.clone()));
                let (epoch, is_source) = (assignment.epoch, assignment.transactional_id.is_some());
                self.sources += usize::from(is_source);
                Owned { epoch, is_source, is_spent: !is_wanted, failure: None, lease: Instant(0), offsets: None }
            });
            // On a paused cluster the worker holds the assignment without a task, and can release it at any time.
            if !owned.is_spent
                && connectors.may_start_tasks()
                && let Some(parsed) = resolver.parse(&task.connector, connectors)
            {
                let started = parsed.as_ref().map_err(String::clone);
                let started =
                    started.and_then(|config| start(now, (&task, &assignment), config, (cluster, connectors), out));
                (owned.is_spent, owned.failure) = (true, started.err());
                if let Some(why) = &owned.failure {
                    out.push(WorkerEffect::Warning(format!(
                        "task {task} is FAILED and must be restarted manually: {why}"
                    )));
                    self.publish(now, &task, cluster, connectors);
                }
            }
        }
    }

    /// Returns the assignments that this worker should release.
    pub(super) fn releases<'a>(&'a self, cluster: &'a Cluster) -> impl Iterator<Item = (&'a TaskId, &'a Assignment)> {
        let settled = self.stopped.iter().filter(|task| !self.is_draining && !cluster.committer.is_pending(task));
        settled.filter_map(|task| Some((task, cluster.held(task).filter(|it| it.epoch == self.owned[task].epoch)?)))
    }

    /// Passes a renewed lease on to the tasks, and logs when it expires.
    pub(super) fn renew(
        &mut self,
        now: Instant,
        cluster: &Cluster,
        connectors: &Connectors,
        out: &mut Vec<WorkerEffect>,
    ) {
        self.send_leases(&BTreeSet::new(), cluster, connectors, out);
        let is_suspended = self.lease <= now && cluster.members.own_id().is_some() && connectors.has_live_tasks();
        match (std::mem::replace(&mut self.is_suspended, is_suspended), is_suspended) {
            (false, true) => {
                self.reached.insert(coverage::LEASE_EXPIRED);
                out.push(WorkerEffect::Warning(format!("all tasks are suspended, because {SUSPENDED}")));
            }
            (true, false) if now < self.lease => out.push(WorkerEffect::Note("the tasks continue".to_owned())),
            _ => {}
        }
    }

    /// Shows a running task of this worker as waiting while the lease is expired. The status topic does not, because
    /// writing the status of every task would add to the load that may have delayed the heartbeats.
    pub(super) fn with_suspension(&self, report: TaskReport) -> TaskReport {
        match self.is_suspended && report.state == "RUNNING" {
            true => TaskReport::new("RESTARTING", &report.worker, Some(format!("suspended, because {SUSPENDED}"))),
            false => report,
        }
    }

    /// Updates the leases of these connectors' tasks, or of all tasks if a renewal is due.
    fn send_leases(
        &mut self,
        names: &BTreeSet<String>,
        cluster: &Cluster,
        connectors: &Connectors,
        out: &mut Vec<WorkerEffect>,
    ) {
        let lease = cluster.members.lease();
        let least_extension = Duration(cluster.config.session.0 / RENEWALS_PER_SESSION_MAX);
        let may_wait = self.owned.len() > ALWAYS_RENEWED_TASKS_MAX && lease < self.lease + least_extension;
        let tasks = if lease < self.lease || (lease > self.lease && !may_wait) {
            self.lease = lease;
            self.owned.keys().cloned().collect()
        } else {
            self.tasks_of(names)
        };
        let buffer_bytes = cluster.config.buffer_bytes / self.sources.max(1) as u64;
        for task in tasks.into_iter().filter(|task| connectors.is_live(task)) {
            let Some(owned) = self.owned.get_mut(&task) else { continue };
            let until =
                if cluster.held(&task).is_some_and(|it| it.epoch == owned.epoch) { self.lease } else { Instant(0) };
            if std::mem::replace(&mut owned.lease, until) != until {
                out.push(WorkerEffect::Task(task, ToTask::Lease { until, buffer_bytes }));
            }
        }
    }

    /// Returns the state of a task if this worker runs it under the assignment with this epoch.
    pub(super) fn report(
        &self,
        now: Instant,
        (task, epoch): (&TaskId, i64),
        worker: &str,
        connectors: &Connectors,
    ) -> Option<TaskReport> {
        let owned = self.owned.get(task).filter(|owned| owned.epoch == epoch)?;
        let obstacle = self.confirming.get(task).and_then(|confirmation| confirmation.obstacle.clone());
        Some(match (&owned.failure, obstacle) {
            (Some(why), _) => TaskReport::new("FAILED", worker, Some(why.clone())),
            (None, Some(why)) => TaskReport::new("UNASSIGNED", worker, Some(why)),
            (None, None) => connectors.report(task, worker, now),
        })
    }

    /// Writes the state of a task to the status topic.
    pub(super) fn publish(&self, now: Instant, task: &TaskId, cluster: &mut Cluster, connectors: &Connectors) {
        let Some(epoch) =
            cluster.held(task).filter(|it| self.wanted(task, it, connectors).is_some()).map(|it| it.epoch)
        else {
            return;
        };
        if let Some(report) = self.report(now, (task, epoch), &cluster.worker, connectors) {
            cluster.statuses.put_task(task, (epoch, cluster.members.generation().unwrap_or(0)), &report);
        }
    }

    /// Writes the state of a task again if another worker has overwritten it.
    pub(super) fn repair_status(&self, now: Instant, task: &TaskId, cluster: &mut Cluster, connectors: &Connectors) {
        if self.owned.get(task).is_some_and(|owned| cluster.statuses.task(task, owned.epoch).is_none()) {
            cluster.reached.insert(coverage::STATUS_REPAIRED);
            self.publish(now, task, cluster, connectors);
        }
    }

    pub(super) fn begin_confirmation(&mut self, now: Instant, task: TaskId, attempt: u32, cluster: &mut Cluster) {
        let assignment = cluster.store.table.read_to(End::Stable);
        self.confirming.insert(task, Confirmation { attempt, assignment, offsets: None, since: now, obstacle: None });
        self.explain_at.get_or_insert(now + EXPLAIN_INTERVAL);
    }

    pub(super) fn cancel_confirmation(&mut self, task: &TaskId) {
        self.confirming.remove(task);
    }

    /// Answers the attempts whose assignment and offsets have been read. Returns whether a task has failed.
    pub(super) fn confirm(
        &mut self,
        now: Instant,
        cluster: &mut Cluster,
        connectors: &Connectors,
        out: &mut Vec<WorkerEffect>,
    ) -> bool {
        let progress = (cluster.store.table.progress(), cluster.offsets.progress(), cluster.committer.pending());
        let explains = self.explain_at.take_if(|at| *at <= now).is_some();
        if std::mem::replace(&mut self.progress, progress) == progress && !explains {
            return false;
        }
        let (mut explained, mut failed) = (Vec::new(), Vec::new());
        for (task, mut confirmation) in std::mem::take(&mut self.confirming) {
            let Some(epoch) = self.owned.get(&task).map(|owned| owned.epoch) else { continue };
            let held = cluster.held(&task).filter(|it| it.epoch == epoch);
            // Otherwise the task is being stopped.
            let Some(connector) = held.and_then(|it| self.wanted(&task, it, connectors)) else {
                self.reached.insert(coverage::CONFIRMATION_DROPPED);
                continue;
            };
            match confirmation.advance(&task, connector, (cluster, connectors), out) {
                Ok(Some((topics, offsets))) => {
                    let message =
                        ToTask::Confirmed { attempt: confirmation.attempt, offsets: Box::new(offsets.clone()) };
                    out.push(WorkerEffect::Task(task.clone(), message));
                    self.owned.entry(task).and_modify(|owned| owned.offsets = Some((topics, offsets)));
                }
                Ok(None) => {
                    explained.extend((explains && confirmation.explain(now, cluster)).then(|| task.clone()));
                    self.confirming.insert(task, confirmation);
                }
                Err(why) => failed.push((task, why)),
            }
        }
        self.explain_at = (!self.confirming.is_empty()).then(|| self.explain_at.unwrap_or(now + EXPLAIN_INTERVAL));
        explained.iter().for_each(|task| self.publish(now, task, cluster, connectors));
        failed.iter().for_each(|(task, why)| self.fail(now, (task, why), (cluster, connectors), out));
        !failed.is_empty()
    }

    /// Marks a task as failed. The next reconciliation stops it, but does not release it.
    pub(super) fn fail(
        &mut self,
        now: Instant,
        (task, why): (&TaskId, &str),
        (cluster, connectors): (&mut Cluster, &Connectors),
        out: &mut Vec<WorkerEffect>,
    ) {
        out.push(WorkerEffect::Warning(format!("task {task} is FAILED and must be restarted manually: {why}")));
        self.owned.entry(task.clone()).and_modify(|owned| owned.failure = Some(why.to_owned()));
        cluster.changed.add(&task.connector);
        self.publish(now, task, cluster, connectors);
    }

    /// Queues the offsets that a task has submitted.
    pub(super) fn save(&self, task: TaskId, waiter: Waiter, offsets: &SourceOffsets, cluster: &mut Cluster) {
        if let Some(Owned { epoch, offsets: Some((topics, stored)), .. }) = self.owned.get(&task) {
            let records = offsets.iter().flat_map(|(partition, offset)| stored.records(partition, Some(offset)));
            cluster.committer.submit(Commit::new((task, *epoch), waiter, topics.clone(), records.collect()));
        }
    }

    pub(super) fn epoch(&self, task: &TaskId) -> Option<i64> {
        self.owned.get(task).map(|owned| owned.epoch)
    }

    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        self.explain_at.into_iter().chain(Some(self.lease).filter(|at| now < *at)).min()
    }
}

impl Confirmation {
    /// Returns the offsets topics and the offsets, once they have been read.
    fn advance(
        &mut self,
        task: &TaskId,
        connector: &Connector,
        (cluster, connectors): (&mut Cluster, &Connectors),
        out: &mut Vec<WorkerEffect>,
    ) -> Result<Option<(Vec<String>, StoredOffsets)>, String> {
        if !cluster.store.table.has_reached(self.assignment) {
            return Ok(None);
        }
        if self.offsets.is_none() && !cluster.committer.is_pending(task) {
            // Another task's open transaction can keep committed offsets above the last stable offset.
            let end =
                if connectors.mutants().planted(Mutant::OffsetsReadToLso) { End::Stable } else { End::HighWatermark };
            self.offsets = Some(cluster.offsets.read(connector, end, &mut cluster.links, out));
        }
        let Some(read) = &self.offsets else { return Ok(None) };
        if !cluster.offsets.is_complete(read)? {
            return Ok(None);
        }
        let offsets = cluster.offsets.result(read);
        let topic = cluster.offsets.shared();
        let former_id = offsets_topic_id(&cluster.store.table, &task.connector);
        let is_recreated = former_id.is_some_and(|id| id != topic.topic_id().to_string());
        // A topic that was restored under a new id has the offsets.
        if is_recreated && !connector.is_sink() && offsets.to_vec().is_empty() {
            return Err(format!(
                "topic {} was created again and has no offsets of this source, which would repeat or miss records. \
                 Restore the topic's contents and restart the task, or stop the connector and alter or reset \
                 its offsets",
                topic.name()
            ));
        }
        Ok(Some((read.topics(), offsets)))
    }

    /// Updates the description of the delay if that is due. Returns whether it has changed.
    fn explain(&mut self, now: Instant, cluster: &Cluster) -> bool {
        if now < self.since + EXPLAIN_INTERVAL {
            return false;
        }
        let obstacle = match &self.offsets {
            Some(read) => cluster.offsets.obstacle(read),
            None if cluster.store.table.has_reached(self.assignment) => {
                "waiting for its last offsets to be committed".to_owned()
            }
            None => cluster.store.table.obstacle(),
        };
        self.obstacle.replace(obstacle.clone()) != Some(obstacle)
    }
}

/// Starts a task. It does nothing until it gets its first lease.
fn start(
    now: Instant,
    (task, assignment): (&TaskId, &Assignment),
    config: &ConnectorConfig,
    (cluster, connectors): (&Cluster, &mut Connectors),
    out: &mut Vec<WorkerEffect>,
) -> Result<(), String> {
    let connector = &connectors.all()[&task.connector];
    if connector.is_sink() != config.builtin.is_sink() {
        return Err(
            "its class is a source on some workers and a sink on others: install the same plugin on all".to_owned()
        );
    }
    let delivery = config.delivery(&connectors.config().options)?;
    let transactional_id = match delivery.guarantee {
        Guarantee::AtLeastOnce => None,
        _ if assignment.exactly_once => assignment.transactional_id.clone(),
        _ => assignment.optional_id.clone(),
    };
    if transactional_id.is_none() && delivery.guarantee == Guarantee::Required {
        return Err(
            "it requires exactly-once delivery, which the leader has not assigned: upgrade all workers".to_owned()
        );
    }
    let offsets_topics = cluster.offsets.topics_of(connector);
    let exactly_once = transactional_id.map(|transactional_id| ExactlyOnce {
        transactional_id,
        boundary: delivery.boundary,
        is_optional: delivery.guarantee == Guarantee::Preferred,
        grants: format!(
            "Write on the transactional ids with the prefix {}-{}-, and on topic {}",
            cluster.config.group,
            task.connector,
            offsets_topics.join(" and ")
        ),
        offsets_topics,
        copies_to_file: false,
        is_untried: false,
    });
    // A sink task fences its predecessor as the same static member, and inherits its partitions. With another
    // subscription it must not inherit them, so the subscription is part of its name.
    let subscription = crc32c::crc32c(format!("{:?}", connector.subscription()).as_bytes());
    let member = format!("{}/{task}/{subscription:08x}", cluster.config.group);
    let first = ToTask::StartAssigned(Box::new(Ownership { exactly_once }));
    connectors.start_task(now, (task, assignment.epoch as u64), config, (member, first), out);
    Ok(())
}
