//! Withholds one kind of traffic between brokers for a while, although the rest flows.
//!
//! A cut link stops everything at once, and the brokers notice that within an election timeout. Here they notice
//! nothing, so a proposal stays uncommitted or a request unanswered while other decisions are made.

use std::fmt;

use tidelog_broker::peer_protocol::{CoordinatorMessage, Envelope, GroupMessage, MessageKind};
use tidelog_protocol::id::RaftGroupId;

use super::Network;
use crate::disturbances::Disturbance;
use crate::network::Delivery;
use crate::report::invariants::group_name;
use crate::world::SimEvent;
use crate::world::runtime::Runtime;

/// A part of the envelopes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Traffic {
    /// The appends and snapshots of a Raft group. Its heartbeats still arrive.
    Entries(RaftGroupId),
    Acknowledgements(RaftGroupId),
    Raft(RaftGroupId),
    Commands,
    /// Markers, verifications and share state requests, with their responses.
    Coordination,
    /// The same for one partition, without the markers.
    Verifications(RaftGroupId),
    Gossip,
    /// The messages of all Raft groups, and gossip.
    Leadership,
}

impl Traffic {
    /// Moves this part of an envelope into an envelope of its own.
    fn take_from(self, envelope: &mut Envelope) -> Option<Envelope> {
        let mut part = Envelope {
            messages: Vec::new(),
            leading: Vec::new(),
            commands: Vec::new(),
            formation: None,
            copies: Vec::new(),
            quiescent: None,
            status: None,
            coordinator_messages: Vec::new(),
            ..*envelope
        };
        let is_selected = |message: &mut GroupMessage| match self {
            Self::Entries(group) => message.group == group && message.raft.kind == MessageKind::Append,
            Self::Acknowledgements(group) => message.group == group && message.raft.kind == MessageKind::AppendResponse,
            Self::Raft(group) => message.group == group,
            Self::Leadership => true,
            Self::Commands | Self::Coordination | Self::Verifications(_) | Self::Gossip => false,
        };
        part.messages.extend(envelope.messages.extract_if(.., is_selected));
        match self {
            Self::Entries(group) => part.copies.extend(envelope.copies.extract_if(.., |it| it.group == group)),
            Self::Commands => part.commands = std::mem::take(&mut envelope.commands),
            Self::Coordination => part.coordinator_messages = std::mem::take(&mut envelope.coordinator_messages),
            Self::Verifications(group) => {
                let is_verification = |it: &mut CoordinatorMessage| it.partition() == group && !it.is_marker_request();
                part.coordinator_messages.extend(envelope.coordinator_messages.extract_if(.., is_verification));
            }
            Self::Gossip | Self::Leadership => {
                part.leading = std::mem::take(&mut envelope.leading);
                part.status = envelope.status.take();
            }
            Self::Acknowledgements(_) | Self::Raft(_) => {}
        }
        (!part.is_empty()).then_some(part)
    }
}

/// The links on which traffic is withheld, by broker index.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Links {
    From(u32),
    To(u32),
    Both(u32),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Withheld {
    pub(crate) traffic: Traffic,
    pub(crate) links: Links,
    pub(crate) until: u64,
    /// Whether the traffic arrives at `until`. Otherwise it is lost.
    pub(crate) arrives: bool,
}

impl fmt::Display for Withheld {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.traffic {
            Traffic::Entries(group) => write!(f, "the entries of {}", group_name(group)),
            Traffic::Acknowledgements(group) => write!(f, "the acknowledgements of {}", group_name(group)),
            Traffic::Raft(group) => write!(f, "the messages of {}", group_name(group)),
            Traffic::Commands => write!(f, "controller commands"),
            Traffic::Coordination => write!(f, "markers, verifications and share state requests"),
            Traffic::Verifications(group) => write!(f, "the verifications of {}", group_name(group)),
            Traffic::Gossip => write!(f, "gossip messages"),
            Traffic::Leadership => write!(f, "Raft and gossip messages"),
        }?;
        let (direction, index) = match self.links {
            Links::From(index) => ("from", index),
            Links::To(index) => ("to", index),
            Links::Both(index) => ("from and to", index),
        };
        write!(f, " {direction} broker {} are {}", index + 1, if self.arrives { "delayed" } else { "lost" })
    }
}

impl Network {
    pub(crate) fn withhold(&mut self, rt: &mut Runtime, withheld: Withheld) {
        rt.disturbances.add(Disturbance::Network, withheld.until);
        self.withheld.push(withheld);
    }

    /// Removes the withheld traffic from an envelope that is sent at the time `sent`.
    pub(crate) fn filter(&mut self, rt: &mut Runtime, sent: u64, (from, to): (u32, u32), envelope: &mut Envelope) {
        self.withheld.retain(|it| rt.now < it.until);
        for withheld in &self.withheld {
            let applies = match withheld.links {
                Links::From(index) => index == from,
                Links::To(index) => index == to,
                Links::Both(index) => index == from || index == to,
            };
            if applies
                && let Some(part) = withheld.traffic.take_from(envelope)
                && withheld.arrives
            {
                let event = SimEvent::Peer { sent, from, to, envelope: Box::new(part), how: Delivery::Late };
                rt.queue.push(withheld.until.max(sent), event);
            }
        }
    }
}
