//! The rules of `backup restore`. Each backup is restored to one node as it was written, and then from a harmed store.

use std::collections::BTreeSet;

use tidelog_broker::backup::{Backup, Error, Loss, LossKind, Token};
use tidelog_broker::controller::command::TopicKind;
use tidelog_protocol::id::RaftGroupId;
use tidelog_protocol::rng::Rng;

use super::catalog::{Stored, run_on};
use super::history::Cut;
use super::restored::{self, Found, Groups, NODE, Piece, misrestored};
use super::{Case, Violation};
use crate::machine::faulty_store::{FaultyStore, Harm};
use crate::machine::restore_host::{self, Source, Written};
use crate::machine::store::ObjectStore;
use crate::oracle::findings::Findings;
use crate::oracle::hooks::Run;
use crate::random::streams;

/// Restores one backup several times.
struct Rehearsal<'a> {
    run: &'a Run<'a>,
    stored: &'a Stored,
    rng: Rng,
    findings: &'a mut Findings,
}

/// A node that a restore has written.
struct Outcome {
    losses: Vec<Loss>,
    groups: Groups,
}

pub(super) fn check(case: Case<'_>, stored: &Stored, cut: &Cut, findings: &mut Findings) -> Result<(), Violation> {
    let Case { run, ended, .. } = case;
    let rng = Rng::stream(run.scenario.seed, &[streams::BACKUPS, 2, ended.at]);
    let mut rehearsal = Rehearsal { run, stored, rng, findings };
    let whole = rehearsal.restore(&stored.backup, &FaultyStore::intact(ended.store.objects.clone()), None)?;
    check_states(cut, &whole)?;
    rehearsal.findings.situations.insert("backup_restored");

    let mut store = ended.store.clone();
    rehearsal.harm(&mut store);
    let backup = match run_on(&store, async |host| Backup::open(host, Some(stored.backup.id)).await) {
        Ok(backup) => backup,
        Err(_) if stored.has_harmed_manifest(&store) => return Ok(()),
        Err(_) if stored.harmed(&store).any(|it| it.group == RaftGroupId::CONTROLLER) => return Ok(()),
        Err(error) => return Err(blocked(&error)),
    };
    let topics: Vec<_> = backup.image.topics().values().filter(|topic| topic.kind == TopicKind::Records).collect();
    let excluded = if rehearsal.rng.per_mille(200) { rehearsal.rng.pick(&topics) } else { None };
    let partial = rehearsal.restore(&backup, &store, excluded.map(|topic| topic.name.as_str()))?;
    for (group, found) in &whole.groups {
        if *group != RaftGroupId::CONTROLLER {
            compare(*group, found, &partial)?;
        }
    }
    if partial.losses.iter().any(|loss| matches!(loss.kind, LossKind::Records(_))) {
        rehearsal.findings.situations.insert("damaged_backup_restored");
    }
    Ok(())
}

fn blocked(error: &Error) -> Violation {
    Violation::new("backup-blocked", format!("a restore fails although the metadata is intact: {error}"))
}

fn unnamed(problem: &str) -> Violation {
    Violation::new("backup-loss-unnamed", format!("a restore {problem}"))
}

impl Rehearsal<'_> {
    /// Harms up to three more chunks of the backup.
    fn harm(&mut self, store: &mut FaultyStore) {
        for _ in 0..self.rng.between(1, 3) {
            let (_, chunk, range) = self.rng.pick(&self.stored.extents).expect("a backup has the metadata");
            let at = self.rng.between(range.start, range.end - 1);
            let harms = [Harm::Flipped(at), Harm::Flipped(at), Harm::Cut(at), Harm::Archived, Harm::Lost];
            store.harms.insert(chunk.clone(), harms[self.rng.below(harms.len() as u64) as usize]);
        }
    }

    /// Restores a node without consent, and with it if the command demands that.
    fn restore(&mut self, backup: &Backup, store: &FaultyStore, excluded: Option<&str>) -> Result<Outcome, Violation> {
        let token = Token::new(backup.id, self.rng.next_u64(), [NODE].into()).expect("one node is enough");
        let token = token.excluding(backup, &|topic| Some(topic) == excluded);
        let mutants = self.run.hosts[0].config.mutants;
        let source = Source { backup, token: &token, store, mutants };
        let mut remote = ObjectStore::default();
        let (written, refusal) = match restore_host::write(source, NODE, &mut remote, &mut self.rng) {
            Ok(written) => (written, String::new()),
            Err(Error::Damaged(refusal)) => {
                remote = ObjectStore::default();
                let source = Source { token: &token.clone().undecided(), ..source };
                let written = restore_host::write(source, NODE, &mut remote, &mut self.rng);
                (written.map_err(|error| blocked(&error))?, refusal)
            }
            Err(error) => return Err(blocked(&error)),
        };
        self.check_transfer(&written, store)?;
        check_consent(&written.losses, &refusal)?;
        self.check_causes(&written.losses, store, excluded)?;
        let groups = restored::start(self.run, &written, &remote, backup.summary.time_ms)?;
        Ok(Outcome { losses: written.losses, groups })
    }

    fn check_transfer(&mut self, written: &Written, store: &FaultyStore) -> Result<(), Violation> {
        if written.has_failed_sync {
            self.findings.situations.insert("restored_after_failed_sync");
        }
        if let Some(name) = &written.volatile {
            let observed = format!("a restore succeeds although a power loss would change {name}");
            return Err(Violation::new("restore-not-durable", observed));
        }
        let mut bytes = 0;
        for (group, _, range) in &self.stored.extents {
            // To rebuild a lost index, a restore may need a segment twice.
            let is_harmed = self.stored.harmed(store).any(|harmed| harmed.group == *group);
            bytes += (range.end - range.start) * if is_harmed { 2 } else { 1 };
        }
        if written.downloaded > bytes + bytes / 10 {
            let observed = format!("a restore reads {} bytes, and needs at most {bytes}", written.downloaded);
            return Err(Violation::new("restore-rereads", observed));
        }
        Ok(())
    }

    /// Checks that each loss is in a partition that a fault or the operator has touched.
    fn check_causes(&self, losses: &[Loss], store: &FaultyStore, excluded: Option<&str>) -> Result<(), Violation> {
        let backup = &self.stored.backup;
        let mut touched: BTreeSet<RaftGroupId> = self.stored.harmed(store).map(|harmed| harmed.group).collect();
        touched.extend(backup.omissions().iter().map(|loss| loss.group));
        let has_transactions = |group: &RaftGroupId| {
            backup.image.partition_of(*group).is_some_and(|(topic, ..)| topic.kind == TopicKind::Transactions)
        };
        for loss in losses {
            let has_cause = match loss.kind {
                LossKind::Excluded => Some(loss.topic.as_str()) == excluded || !self.stored.has_group(loss.group),
                LossKind::Omitted => !self.stored.has_group(loss.group),
                LossKind::State(_) | LossKind::Records(_) => touched.contains(&loss.group),
                LossKind::Transaction => touched.iter().any(has_transactions),
            };
            if !has_cause {
                return Err(Violation::new(
                    "backup-blocked",
                    format!("a restore loses what no fault has touched: {loss}"),
                ));
            }
        }
        Ok(())
    }
}

