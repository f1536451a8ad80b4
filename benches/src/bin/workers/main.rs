//! Measures distributed Connect workers: three workers with many tasks, and one exactly-once source. `--java` repeats
//! each part with Apache Kafka's workers. Every measurement gets its own tidelog broker.
//!
//! ```text
//! cargo build --release --bin tidelog
//! cargo run --release -p tidelog-benches --bin workers -- target/release/tidelog --java DIR
//! ```

mod cluster;
mod exactly_once;
mod tasks;

use std::io;
use std::path::PathBuf;

use clap::{Parser, ValueEnum};
use tidelog_benches::figures::load;
use tidelog_benches::node::System;

/// Measure distributed Connect workers: startup, failover, memory and exactly-once throughput
#[derive(Debug, Parser)]
struct Args {
    /// Run the broker and the workers from this tidelog executable
    binary: PathBuf,
    /// Also measure Apache Kafka's workers, using the Kafka Connect jars in this directory
    #[arg(long, value_name = "DIR")]
    java: Option<PathBuf>,
    /// Run only these comma-separated parts
    #[arg(long, value_delimiter = ',', default_value = "tasks,exactly-once")]
    parts: Vec<Part>,
    /// Run this many file sources on the three workers
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(3..=100_000))]
    tasks: u32,
    /// Create those sources through the REST API of running workers, instead of storing them before the start
    #[arg(long)]
    through_rest: bool,
    /// Enable exactly-once support for those sources too
    #[arg(long)]
    exactly_once_tasks: bool,
    /// Read this many MiB of 100-byte lines with the exactly-once source
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u64).range(8..=100_000))]
    mib: u64,
    /// Give up on a step after this many seconds
    #[arg(long, default_value_t = 900)]
    timeout: u64,
    /// Create the data directories here
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    dir: PathBuf,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Part {
    /// Start many tasks on three workers, leave them idle, and kill a worker
    Tasks,
    /// Read a large file with an exactly-once source
    ExactlyOnce,
}

fn main() -> io::Result<()> {
    let args = Args::parse();
    let systems: Vec<System> =
        [System::Tidelog(args.binary.clone())].into_iter().chain(args.java.clone().map(System::Kafka)).collect();
    for part in &args.parts {
        for system in &systems {
            println!("{system}, at {}:", load());
            match part {
                Part::Tasks => tasks::measure(&args, system)?,
                Part::ExactlyOnce => exactly_once::measure(&args, system)?,
            }
        }
    }
    println!("end: {}", load());
    Ok(())
}
