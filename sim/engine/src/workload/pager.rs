//! Pages through the compacted topic as the web console does, and checks that the pages have each record once.
//!
//! Every page is a new scan that resumes from the cursor of the previous one. Afterwards a consumer reads the same
//! offsets. A replica only ever removes records, so the pages must have had every record that the consumer finds. That
//! holds within one leader epoch, because each replica compacts at its own pace.

use std::collections::BTreeSet;

use tidelog_client::scan::{Cursor, Scan, Selection};
use tidelog_client::{Assignment, OffsetSpec, Operation, Outcome};
use tidelog_properties::{DetailedViolation, Details, Stamp, Subject};
use tidelog_protocol::id::Offset;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use crate::random::streams;
use crate::scenario::{Scenario, TableSpec};
use crate::workload::process::{Process, Workload};
use crate::workload::program::{Program, client_config};

/// The pause after a pass or a failed request, in microseconds.
const PAUSE: u64 = 1_000_000;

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
    fn report(&self, offset: i64, observed: &str, process: &Process) {
        let (topic, direction) = (TableSpec::TOPIC, if self.is_backwards { "backwards" } else { "forwards" });
        let message = format!("Offset {offset} of {topic}-0 is {observed}");
        let details = Details::new(format!("offset {offset} on one page, in order"), observed)
            .about([Subject::Partition(topic.to_owned(), 0), Subject::Offset(offset)])
            .fact(self.began.fact(format!("A client begins to page {direction} through {topic}-0")))
            .fact(process.history(|history| history.stamp()).fact(&message));
        process.history(|history| history.report(DetailedViolation::new("wrong-page", message + ".", details)));
    }

    /// Starts a page. The cursor is formatted and parsed again, as in a link of the console.
    fn scan(&self, cursor: Option<Cursor>) -> Scan {
        let from = if self.is_backwards { OffsetSpec::Latest } else { OffsetSpec::Earliest };
        let mut selection = Selection::new(TableSpec::TOPIC, from);
        selection.resume = cursor.and_then(|cursor| Cursor::parse(&cursor.to_string()));
        Scan::new(selection)
    }

    /// Adds the offset of a record on a page, and checks that it is in order.
    fn add_paged(&mut self, offset: i64, process: &Process) {
        let mut passed = if self.is_backwards { self.paged.range(..=offset) } else { self.paged.range(offset..) };
        if let Some(passed) = passed.next() {
            self.report(offset, &format!("on a page after offset {passed}"), process);
        }
        self.paged.insert(offset);
    }
}

/// Creates the client, if the scenario has one.
pub(super) fn program(scenario: &Scenario) -> Option<Box<dyn Program>> {
    let page_records = scenario.variations.page_records.filter(|_| scenario.table.is_some())?.get();
    let config = client_config(scenario, "pager", &mut Rng::stream(scenario.seed, &[streams::VARIATIONS, 5]));
    Some(Workload::new("pager", config, Pager { page_records, pass: Pass::default() }, Pager::run).until_drained())
}

/// The steps of a pass return `None` if it is abandoned.
struct Pager {
    page_records: u8,
    pass: Pass,
}

impl Pager {
    async fn run(&mut self, process: Process) {
        process.waits_for("a response about the compacted topic");
        while !process.is_draining() {
            if self.start_pass(&process).await.is_some() && self.read_pages(&process).await.is_some() {
                self.consume(&process).await;
            }
            process.rest(PAUSE).await;
        }
    }

    /// Looks up the end offset and the leader epoch, which also completes the check of the previous pass.
    async fn start_pass(&mut self, process: &Process) -> Option<()> {
        let list = Operation::ListOffsets { topic: TableSpec::TOPIC.to_owned(), partition: 0, at: OffsetSpec::Latest };
        let (end, leader_epoch) = match process.call(list).await.ok()? {
            Outcome::Offset { offset, leader_epoch, .. } => (offset.map_or(0, |offset| offset.0), leader_epoch),
            other => panic!("unexpected outcome for a ListOffsets call: {other:?}"),
        };
        if let Some(missed) = self.pass.missed.first()
            && leader_epoch == self.pass.leader_epoch
        {
            self.pass.report(*missed, "on no page, although a consumer received it afterwards", process);
        }
        let began = process.history(|history| history.stamp());
        self.pass = Pass { began, is_backwards: !self.pass.is_backwards, end, leader_epoch, ..Pass::default() };
        pause(process, 1).await
    }

    async fn read_pages(&mut self, process: &Process) -> Option<()> {
        let mut scan = self.pass.scan(None);
        let mut records = 0;
        loop {
            let has_failed = scan.failures().next().is_some();
            if has_failed || records == self.page_records {
                scan = self.pass.scan(Some(scan.cursor()));
                records = 0;
                if has_failed {
                    pause(process, PAUSE).await?;
                }
            } else if let Some(operation) = scan.next_operation() {
                let result = scan.on_result(process.call(operation).await);
                pause(process, if result.is_ok() { 1 } else { PAUSE }).await?;
            } else if let Some(Offset(offset)) = scan.next_record().map(|record| record.offset) {
                records += 1;
                self.pass.add_paged(offset, process);
                // The writer may be faster than the pages.
                if !self.pass.is_backwards && offset >= self.pass.end {
                    return Some(());
                }
            } else {
                return Some(());
            }
        }
    }

    /// Reads the topic with a consumer, and notes the offsets that were on no page.
    async fn consume(&mut self, process: &Process) -> Option<()> {
        let start = Assignment { topic: TableSpec::TOPIC.to_owned(), partition: 0, from: OffsetSpec::Earliest };
        process.call(Operation::Assign { partitions: vec![start] }).await.ok()?;
        let Pass { end, paged, missed, .. } = &mut self.pass;
        loop {
            pause(process, 1).await?;
            let poll = Operation::Poll { max_records: 500, max_wait: Duration::from_millis(300) };
            let (records, progress) = match process.call(poll).await.ok()? {
                Outcome::Polled { records, progress } => (records, progress),
                other => panic!("unexpected outcome for a poll: {other:?}"),
            };
            let offsets = records.iter().map(|record| record.offset.0);
            missed.extend(offsets.filter(|offset| *offset < *end && !paged.contains(offset)));
            if progress.iter().all(|it| it.position.0 >= *end) {
                return Some(());
            }
        }
    }
}

/// Rests between two calls. Returns `None` if the pager must then stop.
async fn pause(process: &Process, micros: u64) -> Option<()> {
    process.rest(micros).await;
    (!process.is_draining()).then_some(())
}