/// Checks that the command without consent was refused if anything is lost, and has named exactly that.
fn check_consent(losses: &[Loss], refusal: &str) -> Result<(), Violation> {
    let lost: Vec<String> = losses.iter().filter(|it| it.kind != LossKind::Excluded).map(Loss::to_string).collect();
    let named: Vec<&str> = refusal.lines().filter_map(|line| line.strip_prefix("  ")).collect();
    if lost != named || (lost.is_empty() && !refusal.is_empty()) {
        return Err(unnamed(&format!("loses {lost:?}, but its refusal without consent is {refusal:?}")));
    }
    Ok(())
}

/// Whether a loss replaces the state of its partition.
fn changes_state(loss: &Loss) -> bool {
    !matches!(loss.kind, LossKind::Records(_))
}

/// Checks that the broker finds each partition in its state at the cut.
fn check_states(cut: &Cut, outcome: &Outcome) -> Result<(), Violation> {
    for entry in &cut.inside {
        let group = entry.group;
        // A restore rewrites the metadata for the new cluster.
        if group == RaftGroupId::CONTROLLER || outcome.losses.iter().any(|it| it.group == group && changes_state(it)) {
            continue;
        }
        let expected = entry.state;
        let restored = outcome.groups.get(&group).map(|found| found.state);
        if restored != Some(expected) {
            return Err(misrestored(&format!(
                "has the state {restored:?} instead of {expected:?} in Raft group {group}"
            )));
        }
    }
    Ok(())
}

/// Checks that a partition of a partial restore differs from that of the whole one exactly in its named losses.
fn compare(group: RaftGroupId, whole: &Found, partial: &Outcome) -> Result<(), Violation> {
    let found = &partial.groups[&group];
    let losses: Vec<&Loss> = partial.losses.iter().filter(|loss| loss.group == group).collect();
    if found.state != whole.state && !losses.iter().any(|loss| changes_state(loss)) {
        let problem = format!("has the state {:?} instead of {:?} in Raft group {group}", found.state, whole.state);
        return Err(unnamed(&problem));
    }
    let is_named = |piece: &Piece| {
        losses.iter().any(|loss| match loss.kind {
            LossKind::Records(_) => loss.offsets.start < piece.offsets.end && piece.offsets.start < loss.offsets.end,
            LossKind::Excluded | LossKind::Omitted | LossKind::State(_) => true,
            // The order of the markers that a restore appends depends on which coordinators are lost.
            LossKind::Transaction => piece.offsets.start >= loss.offsets.end,
        })
    };
    let describe =
        |piece: &Piece| format!("offsets {:?} of Raft group {group}", piece.offsets.start.0..piece.offsets.end.0);
    for (offset, piece) in &whole.pieces {
        if found.pieces.get(offset) != Some(piece) && !is_named(piece) {
            return Err(unnamed(&format!("lacks {}, and does not name them", describe(piece))));
        }
    }
    // A restore adds markers, which end its gaps and the transactions without a coordinator.
    for (offset, piece) in found.pieces.iter().filter(|(_, piece)| !piece.is_control) {
        if is_named(piece) {
            return Err(unnamed(&format!("has {}, and names them as lost", describe(piece))));
        }
        if whole.pieces.get(offset) != Some(piece) {
            return Err(misrestored(&format!("has {}, which the backup lacks", describe(piece))));
        }
    }
    Ok(())
}
