//! The witnesses of the measures of brokers, and of balance.

use tidelog_properties::Subject;
use tidelog_protocol::id::NodeId;

use super::{Evidence, Witness};
use crate::network::only;
use crate::report::finding::subject_name;
use crate::report::invariants::group_name;
use crate::scenario::lab::measures::Measure;

/// The most elections that are among the facts of a witness.
const ELECTIONS_MAX: usize = 4;

impl Evidence<'_> {
    /// Finds the Raft group with the most elections. Of several, it prefers the latest partition to be created.
    pub(super) fn elections(&self) -> Option<Witness> {
        let all = &self.lab.counters.elections;
        let mut groups: Vec<u64> = all.iter().map(|(_, group, _)| group.0).collect();
        groups.sort_unstable();
        let worst = groups.chunk_by(u64::eq).max_by_key(|same| same.len())?;
        let mut elections = all.clone();
        elections.retain(|(_, group, _)| group.0 == worst[0]);
        let (at, group, _) = *elections.last()?;
        let name = group_name(group);
        let summary = format!("{name} has {} of the elections", elections.len());
        let mut witness = Witness::new(at, summary).about(Subject::RaftGroup(group));
        for (at, _, node) in elections.iter().rev().take(ELECTIONS_MAX) {
            witness.add(*at, Subject::Broker(*node), format!("Broker {node} is elected leader of {name}"));
        }
        Some(witness)
    }

    /// Finds the pair of brokers with the highest count in this column of [`Sent::links`](super::Sent::links).
    pub(super) fn busiest_link(&self, column: usize, unit: &str) -> Option<Witness> {
        let ((from, to), counts) = self.sent.links.iter().max_by_key(|(_, counts)| counts[column])?;
        let summary = format!("the busiest link, from broker {from} to broker {to}, carries {} {unit}", counts[column]);
        Some(Witness::new(self.end(), summary).about(Subject::Broker(*from)).about(Subject::Broker(*to)))
    }

    pub(super) fn busiest_racks(&self) -> Option<Witness> {
        let ((from, to), bytes) = self.sent.rack_bytes.iter().max_by_key(|(_, bytes)| **bytes)?;
        let racks = &self.lab.spec.racks;
        let route = format!("from rack {} to rack {}", racks.names[*from], racks.names[*to]);
        let mut witness = Witness::new(self.end(), format!("the busiest link, {route}, carries {bytes} bytes"));
        for (node, _) in racks.brokers.iter().filter(|(_, rack)| *rack == from) {
            witness = witness.about(Subject::Broker(NodeId(*node)));
        }
        Some(witness)
    }

    /// Finds the first of the most partitions that had no majority at one time.
    pub(super) fn lost_majority(&self) -> Option<Witness> {
        let majorities = &self.lab.counters.majorities;
        let (group, others) = majorities.worst.split_first()?;
        let (at, responsive) = majorities.worst_moment;
        let mut summary = format!("{} has no majority", group_name(*group));
        if !others.is_empty() {
            summary += &format!(", like {} more", others.len());
        }
        let mut witness = Witness::new(at, summary).about(Subject::RaftGroup(*group));
        let mut separator = "; down or paused:";
        for node in (1..=self.lab.spec.brokers()).filter(|node| responsive & only(node - 1) == 0) {
            witness.summary += &format!("{} broker {node}", std::mem::replace(&mut separator, ","));
            witness = witness.about(Subject::Broker(NodeId(node)));
        }
        Some(witness)
    }

    /// Finds the two brokers, partitions or members whose counts differ most.
    pub(super) fn imbalance(&self, measure: Measure, unit: &str) -> Option<Witness> {
        let all = self.lab.counters.shares.iter().filter(|shares| shares.measure == measure);
        let counts = &all.max_by_key(|shares| shares.imbalance())?.counts;
        let mut most = counts.first()?;
        let mut fewest = most;
        for share in counts {
            most = if share.1 > most.1 { share } else { most };
            fewest = if share.1 <= fewest.1 { share } else { fewest };
        }
        let mut witness = Witness::new(self.end(), String::new());
        for ((subject, count), rank) in [(most, "the most"), (fewest, "the fewest")] {
            let mut name = subject_name(subject);
            if let Subject::Client(client) = subject {
                let member = &self.ledger.members[self.ledger.member_positions[&(*client as u32)]];
                name = format!("consumer {}", member.name);
                witness.details.subjects.extend(member.group.clone().map(Subject::ConsumerGroup));
            }
            witness = witness.about(subject.clone());
            if most.1 == fewest.1 {
                witness.summary = format!("all have as many {unit} as {name} ({count})");
                break;
            }
            let separator = if witness.summary.is_empty() { "" } else { ", and " };
            witness.summary += &format!("{separator}{name} has {rank} {unit} ({count})");
        }
        Some(witness)
    }

    pub(super) fn busiest_disk(&self) -> Option<Witness> {
        let (node, syncs) = self.lab.counters.syncs.iter().max_by_key(|(_, syncs)| **syncs)?;
        let summary = format!("the busiest disk, that of broker {node}, has {syncs} syncs");
        Some(Witness::new(self.end(), summary).about(Subject::Broker(NodeId(*node))))
    }
}
