//! Measures a Connect worker that copies a file through a topic into another file. `--java` repeats this with Apache
//! Kafka's worker. Each worker gets its own tidelog broker.
//!
//! ```text
//! cargo build --release --bin tidelog
//! cargo run --release -p tidelog-benches --bin connect -- target/release/tidelog --java DIR
//! cargo run --release -p tidelog-benches --bin connect -- target/release/tidelog --idle 500
//! ```
//!
//! DIR holds the jars of Kafka Connect: `connect-runtime`, `connect-file`, `connect-json` and their dependencies. The
//! Java worker gets the heap size of its standard start script. `--idle N` instead measures a worker with N sources and
//! N sinks whose files do not change.

use std::error::Error;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use clap::{Parser, ValueEnum};
use tidelog_benches::figures::load;
use tidelog_benches::node::{Node, Process, Scratch, System, cpu, free_port, memory_mib};

const TIMEOUT: Duration = Duration::from_secs(1_800);
/// How long idle connectors get to finish their startup work.
const SETTLE_TIME: Duration = Duration::from_secs(20);
const LINE_BYTES: usize = 100;

/// Measure the throughput and resource use of a Connect worker
#[derive(Debug, Parser)]
struct Args {
    /// Run the broker and the worker from this tidelog executable
    binary: PathBuf,
    /// Also measure Apache Kafka's worker, using the Kafka Connect jars in this directory
    #[arg(long, value_name = "DIR")]
    java: Option<PathBuf>,
    /// Copy this many MiB of 100-byte lines
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    mib: u64,
    /// Convert keys and values to this format
    #[arg(long, value_enum, default_value_t = Format::Json)]
    format: Format,
    /// Measure this many idle sources and as many idle sinks instead of copying a file
    #[arg(long, default_value_t = 0)]
    idle: usize,
    /// Create the data directories here
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    dir: PathBuf,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    /// Use JsonConverter, with schemas
    Json,
    String,
}

fn main() -> Result<(), Box<dyn Error>> {
    let args = Args::parse();
    println!("start: {}", load());
    let scratch = Scratch::new(&args.dir, "connect")?;
    if args.idle > 0 {
        idle(&args, scratch.path())?;
    } else {
        let lines = write_lines(&scratch.path().join("in"), args.mib * 1024 * 1024)?;
        for system in [System::Tidelog(args.binary.clone())].into_iter().chain(args.java.clone().map(System::Kafka)) {
            copy_file(&args, scratch.path(), &system, lines)?;
        }
    }
    println!("end: {}", load());
    Ok(())
}

fn write_lines(file: &Path, bytes: u64) -> io::Result<u64> {
    let mut file = BufWriter::new(File::create_new(file)?);
    let lines = bytes / LINE_BYTES as u64;
    for number in 0..lines {
        writeln!(file, "{number:010} {}", "x".repeat(LINE_BYTES - 12))?;
    }
    file.flush()?;
    Ok(lines)
}

fn start_worker(system: &System, dir: &Path, files: &[String]) -> io::Result<Process> {
    let mut command = system.worker("Standalone")?;
    command.args(files).current_dir(dir);
    Process::start(command, Some(&dir.join("log")))
}

fn worker_file(node: &Node, format: Format) -> String {
    let class = match format {
        Format::Json => "json.JsonConverter",
        Format::String => "storage.StringConverter",
    };
    format!(
        "bootstrap.servers={}\nkey.converter=org.apache.kafka.connect.{class}\nvalue.converter=org.apache.kafka.connect.{class}\n\
         offset.storage.file.filename=offsets\nplugin.discovery=service_load\nlisteners=http://127.0.0.1:0\n",
        node.address()
    )
}

