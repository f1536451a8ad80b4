//! Reads and writes result tables and the list of equivalent mutations.
//!
//! Both have one tab-separated line per mutation: file, change, occurrence, the format's own columns, and the source
//! line.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::files;

/// Identifies a mutation across commits, as long as its source line is unchanged.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct Name {
    /// The path relative to the broker crate's `src`.
    pub(crate) file: String,
    /// The mutated code and the kind of mutation.
    pub(crate) change: String,
    /// Distinguishes otherwise identical mutations, counting from 1.
    pub(crate) nth: usize,
    /// The source line, trimmed.
    pub(crate) code: String,
}

impl Name {
    pub(crate) fn module(&self) -> &str {
        self.file.split(['/', '.']).next().unwrap_or_default()
    }
}

/// The outcome for a mutation, ordered from the weakest detection to the strongest.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(crate) enum Verdict {
    /// No run reaches the mutation.
    #[default]
    Unmet,
    /// A run reaches it, but the trace is unchanged.
    Same,
    /// Runs reach it and still pass.
    Passed,
    /// Caught by the named test, or by the named oracle at the named seed.
    Caught(String),
}

impl Verdict {
    pub(crate) fn caught(&self) -> bool {
        matches!(self, Self::Caught(_))
    }

    pub(crate) fn label(&self) -> &str {
        match self {
            Self::Unmet => "- unmet",
            Self::Same => "- same",
            Self::Passed => "- passed",
            Self::Caught(by) => by,
        }
    }

    fn read(label: &str) -> Option<Self> {
        let escaped = [Self::Unmet, Self::Same, Self::Passed].into_iter().find(|verdict| verdict.label() == label);
        // A test path, or an oracle and a seed. Older tables record a hang without its seed.
        let caught = label.contains("::") || label.contains(" at ") || label == "hangs";
        escaped.or_else(|| caught.then(|| Self::Caught(label.to_owned())))
    }
}

/// The verdicts of the tests and of the simulator for one mutation.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Verdicts {
    pub(crate) tests: Verdict,
    pub(crate) simulator: Verdict,
    /// The number of seeds run with the mutation.
    pub(crate) tries: usize,
}

pub(crate) type Table = BTreeMap<Name, Verdicts>;

pub(crate) fn print(table: &Table) -> String {
    let line = |(Name { file, change, nth, code }, Verdicts { tests, simulator, tries }): (&Name, &Verdicts)| {
        format!("{file}\t{change}\t{nth}\t{}\t{}\t{tries}\t{code}\n", tests.label(), simulator.label())
    };
    let head = "# file, change, occurrence, tests, simulator, seeds tried, code\n".to_owned();
    std::iter::once(head).chain(table.iter().map(line)).collect()
}

pub(crate) fn load(path: &Path) -> Result<Table, String> {
    parse(&files::read(path)?, parse_verdicts).map_err(|error| format!("{}: {error}", path.display()))
}

/// Loads one table or merges the shards of a sample. Also returns the sample size, if the header gives it.
pub(crate) fn load_shards(paths: &[PathBuf]) -> Result<(Table, Option<usize>), String> {
    let texts = paths.iter().map(|path| Ok((path.as_path(), files::read(path)?)));
    join(&texts.collect::<Result<Vec<_>, String>>()?)
}

fn join(shards: &[(&Path, String)]) -> Result<(Table, Option<usize>), String> {
    let (mut all, first) = (Table::new(), shards.first().and_then(|(_, text)| sample(text)));
    for (path, text) in shards {
        let invalid = |reason: &str| format!("{}: {reason}", path.display());
        if shards.len() > 1 && (first.is_none() || sample(text) != first) {
            return Err(invalid("belongs to a different sample or build than the other tables; score it separately"));
        }
        for (name, result) in parse(text, parse_verdicts).map_err(|error| invalid(&error))? {
            if all.insert(name, result).is_some() {
                return Err(invalid("repeats mutations of an earlier table; pass each shard once"));
            }
        }
        if first.as_ref().is_some_and(|sample| all.len() > sample.size) {
            return Err(invalid("the tables have more mutations than the sample; score each sample separately"));
        }
    }
    Ok((all, first.map(|sample| sample.size)))
}

