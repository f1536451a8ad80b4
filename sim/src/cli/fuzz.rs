//! `fuzz` and `merge`: very many seeds, by several processes, over several lives of each.
//!
//! Jobs are threads that take one seed after the other. A seed that does not come to its end within the time it is given counts as a
//! failure, and its thread is left behind: nothing can end it but the end of the process.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use tidelog_core::mutants::Mutants;
use tidelog_sim::{Outcome, Verdict};

use super::args::{Fuzz, Merge};
use super::campaign::Campaign;
use super::pool::{self, Variant};
use super::seed::{self, SeedArg, Shard};
use super::{out, report};

/// How often the report is written: what was found since is run again after a crash.
const SAVE_EVERY: Duration = Duration::from_secs(10);

/// How long the thread that keeps the report waits for a word of the jobs.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Shards of a campaign without an end lie so far apart.
const APART: u64 = 1 << 40;

/// What a job says.
enum Word {
    Begins { job: u64, seed: u64 },
    Ended { job: u64, outcome: Box<Outcome> },
    Leaves { job: u64 },
}

/// The seeds that are left, ascending.
struct Seeds {
    next: Option<u64>,
    last: u64,
    before: Campaign,
}

impl Iterator for Seeds {
    type Item = u64;

    fn next(&mut self) -> Option<u64> {
        let next = self.before.next_from(self.next?).filter(|next| *next <= self.last)?;
        self.next = next.checked_add(1);
        Some(next)
    }
}

/// The first and the last seed that are to be run.
fn range(args: &Fuzz, campaign: &Campaign) -> Result<(u64, u64), String> {
    let Shard { nth, of } = args.shard.unwrap_or(Shard { nth: 0, of: 1 });
    let asked = args.seed.map(SeedArg::number).transpose()?;
    let far = || "there are no seeds so far up".to_owned();
    let Some(seeds) = args.seeds else {
        let first = asked.and_then(|first| first.checked_add(nth.checked_mul(APART)?));
        let first = first.or_else(|| campaign.first()).unwrap_or_else(seed::random);
        return Ok((first, first.checked_add(APART - 1).ok_or_else(far)?));
    };
    let first = asked.or_else(|| campaign.first().filter(|_| of == 1)).unwrap_or_else(seed::random);
    let bound = |nth: u64| u64::try_from(u128::from(seeds) * u128::from(nth) / u128::from(of)).expect("less than all");
    let (begin, end) = (first.checked_add(bound(nth)), first.checked_add(bound(nth + 1)));
    match (begin, end) {
        (Some(begin), Some(end)) if begin < end => Ok((begin, end - 1)),
        (Some(_), Some(_)) => Err(format!("{seeds} seeds are too few for {of} shards")),
        _ => Err(far()),
    }
}

/// Which build this is: the checksum of the program.
fn simulator() -> Result<String, String> {
    let program = std::env::current_exe().and_then(std::fs::read);
    let program = program.map_err(|error| format!("this program can not read itself: {error}"))?;
    Ok(format!("{} {:08x}", env!("CARGO_PKG_VERSION"), crc32c::crc32c(&program)))
}

pub(crate) fn fuzz(args: &Fuzz) -> Result<u8, String> {
    let mutants = args.plant.mutants()?;
    let expected = args.expect.as_deref().map(Campaign::load).transpose()?;
    let mut campaign = Campaign::new(simulator()?, args.plant.mutant.clone());
    let _lock = out::lock(&args.report)?;
    if args.report.exists() {
        let before = Campaign::load(&args.report)?;
        campaign.join(&before).map_err(|why| format!("{}: {why}; write to another file", args.report.display()))?;
    }
    let (first, last) = range(args, &campaign)?;
    // A file that can not be written is known before anything is run for it.
    campaign.save(&args.report)?;
    println!("seeds from {first:#x}, {} of them known; report: {}", campaign.seeds, args.report.display());
    let seeds = Seeds { next: Some(first), last, before: campaign.clone() };
    let saved = Jobs::new(args, mutants, seeds)?.run(&mut campaign, args);
    print!("{}", campaign.sum_up());
    saved?;
    Ok(judge(&campaign, expected.as_ref()))
}

/// Prints which situations have vanished. Gives the exit code.
fn judge(campaign: &Campaign, expected: Option<&Campaign>) -> u8 {
    let vanished = expected.map(|expected| campaign.vanished(expected)).unwrap_or_default();
    if !vanished.is_empty() {
        println!("common before, and never met now: {}", vanished.join(", "));
    }
    match campaign.verdict() {
        Verdict::Pass if !vanished.is_empty() => Verdict::Vacuous.code(),
        verdict => verdict.code(),
    }
}

pub(crate) fn merge(args: &Merge) -> Result<u8, String> {
    let expected = args.expect.as_deref().map(Campaign::load).transpose()?;
    let mut all: Option<Campaign> = None;
    for file in &args.reports {
        let report = Campaign::load(file)?;
        match &mut all {
            Some(all) => all.join(&report).map_err(|why| format!("{}: {why}", file.display()))?,
            None => all = Some(report),
        }
    }
    let all = all.expect("clap asks for one at least");
    let gap = all.first_gap().map(|(first, last)| format!("no report has the seeds from {first:#x} to {last:#x}"));
    let other = args.seeds.filter(|seeds| *seeds != all.seeds);
    if let Some(what) = gap.or(other.map(|seeds| format!("the reports hold {} seeds, not {seeds}", all.seeds))) {
        let sentence = format!("{what}: a shard may be missing, or not at its end");
        if args.seeds.is_some() {
            return Err(sentence);
        }
        eprintln!("tidelog-sim: {sentence}");
    }
    match &args.output {
        Some(file) => {
            all.save(file)?;
            print!("{}", all.sum_up());
            Ok(judge(&all, expected.as_ref()))
        }
        None => {
            print!("{}", all.text());
            Ok(all.verdict().code())
        }
    }
}

