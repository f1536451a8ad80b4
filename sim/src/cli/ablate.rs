//! `mutants --ablate`: shows that an oracle or a kind of fault is needed, because a planted bug goes undetected without
//! it.

use std::path::Path;
use std::sync::atomic::AtomicBool;

use tidelog_sim::{Verdict, Without};

use super::pool::{self, Variant};
use super::{args, out, report};

/// The step limit of a run with an oracle disabled. Some bugs make brokers exchange messages forever.
const STEPS_MAX: u64 = 600_000;

/// The most seeds to try for one that catches a row's bug.
const SEARCH_SEEDS: u64 = 300;

/// Checks each row of an ablation table: an oracle or fault, a tab, and a planted bug. Some seed must catch the bug.
/// With the oracle or fault disabled, the bug must go undetected in `budget` seeds starting at that seed.
pub(super) fn ablate(file: &Path, budget: u64, seed_of: &dyn Fn(&str) -> Option<u64>) -> Result<u8, String> {
    let text = out::read(file).map_err(|error| format!("{}: {error}", file.display()))?;
    let (mut rows, mut uncovered) = (Vec::new(), Without::names().collect::<Vec<_>>());
    for (line, at) in tidelog_text::content_lines(&text) {
        let at_line = |reason: String| format!("{}, line {at}: {reason}", file.display());
        let (name, bug) = line
            .split_once(char::is_whitespace)
            .ok_or_else(|| at_line("expected an oracle or fault, a tab, and a planted bug".into()))?;
        let bug = bug.trim_start();
        let (mutants, without) = (args::planted(bug).map_err(at_line)?, Without::new(&[name]).map_err(at_line)?);
        uncovered.retain(|other| *other != name);
        let seed = seed_of(bug).unwrap_or(1);
        rows.push((name, bug, seed, Variant { mutants, without, until: Some(STEPS_MAX), ..Variant::default() }));
    }
    if rows.is_empty() {
        return Err(format!("{} lists no planted bug; see sim/ablation.tsv for the format", file.display()));
    }
    let check_row = |nth: u64| {
        let (name, bug, first, variant) = &rows[nth as usize];
        // The recorded seed is only a starting point, because it goes stale when traces change.
        let mut seeds = (0..SEARCH_SEEDS).map(|nth| first.wrapping_add(nth));
        let Some(seed) = seeds.find(|seed| report::failed(&pool::run_seed(*seed, &variant.mutants.into()))) else {
            return Err(format!("{name}: {bug} is not caught in {SEARCH_SEEDS} seeds from {first:#x}"));
        };
        for outcome in (0..budget).map(|nth| pool::run_seed(seed.wrapping_add(nth), variant)) {
            let (at, rule) = (outcome.seed, report::oracle(&outcome));
            if report::failed(&outcome) {
                return Err(format!("{name}: {bug} is still caught without {name}, at seed {at:#x} by {rule}"));
            } else if outcome.steps >= STEPS_MAX {
                return Err(format!("{name}: seed {at:#x} does not finish with {bug} and without {name}"));
            }
        }
        Ok(format!("{name}: {bug} is caught at seed {seed:#x}, and missed in {budget} seeds without {name}"))
    };
    let mut verdict = Verdict::Pass;
    pool::each(rows.len() as u64, &AtomicBool::new(false), check_row, |message| {
        let (Ok(message) | Err(message)) = message.inspect_err(|_| verdict = Verdict::Vacuous);
        println!("{message}");
    });
    if !uncovered.is_empty() {
        println!("not covered by the table: {}", uncovered.join(", "));
    }
    Ok(verdict.code())
}
