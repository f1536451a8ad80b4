//! Serves the reads and writes of [`crate::shared`].

use std::collections::{BTreeSet, VecDeque};

use serde_json::json;

use super::cluster::Cluster;
use super::config_store::Update;
use super::requests::{self, STARTUP_WAIT};
use crate::TaskId;
use crate::api::WorkerEffect;
use crate::client::compacted::{End, Ticket, Written};
use crate::collections::CollectTree;
use crate::connectors::{Change, Connectors};
use crate::offset_admin::REQUEST_TIMEOUT;
use crate::rest::Tasks;
use crate::shared::{SharedRequest, SharedResponse, SharedState, SharedTask, SharedWrite};
use crate::time::{Duration, Instant};

const RECORD: &str = "tidelog-shared-";
/// Each write has this key, whose offset is the version.
const VERSION: &str = "tidelog-version-of-shared";
/// A service cannot use a stale state, so a read must succeed even if the brokers are slow.
const STALE_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Pending<T> {
    id: u64,
    received_at: Instant,
    request: T,
}

#[derive(Debug)]
struct Read {
    ticket: Ticket,
    /// The version of the records for which the service needs no state.
    known: Option<i64>,
}

/// A response whose state has yet to be collected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Answer {
    Current,
    Stale,
    Conflict,
}

#[derive(Debug, Default)]
pub(super) struct SharedRequests {
    reads: VecDeque<Pending<Read>>,
    queued: VecDeque<Pending<SharedWrite>>,
    /// The write in flight, and the number of its updates. They are the first ones of the store's write.
    writing: Option<(Pending<SharedWrite>, usize)>,
    answers: Vec<(u64, Answer)>,
}

impl SharedRequests {
    pub(super) fn submit(&mut self, now: Instant, id: u64, request: SharedRequest, cluster: &mut Cluster) {
        let known = match request {
            SharedRequest::Read => None,
            SharedRequest::ReadIfChanged(version) => Some(version),
            SharedRequest::Write(request) => return self.queued.push_back(Pending { id, received_at: now, request }),
        };
        let request = Read { ticket: cluster.store.table.read_to(End::Stable), known };
        self.reads.push_back(Pending { id, received_at: now, request });
    }

    pub(super) fn wants_write(&self) -> bool {
        !self.queued.is_empty()
    }

    /// Returns the updates of the first queued write that is valid, and the connectors that it changes.
    pub(super) fn decide(
        &mut self,
        cluster: &Cluster,
        connectors: &Connectors,
        out: &mut Vec<WorkerEffect>,
    ) -> (Vec<Update>, BTreeSet<String>) {
        while let Some(pending) = self.queued.pop_front() {
            if pending.request.version != version(cluster) {
                self.answers.push((pending.id, Answer::Conflict));
                continue;
            }
            match updates(&pending.request, cluster, connectors) {
                Ok(updates) => {
                    let names = pending.request.connectors.keys().cloned().collect_set();
                    self.writing = Some((pending, updates.len()));
                    return (updates, names);
                }
                Err(why) => out.push(failure(pending.id, why)),
            }
        }
        Default::default()
    }

    pub(super) fn on_written(&mut self, written: &Written, cluster: &mut Cluster, out: &mut Vec<WorkerEffect>) {
        let Some((pending, count)) = self.writing.take() else { return };
        match written {
            Written::Committed => {
                let removed = pending.request.connectors.iter().filter(|(_, connector)| connector.is_none());
                removed.for_each(|(name, _)| cluster.statuses.remove_connector(name));
                self.answers.push((pending.id, Answer::Current));
            }
            Written::Rejected(index, why) if *index < count => {
                let topic = cluster.store.table.name();
                out.push(failure(pending.id, format!("the change does not fit into topic {topic} ({why})")));
            }
            Written::Rejected(..) | Written::Aborted => self.queued.push_front(pending),
        }
    }

    /// Fails the requests that have waited too long.
    pub(super) fn expire(&mut self, now: Instant, cluster: &Cluster, out: &mut Vec<WorkerEffect>) {
        let obstacle = || cluster.startup_obstacle().unwrap_or_else(|| cluster.store.obstacle());
        let mut retain = |pending: &Pending<SharedWrite>, outcome: &str| {
            if let Some(loss) = &cluster.loss {
                out.push(failure(pending.id, format!("the change {outcome}, because {loss}")));
                return false;
            }
            let is_waiting = now < pending.received_at + REQUEST_TIMEOUT;
            if !is_waiting {
                out.push(failure(pending.id, format!("the change timed out, and {outcome}: {}", obstacle())));
            }
            is_waiting
        };
        self.queued.retain(|pending| retain(pending, "was not applied"));
        self.writing.take_if(|(pending, _)| !retain(pending, "may still be applied"));
        self.reads.retain(|read| {
            let has_joined = cluster.members.has_joined();
            if let Some(loss) = &cluster.loss {
                out.push(failure(read.id, loss.clone()));
            } else if has_joined && cluster.store.table.has_reached(read.request.ticket) {
                if read.request.known == Some(version(cluster)) {
                    out.push(WorkerEffect::Shared { id: read.id, response: SharedResponse::Unchanged });
                } else {
                    self.answers.push((read.id, Answer::Current));
                }
            } else if now < read_deadline(read, cluster) {
                return true;
            } else if has_joined {
                self.answers.push((read.id, Answer::Stale));
            } else {
                out.push(failure(read.id, format!("the server is still starting: {}", obstacle())));
            }
            false
        });
    }

