//! The tables `[rack.NAME]`, and the keys that place a client in the network.

use std::collections::BTreeMap;

use super::cluster::{BROKERS_MAX, Cluster};
use super::document::Value;
use super::error::{Invalid, LabError, suggestion};
use super::section::Section;
use super::values;
use crate::random::distribution::Latency;

const RACKS_MAX: usize = 32;

/// The racks of a file. If there are any, each broker is in exactly one, and each pair of them has a latency.
#[derive(Clone, Debug, Default)]
pub(crate) struct Racks {
    pub(crate) names: Vec<String>,
    /// The position of each broker's rack, by the broker's id.
    pub(crate) brokers: BTreeMap<u32, usize>,
    /// The one-way latencies, by the lower and the higher position of two racks.
    latencies: BTreeMap<(usize, usize), Latency>,
    /// Likewise the bytes per second of the links that have a limit.
    pub(crate) bandwidths: BTreeMap<(usize, usize), u64>,
}

/// The place of a client in the network.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Location {
    /// It has the cluster's `client_latency` to every broker.
    Unspecified,
    Rack(usize),
    /// It has this latency to every broker.
    Link(Latency),
}

impl Racks {
    pub(super) fn read(root: &mut Section<'_>, cluster: &Cluster) -> Result<Self, LabError> {
        let tables = root.peek("rack").map_or(&[][..], |item| item.entries());
        if tables.len() > RACKS_MAX {
            return Err(root.error("rack", format_args!("may occur at most {RACKS_MAX} times")));
        }
        let mut racks = Self { names: tables.iter().map(|(name, _)| name.clone()).collect(), ..Self::default() };
        let mut positions = 0..;
        root.named("rack", |_, section| racks.read_rack(positions.next().unwrap_or(0), section))?;
        let defaults = [cluster.rack_latency.map(|_| "rack_latency"), cluster.rack_bandwidth.map(|_| "rack_bandwidth")];
        if tables.is_empty()
            && let Some(key) = defaults.into_iter().flatten().next()
        {
            return Err(LabError::new(root.line_of("cluster"), format!("`cluster.{key}` needs tables [rack.NAME]")));
        }
        for (far, (name, item)) in tables.iter().enumerate() {
            for (near, other) in racks.names[..far].iter().enumerate() {
                let Some(latency) = racks.latencies.get(&(near, far)).copied().or(cluster.rack_latency) else {
                    let message = format!(
                        "the link between the racks {other} and {name} has no latency; add \
                         `latency.{other} = \"10ms\"` to [rack.{name}], or set `cluster.rack_latency`"
                    );
                    return Err(LabError::new(item.line, message));
                };
                racks.latencies.insert((near, far), latency);
                if let Some(rate) = cluster.rack_bandwidth {
                    racks.bandwidths.entry((near, far)).or_insert(rate);
                }
            }
        }
        Ok(racks)
    }

    fn read_rack(&mut self, position: usize, section: &mut Section<'_>) -> Result<(), LabError> {
        if let Some(item) = section.item("brokers") {
            section.note("brokers", item);
            let invalid = || section.error("brokers", "must list ids of brokers, such as [1, 2]");
            let Value::List(ids) = &item.value else { return Err(invalid()) };
            for id in ids {
                let id = id.scalar().and_then(|id| values::integer(id, 1, BROKERS_MAX.into()).ok());
                let id: u32 = id.ok_or_else(invalid)?;
                if let Some(other) = self.brokers.insert(id, position) {
                    let other = &self.names[other];
                    return Err(section.error("brokers", format_args!("has broker {id}, which is already in {other}")));
                }
            }
        }
        read_links(section, ("latency", "10ms"), values::latency, (&self.names, position), &mut self.latencies)?;
        read_links(section, ("bandwidth", "1Gbit"), values::bandwidth, (&self.names, position), &mut self.bandwidths)
    }

    /// Checks that the racks have exactly the brokers from 1 to `count`.
    pub(super) fn check_brokers(&self, count: u32, line: usize) -> Result<(), LabError> {
        if let Some((id, rack)) = self.brokers.range(count + 1..).next() {
            let rack = &self.names[*rack];
            let message = format!("[rack.{rack}] has broker {id}, but there are only {count}; raise `cluster.brokers`");
            return Err(LabError::new(line, message));
        }
        match (1..=count).find(|id| !self.brokers.contains_key(id)) {
            Some(id) if !self.names.is_empty() => {
                Err(LabError::new(line, format!("broker {id} is in no rack; add it to the `brokers` of one")))
            }
            _ => Ok(()),
        }
    }

    /// Reads the keys `rack` and `latency` of a client.
    pub(super) fn read_location(&self, section: &mut Section<'_>) -> Result<Location, LabError> {
        let rack = section.optional("rack", |name| {
            let position = self.names.iter().position(|known| known == name);
            position.ok_or_else(|| Invalid(format!("unknown rack; {}", suggestion(name, &self.names))))
        })?;
        match (rack, section.optional("latency", values::latency)?) {
            (Some(_), Some(_)) => Err(section.error("latency", "cannot be combined with `rack`; remove one")),
            (Some(rack), None) => Ok(Location::Rack(rack)),
            (None, latency) => Ok(latency.map_or(Location::Unspecified, Location::Link)),
        }
    }

    /// Returns the name of the rack of the broker with this id.
    pub(crate) fn name_of(&self, broker: u32) -> Option<&str> {
        Some(&self.names[*self.brokers.get(&broker)?])
    }

    pub(crate) fn location_of(&self, broker: u32) -> Location {
        self.brokers.get(&broker).map_or(Location::Unspecified, |rack| Location::Rack(*rack))
    }

    /// Returns the latency from a location to the broker with this id, unless it is the cluster's.
    pub(crate) fn latency(&self, from: Location, broker: u32) -> Option<Latency> {
        match from {
            Location::Unspecified => None,
            Location::Link(latency) => Some(latency),
            Location::Rack(rack) => {
                let other = *self.brokers.get(&broker)?;
                self.latencies.get(&(rack.min(other), rack.max(other))).copied()
            }
        }
    }

    /// Returns the highest latency of any link between racks, in microseconds.
    pub(crate) fn latency_max(&self) -> u64 {
        self.latencies.values().map(|latency| latency.max()).max().unwrap_or(0)
    }
}

/// Reads the keys `KEY.RACK` of the rack at `position`.
fn read_links<T>(
    section: &mut Section<'_>,
    (key, example): (&str, &str),
    parse: fn(&str) -> Result<T, Invalid>,
    (names, position): (&[String], usize),
    all: &mut BTreeMap<(usize, usize), T>,
) -> Result<(), LabError> {
    if section.peek(key).is_some_and(|item| item.scalar().is_some()) {
        return Err(section.error(key, format_args!("needs the other rack; write `{key}.RACK = \"{example}\"`")));
    }
    section.table(key, |links| {
        for (other, name) in names.iter().enumerate() {
            let Some(value) = links.optional(name, parse)? else { continue };
            if all.insert((position.min(other), position.max(other)), value).is_some() {
                return Err(links
                    .error(name, format_args!("is also set in [rack.{name}]; a link has one {key}, so remove one")));
            }
        }
        Ok(())
    })
}
