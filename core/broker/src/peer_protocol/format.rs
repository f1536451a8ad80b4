//! The versions of envelopes. A broker uses only those of the previous release at its newest feature level, and later
//! ones, whatever the level of its cluster.

use super::BadEnvelope;
use crate::level::FeatureLevel;

/// The wire format of an [`Envelope`](super::Envelope).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum EnvelopeFormat {
    /// The format of release 0.5.0.
    V18 = 18,
    /// Adds checksums, and the messages of feature level 17.
    #[default]
    V19 = 19,
}

impl EnvelopeFormat {
    /// Returns the newest format that all members of a cluster at this level can read.
    pub fn at(level: FeatureLevel) -> Self {
        if level >= FeatureLevel::LAST_COPY { Self::V19 } else { Self::V18 }
    }

    /// Returns whether a frame has a CRC and the complement of its length.
    pub fn has_checksum(self) -> bool {
        self >= Self::V19
    }

    /// Parses the version in a frame, for a broker that supports feature levels up to `newest`.
    pub(super) fn parse(version: u16, newest: FeatureLevel) -> Result<Self, BadEnvelope> {
        match version {
            2..18 => Err(BadEnvelope::Older),
            18 => Ok(Self::V18),
            19 if Self::at(newest) >= Self::V19 => Ok(Self::V19),
            _ => Err(BadEnvelope::Version(version)),
        }
    }
}
