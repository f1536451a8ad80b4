//! Spaces out the snapshot offers to a member whose transfers keep failing.

use super::super::{Cx, Replicas};
use crate::backoff::Backoff;
use crate::collections::VecMap;
use crate::event::Event;
use crate::id::{RaftGroupId, ReplicaId};
use crate::time::{Duration, Instant};

/// The pause after the second failure in a row. It doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The longest pause of a leader that knows of no damage. The cause may then be the member's, and end unnoticed.
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// The longest pause of a damaged leader. It still tries, because the member may not need the damaged file.
const DAMAGED_PAUSE_MAX: Duration = Duration::from_secs(300);

/// For each member: the number of transfers that have failed in a row, and when the next may start.
#[derive(Default, Debug)]
pub(crate) struct Failures(VecMap<ReplicaId, (u32, Instant)>);

impl Failures {
    pub(super) fn delays(&self, member: ReplicaId, now: Instant) -> bool {
        self.0.get(&member).is_some_and(|(_, until)| now < *until)
    }

    pub(super) fn has_failed(&self, member: ReplicaId) -> bool {
        self.0.contains_key(&member)
    }

    pub(super) fn forget(&mut self, member: ReplicaId) {
        self.0.remove(&member);
    }

    /// Records a failure, and returns the pause. The first has none, because the member may only have to stop reusing
    /// its own files.
    fn fail(&mut self, member: ReplicaId, pause_max: Duration, now: Instant) -> Option<Duration> {
        let earlier = self.0.get(&member).map_or(0, |(failures, _)| *failures);
        let pause = (earlier > 0).then(|| Backoff::new(PAUSE_MIN, pause_max).delay_after(earlier));
        self.0.insert(member, (earlier.saturating_add(1), now + pause.unwrap_or_default()));
        pause
    }
}

/// Records that the transfer to a member, which still has its lease, has failed.
pub(super) fn note_failure(replicas: &mut Replicas, group: RaftGroupId, member: ReplicaId, cx: &mut Cx<'_>) {
    let name = replicas.name_of(group);
    let level = replicas.level();
    let Some(replica) = replicas.running.get_mut(&group) else { return };
    let Some(node) = replica.transfer.leases.get(&member).map(|lease| lease.node) else { return };
    let pause_max = if replica.is_damaged() { DAMAGED_PAUSE_MAX } else { PAUSE_MAX };
    let Some(pause) = replica.transfer.failures.fail(member, pause_max, cx.now.mono) else { return };
    let cause = match replica.machine.log.damage() {
        Some((file, _)) => format!("its {file} is damaged; `tidelog cluster status` shows what to do"),
        None => {
            // The scrub does not read the state blob, which may be what failed. A checkpoint writes a new one.
            replica.begin_checkpoint(level);
            replicas.disk_pending.insert(group);
            format!("the log of broker {node} has the reason")
        }
    };
    cx.out.event(Event::Note(format!(
        "broker {} failed again to copy {name} to broker {node}, and waits {} s: {cause}",
        cx.config.node,
        pause.as_millis() / 1_000
    )));
}
