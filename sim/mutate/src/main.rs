//! Mutation testing of the broker. A random sample of small source changes is run against the core's tests and the
//! simulator. A mutation that survives both either reveals a gap in the testing or is equivalent to the original code.
//!
//! ```text
//! cargo run --release -p tidelog-mutate -- build --dir /tmp/mutated
//! cargo run --release -p tidelog-mutate -- judge --dir /tmp/mutated --table table.tsv --jobs 2
//! cargo run --release -p tidelog-mutate -- score table.tsv
//! ```

mod equivalent;
mod files;
mod jobs;
mod runner;
mod schemata;
mod score;
mod sites;
mod table;

use std::cmp::Reverse;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Mutex;

use clap::{Parser, Subcommand};
use equivalent::Equivalent;
use runner::Runner;
use schemata::{MutatedCopy, Mutation};
use table::{Name, Table, Verdicts};
use twox_hash::XxHash64;

/// Measure how many mutations of the broker the tests and the simulator catch
#[derive(Debug, Parser)]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Build a copy of the workspace with all mutations compiled in, and record baselines (about 15 minutes)
    Build(Build),
    /// Test a random sample of mutations and write the results to a table; an existing table is resumed
    Judge(Judge),
    /// Show how many mutations in a table were caught, by module
    Score(Score),
    /// List all mutations: number, location, how many tests and seeds reach it, and the change
    List {
        /// Use the copy that `build` created in this directory
        #[arg(long)]
        dir: PathBuf,
    },
    /// Test individual mutations
    Try(Try),
    /// Find a mutation that the simulator catches only with a given oracle or kind of fault
    Ablate(Ablate),
}

#[derive(Debug, clap::Args)]
struct Build {
    /// Create the copy in this directory; it needs several GB
    #[arg(long)]
    dir: PathBuf,
    /// Copy the workspace at this path
    #[arg(long, default_value = ".")]
    from: PathBuf,
    /// Test mutations with seeds 1 to this number; 120 seeds take about one CPU-minute
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    seeds: u64,
    /// Run this many tests or seeds in parallel
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
}

#[derive(Debug, clap::Args)]
struct Judge {
    /// Use the copy that `build` created in this directory
    #[arg(long)]
    dir: PathBuf,
    /// Write the results to this file, one line per mutation
    #[arg(long)]
    table: PathBuf,
    /// Test this many mutations
    #[arg(long, default_value_t = 400)]
    sample: usize,
    /// Select the sample with this seed string; the same string and sources give the same sample
    #[arg(long, default_value = "1")]
    draw: String,
    /// Test this many mutations in parallel
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    /// Test only every Nth mutation of the sample, starting at index I (from 0)
    #[arg(long, value_name = "I/N", default_value = "0/1", value_parser = shard)]
    shard: (usize, usize),
    /// Stop after this many seeds per mutation; rerun with a higher number to continue
    #[arg(long)]
    tries: Option<usize>,
}

#[derive(Debug, clap::Args)]
struct Try {
    /// Use the copy that `build` created in this directory
    #[arg(long)]
    dir: PathBuf,
    /// Test the mutations with these numbers, as printed by `list` and `judge`
    #[arg(required = true)]
    numbers: Vec<usize>,
    /// Stop after this many seeds per mutation
    #[arg(long)]
    tries: Option<usize>,
}

#[derive(Debug, clap::Args)]
struct Ablate {
    /// Use the copy that `build` created in this directory
    #[arg(long)]
    dir: PathBuf,
    /// Disable this oracle or kind of fault, named as for `tidelog-sim run --without`
    name: String,
    /// Consider these mutations [default: those that no seed reaches without the fault, most often reached first]
    numbers: Vec<usize>,
    /// Run this many seeds in parallel while recording baselines
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
}

#[derive(Debug, clap::Args)]
struct Score {
    /// Score this table written by `judge`, or all shards of one sample
    #[arg(required = true)]
    tables: Vec<PathBuf>,
    /// Read the equivalent mutations from sim/mutate/equivalent.tsv in this workspace, unless the table has its own
    #[arg(long, default_value = ".")]
    from: PathBuf,
}

fn shard(text: &str) -> Result<(usize, usize), String> {
    let numbers = text.split_once('/').and_then(|(nth, of)| Some((nth.parse().ok()?, of.parse().ok()?)));
    numbers
        .filter(|(nth, of)| nth < of)
        .ok_or_else(|| format!("`{text}` is not a valid shard; use I/N with I < N, such as 0/4"))
}

