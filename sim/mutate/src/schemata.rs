//! Creates a copy of the workspace with all mutations compiled in, each selected by its number at run time (mutant
//! schemata: Untch, Offutt and Harrold 1993).

use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::files::{BROKER_SRC, read, workspace, write};
use crate::sites::{self, Site};
use crate::table::Name;

/// The broker modules that are mutated.
pub(crate) const MODULES: [&str; 10] =
    ["raft", "journal", "log", "partition", "replica", "requests", "cluster", "formation", "controller", "broker"];

/// Files that are not mutated, because they only check state.
const CHECK_FILES: [&str; 3] = ["check.rs", "audit.rs", "scrub.rs"];

/// The environment variable that selects a mutation.
pub(crate) const SELECT: &str = "TIDELOG_MUTATION";

/// The packages that are copied. The crates inside `core` become members as its path dependencies.
const PACKAGES: [&str; 5] = ["core", "node/html", "node/testkit", "properties", "sim"];

/// The maximum number of rounds of removing mutations that do not compile.
const ROUNDS: usize = 60;

const SWITCH: &str = include_str!("../switch.rs");

/// One change to one site.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Mutation {
    /// The number that selects this mutation in the copy.
    pub(crate) number: u32,
    pub(crate) line: usize,
    pub(crate) name: Name,
}

/// A source file with its sites.
struct Source {
    file: String,
    text: String,
    sites: Vec<Site>,
    /// The byte range of each site in the instrumented file.
    spans: Vec<Range<usize>>,
}

/// An instrumented copy of the workspace.
pub(crate) struct MutatedCopy {
    /// The root of the copy.
    pub(crate) dir: PathBuf,
    pub(crate) mutations: Vec<Mutation>,
}

impl MutatedCopy {
    /// Copies the workspace at `from` into `dir` and instruments it, dropping mutations that do not compile.
    pub(crate) fn create(from: &Path, dir: &Path) -> Result<Self, String> {
        copy_workspace(from, dir)?;
        let dir = &dir.canonicalize().map_err(|error| format!("{}: {error}", dir.display()))?;
        let mut sources = sources(&from.join(BROKER_SRC))?;
        let src = dir.join(BROKER_SRC);
        let lib = read(&src.join("lib.rs"))?;
        write(&src.join("lib.rs"), &format!("{lib}\nmod mutation;\n"))?;
        write(&src.join("mutation.rs"), SWITCH)?;
        for round in 1..=ROUNDS {
            let mutations = write_sources(&mut sources, &src)?;
            let compile_errors = check(dir)?;
            if compile_errors.is_empty() {
                return Ok(Self { dir: dir.to_owned(), mutations });
            }
            let before: usize = sources.iter().map(|source| source.sites.len()).sum();
            remove_failing_sites(&mut sources, &compile_errors)?;
            let after: usize = sources.iter().map(|source| source.sites.len()).sum();
            eprintln!("round {round}: {} errors, removed {} of {before} sites", compile_errors.len(), before - after);
        }
        Err(format!("the copy does not compile after {ROUNDS} rounds"))
    }
}

/// Lists the files under `dir` recursively, sorted by name.
fn files(dir: &Path) -> Result<Vec<PathBuf>, String> {
    let with_path = |error: std::io::Error| format!("{}: {error}", dir.display());
    let mut found = Vec::new();
    let mut entries: Vec<_> = fs::read_dir(dir).map_err(with_path)?.collect::<Result<_, _>>().map_err(with_path)?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        match entry.file_type().map_err(with_path)?.is_dir() {
            true => found.extend(files(&entry.path())?),
            false => found.push(entry.path()),
        }
    }
    Ok(found)
}

fn copy_workspace(from: &Path, dir: &Path) -> Result<(), String> {
    workspace(from)?;
    let marker = dir.join("mutated");
    if !marker.exists() && fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(format!(
            "{} is not empty and is not a mutated copy; pass another directory to --dir",
            dir.display()
        ));
    }
    fs::create_dir_all(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
    write(&marker, "Created by tidelog-mutate, which overwrites this directory on each build.\n")?;
    // One of the core's tests reads `docs`.
    for package in PACKAGES.into_iter().chain(["docs"]) {
        if dir.join(package).exists() {
            fs::remove_dir_all(dir.join(package)).map_err(|error| format!("{}: {error}", dir.display()))?;
        }
        for file in files(&from.join(package))? {
            let relative = file.strip_prefix(from).map_err(|error| error.to_string())?;
            let to = dir.join(relative);
            let with_path = |error: std::io::Error| format!("{}: {error}", to.display());
            fs::create_dir_all(to.parent().unwrap_or(dir)).map_err(with_path)?;
            fs::copy(&file, &to).map_err(with_path)?;
        }
    }
    write(&dir.join("Cargo.toml"), &manifest(&read(&from.join("Cargo.toml"))?))?;
    write(&dir.join("Cargo.lock"), &read(&from.join("Cargo.lock"))?)
}

