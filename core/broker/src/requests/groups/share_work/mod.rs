//! The intents that a share group is delivering, and the requests that wait for them.

mod intents;
mod offset_changes;

use std::collections::BTreeMap;

use self::intents::Deliveries;
pub(super) use self::offset_changes::{OffsetChange, failure};
use super::{Caller, Key};
use crate::time::Instant;

/// The kind of a waiting request.
#[derive(Debug)]
pub(super) enum Purpose {
    Offsets {
        caller: Caller,
        change: OffsetChange,
        until: Instant,
    },
    /// One group of a DeleteGroups request, which continues once the group has no state in any partition.
    Removal,
}

/// The coordinator's pending work for one share group.
#[derive(Debug, Default)]
pub(super) struct ShareWork {
    pub(super) deliveries: Deliveries,
    /// The requests that wait for the intents, by their key and the group's slot in them.
    pub(super) requests: BTreeMap<(Key, usize), Purpose>,
}
