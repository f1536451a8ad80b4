//! Runs that failed once, made small and kept in `sim/seeds`: they pass now. Those that show a planted bug are replayed with it by `.ci/run mutants`.

use std::fs;
use std::path::Path;

use tidelog_sim::failure::{self, SavedFailure};
use tidelog_sim::{Options, Verdict, World};

#[test]
fn what_failed_once_passes() {
    let kept = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds")).expect("runs are kept");
    let mut runs = 0;
    for entry in kept {
        let path = entry.expect("a file").path();
        let text = fs::read_to_string(&path).expect("text");
        assert!(SavedFailure::read(&text).is_some(), "{} does not say how it failed", path.display());
        let (scenario, plan) = failure::parse(&text).expect("a whole run");
        let mut world = World::new(scenario, plan, Options::default());
        world.run();
        let outcome = world.outcome();
        // So small a run may do too little to prove anything else.
        let passes = matches!(outcome.verdict, Verdict::Pass | Verdict::Vacuous);
        assert!(passes, "{}: {:?}", path.display(), outcome.findings);
        runs += 1;
    }
    assert!(runs > 0, "none is kept");
}
