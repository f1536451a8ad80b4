//! Messages that brokers exchange to form or join a cluster. Their envelopes carry no cluster id.

use bytes::Bytes;

use super::record::{BootstrapRecord, uuid, wire::BootstrapRecord as WireBootstrapRecord};
use crate::id::{ClusterId, DirectoryId, NodeId, ReplicaId};
use crate::limits::VOTERS_MAX;
use crate::membership::Application;
use crate::membership::wire::ApplicationRecord;

/// A cluster formation message. The envelope identifies the sender and the receiver.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Message {
    /// Announces that the sender does not belong to a cluster yet, and carries its bootstrap vote if it has cast one.
    Hello {
        /// The sender's data directory.
        directory: DirectoryId,
        /// The sender's configured voter list, in ascending order.
        voters: Vec<NodeId>,
        /// The sender's bootstrap vote: the data directory of the bootstrap node that it voted for.
        pledge: Option<DirectoryId>,
        /// A number that changes whenever the sender restarts or votes.
        nonce: u64,
        /// The last nonce that the sender received from the receiver, or zero. A receiver that gets its current nonce
        /// back knows that this message is not a delayed one from a directory that has since been wiped.
        echo: u64,
    },
    /// Announces that the sender is a member of an existing cluster.
    Formed {
        /// The sender's data directory.
        directory: DirectoryId,
        /// The cluster's bootstrap record.
        charter: BootstrapRecord,
    },
    /// Requests a replica id in the controller's Raft group. Sent by an observer, or by a member whose journal was
    /// damaged.
    Join {
        /// The sender's data directory.
        directory: DirectoryId,
        /// The cluster to join.
        cluster: ClusterId,
        /// The host name that the sender advertises to clients.
        host: String,
        /// The port that the sender advertises to clients.
        port: u16,
        /// The sender's boot counter if it is a member that needs a new replica id; zero for an observer.
        renews: u64,
    },
    /// Grants a [`Message::Join`] request.
    Admitted {
        /// The sender's data directory.
        directory: DirectoryId,
        /// The cluster.
        cluster: ClusterId,
        /// The data directory that was admitted.
        admitted: DirectoryId,
        /// The replica id assigned to it in the controller's Raft group.
        replica: ReplicaId,
        /// The `renews` value of the request.
        renews: u64,
    },
    /// Responds to [`Message::Join`] from a node id that is not a member.
    ApplicationWanted {
        /// The sender's data directory.
        directory: DirectoryId,
    },
    /// Responds to [`Message::ApplicationWanted`].
    Apply {
        /// The sender's data directory.
        directory: DirectoryId,
        /// The cluster to join.
        cluster: ClusterId,
        /// The sender's settings.
        application: Application,
    },
    /// Reports why the receiver cannot join.
    Refused {
        /// The sender's data directory.
        directory: DirectoryId,
        /// The data directory that was refused.
        refused: DirectoryId,
        /// The reason, for the receiver's log.
        reason: String,
    },
    /// Reports that a data directory of the receiver's node id has left the cluster.
    Removed {
        /// The sender's data directory.
        directory: DirectoryId,
        /// The data directory that has left.
        removed: DirectoryId,
    },
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Wire {
    #[prost(bytes = "bytes", tag = "1")]
    directory: Bytes,
    #[prost(message, optional, tag = "2")]
    hello: Option<Hello>,
    #[prost(message, optional, tag = "3")]
    formed: Option<WireBootstrapRecord>,
    #[prost(message, optional, tag = "4")]
    join: Option<Join>,
    #[prost(message, optional, tag = "5")]
    admitted: Option<Admitted>,
    #[prost(oneof = "Scaling", tags = "6, 7, 8, 9")]
    scaling: Option<Scaling>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Scaling {
    #[prost(message, tag = "6")]
    ApplicationWanted(()),
    #[prost(message, tag = "7")]
    Apply(Apply),
    #[prost(message, tag = "8")]
    Refused(Refused),
    #[prost(bytes = "bytes", tag = "9")]
    Removed(Bytes),
}

#[derive(Clone, PartialEq, prost::Message)]
struct Apply {
    #[prost(bytes = "bytes", tag = "1")]
    cluster: Bytes,
    #[prost(message, optional, tag = "2")]
    application: Option<ApplicationRecord>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Refused {
    #[prost(bytes = "bytes", tag = "1")]
    refused: Bytes,
    #[prost(string, tag = "2")]
    reason: String,
}

impl Scaling {
    fn into_wire(self, directory: &DirectoryId) -> Wire {
        Wire { directory: Bytes::copy_from_slice(&directory.0), scaling: Some(self), ..Wire::default() }
    }

    fn parse(self, directory: DirectoryId) -> Option<Message> {
        Some(match self {
            Self::ApplicationWanted(()) => Message::ApplicationWanted { directory },
            Self::Apply(Apply { cluster, application }) => {
                Message::Apply { directory, cluster: ClusterId(uuid(&cluster)?), application: application?.parse()? }
            }
            Self::Refused(Refused { reason, .. }) if reason.len() > REASON_BYTES_MAX => return None,
            Self::Refused(Refused { refused, reason }) => {
                Message::Refused { directory, refused: DirectoryId(uuid(&refused)?), reason }
            }
            Self::Removed(removed) => Message::Removed { directory, removed: DirectoryId(uuid(&removed)?) },
        })
    }
}

#[derive(Clone, PartialEq, prost::Message)]
struct Admitted {
    #[prost(bytes = "bytes", tag = "1")]
    cluster: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    admitted: Bytes,
    #[prost(uint64, tag = "3")]
    replica: u64,
    #[prost(uint64, tag = "4")]
    renews: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Hello {
    #[prost(uint32, repeated, tag = "1")]
    voters: Vec<u32>,
    #[prost(bytes = "bytes", tag = "2")]
    vote: Bytes,
    #[prost(fixed64, tag = "3")]
    nonce: u64,
    #[prost(fixed64, tag = "4")]
    echo: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Join {
    #[prost(bytes = "bytes", tag = "1")]
    cluster: Bytes,
    #[prost(string, tag = "2")]
    host: String,
    #[prost(uint32, tag = "3")]
    port: u32,
    #[prost(uint64, tag = "4")]
    renews: u64,
}

/// Maximum length of a host name in a `Join` message (RFC 1035).
const HOST_BYTES_MAX: usize = 255;
/// Maximum length of the reason in a `Refused` message.
const REASON_BYTES_MAX: usize = 1_024;

impl Message {
    pub(crate) fn to_wire(&self) -> Wire {
        match self {
            Self::Hello { directory, voters, pledge: vote, nonce, echo } => Wire {
                directory: Bytes::copy_from_slice(&directory.0),
                hello: Some(Hello {
                    voters: voters.iter().map(|node| node.0).collect(),
                    vote: vote.map_or_else(Bytes::new, |id| Bytes::copy_from_slice(&id.0)),
                    nonce: *nonce,
                    echo: *echo,
                }),
                ..Wire::default()
            },
            Self::Formed { directory, charter: bootstrap } => Wire {
                directory: Bytes::copy_from_slice(&directory.0),
                formed: Some(bootstrap.into()),
                ..Wire::default()
            },
            Self::Join { directory, cluster, host, port, renews } => Wire {
                directory: Bytes::copy_from_slice(&directory.0),
                join: Some(Join {
                    cluster: Bytes::copy_from_slice(&cluster.0),
                    host: host.clone(),
                    port: u32::from(*port),
                    renews: *renews,
                }),
                ..Wire::default()
            },
            Self::Admitted { directory, cluster, admitted, replica, renews } => Wire {
                directory: Bytes::copy_from_slice(&directory.0),
                admitted: Some(Admitted {
                    cluster: Bytes::copy_from_slice(&cluster.0),
                    admitted: Bytes::copy_from_slice(&admitted.0),
                    replica: replica.0,
                    renews: *renews,
                }),
                ..Wire::default()
            },
            Self::ApplicationWanted { directory } => Scaling::ApplicationWanted(()).into_wire(directory),
            Self::Apply { directory, cluster, application } => {
                let application = Some(ApplicationRecord::new(application));
                Scaling::Apply(Apply { cluster: Bytes::copy_from_slice(&cluster.0), application }).into_wire(directory)
            }
            Self::Refused { directory, refused, reason } => {
                let refused = Bytes::copy_from_slice(&refused.0);
                Scaling::Refused(Refused { refused, reason: reason.clone() }).into_wire(directory)
            }
            Self::Removed { directory, removed } => {
                Scaling::Removed(Bytes::copy_from_slice(&removed.0)).into_wire(directory)
            }
        }
    }

    /// Validates a decoded message. Returns `None` if it is malformed.
    pub(crate) fn parse(wire: Wire) -> Option<Self> {
        let directory = DirectoryId(uuid(&wire.directory)?);
        match (wire.hello, wire.formed, wire.join, wire.admitted) {
            (None, None, None, None) => wire.scaling?.parse(directory),
            _ if wire.scaling.is_some() => None,
            (Some(hello), None, None, None) => {
                let voters: Vec<NodeId> = hello.voters.into_iter().map(NodeId).collect();
                let ascending = voters.windows(2).all(|pair| pair[0] < pair[1]);
                if !ascending || voters.is_empty() || voters.len() > VOTERS_MAX {
                    return None;
                }
                let vote = match hello.vote.is_empty() {
                    true => None,
                    false => Some(DirectoryId(uuid(&hello.vote)?)),
                };
                Some(Self::Hello { directory, voters, pledge: vote, nonce: hello.nonce, echo: hello.echo })
            }
            (None, Some(bootstrap), None, None) => Some(Self::Formed { directory, charter: bootstrap.parse()? }),
            (None, None, Some(join), None) => {
                if join.host.len() > HOST_BYTES_MAX {
                    return None;
                }
                let (cluster, port) = (ClusterId(uuid(&join.cluster)?), u16::try_from(join.port).ok()?);
                Some(Self::Join { directory, cluster, host: join.host, port, renews: join.renews })
            }
            (None, None, None, Some(admission)) if admission.replica > 0 => Some(Self::Admitted {
                directory,
                cluster: ClusterId(uuid(&admission.cluster)?),
                admitted: DirectoryId(uuid(&admission.admitted)?),
                replica: ReplicaId(admission.replica),
                renews: admission.renews,
            }),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_messages_are_rejected() {
        let (directory, cluster) = (DirectoryId([1; 16]), ClusterId([2; 16]));
        let hello = |voters: Vec<u32>| {
            let voters = voters.into_iter().map(NodeId).collect();
            Message::Hello { directory, voters, pledge: None, nonce: 1, echo: 2 }
        };
        let join = |len| Message::Join { directory, cluster, host: "h".repeat(len), port: 9092, renews: 3 };
        let admitted =
            |id| Message::Admitted { directory, cluster, admitted: directory, replica: ReplicaId(id), renews: 3 };
        let max = VOTERS_MAX as u32;
        for message in [hello((0..max).collect()), join(HOST_BYTES_MAX), admitted(1)] {
            assert_eq!(Message::parse(message.to_wire()), Some(message));
        }
        let lists = [vec![], vec![1, 1], vec![2, 1], (0..=max).collect()];
        for message in lists.into_iter().map(hello).chain([join(HOST_BYTES_MAX + 1), admitted(0)]) {
            assert_eq!(Message::parse(message.to_wire()), None, "{message:?}");
        }
    }
}
