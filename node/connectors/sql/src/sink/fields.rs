//! Selects the fields of a value that are written, and notices entries of the list that select nothing.

use std::cell::Cell;

use tidelog_connectors_common::near_miss::{is_near, is_variant};
use tidelog_connectors_common::settings::Reader;

use crate::warning::warn_once;

const EXCLUSION_KEY: &str = "field.exclude.list";

struct Entry {
    topic: Option<String>,
    field: String,
    has_matched: Cell<bool>,
}

#[derive(Default)]
pub(super) struct FieldFilter {
    key: &'static str,
    entries: Vec<Entry>,
}

impl FieldFilter {
    pub(super) fn read(config: &Reader<'_>) -> Self {
        let keys = ["fields.whitelist", "field.include.list", EXCLUSION_KEY];
        let mut keys = keys.into_iter().filter(|key| !config.list(key).is_empty());
        let Some(key) = keys.next() else { return Self::default() };
        if let Some(other) = keys.next() {
            config.fail(other, format!("cannot be combined with {key}: remove one of them"));
        }
        let entry = |text: &str| {
            let (topic, field) = match text.split_once(':') {
                Some((topic, field)) if key != "fields.whitelist" => (Some(topic.trim().to_owned()), field.trim()),
                _ => (None, text),
            };
            Entry { topic, field: field.to_owned(), has_matched: Cell::new(false) }
        };
        Self { key, entries: config.list(key).into_iter().map(entry).collect() }
    }

    /// Returns whether to write a field. Those of the key are always written.
    pub(super) fn accepts(&self, topic: &str, field: &str, is_key: bool) -> bool {
        if self.entries.is_empty() || (is_key && self.key == EXCLUSION_KEY) {
            return true;
        }
        let mut is_listed = false;
        for entry in
            self.entries.iter().filter(|it| it.field == field && it.topic.as_deref().is_none_or(|it| it == topic))
        {
            entry.has_matched.set(true);
            is_listed = true;
        }
        is_key || is_listed != (self.key == EXCLUSION_KEY)
    }

    /// Returns a message if one of a value's fields would be written, although an exclusion was probably meant for it.
    pub(super) fn near_miss<'a>(&self, topic: &str, fields: impl Iterator<Item = &'a str> + Clone) -> Option<String> {
        if self.key != EXCLUSION_KEY {
            return None;
        }
        let entries = || self.entries.iter().filter(|it| it.topic.as_deref().is_none_or(|it| it == topic));
        for Entry { field: excluded, .. } in entries() {
            // A similar name beside the excluded one, such as `line2` beside `line1`, is no typing error.
            let is_present = fields.clone().any(|name| name == excluded);
            let resembles = |name: &str| if is_present { is_variant(name, excluded) } else { is_near(name, excluded) };
            let mut written = fields.clone().filter(|name| entries().all(|entry| entry.field != *name));
            if let Some(name) = written.find(|name| resembles(name)) {
                return Some(format!(
                    "{EXCLUSION_KEY} lists {excluded:?}, which does not hide the field {name:?}: add that to the list, \
                     or limit the entry to another topic as TOPIC:FIELD"
                ));
            }
        }
        None
    }

    /// Warns of the entries that apply to a topic and have matched no field so far.
    pub(super) fn report_unmatched(&self, topic: &str) {
        let applies = |entry: &&Entry| entry.topic.as_deref().is_none_or(|own| own == topic);
        for Entry { field, .. } in self.entries.iter().filter(applies).filter(|entry| !entry.has_matched.get()) {
            warn_once(format!(
                "{field:?} in {} has matched no field of a value: check its spelling and case",
                self.key
            ));
        }
    }
}
