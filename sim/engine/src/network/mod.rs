//! The simulated network: reachability between brokers and clients, and the delivery of messages between brokers.
//!
//! Each directed link between brokers has its own random stream. Client connections are affected only by cuts and by
//! clogs of their client, and their bytes stay in order (see [`connection`]). The network never inspects the
//! content of a message.

pub(crate) mod bandwidth;
pub(crate) mod connection;

use std::collections::BTreeMap;

use tidelog_protocol::rng::Rng;

use crate::random::distribution::{self, Latency};
use crate::random::streams;

/// A broker (numbered from 0) or a client (numbered from [`CLIENTS`]).
pub(crate) type Endpoint = u32;

/// The endpoint of the first client. Brokers have lower numbers.
pub(crate) const CLIENTS: Endpoint = 16;

/// A bit set of endpoints.
pub(crate) type EndpointSet = u128;

/// Returns the set that contains only `endpoint`. The clients beyond the last bit share it.
pub(crate) const fn only(endpoint: Endpoint) -> EndpointSet {
    1 << if endpoint < EndpointSet::BITS { endpoint } else { EndpointSet::BITS - 1 }
}

/// Fault rates of the links between brokers, in messages per million.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NetworkFaults {
    /// The rate of messages that are dropped.
    pub loss: u64,
    /// The rate of messages that are delivered twice.
    pub duplicate: u64,
    /// The rate of messages that are delivered again 1 to 10 seconds later.
    pub late: u64,
    /// The rate of messages with a high latency (up to 900 ms), which later messages can overtake.
    pub slow: u64,
}

/// The kind of a message delivery.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Delivery {
    /// The original message.
    Normal,
    /// A duplicate with ordinary latency.
    Duplicate,
    /// A duplicate that arrives seconds later.
    Late,
}

/// The deliveries of one message, each with its delay in microseconds.
pub(crate) type Deliveries = [Option<(u64, Delivery)>; 3];

#[derive(Debug)]
struct Cut {
    id: u64,
    from: EndpointSet,
    to: EndpointSet,
}

/// The state of the network.
#[derive(Debug)]
pub(crate) struct Net {
    pub(crate) links: Vec<Rng>,
    brokers: u32,
    base: NetworkFaults,
    storm: Option<(u64, NetworkFaults)>,
    cuts: Vec<Cut>,
    clogs: Vec<(u64, Endpoint, u64)>,
    peer_latency: Latency,
    client_latency: Latency,
    /// The links that have a latency of their own, by their lower and their higher endpoint.
    link_latencies: BTreeMap<(Endpoint, Endpoint), Latency>,
    /// When the latest message on each link arrives. Empty if messages may overtake each other.
    arrivals: Vec<u64>,
    pub(crate) bandwidth: bandwidth::Bandwidth,
}

impl Net {
    pub(crate) fn new(seed: u64, brokers: u32, base: NetworkFaults) -> Self {
        let links = (0..brokers * brokers)
            .map(|link| Rng::stream(seed, &[streams::LINK, u64::from(link / brokers), u64::from(link % brokers)]))
            .collect();
        Self {
            links,
            brokers,
            base,
            storm: None,
            cuts: Vec::new(),
            clogs: Vec::new(),
            peer_latency: Latency::Weighted(distribution::PEER_LATENCY),
            client_latency: Latency::Weighted(distribution::WIRE_LATENCY),
            link_latencies: BTreeMap::new(),
            arrivals: Vec::new(),
            bandwidth: bandwidth::Bandwidth::default(),
        }
    }

    /// Replaces the latencies, and keeps the messages of each link in order, as TCP does.
    pub(crate) fn set_latencies(&mut self, peer: Latency, client: Latency) {
        self.peer_latency = peer;
        self.client_latency = client;
        self.keep_order();
    }

    /// Keeps the messages of each link in order.
    pub(crate) fn keep_order(&mut self) {
        self.arrivals = vec![0; self.links.len()];
    }

    /// Sets the latency of one link, in both directions.
    pub(crate) fn set_link_latency(&mut self, one: Endpoint, other: Endpoint, latency: Latency) {
        self.link_latencies.insert((one.min(other), one.max(other)), latency);
    }

    /// Returns the latency between two brokers, without their clogs.
    pub(crate) fn peer_latency(&self, from: Endpoint, to: Endpoint) -> Latency {
        *self.link_latencies.get(&(from.min(to), from.max(to))).unwrap_or(&self.peer_latency)
    }

    /// Returns the latency between the client and the broker with these indexes.
    pub(crate) fn client_latency(&self, client: u32, broker: Endpoint) -> Latency {
        let endpoint = CLIENTS + client;
        match *self.link_latencies.get(&(broker, endpoint)).unwrap_or(&self.client_latency) {
            Latency::Uniform(low, high) => {
                let clog: u64 = self.clogs.iter().filter(|clog| clog.1 == endpoint).map(|clog| clog.2).sum();
                Latency::Uniform(low + clog, high + clog)
            }
            // Only the lab clogs a client, and its latencies are uniform.
            weighted @ Latency::Weighted(_) => weighted,
        }
    }

