//! How brokers with empty disks become a cluster, and what a disk that is not empty insists on.

#![allow(clippy::disallowed_methods, reason = "it reads and writes files of the repository")]

use tidelog_broker::disk::{DiskCommand, DiskOutput};
use tidelog_broker::formation::{
    BootstrapRecord, BootstrapVote, Formation, InitialVoter, Membership, NoRecord, Record, Role, Setup, Written,
};
use tidelog_broker::halt::Halt;
use tidelog_protocol::id::{ClusterId, DirectoryId, FileId, FileIds, FileKind, NodeId, ReplicaId};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::mutants::Mutants;
use tidelog_protocol::time::Duration;

use crate::support::disk::MemoryDisk;
use crate::support::test_cluster::{ONE, THREE, TWO, TestCluster};

const NODES: [NodeId; 3] = [ONE, TWO, THREE];

fn membership(cluster: &TestCluster, node: NodeId) -> Membership {
    cluster.nodes[&node].broker.status().membership
}

/// Starts a broker with an empty disk.
fn start(cluster: &mut TestCluster, node: NodeId) {
    cluster.start_empty(node);
    cluster.settle();
}

/// Ends a broker and gives its disk.
fn stop(cluster: &mut TestCluster, node: NodeId) -> (MemoryDisk, u64) {
    let test_node = cluster.nodes.remove(&node).expect("it lives");
    (test_node.disk, test_node.boots)
}

/// Starts a broker on another disk, which is empty.
fn wipe(cluster: &mut TestCluster, node: NodeId) {
    cluster.nodes.remove(&node);
    cluster.directories.insert(node, DirectoryId([100 + node.0 as u8; 16]));
    start(cluster, node);
}

fn halted(cluster: &TestCluster, node: NodeId) -> Option<&Halt> {
    cluster.nodes[&node].halted.as_ref()
}

#[test]
fn three_empty_disks_form_a_cluster_in_any_order() {
    for order in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]] {
        let mut cluster = TestCluster::empty(3);
        for (at, node) in order.into_iter().enumerate() {
            for before in &order[..at] {
                assert_eq!(membership(&cluster, NodeId(*before)), Membership::Forming, "{order:?}");
                assert!(!cluster.nodes[&NodeId(*before)].broker.status().ready);
            }
            start(&mut cluster, NodeId(node));
            cluster.pass(Duration::from_secs(2));
        }
        cluster.ready();
        let clusters = NODES.map(|node| cluster.cluster_id(node));
        assert_ne!(clusters[0], ClusterId::ZERO);
        assert_eq!(clusters, [clusters[0]; 3], "{order:?}");
        for node in NODES {
            let status = cluster.nodes[&node].broker.status();
            assert_eq!((status.membership, status.groups[0].replica.0), (Membership::Member, u64::from(node.0)));
        }
    }
}

#[test]
fn who_waits_says_for_whom() {
    let mut cluster = TestCluster::empty(3);
    start(&mut cluster, ONE);
    start(&mut cluster, TWO);
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.waiting_for(ONE), "broker 3 to form the cluster");
    assert_eq!(cluster.waiting_for(TWO), "broker 1 to form the cluster");
}

#[test]
fn a_single_node_is_unanimous_with_itself() {
    let mut cluster = TestCluster::empty(1);
    start(&mut cluster, ONE);
    assert!(cluster.nodes[&ONE].broker.status().ready, "no time has to pass");
    let cluster_id = cluster.cluster_id(ONE);
    cluster.restart(ONE);
    assert_eq!(cluster.cluster_id(ONE), cluster_id);
}

#[test]
fn a_cluster_stays_what_it_is_over_restarts() {
    let mut cluster = TestCluster::new(3);
    let cluster_id = cluster.cluster_id(ONE);
    for node in NODES {
        cluster.restart(node);
        assert_eq!((cluster.cluster_id(node), membership(&cluster, node)), (cluster_id, Membership::Member));
        assert_eq!(cluster.nodes[&node].disk.files_of(FileKind::Formation).len(), 2, "they are written by turns");
    }
    cluster.ready();
}

