//! A query whose state has been restored: it turns its input into steps, and passes them to the runtime.

use tidelog_client::link::Link;
use tidelog_protocol::id::TopicId;
use tidelog_protocol::mutants::{Mutant, Mutants};
use tidelog_protocol::time::{Instant, Now};
use tidelog_spi::{FromConnector, Outbox};
use tidelog_sql::engine::{Engine, QueryError, Settings, Status, Store};
use tidelog_sql::source::SourceKind;

use super::chain::Chain;
use super::commits::Commits;
use super::failure::Failure;
use super::local::Checkpoint;
use super::log::Log;
use super::records::Records;
use crate::class::QuerySpec;
use crate::committed::Committed;
use crate::feed::{Feed, FeedInput, Start};
use crate::limits::Limits;
use crate::runner::Runner;
use crate::schemas::Schemas;
use crate::status::Report;

/// The committed progress and the topic limits that a task looks up before it restores its state.
#[derive(Clone)]
pub(super) struct Opening {
    pub(super) committed: Committed,
    pub(super) output: Limits,
    pub(super) changelog: Limits,
}

pub(super) struct Running {
    pub(super) runner: Runner,
    pub(super) commits: Commits,
    records: Records,
    /// The records that earlier attempts have read.
    read_before: u64,
    /// Whether a flush has made room, so that the engine must run again.
    is_unblocked: bool,
    mutants: Mutants,
}

impl Running {
    /// `settings` has the size of the cache and the seed.
    pub(super) fn open(
        spec: &QuerySpec,
        Opening { mut committed, output, changelog }: Opening,
        (link, schemas, mut settings): (Link, Schemas, Settings),
        checkpoint: Checkpoint,
        store: &mut dyn Store,
    ) -> Result<Self, QueryError> {
        let QuerySpec { service, query, binding } = spec;
        let mutants = link.client.config().mutants;
        settings.limits = link.client.config().limits.clone();
        let ids: Vec<String> = binding.inputs.iter().map(|input| input.id.to_string()).collect();
        committed.progress.inputs.resize(ids.len(), Vec::new());
        let mut inputs = Vec::new();
        for (index, (input, bound)) in query.plan.inputs.iter().zip(&binding.inputs).enumerate() {
            let positions = &mut committed.progress.inputs[index];
            let start = if committed.topic_ids.get(index) == Some(&ids[index]) {
                Start::Offsets(positions.iter().map(|at| at.offset).collect())
            } else {
                positions.clear();
                committed.leader_epochs.get_mut(index).into_iter().for_each(Vec::clear);
                // Only windows expire by design. Any other table that has lost its first records has a gap.
                let needs_all = input.source.kind == SourceKind::Table && input.source.window.is_none();
                let earliest = if needs_all { Start::Offsets(Vec::new()) } else { Start::Earliest };
                bound.offsets.clone().map_or(earliest, Start::Offsets)
            };
            inputs.push(FeedInput { topic: input.source.topic.clone(), id: bound.id, start });
        }
        committed.topic_ids = ids;
        let mut feed = Feed::new(link, inputs).confirming_ends(&query.plan).continuing_after_truncation();
        feed.set_leader_epochs(&committed.leader_epochs);
        if std::mem::replace(&mut committed.accepted_gaps, binding.accepted_gaps) < binding.accepted_gaps {
            feed = feed.skipping_gaps();
            committed.read_until = None;
        }
        feed.set_read_until(committed.read_until);
        query.plan.sink().into_iter().for_each(|sink| feed.watch(&sink.topic, binding.output));
        feed.watch(&service.error_topic(query), TopicId::ZERO);
        if query.plan.is_stateful() {
            feed.watch(&service.changelog_topic(query), binding.changelog);
        }
        if let Some(results) = binding.results {
            feed.watch(&service.results_topic(query), results.id);
        }
        settings.mutants = mutants;
        settings.record_bytes = output.record_bytes;
        settings.ahead_ms = output.after_ms;
        settings.changelog_record_bytes = changelog.record_bytes;
        let mut commits = Commits::new(committed.progress.step, checkpoint, settings.limits.clone());
        let engine = Engine::open(query.plan.clone(), committed.progress.clone(), settings, store)?;
        // The former task may have ended before it had copied its last positions to the group.
        if committed.progress.inputs.iter().any(|partitions| !partitions.is_empty()) {
            commits.progress = Some(committed.progress.clone());
        }
        Ok(Self {
            runner: Runner::new(engine, feed, schemas),
            commits,
            read_before: committed.counters.read,
            records: Records::new(spec, output, committed),
            is_unblocked: false,
            mutants,
        })
    }

