//! Compares the speed of two simulator builds on the same saved runs.
//!
//! In each round, OLD and NEW replay every file in `--draw` on one thread. They alternate file by file, and swap the
//! order each time, so that background load affects both equally. The output is the median, minimum and maximum over
//! the rounds of NEW / OLD for CPU time, wall time and broker steps. CPU time is user plus system time in 10 ms ticks,
//! which is accurate to about 0.1 % over a round. A build that takes more steps for the same run may be slower for that
//! reason alone.
//!
//! ```text
//! cargo build --release -p tidelog-sim
//! cargo run --release -p tidelog-benches --bin seed_speed -- ../before/tidelog-sim target/release/tidelog-sim
//! ```

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use clap::Parser;
use tidelog_benches::figures::load;
use tidelog_benches::node::require_optimized;

/// The unit of CPU times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// Compare the speed of two simulator builds on saved runs
#[derive(Debug, Parser)]
struct Args {
    /// Use this tidelog-sim executable as the baseline
    old: PathBuf,
    /// Compare this tidelog-sim executable with the baseline
    new: PathBuf,
    /// Replay the saved runs in this directory
    #[arg(long, default_value = "sim/draws/v1")]
    draw: PathBuf,
    /// Run this many rounds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rounds: u32,
    /// Replay only this many files, in name order [default: all]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    files: Option<u32>,
}

/// The totals of one build for a replay or a round.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    cpu: Duration,
    wall: Duration,
    steps: u64,
    /// Acknowledged records that were checked.
    acked: u64,
}

fn main() -> ExitCode {
    match compare(&Args::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("seed_speed: {error}");
            ExitCode::FAILURE
        }
    }
}

fn compare(args: &Args) -> Result<(), Box<dyn Error>> {
    require_optimized(&args.old)?;
    require_optimized(&args.new)?;
    let mut files: Vec<PathBuf> = fs::read_dir(&args.draw)
        .map_err(|error| format!("{}: {error}", args.draw.display()))?
        .map(|entry| Ok(entry?.path()))
        .collect::<std::io::Result<_>>()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "txt"));
    files.sort();
    files.truncate(args.files.map_or(usize::MAX, |files| files as usize));
    let Some(first) = files.first() else {
        return Err(format!("{} contains no saved runs (*.txt)", args.draw.display()).into());
    };
    println!("start: {}; {} files, {} rounds", load(), files.len(), args.rounds);
    // Warm the page cache with both executables.
    for program in [&args.old, &args.new] {
        replay(program, first)?;
    }
    let mut rounds: Vec<[Usage; 2]> = Vec::new();
    for round in 0..args.rounds as usize {
        let mut usage = [Usage::default(); 2];
        for (nth, file) in files.iter().enumerate() {
            let first = (nth + round) % 2;
            for which in [first, 1 - first] {
                let took = replay([&args.old, &args.new][which], file)?;
                usage[which].cpu += took.cpu;
                usage[which].wall += took.wall;
                usage[which].steps += took.steps;
                usage[which].acked += took.acked;
            }
        }
        let [old, new] = usage;
        let seconds = |span: Duration| span.as_secs_f64();
        println!(
            "round {}: old {:.2} s CPU, {:.2} s wall; new {:.2} s CPU, {:.2} s wall",
            round + 1,
            seconds(old.cpu),
            seconds(old.wall),
            seconds(new.cpu),
            seconds(new.wall)
        );
        rounds.push(usage);
    }
    println!("NEW / OLD          median       min       max");
    print_ratios("CPU time", &rounds, |usage| usage.cpu.as_secs_f64());
    print_ratios("wall time", &rounds, |usage| usage.wall.as_secs_f64());
    print_ratios("steps", &rounds, |usage| usage.steps as f64);
    for (which, name) in ["old", "new"].into_iter().enumerate() {
        let cpu: f64 = rounds.iter().map(|usage| usage[which].cpu.as_secs_f64()).sum();
        let acked: u64 = rounds.iter().map(|usage| usage[which].acked).sum();
        let (seeds, acked) = ((rounds.len() * files.len() * 60) as f64 / cpu, acked as f64 / cpu);
        println!(
            "{name}: {seeds:.1} seeds per minute on one core, {acked:.0} acknowledged records checked per \
                 CPU-second"
        );
    }
    println!("end: {}", load());
    Ok(())
}

fn print_ratios(label: &str, rounds: &[[Usage; 2]], of: impl Fn(&Usage) -> f64) {
    let mut ratios: Vec<f64> = rounds.iter().map(|[old, new]| of(new) / of(old)).collect();
    ratios.sort_by(f64::total_cmp);
    let median = (ratios[(ratios.len() - 1) / 2] + ratios[ratios.len() / 2]) / 2.0;
    println!("  {label:<15} {median:>7.4}   {:>7.4}   {:>7.4}", ratios[0], ratios[ratios.len() - 1]);
}

/// Replays a saved run. It must pass, because a run that ends early would distort the timing.
fn replay(program: &Path, file: &Path) -> Result<Usage, Box<dyn Error>> {
    let before = children_cpu_time()?;
    let started = Instant::now();
    let output = Command::new(program)
        .arg("replay")
        .arg(file)
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()
        .map_err(|error| format!("{}: {error}", program.display()))?;
    let wall = started.elapsed();
    let cpu = children_cpu_time()?.saturating_sub(before);
    let stdout = String::from_utf8_lossy(&output.stdout);
    if !output.status.success() {
        return Err(format!("{} replay {}: {}\n{stdout}", program.display(), file.display(), output.status).into());
    }
    let words: Vec<&str> = stdout.split_whitespace().collect();
    let count = |label: &str| {
        let pair = words.windows(2).find(|pair| pair[1].trim_end_matches(',') == label);
        let count = pair.and_then(|pair| pair[0].parse().ok());
        count.ok_or_else(|| format!("the output of {} has no count of {label}: {stdout}", program.display()))
    };
    Ok(Usage { cpu, wall, steps: count("steps")?, acked: count("records")? })
}

/// Returns the CPU time of all reaped children: fields 16 and 17 of `/proc/self/stat` (proc(5)).
fn children_cpu_time() -> Result<Duration, Box<dyn Error>> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    // The second field is the command name, which may contain spaces.
    let (_, fields) = stat.rsplit_once(')').ok_or("cannot parse /proc/self/stat")?;
    let ticks = fields.split_whitespace().skip(13).take(2).map(str::parse::<u32>).sum::<Result<u32, _>>()?;
    Ok(TICK * ticks)
}
