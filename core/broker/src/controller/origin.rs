//! The origin of a controller command, and its encoding.

use crate::id::{DirectoryId, NodeId};
use crate::rng::mix;

/// Identifies a command, so that a retried command is applied only once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Origin {
    /// The broker that proposed the command.
    pub node: NodeId,
    /// The broker's boot counter, which identifies its incarnation.
    pub boot: u64,
    /// Strictly increasing within the incarnation, starting above [`Origin::beginning`].
    pub sequence: u64,
}

impl Origin {
    /// Returns the number above which every incarnation on `directory` starts its sequence numbers.
    ///
    /// After a disk replacement, a broker's boot counter restarts at 1 and the broker replays the whole controller log.
    /// A different starting point per directory lets it distinguish its own commands from those made on the previous
    /// disk.
    pub fn beginning(directory: DirectoryId) -> u64 {
        let half = |from: usize| u64::from_le_bytes(std::array::from_fn(|at| directory.0[from + at]));
        mix(half(0) ^ mix(half(8))) >> 16
    }
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct OriginRecord {
    #[prost(uint32, tag = "1")]
    pub(super) node: u32,
    #[prost(uint64, tag = "2")]
    pub(super) boot: u64,
    #[prost(uint64, tag = "3")]
    pub(super) sequence: u64,
}

impl OriginRecord {
    /// Returns `None` if the node id is out of range.
    pub(super) fn parse(self) -> Option<Origin> {
        i32::try_from(self.node).ok()?;
        Some(Origin { node: NodeId(self.node), boot: self.boot, sequence: self.sequence })
    }
}

impl From<Origin> for OriginRecord {
    fn from(origin: Origin) -> Self {
        Self { node: origin.node.0, boot: origin.boot, sequence: origin.sequence }
    }
}
