//! The files that are committed: what the judges said of a sample, and which mutations are equivalent.
//!
//! Both have a line for each mutation, with tabs between: file, change, which of several, what is said of it, and the line of code.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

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
        // The path of a test, or an oracle and a seed. The first table does not say what hung.
        let caught = word.contains("::") || word.contains(" at ") || word == "hangs";
        escaped.or_else(|| caught.then(|| Self::Caught(word.to_owned())))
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

/// What one table holds, or the shards of a sample together, and how many mutations were drawn, if they say so.
pub(crate) fn load_shards(paths: &[PathBuf]) -> Result<(Table, Option<usize>), String> {
    let texts = paths.iter().map(|path| Ok((path.as_path(), files::read(path)?)));
    join(&texts.collect::<Result<Vec<_>, String>>()?)
}

fn join(shards: &[(&Path, String)]) -> Result<(Table, Option<usize>), String> {
    let (mut all, first) = (Table::new(), shards.first().and_then(|(_, text)| sample(text)));
    for (path, text) in shards {
        let wrong = |what: &str| format!("{}: {what}", path.display());
        if shards.len() > 1 && (first.is_none() || sample(text) != first) {
            return Err(wrong("it is not of one sample and build with the others; score it by itself"));
        }
        for (name, said) in parse(text, judged).map_err(|error| wrong(&error))? {
            if all.insert(name, said).is_some() {
                return Err(wrong("a table before it has the same mutations; name each shard once"));
            }
        }
        if first.as_ref().is_some_and(|sample| all.len() > sample.size) {
            return Err(wrong("there are more mutations than were drawn; score each sample by itself"));
        }
    }
    Ok((all, first.map(|sample| sample.size)))
}

/// The sample of which a table is the whole or a shard, and who judged it.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Sample {
    draw: String,
    /// How many mutations it has.
    size: usize,
    build: String,
}

/// What the first line of a table says, if it says that.
fn sample(text: &str) -> Option<Sample> {
    let after = |word: &str| text.lines().next()?.split(' ').skip_while(|it| *it != word).nth(1).map(str::to_owned);
    Some(Sample { draw: after("--draw")?, size: after("--sample")?.parse().ok()?, build: after("build")? })
}

/// The equivalent mutations of a workspace, with their reasons. Fails if the line of one is not in its file as often as it was: of several
/// that are alike, another may be meant now.
pub(crate) fn equivalent(workspace: &Path) -> Result<BTreeMap<Name, String>, String> {
    let path = workspace.join("sim/mutate/equivalent.tsv");
    let excuse = |said: &[&str]| match said {
        [lines, reason] if !reason.is_empty() => Some((lines.parse::<usize>().ok()?, (*reason).to_owned())),
        _ => None,
    };
    let all = parse(&files::read(&path)?, excuse).map_err(|error| format!("{}: {error}", path.display()))?;
    for (Name { file, code, .. }, (then, _)) in &all {
        let source = files::read(&workspace.join("core/src").join(file))?;
        let now = source.lines().filter(|line| line.trim() == code).count();
        if now != *then {
            let path = path.display();
            return Err(format!("{path} is stale: {file} has {now} lines `{code}`, not {then}; take its mutation out"));
        }
    }
    Ok(all.into_iter().map(|(name, (_, reason))| (name, reason)).collect())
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
    let mut all = BTreeMap::new();
    for (line, at) in text.split_inclusive('\n').zip(1..).filter(|(line, _)| !line.starts_with(['#', '\n'])) {
        let (name, said) = entry(line).ok_or_else(|| format!("line {at} is cut or was edited; take it out"))?;
        if all.insert(name, said).is_some() {
            return Err(format!("line {at} is of a mutation that an earlier line has; take one out"));
        }
    }
    Ok(all)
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
        for wrong in [&text[..text.len() - 2], &text.replace("- unmet", "- met"), &text.replace("- unmet", "unmet")] {
            assert!(parse(wrong, judged).unwrap_err().starts_with("line 2"));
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
        for (texts, why) in [
            (vec![shard(head, &[1]), shard(&head.replace(" a ", " b "), &[2])], "not of one sample"),
            (vec![shard(head, &[1]), shard(&head.replace('7', "8"), &[2])], "not of one sample"),
            (vec![shard("", &[1]), shard("", &[2])], "not of one sample"),
            (vec![shard(head, &[1]), shard(head, &[1])], "each shard once"),
            (vec![shard(head, &[1, 1])], "line 3"),
            (vec![shard(head, &[1, 2, 3])], "more mutations than were drawn"),
        ] {
            assert!(joined(&texts).is_err_and(|error| error.contains(why)), "{texts:?}");
        }
    }

    #[test]
    fn an_excuse_goes_stale_when_one_of_several_lines_that_are_alike_changes() {
        let workspace = std::env::temp_dir().join(format!("tidelog-excuses-{}", std::process::id()));
        let put = |file: &str, text: &str| {
            let path = workspace.join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };
        put("sim/mutate/equivalent.tsv", "a.rs\tgo();: left out\t2\t2\tit has gone already\tgo();\n");
        put("core/src/a.rs", "go();\ngo();\n");
        assert_eq!(equivalent(&workspace).map(|all| all.len()), Ok(1));
        put("core/src/a.rs", "stay();\ngo();\n");
        assert!(equivalent(&workspace).unwrap_err().contains("is stale"));
        std::fs::remove_dir_all(workspace).unwrap();
    }

    #[test]
    fn no_equivalent_mutation_is_stale() {
        equivalent(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")).unwrap();
    }
}
