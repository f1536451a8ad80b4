//! The protobuf messages of this module's commands and state. Field tags must never be reused.

use std::collections::BTreeMap;

use super::{Cause, History, Move, MoveChange, MovesCommand, MovesState, Recovery};
use crate::collections::CollectTree;
use crate::controller::origin::OriginRecord;
use crate::id::{Index, NodeId, RaftGroupId, ReplicaId, Term};

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct CommandRecord {
    #[prost(message, optional, tag = "1")]
    origin: Option<OriginRecord>,
    #[prost(message, repeated, tag = "2")]
    changes: Vec<ChangeRecord>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ChangeRecord {
    #[prost(uint64, tag = "1")]
    group: u64,
    /// 1 reassign, 2 cancel, 3 unpin, 4 finish, 5 force, 6 claim.
    #[prost(uint32, tag = "2")]
    kind: u32,
    #[prost(uint32, tag = "3")]
    cause: u32,
    #[prost(uint32, repeated, tag = "4")]
    target: Vec<u32>,
    #[prost(uint32, repeated, tag = "5")]
    expected: Vec<u32>,
    #[prost(uint64, tag = "6")]
    index: u64,
    #[prost(uint64, optional, tag = "7")]
    replica: Option<u64>,
    #[prost(uint64, tag = "8")]
    term: u64,
    #[prost(uint32, repeated, tag = "9")]
    fenced: Vec<u32>,
    #[prost(uint64, tag = "10")]
    next_replica: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct StateRecord {
    #[prost(btree_map = "uint64, message", tag = "1")]
    running: BTreeMap<u64, MoveRecord>,
    #[prost(btree_map = "uint64, message", tag = "2")]
    histories: BTreeMap<u64, HistoryRecord>,
    #[prost(uint64, repeated, tag = "3")]
    pinned: Vec<u64>,
    #[prost(bool, tag = "4")]
    is_upgraded: bool,
    /// Since image version 10.
    #[prost(bool, tag = "5")]
    predates_healing: bool,
    /// Since image version 12.
    #[prost(btree_map = "uint64, uint32", tag = "45")]
    wanted_factors: BTreeMap<u64, u32>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct MoveRecord {
    #[prost(uint32, repeated, tag = "1")]
    original: Vec<u32>,
    #[prost(uint32, repeated, tag = "2")]
    removing_nodes: Vec<u32>,
    #[prost(uint64, repeated, tag = "3")]
    removing_replicas: Vec<u64>,
    #[prost(uint64, tag = "4")]
    index: u64,
    #[prost(uint32, tag = "5")]
    cause: u32,
    #[prost(uint32, repeated, tag = "6")]
    restore: Vec<u32>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct HistoryRecord {
    #[prost(uint64, tag = "1")]
    recorded_from: u64,
    #[prost(uint64, tag = "2")]
    retired_below: u64,
    #[prost(uint32, repeated, tag = "3")]
    lost: Vec<u32>,
    #[prost(message, optional, tag = "4")]
    recovery: Option<RecoveryRecord>,
    #[prost(uint64, tag = "5")]
    uncertain_below: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RecoveryRecord {
    #[prost(uint64, optional, tag = "1")]
    survivor: Option<u64>,
    #[prost(uint64, tag = "2")]
    replica: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(uint64, tag = "4")]
    term: u64,
}

fn raw(nodes: &[NodeId]) -> Vec<u32> {
    nodes.iter().map(|node| node.0).collect()
}

fn nodes(raw: &[u32]) -> Vec<NodeId> {
    raw.iter().copied().map(NodeId).collect()
}

fn cause(code: u32) -> Option<Cause> {
    Cause::ALL.into_iter().find(|cause| *cause as u32 == code)
}

impl CommandRecord {
    pub(in crate::controller) fn new(command: &MovesCommand) -> Self {
        let changes = command.changes.iter().map(|(group, change)| ChangeRecord::new(*group, change));
        Self { origin: Some(command.origin.into()), changes: changes.collect() }
    }

    /// Returns `None` if a field is missing or out of range.
    pub(in crate::controller) fn parse(self) -> Option<MovesCommand> {
        let changes = self.changes.iter().map(ChangeRecord::parse).collect::<Option<_>>()?;
        Some(MovesCommand { origin: self.origin?.parse()?, changes })
    }
}

impl ChangeRecord {
    fn new(group: RaftGroupId, change: &MoveChange) -> Self {
        let of = |kind| Self { group: group.0, kind, ..Self::default() };
        match change {
            MoveChange::Reassign { target, expected, cause } => {
                Self { target: raw(target), expected: raw(expected), cause: *cause as u32, ..of(1) }
            }
            MoveChange::Cancel { cause } => Self { cause: *cause as u32, ..of(2) },
            MoveChange::Unpin => of(3),
            MoveChange::Finish { index } => Self { index: index.0, ..of(4) },
            MoveChange::Force { node, survivor, term, last, fenced, next_replica } => Self {
                target: vec![node.0],
                replica: survivor.map(|id| id.0),
                term: term.0,
                index: last.0,
                fenced: raw(fenced),
                next_replica: next_replica.0,
                ..of(5)
            },
            MoveChange::Claim { node, stored } => {
                Self { target: vec![node.0], replica: stored.map(|id| id.0), ..of(6) }
            }
        }
    }

    fn parse(&self) -> Option<(RaftGroupId, MoveChange)> {
        // Only a forced change may start a recovery.
        let cause = cause(self.cause).filter(|cause| *cause != Cause::Recovery);
        let change = match self.kind {
            1 => MoveChange::Reassign { target: nodes(&self.target), expected: nodes(&self.expected), cause: cause? },
            2 => MoveChange::Cancel { cause: cause? },
            3 => MoveChange::Unpin,
            4 => MoveChange::Finish { index: Index(self.index) },
            5 => MoveChange::Force {
                node: NodeId(*self.target.first()?),
                survivor: self.replica.map(ReplicaId),
                term: Term(self.term),
                last: Index(self.index),
                fenced: nodes(&self.fenced),
                next_replica: ReplicaId(self.next_replica),
            },
            6 => MoveChange::Claim { node: NodeId(*self.target.first()?), stored: self.replica.map(ReplicaId) },
            _ => return None,
        };
        let group = RaftGroupId(self.group);
        (Self::new(group, &change) == *self).then_some((group, change))
    }
}

impl StateRecord {
    /// Returns `None` for the empty state, which is not stored.
    pub(in crate::controller) fn new(state: &MovesState) -> Option<Self> {
        (*state != MovesState::default()).then(|| Self {
            running: state.running.iter().map(|(group, it)| (group.0, MoveRecord::new(it))).collect_map(),
            histories: state.histories.iter().map(|(group, it)| (group.0, HistoryRecord::new(it))).collect_map(),
            pinned: state.pinned.iter().map(|group| group.0).collect(),
            is_upgraded: state.is_upgraded,
            predates_healing: state.predates_healing,
            wanted_factors: state.wanted_factors.iter().map(|(group, it)| (group.0, *it as u32)).collect_map(),
        })
    }

    /// Returns `None` if a field is missing or out of range.
    pub(in crate::controller) fn parse(self) -> Option<MovesState> {
        let running = self.running.iter().map(|(group, record)| Some((RaftGroupId(*group), record.parse()?)));
        Some(MovesState {
            running: running.collect::<Option<Vec<_>>>()?.into_iter().collect_map(),
            histories: self.histories.iter().map(|(group, record)| (RaftGroupId(*group), record.parse())).collect_map(),
            pinned: self.pinned.into_iter().map(RaftGroupId).collect_set(),
            is_upgraded: self.is_upgraded,
            predates_healing: self.predates_healing,
            wanted_factors: self
                .wanted_factors
                .iter()
                .map(|(group, it)| (RaftGroupId(*group), *it as usize))
                .collect_map(),
        })
    }
}

impl MoveRecord {
    fn new(running: &Move) -> Self {
        Self {
            original: raw(&running.original),
            removing_nodes: running.removing.iter().map(|(node, _)| node.0).collect(),
            removing_replicas: running.removing.iter().map(|(_, replica)| replica.0).collect(),
            index: running.index.0,
            cause: running.cause as u32,
            restore: raw(&running.restore),
        }
    }

    fn parse(&self) -> Option<Move> {
        if self.removing_nodes.len() != self.removing_replicas.len() {
            return None;
        }
        let replicas = self.removing_replicas.iter().copied().map(ReplicaId);
        Some(Move {
            original: nodes(&self.original),
            removing: nodes(&self.removing_nodes).into_iter().zip(replicas).collect(),
            index: Index(self.index),
            cause: cause(self.cause)?,
            restore: nodes(&self.restore),
        })
    }
}

impl HistoryRecord {
    fn new(history: &History) -> Self {
        Self {
            recorded_from: history.recorded_from.0,
            retired_below: history.retired_below.0,
            uncertain_below: history.uncertain_below.0,
            lost: raw(&history.lost),
            recovery: history.recovery.map(|it| RecoveryRecord {
                survivor: it.survivor.map(|id| id.0),
                replica: it.replica.0,
                index: it.index.0,
                term: it.term.0,
            }),
        }
    }

    fn parse(&self) -> History {
        History {
            recorded_from: ReplicaId(self.recorded_from),
            retired_below: ReplicaId(self.retired_below),
            uncertain_below: ReplicaId(self.uncertain_below),
            lost: nodes(&self.lost),
            recovery: self.recovery.as_ref().map(|it| Recovery {
                survivor: it.survivor.map(ReplicaId),
                replica: ReplicaId(it.replica),
                index: Index(it.index),
                term: Term(it.term),
            }),
        }
    }
}
