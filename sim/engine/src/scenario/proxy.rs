//! The REST proxy workload: two users produce and consume through proxies, and some responses are lost.

use serde::{Deserialize, Serialize};
use tidelog_protocol::rng::Rng;

use super::features::Feature;
use super::shape::Shape;
use super::{LivenessCheck, SECOND, Scenario};
use crate::random::streams;

/// The share of runs that have REST proxies.
const PROXY_PER_MILLE: u64 = 150;

/// The REST proxies and their callers. Durations are in microseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ProxySpec {
    /// The mean time between two produce requests, and between two requests of a consumer.
    pub pause: u64,
    /// The mean time between two kills, pauses or network stalls of a proxy. 0 disables them.
    pub faults: u64,
    /// The share of the consumers' requests, per thousand, whose response is lost.
    pub lost_responses: u64,
}

impl Default for ProxySpec {
    fn default() -> Self {
        Self { pause: SECOND / 8, faults: 0, lost_responses: 0 }
    }
}

impl Scenario {
    /// Adds REST proxies to some runs. The liveness checks must have been drawn before.
    pub(super) fn draw_proxy(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::PROXY]);
        if !shape.has(Feature::RestProxy, rng.per_mille(PROXY_PER_MILLE)) {
            return;
        }
        self.variations.proxy = Some(ProxySpec {
            pause: self.paced(rng.between(SECOND / 5, SECOND * 3 / 4)),
            faults: self.paced(rng.between(8 * SECOND, 24 * SECOND)),
            lost_responses: rng.between(30, 250),
        });
        // The session of a lost consumer instance expires seconds after the last request.
        self.ending.retain(|check| !matches!(check, LivenessCheck::Silence { .. }));
    }
}
