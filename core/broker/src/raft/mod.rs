//! Raft consensus for one replica, built on the raft-rs crate.
//!
//! Each partition is replicated by its own Raft group, and so is the controller's metadata log. raft-rs implements
//! elections, log replication and joint consensus; pre-vote and check-quorum are enabled. [`RaftGroup`] wraps it to add
//! persistence through the [journal](crate::journal), message validation, and deterministic timeouts. It performs no
//! I/O, reads no clock, and treats entries as opaque.
//!
//! # Driving a replica
//!
//! The **owner** is the code that holds a [`RaftGroup`] and its state machine. In each step it does the following:
//!
//! 1. It passes in ticks, peer messages, proposals and reads. Each proposal or read carries a [`Token`].
//! 2. It calls [`RaftGroup::pump`], which appends to the journal and fills an [`Output`].
//! 3. It sends the output's messages, applies the committed entries, and calls [`RaftGroup::applied`].
//! 4. When the journal has synced, it calls [`RaftGroup::durable`], which releases the votes and acknowledgements that
//!    waited for the write. A leader sends entries to its followers in parallel with its own write.
//!
//! # Terms
//!
//! - A leader is **serving** once it has applied the first entry of its own term. Only then does its state include
//!   everything that earlier leaders committed (Raft paper, section 8), so it accepts no proposals or reads before
//!   that.
//! - The **window** is the part of the log that is in memory: all unapplied entries, and as many applied ones as the
//!   memory budget allows.
//! - A **checkpoint** is a durable copy of the state machine, stored as files. It serves as the Raft snapshot.
//! - An **offer** replaces Raft's InstallSnapshot message. The leader offers its checkpoint to a follower that needs
//!   entries from before the window. The follower's owner fetches and syncs the files, and writes a checkpoint record
//!   to the journal. The replica is **frozen** during that write, and raft-rs receives the snapshot only afterwards.
//!
//! # Guarantees
//!
//! - No message is sent before the hard state of the replica's current term is durable.
//! - No message from a peer can make raft-rs panic.
//! - Election timeouts depend only on the boot seed, group, replica, term and campaign count, so simulations are
//!   reproducible.

// The protobuf types of raft-rs are built by assigning fields to a default value.
#[allow(clippy::field_reassign_with_default)]
mod change;
mod conf;
// The protobuf types of raft-rs are built by assigning fields to a default value.
#[allow(clippy::field_reassign_with_default)]
mod adapter;
#[allow(clippy::field_reassign_with_default)]
mod group;
mod types;
mod window;

pub(crate) use adapter::is_change;
pub(crate) use group::disk::unapplied_batch;
pub(crate) use group::memory::damage_batch;
pub(crate) use group::{CONTROLLER_TERMS_SKIPPED, Conflict, MoveGoal, MoveStep};

pub use adapter::{Offered, Refused};
pub use change::{Change, Member};
pub use conf::Conf;
pub use group::RaftGroup;
pub use types::{Admission, Committed, Output, Recovered, Role, Setup, Token};

/// Returns the digest of a committed entry, as reported in [`crate::event::Event::Appended`].
pub(crate) fn digest(entry: &Committed) -> u64 {
    window::entry_digest(&entry.context, &entry.data)
}
