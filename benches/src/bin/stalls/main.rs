//! Measures how long large requests and periodic work hold up other clients, and compares builds.
//!
//! For each executable, the benchmark starts a node and builds ten times the usual state on it. It sends every list,
//! describe and delete request for all of that state, while a second client sends small requests and times them.
//!
//! ```text
//! cargo build --release
//! cargo run --release -p tidelog-benches --bin stalls -- target/release/tidelog
//! cargo run --release -p tidelog-benches --bin stalls -- ../before/tidelog target/release/tidelog --percent 20
//! ```

mod groups;
mod probe;
mod topics;

use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use clap::Parser;
use probe::{Measurement, Probe};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tidelog_benches::client::Client;
use tidelog_benches::figures::load;
use tidelog_benches::node::{Node, Scratch, free_port};
use tidelog_core::kafka::{RequestBody, ResponseBody};

/// The node's settings. Offset expiry runs often enough to be measured, and older builds accept a large group.
const SETTINGS: [&str; 3] =
    ["group.initial.rebalance.delay.ms=1000", "offsets.retention.check.interval.ms=20000", "group.max.size=100000"];
/// How long the probe keeps running after a request whose work continues in the background.
const BACKGROUND_TIME: Duration = Duration::from_secs(4);

/// Measure how long large requests hold up other clients
#[derive(Debug, Parser)]
struct Args {
    /// Benchmark these tidelog executables
    #[arg(required = true)]
    programs: Vec<PathBuf>,
    /// Build this percentage of 200,000 groups, 2 million offsets, 5,000 members and 10,000 partitions
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100))]
    percent: u32,
    /// Watch the idle node for this many seconds. Checkpoints and offset expiry start within 20
    #[arg(long, default_value_t = 25)]
    idle: u64,
    /// Create the data directories here
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    dir: PathBuf,
}

/// The size of the state.
#[derive(Clone, Copy, Debug)]
struct Scale {
    groups: usize,
    members: usize,
    partitions: i32,
}

/// A node under test, and the measurements taken so far.
struct Run {
    node: Node,
    client: Client,
    scale: Scale,
    rows: Vec<(&'static str, Measurement)>,
}

impl Run {
    /// Measures `work`, and then watches the node for `linger` more.
    fn measure<T>(
        &mut self,
        name: &'static str,
        linger: Duration,
        work: impl FnOnce(&mut Client) -> io::Result<T>,
    ) -> io::Result<T> {
        let probe = Probe::start(&self.node)?;
        let result = work(&mut self.client).map_err(|error| io::Error::other(format!("{name}: {error}")))?;
        self.rows.push((name, probe.finish(linger)?));
        Ok(result)
    }

    /// Measures one request. `successes` counts the items that succeeded, which must be `expected`.
    fn request(
        &mut self,
        name: &'static str,
        (body, linger): (RequestBody, Duration),
        expected: usize,
        successes: impl FnOnce(ResponseBody) -> Option<usize>,
    ) -> io::Result<()> {
        match successes(self.measure(name, linger, |client| client.call(&body))?) {
            Some(count) if count == expected => Ok(()),
            Some(count) => Err(io::Error::other(format!("{name}: {count} of {expected} items succeeded"))),
            None => Err(io::Error::other(format!("{name}: unexpected response type"))),
        }
    }

    /// Kills and restarts the node, and watches it while it takes over its groups.
    fn restart(self) -> io::Result<Self> {
        let before = self.node.memory_mib()?.1;
        let mut node = self.node.start_again()?;
        let (ready, after) = (node.ready()?, node.memory_mib()?.1);
        println!("  peak memory {before} MiB; ready {:.1} s after kill -9, with {after} MiB", ready.as_secs_f64());
        let mut run = Self { client: Client::connect(node.address())?, node, scale: self.scale, rows: self.rows };
        run.measure("coordinator takeover", BACKGROUND_TIME, |_| Ok(()))?;
        Ok(run)
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let args = Args::parse();
    // Each member of the large group has its own connection.
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    let percent = args.percent as usize;
    let scale = Scale { groups: 2_000 * percent, members: 50 * percent, partitions: 100 * percent as i32 };
    println!("start: {}; {scale:?}", load());
    let mut columns = Vec::new();
    for program in &args.programs {
        println!("{}", program.display());
        columns.push(measure(&args, program, scale).map_err(|error| format!("{}: {error}", program.display()))?);
    }
    println!("{:<38}{}", "milliseconds", Measurement::HEAD.repeat(columns.len()));
    for (at, (name, _)) in columns[0].iter().enumerate() {
        let cells: Vec<String> = columns.iter().map(|rows| rows[at].1.to_string()).collect();
        println!("{name:<38}{}", cells.concat());
    }
    println!("end: {}", load());
    Ok(())
}

fn measure(args: &Args, program: &Path, scale: Scale) -> io::Result<Vec<(&'static str, Measurement)>> {
    let scratch = Scratch::new(&args.dir, "stalls")?;
    let flags: Vec<String> = SETTINGS.iter().flat_map(|setting| ["--config", setting]).map(String::from).collect();
    let mut node = Node::start_with(program, &scratch.path().join("data"), free_port()?, &flags)?;
    node.ready()?;
    let mut run = Run { client: Client::connect(node.address())?, node, scale, rows: Vec::new() };
    topics::many_topics(&mut run)?;
    topics::many_partitions(&mut run)?;
    groups::large_group(&mut run)?;
    groups::many_groups(&mut run)?;
    run.measure("idle: checkpoints and offset expiry", Duration::ZERO, |_| {
        thread::sleep(Duration::from_secs(args.idle));
        Ok(())
    })?;
    let mut run = run.restart()?;
    groups::deletions(&mut run)?;
    topics::delete(&mut run, "DeleteTopics, one with its offsets", vec![topics::WIDE.to_owned()])?;
    Ok(run.rows)
}
