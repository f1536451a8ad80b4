//! Every saved run in `sim/seeds` failed once, and must pass now.
//!
//! Runs that were saved with a planted bug are replayed here without it. `.ci/run mutants` checks that they still fail
//! with it.

use std::fs;
use std::path::{Path, PathBuf};

use tidelog_sim::failure::{self, SavedFailure};
use tidelog_sim::{Options, Verdict, World};

sharded_test!(saved_runs_pass, replay_shard);

fn replay_shard(shard: usize, shards: usize) {
    let directory = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds")).expect("sim/seeds exists");
    let mut paths: Vec<PathBuf> = directory.map(|entry| entry.expect("sim/seeds is readable").path()).collect();
    assert!(!paths.is_empty(), "sim/seeds is empty");
    // Larger files take longer to replay, so sorting by size balances the shards.
    paths.sort_by_cached_key(|path| (fs::metadata(path).expect("the file exists").len(), path.clone()));
    paths.iter().skip(shard).step_by(shards).for_each(|path| assert_passes(path));
}

fn assert_passes(path: &Path) {
    let name = path.display();
    let text = fs::read_to_string(path).unwrap_or_else(|error| panic!("{name}: {error}"));
    assert!(SavedFailure::read(&text).is_some(), "{name} has no `failed by` line");
    let (scenario, plan) = failure::parse(&text).unwrap_or_else(|error| panic!("{name}: {error}"));
    let mut world = World::new(scenario, plan, Options::default());
    world.run();
    let outcome = world.outcome();
    // A shrunk run exists to reproduce one failure, so it is expected to test little else.
    assert!(matches!(outcome.verdict, Verdict::Pass | Verdict::Vacuous), "{name}: {:?}", outcome.findings);
}