fn main() -> ExitCode {
    let done = match Args::parse().command {
        Command::Build(build) => {
            MutatedCopy::create(&build.from, &build.dir).and_then(|copy| Runner::build(copy, build.seeds, build.jobs))
        }
        Command::Judge(judge) => sample(&judge),
        Command::Score(score) => print_score(&score),
        Command::List { dir } => Runner::load(&dir).and_then(|runner| list(&runner)),
        Command::Try(args) => try_mutations(&args),
        Command::Ablate(args) => ablate(&args),
    };
    if let Err(error) = done {
        eprintln!("tidelog-mutate: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn print(text: &str) -> Result<(), String> {
    std::io::stdout().write_all(text.as_bytes()).map_err(|error| format!("cannot write to stdout: {error}"))
}

fn print_result(Mutation { number, line, name }: &Mutation, verdicts: &Verdicts) -> Result<(), String> {
    let (tests, simulator) = (verdicts.tests.label(), verdicts.simulator.label());
    print(&format!("{number}\t{}:{line}\t{tests}\t{simulator}\t{}\n", name.file, name.change))
}

/// Returns a mutation's sort key in a sample. Edits to other lines do not change it, so a sample stays mostly stable
/// across commits.
fn rank(draw: &str, Name { file, change, nth, code }: &Name) -> u64 {
    XxHash64::oneshot(0, format!("{draw}\n{file}\n{change}\n{nth}\n{code}").as_bytes())
}

/// Tests the sampled mutations that the table does not cover yet.
fn sample(args: &Judge) -> Result<(), String> {
    let runner = Runner::load(&args.dir)?;
    let mut drawn: Vec<&Mutation> = runner.mutations.iter().collect();
    drawn.sort_by_cached_key(|mutation| rank(&args.draw, &mutation.name));
    let drawn: Vec<_> = drawn.into_iter().take(args.sample).skip(args.shard.0).step_by(args.shard.1).collect();
    let _lock = files::lock(&args.table)?;
    let known = if args.table.exists() { table::load(&args.table)? } else { Table::new() };
    let (Judge { draw, sample, shard: (nth, of), .. }, build) = (args, runner.checksum()?);
    let head = format!("# --draw {draw} --sample {sample} --shard {nth}/{of}, by the build {build:016x}\n");
    if args.table.exists() && !files::read(&args.table)?.starts_with(&head) {
        return Err(format!(
            "{} belongs to a different sample or build; pass a new file to --table",
            args.table.display()
        ));
    }
    let table = Mutex::new(known.clone());
    let test = |mutation: &&Mutation| {
        let before = known.get(&mutation.name);
        let mut verdicts = before.cloned().map_or_else(|| runner.test(mutation.number), Ok)?;
        runner.simulate(mutation.number, &mut verdicts, args.tries.unwrap_or(usize::MAX))?;
        if before == Some(&verdicts) {
            return Ok(());
        }
        let mut table = table.lock().map_err(|_| "another job panicked")?;
        table.insert(mutation.name.clone(), verdicts.clone());
        files::write(&args.table, &(head.clone() + &table::print(&table)))?;
        print_result(mutation, &verdicts)
    };
    jobs::map(&drawn, args.jobs, test).map(drop)
}

fn numbered<'a>(runner: &'a Runner, numbers: &[usize]) -> Result<Vec<&'a Mutation>, String> {
    let unknown = |number| {
        format!("mutation {number} does not exist; this build has {}, shown by `list`", runner.mutations.len())
    };
    numbers.iter().map(|number| runner.mutations.get(*number).ok_or_else(|| unknown(number))).collect()
}

fn try_mutations(args: &Try) -> Result<(), String> {
    let runner = Runner::load(&args.dir)?;
    for mutation in numbered(&runner, &args.numbers)? {
        let mut verdicts = runner.test(mutation.number)?;
        runner.simulate(mutation.number, &mut verdicts, args.tries.unwrap_or(usize::MAX))?;
        print_result(mutation, &verdicts)?;
    }
    Ok(())
}

/// Prints the first mutation that escapes when the oracle or fault is disabled: its location, how many seeds reach it
/// with and without, and what catches it.
fn ablate(args: &Ablate) -> Result<(), String> {
    let runner = Runner::load(&args.dir)?;
    let mut candidates = numbered(&runner, &args.numbers)?;
    let without = runner.without(&args.name, args.jobs)?;
    let reached = |mutation: &Mutation| [&runner, &without].map(|runner| runner.reach_counts(mutation.number)[1]);
    if candidates.is_empty() {
        candidates
            .extend(runner.mutations.iter().filter(|mutation| matches!(reached(mutation), [with, 0] if with > 0)));
        candidates.sort_by_cached_key(|mutation| Reverse(reached(mutation)));
    }
    for mutation @ Mutation { number, line, name } in &candidates {
        let caught = runner.verdict(*number)?;
        if caught.caught() && !without.verdict(*number)?.caught() {
            let ([with, without], by) = (reached(mutation), caught.label());
            return print(&format!(
                "{}\t{number}\t{}:{line}\t{with}\t{without}\t{by}\t{}\n",
                args.name, name.file, name.change
            ));
        }
    }
    Err(format!(
        "none of {} mutations is caught only with `{}`; try other mutations, or build with more seeds",
        candidates.len(),
        args.name
    ))
}

fn list(runner: &Runner) -> Result<(), String> {
    runner.mutations.iter().try_for_each(|Mutation { number, line, name }| {
        let [tests, seeds] = runner.reach_counts(*number);
        print(&format!("{number}\t{}:{line}\t{tests}\t{seeds}\t{}\n", name.file, name.change))
    })
}

fn print_score(args: &Score) -> Result<(), String> {
    let (all, drawn) = table::load_shards(&args.tables)?;
    if all.is_empty() {
        return Err("the tables contain no results; run `judge` first".to_owned());
    }
    let of = match drawn {
        Some(drawn) if all.len() < drawn => format!(" of {drawn}: a shard is missing, truncated or unfinished"),
        _ => String::new(),
    };
    let Equivalent { valid, stale } = equivalent::load(&args.tables, &args.from)?;
    for entry in &stale {
        eprintln!("stale entry: {entry}");
    }
    print(&format!("{} mutations{of}\n{}", all.len(), score::score(&all, &valid)))?;
    if !stale.is_empty() {
        let (count, total) = (stale.len(), stale.len() + valid.len());
        print(&format!(
            "{count} of {total} entries in {} are stale and were not counted as equivalent; update or delete them\n",
            equivalent::LIST
        ))?;
    }
    Ok(())
}
