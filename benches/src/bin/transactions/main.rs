//! Measures transactions, and with `--kafka` repeats every measurement with Apache Kafka.
//!
//! `benches/README.md` describes the four parts. Only one cluster runs at a time.
//!
//! ```text
//! cargo build --release --bin tidelog
//! cargo run --release -p tidelog-benches --bin transactions -- target/release/tidelog --kafka DIR
//! ```

mod clients;
mod cluster;
mod state;

use std::error::Error;
use std::io;
use std::path::PathBuf;

use clap::{Parser, ValueEnum};
use tidelog_benches::figures::{load, median, spread};
use tidelog_benches::librdkafka::Python;
use tidelog_benches::node::System;

use crate::clients::Clients;
use crate::cluster::Cluster;

/// Measure transactions: commit rate, throughput, failover, memory and restart time
#[derive(Debug, Parser)]
struct Args {
    /// Benchmark this tidelog executable
    binary: PathBuf,
    /// Also measure Apache Kafka, and use its Java client; DIR holds the jars of the broker and its dependencies
    #[arg(long, value_name = "DIR")]
    kafka: Option<PathBuf>,
    /// Use the Java client from the jars in DIR [default: those of --kafka]
    #[arg(long, value_name = "DIR")]
    java: Option<PathBuf>,
    /// Run only these comma-separated parts
    #[arg(long, value_delimiter = ',', default_value = "rate,throughput,failover,state")]
    parts: Vec<Part>,
    /// Measure the rate and the throughput with these comma-separated numbers of brokers
    #[arg(long, value_delimiter = ',', default_value = "1,3", value_parser = clap::value_parser!(u32).range(1..=9))]
    brokers: Vec<u32>,
    /// Measure the rate with these comma-separated numbers of producers
    #[arg(long, value_delimiter = ',', default_value = "1,16", value_parser = clap::value_parser!(u32).range(1..=256))]
    producers: Vec<u32>,
    /// Measure each rate and throughput for this many seconds, after a warm-up of the same length
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=3_600))]
    seconds: u32,
    /// Repeat each rate, throughput and failover this many times
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    repeats: u32,
    /// Create this many transactional ids in the state part
    #[arg(long, default_value_t = 100_000)]
    ids: u64,
    /// Abort this many transactions in the state part
    #[arg(long, default_value_t = 1_000_000)]
    aborts: u64,
    /// Create the data directories here, on the disk to measure
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    dir: PathBuf,
    /// Run clients with this Python interpreter, which needs the confluent-kafka package
    #[arg(long, default_value = "python3")]
    python: PathBuf,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Part {
    /// Transactions of 10 records over 3 partitions per second
    Rate,
    /// Throughput with a commit every 100 ms, against an idempotent producer
    Throughput,
    /// The time to the next commit after the coordinator is killed
    Failover,
    /// Memory and restart time with many transactional ids and aborted transactions
    State,
}

/// The results, with one row for each measurement and one column for each system.
#[derive(Debug, Default)]
struct Results {
    rows: Vec<(String, [Vec<f64>; 2])>,
    column: usize,
}

impl Results {
    /// Adds a sample of the current system, and prints it as progress.
    fn add(&mut self, label: String, value: f64) {
        eprintln!("  {label}: {value:.2}");
        let row = self.rows.iter().position(|(other, _)| *other == label).unwrap_or_else(|| {
            self.rows.push((label, Default::default()));
            self.rows.len() - 1
        });
        self.rows[row].1[self.column].push(value);
    }

    fn print(&self) {
        println!("{:<64}{:>22}{:>22}{:>8}", "median (min-max)", "tidelog", "Kafka", "ratio");
        for (label, [ours, theirs]) in &self.rows {
            let ratio = median(ours).zip(median(theirs)).map(|(ours, theirs)| ours / theirs);
            println!("{label:<64}{:>22}{:>22}{:>8}", spread(ours), spread(theirs), spread(ratio.as_slice()));
        }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let args = Args::parse();
    let java = args.java.clone().or_else(|| args.kafka.clone());
    let clients = Clients::new(&args, Python::find(args.python.clone())?, java)?;
    let systems = [System::Tidelog(args.binary.clone())].into_iter().chain(args.kafka.clone().map(System::Kafka));
    let mut results = Results::default();
    println!("start: {}", load());
    let outcome = systems.enumerate().try_for_each(|(column, system)| {
        eprintln!("{system:?}");
        results.column = column;
        measure(&args, &system, &clients, &mut results)
    });
    results.print();
    println!("end: {}", load());
    Ok(outcome?)
}

fn measure(args: &Args, system: &System, clients: &Clients<'_>, results: &mut Results) -> io::Result<()> {
    let [rate, throughput, failover, state] =
        [Part::Rate, Part::Throughput, Part::Failover, Part::State].map(|part| args.parts.contains(&part));
    for &brokers in args.brokers.iter().filter(|_| rate || throughput) {
        let cluster = Cluster::start(system, &args.dir, brokers)?;
        if rate {
            clients.rate(&cluster, results)?;
        }
        if throughput {
            clients.throughput(&cluster, results)?;
        }
    }
    if failover {
        clients.failover(&mut Cluster::start(system, &args.dir, 3)?, results)?;
    }
    if state {
        state::measure(&mut Cluster::start(system, &args.dir, 1)?, args, results)?;
    }
    Ok(())
}
