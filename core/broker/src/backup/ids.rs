//! Moves the epochs in a backup's Raft groups past those that other clusters may have issued since.

use bytes::Bytes;
use tidelog_protocol::restored::RestoredCluster;

use super::Error;
use super::contents::{Backup, decode_machine};
use crate::controller::command::TopicKind;
use crate::controller::image::Image;
use crate::coordinator::Coordinator;
use crate::id::{RaftGroupId, Term};
use crate::mutants::{Mutant, Mutants};
use crate::partition::Partition;
use crate::partition::state_machine::ReplicatedState;

/// Returns the term in which all Raft groups start, including those that the backup has no pin of.
pub(super) fn first_term(backup: &Backup, cluster: RestoredCluster, mutants: Mutants) -> Term {
    let highest = backup.pins.values().map(|pin| pin.term).max().unwrap_or(0);
    if mutants.planted(Mutant::RestoreKeepsTerms) {
        return Term(highest);
    }
    // A term is a leader epoch.
    Term(cluster.skip(highest, i32::MAX as u64))
}

/// Rewrites the state of a partition if it has a coordinator. `image` is that of the restored cluster.
pub(super) fn skip_epochs(
    image: &Image,
    cluster: RestoredCluster,
    group: RaftGroupId,
    state: &mut Bytes,
) -> Result<(), Error> {
    if image.partition_of(group).is_none_or(|(topic, ..)| topic.kind == TopicKind::Records) {
        return Ok(());
    }
    let mut machine = decode_machine(group, state)?;
    if let ReplicatedState::Partition(Partition { coordinator: Some(coordinator), .. }) = &mut machine.replicated {
        match coordinator {
            Coordinator::Groups(groups) => groups.skip_generations(cluster),
            Coordinator::Transactions(transactions) => transactions.fence_producers(),
        }
    }
    *state = machine.state(image.level().formats().checkpoint);
    Ok(())
}
