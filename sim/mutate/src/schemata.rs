//! A copy of the broker in which all mutations are compiled in, each behind a number that is selected at run time (mutant schemata: Untch,
//! Offutt and Harrold 1993).

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::files::{read, workspace, write};
use crate::sites::{self, Site};
use crate::table::Name;

/// The rooms of the core whose mutations count: what brokers decide.
pub(crate) const ROOMS: [&str; 10] =
    ["raft", "journal", "log", "partition", "replica", "requests", "cluster", "formation", "controller", "broker"];

/// Files that only checks run.
const ASIDE: [&str; 3] = ["check.rs", "audit.rs", "scrub.rs"];

/// The variable that selects a mutation in every program of the copy.
pub(crate) const SELECT: &str = "TIDELOG_MUTATION";

/// Packages of the copy.
const PACKAGES: [&str; 3] = ["core", "properties", "sim"];

/// How often what does not compile is taken out.
const ROUNDS: usize = 60;

const SWITCH: &str = include_str!("../switch.rs");

/// A change of one place.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Mutation {
    /// What selects it in the copy.
    pub(crate) number: u32,
    pub(crate) line: usize,
    pub(crate) name: Name,
}

/// A source file with its sites.
struct Source {
    file: String,
    text: String,
    sites: Vec<Site>,
    /// Where each site stands in the copy.
    places: Vec<Range<usize>>,
}

/// The copy.
pub(crate) struct Copy {
    /// Its workspace.
    pub(crate) dir: PathBuf,
    pub(crate) mutations: Vec<Mutation>,
}

impl Copy {
    /// Makes it in a directory of its own, from the workspace at `from`, and leaves out what does not compile.
    pub(crate) fn make(from: &Path, dir: &Path) -> Result<Self, String> {
        copy_workspace(from, dir)?;
        let dir = &dir.canonicalize().map_err(|error| format!("{}: {error}", dir.display()))?;
        let mut sources = sources(&from.join("core/src"))?;
        let core = dir.join("core/src");
        let lib = read(&core.join("lib.rs"))?;
        write(&core.join("lib.rs"), &format!("{lib}\nmod mutation;\n"))?;
        write(&core.join("mutation.rs"), SWITCH)?;
        for round in 1..=ROUNDS {
            let mutations = put(&mut sources, &core)?;
            let complaints = check(dir)?;
            if complaints.is_empty() {
                return Ok(Self { dir: dir.to_owned(), mutations });
            }
            let before: usize = sources.iter().map(|source| source.sites.len()).sum();
            take_out(&mut sources, &complaints)?;
            let after: usize = sources.iter().map(|source| source.sites.len()).sum();
            eprintln!("round {round}: {} errors, {} of {before} places taken out", complaints.len(), before - after);
        }
        Err(format!("the copy does not compile after {ROUNDS} rounds"))
    }
}

/// Files below a directory, in order of their names.
fn files(dir: &Path) -> Result<Vec<PathBuf>, String> {
    let told = |error: std::io::Error| format!("{}: {error}", dir.display());
    let mut found = Vec::new();
    let mut entries: Vec<_> = fs::read_dir(dir).map_err(told)?.collect::<Result<_, _>>().map_err(told)?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        match entry.file_type().map_err(told)?.is_dir() {
            true => found.extend(files(&entry.path())?),
            false => found.push(entry.path()),
        }
    }
    Ok(found)
}