fn copy_file(args: &Args, scratch: &Path, system: &System, lines: u64) -> Result<(), Box<dyn Error>> {
    let dir = scratch.join(system.to_string());
    fs::create_dir(&dir)?;
    let mut node = Node::start(&args.binary, &dir.join("data"), free_port()?)?;
    node.ready()?;
    fs::write(dir.join("worker"), worker_file(&node, args.format))?;
    fs::write(dir.join("source"), "name=source\nconnector.class=FileStreamSource\nfile=../in\ntopic=lines\n")?;
    fs::write(dir.join("sink"), "name=sink\nconnector.class=FileStreamSink\nfile=out\ntopics=lines\n")?;
    let (out, total) = (dir.join("out"), fs::metadata(scratch.join("in"))?.len());
    let started = Instant::now();
    let mut worker = start_worker(system, &dir, &["worker", "source", "sink"].map(str::to_owned))?;
    let mut first = None;
    loop {
        let length = fs::metadata(&out).map_or(0, |file| file.len());
        if length > 0 && first.is_none() {
            first = Some(started.elapsed());
        }
        if length >= total {
            break;
        }
        if let Some(status) = worker.child.try_wait()? {
            return Err(format!("the worker exited with {status}: {}", fs::read_to_string(dir.join("log"))?).into());
        }
        if started.elapsed() > TIMEOUT {
            return Err(format!("{system} copied only {length} of {total} bytes in {TIMEOUT:?}").into());
        }
        thread::sleep(Duration::from_millis(if first.is_none() { 2 } else { 50 }));
    }
    let took = started.elapsed().as_secs_f64();
    let process = worker.child.id();
    println!(
        "{system}: {:.1} s, {:.1} MB/s; CPU-s per million lines: worker {:.2}, broker {:.2}; {} MiB peak; first \
             line after {} ms",
        took,
        total as f64 / 1e6 / took,
        cpu(process)?.as_secs_f64() * 1e6 / lines as f64,
        node.cpu()?.as_secs_f64() * 1e6 / lines as f64,
        memory_mib(process)?.1,
        first.unwrap_or_default().as_millis(),
    );
    drop(worker);
    node.stop()?;
    fs::remove_dir_all(&dir)?;
    Ok(())
}

fn idle(args: &Args, dir: &Path) -> Result<(), Box<dyn Error>> {
    let mut node = Node::start(&args.binary, &dir.join("data"), free_port()?)?;
    node.ready()?;
    fs::write(dir.join("worker"), worker_file(&node, args.format))?;
    let mut files = vec!["worker".to_owned()];
    for nth in 0..args.idle {
        fs::write(dir.join(format!("in{nth}")), "a line\n")?;
        let source = format!("name=source{nth}\nconnector.class=FileStreamSource\nfile=in{nth}\ntopic=topic{nth}\n");
        let sink = format!("name=sink{nth}\nconnector.class=FileStreamSink\nfile=out{nth}\ntopics=topic{nth}\n");
        for (name, text) in [(format!("source{nth}"), source), (format!("sink{nth}"), sink)] {
            fs::write(dir.join(&name), text)?;
            files.push(name);
        }
    }
    let started = Instant::now();
    let worker = start_worker(&System::Tidelog(args.binary.clone()), dir, &files)?;
    while (0..args.idle).any(|nth| fs::metadata(dir.join(format!("out{nth}"))).map_or(0, |file| file.len()) == 0) {
        if started.elapsed() > TIMEOUT {
            return Err("timed out waiting for every sink to write its line".into());
        }
        thread::sleep(Duration::from_millis(100));
    }
    println!("all {} sinks wrote their first line within {:.1} s", args.idle, started.elapsed().as_secs_f64());
    thread::sleep(SETTLE_TIME);
    let before = (cpu(worker.child.id())?, node.cpu()?);
    let span = Duration::from_secs(30);
    thread::sleep(span);
    let percent = |busy: Duration| 100.0 * busy.as_secs_f64() / span.as_secs_f64();
    println!(
        "{} idle sources and as many sinks: worker {:.1} % of a core, {} MiB; broker {:.1} % of a core",
        args.idle,
        percent(cpu(worker.child.id())? - before.0),
        memory_mib(worker.child.id())?.0,
        percent(node.cpu()? - before.1),
    );
    drop(worker);
    node.stop()?;
    Ok(())
}
