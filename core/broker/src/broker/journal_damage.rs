//! The broker's response to a damaged journal: halting if the controller cannot be restored, replacing suspended
//! replicas, and releasing the files that were kept meanwhile.

use super::Broker;
use super::storage::Owner;
use crate::cluster_view::commands::Purpose;
use crate::collections::CollectTree;
use crate::controller::command::{Command, Lost, RenewReplicas};
use crate::controller::image::{Applied, Image, Rejection};
use crate::coverage;
use crate::disk::DiskCommand;
use crate::effect::Effects;
use crate::event::Event;
use crate::halt::Halt;
use crate::id::RaftGroupId;
use crate::journal::{Damage, Recovered};
use crate::mutants::Mutant;
use crate::replica::kept_files;
use crate::replica::suspended::Suspended;
use crate::time::Instant;

/// Returns whether the broker has lost its place in the controller, and the other voters are too few to readmit it.
fn cannot_rejoin(broker: &Broker, recovered: &Recovered) -> bool {
    let group = RaftGroupId::CONTROLLER;
    let is_recoverable = broker.config.settings.membership.recovery.is_some() && recovered.remains.contains_key(&group);
    Suspended::of(recovered).contains(group) && broker.cluster.is_needed_for_majority() && !is_recoverable
}

/// Logs damage that recovery has found. If the broker cannot continue, it halts before it has changed any file.
pub(super) fn found(broker: &mut Broker, damage: &Damage, out: &mut Effects) {
    let pending = broker.storage.journal.as_ref().and_then(|journal| journal.pending_recovery());
    if pending.is_some_and(|recovered| cannot_rejoin(broker, recovered)) {
        return broker.halt(Halt::Corrupt(format!("{damage}: the controller's log is incomplete")), out);
    }
    out.event(Event::Note(format!("broker {}: {damage}; check this broker's disk", broker.config.node)));
}

/// Suspends the Raft groups that recovery could not restore, and protects their files. Returns false if the broker has
/// halted.
pub(super) fn recovered(broker: &mut Broker, recovered: &mut Recovered, out: &mut Effects) -> bool {
    if cannot_rejoin(broker, recovered) {
        broker.halt(Halt::Corrupt("the journal was found damaged on an earlier start".into()), out);
        return false;
    }
    let mutants = broker.config.mutants;
    if !mutants.planted(Mutant::RenewedWithoutProof)
        && let Some(file) = broker.replicas.kept_files.keep_before(recovered.keeps_files_before)
    {
        broker.disk(Owner::Cleanup, DiskCommand::Allocate { file, len: 0 }, out);
    }
    if !recovered.holes.is_empty() {
        out.event(Event::Sometimes(coverage::HOLES_FOUND));
    }
    let suspended = Suspended::of(recovered);
    if suspended.is_empty() {
        return true;
    }
    out.event(Event::Sometimes(coverage::SUSPENDED));
    if mutants.planted(Mutant::SuspendedKeepsIdentity) {
        for group in std::mem::take(&mut recovered.remains).into_keys() {
            broker.storage.journal().forget(group);
        }
        broker.storage.journal().lift_suspension(Vec::new());
        return true;
    }
    out.event(Event::Note(format!(
        "broker {} may have lost votes or acknowledgements, so it suspends the affected replicas, and keeps their \
         files until it has rebuilt them from other brokers",
        broker.config.node
    )));
    // Only an offline recovery reads what is left of the controller's log.
    if suspended.contains(RaftGroupId::CONTROLLER) && broker.config.settings.membership.recovery.is_none() {
        recovered.remains.remove(&RaftGroupId::CONTROLLER);
        broker.cluster.formation().renew(broker.boot.counter);
    }
    broker.replicas.suspended = suspended;
    true
}