    /// Returns when a message arrives that its own latency would deliver at `at`.
    pub(crate) fn arrival(&mut self, from: Endpoint, to: Endpoint, at: u64) -> u64 {
        let Some(latest) = self.arrivals.get_mut((from * self.brokers + to) as usize) else { return at };
        *latest = at.max(*latest);
        *latest
    }

    /// Draws the deliveries of a message from one broker to another.
    pub(crate) fn deliveries(&mut self, from: Endpoint, to: Endpoint) -> Deliveries {
        if self.is_cut(from, to) {
            return [None; 3];
        }
        let faults = self.storm.map_or(self.base, |(_, storm)| storm);
        let clog: u64 = self.clogs.iter().filter(|clog| clog.1 == from || clog.1 == to).map(|clog| clog.2).sum();
        let usual = self.peer_latency(from, to);
        let rng = &mut self.links[(from * self.brokers + to) as usize];
        let latency = |rng: &mut Rng| {
            let table = match rng.per_million(faults.slow) {
                true => Latency::Weighted(distribution::PEER_LATENCY_BAD),
                false => usual,
            };
            clog + table.draw(rng)
        };
        let lost = rng.per_million(faults.loss);
        let normal = latency(rng);
        let duplicate = rng.per_million(faults.duplicate).then(|| latency(rng));
        let late = rng.per_million(faults.late).then(|| distribution::VERY_LATE.draw(rng));
        [
            (!lost).then_some((normal, Delivery::Normal)),
            duplicate.map(|delay| (delay, Delivery::Duplicate)),
            late.map(|delay| (delay, Delivery::Late)),
        ]
    }

    /// Whether traffic from `from` to `to` is blocked.
    pub(crate) fn is_cut(&self, from: Endpoint, to: Endpoint) -> bool {
        self.cuts.iter().any(|cut| cut.from & only(from) != 0 && cut.to & only(to) != 0)
    }

    pub(crate) fn cut_count(&self) -> usize {
        self.cuts.len()
    }

    /// Blocks traffic from every endpoint in `from` to every endpoint in `to`, until [`Net::end_fault`].
    pub(crate) fn cut(&mut self, id: u64, from: EndpointSet, to: EndpointSet) {
        self.cuts.push(Cut { id, from, to });
    }

    /// Adds `extra` microseconds of latency to every message of a client, or between a broker and its peers, until
    /// [`Net::end_fault`].
    pub(crate) fn clog(&mut self, id: u64, endpoint: Endpoint, extra: u64) {
        self.clogs.push((id, endpoint, extra));
    }

    /// Overrides the base fault rates until [`Net::end_fault`].
    pub(crate) fn storm(&mut self, id: u64, faults: NetworkFaults) {
        self.storm = Some((id, faults));
    }

    /// Ends the cut, clog or storm with the given fault id.
    pub(crate) fn end_fault(&mut self, id: u64) {
        self.cuts.retain(|cut| cut.id != id);
        self.clogs.retain(|clog| clog.0 != id);
        if self.storm.is_some_and(|(storm, _)| storm == id) {
            self.storm = None;
        }
    }

    /// Ends all network faults, including the base fault rates.
    pub(crate) fn heal(&mut self) {
        self.cuts.clear();
        self.clogs.clear();
        self.storm = None;
        self.base = NetworkFaults::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn storm() -> NetworkFaults {
        NetworkFaults { loss: 300_000, duplicate: 300_000, late: 300_000, slow: 300_000 }
    }

    #[test]
    fn storm_drops_duplicates_delays_and_reorders_messages() {
        let mut net = Net::new(3, 3, storm());
        let all: Vec<Deliveries> = (0..500).map(|_| net.deliveries(0, 1)).collect();
        assert!(all.iter().any(|deliveries| deliveries[0].is_none()));
        assert!(all.iter().any(|deliveries| deliveries[0].is_some() && deliveries[1].is_some()));
        assert!(all.iter().any(|deliveries| deliveries[2].is_some_and(|(delay, how)| how == Delivery::Late && delay >= 1_000_000)));
        let normal: Vec<u64> = all.iter().filter_map(|deliveries| deliveries[0].map(|(delay, _)| delay)).collect();
        assert!(normal.windows(2).any(|pair| pair[0] > pair[1] + 100_000), "some messages must be reordered");
    }

    #[test]
    fn cuts_are_directional_and_end_with_their_fault() {
        let mut net = Net::new(3, 3, NetworkFaults::default());
        net.cut(1, only(0), only(1) | only(CLIENTS));
        assert!(net.is_cut(0, 1) && net.is_cut(0, CLIENTS) && !net.is_cut(1, 0));
        assert_eq!(net.deliveries(0, 1), [None; 3]);
        net.end_fault(1);
        assert!(net.deliveries(0, 1)[0].is_some());
    }

    #[test]
    fn links_draw_from_streams_of_their_own() {
        let mut busy = Net::new(3, 3, storm());
        let mut idle = Net::new(3, 3, storm());
        (0..100).for_each(|_| {
            busy.deliveries(1, 2);
        });
        assert_eq!(busy.deliveries(0, 1), idle.deliveries(0, 1));
    }
}
