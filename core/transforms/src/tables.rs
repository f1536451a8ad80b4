//! What a chain of transforms does to the rows of a table. In doubt, the result is the one that loses no row.

use crate::Transform;

/// Whether a key that identifies a row still does so after the transforms.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum KeyEffect {
    /// It does.
    #[default]
    Unique,
    /// It does if it has only one field.
    UniqueIfSingle,
    /// Different rows may get the same key.
    Ambiguous,
}

/// The effect of a chain on the records of one table.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct TableEffect {
    /// The effect on their keys.
    pub key: KeyEffect,
    /// Whether their values are no longer the connector's change events.
    pub reshapes_values: bool,
    /// Whether they may go to several topics.
    pub is_spread: bool,
}

/// The part of a record that a transform changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    Router,
    TimeRouter,
    Filter,
    /// Turns inserts into events, and drops all other changes.
    Outbox,
    Key(KeyEffect),
    Value,
    Other,
}

impl Role {
    pub(crate) fn of(class: &str, transform: &mut dyn Transform) -> Self {
        match class.rsplit('.').next().unwrap_or_default() {
            "RegexRouter" | "ByLogicalTableRouter" | "ToLogicalTopicRouter" => Self::Router,
            "TimestampRouter" => Self::TimeRouter,
            "Filter" => Self::Filter,
            "EventRouter" => Self::Outbox,
            "DropHeaders" | "InsertHeader" | "OpenLineage" | "TombstoneHandler" => Self::Other,
            "Flatten$Key" | "HoistField$Key" | "SetSchemaMetadata$Key" => Self::Key(KeyEffect::Unique),
            "ReplaceField$Key" if !transform.hides_data() => Self::Key(KeyEffect::Unique),
            "ExtractField$Key" => Self::Key(KeyEffect::UniqueIfSingle),
            name if name.ends_with("Key") => Self::Key(KeyEffect::Ambiguous),
            _ => Self::Value,
        }
    }
}

impl TableEffect {
    /// Adds a transform. With `is_per_row`, its predicate may select only some of the table's records.
    pub(crate) fn add(&mut self, role: Role, transform: &dyn Transform, is_per_row: bool) {
        let key = match role {
            // Without its deletion, a row is indistinguishable from a later one that has its key.
            _ if transform.drops_deletes() => KeyEffect::Ambiguous,
            Role::Filter | Role::Outbox => KeyEffect::Ambiguous,
            // A tombstone might get another key than its row.
            Role::Key(_) if is_per_row => KeyEffect::Ambiguous,
            Role::Key(key) => key,
            Role::Router | Role::TimeRouter | Role::Value | Role::Other => KeyEffect::Unique,
        };
        self.key = self.key.max(key);
        self.reshapes_values |= role == Role::Value;
        self.is_spread |=
            role == Role::TimeRouter || (role == Role::Router && is_per_row) || transform.routes_by_content();
    }
}
