//! Measures the cost of idle partitions, and compares builds.
//!
//! For each executable, the benchmark starts an empty broker or cluster, creates partitions with a replica on every
//! broker, and then sends no requests. It prints a broker's CPU use and memory, and its time to become ready after all
//! brokers are killed with SIGKILL. For a cluster it prints the maximum over the brokers. Each further executable is
//! also shown as a ratio to the first.
//!
//! ```text
//! cargo build --release
//! cargo run --release -p tidelog-benches --bin idle -- ../before/tidelog target/release/tidelog
//! cargo run --release -p tidelog-benches --bin idle -- target/release/tidelog --brokers 3 --partitions 3000
//! cargo run --release -p tidelog-benches --bin idle -- target/release/tidelog --records --config log.retention.check.interval.ms=1000
//! ```

use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, SystemTime};

use clap::Parser;
use tidelog_benches::client::Client;
use tidelog_benches::figures::load;
use tidelog_benches::node::{Nodes, Scratch};
use tidelog_benches::requests;
use tidelog_core::kafka::ResponseBody;
use tidelog_core::kafka::batch::Builder;
use tidelog_core::time::Timestamp;

/// The maximum partition count of one topic.
const TOPIC_PARTITIONS: u32 = 1_000;
/// How long a broker gets to finish background work after the last change.
const SETTLE_TIME: Duration = Duration::from_secs(15);

/// Measure brokers with idle partitions
#[derive(Debug, Parser)]
struct Args {
    /// Benchmark these tidelog executables, comparing each with the first
    #[arg(required = true)]
    programs: Vec<PathBuf>,
    /// Create this many partitions
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    partitions: u32,
    /// Start this many brokers
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=9))]
    brokers: u32,
    /// Write one record to each partition, so that retention has something to check
    #[arg(long)]
    records: bool,
    /// Pass this setting to the brokers
    #[arg(long, value_name = "KEY=VALUE")]
    config: Vec<String>,
    /// Measure for this many seconds
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// Create the data directories here
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    dir: PathBuf,
}

/// The resource use of one broker.
#[derive(Clone, Copy, Debug)]
struct Cost {
    /// Percent of a core.
    core: f64,
    /// Resident memory in MiB.
    memory: f64,
    /// Seconds from restart to ready.
    restart: f64,
}

fn main() -> Result<(), Box<dyn Error>> {
    let args = Args::parse();
    println!("start: {}", load());
    let mut first = None;
    for program in &args.programs {
        let cost = measure(&args, program).map_err(|error| format!("{}: {error}", program.display()))?;
        println!(
            "{}: {:.2} % of a core, {:.0} MiB, ready {:.2} s after kill -9",
            program.display(),
            cost.core,
            cost.memory,
            cost.restart
        );
        let Some(before) = first.replace(first.unwrap_or(cost)) else { continue };
        println!(
            "  ratio to the first: CPU {:.3}, memory {:.2}, ready {:.2}",
            cost.core / before.core,
            cost.memory / before.memory,
            cost.restart / before.restart
        );
    }
    println!("end: {}", load());
    Ok(())
}

fn measure(args: &Args, program: &Path) -> io::Result<Cost> {
    let scratch = Scratch::new(&args.dir, "idle")?;
    let flags: Vec<String> = args.config.iter().flat_map(|config| ["--config".to_owned(), config.clone()]).collect();
    let Nodes(nodes) = Nodes::start(program, scratch.path(), args.brokers, &flags)?;
    let mut client = Client::connect(nodes[0].0.address())?;
    let mut remaining = args.partitions;
    while remaining > 0 {
        let count = remaining.min(TOPIC_PARTITIONS);
        let topic = format!("idle-{remaining}");
        client.create_topic(&topic, count.cast_signed(), args.brokers as i16)?;
        if args.records {
            write(&mut client, &topic, count)?;
        }
        remaining -= count;
    }
    drop(client);
    thread::sleep(SETTLE_TIME);
    let before: Vec<Duration> = nodes.iter().map(|(node, _)| node.cpu()).collect::<io::Result<_>>()?;
    thread::sleep(Duration::from_secs(args.seconds));
    let mut cost = Cost { core: 0.0, memory: 0.0, restart: 0.0 };
    for ((node, _), before) in nodes.iter().zip(before) {
        let busy = node.cpu()?.saturating_sub(before);
        cost.core = cost.core.max(busy.as_secs_f64() * 100.0 / args.seconds as f64);
        cost.memory = cost.memory.max(node.memory_mib()?.0 as f64);
    }
    let mut restarted = Vec::new();
    for (node, _) in nodes {
        restarted.push(node.start_again()?);
    }
    for node in &mut restarted {
        cost.restart = cost.restart.max(node.ready()?.as_secs_f64());
    }
    for node in restarted {
        node.stop()?;
    }
    Ok(cost)
}

/// Writes one record with the current timestamp to each partition.
fn write(client: &mut Client, topic: &str, partitions: u32) -> io::Result<()> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_err(io::Error::other)?;
    let mut batch = Builder::new();
    batch.push(Timestamp(now.as_millis() as i64), None, Some(b"idle"), &[]);
    let batch = batch.build();
    let ResponseBody::Produce(response) =
        client.call(&requests::produce_each(topic, (0..partitions).map(|_| batch.clone())))?
    else {
        return Err(io::Error::other("unexpected response type"));
    };
    let rejected = response.responses.iter().flat_map(|topic| &topic.partition_responses).find(|it| it.error_code != 0);
    rejected.map_or(Ok(()), |rejected| Err(io::Error::other(format!("produce failed: {rejected:?}"))))
}
