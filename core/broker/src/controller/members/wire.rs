//! The protobuf messages of this module's commands and state. Field tags must never be reused.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{BrokenLinks, DrainAction, MembersCommand, MembersRequest, MembersState, REMOVED_DIRECTORIES_MAX};
use crate::collections::CollectTree;
use crate::controller::origin::OriginRecord;
use crate::id::{DirectoryId, NodeId, ReplicaId};
use crate::membership::wire::{ApplicationRecord, ProfileRecord, StartRecord, parse_voters};

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct CommandRecord {
    #[prost(oneof = "Kind", tags = "1, 2, 3, 4, 5, 6, 7, 8")]
    kind: Option<Kind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Kind {
    #[prost(message, tag = "1")]
    Join(Join),
    #[prost(message, tag = "2")]
    Register(Register),
    #[prost(message, tag = "3")]
    SetVoters(SetVoters),
    #[prost(message, tag = "4")]
    SetVoter(SetVoter),
    #[prost(message, tag = "5")]
    Drain(Drain),
    #[prost(message, tag = "6")]
    Remove(Member),
    #[prost(message, tag = "7")]
    Start(Start),
    #[prost(message, tag = "8")]
    SetBrokenLinks(SetBrokenLinks),
}

#[derive(Clone, PartialEq, prost::Message)]
struct SetBrokenLinks {
    /// The two ends of each link.
    #[prost(uint32, repeated, tag = "1")]
    ends: Vec<u32>,
}

fn raw_links(links: &BrokenLinks) -> Vec<u32> {
    links.pairs().iter().flat_map(|(one, other)| [one.0, other.0]).collect()
}

/// Accepts only the order that [`raw_links`] writes.
fn parse_links(ends: &[u32]) -> Option<BrokenLinks> {
    let links = BrokenLinks::new(ends.as_chunks().0.iter().map(|&[one, other]| (NodeId(one), NodeId(other))));
    (raw_links(&links) == ends).then_some(links)
}

#[derive(Clone, PartialEq, prost::Message)]
struct Start {
    #[prost(uint32, tag = "1")]
    node: u32,
    #[prost(uint64, tag = "2")]
    boot: u64,
    #[prost(message, optional, tag = "3")]
    start: Option<StartRecord>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Member {
    #[prost(uint32, tag = "1")]
    node: u32,
    #[prost(bytes = "bytes", tag = "2")]
    directory: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Join {
    #[prost(message, optional, tag = "1")]
    member: Option<Member>,
    #[prost(message, optional, tag = "2")]
    application: Option<ApplicationRecord>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Register {
    #[prost(message, optional, tag = "1")]
    member: Option<Member>,
    #[prost(uint64, tag = "2")]
    boot: u64,
    #[prost(message, optional, tag = "3")]
    profile: Option<ProfileRecord>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct SetVoters {
    #[prost(uint32, repeated, tag = "1")]
    expected: Vec<u32>,
    #[prost(uint32, repeated, tag = "2")]
    voters: Vec<u32>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct SetVoter {
    #[prost(message, optional, tag = "1")]
    origin: Option<OriginRecord>,
    #[prost(message, optional, tag = "2")]
    member: Option<Member>,
    #[prost(bool, tag = "3")]
    voter: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Drain {
    #[prost(message, optional, tag = "1")]
    origin: Option<OriginRecord>,
    #[prost(uint32, tag = "2")]
    node: u32,
    #[prost(int32, tag = "3")]
    action: i32,
}

fn parse_node(raw: u32) -> Option<NodeId> {
    i32::try_from(raw).is_ok().then_some(NodeId(raw))
}

/// Accepts only an ascending list.
fn parse_nodes<T: FromIterator<NodeId>>(raw: Vec<u32>) -> Option<T> {
    if !raw.is_sorted_by(|left, right| left < right) {
        return None;
    }
    raw.into_iter().map(parse_node).collect()
}

fn raw_nodes<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> Vec<u32> {
    nodes.into_iter().map(|node| node.0).collect()
}

impl Member {
    fn new(node: NodeId, directory: DirectoryId) -> Self {
        Self { node: node.0, directory: Bytes::copy_from_slice(&directory.0) }
    }

    fn parse(self) -> Option<(NodeId, DirectoryId)> {
        Some((parse_node(self.node)?, DirectoryId(self.directory.as_ref().try_into().ok()?)))
    }
}

impl CommandRecord {
    pub(in crate::controller) fn new(command: &MembersCommand) -> Self {
        let kind = match &command.0 {
            MembersRequest::Join { node, directory, application } => Kind::Join(Join {
                member: Some(Member::new(*node, *directory)),
                application: Some(ApplicationRecord::new(application)),
            }),
            MembersRequest::Register { node, directory, boot, profile } => Kind::Register(Register {
                member: Some(Member::new(*node, *directory)),
                boot: *boot,
                profile: Some(ProfileRecord::new(profile)),
            }),
            MembersRequest::Start { node, boot, start } => {
                Kind::Start(Start { node: node.0, boot: *boot, start: Some(StartRecord::new(start)) })
            }
            MembersRequest::SetVoters { expected, voters } => {
                Kind::SetVoters(SetVoters { expected: raw_nodes(expected), voters: raw_nodes(voters) })
            }
            MembersRequest::SetVoter { origin, node, directory, voter } => Kind::SetVoter(SetVoter {
                origin: Some((*origin).into()),
                member: Some(Member::new(*node, *directory)),
                voter: *voter,
            }),
            MembersRequest::Drain { origin, node, action } => {
                Kind::Drain(Drain { origin: Some((*origin).into()), node: node.0, action: *action as i32 })
            }
            MembersRequest::Remove { node, directory } => Kind::Remove(Member::new(*node, *directory)),
            MembersRequest::SetBrokenLinks(links) => Kind::SetBrokenLinks(SetBrokenLinks { ends: raw_links(links) }),
        };
        Self { kind: Some(kind) }
    }

    /// Returns `None` if a field is missing or out of range.
    pub(in crate::controller) fn parse(self) -> Option<MembersCommand> {
        Some(MembersCommand(match self.kind? {
            Kind::Join(join) => {
                let (node, directory) = join.member?.parse()?;
                MembersRequest::Join { node, directory, application: join.application?.parse()? }
            }
            Kind::Register(register) => {
                let (node, directory) = register.member?.parse()?;
                MembersRequest::Register { node, directory, boot: register.boot, profile: register.profile?.parse()? }
            }
            Kind::Start(Start { node, boot, start }) => {
                MembersRequest::Start { node: parse_node(node)?, boot, start: start?.parse() }
            }
            Kind::SetVoters(set) => {
                MembersRequest::SetVoters { expected: parse_nodes(set.expected)?, voters: parse_nodes(set.voters)? }
            }
            Kind::SetVoter(set) => {
                let (node, directory) = set.member?.parse()?;
                MembersRequest::SetVoter { origin: set.origin?.parse()?, node, directory, voter: set.voter }
            }
            Kind::Drain(drain) => MembersRequest::Drain {
                origin: drain.origin?.parse()?,
                node: parse_node(drain.node)?,
                action: DrainAction::from_code(drain.action)?,
            },
            Kind::SetBrokenLinks(set) => MembersRequest::SetBrokenLinks(parse_links(&set.ends)?),
            Kind::Remove(member) => {
                let (node, directory) = member.parse()?;
                MembersRequest::Remove { node, directory }
            }
        }))
    }
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct StateRecord {
    #[prost(btree_map = "uint32, message", tag = "1")]
    profiles: BTreeMap<u32, ProfileRecord>,
    #[prost(uint32, repeated, tag = "2")]
    joined: Vec<u32>,
    #[prost(uint32, repeated, tag = "3")]
    draining: Vec<u32>,
    #[prost(message, repeated, tag = "4")]
    removed: Vec<Member>,
    #[prost(uint32, optional, tag = "5")]
    chosen_voters: Option<u32>,
    #[prost(uint64, tag = "6")]
    uncertain_below: u64,
    /// Since image version 8.
    #[prost(btree_map = "uint32, message", tag = "7")]
    starts: BTreeMap<u32, StartRecord>,
    /// Since image version 10.
    #[prost(uint32, repeated, tag = "8")]
    broken_links: Vec<u32>,
}

impl StateRecord {
    /// Returns `None` for the empty state, which is not stored.
    pub(in crate::controller) fn new(state: &MembersState) -> Option<Self> {
        (*state != MembersState::default()).then(|| Self {
            profiles: state.profiles.iter().map(|(node, profile)| (node.0, ProfileRecord::new(profile))).collect_map(),
            joined: raw_nodes(&state.joined),
            draining: raw_nodes(&state.draining),
            removed: state.removed.iter().map(|(node, directory)| Member::new(*node, *directory)).collect(),
            chosen_voters: state.chosen_voters.map(u32::from),
            uncertain_below: state.uncertain_below.0,
            broken_links: raw_links(&state.broken_links),
            starts: state.starts.iter().map(|(node, start)| (node.0, StartRecord::new(start))).collect_map(),
        })
    }

    /// Returns `None` if a field is missing or out of range.
    pub(in crate::controller) fn parse(self) -> Option<MembersState> {
        if self.removed.len() > REMOVED_DIRECTORIES_MAX {
            return None;
        }
        let profiles = self.profiles.into_iter().map(|(node, profile)| Some((parse_node(node)?, profile.parse()?)));
        let starts = self.starts.into_iter().map(|(node, start)| Some((parse_node(node)?, start.parse())));
        Some(MembersState {
            starts: starts.collect::<Option<_>>()?,
            profiles: profiles.collect::<Option<_>>()?,
            joined: parse_nodes(self.joined)?,
            draining: parse_nodes(self.draining)?,
            removed: self.removed.into_iter().map(Member::parse).collect::<Option<_>>()?,
            chosen_voters: parse_voters(self.chosen_voters)?,
            uncertain_below: ReplicaId(self.uncertain_below),
            broken_links: parse_links(&self.broken_links)?,
        })
    }
}
