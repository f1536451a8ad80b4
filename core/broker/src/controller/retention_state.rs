//! The image's state for the cluster's [retention defaults](super::retention), and its encoding.

use std::collections::BTreeMap;

use super::command::wire::ValuesRecord;
use super::configs::Overrides;
use super::configs::retention::are_valid;
use crate::collections::CollectTree;
use crate::id::NodeId;
use crate::time::Timestamp;

/// The part of the image that decides when data expires, apart from dynamic configs and topic configs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct RetentionState {
    /// The values that replace the built-in ones, or `None` until the cluster has adopted them.
    pub(super) values: Option<Overrides>,
    /// The settings that each member was last started with.
    pub(crate) stated: BTreeMap<NodeId, Overrides>,
    /// Whether the values were adopted after a restore, and so may not be those of the original cluster.
    pub(super) is_guessed: bool,
    /// When the cluster was last resumed after a restore. Nothing is older than this for retention and expiry.
    pub(crate) resumed_at: Timestamp,
}

impl RetentionState {
    pub(crate) fn values(&self) -> Option<&Overrides> {
        self.values.as_ref()
    }

    /// Forgets the settings of the members, for a restore on other nodes.
    pub(super) fn forget_members(&mut self) {
        self.stated.clear();
    }
}

fn valid(record: ValuesRecord) -> Option<Overrides> {
    are_valid(&record.values).then_some(record.values)
}

/// The encoding of a [`RetentionState`] in the image.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StateRecord {
    #[prost(message, optional, tag = "1")]
    values: Option<ValuesRecord>,
    #[prost(btree_map = "uint32, message", tag = "2")]
    stated: BTreeMap<u32, ValuesRecord>,
    #[prost(bool, tag = "3")]
    is_guessed: bool,
    #[prost(int64, tag = "4")]
    resumed_at: i64,
}

impl StateRecord {
    /// Returns `None` for the initial state, which is the only one below feature level 17.
    pub(super) fn new(state: &RetentionState) -> Option<Self> {
        (*state != RetentionState::default()).then(|| Self {
            values: state.values().map(ValuesRecord::new),
            stated: state.stated.iter().map(|(node, stated)| (node.0, ValuesRecord::new(stated))).collect_map(),
            is_guessed: state.is_guessed,
            resumed_at: state.resumed_at.0,
        })
    }

    pub(super) fn parse(self) -> Option<RetentionState> {
        let mut state = RetentionState {
            is_guessed: self.is_guessed,
            resumed_at: Timestamp(self.resumed_at),
            ..Default::default()
        };
        if let Some(record) = self.values {
            state.values = Some(valid(record)?);
        }
        for (node, record) in self.stated {
            state.stated.insert(NodeId(node), valid(record)?);
        }
        (state != RetentionState::default()).then_some(state)
    }
}
