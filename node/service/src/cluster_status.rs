//! The health of the brokers and of the controller quorum, for `tidelog cluster` and the console.

use tidelog_client::call::{self, Call, Cluster, Features, Nodes, Output, Quorum};
use tidelog_client::{
    Broker, ErrorCode, Failure, Moves, NodeDescription, Operation, Outcome, Partition, PartitionMove, QuorumMember,
    Topic,
};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::Duration;

/// A broker that has been silent for this long is shown as unreachable. A healthy one sends several messages a second.
pub const UNREACHABLE_AFTER: Duration = Duration::from_secs(2);

/// Explains [`is_paused`]. It completes "the cluster is ...".
pub const PAUSED: &str = "paused after a restore: retention, compaction, offset expiry, connectors and queries wait \
                          until you run `tidelog backup resume`";

/// A registered broker.
pub struct BrokerState {
    pub node: i32,
    pub address: String,
    /// `up`, `unreachable` or `fenced`.
    pub state: &'static str,
    /// The time since the controller leader last received a message from it, if known.
    pub silent: Option<Duration>,
}

/// Combines the registered brokers with those that Metadata lists, which omits the fenced ones.
fn broker_states(registered: Vec<(Broker, Option<Duration>)>, listed: &[Broker]) -> Vec<BrokerState> {
    // Brokers of release 0.1.0 do not report contact times.
    let reports_contact = registered.iter().any(|(_, silent)| silent.is_some());
    let describe = |(broker, silent): (Broker, Option<Duration>)| {
        let state = if listed.iter().all(|other| other.id != broker.id) {
            "fenced"
        } else if reports_contact && silent.is_none_or(|silent| silent >= UNREACHABLE_AFTER) {
            "unreachable"
        } else {
            "up"
        };
        BrokerState { node: broker.id, address: format!("{}:{}", broker.host, broker.port), state, silent }
    };
    registered.into_iter().map(describe).collect()
}

/// Returns whether a running node has a broken link to some of the other running nodes, but not to all.
fn has_some_broken_links(id: i32, nodes: &[NodeDescription]) -> bool {
    let Some(node) = nodes.iter().find(|it| it.id == id && it.is_running) else { return false };
    let others = nodes.iter().filter(|it| it.id != id && it.is_running);
    let is_apart = |it: &&NodeDescription| it.unreachable_from.contains(&id) || node.unreachable_from.contains(&it.id);
    (1..others.clone().count()).contains(&others.filter(is_apart).count())
}

/// Returns the number of partitions, of under-replicated ones, and of those without a leader.
pub fn partition_counts(topics: &[Topic]) -> (usize, usize, usize) {
    let count = |counts: fn(&&Partition) -> bool| topics.iter().flat_map(|it| &it.partitions).filter(counts).count();
    (count(|_| true), count(|it| it.in_sync.len() < it.replicas.len()), count(|it| it.leader.is_none()))
}

/// Describes the object store of a node that has one, with its last failed request.
pub fn store_state(node: &NodeDescription) -> Option<String> {
    let error = node.store_error.as_ref();
    let error = error.map(|(age, error)| match has_diverged_store(node) {
        true => format!(" for {} s: {error}", age.as_millis() / 1_000),
        false => format!("; last error {} s ago: {error}", age.as_millis() / 1_000),
    });
    Some(format!("store of broker {}: {}{}", node.id, node.store_health.as_ref()?, error.unwrap_or_default()))
}

/// Returns whether a node's object store is outdated or ahead.
pub fn has_diverged_store(node: &NodeDescription) -> bool {
    matches!(node.store_health.as_deref(), Some("outdated" | "ahead"))
}

/// Returns whether a node's object store needs attention.
pub fn has_store_problem(node: &NodeDescription) -> bool {
    node.store_health.as_deref().is_some_and(|health| !matches!(health, "usable" | "unchecked"))
}

/// Returns whether a move may be filling a replica of these topics, so that the moves are worth a request.
pub fn may_have_new_replicas(topics: &[Topic]) -> bool {
    partition_counts(topics).1 > 0
}

fn find_move<'a>(moves: &'a Moves, topic: &str, partition: i32) -> Option<&'a PartitionMove> {
    let found = moves.running.binary_search_by(|it| (it.topic.as_str(), it.partition).cmp(&(topic, partition)));
    found.ok().map(|at| &moves.running[at])
}

/// Leaves out the replicas that a move is still filling or no longer needs, so that they do not count as out of sync.
pub fn hide_new_replicas(topics: &mut [Topic], moves: &Moves) {
    for topic in topics {
        for Partition { partition, replicas, in_sync, .. } in &mut topic.partitions {
            let Some(running) = find_move(moves, &topic.name, *partition) else { continue };
            let has_arrived = running.target.iter().all(|broker| in_sync.contains(broker));
            let hidden = if has_arrived { &running.removing } else { &running.adding };
            replicas.retain(|broker| in_sync.contains(broker) || !hidden.contains(broker));
        }
    }
}

