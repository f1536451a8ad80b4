//! The token of a restore, from which every node derives the same cluster.

use std::collections::BTreeSet;
use std::fmt;

use super::contents::Backup;
use super::format::BackupId;
use super::positions::Positions;
use crate::controller::image::TopicInfo;
use crate::controller::responses::is_internal;
use crate::id::NodeId;
use crate::membership::MEMBERS_MAX;

const UNDECIDED: &str = "undecided";

/// A backup, the nodes of the restored cluster, the random part of its id, and what all nodes leave out.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Token {
    /// The backup.
    pub backup: BackupId,
    pub(super) random: u64,
    nodes: BTreeSet<NodeId>,
    /// The excluded ones among the backup's topics, in the order of their ids.
    excluded: Positions,
    /// The extents that no node uses, even if it can read them. `None` until the first node has decided.
    pub(super) lost: Option<Positions>,
}

impl Token {
    /// Returns the token of a restore that loses nothing to damage, or `None` if there are no nodes or too many, or an
    /// id is out of range.
    pub fn new(backup: BackupId, random: u64, nodes: BTreeSet<NodeId>) -> Option<Self> {
        let is_valid = nodes.len() <= MEMBERS_MAX && i32::try_from(nodes.last()?.0).is_ok();
        is_valid.then_some(Self {
            backup,
            random,
            nodes,
            excluded: Positions::default(),
            lost: Some(Positions::default()),
        })
    }

    /// Restores the topics with these names without their records. Kafka's internal topics are never excluded.
    #[must_use]
    pub fn excluding(mut self, backup: &Backup, is_excluded: &dyn Fn(&str) -> bool) -> Self {
        self.excluded = Positions::default();
        for (position, topic) in backup.image.topics().values().enumerate() {
            if !is_internal(&topic.name) && is_excluded(&topic.name) {
                self.excluded.push(position);
            }
        }
        self
    }

    /// Returns the excluded topics.
    pub fn excluded<'a>(&self, backup: &'a Backup) -> Vec<&'a TopicInfo> {
        let topics = backup.image.topics().values().enumerate();
        topics.filter(|(position, _)| self.excluded.contains(*position)).map(|(_, topic)| topic).collect()
    }

    /// Lets the first node decide what is lost, which implies the operator's consent.
    ///
    /// No other node may have been restored with the same random number, because it would join the cluster with other
    /// records.
    #[must_use]
    pub fn undecided(self) -> Self {
        Self { lost: None, ..self }
    }

    /// Returns whether other nodes can be restored with this token.
    pub fn is_decided(&self) -> bool {
        self.lost.is_some()
    }

    /// Returns the nodes of the restored cluster.
    pub fn nodes(&self) -> &BTreeSet<NodeId> {
        &self.nodes
    }

    /// The inverse of [`Token::to_string`]. Its checksum keeps a mistyped token from starting another cluster.
    pub fn parse(text: &str) -> Option<Self> {
        let (fields, _checksum) = text.rsplit_once('.')?;
        let mut parts = fields.split('.');
        let backup = BackupId::parse(parts.next()?)?;
        let nodes = parts.next()?.split('-').map(|node| node.parse().ok().map(NodeId)).collect::<Option<_>>()?;
        let mut token = Self::new(backup, u64::from_str_radix(parts.next()?, 16).ok()?, nodes)?;
        for part in parts {
            match part.split_at_checked(1)? {
                ("x", positions) => token.excluded = Positions::parse(positions)?,
                ("d", positions) => token.lost = Some(Positions::parse(positions)?),
                _ => token.lost = None,
            }
        }
        (token.to_string() == text).then_some(token)
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes: Vec<String> = self.nodes.iter().map(NodeId::to_string).collect();
        let mut text = format!("{}.{}.{:016x}", self.backup, nodes.join("-"), self.random);
        if !self.excluded.is_empty() {
            text += &format!(".x{}", self.excluded);
        }
        match &self.lost {
            Some(lost) if lost.is_empty() => {}
            Some(lost) => text += &format!(".d{lost}"),
            None => text += &format!(".{UNDECIDED}"),
        }
        write!(f, "{text}.{:04x}", crc32c::crc32c(text.as_bytes()) >> 16)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_keeps_its_released_form_and_carries_the_losses() {
        let backup = BackupId::parse("1700000000-00abcd").unwrap();
        let plain = Token::new(backup, 0xd00d, [NodeId(1), NodeId(2)].into()).unwrap();
        assert_eq!(plain.to_string().rsplit_once('.').unwrap().0, "1700000000-00abcd.1-2.000000000000d00d");
        let excluded = Positions::parse("4").unwrap();
        let partial = Token { excluded, lost: Positions::parse("0-2_7"), ..plain.clone() };
        for token in [plain.clone(), plain.undecided(), partial.clone()] {
            assert_eq!(Token::parse(&token.to_string()), Some(token));
        }
        assert_eq!(Token::parse(&partial.to_string().replace(".d0-2_7", "")), None);
    }
}
