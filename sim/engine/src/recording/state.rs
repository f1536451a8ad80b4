//! The state of a replica, as reports show it.

use tidelog_broker::broker::GroupStatus;
use tidelog_properties::details::ReplicaField;
use tidelog_protocol::id::{RaftGroupId, ReplicaId};

/// The heading of each cell of [`ReplicaState::cells`], and the field that it shows.
pub(crate) const COLUMNS: [(&str, ReplicaField); 8] = [
    ("role", ReplicaField::Role),
    ("term", ReplicaField::Term),
    ("vote", ReplicaField::Vote),
    ("last entry", ReplicaField::LogEnd),
    ("durable", ReplicaField::Durable),
    ("commit", ReplicaField::Commit),
    ("log start", ReplicaField::LogStart),
    ("high watermark", ReplicaField::HighWatermark),
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    Leader,
    Follower,
    /// The replica is not the leader and knows of none.
    Leaderless,
    /// The broker is not running. The other fields keep their last values.
    Down,
    Removed,
}

impl Role {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Leaderless => "leaderless",
            Self::Down => "down",
            Self::Removed => "removed",
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ReplicaState {
    pub(crate) node: u32,
    pub(crate) group: RaftGroupId,
    pub(crate) replica: ReplicaId,
    pub(crate) role: Role,
    term: u64,
    /// The durable vote in the current term, or 0.
    vote: u64,
    log_end: u64,
    durable: u64,
    commit: u64,
    log_start: i64,
    high_watermark: i64,
}

impl ReplicaState {
    pub(crate) fn new(node: u32, status: &GroupStatus, vote: ReplicaId) -> Self {
        let role = match (status.leading, status.leader.0) {
            (true, _) => Role::Leader,
            (false, 0) => Role::Leaderless,
            (false, _) => Role::Follower,
        };
        Self {
            node,
            group: status.group,
            replica: status.replica,
            role,
            term: status.term.0,
            vote: vote.0,
            log_end: status.last.0,
            durable: status.persisted.0,
            commit: status.commit.0,
            log_start: status.log_start.0,
            high_watermark: status.next_offset.0,
        }
    }

    pub(crate) fn with_role(self, role: Role) -> Self {
        Self { role, ..self }
    }

    /// Returns the values in the order of [`COLUMNS`]. The metadata log has no offsets.
    pub(crate) fn cells(&self) -> [String; 8] {
        let offset = |offset: i64| if self.group == RaftGroupId::CONTROLLER { "-".into() } else { offset.to_string() };
        [
            self.role.name().to_owned(),
            self.term.to_string(),
            if self.vote == 0 { "none".to_owned() } else { self.vote.to_string() },
            self.log_end.to_string(),
            self.durable.to_string(),
            self.commit.to_string(),
            offset(self.log_start),
            offset(self.high_watermark),
        ]
    }
}

/// A replica's state from one step on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StateChange {
    pub(crate) at: u64,
    pub(crate) state: ReplicaState,
}
