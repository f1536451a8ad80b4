//! Runs the final checks and builds the outcome of a run.

use std::collections::BTreeSet;

use tidelog_properties::history::{self, Op};
use tidelog_properties::{DetailedViolation, Details, Stamp, Subject};

use super::World;
use super::attribution::{Actor, Cause};
use super::clients::INCARNATION_STRIDE;
use crate::report::finding::Finding;
use crate::report::verdict::{Outcome, Verdict};
use crate::scenario::TopicSpec;

/// A long run with fewer acknowledged records is vacuous.
const ACKED_MIN: u64 = 100;

impl World {
    /// Runs the final checks and returns the outcome. Call it after [`World::run`].
    pub fn outcome(&mut self) -> Outcome {
        self.tally.acked = self.record.acked();
        self.tally.polled = self.record.records_polled();
        self.loops.begin_final_checks();
        self.tally_connect_cluster();
        self.tally_work();
        std::mem::take(&mut self.shared.reached).into_iter().for_each(|name| self.tally.mark(name));
        let cut_short = self.was_cut_short();
        if !cut_short && !self.oracles.has_safety_findings() {
            // The consumers of a lab run never stop, so its brokers are not idle.
            self.audit(self.oracles.has_findings() || self.lab.is_some());
            self.notify_run(|oracle, run, findings| oracle.on_finish(run, findings));
            self.oracles.findings.situations.iter().for_each(|name| self.tally.mark(name));
            self.record.transactions(self.now).situations().for_each(|name| self.tally.mark(name));
            self.check_consumer_groups();
        }
        let mut findings: Vec<(Verdict, DetailedViolation)> = self.oracles.enabled_findings().collect();
        if findings.iter().all(|(verdict, _)| *verdict == Verdict::Liveness) && !cut_short {
            for host in &self.hosts {
                if let Some(process) = &host.process {
                    self.running = Some(Actor::Broker(host.index, Cause::Other));
                    process.broker.check();
                    self.running = None;
                }
            }
            // Missing records prove nothing if the final reads did not finish.
            let stuck = !findings.is_empty();
            let seen = self.record.check().into_iter().filter(|finding| !(stuck && finding.kind == "unseen"));
            findings.splice(0..0, seen.map(|finding| (Verdict::History, finding)));
            if findings.is_empty() && self.scenario.drills {
                findings.extend(self.run_robustness_tests().into_iter().map(|finding| (Verdict::Invariant, finding)));
            }
            self.oracles.retain_enabled(&mut findings);
        }
        let verdict = match findings.first() {
            Some((verdict, _)) => *verdict,
            None if cut_short => Verdict::Pass,
            None if self.lab.is_some() => return self.lab_outcome(),
            None if !self.did_enough_work() || !self.tally.touched_state() => Verdict::Vacuous,
            None => Verdict::Pass,
        };
        self.build_outcome(verdict, findings.into_iter().map(|(_, finding)| finding).collect())
    }

    /// Adds the work that shows which features were tested to the counters of the run.
    fn tally_work(&mut self) {
        let damages = ["bit_rot", "bad_read", "wipe"].iter().filter_map(|fault| self.tally.faults.get(*fault)).sum();
        self.shared.count_work("disk_damaged", damages);
        self.shared.count_work("record_acknowledged", self.tally.acked);
        std::mem::take(&mut self.shared.work).into_iter().for_each(|(name, times)| self.tally.mark_times(name, times));
    }

    /// Whether a feature in focus did its work, or a long run has enough records.
    fn did_enough_work(&self) -> bool {
        if self.scenario.is_focused() {
            return self.scenario.focus().iter().any(|feature| feature.did_work(&self.tally));
        }
        self.tally.acked >= ACKED_MIN
    }

    /// Checks that every consumer group processed every record. Skips topics that can lose records to retention or
    /// deletion.
    fn check_consumer_groups(&mut self) {
        let keeps = |spec: &TopicSpec| spec.deletions == 0 && spec.kept_ms == 0 && spec.kept_bytes == 0;
        let keeps_all = |topic: &str| self.scenario.topics.iter().any(|spec| spec.name == topic && keeps(spec));
        for group in (0..).take(self.scenario.groups.len()) {
            let done = self.shared.consumed_by(group);
            let read =
                self.record.history().records().iter().filter_map(|record| match (&record.op, &record.completed) {
                    (Op::Poll(poll), Some((end, history::Outcome::Polled { records, .. }))) if poll.is_final => {
                        Some((poll, records, Stamp::client(end.time, record.process.0)))
                    }
                    _ => None,
                });
            let missed = read.filter(|(poll, ..)| keeps_all(&poll.topic)).find_map(|(poll, records, read)| {
                let missed = records.iter().find(|seen| seen.value.is_some_and(|value| !done.contains(&value)))?;
                Some((poll, missed, read))
            });
            if let Some((poll, missed, read)) = missed {
                let (group, record) = (
                    format!("group-{group}"),
                    format!("offset {} of {}-{}", missed.offset, poll.topic, poll.partition),
                );
                let message = format!(
                    "Consumer group {group} committed an offset past {record}, but no member received that \
                     record."
                );
                let mut calls = self.record.history().records().iter();
                let sent = calls.find(|it| matches!(&it.op, Op::Send(send) if Some(send.value) == missed.value));
                let details = Details::new(format!("a member receives {record}"), "the group skips it")
                    .about([
                        Subject::ConsumerGroup(group),
                        Subject::Partition(poll.topic.clone(), poll.partition),
                        Subject::Offset(missed.offset),
                    ])
                    .facts(
                        sent.map(|it| Stamp::client(it.invoked.time, it.process.0).fact("A producer sends the record")),
                    )
                    .fact(read.fact(format!("The final read finds {record}, which no member has received")));
                self.oracles.findings.push(Verdict::History, DetailedViolation::new("group-skip", message, details));
            }
        }
    }

