//! Measures three workers with many file sources: their start, their idle cost, and the failover of a killed worker.
//!
//! A task counts as running once a new line of its file is in the topic.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};
use tidelog_benches::client::{Client, base_offset};
use tidelog_benches::node::{System, cpu, memory_mib};
use tidelog_benches::requests;
use tidelog_core::kafka::batch::Builder;
use tidelog_core::time::Timestamp;

use crate::Args;
use crate::cluster::{CONFIG_TOPIC, Cluster, Follower, TOPIC, Worker, source_config};

const WORKERS: usize = 3;
const REST_CLIENTS: usize = 12;
/// Includes an offset commit of every task.
const SETTLE_TIME: Duration = Duration::from_secs(10);
const IDLE_TIME: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Source {
    name: String,
    file: PathBuf,
}

pub(crate) fn measure(args: &Args, system: &System) -> io::Result<()> {
    let mut cluster = Cluster::new(args)?;
    let source = |nth| Source { name: format!("source{nth}"), file: cluster.dir().join(format!("in{nth}")) };
    let sources: Vec<Source> = (0..args.tasks).map(source).collect();
    let follower = cluster.follow(TOPIC)?;
    let lines = append(&sources, "start")?;
    if !args.through_rest {
        store_connectors(&cluster, &sources)?;
    }
    let started = Instant::now();
    cluster.start_workers(system, WORKERS, args.exactly_once_tasks)?;
    if args.through_rest {
        create_connectors(&cluster, &sources)?;
    }
    let took = await_lines(&follower, lines)? - started;
    let busy = total_cpu(&cluster)?.as_secs_f64();
    println!("  {} tasks run after {:.1} s, and {busy:.1} CPU-s of the workers", sources.len(), took.as_secs_f64());

    cluster.retry(Duration::from_secs(1), || check_balance(&cluster, sources.len()))?;
    thread::sleep(SETTLE_TIME);
    report_idle(&cluster)?;

    let killed = Instant::now();
    drop(cluster.workers.remove(0));
    let took = await_lines(&follower, append(&sources, "failover")?)? - killed;
    println!("  all tasks run again {:.1} s after SIGKILL of a worker", took.as_secs_f64());
    Ok(())
}

/// Appends a line to every file, and returns those lines.
fn append(sources: &[Source], tag: &str) -> io::Result<BTreeSet<String>> {
    let append = |source: &Source| {
        let line = format!("{tag} {}", source.name);
        File::options().create(true).append(true).open(&source.file)?.write_all(format!("{line}\n").as_bytes())?;
        Ok(line)
    };
    sources.iter().map(append).collect()
}

fn await_lines(follower: &Follower, mut lines: BTreeSet<String>) -> io::Result<Instant> {
    let result = follower.until("a line from every task", |line| lines.remove(line) && lines.is_empty());
    result.map_err(|error| io::Error::other(format!("{error}; {} lines are missing", lines.len())))
}

/// Writes the connectors and their task configs to the config topic, as Kafka's workers would have left them.
fn store_connectors(cluster: &Cluster<'_>, sources: &[Source]) -> io::Result<()> {
    let mut client = Client::connect(cluster.broker.address())?;
    for chunk in sources.chunks(100) {
        let mut batch = Builder::new();
        for Source { name, file } in chunk {
            let config = source_config(name, file);
            let mut task = config.clone();
            task["task.class"] = "org.apache.kafka.connect.file.FileStreamSourceTask".into();
            for (key, value) in [
                (format!("connector-{name}"), json!({ "properties": config })),
                (format!("task-{name}-0"), json!({ "properties": task })),
                (format!("commit-{name}"), json!({ "tasks": 1 })),
                (format!("tasks-fencing-{name}"), json!({ "task-count": 1 })),
            ] {
                batch.push(Timestamp(1_700_000_000_000), Some(key.as_bytes()), Some(value.to_string().as_bytes()), &[]);
            }
        }
        base_offset(&client.call(&requests::produce(CONFIG_TOPIC, 0, batch.build()))?)?;
    }
    Ok(())
}

fn create_connectors(cluster: &Cluster<'_>, sources: &[Source]) -> io::Result<()> {
    let run = |client: usize| {
        let worker = &cluster.workers[client % WORKERS];
        let mut share = sources.iter().skip(client).step_by(REST_CLIENTS);
        share.try_for_each(|it| cluster.create(worker, &it.name, &source_config(&it.name, &it.file)))
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..REST_CLIENTS).map(|client| scope.spawn(move || run(client))).collect();
        threads.into_iter().try_for_each(|thread| thread.join().map_err(|_| io::Error::other("a client panicked"))?)
    })
}

/// Checks that all tasks run, and that every worker has at least a quarter of them.
fn check_balance(cluster: &Cluster<'_>, count: usize) -> io::Result<()> {
    let connectors = cluster.workers[0].call("GET", "/connectors?expand=status", "")?;
    let tasks = connectors.as_object().into_iter().flatten().map(|(_, connector)| &connector["status"]["tasks"][0]);
    let owners: Vec<&Json> = tasks.filter(|task| task["state"] == "RUNNING").map(|task| &task["worker_id"]).collect();
    let ids = cluster.workers.iter().map(|worker| Json::from(worker.address.to_string()));
    let loads: Vec<usize> = ids.map(|id| owners.iter().filter(|owner| ***owner == id).count()).collect();
    if owners.len() == count && loads.iter().all(|load| *load >= count / 4) {
        Ok(())
    } else {
        Err(io::Error::other(format!("the workers run {loads:?} of {count} tasks")))
    }
}

fn total_cpu(cluster: &Cluster<'_>) -> io::Result<Duration> {
    cluster.workers.iter().map(|worker| cpu(worker.process())).sum()
}

fn report_idle(cluster: &Cluster<'_>) -> io::Result<()> {
    let before = (total_cpu(cluster)?, cluster.broker.cpu()?);
    thread::sleep(IDLE_TIME);
    let percent = |busy: Duration| 100.0 * busy.as_secs_f64() / IDLE_TIME.as_secs_f64();
    let (workers, broker) = (percent(total_cpu(cluster)? - before.0), percent(cluster.broker.cpu()? - before.1));
    let (mut memory, mut threads, mut files) = (0, 0, 0);
    for process in cluster.workers.iter().map(Worker::process) {
        memory += memory_mib(process)?.0;
        threads += fs::read_dir(format!("/proc/{process}/task"))?.count();
        files += fs::read_dir(format!("/proc/{process}/fd"))?.count();
    }
    println!("  idle workers together: {memory} MiB, {threads} threads, {files} open files, {workers:.1} % of a core");
    println!("  idle broker: {} MiB, {broker:.1} % of a core", cluster.broker.memory_mib()?.0);
    Ok(())
}
