//! Runs the final checks and builds the outcome of a run.

use tidelog_properties::{DetailedViolation, Details, Fact, Subject};

use super::World;
use super::attribution::{attribute, describe_panic, subjects_of};
use super::checks::audit::audit;
use super::checks::consumer_groups::check_consumer_groups;
use super::checks::notify_run;
use super::clients::Clients;
use super::cluster::Cluster;
use super::lab::verdict::POLICY;
use super::loops::{Actor, Cause};
use super::machines::Machines;
use super::robustness_tests::run_robustness_tests;
use super::runtime::Runtime;
use crate::policy::checked::failure_in;
use crate::report::finding::Finding;
use crate::report::verdict::{Outcome, Verdict};

/// A long run with fewer acknowledged records is vacuous.
const ACKED_MIN: u64 = 100;

impl World {
    /// Runs the final checks and returns the outcome. Call it after [`World::run`].
    pub fn outcome(&mut self) -> Outcome {
        let Cluster { rt, machines, clients, .. } = &mut self.cluster;
        rt.tally.acked = clients.record.acked();
        rt.tally.polled = clients.record.records_polled();
        rt.loops.begin_final_checks();
        tally_connect_cluster(rt, clients);
        tally_work(rt, clients);
        std::mem::take(&mut clients.shared.reached).into_iter().for_each(|name| rt.tally.mark(name));
        tally_limits(rt, machines, clients);
        rt.tally.passes.clone_from(&rt.aiming.passes);
        let cut_short = self.was_cut_short();
        if !cut_short && !self.cluster.oracles.has_safety_findings() {
            let Cluster { rt, machines, clients, oracles, .. } = &mut self.cluster;
            // The consumers of a lab run never stop, so its brokers are not idle.
            let is_busy = oracles.has_findings() || self.lab.is_some();
            audit(rt, machines, clients, oracles, is_busy);
            notify_run(rt, machines, clients, oracles, |oracle, run, findings| oracle.on_finish(run, findings));
            oracles.findings.situations.iter().for_each(|name| rt.tally.mark(name));
            clients.record.transactions(rt.now).situations().for_each(|name| rt.tally.mark(name));
            check_consumer_groups(rt, clients, oracles);
        }
        let mut findings: Vec<(Verdict, DetailedViolation)> = self.cluster.oracles.enabled_findings().collect();
        if findings.iter().all(|(verdict, _)| *verdict == Verdict::Liveness) && !cut_short {
            for host in &self.cluster.machines.hosts {
                if let Some(process) = &host.process {
                    self.cluster.rt.running = Some(Actor::Broker(host.index, Cause::Other));
                    process.broker.check();
                    self.cluster.rt.running = None;
                }
            }
            // Missing records prove nothing if the final reads did not finish.
            let stuck = !findings.is_empty();
            let seen =
                self.cluster.clients.record.check().into_iter().filter(|finding| !(stuck && finding.kind == "unseen"));
            findings.splice(0..0, seen.map(|finding| (Verdict::History, finding)));
            if findings.is_empty() && self.cluster.rt.scenario.drills {
                let violations =
                    run_robustness_tests(&mut self.cluster.rt, &mut self.cluster.machines, &mut self.samples);
                findings.extend(violations.into_iter().map(|finding| (Verdict::Invariant, finding)));
            }
            self.cluster.oracles.retain_enabled(&mut findings);
        }
        let verdict = match findings.first() {
            Some((verdict, _)) => *verdict,
            None if cut_short => Verdict::Pass,
            None if self.lab.is_some() => return self.lab_outcome(),
            None if !did_enough_work(&self.cluster.rt) || !was_disturbed_or_calm(&self.cluster.rt) => Verdict::Vacuous,
            None => Verdict::Pass,
        };
        self.build_outcome(verdict, findings.into_iter().map(|(_, finding)| finding).collect())
    }

