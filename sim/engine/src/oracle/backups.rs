//! Checks that a backup has exactly the entries that were committed at one instant during its command, that every
//! listed backup is complete, and that a restored broker starts from the same states.
//!
//! An entry counts as committed from the first time that any replica applies it. No acknowledgement is earlier.

use std::collections::BTreeMap;

use tidelog_broker::backup::{self, Backup, Error, Op};
use tidelog_broker::event::Event;
use tidelog_properties::{Details, Fact};
use tidelog_protocol::id::{Index, NodeId, Offset, RaftGroupId, Term};

use super::findings::Findings;
use super::hooks::{Context, Emitted, Oracle, Run};
use crate::machine::command_host::{request, run_offline};
use crate::report::verdict::Verdict;
use crate::robustness::restore;
use crate::scenario::Scenario;
use crate::workload::backup_store::Ended;

/// The first application of an entry.
#[derive(Clone, Copy)]
struct Committed {
    term: Term,
    at: u64,
    node: NodeId,
    /// The digest, the log start offset and the log end offset.
    state: (u64, Offset, Offset),
}

#[derive(Default)]
struct History {
    entries: BTreeMap<Index, Committed>,
    /// When a forced recovery last replaced committed entries.
    replaced_at: Option<u64>,
}

pub(super) struct BackupsOracle {
    /// `None` in a run without backups.
    histories: Option<BTreeMap<RaftGroupId, History>>,
    checked: usize,
}

/// A rule, and what was observed.
type Violation = (&'static str, String, Vec<Fact>);

/// Verifies the listed backups that no lost chunk excuses, and returns the command's own if it is among them.
async fn verify_all(host: &mut dyn backup::Host, ended: &Ended) -> Result<Option<Backup>, Error> {
    let mut catalog = backup::list(host).await?;
    let mut own = None;
    catalog.unreadable.pop().map_or(Ok(()), |(_, error)| Err(error))?;
    for (id, _) in catalog.backups.into_iter().filter(|(id, _)| ended.intact.contains(id)) {
        let backup = Backup::open(host, Some(id)).await?;
        backup.verify(host).await?.pop().map_or(Ok(()), Err)?;
        own = own.or((ended.result == Ok(Some(id))).then_some(backup));
    }
    Ok(own)
}

fn check(histories: &BTreeMap<RaftGroupId, History>, run: &Run<'_>, ended: &Ended) -> Result<bool, Violation> {
    let mut store = ended.store.clone();
    let execute = |op| match op {
        Op::Store(command) => request(&mut store, &command),
        op => unreachable!("a verification only reads the store, but got {op:?}"),
    };
    let own = run_offline(async |host| verify_all(host, ended).await, execute);
    let own = own.map_err(|error| ("backup-incomplete", format!("a listed backup is incomplete: {error}"), vec![]))?;
    let Some(backup) = own else { return Ok(false) };

    // The entries of a history that a forced recovery has replaced since are no longer known.
    let known = || backup.indexes().filter(|(group, _)| histories[group].replaced_at < Some(ended.started));
    let entries = |after: u64| {
        known().filter_map(move |(group, at)| Some((group, *histories[&group].entries.get(&Index(at.0 + after))?)))
    };
    let last_inside = entries(0).max_by_key(|(_, entry)| entry.at);
    if let Some((group, outside)) = entries(1).min_by_key(|(_, entry)| entry.at)
        && outside.at < last_inside.map_or(0, |(_, entry)| entry.at).max(ended.started)
    {
        let fact = |(group, it): (RaftGroupId, Committed), what: &str| {
            Fact::broker(it.at, it.node, format!("applies an entry of Raft group {group} that the backup {what}"))
        };
        let mut facts = vec![Fact::new(ended.started, "The backup begins"), fact((group, outside), "lacks")];
        facts.extend(last_inside.map(|it| fact(it, "has")));
        return Err(("backup-torn", format!("backup {} matches no instant of its command", backup.id), facts));
    }

    let wrong = |text| ("backup-misrestored", format!("a broker on the restored files {text}"), vec![]);
    let found = restore::check(run.scenario, &run.hosts[0], &backup, &mut store).map_err(|it| wrong(it.to_string()))?;
    for (group, entry) in entries(0).filter(|(group, _)| *group != RaftGroupId::CONTROLLER) {
        let state = found.get(&group).map(|it| (it.digest, it.log_start, it.next_offset));
        if state != Some(entry.state) {
            return Err(wrong(format!("has the state {state:?} instead of {:?} in Raft group {group}", entry.state)));
        }
    }
    Ok(true)
}

impl Oracle for BackupsOracle {
    fn rules() -> &'static str {
        "backup-torn backup-incomplete backup-misrestored"
    }

    fn new(scenario: &Scenario) -> Self {
        Self { histories: scenario.variations.backups.map(|_| BTreeMap::new()), checked: 0 }
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        if let Some(histories) = &mut self.histories
            && let Event::Applied { group, index, term, digest, next_offset, log_start } = *emitted.event
        {
            let history = histories.entry(group).or_default();
            if history.entries.range(index..).next().is_some_and(|(_, known)| known.term < term) {
                history.entries.split_off(&index);
                history.replaced_at = Some(cx.now);
            }
            // A replica of a replaced history may still apply its entries.
            if history.entries.last_key_value().is_none_or(|(last, known)| *last < index && known.term <= term) {
                let state = (digest, log_start, next_offset);
                history.entries.insert(index, Committed { term, at: cx.now, node: cx.node, state });
            }
        }
    }

    fn on_progress_check(&mut self, run: &Run<'_>, findings: &mut Findings) {
        let Some(histories) = &self.histories else { return };
        let all = &run.shared.backups.ended;
        for ended in &all[std::mem::replace(&mut self.checked, all.len())..] {
            match check(histories, run, ended) {
                Ok(is_restored) => findings.situations.extend(is_restored.then_some("backup_restored")),
                Err((rule, text, facts)) => {
                    let details = Details::new("a backup restores one instant of its command", &text)
                        .facts(facts)
                        .fact(Fact::new(run.now, "A backup command has ended"));
                    let message = format!("After a backup command, {text}.");
                    findings
                        .push(Verdict::Invariant, tidelog_properties::DetailedViolation::new(rule, message, details));
                }
            }
        }
    }
}
