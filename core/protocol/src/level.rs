//! Feature levels (KIP-584): which formats the brokers of a cluster write, so that brokers of two versions can live in one cluster.
//!
//! A broker reads every format up to the level that its version knows, and writes those of the level that is **in force**. That is a fact of
//! the cluster: its charter names the level it was founded at, the newest that all founders knew, and from then on only
//! The `RaiseLevel` command raises it, once every registered broker knows the next. It never falls. So a
//! version can be replaced by the next, broker after broker, and back again, until an operator raises the level; from then on an older
//! version is refused by the other brokers, and by its own disk.

use std::fmt;

/// A feature level.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct FeatureLevel(pub u32);

/// The feature whose level it is, as Kafka's tools name it.
pub const FEATURE: &str = "tidelog.version";

/// Ends every error message that is due to the feature level.
#[doc(hidden)]
pub const UPGRADE_HINT: &str = "Run `tidelog cluster upgrade` once all brokers run this version.";

/// The version of each format at a level. What has a version of its own and is not listed has been the same at all levels.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Formats {
    /// Of envelopes between brokers.
    pub envelope: u16,
    /// Of a checkpoint: its mark in the journal, and the state that it names.
    pub checkpoint: u32,
    /// Of the metadata image in a checkpoint.
    pub image: u32,
    /// Of the commands in the controller's log: up to this one.
    pub command: u32,
    /// Of the record that says which cluster a disk is of.
    pub formation: u32,
    /// Of what a checkpoint says of the segments of a log.
    pub log: u32,
    /// Whether the leader of a partition says which batches begin a segment.
    pub rolls: bool,
    /// Whether there are consumer groups: their topic, its entries, and their part in checkpoints.
    pub groups: bool,
    /// Whether logs lose what is old or replaced: their start moves and they are compacted by entries of their leaders, and configs of topics can
    /// be changed.
    pub retention: bool,
}

/// What no format had at first.
const OLDEST: Formats = Formats {
    envelope: 0,
    checkpoint: 0,
    image: 0,
    command: 0,
    formation: 0,
    log: 0,
    rolls: false,
    groups: false,
    retention: false,
};

impl FeatureLevel {
    /// The first level with consumer groups.
    pub const GROUPS: Self = Self(3);
    /// What versions write that do not know of levels.
    pub const FIRST: Self = Self(0);
    /// The newest that this version knows.
    pub const NEWEST: Self = Self(4);
    /// The first at which configs of topics can be changed, and old records go.
    #[doc(hidden)]
    pub const RETENTION: Self = Self(4);

    /// What is written at this level.
    ///
    /// # Panics
    /// If this version does not know the level.
    pub const fn formats(self) -> Formats {
        match self.0 {
            0 => Formats { envelope: 2, checkpoint: 1, image: 2, command: 2, formation: 2, log: 1, ..OLDEST },
            1 => Formats { envelope: 3, checkpoint: 2, image: 3, command: 3, formation: 3, log: 1, ..OLDEST },
            2 => Formats {
                envelope: 4,
                checkpoint: 3,
                image: 3,
                command: 3,
                formation: 4,
                log: 2,
                rolls: true,
                ..OLDEST
            },
            3 => Formats {
                envelope: 5,
                checkpoint: 3,
                image: 3,
                command: 3,
                formation: 5,
                log: 2,
                rolls: true,
                groups: true,
                ..OLDEST
            },
            4 => Formats {
                envelope: 6,
                checkpoint: 3,
                image: 3,
                command: 4,
                formation: 6,
                log: 3,
                rolls: true,
                groups: true,
                retention: true,
            },
            _ => panic!("a level that this version knows"),
        }
    }

    /// The first level whose envelopes are of this version, if it is at most this one.
    #[doc(hidden)]
    pub fn of_envelope(self, version: u16) -> Option<Self> {
        (0..=self.0).map(Self).find(|level| level.formats().envelope == version)
    }
}

impl FeatureLevel {
    /// The error message for a request that needs level `needed` while this level is in force. `feature` is a plural
    /// noun, such as "Consumer groups".
    #[doc(hidden)]
    pub fn too_low_for(self, feature: &str, needed: Self) -> String {
        format!("{feature} need feature level {needed}, and this cluster is at level {self}. {UPGRADE_HINT}")
    }
}

impl Default for FeatureLevel {
    /// What this version knows.
    fn default() -> Self {
        Self::NEWEST
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
