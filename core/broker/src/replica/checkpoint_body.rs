//! The body of a checkpoint record in the journal: the checkpoint's manifest and the Raft configuration.
//!
//! From version 4 on, the record of a replica that results from a move also holds its replica id. Such a replica starts
//! with a record that holds nothing else.

use bytes::Bytes;
use prost::Message as _;

use crate::controller::move_queries::Owner;
use crate::halt::{Unreadable, decode_exact};
use crate::id::ReplicaId;
use crate::level::FeatureLevel;
use crate::log::Manifest;
use crate::raft::Conf;

/// The first version that can hold a replica id.
const OWNER_VERSION: u32 = 4;

/// The decoded body of a checkpoint record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CheckpointBody {
    /// The format version of both the record and the state file that it references. It lets an older broker halt on a
    /// newer checkpoint instead of mistaking it for damage.
    pub(crate) version: u32,
    pub(crate) manifest: Manifest,
    pub(crate) conf: Conf,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Wire {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(bytes = "bytes", tag = "2")]
    manifest: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    conf: Bytes,
    /// Since version 4.
    #[prost(uint64, optional, tag = "4")]
    replica: Option<u64>,
}

impl CheckpointBody {
    pub(crate) fn encode(&self, Owner(replica): Owner) -> Bytes {
        let version = if replica.is_some() { self.version.max(OWNER_VERSION) } else { self.version };
        let replica = replica.map(|replica| replica.0);
        Wire { version, manifest: self.manifest.encode(), conf: self.conf.encode(), replica }.encode_to_vec().into()
    }

    /// Encodes the first record of a replica, which has no checkpoint.
    pub(crate) fn encode_first(replica: ReplicaId) -> Bytes {
        Wire { version: OWNER_VERSION, replica: Some(replica.0), ..Wire::default() }.encode_to_vec().into()
    }

    /// Decodes either kind of record, for a broker that supports feature levels up to `newest`.
    pub(crate) fn decode(bytes: Bytes, newest: FeatureLevel) -> Result<(Owner, Option<Self>), Unreadable> {
        let wire: Wire = decode_exact(bytes)?;
        Unreadable::version(wire.version, newest.formats().checkpoint)?;
        let owner = Owner(wire.replica.map(ReplicaId));
        if wire.replica.is_some() && wire.manifest.is_empty() && wire.conf.is_empty() {
            return Ok((owner, None));
        }
        let manifest = Manifest::decode(wire.manifest).map_err(Unreadable::malformed)?;
        let conf = Conf::decode(wire.conf).map_err(Unreadable::malformed)?;
        Ok((owner, Some(Self { version: wire.version, manifest, conf })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{FileId, FileKind, NodeId, Offset};

    #[test]
    fn versions_1_and_4_are_written_and_read() {
        let body = CheckpointBody {
            version: 1,
            manifest: Manifest {
                state: FileId::new(FileKind::State, 3, 7),
                state_len: 100,
                state_crc: 0xDEAD_BEEF,
                next_offset: Offset(300),
                log_start: Offset(2),
                removed_below: Offset(0),
            },
            conf: Conf::of(&[(NodeId(1), ReplicaId(11), true), (NodeId(2), ReplicaId(12), false)]),
        };
        let hex = hex::encode(body.encode(Owner(None)));
        let golden = "08011219080110878080808380808004186420effdb6f50d28ac0230021a100801120201021a020b0c22010b2a010c";
        assert_eq!(hex, golden);
        let decoded = CheckpointBody::decode(body.encode(Owner(None)), FeatureLevel::FIRST);
        assert_eq!(decoded, Ok((Owner(None), Some(body.clone()))));

        let owner = Owner(Some(ReplicaId(11)));
        let moved = body.encode(owner);
        assert_eq!(moved, [&[0x08, 0x04], &body.encode(Owner(None))[2..], &[0x20, 0x0b]].concat());
        let decoded = CheckpointBody::decode(moved.clone(), FeatureLevel::SCALING);
        assert_eq!(decoded, Ok((owner, Some(CheckpointBody { version: 4, ..body }))));
        assert!(matches!(CheckpointBody::decode(moved, FeatureLevel::BULK_FILES), Err(Unreadable::Newer(_))));
    }

    #[test]
    fn first_record_of_a_moved_replica_holds_only_its_id() {
        let golden = Bytes::from_static(&[0x08, 0x04, 0x20, 0x0b]);
        assert_eq!(CheckpointBody::encode_first(ReplicaId(11)), golden);
        assert_eq!(CheckpointBody::decode(golden, FeatureLevel::SCALING), Ok((Owner(Some(ReplicaId(11))), None)));
    }

    #[test]
    fn newer_version_is_distinguished_from_damage() {
        let read = |bytes: Bytes| CheckpointBody::decode(bytes, FeatureLevel::FIRST);
        let newer = Wire { version: 2, manifest: Bytes::from_static(b"something new"), ..Wire::default() };
        assert!(matches!(read(newer.encode_to_vec().into()), Err(Unreadable::Newer(_))));
        assert!(matches!(read(Bytes::from_static(b"\x08\x01\x50\x01")), Err(Unreadable::Newer(_))), "an unknown field");
        assert!(matches!(read(Bytes::from_static(b"\xff")), Err(Unreadable::Malformed(_))));
        assert!(matches!(read(Bytes::new()), Err(Unreadable::Malformed(_))));
    }
}
