//! Shrinks a failing lab run. It removes faults, time and records, and never changes a setting.

use crate::scenario::lab::LabSpec;
use crate::scenario::lab::document::{Item, Value};
use crate::scenario::lab::faults::Trigger;
use crate::scenario::lab::values::show_duration;

/// The shrinker does not try to shorten a run by less than this many microseconds.
const TIME_STEP: u64 = 100_000;
/// The number of times at which a repeated fault is tried as a single one.
const SINGLE_TIMES: u64 = 24;

/// Returns a smaller run for which `fails` is true, and whether every remaining fault is needed. `fails` returns `None`
/// to stop, for example at a time limit.
pub fn shrink(original: LabSpec, fails: &mut dyn FnMut(&LabSpec) -> Option<bool>) -> (LabSpec, bool) {
    let mut shrinker = Shrinker { best: original, fails, has_stopped: false };
    shrinker.remove_faults();
    // Any run without records would miss a lower bound, such as `acknowledged_min`.
    if shrinker.best.expectations.iter().all(|expectation| expectation.min == 0) {
        shrinker.shorten();
        if (0..shrinker.best.faults.len()).filter(|position| shrinker.fire_once(*position)).count() > 0 {
            shrinker.shorten();
        }
        (0..shrinker.best.producers.len()).for_each(|producer| shrinker.remove_records(producer));
        shrinker.remove_faults();
    }
    (shrinker.best, !shrinker.has_stopped)
}

/// Like [`shrink`], but removes only faults.
pub fn remove_faults(original: LabSpec, fails: &mut dyn FnMut(&LabSpec) -> Option<bool>) -> (LabSpec, bool) {
    let mut shrinker = Shrinker { best: original, fails, has_stopped: false };
    shrinker.remove_faults();
    (shrinker.best, !shrinker.has_stopped)
}

struct Shrinker<'a> {
    best: LabSpec,
    fails: &'a mut dyn FnMut(&LabSpec) -> Option<bool>,
    has_stopped: bool,
}

impl Shrinker<'_> {
    /// Keeps a candidate if it is valid and fails.
    fn keep(&mut self, candidate: Option<LabSpec>) -> bool {
        let (Some(candidate), false) = (candidate, self.has_stopped) else { return false };
        match (self.fails)(&candidate) {
            Some(true) => self.best = candidate,
            Some(false) => return false,
            None => self.has_stopped = true,
        }
        !self.has_stopped
    }

    /// Removes faults until a full pass removes none.
    fn remove_faults(&mut self) {
        loop {
            let before = self.best.faults.len();
            for position in (0..before).rev() {
                let mut document = self.best.document.clone();
                let Some(mut faults) = document.take("fault") else { return };
                if let Value::List(faults) = &mut faults.value {
                    faults.remove(position);
                }
                document.entry("fault", faults);
                self.keep(LabSpec::new(document).ok());
            }
            if self.best.faults.len() == before {
                return;
            }
        }
    }

    /// Replaces `every` with the earliest `at` that is found to suffice. Returns whether there is one.
    fn fire_once(&mut self, position: usize) -> bool {
        let is_repeated = matches!(self.best.faults[position].trigger, Trigger::Every(_));
        let with_time = |spec: &LabSpec, part: u64| {
            let mut document = spec.document.clone();
            let Value::List(faults) = &mut document.entry("fault", Item::empty_table(0))?.value else { return None };
            let at = show_duration(spec.duration * part / (SINGLE_TIMES + 1) / 1_000 * 1_000);
            faults[position].take("every");
            faults[position].entry("at", Item { value: Value::Text(at), line: 0 });
            LabSpec::new(document).ok()
        };
        is_repeated && (1..=SINGLE_TIMES).any(|part| self.keep(with_time(&self.best, part)))
    }

    fn shorten(&mut self) {
        let steps = self.best.duration.div_ceil(TIME_STEP);
        self.bisect(steps, |spec, steps| spec.with("duration", &show_duration(steps * TIME_STEP)).ok());
    }

    fn remove_records(&mut self, producer: usize) {
        let producer = &self.best.producers[producer];
        let path = format!("producer.{}.records", producer.name);
        self.bisect(producer.records_in(self.best.duration), |spec, records| {
            spec.with(&path, &records.to_string()).ok()
        });
    }

    /// Lowers an amount with which the run fails.
    fn bisect(&mut self, mut failing: u64, with: impl Fn(&LabSpec, u64) -> Option<LabSpec>) {
        let mut least = 0;
        while least < failing {
            let half = least.midpoint(failing);
            match self.keep(with(&self.best, half)) {
                true => failing = half,
                false => least = half + 1,
            }
        }
    }
}
