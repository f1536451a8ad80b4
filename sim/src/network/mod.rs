//! The network: which brokers and clients can reach each other, and what becomes of a message.
//!
//! Every directed link between brokers has its own random stream. Client connections only ask the network whether they are cut;
//! their bytes keep their order (see `wire`). The network knows nothing of what a message says.

pub(crate) mod connection;

use tidelog_core::rng::Rng;

use crate::random::distribution;
use crate::random::streams;

/// A place in the network: a broker (from 0) or a client (from [`CLIENTS`]).
pub(crate) type Endpoint = u32;

/// The first client's place; brokers are below.
pub(crate) const CLIENTS: Endpoint = 16;

/// A set of places.
pub(crate) type EndpointSet = u64;

/// The set of one place.
pub(crate) const fn only(place: Endpoint) -> EndpointSet {
    1 << place
}

/// One message in ten thousand and so on: how bad the links between brokers are, in parts per million.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NetworkFaults {
    /// Messages that vanish.
    pub loss: u64,
    /// Messages that come twice.
    pub duplicate: u64,
    /// Messages of which a copy comes seconds later.
    pub late: u64,
    /// Messages that take the latency of a bad network, and so overtake each other.
    pub slow: u64,
}

/// How a message comes to its end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Delivery {
    /// As it should.
    Normal,
    /// A second copy, soon.
    Duplicate,
    /// A second copy, seconds later.
    Late,
}

/// When copies of a message arrive, in microseconds from now.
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
    links: Vec<Rng>,
    brokers: u32,
    base: NetworkFaults,
    storm: Option<(u64, NetworkFaults)>,
    cuts: Vec<Cut>,
    clogs: Vec<(u64, Endpoint, u64)>,
}

impl Net {
    pub(crate) fn new(seed: u64, brokers: u32, base: NetworkFaults) -> Self {
        let links = (0..brokers * brokers)
            .map(|link| Rng::stream(seed, &[streams::LINK, u64::from(link / brokers), u64::from(link % brokers)]))
            .collect();
        Self { links, brokers, base, storm: None, cuts: Vec::new(), clogs: Vec::new() }
    }

    /// What becomes of a message from one broker to another.
    pub(crate) fn deliveries(&mut self, from: Endpoint, to: Endpoint) -> Deliveries {
        if self.is_cut(from, to) {
            return [None; 3];
        }
        let weather = self.storm.map_or(self.base, |(_, storm)| storm);
        let clog: u64 = self.clogs.iter().filter(|clog| clog.1 == from || clog.1 == to).map(|clog| clog.2).sum();
        let rng = &mut self.links[(from * self.brokers + to) as usize];
        let latency = |rng: &mut Rng| {
            let table = match rng.per_million(weather.slow) {
                true => distribution::PEER_LATENCY_BAD,
                false => distribution::PEER_LATENCY,
            };
            clog + table.draw(rng)
        };
        let lost = rng.per_million(weather.loss);
        let plain = latency(rng);
        let duplicate = rng.per_million(weather.duplicate).then(|| latency(rng));
        let late = rng.per_million(weather.late).then(|| distribution::VERY_LATE.draw(rng));
        [
            (!lost).then_some((plain, Delivery::Normal)),
            duplicate.map(|delay| (delay, Delivery::Duplicate)),
            late.map(|delay| (delay, Delivery::Late)),
        ]
    }

    /// Whether nothing gets from one place to the other.
    pub(crate) fn is_cut(&self, from: Endpoint, to: Endpoint) -> bool {
        self.cuts.iter().any(|cut| cut.from & only(from) != 0 && cut.to & only(to) != 0)
    }

    /// From now on nothing gets from any of `from` to any of `to`, until [`Net::end_fault`].
    pub(crate) fn cut(&mut self, id: u64, from: EndpointSet, to: EndpointSet) {
        self.cuts.push(Cut { id, from, to });
    }

    /// Everything through this broker takes so much longer, until [`Net::end_fault`].
    pub(crate) fn clog(&mut self, id: u64, place: Endpoint, extra: u64) {
        self.clogs.push((id, place, extra));
    }

    /// The weather until [`Net::end_fault`].
    pub(crate) fn storm(&mut self, id: u64, weather: NetworkFaults) {
        self.storm = Some((id, weather));
    }

    /// Ends what the fault with this number did.
    pub(crate) fn end_fault(&mut self, id: u64) {
        self.cuts.retain(|cut| cut.id != id);
        self.clogs.retain(|clog| clog.0 != id);
        if self.storm.is_some_and(|(storm, _)| storm == id) {
            self.storm = None;
        }
    }

    /// Ends everything that is wrong with the network.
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
    fn a_storm_loses_doubles_delays_and_reorders() {
        let mut net = Net::new(3, 3, storm());
        let all: Vec<Deliveries> = (0..500).map(|_| net.deliveries(0, 1)).collect();
        assert!(all.iter().any(|deliveries| deliveries[0].is_none()));
        assert!(all.iter().any(|deliveries| deliveries[0].is_some() && deliveries[1].is_some()));
        assert!(all.iter().any(|deliveries| deliveries[2].is_some_and(|(delay, how)| how == Delivery::Late && delay >= 1_000_000)));
        let plain: Vec<u64> = all.iter().filter_map(|deliveries| deliveries[0].map(|(delay, _)| delay)).collect();
        assert!(plain.windows(2).any(|pair| pair[0] > pair[1] + 100_000), "later ones overtake");
    }

    #[test]
    fn cuts_are_one_way_and_mend() {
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
