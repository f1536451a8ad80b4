//! Remembers the columns of the captured tables, to notice an `ALTER TABLE` that has changed rows without events.

use serde::{Deserialize, Serialize};

/// Every offset has the shapes. Beyond these limits, it lacks the columns of a table, and then the table.
const DETAIL_BYTES_MAX: usize = 16 * 1024;
const TABLES_MAX: usize = 500;
/// Roughly the size of a stored column without its name.
const COLUMN_BYTES: usize = 32;
const DROPPED_MAX: usize = 32;

/// A table whose changes have a topic. The numbers are hashes, and the short names keep offsets small.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Shape {
    pub oid: u32,
    /// Changes when the table or a partition is truncated or rewritten.
    #[serde(rename = "f")]
    pub files: u32,
    /// Of the names of the key's columns. Zero if there is no key.
    #[serde(rename = "k")]
    pub key: u32,
    /// Of the versions of the key's columns.
    #[serde(rename = "v")]
    pub key_version: u32,
    /// The highest number that a column has had.
    #[serde(rename = "l")]
    pub last_number: i16,
    /// Of all columns. It is set in place of `columns` if they were too many to store.
    #[serde(rename = "d", skip_serializing_if = "Option::is_none")]
    pub digest: Option<u32>,
    #[serde(rename = "c")]
    pub columns: Vec<Column>,
    /// The names of the latest dropped columns, whose values copies may still have.
    #[serde(rename = "x", skip_serializing_if = "Vec::is_empty")]
    pub dropped: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Column {
    /// A rename does not change it, and no later column gets it.
    #[serde(rename = "i")]
    pub number: i16,
    #[serde(rename = "n")]
    pub name: String,
    /// Of the type and its modifier.
    #[serde(rename = "t")]
    pub kind: u16,
    /// Changes with any property of the column.
    #[serde(rename = "v")]
    pub version: u16,
    /// Of the labels of its enum.
    #[serde(rename = "e", skip_serializing_if = "Option::is_none")]
    pub labels: Option<u32>,
    /// Each value that `labels` may have had, if labels have only been added.
    #[serde(skip)]
    pub label_history: Vec<u32>,
    /// Oldest first.
    #[serde(rename = "o", skip_serializing_if = "Vec::is_empty")]
    pub former_names: Vec<String>,
}

/// What has happened to a table's rows.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Alteration<'a> {
    /// These columns may have other values or names. None stands for any.
    Values(Vec<&'a str>),
    /// The rows may have other keys.
    Keys,
    /// The key has other columns, or they have other names.
    KeyColumns,
}

impl Shape {
    /// Takes over the history of an earlier shape.
    pub(crate) fn inherit(&mut self, before: &Self) {
        self.dropped.clone_from(&before.dropped);
        for old in &before.columns {
            let Some(column) = self.columns.iter_mut().find(|column| column.number == old.number) else {
                self.dropped.push(old.name.clone());
                continue;
            };
            column.former_names.clone_from(&old.former_names);
            column.former_names.push(old.name.clone());
            column.former_names.retain(|name| *name != column.name);
        }
        self.dropped.retain(|name| self.columns.iter().all(|column| column.name != *name));
        self.dropped.drain(..self.dropped.len().saturating_sub(DROPPED_MAX));
    }