/// A charter whose write never came to its end was never said: the founder begins again.
#[test]
fn a_torn_charter_is_no_charter() {
    let mut cluster = TestCluster::empty(3);
    for node in NODES {
        start(&mut cluster, node);
    }
    let formed = cluster.cluster_id(ONE);
    let (founder, boots) = stop(&mut cluster, ONE);
    let charter = founder.files_of(FileKind::Formation)[0];
    for keep in [0, 1, 8, 12, 40, 511] {
        let mut cluster = TestCluster::empty(3);
        let mut disk = MemoryDisk::default();
        let mut bytes = founder.files[&charter].clone();
        let whole = bytes.iter().rposition(|byte| *byte != 0).expect("something") + 1;
        bytes[keep.min(whole - 1)..].fill(0);
        disk.files.insert(charter, bytes);
        cluster.start(ONE, disk, boots + 1);
        cluster.settle();
        assert_eq!(membership(&cluster, ONE), Membership::Forming, "{keep} bytes of it");
        start(&mut cluster, TWO);
        start(&mut cluster, THREE);
        cluster.ready();
        assert_ne!(cluster.cluster_id(ONE), formed);
        assert_eq!(cluster.nodes[&ONE].disk.files_of(FileKind::Formation).len(), 2, "what is torn is written over");
    }
}

/// What is torn does not hide the record before it.
#[test]
fn a_torn_charter_leaves_the_pledge() {
    let mut cluster = TestCluster::empty(3);
    start(&mut cluster, ONE);
    start(&mut cluster, TWO);
    let (mut disk, boots) = stop(&mut cluster, TWO);
    let pledge = disk.files_of(FileKind::Formation);
    assert_eq!(pledge.len(), 2, "one, and room for the next");
    let torn = FileId::new(FileKind::Formation, boots, 900);
    disk.files.insert(torn, vec![0; 512].into());
    cluster.start(TWO, disk, boots + 1);
    cluster.settle();
    assert_eq!(cluster.nodes[&TWO].disk.files_of(FileKind::Formation), pledge);
    start(&mut cluster, THREE);
    cluster.ready();
}

#[test]
fn a_founder_wiped_before_the_charter_founds_another_cluster() {
    let mut cluster = TestCluster::empty(3);
    start(&mut cluster, ONE);
    start(&mut cluster, TWO);
    wipe(&mut cluster, ONE);
    start(&mut cluster, THREE);
    cluster.pass(Duration::from_secs(1));
    cluster.ready();
    assert_eq!(cluster.cluster_id(ONE), cluster.cluster_id(THREE));
    assert_eq!(NODES.map(|node| membership(&cluster, node)), [Membership::Member; 3]);
}

#[test]
fn a_founder_wiped_after_the_charter_observes() {
    let mut cluster = TestCluster::new(3);
    let cluster_id = cluster.cluster_id(TWO);
    wipe(&mut cluster, ONE);
    cluster.pass(Duration::from_secs(5));
    let status = cluster.nodes[&ONE].broker.status();
    assert_eq!((status.membership, status.cluster, status.ready), (Membership::Observer, cluster_id, false));
    assert!(status.groups.is_empty(), "it has no replica of anything");
    assert!(status.waiting_for.contains("formed without this broker"), "{}", status.waiting_for);
    for node in [TWO, THREE] {
        let status = cluster.nodes[&node].broker.status();
        assert_eq!((status.membership, status.cluster), (Membership::Member, cluster_id));
        assert_eq!(status.applicants, [(ONE, DirectoryId([101; 16]))]);
    }
    cluster.restart(ONE);
    assert_eq!(membership(&cluster, ONE), Membership::Observer);
}

/// The founder is wiped when one other voter has taken its charter: the third hears of it from that one.
#[test]
fn a_charter_outlives_its_founder() {
    let mut cluster = TestCluster::empty(3);
    start(&mut cluster, ONE);
    start(&mut cluster, THREE);
    let (third, boots) = stop(&mut cluster, THREE);
    // The third has pledged, is away when the second says its word, and misses the charter.
    start(&mut cluster, TWO);
    cluster.pass(Duration::from_secs(1));
    assert_eq!(membership(&cluster, TWO), Membership::Member, "the third's word was heard before it went");
    let cluster_id = cluster.cluster_id(TWO);
    wipe(&mut cluster, ONE);
    cluster.start(THREE, third, boots + 1);
    cluster.settle();
    cluster.pass(Duration::from_secs(5));
    assert_eq!((cluster.cluster_id(THREE), membership(&cluster, THREE)), (cluster_id, Membership::Member));
    assert_eq!((cluster.cluster_id(ONE), membership(&cluster, ONE)), (cluster_id, Membership::Observer));
}

