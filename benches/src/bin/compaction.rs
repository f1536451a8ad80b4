//! Measures compaction speed, reading a compacted log, and the effect of compaction on produce latency.
//!
//! The benchmark writes records with random keys to an uncompacted topic, then enables compaction. It times how long
//! the log takes to shrink to about one record per key plus the active segment, and then reads the result three times.
//! `--peer` repeats this on another broker.
//!
//! With `--beside N`, tidelog compacts N more logs while 64 KiB Produce requests go to another topic at half of its
//! maximum rate. After each, the same number of requests is sent without compaction, as a baseline.
//!
//! ```text
//! cargo build --release --bin tidelog
//! cargo run --release -p tidelog-benches --bin compaction -- target/release/tidelog --peer 127.0.0.1:9092
//! cargo run --release -p tidelog-benches --bin compaction -- target/release/tidelog --beside 5
//! ```
//!
//! Configure the peer with `log.cleaner.backoff.ms=100`, to match the check interval used for tidelog.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Parser;
use tidelog_benches::client::{Client, base_offset};
use tidelog_benches::figures::{load, millis, ratio};
use tidelog_benches::node::{Node, Scratch, free_port};
use tidelog_benches::{requests, steady};
use tidelog_core::kafka::batch::{Builder, Header};
use tidelog_core::kafka::messages::{
    DescribeLogDirsRequest, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResource, IncrementalAlterableConfig,
};
use tidelog_core::kafka::{RequestBody, ResponseBody};
use tidelog_core::rng::Rng;
use tidelog_core::time::Timestamp;

const TOPIC: &str = "compaction";
/// Kafka's config resource type for topics.
const TOPIC_RESOURCE: i8 = 2;
const SEGMENT_BYTES: u64 = 100 * 1024 * 1024;
const BATCH_RECORDS: u64 = 5_000;
const TIMEOUT: Duration = Duration::from_secs(600);
const READ_PASSES: usize = 3;
/// A consumer's default `max.partition.fetch.bytes`.
const FETCH_BYTES: i32 = 1024 * 1024;
/// The topic that receives writes during compaction.
const BUSY: &str = "busy";
const REQUEST_BYTES: usize = 64 * 1024;
/// The number of requests used to measure the maximum produce rate.
const CALIBRATION_REQUESTS: u32 = 20_000;

/// Measure log compaction
#[derive(Debug, Parser)]
struct Args {
    /// Benchmark this tidelog executable
    binary: PathBuf,
    /// Create the data directory here
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    dir: PathBuf,
    /// Write this many records
    #[arg(long, default_value_t = 10_000_000, value_parser = clap::value_parser!(u64).range(1_000_000..))]
    records: u64,
    /// Use this many distinct keys
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    keys: u64,
    /// Write records of about this many bytes
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(30..=10_000))]
    bytes: u64,
    /// Also measure the broker at this address
    #[arg(long, value_name = "HOST:PORT")]
    peer: Option<SocketAddr>,
    /// Run this many extra compactions while measuring produce latency
    #[arg(long, default_value_t = 0)]
    beside: u32,
}

fn main() -> Result<(), Box<dyn Error>> {
    let args = Args::parse();
    println!("start: {}", load());
    let scratch = Scratch::new(&args.dir, "compaction")?;
    let flags = ["--config", "log.retention.check.interval.ms=100"].map(str::to_owned);
    let mut node = Node::start_with(&args.binary, &scratch.path().join("data"), free_port()?, &flags)?;
    node.ready()?;
    let targets = [("tidelog", node.address())].into_iter().chain(args.peer.map(|peer| ("peer", peer)));
    for (name, address) in targets {
        let mut client = Client::connect(address)?;
        let written = write(&mut client, TOPIC, &args)?;
        let before = node.memory_mib()?.0;
        let (span, remaining) = compact(&mut client, TOPIC, &args)?;
        println!(
            "{name}: compacted {} MB in {:.1} s, {:.0} MB/s; {} MB remain",
            written / 1_000_000,
            span.as_secs_f64(),
            written as f64 / 1e6 / span.as_secs_f64(),
            remaining / 1_000_000,
        );
        if name == "tidelog" {
            println!("{name}: {} MiB resident before, {} MiB peak", before, node.memory_mib()?.1);
        }
        let mut rates = [0.0; READ_PASSES];
        for rate in &mut rates {
            let (span, bytes) = read(&mut client)?;
            *rate = bytes as f64 / 1e6 / span.as_secs_f64();
        }
        rates.sort_by(f64::total_cmp);
        println!("{name}: read the compacted log at {:.0} MB/s (median of {READ_PASSES})", rates[READ_PASSES / 2]);
    }
    if args.beside > 0 {
        beside(&node, &args)?;
    }
    node.stop()?;
    println!("end: {}", load());
    Ok(())
}

