//! Checks each backup command against the store before and after it, and restores each new backup.
//!
//! - `history` knows the instants of the cluster, and `catalog` the backups that the store has had.
//! - `create`, `prune` and `restore` have the rules of those commands. `restored` starts a broker on a restored disk.

mod catalog;
mod create;
mod history;
mod prune;
mod restore;
mod restored;

use tidelog_broker::backup::Backup;
use tidelog_properties::{DetailedViolation, Details, Fact};

use super::findings::Findings;
use super::hooks::{Context, Emitted, Oracle, Run};
use crate::report::verdict::Verdict;
use crate::scenario::Scenario;
use crate::workload::backup_store::{Ended, Report};
use catalog::Catalog;
use history::Histories;

/// A rule that does not hold after a backup command.
struct Violation {
    rule: &'static str,
    /// A clause that completes the sentence "After a backup command, ...".
    observed: String,
    facts: Vec<Fact>,
}

impl Violation {
    fn new(rule: &'static str, observed: String) -> Self {
        Self { rule, observed, facts: Vec::new() }
    }

    fn expected(&self) -> &'static str {
        match self.rule {
            "backup-torn" | "backup-misrestored" => "a backup restores one instant of its command",
            "backup-incomplete" => "no command deletes what a listed backup needs",
            "backup-unrestorable" => "a command that succeeds knows of no damage in its backup",
            "backup-loss-unnamed" => "a result lacks exactly what its command names, and only with consent",
            "backup-blocked" => "a fault costs only what it touches",
            "backup-store-guessed" => "a store is refused if, and only if, it has lost the cluster's backups",
            "backup-pruned-early" => "a prune keeps the recent backups, and the last one of each partition",
            "backup-garbage-kept" => "a prune deletes all that no remaining backup needs",
            "backup-keeps-erased" => "a backup needs every byte of its chunks",
            "restore-not-durable" => "a restore succeeds only once its files are durable",
            "restore-rereads" => "a restore reads at most 1.1 times the backup's bytes",
            rule => unreachable!("`{rule}` is no rule of backups"),
        }
    }

    fn report(self, ended: &Ended, findings: &mut Findings) {
        let message = format!("After a backup command, {}.", self.observed);
        let details = Details::new(self.expected(), self.observed)
            .facts(self.facts)
            .fact(Fact::new(ended.at, "A backup command has ended"));
        findings.push(Verdict::Invariant, DetailedViolation::new(self.rule, message, details));
    }
}

/// What the rules know about one command.
#[derive(Clone, Copy)]
struct Case<'a> {
    run: &'a Run<'a>,
    histories: &'a Histories,
    catalog: &'a Catalog,
    /// The commands that have ended before it.
    earlier: &'a [Ended],
    ended: &'a Ended,
}

impl Case<'_> {
    fn check(self, findings: &mut Findings) -> Result<(), Violation> {
        match &self.ended.report {
            Report::Create(creation) => create::check(self, creation, findings)?,
            Report::Verify(id, result) => create::check_verify(self, *id, result, findings)?,
            Report::Prune(pruning) => prune::check(self, pruning, findings)?,
        }
        // Another command may have deleted the backup before its own has ended.
        if let Some((id, _)) = self.ended.created()
            && let Some(stored) = self.catalog.listed(&self.ended.store, id)
        {
            let cut = self.histories.cut(&stored.backup, self.ended.started);
            cut.check(&stored.backup, self.ended.started)?;
            restore::check(self, stored, &cut, findings)?;
        }
        Ok(())
    }
}

pub(super) struct BackupsOracle {
    /// `None` in a run without backups.
    histories: Option<Histories>,
    catalog: Catalog,
    /// The number of ended commands that have been checked.
    checked: usize,
}

impl BackupsOracle {
    /// Returns the last instant at which exactly the entries of a backup were committed, unless there was none.
    pub(super) fn last_instant_of(&self, backup: &Backup) -> Option<u64> {
        self.histories.as_ref()?.cut(backup, u64::MAX).last_instant()
    }
}

impl Oracle for BackupsOracle {
    fn rules() -> &'static str {
        "backup-torn backup-incomplete backup-misrestored backup-unrestorable backup-loss-unnamed backup-blocked \
         backup-store-guessed backup-pruned-early backup-garbage-kept backup-keeps-erased restore-not-durable \
         restore-rereads"
    }

    fn new(scenario: &Scenario) -> Self {
        let histories = scenario.variations.backups.map(|_| Histories::default());
        Self { histories, catalog: Catalog::default(), checked: 0 }
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        if let Some(histories) = &mut self.histories {
            histories.record(cx, emitted);
        }
    }

    fn on_controller_recovered(&mut self, cx: &mut Context<'_>, _: u64) {
        if let Some(histories) = &mut self.histories {
            histories.controller_recovered_at = Some(cx.now);
        }
    }

    fn on_progress_check(&mut self, run: &Run<'_>, findings: &mut Findings) {
        let Some(histories) = &self.histories else { return };
        let commands = &run.shared.backups.ended;
        for (nth, ended) in commands.iter().enumerate().skip(self.checked) {
            let complete = self.catalog.learn(&ended.before).and_then(|()| self.catalog.learn(&ended.store));
            let case = Case { run, histories, catalog: &self.catalog, earlier: &commands[..nth], ended };
            if let Err(violation) = complete.and_then(|()| case.check(findings)) {
                violation.report(ended, findings);
            }
        }
        self.checked = commands.len();
    }
}
