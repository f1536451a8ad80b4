//! Executes one test run.
//!
//! A run starts the brokers, creates the topics, starts the clients and injects faults. It then ends all faults, waits
//! until every partition accepts writes, flushes the producers, reads everything back and checks the history.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use serde_json::json;
use tidelog_properties::history::{Op, Process};

use crate::bulk::{self, Bulk};
use crate::cluster::Cluster;
use crate::context::{Context, Notes};
use crate::damage::Damage;
use crate::java::Java;
use crate::leaders::LeaderFinder;
use crate::load::{ProducerKind, produce};
use crate::members::{MEMBERS, Members};
use crate::nemesis::Nemesis;
use crate::network::Network;
use crate::operator::mistakes::Round;
use crate::operator::{self, Operator};
use crate::options::Options;
use crate::out;
use crate::plan::{self, Extent, Kind};
use crate::power::Disks;
use crate::probe::probe;
use crate::python::Python;
use crate::read;
use crate::record::Recorder;
use crate::rng::Rng;
pub use crate::stopped::Stopped;
use crate::stopped::failed;
use crate::table::Table;
use crate::tiered::{self, Store};
use crate::transactions::{self, Transactions};
use crate::verdict::Report;

const TICK: Duration = Duration::from_millis(10);
/// How long the other faults last before each round of `--mistakes`.
const BETWEEN_MISTAKES: Duration = Duration::from_secs(20);
/// The same for `--damage`.
const BETWEEN_DAMAGE: Duration = Duration::from_secs(12);
/// The process ids of the clients in the history.
const ADMIN: u64 = 1;
const PRODUCERS: [(u64, ProducerKind); 3] =
    [(11, ProducerKind::Idempotent), (12, ProducerKind::Restarted), (13, ProducerKind::Plain)];
const FOLLOWER: u64 = 21;
const SEEKER: u64 = 22;
const PROBE: u64 = 31;
const FINAL: u64 = 41;

/// Runs the test. `directory` must exist and be empty; it receives the logs, data and history. Setting `interrupted`
/// aborts the run.
pub fn run(options: &Options, seed: u64, directory: &Path, interrupted: &AtomicBool) -> Result<Report, Stopped> {
    let python = Python::find(&options.python, directory)?;
    let java = options.java.as_deref().map(|jars| Java::find(jars, directory)).transpose()?;
    let binary = binary(options)?;
    let kinds = kinds(options)?;
    // Declared before the cluster so that it is dropped after it: a disk in use cannot be unmounted.
    let mut disks = Disks::none();
    let mut cluster = prepare_cluster(options, &binary, directory, seed)?;
    let store = prepare_store(options, &mut cluster, directory, seed)?;
    if kinds.contains(&Kind::Power) {
        disks = mount(options, &cluster, seed)?;
    }
    for id in cluster.ids() {
        cluster.start(id).map_err(failed("cannot start a node"))?;
    }
    let context = Arc::new(context(options, seed, python, java, cluster.bootstrap()));
    let log = |text: String| {
        if !options.quiet {
            out::print(format_args!("{:8.3} {text}", context.recorder.now().as_secs_f64()));
        }
    };
    let mut stuck = Vec::new();
    let power_loss = kinds.contains(&Kind::Power);
    let workloads = match prepare_workloads(options, &context, &mut cluster, power_loss, interrupted)? {
        Ok(workloads) => workloads,
        Err(message) => return Ok(Report { stuck: vec![message], ..Report::default() }),
    };
    log(format!("{} nodes are ready; created topic {}", options.nodes, context.topic));
    if power_loss && !disks.real() {
        out::print(
            "power: cannot mount FUSE disks, so this fault only kills all nodes at once; the page cache survives",
        );
    }

    let mut faults = Faults::new(options, &context, &kinds, &binary, &cluster, store)?;
    let load = Load::start(&context, &workloads)?;
    let check_abort = || check(interrupted, &load);
    workloads.transactions.iter().try_for_each(|transactions| transactions.warm_up(&context, &check_abort))?;
    workloads.bulk.iter().try_for_each(|bulk| bulk.warm_up(&context, &check_abort))?;
    stuck.extend(faults.run((options, seed, &binary), &mut cluster, &mut disks, &check_abort, &log)?);
    stuck.extend(await_writes(&context, &cluster, &check_abort, &log)?);
    if let Some(operator) = &mut faults.operator {
        stuck.extend(operator.finish(&mut cluster, &check_abort, &log)?);
    }
    let unresolved = load.stop(&context)?;
    if unresolved > 0 {
        stuck.push(format!("{unresolved} records still had no outcome when the final flush timed out"));
    }
    stuck.extend(faults.store.as_mut().and_then(|store| store.await_uploads(&context, &binary)));
    check_interrupt(interrupted)?;
    log("clients stopped; reading everything back".to_owned());
    let unread = read::read_all(&context, FINAL)?;
    if !unread.is_empty() {
        stuck.push(format!("partitions {unread:?} could not be read to their end"));
    }
    stuck.extend(workloads.finish(&context)?);
    faults.operator.iter_mut().try_for_each(|it| it.check_placement(&cluster, &|| check_interrupt(interrupted)))?;
    let deaths = cluster.deaths().to_vec();
    stuck.extend(cluster.panics());
    drop(cluster);
    if disks.real() {
        log(format!("power: {} sectors and metadata changes were unsynced at a power loss", disks.at_stake()));
        disks.keep().map_err(failed("cannot save the simulated disks"))?;
    }
    let mut report = check_history(options, directory, &context, &faults.nemesis, unread.is_empty(), stuck)?;
    report.add_deaths(deaths);
    workloads.report(options, &mut report);
    faults.report(&mut report);
    Ok(report)
}