    /// Returns the outcome of a run that panicked with `message`.
    pub fn panicked(&mut self, message: &str) -> Outcome {
        let Cluster { rt, machines, network, clients, .. } = &mut self.cluster;
        rt.tally.acked = clients.record.acked();
        rt.tally.polled = clients.record.records_polled();
        if let Some(sentence) = failure_in(message) {
            let problem = sentence.split_once(": ").map_or(sentence, |(_, problem)| problem);
            let details = Details::new("the policy gives a valid answer", problem).fact(Fact::new(rt.now, sentence));
            let violation = DetailedViolation::new(POLICY, format!("{sentence}."), details);
            return self.build_outcome(Verdict::History, vec![violation]);
        }
        let finding = describe_panic(rt, machines, network, message);
        self.build_outcome(Verdict::Panic, vec![finding])
    }

    /// Returns the details of each finding of the last [`World::outcome`] or [`World::panicked`], in the same order.
    ///
    /// Texts and subjects use plain topic names, and a client is identified by its index in all its incarnations.
    pub fn details(&self) -> &[Details] {
        &self.details
    }

    /// Selects the timeline entries that explain the first finding, and then replaces Raft group ids with names.
    pub(super) fn build_outcome(&mut self, verdict: Verdict, violations: Vec<DetailedViolation>) -> Outcome {
        // A broker that panicked may have created partitions in the step whose events were lost.
        (0..self.cluster.rt.scenario.nodes())
            .for_each(|broker_index| self.cluster.machines.learn_partition_names(&mut self.cluster.rt, broker_index));
        let violations: Vec<_> = violations.into_iter().map(|it| attribute(&self.cluster, it)).collect();
        let Cluster { rt, machines, .. } = &mut self.cluster;
        self.details = violations.iter().map(|it| it.details.clone()).collect();
        let about = violations.first().map(|first| subjects_of(rt, machines, first)).unwrap_or_default();
        let visible_at = self.details.first().and_then(|first| first.facts.last()).map(|fact| fact.at);
        let mut findings: Vec<Finding> = violations.into_iter().map(Finding::from).collect();
        // A history violation is often detected long after it became visible.
        let until = visible_at.unwrap_or(rt.now);
        let mut chain = rt.story.chain(&about, until, 5);
        if self.details.first().is_some_and(|first| first.subjects.contains(&Subject::Connect))
            || rt.story.is_about_connect(&about)
        {
            chain.extend(rt.story.connect_chain(until, 6));
            chain.sort_by_key(|moment| moment.at);
        }

        self.translated_story.take();
        // `Finding::about` keeps the ids, because fingerprints are made from it.
        let texts = findings.iter_mut().flat_map(|finding| finding.evidence.iter_mut().chain([&mut finding.sentence]));
        for text in texts.chain(chain.iter_mut().map(|moment| &mut moment.text)) {
            *text = rt.partition_names.translate(text);
        }

        for Details { expected, observed, facts, .. } in &mut self.details {
            for text in facts.iter_mut().map(|fact| &mut fact.text).chain([expected, observed]) {
                *text = rt.partition_names.translate(text);
            }
        }
        Outcome {
            seed: rt.scenario.seed,
            verdict,
            trace_hash: rt.digest.value(),
            sim_micros: rt.now,
            steps: rt.steps,
            tally: rt.tally.clone(),
            findings,
            chain,
        }
    }
}

/// Adds the workload's faults and rare situations to the counters of the run.
fn tally_connect_cluster(rt: &mut Runtime, clients: &mut Clients) {
    clients.shared.workers.faults.drain(..).for_each(|fault| rt.tally.fault(fault));
    std::mem::take(&mut clients.shared.workers.situations).into_iter().for_each(|name| rt.tally.mark(name));
}

/// Adds the work that shows which features were tested to the counters of the run.
fn tally_work(rt: &mut Runtime, clients: &mut Clients) {
    rt.disturbances.take_counts().for_each(|(name, count)| rt.tally.mark_times(name, count));
    let damages = ["bit_rot", "bad_read", "wipe"].iter().filter_map(|fault| rt.tally.faults.get(*fault)).sum();
    clients.shared.count_work("disk_damaged", damages);
    clients.shared.count_work("place_damaged", rt.tally.faults.get("disk_damage").copied().unwrap_or(0));
    clients.shared.count_work("record_acknowledged", rt.tally.acked);
    std::mem::take(&mut clients.shared.work).into_iter().for_each(|(name, times)| rt.tally.mark_times(name, times));
}

