//! Brings the offsets file up to date with the offsets that exactly-once tasks have committed to the offsets topic.
//!
//! The file has a copy of those offsets, which a crash can leave behind the topic. It can also be changed without the
//! topic: by an at-least-once task, by an older release, or through the REST API. An *epoch* decides which of the two
//! counts. It is a random id in the file, which any such change ends. Tasks commit under the name `CONNECTOR@EPOCH`, so
//! the topic overrides the file only with offsets that were committed after the file's last change of its own.

use std::collections::BTreeMap;

use crate::api::WorkerEffect;
use crate::changed::Changed;
use crate::client::compacted::Ticket;
use crate::cluster_config::InternalTopic;
use crate::connectors::{Change, Connectors, TargetState};
use crate::herder::links::Links;
use crate::herder::source_offsets::SourceOffsets as Topic;
use crate::herder::tables;
use crate::offset_admin::{SourceChange, not_stopped, source_offsets_response};
use crate::offsets::OffsetWriter;
use crate::offsets::topic::StoredOffsets;
use crate::rng::Rng;
use crate::time::{Duration, Instant, Now};
use crate::{RestResponse, SourceOffsets, TaskId, ToTask, client};

/// How long a request for offsets waits for the topic, and how often a waiting task's status is updated.
const READ_WAIT: Duration = Duration::from_secs(2);

/// What needs the current offsets of a connector.
#[derive(Debug)]
pub(super) enum Purpose {
    /// An attempt of a task, which has fenced its predecessor.
    Confirm(TaskId, u32),
    /// A REST request with this id.
    Show(u64),
    Alter(SourceChange),
}

#[derive(Debug)]
struct Read {
    purpose: Purpose,
    connector: String,
    /// The connector's epoch when the read began, its offsets in the file, and those that were copies.
    epoch: Option<String>,
    before: StoredOffsets,
    copies: SourceOffsets,
    ticket: Option<Ticket>,
    deadline: Instant,
}

#[derive(Debug)]
pub(super) struct Recovery {
    pub(super) spec: InternalTopic,
    links: Links,
    /// `None` until a source needs the topic.
    topic: Option<Topic>,
    reads: Vec<Read>,
    /// The last confirmed attempt of each task, and the epoch that it commits under.
    attempts: BTreeMap<TaskId, (u32, String)>,
    rng: Rng,
}

impl Recovery {
    pub(super) fn new(spec: &InternalTopic, client: &client::Config) -> Self {
        Self {
            spec: spec.clone(),
            links: Links::new(client),
            topic: None,
            reads: Vec::new(),
            attempts: BTreeMap::new(),
            rng: Rng::stream(client.seed, &[0, 0]),
        }
    }

    pub(super) fn submit(&mut self, now: Instant, connector: &str, purpose: Purpose, writer: &OffsetWriter) {
        let offsets = writer.offsets();
        let deadline = if let Purpose::Alter(change) = &purpose { change.deadline } else { now + READ_WAIT };
        self.reads.push(Read {
            purpose,
            connector: connector.to_owned(),
            epoch: offsets.epoch(connector).map(str::to_owned),
            before: StoredOffsets::of("", connector, offsets.of(connector)),
            copies: offsets.copies(connector),
            ticket: None,
            deadline,
        });
    }

    /// Forgets a task whose attempt has ended.
    pub(super) fn forget(&mut self, task: &TaskId) {
        self.reads.retain(|read| !matches!(&read.purpose, Purpose::Confirm(waiting, _) if waiting == task));
        self.attempts.remove(task);
    }

    /// Returns whether the offsets that this attempt saves are in the topic too, under the current epoch.
    pub(super) fn has_committed(&self, task: &TaskId, attempt: u32, writer: &OffsetWriter) -> bool {
        let current = writer.offsets().epoch(&task.connector);
        self.attempts
            .get(task)
            .is_some_and(|(confirmed, epoch)| *confirmed == attempt && current == Some(epoch.as_str()))
    }

