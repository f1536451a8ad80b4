//! Confirms that this broker coordinates the partitions that a read-only request needs.

use std::collections::BTreeSet;

use super::readiness;
use crate::id::RaftGroupId;
use crate::kafka::ErrorCode;
use crate::mutants::Mutant;
use crate::requests::{Action, Cx, Key, Kind, Outcome, Wait, Waiter};

/// The partitions that a request reads, in order, each with whether this broker coordinates it. `None` while its read
/// barrier is pending.
#[derive(Debug)]
pub(in crate::requests) struct Leadership(Vec<(RaftGroupId, Option<Result<(), ErrorCode>>)>);

impl Leadership {
    /// Starts a read barrier on each of the partitions that this broker leads.
    pub(in crate::requests) fn confirm(
        cx: &mut Cx<'_>,
        kind: Kind,
        key: Key,
        partitions: BTreeSet<RaftGroupId>,
    ) -> Self {
        let early = kind == Kind::GroupsQuery && cx.planted(Mutant::ServeBeforeLoaded);
        let stale = early || (kind == Kind::GroupsQuery && cx.planted(Mutant::StaleCoordinatorRead));
        let known = |(slot, partition)| match readiness(cx.view, partition) {
            Err(ErrorCode::CoordinatorLoadInProgress) if early => (partition, Some(Ok(()))),
            Ok(()) if !stale => {
                cx.actions.push(Action::Barrier { group: partition, waiter: Waiter::new(kind, key, slot) });
                (partition, None)
            }
            known => (partition, Some(known)),
        };
        Self(partitions.into_iter().enumerate().map(known).collect())
    }

    /// Records the result of one read barrier.
    pub(in crate::requests) fn record(&mut self, waiter: Waiter, outcome: &Outcome) {
        if let Some((_, known)) = self.0.get_mut(waiter.index()) {
            *known =
                Some(if matches!(outcome, Outcome::Confirmed(true)) { Ok(()) } else { Err(ErrorCode::NotCoordinator) });
        }
    }

    /// Whether no read barrier is pending.
    pub(in crate::requests) fn is_known(&self) -> bool {
        self.0.iter().all(|(_, known)| known.is_some())
    }

    /// Whether this broker leads one of the partitions but is not ready to serve it.
    pub(in crate::requests) fn is_loading(&self) -> bool {
        self.0.iter().any(|(_, known)| *known == Some(Err(ErrorCode::CoordinatorLoadInProgress)))
    }

    /// Checks that leadership of a partition is confirmed. One whose barrier is pending counts as led by another broker.
    pub(in crate::requests) fn of(&self, partition: RaftGroupId) -> Result<(), ErrorCode> {
        let at = self.0.binary_search_by_key(&partition, |(of, _)| *of).ok();
        at.and_then(|at| self.0[at].1).unwrap_or(Err(ErrorCode::NotCoordinator))
    }

    /// The partitions whose leadership is confirmed, in order.
    pub(in crate::requests) fn confirmed(&self) -> impl Iterator<Item = RaftGroupId> {
        self.0.iter().filter(|(_, known)| *known == Some(Ok(()))).map(|(partition, _)| *partition)
    }

    /// The pending read barriers, for invariant checks.
    pub(in crate::requests) fn waits(&self, kind: Kind, key: Key) -> Vec<Wait> {
        let open = self.0.iter().enumerate().filter(|(_, (_, known))| known.is_none());
        open.map(|(slot, (partition, _))| Wait::Group(Waiter::new(kind, key, slot), *partition)).collect()
    }
}
