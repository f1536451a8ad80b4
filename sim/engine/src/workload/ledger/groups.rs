//! The consumers of a lab run and their groups: the partitions that each one reads, the rebalances, and the pauses in
//! which a partition has no consumer.
//!
//! Partitions are observed in the clients, and rebalances in the responses of the coordinators.

use std::collections::BTreeMap;

use tidelog_client::Client;
use tidelog_protocol::kafka::ResponseBody;

use super::Ledger;
use crate::random::distribution::Latency;
use crate::scenario::lab::values::show_rounded;

/// The most partitions that the timeline lists for a member.
const LISTED_MAX: usize = 12;

/// One instance of a consumer.
#[derive(Debug, Default)]
pub(crate) struct Member {
    pub(crate) name: String,
    /// Its position in [`Ledger::subscribers`].
    pub(crate) subscriber: usize,
    /// The id of its group or share group.
    pub(crate) group: Option<String>,
    /// Whether it has yet to join, or has left for good.
    pub(crate) is_absent: bool,
    /// Whether it must stop gracefully, and whether it has then closed its client.
    pub(crate) must_stop: bool,
    pub(crate) has_closed: bool,
    /// The processing times of faults, each with the fault's end.
    pub(crate) slowdowns: Vec<(Latency, u64)>,
    /// When it finishes the latest record that takes any time.
    pub(crate) busy_until: u64,
    /// The number of its partitions for which a fetch has returned.
    pub(crate) fetched: usize,
    pub(crate) partitions: Vec<i32>,
    /// The generation or member epoch of its assignment, and the generation that it is joining.
    pub(crate) epoch: i32,
    pub(crate) joining: i32,
}

impl Member {
    fn describe_partitions(&self) -> String {
        let name = &self.name;
        match self.partitions.as_slice() {
            [] => format!("consumer {name} reads no partitions"),
            all if all.len() > LISTED_MAX => format!("consumer {name} reads {} partitions", all.len()),
            all => format!("consumer {name} reads the partitions {all:?}"),
        }
    }
}

/// A consumer group or a share group.
#[derive(Debug, Default)]
pub(crate) struct Group {
    /// The highest generation or member epoch.
    epoch: i32,
    /// When the latest member got its first epoch, and when any member last got one, by a heartbeat (KIP-848).
    last_join: u64,
    last_heartbeat: Option<u64>,
    /// The time of each rebalance, the position of the member that first got its result, and the new epoch.
    pub(crate) rebalances: Vec<(u64, usize, i32)>,
}

/// The consumers of one partition in one group.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ownership {
    /// A member that has not noticed its removal still counts, so there can be several.
    owners: u32,
    /// When it lost its last consumer.
    pub(crate) paused_at: Option<u64>,
    /// The start and the end of each earlier pause.
    pub(crate) pauses: Vec<(u64, u64)>,
    /// The position of the member that last received it.
    last_owner: Option<usize>,
    /// How often it went to another member during the experiment.
    pub(crate) handovers: u64,
    /// When the member at a position started (true) or stopped to read it.
    pub(crate) changes: Vec<(u64, usize, bool)>,
}

impl Ledger {
    pub(crate) fn member_of(&mut self, client: u32) -> Option<&mut Member> {
        Some(&mut self.members[*self.member_positions.get(&client)?])
    }

    /// Notes the partitions of a client after each of its steps.
    pub(crate) fn observe_client(&mut self, index: u32, client: &Client, now: u64) {
        let Some(&position) = self.member_positions.get(&index) else { return };
        let partitions = || client.assigned_partitions().map(|(_, index)| *index);
        if !partitions().eq(self.members[position].partitions.iter().copied()) {
            self.set_partitions(position, partitions().collect(), now);
        }
    }

    /// Notes that a client reads nothing until its next step, because it is killed or paused.
    pub(crate) fn suspend_client(&mut self, index: u32, now: u64) {
        if let Some(&position) = self.member_positions.get(&index) {
            self.set_partitions(position, Vec::new(), now);
        }
    }