    pub(super) fn on_net(&mut self, now: Now, input: &client::Input, out: &mut Vec<WorkerEffect>) {
        for link in self.topic.iter_mut().flat_map(Topic::links) {
            link.on_net(now, input, &mut |effect| out.push(WorkerEffect::Net(effect)));
        }
    }

    /// Stops reading the topic. Reads that are pending open it again.
    pub(super) fn close(&mut self, out: &mut Vec<WorkerEffect>) {
        let Some(mut topic) = self.topic.take() else { return };
        topic.links().for_each(|link| link.close(&mut |effect| out.push(WorkerEffect::Net(effect))));
        self.reads.iter_mut().for_each(|read| read.ticket = None);
    }

    /// Reads the topic, and completes the reads that have reached its end or cannot wait for it.
    pub(super) fn drive(
        &mut self,
        now: Now,
        (connectors, changed): (&mut Connectors, &mut Changed),
        writer: &mut OffsetWriter,
        out: &mut Vec<WorkerEffect>,
    ) {
        while self.topic.is_some() || !self.reads.is_empty() {
            let topic = self.topic.get_or_insert_with(|| Topic::new(&self.spec, &mut self.links));
            for read in &mut self.reads {
                read.ticket = read.ticket.or_else(|| topic.read_to_end());
            }
            topic.drive(now.mono, out);
            let table = topic.shared();
            if tables::loss(table).is_some() {
                self.on_loss(connectors, changed, out);
                continue;
            }
            let refusal = tables::failure(table).or_else(|| table.refusal().map(str::to_owned));
            let mut again = false;
            for link in topic.links() {
                again |= link.flush(now, &mut |effect| out.push(WorkerEffect::Net(effect)));
            }
            for read in std::mem::take(&mut self.reads) {
                let pending = self.advance(now, (read, refusal.as_deref()), connectors, writer, out);
                self.reads.extend(pending);
            }
            if refusal.is_some() {
                self.close(out);
            } else if !again {
                return;
            }
        }
    }

    /// Restarts the tasks that commit to a topic which is gone. Their next attempts fail if they had committed any.
    fn on_loss(&mut self, connectors: &mut Connectors, changed: &mut Changed, out: &mut Vec<WorkerEffect>) {
        self.close(out);
        let text = format!("topic {} was deleted or truncated: restarting the sources that use it", self.spec.name);
        out.push(WorkerEffect::Warning(text));
        for task in self.attempts.keys() {
            connectors.apply(&task.connector, Change::Restart { tasks: vec![task.nth], reloaded: None });
            changed.add(&task.connector);
        }
    }