    /// Returns the requests that are to be answered with a state, for [`Answers::send`].
    pub(super) fn take_answers(&mut self) -> Answers {
        Answers(std::mem::take(&mut self.answers))
    }

    /// Fails all requests.
    pub(super) fn abandon(&mut self, out: &mut Vec<WorkerEffect>) {
        let Self { reads, queued, writing, answers } = std::mem::take(self);
        let writes = queued.into_iter().chain(writing.map(|(pending, _)| pending)).map(|pending| pending.id);
        let ids = reads.into_iter().map(|read| read.id).chain(writes).chain(answers.into_iter().map(|(id, _)| id));
        out.extend(ids.map(|id| failure(id, "the server is stopping, and a change may still be applied".to_owned())));
    }

    pub(super) fn deadline(&self, cluster: &Cluster) -> Option<Instant> {
        let writes = self.queued.iter().chain(self.writing.as_ref().map(|(pending, _)| pending));
        let reads = self.reads.iter().map(|read| read_deadline(read, cluster));
        writes.map(|pending| pending.received_at + REQUEST_TIMEOUT).chain(reads).min()
    }
}

pub(super) struct Answers(Vec<(u64, Answer)>);

impl Answers {
    pub(super) fn send(
        self,
        cluster: &Cluster,
        connectors: &Connectors,
        tasks: &impl Tasks,
        out: &mut Vec<WorkerEffect>,
    ) {
        for (id, answer) in self.0 {
            let state =
                Box::new(SharedState { is_stale: answer == Answer::Stale, ..state(cluster, connectors, tasks) });
            let response = match answer {
                Answer::Current | Answer::Stale => SharedResponse::Current(state),
                Answer::Conflict => SharedResponse::Conflict(state),
            };
            out.push(WorkerEffect::Shared { id, response });
        }
    }
}

fn read_deadline(read: &Pending<Read>, cluster: &Cluster) -> Instant {
    read.received_at + if cluster.members.has_joined() { STALE_AFTER } else { STARTUP_WAIT }
}

fn failure(id: u64, why: String) -> WorkerEffect {
    WorkerEffect::Shared { id, response: SharedResponse::Failed(why) }
}

fn version(cluster: &Cluster) -> i64 {
    cluster.store.table.get(VERSION).map_or(0, |entry| entry.offset)
}

fn updates(write: &SharedWrite, cluster: &Cluster, connectors: &Connectors) -> Result<Vec<Update>, String> {
    let records =
        write.records.iter().map(|(key, value)| (format!("{RECORD}{key}"), value.as_ref().map(|it| json!(it))));
    let mut updates: Vec<Update> = records.chain([(VERSION.to_owned(), Some(json!({})))]).collect();
    for (name, connector) in &write.connectors {
        let mut changes = Vec::new();
        match connector {
            Some((settings, target)) => {
                let (config, _) = connectors.config().read_connector(settings)?;
                changes.push(Change::Put(Box::new(config), Some(*target)));
                changes.extend(connectors.get(name).map(|_| Change::SetTarget(*target)));
            }
            None => changes.push(Change::Remove),
        }
        updates.extend(changes.iter().flat_map(|change| requests::updates(name, change, cluster, connectors)));
    }
    Ok(updates)
}

fn state(cluster: &Cluster, connectors: &Connectors, tasks: &impl Tasks) -> SharedState {
    let task = |name: &String| {
        let id = TaskId { connector: name.clone(), nth: 0 };
        let report = tasks.report(&id);
        let worker = cluster.assignments.get(&id).filter(|it| it.is_held()).map(|it| it.worker.clone());
        let offsets = cluster.offsets.current(name).to_vec();
        (
            name.clone(),
            SharedTask { state: report.state, worker, trace: report.trace, progress: report.progress, offsets },
        )
    };
    let assigned = cluster.assignments.keys().map(|task| &task.connector);
    let records = cluster.store.table.with_prefix(RECORD);
    SharedState {
        version: version(cluster),
        records: records.map(|(key, entry)| (key.to_owned(), entry.value.clone())).collect(),
        tasks: connectors.all().keys().map(task).collect_map(),
        stopping: assigned.filter(|name| connectors.get(name).is_none()).cloned().collect(),
        worker: cluster.worker.clone(),
        workers: cluster.members.all().iter().map(|member| member.worker.clone()).collect(),
        restored: cluster.store.table.restored_cluster(),
        is_leader: cluster.members.is_leader(),
        is_stale: false,
    }
}
