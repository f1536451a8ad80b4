//! Remembers which tables the stream has covered, to notice rows that the topics lack.
//!
//! The stream has no events for the rows that a table has when it is published, selected, renamed or attached, and none
//! for those that go with a dropped or detached table. The offset therefore has a fingerprint of each captured table
//! that holds rows, and a difference calls for a snapshot.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};

use super::tables::{Survey, TableRow};
use crate::settings::Settings;

/// Limits the size of each offset. With more tables, it has one entry for all partitions of a table.
const STORED_MAX: usize = 500;
/// With more topics, a start notices only the tables that are new or newly published.
const TOPICS_MAX: usize = 2000;

#[derive(PartialEq, Eq, Debug)]
pub(super) struct Coverage {
    /// A hash of the settings that select tables.
    selection: u32,
    /// The highest object id of a table or of its membership in the publication.
    oid_max: u32,
    /// By object id. `None` if there were too many to store.
    entries: Option<BTreeMap<u32, Entry>>,
    /// See [`topics`]. It is stored in place of `entries`, unless there were too many as well.
    topics: BTreeMap<u32, Entry>,
}

/// Hashes of a table's properties.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Entry {
    /// The name under which it is captured.
    name: u32,
    /// How it gets into the stream.
    route: u32,
    file: u16,
    columns: u16,
}

#[derive(Default)]
pub(super) struct Differences<'a> {
    /// The tables with rows that were not sent, each with the table whose topic lacks them.
    pub unread: Vec<(&'a TableRow, &'a TableRow)>,
    pub has_new_selection: bool,
    /// The hashes of the names that were captured before.
    known: BTreeSet<u32>,
    renamed: BTreeSet<u32>,
    /// The tables that may have a new file, each with the table of its topic, and whether its columns have changed too.
    pub rewritten: Vec<(&'a TableRow, &'a TableRow, bool)>,
    /// The hashes of the names whose topics have lost a table or a partition.
    pub departed: Vec<u32>,
    pub incidents: Vec<String>,
}

impl Differences<'_> {
    /// Returns whether a table's rows were captured under another name before.
    pub(super) fn is_renamed(&self, table: &TableRow) -> bool {
        self.renamed.contains(&table.oid)
    }

    pub(super) fn was_captured(&self, table: &TableRow) -> bool {
        self.known.contains(&hash(&table.qualified()))
    }
}

pub(super) fn hash(text: &str) -> u32 {
    let digest = Md5::digest(text);
    u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]])
}

/// Returns the captured tables that hold rows, each with the table whose topic gets them.
fn leaves(survey: &Survey) -> impl Iterator<Item = (&TableRow, &TableRow)> {
    survey.published_leaves().filter_map(|leaf| Some((leaf, survey.captured_as(leaf)?)))
}

fn newest_oid(table: &TableRow) -> u32 {
    table.oid.max(table.membership.unwrap_or(0))
}

/// Returns an entry for each table with a topic, whose route includes its partitions up to `oid_max` and their files.
fn topics(survey: &Survey, oid_max: u32) -> BTreeMap<u32, Entry> {
    let mut topics = BTreeMap::new();
    for (leaf, target) in leaves(survey).filter(|(leaf, _)| newest_oid(leaf) <= oid_max) {
        let topic = topics.entry(target.oid).or_insert_with(|| Entry::of(target, target));
        if leaf.oid != target.oid {
            let partition = format!("{} {} {}", leaf.oid, leaf.file, Entry::of(leaf, target).route);
            topic.route = topic.route.wrapping_add(hash(&partition));
        }
    }
    topics
}

impl Entry {
    fn of(leaf: &TableRow, target: &TableRow) -> Self {
        let attachment = if leaf.oid == target.oid { 0 } else { leaf.attachment_version - target.attachment_version };
        Self {
            name: hash(&target.qualified()),
            route: hash(&format!("{} {attachment}", leaf.membership.unwrap_or(0))),
            file: leaf.file as u16,
            columns: hash(&leaf.columns_version.to_string()) as u16,
        }
    }
}

impl Coverage {
    pub(super) fn of(survey: &Survey, settings: &Settings) -> Self {
        let oid_max = survey.tables.iter().map(newest_oid).max().unwrap_or(0);
        Self {
            selection: hash(&settings.selection()),
            oid_max,
            topics: topics(survey, oid_max),
            entries: Some(leaves(survey).map(|(leaf, target)| (leaf.oid, Entry::of(leaf, target))).collect()),
        }
    }