    /// Returns the read if it must wait. `refusal` is why the topic cannot be used.
    fn advance(
        &mut self,
        now: Now,
        (mut read, refusal): (Read, Option<&str>),
        connectors: &mut Connectors,
        writer: &mut OffsetWriter,
        out: &mut Vec<WorkerEffect>,
    ) -> Option<Read> {
        let topic = self.topic.as_ref()?;
        let is_complete = refusal.is_none() && read.ticket.is_some_and(|ticket| topic.shared().has_reached(ticket));
        let is_waiting = !is_complete && refusal.is_none();
        if is_waiting && now.mono < read.deadline {
            return Some(read);
        }
        let loss = if is_complete { read.merge(topic, writer) } else { None };
        let name = &read.connector;
        match (read.purpose, refusal) {
            (Purpose::Confirm(task, attempt), Some(why)) => {
                out.push(WorkerEffect::Task(task, ToTask::Refused { attempt, why: why.to_owned() }));
            }
            (Purpose::Confirm(task, attempt), None) if is_waiting => {
                connectors.set_progress(&task, &topic.shared().obstacle());
                read.purpose = Purpose::Confirm(task, attempt);
                read.deadline = now.mono + READ_WAIT;
                return Some(read);
            }
            (Purpose::Confirm(task, attempt), None) => {
                connectors.set_progress(&task, "");
                match loss {
                    Some(why) => out.push(WorkerEffect::Task(task, ToTask::OffsetsLost { attempt, why })),
                    None => self.confirm(now, task, attempt, writer, out),
                }
            }
            (Purpose::Show(id), _) => {
                let answer = source_offsets_response(writer.offsets().of(name));
                out.push(WorkerEffect::Answer { id, answer });
            }
            (Purpose::Alter(change), _) if is_waiting => {
                let why = format!("the request timed out, and has changed nothing: {}", topic.shared().obstacle());
                out.push(WorkerEffect::Answer { id: change.id, answer: RestResponse::error(500, why) });
            }
            (Purpose::Alter(change), _) => {
                // The connector may have been resumed during the read.
                if connectors.get(name).is_none_or(|it| it.target != TargetState::Stopped) || connectors.has_tasks(name)
                {
                    out.push(WorkerEffect::Answer { id: change.id, answer: not_stopped(name) });
                } else {
                    writer.alter(name, change.offsets, (change.id, change.success), out);
                }
            }
        }
        None
    }

    /// Sends an attempt its offsets. They and its epoch must be durable first, or a crash would hide its commits.
    fn confirm(
        &mut self,
        now: Now,
        task: TaskId,
        attempt: u32,
        writer: &mut OffsetWriter,
        out: &mut Vec<WorkerEffect>,
    ) {
        let epoch = writer.offsets().epoch(&task.connector).map(str::to_owned).unwrap_or_else(|| {
            let epoch = format!("{:x}-{:08x}", now.wall.0, self.rng.next_u64() as u32);
            writer.set_epoch(&task.connector, Some(&epoch));
            epoch
        });
        let name = name_in_topic(&task.connector, &epoch);
        let offsets = StoredOffsets::of(&self.spec.group, &name, writer.offsets().of(&task.connector));
        self.attempts.insert(task.clone(), (attempt, epoch));
        writer.send_when_saved(task, ToTask::Confirmed { attempt, offsets: Box::new(offsets) }, out);
    }

    pub(super) fn deadline(&mut self) -> Option<Instant> {
        let topic = self.topic.as_mut()?;
        let own = self.reads.iter().map(|read| read.deadline).chain(topic.deadline());
        own.chain(topic.links().filter_map(|link| link.deadline())).min()
    }
}

impl Read {
    /// Copies the topic's offsets to the file. Returns an error if the topic has lost offsets, because the file may
    /// then be behind the records, or ahead of them. An operator's change of the offsets ends the epoch and the error.
    fn merge(&self, topic: &Topic, writer: &mut OffsetWriter) -> Option<String> {
        let epoch = self.epoch.as_deref()?;
        if writer.offsets().epoch(&self.connector) != Some(epoch) {
            return None;
        }
        let committed = topic.current(&name_in_topic(&self.connector, epoch));
        let mut newer = committed.to_vec();
        // A task that has saved an offset during the read may be ahead of the reader.
        newer.retain(|(partition, offset)| {
            let saved = writer.offsets().get(&self.connector, partition);
            saved != Some(offset) && saved == self.before.get(partition)
        });
        writer.copy(&self.connector, newer);
        if self.copies.iter().all(|(partition, _)| committed.get(partition).is_some()) {
            return None;
        }
        Some(format!(
            "topic {} lacks offsets that this source has committed, so it was deleted or this is another cluster. \
             Restore the topic, or stop the connector and reset its offsets to read all records again. To continue \
             from the offsets file, which repeats the last records if the worker had crashed, alter the offsets to \
             those that the REST API shows",
            topic.shared().name()
        ))
    }
}

fn name_in_topic(connector: &str, epoch: &str) -> String {
    format!("{connector}@{epoch}")
}
