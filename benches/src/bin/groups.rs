//! Measures the cost of consumer groups, optionally against another broker in the same run.
//!
//! - *commits*: offset commits per second over `--connections` connections, each with 8 single-partition requests in
//!   flight.
//! - *heartbeats*: broker CPU time and response latency for `--groups` groups, first with one member each and then with
//!   ten. The members share 100 connections and send a heartbeat every 3 seconds. This is measured again while new
//!   groups of ten keep forming.
//! - *first record*: the time that `tidelog consume --group` takes to start, join a new group, read one record and
//!   exit, on a node with default settings.
//!
//! ```text
//! cargo build --release --bin tidelog
//! cargo run --release -p tidelog-benches --bin groups -- target/release/tidelog --peer 127.0.0.1:9092 --peer-process 4711
//! ```
//!
//! Configure the peer with `group.initial.rebalance.delay.ms=100`, which tidelog uses for the first two measurements.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use clap::Parser;
use tidelog_benches::client::{Client, base_offset};
use tidelog_benches::figures::{SUMMARY_HEAD, Spans, load, millis};
use tidelog_benches::members::{Member, await_coordinator, connect, form_group, send_heartbeats};
use tidelog_benches::node::{Node, Scratch, cpu, free_port};
use tidelog_benches::requests;
use tidelog_core::kafka::messages::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use tidelog_core::kafka::{RequestBody, ResponseBody};

const TOPIC: &str = "groups";
/// Commit requests in flight per connection.
const IN_FLIGHT: i32 = 8;
/// The number of connections that all members share.
const SHARED_CONNECTIONS: usize = 100;
const MEMBERS: usize = 10;
const HEARTBEAT: Duration = Duration::from_secs(3);

/// Measure offset commits, heartbeats and joining a consumer group
#[derive(Debug, Parser)]
struct Args {
    /// Benchmark this tidelog executable
    binary: PathBuf,
    /// Create the data directory here
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    dir: PathBuf,
    /// Run each measurement for this many seconds
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// Repeat the commit measurement this many times
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    repeats: u32,
    /// Commit offsets over this many connections
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    connections: u32,
    /// Send heartbeats for this many consumer groups
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(10..=100_000))]
    groups: u32,
    /// Also measure the broker at this address
    #[arg(long, value_name = "HOST:PORT", requires = "peer_process")]
    peer: Option<SocketAddr>,
    /// Read the peer's CPU time from this process id
    #[arg(long, value_name = "PID", requires = "peer")]
    peer_process: Option<u32>,
}

/// A broker to measure.
#[derive(Clone, Copy, Debug)]
struct Target {
    name: &'static str,
    address: SocketAddr,
    process: u32,
}

fn main() -> Result<(), Box<dyn Error>> {
    let args = Args::parse();
    println!("start: {}", load());
    let scratch = Scratch::new(&args.dir, "groups")?;
    first_record(&args.binary, &scratch.path().join("first"))?;
    let flags = ["--config", "group.initial.rebalance.delay.ms=100"].map(str::to_owned);
    let mut node = Node::start_with(&args.binary, &scratch.path().join("data"), free_port()?, &flags)?;
    node.ready()?;
    let ours = Target { name: "tidelog", address: node.address(), process: node.process() };
    let peer = args.peer.zip(args.peer_process);
    let peer = peer.map(|(address, process)| Target { name: "peer", address, process });
    let targets: Vec<Target> = [ours].into_iter().chain(peer).collect();
    for target in &targets {
        let mut client = Client::connect(target.address)?;
        client.create_topic(TOPIC, args.connections.cast_signed(), 1)?;
        await_coordinator(&mut client)?;
    }
    for _ in 0..args.repeats {
        for target in &targets {
            commits(target, &args)?;
        }
    }
    for members in [1, MEMBERS] {
        for target in &targets {
            heartbeats(target, members, &args)?;
        }
    }
    node.stop()?;
    println!("end: {}", load());
    Ok(())
}

fn first_record(binary: &Path, data: &Path) -> Result<(), Box<dyn Error>> {
    let mut node = Node::start(binary, data, free_port()?)?;
    node.ready()?;
    let mut client = Client::connect(node.address())?;
    client.create_topic(TOPIC, 1, 1)?;
    base_offset(&client.call(&requests::produce(TOPIC, 0, requests::batch(1, 1, 100)))?)?;
    let mut spans = Spans::default();
    for nth in 0..20 {
        let address = node.address().to_string();
        let group = format!("first-{nth}");
        let started = Instant::now();
        let status = Command::new(binary)
            .args([
                "consume",
                TOPIC,
                "--group",
                &group,
                "--from-beginning",
                "--max-messages",
                "1",
                "--bootstrap-server",
                &address,
            ])
            .stdout(Stdio::null())
            .status()?;
        spans.add(started.elapsed());
        if !status.success() {
            return Err(format!("the consumer exited with {status}").into());
        }
    }
    println!(
        "first record of a new group: median {} ms, max {} ms",
        millis(spans.clone().summary().p50),
        millis(spans.summary().max)
    );
    node.stop()?;
    Ok(())
}

