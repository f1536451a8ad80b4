//! The rules of `backup create` and `backup verify`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use tidelog_broker::backup::{BackupId, Created, Error, LossKind};
use tidelog_properties::Fact;

use super::catalog::Stored;
use super::{Case, Violation};
use crate::disturbances::Rule;
use crate::machine::faulty_store::Harm;
use crate::oracle::findings::Findings;
use crate::scenario::SECOND;
use crate::workload::backup_store::{Creation, Ended, Report};

/// How long after a disturbance a partition may still fail to hold still for a cut.
const AFTEREFFECT: u64 = 2 * SECOND;

pub(super) fn check(case: Case<'_>, creation: &Creation, findings: &mut Findings) -> Result<(), Violation> {
    let ended = case.ended;
    check_store(case, creation, findings)?;
    let created = match &creation.result {
        Ok(created) => created,
        // A prune may take the run for a failed one.
        Err(error @ (Error::Io(_) | Error::Damaged(_))) if ended.is_alone() && !ended.observed.has_store_error => {
            return Err(Violation::new("backup-blocked", format!("a backup fails although its store works: {error}")));
        }
        Err(_) => return Ok(()),
    };
    let Some(stored) = case.catalog.listed(&ended.store, creation.options.id) else {
        if ended.is_alone() && creation.unmounted_after.is_none() {
            return Err(Violation::new("backup-incomplete", format!("the store lacks backup {}", creation.options.id)));
        }
        return Ok(());
    };
    if created.damaged_chunks + created.unreadable_chunks > 0 {
        findings.situations.insert("backup_replaced_chunks");
    }
    check_inherited(case, stored)?;
    check_chunks_are_needed(ended, stored)?;
    check_named(stored, creation, created)?;
    check_topics(case, stored, creation, created)?;
    check_omissions_are_needed(case, created)
}

/// Checks that the command has refused an emptied store, and no other.
fn check_store(case: Case<'_>, creation: &Creation, findings: &mut Findings) -> Result<(), Violation> {
    let ended = case.ended;
    if let Some(recorded) = creation.unmounted_after {
        if creation.demands_adoption() {
            findings.situations.insert("emptied_store_refused");
        }
        let may_be_forgotten = case.histories.controller_recovered_at.is_some_and(|at| at >= recorded);
        if creation.result.is_ok() && !may_be_forgotten {
            let observed = format!("backup {} has gone to an empty folder in place of its store", creation.options.id);
            let facts = vec![Fact::new(recorded, "A backup begins that the cluster records")];
            return Err(Violation { facts, ..Violation::new("backup-store-guessed", observed) });
        }
        return Ok(());
    }
    // The backups of the original count as those of a restored cluster.
    let mut own = case.catalog.all_listed(&ended.before).into_iter();
    if creation.demands_adoption()
        && let Some(stored) = own.find(|it| case.catalog.listed(&ended.store, it.backup.id).is_some())
    {
        let observed = format!("a store is refused although it has the cluster's backup {}", stored.backup.id);
        return Err(Violation::new("backup-store-guessed", observed));
    }
    Ok(())
}

/// Checks that a backup builds on no harm from before its command, except for a wrong bit that no command has read.
fn check_inherited(case: Case<'_>, stored: &Stored) -> Result<(), Violation> {
    let ended = case.ended;
    for harmed in stored.harmed(&ended.before) {
        let is_unknown = matches!(harmed.harm, Harm::Flipped(_))
            && !ended.observed.read.contains(harmed.chunk)
            && !case.earlier.iter().any(|it| it.at < ended.started && has_noted(case, it, harmed.chunk));
        if !case.run.disturbances.count(Rule::BackupUnrestorable, is_unknown) {
            let observed = format!("backup {} builds on {}, which {}", stored.backup.id, harmed.chunk, harmed.harm);
            return Err(Violation::new("backup-unrestorable", observed));
        }
    }
    Ok(())
}

/// Whether a command is a `verify` that has read the harm to a chunk, and could note it in the store.
fn has_noted(case: Case<'_>, command: &Ended, chunk: &str) -> bool {
    let Report::Verify(id, Ok(_)) = command.report else { return false };
    let Some(verified) = case.catalog.listed(&command.before, id) else { return false };
    !command.observed.has_store_error && verified.harmed(&command.before).any(|harmed| harmed.chunk == chunk)
}

/// A prune deletes only whole chunks, so a byte that the backup does not need could be an erased record that stays.
fn check_chunks_are_needed(ended: &Ended, stored: &Stored) -> Result<(), Violation> {
    let mut needed: BTreeMap<&str, BTreeSet<(u64, u64)>> = BTreeMap::new();
    for (_, chunk, range) in &stored.extents {
        needed.entry(chunk).or_default().insert((range.start, range.end));
    }
    for (chunk, ranges) in needed {
        let mut covered = 0;
        for (start, end) in ranges {
            if start <= covered {
                covered = covered.max(end);
            }
        }
        if covered < ended.store.size_of(chunk) {
            let observed =
                format!("backup {} keeps byte {covered} of {chunk}, which is in none of its files", stored.backup.id);
            return Err(Violation::new("backup-keeps-erased", observed));
        }
    }
    Ok(())
}

