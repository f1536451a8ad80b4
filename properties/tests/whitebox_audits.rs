//! Violations that only an audit of a broker shows: forgotten state, files with unexpected contents, and the
//! configuration with which a replica has restarted.

use tidelog_broker::broker::{Audit, GroupAudit};
use tidelog_broker::event::Event;
use tidelog_properties::Whitebox;
use tidelog_properties::violation::kinds;
use tidelog_protocol::id::{FileId, FileKind, Index, NodeId, Offset, RaftGroupId, ReplicaId, Term};

const GROUP: RaftGroupId = RaftGroupId(7);

fn recovered(node: u32, applied: u64) -> Event {
    Event::Recovered {
        group: GROUP,
        replica: ReplicaId(u64::from(node) * 10),
        term: Term(applied.min(2)),
        vote: ReplicaId(0),
        commit: Index(applied),
        applied: Index(applied),
        last: Index(applied),
    }
}

fn configured(index: u64, nodes: &[u32]) -> Event {
    let voters = nodes.iter().map(|node| (NodeId(*node), ReplicaId(u64::from(*node) * 10))).collect();
    Event::Configured { group: GROUP, index: Index(index), voters, outgoing: Vec::new() }
}

/// Three brokers that have applied three entries: two of term 1, the second with 5 records, and one of term 2. They
/// report no other events. The third makes broker 4 a voter, if `changes`.
fn three_entries(changes: bool) -> Whitebox {
    let mut checker = Whitebox::new();
    for node in 1..=3 {
        checker.observe(0, NodeId(node), &recovered(node, 0));
        checker.observe(0, NodeId(node), &configured(0, &[1, 2, 3]));
        checker.observe(0, NodeId(node), &Event::Started);
    }
    for (index, term) in [(1, 1), (2, 1), (3, 2)] {
        let (index, term) = (Index(index), Term(term));
        for node in 1..=3 {
            checker.observe(1, NodeId(node), &Event::HardStatePersisted { group: GROUP, term, vote: ReplicaId(0) });
            checker.observe(1, NodeId(node), &Event::Appended { group: GROUP, index, term, digest: index.0 });
            checker.observe(1, NodeId(node), &Event::Persisted { group: GROUP, index, term });
        }
        for node in 1..=3 {
            if changes && index.0 == 3 {
                checker.observe(2, NodeId(node), &configured(3, &[1, 2, 3, 4]));
            }
            let (next_offset, log_start) = (Offset(if index.0 == 1 { 0 } else { 5 }), Offset(0));
            let digest = index.0;
            checker.observe(
                2,
                NodeId(node),
                &Event::Applied { group: GROUP, index, term, digest, next_offset, log_start },
            );
        }
    }
    assert_eq!(kinds(&checker.violations()), [""; 0], "{:#?}", checker.violations());
    checker
}

fn held(state: u64) -> GroupAudit {
    let (epochs, segments) = (vec![(1, Offset(0)), (2, Offset(5))], vec![(Offset(4), 100)]);
    GroupAudit { group: GROUP, applied: Index(3), state, epochs, segments, ..GroupAudit::default() }
}

fn audits(of: impl IntoIterator<Item = GroupAudit>) -> Whitebox {
    let mut checker = three_entries(false);
    for (node, held) in (1..).zip(of) {
        checker.audited(9, NodeId(node), &Audit { groups: vec![held], ..Audit::default() });
    }
    checker
}

#[track_caller]
fn assert_violations(checker: &Whitebox, expected: &[&str]) {
    let violations = checker.violations();
    assert_eq!(kinds(&violations), expected, "{violations:#?}");
    assert!(violations.iter().all(|violation| !violation.evidence.is_empty()));
}

#[test]
fn replicas_that_agree_are_fine() {
    assert_violations(&audits([held(1), held(1), held(1)]), &[]);
}

#[test]
fn state_differs() {
    assert_violations(&audits([held(1), held(1), held(2)]), &["state-differs"]);
    let elsewhere = GroupAudit { applied: Index(2), epochs: vec![(1, Offset(0))], ..held(2) };
    assert_violations(&audits([held(1), elsewhere]), &[]);
}

#[test]
fn epochs_wrong() {
    let elsewhere = GroupAudit { segments: vec![(Offset(3), 80)], ..held(1) };
    assert_violations(&audits([held(1), elsewhere]), &["segments-differ"]);
    assert_violations(&audits([GroupAudit { epochs: vec![(2, Offset(5))], ..held(1) }]), &["epochs-wrong"]);
    assert_violations(
        &audits([GroupAudit { epochs: vec![(1, Offset(0)), (2, Offset(4))], ..held(1) }]),
        &["epochs-wrong"],
    );
}

#[test]
fn files_damaged() {
    let damage = Some("a file is short".to_owned());
    assert_violations(&audits([GroupAudit { damage, ..held(1) }]), &["files-damaged"]);
}

#[test]
fn a_journal_that_rests() {
    let rests = |journal_files: u64, unsealed: bool| {
        let mut checker = three_entries(false);
        checker.rested(9, NodeId(2), &Audit { journal_files, unsealed, ..Audit::default() }, 3);
        checker
    };
    assert_violations(&rests(3, false), &[]);
    assert_violations(&rests(4, false), &["journal-kept"]);
    assert_violations(&rests(1, true), &["journal-unsealed"]);
}

#[test]
fn lease_overdue() {
    let mut checker = three_entries(false);
    checker.rested(9, NodeId(2), &Audit { overdue_leases: 1, ..Audit::default() }, 3);
    assert_violations(&checker, &["lease-overdue"]);
}

#[test]
fn file_orphaned() {
    let mut checker = three_entries(false);
    checker.orphaned(9, NodeId(2), FileId::new(FileKind::Segment, 1, 1));
    assert_violations(&checker, &["file-orphaned"]);
}

#[test]
fn configuration_forgotten() {
    let back_with = |at: u64, nodes: &[u32]| {
        let mut checker = three_entries(true);
        checker.observe(3, NodeId(1), &Event::Checkpointed { group: GROUP, applied: Index(3) });
        checker.crashed(NodeId(1));
        checker.observe(4, NodeId(1), &recovered(1, 3));
        checker.observe(4, NodeId(1), &configured(at, nodes));
        checker
    };
    assert_violations(&back_with(3, &[1, 2, 3, 4]), &[]);
    assert_violations(&back_with(2, &[1, 2, 3]), &["configuration-forgotten"]);
    assert_violations(&back_with(0, &[1, 2, 3]), &["configuration-forgotten"]);
}