    /// Returns the outcome of a run that panicked with `message`.
    pub fn panicked(&mut self, message: &str) -> Outcome {
        self.tally.acked = self.record.acked();
        self.tally.polled = self.record.records_polled();
        let finding = self.describe_panic(message);
        self.build_outcome(Verdict::Panic, vec![finding])
    }

    /// Returns the details of each finding of the last [`World::outcome`] or [`World::panicked`], in the same order.
    ///
    /// Texts and subjects use plain topic names, and a client is identified by its index in all its incarnations.
    pub fn details(&self) -> &[Details] {
        &self.details
    }

    /// Records the partition names in a broker's metadata. Trace lines keep the ids, so the trace gets the mapping.
    pub(super) fn learn_partition_names(&mut self, broker_index: u32) {
        let process = self.hosts[broker_index as usize].process.as_ref();
        let Some(image) = process.and_then(|process| process.broker.inspect().image()) else { return };
        let mut learned = Vec::new();
        self.partition_names.learn(image, |group, name| learned.push(format!("Raft group {group} is {name}")));
        for text in learned {
            self.trace_line(None, || text);
        }
    }

    /// Adds what only the simulator knows to a violation, and identifies clients by index and topics by name.
    fn attribute(&self, mut violation: DetailedViolation) -> DetailedViolation {
        let mut details = self.oracles.transactions.explain(violation.kind, violation.details);
        let is_stuck_worker = violation.kind == "stuck"
            && self.story.connect_client().is_some_and(|client| {
                let is_worker =
                    |it: &Subject| matches!(it, Subject::Client(it) if it % INCARNATION_STRIDE == u64::from(client));
                details.subjects.iter().any(is_worker)
            });
        if is_stuck_worker || ["row-lost", "row-skipped", "letter-lost"].contains(&violation.kind) {
            details = self.record.explain_lost_row(details);
        }
        if let Some(client) = self.story.connect_client().filter(|_| details.subjects.contains(&Subject::Connect)) {
            for fact in &mut details.facts {
                fact.actor.get_or_insert(Subject::Client(client.into()));
            }
        }
        let senders = details.subjects.iter().filter_map(|subject| match subject {
            Subject::Request(node, conn, _) => self.client_of(*node, *conn),
            _ => None,
        });
        let others: Vec<Subject> = senders.chain(details.facts.iter().filter_map(|fact| fact.actor.clone())).collect();
        details.subjects.extend(others);
        for subject in details.subjects.iter_mut().chain(details.facts.iter_mut().flat_map(|fact| &mut fact.actor)) {
            match subject {
                Subject::Client(process) => *process %= INCARNATION_STRIDE,
                Subject::Topic(topic) | Subject::Partition(topic, _) => {
                    *topic = self.partition_names.topic_name(topic).to_owned()
                }
                _ => {}
            }
        }
        let mut seen = BTreeSet::new();
        details.subjects.retain(|subject| seen.insert(subject.clone()));
        violation.details = details;
        violation
    }

    /// Selects the timeline entries that explain the first finding, and then replaces Raft group ids with names.
    pub(super) fn build_outcome(&mut self, verdict: Verdict, violations: Vec<DetailedViolation>) -> Outcome {
        // A broker that panicked may have created partitions in the step whose events were lost.
        (0..self.scenario.nodes()).for_each(|broker_index| self.learn_partition_names(broker_index));
        let violations: Vec<_> = violations.into_iter().map(|it| self.attribute(it)).collect();
        self.details = violations.iter().map(|it| it.details.clone()).collect();
        let about = violations.first().map(|first| self.subjects_of(first)).unwrap_or_default();
        let visible_at = self.details.first().and_then(|first| first.facts.last()).map(|fact| fact.at);
        let mut findings: Vec<Finding> = violations.into_iter().map(Finding::from).collect();
        // A history violation is often detected long after it became visible.
        let until = visible_at.unwrap_or(self.now);
        let mut chain = self.story.chain(&about, until, 5);
        if self.details.first().is_some_and(|first| first.subjects.contains(&Subject::Connect))
            || self.story.is_about_connect(&about)
        {
            chain.extend(self.story.connect_chain(until, 6));
            chain.sort_by_key(|moment| moment.at);
        }

        self.translated_story.take();
        // `Finding::about` keeps the ids, because fingerprints are made from it.
        let texts = findings.iter_mut().flat_map(|finding| finding.evidence.iter_mut().chain([&mut finding.sentence]));
        for text in texts.chain(chain.iter_mut().map(|moment| &mut moment.text)) {
            *text = self.partition_names.translate(text);
        }

        for Details { expected, observed, facts, .. } in &mut self.details {
            for text in facts.iter_mut().map(|fact| &mut fact.text).chain([expected, observed]) {
                *text = self.partition_names.translate(text);
            }
        }
        Outcome {
            seed: self.scenario.seed,
            verdict,
            trace_hash: self.digest.value(),
            sim_micros: self.now,
            steps: self.steps,
            tally: self.tally.clone(),
            findings,
            chain,
        }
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
        assert_eq!(world.record.check(), []);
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
        let brokers = || world.hosts.iter().filter_map(|host| Some(&host.process.as_ref()?.broker));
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
