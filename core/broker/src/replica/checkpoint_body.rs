//! The body of a checkpoint record in the journal: the checkpoint's manifest and the Raft configuration.

use bytes::Bytes;
use prost::Message as _;

use crate::halt::{Unreadable, decode_exact};
use crate::level::FeatureLevel;
use crate::log::Manifest;
use crate::raft::Conf;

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
}

impl CheckpointBody {
    pub(crate) fn encode(&self) -> Bytes {
        let wire = Wire { version: self.version, manifest: self.manifest.encode(), conf: self.conf.encode() };
        wire.encode_to_vec().into()
    }

    /// Decodes the output of [`CheckpointBody::encode`], for a broker that supports feature levels up to `newest`.
    pub(crate) fn decode(bytes: Bytes, newest: FeatureLevel) -> Result<Self, Unreadable> {
        let wire: Wire = decode_exact(bytes)?;
        Unreadable::version(wire.version, newest.formats().checkpoint)?;
        Ok(Self {
            version: wire.version,
            manifest: Manifest::decode(wire.manifest).map_err(Unreadable::malformed)?,
            conf: Conf::decode(wire.conf).map_err(Unreadable::malformed)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{FileId, FileKind, NodeId, Offset, ReplicaId};

    #[test]
    fn version_1_is_written_and_read() {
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
        let hex: String = body.encode().iter().map(|byte| format!("{byte:02x}")).collect();
        let golden = "08011219080110878080808380808004186420effdb6f50d28ac0230021a100801120201021a020b0c22010b2a010c";
        assert_eq!(hex, golden);
        assert_eq!(CheckpointBody::decode(body.encode(), FeatureLevel::FIRST), Ok(body));
    }

    #[test]
    fn newer_version_is_distinguished_from_damage() {
        let read = |bytes: Bytes| CheckpointBody::decode(bytes, FeatureLevel::FIRST);
        let newer = Wire { version: 2, manifest: Bytes::from_static(b"something new"), conf: Bytes::new() };
        assert!(matches!(read(newer.encode_to_vec().into()), Err(Unreadable::Newer(_))));
        assert!(matches!(read(Bytes::from_static(b"\x08\x01\x50\x01")), Err(Unreadable::Newer(_))), "an unknown field");
        assert!(matches!(read(Bytes::from_static(b"\xff")), Err(Unreadable::Malformed(_))));
        assert!(matches!(read(Bytes::new()), Err(Unreadable::Malformed(_))));
    }
}
