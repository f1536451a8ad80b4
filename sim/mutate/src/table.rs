//! The files that are committed: what the judges said of a sample, and which mutations are equivalent.
//!
//! Both have a line for each mutation, with tabs between: file, change, which of several, what is said of it, and the line of code.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::files;

/// What tells a mutation from others, as long as its line stays what it is.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct Name {
    /// Below `core/src`.
    pub(crate) file: String,
    /// What is done to what.
    pub(crate) change: String,
    /// Which of those that are the same otherwise, from 1.
    pub(crate) nth: usize,
    /// The whole line, without the space around it.
    pub(crate) code: String,
}

impl Name {
    pub(crate) fn room(&self) -> &str {
        self.file.split(['/', '.']).next().unwrap_or_default()
    }
}

/// What a judge says, from the least to the most.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(crate) enum Verdict {
    /// No run comes by where it would make a difference.
    #[default]
    Unmet,
    /// It makes a difference somewhere, but not to what is sent, written or told.
    Same,
    /// Runs pass all the same.
    Passed,
    /// By which test, or by which oracle at which seed.
    Caught(String),
}

impl Verdict {
    pub(crate) fn caught(&self) -> bool {
        matches!(self, Self::Caught(_))
    }

    pub(crate) fn word(&self) -> &str {
        match self {
            Self::Unmet => "- unmet",
            Self::Same => "- same",
            Self::Passed => "- passed",
            Self::Caught(by) => by,
        }
    }

    fn read(word: &str) -> Option<Self> {
        let escaped = [Self::Unmet, Self::Same, Self::Passed].into_iter().find(|verdict| verdict.word() == word);
        escaped.or_else(|| word.starts_with(char::is_alphabetic).then(|| Self::Caught(word.to_owned())))
    }
}

/// What both judges said of a mutation.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Judged {
    pub(crate) tests: Verdict,
    pub(crate) simulator: Verdict,
    /// How many seeds were run with it.
    pub(crate) tries: usize,
}

pub(crate) type Table = BTreeMap<Name, Judged>;

pub(crate) fn print(table: &Table) -> String {
    let line = |(Name { file, change, nth, code }, Judged { tests, simulator, tries }): (&Name, &Judged)| {
        format!("{file}\t{change}\t{nth}\t{}\t{}\t{tries}\t{code}\n", tests.word(), simulator.word())
    };
    let head = "# file, change, which of several, tests, simulator, seeds tried, code\n".to_owned();
    std::iter::once(head).chain(table.iter().map(line)).collect()
}

pub(crate) fn load(path: &Path) -> Result<Table, String> {
    parse(&files::read(path)?, judged).map_err(|error| format!("{}: {error}", path.display()))
}

/// How many mutations the sample has of which this is a table, or a shard.
pub(crate) fn drawn(text: &str) -> Option<usize> {
    text.lines().next()?.split(' ').skip_while(|word| *word != "--sample").nth(1)?.parse().ok()
}

/// The equivalent mutations of a workspace, with their reasons. Fails if the line of one is not in its file any more.
pub(crate) fn equivalent(workspace: &Path) -> Result<BTreeMap<Name, String>, String> {
    let path = workspace.join("sim/mutate/equivalent.tsv");
    let reason = |said: &[&str]| matches!(said, [reason] if !reason.is_empty()).then(|| said.concat());
    let all = parse(&files::read(&path)?, reason).map_err(|error| format!("{}: {error}", path.display()))?;
    for Name { file, code, .. } in all.keys() {
        if !files::read(&workspace.join("core/src").join(file))?.lines().any(|line| line.trim() == code) {
            let path = path.display();
            return Err(format!("{path} is stale: {file} has no line `{code}` any more; take its mutation out"));
        }
    }
    Ok(all)
}

fn judged(said: &[&str]) -> Option<Judged> {
    let [tests, simulator, tries] = said else { return None };
    Some(Judged { tests: Verdict::read(tests)?, simulator: Verdict::read(simulator)?, tries: tries.parse().ok()? })
}

fn parse<T>(text: &str, read: impl Fn(&[&str]) -> Option<T>) -> Result<BTreeMap<Name, T>, String> {
    let entry = |line: &str| {
        let words: Vec<&str> = line.strip_suffix('\n')?.split('\t').collect();
        let [file, change, nth, said @ .., code] = &words[..] else { return None };
        let [file, change, code] = [*file, change, code].map(str::to_owned);
        Some((Name { file, change, nth: nth.parse().ok()?, code }, read(said)?))
    };
    let lines = text.split_inclusive('\n').zip(1..).filter(|(line, _)| !line.starts_with(['#', '\n']));
    lines.map(|(line, at)| entry(line).ok_or_else(|| format!("line {at} is cut or was edited; take it out"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_read_as_it_was_written_and_not_if_it_is_cut() {
        let name = Name { file: "raft/a.rs".into(), change: "a < b: < is <=".into(), nth: 1, code: "a < b".into() };
        let said = Judged { tests: Verdict::Unmet, simulator: Verdict::Caught("stuck at 7".into()), tries: 3 };
        let table = Table::from([(name, said)]);
        let text = print(&table);
        assert_eq!(parse(&text, judged), Ok(table));
        for wrong in [&text[..text.len() - 2], &text.replace("- unmet", "- met")] {
            assert!(parse(wrong, judged).unwrap_err().starts_with("line 2"));
        }
    }

    #[test]
    fn a_table_says_how_large_its_sample_is() {
        assert_eq!(drawn("# --draw a --sample 200 --shard 1/4, by the build 7\n"), Some(200));
        assert_eq!(drawn(&print(&Table::new())), None);
    }

    #[test]
    fn no_equivalent_mutation_is_stale() {
        equivalent(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")).unwrap();
    }
}