/// Checks that the backup lacks exactly what the command has named, and that the operator has consented.
fn check_named(stored: &Stored, creation: &Creation, created: &Created) -> Result<(), Violation> {
    let id = stored.backup.id;
    let unnamed = |problem: String| Err(Violation::new("backup-loss-unnamed", format!("backup {id} {problem}")));
    if let Some(missing) = created.missing.first()
        && !creation.options.allows_partial
    {
        return unnamed(format!("lacks {missing} without consent"));
    }
    let names = |group, offsets: Option<&Range<_>>| {
        created.missing.iter().any(|missing| missing.group == group && missing.offsets.as_ref() == offsets)
    };
    for topic in stored.backup.image.topics_by_name() {
        let is_excluded = creation.excluded.as_ref() == Some(&topic.name);
        if is_excluded != created.excluded.contains(&topic.name) {
            return unnamed(format!(
                "names the excluded topics {:?} instead of {:?}",
                created.excluded, creation.excluded
            ));
        }
        for (nth, partition) in topic.partitions.iter().enumerate() {
            match (stored.has_group(partition.group), is_excluded || names(partition.group, None)) {
                (false, false) => return unnamed(format!("lacks {}-{nth}, and does not name it", topic.name)),
                (true, true) => return unnamed(format!("has {}-{nth}, and names it as left out", topic.name)),
                _ => {}
            }
        }
    }
    for loss in stored.backup.omissions() {
        if matches!(loss.kind, LossKind::Records(_)) && !names(loss.group, Some(&loss.offsets)) {
            return unnamed(format!("does not name that it lacks {loss}"));
        }
    }
    Ok(())
}

/// Checks that a topic that is deleted during the copy is in the backup, or is named. A later cut would lack it.
fn check_topics(case: Case<'_>, stored: &Stored, creation: &Creation, created: &Created) -> Result<(), Violation> {
    let Some(copying_at) = case.ended.observed.first_chunk_at else { return Ok(()) };
    for (id, name) in case.histories.topics_during(case.ended.started, copying_at) {
        let is_named = creation.excluded.as_deref() == Some(name) || created.deleted.iter().any(|it| it == name);
        if stored.backup.image.topic(id).is_none() && !is_named {
            let observed =
                format!("backup {} lacks the topic {name} of its first cut, and does not name it", stored.backup.id);
            let facts = vec![Fact::new(copying_at, "The backup stores its first chunk")];
            return Err(Violation { facts, ..Violation::new("backup-loss-unnamed", observed) });
        }
    }
    Ok(())
}

/// Checks that the command has left out no partition that was available.
fn check_omissions_are_needed(case: Case<'_>, created: &Created) -> Result<(), Violation> {
    let ended = case.ended;
    let is_disturbed = ended.observed.was_delayed || ended.disturbed_until.saturating_add(AFTEREFFECT) >= ended.started;
    for missing in created.missing.iter().filter(|missing| missing.offsets.is_none()) {
        let is_excused = is_disturbed || !case.histories.has_one_leader(missing.group, ended.started, ended.at);
        if !case.run.disturbances.count(Rule::BackupBlocked, is_excused) {
            let observed = format!("a backup lacks {missing}, although it has had one leader and no fault");
            return Err(Violation::new("backup-blocked", observed));
        }
    }
    Ok(())
}

/// Checks that a `verify` finds the harm to its backup, and nothing else.
pub(super) fn check_verify(
    case: Case<'_>,
    id: BackupId,
    result: &Result<Vec<Error>, Error>,
    findings: &mut Findings,
) -> Result<(), Violation> {
    let ended = case.ended;
    let Some(stored) = case.catalog.listed(&ended.store, id) else { return Ok(()) };
    let problem = match result {
        Ok(problems) => problems.last(),
        Err(error) => Some(error),
    };
    match (problem, stored.harmed(&ended.before).next()) {
        (None, Some(harmed)) => {
            let observed = format!("backup {id} passes `verify`, although {} {}", harmed.chunk, harmed.harm);
            Err(Violation::new("backup-unrestorable", observed))
        }
        (Some(problem), _) if stored.is_intact(&ended.store) && !ended.observed.has_store_error => {
            Err(Violation::new("backup-blocked", format!("an intact backup fails `verify`: {problem}")))
        }
        (Some(_), Some(_)) => {
            findings.situations.insert("backup_damage_found");
            Ok(())
        }
        _ => Ok(()),
    }
}
