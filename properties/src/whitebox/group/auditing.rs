//! Checks audits: compares a replica's state and files with those of other replicas and with the applied entries.

use tidelog_broker::broker::GroupAudit;
use tidelog_protocol::id::{Offset, Term};

use super::{At, Audited, Finding, Group, position};
use crate::Details;
use crate::details::list;
use crate::violation::Violations;

impl Group {
    pub(in crate::whitebox) fn audited(&mut self, at: At, audit: &GroupAudit, violations: &mut Violations) {
        let mut findings: Vec<Finding> = Vec::new();
        if let Some(damage) = &audit.damage {
            findings.push((
                "files-damaged",
                format!("the files on disk do not match the replica's state: {damage}."),
                Details::new("files that match the replica's state", damage.to_string()),
            ));
        }
        let (ours, compacted_to) = (audit.segments.clone(), audit.compacted_to);
        let fresh = || Audited { state: audit.state, segments: ours, compacted_to, at };
        let audited = self.audits.entry(audit.applied).or_insert_with(fresh);
        let (first, when, segments) = (audited.state, audited.at, &audited.segments);
        let compacted_to = compacted_to.max(audited.compacted_to);
        // Compare only the segments that compaction has not touched. Compaction may stop in the middle of a segment.
        let rest = |segments: &[(Offset, u64)]| -> Vec<_> {
            let begin = std::iter::once(Offset(0)).chain(segments.iter().map(|(end, _)| *end));
            begin.zip(segments.iter().copied()).filter(|(begin, _)| *begin >= compacted_to).map(|it| it.1).collect()
        };
        if !audit.segments.is_empty() && !segments.is_empty() && rest(segments) != rest(&audit.segments) {
            let message = format!(
                "has different segment boundaries at entry {} than broker {}: {:?} instead of {segments:?}.",
                audit.applied, when.node, audit.segments
            );
            let ends = |all: &[(Offset, u64)]| list(all.iter().map(|(end, bytes)| format!("{end} ({bytes} bytes)")));
            let details = Details::new(
                format!("segments that end at {}", ends(segments)),
                format!("segments that end at {}", ends(&audit.segments)),
            );
            findings.push(("segments-differ", message, details));
        }
        if first != audit.state {
            let state = audit.state;
            let message = format!("has a different state at entry {} than broker {}.", audit.applied, when.node);
            let details = Details::new(format!("state digest {first:016x}"), format!("state digest {state:016x}"))
                .fact(when.fact(format!("has state digest {first:016x} at entry {}", audit.applied)));
            findings.push(("state-differs", message, details));
        }
        if let Some(epochs) = self.epochs_to(audit).filter(|epochs| *epochs != audit.epochs) {
            let message = format!(
                "has (leader epoch, start offset) pairs {:?}; expected {epochs:?}.",
                audit.epochs.iter().map(|(epoch, at)| (*epoch, at.0)).collect::<Vec<_>>()
            );
            let starts =
                |all: &[(i32, Offset)]| list(all.iter().map(|(epoch, at)| format!("epoch {epoch} from offset {at}")));
            findings.push(("epochs-wrong", message, Details::new(starts(&epochs), starts(&audit.epochs))));
        }
        for finding in findings {
            let action =
                format!("is audited at entry {} of Raft group {}: {}", audit.applied, self.id, finding.2.observed);
            self.report(at, finding, &action, violations);
        }
    }

    /// Returns the expected start offset of each leader epoch, omitting earlier epochs without records. Returns `None`
    /// if entries are unknown or records were deleted.
    fn epochs_to(&self, audit: &GroupAudit) -> Option<Vec<(i32, Offset)>> {
        let applied = self.applied.get(..position(self.forced.renumber(audit.applied).next()))?;
        if self.forced.base.is_some() || applied.last().is_some_and(|last| last.log_start > Offset(0)) {
            return None;
        }
        let (mut epochs, mut term, mut end): (Vec<(i32, Offset)>, _, _) = (Vec::new(), Term(0), Offset(0));
        for entry in applied {
            if entry.term != term {
                term = entry.term;
                epochs.retain(|(_, start)| *start < end);
                epochs.push((i32::try_from(term.0).ok()?, end));
            }
            end = entry.next_offset;
        }
        Some(epochs)
    }
}