    pub(super) fn encode(&self) -> String {
        let stored = self.entries.as_ref().filter(|entries| entries.len() <= STORED_MAX);
        let mut words = vec![self.selection, self.oid_max, stored.is_some().into()];
        let topics = (self.topics.len() <= TOPICS_MAX).then_some(&self.topics);
        for (oid, entry) in stored.or(topics).into_iter().flatten() {
            words.extend([*oid, entry.name, entry.route, u32::from(entry.file) << 16 | u32::from(entry.columns)]);
        }
        STANDARD.encode(words.into_iter().flat_map(u32::to_be_bytes).collect::<Vec<_>>())
    }

    pub(super) fn decode(text: &str) -> Option<Self> {
        let bytes = STANDARD.decode(text).ok()?;
        let words: Vec<u32> = bytes.as_chunks().0.iter().copied().map(u32::from_be_bytes).collect();
        let ([selection, oid_max, has_entries], rest) = words.split_first_chunk()?;
        let entry = |&[oid, name, route, storage]: &[u32; 4]| {
            (oid, Entry { name, route, file: (storage >> 16) as u16, columns: storage as u16 })
        };
        let stored = rest.as_chunks().0.iter().map(entry).collect();
        let (entries, topics) = if *has_entries == 0 { (None, stored) } else { (Some(stored), BTreeMap::new()) };
        Some(Self { selection: *selection, oid_max: *oid_max, entries, topics })
    }

    /// Derives the entries from the stored topics. A table whose partitions have changed keeps its own entry, which
    /// then counts as departed.
    fn unfold<'a>(&self, survey: &'a Survey, differences: &mut Differences<'a>) -> Option<BTreeMap<u32, Entry>> {
        let current = topics(survey, self.oid_max);
        if self.topics.is_empty() {
            if current.len() > TOPICS_MAX {
                differences.incidents.push(format!(
                    "with over {TOPICS_MAX} tables, schema changes during a stop may go unnoticed: divide the tables \
                     among several connectors"
                ));
            }
            return None;
        }
        let mut entries = self.topics.clone();
        let mut compared = BTreeSet::new();
        for (leaf, target) in leaves(survey).filter(|(leaf, _)| newest_oid(leaf) <= self.oid_max) {
            let Some((before, now)) = self.topics.get(&target.oid).zip(current.get(&target.oid)) else { continue };
            // The offset may lack the table's shape as well.
            if compared.insert(target.oid) && before.columns != now.columns {
                differences.rewritten.push((target, target, true));
            }
            if leaf.oid != target.oid {
                entries.insert(leaf.oid, Entry { name: before.name, ..Entry::of(leaf, target) });
                if before.route == now.route {
                    entries.remove(&target.oid);
                }
            }
        }
        Some(entries)
    }

    /// Returns what the stream has missed between this coverage and a later survey.
    pub(super) fn compare<'a>(&self, survey: &'a Survey, settings: &Settings) -> Differences<'a> {
        let has_new_selection = self.selection != hash(&settings.selection());
        let mut differences = Differences { has_new_selection, ..Differences::default() };
        let entries = self.entries.clone().or_else(|| self.unfold(survey, &mut differences));
        let mut kept = BTreeSet::new();
        for (leaf, target) in leaves(survey) {
            let now = Entry::of(leaf, target);
            let is_old = newest_oid(leaf) <= self.oid_max;
            let before = entries.as_ref().map_or(is_old.then_some(&now), |entries| entries.get(&leaf.oid));
            if before.is_some_and(|before| before.name != now.name) {
                differences.renamed.insert(leaf.oid);
            }
            match before {
                Some(before) if (before.name, before.route) == (now.name, now.route) => {
                    kept.insert(leaf.oid);
                    if before.file != now.file {
                        differences.rewritten.push((leaf, target, before.columns != now.columns));
                    }
                }
                None if !has_new_selection && self.is_captured_since_creation(leaf) => {}
                _ => differences.unread.push((leaf, target)),
            }
        }
        let entries = entries.iter().flatten();
        differences.known = entries.clone().map(|(_, entry)| entry.name).collect();
        for (oid, entry) in entries.filter(|(oid, _)| !kept.contains(*oid)) {
            differences.departed.push(entry.name);
            if let Some(table) = survey.table(*oid).filter(|table| table.lineage.len() == 1)
                && !survey.tables.iter().any(|other| hash(&other.qualified()) == entry.name)
            {
                differences
                    .incidents
                    .push(format!("{} was renamed, so its old topic gets no changes", table.qualified()));
            }
        }
        differences
    }

    fn is_captured_since_creation(&self, leaf: &TableRow) -> bool {
        let was_published_first = leaf.membership.is_some_and(|membership| membership <= self.oid_max);
        leaf.oid > self.oid_max && was_published_first && !leaf.has_moved && leaf.file == leaf.oid
    }
}