/// Returns whether the cluster was restored from a backup and has not been resumed. It serves clients all the same.
pub async fn is_paused(run: impl AsyncFnOnce(Operation) -> Result<Outcome, Failure>) -> Result<bool, Failure> {
    match run(call::describe_pause().into_operation()).await {
        Err(Failure::Definite { error: ErrorCode::UnsupportedVersion, .. }) => Ok(false),
        result => Ok(result? == Outcome::Pause { is_paused: true }),
    }
}

/// The combined results of Metadata, DescribeQuorum and the feature query.
pub struct ClusterState {
    pub id: Option<String>,
    pub brokers: Vec<BrokerState>,
    /// A replica that a move is still filling is left out, so that it does not count as out of sync.
    pub topics: Vec<Topic>,
    pub moves: Moves,
    pub leader: Option<i32>,
    pub epoch: i32,
    pub committed: i64,
    pub members: Vec<QuorumMember>,
    /// The active feature level. `newest` is the highest that the responding broker supports.
    pub level: FeatureLevel,
    pub newest: FeatureLevel,
    /// Empty if the responding broker cannot describe the members.
    pub nodes: Vec<NodeDescription>,
    pub wanted_voters: usize,
}

impl ClusterState {
    /// Reads the state. `run` runs an operation. An error comes with a phrase that completes "could not ...".
    pub async fn fetch(
        mut run: impl AsyncFnMut(Operation) -> Result<Outcome, Failure>,
    ) -> Result<Self, (&'static str, Failure)> {
        let Cluster { cluster_id, brokers: listed, mut topics, .. } =
            request(&mut run, call::describe(None), "describe the cluster").await?;
        let Quorum { leader, epoch, committed, members, .. } =
            request(&mut run, call::describe_quorum(), "describe the controller quorum").await?;
        let Features { level, newest, .. } =
            request(&mut run, call::describe_features(), "describe the feature level").await?;
        let mut moves = Moves::default();
        if level >= FeatureLevel::SCALING {
            moves = request(&mut run, call::list_moves(), "list the moves").await?;
            hide_new_replicas(&mut topics, &moves);
        }
        let brokers = request(&mut run, call::describe_registered_brokers(), "list the registered brokers").await?;
        let mut brokers = broker_states(brokers, &listed);
        let (nodes, wanted_voters) = if newest >= FeatureLevel::SCALING {
            let Nodes { nodes, wanted_voters, .. } =
                request(&mut run, call::describe_nodes(), "describe the members").await?;
            (nodes, wanted_voters)
        } else {
            (Vec::new(), 0)
        };
        brokers.retain(|broker| nodes.iter().all(|node| node.id != broker.node || node.is_broker()));
        // Metadata still lists a fenced broker that is in contact with some of the others.
        for broker in brokers.iter_mut().filter(|broker| broker.state == "up") {
            if nodes.iter().any(|node| node.id == broker.node && !node.is_running) {
                broker.state = "fenced";
            }
        }
        // The broker that responded may only lack its own link to a broker that the others reach.
        for broker in brokers.iter_mut().filter(|broker| broker.state == "unreachable") {
            if has_some_broken_links(broker.node, &nodes) {
                broker.state = "up";
            }
        }
        Ok(Self {
            id: cluster_id,
            brokers,
            topics,
            moves,
            leader,
            epoch,
            committed,
            members,
            level,
            newest,
            nodes,
            wanted_voters,
        })
    }

    /// Describes each pair of running nodes that cannot exchange messages.
    pub fn broken_links(&self) -> Vec<String> {
        let is_broken =
            |from: i32, to: i32| self.nodes.iter().any(|it| it.id == to && it.unreachable_from.contains(&from));
        let links = self.nodes.iter().flat_map(|node| node.unreachable_from.iter().map(|from| (*from, node.id)));
        let describe = |(from, to)| match is_broken(to, from) {
            true => (to < from).then(|| format!("nodes {to} and {from} cannot reach each other")),
            false => Some(format!("node {from} cannot reach node {to}")),
        };
        links.filter_map(describe).collect()
    }

    /// Whether a node votes in the controller's Raft group.
    pub fn is_voter(&self, node: i32) -> bool {
        self.members.iter().any(|member| member.node == node && member.voter)
    }

    /// Returns the topics that have a partition with one replica, if the cluster has brokers for more.
    pub fn single_replica_topics(&self) -> Vec<&str> {
        if self.brokers.len() < 2 {
            return Vec::new();
        }
        let topics = self.topics.iter().filter(|topic| topic.partitions.iter().any(|it| it.replicas.len() == 1));
        topics.map(|topic| topic.name.as_str()).collect()
    }

