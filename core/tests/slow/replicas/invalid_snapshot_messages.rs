//! Whatever another broker says about files, a broker neither panics nor believes what it cannot check.

use bytes::Bytes;
use proptest::prelude::*;
use tidelog_broker::coverage;
use tidelog_broker::log::Manifest;
use tidelog_broker::peer_protocol::{Envelope, Offer, SnapshotBody, SnapshotMessage};
use tidelog_broker::raft::Conf;
use tidelog_protocol::id::{FileId, FileKind, Index, NodeId, Offset, RaftGroupId, ReplicaId, Term};
use tidelog_protocol::time::Duration;

use crate::support::test_cluster::{ONE, TestCluster};

fn number() -> impl Strategy<Value = u64> {
    prop_oneof![Just(0), 1u64..40, Just(u64::MAX), Just(u64::MAX / 2), any::<u64>()]
}

/// Mostly this one: so lies fit each other, and get beyond the first check.
fn mostly(usual: u64) -> impl Strategy<Value = u64> {
    prop_oneof![6 => Just(usual), 1 => number()]
}

/// The state that offers name, and its usual length.
fn state() -> (FileId, u64) {
    (FileId::new(FileKind::State, 1, 5), 8)
}

fn file() -> impl Strategy<Value = u64> {
    prop_oneof![
        mostly(state().0.raw()),
        (1u64..3, 1u64..60).prop_map(|(boot, n)| FileId::new(FileKind::State, boot, n).raw())
    ]
}

fn conf() -> impl Strategy<Value = Bytes> {
    let members = [(NodeId(1), ReplicaId(1), true), (NodeId(2), ReplicaId(2), true), (NodeId(3), ReplicaId(3), true)];
    let good = Conf::of(&members).encode();
    let cut = good.clone();
    prop_oneof![
        4 => Just(good),
        1 => (0..cut.len()).prop_map(move |at| cut.slice(..at)),
        1 => proptest::collection::vec(any::<u8>(), 0..40).prop_map(Bytes::from),
    ]
}

fn manifest() -> impl Strategy<Value = Bytes> {
    let made = (mostly(state().1), any::<u32>(), 0i64..100, 0i64..100).prop_map(|(state_len, state_crc, a, b)| {
        let state = state().0;
        let (log_start, next_offset) = (Offset(a.min(b)), Offset(a.max(b)));
        Manifest { state, state_len, state_crc, next_offset, log_start, removed_below: Offset(a) }.encode()
    });
    prop_oneof![4 => made, 1 => proptest::collection::vec(any::<u8>(), 0..40).prop_map(Bytes::from)]
}

fn body() -> impl Strategy<Value = SnapshotBody> {
    let offer = (mostly(30), mostly(1), conf(), manifest()).prop_map(|(term, index_term, conf, manifest)| {
        SnapshotBody::Offer(Offer { term: Term(term), index_term: Term(index_term), conf, manifest })
    });
    let piece =
        (mostly(state().0.raw()), mostly(0), mostly(state().1), any::<u8>()).prop_map(|(file, at, len, byte)| {
            SnapshotBody::Piece { file, at, bytes: vec![byte; len.min(5_000) as usize].into() }
        });
    prop_oneof![
        4 => offer,
        2 => (file(), number(), any::<u32>()).prop_map(|(file, at, len)| SnapshotBody::Pull { file, at, len }),
        2 => piece,
        1 => Just(SnapshotBody::Busy),
        1 => Just(SnapshotBody::Failed),
        2 => Just(SnapshotBody::Want),
        1 => Just(SnapshotBody::Had),
        1 => Just(SnapshotBody::HowCompacted),
        1 => any::<i64>().prop_map(|to| SnapshotBody::Compacted(Offset(to.max(0)))),
    ]
}

fn lie() -> impl Strategy<Value = SnapshotMessage> {
    (prop_oneof![6 => Just(0), 1 => 1u64..3], prop_oneof![6 => 2u64..4, 1 => 0u64..5], mostly(39), body()).prop_map(
        |(group, from, index, body)| SnapshotMessage {
            group: RaftGroupId(group),
            from: ReplicaId(from),
            to: ReplicaId(1),
            index: Index(index),
            body,
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, ..ProptestConfig::default() })]

    #[test]
    fn lies_change_nothing(lies in proptest::collection::vec(lie(), 1..30)) {
        let mut cluster = TestCluster::new(3);
        let before = cluster.nodes[&ONE].broker.status().groups[0].applied;
        for (at, message) in lies.into_iter().enumerate() {
            // Mostly of the broker that has this replica.
            let from = NodeId(2 + ((message.from.0 + u64::from(at % 8 == 7)) % 2) as u32);
            let cluster_id = cluster.cluster_id(ONE);
            let copies = vec![message];
            let envelope = Envelope { cluster: cluster_id, from, to: ONE, copies, ..Envelope::default() };
            cluster.deliver(ONE, from, envelope);
            cluster.pass(Duration::from_millis(30));
        }
        cluster.pass(Duration::from_secs(3));
        prop_assert_eq!(cluster.nodes[&ONE].broker.status().strays, 0, "it has listened to them all");
        prop_assert!(!cluster.nodes[&ONE].stopped);
        prop_assert!(!cluster.marks.contains_key(&(ONE, coverage::SNAPSHOT_INSTALLED)));
        let groups = cluster.nodes[&ONE].broker.status().groups;
        prop_assert!(groups[0].applied >= before);
    }
}
