//! Chooses the voters of the controller's Raft group. The controller leader runs this in each gossip round.
//!
//! The voters change only when members join, leave or stay down, or when an operator requests another number. They
//! never change to a set whose majority is not running.

use crate::collections::SharedSort;
use crate::id::NodeId;
use crate::membership::NodeRole;

/// The number of voters in a cluster that fewer nodes founded, unless an operator requests another.
pub(crate) const VOTERS_DEFAULT: usize = 3;

/// How the controller leader sees a member. A better state is lower.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Health {
    /// It is running and has caught up.
    Available,
    Unavailable,
    /// It is fenced, and has been silent for the voter timeout.
    Lost,
}

/// A member of the controller's Raft group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Member<'a> {
    pub(crate) node: NodeId,
    pub(crate) rack: Option<&'a str>,
    pub(crate) role: NodeRole,
    pub(crate) is_voter: bool,
    pub(crate) is_draining: bool,
    /// Only read for a draining member.
    pub(crate) holds_replicas: bool,
    pub(crate) health: Health,
}

impl Member<'_> {
    /// Whether it may stay or become a voter. A running voter that is draining keeps its vote until its replicas have
    /// moved, so that cancelling the decommission changes nothing.
    fn is_eligible(&self) -> bool {
        let keeps_vote = self.is_voter && self.holds_replicas && self.health == Health::Available;
        self.role.may_vote() && (!self.is_draining || keeps_vote)
    }

    /// Ranks it as a voter beside `others`. Lower is better: separate controllers come first, then unused racks.
    fn cost(&self, others: &[Self]) -> (bool, usize) {
        let in_rack = others.iter().filter(|other| other.node != self.node && other.rack == self.rack).count();
        (self.role.is_broker(), in_rack)
    }
}

/// The target size of the voter set, and the changes allowed to reach it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Goal {
    /// The number of voters, if there are enough members.
    pub(crate) wanted: usize,
    /// Whether the number may go down. A cluster that two brokers founded keeps both as voters until its members change.
    pub(crate) may_shrink: bool,
    /// Whether a running voter may be replaced by a better one. An operator's choice is left alone.
    pub(crate) may_swap: bool,
    pub(crate) leader: NodeId,
}

/// Returns the voters that the group should have next, in ascending order.
pub(crate) fn choose(members: &[Member<'_>], goal: Goal) -> Vec<NodeId> {
    let current: Vec<NodeId> = members.iter().filter(|member| member.is_voter).map(|member| member.node).collect();
    let (mut voters, mut spare): (Vec<_>, Vec<_>) =
        members.iter().copied().filter(Member::is_eligible).partition(|member| member.is_voter);
    let count = match voters.len() + spare.len() {
        eligible if eligible >= goal.wanted => goal.wanted,
        // An even number tolerates no more failures than the odd number below it.
        eligible => eligible.saturating_sub(1) | 1,
    };
    let expects_successor = spare.iter().any(|member| member.health == Health::Unavailable);
    spare.retain(|member| member.health == Health::Available);
    // Fewer voters would tolerate fewer failures, so a draining voter waits for a successor that is behind or restarts.
    if expects_successor && spare.is_empty() && voters.len() < count.min(current.len()) {
        return current;
    }

    while !spare.is_empty()
        && let Some(lost) = voters.iter().position(|voter| voter.health == Health::Lost)
    {
        voters.remove(lost);
        promote_best(&mut voters, &mut spare);
    }
    let mut reachable = count.min(voters.len() + spare.len());
    if reachable < count && reachable > current.len() && reachable.is_multiple_of(2) {
        reachable -= 1;
    }
    while voters.len() < reachable {
        promote_best(&mut voters, &mut spare);
    }
    while goal.may_shrink && voters.len() > count {
        take_worst(&mut voters, goal.leader);
    }
    if goal.may_swap && voters.iter().all(|voter| voter.is_voter && voter.health == Health::Available) {
        swap_if_better(&mut voters, &mut spare, goal.leader);
    }

    if voters.iter().filter(|voter| voter.health == Health::Available).count() * 2 <= voters.len() {
        return current;
    }
    let mut chosen: Vec<NodeId> = voters.iter().map(|voter| voter.node).collect();
    chosen.shared_sort();
    chosen
}

fn promote_best<'a>(voters: &mut Vec<Member<'a>>, spare: &mut Vec<Member<'a>>) {
    if let Some(best) = (0..spare.len()).min_by_key(|at| (spare[*at].cost(voters), spare[*at].node)) {
        voters.push(spare.remove(best));
    }
}

