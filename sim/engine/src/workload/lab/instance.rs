//! The work of one consumer instance, whatever its kind of group: it spends time on each record.

use std::collections::VecDeque;

use tidelog_client::{Consumed, Failure};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use crate::random::distribution::Latency;
use crate::scenario::lab::clients::Consumer;
use crate::workload::ledger::groups::Member;
use crate::workload::program::WorkloadContext;

#[derive(Debug)]
pub(super) struct Instance {
    /// Its position in the ledger's members.
    member: usize,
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
            processing_time: spec.processing_time,
            awaits_first_fetch: spec.config.fetch_max_wait <= Duration::from_secs(10),
            rng: Rng::stream(spec.config.seed, &[super::STREAM_PROGRAM]),
            backlog: VecDeque::new(),
            done_at: 0,
        }
    }

    pub(super) fn member<'a>(&self, cx: &'a mut WorkloadContext<'_>) -> &'a mut Member {
        &mut cx.shared.lab.members[self.member]
    }

    pub(super) fn is_busy(&self) -> bool {
        !self.backlog.is_empty()
    }

    /// Adds an event to the timeline. `action` follows the instance's name.
    pub(super) fn report(&self, action: &str, cx: &mut WorkloadContext<'_>) {
        let text = format!("consumer {} {action}", self.member(cx).name);
        cx.shared.lab.news.push(text);
    }

    /// Like [`Instance::report`], and also explains the results of the run with it.
    pub(super) fn report_problem(&self, name: &str, problem: &str, cx: &mut WorkloadContext<'_>) {
        self.report(problem, cx);
        if cx.shared.lab.window.is_some() {
            cx.shared.lab.notes.entry(name.to_owned()).or_insert_with(|| format!("The consumer {name} {problem}."));
        }
    }

    pub(super) fn report_failure(&self, name: &str, failure: &Failure, cx: &mut WorkloadContext<'_>) {
        self.report_problem(name, &format!("gets an error: {failure}"), cx);
    }

    pub(super) fn restarted(&mut self) {
        self.backlog.clear();
    }

    /// Returns the number of records that the instance processes in `time` microseconds at worst, and at least 1.
    pub(super) fn records_within(&self, time: u64) -> usize {
        time.checked_div(self.processing_time.max()).map_or(usize::MAX, |count| count.max(1) as usize)
    }

    /// Starts on the records of a poll.
    pub(super) fn take(&mut self, records: impl IntoIterator<Item = Consumed>, cx: &mut WorkloadContext<'_>) {
        self.backlog.extend(records);
        cx.recorder.reads(self.backlog.len());
        self.start_record(cx);
    }

    fn start_record(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.backlog.is_empty() {
            return;
        }
        let now = cx.now;
        let has_faults = now < cx.faults_end;
        let member = self.member(cx);
        member.slowdowns.retain(|(_, end)| has_faults && *end > now);
        self.done_at =
            now + member.slowdowns.last().map_or(self.processing_time, |(time, _)| *time).draw(&mut self.rng);
        if self.done_at > now {
            member.busy_until = self.done_at;
        }
    }

    /// Finishes the records whose time is over. If any are left, it wakes for the next.
    pub(super) fn work(&mut self, cx: &mut WorkloadContext<'_>, mut on_done: impl FnMut(&Consumed)) {
        while self.done_at <= cx.now
            && let Some(record) = self.backlog.pop_front()
        {
            cx.shared.lab.receive(self.member, &record, cx.now);
            on_done(&record);
            self.start_record(cx);
        }
        if self.is_busy() {
            cx.wake = Some(self.done_at);
        }
    }
}
