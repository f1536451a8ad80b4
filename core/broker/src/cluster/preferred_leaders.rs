//! Preferred leaders: leadership goes back to the first replica of a partition, as Kafka has it
//! (`auto.leader.rebalance.enable`), for after a rolling restart one broker leads nearly everything.
//!
//! Promises that a leader asks only a member that was alive and had what is committed for a while, one group at a time, and none while its
//! own broker ends. A member that was asked too early, or is not heard of any more, waits for the same while again. The controller has no
//! preferred leader: only brokers ask it. Does not know how leadership is handed over.

use std::collections::BTreeMap;

use crate::config::Config;
use crate::coverage;
use crate::effect::Effects;
use crate::event::Event;
use crate::id::{RaftGroupId, ReplicaId};
use crate::limits::PREFER_ELECTIONS;
use crate::mutants::Mutant;
use crate::replica::{Replica, Replicas};
use crate::time::{Duration, Instant};

/// A replica that should lead instead of the one here.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct PreferredLeader {
    replica: ReplicaId,
    /// From when on it could have led, without a break.
    since: Option<Instant>,
    /// When it last could.
    seen: Instant,
}

/// The groups led here that others should lead.
#[derive(Default, Debug)]
pub(crate) struct PreferredLeaders {
    preferred: BTreeMap<RaftGroupId, PreferredLeader>,
    /// The group whose preferred leader was asked to lead.
    asked: Option<RaftGroupId>,
}

impl PreferredLeaders {
    /// Looks which groups led here should be led by others.
    pub(crate) fn update(&mut self, now: Instant, replicas: &Replicas) {
        let mut before = std::mem::take(&mut self.preferred);
        // A broker alone has none to hand anything to.
        let Some(image) = replicas.image().filter(|image| image.brokers().len() > 1) else { return };
        for (group, replica) in replicas.iter().filter(|(_, replica)| replica.raft.serving()) {
            let Some((.., partition)) = image.partition_of(group) else { continue };
            let Some((_, first)) = partition.replicas.first().filter(|first| first.1 != replica.raft.replica()) else {
                continue;
            };
            let known = before.remove(&group).filter(|known| known.replica == *first);
            let known = known.unwrap_or(PreferredLeader { replica: *first, since: None, seen: now });
            self.preferred.insert(group, known);
        }
    }

    /// A tick: which of them could lead, and for how long; asks one of them to, if it is time and the broker does not end.
    pub(crate) fn transfer(
        &mut self,
        now: Instant,
        ends: bool,
        replicas: &mut Replicas,
        config: &Config,
        out: &mut Effects,
    ) {
        let settings = &config.settings;
        let (silence, memory) = (settings.longest_election(), settings.damage_memory());
        let patience = Duration(silence.0.saturating_mul(PREFER_ELECTIONS.into()));
        let planted = config.mutants.planted(Mutant::NeverHome);
        for (group, preferred) in &mut self.preferred {
            let fit = |replica: &Replica| !replica.damaged_members(now, memory).contains(&preferred.replica);
            let replica = replicas.get(*group).filter(|replica| fit(replica));
            let able = replica.is_some_and(|replica| replica.raft.could_lead(preferred.replica));
            if able && !planted {
                preferred.since = preferred.since.or(Some(now));
                preferred.seen = now;
            } else if now.since(preferred.seen) > silence {
                preferred.since = None;
            }
        }
        if let Some(group) = self.asked {
            if replicas.get(group).is_some_and(|replica| replica.raft.hands_over()) {
                return;
            }
            self.asked = None;
            // If it is still led here, the other did not take over in time.
            if let Some(preferred) = self.preferred.get_mut(&group) {
                preferred.since = None;
            }
        }
        if ends {
            return;
        }
        let ripe = |preferred: &PreferredLeader| {
            preferred.seen == now && preferred.since.is_some_and(|since| now.since(since) >= patience)
        };
        let next = self.preferred.iter().filter(|(_, preferred)| ripe(preferred));
        let next = next.min_by_key(|(_, preferred)| preferred.since);
        let Some((group, replica)) = next.map(|(group, preferred)| (*group, preferred.replica)) else { return };
        if replicas.hand_over_to(group, replica) {
            self.asked = Some(group);
            out.event(Event::Sometimes(coverage::PREFERRED_ASKED));
        }
    }
}

impl PreferredLeaders {
    /// The group that is being handed over, and since when the preferred leader of each could lead.
    pub(crate) fn check_waits(&self) -> (Option<RaftGroupId>, Vec<(RaftGroupId, ReplicaId, Instant)>) {
        let waits = self.preferred.iter().filter_map(|(group, it)| Some((*group, it.replica, it.since?)));
        (self.asked, waits.collect())
    }

    /// Whether a member is asked, or about to be.
    pub(crate) fn check_is_due(&self, now: Instant, config: &Config) -> bool {
        let patience = config.settings.longest_election().0.saturating_mul(PREFER_ELECTIONS.into());
        self.asked.is_some()
            || self.preferred.values().filter_map(|it| it.since).any(|since| now.since(since).0 >= patience)
    }

    /// After an update: it knows of every partition that is led here and should not be.
    pub(crate) fn check_updated(&self, replicas: &Replicas) {
        let Some(image) = replicas.image().filter(|image| image.brokers().len() > 1) else { return };
        for (group, replica) in replicas.iter().filter(|(_, replica)| replica.raft.serving()) {
            let first = image.partition_of(group).and_then(|(.., partition)| partition.replicas.first());
            let other = first.map(|first| first.1).filter(|first| *first != replica.raft.replica());
            assert_eq!(self.preferred.get(&group).map(|it| it.replica), other, "it is known who should lead");
        }
    }

    /// After a tick of a broker that does not end, before which [`Self::check_waits`] gave `asked` and `waits`.
    pub(crate) fn check_tick(
        &self,
        asked: Option<RaftGroupId>,
        waits: &[(RaftGroupId, ReplicaId, Instant)],
        now: Instant,
        replicas: &Replicas,
        config: &Config,
    ) {
        let silence = config.settings.longest_election();
        let patience = Duration(silence.0.saturating_mul(PREFER_ELECTIONS.into()));
        let hands_over = |group: RaftGroupId| replicas.get(group).is_some_and(|replica| replica.raft.hands_over());
        assert!(self.asked.is_none_or(hands_over), "who was asked is waited for while it may take over");
        assert!(self.asked == asked || !asked.is_some_and(hands_over), "one group is handed over at a time");
        let (mut ripe, mut changing) = (false, false);
        for (group, it) in &self.preferred {
            let Some(replica) = replicas.get(*group) else { continue };
            let fit = !replica.damaged_members(now, config.settings.damage_memory()).contains(&it.replica);
            let able = replica.raft.check_heir(it.replica) && fit;
            assert!(!able || it.seen == now, "it is seen who could lead");
            let before = waits.iter().find(|wait| (wait.0, wait.1) == (*group, it.replica)).map(|wait| wait.2);
            if now.since(it.seen) > silence || (asked == Some(*group) && self.asked != asked) {
                assert_eq!(it.since, None, "who is silent or did not take over waits anew");
            } else {
                assert!(
                    it.since == before || (before.is_none() && able),
                    "a wait begins with who could lead, and goes on"
                );
            }
            let waited = able && it.since.is_some_and(|since| now.since(since) >= patience);
            assert!(waited || self.asked == asked || self.asked != Some(*group), "nobody is asked early");
            ripe |= waited;
            changing |= waited && (replica.raft.hands_over() || !replica.raft.check_is_idle());
        }
        assert!(!ripe || changing || self.asked.is_some(), "who has waited is asked");
    }
}
