//! Measures broker steps per second and simulator seeds per minute on one core.
//!
//! - *core steps/s*: runs three brokers in this thread with instant in-memory disks and an instant network. Each round
//!   produces one small batch to each of `--partitions` partitions, replicates it to all three brokers, and advances
//!   time by 1 ms. Only steps that emit an effect or event count. The rate is shown against total time, which includes
//!   the host's decoding, encoding and copying, and against the time inside `Broker::step`, which includes two clock
//!   reads per step.
//! - *seeds/min*: runs seeds of the simulator's default profile in this thread, starting at `--first-seed`. This
//!   includes scenario generation, faults, clients and checkers. Seeds that do not pass are listed.
//!
//! ```text
//! cargo run --release -p tidelog-benches --bin sim_rate -- --seeds 20
//! ```

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Parser;
use tidelog_benches::client::base_offset;
use tidelog_benches::cluster::InMemoryCluster;
use tidelog_benches::figures::load;
use tidelog_benches::requests;
use tidelog_core::broker::Settings;
use tidelog_core::time;
use tidelog_sim::{Options, Plan, Scenario, Verdict, World};

const TOPIC: &str = "steps";
const BROKERS: u32 = 3;

/// Measure broker steps per second and simulator seeds per minute
#[derive(Debug, Parser)]
struct Args {
    /// Run this many rounds of Produce requests
    #[arg(long, default_value_t = 20_000)]
    rounds: u64,
    /// Produce to this many partitions in each round
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(i32).range(1..=200))]
    partitions: i32,
    /// Put this many records in each batch
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    records: u64,
    /// Write records of this many bytes
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(16..))]
    record_bytes: u64,
    /// Run this many simulator seeds
    #[arg(long, default_value_t = 20)]
    seeds: u64,
    /// Start at this seed
    #[arg(long, default_value_t = 1)]
    first_seed: u64,
}

fn main() {
    let args = Args::parse();
    println!("start: {}", load());
    if args.rounds > 0 {
        // The simulation settings use tiny sizes, so that every limit is reached often.
        steps("server settings", &Settings::node(), &args);
        steps("simulation settings", &Settings::simulation(), &args);
    }
    if args.seeds > 0 {
        seeds(&args);
    }
    println!("end: {}", load());
}

fn steps(name: &str, settings: &Settings, args: &Args) {
    let mut cluster = InMemoryCluster::new(BROKERS, settings);
    let leaders = cluster.create_topic(TOPIC, args.partitions);
    let frames: Vec<Bytes> = (0..args.partitions)
        .map(|partition| {
            let batch = requests::batch(1, args.records, args.record_bytes as usize);
            Bytes::from(requests::frame(&requests::produce(TOPIC, partition, batch), 0)).slice(4..)
        })
        .collect();
    let mut spent = Duration::ZERO;
    // The first rounds are a warm-up.
    for round in 0..args.rounds + args.rounds / 10 {
        if round == args.rounds / 10 {
            cluster.take_counts();
            spent = Duration::ZERO;
        }
        let started = Instant::now();
        for (leader, frame) in leaders.iter().zip(&frames) {
            cluster.send(*leader, frame.clone());
        }
        cluster.settle();
        cluster.pass(time::Duration::from_millis(1));
        spent += started.elapsed();
        let response = cluster.last_response().expect("produce has a response");
        base_offset(response).expect("leaders do not change");
    }
    let total = cluster.take_counts();
    let produces = args.rounds * args.partitions as u64;
    println!(
        "{name}: {BROKERS} brokers, {} partitions, batches of {} x {} bytes",
        args.partitions, args.records, args.record_bytes
    );
    println!("  {:>9.0} core steps/s with output, by total time", total.changes as f64 / spent.as_secs_f64());
    println!(
        "  {:>9.0} core steps/s with output, by time inside Broker::step ({:.0} % of the total)",
        total.changes as f64 / total.inside.as_secs_f64(),
        100.0 * total.inside.as_secs_f64() / spent.as_secs_f64()
    );
    println!(
        "  {:>9.0} produces/s; {:.1} steps each, {:.1} with output; {} responses to {produces} requests",
        total.responses as f64 / spent.as_secs_f64(),
        total.steps as f64 / total.responses as f64,
        total.changes as f64 / total.responses as f64,
        total.responses,
    );
}

fn seeds(args: &Args) {
    let started = Instant::now();
    let (mut steps, mut virtual_micros, mut failed) = (0, 0, Vec::new());
    for seed in (0..args.seeds).map(|nth| args.first_seed.wrapping_add(nth)) {
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            let scenario = Scenario::draw(seed);
            let plan = Plan::draw(&scenario);
            let mut world = World::new(scenario, plan, Options::default());
            world.run();
            world.outcome()
        }));
        match outcome {
            Ok(outcome) => {
                steps += outcome.steps;
                virtual_micros += outcome.sim_micros;
                if outcome.verdict != Verdict::Pass {
                    failed.push(format!("{seed} {}", outcome.verdict.name()));
                }
            }
            Err(_) => failed.push(format!("{seed} {}", Verdict::Panic.name())),
        }
    }
    let spent = started.elapsed().as_secs_f64();
    println!("default simulator profile, {} seeds on one thread", args.seeds);
    println!(
        "  {:>9.1} seeds/min; {:.0} core steps/s with faults, clients and checkers; {:.1} virtual seconds per \
             second",
        args.seeds as f64 * 60.0 / spent,
        steps as f64 / spent,
        virtual_micros as f64 / 1e6 / spent
    );
    if !failed.is_empty() {
        println!("  did not pass: {}", failed.join(", "));
    }
}
