//! The work of one consumer instance, whatever its kind of group: it spends time on each record.

use std::collections::VecDeque;

use tidelog_client::{Consumed, Failure};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::RETRY_BACKOFF;
use crate::random::distribution::Latency;
use crate::scenario::lab::clients::Consumer;
use crate::workload::ledger::groups::Member;
use crate::workload::process::{Process, Workload};
use crate::workload::program::WorkloadContext;

/// Creates the workload of an instance. The run waits for it only while it processes records, because only the ledger
/// knows whether the whole group has caught up.
pub(super) fn workload<S: 'static>(
    spec: &Consumer,
    state: S,
    run: impl AsyncFn(&mut S, Process) + 'static,
) -> Box<Workload> {
    let retry_backoff_max = spec.retry_backoff_max;
    let workload = Workload::new(format!("consumer {}", spec.name), spec.config.clone(), state, run)
        .configuring(move |client| client.set_retry_backoff_max(retry_backoff_max))
        .in_background();
    if spec.life.join_at.is_none() { workload.with_setup() } else { workload }
}

pub(super) struct Instance {
    /// Its position in the ledger's members.
    member: usize,
    /// The name of its table, which the other instances of that table share.
    table: String,
    processing_time: Latency,
    /// Whether time starts only after its first fetches. An empty fetch returns after its wait, which may be too long.
    pub(super) awaits_first_fetch: bool,
    rng: Rng,
    /// The polled records that it has not finished, and when it finishes the first.
    backlog: VecDeque<Consumed>,
    done_at: u64,
}

impl Instance {
    pub(super) fn new(member: usize, spec: &Consumer) -> Self {
        Self {
            member,
            table: spec.name.clone(),
            processing_time: spec.processing_time,
            awaits_first_fetch: spec.config.fetch_max_wait <= Duration::from_secs(10),
            rng: Rng::stream(spec.config.seed, &[super::STREAM_PROGRAM]),
            backlog: VecDeque::new(),
            done_at: 0,
        }
    }

    /// Gives `access` the instance's entry in the ledger.
    pub(super) fn member<T>(&self, process: &Process, access: impl FnOnce(&mut Member) -> T) -> T {
        process.shared(|shared| access(&mut shared.lab.members[self.member]))
    }

    /// Begins an incarnation, and waits until the instance joins. One that has left waits forever.
    pub(super) async fn start(&mut self, process: &Process) {
        self.backlog.clear();
        process.set_unfinished(false);
        process.waits_for("its partitions");
        while self.member(process, |member| member.is_absent) {
            process.rest_until_woken().await;
        }
    }

    /// Whether the simulator has requested a graceful stop.
    pub(super) fn must_stop(&self, process: &Process) -> bool {
        self.member(process, |member| member.must_stop)
    }

    /// Ends a graceful stop. The simulator then ends the process, and restarts it.
    pub(super) async fn close(&self, process: &Process) {
        self.member(process, |member| member.has_closed = true);
        std::future::pending().await
    }

    /// Adds a problem to the timeline, and explains the results of the run with it. It follows the instance's name.
    pub(super) fn report_problem(&self, process: &Process, problem: &str) {
        process.shared(|shared| {
            let ledger = &mut shared.lab;
            ledger.news.push(format!("consumer {} {problem}", ledger.members[self.member].name));
            if ledger.window.is_some() {
                let name = &self.table;
                ledger.notes.entry(name.clone()).or_insert_with(|| format!("The consumer {name} {problem}."));
            }
        });
    }

    /// Reports a failed call, and waits until the next one is due.
    pub(super) async fn back_off(&self, process: &Process, failure: &Failure) {
        self.report_problem(process, &format!("gets an error: {failure}"));
        process.rest(RETRY_BACKOFF).await;
    }

    /// Returns the number of records that the instance processes in `time` microseconds at worst, and at least 1.
    pub(super) fn records_within(&self, time: u64) -> usize {
        time.checked_div(self.processing_time.max()).map_or(usize::MAX, |count| count.max(1) as usize)
    }

    /// Starts on the records of a poll.
    pub(super) fn take(&mut self, process: &Process, records: impl IntoIterator<Item = Consumed>) {
        self.backlog.extend(records);
        process.history(|history| history.reads(self.backlog.len()));
        process.with(|cx| self.start_record(cx));
    }

    fn start_record(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.backlog.is_empty() {
            return;
        }
        let now = cx.now;
        let has_faults = now < cx.faults_end;
        let member = &mut cx.shared.lab.members[self.member];
        member.slowdowns.retain(|(_, end)| has_faults && *end > now);
        self.done_at =
            now + member.slowdowns.last().map_or(self.processing_time, |(time, _)| *time).draw(&mut self.rng);
        if self.done_at > now {
            member.busy_until = self.done_at;
        }
    }

    /// Finishes the records whose time is over. If any are left, returns the microseconds until the next is done.
    pub(super) fn work(&mut self, process: &Process, mut on_done: impl FnMut(&Consumed)) -> Option<u64> {
        process.with(|cx| {
            while self.done_at <= cx.now
                && let Some(record) = self.backlog.pop_front()
            {
                cx.shared.lab.receive(self.member, &record, cx.now);
                on_done(&record);
                self.start_record(cx);
            }
        });
        let is_busy = !self.backlog.is_empty();
        process.set_unfinished(is_busy);
        is_busy.then(|| self.done_at - process.time())
    }
}
