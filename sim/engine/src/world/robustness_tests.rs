//! Runs the destructive tests on one broker: [`crate::robustness::recovery`], [`crate::robustness::formats`] and
//! [`crate::robustness::forged_envelopes`]. They come after all other checks, because the run cannot continue
//! afterwards.

use tidelog_core::broker::Status;
use tidelog_core::rng::Rng;
use tidelog_properties::{DetailedViolation, Details, Fact};

use super::World;
use super::attribution::{Actor, Cause};
use crate::random::streams;
use crate::robustness::TestFailure;
use crate::robustness::forged_envelopes;
use crate::robustness::recovery;
use crate::scenario::SECOND;

impl World {
    pub(super) fn run_robustness_tests(&mut self) -> Vec<DetailedViolation> {
        let mut rng = Rng::stream(self.scenario.seed, &[streams::ROBUSTNESS]);
        let brokers = self.hosts.iter().filter_map(|host| Some(&host.process.as_ref()?.broker));
        let intact = brokers.filter(|broker| !broker.inspect().is_damaged()).map(|broker| broker.status());
        let mut others: Vec<Status> = intact.filter(|status| status.ready).collect();
        if others.is_empty() {
            return Vec::new();
        }
        let node = others.remove(rng.below(others.len() as u64) as usize).node;
        let (broker_index, other) = (node.0 - 1, rng.pick(&others));
        self.running = Some(Actor::Broker(broker_index, Cause::Other));
        let mut results = Vec::new();
        let host = &self.hosts[broker_index as usize];
        // Until the journal is sealed, corruption of its last block is indistinguishable from a torn write.
        if self.now > host.last_journal_write + SECOND {
            self.tally.mark("disk_drilled");
            let foreign = other.map(|other| &self.hosts[other.node.0 as usize - 1].disk);
            results.push(("misrecovered", recovery::check(host, foreign, self.level, &mut rng, &mut self.tally)));
        }
        if let Some(inspection) = host.process.as_ref().map(|process| process.broker.inspect())
            && let Some(image) = inspection.image()
        {
            self.tally.mark("formats_garbled");
            let mut samples = std::mem::take(&mut self.samples);
            if !host.corrupted && !inspection.has_file_io() {
                samples.add_disk(&host.disk);
            }
            results.push(("misread", samples.check(image, &mut Rng::stream(self.scenario.seed, &[streams::FORMATS]))));
        }
        if let (Some(process), Some(other)) = (&mut self.hosts[broker_index as usize].process, other) {
            self.tally.mark("messages_forged");
            let now = process.clock.read(self.now);
            results.push((
                "forgery-believed",
                forged_envelopes::check(&mut process.broker, now, other, self.level, &mut rng),
            ));
        }
        self.running = None;
        let finding = |(rule, result): (&'static str, Result<(), TestFailure>)| {
            let TestFailure { stimulus, expected, observed } = result.err()?;
            let details = Details::new(expected, format!("it {observed}"))
                .facts([&stimulus, &observed].map(|action| Fact::broker(self.now, node, action)));
            Some(DetailedViolation::new(rule, format!("Broker {node} {stimulus}, and {observed}."), details))
        };
        results.into_iter().filter_map(finding).collect()
    }
}
