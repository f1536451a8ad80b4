//! The voter list of `--cluster`: node IDs and their inter-broker addresses.
//!
//! Host names are resolved on every connection attempt, so an address may change or start to resolve later.

use std::collections::BTreeMap;

use tidelog_protocol::id::NodeId;

use crate::advertise::Advertise;

/// The maximum number of voters.
pub const VOTERS_MAX: usize = 16;

/// The voters of a cluster and their inter-broker addresses. It is never empty, and IDs and addresses are unique.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cluster {
    voters: BTreeMap<NodeId, Advertise>,
}

impl Cluster {
    /// Parses `1@host:port,2@host:port,3@host:port`.
    ///
    /// # Errors
    ///
    /// Returns a message for the user if an entry is malformed or a duplicate, or if there are more than
    /// [`VOTERS_MAX`].
    pub fn parse(text: &str) -> Result<Self, String> {
        let example = "expected a list such as 1@host1:9192,2@host2:9192,3@host3:9192";
        let mut voters = BTreeMap::new();
        for item in text.split(',') {
            let item = item.trim();
            if item.is_empty() {
                return Err(format!("the list has an empty entry: {example}"));
            }
            let (node, address) = item.split_once('@').ok_or_else(|| format!("`{item}` has no `@`: {example}"))?;
            let node = node.parse().ok().filter(|node| *node <= i32::MAX as u32);
            let node =
                NodeId(node.ok_or_else(|| {
                    format!("`{item}` does not start with a node ID from 0 to 2147483647: {example}")
                })?);
            let address = Advertise::parse(address).map_err(|why| format!("invalid address in `{item}`: {why}"))?;
            if let Some((other, _)) = voters.iter().find(|(_, known)| **known == address) {
                return Err(format!(
                    "brokers {other} and {node} have the same address {address}: each voter needs its own"
                ));
            }
            if voters.insert(node, address).is_some() {
                return Err(format!("broker {node} is listed twice: each voter needs its own ID"));
            }
            if voters.len() > VOTERS_MAX {
                return Err(format!(
                    "the list has more than {VOTERS_MAX} voters: use 3 or 5, because each additional voter \
                     slows down commits"
                ));
            }
        }
        Ok(Self { voters })
    }

    /// The IDs of the voters, in ascending order.
    pub fn voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.voters.keys().copied()
    }

    /// The inter-broker address of a voter.
    pub fn address(&self, node: NodeId) -> Option<&Advertise> {
        self.voters.get(&node)
    }

    /// All voters except `own`, with their addresses.
    pub fn others(&self, own: NodeId) -> impl Iterator<Item = (NodeId, &Advertise)> {
        self.voters.iter().filter(move |(node, _)| **node != own).map(|(node, address)| (*node, address))
    }
}

impl std::fmt::Display for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for (at, (node, address)) in self.voters.iter().enumerate() {
            let comma = if at == 0 { "" } else { "," };
            write!(f, "{comma}{node}@{address}", node = node.0)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_are_sorted_by_id() {
        let cluster = Cluster::parse("3@c:3, 1@[::1]:1 ,2@127.0.0.1:2").expect("the list is valid");
        assert_eq!(cluster.to_string(), "1@[::1]:1,2@127.0.0.1:2,3@c:3");
        assert_eq!(cluster.voters().collect::<Vec<_>>(), [NodeId(1), NodeId(2), NodeId(3)]);
        assert_eq!(cluster.others(NodeId(2)).map(|(node, _)| node.0).collect::<Vec<_>>(), [1, 3]);
        assert_eq!(cluster.address(NodeId(4)), None);
    }

    #[test]
    fn invalid_list_is_rejected_with_the_reason() {
        let many: Vec<String> = (1..=17).map(|node| format!("{node}@h{node}:1")).collect();
        for (list, why) in [
            ("", "empty"),
            ("1@a:1,", "empty"),
            ("a:1", "no `@`"),
            ("-1@a:1", "node ID from 0"),
            ("one@a:1", "node ID from 0"),
            ("2147483648@a:1", "node ID from 0"),
            ("1@a", "HOST:PORT"),
            ("1@a:0", "HOST:PORT"),
            ("1@0.0.0.0:1", "connect to 0.0.0.0"),
            ("1@a:1,1@b:1", "twice"),
            ("1@a:1,2@a:1", "same address"),
            (&many.join(","), "more than 16"),
        ] {
            let error = Cluster::parse(list).expect_err(list);
            assert!(error.contains(why), "{list}: {error}");
        }
    }
}
