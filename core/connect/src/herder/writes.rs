//! Combines everything that a worker has to write to the config topic into one transaction.
//!
//! A write changes each connector at most once, so every part is decided on the same state.

use std::collections::BTreeSet;
use tidelog_protocol::work_limits::WorkLimit;

use super::Herder;
use super::config_store::Update;
use super::records::{self, Assignment, AssignmentState};
use super::requests::{self, Writing};
use crate::TaskId;
use crate::api::{RestResponse, WorkerEffect};
use crate::client::compacted::{Demand, Written};
use crate::connectors::{Change, Connectors};
use crate::coverage;
use crate::mutants::Mutant;
use crate::time::{Duration, Instant};

/// How long a write waits for the heartbeat that confirms its leader. It then goes ahead without the assignments.
const CONFIRM_WAIT: Duration = Duration::from_millis(500);

/// The updates of one write.
#[derive(Default)]
struct Batch {
    updates: Vec<Update>,
    /// For each update, the connector that it belongs to, if the brokers might reject it for its size.
    causes: Vec<Option<String>>,
    touched: BTreeSet<String>,
}

impl Batch {
    fn add(&mut self, cause: Option<&str>, updates: impl IntoIterator<Item = Update>) {
        self.updates.extend(updates);
        self.causes.resize(self.updates.len(), cause.map(str::to_owned));
    }

    /// Reserves a connector. Returns false if the write changes it already.
    fn claim(&mut self, connector: &str) -> bool {
        self.touched.insert(connector.to_owned())
    }
}

impl Herder {
    fn releases(&self) -> impl Iterator<Item = (&TaskId, &Assignment)> {
        self.owner.releases(&self.cluster).filter(|(task, assignment)| !self.offset_requests.uses(task, assignment))
    }

    /// Returns whether tasks cannot run until this worker writes.
    pub(super) fn owes_write(&self) -> bool {
        (self.leader.has_changes() && !self.owner.is_draining) || self.releases().next().is_some()
    }

    /// Starts a write if there is something to write, and decides its contents once the store is ready.
    pub(super) fn write(&mut self, now: Instant, connectors: &mut Connectors, out: &mut Vec<WorkerEffect>) {
        self.seeds.retain(|(config, _)| !self.cluster.members.has_joined() || connectors.get(&config.name).is_none());
        let has_updates = !self.requests.queued.is_empty()
            || self.shared.wants_write()
            || !self.seeds.is_empty()
            || self.adoptions.ready().next().is_some()
            || self.offset_requests.wants_lock(&self.cluster);
        let demand = match (self.owes_write(), has_updates && self.cluster.members.has_joined()) {
            (true, _) => Demand::Urgent,
            (false, true) => Demand::Normal,
            (false, false) => Demand::None,
        };
        self.cluster.store.begin(now, demand);
        if !self.cluster.store.is_deciding() {
            return;
        }
        // A heartbeat that succeeds after the read proves that no later generation has written assignments. A member
        // that the leader does not know is therefore gone for good.
        let mut assigns = self.leader.has_changes() && !self.owner.is_draining;
        if assigns && !connectors.mutants().planted(Mutant::LeaderNotConfirmed) {
            if self.confirming_since.is_none() {
                self.cluster.members.send_heartbeat();
            }
            let since = *self.confirming_since.get_or_insert(now);
            assigns = self.cluster.members.confirmed_at().is_some_and(|at| since <= at);
            if !assigns && now < since + CONFIRM_WAIT {
                return;
            }
            if !assigns {
                self.cluster.reached.insert(coverage::LEADER_UNCONFIRMED);
            }
        }
        self.confirming_since = None;
        let (updates, touched) = self.shared.decide(&self.cluster, connectors, out);
        let mut batch = Batch { touched, ..Batch::default() };
        batch.add(None, updates);
        self.add_requests(now, &mut batch, connectors, out);
        self.add_connectors(&mut batch, connectors);
        if assigns {
            self.add_assignments(now, &mut batch, connectors);
        }
        let released = self.releases().map(|(task, it)| (task, it.with_state(AssignmentState::Released)));
        batch.add(None, released.map(|(task, assignment)| records::set_assignment(task, Some(assignment))));
        if !batch.updates.is_empty() {
            batch.add(None, records::claim(&self.cluster.store.table, &self.cluster.config));
        }
        self.cluster.marker.write(now, &mut self.cluster.store, &batch.updates);
        self.causes = batch.causes;
    }

