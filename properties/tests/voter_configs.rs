//! The quorums of Raft configurations. Their module is private and self-contained, so this program compiles its source.

#[allow(dead_code, reason = "the checker uses the rest")]
#[path = "../src/whitebox/config.rs"]
mod config;

use config::Config;
use tidelog_protocol::id::{Index, NodeId, ReplicaId};

fn config(voters: &[u64], outgoing: &[u64]) -> Config {
    let voters: Vec<_> = voters.iter().map(|&v| (NodeId(v as u32), ReplicaId(v))).collect();
    let outgoing: Vec<_> = outgoing.iter().map(|&v| ReplicaId(v)).collect();
    Config::new(&voters, &outgoing)
}

#[test]
fn one_voter_more_overlaps_and_two_do_not() {
    assert!(config(&[1, 2, 3], &[]).overlaps(&config(&[1, 2, 3, 4], &[])));
    assert!(!config(&[1, 2, 3], &[]).overlaps(&config(&[1, 2, 3, 4, 5], &[])));
    assert!(!config(&[1], &[]).overlaps(&config(&[1, 2, 3], &[])));
    assert!(config(&[1], &[]).overlaps(&config(&[1, 2], &[])));
    assert!(!config(&[1, 2, 3], &[]).overlaps(&config(&[4, 5, 6], &[])));
}

#[test]
fn a_joint_configuration_overlaps_both_its_neighbours() {
    let joint = config(&[4, 5, 6], &[1, 2, 3]);
    assert!(joint.overlaps(&config(&[1, 2, 3], &[])) && joint.overlaps(&config(&[4, 5, 6], &[])));
    assert!(!joint.overlaps(&config(&[7, 8, 9], &[])));
}

#[test]
fn a_joint_quorum_needs_both_halves() {
    let joint = config(&[1, 2, 3], &[3, 4, 5]);
    assert!(!joint.quorum(|r| r.0 <= 3));
    assert!(joint.quorum(|r| r.0 >= 2 && r.0 <= 4));
    assert_eq!(joint.reach(|r| Index(r.0)), Index(2));
    assert_eq!(config(&[1, 2, 3, 4], &[]).reach(|r| Index(r.0)), Index(2));
}
