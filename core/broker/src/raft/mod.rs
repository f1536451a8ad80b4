//! One Raft group around raft-rs: its log in memory, what of it is durable, and the fence, which checks and translates messages
//! between raft-rs and other brokers.
//!
//! Promises: no message leaves before the hard state of the group's current term is durable; no byte from outside makes raft-rs
//! panic; elections depend on the boot seed, the replica, the term and the campaign count alone. Does not know what a record
//! is, where a file lies, or what time it is.
//!
//! A snapshot of raft-rs stands for files here: its message is held back until a follower has copied and synced them, and
//! marked them in its journal. Which files, and how they travel, is not known here.
//!

// Messages of raft-rs are made by its protobuf code: a default, then fields.
#[allow(clippy::field_reassign_with_default)]
mod change;
mod conf;
// Messages of raft-rs are made by its protobuf code: a default, then fields.
#[allow(clippy::field_reassign_with_default)]
mod fence;
#[allow(clippy::field_reassign_with_default)]
mod group;
mod terms;
mod window;

pub(crate) use fence::is_change;

pub use change::{Change, Member};
pub use conf::Conf;
pub use fence::{Offered, Refused};
pub use group::RaftGroup;
#[doc(hidden)]
pub use group::RaftGroup as Group;
pub use terms::{Admission, Committed, Output, Recovered, Role, Setup, Token};

/// The digest of a committed entry's bytes; the same that [`crate::event::Event::Appended`] carries.
pub(crate) fn digest(entry: &Committed) -> u64 {
    group::entry_digest(&entry.context, &entry.data)
}