/// Returns the number of node ids beyond those of the founders.
fn spares(options: &Options) -> u32 {
    if options.membership { operator::SPARE_IDS } else { 0 }
}

fn prepare_cluster(options: &Options, binary: &Path, directory: &Path, seed: u64) -> Result<Cluster, Stopped> {
    let modes = [("--mistakes", options.mistakes), ("--membership", options.membership), ("--damage", options.damage)];
    if let Some((flag, _)) = modes.into_iter().find(|(_, is_set)| *is_set)
        && options.nodes < operator::REPLICAS
    {
        return Err(format!("{flag} needs --nodes {} or more", operator::REPLICAS).into());
    }
    let ids = options.nodes + spares(options);
    let network = options.namespaces.then(|| Network::create(ids, options.bandwidth_mbit, seed));
    let network = network.transpose().map_err(failed("cannot create the network"))?;
    let mut cluster = Cluster::prepare(binary, options.nodes, spares(options), directory, network)
        .map_err(failed("cannot prepare the cluster"))?;
    if options.membership {
        operator::SETTINGS.into_iter().for_each(|setting| cluster.add_setting(setting));
    }
    Ok(cluster)
}

/// The workloads that options add to a run.
struct Workloads {
    members: Option<Members>,
    table: Option<Table>,
    transactions: Option<Transactions>,
    bulk: Option<Bulk>,
    /// The configs of the main topic and those of the transactions.
    configs: serde_json::Value,
}

impl Workloads {
    fn new(options: &Options) -> Self {
        let mut configs = if options.tiered { tiered::topic_configs() } else { json!({}) };
        if options.damage {
            // Damage then hits sealed segments too.
            configs["segment.bytes"] = json!(bulk::SEGMENT_BYTES);
        }
        Self {
            members: options.groups.then(Members::default),
            table: options.table.then(Table::default),
            transactions: options.transactions.then(Transactions::default),
            bulk: None,
            configs,
        }
    }

    fn create_topics(&self, context: &Context, replicas: u32) -> Result<(), String> {
        self.bulk.iter().try_for_each(|_| Bulk::create(context, replicas))?;
        self.table.iter().try_for_each(|table| table.create(context, replicas))?;
        self.transactions.iter().try_for_each(|_| Transactions::create(context, replicas, &self.configs))
    }

    /// Runs the final steps after the faults, and returns a message for each one that timed out.
    fn finish(&self, context: &Arc<Context>) -> Result<Vec<String>, String> {
        self.bulk.iter().for_each(Bulk::sample);
        let members = self.members.iter().map(|members| members.finish(context));
        let table = self.table.iter().map(|table| table.finish(context));
        let transactions = self.transactions.iter().map(|transactions| transactions.finish(context));
        members.chain(table).chain(transactions).filter_map(Result::transpose).collect()
    }