fn take_worst<'a>(voters: &mut Vec<Member<'a>>, leader: NodeId) -> Option<Member<'a>> {
    let rank =
        |voter: &Member<'a>| (voter.health, voter.is_draining, voter.cost(voters), voter.node != leader, voter.node);
    let worst = (0..voters.len()).max_by_key(|at| rank(&voters[*at]))?;
    Some(voters.remove(worst))
}

/// Replaces one voter if that strictly lowers the cost, so that repeated calls come to an end.
fn swap_if_better<'a>(voters: &mut Vec<Member<'a>>, spare: &mut Vec<Member<'a>>, leader: NodeId) {
    let Some(worst) = take_worst(voters, leader) else { return };
    if spare.iter().any(|member| member.cost(voters) < worst.cost(voters)) {
        promote_best(voters, spare);
    } else {
        voters.push(worst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a member, numbered from 1: `v` votes, `d` is draining, `r` holds replicas, `u` is unavailable, `x`
    /// is lost, `c` is only a controller, `b` is only a broker, and the text after `@` is its rack.
    fn chosen(members: &str, goal: Goal) -> Vec<u32> {
        let members = (1..).zip(members.split(' ')).map(|(node, word)| {
            let (flags, rack) = word.split_once('@').map_or((word, None), |(flags, rack)| (flags, Some(rack)));
            let roles = [('c', NodeRole::Controller), ('b', NodeRole::Broker)];
            let states = [('u', Health::Unavailable), ('x', Health::Lost)];
            Member {
                node: NodeId(node),
                rack,
                role: roles.iter().find(|it| flags.contains(it.0)).map_or(NodeRole::Combined, |it| it.1),
                is_voter: flags.contains('v'),
                is_draining: flags.contains('d'),
                holds_replicas: flags.contains('r'),
                health: states.iter().find(|it| flags.contains(it.0)).map_or(Health::Available, |it| it.1),
            }
        });
        choose(&members.collect::<Vec<_>>(), goal).iter().map(|node| node.0).collect()
    }

    const THREE: Goal = Goal { wanted: 3, may_shrink: true, may_swap: true, leader: NodeId(1) };

    #[test]
    fn voters_follow_the_members() {
        for (members, expected) in [
            ("v -", &[1][..]),
            ("v - u", &[1]),
            ("v - - -", &[1, 2, 3]),
            ("v b b b", &[1]),
            ("v v vu -", &[1, 2, 3]),
            ("v v vx -", &[1, 2, 4]),
            ("v v vx u", &[1, 2, 3]),
            ("vdr v v -", &[1, 2, 3]),
            ("vd v v -", &[2, 3, 4]),
            ("vd v v u", &[1, 2, 3]),
            ("vdu v v u", &[1, 2, 3]),
            ("vd v v x", &[2, 3]),
            ("v v vdru -", &[1, 2, 4]),
            ("v v vd", &[1]),
            ("vd -", &[2]),
            ("vd u", &[1]),
            ("vd v vu u", &[1, 2, 3]),
            ("v@a v@a v@b -@a -@c", &[1, 3, 5]),
            ("v@a v@a v@b -@b", &[1, 2, 3]),
            ("v v v c", &[1, 2, 4]),
        ] {
            assert_eq!(chosen(members, THREE), expected, "{members}");
        }
    }

    #[test]
    fn founders_and_the_choice_of_an_operator_are_kept() {
        assert_eq!(chosen("v v", Goal { may_shrink: false, ..THREE }), [1, 2]);
        assert_eq!(chosen("v@a v@a v@b -@c", Goal { may_swap: false, ..THREE }), [1, 2, 3]);
        assert_eq!(chosen("v v v -", Goal { wanted: 5, ..THREE }), [1, 2, 3]);
        assert_eq!(chosen("v v v - -", Goal { wanted: 5, ..THREE }), [1, 2, 3, 4, 5]);
        assert_eq!(chosen("v vu v v v", THREE), [1, 3, 4]);
    }
}
