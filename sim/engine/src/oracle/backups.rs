//! Checks that a backup has exactly the entries that were committed at one instant during its command, that every
//! listed backup is complete, and that a restored broker starts from the same states.
//!
//! An entry counts as committed from the first time that any replica applies it. No acknowledgement is earlier.

use std::collections::BTreeMap;
use std::fmt;

use tidelog_broker::backup::{self, Backup, Error, Op};
use tidelog_broker::event::Event;
use tidelog_properties::{DetailedViolation, Details, Fact};
use tidelog_protocol::id::{Index, NodeId, Offset, RaftGroupId, Term};

use super::findings::Findings;
use super::hooks::{Context, Emitted, Oracle, Run};
use crate::machine::command_host::{request, run_offline};
use crate::machine::store::ObjectStore;
use crate::report::verdict::Verdict;
use crate::robustness::restore;
use crate::scenario::Scenario;
use crate::workload::backup_store::Ended;

/// The state of a Raft group after an entry.
#[derive(Clone, Copy, PartialEq, Eq)]
struct State {
    digest: u64,
    log_start: Offset,
    next_offset: Offset,
}

/// The short form that the message of `backup-misrestored` shows.
impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({}, {:?}, {:?})", self.digest, self.log_start, self.next_offset)
    }
}

/// The first application of an entry.
#[derive(Clone, Copy)]
struct Committed {
    group: RaftGroupId,
    term: Term,
    at: u64,
    node: NodeId,
    state: State,
}

impl Committed {
    /// `verb` completes the phrase "an entry that the backup ...".
    fn fact(&self, verb: &str) -> Fact {
        let group = self.group;
        Fact::broker(self.at, self.node, format!("applies an entry of Raft group {group} that the backup {verb}"))
    }
}

/// The committed entries of one Raft group.
#[derive(Default)]
struct History {
    entries: BTreeMap<Index, Committed>,
    /// When a forced recovery last replaced committed entries.
    replaced_at: Option<u64>,
}

impl History {
    /// Records that a replica has applied the entry at `index`, if it is the first to do so.
    fn record(&mut self, index: Index, entry: Committed) {
        // Terms never decrease along a log, so a lower term at or after this index shows a forced recovery.
        if let Some((_, known)) = self.entries.range(index..).next()
            && known.term < entry.term
        {
            self.entries.split_off(&index);
            self.replaced_at = Some(entry.at);
        }
        if let Some((&last_index, last)) = self.entries.last_key_value() {
            // Only the first application shows when an entry was committed.
            if index <= last_index {
                return;
            }
            // A replica of a replaced history may still apply its entries.
            if entry.term < last.term {
                return;
            }
        }
        self.entries.insert(index, entry);
    }
}

pub(super) struct BackupsOracle {
    /// `None` in a run without backups.
    histories: Option<BTreeMap<RaftGroupId, History>>,
    /// The number of ended commands that have been checked.
    checked: usize,
}

/// A rule that does not hold after a backup command.
struct Violation {
    rule: &'static str,
    /// A clause that completes the sentence "After a backup command, ...".
    observed: String,
    facts: Vec<Fact>,
}

impl Violation {
    /// `problem` completes the clause "a broker on the restored files ...".
    fn misrestored(problem: &str) -> Self {
        let observed = format!("a broker on the restored files {problem}");
        Self { rule: "backup-misrestored", observed, facts: Vec::new() }
    }

    fn report(self, now: u64, findings: &mut Findings) {
        let message = format!("After a backup command, {}.", self.observed);
        let details = Details::new("a backup restores one instant of its command", self.observed)
            .facts(self.facts)
            .fact(Fact::new(now, "A backup command has ended"));
        findings.push(Verdict::Invariant, DetailedViolation::new(self.rule, message, details));
    }
}

/// The entries on both sides of a backup's cut. Each list has at most one entry of each Raft group.
#[derive(Default)]
struct Cut {
    /// The last entries that the backup has.
    inside: Vec<Committed>,
    /// The first entries that it lacks.
    outside: Vec<Committed>,
}

impl Cut {
    /// Looks up the cut of a backup whose command began at the time `started`.
    fn new(histories: &BTreeMap<RaftGroupId, History>, backup: &Backup, started: u64) -> Self {
        let mut cut = Self::default();
        for (group, index) in backup.indexes() {
            let history = &histories[&group];
            // The entries of a history that a forced recovery has replaced since are no longer known.
            if history.replaced_at.is_some_and(|at| at >= started) {
                continue;
            }
            if let Some(entry) = history.entries.get(&index) {
                cut.inside.push(*entry);
            }
            if let Some(entry) = history.entries.get(&Index(index.0 + 1)) {
                cut.outside.push(*entry);
            }
        }
        cut
    }
}

