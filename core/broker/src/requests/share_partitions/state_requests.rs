//! The leader's side of the share state requests, with which a coordinator initializes, alters, deletes and describes a
//! group's state in a partition.
//!
//! A request that cannot be completed gets no response, and its sender repeats it.

use std::collections::BTreeMap;

use super::writer::{Owner, Writer, new_waiter, report_change};
use crate::compute::{Job, Output};
use crate::controller::command::TopicKind;
use crate::id::{NodeId, Offset, RaftGroupId};
use crate::log::{Candidate, Lookup};
use crate::partition::share::{OperationKind, StateEpoch};
use crate::peer_protocol::{ShareBody, ShareChange, ShareMessage, ShareOffsets, StartAt};
use crate::requests::Miss;
use crate::requests::pending::Wait;
use crate::requests::{Action, Cx, Kind, Outcome, Search, Waiter, coordinator};

/// A request that waits for a read barrier, or for the search of its start offset.
#[derive(Debug)]
struct StateRequest {
    from: NodeId,
    message: ShareMessage,
    /// `None` while the immediate outcome of a search is about to arrive.
    wait: Option<Wait>,
    /// The log end offset when the request arrived, which is the result of a search that finds nothing.
    log_end: Offset,
    /// Where the search continues if the batch that it is scanning has no matching record.
    next: Offset,
}

/// The pending share state requests of one partition.
#[derive(Debug, Default)]
pub(super) struct StateRequests {
    pending: BTreeMap<Waiter, StateRequest>,
}

/// Notifies a group's coordinator that a fetch has waited in vain for its state, if the partition can have lost that.
pub(super) fn report_missing_state(cx: &mut Cx<'_>, group: &str, partition: RaftGroupId) {
    if cx.view.image().is_some_and(|image| image.was_recovered(partition))
        && let Some(coordinator) = coordinator::partition_of(cx.view, TopicKind::Offsets, group)
        && let Some(leader) = cx.view.leader(coordinator)
    {
        let message = ShareMessage { coordinator, partition, group: group.to_owned(), body: ShareBody::StateMissing };
        cx.actions.push(Action::Send { to: leader.node, message: message.into() });
    }
}

impl StateRequests {
    pub(super) fn receive(&mut self, cx: &mut Cx<'_>, from: NodeId, message: ShareMessage, writer: &mut Writer) {
        // A repeated Describe is harmless, and too many of them can be pending to compare each with the others.
        let is_change = matches!(message.body, ShareBody::Change { .. });
        if is_change && (writer.is_pending(&message) || self.pending.values().any(|it| it.message == message)) {
            return;
        }
        let partition = writer.partition;
        let waiter = new_waiter(cx, Kind::ShareState, partition);
        let mut request = StateRequest { from, message, wait: None, log_end: writer.log.end, next: writer.log.start };
        match request.message.body {
            ShareBody::Describe { .. } => {
                request.wait = Some(Wait::Group(waiter, partition));
                cx.actions.push(Action::Barrier { group: partition, waiter });
            }
            ShareBody::Change { change: ShareChange::Initialize(StartAt::Since(timestamp)), .. }
                if writer.records(&request.message.group).is_none() =>
            {
                let search = Search::Since(request.next, timestamp);
                cx.actions.push(Action::Find { group: partition, waiter, search });
            }
            ShareBody::Change { change, .. } => {
                let start = match change {
                    ShareChange::Initialize(StartAt::Earliest) => writer.log.start,
                    ShareChange::Alter(offset) => writer.log.clamp(offset),
                    ShareChange::Initialize(_) | ShareChange::Delete => writer.log.end,
                };
                return request.submit(cx, start, writer);
            }
            ShareBody::Changed { .. } | ShareBody::Described { .. } | ShareBody::StateMissing => return,
        }
        self.pending.insert(waiter, request);
    }

    pub(super) fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome, writer: &mut Writer) {
        let Some(mut request) = self.pending.remove(&waiter) else { return };
        let partition = writer.partition;
        let ShareBody::Change { change: ShareChange::Initialize(StartAt::Since(at_least)), .. } = request.message.body
        else {
            if matches!(outcome, Outcome::Confirmed(true)) {
                request.describe(cx);
            }
            return;
        };
        request.wait = match outcome {
            Outcome::Found(Lookup::Pending(read)) => Some(Wait::Disk(waiter, partition, read)),
            Outcome::Remote(Miss::Loading) => Some(Wait::Search(waiter, partition)),
            Outcome::Found(Lookup::Found(Candidate { batch, next, .. }))
            | Outcome::FindDone(_, Ok(Some(Candidate { batch, next, .. }))) => {
                request.next = next;
                let job = Job::FindTimestamp { batches: batch, from: writer.log.start, at_least };
                cx.actions.push(Action::Compute { waiter, job });
                Some(Wait::Job(waiter))
            }
            Outcome::Computed(Output::FoundTimestamp(None)) => {
                cx.actions.push(Action::Find {
                    group: partition,
                    waiter,
                    search: Search::Since(request.next, at_least),
                });
                None
            }
            Outcome::Computed(Output::FoundTimestamp(Some((offset, _)))) => return request.submit(cx, offset, writer),
            Outcome::Found(Lookup::None) | Outcome::FindDone(_, Ok(None)) => {
                let log_end = request.log_end;
                return request.submit(cx, log_end, writer);
            }
            _ => return,
        };
        self.pending.insert(waiter, request);
    }

    pub(super) fn waits(&self, all: &mut Vec<Wait>) {
        all.extend(
            self.pending.values().map(|request| request.wait.expect("a search's first outcome arrives at once")),
        );
    }
}

impl StateRequest {
    /// Queues the change, now that its start offset is known.
    fn submit(self, cx: &mut Cx<'_>, start: Offset, writer: &mut Writer) {
        let ShareBody::Change { epoch: write, change } = self.message.body else { return };
        let epoch = StateEpoch { coordinator: self.message.coordinator, write };
        let kind = match change {
            ShareChange::Initialize(_) => OperationKind::Initialize { epoch, start },
            ShareChange::Alter(_) => OperationKind::Alter { epoch, start },
            ShareChange::Delete => OperationKind::Delete { epoch },
        };
        let owner = Owner::Coordinator(self.from, Box::new(self.message.clone()));
        if let Err(error) = writer.submit(cx, &self.message.group.as_str().into(), kind, owner) {
            report_change(cx, self.from, &self.message, Err(error));
        }
    }

    /// Responds with the applied state, now that a read barrier has confirmed that it is current.
    fn describe(self, cx: &mut Cx<'_>) {
        let ShareMessage { partition, body: ShareBody::Describe { call }, .. } = self.message else { return };
        let Ok(view) = cx.view.partition(partition) else { return };
        let records = cx.view.shares(partition).and_then(|shares| shares.records(&self.message.group));
        let offsets = records.map(|records| ShareOffsets {
            start_offset: records.start(),
            leader_epoch: view.epoch(),
            lag: records.lag(view.next_offset),
        });
        let message = self.message.with(ShareBody::Described { call, result: Ok(offsets) }).into();
        cx.actions.push(Action::Send { to: self.from, message });
    }
}