    fn set_partitions(&mut self, position: usize, partitions: Vec<i32>, now: u64) {
        let member = &mut self.members[position];
        let former = std::mem::replace(&mut member.partitions, partitions);
        let ownerships = &mut self.subscribers[member.subscriber].ownerships;
        if ownerships.is_empty() || former == member.partitions {
            return;
        }
        let mut longest = None;
        // An application may have added partitions to the topic.
        for index in &member.partitions {
            let Some(ownership) = ownerships.get_mut(*index as usize) else { continue };
            ownership.owners += 1;
            if !former.contains(index) {
                let has_moved = ownership.last_owner.replace(position).is_some_and(|last| last != position);
                ownership.handovers += u64::from(has_moved && self.window.is_some_and(|(_, end)| now < end));
                ownership.changes.push((now, position, true));
            }
            if let Some(since) = ownership.paused_at.take() {
                ownership.pauses.push((since, now));
                longest = longest.max(Some(now - since));
            }
        }
        for index in former {
            let Some(ownership) = ownerships.get_mut(index as usize) else { continue };
            ownership.owners -= 1;
            if !member.partitions.contains(&index) {
                ownership.changes.push((now, position, false));
            }
            if ownership.owners == 0 && self.window.is_some_and(|(_, end)| now < end) {
                ownership.paused_at = Some(now);
            }
        }
        if self.window.is_some() {
            let pause = longest.map(|pause| format!(", after a pause of {}", show_rounded(pause))).unwrap_or_default();
            self.news.push(member.describe_partitions() + &pause);
        }
    }

    /// Adds the partitions of each member of a consumer group to the news.
    pub(crate) fn report_assignments(&mut self) {
        let has_group = |member: &&Member| !self.subscribers[member.subscriber].ownerships.is_empty();
        let members = self.members.iter().filter(|member| !member.is_absent).filter(has_group);
        self.news.extend(members.map(Member::describe_partitions));
    }

    /// Adds a note about each member whose first rebalance is still to come at the end of the experiment.
    pub(crate) fn note_late_members(&mut self) {
        for Member { name, .. } in self.members.iter().filter(|member| member.group.is_some() && member.epoch == 0) {
            let note = format!(
                "The consumer {name} has not joined its group when `duration` ends, so no measure has its rebalance."
            );
            self.notes.insert(format!("{name} joins"), note);
        }
    }

    /// Notes a broker's response to a client. A higher generation or epoch than any before is a rebalance.
    pub(crate) fn observe_response(&mut self, index: u32, response: &ResponseBody, now: u64) {
        let Some(&position) = self.member_positions.get(&index) else { return };
        let member = &mut self.members[position];
        let (epoch, is_classic) = match response {
            ResponseBody::JoinGroup(it) if it.error_code == 0 => return member.joining = it.generation_id,
            ResponseBody::SyncGroup(it) if it.error_code == 0 => (member.joining, true),
            ResponseBody::ConsumerGroupHeartbeat(it) if it.error_code == 0 => (it.member_epoch, false),
            ResponseBody::ShareGroupHeartbeat(it) if it.error_code == 0 => (it.member_epoch, false),
            _ => return,
        };
        let Some(id) = &member.group else { return };
        let group = self.groups.entry(id.clone()).or_default();
        if std::mem::replace(&mut member.epoch, epoch) == 0 {
            group.last_join = now;
        }
        if !is_classic {
            group.last_heartbeat = Some(now);
        }
        if epoch > group.epoch {
            group.epoch = epoch;
            group.rebalances.push((now, position, epoch));
            let unit = if is_classic { "generation" } else { "epoch" };
            self.news.push(format!("group {id} has rebalanced, and is in {unit} {epoch}"));
        }
    }

    /// Names a subscriber whose members do not all fetch their final partitions yet.
    ///
    /// A coordinator computes an assignment at the first heartbeat after `assignment_interval`. `has_strangers` says
    /// whether an application's consumers may own some partitions.
    pub(crate) fn unsettled_subscriber(&self, assignment_interval: u64, has_strangers: bool) -> Option<&str> {
        let present = || self.members.iter().filter(|member| !member.is_absent);
        let mut sizes: BTreeMap<Option<&str>, usize> = BTreeMap::new();
        present().for_each(|member| *sizes.entry(member.group.as_deref()).or_default() += 1);
        let is_settled = |member: &Member| {
            let ownerships = &self.subscribers[member.subscriber].ownerships;
            let is_assigned = member.group.as_deref().is_none_or(|id| {
                self.groups.get(id).is_some_and(|group| {
                    let is_final = group.last_heartbeat.is_none_or(|at| at > group.last_join + assignment_interval);
                    member.epoch == group.epoch && (is_final || sizes[&Some(id)] == 1)
                })
            });
            is_assigned
                && member.fetched >= member.partitions.len()
                && (has_strangers || ownerships.iter().all(|ownership| ownership.owners == 1))
        };
        present().find(|member| !is_settled(member)).map(|member| self.subscribers[member.subscriber].name.as_str())
    }
}
