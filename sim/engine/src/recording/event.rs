//! The recorded events, and the tags by which they are matched to a violation.

use std::ops::RangeInclusive;

use tidelog_properties::Subject;
use tidelog_protocol::id::RaftGroupId;

/// The position of an event in its recording.
pub(crate) type EventId = usize;

/// The process at which an event happens.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Process {
    /// A client, by its index.
    Client(u32),
    /// A distributed Connect worker, by its number.
    Worker(u32),
    /// A broker, by its `node.id`.
    Broker(u32),
    /// The whole cluster, for an event such as a network partition.
    Cluster,
}

impl std::fmt::Display for Process {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Client(client) => write!(f, "client {client}"),
            Self::Worker(worker) => write!(f, "worker {worker}"),
            Self::Broker(node) => write!(f, "broker {node}"),
            Self::Cluster => f.write_str("cluster"),
        }
    }
}

/// The kind of an event. It decides how the event is drawn.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Kind {
    Fault,
    FaultEnd,
    Start,
    Exit,
    /// A broker sends a message to another.
    Send,
    Receive,
    /// The network drops a message.
    Drop,
    /// A client sends a request.
    Call,
    /// A broker handles a request.
    Request,
    /// A broker sends a response.
    Response,
    /// A client receives a response.
    Return,
    /// A broker issues a disk operation, or changes its log in memory.
    Write,
    /// Data becomes durable.
    Sync,
    /// Any other input of a broker, such as a timer.
    Input,
    /// A replica changes its role or applies an entry.
    Replica,
    /// A record is committed or removed.
    Record,
    Connect,
    Note,
    Violation,
}

impl Kind {
    /// The name under which the page filters events of this kind.
    pub(crate) fn category(self) -> &'static str {
        match self {
            Self::Fault => "fault",
            Self::FaultEnd => "fault end",
            Self::Start | Self::Exit => "process",
            Self::Send | Self::Receive | Self::Drop => "message",
            Self::Call | Self::Request | Self::Response | Self::Return => "request",
            Self::Write | Self::Sync => "disk",
            Self::Input => "input",
            Self::Replica => "replica",
            Self::Record => "record",
            Self::Connect => "connect",
            Self::Note => "note",
            Self::Violation => "violation",
        }
    }
}

/// How much an event usually explains.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(crate) enum Weight {
    /// Heartbeats, timers and polls that return nothing.
    Routine,
    #[default]
    Normal,
    /// A change of state that outlasts the event, such as an election or the end of a transaction.
    Major,
}

/// Something that an event is about.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Tag {
    Subject(Subject),
    Group(RaftGroupId),
    /// The event's broker becomes the leader.
    Elected(RaftGroupId),
    Entries(RaftGroupId, RangeInclusive<u64>),
    Offsets(RaftGroupId, RangeInclusive<i64>),
    /// The record at this offset has a key with this checksum.
    Key(RaftGroupId, i64, u32),
}

impl Tag {
    pub(crate) fn group(&self) -> Option<RaftGroupId> {
        match self {
            Self::Subject(_) => None,
            Self::Group(group) | Self::Elected(group) => Some(*group),
            Self::Entries(group, _) | Self::Offsets(group, _) | Self::Key(group, ..) => Some(*group),
        }
    }
}

/// A phrase or sentence, and what it is about.
#[derive(Clone, Default, Debug)]
pub(crate) struct Description {
    pub(crate) text: String,
    pub(crate) tags: Vec<Tag>,
    pub(crate) weight: Weight,
}

impl Description {
    pub(crate) fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    pub(crate) fn tagged(mut self, tags: impl IntoIterator<Item = Tag>) -> Self {
        self.tags.extend(tags);
        self
    }

    pub(crate) fn about(self, subject: Subject) -> Self {
        self.tagged([Tag::Subject(subject)])
    }

    pub(crate) fn weight(self, weight: Weight) -> Self {
        Self { weight, ..self }
    }

    pub(crate) fn subjects(&self) -> impl Iterator<Item = &Subject> {
        self.tags.iter().filter_map(|tag| if let Tag::Subject(subject) = tag { Some(subject) } else { None })
    }

    /// Embeds the text in a longer one.
    pub(crate) fn map(self, text: impl FnOnce(&str) -> String) -> Self {
        Self { text: text(&self.text), ..self }
    }
}

/// One recorded event.
#[derive(Clone, Debug)]
pub(crate) struct Event {
    /// Virtual microseconds since the start.
    pub(crate) at: u64,
    /// The number of the latest broker step, counted from 1. An input and its effects have the same.
    pub(crate) step: u64,
    pub(crate) process: Process,
    /// The other end of a message, request or response.
    pub(crate) peer: Option<Process>,
    pub(crate) kind: Kind,
    /// The event that directly caused this one.
    pub(crate) cause: Option<EventId>,
    pub(crate) description: Description,
    /// The position of the client call that the event belongs to.
    pub(crate) call: Option<usize>,
    /// When a fault ends. `u64::MAX` stands for permanent damage.
    pub(crate) until: Option<u64>,
    /// For the input of a step, the positions of the affected replicas' states before and after it.
    pub(crate) states: Vec<(Option<usize>, usize)>,
}

impl Event {
    pub(crate) fn new((at, step): (u64, u64), process: Process, kind: Kind, description: Description) -> Self {
        let states = Vec::new();
        Self { at, step, process, peer: None, kind, cause: None, description, call: None, until: None, states }
    }
}

/// A request and its response, as the client sees them.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) client: u32,
    /// The API key.
    pub(crate) api: i16,
    pub(crate) sent: u64,
    /// When the response reached the client, if it did.
    pub(crate) returned: Option<u64>,
    /// The event in which the broker responded.
    pub(crate) response: Option<EventId>,
    /// Whether the response has an error code.
    pub(crate) failed: bool,
}