    /// Adds the leader's changes, and the id of the offsets topic for each source that gets its first task.
    fn add_assignments(&mut self, now: Instant, batch: &mut Batch, connectors: &Connectors) {
        let mut sources = BTreeSet::new();
        for (task, change) in self.leader.plan(now, self.cluster.view(connectors)) {
            if batch.touched.contains(&task.connector) {
                continue;
            }
            if change.as_ref().is_some_and(|it| it.state == AssignmentState::Assigned && it.transactional_id.is_some())
                && records::offsets_topic_id(&self.cluster.store.table, &task.connector).is_none()
                && sources.insert(task.connector.clone())
            {
                batch.add(None, [records::set_offsets_topic_id(&task.connector, self.cluster.offsets.shared())]);
            }
            batch.add(None, [records::set_assignment(&task, change)]);
        }
    }

    fn add_requests(
        &mut self,
        now: Instant,
        batch: &mut Batch,
        connectors: &mut Connectors,
        out: &mut Vec<WorkerEffect>,
    ) {
        let mut bytes = 0;
        for (request, connector) in std::mem::take(&mut self.requests.queued) {
            if connectors.limits().is_reached(WorkLimit::ConfigWriteBytes, bytes) || batch.touched.contains(&connector)
            {
                self.requests.queued.push_back((request, connector));
                continue;
            }
            let Some(decided) = self.handle(now, &request, false, connectors, out) else { continue };
            bytes += request.http.body.len();
            batch.claim(&connector);
            batch.add(Some(&connector), decided.updates);
            let (is_removal, response, notes) = (decided.is_removal, decided.response, decided.notes);
            self.requests.writing.push(Writing { request, connector, is_removal, response, notes });
        }
    }

    /// Adds the connectors of the worker's files, those to adopt, and the locks for altering offsets.
    fn add_connectors(&mut self, batch: &mut Batch, connectors: &Connectors) {
        for (config, target) in &self.seeds {
            if batch.claim(&config.name) {
                let change = Change::Put(Box::new(config.clone()), Some(*target));
                batch.add(Some(&config.name), requests::updates(&config.name, &change, &self.cluster, connectors));
            }
        }
        for (name, layout) in self.adoptions.ready() {
            if batch.claim(name) {
                batch.add(Some(name), records::adopt_connector(&self.cluster.store.table, name, layout));
            }
        }
        let locks = self.offset_requests.locks(&self.cluster, |connector| batch.claim(connector));
        for (task, lock) in locks {
            let topic_id = records::set_offsets_topic_id(&task.connector, self.cluster.offsets.shared());
            batch.add(None, [topic_id, records::set_assignment(&task, Some(lock))]);
        }
    }

    pub(super) fn on_written(&mut self, written: &Written, out: &mut Vec<WorkerEffect>) {
        self.shared.on_written(written, &mut self.cluster, out);
        let rejected = match written {
            Written::Rejected(index, why) => self.causes.get(*index).cloned().flatten().map(|connector| {
                let topic = self.cluster.store.table.name();
                let why =
                    format!("connector {connector} does not fit into topic {topic} ({why}): shorten its configuration");
                (connector, why)
            }),
            Written::Committed | Written::Aborted => None,
        };
        if let Some((connector, why)) = &rejected
            && self.requests.writing.iter().all(|writing| writing.connector != *connector)
        {
            out.push(WorkerEffect::Warning(why.clone()));
            self.seeds.retain(|(config, _)| config.name != *connector);
            self.adoptions.reject(connector, why.clone());
        }
        if *written == Written::Committed {
            self.owes_since = None;
        }
        let mut again = Vec::new();
        for Writing { request, connector, is_removal, response, notes } in std::mem::take(&mut self.requests.writing) {
            let answer = match &rejected {
                _ if *written == Written::Committed => {
                    if is_removal {
                        self.cluster.statuses.remove_connector(&connector);
                    }
                    out.extend(notes.into_iter().map(WorkerEffect::Warning));
                    response
                }
                Some((name, why)) if *name == connector => RestResponse::error(400, why),
                _ => {
                    again.push((request, connector));
                    continue;
                }
            };
            out.push(WorkerEffect::Answer { id: request.id, answer });
        }
        again.into_iter().rev().for_each(|request| self.requests.queued.push_front(request));
    }

    pub(super) fn confirm_deadline(&self) -> Option<Instant> {
        self.confirming_since.map(|since| since + CONFIRM_WAIT)
    }
}