/// Rewrites the workspace manifest for the copy.
fn manifest(original: &str) -> String {
    let members = PACKAGES.map(|package| format!("\"{package}\"")).join(", ");
    let mut manifest = String::new();
    let mut in_member_list = false;
    for line in original.lines() {
        if let Some((key @ ("members" | "default-members"), _)) = line.split_once(" = ") {
            manifest += &format!("{key} = [{members}]\n");
            in_member_list = true;
        }
        if in_member_list {
            in_member_list = !line.contains(']');
        } else {
            manifest += &format!("{line}\n");
        }
    }
    // With one codegen unit, compiling the instrumented broker alone would take about 15 minutes.
    manifest.replace("codegen-units = 1\n", "codegen-units = 16\n").replace("debug = \"line-tables-only\"\n", "")
}

fn sources(src: &Path) -> Result<Vec<Source>, String> {
    let mut sources = Vec::new();
    let mut tests: BTreeSet<PathBuf> = BTreeSet::new();
    for module_name in MODULES {
        let module = src.join(format!("{module_name}.rs"));
        let paths = if module.exists() { vec![module] } else { files(&src.join(module_name))? };
        for path in paths.into_iter().filter(|path| !CHECK_FILES.iter().any(|check_file| path.ends_with(check_file))) {
            let text = read(&path)?;
            let found = sites::find(&text).map_err(|error| format!("{}: {error}", path.display()))?;
            let parent = path.parent().unwrap_or(src);
            tests.extend(found.tests.iter().map(|module| parent.join(module)));
            let file = path.strip_prefix(src).unwrap_or(&path).display().to_string();
            sources.push(Source { file, text, sites: found.sites, spans: Vec::new() });
        }
    }
    // A test module is a file or a directory.
    sources.retain(|source| !src.join(&source.file).with_extension("").ancestors().any(|path| tests.contains(path)));
    Ok(sources)
}

/// Writes the instrumented files and numbers their mutations.
fn write_sources(sources: &mut [Source], src: &Path) -> Result<Vec<Mutation>, String> {
    let mut mutations = Vec::new();
    for source in sources {
        let mut numbers = Vec::new();
        for (site, names) in source.sites.iter().zip(sites::names(&source.file, &source.text, &source.sites)) {
            let first = mutations.len() as u32;
            numbers.push(first);
            mutations.extend((first..).zip(names).map(|(number, name)| Mutation { number, line: site.line, name }));
        }
        let (text, spans) = patched(&source.text, &source.sites, &numbers);
        source.spans = spans;
        write(&src.join(&source.file), &text)?;
    }
    Ok(mutations)
}

/// Applies the sites' patches to `text`. Also returns the byte range of each site in the result.
fn patched(text: &str, sites: &[Site], numbers: &[u32]) -> (String, Vec<Range<usize>>) {
    let mut patches: Vec<_> =
        sites.iter().enumerate().flat_map(|(nth, site)| site.patches.iter().map(move |patch| (nth, patch))).collect();
    // An enclosing site opens first and closes last.
    patches.sort_by_key(|(nth, patch)| {
        let size = sites[*nth].range.len() as i64;
        let order = match patch.side {
            sites::Side::Close => (size, -(*nth as i64)),
            sites::Side::Open | sites::Side::Instead => (-size, *nth as i64),
        };
        (patch.at.start, patch.side, order)
    });
    let mut out = String::with_capacity(text.len() * 3);
    let mut spans: Vec<Option<Range<usize>>> = vec![None; sites.len()];
    let mut at = 0;
    for (nth, patch) in patches {
        out.push_str(&text[at..patch.at.start]);
        let start = spans[nth].as_ref().map_or(out.len(), |span| span.start);
        let changes = 0..sites[nth].changes.len();
        let text = changes.fold(patch.text.clone(), |text, way| {
            text.replace(&format!("${way}"), &format!("{}", numbers[nth] + way as u32))
        });
        out.push_str(&text);
        spans[nth] = Some(start..out.len());
        at = patch.at.end;
    }
    out.push_str(&text[at..]);
    (out, spans.into_iter().map(Option::unwrap_or_default).collect())
}

/// The source spans of one compiler error, with the primary span first.
type CompileError = Vec<(String, Range<usize>)>;