fn copy_workspace(from: &Path, dir: &Path) -> Result<(), String> {
    workspace(from)?;
    let mark = dir.join("mutated");
    if !mark.exists() && fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(format!("{} holds something else than a mutated copy: name another directory", dir.display()));
    }
    fs::create_dir_all(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
    write(&mark, "Made by tidelog-mutate, and made anew by it.\n")?;
    // A test of the core reads the documents.
    for package in PACKAGES.into_iter().chain(["docs"]) {
        if dir.join(package).exists() {
            fs::remove_dir_all(dir.join(package)).map_err(|error| format!("{}: {error}", dir.display()))?;
        }
        for file in files(&from.join(package))? {
            let below = file.strip_prefix(from).map_err(|error| error.to_string())?;
            let to = dir.join(below);
            let told = |error: std::io::Error| format!("{}: {error}", to.display());
            fs::create_dir_all(to.parent().unwrap_or(dir)).map_err(told)?;
            fs::copy(&file, &to).map_err(told)?;
        }
    }
    let members = PACKAGES.map(|package| format!("\"{package}\"")).join(", ");
    let line = |line: &str| match line.split_once(" = ") {
        Some((key @ ("members" | "default-members"), _)) => format!("{key} = [{members}]\n"),
        _ => format!("{line}\n"),
    };
    let manifest: String = read(&from.join("Cargo.toml"))?.lines().map(line).collect();
    // Built once, run for hours; but with one unit for each crate the core alone would take a quarter of an hour.
    let manifest = manifest.replace("codegen-units = 1\n", "codegen-units = 16\n");
    let manifest = manifest.replace("debug = \"line-tables-only\"\n", "");
    write(&dir.join("Cargo.toml"), &manifest)?;
    write(&dir.join("Cargo.lock"), &read(&from.join("Cargo.lock"))?)
}

fn sources(core: &Path) -> Result<Vec<Source>, String> {
    let mut sources = Vec::new();
    let mut tests = BTreeSet::new();
    for room in ROOMS {
        let module = core.join(format!("{room}.rs"));
        let paths = if module.exists() { vec![module] } else { files(&core.join(room))? };
        for path in paths.into_iter().filter(|path| !ASIDE.iter().any(|aside| path.ends_with(aside))) {
            let text = read(&path)?;
            let found = sites::find(&text).map_err(|error| format!("{}: {error}", path.display()))?;
            let beside = path.parent().unwrap_or(core);
            tests.extend(found.tests.iter().map(|module| beside.join(format!("{module}.rs"))));
            let file = path.strip_prefix(core).unwrap_or(&path).display().to_string();
            sources.push(Source { file, text, sites: found.sites, places: Vec::new() });
        }
    }
    sources.retain(|source| !tests.contains(&core.join(&source.file)));
    Ok(sources)
}

/// Writes all files of the copy, and numbers their mutations.
fn put(sources: &mut [Source], core: &Path) -> Result<Vec<Mutation>, String> {
    let mut mutations = Vec::new();
    for source in sources {
        let first = mutations.len() as u32;
        let mut number = first;
        let mut numbers = Vec::new();
        let mut alike = BTreeMap::new();
        for site in &source.sites {
            numbers.push(number);
            for way in &site.ways {
                let code = source.text.lines().nth(site.line - 1).unwrap_or_default().trim().to_owned();
                let piece: String = source.text[site.range.clone()].split_whitespace().collect::<Vec<_>>().join(" ");
                let piece = piece.chars().take(60).collect::<String>();
                let change = format!("{piece}: {way}");
                let file = source.file.clone();
                let nth = *alike.entry((change.clone(), code.clone())).and_modify(|nth| *nth += 1).or_insert(1);
                mutations.push(Mutation { number, line: site.line, name: Name { file, change, nth, code } });
                number += 1;
            }
        }
        let (text, places) = patched(&source.text, &source.sites, &numbers);
        source.places = places;
        write(&core.join(&source.file), &text)?;
    }
    Ok(mutations)
}

/// A file with the patches of its sites, and where each site stands in it.
fn patched(text: &str, sites: &[Site], numbers: &[u32]) -> (String, Vec<Range<usize>>) {
    let mut patches: Vec<_> =
        sites.iter().enumerate().flat_map(|(nth, site)| site.patches.iter().map(move |patch| (nth, patch))).collect();
    // What is around is opened first and closed last.
    patches.sort_by_key(|(nth, patch)| {
        let size = sites[*nth].range.len() as i64;
        let order = match patch.side {
            sites::Side::Close => (size, -(*nth as i64)),
            sites::Side::Open | sites::Side::Instead => (-size, *nth as i64),
        };
        (patch.at.start, patch.side, order)
    });
    let mut out = String::with_capacity(text.len() * 3);
    let mut places: Vec<Option<Range<usize>>> = vec![None; sites.len()];
    let mut at = 0;
    for (nth, patch) in patches {
        out.push_str(&text[at..patch.at.start]);
        let start = places[nth].as_ref().map_or(out.len(), |place| place.start);
        let ways = 0..sites[nth].ways.len();
        let text = ways.fold(patch.text.clone(), |text, way| {
            text.replace(&format!("${way}"), &format!("{}", numbers[nth] + way as u32))
        });
        out.push_str(&text);
        places[nth] = Some(start..out.len());
        at = patch.at.end;
    }
    out.push_str(&text[at..]);
    (out, places.into_iter().map(Option::unwrap_or_default).collect())
}