    fn report(&self, options: &Options, report: &mut Report) {
        self.members.iter().for_each(|members| report.add_members(members.tally()));
        self.table.iter().for_each(|table| report.add_table(table.tally()));
        self.transactions.iter().for_each(|transactions| transactions.report(report));
        self.bulk.iter().for_each(|bulk| bulk.report(options.tiered, report));
    }
}

fn context(options: &Options, seed: u64, python: Python, java: Option<Java>, bootstrap: String) -> Context {
    Context {
        recorder: Recorder::default(),
        python,
        java,
        bootstrap,
        topic: "jepsen".to_owned(),
        partitions: options.partitions,
        rate: options.rate,
        patience: options.patience,
        seed,
        values: AtomicU64::new(1),
        stop: AtomicBool::new(false),
        quiet: AtomicBool::new(false),
        notes: Mutex::new(Notes::default()),
    }
}

/// The sources of a run's faults.
struct Faults {
    nemesis: Nemesis,
    extent: Extent,
    kinds: BTreeSet<Kind>,
    leaders: LeaderFinder,
    operator: Option<Operator>,
    store: Option<Store>,
    damage: Option<Damage>,
}

fn prepare_store(
    options: &Options,
    cluster: &mut Cluster,
    directory: &Path,
    seed: u64,
) -> Result<Option<Store>, Stopped> {
    let store = options.tiered.then(|| Store::prepare(cluster, options.nodes + spares(options), directory, seed));
    store.transpose().map_err(failed("cannot prepare the store"))
}

impl Faults {
    fn report(&self, report: &mut Report) {
        self.operator.iter().for_each(|operator| operator.report(report));
        self.store.iter().for_each(|store| store.report(report));
        self.damage.iter().for_each(|damage| damage.report(report));
    }

    fn new(
        options: &Options,
        context: &Arc<Context>,
        kinds: &BTreeSet<Kind>,
        binary: &Path,
        cluster: &Cluster,
        store: Option<Store>,
    ) -> Result<Self, Stopped> {
        let nodes = options.nodes + spares(options);
        let extent = Extent { nodes, partitions: options.partitions, groups: options.groups };
        Ok(Self {
            nemesis: Nemesis::new(&[]),
            extent,
            kinds: kinds.clone(),
            leaders: LeaderFinder::start(context)?,
            operator: options.membership.then(|| Operator::new(context, binary, cluster)).transpose()?,
            store,
            damage: options.damage.then(|| Damage::new(context.seed)),
        })
    }

    /// Injects the faults, with rounds of mistakes or of damage between them. Returns a message if a round times out.
    fn run(
        &mut self,
        (options, seed, binary): (&Options, u64, &Path),
        cluster: &mut Cluster,
        disks: &mut Disks,
        check_abort: &dyn Fn() -> Result<(), Stopped>,
        log: &dyn Fn(String),
    ) -> Result<Option<String>, Stopped> {
        if !options.mistakes && !options.damage {
            self.inject((seed, options.time), cluster, disks, check_abort, log)?;
            return Ok(None);
        }
        let (started, mut rng) = (Instant::now(), Rng::new(seed, "mistakes"));
        let between = if options.damage { BETWEEN_DAMAGE } else { BETWEEN_MISTAKES };
        while started.elapsed() < options.time {
            self.inject((rng.below(u64::MAX), between), cluster, disks, check_abort, log)?;
            let (result, failure) = if let Some(damage) = &mut self.damage {
                (damage.run_round(cluster, options.patience, log), "cannot damage a data directory")
            } else {
                let node = rng.below(options.nodes.into()) as u32 + 1;
                let round = Round { cluster, binary, node, patience: options.patience, log };
                (round.run(), "cannot exchange a data directory")
            };
            match result {
                Err(error) if error.kind() == ErrorKind::TimedOut => return Ok(Some(error.to_string())),
                result => result.map_err(failed(failure))?,
            }
        }
        Ok(None)
    }

