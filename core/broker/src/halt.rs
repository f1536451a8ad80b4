//! Why a broker ends, and why it cannot read what a broker has written.

use std::fmt;

use bytes::Bytes;

/// Why a broker ends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Halt {
    /// It was asked to, and is done.
    Stopped,
    /// A write or fsync failed: it is unknown what is on the disk.
    DiskFailed(String),
    /// Something is damaged that the broker needs to keep its promises, and that the others cannot restore: its journal where
    /// they are no majority, or the only copy of the metadata.
    Corrupt(String),
    /// The data directory belongs to another node or cluster.
    Foreign(String),
    /// A newer version wrote something that this one does not know. The data is whole: that version, or a newer one, goes on with it.
    Newer(String),
}

/// Why something that a broker has written cannot be read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Unreadable {
    /// A newer version wrote it: it is not damaged.
    Newer(String),
    Malformed(String),
}

impl Unreadable {
    /// Judges the version of a format, of which this broker knows those up to `known`.
    pub(crate) fn version(found: u32, known: u32) -> Result<(), Self> {
        let what = || format!("it is of version {found}, this broker reads up to {known}");
        match found {
            0 => Err(Self::Malformed(what())),
            _ if found > known => Err(Self::Newer(what())),
            _ => Ok(()),
        }
    }

    pub(crate) fn malformed(what: impl fmt::Display) -> Self {
        Self::Malformed(what.to_string())
    }

    /// What that means for a broker that needs it.
    pub(crate) fn halt(self, needed: impl fmt::Display) -> Halt {
        match self {
            Self::Newer(what) => Halt::Newer(format!("{needed}: {what}")),
            Self::Malformed(what) => Halt::Corrupt(format!("{needed}: {what}")),
        }
    }
}

/// The message in these bytes. Protobuf passes over fields that it does not know without a word: here they are a newer version's.
pub(crate) fn whole<M: prost::Message + Default>(bytes: Bytes) -> Result<M, Unreadable> {
    let length = bytes.len();
    let message = M::decode(bytes).map_err(Unreadable::malformed)?;
    match message.encoded_len() < length {
        true => Err(Unreadable::Newer("it says something that this broker does not know".to_owned())),
        false => Ok(message),
    }
}

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Newer(what) | Self::Malformed(what)) = self;
        f.write_str(what)
    }
}
