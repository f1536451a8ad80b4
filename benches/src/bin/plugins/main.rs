//! Measures the example plugins beside the built-in file source and file sink.
//!
//! ```text
//! cargo build --release --bins
//! cargo run --release -p tidelog-benches --bin plugins -- target/release/tidelog
//! ```
//!
//! Each measurement starts a node with one connector, so a source and a sink never wait for each other. A source copies
//! a file to a topic. The node then restarts with the sink of the same kind, which copies that topic to a file. The
//! Python source is `line_source.py`, which gives every record an offset.

use std::error::Error;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use clap::Parser;
use tidelog_benches::client::Client;
use tidelog_benches::figures::{load, median, spread};
use tidelog_benches::node::{Node, Scratch, free_port};
use tidelog_benches::requests;
use tidelog_core::kafka::ResponseBody;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// How long a connector may make no progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const LINE_BYTES: u64 = 100;
const TOPIC: &str = "lines";
const PYTHON_SDK: &str = include_str!("../../../../node/sdk/python/tidelog_connect.py");
const PLUGIN_FILES: [(&str, &str); 7] = [
    ("file-source/plugin.json", include_str!("../../../../node/plugins/file-source/plugin.json")),
    ("file-sink/plugin.json", include_str!("../../../../node/plugins/file-sink/plugin.json")),
    ("directory-sink/plugin.json", include_str!("../../../../node/plugins/directory-sink/plugin.json")),
    ("directory-sink/connector.py", include_str!("../../../../node/plugins/directory-sink/connector.py")),
    ("directory-sink/tidelog_connect.py", PYTHON_SDK),
    ("line-source/connector.py", include_str!("line_source.py")),
    ("line-source/tidelog_connect.py", PYTHON_SDK),
];

/// Measure the throughput of plugins and of the built-in file connectors
#[derive(Debug, Parser)]
struct Args {
    /// Run this tidelog executable, and the programs file-source and file-sink from its directory
    binary: PathBuf,
    /// Copy this many 100-byte lines, and a tenth of them in Python
    #[arg(long, default_value_t = 5_000_000, value_parser = clap::value_parser!(u64).range(10..))]
    lines: u64,
    /// Repeat each measurement this many times
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Convert values with this class
    #[arg(long, default_value = "JsonConverter")]
    converter: String,
    /// Create the data directories here
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    dir: PathBuf,
}

/// A source and a sink of the same kind, and their records per second in each round.
struct Pair {
    name: &'static str,
    classes: [&'static str; 2],
    lines: u64,
    rates: [Vec<f64>; 2],
}

fn main() -> Result<()> {
    let args = Args::parse();
    println!("start: {}", load());
    let scratch = Scratch::new(&std::path::absolute(&args.dir)?, "plugins")?;
    let plugins = scratch.path().join("plugins");
    write_plugins(&fs::canonicalize(&args.binary)?, &plugins)?;
    let mut pairs = [
        ("built-in", ["FileStreamSource", "FileStreamSink"], args.lines),
        ("Rust", ["example.FileSource", "example.FileSink"], args.lines),
        ("Python", ["bench.LineSource", "example.DirectorySink"], args.lines / 10),
    ]
    .map(|(name, classes, lines)| Pair { name, classes, lines, rates: Default::default() });
    for _ in 0..args.rounds {
        for pair in &mut pairs {
            measure_pair(&args, &plugins, Scratch::new(scratch.path(), "round")?.path(), pair)?;
        }
    }
    for (side, direction) in ["source", "sink"].into_iter().enumerate() {
        for Pair { name, rates, .. } in &pairs {
            let share = median(&rates[side]).zip(median(&pairs[0].rates[side])).map_or(0.0, |(a, b)| a / b);
            println!("{name} {direction}: {} records/s, {:.0}% of built-in", spread(&rates[side]), 100.0 * share);
        }
    }
    println!("end: {}", load());
    Ok(())
}

/// Fills a directory for `plugin.path`. The programs of the Rust plugins are links to those beside `binary`.
fn write_plugins(binary: &Path, plugins: &Path) -> Result<()> {
    for (path, text) in PLUGIN_FILES {
        let path = plugins.join(path);
        fs::create_dir_all(path.parent().unwrap_or(plugins))?;
        fs::write(path, text)?;
    }
    for name in ["file-source", "file-sink"] {
        let program = binary.with_file_name(name);
        if !program.exists() {
            return Err(format!("{} does not exist: run `cargo build --release --bins`", program.display()).into());
        }
        fs::create_dir_all(plugins.join(name).join("target/release"))?;
        symlink(program, plugins.join(name).join("target/release").join(name))?;
    }
    let dir = plugins.join("line-source");
    let described = Command::new("python3").args(["-B", "connector.py", "--describe"]).current_dir(&dir).output()?;
    let manifest = format!(
        r#"{{"name": "line-source", "version": "0.1.0", "license": "Apache-2.0", "protocol": 1,
            "command": ["python3", "./connector.py"], "connectors": {}}}"#,
        String::from_utf8(described.stdout)?
    );
    Ok(fs::write(dir.join("plugin.json"), manifest)?)
}

