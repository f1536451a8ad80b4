//! Runs the statements of a test on its records.

use std::collections::BTreeMap;

use tidelog_schemas::client::Query;

use super::assert;
use super::documents::{self, Line};
use super::error::TestError;
use super::lines::Producer;
use super::registry::MemoryRegistry;
use super::render;
use super::running::Running;
use crate::analyze::{Action, Change, Environment, analyze};
use crate::catalog::{Catalog, Edit};
use crate::engine::{
    ErrorRecord, Fetch, MemoryStore, Now, Record, Settings, Store as _, StoreError, TableCopy, TableScan,
};
use crate::error::SqlError;
use crate::format::Registry as _;
use crate::limits::IDLE_MS;
use crate::plan::Plan;
use crate::processing_log::ProcessingLog;
use crate::session::{OFFSET_RESET, Session};
use crate::syntax::{self, Assertion, Command, Piece, Statement};

/// The statements that change neither the catalog nor a topic.
const READING: &str = "SELECT SET UNSET DEFINE UNDEFINE SHOW LIST DESCRIBE EXPLAIN PRINT ASSERT";

/// How a test runs.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The clock, in milliseconds since 1970. It does not advance.
    pub now: i64,
    /// The settings of each query.
    pub settings: Settings,
    /// Whether each persistent query starts again from its changelog and its stored plan after each record.
    pub restarts: bool,
}

/// The outcome of a test.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// One line of JSON for each record that a persistent query has written, and for each row of a SELECT.
    pub output: Vec<String>,
    /// The error records, each with the id of its query or the number of its SELECT.
    pub errors: Vec<(String, ErrorRecord)>,
    /// The warnings of the statements.
    pub warnings: Vec<String>,
    /// The catalog at the end.
    pub catalog: Catalog,
}

/// Runs a script. The schemas at the start of `input` are registered first. Its records are produced after the last
/// statement that changes something, and each is processed in a step of its own.
///
/// A query reads its topics from the start unless `auto.offset.reset` is set to `latest`. A partition is idle once the
/// input has no more records for it.
pub fn run(script: &str, input: &str, options: Options) -> Result<Report, TestError> {
    let pieces: Vec<Piece<'_>> = syntax::split(script).collect();
    let (report, result) = run_lines(&pieces, &documents::parse(input, "inputs")?.lines, Session::default(), options);
    result.map(|()| report)
}