    /// Executes the fault plan of `seed` for `time`, then ends all faults.
    fn inject(
        &mut self,
        (seed, time): (u64, Duration),
        cluster: &mut Cluster,
        disks: &mut Disks,
        check_abort: &dyn Fn() -> Result<(), Stopped>,
        log: &dyn Fn(String),
    ) -> Result<(), Stopped> {
        self.nemesis.replace_plan(&plan::draw(seed, time, self.extent, &self.kinds));
        let started = Instant::now();
        while started.elapsed() < time {
            check_abort()?;
            self.operator.iter_mut().try_for_each(|operator| operator.step(cluster, log))?;
            self.store
                .iter_mut()
                .try_for_each(|it| it.step(cluster, log))
                .map_err(failed("cannot cut off the store"))?;
            match self.nemesis.next() {
                Some(at) if at <= started.elapsed() => {
                    let done = self.nemesis.step(cluster, disks, &mut |leads| self.leaders.leader(leads));
                    done.map_err(failed("cannot start or end a fault"))?.into_iter().for_each(log);
                }
                Some(_) | None => std::thread::sleep(TICK),
            }
        }
        self.store.iter_mut().try_for_each(|it| it.heal(cluster, log)).map_err(failed("cannot reconnect the store"))?;
        self.nemesis.heal(cluster).map_err(failed("cannot end the faults"))?;
        log("all faults have ended".to_owned());
        Ok(())
    }
}

/// Waits until every partition acknowledges a write again. Returns a message on timeout.
fn await_writes(
    context: &Context,
    cluster: &Cluster,
    check_abort: &dyn Fn() -> Result<(), Stopped>,
    log: &dyn Fn(String),
) -> Result<Option<String>, Stopped> {
    let healed = context.recorder.now();
    let deadline = Instant::now() + context.patience;
    let waiting = loop {
        check_abort()?;
        let acknowledged = context.recorder.acknowledged();
        let unwritable: Vec<u32> = (0..context.partitions)
            .filter(|&it| i32::try_from(it).ok().and_then(|it| acknowledged.get(&it)).is_none_or(|&at| at < healed))
            .collect();
        if unwritable.is_empty() || deadline <= Instant::now() {
            break unwritable;
        }
        std::thread::sleep(TICK);
    };
    if waiting.is_empty() {
        let took = context.recorder.now().saturating_sub(healed);
        log(format!("every partition accepts writes again after {} ms", took.as_millis()));
        return Ok(None);
    }
    let status: Vec<String> =
        cluster.ids().into_iter().filter_map(|id| Some(format!("node {id}: {}", cluster.unready(id)?))).collect();
    let status = if status.is_empty() { "all nodes report that they are ready".to_owned() } else { status.join("; ") };
    Ok(Some(format!(
        "partitions {waiting:?} acknowledged no write within {} s after the faults ended; {status}",
        context.patience.as_secs()
    )))
}

/// Writes the history to `directory` and checks it. `fully_read` is whether the final read reached the end of every
/// partition.
fn check_history(
    options: &Options,
    directory: &Path,
    context: &Context,
    nemesis: &Nemesis,
    fully_read: bool,
    stuck: Vec<String>,
) -> Result<Report, Stopped> {
    let history = context.recorder.history();
    let file = directory.join("history.jsonl");
    fs::write(&file, history.to_json_lines()).map_err(failed("cannot write the history"))?;
    let mut report = Report::judge(&history, fully_read);
    report.stuck = stuck;
    report.faults.clone_from(nemesis.counts());
    report.time = options.time;
    if report.faults.values().all(|(_, effective)| *effective == 0) {
        report.vacuous.push("no fault took effect".to_owned());
    }
    report.add_notes(context.notes.lock().unwrap_or_else(PoisonError::into_inner).clone());
    Ok(report)
}

/// Mounts the simulated disks, falling back to the host's file system unless `--lying-disks` is set.
fn mount(options: &Options, cluster: &Cluster, seed: u64) -> Result<Disks, Stopped> {
    match Disks::mount(cluster.data_directories(), seed, options.lying_disks) {
        Ok(disks) => Ok(disks),
        Err(error) if options.lying_disks => Err(Stopped::Environment(format!(
            "cannot mount the disks for --lying-disks: {error}; this needs root and /dev/fuse"
        ))),
        Err(_) => Ok(Disks::none()),
    }
}

