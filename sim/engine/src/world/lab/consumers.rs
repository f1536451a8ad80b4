//! Watches the consumers of a lab file, and carries out the fault `slow_consumer`.

use tidelog_properties::Details;
use tidelog_protocol::id::ConnId;
use tidelog_protocol::kafka::ResponseBody;

use super::LabRun;
use super::clients::record_client_fault;
use crate::random::distribution::Latency;
use crate::scenario::lab::values::{show_duration, show_rounded};
use crate::world::clients::Clients;
use crate::world::machines::Machines;
use crate::world::network::Network;
use crate::world::runtime::Runtime;

/// Shows the ledger a response that a broker sends.
pub(crate) fn observe_lab_response(
    rt: &mut Runtime,
    machines: &Machines,
    network: &Network,
    clients: &mut Clients,
    broker_index: u32,
    conn: ConnId,
    response: &ResponseBody,
) {
    let wire = machines[broker_index].process.as_ref().and_then(|process| process.connections.get(&conn));
    if let Some(wire) = wire.and_then(|id| network.wires.get(id)) {
        clients.shared.lab.observe_response(wire.client, response, rt.now);
        clients.report_lab_news(rt);
    }
}

impl LabRun {
    /// Returns the longest intervals between two assignments and between two heartbeats that the brokers set.
    pub(super) fn group_intervals(&self) -> [u64; 2] {
        let groups = &self.spec.cluster.settings.group_protocols;
        let types = [&groups.consumer.members, &groups.share.members];
        let assignment = types.map(|members| members.assignment_interval_ms.default);
        let heartbeat = types.map(|members| members.heartbeat_interval_ms.default);
        [assignment, heartbeat].map(|[consumer, share]| consumer.max(share) as u64 * 1_000)
    }

    /// Describes a group whose first rebalance is not over, so that the experiment would measure it.
    pub(super) fn unsettled_group(&self, clients: &Clients) -> Option<Details> {
        let [interval, _] = self.group_intervals();
        let has_strangers = self.application.is_some() || self.outside.is_some();
        // The clock of the coordinator may be a little slow.
        let name = clients.shared.lab.unsettled_subscriber(interval + interval / 8, has_strangers)?;
        Some(Details::new("every consumer fetches its partitions", format!("{name} is still waiting for partitions")))
    }

    /// Describes a consumer that is still working off its lag, because its records take time.
    pub(super) fn overloaded_consumer(&self, clients: &Clients, now: u64) -> Option<Details> {
        let ledger = &clients.shared.lab;
        let member = ledger.members.iter().find(|member| member.busy_until + self.spec.settle / 2 >= now)?;
        let subscriber = &ledger.subscribers[member.subscriber];
        let observed = format!(
            "{} still has a lag of {} after the {} of `settle`",
            subscriber.name,
            subscriber.lag.current(),
            show_duration(self.spec.settle)
        );
        Some(Details::new("every consumer catches up", observed))
    }
}

pub(super) fn slow_down_consumer(rt: &mut Runtime, clients: &mut Clients, client: u32, time: Latency, lasts: u64) {
    let ledger = &mut clients.shared.lab;
    let Some(&position) = ledger.member_positions.get(&client) else { return };
    let member = &mut ledger.members[position];
    member.slowdowns.push((time, rt.now + lasts));
    let name = &member.name;
    let longest = show_rounded(time.max());
    let text = format!("consumer {name} takes up to {longest} for a record, for {} ms", lasts / 1_000);
    record_client_fault(rt, client, &text, Some(lasts));
    if member.partitions.is_empty() && !ledger.subscribers[member.subscriber].is_share_group {
        let note = format!("The consumer {name} has no partitions when `slow_consumer` strikes it.");
        ledger.notes.insert(format!("{name} idles"), note);
    }
}
