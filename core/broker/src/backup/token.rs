//! The token of a restore, from which every node derives the same cluster.

use std::collections::BTreeSet;
use std::fmt;

use super::format::BackupId;
use crate::id::NodeId;
use crate::membership::MEMBERS_MAX;

/// A backup, the nodes of the restored cluster, and the random part of its id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Token {
    /// The backup.
    pub backup: BackupId,
    pub(super) random: u64,
    nodes: BTreeSet<NodeId>,
}

impl Token {
    /// Returns `None` if there are no nodes or too many, or an id is out of range.
    pub fn new(backup: BackupId, random: u64, nodes: BTreeSet<NodeId>) -> Option<Self> {
        let is_valid = nodes.len() <= MEMBERS_MAX && i32::try_from(nodes.last()?.0).is_ok();
        is_valid.then_some(Self { backup, random, nodes })
    }

    /// Returns the nodes of the restored cluster.
    pub fn nodes(&self) -> &BTreeSet<NodeId> {
        &self.nodes
    }

    /// The inverse of [`Token::to_string`]. Its checksum keeps a mistyped token from starting another cluster.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('.');
        let backup = BackupId::parse(parts.next()?)?;
        let nodes = parts.next()?.split('-').map(|node| node.parse().ok().map(NodeId)).collect::<Option<_>>()?;
        let token = Self::new(backup, u64::from_str_radix(parts.next()?, 16).ok()?, nodes)?;
        (token.to_string() == text).then_some(token)
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes: Vec<String> = self.nodes.iter().map(NodeId::to_string).collect();
        let text = format!("{}.{}.{:016x}", self.backup, nodes.join("-"), self.random);
        write!(f, "{text}.{:04x}", crc32c::crc32c(text.as_bytes()) >> 16)
    }
}
