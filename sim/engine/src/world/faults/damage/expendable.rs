//! The topic that damage may leave without an intact copy of an entry, or without a majority.
//!
//! Its partition may then wait. After the faults, [its operator](crate::workload::damage_operator) follows what the
//! brokers report, and its writer checks that no more is lost than the operator has accepted.

use tidelog_core::id::{NodeId, RaftGroupId};

use crate::oracle::Oracles;
use crate::workload::topic_names::RECOVERED_TOPIC;
use crate::world::Phase;
use crate::world::clients::Clients;
use crate::world::machines::Machines;
use crate::world::machines::placement::{Placement, newest_image};
use crate::world::runtime::Runtime;

#[derive(Debug, Default)]
pub(super) struct ExpendableTopic {
    group: Option<RaftGroupId>,
    /// Whether the damage has ever gone beyond what the brokers must repair alone.
    pub(super) may_need_operator: bool,
}

impl ExpendableTopic {
    pub(super) fn is(&self, group: RaftGroupId) -> bool {
        self.group == Some(group)
    }

    /// Shows the partition to the operator, and carries out its decision to recover it.
    pub(super) fn poll(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        clients: &mut Clients,
        oracles: &mut Oracles,
    ) {
        if self.group.is_none() {
            let topic = newest_image(&machines.hosts).and_then(|image| image.topic_named(RECOVERED_TOPIC));
            self.group = topic.map(|topic| topic.partitions[0].group);
        }
        let shared = &mut clients.shared;
        shared.damage.may_need_operator = self.may_need_operator;
        let Some(group) = self.group.filter(|_| self.may_need_operator && rt.phase != Phase::Faults) else { return };
        let Some(placement) = Placement::of(&machines.hosts) else { return };
        shared.damage.has_leader = placement.has_leader(group);
        if shared.damage.has_leader {
            shared.scaling.given_up_at = None;
        }
        if std::mem::take(&mut shared.damage.accepts_loss) && !shared.damage.has_leader {
            rt.add_to_timeline(None, format!("the operator accepts a loss of records in {RECOVERED_TOPIC}-0"));
            machines.batches.abandon(group);
            oracles.notify(rt.now, NodeId(1), |oracle, cx| oracle.on_loss_accepted(cx, group));
            shared.scaling.given_up = vec![(RECOVERED_TOPIC.to_owned(), 0)];
            shared.scaling.given_up_at = Some(rt.now);
        }
    }
}