/// Waits until the nodes are ready and creates the topics. The inner error means that the cluster did not come up.
fn prepare_workloads(
    options: &Options,
    context: &Context,
    cluster: &mut Cluster,
    power_loss: bool,
    interrupted: &AtomicBool,
) -> Result<Result<Workloads, String>, Stopped> {
    let mut workloads = Workloads::new(options);
    let mut ready = await_ready(context, cluster, interrupted)?;
    if power_loss && bulk::has_portable_io() {
        out::print("bulk files: not tested, because the nodes use portable disk I/O");
    } else if ready.is_ok() && power_loss && !options.lying_disks {
        // Lying disks honour the explicit syncs after cached writes to bulk files, which would hide their fault.
        workloads.bulk = Bulk::detect(cluster, context.patience)?;
        if workloads.bulk.is_some() {
            // An older node would have refused to start with this setting.
            cluster.restart_with(bulk::THRESHOLD_SETTING).map_err(failed("cannot restart a node"))?;
            ready = await_ready(context, cluster, interrupted)?;
        } else if options.binary.is_some() {
            out::print("bulk files: not tested, because this version of tidelog does not have them");
        } else {
            let message = "the node has no bulk files; rebuild it, or pass --binary to test an older version";
            return Err(Stopped::Environment(message.to_owned()));
        }
    }
    if ready.is_ok() {
        ready = create_topics(context, options.nodes.min(3), &workloads, interrupted)?;
    }
    Ok(ready.map(|()| workloads))
}

/// Waits until all nodes are ready. The inner error is a timeout.
fn await_ready(
    context: &Context,
    cluster: &mut Cluster,
    interrupted: &AtomicBool,
) -> Result<Result<(), String>, Stopped> {
    let deadline = Instant::now() + context.patience;
    loop {
        check_interrupt(interrupted)?;
        if let Some(message) = cluster.deaths().first() {
            return Err(Stopped::Environment(message.clone()));
        }
        let unready: Vec<String> =
            cluster.ids().into_iter().filter_map(|id| Some(format!("node {id}: {}", cluster.unready(id)?))).collect();
        if unready.is_empty() {
            return Ok(Ok(()));
        }
        if deadline <= Instant::now() {
            return Ok(Err(format!("the nodes did not become ready: {}", unready.join("; "))));
        }
        std::thread::sleep(TICK * 5);
    }
}

/// Creates the main topic and those of the other workloads. The inner error is a timeout.
fn create_topics(
    context: &Context,
    replicas: u32,
    workloads: &Workloads,
    interrupted: &AtomicBool,
) -> Result<Result<(), String>, Stopped> {
    let deadline = Instant::now() + context.patience;
    let mut configs = workloads.configs.clone();
    if workloads.bulk.is_some() {
        configs["segment.bytes"] = json!(bulk::SEGMENT_BYTES);
    }
    let mut admin = read::query_client(context, "admin")?;
    let (topic, partitions) = (context.topic.clone(), i32::try_from(context.partitions).unwrap_or(1));
    context.recorder.instant(Process(ADMIN), Op::CreateTopic { topic: topic.clone(), partitions, retention: false });
    loop {
        check_interrupt(interrupted)?;
        let requested = json!({"create": topic, "partitions": partitions, "replicas": replicas, "configs": configs});
        match admin.request(&requested, Duration::from_secs(10))? {
            Ok(_) => return Ok(workloads.create_topics(context, replicas)),
            Err(error) if deadline <= Instant::now() => {
                return Ok(Err(format!("cannot create topic {topic}: {error}")));
            }
            Err(_) => std::thread::sleep(TICK * 20),
        }
    }
}

/// The body of a consumer or probe thread.
type Workload = fn(&Arc<Context>, u64) -> Result<(), String>;

/// The client threads.
struct Load {
    producers: Vec<JoinHandle<Result<u64, String>>>,
    others: Vec<JoinHandle<Result<(), String>>>,
    context: Arc<Context>,
}