/// The sample and build that a table or shard belongs to.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Sample {
    draw: String,
    /// The number of mutations in the sample.
    size: usize,
    build: String,
}

/// Parses a table's header line, if it has one.
fn sample(text: &str) -> Option<Sample> {
    let after = |label: &str| text.lines().next()?.split(' ').skip_while(|it| *it != label).nth(1).map(str::to_owned);
    Some(Sample { draw: after("--draw")?, size: after("--sample")?.parse().ok()?, build: after("build")? })
}

fn parse_verdicts(result: &[&str]) -> Option<Verdicts> {
    let [tests, simulator, tries] = result else { return None };
    Some(Verdicts { tests: Verdict::read(tests)?, simulator: Verdict::read(simulator)?, tries: tries.parse().ok()? })
}

/// Parses the lines that are not comments. `read` parses the columns between the occurrence and the source line.
pub(crate) fn parse<T>(text: &str, read: impl Fn(&[&str]) -> Option<T>) -> Result<BTreeMap<Name, T>, String> {
    let entry = |line: &str| {
        let columns: Vec<&str> = line.strip_suffix('\n')?.split('\t').collect();
        let [file, change, nth, result @ .., code] = &columns[..] else { return None };
        let [file, change, code] = [*file, change, code].map(str::to_owned);
        Some((Name { file, change, nth: nth.parse().ok()?, code }, read(result)?))
    };
    let mut all = BTreeMap::new();
    for (line, at) in text.split_inclusive('\n').zip(1..).filter(|(line, _)| !line.starts_with(['#', '\n'])) {
        let (name, result) = entry(line).ok_or_else(|| format!("line {at} is truncated or malformed; delete it"))?;
        if all.insert(name, result).is_some() {
            return Err(format!("line {at} repeats an earlier mutation; delete one of the two"));
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_round_trip_and_corrupt_lines_are_rejected() {
        let name = Name { file: "raft/a.rs".into(), change: "a < b: < is <=".into(), nth: 1, code: "a < b".into() };
        let result = Verdicts { tests: Verdict::Unmet, simulator: Verdict::Caught("stuck at 7".into()), tries: 3 };
        let table = Table::from([(name, result)]);
        let text = print(&table);
        assert_eq!(parse(&text, parse_verdicts), Ok(table));
        for invalid in [&text[..text.len() - 2], &text.replace("- unmet", "- met"), &text.replace("- unmet", "unmet")] {
            assert!(parse(invalid, parse_verdicts).unwrap_err().starts_with("line 2"));
        }
    }

    #[test]
    fn shards_are_joined_if_they_are_parts_of_one_sample() {
        let head = "# --draw a --sample 2 --shard 1/2, by the build 7\n";
        let shard = |head: &str, nths: &[u8]| {
            nths.iter().fold(head.to_owned(), |text, nth| text + &format!("a.rs\tb\t{nth}\t- same\t- same\t1\tc\n"))
        };
        let joined = |texts: &[String]| {
            let shards: Vec<_> = texts.iter().map(|text| (Path::new("t"), text.clone())).collect();
            join(&shards).map(|(table, drawn)| (table.len(), drawn))
        };
        assert_eq!(joined(&[shard(head, &[1]), shard(&head.replace("1/2", "0/2"), &[2])]), Ok((2, Some(2))));
        assert_eq!(joined(&[shard("", &[1, 2, 3])]), Ok((3, None)));
        for (texts, expected) in [
            (vec![shard(head, &[1]), shard(&head.replace(" a ", " b "), &[2])], "different sample"),
            (vec![shard(head, &[1]), shard(&head.replace('7', "8"), &[2])], "different sample"),
            (vec![shard("", &[1]), shard("", &[2])], "different sample"),
            (vec![shard(head, &[1]), shard(head, &[1])], "each shard once"),
            (vec![shard(head, &[1, 1])], "line 3"),
            (vec![shard(head, &[1, 2, 3])], "more mutations than the sample"),
        ] {
            assert!(joined(&texts).is_err_and(|error| error.contains(expected)), "{texts:?}");
        }
    }
}