/// Checks the store at the end of a command. Returns whether the command has created a backup that was restored.
fn check(histories: &BTreeMap<RaftGroupId, History>, run: &Run<'_>, ended: &Ended) -> Result<bool, Violation> {
    let mut store = ended.store.clone();
    let Some(backup) = check_complete(&mut store, ended)? else { return Ok(false) };
    let cut = Cut::new(histories, &backup, ended.started);
    check_instant(&backup, &cut, ended.started)?;
    check_restore(run, &backup, &cut, &mut store)?;
    Ok(true)
}

/// Runs [`verify_all`] on `store`, and treats each error as a violation.
fn check_complete(store: &mut ObjectStore, ended: &Ended) -> Result<Option<Backup>, Violation> {
    let execute = |op| match op {
        Op::Store(command) => request(store, &command),
        op => unreachable!("a verification only reads the store, but got {op:?}"),
    };
    let verified = run_offline(async |host| verify_all(host, ended).await, execute);
    verified.map_err(|error| Violation {
        rule: "backup-incomplete",
        observed: format!("a listed backup is incomplete: {error}"),
        facts: Vec::new(),
    })
}

/// Verifies the listed backups that no lost chunk excuses, and returns the command's own if it is among them.
async fn verify_all(host: &mut dyn backup::Host, ended: &Ended) -> Result<Option<Backup>, Error> {
    let mut catalog = backup::list(host).await?;
    // A lost chunk does not excuse an unreadable manifest.
    if let Some((_, error)) = catalog.unreadable.pop() {
        return Err(error);
    }
    let mut own = None;
    for (id, _) in catalog.backups {
        // The store has lost a chunk since this run began, and the backup may need it.
        if !ended.intact.contains(&id) {
            continue;
        }
        let backup = Backup::open(host, Some(id)).await?;
        let mut problems = backup.verify(host).await?;
        if let Some(problem) = problems.pop() {
            return Err(problem);
        }
        if ended.result == Ok(Some(id)) {
            own = Some(backup);
        }
    }
    Ok(own)
}

/// Checks that at some instant from `started` on, the committed entries were exactly those of the backup.
fn check_instant(backup: &Backup, cut: &Cut, started: u64) -> Result<(), Violation> {
    // A backup that lacks no known entry matches the present instant.
    let Some(first_outside) = cut.outside.iter().min_by_key(|entry| entry.at) else { return Ok(()) };
    let last_inside = cut.inside.iter().max_by_key(|entry| entry.at);
    let earliest_instant = match last_inside {
        Some(entry) => entry.at.max(started),
        None => started,
    };
    if first_outside.at >= earliest_instant {
        return Ok(());
    }

    let mut facts = vec![Fact::new(started, "The backup begins"), first_outside.fact("lacks")];
    if let Some(entry) = last_inside {
        facts.push(entry.fact("has"));
    }
    let observed = format!("backup {} matches no instant of its command", backup.id);
    Err(Violation { rule: "backup-torn", observed, facts })
}

/// Checks that a broker on the restored files finds each partition in its state at the cut.
fn check_restore(run: &Run<'_>, backup: &Backup, cut: &Cut, store: &mut ObjectStore) -> Result<(), Violation> {
    let statuses = match restore::check(run.scenario, &run.hosts[0], backup, store) {
        Ok(statuses) => statuses,
        Err(error) => return Err(Violation::misrestored(&error.to_string())),
    };
    for entry in &cut.inside {
        let group = entry.group;
        // A restore rewrites the metadata for the new cluster.
        if group == RaftGroupId::CONTROLLER {
            continue;
        }
        let expected = entry.state;
        let restored = statuses.get(&group).map(|status| State {
            digest: status.digest,
            log_start: status.log_start,
            next_offset: status.next_offset,
        });
        if restored != Some(expected) {
            let problem = format!("has the state {restored:?} instead of {expected:?} in Raft group {group}");
            return Err(Violation::misrestored(&problem));
        }
    }
    Ok(())
}

impl Oracle for BackupsOracle {
    fn rules() -> &'static str {
        "backup-torn backup-incomplete backup-misrestored"
    }

    fn new(scenario: &Scenario) -> Self {
        let histories = if scenario.variations.backups.is_some() { Some(BTreeMap::new()) } else { None };
        Self { histories, checked: 0 }
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        let Some(histories) = &mut self.histories else { return };
        let Event::Applied { group, index, term, digest, next_offset, log_start } = *emitted.event else { return };
        let state = State { digest, log_start, next_offset };
        let entry = Committed { group, term, at: cx.now, node: cx.node, state };
        histories.entry(group).or_default().record(index, entry);
    }

    fn on_progress_check(&mut self, run: &Run<'_>, findings: &mut Findings) {
        let Some(histories) = &self.histories else { return };
        let commands = &run.shared.backups.ended;
        let unchecked = &commands[self.checked..];
        self.checked = commands.len();
        for ended in unchecked {
            match check(histories, run, ended) {
                Ok(true) => {
                    findings.situations.insert("backup_restored");
                }
                Ok(false) => {}
                Err(violation) => violation.report(run.now, findings),
            }
        }
    }
}
