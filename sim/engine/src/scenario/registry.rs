//! The schema registry workload: several registries share one topic, and clients send requests to all of them.

use serde::{Deserialize, Serialize};
use tidelog_protocol::rng::Rng;

use super::features::Feature;
use super::shape::Shape;
use super::{LivenessCheck, SECOND, Scenario};
use crate::random::streams;

/// The share of runs that have schema registries.
const REGISTRY_PER_MILLE: u64 = 150;
const FORMATS: [SchemaFormat; 4] =
    [SchemaFormat::Avro, SchemaFormat::Avro, SchemaFormat::Protobuf, SchemaFormat::JsonSchema];

/// A format whose converter needs a schema registry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SchemaFormat {
    /// Avro.
    Avro,
    /// Protobuf.
    Protobuf,
    /// JSON Schema.
    JsonSchema,
}

/// The schema registries and their clients. Durations are in microseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RegistrySpec {
    /// The mean time between two requests.
    pub pause: u64,
    /// The mean time between two kills, pauses or network stalls of a registry. 0 disables them.
    pub faults: u64,
    /// How long a registry lets a request wait for the brokers.
    pub timeout: u64,
    /// The `segment.ms` of the topic, which decides how often it is compacted.
    pub compact_after: u64,
    /// The `delete.retention.ms` of the topic. 0 keeps the default.
    pub tombstone_retention: u64,
    /// The share of the requests of converters and proxies, per thousand, that start an outage of all registries.
    pub outages: u64,
    /// The value converter of the standalone Connect worker and of the cluster of workers, if it uses the registries.
    pub converter: Option<SchemaFormat>,
    /// The number of clients whose responses are compared with a model.
    pub(crate) sessions: u32,
    /// How long one registry is paused at the end of the faults, so that it falls behind compaction. 0 disables that.
    /// Otherwise the clients also delete most subjects that they no longer use.
    pub(crate) absence: u64,
    /// The share of the changes of those clients, per thousand, that delete the latest version of a subject, or
    /// register a schema after that.
    #[serde(skip_serializing_if = "super::bulk_files::is_zero")]
    pub(crate) recreations: u64,
}

impl Default for RegistrySpec {
    fn default() -> Self {
        Self {
            pause: SECOND / 5,
            faults: 0,
            timeout: 3 * SECOND,
            compact_after: SECOND,
            tombstone_retention: 0,
            outages: 0,
            converter: None,
            sessions: 0,
            absence: 0,
            recreations: 0,
        }
    }
}

impl Scenario {
    /// Adds schema registries to some runs. The liveness checks must have been drawn before.
    pub(super) fn draw_registry(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::REGISTRY]);
        if !shape.has(Feature::SchemaRegistry, rng.per_mille(REGISTRY_PER_MILLE)) {
            return;
        }
        // A leap of a broker's clock removes tombstones sooner than any reader can notice.
        let removes_tombstones = rng.per_mille(700) && self.rates.leap == 0;
        self.variations.registry = Some(RegistrySpec {
            pause: self.paced(rng.between(SECOND / 6, SECOND / 2)),
            faults: self.paced(rng.between(3 * SECOND, 8 * SECOND)),
            timeout: rng.between(SECOND, 4 * SECOND),
            compact_after: rng.between(SECOND / 2, 2 * SECOND),
            tombstone_retention: if removes_tombstones { rng.between(4 * SECOND, 8 * SECOND) } else { 0 },
            outages: rng.between(50, 300),
            converter: FORMATS.get(rng.below(FORMATS.len() as u64 + 1) as usize).copied(),
            sessions: if self.is_focused() { 2 } else { 1 },
            absence: 0,
            recreations: 400,
        });
        if let Some(spec) = self.variations.registry.as_mut().filter(|_| removes_tombstones && rng.per_mille(850)) {
            (spec.compact_after, spec.tombstone_retention, spec.absence) = (SECOND / 2, 2 * SECOND, 8 * SECOND);
        }
        // The cluster's bad records have no schema. A converter registers one for them that allows any value, and the
        // registry then rightly refuses the next schema of the rows.
        if self.variations.registry.is_some_and(|spec| spec.converter.is_some()) {
            self.variations.connect_cluster.iter_mut().for_each(|spec| spec.bad_records = false);
        }
        // Compaction and the timeout of a killed writer's transaction are writes that follow the last client by seconds.
        self.ending.retain(|check| !matches!(check, LivenessCheck::Silence { .. }));
    }
}
