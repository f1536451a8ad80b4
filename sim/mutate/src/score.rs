//! Formats the mutation score by module.

use std::collections::{BTreeMap, BTreeSet};

use crate::schemata::MODULES;
use crate::table::{Name, Table, Verdicts};

/// Mutation counts, by whether the tests, the simulator, both or neither caught them.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
struct Count {
    both: usize,
    tests: usize,
    simulator: usize,
    neither: usize,
    equivalent: usize,
}

impl Count {
    fn add(&mut self, verdicts: &Verdicts, equivalent: bool) {
        let count = match (verdicts.tests.caught(), verdicts.simulator.caught()) {
            (true, true) => &mut self.both,
            (true, false) => &mut self.tests,
            (false, true) => &mut self.simulator,
            (false, false) if equivalent => &mut self.equivalent,
            (false, false) => &mut self.neither,
        };
        *count += 1;
    }

    fn line(&self, module: &str) -> String {
        let Self { both, tests, simulator, neither, equivalent } = self;
        let all = both + tests + simulator + neither;
        let share = |part: usize| format!("{} %", (100 * part).checked_div(all).unwrap_or(0));
        let (either, simulated) = (share(all - neither), share(both + simulator));
        format!(
            "{module:<11} {both:>5} {tests:>6} {simulator:>10} {neither:>8} {equivalent:>11} {either:>8} {simulated:>10}\n"
        )
    }
}

/// Formats the score. Surviving equivalent mutations are excluded, up to a tenth of the table; any more count as
/// escaped.
pub(crate) fn score(table: &Table, equivalent: &BTreeSet<Name>) -> String {
    let mut modules: BTreeMap<&str, Count> = BTreeMap::new();
    let mut all = Count::default();
    for (name, verdicts) in table {
        let excluded = equivalent.contains(name) && all.equivalent < table.len() / 10;
        modules.entry(name.module()).or_default().add(verdicts, excluded);
        all.add(verdicts, excluded);
    }
    let mut text = "caught by:   both  tests  simulator  neither  equivalent   either  simulator\n".to_owned();
    text.extend(MODULES.iter().filter_map(|module| Some(modules.get(module)?.line(module))));
    text + &all.line("all")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::Verdict;

    #[test]
    fn at_most_a_tenth_counts_as_equivalent() {
        let name = |nth| Name { file: "raft/a.rs".into(), change: String::new(), nth, code: String::new() };
        let verdict = |caught| if caught { Verdict::Caught("it".into()) } else { Verdict::Passed };
        let verdicts = |nth| Verdicts { tests: verdict(nth < 6), simulator: verdict(nth < 3), tries: 1 };
        let table = (0..10).map(|nth| (name(nth), verdicts(nth))).collect();
        let score = score(&table, &(0..10).map(name).collect());
        assert!(score.ends_with("all             3      3          0        3           1     66 %       33 %\n"));
    }
}