/// Threads, and what they run.
struct Jobs {
    mutants: Mutants,
    seeds: Arc<Mutex<Seeds>>,
    stop: Arc<AtomicBool>,
    words: (mpsc::Sender<Word>, mpsc::Receiver<Word>),
    jobs: BTreeMap<u64, Job>,
    next: u64,
}

/// A thread that was not left behind.
struct Job {
    /// What it runs, and since when.
    seed: Option<(u64, Instant)>,
    /// Tells it that it was.
    left: Arc<AtomicBool>,
}

impl Jobs {
    fn new(args: &Fuzz, mutants: Mutants, seeds: Seeds) -> Result<Self, String> {
        let stop = Arc::new(AtomicBool::new(false));
        signal_hook::flag::register(signal_hook::consts::SIGINT, Arc::clone(&stop))
            .map_err(|error| error.to_string())?;
        let seeds = Arc::new(Mutex::new(seeds));
        let mut jobs = Self { mutants, seeds, stop, words: mpsc::channel(), jobs: BTreeMap::new(), next: 0 };
        let count = args.jobs.unwrap_or_else(|| thread::available_parallelism().map_or(1, usize::from));
        (0..count).for_each(|_| jobs.start());
        Ok(jobs)
    }

    fn start(&mut self) {
        let (job, variant, words) = (self.next, Variant::from(self.mutants), self.words.0.clone());
        let (seeds, stop) = (Arc::clone(&self.seeds), Arc::clone(&self.stop));
        let left = Arc::new(AtomicBool::new(false));
        self.jobs.insert(job, Job { seed: None, left: Arc::clone(&left) });
        self.next += 1;
        thread::spawn(move || {
            while !stop.load(Ordering::Relaxed) && !left.load(Ordering::Relaxed) {
                let Some(seed) = seeds.lock().ok().and_then(|mut seeds| seeds.next()) else { break };
                // Nobody listens any more when the campaign is over.
                if words.send(Word::Begins { job, seed }).is_err() {
                    return;
                }
                let mut outcome = pool::one(seed, &variant);
                if report::failed(&outcome) {
                    pool::repeat(&mut outcome, &variant);
                }
                if words.send(Word::Ended { job, outcome: Box::new(outcome) }).is_err() {
                    return;
                }
            }
            let _ = words.send(Word::Leaves { job });
        });
    }

    /// Runs all seeds, or until time is up, and writes the report again and again.
    fn run(mut self, campaign: &mut Campaign, args: &Fuzz) -> Result<(), String> {
        let (started, mut saved) = (Instant::now(), Instant::now());
        let mut looked = started;
        while !self.jobs.is_empty() {
            let word = self.words.1.recv_timeout(LOOK_EVERY);
            let now = Instant::now();
            self.stood_still((now - std::mem::replace(&mut looked, now)).saturating_sub(2 * LOOK_EVERY));
            match word {
                Ok(word) => self.hear(word, campaign),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => unreachable!("one sender is kept here"),
            }
            self.leave_behind(campaign, now, args.hang);
            if args.for_.is_some_and(|limit| started.elapsed() >= limit) {
                self.stop.store(true, Ordering::Relaxed);
            }
            if saved.elapsed() >= SAVE_EVERY {
                saved = Instant::now();
                keep(campaign, &args.report);
            }
        }
        campaign.save(&args.report)
    }

    fn hear(&mut self, word: Word, campaign: &mut Campaign) {
        match word {
            Word::Begins { job, seed } => {
                if let Some(job) = self.jobs.get_mut(&job) {
                    job.seed = Some((seed, Instant::now()));
                }
            }
            Word::Ended { job, outcome } => {
                // What one ran that was left behind has been counted.
                let Some((_, since)) = self.jobs.get_mut(&job).and_then(|job| job.seed.take()) else { return };
                campaign.timings.job_millis += since.elapsed().as_millis() as u64;
                campaign.add(&outcome);
                if report::failed(&outcome) {
                    println!("{:#x} {} [{}]", outcome.seed, report::sentence(&outcome), report::oracle(&outcome));
                }
            }
            Word::Leaves { job } => drop(self.jobs.remove(&job)),
        }
    }

    /// The process was stopped or frozen for so long: no seed is to blame for that.
    fn stood_still(&mut self, time: Duration) {
        self.jobs.values_mut().filter_map(|job| job.seed.as_mut()).for_each(|(_, since)| *since += time);
    }

    /// Seeds that take longer than they may hang: others take the places of their jobs.
    fn leave_behind(&mut self, campaign: &mut Campaign, now: Instant, limit: Duration) {
        let late = |job: &Job| job.seed.filter(|(_, since)| now - *since >= limit).map(|(seed, _)| seed);
        let late: Vec<_> = self.jobs.iter().filter_map(|(nth, job)| Some((*nth, late(job)?))).collect();
        for (job, seed) in late {
            println!("{seed:#x} does not come to its end");
            campaign.hangs(seed);
            if let Some(job) = self.jobs.remove(&job) {
                job.left.store(true, Ordering::Relaxed);
            }
            self.start();
        }
    }
}

/// Writes the report, if that can be done now: the one before stands as long as it can not.
fn keep(campaign: &Campaign, file: &Path) {
    if let Err(error) = campaign.save(file) {
        eprintln!("tidelog-sim: {error}; the report before stands, and is written anew in {} s", SAVE_EVERY.as_secs());
    }
}
