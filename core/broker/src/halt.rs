//! Reasons for a broker to stop, and errors from decoding stored data.

use std::fmt;

use bytes::Bytes;

/// The reason that a broker stopped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Halt {
    /// A requested shutdown completed.
    Stopped,
    /// A disk operation failed, so the contents of the disk are unknown.
    DiskFailed(String),
    /// Data that the broker needs for its guarantees is damaged, and other brokers cannot restore it. This is either
    /// the journal, when the other brokers are not a majority, or the only copy of the metadata.
    Corrupt(String),
    /// The data directory belongs to another node or cluster, or to a cluster that requires a security setting.
    Foreign(String),
    /// The broker found data written by a newer version. The data is intact, and that version or a later one can use
    /// it.
    Newer(String),
}

/// An error from decoding data that a broker wrote.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Unreadable {
    /// A newer version wrote the data. It is not damaged.
    Newer(String),
    Malformed(String),
}

impl Unreadable {
    /// Checks that format version `found` is in the supported range `1..=known`.
    pub(crate) fn version(found: u32, known: u32) -> Result<(), Self> {
        let reason = || format!("format version {found} is not supported; this broker reads versions 1 to {known}");
        match found {
            0 => Err(Self::Malformed(reason())),
            _ if found > known => Err(Self::Newer(reason())),
            _ => Ok(()),
        }
    }

    pub(crate) fn malformed(reason: impl fmt::Display) -> Self {
        Self::Malformed(reason.to_string())
    }

    /// Converts the error into a halt reason. `subject` names the data that could not be read.
    pub(crate) fn halt(self, subject: impl fmt::Display) -> Halt {
        match self {
            Self::Newer(reason) => Halt::Newer(format!("{subject}: {reason}")),
            Self::Malformed(reason) => Halt::Corrupt(format!("{subject}: {reason}")),
        }
    }
}

/// Decodes a protobuf message and rejects unknown fields. Protobuf would skip them silently, but here they mean that a
/// newer version wrote the data.
pub(crate) fn decode_exact<M: prost::Message + Default>(bytes: Bytes) -> Result<M, Unreadable> {
    let length = bytes.len();
    let message = M::decode(bytes).map_err(Unreadable::malformed)?;
    match message.encoded_len() < length {
        true => Err(Unreadable::Newer("it contains fields that this version does not support".to_owned())),
        false => Ok(message),
    }
}

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Newer(reason) | Self::Malformed(reason)) = self;
        f.write_str(reason)
    }
}