#[test]
fn differing_lists_are_named_once_and_waited_over() {
    let mut cluster = TestCluster::empty(3);
    cluster.lists.insert(TWO, vec![ONE, TWO, NodeId(4)]);
    for node in NODES {
        start(&mut cluster, node);
    }
    cluster.pass(Duration::from_secs(10));
    assert_eq!(NODES.map(|node| membership(&cluster, node)), [Membership::Forming; 3]);
    for (node, other) in [(ONE, TWO), (TWO, ONE)] {
        let of_node = cluster.notes.iter().filter(|(whose, _)| *whose == node).map(|(_, note)| note);
        let about: Vec<_> = of_node.filter(|note| note.contains(&format!("broker {other} is configured"))).collect();
        assert_eq!(about.len(), 1, "{:?}", cluster.notes);
        assert!(about[0].contains("brokers 1, 2, 3") && about[0].contains("brokers 1, 2, 4"), "{about:?}");
        assert!(cluster.waiting_for(node).contains("the same list"), "{}", cluster.waiting_for(node));
    }
    // Told right, the second joins in.
    cluster.lists.remove(&TWO);
    cluster.restart(TWO);
    cluster.pass(Duration::from_secs(1));
    cluster.ready();
}

#[test]
fn a_disk_is_not_started_for_another_list() {
    let lists = [vec![], vec![ONE], vec![ONE, TWO], vec![ONE, TWO, THREE]];
    for (at, formed) in lists.iter().enumerate() {
        for (other, list) in lists.iter().enumerate() {
            let mut cluster = TestCluster::empty(3);
            for node in formed.iter().copied().chain([ONE]) {
                cluster.lists.insert(node, formed.clone());
                cluster.start_empty(node);
            }
            cluster.settle();
            cluster.ready();
            cluster.lists.insert(ONE, list.clone());
            cluster.restart(ONE);
            // A list of itself is a single node.
            let same = at == other || (at < 2 && other < 2);
            match halted(&cluster, ONE) {
                None => assert!(same, "{formed:?} then {list:?}"),
                Some(Halt::Foreign(why)) => assert!(!same && why.contains("formed with"), "{why}"),
                Some(other) => panic!("{other:?}"),
            }
        }
    }
}

#[test]
fn a_broker_that_is_not_listed_joins() {
    let mut cluster = TestCluster::empty(3);
    start(&mut cluster, NodeId(4));
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.waiting_for(NodeId(4)), "brokers 1, 2, 3 to form the cluster");
    for node in NODES {
        start(&mut cluster, node);
    }
    cluster.pass(Duration::from_secs(2));
    assert_eq!(membership(&cluster, NodeId(4)), Membership::Member);
    assert_eq!(cluster.cluster_id(NodeId(4)), cluster.cluster_id(ONE));
    assert_eq!(NODES.map(|node| membership(&cluster, node)), [Membership::Member; 3]);
}

#[test]
fn data_without_a_charter_is_refused() {
    let mut cluster = TestCluster::new(1);
    let (mut disk, boots) = stop(&mut cluster, ONE);
    for file in disk.files_of(FileKind::Formation) {
        disk.files.remove(&file);
    }
    cluster.start(ONE, disk, boots + 1);
    cluster.settle();
    assert!(matches!(halted(&cluster, ONE), Some(Halt::Corrupt(why)) if why.contains("no bootstrap record")));
}

#[test]
fn a_charter_copied_to_another_directory_is_refused() {
    let mut cluster = TestCluster::new(1);
    let (disk, boots) = stop(&mut cluster, ONE);
    cluster.directories.insert(ONE, DirectoryId([55; 16]));
    cluster.start(ONE, disk, boots + 1);
    cluster.settle();
    assert!(matches!(halted(&cluster, ONE), Some(Halt::Foreign(why)) if why.contains("copied")));
}

pub(crate) fn charter() -> BootstrapRecord {
    let seat = |node: u32| InitialVoter {
        node: NodeId(node),
        directory: DirectoryId([0x10 + node as u8; 16]),
        replica: ReplicaId(u64::from(node)),
    };
    BootstrapRecord {
        cluster: ClusterId([7; 16]),
        founder: DirectoryId([0x11; 16]),
        members: (1..=3).map(seat).collect(),
        level: FeatureLevel::FIRST,
    }
}

/// What is on disks today stays readable.
#[test]
fn formats_stay_readable() {
    let pledge = BootstrapVote { founder: DirectoryId([0x11; 16]) };
    let records = [
        ("pledge", include_str!("../../golden/formation_pledge_v1.hex"), Record::Pledge(pledge)),
        (
            "member",
            include_str!("../../golden/formation_member_v1.hex"),
            Record::Charter(charter(), Role::Member(ReplicaId(2))),
        ),
        (
            "observer",
            include_str!("../../golden/formation_observer_v1.hex"),
            Record::Charter(charter(), Role::Observer),
        ),
    ];
    let directory = DirectoryId([0x12; 16]);
    for (name, golden, record) in records {
        let written = Written { directory, record, opened: 0, number: 0, level: FeatureLevel::FIRST };
        let bytes = written.encode();
        let hex: Vec<String> = bytes.chunks(32).map(hex::encode).collect();
        let hex = hex.join("\n") + "\n";
        if hex != golden {
            let path = format!("{}/formation_{name}_v1.hex", env!("CARGO_TARGET_TMPDIR"));
            std::fs::write(&path, &hex).expect("the target folder can be written");
            panic!("the format differs; what is written now is in {path}");
        }
        assert_eq!(Written::decode(&bytes, FeatureLevel::FIRST), Ok(written));
    }
}

