//! Measures how long a node that is killed under write load takes to serve its last acknowledged record again.
//!
//! For each size in `--gib`, the benchmark fills one partition of an empty node at full speed, using 1 MiB batches of 1
//! KiB records with `--window` requests in flight. It then kills the node with SIGKILL and restarts it immediately. The
//! time runs from the restart to the first successful Fetch of the last acknowledged offset. The first and last
//! acknowledged batches are then compared byte for byte with what was sent.
//!
//! This measures a process crash, not a machine crash: the page cache survives, and the disk may still be busy with
//! earlier writes.
//!
//! ```text
//! cargo build --release --bin tidelog
//! cargo run --release -p tidelog-benches --bin restart -- target/release/tidelog
//! ```

use std::collections::VecDeque;
use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Parser;
use tidelog_benches::client::{Client, produced};
use tidelog_benches::figures::{load, millis, ratio};
use tidelog_benches::node::{Node, Scratch, free_port};
use tidelog_benches::requests;
use tidelog_core::kafka::batch::{Check, views};
use tidelog_core::kafka::{ErrorCode, ResponseBody};

const TOPIC: &str = "restart";
const RECORD_BYTES: usize = 1024;
const BATCH_BYTES: usize = 1024 * 1024;
/// The number of distinct batches, which are sent round-robin.
const DISTINCT_BATCHES: u64 = 31;
const GIB: u64 = 1024 * 1024 * 1024;
/// The free space required for sizes above 1 GiB.
const FREE_BYTES_MIN: u64 = 30 * GIB;
/// Kafka's default `retry.backoff.ms`.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(300);

/// Measure recovery time after a node is killed under write load
#[derive(Debug, Parser)]
struct Args {
    /// Benchmark this tidelog executable
    binary: PathBuf,
    /// Create the data directories here
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    dir: PathBuf,
    /// Write this many GiB before the kill; give a comma-separated list to compare sizes
    #[arg(long, value_delimiter = ',', default_values_t = [1, 8])]
    gib: Vec<u64>,
    /// Keep this many requests in flight
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u64).range(1..=56))]
    window: u64,
}

fn main() -> Result<(), Box<dyn Error>> {
    let args = Args::parse();
    println!("start: {}", load());
    let mut times: Vec<(u64, Duration)> = Vec::new();
    for &gib in &args.gib {
        let space = rustix::fs::statvfs(&args.dir)?;
        let free = space.f_bavail.saturating_mul(space.f_frsize);
        if gib > 1 && free < FREE_BYTES_MIN {
            println!("{gib} GiB: skipped, because only {} GiB of disk space is free", free / GIB);
            continue;
        }
        times.push((gib, measure(&args, gib)?));
    }
    if let (Some(first), Some(last)) = (times.first(), times.last())
        && times.len() > 1
    {
        println!("recovery time with {} GiB / with {} GiB: {:.2}", last.0, first.0, ratio(last.1, first.1));
    }
    println!("end: {}", load());
    Ok(())
}

#[derive(Clone, Copy, Debug)]
struct AckedBatch {
    tag: u64,
    base_offset: i64,
}

/// Encoded Produce requests to send round-robin.
struct Batches {
    frames: Vec<Vec<u8>>,
    records: u64,
}

impl Batches {
    fn new() -> Self {
        let records = requests::records_within(BATCH_BYTES, RECORD_BYTES);
        let frame = |tag| {
            let batch = requests::batch(tag, records, RECORD_BYTES);
            requests::frame(&requests::produce(TOPIC, 0, batch), 0)
        };
        Self { frames: (0..DISTINCT_BATCHES).map(frame).collect(), records }
    }
}

fn measure(args: &Args, gib: u64) -> io::Result<Duration> {
    let scratch = Scratch::new(&args.dir, "restart")?;
    let data = scratch.path().join("data");
    let batches = Batches::new();
    let mut node = Node::start(&args.binary, &data, free_port()?)?;
    node.ready()?;
    let mut client = Client::connect(node.address())?;
    client.create_topic(TOPIC, 1, 1)?;

    let started = Instant::now();
    let busy = node.cpu()?;
    let filled = fill(&mut client, &batches, args.window, gib * GIB)?;
    let took = started.elapsed();
    let busy = node.cpu()?.saturating_sub(busy);
    let (now, peak) = node.memory_mib()?;
    let address = node.address();
    node.kill()?;
    println!(
        "{gib} GiB: filled at {:.0} MB/s, node {:.2} CPU-s per GB, {now} MiB resident ({peak} MiB peak), {} \
             requests rejected with a storage error; killed with {} in flight",
        filled.acknowledged as f64 / 1e6 / took.as_secs_f64(),
        busy.as_secs_f64() / (filled.acknowledged as f64 / 1e9),
        filled.rejected,
        args.window,
    );
    measure_recovery(&args.binary, &data, address, filled.last, &batches)
}

/// The result of [`fill`].
#[derive(Clone, Copy, Debug)]
struct Filled {
    last: AckedBatch,
    acknowledged: u64,
    rejected: u64,
}