/// Creates and fills the topic. Returns the log size in bytes.
fn write(client: &mut Client, topic: &str, args: &Args) -> Result<u64, Box<dyn Error>> {
    client.create_topic(topic, 1, 1)?;
    set_config(client, topic, "segment.bytes", &SEGMENT_BYTES.to_string())?;
    // The records have old timestamps.
    set_config(client, topic, "retention.ms", "-1")?;
    let mut rng = Rng::stream(1, &[]);
    let value = vec![b'v'; usize::try_from(args.bytes.saturating_sub(20))?];
    for _ in 0..args.records / BATCH_RECORDS {
        let mut batch = Builder::new();
        for _ in 0..BATCH_RECORDS {
            let key = Bytes::from(format!("{:08}", rng.below(args.keys)));
            batch.push(Timestamp(1_700_000_000_000), Some(&key), Some(&value), &[]);
        }
        base_offset(&client.call(&requests::produce(topic, 0, batch.build()))?)?;
    }
    Ok(size(client, topic)?)
}

/// Enables compaction and waits for the log to shrink. Returns the time taken and the remaining size.
fn compact(client: &mut Client, topic: &str, args: &Args) -> Result<(Duration, u64), Box<dyn Error>> {
    let target_size = args.keys * (args.bytes + 10) * 11 / 10 + SEGMENT_BYTES;
    set_config(client, topic, "min.cleanable.dirty.ratio", "0.01")?;
    set_config(client, topic, "cleanup.policy", "compact")?;
    let started = Instant::now();
    loop {
        let size = size(client, topic)?;
        if size <= target_size {
            return Ok((started.elapsed(), size));
        }
        if started.elapsed() > TIMEOUT {
            return Err(
                format!("the log still has {size} bytes after {TIMEOUT:?}; expected at most {target_size}").into()
            );
        }
        thread::sleep(Duration::from_millis(50));
    }
}

fn set_config(client: &mut Client, topic: &str, name: &str, value: &str) -> io::Result<()> {
    let config =
        IncrementalAlterableConfig { name: name.to_owned(), config_operation: 0, value: Some(value.to_owned()) };
    let resource = IncrementalAlterConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: topic.to_owned(),
        configs: vec![config],
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    match client.call(&RequestBody::IncrementalAlterConfigs(request))? {
        ResponseBody::IncrementalAlterConfigs(response) if response.responses.iter().all(|it| it.error_code == 0) => {
            Ok(())
        }
        rejected => Err(io::Error::other(format!("cannot set {name}={value}: {rejected:?}"))),
    }
}

/// Returns the log size in bytes.
fn size(client: &mut Client, topic: &str) -> io::Result<u64> {
    let request = RequestBody::DescribeLogDirs(DescribeLogDirsRequest { topics: None });
    let ResponseBody::DescribeLogDirs(response) = client.call(&request)? else {
        return Err(io::Error::other("unexpected response type"));
    };
    let topics = response.results.iter().flat_map(|dir| &dir.topics).filter(|it| it.name == topic);
    let sizes = topics.flat_map(|topic| &topic.partitions).map(|partition| partition.partition_size);
    Ok(sizes.sum::<i64>().unsigned_abs())
}