/// The record of a cluster at a higher level says so, and an older version refuses it.
#[test]
fn a_record_names_the_feature_level() {
    let record = Record::Charter(BootstrapRecord { level: FeatureLevel(1), ..charter() }, Role::Member(ReplicaId(2)));
    let written = Written { directory: DirectoryId([0x12; 16]), record, opened: 3, number: 1, level: FeatureLevel(1) };
    let bytes = written.encode();
    assert_eq!(Written::decode(&bytes, FeatureLevel::NEWEST), Ok(written));
    assert_eq!(Written::decode(&bytes, FeatureLevel::FIRST), Err(NoRecord::Version(3)));
}

/// No byte of a record is believed unless all are; a newer version is told from damage.
#[test]
fn damaged_records_are_torn_and_newer_ones_are_not() {
    let directory = DirectoryId([0x12; 16]);
    let record = Record::Charter(charter(), Role::Observer);
    let bytes = Written { directory, record, opened: 0, number: 0, level: FeatureLevel::FIRST }.encode();
    let length = u32::from_be_bytes(bytes[16..20].try_into().expect("four bytes")) as usize;
    for at in 0..20 + length {
        let mut damaged = bytes.to_vec();
        damaged[at] ^= 0x40;
        assert_eq!(Written::decode(&damaged, FeatureLevel::FIRST), Err(NoRecord::Torn), "byte {at}");
        assert_eq!(Written::decode(&bytes[..at], FeatureLevel::FIRST), Err(NoRecord::Torn), "cut at {at}");
    }
    let mut newer = bytes.to_vec();
    newer[15] = 3;
    let crc = crc32c::crc32c(&newer[12..20 + length]);
    newer[8..12].copy_from_slice(&crc.to_be_bytes());
    assert_eq!(Written::decode(&newer, FeatureLevel::FIRST), Err(NoRecord::Version(3)));
}

/// A life that was killed leaves a record in the page cache, which a power loss would take: it counts once it is synced, and
/// what it replaced stays until then.
#[test]
fn a_record_of_an_earlier_life_is_synced_before_it_counts() {
    let (charter, directory) = (charter(), charter().founder);
    let setup = Setup {
        node: charter.members[0].node,
        directory,
        voters: charter.voters().collect(),
        host: "host".into(),
        port: 9092,
        seed: 1,
        every: Duration::from_millis(100),
        newest: FeatureLevel::NEWEST,
        mutants: Mutants::default(),
    };
    let role = Role::Member(charter.members[0].replica);
    let record = Record::Charter(charter, role);
    let record = Written { directory, record, opened: 0, number: 0, level: FeatureLevel::FIRST }.encode();
    let (older, newer) = (FileId::new(FileKind::Formation, 1, 1), FileId::new(FileKind::Formation, 1, 2));
    let len = record.len() as u64;
    let mut formation = Formation::open(setup, vec![(older, len), (newer, len)], false);
    let (mut ids, mut synced) = (FileIds::new(2), false);
    while formation.reports().is_empty() {
        let mut commands = Vec::new();
        formation.commands(&mut ids, &mut commands);
        assert_eq!(commands.len(), 1, "one thing after the other: {commands:?}");
        for (tag, command) in commands {
            let output = match command {
                DiskCommand::Read { .. } => DiskOutput::Read(record.clone()),
                DiskCommand::Allocate { file, len: asked } => {
                    assert_eq!((file, asked), (newer, len));
                    DiskOutput::Done
                }
                DiskCommand::Sync { files } => {
                    synced |= files.contains(&newer);
                    DiskOutput::Done
                }
                other => panic!("{other:?} before the record counts"),
            };
            formation.done(tag, Ok(output));
        }
    }
    assert!(synced, "it counts, and a power loss may take it");
    assert_eq!(formation.membership(), Membership::Member);
    let mut commands = Vec::new();
    formation.commands(&mut ids, &mut commands);
    assert_eq!(commands, [], "the older one is room for the next word");
}
