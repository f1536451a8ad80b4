//! `fuzz` and `merge`: long campaigns that survive restarts and can be split across processes.
//!
//! Each job is a thread that runs one seed after another. A seed that exceeds its time limit counts as a failure. Its
//! thread cannot be cancelled, so it is abandoned until the process exits.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use tidelog_core::mutants::Mutants;
use tidelog_sim::failure::{self, SavedFailure};
use tidelog_sim::{Outcome, Verdict};

use super::args::{Fuzz, Merge};
use super::branches::Branches;
use super::campaign::Campaign;
use super::expect::Expected;
use super::pool::{self, Variant};
use super::seed::{self, SeedArg, Shard};
use super::{out, report};

/// How often the report is saved. After a crash, the seeds since the last save run again.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);

/// How long the main thread waits for a job event before it checks its deadlines.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The distance between the first seeds of two shards when `--seeds` is not given.
const SHARD_STRIDE: u64 = 1 << 40;

/// A message from a job to the main thread.
enum JobEvent {
    Started {
        job: u64,
        seed: u64,
    },
    Finished {
        job: u64,
        outcome: Box<Outcome>,
    },
    /// A branch has ended. `saved` is its saved run.
    Branched {
        outcome: Box<Outcome>,
        saved: String,
    },
    Exited {
        job: u64,
    },
}

/// The seeds that remain to be run, in ascending order.
struct Seeds {
    next: Option<u64>,
    last: u64,
    previous: Campaign,
}

impl Iterator for Seeds {
    type Item = u64;

    fn next(&mut self) -> Option<u64> {
        let next = self.previous.next_from(self.next?).filter(|next| *next <= self.last)?;
        self.next = next.checked_add(1);
        Some(next)
    }
}

/// The inclusive range of seeds that this process is responsible for.
fn range(args: &Fuzz, campaign: &Campaign) -> Result<(u64, u64), String> {
    let Shard { nth, of } = args.shard.unwrap_or(Shard { nth: 0, of: 1 });
    let requested = args.seed.map(SeedArg::number).transpose()?;
    let out_of_range = || "the range of seeds exceeds 64 bits; choose a lower --seed".to_owned();
    let Some(seeds) = args.seeds else {
        let first = requested.and_then(|first| first.checked_add(nth.checked_mul(SHARD_STRIDE)?));
        let first = first.or_else(|| campaign.first()).unwrap_or_else(seed::random);
        return Ok((first, first.checked_add(SHARD_STRIDE - 1).ok_or_else(out_of_range)?));
    };
    let first = requested.or_else(|| campaign.first().filter(|_| of == 1)).unwrap_or_else(seed::random);
    let bound =
        |nth: u64| u64::try_from(u128::from(seeds) * u128::from(nth) / u128::from(of)).expect("at most `seeds`");
    let (begin, end) = (first.checked_add(bound(nth)), first.checked_add(bound(nth + 1)));
    match (begin, end) {
        (Some(begin), Some(end)) if begin < end => Ok((begin, end - 1)),
        (Some(_), Some(_)) => {
            Err(format!("cannot split {seeds} seeds into {of} shards; raise --seeds or use fewer shards"))
        }
        _ => Err(out_of_range()),
    }
}

/// Identifies this build by its version and the checksum of its executable.
fn simulator() -> Result<String, String> {
    let program = std::env::current_exe().and_then(std::fs::read);
    let program = program.map_err(|error| format!("cannot read this executable to identify the build: {error}"))?;
    Ok(format!("{} {:08x}", env!("CARGO_PKG_VERSION"), crc32c::crc32c(&program)))
}

pub(crate) fn fuzz(args: &Fuzz) -> Result<u8, String> {
    let mutants = args.plant.mutants()?;
    let expected = args.expect.as_deref().map(Expected::load).transpose()?;
    let mut campaign = Campaign::new(simulator()?, args.plant.mutant.clone());
    let _lock = out::lock(&args.report)?;
    if args.report.exists() {
        let previous = Campaign::load(&args.report)?;
        campaign
            .join(&previous)
            .map_err(|why| format!("{}: {why}. Choose another file with --report.", args.report.display()))?;
    }
    let (first, last) = range(args, &campaign)?;
    // Fail on an unwritable file before running any seed.
    campaign.save(&args.report)?;
    println!("starting at seed {first:#x}; {} seeds already ran; report: {}", campaign.seeds, args.report.display());
    let seeds = Seeds { next: Some(first), last, previous: campaign.clone() };
    let saved = Jobs::new(args, mutants, seeds)?.run(&mut campaign, args);
    print!("{}", campaign.totals());
    saved?;
    Ok(exit_code(&campaign, expected.as_ref()))
}

