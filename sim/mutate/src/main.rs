//! Mutation testing of the broker: a sample of changes that a machine makes to the core, each judged by the core's tests and by the
//! simulator. What neither notices is a hole in one of them, or changes nothing.
//!
//! ```text
//! cargo run --release -p tidelog-mutate -- build --dir /tmp/mutated
//! cargo run --release -p tidelog-mutate -- judge --dir /tmp/mutated --table table.tsv --jobs 2
//! cargo run --release -p tidelog-mutate -- score table.tsv
//! ```

mod files;
mod jobs;
mod judge;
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
use judge::Judges;
use schemata::{Copy, Mutation};
use table::{Judged, Name, Table};
use twox_hash::XxHash64;

/// Mutates the broker, and tells what notices.
#[derive(Debug, Parser)]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Makes a copy of the broker with all mutations, and the judges: a quarter of an hour.
    Build(Build),
    /// Judges a sample of mutations. What the table holds already is not judged again.
    Judge(Judge),
    /// Tells how many of a table each judge caught.
    Score(Score),
    /// Lists all mutations: number, place, how many tests and how many seeds meet it, change.
    List {
        /// Where the copy and the judges are.
        #[arg(long)]
        dir: PathBuf,
    },
    /// Judges the mutations of these numbers.
    Try(Try),
    /// Looks for a mutation that the seeds catch, and that escapes them all without an oracle or a kind of fault.
    Ablate(Ablate),
}

#[derive(Debug, clap::Args)]
struct Build {
    /// Where to make the copy: some GB.
    #[arg(long)]
    dir: PathBuf,
    /// The workspace.
    #[arg(long, default_value = ".")]
    from: PathBuf,
    /// The budget of each mutation: so many seeds from 1 on. Forty take about a minute of one core.
    #[arg(long, default_value_t = 40, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    seeds: u64,
    /// How many run at the same time.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
}

#[derive(Debug, clap::Args)]
struct Judge {
    /// Where the copy and the judges are.
    #[arg(long)]
    dir: PathBuf,
    /// Where what was judged is written, a line for each.
    #[arg(long)]
    table: PathBuf,
    /// How many mutations.
    #[arg(long, default_value_t = 400)]
    sample: usize,
    /// What draws the sample: the same draw of the same sources is the same run.
    #[arg(long, default_value = "1")]
    draw: String,
    /// How many are judged at the same time.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    /// Only each N-th of the sample, from the I-th on; the first is 0.
    #[arg(long, value_name = "I/N", default_value = "0/1", value_parser = shard)]
    shard: (usize, usize),
    /// Gives up after so many of the seeds that meet a mutation. The same command with more goes on from there.
    #[arg(long)]
    tries: Option<usize>,
}

#[derive(Debug, clap::Args)]
struct Try {
    /// Where the copy and the judges are.
    #[arg(long)]
    dir: PathBuf,
    /// As `list` and `judge` tell them.
    #[arg(required = true)]
    numbers: Vec<usize>,
    /// Gives up after so many of the seeds that meet a mutation.
    #[arg(long)]
    tries: Option<usize>,
}

#[derive(Debug, clap::Args)]
struct Ablate {
    /// Where the copy and the judges are.
    #[arg(long)]
    dir: PathBuf,
    /// The oracle or the kind of fault, as the simulator's `--without` takes it.
    name: String,
    /// The mutations to look at. Without any, those that no seed meets without the fault: first what most seeds meet with it.
    numbers: Vec<usize>,
    /// How many seeds run at the same time, to learn what they meet.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
}

#[derive(Debug, clap::Args)]
struct Score {
    /// What `judge` wrote: one table, or its shards.
    #[arg(required = true)]
    tables: Vec<PathBuf>,
    /// The workspace, which lists the equivalent mutations in sim/mutate/equivalent.tsv.
    #[arg(long, default_value = ".")]
    from: PathBuf,
}

fn shard(text: &str) -> Result<(usize, usize), String> {
    let numbers = text.split_once('/').and_then(|(nth, of)| Some((nth.parse().ok()?, of.parse().ok()?)));
    numbers
        .filter(|(nth, of)| nth < of)
        .ok_or_else(|| format!("there is no shard `{text}`; those of four are 0/4 to 3/4"))
}

