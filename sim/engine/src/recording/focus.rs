//! Decides how closely an event relates to a violation.

use std::collections::BTreeSet;

use tidelog_properties::{Details, Subject};
use tidelog_protocol::id::RaftGroupId;

use super::event::{Event, Kind, Process, Tag};
use crate::report::partition_names::PartitionNames;

/// The relation of an event to a violation, from the weakest to the closest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Relation {
    None,
    /// The event happens at one of the violation's processes, and is not about another partition.
    Process,
    Partition,
    /// The same producer, transactional id, consumer group or connector, or another record with the same key.
    Application,
    /// The record, log entry, request, file, member or schemas that the violation names.
    Victim,
}

/// The subjects of a violation, extended by what its victims belong to.
#[derive(Debug, Default)]
pub(crate) struct Focus {
    pub(crate) groups: Vec<RaftGroupId>,
    /// The partitions that hold the state of the violation's consumer groups and transactional ids.
    pub(super) coordinators: Vec<RaftGroupId>,
    pub(super) processes: BTreeSet<Process>,
    /// The client that waits or gets a wrong response, if the violation names no record.
    pub(super) caller: Option<Process>,
    subjects: BTreeSet<Subject>,
    offsets: Vec<(RaftGroupId, i64)>,
    entries: Vec<(RaftGroupId, u64)>,
    keys: BTreeSet<(RaftGroupId, u32)>,
}

/// Returns the process that a subject names, if it names one.
pub(super) fn process_of(subject: &Subject) -> Option<Process> {
    match subject {
        Subject::Broker(node) | Subject::Request(node, ..) => Some(Process::Broker(node.0)),
        Subject::Client(client) => u32::try_from(*client).ok().map(Process::Client),
        _ => None,
    }
}

impl Focus {
    pub(super) fn new(details: &Details, names: &PartitionNames, events: &[Event]) -> Self {
        let mut focus = Self { subjects: details.subjects.iter().cloned().collect(), ..Self::default() };
        let actors = details.facts.iter().filter_map(|fact| fact.actor.as_ref());
        focus.processes = details.subjects.iter().chain(actors).filter_map(process_of).collect();
        // A partition has one Raft group for each time that its topic was created.
        let mut latest = Vec::new();
        for subject in &details.subjects {
            match subject {
                Subject::RaftGroup(group) => latest = vec![*group],
                Subject::Partition(topic, index) => {
                    latest = names.groups(&format!("{topic}-{index}")).collect();
                    focus.subjects.insert(Subject::Topic(topic.clone()));
                }
                Subject::Offset(offset) => focus.offsets.extend(latest.iter().map(|group| (*group, *offset))),
                Subject::Entry(index) => focus.entries.extend(latest.iter().map(|group| (*group, index.0))),
                _ => {}
            }
            let new: Vec<RaftGroupId> = latest.iter().copied().filter(|group| !focus.groups.contains(group)).collect();
            focus.groups.extend(new);
        }
        focus.add_members(details, events);
        focus.add_writers(events);
        focus.add_coordinators(events);
        focus
    }

    /// Adds the members that the violation's text or request names, with their groups and their other ids.
    fn add_members(&mut self, details: &Details, events: &[Event]) {
        // A client that does not finish is the first subject.
        let is_waiting = matches!(details.subjects.first(), Some(Subject::Client(_)));
        let has_request = details.subjects.iter().any(|it| matches!(it, Subject::Request(..)));
        if (is_waiting || has_request) && self.offsets.is_empty() && self.entries.is_empty() {
            self.caller = details.subjects.iter().filter_map(process_of).find(|it| matches!(it, Process::Client(_)));
        }
        let is_role =
            |it: &&Subject| matches!(it, Subject::Member(_) | Subject::ConsumerGroup(_) | Subject::TransactionalId(_));
        let roles = |event: &Event| event.description.subjects().filter(is_role).cloned().collect::<Vec<_>>();
        let calls = events.iter().filter(|it| is_waiting && it.kind == Kind::Call && Some(it.process) == self.caller);
        let own: BTreeSet<Subject> = calls.flat_map(roles).collect();
        // An application has at most a group and a transactional id. A client with more hosts several applications.
        if own.iter().filter(|it| !matches!(it, Subject::Member(_))).count() <= 2 {
            self.subjects.extend(own);
        }
        for event in events.iter().rev().filter(|event| event.kind == Kind::Response) {
            let is_victim = |subject: &Subject| match subject {
                Subject::Member(id) => self.subjects.contains(subject) || details.observed.contains(id),
                Subject::Request(..) => self.subjects.contains(subject),
                _ => false,
            };
            if event.description.subjects().any(is_victim) {
                self.subjects.extend(roles(event));
            }
        }
    }

