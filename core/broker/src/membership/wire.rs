//! The protobuf messages of the membership types. Field tags must never be reused.

use super::{Application, NodeRole, PeerAddress, Profile, Start, WANTED_VOTERS_MAX};
use crate::id::{Index, ReplicaId, Term};

/// The longest host name (RFC 1035) or listener name.
const NAME_BYTES_MAX: usize = 255;
const LISTENERS_MAX: usize = 16;

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ProfileRecord {
    /// 0 for both roles, 1 for a controller, 2 for a broker.
    #[prost(uint32, tag = "1")]
    role: u32,
    /// Empty if the node has no peer address.
    #[prost(string, tag = "2")]
    host: String,
    #[prost(uint32, tag = "3")]
    port: u32,
    #[prost(uint32, optional, tag = "4")]
    voters: Option<u32>,
}

impl ProfileRecord {
    pub(crate) fn new(profile: &Profile) -> Self {
        let role = match profile.role {
            NodeRole::Combined => 0,
            NodeRole::Controller => 1,
            NodeRole::Broker => 2,
        };
        let address = profile.address.as_ref();
        Self {
            role,
            host: address.map(|address| address.host.clone()).unwrap_or_default(),
            port: address.map_or(0, |address| address.port.into()),
            voters: profile.voters.map(u32::from),
        }
    }

    /// Returns `None` if a field is out of range.
    pub(crate) fn parse(self) -> Option<Profile> {
        let role = match self.role {
            0 => NodeRole::Combined,
            1 => NodeRole::Controller,
            2 => NodeRole::Broker,
            _ => return None,
        };
        let has_address = !self.host.is_empty() || self.port > 0;
        let address = if has_address { Some(parse_address(self.host, self.port)?) } else { None };
        Some(Profile { role, address, voters: parse_voters(self.voters)? })
    }
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct StartRecord {
    #[prost(fixed64, tag = "1")]
    nonce: u64,
    #[prost(uint64, tag = "2")]
    replica: u64,
    #[prost(uint64, tag = "3")]
    term: u64,
    #[prost(uint64, tag = "4")]
    index: u64,
}

impl StartRecord {
    pub(crate) fn new(start: &Start) -> Self {
        let (term, index) = start.entry;
        Self { nonce: start.nonce, replica: start.replica.0, term: term.0, index: index.0 }
    }

    pub(crate) fn parse(self) -> Start {
        Start { nonce: self.nonce, replica: ReplicaId(self.replica), entry: (Term(self.term), Index(self.index)) }
    }
}

/// Returns `None` if the host or the port is out of range.
pub(crate) fn parse_address(host: String, port: u32) -> Option<PeerAddress> {
    let port = u16::try_from(port).ok()?;
    (port > 0 && (1..=NAME_BYTES_MAX).contains(&host.len())).then(|| PeerAddress::new(host, port))
}

/// Validates an optional number of voters. Returns `None` if it is out of range.
pub(crate) fn parse_voters(count: Option<u32>) -> Option<Option<u16>> {
    let Some(count) = count else { return Some(None) };
    u16::try_from(count).ok().filter(|count| (1..=WANTED_VOTERS_MAX).contains(count)).map(Some)
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ApplicationRecord {
    #[prost(message, optional, tag = "1")]
    profile: Option<ProfileRecord>,
    #[prost(string, repeated, tag = "2")]
    listeners: Vec<String>,
    #[prost(bool, tag = "3")]
    authorizer: bool,
    /// Zero for a new node.
    #[prost(uint64, tag = "4")]
    replica: u64,
}

impl ApplicationRecord {
    pub(crate) fn new(application: &Application) -> Self {
        let Application { profile, listeners, authorizer, replica } = application;
        Self {
            profile: Some(ProfileRecord::new(profile)),
            listeners: listeners.clone(),
            authorizer: *authorizer,
            replica: replica.unwrap_or_default().0,
        }
    }

    /// Returns `None` if a field is missing or out of range.
    pub(crate) fn parse(self) -> Option<Application> {
        if self.listeners.len() > LISTENERS_MAX || self.listeners.iter().any(|name| name.len() > NAME_BYTES_MAX) {
            return None;
        }
        let replica = (self.replica > 0).then_some(ReplicaId(self.replica));
        Some(Application {
            profile: self.profile?.parse()?,
            listeners: self.listeners,
            authorizer: self.authorizer,
            replica,
        })
    }
}
