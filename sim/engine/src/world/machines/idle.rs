//! Decides whether the cluster has settled or is idle, so that a check can start.

use std::collections::BTreeMap;

use tidelog_broker::broker::GroupStatus;
use tidelog_broker::formation::Membership;
use tidelog_properties::{Details, Subject};
use tidelog_protocol::id::{NodeId, RaftGroupId};

use super::Machines;
use crate::report::invariants;

impl Machines {
    pub(crate) fn why_not_idle(&self) -> Option<Details> {
        self.stuck_brokers()
            .or_else(|| self.lagging_voter())
            .or_else(|| self.misplaced_leader())
            .or_else(|| self.short_isr())
    }

    /// Describes a partition that a broker reports as under-replicated, unless a broker has halted for good.
    pub(crate) fn short_isr(&self) -> Option<Details> {
        let complete = self.hosts.iter().all(|host| !host.lost);
        self.hosts.iter().filter(|_| complete).find_map(|host| {
            host.process.as_ref()?.broker.inspect().metadata()?.topics.into_iter().find_map(|topic| {
                let short = topic.partitions.iter().find(|it| it.isr_nodes.len() < it.replica_nodes.len())?;
                let (node, name) = (host.config.node, topic.name.unwrap_or_default());
                let (index, isr) = (short.partition_index, &short.isr_nodes);
                let details = Details::new(
                    "every replica is in the ISR",
                    format!("broker {node} reports the ISR of {name}-{index} as {isr:?}"),
                );
                Some(details.about([Subject::Broker(node), Subject::Partition(name, index)]))
            })
        })
    }

    /// Describes a voter that lacks committed entries. Until it catches up, losing another broker would block commits.
    pub(crate) fn lagging_voter(&self) -> Option<Details> {
        let running =
            || self.hosts.iter().filter_map(|host| Some((host.index + 1, host.process.as_ref()?.broker.status())));
        let mut committed = BTreeMap::new();
        for group in running().flat_map(|(_, status)| status.groups).filter(|group| group.serving) {
            committed.insert(group.group, group.commit);
        }
        for (node, status) in running() {
            let lacks = |group: &GroupStatus| {
                group.votes && committed.get(&group.group).is_some_and(|commit| group.persisted < *commit)
            };
            if let Some(group) = status.groups.iter().find(|group| lacks(group)) {
                return Some(
                    Details::new(
                        "every voter catches up",
                        format!("broker {node} lacks committed entries of {}", invariants::group_name(group.group)),
                    )
                    .about([Subject::Broker(NodeId(node)), Subject::RaftGroup(group.group)]),
                );
            }
        }
        None
    }

    /// Describes a partition that is not led by its preferred leader.
    pub(crate) fn misplaced_leader(&self) -> Option<Details> {
        let running = self.hosts.iter().filter_map(|host| Some((host.index + 1, &host.process.as_ref()?.broker)));
        for (node, broker) in running {
            for group in broker.status().groups.into_iter().filter(|group| group.leading) {
                let preferred = broker.inspect().preferred_leader(group.group).filter(|preferred| preferred.0 != node);
                let available = preferred
                    .filter(|preferred| self.hosts.get(preferred.0 as usize - 1).is_some_and(|host| !host.lost));
                if let Some(preferred) = available {
                    let name = invariants::group_name(group.group);
                    let details = Details::new(
                        format!("broker {preferred} leads {name}"),
                        format!("{name} is led by broker {node} instead of its preferred leader, broker {preferred}"),
                    );
                    return Some(details.about([
                        Subject::Broker(NodeId(node)),
                        Subject::RaftGroup(group.group),
                        Subject::Broker(preferred),
                    ]));
                }
            }
        }
        None
    }

    /// Describes why the brokers have not settled yet, or returns `None` if they have.
    pub(crate) fn stuck_brokers(&self) -> Option<Details> {
        let mut led = BTreeMap::new();
        for host in &self.hosts {
            let node = host.config.node;
            if host.lost {
                continue;
            }
            let Some(process) = &host.process else {
                return Some(
                    Details::new("every broker runs", format!("broker {node} is not running"))
                        .about([Subject::Broker(node)]),
                );
            };
            let status = process.broker.status();
            if !status.ready {
                return Some(
                    Details::new(
                        "every broker is ready",
                        format!("broker {node} is not ready: it is waiting for {}", status.waiting_for),
                    )
                    .about([Subject::Broker(node)])
                    .fact(self.start_fact(host.index)),
                );
            }
            for group in status.groups {
                *led.entry(group.group).or_insert(false) |= group.serving;
            }
        }
        let images = self.hosts.iter().filter_map(|host| host.process.as_ref()).map(|process| process.broker.status());
        let members = images.filter(|status| status.membership == Membership::Member);
        let known = members.map(|status| {
            let controller = status.groups.iter().find(|group| group.group == RaftGroupId::CONTROLLER);
            (controller.map(|group| group.applied), status.node)
        });
        let known: Vec<_> = known.collect();
        if let (Some(least), Some(most)) = (known.iter().min(), known.iter().max())
            && least.0 != most.0
        {
            return Some(
                Details::new(
                    "all brokers have the same metadata",
                    format!("the metadata of broker {} is behind that of broker {}", least.1, most.1),
                )
                .about([Subject::Broker(least.1), Subject::RaftGroup(RaftGroupId::CONTROLLER)]),
            );
        }
        let leaderless = led.into_iter().find(|(_, served)| !served)?;
        Some(
            Details::new(
                "every partition has a leader",
                format!("{} has no active leader", invariants::group_name(leaderless.0)),
            )
            .about([Subject::RaftGroup(leaderless.0)]),
        )
    }
}
