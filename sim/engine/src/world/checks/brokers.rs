//! Checks how a broker reacts to failed writes, lost peers and damaged files.

use tidelog_broker::coverage;
use tidelog_broker::event::Event;
use tidelog_properties::{Details, Fact, ReplicaField, Subject};
use tidelog_protocol::id::{FileId, NodeId};

use super::audit::report_restless_journal;
use crate::oracle::Oracles;
use crate::report::invariants;
use crate::world::Phase;
use crate::world::machines::Machines;
use crate::world::runtime::Runtime;

/// A replica relocates its journal entries only when it pins a journal file that is due for recycling. A broker is
/// looping if it reaches both of these numbers of relocations in one run.
const RELOCATIONS_PER_REPLICA_MAX: u64 = 30;
const RELOCATIONS_MAX: u64 = 250;

/// Checks a broker that survived a step. The step reported a failed write of `failed_files`, or the loss of peer
/// `lost`, if these are set.
pub(crate) fn check_after_step(
    rt: &Runtime,
    machines: &Machines,
    oracles: &mut Oracles,
    broker_index: u32,
    was_ready: bool,
    failed_files: Option<Vec<FileId>>,
    lost: Option<NodeId>,
) {
    let Some(process) = &machines[broker_index].process else { return };
    let (node, broker) = (NodeId(broker_index + 1), &process.broker);
    if !was_ready && broker.has_caught_up() {
        let replicas = broker.status().groups;
        oracles.notify(rt.now, node, |oracle, cx| oracle.on_ready(cx, &replicas));
    }
    if let Some(file) = failed_files.into_iter().flatten().find(|file| broker.inspect().needs(*file)) {
        let message = format!(
            "Broker {node} kept running after a write to {file} failed, although the contents of the file are \
                 now unknown."
        );
        let details = Details::new(
            format!("the broker halts after the I/O error on {file}"),
            "it keeps running, and still relies on the file",
        )
        .about([Subject::File(file)])
        .fact(Fact::broker(rt.now, node, format!("gets an I/O error for a write or sync of {file}")))
        .fact(Fact::broker(rt.now, node, "continues as if the operation had succeeded"));
        oracles.findings.invariant("went-on", node, message, details);
    }
    if let Some((lost, group)) = lost.and_then(|lost| Some((lost, broker.inspect().follows(lost)?))) {
        let message = format!(
            "Broker {node} still follows broker {lost} as the leader of {} after it was notified that broker \
                 {lost} is down.",
            invariants::group_name(group)
        );
        let details = Details::new(
            format!("broker {node} gives up on its leader at once"),
            format!("it still follows broker {lost}"),
        )
        .about([Subject::RaftGroup(group), Subject::Broker(lost)])
        .field(ReplicaField::Role)
        .fact(Fact::broker(rt.now, node, format!("learns that the connection to broker {lost} has closed")))
        .fact(Fact::broker(
            rt.now,
            node,
            format!("keeps waiting for broker {lost} as the leader of Raft group {group}"),
        ));
        oracles.findings.liveness("lost-leader-awaited", node, message, details);
    }
}

/// Checks that the injected faults explain a coverage point that a broker reached.
pub(crate) fn check_coverage_point(
    rt: &Runtime,
    machines: &mut Machines,
    oracles: &mut Oracles,
    broker_index: u32,
    point: &str,
) {
    let node = NodeId(broker_index + 1);
    let damaged = point == coverage::DAMAGE_FOUND || point == coverage::SUSPENDED;
    if damaged && !machines[broker_index].is_corrupt() {
        let message = format!(
            "Broker {node} found corrupt files, although no fault other than crashes was injected: it relied on \
                 data that was not durable, and can repair the files only from another replica."
        );
        let details = Details::new("intact files after a crash", "corrupt files")
            .fact(machines.start_fact(broker_index))
            .fact(Fact::broker(rt.now, node, "finds corrupt files"));
        oracles.findings.invariant("damage-made", node, message, details);
    }
    check_damage_report(rt, machines, oracles, broker_index, point);
    // With a small key map, compaction takes many passes, and each writes a checkpoint for every segment. A broker
    // reports this point only if the compacted offset advanced, so it cannot excuse a loop.
    if point == coverage::COMPACTED {
        let host = &mut machines[broker_index];
        host.explained_journal_writes = host.journal_writes;
    }
    // On a small volume the journal has a few short files, which the clients' writes recycle many times a second.
    let has_small_volume = rt.scenario.variations.volume.is_some() && rt.now < rt.scenario.chaos;
    if point == coverage::ENTRIES_CARRIED && !has_small_volume {
        let host = &mut machines[broker_index];
        host.relocations += 1;
        let relocations = host.relocations;
        let replicas = || host.process.as_ref().map_or(0, |process| process.broker.status().groups.len() as u64);
        if relocations.is_multiple_of(RELOCATIONS_MAX) && relocations >= RELOCATIONS_PER_REPLICA_MAX * replicas() {
            report_restless_journal(
                &mut oracles.findings,
                rt.now,
                node,
                Details::new("a few relocations for each replica", format!("{relocations} relocations")),
            );
        }
    }
}

