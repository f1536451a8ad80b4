//! The parts that use real clients: librdkafka with transaction protocol version 1, and Java with version 2.

use std::path::PathBuf;
use std::{fs, io};

use tidelog_benches::librdkafka::{Client, Done, Python};
use tidelog_benches::node::{Scratch, java};

use crate::cluster::Cluster;
use crate::{Args, Results};

const PARTITIONS: u32 = 3;
/// The values in one small transaction: 10 records of 100 bytes.
const TRANSACTION_BYTES: f64 = 1_000.0;
const COMMIT_INTERVAL_MS: u32 = 100;
/// The warm-up before a coordinator is killed.
const FAILOVER_WARM_UP_SECONDS: u32 = 2;

/// A client library.
#[derive(Debug)]
enum Library {
    Librdkafka,
    Java { jars: PathBuf, source: PathBuf },
}

impl Library {
    fn name(&self) -> &'static str {
        match self {
            Self::Librdkafka => "librdkafka",
            Self::Java { .. } => "java",
        }
    }
}

/// Starts client processes and measures them.
#[derive(Debug)]
pub(crate) struct Clients<'a> {
    args: &'a Args,
    python: Python,
    libraries: Vec<Library>,
    /// Holds the source of the Java client.
    _scratch: Scratch,
}

impl<'a> Clients<'a> {
    pub(crate) fn new(args: &'a Args, python: Python, jars: Option<PathBuf>) -> io::Result<Self> {
        let scratch = Scratch::new(&args.dir, "transaction-clients")?;
        let source = scratch.path().join("Producers.java");
        fs::write(&source, include_str!("Producers.java"))?;
        let libraries = [Library::Librdkafka].into_iter().chain(jars.map(|jars| Library::Java { jars, source }));
        Ok(Self { args, python, libraries: libraries.collect(), _scratch: scratch })
    }

    /// Creates a topic, and starts a `transact` or `stream` workload of `client.py` or its Java equivalent. Returns
    /// after the warm-up.
    fn start(
        &self,
        library: &Library,
        cluster: &Cluster,
        work: &str,
        topic: &str,
        more: [u32; 3],
    ) -> io::Result<Client> {
        let bootstrap = cluster.bootstrap();
        self.python.create(&bootstrap, topic, PARTITIONS, cluster.size().min(3))?;
        let [first, second, third] = more.map(|number| number.to_string());
        let arguments = [work, &bootstrap, topic, &first, &second, &third];
        match library {
            Library::Librdkafka => self.python.start(&arguments),
            Library::Java { jars, source } => Client::start(java(jars).arg(source).args(arguments)),
        }
    }

    /// Runs a workload for `--seconds` on a new topic, and returns its bytes per second.
    fn run(&self, library: &Library, cluster: &Cluster, work: &str, parameter: u32, repeat: u32) -> io::Result<f64> {
        let topic = format!("{work}-{}-{parameter}-{repeat}", library.name());
        let more = [self.args.seconds, self.args.seconds, parameter];
        let Done { bytes, took } = self.start(library, cluster, work, &topic, more)?.go()?;
        self.python.delete(&cluster.bootstrap(), &topic)?;
        Ok(bytes as f64 / took.as_secs_f64())
    }

    /// Returns each library with each repeat.
    fn runs(&self) -> impl Iterator<Item = (&Library, u32)> {
        self.libraries.iter().flat_map(|library| (0..self.args.repeats).map(move |repeat| (library, repeat)))
    }

    pub(crate) fn rate(&self, cluster: &Cluster, results: &mut Results) -> io::Result<()> {
        for (library, repeat) in self.runs() {
            for &producers in &self.args.producers {
                let rate = self.run(library, cluster, "transact", producers, repeat)? / TRANSACTION_BYTES;
                let (brokers, name) = (cluster.size(), library.name());
                results.add(format!("{name}, {brokers} brokers, {producers} producers: transactions/s"), rate);
            }
        }
        Ok(())
    }

    pub(crate) fn throughput(&self, cluster: &Cluster, results: &mut Results) -> io::Result<()> {
        for (library, repeat) in self.runs() {
            // The order alternates, because the first run leaves the disk busy for the second.
            let mut rates = [0.0; 2];
            for index in [repeat % 2, 1 - repeat % 2] {
                rates[index as usize] = self.run(library, cluster, "stream", index * COMMIT_INTERVAL_MS, repeat)? / 1e6;
            }
            let [idempotent, transactional] = rates;
            let prefix = format!("{}, {} brokers", library.name(), cluster.size());
            results.add(format!("{prefix}: idempotent MB/s"), idempotent);
            results.add(format!("{prefix}: MB/s with a commit every {COMMIT_INTERVAL_MS} ms"), transactional);
            results.add(format!("{prefix}: transactional / idempotent"), transactional / idempotent);
        }
        Ok(())
    }

    pub(crate) fn failover(&self, cluster: &mut Cluster, results: &mut Results) -> io::Result<()> {
        for (library, repeat) in self.runs() {
            let topic = format!("failover-{}-{repeat}", library.name());
            // One producer that measures for zero seconds runs exactly one transaction.
            let client = self.start(library, cluster, "transact", &topic, [FAILOVER_WARM_UP_SECONDS, 0, 1])?;
            let coordinator = cluster.coordinator(&format!("{topic}-0"))?;
            cluster.kill(coordinator)?;
            let took = client.go()?.took.as_secs_f64();
            results.add(format!("{}: seconds to commit after the coordinator is killed", library.name()), took);
            cluster.restart(coordinator)?;
        }
        Ok(())
    }
}