/// Reads the whole log with a consumer's default fetch size. Returns the time taken and the bytes read.
fn read(client: &mut Client) -> Result<(Duration, usize), Box<dyn Error>> {
    let ResponseBody::ListOffsets(response) = client.call(&requests::end_offset(TOPIC))? else {
        return Err("unexpected response type".into());
    };
    let end = response.topics[0].partitions[0].offset;
    let started = Instant::now();
    let (mut offset, mut bytes) = (0, 0);
    while offset < end {
        let ResponseBody::Fetch(response) = client.call(&requests::fetch_many(TOPIC, 0, offset, FETCH_BYTES))? else {
            return Err("unexpected response type".into());
        };
        let partition = &response.responses[0].partitions[0];
        let records = partition.records.as_ref().map(|records| records.to_bytes()).unwrap_or_default();
        if partition.error_code != 0 || records.is_empty() {
            return Err(format!(
                "fetch returned no records at offset {offset} (end offset {end}): error {}",
                partition.error_code
            )
            .into());
        }
        bytes += records.len();
        let mut rest = &records[..];
        // The last batch may be truncated.
        while let Ok(header) = Header::read(rest)
            && header.total_bytes() <= rest.len()
        {
            offset = header.last_offset() + 1;
            rest = &rest[header.total_bytes()..];
        }
    }
    Ok((started.elapsed(), bytes))
}

/// Measures produce latency with and without concurrent compaction, alternating between the two.
fn beside(node: &Node, args: &Args) -> Result<(), Box<dyn Error>> {
    let mut client = Client::connect(node.address())?;
    client.create_topic(BUSY, 1, 1)?;
    set_config(&mut client, BUSY, "segment.bytes", &SEGMENT_BYTES.to_string())?;
    set_config(&mut client, BUSY, "retention.bytes", &(10 * SEGMENT_BYTES).to_string())?;
    let batch = requests::batch(1, requests::records_within(REQUEST_BYTES, 1_000), 1_000);
    let frames = [requests::frame(&requests::produce(BUSY, 0, batch), 0)];
    let mut writer = Client::connect(node.address())?;
    let started = Instant::now();
    steady::produce(&mut writer, &frames, started, u32::MAX, |nth| nth < CALIBRATION_REQUESTS)?;
    let rate = (f64::from(CALIBRATION_REQUESTS) / started.elapsed().as_secs_f64() / 2.0) as u32;
    println!(
        "producing at half of the maximum rate: {:.0} MB/s, {rate} requests/s",
        f64::from(rate) * frames[0].len() as f64 / 1e6
    );
    let (mut with, mut without) = (Vec::new(), Vec::new());
    for nth in 0..args.beside {
        let topic = format!("{TOPIC}-{nth}");
        let written = write(&mut client, &topic, args)?;
        let before = node.memory_mib()?.0;
        let finished = AtomicBool::new(false);
        let (steady, compacted) = thread::scope(|scope| {
            let steady = scope.spawn(|| {
                steady::produce(&mut writer, &frames, Instant::now(), rate, |_| !finished.load(Ordering::Relaxed))
            });
            let compacted = compact(&mut client, &topic, args).map_err(|error| error.to_string());
            finished.store(true, Ordering::Relaxed);
            (steady.join(), compacted)
        });
        let steady = steady.map_err(|_| "the writer panicked")??;
        let (span, _) = compacted?;
        let count = steady.count() as u32;
        let alone = steady::produce(&mut writer, &frames, Instant::now(), rate, |nth| nth < count)?;
        let (busy, alone) = (steady.summary(), alone.summary());
        println!(
            "{:.0} MB/s compacted, {before} MiB before, {} MiB peak; produce p50 {} ms, p99 {} ms; without \
                 compaction {} ms, {} ms",
            written as f64 / 1e6 / span.as_secs_f64(),
            node.memory_mib()?.1,
            millis(busy.p50),
            millis(busy.p99),
            millis(alone.p50),
            millis(alone.p99),
        );
        with.push(busy.p99);
        without.push(alone.p99);
    }
    with.sort();
    without.sort();
    println!("median p99 with / without compaction: {:.2}", ratio(with[with.len() / 2], without[without.len() / 2]));
    Ok(())
}