/// Checks that an injected fault explains a failed checksum. The broker retries after one, which would hide a bug.
fn check_damage_report(rt: &Runtime, machines: &Machines, oracles: &mut Oracles, broker_index: u32, point: &str) {
    const DOWNLOADS: [&str; 2] = [coverage::SNAPSHOT_DAMAGED, coverage::SNAPSHOT_REUSE_FAILED];
    let action = if point == coverage::READ_DAMAGED && !machines[broker_index].is_corrupt() {
        "reads damaged data from one of its files"
    } else if DOWNLOADS.contains(&point) && machines.hosts.iter().all(|host| !host.corrupted) {
        let failed: u64 = DOWNLOADS.iter().filter_map(|name| rt.tally.marks.get(*name)).sum();
        if failed <= rt.tally.faults.get("bad_piece").copied().unwrap_or(0) {
            return;
        }
        "downloads a snapshot that fails its checksums"
    } else {
        return;
    };
    let node = NodeId(broker_index + 1);
    let message = format!("Broker {node} {action}, although no injected fault has damaged that data.");
    let details = Details::new("valid checksums", format!("it {action}"))
        .fact(machines.start_fact(broker_index))
        .fact(Fact::broker(rt.now, node, action));
    oracles.findings.invariant("damage-made", node, message, details);
}

/// Checks the initial voters of a new cluster. The broker that bootstraps it must have collected their votes in its
/// current incarnation, so none of their disks can have been replaced before it started.
pub(crate) fn check_initial_voters(
    rt: &Runtime,
    machines: &Machines,
    oracles: &mut Oracles,
    broker_index: u32,
    members: &[(NodeId, tidelog_protocol::id::DirectoryId)],
) {
    let host = &machines[broker_index];
    let Some(process) = host.process.as_ref().filter(|process| process.wrote_formation) else { return };
    let replaced = members.iter().find_map(|(node, directory)| {
        let (_, when) = machines.replaced_disks.iter().find(|(replaced, _)| replaced == directory)?;
        (*when < process.booted_at).then_some((*node, *when))
    });
    if let Some((member, when)) = replaced {
        let node = NodeId(broker_index + 1);
        let message = format!(
            "Broker {node} bootstrapped a cluster with the vote of a disk of broker {member} that was replaced \
                 before broker {node} started."
        );
        let details =
            Details::new("only votes of current disks count", format!("the vote of broker {member}'s old disk counts"))
                .fact(Fact::broker(when, member, "gets an empty disk"))
                .fact(machines.start_fact(broker_index))
                .fact(Fact::broker(
                    rt.now,
                    node,
                    format!("bootstraps a cluster that lists the old disk of broker {member}"),
                ));
        oracles.findings.invariant("founded-on-nothing", node, message, details);
    }
}

/// Checks that the only founder, which has just created a cluster, is not a member of one that others have joined.
pub(crate) fn check_second_cluster(rt: &Runtime, machines: &Machines, oracles: &mut Oracles, broker_index: u32) {
    let node = NodeId(broker_index + 1);
    if machines[broker_index].wiped == 0 || rt.scenario.founders() != [node] {
        return;
    }
    let Some(member) = machines.hosts.iter().find(|host| host.member && host.index != broker_index) else { return };
    let other = member.config.node;
    let message = format!("Broker {node} founded a cluster, although it is a member of that of broker {other}.");
    let details = Details::new("the broker awaits admission", "it founds a second cluster")
        .fact(machines.start_fact(broker_index))
        .fact(Fact::broker(rt.now, node, "bootstraps a cluster"));
    oracles.findings.invariant("second-cluster", node, message, details);
}

/// Checks that no broker logs a warning in a calm run, until a liveness check disturbs the cluster.
pub(crate) fn check_calm(rt: &Runtime, oracles: &mut Oracles, broker_index: u32, event: &Event) {
    let warning = match event {
        Event::Note(text) | Event::DeadLetterWarning { message: text, .. } => text,
        Event::NoRoom { .. } => "the disk is full",
        _ => return,
    };
    if !rt.scenario.variations.calm
        || !matches!(rt.phase, Phase::Faults | Phase::Settling { .. })
        || !rt.tally.faults.is_empty()
    {
        return;
    }
    let node = NodeId(broker_index + 1);
    // These report what a user has done: the operator has removed the node, or a producer has missed its own timeout.
    if warning == tidelog_broker::membership::removal_message(node) || warning.ends_with("transaction.timeout.ms") {
        return;
    }
    let details = Details::new("no warning without a fault", warning)
        .about([Subject::Broker(node)])
        .fact(Fact::broker(rt.now, node, format!("warns: {warning}")));
    oracles.findings.invariant(
        "needless-warning",
        node,
        format!("Broker {node} warned without a fault: {warning}"),
        details,
    );
}
