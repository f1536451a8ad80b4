//! Decides from the stored offset and the slot where a task starts, or that changes would be missing.

use tidelog_connectors_common::status;

use crate::offset::{Lsn, Offset, Stored};
use crate::settings::{Settings, SnapshotMode};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SlotState {
    Missing,
    /// The server has removed log that the slot needs.
    Invalidated,
    /// With its `confirmed_flush_lsn`.
    At(Lsn),
}

pub(super) struct Start {
    /// `resume` is zero if the slot must be created.
    pub offset: Offset,
    /// Whether the stream does not continue at a stored offset.
    pub is_fresh: bool,
}

/// A `divergence` is the reason why the offset is no position in this log.
///
/// A resumed or repeated snapshot keeps the slot's position, because only the stream has the changes of the rows that
/// were sent before.
pub(super) fn start(
    settings: &Settings,
    stored: Option<Stored>,
    slot: SlotState,
    end: Lsn,
    divergence: Option<String>,
) -> Result<Start, String> {
    let (mode, name) = (settings.snapshot.mode, &settings.slot.name);
    let position = if let SlotState::At(position) = slot { position } else { Lsn(0) };
    let fresh =
        |is_in_snapshot| Ok(Start { offset: Offset { is_in_snapshot, ..Offset::at(position) }, is_fresh: true });
    let Some(Stored { offset, confirmable }) = stored else { return fresh(mode != SnapshotMode::NoData) };
    let is_in_snapshot = mode == SnapshotMode::Always || (offset.is_in_snapshot && mode != SnapshotMode::NoData);
    let trusts_slot = settings.slot.may_be_ahead && divergence.is_some() && matches!(slot, SlotState::At(_));
    let gap = match (slot, divergence) {
        (_, Some(divergence)) => divergence,
        (SlotState::Missing, _) => format!("slot {name} does not exist"),
        (SlotState::Invalidated, _) => format!("the server has invalidated slot {name} (see max_slot_wal_keep_size)"),
        _ if offset.resume > end => format!("the server's log ends at {end}"),
        _ if position > confirmable && !settings.slot.may_be_ahead => {
            format!("slot {name} is already at {position} (offset.mismatch.strategy=trust_slot accepts that)")
        }
        _ if position > offset.resume => {
            if position > confirmable {
                status::report(format!(
                    "slot {name} is ahead of the offset: changes from {confirmable} to {position} are skipped"
                ));
            }
            let offset = Offset { partial: offset.partial, is_in_snapshot, ..Offset::at(position) };
            return Ok(Start { offset, is_fresh: false });
        }
        _ => return Ok(Start { offset: Offset { is_in_snapshot, ..offset }, is_fresh: false }),
    };
    let problem = format!("cannot resume at {confirmable} without losing changes, because {gap}");
    let takes_snapshot = is_in_snapshot || mode == SnapshotMode::WhenNeeded;
    if takes_snapshot || trusts_slot || (slot == SlotState::Missing && settings.slot.drops_on_stop) {
        let loss = match takes_snapshot {
            true if settings.format.skips("t") => "The topics may keep rows that no longer exist",
            true => "Each table gets a truncate and a new snapshot",
            false => "Changes may be missing",
        };
        status::report(format!("starting again: {problem}. {loss}"));
        return fresh(takes_snapshot);
    }
    Err(format!("{problem}. For a new snapshot, reset the connector's offsets or set snapshot.mode=when_needed"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(mode: &str, is_in_snapshot: bool, slot: SlotState, end: u64) -> Option<(u64, bool)> {
        let stored = Stored { offset: Offset { is_in_snapshot, ..Offset::at(Lsn(50)) }, confirmable: Lsn(50) };
        let first = start(&Settings::for_test(&[("snapshot.mode", mode)]), Some(stored), slot, Lsn(end), None);
        first.ok().map(|Start { offset, .. }| (offset.resume.0, offset.is_in_snapshot))
    }

    #[test]
    fn gap_is_an_error_unless_a_snapshot_follows() {
        use SlotState::{At, Invalidated, Missing};
        for (slot, end, resume) in [(Missing, 99, 0), (Invalidated, 99, 0), (At(Lsn(51)), 99, 51), (At(Lsn(9)), 49, 9)]
        {
            assert_eq!(plan("initial", false, slot, end), None);
            assert_eq!(plan("no_data", true, slot, end), None);
            assert_eq!(plan("when_needed", false, slot, end), Some((resume, true)));
        }
    }

    #[test]
    fn stream_resumes_at_the_offset_also_after_another_snapshot() {
        let slot = SlotState::At(Lsn(40));
        assert_eq!(plan("when_needed", false, slot, 99), Some((50, false)));
        assert_eq!(plan("initial", true, slot, 99), Some((50, true)));
        assert_eq!(plan("always", false, slot, 99), Some((50, true)));
    }
}