/// Produces to partition 0 until `bytes` are acknowledged. Backs off when the broker returns a storage error.
fn fill(client: &mut Client, batches: &Batches, window: u64, bytes: u64) -> io::Result<Filled> {
    let header = requests::header(&requests::produce(TOPIC, 0, requests::batch(0, 1, 16)), 0);
    let mut in_flight: VecDeque<u64> = VecDeque::new();
    let (mut acknowledged, mut rejected, mut next) = (0, 0, 0);
    let mut send = |client: &mut Client, in_flight: &mut VecDeque<u64>| -> io::Result<()> {
        let tag = next % DISTINCT_BATCHES;
        client.send(&batches.frames[tag as usize])?;
        in_flight.push_back(tag);
        next += 1;
        Ok(())
    };
    for _ in 0..window {
        send(client, &mut in_flight)?;
    }
    loop {
        let response = produced(&client.receive(&header)?)?;
        let tag = in_flight.pop_front().expect("a request is in flight");
        match response {
            Ok(base_offset) => {
                acknowledged += batches.records * RECORD_BYTES as u64;
                if acknowledged >= bytes {
                    // Refill the window, so that it is full when the node is killed.
                    send(client, &mut in_flight)?;
                    return Ok(Filled { last: AckedBatch { tag, base_offset }, acknowledged, rejected });
                }
            }
            Err(code) if code == ErrorCode::KafkaStorageError.code() => {
                rejected += 1;
                thread::sleep(RETRY_BACKOFF);
            }
            Err(code) => return Err(io::Error::other(format!("produce failed with error {code}"))),
        }
        send(client, &mut in_flight)?;
    }
}

fn measure_recovery(
    binary: &Path,
    data: &Path,
    address: std::net::SocketAddr,
    last: AckedBatch,
    batches: &Batches,
) -> io::Result<Duration> {
    let mut node = Node::start(binary, data, address)?;
    let offset = last.base_offset + batches.records.cast_signed() - 1;
    let mut open = None;
    let (mut client, found, served) = loop {
        // Until it is ready, the broker may refuse or close connections or return errors. Retry all of these.
        let result = Client::connect(address).and_then(|mut client| {
            open.get_or_insert_with(|| node.started().elapsed());
            read(&mut client, offset).map(|found| (client, found))
        });
        let elapsed = node.started().elapsed();
        let rejected = match result {
            Ok((client, Ok(records))) => break (client, records, elapsed),
            Ok((_, Err(code))) => io::Error::other(format!("cannot fetch offset {offset}: error {code}")),
            Err(error) => error,
        };
        if elapsed > RECOVERY_TIMEOUT {
            return Err(rejected);
        }
        thread::sleep(Duration::from_millis(1));
    };
    let open = open.expect("a connection was opened");
    check(&found, last, batches.records)?;
    let first = AckedBatch { tag: 0, base_offset: 0 };
    let records =
        read(&mut client, 0)?.map_err(|code| io::Error::other(format!("cannot fetch offset 0: error {code}")))?;
    check(&records, first, batches.records)?;
    let ready = node.ready()?;
    let (now, peak) = node.memory_mib()?;
    println!(
        "  accepts connections after {} ms, serves offset {offset} after {} ms; {now} MiB resident ({peak} \
             MiB peak); first and last acknowledged batches are intact (ready within {} ms)",
        millis(open),
        millis(served),
        millis(ready),
    );
    drop(client);
    node.stop()?;
    Ok(served)
}

/// Fetches the batch that contains `offset`. The inner error is the error code, or 0 for an empty response.
fn read(client: &mut Client, offset: i64) -> io::Result<Result<Bytes, i16>> {
    let ResponseBody::Fetch(response) = client.call(&requests::fetch(TOPIC, 0, offset))? else {
        return Err(io::Error::other("unexpected response type"));
    };
    let Some(partition) = response.responses.first().and_then(|topic| topic.partitions.first()) else {
        return Ok(Err(response.error_code));
    };
    let records = partition.records.as_ref().map(|records| records.to_bytes());
    match records.filter(|records| !records.is_empty()) {
        Some(records) if partition.error_code == 0 => Ok(Ok(records)),
        Some(_) | None => Ok(Err(partition.error_code)),
    }
}

/// Compares the first fetched batch with the batch that was sent.
fn check(found: &Bytes, wanted: AckedBatch, records: u64) -> io::Result<()> {
    let mismatch = |detail: String| {
        Err(io::Error::other(format!("data loss in the batch at offset {}: {detail}", wanted.base_offset)))
    };
    let batch = match views(found.clone(), Check::Crc).next() {
        Some(Ok(batch)) => batch,
        other => return mismatch(format!("{other:?}")),
    };
    let found = match batch.records() {
        Ok(found) => found,
        Err(damage) => return mismatch(format!("{damage:?}")),
    };
    if found.len() as u64 != records {
        return mismatch(format!("found {} records, expected {records}", found.len()));
    }
    for (number, record) in (0..).zip(found) {
        let expected = requests::value(wanted.tag, number, RECORD_BYTES);
        if record.offset.0 != wanted.base_offset + number.cast_signed()
            || record.value.as_deref() != Some(&expected[..])
        {
            return mismatch(format!("record {number} differs from the one sent"));
        }
    }
    Ok(())
}
