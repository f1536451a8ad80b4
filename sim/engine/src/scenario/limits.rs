//! The runs in which the limits on work are low enough for a small cluster to reach them.

use tidelog_protocol::rng::Rng;
use tidelog_protocol::work_limits::{WorkLimit, WorkLimits};

use super::Scenario;
use crate::random::streams;

impl Scenario {
    pub(super) fn draw_limits(&mut self) {
        self.variations.low_limits =
            [0, 250, 500, 500, 750][Rng::stream(self.seed, &[streams::LIMITS]).below(5) as usize];
    }

    /// Returns the limits of one broker, or of the clients. Each low limit is at most four times its lowest value.
    pub(crate) fn work_limits(&self) -> WorkLimits {
        WorkLimits::new(&|limit: WorkLimit| {
            // A stream for each name keeps the other limits of a saved run when one is added.
            let name = crc32c::crc32c(limit.name().as_bytes());
            let mut rng = Rng::stream(self.seed, &[streams::LIMITS, name.into()]);
            if rng.per_mille(self.variations.low_limits.into()) {
                limit.lowest() << rng.below(3)
            } else {
                limit.server()
            }
        })
    }
}