/// Returns the report also if the test has stopped at an error.
pub(super) fn run_lines(
    pieces: &[Piece<'_>],
    lines: &[Line],
    session: Session,
    options: Options,
) -> (Report, Result<(), TestError>) {
    let mut test = Test { options, session, ..Test::default() };
    let result = test.run(pieces, lines);
    (test.report, result)
}

#[derive(Clone, Copy, Default)]
struct Partition {
    /// The records that the input still has for it.
    expected: usize,
    next_offset: i64,
    /// The length of the log after its last record.
    end: usize,
}

#[derive(Default)]
struct Test {
    options: Options,
    report: Report,
    session: Session,
    registry: MemoryRegistry,
    producer: Producer,
    processing_log: ProcessingLog,
    /// The records of all topics, in the order in which they were written.
    log: Vec<(String, Record)>,
    topics: BTreeMap<String, Vec<Partition>>,
    /// The records that the input still has.
    expected: usize,
    queries: Vec<Running>,
    selects: usize,
    /// The length of the log before the records of the input.
    input_start: Option<usize>,
    /// By topic, the length of the log up to the last record that an assertion has read.
    asserted: BTreeMap<String, usize>,
}

impl Test {
    fn run(&mut self, pieces: &[Piece<'_>], lines: &[Line]) -> Result<(), TestError> {
        let (schemas, records) = lines.split_at(lines.iter().take_while(|line| line.is_schema()).count());
        for line in records.iter().filter(|line| !line.is_schema()) {
            let (topic, partition) = line.destination()?;
            // The statements run before the records, so a declaration takes its columns from the first.
            let json = |part| line.json.get(part).map(|json| json.to_string().into());
            self.registry.events.entry(topic.to_owned()).or_insert_with(|| ["key", "value"].map(json));
            self.partition(topic, partition).expected += 1;
            self.expected += 1;
        }
        self.feed(schemas)?;
        let only_reads = |piece: &&Piece<'_>| {
            let keyword = piece.text.split(|it: char| !it.is_ascii_alphabetic()).next().unwrap_or_default();
            READING.split(' ').any(|known| known.eq_ignore_ascii_case(keyword))
        };
        let (before, after) = pieces.split_at(pieces.len() - pieces.iter().rev().take_while(only_reads).count());
        before.iter().try_for_each(|piece| self.execute(piece))?;
        self.input_start = Some(self.log.len());
        self.feed(records)?;
        after.iter().try_for_each(|piece| self.execute(piece))
    }

    fn assert(&mut self, piece: &Piece<'_>) -> Result<(), SqlError> {
        let Self { report: Report { catalog, .. }, session, registry, options, log, asserted, .. } = self;
        let (insert, is_tombstone) = match syntax::parse_assertion(piece, &session.variables)? {
            Assertion::Source(wanted) => return assert::source(&wanted, catalog),
            Assertion::Record { insert, is_tombstone } => (insert, is_tombstone),
        };
        let with_log = self.processing_log.catalog_for(&insert, catalog);
        let catalog = with_log.as_ref().unwrap_or(catalog);
        let env = &mut Environment { catalog, session, registry, now: options.now, seed: options.settings.seed };
        assert::record(&insert, is_tombstone, env, |topic| {
            let start = asserted.entry(topic.to_owned()).or_default();
            *start += log[*start..].iter().position(|(known, _)| known == topic)? + 1;
            Some(log[*start - 1].1.clone())
        })
    }

    fn partition(&mut self, topic: &str, partition: u32) -> &mut Partition {
        let partitions = self.topics.entry(topic.to_owned()).or_default();
        partitions.resize(partitions.len().max(partition as usize + 1), Partition::default());
        &mut partitions[partition as usize]
    }

    fn append(&mut self, topic: &str, record: Record) {
        let end = self.log.len() + 1;
        let partition = self.partition(topic, record.partition);
        let offset = partition.next_offset;
        *partition = Partition { next_offset: offset + 1, end, ..*partition };
        self.log.push((topic.to_owned(), Record { offset, ..record }));
    }

    fn feed(&mut self, lines: &[Line]) -> Result<(), TestError> {
        for line in lines {
            if line.is_schema() {
                self.producer.forget(&line.register(&mut self.registry).map_err(|error| line.error(error))?);
                continue;
            }
            let record = self.producer.record(line, &self.report.catalog, &mut self.registry)?;
            let (topic, partition) = line.destination()?;
            self.partition(topic, partition).expected -= 1;
            self.expected -= 1;
            self.append(topic, record);
            self.catch_up()?;
        }
        Ok(())
    }

    fn execute(&mut self, piece: &Piece<'_>) -> Result<(), TestError> {
        if piece.is_cli_setting() {
            return Ok(());
        }
        if syntax::is_assertion(piece) {
            return Ok(self.assert(piece)?);
        }
        let statement = syntax::parse(piece, &self.session.variables)?;
        let Self { report, session, registry, options, .. } = self;
        let seed = options.settings.seed.wrapping_add(self.log.len() as u64);
        let with_log = self.processing_log.catalog_for(&statement, &report.catalog);
        let catalog = with_log.as_ref().unwrap_or(&report.catalog);
        let analysis = analyze(&statement, &mut Environment { catalog, session, registry, now: options.now, seed })?;
        self.report.warnings.extend(analysis.warnings);
        match analysis.action {
            Action::Change(change) => self.change(change)?,
            Action::Insert(new) => self.append(
                &new.topic,
                Record { timestamp: new.timestamp, key: new.key, value: new.value, ..Record::default() },
            ),
            Action::Query(plan) => self.select(*plan)?,
            Action::Session => _ = self.session.apply(&statement)?,
            Action::Command(Command::RunScript(_)) => return Err(needs_server(&statement).into()),
            Action::Command(_) | Action::Explain(..) => {
                self.report
                    .warnings
                    .push(format!("Line {}: a test checks this statement, but does not run it.", piece.start.line));
            }
        }
        self.catch_up()
    }

    fn change(&mut self, change: Change) -> Result<(), TestError> {
        for new in change.schemas {
            self.registry.get(&Query::Register(new));
        }
        for edit in change.edits {
            if let Edit::Query(id, query) = &edit {
                match (self.queries.iter().position(|running| running.id == *id), query) {
                    (Some(index), Some(query)) => {
                        self.queries[index].is_paused = query.is_paused;
                        self.queries[index].reopen(&query.plan)?;
                    }
                    (Some(index), None) => drop(self.queries.remove(index)),
                    (None, query) => query.iter().try_for_each(|query| self.start(id.clone(), query.plan.clone()))?,
                }
            }
            self.report.catalog.apply(edit);
        }
        if let Some(deleted) = change.deleted_topic {
            self.log.iter_mut().filter(|(topic, _)| *topic == deleted).for_each(|(topic, _)| topic.clear());
        }
        Ok(())
    }

    fn start(&mut self, id: String, plan: Plan) -> Result<(), TestError> {
        for input in &plan.inputs {
            self.partition(&input.source.topic, 0);
        }
        let mut settings = self.options.settings.clone();
        settings.seed = settings.seed.wrapping_add((self.queries.len() as u64 + 1) << 32);
        let start = self.start_of(&id, &plan);
        let mut query = Running::new(id, plan, settings, self.options.restarts)?;
        query.start = start;
        self.queries.push(query);
        Ok(())
    }

    /// Returns where a new query starts to read streams. The records of the input count as later than any statement.
    fn start_of(&mut self, id: &str, plan: &Plan) -> usize {
        let end = self.input_start.unwrap_or(self.log.len());
        let has_records = |topic: &String| self.log[..end].iter().any(|(known, _)| known == topic);
        let mut sources = plan.inputs.iter().map(|input| &input.source);
        match self.session.get(OFFSET_RESET) {
            Some("latest") => return end,
            None if !plan.is_pull() && sources.any(|it| !it.is_table() && has_records(&it.topic)) => {
                self.report.warnings.push(format!(
                    "Query {id} reads earlier records, which a server skips by default. \
                    SET '{OFFSET_RESET}'='earliest' before it."
                ));
            }
            _ => {}
        }
        0
    }

    fn select(&mut self, plan: Plan) -> Result<(), TestError> {
        self.selects += 1;
        self.start(self.selects.to_string(), plan.clone())?;
        if !plan.is_pull() {
            return Ok(());
        }
        let index = self.queries.len() - 1;
        let source = &plan.inputs[0].source;
        // As on a server, a table has the rows that its query has written, unless that runs on Flink.
        let defines = |plan: &Plan| plan.flink.is_none() && source.is_table() && plan.sink() == Some(source);
        let mut records: Vec<Record> = match self.queries.iter().find(|query| defines(query.engine.plan())) {
            Some(query) => query.written.iter().map(|position| self.log[*position].1.clone()).collect(),
            None => self.log.iter().filter(|(topic, _)| *topic == source.topic).map(|(_, it)| it.clone()).collect(),
        };
        if source.is_table() {
            let failed = |error: StoreError| TestError::Query(self.selects.to_string(), error.into());
            let mut copy = TableCopy::new(source);
            let mut store = MemoryStore::default();
            let changes: Vec<_> =
                records.drain(..).filter_map(|record| copy.change(&record, &mut self.registry).ok()).collect();
            store.write(&changes).map_err(failed)?;
            let mut scan = TableScan::new(&plan);
            while let batch @ [_, ..] = &scan.next(&mut store, 100).map_err(failed)?[..] {
                records.extend_from_slice(batch);
            }
        }
        records.into_iter().for_each(|record| self.queries[index].engine.push(0, record));
        self.queries[index].engine.end_input();
        self.drain(index)
    }

    /// Gives each query the records that it has not seen, until none writes any more.
    fn catch_up(&mut self) -> Result<(), TestError> {
        let is_behind =
            |query: &Running, length: usize| !query.is_paused && !query.is_finished && query.cursor < length;
        while let Some(index) = self.queries.iter().position(|query| is_behind(query, self.log.len())) {
            let query = &mut self.queries[index];
            let (topic, record) = &self.log[query.cursor];
            query.cursor += 1;
            let inputs: Vec<usize> = (0..query.engine.plan().inputs.len())
                .filter(|it| query.engine.plan().inputs[*it].source.topic == *topic)
                .filter(|it| query.cursor > query.start || query.engine.plan().inputs[*it].source.is_table())
                .collect();
            inputs.iter().for_each(|input| query.engine.push(*input, record.clone()));
            let plan = query.engine.plan();
            let is_read = |topic: &str| plan.inputs.iter().any(|input| input.source.topic == topic);
            // A join merges a backlog by time. The clock stands still, so equal times keep their order.
            let is_merged = !inputs.is_empty()
                && !plan.joins.is_empty()
                && (self.log[query.cursor..].iter().find(|(topic, _)| is_read(topic)))
                    .is_some_and(|(_, next)| next.timestamp != record.timestamp || plan.options.loads_tables_first);
            if !inputs.is_empty() && !is_merged || self.expected == 0 && query.cursor == self.log.len() {
                self.report_fetches(index);
                self.drain(index)?;
            }
        }
        Ok(())
    }

    fn report_fetches(&mut self, index: usize) {
        let query = &mut self.queries[index];
        for input in 0..query.engine.plan().inputs.len() {
            let topic = &query.engine.plan().inputs[input].source.topic;
            let is_written = self
                .report
                .catalog
                .queries()
                .values()
                .any(|it| it.plan.sink().is_some_and(|sink| sink.topic == *topic));
            for (partition, number) in self.topics[topic].iter().zip(0..) {
                let has_more =
                    partition.expected > 0 || partition.end > query.cursor || is_written && self.expected > 0;
                let fetch = if has_more { Fetch::AtOpenTransaction } else { Fetch::AtEnd };
                for elapsed in [0, u64::MAX] {
                    query.engine.report(
                        input,
                        number,
                        partition.next_offset,
                        fetch,
                        Now { wall: self.options.now, elapsed },
                    );
                }
            }
        }
    }

    fn log_errors(&mut self, index: usize, errors: &[ErrorRecord]) {
        let Running { id, engine, .. } = &self.queries[index];
        if errors.is_empty() || self.processing_log.feeds(engine.plan(), &self.report.catalog) {
            return;
        }
        let timestamp = self.options.now;
        let entries = errors.iter().map(|error| self.processing_log.entry(id, engine.plan(), error, timestamp));
        let topic = self.processing_log.topic.clone();
        for entry in entries.collect::<Vec<_>>() {
            self.append(&topic, Record { timestamp, value: Some(entry.into()), ..Record::default() });
        }
    }

    fn drain(&mut self, index: usize) -> Result<(), TestError> {
        for step in self.queries[index].drain(Now { wall: self.options.now, elapsed: IDLE_MS }, &mut self.registry)? {
            self.log_errors(index, &step.errors);
            let query = &self.queries[index];
            self.report.errors.extend(step.errors.into_iter().map(|error| (query.id.clone(), error)));
            let fields = query.engine.plan().client().map_or(&[][..], |client| &client.fields);
            self.report.output.extend(step.rows.iter().map(|row| render::row(&query.id, row, fields)));
            for mut record in step.records {
                let Some(renderer) = &mut self.queries[index].renderer else { break };
                self.report.output.push(renderer.record(&record, &mut self.registry));
                let topic = renderer.topic().to_owned();
                let query = &mut self.queries[index];
                let is_insert = self.report.catalog.queries().get(&query.id).is_some_and(|it| it.is_insert);
                query.engine.stamp(&mut record, 0, 1, is_insert);
                let record = Record {
                    timestamp: record.timestamp,
                    key: record.key,
                    value: record.value,
                    headers: record.headers,
                    ..Record::default()
                };
                self.queries[index].written.push(self.log.len());
                self.append(&topic, record);
            }
        }
        Ok(())
    }
}

fn needs_server(statement: &Statement) -> SqlError {
    SqlError::new("A test cannot run another script").at(statement.position).hint("Put its statements into this file.")
}