/// Runs on each tick: requests new replica ids, and removes the kept files once nothing can need them.
pub(super) fn tick(broker: &mut Broker, out: &mut Effects) {
    let has_work = !broker.replicas.suspended.is_empty() || !broker.replicas.kept_files.markers.is_empty();
    // Only the image with this incarnation's registration is known to be recent.
    if !has_work || !broker.registered() || broker.current_image().is_none() {
        return;
    }
    let node = broker.config.node;
    let mut suspended = std::mem::take(&mut broker.replicas.suspended);
    let image = broker.replicas.image().expect("a registered broker has an image");
    for group in suspended.follow_image(image, node, broker.storage.journal()) {
        out.event(Event::Note(format!(
            "broker {node}, {}: the journal is damaged, and the other replicas are not a majority: the partition is \
             unavailable until you run `tidelog partition recover` or delete the topic",
            broker.replicas.name_of(group)
        )));
    }
    let dispensable = suspended.awaiting_renewal().filter(|group| is_dispensable(broker, image, *group)).collect_set();
    let request = suspended.request(dispensable);
    let known = image.applied();
    broker.replicas.suspended = suspended;
    if let Some(groups) = request {
        let origin = broker.numbers.next_origin();
        let renew = RenewReplicas { origin, directory: broker.config.directory, lost: Lost::Only(groups), known };
        // At most one such request is pending. Either this broker sees its result, or it was applied inside a snapshot
        // and cannot be applied again.
        let command = Command::RenewReplicas(renew);
        broker.cluster.commands.submit(&command, Purpose::RenewReplicas, broker.now.mono, Instant(u64::MAX));
    }
    if broker.replicas.image().is_some_and(|image| kept_files::is_rebuilt(&broker.replicas, image, node)) {
        let markers = std::mem::take(&mut broker.replicas.kept_files.markers);
        for file in broker.storage.journal().stop_keeping_files().into_iter().chain(markers) {
            broker.disk(Owner::Cleanup, DiskCommand::Remove { file }, out);
        }
    }
}

/// Returns whether a partition provably does not need what is left of this broker's suspended replica.
fn is_dispensable(broker: &Broker, image: &Image, group: RaftGroupId) -> bool {
    let node = broker.config.node;
    let Some((.., partition)) = image.partition_of(group) else { return true };
    // An operator has given up all replicas.
    let restarts_empty = image.recovery_of(group).is_some_and(|recovery| recovery.survivor.is_none());
    if restarts_empty || broker.config.mutants.planted(Mutant::RenewedWithoutProof) {
        return true;
    }
    // A leader has all committed entries, and with an in-sync majority it can keep them without this broker.
    let leaders = &broker.cluster.leaders;
    let has_other_leader = broker.route(group).is_some_and(|route| route.node != node);
    let in_sync = |other: &_| *other != node && !leaders.is_out_of_sync(group, *other);
    let has_majority = |voters: Vec<_>| 2 * voters.iter().filter(|it| in_sync(*it)).count() > voters.len();
    // During a move, either set of replicas may be the voters.
    let before_move = image.move_of(group).is_some_and(|running| has_majority(running.original.clone()));
    has_other_leader && (before_move || has_majority(partition.nodes().collect()))
}

/// Handles the result of a request for new replica ids.
pub(super) fn renewed(broker: &mut Broker, result: &Result<Applied, Rejection>, out: &mut Effects) {
    for group in broker.replicas.suspended.renewed(result) {
        broker.remove_group(group, out);
        broker.with_replicas(out, |replicas, cx| replicas.remove_suspended(group, cx));
    }
    let Ok(Applied::ReplicasRenewed { groups, .. }) = result else { return };
    out.event(Event::Sometimes(coverage::REPLICAS_RENEWED));
    if let Some((first, more)) = groups.split_first() {
        let others = if more.is_empty() { String::new() } else { format!(" and {} more", more.len()) };
        out.event(Event::Note(format!(
            "broker {} is rebuilding {}{others} from other brokers under new replica ids: its journal was damaged and \
             may have lost votes or acknowledgements",
            broker.config.node,
            broker.replicas.name_of(*first)
        )));
    }
    // A new replica starts only once the old one has retired.
    broker.replicas.unreconciled = true;
}
