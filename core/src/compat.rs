//! Paths of release 469b715 that have since moved or been renamed.
//!
//! Each module re-exports the current module of the same name and adds hidden aliases. Moved types are plain
//! re-exports, which the compiler cannot mark as deprecated: unlike type aliases, they keep imports of enum variants
//! working.

/// Defines deprecated constants that are hidden from the documentation.
macro_rules! deprecated_constants {
    ($($name:ident: $type:ty = $value:expr, $note:expr;)*) => {
        $(
            #[doc(hidden)]
            #[deprecated(note = $note)]
            pub const $name: $type = $value;
        )*
    };
}

/// Cluster metadata and the commands that change it. See [`tidelog_broker::controller`].
pub mod controller {
    pub use tidelog_broker::controller::*;

    /// Entries of the metadata log. See [`tidelog_broker::controller::command`].
    pub mod command {
        pub use tidelog_broker::controller::command::*;

        deprecated_constants! {
            COMMAND_VERSION: u32 = crate::compat::FORMATS.command, "use `level::Formats::command`";
        }
    }

    /// Snapshots of the metadata image. See [`tidelog_broker::controller::snapshot`].
    pub mod snapshot {
        pub use tidelog_broker::controller::snapshot::*;

        deprecated_constants! {
            SNAPSHOT_VERSION: u32 = crate::compat::FORMATS.image, "use `level::Formats::image`";
        }
    }
}

/// The broker's inputs and effects. See [`tidelog_broker::effect`].
pub mod effect {
    #[doc(hidden)]
    pub use tidelog_broker::disk::{DiskCommand, DiskError, DiskOutput, DiskResult};
    pub use tidelog_broker::effect::*;
    #[doc(hidden)]
    pub use tidelog_broker::halt::Halt;
}

/// The bootstrap of a new cluster. See [`tidelog_broker::formation`].
pub mod formation {
    pub use tidelog_broker::formation::*;

    deprecated_constants! {
        RECORD_VERSION: u32 = super::FORMATS.formation, "use `level::Formats::formation`";
    }
}

/// Fixed limits. See [`tidelog_protocol::limits`].
pub mod limits {
    pub use tidelog_protocol::limits::*;

    deprecated_constants! {
        LENT_WINDOW_BUDGETS: u64 = PINNED_WINDOW_BUDGETS, "use `PINNED_WINDOW_BUDGETS`";
        PATROL_BYTES: u64 = SCRUB_BYTES, "use `SCRUB_BYTES`";
        STRANGERS_MAX: usize = UNCONFIRMED_BROKERS_MAX, "use `UNCONFIRMED_BROKERS_MAX`";
    }
}

/// The segments of one partition. See [`tidelog_broker::log`].
pub mod log {
    pub use tidelog_broker::log::*;

    #[doc(hidden)]
    #[deprecated(note = "use `SnapshotReceiver`")]
    pub type Incoming = SnapshotReceiver;

    #[doc(hidden)]
    #[deprecated(note = "use `PinnedSnapshot`")]
    pub type Lent = PinnedSnapshot;
}

#[doc(hidden)]
pub mod marks {
    use tidelog_broker::coverage;

    macro_rules! moved_to_coverage {
        ($($name:ident)*) => {
            deprecated_constants! { $($name: &str = coverage::$name, "use the module `coverage`";)* }
        };
    }

    deprecated_constants! {
        ALL: &[&str] = coverage::ALL, "use `coverage::ALL`";
    }

    moved_to_coverage! {
        ADMITTED BECAME_OBSERVER CHARTER_PASSED_ON CONFLICT_TRUNCATED CONTROLLER_RENEWED DAMAGE_FOUND DUPLICATE_ANSWERED
        ENTRIES_CARRIED FETCHED_FROM_DISK FORMATION_TORN HANDED_OVER HEALED JOURNAL_CUT LEASE_EXPIRED PLEDGED_AGAIN
        PREFERRED_ASKED PRODUCER_HELD_BACK PROPOSALS_LOST REAPPLIED REPLICAS_RENEWED REPLICA_DROPPED SEGMENTS_COPIED
        SEQUENCE_GAP SNAPSHOT_INSTALLED SUFFIX_COPIED SUSPENDED
    }
}

/// Messages between brokers. See [`tidelog_broker::peer`].
pub mod peer {
    pub use tidelog_broker::peer::*;

    deprecated_constants! {
        VERSION: u16 = super::FORMATS.envelope, "use `level::Formats::envelope`";
    }
}

/// Each former version constant named the newest format that its build could read and write.
const FORMATS: tidelog_protocol::level::Formats = tidelog_protocol::level::FeatureLevel::NEWEST.formats();
