//! Definitions of the settings of connectors, converters and transforms, like Kafka's `ConfigDef`.
//!
//! Each plugin keeps a table of [`Key`]s next to its code. The tables are used to detect missing, invalid and unknown
//! settings, and to describe the plugin in the REST API.

/// The type of a setting's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Type {
    /// `true` or `false`.
    Boolean,
    /// A string.
    String,
    /// A 16-bit integer.
    Short,
    /// A 32-bit integer.
    Int,
    /// A 64-bit integer.
    Long,
    /// A comma-separated list.
    List,
    /// A class name.
    Class,
    /// A secret string, which is hidden in REST responses.
    Password,
}

/// How important a setting is to users.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Importance {
    /// Most users need it.
    High,
    /// Some users need it.
    Medium,
    /// Few users need it.
    Low,
}

/// The behaviour when a setting is missing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Absent {
    /// The setting is required.
    Refused,
    /// The setting is optional and has no default.
    Nothing,
    /// The setting has this default.
    Is(&'static str),
}

/// The definition of one setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Key {
    /// The name used in configurations.
    pub name: &'static str,
    /// The type of the value.
    pub kind: Type,
    /// Whether the setting is required, or its default.
    pub absent: Absent,
    /// How important the setting is to users.
    pub importance: Importance,
    /// The documentation, in one or two sentences.
    pub about: &'static str,
    /// The group that user interfaces list the setting under.
    pub group: Option<&'static str>,
    /// The display name.
    pub title: &'static str,
}

impl Key {
    /// Defines an optional setting with no default and no group. The display name is `name`.
    pub const fn new(name: &'static str, kind: Type, importance: Importance, about: &'static str) -> Self {
        Self { name, kind, absent: Absent::Nothing, importance, about, group: None, title: name }
    }

    /// Makes the setting required.
    #[must_use]
    pub const fn required(self) -> Self {
        Self { absent: Absent::Refused, ..self }
    }

    /// Sets the default.
    #[must_use]
    pub const fn or(self, default: &'static str) -> Self {
        Self { absent: Absent::Is(default), ..self }
    }

    /// Sets the group and the display name.
    #[must_use]
    pub const fn in_group(self, group: &'static str, title: &'static str) -> Self {
        Self { group: Some(group), title, ..self }
    }
}

/// The largest edit distance at which a name is treated as a typo.
const EDIT_DISTANCE_MAX: usize = 2;

/// Returns the entry of `known` that is most similar to `name`, if it is close enough to suggest. Differences in case
/// and between the separators `.`, `_` and `-` do not count.
pub fn nearest<'a>(name: &str, known: &[&'a str]) -> Option<&'a str> {
    let normalize = |name: &str| name.to_lowercase().replace(['_', '-'], ".");
    let name = normalize(name);
    let comparable = known.iter().filter(|known| known.len().abs_diff(name.len()) <= 4 * EDIT_DISTANCE_MAX);
    let near = comparable.map(|known| (strsim::osa_distance(&name, &normalize(known)), *known));
    near.filter(|(distance, _)| *distance <= EDIT_DISTANCE_MAX).min().map(|(_, known)| known)
}

/// Returns the entry of `known` that an unknown `key` misspells, as a whole or after a prefix such as `producer.`.
pub fn misspelled<'a>(key: &str, known: &[&'a str]) -> Option<&'a str> {
    let names = || [key].into_iter().chain(key.match_indices('.').map(|(at, _)| &key[at + 1..]));
    // With another prefix, the right spelling is the setting of another program.
    if names().any(|name| known.contains(&name)) {
        return None;
    }
    names().find_map(|name| nearest(name, known))
}