/// Prints the expected situations and faults that never occurred, and returns the exit code.
fn exit_code(campaign: &Campaign, expected: Option<&Expected>) -> u8 {
    let missing = expected.map(|expected| expected.missing_in(campaign)).unwrap_or_default();
    if !missing.is_empty() {
        println!("expected, but never occurred: {}", missing.join(", "));
    }
    match campaign.verdict() {
        Verdict::Pass if !missing.is_empty() => Verdict::Vacuous.code(),
        verdict => verdict.code(),
    }
}

pub(crate) fn merge(args: &Merge) -> Result<u8, String> {
    let expected = args.expect.as_deref().map(Expected::load).transpose()?;
    let mut all: Option<Campaign> = None;
    for file in &args.reports {
        let report = Campaign::load(file)?;
        match &mut all {
            Some(all) => all.join(&report).map_err(|why| format!("{}: {why}", file.display()))?,
            None => all = Some(report),
        }
    }
    let all = all.expect("clap requires at least one report");
    let gap = all.first_gap().map(|(first, last)| format!("no report covers seeds {first:#x} to {last:#x}"));
    let other = args.seeds.filter(|seeds| *seeds != all.seeds);
    if let Some(problem) = gap.or(other.map(|seeds| format!("the reports cover {} seeds, not {seeds}", all.seeds))) {
        let sentence = format!("{problem}: a shard may be missing or unfinished");
        if args.seeds.is_some() {
            return Err(sentence);
        }
        eprintln!("tidelog-sim: {sentence}");
    }
    match &args.output {
        Some(file) => {
            all.save(file)?;
            print!("{}", all.totals());
            Ok(exit_code(&all, expected.as_ref()))
        }
        None => {
            print!("{}", all.text());
            Ok(all.verdict().code())
        }
    }
}

/// The worker threads of a campaign.
struct Jobs {
    mutants: Mutants,
    mutant: Option<String>,
    seeds: Arc<Mutex<Seeds>>,
    /// A campaign with `--seeds` has none, because its result must not depend on the order of its seeds.
    branches: Option<Arc<Branches>>,
    stop: Arc<AtomicBool>,
    events: (mpsc::Sender<JobEvent>, mpsc::Receiver<JobEvent>),
    jobs: BTreeMap<u64, Job>,
    next: u64,
}

/// A worker thread that has not been abandoned.
struct Job {
    /// The current seed and its start time.
    seed: Option<(u64, Instant)>,
    /// Set when the thread is abandoned, so that it takes no further seed.
    abandoned: Arc<AtomicBool>,
}

impl Jobs {
    fn new(args: &Fuzz, mutants: Mutants, seeds: Seeds) -> Result<Self, String> {
        let stop = Arc::new(AtomicBool::new(false));
        signal_hook::flag::register(signal_hook::consts::SIGINT, Arc::clone(&stop))
            .map_err(|error| error.to_string())?;
        let seeds = Arc::new(Mutex::new(seeds));
        let branches = args.seeds.is_none().then(Arc::default);
        let mutant = args.plant.mutant.clone();
        let mut jobs =
            Self { mutants, mutant, seeds, branches, stop, events: mpsc::channel(), jobs: BTreeMap::new(), next: 0 };
        let count = args.jobs.unwrap_or_else(|| thread::available_parallelism().map_or(1, usize::from));
        (0..count).for_each(|_| jobs.start());
        Ok(jobs)
    }

    fn start(&mut self) {
        let (job, variant, events) = (self.next, Variant::from(self.mutants), self.events.0.clone());
        let (seeds, stop) = (Arc::clone(&self.seeds), Arc::clone(&self.stop));
        let branches = self.branches.clone();
        let planted = SavedFailure { mutant: self.mutant.clone(), ..SavedFailure::default() };
        let abandoned = Arc::new(AtomicBool::new(false));
        self.jobs.insert(job, Job { seed: None, abandoned: Arc::clone(&abandoned) });
        self.next += 1;
        thread::spawn(move || {
            while !stop.load(Ordering::Relaxed) && !abandoned.load(Ordering::Relaxed) {
                let Some(seed) = seeds.lock().ok().and_then(|mut seeds| seeds.next()) else { break };
                // The receiver is dropped when the campaign ends.
                if events.send(JobEvent::Started { job, seed }).is_err() {
                    return;
                }
                let mut world = pool::world_of(seed, &variant);
                let mut outcome = pool::finish(&mut world);
                if report::failed(&outcome) {
                    pool::repeat(&mut outcome, &variant);
                } else if let Some((branch, outcome)) = branches.as_ref().and_then(|it| it.run(&world, variant.mutants))
                {
                    let (scenario, plan) = branch.inputs();
                    let saved = failure::write_with(scenario, plan, Some(&planted));
                    let _ = events.send(JobEvent::Branched { outcome: Box::new(outcome), saved });
                }
                if events.send(JobEvent::Finished { job, outcome: Box::new(outcome) }).is_err() {
                    return;
                }
            }
            let _ = events.send(JobEvent::Exited { job });
        });
    }

