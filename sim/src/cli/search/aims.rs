//! Repeats short runs with faults at their commit points. The kinds of points take turns, so a rare kind gets as many
//! runs as a common one.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::rc::Rc;

use tidelog_broker::commit_point::CommitPoint;
use tidelog_protocol::rng::Rng;
use tidelog_sim::Pass;
use tidelog_sim::shrink::Case;

use super::Kept;

/// The most runs that are kept for each kind.
const RUNS_MAX: usize = 16;

#[derive(Default)]
struct Kind {
    /// The latest runs that have passed such a point, each with its passes.
    runs: Vec<(Rc<Kept>, Vec<Pass>)>,
    /// The repetitions of one of them that have yet to run.
    due: Vec<Case>,
}

#[derive(Default)]
pub(super) struct Aims {
    kinds: BTreeMap<CommitPoint, Kind>,
    last: Option<CommitPoint>,
}

impl Aims {
    pub(super) fn add(&mut self, run: &Rc<Kept>, passes: &[Pass]) {
        if !run.case.can_be_aimed() {
            return;
        }
        let mut by_kind: BTreeMap<CommitPoint, Vec<Pass>> = BTreeMap::new();
        passes.iter().for_each(|pass| by_kind.entry(pass.point).or_default().push(*pass));
        for (point, passes) in by_kind {
            let runs = &mut self.kinds.entry(point).or_default().runs;
            if runs.len() == RUNS_MAX {
                runs.remove(0);
            }
            runs.push((Rc::clone(run), passes));
        }
    }

    /// Returns a repetition for the next kind.
    pub(super) fn next(&mut self, rng: &mut Rng) -> Option<Case> {
        let later = self.last.and_then(|last| self.kinds.range((Excluded(last), Unbounded)).next());
        let point = *later.or(self.kinds.first_key_value())?.0;
        self.last = Some(point);
        let Kind { runs, due } = self.kinds.get_mut(&point)?;
        if due.is_empty() {
            // A cluster has more operations in flight, and a run with more passes gets more faults for its cost.
            let rank = |(run, passes): &&(Rc<Kept>, Vec<Pass>)| (run.is_single(), run.cost / passes.len() as u64);
            let (run, passes) = [rng.pick(runs)?, rng.pick(runs)?, rng.pick(runs)?].into_iter().min_by_key(rank)?;
            *due = run.case.repetitions(*rng.pick(passes)?, rng);
        }
        (!due.is_empty()).then(|| due.remove(rng.below(due.len() as u64) as usize))
    }
}
