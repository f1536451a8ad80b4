//! Measures the throughput of one exactly-once file source, from the offsets that it commits with its records.

use std::fs::File;
use std::io::{self, BufWriter, Write};

use serde_json::Value as Json;
use tidelog_benches::client::Client;
use tidelog_benches::node::{System, cpu, memory_mib};
use tidelog_benches::requests;
use tidelog_core::kafka::ResponseBody;

use crate::Args;
use crate::cluster::{Cluster, OFFSET_TOPIC, TOPIC, source_config};

const LINE_BYTES: u64 = 100;

pub(crate) fn measure(args: &Args, system: &System) -> io::Result<()> {
    let mut cluster = Cluster::new(args)?;
    let (path, lines) = (cluster.dir().join("in"), (args.mib << 20) / LINE_BYTES);
    let mut file = BufWriter::new(File::create_new(&path)?);
    (0..lines).try_for_each(|number| writeln!(file, "{number:099}"))?;
    file.into_inner()?.sync_all()?;

    let offsets = cluster.follow(OFFSET_TOPIC)?;
    cluster.start_workers(system, 1, true)?;
    let mut config = source_config("source", &path);
    config["exactly.once.support"] = "required".into();
    cluster.create(&cluster.workers[0], "source", &config)?;

    // The first quarter of the file is the warm-up.
    let (process, length) = (cluster.workers[0].process(), lines * LINE_BYTES);
    let mut position = 0;
    let started = offsets.until("the offset after the warm-up", |offset| {
        position = parse_position(offset);
        position >= length / 4
    })?;
    if position == length {
        return Err(io::Error::other("the source committed the whole file during the warm-up: raise --mib"));
    }
    let (cpu_before, mut transactions) = (cpu(process)?, 0);
    let ended = offsets.until("the last offset", |offset| {
        transactions += 1;
        parse_position(offset) == length
    })?;
    let busy = (cpu(process)? - cpu_before).as_secs_f64();
    check_record_count(&cluster, lines)?;

    let (bytes, seconds) = ((length - position) as f64, (ended - started).as_secs_f64());
    println!(
        "  exactly once: {:.1} MB/s over {seconds:.1} s and {transactions} transactions; {:.2} CPU-s of the worker per \
         million lines; {} MiB peak",
        bytes / 1e6 / seconds,
        busy * 1e6 * LINE_BYTES as f64 / bytes,
        memory_mib(process)?.1,
    );
    Ok(())
}

fn parse_position(offset: &str) -> u64 {
    serde_json::from_str::<Json>(offset).ok().and_then(|offset| offset["position"].as_u64()).unwrap_or_default()
}

/// Checks that the topic has at least one offset for each line. Transaction markers take the others.
fn check_record_count(cluster: &Cluster<'_>, lines: u64) -> io::Result<()> {
    match Client::connect(cluster.broker.address())?.call(&requests::end_offset(TOPIC))? {
        ResponseBody::ListOffsets(found) if found.topics[0].partitions[0].offset >= lines as i64 => Ok(()),
        response => Err(io::Error::other(format!("the topic has fewer than {lines} records: {response:?}"))),
    }
}