    /// Runs until the seeds or the time are used up, and saves the report periodically.
    fn run(mut self, campaign: &mut Campaign, args: &Fuzz) -> Result<(), String> {
        let (started, mut saved) = (Instant::now(), Instant::now());
        let mut last_poll = started;
        while !self.jobs.is_empty() {
            let event = self.events.1.recv_timeout(POLL_INTERVAL);
            let now = Instant::now();
            self.discount_pause((now - std::mem::replace(&mut last_poll, now)).saturating_sub(2 * POLL_INTERVAL));
            match event {
                Ok(event) => self.on_event(event, campaign, &args.report),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => unreachable!("`self` holds a sender"),
            }
            self.abandon_hung_jobs(campaign, now, args.hang);
            if args.for_.is_some_and(|limit| started.elapsed() >= limit) {
                self.stop.store(true, Ordering::Relaxed);
            }
            if saved.elapsed() >= SAVE_INTERVAL {
                saved = Instant::now();
                try_save(campaign, &args.report);
            }
        }
        campaign.save(&args.report)
    }

    fn on_event(&mut self, event: JobEvent, campaign: &mut Campaign, report_file: &Path) {
        match event {
            JobEvent::Started { job, seed } => {
                if let Some(job) = self.jobs.get_mut(&job) {
                    job.seed = Some((seed, Instant::now()));
                }
            }
            JobEvent::Finished { job, outcome } => {
                // The seed of an abandoned job was already counted as hung.
                let Some((_, since)) = self.jobs.get_mut(&job).and_then(|job| job.seed.take()) else { return };
                campaign.timings.job_millis += since.elapsed().as_millis() as u64;
                campaign.add(&outcome);
                if report::failed(&outcome) {
                    println!("{:#x} {} [{}]", outcome.seed, report::sentence(&outcome), report::oracle(&outcome));
                } else if outcome.verdict == Verdict::Vacuous {
                    println!("{:#x} tested too little [vacuous]", outcome.seed);
                }
            }
            JobEvent::Branched { outcome, saved } => {
                campaign.branches += 1;
                if report::failed(&outcome) {
                    let file = report_file.with_extension(format!("branch-{:#x}.txt", outcome.seed));
                    println!("{} {} [{}]", file.display(), report::sentence(&outcome), report::oracle(&outcome));
                    out::write(&file, &saved).unwrap_or_else(|error| eprintln!("tidelog-sim: {error}"));
                    campaign.failed_branches.insert(file.display().to_string(), outcome.verdict);
                }
            }
            JobEvent::Exited { job } => drop(self.jobs.remove(&job)),
        }
    }

    /// Excludes time in which the process was suspended from the time limit of each running seed.
    fn discount_pause(&mut self, time: Duration) {
        self.jobs.values_mut().filter_map(|job| job.seed.as_mut()).for_each(|(_, since)| *since += time);
    }

    /// Records the seeds that exceeded `limit` as hung, and replaces their jobs.
    fn abandon_hung_jobs(&mut self, campaign: &mut Campaign, now: Instant, limit: Duration) {
        let hung = super::watchdog::hung_runs();
        let outcome_of = |seed: u64| hung.iter().find(|outcome| outcome.seed == seed);
        let is_late = |(seed, since): &(u64, Instant)| now - *since >= limit || outcome_of(*seed).is_some();
        let late = |job: &Job| job.seed.filter(is_late).map(|(seed, _)| seed);
        let late: Vec<_> = self.jobs.iter().filter_map(|(nth, job)| Some((*nth, late(job)?))).collect();
        for (job, seed) in late {
            if let Some(outcome) = outcome_of(seed) {
                println!("{seed:#x} {} [{}]", report::sentence(outcome), report::oracle(outcome));
                campaign.add(outcome);
            } else {
                println!("{seed:#x} did not finish within the time limit (--hang)");
                campaign.add_hung_seed(seed);
            }
            if let Some(job) = self.jobs.remove(&job) {
                job.abandoned.store(true, Ordering::Relaxed);
            }
            self.start();
        }
    }
}

/// Saves the report. On failure, prints a warning and leaves the previous file in place.
fn try_save(campaign: &Campaign, file: &Path) {
    if let Err(error) = campaign.save(file) {
        eprintln!(
            "tidelog-sim: cannot save the report: {error}; keeping the previous one and retrying in {} s",
            SAVE_INTERVAL.as_secs()
        );
    }
}
