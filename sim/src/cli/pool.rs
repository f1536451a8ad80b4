//! Runs seeds on one thread per core. Seeds are independent, so the number of threads does not affect their outcomes.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;

use tidelog_protocol::mutants::Mutants;
use tidelog_sim::{Options, Outcome, Plan, Shape, Without, World, catch_panic};

/// Runs a world to completion, and turns a panic into a verdict.
pub(crate) fn finish(world: &mut World) -> Outcome {
    finish_with(world, World::run)
}

/// Like [`finish`], with another way to run the world up to its final checks.
pub(crate) fn finish_with(world: &mut World, run: impl FnOnce(&mut World)) -> Outcome {
    let _watched = super::watchdog::watch(world);
    let run = || {
        run(world);
        world.outcome()
    };
    catch_panic(run).unwrap_or_else(|message| world.panicked(&message))
}

/// Deviations from the default way to run a seed.
#[derive(Clone, Default, Debug)]
pub(crate) struct Variant {
    pub(crate) mutants: Mutants,
    pub(crate) without: Without,
    pub(crate) shape: Shape,
    /// The step limit.
    pub(crate) until: Option<u64>,
}

impl From<Mutants> for Variant {
    fn from(mutants: Mutants) -> Self {
        Self { mutants, ..Self::default() }
    }
}

/// Runs the scenario and plan that `seed` generates.
pub(crate) fn run_seed(seed: u64, variant: &Variant) -> Outcome {
    finish(&mut world_of(seed, variant))
}

fn world_of(seed: u64, variant: &Variant) -> World {
    let scenario = variant.shape.draw(seed);
    let plan = Plan::draw(&scenario);
    let &Variant { mutants, ref without, until, .. } = variant;
    let options = Options { mutants, without: without.clone(), until, ..Options::default() };
    World::new(scenario, plan, options)
}

/// Runs `count` seeds from `first` until `stop` is set. Outcomes reach `on_result` in order of completion.
pub(crate) fn range(first: u64, count: u64, variant: &Variant, stop: &AtomicBool, on_result: impl FnMut(Outcome)) {
    each(count, stop, |nth| run_seed(first.wrapping_add(nth), variant), on_result);
}

/// Runs `work(0..count)` in parallel until `stop` is set. Results reach `on_result` in order of completion.
pub(crate) fn each<T: Send>(count: u64, stop: &AtomicBool, work: impl Fn(u64) -> T + Sync, on_result: impl FnMut(T)) {
    each_on(None, count, stop, work, on_result);
}

/// Like [`each`], on `jobs` threads, or by default on one per core.
pub(crate) fn each_on<T: Send>(
    jobs: Option<usize>,
    count: u64,
    stop: &AtomicBool,
    work: impl Fn(u64) -> T + Sync,
    mut on_result: impl FnMut(T),
) {
    let jobs = jobs.unwrap_or_else(|| thread::available_parallelism().map_or(1, usize::from));
    let threads = jobs.min(usize::try_from(count).unwrap_or(usize::MAX));
    let next = AtomicU64::new(0);
    let (sender, receiver) = mpsc::channel();
    thread::scope(|scope| {
        for _ in 0..threads {
            let (sender, next, work) = (sender.clone(), &next, &work);
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let nth = next.fetch_add(1, Ordering::Relaxed);
                    if nth >= count || sender.send(work(nth)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        receiver.into_iter().for_each(&mut on_result);
    });
}
