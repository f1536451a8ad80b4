//! The liveness check of runs with transactions: the last stable offset of every partition must reach the high
//! watermark within the transaction timeout, two election timeouts and two seconds.
//!
//! It precedes the other liveness checks. In some runs a producer first abandons a transaction, whose coordinator is
//! then killed shortly before the timeout.

use tidelog_properties::model::OFFSETS_TOPIC;
use tidelog_properties::transactions::StableOffsets;
use tidelog_properties::{Details, Subject};

use super::{SimEvent, World};
use crate::report::verdict::Verdict;
use crate::scenario::{SECOND, TransactionSpec};
use crate::workload::transactions::{self, ABANDONED_TIMEOUT};

/// The time that the markers may take after the timeout and the elections, in microseconds.
const MARKER_TIME: u64 = 2 * SECOND;
/// How long before the timeout the coordinator is killed, in microseconds.
const FAILOVER_LEAD: u64 = 2 * SECOND;
/// The downtime of the killed coordinator, in microseconds.
const DOWNTIME: u64 = SECOND / 2;
/// The limit for each stage, in microseconds.
const STAGE_TIMEOUT: u64 = 60 * SECOND;
/// A broker's clock runs slow by less than `1 / DRIFT`.
const DRIFT: u64 = 16;

#[derive(Clone, Copy, Debug, Default)]
enum Stage {
    /// Waiting until leadership has stopped moving.
    #[default]
    AwaitingIdle,
    /// Waiting until this client has opened its transaction.
    Opening {
        client: u32,
    },
    /// Waiting for the last stable offsets. `kill` holds the index of the broker to kill, and when.
    Watching {
        kill: Option<(u32, u64)>,
    },
    Done,
}

/// The progress of the check.
#[derive(Debug, Default)]
pub(super) struct TransactionCheck {
    stage: Stage,
    /// When the stage was first polled.
    since: Option<u64>,
}

impl World {
    /// Advances the check, and returns whether it is over. Called at every progress check.
    pub(super) fn poll_transaction_check(&mut self) -> bool {
        let Some(spec) = self.scenario.variations.transactions else { return true };
        let since = *self.transaction_check.since.get_or_insert(self.now);
        let result = match self.transaction_check.stage {
            Stage::Done => return true,
            Stage::AwaitingIdle => self.why_not_idle().map_or_else(|| Ok(self.start_transaction_check(&spec)), Err),
            Stage::Opening { client } => self.await_open_transaction(&spec, client),
            Stage::Watching { kill } => self.await_stable_offsets(kill),
        };
        match result {
            Ok(stage) => self.transaction_check = TransactionCheck { stage, since: None },
            Err(problem) if self.now > since + STAGE_TIMEOUT => self.report_stuck(problem),
            Err(_) => {}
        }
        false
    }

    fn start_transaction_check(&mut self, spec: &TransactionSpec) -> Stage {
        self.add_to_timeline(None, "liveness check: all transactions end".to_owned());
        if !spec.abandons {
            self.watch_stable_offsets(spec, spec.timeout);
            return Stage::Watching { kill: None };
        }
        let client = self.clients.len() as u32;
        self.add_client(transactions::abandoning_producer(&self.scenario), 1_000);
        Stage::Opening { client }
    }

    fn await_open_transaction(&mut self, spec: &TransactionSpec, client: u32) -> Result<Stage, Details> {
        let Some((coordinator, began)) = self.shared.transactions.abandoned else {
            return Err(self.waiting_client(client as usize));
        };
        self.kill_client(client, u64::MAX);
        // A new coordinator computes the remaining time from wall clocks, so it needs clocks that have never jumped.
        let jumped = ["clock_jump", "clock_glitch"].iter().any(|fault| self.tally.faults.contains_key(*fault));
        let fails_over = !jumped && self.hosts.iter().all(|host| !host.lost);
        let walls = self.hosts.iter().filter_map(|host| Some(host.process.as_ref()?.clock.read(self.now).wall.0));
        let skew = walls.clone().max().zip(walls.min()).map_or(0, |(most, least)| most.abs_diff(least) * 1_000);
        self.watch_stable_offsets(spec, ABANDONED_TIMEOUT.max(spec.timeout) + if fails_over { skew } else { 0 });
        let kill = (coordinator.unsigned_abs() - 1, began + ABANDONED_TIMEOUT - FAILOVER_LEAD);
        Ok(Stage::Watching { kill: fails_over.then_some(kill) })
    }

    /// Has the monitor check the last stable offsets. Every open transaction must time out within `timeout`.
    fn watch_stable_offsets(&mut self, spec: &TransactionSpec, timeout: u64) {
        let mut brokers = self.hosts.iter().filter_map(|host| Some(&host.process.as_ref()?.broker));
        let (_, offsets) = brokers.find_map(|broker| broker.inspect().topic(OFFSETS_TOPIC)).unwrap_or_default();
        let offsets = (0..offsets.len() as i32).map(|index| (OFFSETS_TOPIC.to_owned(), index));
        let limit = timeout + timeout / DRIFT + 2 * self.longest_election() + MARKER_TIME;
        let partitions =
            transactions::checked_partitions(spec, self.shared.transactions.has_grown).into_iter().chain(offsets);
        self.shared.transactions.stable_offsets = Some(StableOffsets::new(partitions, limit));
    }

    fn await_stable_offsets(&mut self, kill: Option<(u32, u64)>) -> Result<Stage, Details> {
        if let Some((broker_index, _)) = kill.filter(|(_, at)| self.now >= *at) {
            let text = format!("broker {}, which coordinates an open transaction, is killed", broker_index + 1);
            self.add_to_timeline(Some(broker_index), text);
            let incarnation = self.end_process(broker_index, false);
            self.queue.push(self.now + DOWNTIME, SimEvent::Restart { broker_index, incarnation });
            return Ok(Stage::Watching { kill: None });
        }
        let checker = self.shared.transactions.stable_offsets.as_ref().expect("the stage began with a checker");
        for violation in checker.violations() {
            self.oracles.findings.push(Verdict::Liveness, violation);
        }
        if let Some((topic, index)) = checker.waiting_for() {
            return Err(Details::new(
                "every transaction ends",
                format!("the last stable offset of {topic}-{index} is below the high watermark or unknown"),
            )
            .about([Subject::Partition(topic.clone(), *index)]));
        }
        if let Some(problem) = self.stuck_brokers() {
            return Err(problem);
        }
        self.shared.transactions.finished = true;
        self.start_liveness_checks();
        Ok(Stage::Done)
    }
}
