//! Consumer groups: where they stand, and who their members are.
//!
//! [`table`] is the fold, [`records`] its export, [`part`] what a leader proposes, and [`classic`] one group as its leader runs it (the
//! protocol of JoinGroup and SyncGroup). None of them knows connections, Raft or disks.

pub(crate) mod classic;
pub(crate) mod part;
pub(crate) mod records;
pub(crate) mod subscription;
pub(crate) mod table;
