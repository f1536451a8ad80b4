//! Carries the HTTP requests of converters and proxies to the [schema registries](super::registry), which are another
//! client of the simulator. Both sides poll it, which stands in for the latency of the network.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_schemas::client::{Request, Response};

/// The interval at which both sides poll, in microseconds.
pub(super) const POLL_INTERVAL: u64 = 20_000;

/// A response, or the reason that there is none.
pub(super) type HttpResult = Result<Response, String>;

/// Identifies a request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Ticket(u64);

#[derive(Debug, Default)]
pub(super) struct RegistryExchange {
    /// The workloads that may still send requests. The registries run until there are none.
    users: BTreeSet<&'static str>,
    pub(super) requests: Vec<(Ticket, Request)>,
    pub(super) results: BTreeMap<Ticket, HttpResult>,
    sent: u64,
}

impl RegistryExchange {
    /// Notes whether a workload may still send requests.
    pub(super) fn set_used(&mut self, workload: &'static str, is_used: bool) {
        if is_used {
            self.users.insert(workload);
        } else {
            self.users.remove(workload);
        }
    }

    pub(super) fn is_used(&self) -> bool {
        !self.users.is_empty()
    }
}

/// The pending requests of one sender, each with a tag that tells where its result goes.
#[derive(Debug)]
pub(super) struct RegistryCalls<T>(Vec<(Ticket, T)>);

impl<T> Default for RegistryCalls<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> RegistryCalls<T> {
    pub(super) fn send(&mut self, tag: T, request: Request, exchange: &mut RegistryExchange) {
        exchange.sent += 1;
        exchange.requests.push((Ticket(exchange.sent), request));
        self.0.push((Ticket(exchange.sent), tag));
    }

    /// Returns the results that have arrived.
    pub(super) fn poll(&mut self, exchange: &mut RegistryExchange) -> Vec<(T, HttpResult)> {
        let arrived: Vec<_> = self.0.extract_if(.., |(ticket, _)| exchange.results.contains_key(ticket)).collect();
        arrived.into_iter().filter_map(|(ticket, tag)| Some((tag, exchange.results.remove(&ticket)?))).collect()
    }

    /// Returns when to poll next.
    pub(super) fn next_poll(&self, now: u64) -> Option<u64> {
        (!self.0.is_empty()).then_some(now + POLL_INTERVAL)
    }

    /// Gives up the requests of a sender that has ended. A registry may still handle them.
    pub(super) fn abandon(&mut self, is_abandoned: impl Fn(&T) -> bool) {
        self.0.retain(|(_, tag)| !is_abandoned(tag));
    }
}