    /// Returns what the decommission of a node waits for, or `None` if it is not being decommissioned.
    pub fn drain_obstacle(&self, node: &NodeDescription) -> Option<String> {
        if !node.is_draining {
            return None;
        }
        if self.leader.is_none() {
            return Some("the controller to elect a leader".to_owned());
        }
        if node.draining_replicas == 0 {
            let vote = "a running node that has caught up and can take over its vote";
            return Some(if self.is_voter(node.id) { vote } else { "its removal" }.to_owned());
        }
        let held = self.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (&topic.name, it)));
        let mut held = held.filter(|(_, partition)| partition.replicas.contains(&node.id));
        let blocked = held.find_map(|(topic, partition)| {
            Some(format!("; {topic}-{} {}", partition.partition, self.move_obstacle(topic, partition)?))
        });
        Some(format!("{} replica(s) to move{}", node.draining_replicas, blocked.unwrap_or_default()))
    }

    /// Returns why no replica of a partition can move, if the state of the nodes shows a reason.
    fn move_obstacle(&self, topic: &str, partition: &Partition) -> Option<&'static str> {
        if partition.leader.is_none() {
            return Some("has no leader: start its brokers, or see `tidelog partition recover`");
        }
        let is_usable = |it: &&NodeDescription| it.is_broker() && it.is_running && !it.is_draining && !it.is_disk_full;
        // The new replica of a move is in sync before the old one is removed.
        let adding = find_move(&self.moves, topic, partition.partition).map_or(&[][..], |running| &running.adding);
        let is_target = |it: &NodeDescription| adding.contains(&it.id) || !partition.in_sync.contains(&it.id);
        let has_target = self.nodes.iter().filter(is_usable).any(is_target);
        (!has_target).then_some("needs another running broker with free disk space")
    }
}

async fn request<T: Output>(
    run: &mut impl AsyncFnMut(Operation) -> Result<Outcome, Failure>,
    call: Call<T>,
    action: &'static str,
) -> Result<T, (&'static str, Failure)> {
    T::from_result(run(call.into_operation()).await).map_err(|failure| (action, failure))
}

pub fn role(member: &QuorumMember) -> &'static str {
    match (member.voter, awaits_admission(member)) {
        (true, _) => "voter",
        (false, false) => "observer",
        (false, true) => "waiting for admission",
    }
}

/// A broker that waits for admission is reported as an observer without a log end offset.
pub fn awaits_admission(member: &QuorumMember) -> bool {
    !member.voter && member.end.is_none()
}

/// Returns the number of voters, how many of them restarted with an empty disk, and the size of a majority.
fn voter_counts(members: &[QuorumMember]) -> (usize, usize, usize) {
    let voters = members.iter().filter(|member| member.voter);
    let replaced =
        voters.clone().filter(|voter| members.iter().any(|it| it.node == voter.node && awaits_admission(it)));
    (voters.clone().count(), replaced.count(), voters.count() / 2 + 1)
}

/// Explains why the controller has no leader. Returns `Ok` if a quorum can still form, and `Err` if that requires
/// restoring an old data directory.
pub fn no_leader_hint(members: &[QuorumMember]) -> Result<String, String> {
    let (voters, replaced, majority) = voter_counts(members);
    if voters - replaced >= majority {
        Ok(format!(
            "the controller is unavailable until {majority} of the {voters} voters are running and elect a leader"
        ))
    } else {
        Err(format!(
            "the controller has lost its quorum: it needs {majority} of the {voters} voters with their \
             original data directories, but {replaced} restarted with an empty one; restore an original data \
             directory (no broker can be admitted until then, and no data was discarded), or see `tidelog cluster \
             recover --help`"
        ))
    }
}

#[cfg(test)]
mod tests {
    use tidelog_protocol::id::DirectoryId;

    use super::*;

    fn member(node: i32, voter: bool) -> QuorumMember {
        QuorumMember { node, directory: DirectoryId([node as u8; 16]), voter, end: voter.then_some(7) }
    }

    #[test]
    fn broker_is_fenced_if_metadata_omits_it_and_unreachable_if_it_is_silent() {
        let broker = |id| Broker { id, host: "host".into(), port: 9092 };
        let states = |silences: [Option<u64>; 4]| {
            let registered = (1..).map(broker).zip(silences.map(|silent| silent.map(Duration::from_millis)));
            broker_states(registered.collect(), &[1, 2, 3].map(broker)).iter().map(|it| it.state).collect::<Vec<_>>()
        };
        assert_eq!(states([Some(0), Some(2_000), None, Some(9_000)]), ["up", "unreachable", "unreachable", "fenced"]);
        assert_eq!(states([None; 4]), ["up", "up", "up", "fenced"]);
    }

    #[test]
    fn quorum_recovers_only_if_a_majority_kept_its_disks() {
        let voters = || (1..=3).map(|node| member(node, true));
        let with = |lost: &[i32]| voters().chain(lost.iter().map(|node| member(*node, false))).collect::<Vec<_>>();
        for (lost, expected) in
            [(&[][..], "2 of the 3 voters are running"), (&[3], "2 of the 3 voters are running"), (&[9], "2 of the 3")]
        {
            assert!(no_leader_hint(&with(lost)).is_ok_and(|text| text.contains(expected)), "{lost:?}");
        }
        let error = no_leader_hint(&with(&[2, 3])).expect_err("one of three is not a majority");
        assert!(error.contains("2 restarted with an empty one"), "{error}");
    }
}
