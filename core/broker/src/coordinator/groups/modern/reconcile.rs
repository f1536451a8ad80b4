//! Moves a member's assignment towards its target.
//!
//! A consumer first revokes the partitions that are not in its target, and keeps its epoch until it confirms that. It
//! then takes the target's epoch, and receives each partition once no other member holds it. The members of a share
//! group may hold the same partition, so they take their target at once.

use std::sync::Arc;

use super::{Env, Group};
use crate::collections::CollectTree;
use crate::coordinator::groups::entries::{Assignment, Entry, Member, Owned, Progress};
use crate::coordinator::groups::kind::GroupType;
use crate::coordinator::groups::partitions::{Partition, Partitions};
use crate::event::Missed;
use crate::id::TopicId;
use crate::mutants::Mutant;

impl Group {
    /// Takes the next step for one member, and returns whether its assigned partitions changed. `owned` is what the
    /// member reports in this request. Without it, the member counts as owning all that it was assigned.
    pub(super) fn reconcile(
        &mut self,
        env: &Env<'_>,
        id: &str,
        owned: Option<&Partitions>,
        resubscribed: bool,
    ) -> bool {
        let Some((member, current)) = self.state.members().get(id).zip(self.state.assignment(id)) else { return false };
        let owns_any = |partitions: &Owned| partitions.keys().any(|it| owned.is_none_or(|owned| owned.contains(it)));
        let is_reconciled = current.progress == Progress::Stable && current.epoch == self.state.target_epoch();
        let is_revoking = owns_any(&current.revoking);
        if (is_reconciled || is_revoking) && !resubscribed {
            return false;
        }
        let mut next = Assignment::clone(current);
        let target = self.subscribed_target(env, id, member);
        let (kept, unwanted): (Owned, Owned) =
            std::mem::take(&mut next.assigned).into_iter().partition(|(it, _)| target.contains(it));
        next.assigned = kept;
        if is_revoking {
            next.revoking.extend(unwanted);
        } else if self.state.kind() != GroupType::Share && owns_any(&unwanted) {
            next.revoking = unwanted;
            next.progress = Progress::Unrevoked;
        } else {
            self.advance(env, current, &target, &mut next);
        }
        if next == **current {
            return false;
        }
        let has_changed = !next.assigned.keys().eq(current.assigned.keys());
        let is_classic = member.classic.is_some();
        let must_revoke = next.progress == Progress::Unrevoked;
        self.put(Entry::Assignment(id.to_owned(), Some(Arc::new(next))));
        if !is_classic {
            self.sessions.end_step(id);
            if must_revoke {
                self.await_member(env, id, Missed::Join);
            }
        }
        has_changed
    }

    /// Gives a member that has nothing to revoke the target's epoch, and the free partitions of its target.
    fn advance(&self, env: &Env<'_>, current: &Assignment, target: &Partitions, next: &mut Assignment) {
        let epoch = self.state.target_epoch();
        if epoch != current.epoch {
            next.previous_epoch = current.epoch;
            next.epoch = epoch;
        }
        next.revoking.clear();
        next.progress = Progress::Stable;
        let assignment_epoch = if self.state.kind() == GroupType::Share { 0 } else { epoch };
        for &partition in target {
            if next.assigned.contains_key(&partition) {
                continue;
            }
            if self.is_free(current, partition) || env.config.mutants.planted(Mutant::AssignBeforeRevoked) {
                next.assigned.insert(partition, assignment_epoch);
            } else {
                next.progress = Progress::Unreleased;
            }
        }
    }

    /// Whether no other member holds the partition. A member's own pending revocation does not block it (KAFKA-19449).
    fn is_free(&self, own: &Assignment, partition: Partition) -> bool {
        self.state.holders(partition) <= usize::from(own.epoch_of(partition).is_some())
    }

    /// Whether a member that waits for partitions can now have all of them.
    pub(super) fn are_released(&self, id: &str, current: &Assignment) -> bool {
        let mut target = self.state.target(id).into_iter().flat_map(|target| target.iter());
        target.all(|partition| current.assigned.contains_key(partition) || self.is_free(current, *partition))
    }

    /// A member's target, without the topics that were deleted or unsubscribed after it was computed.
    fn subscribed_target(&self, env: &Env<'_>, id: &str, member: &Member) -> Partitions {
        let matches = self.state.patterns().get(&member.pattern);
        // The member keeps its partitions while its new pattern is evaluated, and while this broker's image is behind.
        let is_subscribed = |topic: TopicId| match env.image.topic(topic).map(|topic| &topic.name) {
            Some(name) if member.topics.contains(name) => true,
            Some(name) => !member.pattern.is_empty() && matches.is_none_or(|matches| matches.topics.contains(name)),
            None => !env.image.has_deleted(topic),
        };
        let mut last: Option<(TopicId, bool)> = None;
        let target = self.state.target(id).into_iter().flat_map(|target| target.iter().copied());
        let subscribed = target.filter(|(topic, _)| {
            last.take_if(|(last, _)| last != topic);
            last.get_or_insert_with(|| (*topic, is_subscribed(*topic))).1
        });
        subscribed.collect_set()
    }
}
