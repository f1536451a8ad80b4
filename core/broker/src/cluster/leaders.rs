//! The leader of each group: from what brokers say they lead, and from what each replica here knows through Raft.

use std::collections::BTreeMap;

use crate::config::Config;
use crate::controller::image::Image;
use crate::id::{NodeId, RaftGroupId, Term};
use crate::limits::STRANGE_ROUTES_MAX;
use crate::mutants::Mutant;
use crate::replica::{Replica, Replicas};

/// The leader of a group in a term.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Route {
    pub(crate) node: NodeId,
    pub(crate) term: Term,
    /// That broker is gone since: it leads again only if it says so, and no leader before it does.
    lost: bool,
}

/// The leaders that other brokers said to be.
#[derive(Default, Debug)]
pub(crate) struct Leaders(BTreeMap<RaftGroupId, Route>);

impl Leaders {
    /// The leader of a group, as far as this broker knows.
    pub(crate) fn of(&self, group: RaftGroupId, replicas: &Replicas, here: NodeId) -> Option<Route> {
        let replica = replicas.get(group);
        // A route older than what this broker knows itself would send clients back to a former leader.
        let term = replica.map_or(Term(0), |replica| replica.raft.term());
        let heard = self.0.get(&group).copied().filter(|route| route.term >= term);
        let own = replica.and_then(|replica| {
            let (node, term) = if replica.is_unrecoverable() {
                // No other broker can say what is wrong.
                (here, term)
            } else if replica.raft.leading() {
                (here, replica.raft.serves_in()?)
            } else {
                (replica.raft.leader().map(|(node, _)| node).filter(|node| *node != here)?, term)
            };
            Some(Route { node, term, lost: false })
        });
        // No other broker can say what is wrong.
        let unrecoverable =
            replicas.suspended.is_unrecoverable(group).then_some(Route { node: here, term: Term(0), lost: false });
        newest(heard, own).or(unrecoverable)
    }

    /// A broker says that it leads a group. False if that is nothing new.
    pub(crate) fn observe(
        &mut self,
        group: RaftGroupId,
        node: NodeId,
        term: Term,
        image: Option<&Image>,
        config: &Config,
    ) -> bool {
        let first = config.mutants.planted(Mutant::FirstLeaderForEver);
        let newest = |route: &Route| route.term > term || (route.term == term && !route.lost);
        if i32::try_from(term.0).is_err() || self.0.get(&group).is_some_and(|route| newest(route) || first) {
            return false;
        }
        // Leaders of partitions that are gone, or never were, make room: those that are led will be told of again.
        if self.0.len() >= image.map_or(0, Image::partitions) + STRANGE_ROUTES_MAX {
            let led = |group: RaftGroupId| image.is_some_and(|image| image.partition_of(group).is_some());
            self.0.retain(|group, _| *group == RaftGroupId::CONTROLLER || led(*group));
        }
        self.0.insert(group, Route { node, term, lost: false });
        true
    }

    /// A replica campaigns: the leader was not heard for too long. If it still leads, it says so again soon. False if none was known.
    pub(crate) fn campaign(&mut self, group: RaftGroupId, term: Term) -> bool {
        let known = self.0.get(&group).is_some_and(|route| route.term <= term);
        known && self.0.remove(&group).is_some()
    }

    /// A broker is most likely down: nothing is led by it until it says so again.
    pub(crate) fn broker_lost(&mut self, node: NodeId) {
        self.0.values_mut().filter(|route| route.node == node).for_each(|route| route.lost = true);
    }

    pub(crate) fn remove(&mut self, group: RaftGroupId) {
        self.0.remove(&group);
    }
}

/// What counts of what a broker said, and what is known here. If the newest leader is lost there is none: those before it are deposed.
fn newest(heard: Option<Route>, own: Option<Route>) -> Option<Route> {
    match (heard, own) {
        (Some(heard), Some(own)) if heard.term <= own.term => Some(own),
        (Some(heard), _) => Some(heard).filter(|route| !route.lost),
        (None, own) => own,
    }
}

/// The term in which others are told that this broker leads.
pub(super) fn term_told(replica: &Replica, config: &Config) -> Option<Term> {
    let serves = replica.raft.serves_in()?;
    Some(if config.mutants.planted(Mutant::TellsNewestTerm) { replica.raft.term() } else { serves })
}

impl Leaders {
    /// Clients are sent to the newest leader that is known, unless that one is lost.
    pub(crate) fn check(&self, replicas: &Replicas, here: NodeId) {
        for (group, replica) in replicas.iter().filter(|(_, replica)| !replica.is_lost()) {
            let (raft, told) = (&replica.raft, self.of(group, replicas, here).map(|it| (it.node, it.term)));
            let own = raft.leader().map(|(node, _)| (node, raft.term())).filter(|it| it.0 != here || raft.serving());
            match self.0.get(&group).filter(|it| it.term > raft.term() || (it.term == raft.term() && own.is_none())) {
                Some(heard) => {
                    assert_eq!(told, (!heard.lost).then_some((heard.node, heard.term)), "newer leaders count")
                }
                None => assert_eq!(told, own, "a replica knows its leader"),
            }
        }
    }

    /// What was heard of each group: who leads, in which term, and whether it is lost.
    pub(crate) fn check_routes(&self) -> BTreeMap<RaftGroupId, (NodeId, Term, bool)> {
        self.0.iter().map(|(group, route)| (*group, (route.node, route.term, route.lost))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A replica that has heard nothing of the newer term still follows the leader before: clients are not sent back to that one.
    #[test]
    fn no_leader_comes_after_a_newer_one_that_is_lost() {
        let route = |node, term, lost| Some(Route { node: NodeId(node), term: Term(term), lost });
        assert_eq!(newest(route(2, 3, true), route(1, 2, false)), None);
        assert_eq!(newest(route(2, 3, true), None), None);
        assert_eq!(newest(route(2, 3, false), route(1, 2, false)), route(2, 3, false));
        assert_eq!(newest(route(2, 3, true), route(1, 4, false)), route(1, 4, false));
        assert_eq!(newest(None, route(1, 2, false)), route(1, 2, false));
    }
}