fn measure_pair(args: &Args, plugins: &Path, dir: &Path, pair: &mut Pair) -> Result<()> {
    // The Python sink chooses this name.
    let (input, output) = (dir.join("in"), dir.join(format!("{TOPIC}-0.txt")));
    let text: Vec<String> = (0..pair.lines).map(|number| format!("{number:0>99}\n")).collect();
    fs::write(&input, text.concat())?;
    drop(text);
    let worker = format!(
        "plugin.path={}\nvalue.converter={}\nlisteners=http://127.0.0.1:0\n",
        plugins.display(),
        args.converter
    );
    fs::write(dir.join("worker"), worker)?;

    let node = start(args, dir, pair.classes[0], &format!("topic={TOPIC}\nfile={}", input.display()))?;
    let mut client = Client::connect(node.address())?;
    pair.rates[0].push(rate(pair.lines, || end_offset(&mut client))?);
    node.stop()?;

    let (key, path) = if pair.name == "Python" { ("directory", dir) } else { ("file", &*output) };
    let node = start(args, dir, pair.classes[1], &format!("topics={TOPIC}\n{key}={}", path.display()))?;
    pair.rates[1].push(rate(pair.lines, || Ok(fs::metadata(&output).map_or(0, |file| file.len() / LINE_BYTES)))?);
    node.stop()?;
    if fs::read(&input)? != fs::read(&output)? {
        return Err(format!("the {} connectors have not copied the file exactly", pair.name).into());
    }
    Ok(())
}

/// Starts a node whose worker runs one connector.
fn start(args: &Args, dir: &Path, class: &str, settings: &str) -> Result<Node> {
    fs::write(dir.join("connector"), format!("name={class}\nconnector.class={class}\n{settings}\n"))?;
    let [worker, connector] = ["worker", "connector"].map(|name| dir.join(name).display().to_string());
    let flags = ["--connect".to_owned(), worker, connector];
    let mut node = Node::start_with(&args.binary, &dir.join("data"), free_port()?, &flags)?;
    node.ready()?;
    Ok(node)
}

/// Returns the number of records in the topic, which may not exist yet.
fn end_offset(client: &mut Client) -> Result<u64> {
    let ResponseBody::ListOffsets(response) = client.call(&requests::end_offset(TOPIC))? else {
        return Err("the broker sent another response than ListOffsets".into());
    };
    let partition = response.topics.iter().flat_map(|topic| &topic.partitions).next();
    Ok(partition.and_then(|partition| partition.offset.try_into().ok()).unwrap_or(0))
}

/// Waits until `progress` reaches `total`. Returns the records per second since it was last seen at zero.
fn rate(total: u64, mut progress: impl FnMut() -> Result<u64>) -> Result<f64> {
    let (mut started, mut advanced, mut done) = (Instant::now(), Instant::now(), 0);
    while done < total {
        thread::sleep(Duration::from_millis(10));
        match progress()? {
            0 => started = Instant::now(),
            count if count > done => (advanced, done) = (Instant::now(), count),
            _ => {}
        }
        if advanced.elapsed() > STALL_TIMEOUT {
            return Err(format!("the connector has stalled after {done} of {total} records").into());
        }
    }
    Ok(total as f64 / started.elapsed().as_secs_f64())
}