fn commit(group: &str, partition: i32, offset: i64) -> RequestBody {
    let committed = OffsetCommitRequestPartition {
        partition_index: partition,
        committed_offset: offset,
        ..OffsetCommitRequestPartition::default()
    };
    let topic = OffsetCommitRequestTopic {
        name: TOPIC.to_owned(),
        partitions: vec![committed],
        ..OffsetCommitRequestTopic::default()
    };
    RequestBody::OffsetCommit(OffsetCommitRequest {
        group_id: group.to_owned(),
        generation_id: -1,
        topics: vec![topic],
        ..OffsetCommitRequest::default()
    })
}

fn commits(target: &Target, args: &Args) -> Result<(), Box<dyn Error>> {
    let before = cpu(target.process)?;
    let started = Instant::now();
    let end = started + Duration::from_secs(args.seconds);
    let committers: Vec<_> = (0..args.connections.cast_signed())
        .map(|nth| {
            let address = target.address;
            thread::spawn(move || committer(address, nth, end))
        })
        .collect();
    let mut spans = Spans::default();
    for committer in committers {
        spans.extend(committer.join().map_err(|_| "a client panicked")??);
    }
    let busy = cpu(target.process)?.saturating_sub(before);
    let summary = spans.summary();
    println!(
        "{}: {:.0} commits/s, {:.1} CPU-µs each, median {} ms, p99 {} ms",
        target.name,
        summary.count as f64 / started.elapsed().as_secs_f64(),
        busy.as_secs_f64() * 1e6 / summary.count as f64,
        millis(summary.p50),
        millis(summary.p99),
    );
    Ok(())
}

fn committer(address: SocketAddr, nth: i32, end: Instant) -> io::Result<Spans> {
    let mut client = Client::connect(address)?;
    let group = format!("commits-{nth}");
    let mut sent = std::collections::VecDeque::new();
    let (mut next, mut spans) = (0, Spans::default());
    loop {
        while sent.len() < IN_FLIGHT as usize && Instant::now() < end {
            let body = commit(&group, nth, i64::from(next));
            client.send(&requests::frame(&body, next))?;
            sent.push_back((requests::header(&body, next), Instant::now()));
            next += 1;
        }
        let Some((header, at)) = sent.pop_front() else { return Ok(spans) };
        match client.receive(&header)? {
            ResponseBody::OffsetCommit(done) if done.topics[0].partitions[0].error_code == 0 => spans.add(at.elapsed()),
            rejected => return Err(io::Error::other(format!("offset commit failed: {rejected:?}"))),
        }
    }
}

fn heartbeats(target: &Target, size: usize, args: &Args) -> Result<(), Box<dyn Error>> {
    // Each thread forms groups over its own connections. A member later sends heartbeats on the connection it joined
    // on.
    let started = Instant::now();
    let workers: Vec<_> = (0..SHARED_CONNECTIONS / MEMBERS)
        .map(|worker| {
            let (address, groups) = (target.address, args.groups as usize);
            thread::spawn(move || -> io::Result<Vec<(Client, Vec<Member>)>> {
                let mut clients = connect(address, MEMBERS)?;
                let mut members: Vec<Vec<Member>> = vec![Vec::new(); MEMBERS];
                for nth in (worker..groups).step_by(SHARED_CONNECTIONS / MEMBERS) {
                    let first = if size == MEMBERS { 0 } else { nth / (SHARED_CONNECTIONS / MEMBERS) % MEMBERS };
                    let joined = form_group(&format!("live-{size}-{nth}"), &mut clients[first..first + size])?;
                    joined.into_iter().zip(&mut members[first..]).for_each(|(member, all)| all.push(member));
                }
                Ok(clients.into_iter().zip(members).collect())
            })
        })
        .collect();
    let mut all = Vec::new();
    for worker in workers {
        all.extend(worker.join().map_err(|_| "a client panicked")??);
    }
    println!("{}: formed {} groups of {size} in {:.1} s", target.name, args.groups, started.elapsed().as_secs_f64());
    println!("                       {SUMMARY_HEAD}");
    for churn in [false, true] {
        let before = cpu(target.process)?;
        let started = Instant::now();
        let end = started + Duration::from_secs(args.seconds);
        let threads: Vec<_> = all
            .drain(..)
            .map(|(mut client, members)| {
                thread::spawn(move || {
                    send_heartbeats(&mut client, &members, HEARTBEAT, end).map(|spans| (client, members, spans))
                })
            })
            .collect();
        let mut rounds = 0;
        let mut churn_clients = connect(target.address, MEMBERS)?;
        while churn && Instant::now() < end {
            form_group(&format!("restless-{size}-{rounds}"), &mut churn_clients)?;
            rounds += 1;
        }
        let mut spans = Spans::default();
        for thread in threads {
            let (client, members, took) = thread.join().map_err(|_| "a client panicked")??;
            all.push((client, members));
            spans.extend(took);
        }
        let busy = cpu(target.process)?.saturating_sub(before).as_secs_f64() / started.elapsed().as_secs_f64();
        println!("{:<22} {}", if churn { "  while others join" } else { "heartbeats" }, spans.summary());
        println!(
            "  {:.1} % of a core{}",
            busy * 100.0,
            if churn { format!(", {rounds} groups joined") } else { String::new() }
        );
    }
    Ok(())
}