/// Where the compiler complains: for each error its places, the most telling first.
type Complaint = Vec<(String, Range<usize>)>;

fn check(dir: &Path) -> Result<Vec<Complaint>, String> {
    let mut cargo = Command::new("cargo");
    cargo.args(["check", "--release", "--package", "tidelog-core", "--message-format", "json"]);
    cargo.current_dir(dir).env("RUSTFLAGS", "--cap-lints=allow").stderr(Stdio::null());
    let output = cargo.output().map_err(|error| format!("cargo: {error}"))?;
    let mut complaints = Vec::new();
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        let Ok(message) = serde_json::from_str::<Value>(line) else { continue };
        let message = &message["message"];
        if message["level"] == "error" && message["spans"].as_array().is_some_and(|spans| !spans.is_empty()) {
            complaints.push(complaint(message));
        }
    }
    match output.status.success() || !complaints.is_empty() {
        true => Ok(complaints),
        false => Err(format!("the copy in {} can not be checked: run cargo check there", dir.display())),
    }
}

fn complaint(message: &Value) -> Complaint {
    let children = message["children"].as_array().into_iter().flatten();
    let spans =
        std::iter::once(message).chain(children).flat_map(|told| told["spans"].as_array().into_iter().flatten());
    let mut spans: Vec<&Value> = spans.collect();
    spans.sort_by_key(|span| span["is_primary"] != true);
    let place = |span: &&Value| {
        let file = span["file_name"].as_str()?.strip_prefix("core/src/")?.to_owned();
        Some((file, span["byte_start"].as_u64()? as usize..span["byte_end"].as_u64()? as usize))
    };
    spans.iter().filter_map(place).collect()
}

/// Takes out the innermost site around the first place of each complaint that has one.
fn take_out(sources: &mut [Source], complaints: &[Complaint]) -> Result<(), String> {
    let mut out: BTreeSet<(usize, usize)> = BTreeSet::new();
    for complaint in complaints {
        let around = |(file, at): &(String, Range<usize>)| {
            let source = sources.iter().position(|source| source.file == *file)?;
            let places = sources[source].places.iter().enumerate();
            let around = places.filter(|(_, place)| place.start <= at.start && at.end <= place.end);
            around.min_by_key(|(_, place)| place.len()).map(|(site, _)| (source, site))
        };
        if let Some(found) = complaint.iter().find_map(around) {
            out.insert(found);
            continue;
        }
        // What a statement used up is still there if it is left out: the cause stands between the places.
        let mut found = false;
        for (nth, source) in sources.iter().enumerate() {
            let here = || complaint.iter().filter(|(file, _)| *file == source.file).map(|(_, at)| at);
            let (start, end) = (here().map(|at| at.start).min(), here().map(|at| at.end).max());
            let between = |place: &Range<usize>| Some(place.end) > start && end.is_some_and(|end| place.start < end);
            let sites = source.places.iter().zip(&source.sites).enumerate();
            let sites = sites.filter(|(_, (place, site))| between(place) && site.ways == ["left out"]);
            for (site, _) in sites {
                out.insert((nth, site));
                found = true;
            }
        }
        if !found {
            return Err(format!("no mutation is the cause of an error at {complaint:?}"));
        }
    }
    for (source, site) in out.into_iter().rev() {
        sources[source].sites.remove(site);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patches_nest_as_the_code_does() {
        let text = "fn f(a: u8) -> Self { g(a < 5 && b); }";
        let found = sites::find(text).expect("it is Rust");
        let numbers: Vec<u32> = (0..).step_by(10).take(found.sites.len()).collect();
        let (text, places) = patched(text, &found.sites, &numbers);
        assert!(syn::parse_file(&text).is_ok(), "{text}");
        assert!(text.contains("if !crate::mutation::is(0) { g(((") && text.ends_with("; } }"), "{text}");
        assert_eq!(places.len(), found.sites.len());
        assert!(places.iter().all(|place| place.start < place.end));
    }
}