/// Whether a feature in focus did its work, or a long run has enough records.
fn did_enough_work(rt: &Runtime) -> bool {
    if rt.scenario.is_focused() {
        return rt.scenario.focus().iter().any(|feature| feature.did_work(&rt.tally));
    }
    rt.tally.acked >= ACKED_MIN
}

fn was_disturbed_or_calm(rt: &Runtime) -> bool {
    rt.tally.touched_state() || rt.scenario.variations.calm
}

fn tally_limits(rt: &mut Runtime, machines: &Machines, clients: &Clients) {
    let brokers = machines.hosts.iter().map(|host| &host.config.settings.limits);
    for limit in brokers.chain([&clients.tuning.limits]).flat_map(|limits| limits.reached()) {
        rt.tally.mark(limit.name());
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::saved::shrink::Fingerprint;
    use crate::scenario::plan::Plan;
    use crate::scenario::{SECOND, Scenario};
    use crate::world::Options;

    #[test]
    fn only_reports_about_connect_show_the_events_of_the_worker() {
        let mut scenario = Scenario::example();
        let connect = r#"{"pause": 100000, "lives": 0, "power": 0, "full": 0, "flush_ms": 200, "restart_ms": 100,
            "orders": 0, "format": 2}"#;
        scenario.connect = serde_json::from_str(connect).expect("the worker is valid");
        scenario.variations.offset_write_failures = 900;
        let mut world = World::new(scenario, Plan::default(), Options::default());
        world.run();
        assert_eq!(world.cluster.clients.record.check(), []);
        let failed_write = "Connect: failed to save source offsets, will retry: the disk reports an I/O error";
        assert!(world.story().moments().iter().any(|moment| moment.text == failed_write));

        let mut report = |subject| {
            let violation = DetailedViolation::new("row-lost", "", Details::new("a line", "none").about([subject]));
            let chain = world.build_outcome(Verdict::History, vec![violation]).chain;
            chain.iter().any(|moment| moment.text.starts_with("Connect: task "))
        };
        assert_eq!((report(Subject::Connect), report(Subject::Offset(0))), (true, false));
    }

    #[test]
    fn reports_name_every_partition_even_of_deleted_topics() {
        let mut scenario = Scenario::example();
        scenario.chaos = 8 * SECOND;
        scenario.topics[0].deletions = 1;
        let mut world = World::new(scenario, Plan::default(), Options::default());
        world.run();
        let brokers = || world.cluster.machines.hosts.iter().filter_map(|host| Some(&host.process.as_ref()?.broker));
        let (_, deleted) = brokers().find_map(|it| it.inspect().tombstones().next()).expect("a topic was deleted");
        let (group, name) = (deleted.groups[0], format!("{}-0", deleted.name));

        let sentence = format!("Raft group {group}, broker 1: lost an entry");
        let subjects = [
            Subject::RaftGroup(group),
            Subject::Partition(format!("{}#{}", deleted.name, deleted.id), 0),
            Subject::Client(20_003),
        ];
        let expected = [Subject::RaftGroup(group), Subject::Partition(deleted.name.clone(), 0), Subject::Client(3)];
        let violation = DetailedViolation::new(
            "durable-lost",
            sentence,
            Details::new(format!("an entry of Raft group {group}"), "none").about(subjects),
        );
        let outcome = world.build_outcome(Verdict::Invariant, vec![violation]);

        assert_eq!(outcome.findings[0].evidence, [format!("{name}, broker 1: lost an entry")]);
        assert_eq!(Fingerprint::of(&outcome).map(|it| it.to_string()).as_deref(), Some("durable-lost of partition"));
        assert_eq!(world.details(), [Details::new(format!("an entry of {name}"), "none").about(expected)]);
        let timeline = || outcome.chain.iter().chain(world.story().moments()).map(|moment| moment.text.as_str());
        assert!(timeline().any(|text| text.contains("is elected leader of the metadata log")));
        assert_eq!(timeline().find(|text| text.contains("leader of Raft group")), None);
    }
}
