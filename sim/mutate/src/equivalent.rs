//! Equivalent mutations, which cannot change observable behaviour and are excluded from the score.
//!
//! They are listed in `sim/mutate/equivalent.tsv`, which is checked against the sources only when a table is scored.
//! A table that is kept for later carries its own entries instead, as lines of that file prefixed with `#equivalent`
//! and a tab. Its score then stays the same when the sources change.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::files::{self, BROKER_SRC};
use crate::sites;
use crate::table::{self, Name};

/// The list's path in the workspace.
pub(crate) const LIST: &str = "sim/mutate/equivalent.tsv";

const EMBEDDED_PREFIX: &str = "#equivalent\t";

/// The entries that apply to a table.
#[derive(Default)]
pub(crate) struct Equivalent {
    pub(crate) valid: BTreeSet<Name>,
    /// A message for each entry that no longer matches the sources.
    pub(crate) stale: Vec<String>,
}

/// Returns the entries embedded in `tables` if there are any, and otherwise those of `workspace`.
pub(crate) fn load(tables: &[PathBuf], workspace: &Path) -> Result<Equivalent, String> {
    let mut embedded = BTreeSet::new();
    for path in tables {
        // Blanking the other lines keeps the line numbers in errors correct.
        let text = files::read(path)?;
        let lines = text.split_inclusive('\n').map(|line| line.strip_prefix(EMBEDDED_PREFIX).unwrap_or("\n"));
        embedded.extend(parse(path, &lines.collect::<String>())?.into_keys());
    }
    if embedded.is_empty() { check(workspace) } else { Ok(Equivalent { valid: embedded, stale: Vec::new() }) }
}

/// Parses entries into each mutation's name and the number of copies of its source line in the file.
fn parse(path: &Path, text: &str) -> Result<BTreeMap<Name, usize>, String> {
    let copies = |columns: &[&str]| match columns {
        [copies, reason] if !reason.is_empty() => copies.parse().ok(),
        _ => None,
    };
    table::parse(text, copies).map_err(|error| format!("{}: {error}", path.display()))
}

/// Loads the workspace's list and checks each entry against the sources.
fn check(workspace: &Path) -> Result<Equivalent, String> {
    files::workspace(workspace)?;
    let path = workspace.join(LIST);
    let entries: Vec<_> = parse(&path, &files::read(&path)?)?.into_iter().collect();
    let mut equivalent = Equivalent::default();
    for entries in entries.chunk_by(|(a, _), (b, _)| a.file == b.file) {
        let file = &entries[0].0.file;
        let path = workspace.join(BROKER_SRC).join(file);
        let exists = path.exists();
        let text = if exists { files::read(&path)? } else { String::new() };
        let found = sites::find(&text).map_err(|error| format!("{}: {error}", path.display()))?;
        let mutations: BTreeSet<Name> = sites::names(file, &text, &found.sites).into_iter().flatten().collect();
        for (name, expected) in entries {
            let copies = text.lines().filter(|line| line.trim() == name.code).count();
            let problem = if !exists {
                "the file does not exist".to_owned()
            } else if copies != *expected {
                // With a different number of identical lines, the occurrence number may refer to another one.
                format!("found {copies} copies of the line `{}`, expected {expected}", name.code)
            } else if !mutations.contains(name) {
                format!("the line `{}` has no such mutation", name.code)
            } else {
                equivalent.valid.insert(name.clone());
                continue;
            };
            equivalent.stale.push(format!("{file}: `{}`: {problem}", name.change));
        }
    }
    Ok(equivalent)
}