impl Load {
    fn start(context: &Arc<Context>, workloads: &Workloads) -> Result<Self, Stopped> {
        let Workloads { members, table, transactions, bulk, .. } = workloads;
        let mut load = Self { producers: Vec::new(), others: Vec::new(), context: Arc::clone(context) };
        let failed = |error| Stopped::Environment(format!("cannot start a thread: {error}"));
        for (id, kind) in PRODUCERS {
            let context = Arc::clone(context);
            let work = move || produce(&context, id, kind);
            load.producers.push(std::thread::Builder::new().spawn(work).map_err(failed)?);
        }
        let others: [(u64, Workload); 3] = [(FOLLOWER, read::follow), (SEEKER, read::hop), (PROBE, probe)];
        for (id, work) in others {
            let context = Arc::clone(context);
            load.others.push(std::thread::Builder::new().spawn(move || work(&context, id)).map_err(failed)?);
        }
        for (slot, members) in (0..MEMBERS).zip(members.iter().cycle().cloned()) {
            let context = Arc::clone(context);
            let work = move || members.run_slot(&context, slot);
            load.others.push(std::thread::Builder::new().spawn(work).map_err(failed)?);
        }
        for (writes, table) in [true, false].into_iter().zip(table.iter().cycle().cloned()) {
            let context = Arc::clone(context);
            let work = move || if writes { table.write(&context) } else { table.read(&context) };
            load.others.push(std::thread::Builder::new().spawn(work).map_err(failed)?);
        }
        for (task, transactions) in transactions::TASKS.into_iter().zip(transactions.iter().cycle().cloned()) {
            let context = Arc::clone(context);
            let work = move || transactions.run(&context, task);
            load.others.push(std::thread::Builder::new().spawn(work).map_err(failed)?);
        }
        for (work, bulk) in [Bulk::fill, Bulk::monitor].into_iter().zip(bulk.iter().cycle().cloned()) {
            let context = Arc::clone(context);
            load.others.push(std::thread::Builder::new().spawn(move || work(&bulk, &context)).map_err(failed)?);
        }
        Ok(load)
    }

    fn all_running(&self) -> bool {
        !self.producers.iter().any(JoinHandle::is_finished) && !self.others.iter().any(JoinHandle::is_finished)
    }

    /// Flushes and stops the producers, then stops the other clients. Returns the number of records without an outcome.
    fn stop(mut self, context: &Context) -> Result<u64, Stopped> {
        let panicked = |_| "a thread panicked".to_owned();
        context.stop.store(true, Ordering::Relaxed);
        let mut unresolved = 0;
        for thread in self.producers.drain(..) {
            unresolved += thread.join().map_err(panicked)??;
        }
        context.quiet.store(true, Ordering::Relaxed);
        for thread in self.others.drain(..) {
            thread.join().map_err(panicked)??;
        }
        Ok(unresolved)
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.context.stop.store(true, Ordering::Relaxed);
        self.context.quiet.store(true, Ordering::Relaxed);
    }
}

fn check(interrupted: &AtomicBool, load: &Load) -> Result<(), Stopped> {
    check_interrupt(interrupted)?;
    if load.all_running() {
        Ok(())
    } else {
        Err(Stopped::Environment("a client exited unexpectedly; see the client logs".to_owned()))
    }
}

fn check_interrupt(interrupted: &AtomicBool) -> Result<(), Stopped> {
    if interrupted.load(Ordering::Relaxed) || out::lost().is_some() { Err(Stopped::Interrupted) } else { Ok(()) }
}

fn binary(options: &Options) -> Result<PathBuf, String> {
    let binary = match &options.binary {
        Some(binary) => binary.clone(),
        None => {
            let own = std::env::current_exe()
                .map_err(|error| format!("cannot locate this executable: {error}; pass --binary"))?;
            own.with_file_name("tidelog")
        }
    };
    if binary.is_file() {
        Ok(binary)
    } else {
        Err(format!("cannot find {}; build it with `cargo build --release`, or pass --binary", binary.display()))
    }
}

fn kinds(options: &Options) -> Result<BTreeSet<Kind>, String> {
    let possible = |kind: &Kind| options.nodes > 1 || !kind.needs_links();
    // A mounted data directory cannot be exchanged.
    let excluded = options.mistakes.then_some(Kind::Power);
    let Some(requested) = &options.nemesis else {
        return Ok(Kind::ALL.into_iter().filter(|kind| possible(kind) && Some(*kind) != excluded).collect());
    };
    if excluded.is_some_and(|kind| requested.contains(&kind)) {
        return Err("--mistakes cannot be combined with nemesis power".to_owned());
    }
    match requested.iter().find(|kind| !possible(kind)) {
        Some(kind) => Err(format!("nemesis {} needs --nodes 2 or more", kind.name())),
        None => Ok(requested.iter().copied().collect()),
    }
}
