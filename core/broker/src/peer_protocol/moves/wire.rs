//! The encoding of [`MovesStatus`]. Field tags must never be reused.

use std::collections::BTreeMap;

use super::{CopyReport, MoveProgress, MoveState, MovesStatus};
use crate::collections::CollectTree;
use crate::controller::balance::Disk;
use crate::controller::survivors::ReplicaReport;
use crate::id::{Index, NodeId, Offset, RaftGroupId, ReplicaId, Term};

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::peer_protocol) struct Wire {
    #[prost(btree_map = "uint64, message", tag = "1")]
    progress: BTreeMap<u64, WireProgress>,
    #[prost(btree_map = "uint64, message", tag = "2")]
    copies: BTreeMap<u64, WireCopy>,
    #[prost(uint64, repeated, tag = "3")]
    elections: Vec<u64>,
    #[prost(message, repeated, tag = "4")]
    inquiries: Vec<WireCall>,
    #[prost(message, repeated, tag = "5")]
    replicas: Vec<WireCall>,
    #[prost(string, tag = "6")]
    balancer: String,
    #[prost(bool, tag = "7")]
    is_balancer_blocked: bool,
    #[prost(bool, tag = "8")]
    wants_usage: bool,
    #[prost(message, optional, tag = "9")]
    usage: Option<WireUsage>,
    #[prost(bool, tag = "10")]
    is_past_disk_limit: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireProgress {
    #[prost(uint64, tag = "1")]
    index: u64,
    /// The position in [`states`].
    #[prost(uint32, tag = "2")]
    state: u32,
    /// The broker that the state names.
    #[prost(uint32, tag = "3")]
    node: u32,
    #[prost(uint64, tag = "4")]
    remaining_bytes: u64,
    #[prost(uint32, repeated, tag = "5")]
    in_sync: Vec<u32>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireCopy {
    #[prost(uint64, tag = "1")]
    bytes: u64,
    #[prost(bool, tag = "2")]
    is_queued: bool,
}

/// An inquiry, which has `groups`, or its response, which has `replicas`.
#[derive(Clone, PartialEq, prost::Message)]
struct WireCall {
    #[prost(uint64, tag = "1")]
    boot: u64,
    #[prost(uint64, tag = "2")]
    call: u64,
    #[prost(uint64, repeated, tag = "3")]
    groups: Vec<u64>,
    #[prost(btree_map = "uint64, message", tag = "4")]
    replicas: BTreeMap<u64, WireReplica>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireReplica {
    #[prost(uint64, tag = "1")]
    replica: u64,
    #[prost(bool, tag = "2")]
    leads: bool,
    #[prost(bool, tag = "3")]
    is_stopped: bool,
    #[prost(bool, tag = "4")]
    is_state_lost: bool,
    #[prost(bool, tag = "5")]
    is_damaged: bool,
    #[prost(uint64, tag = "6")]
    term: u64,
    #[prost(uint64, tag = "7")]
    last_term: u64,
    #[prost(uint64, tag = "8")]
    last_index: u64,
    #[prost(int64, tag = "9")]
    end: i64,
    #[prost(uint64, repeated, tag = "10")]
    voters: Vec<u64>,
    #[prost(uint64, repeated, tag = "11")]
    outgoing: Vec<u64>,
    /// Empty, or a start and an end.
    #[prost(int64, repeated, tag = "12")]
    gap: Vec<i64>,
    /// Empty, or a term and an index. Since envelope version 19.
    #[prost(uint64, repeated, tag = "60")]
    before_hole: Vec<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireUsage {
    #[prost(uint64, tag = "1")]
    total_bytes: u64,
    #[prost(uint64, tag = "2")]
    used_bytes: u64,
    #[prost(bool, tag = "3")]
    is_full: bool,
    #[prost(btree_map = "uint64, uint64", tag = "4")]
    sizes: BTreeMap<u64, u64>,
}

/// Returns all states in the order of their codes.
fn states(node: NodeId) -> [MoveState; 15] {
    use MoveState::*;
    [
        Starting,
        Queued,
        Copying,
        Finishing,
        NoLeader,
        BrokerDown(node),
        DiskFull(node),
        TooFewVoters,
        Outpaced,
        NoProgress,
        NoStore(node),
        MarkerMissing(node),
        BrokenLink(node),
        // Since envelope version 19.
        Damaged(node),
        Verifying,
    ]
}

fn encode_map<T, W>(map: &BTreeMap<RaftGroupId, T>, encode: impl Fn(&T) -> W) -> BTreeMap<u64, W> {
    map.iter().map(|(group, value)| (group.0, encode(value))).collect_map()
}

fn decode_map<T, W>(map: BTreeMap<u64, W>, decode: impl Fn(W) -> T) -> BTreeMap<RaftGroupId, T> {
    map.into_iter().map(|(group, value)| (RaftGroupId(group), decode(value))).collect_map()
}

fn encode_groups(groups: &[RaftGroupId]) -> Vec<u64> {
    groups.iter().map(|group| group.0).collect()
}

fn decode_groups(groups: Vec<u64>) -> Vec<RaftGroupId> {
    groups.into_iter().map(RaftGroupId).collect()
}

impl MovesStatus {
    /// Returns `None` for the empty status, which is not sent.
    pub(in crate::peer_protocol) fn to_wire(&self) -> Option<Wire> {
        let call = |&(boot, call): &(u64, u64)| WireCall { boot, call, ..WireCall::default() };
        let inquiries =
            self.inquiries.iter().map(|(id, groups)| WireCall { groups: encode_groups(groups), ..call(id) });
        let replicas =
            self.replicas.iter().map(|(id, it)| WireCall { replicas: encode_map(it, WireReplica::new), ..call(id) });
        (*self != Self::default()).then(|| Wire {
            progress: encode_map(&self.progress, WireProgress::new),
            copies: encode_map(&self.copies, |copy| WireCopy { bytes: copy.bytes, is_queued: copy.is_queued }),
            elections: encode_groups(&self.elections),
            inquiries: inquiries.collect(),
            replicas: replicas.collect(),
            balancer: self.balancer.clone(),
            is_balancer_blocked: self.is_balancer_blocked,
            wants_usage: self.wants_usage,
            is_past_disk_limit: self.is_past_disk_limit,
            usage: self.usage.as_ref().map(|(disk, sizes)| {
                let Disk { total_bytes, used_bytes, is_full } = *disk;
                WireUsage { total_bytes, used_bytes, is_full, sizes: encode_map(sizes, |bytes| *bytes) }
            }),
        })
    }

    pub(in crate::peer_protocol) fn from_wire(wire: Wire) -> Self {
        let replicas = wire.replicas.into_iter();
        Self {
            progress: decode_map(wire.progress, WireProgress::parse),
            copies: decode_map(wire.copies, |WireCopy { bytes, is_queued }| CopyReport { bytes, is_queued }),
            elections: decode_groups(wire.elections),
            inquiries: wire
                .inquiries
                .into_iter()
                .map(|it| ((it.boot, it.call), decode_groups(it.groups)))
                .collect_map(),
            replicas: replicas
                .map(|it| ((it.boot, it.call), decode_map(it.replicas, WireReplica::parse)))
                .collect_map(),
            balancer: wire.balancer,
            is_balancer_blocked: wire.is_balancer_blocked,
            wants_usage: wire.wants_usage,
            is_past_disk_limit: wire.is_past_disk_limit,
            usage: wire.usage.map(|WireUsage { total_bytes, used_bytes, is_full, sizes }| {
                (Disk { total_bytes, used_bytes, is_full }, decode_map(sizes, |bytes| bytes))
            }),
        }
    }
}

impl WireProgress {
    fn new(progress: &MoveProgress) -> Self {
        let node = match progress.state {
            MoveState::BrokerDown(node)
            | MoveState::BrokenLink(node)
            | MoveState::Damaged(node)
            | MoveState::DiskFull(node)
            | MoveState::NoStore(node)
            | MoveState::MarkerMissing(node) => node,
            _ => NodeId(0),
        };
        Self {
            index: progress.index.0,
            state: states(node).iter().take_while(|state| **state != progress.state).count() as u32,
            node: node.0,
            remaining_bytes: progress.remaining_bytes,
            in_sync: progress.in_sync.iter().map(|node| node.0).collect(),
        }
    }

    fn parse(self) -> MoveProgress {
        MoveProgress {
            index: Index(self.index),
            state: states(NodeId(self.node)).get(self.state as usize).copied().unwrap_or(MoveState::Starting),
            remaining_bytes: self.remaining_bytes,
            in_sync: self.in_sync.into_iter().map(NodeId).collect(),
        }
    }
}

impl WireReplica {
    fn new(report: &ReplicaReport) -> Self {
        let ReplicaReport { leads, is_stopped, is_state_lost, is_damaged, .. } = *report;
        Self {
            replica: report.replica.0,
            leads,
            is_stopped,
            is_state_lost,
            is_damaged,
            term: report.term.0,
            last_term: report.last.0.0,
            last_index: report.last.1.0,
            before_hole: report.before_hole.into_iter().flat_map(|(term, index)| [term.0, index.0]).collect(),
            end: report.end.0,
            gap: report.gap.into_iter().flat_map(|(start, end)| [start.0, end.0]).collect(),
            voters: report.voters.iter().map(|voter| voter.0).collect(),
            outgoing: report.outgoing.iter().map(|voter| voter.0).collect(),
        }
    }

    fn parse(self) -> ReplicaReport {
        let Self { leads, is_stopped, is_state_lost, is_damaged, .. } = self;
        ReplicaReport {
            replica: ReplicaId(self.replica),
            leads,
            is_stopped,
            is_state_lost,
            is_damaged,
            term: Term(self.term),
            last: (Term(self.last_term), Index(self.last_index)),
            before_hole: self.before_hole.first_chunk().map(|[term, index]| (Term(*term), Index(*index))),
            end: Offset(self.end),
            gap: self.gap.first_chunk().map(|[start, end]| (Offset(*start), Offset(*end))),
            voters: self.voters.into_iter().map(ReplicaId).collect(),
            outgoing: self.outgoing.into_iter().map(ReplicaId).collect(),
        }
    }
}
