//! What a distributed worker's REST API shows about the tasks of the whole cluster.

use std::collections::BTreeSet;

use super::adoption::Adoptions;
use super::cluster::Cluster;
use super::owner::Owner;
use super::records::{AssignmentState, assignments_of};
use crate::TaskId;
use crate::connectors::{Connector, Connectors, TaskReport};
use crate::rest::Tasks;
use crate::time::Instant;

pub(super) struct ClusterTasks<'a> {
    pub(super) now: Instant,
    pub(super) cluster: &'a Cluster,
    pub(super) connectors: &'a Connectors,
    pub(super) owner: &'a Owner,
    pub(super) adoptions: &'a Adoptions,
}

impl Tasks for ClusterTasks<'_> {
    fn worker(&self) -> &str {
        &self.cluster.worker
    }

    fn report(&self, task: &TaskId) -> TaskReport {
        let connector = self.connectors.get(&task.connector);
        let Some(assignment) = self.cluster.assignments.get(task).filter(|it| it.is_held()) else {
            return TaskReport::new("UNASSIGNED", self.worker(), connector.and_then(|it| self.problem(it)));
        };
        if assignment.state == AssignmentState::Revoking || assignment.version != connector.map(|it| it.version) {
            return TaskReport::new("RESTARTING", &assignment.worker, None);
        }
        let own = self.owner.report(self.now, (task, assignment.epoch), self.worker(), self.connectors);
        let own = own.map(|report| self.owner.with_suspension(report));
        let report = own.or_else(|| self.cluster.statuses.task(task, assignment.epoch));
        report.unwrap_or_else(|| TaskReport::new("UNASSIGNED", &assignment.worker, self.connectors.pause.obstacle()))
    }

    fn has_tasks(&self, connector: &str) -> bool {
        assignments_of(&self.cluster.assignments, connector).next().is_some()
    }

    fn topics(&self, connector: &Connector) -> BTreeSet<String> {
        let mut topics = self.cluster.statuses.topics(&connector.name);
        topics.extend(connector.activity.topics.iter().map(ToString::to_string));
        topics
    }

    fn problem(&self, connector: &Connector) -> Option<String> {
        let Some(layout) = &connector.layout else {
            let waiting = || "waiting for a worker to adopt this connector of Apache Kafka's workers".to_owned();
            return Some(self.adoptions.problem(&connector.name).cloned().unwrap_or_else(waiting));
        };
        let members = self.cluster.members.all();
        let is_missing = !members.is_empty() && members.iter().all(|member| !member.classes.contains(&layout.class));
        is_missing.then(|| format!("no running worker has the class {}: install its plugin on a worker", layout.class))
    }

    fn workers_with(&self, class: &str) -> Vec<String> {
        let is_match = |known: &String| known == class || known.rsplit('.').next() == Some(class);
        let able = self.cluster.members.all().iter().filter(|member| member.classes.iter().any(is_match));
        able.map(|member| member.worker.clone()).collect()
    }
}