fn main() -> ExitCode {
    let done = match Args::parse().command {
        Command::Build(build) => {
            Copy::make(&build.from, &build.dir).and_then(|copy| Judges::build(copy, build.seeds, build.jobs))
        }
        Command::Judge(judge) => sample(&judge),
        Command::Score(score) => tell(&score),
        Command::List { dir } => Judges::load(&dir).and_then(|judges| list(&judges)),
        Command::Try(args) => try_some(&args),
        Command::Ablate(args) => ablate(&args),
    };
    if let Err(error) = done {
        eprintln!("tidelog-mutate: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn say(text: &str) -> Result<(), String> {
    std::io::stdout().write_all(text.as_bytes()).map_err(|error| format!("standard output: {error}"))
}

fn say_judged(Mutation { number, line, name }: &Mutation, judged: &Judged) -> Result<(), String> {
    let (tests, simulator) = (judged.tests.word(), judged.simulator.word());
    say(&format!("{number}\t{}:{line}\t{tests}\t{simulator}\t{}\n", name.file, name.change))
}

/// Where a mutation stands in a draw. An edit elsewhere does not move it, so a sample stays mostly the same from commit to commit.
fn rank(draw: &str, Name { file, change, nth, code }: &Name) -> u64 {
    XxHash64::oneshot(0, format!("{draw}\n{file}\n{change}\n{nth}\n{code}").as_bytes())
}

/// Judges what was drawn, as far as the table does not hold it yet.
fn sample(args: &Judge) -> Result<(), String> {
    let judges = Judges::load(&args.dir)?;
    let mut drawn: Vec<&Mutation> = judges.mutations.iter().collect();
    drawn.sort_by_cached_key(|mutation| rank(&args.draw, &mutation.name));
    let drawn: Vec<_> = drawn.into_iter().take(args.sample).skip(args.shard.0).step_by(args.shard.1).collect();
    let _lock = files::lock(&args.table)?;
    let known = if args.table.exists() { table::load(&args.table)? } else { Table::new() };
    let (Judge { draw, sample, shard: (nth, of), .. }, build) = (args, judges.checksum()?);
    let head = format!("# --draw {draw} --sample {sample} --shard {nth}/{of}, by the build {build:016x}\n");
    if args.table.exists() && !files::read(&args.table)?.starts_with(&head) {
        return Err(format!("{} is of another sample, or of another build: name a new table", args.table.display()));
    }
    let table = Mutex::new(known.clone());
    let judge = |mutation: &&Mutation| {
        let before = known.get(&mutation.name);
        let mut judged = before.cloned().map_or_else(|| judges.test(mutation.number), Ok)?;
        judges.simulate(mutation.number, &mut judged, args.tries.unwrap_or(usize::MAX))?;
        if before == Some(&judged) {
            return Ok(());
        }
        let mut table = table.lock().map_err(|_| "another job ended badly")?;
        table.insert(mutation.name.clone(), judged.clone());
        files::write(&args.table, &(head.clone() + &table::print(&table)))?;
        say_judged(mutation, &judged)
    };
    jobs::map(&drawn, args.jobs, judge).map(drop)
}

fn numbered<'a>(judges: &'a Judges, numbers: &[usize]) -> Result<Vec<&'a Mutation>, String> {
    let unknown =
        |number| format!("there is no mutation {number} among the {}; `list` tells them", judges.mutations.len());
    numbers.iter().map(|number| judges.mutations.get(*number).ok_or_else(|| unknown(number))).collect()
}

fn try_some(args: &Try) -> Result<(), String> {
    let judges = Judges::load(&args.dir)?;
    for mutation in numbered(&judges, &args.numbers)? {
        let mut judged = judges.test(mutation.number)?;
        judges.simulate(mutation.number, &mut judged, args.tries.unwrap_or(usize::MAX))?;
        say_judged(mutation, &judged)?;
    }
    Ok(())
}

/// Tells of the first mutation that needs what is left out: where it is, how many seeds meet it with and without, and what catches it.
fn ablate(args: &Ablate) -> Result<(), String> {
    let judges = Judges::load(&args.dir)?;
    let mut candidates = numbered(&judges, &args.numbers)?;
    let without = judges.without(&args.name, args.jobs)?;
    let met = |mutation: &Mutation| [&judges, &without].map(|judges| judges.meeting(mutation.number)[1]);
    if candidates.is_empty() {
        candidates.extend(judges.mutations.iter().filter(|mutation| matches!(met(mutation), [with, 0] if with > 0)));
        candidates.sort_by_cached_key(|mutation| Reverse(met(mutation)));
    }
    for mutation @ Mutation { number, line, name } in &candidates {
        let caught = judges.verdict(*number)?;
        if caught.caught() && !without.verdict(*number)?.caught() {
            let ([with, without], by) = (met(mutation), caught.word());
            return say(&format!(
                "{}\t{number}\t{}:{line}\t{with}\t{without}\t{by}\t{}\n",
                args.name, name.file, name.change
            ));
        }
    }
    Err(format!("none of {} mutations needs `{}`; name others, or build with more seeds", candidates.len(), args.name))
}

fn list(judges: &Judges) -> Result<(), String> {
    judges.mutations.iter().try_for_each(|Mutation { number, line, name }| {
        let [tests, seeds] = judges.meeting(*number);
        say(&format!("{number}\t{}:{line}\t{tests}\t{seeds}\t{}\n", name.file, name.change))
    })
}

fn tell(args: &Score) -> Result<(), String> {
    let (all, drawn) = table::load_shards(&args.tables)?;
    if all.is_empty() {
        return Err("nothing was judged in these tables; `judge` fills one".to_owned());
    }
    let of = match drawn {
        Some(drawn) if all.len() < drawn => format!(" of {drawn}: a shard is missing, cut or not at its end"),
        _ => String::new(),
    };
    files::workspace(&args.from)?;
    say(&format!("{} mutations{of}\n{}", all.len(), score::score(&all, &table::equivalent(&args.from)?)))
}