    /// `filled` has the columns whose values are not all null when they are added.
    pub(crate) fn compare(&self, before: &Self, filled: &[&String]) -> Option<Alteration<'_>> {
        let is_rewritten = self.files != before.files;
        if self.key != before.key {
            return Some(Alteration::KeyColumns);
        }
        if is_rewritten && self.key_version != before.key_version {
            return Some(Alteration::Keys);
        }
        if let Some(digest) = before.digest {
            return (digest != self.digest()).then_some(Alteration::Values(Vec::new()));
        }
        // A column that has come and gone since may have had events under the name of a new one.
        let added = self.columns.iter().filter(|column| column.number > before.last_number).count();
        let has_gap = i64::from(self.last_number) - i64::from(before.last_number) > added as i64;
        let mut changed = Vec::new();
        for column in &self.columns {
            let has_changed = match before.columns.iter().find(|old| old.number == column.number) {
                // VACUUM FULL and CLUSTER rewrite a table without a new version of a column.
                Some(old) => {
                    old.name != column.name
                        || old.kind != column.kind
                        || old.labels.is_some_and(|labels| !column.label_history.contains(&labels))
                        || (is_rewritten && old.version != column.version)
                }
                // A rewrite erases the evidence of a default that was dropped since.
                None => {
                    is_rewritten
                        || has_gap
                        || filled.contains(&&column.name)
                        || before.dropped.contains(&column.name)
                        || before.columns.iter().any(|old| old.name == column.name)
                }
            };
            if has_changed {
                changed.push(column.name.as_str());
            }
        }
        (!changed.is_empty()).then_some(Alteration::Values(changed))
    }

    fn digest(&self) -> u32 {
        let mut digest = 0_u32;
        for column in &self.columns {
            digest = digest.wrapping_mul(65_599).wrapping_add(u32::from(column.kind) << 16 | u32::from(column.version));
            digest = digest.wrapping_add(column.labels.unwrap_or(0));
        }
        digest
    }

    /// Returns the names that a column had before `name`, without those that `is_taken` by another column.
    pub(crate) fn former_names(&self, name: &str, is_taken: &dyn Fn(&str) -> bool) -> Vec<String> {
        // The stream can be behind, and have a name that the column no longer has.
        let current = self.columns.iter().find(|column| column.name == name);
        let column = current.or_else(|| self.columns.iter().find(|it| it.former_names.iter().any(|old| old == name)));
        let names = column.iter().flat_map(|column| &column.former_names);
        names.take_while(|old| *old != name).filter(|old| !is_taken(old)).cloned().collect()
    }
}

/// Returns as much of the shapes as an offset may have. It always has the former names.
pub(crate) fn abridge(shapes: &[Shape]) -> Vec<Shape> {
    let mut budget = DETAIL_BYTES_MAX;
    let mut stored = Vec::new();
    for shape in shapes {
        let mut shape = shape.clone();
        match budget.checked_sub(shape.columns.iter().map(|column| column.name.len() + COLUMN_BYTES).sum()) {
            Some(rest) => budget = rest,
            None => {
                shape.digest = Some(shape.digest.unwrap_or_else(|| shape.digest()));
                shape.columns.retain(|column| !column.former_names.is_empty());
            }
        }
        if stored.len() < TABLES_MAX || !shape.columns.is_empty() {
            stored.push(shape);
        }
    }
    stored
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shape(files: u32, columns: &[(i16, &str, u16)]) -> Shape {
        let column = |&(number, name, version): &(i16, &str, u16)| Column {
            number,
            name: name.to_owned(),
            version,
            ..Column::default()
        };
        Shape { files, columns: columns.iter().map(column).collect(), ..Shape::default() }
    }

    #[test]
    fn only_changes_of_existing_rows_are_alterations() {
        let before = shape(1, &[(1, "a", 1), (2, "b", 1)]);
        let vacuumed = shape(2, &[(1, "a", 1), (2, "b", 1)]);
        let extended = shape(1, &[(1, "a", 2), (3, "c", 1)]);
        assert_eq!(vacuumed.compare(&before, &[]), None);
        assert_eq!(extended.compare(&before, &[]), None);
        assert_eq!(extended.compare(&before, &[&"c".to_owned()]), Some(Alteration::Values(vec!["c"])));
        assert_eq!(shape(2, &[(1, "a", 2)]).compare(&before, &[]), Some(Alteration::Values(vec!["a"])));
    }

    #[test]
    fn column_that_returns_after_a_drop_is_an_alteration() {
        let mut dropped = shape(1, &[]);
        dropped.inherit(&shape(1, &[(1, "a", 1)]));
        assert_eq!(shape(1, &[(2, "a", 1)]).compare(&dropped, &[]), Some(Alteration::Values(vec!["a"])));
    }

    #[test]
    fn former_names_are_those_before_the_name_of_an_event() {
        let mut current = shape(1, &[(1, "a", 1)]);
        for name in ["b", "c"] {
            let before = std::mem::replace(&mut current, shape(1, &[(1, name, 1)]));
            current.inherit(&before);
        }
        assert_eq!(current.former_names("c", &|_| false), ["a", "b"]);
        assert_eq!(current.former_names("c", &|name| name == "a"), ["b"]);
        assert_eq!(current.former_names("b", &|_| false), ["a"]);
    }
}
