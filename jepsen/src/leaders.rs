//! Looks up leaders with Metadata requests, as any client would.
//!
//! The metadata may be stale, so a fault aimed at a leader can hit a follower.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use crate::context::Context;
use crate::plan::{Leads, NodeId};
use crate::python::RpcClient;

/// The longest that a lookup may delay a fault.
const TIMEOUT: Duration = Duration::from_secs(2);

/// A client that looks up partition and controller leaders.
#[derive(Debug)]
pub(crate) struct LeaderFinder {
    context: Arc<Context>,
    client: RpcClient,
}

impl LeaderFinder {
    /// Starts the client process.
    pub(crate) fn start(context: &Arc<Context>) -> Result<Self, String> {
        Ok(Self { context: Arc::clone(context), client: crate::read::query_client(context, "scout")? })
    }

    /// Returns the current leader, or `None` if there is none or the lookup fails.
    pub(crate) fn leader(&mut self, leads: Leads) -> Option<NodeId> {
        // A failed lookup only makes one fault ineffective, so errors are ignored.
        parse_leader(&self.client.request(&json!({"leaders": self.context.topic}), TIMEOUT).ok()?.ok()?, leads)
    }
}

fn parse_leader(response: &Value, leads: Leads) -> Option<NodeId> {
    let node = match leads {
        Leads::Controller => response["controller"].as_u64(),
        Leads::Partition(partition) => {
            let mut pairs = response["leaders"].as_array()?.iter();
            pairs.find(|pair| pair[0].as_u64() == Some(partition.into()))?[1].as_u64()
        }
    };
    NodeId::try_from(node?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_requested_leader() {
        let response = json!({"leaders": [[0, 3], [1, -1], [2, 1]], "controller": 2});
        assert_eq!(parse_leader(&response, Leads::Partition(0)), Some(3));
        assert_eq!(parse_leader(&response, Leads::Partition(2)), Some(1));
        assert_eq!(parse_leader(&response, Leads::Controller), Some(2));
    }

    #[test]
    fn unknown_leader_is_none() {
        let response = json!({"leaders": [[1, -1]], "controller": -1});
        for leads in [Leads::Partition(0), Leads::Partition(1), Leads::Controller] {
            assert_eq!(parse_leader(&response, leads), None);
        }
        assert_eq!(parse_leader(&json!({"error": "timed out"}), Leads::Controller), None);
    }
}