    pub(super) fn set_chain(&mut self, now: Instant, chain: &Chain) {
        let Runner { engine, feed, .. } = &mut self.runner;
        feed.set_writers(now, &chain.awaited);
        feed.follow(chain.followed.as_deref());
        feed.follow_snapshots(&chain.all_writers);
        chain.writers.iter().enumerate().for_each(|(input, writers)| engine.set_writers(input, *writers));
    }

    /// Runs the query for a moment, unless `is_paused` or the runtime has no room for a step.
    pub(super) fn drive(
        &mut self,
        now: Now,
        spec: &QuerySpec,
        (outbox, messages): (&mut Outbox, &mut Vec<FromConnector>),
        store: &mut dyn Store,
        log: Option<&mut Log>,
        is_paused: bool,
    ) -> Result<(), Failure> {
        let may_run = !is_paused && outbox.credit() > 0;
        let step = self.runner.drive(now, store, may_run).map_err(|error| Failure::of(error, spec))?;
        if self.runner.feed.is_positioned() {
            self.runner.feed.fail_at_gaps();
        }
        for gap in self.runner.feed.take_gaps() {
            messages.push(FromConnector::Warning(format!("{gap}; continuing at the oldest record")));
            self.records.gaps.push(gap);
        }
        for truncation in self.runner.feed.take_truncations() {
            messages.push(FromConnector::Warning(truncation.warning()));
            self.records.truncations.push(truncation);
        }
        if let Some(step) = step {
            log.into_iter().for_each(|log| log.add(now, &spec.query, &step.errors));
            self.records.state.leader_epochs = self.runner.feed.leader_epochs(&step.progress.inputs);
            self.records.state.counters.read = self.read_before + self.runner.records_read();
            if let Some((time, _)) = self.runner.feed.read_until(&step.progress.inputs) {
                self.records.state.read_until = self.records.state.read_until.max(Some(time));
            }
            messages.push(outbox.send(self.records.of_step(step, now.wall.0, &mut self.runner.engine)));
            self.commits.on_sent(outbox.sent() - 1, now.wall.0, self.records.state.progress.clone());
            if self.mutants.planted(Mutant::SqlFlushBeforeCommit) {
                self.commits.flush_uncommitted(&mut self.runner.engine, store)?;
            }
        } else if may_run && (self.learn_leader_epochs() || self.renew_read_until()) {
            messages.push(outbox.send(vec![self.records.source_offset()]));
        }
        let needs_flush = self.runner.status() == Status::NeedsFlush;
        let is_urgent = needs_flush || (outbox.is_closing() && self.commits.is_settled());
        self.is_unblocked = self.commits.flush(now.mono, is_urgent, &mut self.runner.engine, store)? && needs_flush;
        Ok(())
    }

    /// Adds the epochs that were unknown at the last step, and returns whether there are any. A query that has no new
    /// records ends no step, and would otherwise never store them.
    fn learn_leader_epochs(&mut self) -> bool {
        let Committed { progress, leader_epochs, .. } = &mut self.records.state;
        let count = |epochs: &[Vec<Option<i32>>]| epochs.iter().flatten().flatten().count();
        if count(leader_epochs) == progress.inputs.iter().map(Vec::len).sum::<usize>() {
            return false;
        }
        let known = self.runner.feed.leader_epochs(&progress.inputs);
        let has_more = count(&known) > count(leader_epochs);
        if has_more {
            *leader_epochs = known;
        }
        has_more
    }

    /// Advances the stored time of a query without new records, and returns whether that is due. Otherwise the query would
    /// seem to have been behind when it restarts.
    fn renew_read_until(&mut self) -> bool {
        let Committed { progress, read_until, .. } = &mut self.records.state;
        let Some((time, safe_ms)) = self.runner.feed.read_until(&progress.inputs) else { return false };
        let is_due = read_until.is_none_or(|stored| time.saturating_sub(stored) > safe_ms / 8);
        if is_due {
            *read_until = Some(time);
        }
        is_due
    }

    pub(super) fn report(&self, now: Instant) -> Report {
        let Runner { engine, feed, schemas, .. } = &self.runner;
        let is_paused = self.runner.status() == Status::StateLimit;
        let problem = if is_paused {
            Some(format!(
                "paused, because the state has reached the STATE_LIMIT of {} bytes: raise it with CREATE OR REPLACE",
                engine.plan().options.state_limit
            ))
        } else {
            let outage = schemas.outage().map(|why| format!("waiting for the schema registry: {why}"));
            outage.or_else(|| feed.obstacle(now))
        };
        let slowest = if engine.plan().has_windows() { engine.slowest_partition() } else { None };
        Report { lag: feed.lag_of(&engine.finished_positions()), slowest, is_paused, problem }
    }

    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        [self.is_unblocked.then_some(now), self.runner.deadline(), self.commits.deadline()].into_iter().flatten().min()
    }
}
