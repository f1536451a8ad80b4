//! Passes the requests of converters and proxies to a random registry, as a load balancer does, and has outages.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_protocol::rng::Rng;
use tidelog_registry::Call;
use tidelog_rest::service::Request;
use tidelog_schemas::client::{Query, Response};
use tidelog_schemas::wire::SchemaId;

use super::REGISTRIES;
use super::server::Server;
use crate::scenario::{RegistrySpec, SECOND};
use crate::workload::program::WorkloadContext;
use crate::workload::registry_exchange::{HttpResult, Ticket};
use crate::workload::servers::Servers;

/// The longest outage, in microseconds.
const OUTAGE_MAX: u64 = 2 * SECOND;
/// The numbers of the gateway's requests start here, above those of the workload's own.
const FIRST_NUMBER: u64 = 1 << 32;

#[derive(Debug)]
pub(super) struct Gateway {
    rng: Rng,
    /// The share of requests, per thousand, that start an outage.
    outages: u64,
    faults_end: u64,
    outage_until: u64,
    /// The ids for which a stale response has been sent.
    stale_ids: BTreeSet<SchemaId>,
    next_number: u64,
    /// The registry and the sender of each pending request, by its number.
    pending: BTreeMap<u64, (usize, Ticket)>,
}

impl Gateway {
    pub(super) fn new(spec: RegistrySpec, faults_end: u64, rng: Rng) -> Self {
        let pending = BTreeMap::new();
        Self {
            rng,
            outages: spec.outages,
            faults_end,
            outage_until: 0,
            stale_ids: BTreeSet::new(),
            next_number: FIRST_NUMBER,
            pending,
        }
    }

    /// Draws a failure that is no verdict on the request.
    fn failure(&mut self) -> HttpResult {
        let (status, body) = match self.rng.below(5) {
            0 => (503, "no healthy upstream"),
            1 => (404, "no route"),
            2 => (401, r#"{"error_code":401,"message":"Unauthorized"}"#),
            _ => return Err("connection refused".to_owned()),
        };
        Ok(Response { status, body: body.into() })
    }

    /// Forwards the requests that have arrived.
    pub(super) fn forward(&mut self, servers: &mut Servers<Server>, cx: &mut WorkloadContext<'_>) {
        for (ticket, request) in std::mem::take(&mut cx.shared.servers.registry.requests) {
            if (self.outage_until..self.faults_end).contains(&cx.now) && self.rng.per_mille(self.outages) {
                self.outage_until = (cx.now + self.rng.between(1_000, OUTAGE_MAX)).min(self.faults_end);
                let text = format!("the registries are unreachable for {} ms", (self.outage_until - cx.now) / 1_000);
                cx.shared.servers.lines.push((Some("registry_outage"), text));
            }
            if let Query::ById { id, .. } = request.query()
                && self.outages > 0
                && cx.now < self.faults_end
                && self.stale_ids.insert(*id)
            {
                cx.shared.servers.lines.push((Some("registry_outage"), format!("a registry has not read id {id} yet")));
                let body = r#"{"error_code":40403,"message":"Schema not found"}"#.into();
                cx.shared.servers.registry.results.insert(ticket, Ok(Response { status: 404, body }));
                continue;
            }
            let http = Request::new(request.method(), &request.path(), request.body());
            let call = Call::parse(&http).expect("the registry's client sends valid requests");
            let server = self.rng.below(REGISTRIES as u64) as usize;
            self.next_number += 1;
            if cx.now >= self.outage_until && servers.send(server, (self.next_number, call)) {
                self.pending.insert(self.next_number, (server, ticket));
            } else {
                cx.shared.servers.registry.results.insert(ticket, self.failure());
            }
        }
    }

    /// Returns a response to its sender, if the request came through the gateway.
    pub(super) fn on_response(&mut self, number: u64, (status, body): (u16, String), cx: &mut WorkloadContext<'_>) {
        if let Some((_, ticket)) = self.pending.remove(&number) {
            cx.shared.count_work("registry_served_client", u64::from(status == 200));
            cx.shared.servers.registry.results.insert(ticket, Ok(Response { status, body: body.into_bytes() }));
        }
    }

    /// Fails the pending requests to a registry that has ended.
    pub(super) fn on_ended(&mut self, server: usize, cx: &mut WorkloadContext<'_>) {
        for (_, ticket) in self.pending.values().filter(|(own, _)| *own == server) {
            cx.shared.servers.registry.results.insert(*ticket, Err("connection reset".to_owned()));
        }
        self.pending.retain(|_, (own, _)| *own != server);
    }
}
