//! Every saved run in `sim/seeds` failed once, and must pass now.
//!
//! Runs that were saved with a planted bug are replayed without it. With the `mutants` feature they are
//! also replayed with it, and must fail as they did.

use std::fs;
use std::path::{Path, PathBuf};

use tidelog_sim::failure::{self, SavedFailure};
use tidelog_sim::{Options, Verdict, World};

sharded_test!(saved_runs_pass, replay_shard);

fn replay_shard(shard: usize, shards: usize) {
    paths(shard, shards).for_each(|path| assert_passes(&path));
}

fn paths(shard: usize, shards: usize) -> impl Iterator<Item = PathBuf> {
    let directory = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds")).expect("sim/seeds exists");
    let mut paths: Vec<PathBuf> = directory.map(|entry| entry.expect("sim/seeds is readable").path()).collect();
    assert!(!paths.is_empty(), "sim/seeds is empty");
    // Larger files take longer to replay, so sorting by size balances the shards.
    paths.sort_by_cached_key(|path| (fs::metadata(path).expect("the file exists").len(), path.clone()));
    paths.into_iter().skip(shard).step_by(shards)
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

#[cfg(feature = "mutants")]
#[test]
fn planted_bugs_fail_with_their_fingerprints_and_with_details() {
    for path in paths(0, 1) {
        let text = fs::read_to_string(&path).expect("the file is readable");
        let Some(SavedFailure { what, mutant: Some(name), .. }) = SavedFailure::read(&text) else { continue };
        let mutants = tidelog_protocol::mutants::Mutants::named(&name).expect("the planted bug exists");
        let (scenario, plan) = failure::parse(&text).expect("the file is a saved run");
        let mut world = World::new(scenario, plan, Options { mutants, ..Options::default() });
        world.run();
        let outcome = world.outcome();
        assert_eq!(tidelog_sim::shrink::Fingerprint::of(&outcome).map(|it| it.to_string()), Some(what), "{name}");
        assert_eq!(world.details().len(), outcome.findings.len(), "{name}");
        let details = &world.details()[0];
        assert!(details.expected != details.observed && !details.subjects.is_empty(), "{name}: {details:?}");
        assert!((2..=6).contains(&details.facts.len()), "{name}: {details:?}");
        assert!(details.facts.is_sorted_by_key(|fact| fact.at), "{name}: {details:?}");
        assert!(details.facts.iter().all(|it| it.at > 0 && !it.text.contains("Raft group")), "{name}: {details:?}");
    }
}