    fn add_coordinators(&mut self, events: &[Event]) {
        for Event { description, .. } in events.iter().filter(|event| event.kind == Kind::Record) {
            let is_coordinated = |it: &Subject| {
                matches!(it, Subject::ConsumerGroup(_) | Subject::TransactionalId(_)) && self.subjects.contains(it)
            };
            if description.subjects().any(is_coordinated)
                && let Some(Tag::Entries(group, _)) = description.tags.last()
                && !self.coordinators.contains(group)
            {
                self.coordinators.push(*group);
            }
        }
    }

    /// Pairs producer ids with transactional ids, and adds the keys and the other producers of the violation's records.
    fn add_writers(&mut self, events: &[Event]) {
        let records = || events.iter().filter(|event| event.kind == Kind::Record).map(|event| &event.description.tags);
        let mut transactional = BTreeSet::new();
        for tags in records() {
            if let [Tag::Subject(producer), Tag::Subject(id @ Subject::TransactionalId(_)), ..] = tags.as_slice() {
                transactional.insert(producer.clone());
                if self.subjects.contains(producer) || self.subjects.contains(id) || self.is_of_connector(id) {
                    self.subjects.extend([producer.clone(), id.clone()]);
                }
            }
        }
        for tags in records() {
            if tags.iter().any(|tag| self.tag_relation(tag) == Relation::Victim) {
                for tag in tags {
                    match tag {
                        Tag::Key(group, offset, key) if self.offsets.contains(&(*group, *offset)) => {
                            self.keys.insert((*group, *key));
                        }
                        // Unless the violation is about the transaction, its marker says enough.
                        Tag::Subject(producer @ Subject::Producer(_)) if !transactional.contains(producer) => {
                            self.subjects.insert(producer.clone());
                        }
                        _ => {}
                    }
                }
            }
        }
    }

    /// Whether a transactional id is that of a task of the violation's connector: `GROUP-CONNECTOR-TASK`.
    fn is_of_connector(&self, id: &Subject) -> bool {
        let Subject::TransactionalId(id) = id else { return false };
        self.subjects.iter().any(|it| matches!(it, Subject::Connector(name) if id.contains(&format!("-{name}-"))))
    }

    fn tag_relation(&self, tag: &Tag) -> Relation {
        match tag {
            Tag::Subject(subject) if !self.subjects.contains(subject) => Relation::None,
            Tag::Subject(Subject::Request(..) | Subject::File(_) | Subject::Member(_) | Subject::Schemas(_)) => {
                Relation::Victim
            }
            Tag::Subject(Subject::Topic(_) | Subject::Connect) => Relation::Partition,
            Tag::Subject(_) => Relation::Application,
            Tag::Offsets(group, range) if self.offsets.iter().any(|it| it.0 == *group && range.contains(&it.1)) => {
                Relation::Victim
            }
            Tag::Entries(group, range) if self.entries.iter().any(|it| it.0 == *group && range.contains(&it.1)) => {
                Relation::Victim
            }
            Tag::Key(group, _, key) if self.keys.contains(&(*group, *key)) => Relation::Application,
            _ if tag.group().is_some_and(|group| self.groups.contains(&group)) => Relation::Partition,
            _ => Relation::None,
        }
    }

    /// Whether the event is about other partitions only.
    pub(super) fn is_elsewhere(&self, event: &Event) -> bool {
        let mut groups = event.description.tags.iter().filter_map(Tag::group).peekable();
        !self.groups.is_empty() && groups.peek().is_some() && groups.all(|group| !self.groups.contains(&group))
    }

    /// Whether the violation is about a group, a transaction, a connector or schemas, and the event about another.
    pub(super) fn is_other_application(&self, event: &Event) -> bool {
        let is_application = |subject: &Subject| {
            matches!(
                subject,
                Subject::ConsumerGroup(_) | Subject::TransactionalId(_) | Subject::Connector(_) | Subject::Schemas(_)
            )
        };
        let names_one =
            |tag: &Tag| matches!(tag, Tag::Subject(it) if is_application(it) || matches!(it, Subject::Producer(_)));
        self.subjects.iter().any(is_application)
            && event.description.tags.iter().any(names_one)
            && self.relation(event) < Relation::Application
    }

    pub(crate) fn relation(&self, event: &Event) -> Relation {
        let by_tags = event.description.tags.iter().map(|tag| self.tag_relation(tag)).max();
        let is_local = event.process == Process::Cluster || self.processes.contains(&event.process);
        let by_process = if is_local && !self.is_elsewhere(event) { Relation::Process } else { Relation::None };
        let is_of_caller = self.caller.is_some_and(|it| event.process == it || event.peer == Some(it));
        let by_caller = if is_of_caller && !self.is_elsewhere(event) { Relation::Application } else { Relation::None };
        by_tags.unwrap_or(Relation::None).max(by_process).max(by_caller)
    }
}
