//! Pages through the compacted topic as the web console does, and checks that the pages have each record once.
//!
//! Every page is a new scan that resumes from the cursor of the previous one. Afterwards a consumer reads the same
//! offsets. A replica only ever removes records, so the pages must have had every record that the consumer finds. That
//! holds within one leader epoch, because each replica compacts at its own pace.

use std::collections::BTreeSet;

use tidelog_client::scan::{Cursor, Scan, Selection};
use tidelog_client::{Assignment, CallId, Config, Failure, OffsetSpec, Operation, Outcome};
use tidelog_properties::{DetailedViolation, Details, Stamp, Subject};
use tidelog_protocol::id::Offset;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use crate::random::streams;
use crate::scenario::{Scenario, TableSpec};
use crate::workload::program::{PendingCalls, Program, WorkloadContext, client_config, config_for_incarnation};

/// The pause after a pass or a failed request, in microseconds.
const PAUSE: u64 = 1_000_000;

#[derive(Debug)]
enum Stage {
    /// Looks up the end offset and the leader epoch, which ends one pass and starts the next.
    Lookup,
    /// Reads a page that has room for this many more records.
    Page(Box<Scan>, u8),
    Assign,
    Consume,
}

/// One reading of the whole topic.
#[derive(Debug, Default)]
struct Pass {
    began: Stamp,
    is_backwards: bool,
    end: i64,
    leader_epoch: i32,
    paged: BTreeSet<i64>,
    /// The offsets that only the consumer found.
    missed: Vec<i64>,
}

impl Pass {
    /// Reports that the pages are wrong about the record at `offset`.
    fn report(&self, offset: i64, observed: &str, cx: &mut WorkloadContext<'_>) {
        let (topic, direction) = (TableSpec::TOPIC, if self.is_backwards { "backwards" } else { "forwards" });
        let message = format!("Offset {offset} of {topic}-0 is {observed}");
        let details = Details::new(format!("offset {offset} on one page, in order"), observed)
            .about([Subject::Partition(topic.to_owned(), 0), Subject::Offset(offset)])
            .fact(self.began.fact(format!("A client begins to page {direction} through {topic}-0")))
            .fact(cx.recorder.stamp().fact(&message));
        cx.recorder.report(DetailedViolation::new("wrong-page", message + ".", details));
    }
}

#[derive(Debug)]
struct Pager {
    config: Config,
    page_records: u8,
    pending: PendingCalls<()>,
    stage: Stage,
    pass: Pass,
    draining: bool,
}

/// Creates the client, if the scenario has one.
pub(super) fn program(scenario: &Scenario) -> Option<Box<dyn Program>> {
    let page_records = scenario.variations.page_records.filter(|_| scenario.table.is_some())?.get();
    let config = client_config(scenario, "pager", &mut Rng::stream(scenario.seed, &[streams::VARIATIONS, 5]));
    let (pending, pass) = (PendingCalls::default(), Pass::default());
    Some(Box::new(Pager { config, page_records, pending, stage: Stage::Lookup, pass, draining: false }))
}

impl Pager {
    fn start_page(&mut self, cursor: Option<Cursor>) {
        let from = if self.pass.is_backwards { OffsetSpec::Latest } else { OffsetSpec::Earliest };
        let mut selection = Selection::new(TableSpec::TOPIC, from);
        selection.resume = cursor.and_then(|cursor| Cursor::parse(&cursor.to_string()));
        self.stage = Stage::Page(Box::new(Scan::new(selection)), self.page_records);
    }

    /// Returns the next operation, or `None` after a page has ended with a failure.
    fn next_operation(&mut self, cx: &mut WorkloadContext<'_>) -> Option<Operation> {
        while let Stage::Page(scan, room) = &mut self.stage {
            let (cursor, has_failed) = (scan.cursor(), scan.failures().next().is_some());
            if has_failed {
                self.start_page(Some(cursor));
                return None;
            } else if *room == 0 {
                self.start_page(Some(cursor));
            } else if let Some(operation) = scan.next_operation() {
                return Some(operation);
            } else if let Some(Offset(offset)) = scan.next_record().map(|record| record.offset) {
                *room -= 1;
                let Pass { is_backwards, paged, end, .. } = &self.pass;
                let passed = if *is_backwards { paged.range(..=offset).next() } else { paged.range(offset..).next() };
                if let Some(passed) = passed {
                    self.pass.report(offset, &format!("on a page after offset {passed}"), cx);
                }
                // The writer may be faster than the pages.
                if !*is_backwards && offset >= *end {
                    self.stage = Stage::Assign;
                }
                self.pass.paged.insert(offset);
            } else {
                self.stage = Stage::Assign;
            }
        }
        let (topic, partition) = (TableSpec::TOPIC.to_owned(), 0);
        Some(match self.stage {
            Stage::Assign => {
                Operation::Assign { partitions: vec![Assignment { topic, partition, from: OffsetSpec::Earliest }] }
            }
            Stage::Consume => Operation::Poll { max_records: 500, max_wait: Duration::from_millis(300) },
            Stage::Lookup | Stage::Page(..) => Operation::ListOffsets { topic, partition, at: OffsetSpec::Latest },
        })
    }

    fn on_result(&mut self, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) -> Result<(), Failure> {
        if let Stage::Page(scan, _) = &mut self.stage {
            return scan.on_result(result);
        }
        self.stage = Stage::Lookup;
        let pass = &mut self.pass;
        match result? {
            Outcome::Offset { offset, leader_epoch, .. } => {
                let is_same_log = leader_epoch == pass.leader_epoch;
                if let Some(missed) = pass.missed.first().filter(|_| is_same_log) {
                    pass.report(*missed, "on no page, although a consumer received it afterwards", cx);
                }
                let began = cx.recorder.stamp();
                let end = offset.map_or(0, |offset| offset.0);
                *pass = Pass { began, is_backwards: !pass.is_backwards, end, leader_epoch, ..Pass::default() };
                self.start_page(None);
            }
            Outcome::Assigned { .. } => self.stage = Stage::Consume,
            Outcome::Polled { records, progress } => {
                let offsets = records.iter().map(|record| record.offset.0);
                pass.missed.extend(offsets.filter(|offset| *offset < pass.end && !pass.paged.contains(offset)));
                if progress.iter().any(|it| it.position.0 < pass.end) {
                    self.stage = Stage::Consume;
                }
            }
            other => panic!("unexpected outcome for the pager: {other:?}"),
        }
        Ok(())
    }
}

impl Program for Pager {
    fn config(&self) -> Config {
        self.config.clone()
    }

    fn label(&self) -> String {
        "pager".to_owned()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        (self.pending, self.stage) = (PendingCalls::default(), Stage::Lookup);
        config_for_incarnation(&self.config, incarnation)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.pending.is_idle() && !self.draining {
            match self.next_operation(cx) {
                Some(operation) => self.pending.begin((), operation, cx),
                None => cx.wake = Some(cx.now + PAUSE),
            }
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        self.pending.end(call);
        let pauses = self.on_result(result, cx).is_err() || matches!(self.stage, Stage::Lookup);
        cx.wake = Some(cx.now + if pauses { PAUSE } else { 1 });
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        self.draining && self.pending.is_idle()
    }

    fn waiting_for(&self) -> String {
        "a response (pager of the compacted topic)".to_owned()
    }
}
