//! When all else is judged, one broker goes through what no run could go on after: [`crate::robustness::recovery`], [`crate::robustness::formats`] and [`crate::robustness::forged_envelopes`].

use tidelog_core::broker::Status;
use tidelog_core::rng::Rng;

use super::World;
use super::concern::{Cause, Work};
use crate::random::streams;
use crate::report::finding::Finding;
use crate::robustness::forged_envelopes;
use crate::robustness::recovery;
use crate::scenario::SECOND;

impl World {
    pub(super) fn drills(&mut self) -> Vec<Finding> {
        let mut rng = Rng::stream(self.scenario.seed, &[streams::ROBUSTNESS]);
        let brokers = self.hosts.iter().filter_map(|host| Some(&host.process.as_ref()?.broker));
        let whole = brokers.filter(|broker| !broker.inspect().is_damaged()).map(|broker| broker.status());
        let mut others: Vec<Status> = whole.filter(|status| status.ready).collect();
        if others.is_empty() {
            return Vec::new();
        }
        let node = others.remove(rng.below(others.len() as u64) as usize).node;
        let (place, other) = (node.0 - 1, rng.pick(&others));
        self.work = Some(Work::Broker(place, Cause::Other));
        let mut broken = Vec::new();
        let host = &self.hosts[place as usize];
        // Until a journal is sealed, damage of its last block passes for a torn write.
        if self.now > host.last_journal_write + SECOND {
            self.tally.mark("disk_drilled");
            let foreign = other.map(|other| &self.hosts[other.node.0 as usize - 1].disk);
            broken.push(("misrecovered", recovery::check(host, foreign, self.level, &mut rng, &mut self.tally)));
        }
        if let Some(inspection) = host.process.as_ref().map(|process| process.broker.inspect())
            && let Some(image) = inspection.image()
        {
            self.tally.mark("formats_garbled");
            let mut samples = std::mem::take(&mut self.samples);
            if !host.corrupted && !inspection.has_file_io() {
                samples.add_disk(&host.disk);
            }
            broken.push(("misread", samples.check(image, &mut Rng::stream(self.scenario.seed, &[streams::FORMATS]))));
        }
        if let (Some(process), Some(other)) = (&mut self.hosts[place as usize].process, other) {
            self.tally.mark("messages_forged");
            let now = process.clock.read(self.now);
            broken.push((
                "forgery-believed",
                forged_envelopes::check(&mut process.broker, now, other, self.level, &mut rng),
            ));
        }
        self.work = None;
        let finding = |(rule, held): (&str, Result<(), String>)| {
            Some(Finding::of_broker(rule, node, format!("broker {node} {}", held.err()?)))
        };
        broken.into_iter().filter_map(finding).collect()
    }
}
