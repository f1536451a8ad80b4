//! The controller decides the members of a group; of two leaders, the one that has read further in the controller's log is
//! right.

use tidelog_broker::raft::{Conf, Member};
use tidelog_protocol::id::{Index, NodeId, ReplicaId};

use crate::support::group::Lone;

const OWN: Member = (NodeId(1), ReplicaId(1), true);

#[test]
fn a_leader_that_heard_less_does_not_undo_what_was_done() {
    let mut lone = Lone::new(OWN.1, Conf::of(&[OWN]));
    lone.group.tick();
    lone.settle();
    assert!(lone.group.serving());
    let learner = |replica: u64| (NodeId(2), ReplicaId(replica), false);
    let learns = |lone: &Lone, replica: u64| lone.group.conf().learners == [ReplicaId(replica)];
    lone.group.reconfigure(&[OWN, learner(12)], Index(20));
    lone.settle();
    assert!(learns(&lone, 12));
    // Its conf is what a next leader would find, from entries as from a checkpoint.
    assert_eq!(Conf::decode(lone.group.conf().encode()).as_ref(), Ok(lone.group.conf()));
    for asked in [19, 0] {
        lone.group.reconfigure(&[OWN, learner(2)], Index(asked));
        lone.settle();
        assert!(learns(&lone, 12), "what was wanted at {asked} is wanted no more");
    }
    for _ in 0..2 {
        lone.group.reconfigure(&[OWN, learner(22)], Index(21));
        lone.settle();
    }
    assert!(learns(&lone, 22), "{:?}", lone.group.conf());
}
