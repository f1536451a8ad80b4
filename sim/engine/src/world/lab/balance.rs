//! Measures how evenly the partitions of the file's topics are spread over brokers and consumers, and how evenly
//! records are spread over partitions. An imbalance is the highest count less the lowest.

use tidelog_broker::controller::image::PartitionInfo;
use tidelog_properties::Subject;
use tidelog_protocol::id::NodeId;

use crate::scenario::lab::cluster::Topic;
use crate::scenario::lab::measures::Measure;
use crate::workload::ledger::Ledger;
use crate::world::clients::Clients;
use crate::world::machines::Machines;
use crate::world::machines::placement::newest_image;

/// The counts that one measure compares.
#[derive(Debug)]
pub(super) struct Shares {
    pub(super) measure: Measure,
    /// Each broker, consumer or partition, with its count.
    pub(super) counts: Vec<(Subject, u64)>,
}

impl Shares {
    pub(super) fn imbalance(&self) -> Option<u64> {
        let counts = || self.counts.iter().map(|(_, count)| *count);
        Some(counts().max()? - counts().min()?)
    }

    /// Names the counts of the running brokers. `counts` has one for each broker index.
    fn of_brokers(measure: Measure, machines: &Machines, counts: &[u64]) -> Self {
        let mut shares = Self { measure, counts: Vec::new() };
        for (host, count) in machines.hosts.iter().zip(counts) {
            if host.process.is_some() {
                shares.counts.push((Subject::Broker(host.config.node), *count));
            }
        }
        shares
    }
}

fn partitions_of<'a>(machines: &'a Machines, topics: &[Topic]) -> Vec<&'a PartitionInfo> {
    let mut partitions = Vec::new();
    for topic in topics {
        if let Some(topic) = newest_image(&machines.hosts).and_then(|image| image.topic_named(&topic.name)) {
            partitions.extend(&topic.partitions);
        }
    }
    partitions
}

/// Counts the partitions that each running broker leads.
pub(super) fn leaders(machines: &Machines, topics: &[Topic]) -> Shares {
    let partitions = partitions_of(machines, topics);
    let mut counts = vec![0; machines.hosts.len()];
    for (host, count) in machines.hosts.iter().zip(&mut counts) {
        let Some(process) = &host.process else { continue };
        for replica in process.broker.status().groups {
            // An isolated leader may not know that it was replaced.
            let leads = replica.leading && machines.leaders.get(&replica.group) == Some(&host.config.node);
            *count += u64::from(leads && partitions.iter().any(|partition| partition.group == replica.group));
        }
    }
    Shares::of_brokers(Measure::LeaderImbalance, machines, &counts)
}

/// Counts the replicas of each running broker, and the bytes of their batches.
pub(super) fn replicas_and_bytes(machines: &Machines, topics: &[Topic]) -> [Shares; 2] {
    let mut replicas = vec![0; machines.hosts.len()];
    let mut bytes = replicas.clone();
    for partition in partitions_of(machines, topics) {
        // A follower may not have learned of the last commit, so every replica counts with the size of the largest.
        let size = partition.replicas.iter().map(|(node, _)| stored_bytes(machines, *node, partition)).max();
        for (node, _) in &partition.replicas {
            replicas[node.0 as usize - 1] += 1;
            bytes[node.0 as usize - 1] += size.unwrap_or(0);
        }
    }
    [
        Shares::of_brokers(Measure::ReplicaImbalance, machines, &replicas),
        Shares::of_brokers(Measure::ByteImbalance, machines, &bytes),
    ]
}

fn stored_bytes(machines: &Machines, node: NodeId, partition: &PartitionInfo) -> u64 {
    let Some(process) = &machines[node.0 - 1].process else { return 0 };
    process.broker.inspect().local_segments(partition.group).iter().map(|segment| segment.bytes).sum()
}

/// Counts the records that were sent to each partition, for each topic that was sent any.
pub(super) fn records(ledger: &Ledger, topics: &[Topic]) -> Vec<Shares> {
    let mut all = Vec::new();
    for (position, topic) in topics.iter().enumerate() {
        let mut counts = Vec::new();
        for index in 0..topic.partitions {
            counts.push((Subject::Partition(topic.name.clone(), index), 0));
        }
        let mut has_records = false;
        for entry in ledger.entries.values() {
            let (sent_to, index) = entry.partition;
            if let Some((_, count)) = counts.get_mut(index as usize)
                && sent_to == position
            {
                *count += 1;
                has_records = true;
            }
        }
        if has_records {
            all.push(Shares { measure: Measure::RecordImbalance, counts });
        }
    }
    all
}

/// Counts the partitions of each running member, for each consumer group and topic.
pub(super) fn assignments(clients: &Clients) -> Vec<Shares> {
    let ledger = &clients.shared.lab;
    let mut all = Vec::new();
    all.resize_with(ledger.subscribers.len(), || Shares { measure: Measure::AssignmentImbalance, counts: Vec::new() });
    for (client, position) in &ledger.member_positions {
        let member = &ledger.members[*position];
        let has_group = !ledger.subscribers[member.subscriber].ownerships.is_empty();
        if has_group && !member.is_absent && !clients.all[*client as usize].down {
            all[member.subscriber].counts.push((Subject::Client((*client).into()), member.partitions.len() as u64));
        }
    }
    all
}