fn check(dir: &Path) -> Result<Vec<CompileError>, String> {
    let mut cargo = Command::new("cargo");
    cargo.args(["check", "--release", "--package", "tidelog-broker", "--message-format", "json"]);
    cargo.current_dir(dir).env("RUSTFLAGS", "--cap-lints=allow").stderr(Stdio::null());
    let output = cargo.output().map_err(|error| format!("cargo: {error}"))?;
    let mut compile_errors = Vec::new();
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        let Ok(message) = serde_json::from_str::<Value>(line) else { continue };
        let message = &message["message"];
        if message["level"] == "error" && message["spans"].as_array().is_some_and(|spans| !spans.is_empty()) {
            compile_errors.push(compile_error(message));
        }
    }
    match output.status.success() || !compile_errors.is_empty() {
        true => Ok(compile_errors),
        false => {
            Err(format!("`cargo check` failed in {} without a compiler error; run it there to see why", dir.display()))
        }
    }
}

fn compile_error(message: &Value) -> CompileError {
    let children = message["children"].as_array().into_iter().flatten();
    let spans = std::iter::once(message)
        .chain(children)
        .flat_map(|diagnostic| diagnostic["spans"].as_array().into_iter().flatten());
    let mut spans: Vec<&Value> = spans.collect();
    spans.sort_by_key(|span| span["is_primary"] != true);
    let span = |span: &&Value| {
        let file = span["file_name"].as_str()?.strip_prefix(BROKER_SRC)?.strip_prefix('/')?.to_owned();
        Some((file, span["byte_start"].as_u64()? as usize..span["byte_end"].as_u64()? as usize))
    };
    spans.iter().filter_map(span).collect()
}

/// For each error, removes the innermost site around the first of its spans that lies within a site.
fn remove_failing_sites(sources: &mut [Source], compile_errors: &[CompileError]) -> Result<(), String> {
    let mut out: BTreeSet<(usize, usize)> = BTreeSet::new();
    for compile_error in compile_errors {
        let around = |(file, at): &(String, Range<usize>)| {
            let source = sources.iter().position(|source| source.file == *file)?;
            let spans = sources[source].spans.iter().enumerate();
            let around = spans.filter(|(_, span)| span.start <= at.start && at.end <= span.end);
            around.min_by_key(|(_, span)| span.len()).map(|(site, _)| (source, site))
        };
        if let Some(found) = compile_error.iter().find_map(around) {
            out.insert(found);
            continue;
        }
        // Deleting a statement can cause an ownership error elsewhere. Remove the deletions between the error's spans.
        let mut found = false;
        for (nth, source) in sources.iter().enumerate() {
            let here = || compile_error.iter().filter(|(file, _)| *file == source.file).map(|(_, at)| at);
            let (start, end) = (here().map(|at| at.start).min(), here().map(|at| at.end).max());
            let between = |span: &Range<usize>| Some(span.end) > start && end.is_some_and(|end| span.start < end);
            let sites = source.spans.iter().zip(&source.sites).enumerate();
            let sites = sites.filter(|(_, (span, site))| between(span) && site.changes == ["left out"]);
            for (site, _) in sites {
                out.insert((nth, site));
                found = true;
            }
        }
        if !found {
            return Err(format!(
                "the compiler error at {compile_error:?} is not caused by a mutation; check that the workspace \
                 compiles"
            ));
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
    fn this_workspace_can_be_copied_and_instrumented() {
        let from = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let scratch = tidelog_testkit::Scratch::new();
        let dir = scratch.join("copy");
        copy_workspace(&from, &dir).unwrap();
        let mut sources = sources(&from.join(BROKER_SRC)).unwrap();
        let mutations = write_sources(&mut sources, &dir.join(BROKER_SRC)).unwrap();
        let modules: BTreeSet<&str> = mutations.iter().map(|mutation| mutation.name.module()).collect();
        assert_eq!(modules, MODULES.into());
        assert!(!mutations.iter().any(|mutation| mutation.name.file.ends_with("tests.rs")));
        assert!(!mutations.iter().any(|mutation| mutation.name.file.contains("/tests/")));

        let mut cargo = tidelog_testkit::Command::new(env!("CARGO"));
        cargo.args(["metadata", "--offline", "--no-deps", "--format-version", "1"]);
        let output = cargo.current_dir(&dir).output();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
        for name in ["tidelog-broker", "tidelog-core", "tidelog-sim"] {
            assert!(metadata["packages"].as_array().unwrap().iter().any(|package| package["name"] == name), "{name}");
        }
    }

    #[test]
    fn patches_nest_as_the_code_does() {
        let text = "fn f(a: u8) -> Self { g(a < 5 && b); }";
        let found = sites::find(text).expect("valid Rust");
        let numbers: Vec<u32> = (0..).step_by(10).take(found.sites.len()).collect();
        let (text, spans) = patched(text, &found.sites, &numbers);
        assert!(syn::parse_file(&text).is_ok(), "{text}");
        assert!(text.contains("if !crate::mutation::is(0) { g(((") && text.ends_with("; } }"), "{text}");
        assert_eq!(spans.len(), found.sites.len());
        assert!(spans.iter().all(|span| span.start < span.end));
    }
}
