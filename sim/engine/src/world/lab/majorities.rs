//! Watches which partitions of the file's topics lack a majority during the experiment.
//!
//! A partition has a majority if one of its voters can exchange messages with a majority of them, itself
//! included. A broker that is down or paused exchanges none. The true state of the machines and links decides, so
//! elections and timeouts play no part.

use tidelog_protocol::id::{RaftGroupId, TopicId};

use crate::network::{EndpointSet, Net, only};
use crate::scenario::lab::cluster::Topic;
use crate::world::machines::Machines;
use crate::world::machines::placement::newest_image;

/// The partitions without a majority, over time.
#[derive(Debug, Default)]
pub(in crate::world) struct Majorities {
    /// The topic and the Raft group of each partition. Empty unless the experiment is running.
    watched: Vec<(TopicId, RaftGroupId)>,
    /// The brokers that were responsive at the last count, and the number of cuts in the network.
    counted: (EndpointSet, usize),
    is_in_outage: bool,
    /// Whether a broker was unresponsive or a link was cut at the last count.
    has_faults: bool,
    /// The number of periods in which some partition had no majority. `None` if no partition was watched.
    pub(super) outages: Option<u64>,
    /// The most partitions that had no majority at one time.
    pub(super) worst: Vec<RaftGroupId>,
    /// That time, and the brokers that were responsive then.
    pub(super) worst_moment: (u64, EndpointSet),
}

impl Majorities {
    pub(super) fn start(&mut self, machines: &Machines, topics: &[Topic]) {
        let Some(image) = newest_image(&machines.hosts) else { return };
        for topic in topics {
            let Some(topic) = image.topic_named(&topic.name) else { continue };
            for partition in &topic.partitions {
                self.watched.push((topic.id, partition.group));
            }
            self.outages = Some(0);
        }
    }

    pub(super) fn stop(&mut self) {
        self.watched.clear();
    }

    /// Makes the next [`Majorities::observe`] count again if a change of the voters can matter.
    pub(super) fn invalidate(&mut self) {
        if self.is_in_outage || self.has_faults {
            self.counted = (0, usize::MAX);
        }
    }

    /// Counts the partitions without a majority, unless no broker and no link has changed since the last count.
    pub(in crate::world) fn observe(&mut self, machines: &Machines, net: &Net, now: u64) {
        if self.watched.is_empty() {
            return;
        }
        let mut responsive = 0;
        self.has_faults = net.cut_count() > 0;
        for host in &machines.hosts {
            if host.process.is_some() && host.paused_until <= now {
                responsive |= only(host.index);
            } else {
                self.has_faults |= !host.lost;
            }
        }
        let state = (responsive, net.cut_count());
        if std::mem::replace(&mut self.counted, state) == state {
            return;
        }
        let is_linked = |one: u32, other: u32| {
            let both = only(one) | only(other);
            responsive & both == both && !net.is_cut(one, other) && !net.is_cut(other, one)
        };
        let image = newest_image(&machines.hosts);
        let mut lacking = Vec::new();
        for (topic, group) in &self.watched {
            if !machines.quorums.has_majority(*group, &machines.hosts, &is_linked)
                && !image.is_some_and(|image| image.has_deleted(*topic))
            {
                lacking.push(*group);
            }
        }
        if !lacking.is_empty() && !self.is_in_outage {
            self.outages = self.outages.map(|outages| outages + 1);
        }
        self.is_in_outage = !lacking.is_empty();
        if lacking.len() > self.worst.len() {
            self.worst = lacking;
            self.worst_moment = (now, responsive);
        }
    }
}
