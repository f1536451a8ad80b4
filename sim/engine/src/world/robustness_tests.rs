//! Runs the destructive tests on one broker: [`crate::robustness::recovery`], [`crate::robustness::formats`],
//! [`crate::robustness::outdated`] and [`crate::robustness::forged_envelopes`]. They come after all other checks, because
//! the run cannot continue afterwards.

use tidelog_broker::broker::Status;
use tidelog_properties::{DetailedViolation, Details, Fact};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;

use super::loops::{Actor, Cause};
use super::machines::Machines;
use super::runtime::Runtime;
use crate::random::streams;
use crate::robustness::formats::Samples;
use crate::robustness::{TestFailure, forged_envelopes, outdated, recovery};
use crate::scenario::SECOND;

pub(super) fn run_robustness_tests(
    rt: &mut Runtime,
    machines: &mut Machines,
    samples: &mut Samples,
) -> Vec<DetailedViolation> {
    let mut rng = Rng::stream(rt.scenario.seed, &[streams::ROBUSTNESS]);
    let brokers = machines.hosts.iter().filter_map(|host| Some(&host.process.as_ref()?.broker));
    let intact = brokers.filter(|broker| !broker.inspect().is_damaged()).map(|broker| broker.status());
    let mut others: Vec<Status> = intact.filter(|status| status.ready).collect();
    if others.is_empty() {
        return Vec::new();
    }
    let node = others.remove(rng.below(others.len() as u64) as usize).node;
    let (broker_index, other) = (node.0 - 1, rng.pick(&others));
    rt.running = Some(Actor::Broker(broker_index, Cause::Other));
    let mut results = Vec::new();
    let host = &machines[broker_index];
    // Until the journal is sealed, corruption of its last block is indistinguishable from a torn write.
    if rt.now > host.last_journal_write + SECOND {
        rt.tally.mark("disk_drilled");
        let foreign = other.map(|other| &machines.hosts[other.node.0 as usize - 1].disk);
        results.push((
            "misrecovered",
            recovery::check(host, rt.scenario.settings(), foreign, machines.level, &mut rng, &mut rt.tally),
        ));
    }
    if let Some(inspection) = host.process.as_ref().map(|process| process.broker.inspect())
        && let Some(image) = inspection.image()
    {
        rt.tally.mark("formats_garbled");
        let mut samples = std::mem::take(samples);
        if !host.corrupted && !inspection.has_file_io() {
            samples.add_disk(&host.disk);
        }
        results.push(("misread", samples.check(image, &mut Rng::stream(rt.scenario.seed, &[streams::FORMATS]))));
    }
    if let Some(former) = machines[broker_index].former_disk.take()
        && let Some(other) = other.filter(|_| machines.level >= FeatureLevel::MEMBER_GOSSIP)
        && let Ok([host, witness]) = machines.hosts.get_disjoint_mut([node.0, other.node.0].map(|it| it as usize - 1))
        && let Some(witness) = &mut witness.process
    {
        let now = witness.clock.read(rt.now);
        let result = outdated::check(host, former, (&mut witness.broker, now));
        if matches!(result, Ok(true)) {
            rt.tally.mark("former_disk_started");
        }
        results.push(("outdated-unnoticed", result.map(drop)));
    }
    if let (Some(process), Some(other)) = (&mut machines.hosts[broker_index as usize].process, other) {
        rt.tally.mark("messages_forged");
        let now = process.clock.read(rt.now);
        results.push((
            "forgery-believed",
            forged_envelopes::check(&mut process.broker, now, other, machines.level, &mut rng),
        ));
    }
    rt.running = None;
    let finding = |(rule, result): (&'static str, Result<(), TestFailure>)| {
        let TestFailure { stimulus, expected, observed } = result.err()?;
        let details = Details::new(expected, format!("it {observed}"))
            .facts([&stimulus, &observed].map(|action| Fact::broker(rt.now, node, action)));
        Some(DetailedViolation::new(rule, format!("Broker {node} {stimulus}, and {observed}."), details))
    };
    results.into_iter().filter_map(finding).collect()
}
