//! `mutants --ablate`: an oracle or a kind of fault is needed if a planted bug escapes without it.

use std::path::Path;
use std::sync::atomic::AtomicBool;

use tidelog_sim::{Verdict, Without};

use super::pool::{self, Variant};
use super::{args, out, report};

/// A run that nobody stops takes no more steps: some bugs have brokers talk for ever.
const STEPS_MAX: u64 = 600_000;

/// Holds each line of a table (an oracle or a fault, a tab, a planted bug) to its word, in `budget` seeds from the one at which the bug is
/// caught.
pub(super) fn ablate(file: &Path, budget: u64, seed_of: &dyn Fn(&str) -> Option<u64>) -> Result<u8, String> {
    let text = out::read(file).map_err(|error| format!("{}: {error}", file.display()))?;
    let (mut claims, mut unclaimed) = (Vec::new(), Without::names().collect::<Vec<_>>());
    for (line, at) in text.lines().zip(1..).filter(|(line, _)| !line.starts_with('#')) {
        let wrong = |what: String| format!("{}, line {at}: {what}", file.display());
        let (name, bug) = line.split_once('\t').ok_or_else(|| wrong("expected two names with a tab between".into()))?;
        let (mutants, without) = (args::planted(bug).map_err(wrong)?, Without::new(&[name]).map_err(wrong)?);
        unclaimed.retain(|other| *other != name);
        let seed =
            seed_of(bug).ok_or_else(|| wrong(format!("no seed is written down for {bug}; `.ci/planted` does that")))?;
        claims.push((name, bug, seed, Variant { mutants, without, until: Some(STEPS_MAX) }));
    }
    if claims.is_empty() {
        return Err(format!("{} names no planted bug; sim/ablation.tsv is such a table", file.display()));
    }
    let judge = |nth: u64| {
        let (name, bug, seed, variant) = &claims[nth as usize];
        if !report::failed(&pool::one(*seed, &variant.mutants.into())) {
            return Err(format!("{name}: {bug} is not caught with it at seed {seed:#x}"));
        }
        for outcome in (0..budget).map(|nth| pool::one(seed.wrapping_add(nth), variant)) {
            let (at, rule) = (outcome.seed, report::oracle(&outcome));
            if report::failed(&outcome) {
                return Err(format!("{name}: {bug} is caught without it, at seed {at:#x} by {rule}"));
            } else if outcome.steps >= STEPS_MAX {
                return Err(format!("{name}: with {bug} and without it, seed {at:#x} does not come to its end"));
            }
        }
        Ok(format!("{name}: {bug} is caught at seed {seed:#x}, and escapes {budget} from there without it"))
    };
    let mut verdict = Verdict::Pass;
    pool::each(claims.len() as u64, &AtomicBool::new(false), judge, |said| {
        let (Ok(said) | Err(said)) = said.inspect_err(|_| verdict = Verdict::Vacuous);
        println!("{said}");
    });
    if !unclaimed.is_empty() {
        println!("the table has no planted bug for: {}", unclaimed.join(", "));
    }
    Ok(verdict.code())
}
