//! Surveys the database regularly: repairs the publication, schedules snapshots of the rows that the stream has missed,
//! and keeps the warnings in the task's status current.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use tidelog_connectors_common::status;
use tidelog_postgres_client::Connection;
use tidelog_sdk::{Error, ErrorClass, Result};

use super::audit::MissingTables;
use super::coverage::{Coverage, Differences, hash};
use super::publication::{self, Repair};
use super::session::scalar;
use super::tables::{Survey, TableRow};
use super::{alterations, audit, hiding, slot};
use crate::pgoutput::Relation;
use crate::progress::View;
use crate::settings::Settings;
use crate::state::{Request, State};

const INTERVAL_MIN: Duration = Duration::from_secs(5);
const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The stream pauses during a survey, so the interval is this multiple of a survey's duration.
const INTERVAL_FACTOR: u32 = 25;
const REPAIR_RETRY_INTERVAL: Duration = Duration::from_secs(30);

pub(super) struct Monitor<'a> {
    settings: &'a Settings,
    pub survey: Survey,
    /// The transactions that the survey sees for certain.
    view: Option<View>,
    coverage: Coverage,
    /// The audit's findings. `None` before the first check.
    audit: Option<Vec<String>>,
    server_findings: Vec<String>,
    /// Whether the last survey has failed, other than by waiting for a lock.
    has_failed: bool,
    /// The repairs that have failed, by statement.
    failures: BTreeMap<String, Failure>,
    missing: MissingTables,
    pub due_at: Instant,
}

struct Failure {
    error: String,
    retry_at: Instant,
    /// Whether a table stays out of the publication until an operator acts.
    blocks_table: bool,
}

impl<'a> Monitor<'a> {
    /// Without a stored coverage, the topics are assumed to have the tables of the survey.
    pub(super) fn new(settings: &'a Settings, survey: Survey, state: &State) -> Self {
        let coverage = state.tables.as_deref().and_then(Coverage::decode);
        Self {
            settings,
            coverage: coverage.unwrap_or_else(|| Coverage::of(&survey, settings)),
            survey,
            view: None,
            audit: None,
            server_findings: Vec::new(),
            has_failed: false,
            failures: BTreeMap::new(),
            missing: MissingTables::default(),
            due_at: Instant::now(),
        }
    }

    pub(super) fn check(&mut self, connection: &mut Connection, state: &mut State) -> Result<()> {
        let started = Instant::now();
        let view = View::read(connection)?;
        // The catalog's functions wait for a table that a migration has locked. The next check then catches up.
        connection.query("SET lock_timeout = '200ms'")?;
        let survey = self.read_and_repair(connection);
        connection.query("RESET lock_timeout")?;
        self.server_findings = slot::findings(connection, self.settings)?;
        let had_failed = std::mem::take(&mut self.has_failed);
        let mut has_changed = self.audit.is_none();
        match survey {
            Ok(survey) if survey.publication.is_none() => {
                return Err(Error::retriable(format!("publication {} was dropped", self.settings.publication.name)));
            }
            Ok(survey) => {
                has_changed |= survey != self.survey || self.view.is_none();
                self.survey = survey;
                self.view = Some(view);
                let refusal = self.failures.values().find(|failure| failure.blocks_table);
                self.missing.check(&self.survey, self.settings, refusal.map(|failure| failure.error.as_str()))?;
            }
            Err(error) if error.class() == ErrorClass::Retriable => {}
            // Those functions also fail if a table is dropped while they run.
            Err(error) => {
                self.has_failed = true;
                if had_failed {
                    self.server_findings.push(format!("cannot check the captured tables: {error}"));
                }
            }
        }
        if has_changed {
            hiding::check(&self.survey, self.settings, state)?;
            self.audit = Some(audit::findings(&self.survey, self.settings)?);
            // The survey from the start of the attempt can be older than the coverage.
            if self.view.is_some() {
                self.update_coverage(connection, state)?;
            }
        }
        self.show(state);
        self.due_at = Instant::now() + (started.elapsed() * INTERVAL_FACTOR).clamp(INTERVAL_MIN, INTERVAL_MAX);
        Ok(())
    }

    /// Makes sure that the survey sees a transaction, unless it shows the `described` table under the topic of the
    /// table with the given id. Changes of a new table wait for its snapshot, and columns need their former names.
    pub(super) fn catch_up(
        &mut self,
        connection: &mut Connection,
        state: &mut State,
        described: Option<(&Relation, u32)>,
        xid: u32,
        tick: &mut dyn FnMut() -> Result<()>,
    ) -> Result<()> {
        let is_shown = |monitor: &Self| described.is_some_and(|(relation, parent)| monitor.shows(relation, parent));
        while self.view.as_ref().is_none_or(|view| !view.sees(xid) && !is_shown(self)) {
            let before = self.view.take();
            self.check(connection, state)?;
            // Only a survey that has waited for a lock is repeated.
            if self.view.is_some() || self.has_failed {
                break;
            }
            self.view = before;
            tick()?;
        }
        Ok(())
    }

    fn shows(&self, relation: &Relation, parent: u32) -> bool {
        self.survey.table(relation.oid).is_some_and(|table| {
            table.schema == relation.schema
                && table.name == relation.name
                && self.survey.published_as(table).is_some_and(|published| published.oid == parent)
                && relation.columns.iter().all(|column| table.columns.contains(&column.name))
        })
    }

    fn read_and_repair(&mut self, connection: &mut Connection) -> Result<Survey> {
        let survey = Survey::read(connection, self.settings)?;
        let mut earlier = std::mem::take(&mut self.failures);
        let mut is_blocked = false;
        let mut run = |connection: &mut Connection, repair: &Repair| {
            let failure = match earlier.remove(repair.statement()) {
                Some(failure) if Instant::now() < failure.retry_at => failure,
                // The stream waits for at most one lock timeout in each check.
                _ if is_blocked => return Ok(false),
                _ => {
                    let Err(error) = repair.run(connection) else { return Ok(true) };
                    is_blocked = error.class() == ErrorClass::Retriable;
                    let retry_at = Instant::now() + REPAIR_RETRY_INTERVAL;
                    Failure { error: error.to_string(), retry_at, blocks_table: !is_blocked && repair.adds_table() }
                }
            };
            self.failures.insert(repair.statement().to_owned(), failure);
            Ok(false)
        };
        publication::repair(connection, self.settings, survey, &mut run)
    }

    fn update_coverage(&mut self, connection: &mut Connection, state: &mut State) -> Result<()> {
        let survey = &self.survey;
        let mut differences = self.coverage.compare(survey, self.settings);
        std::mem::take(&mut differences.incidents).into_iter().for_each(status::report);
        state.requests.retain(|request| survey.table(request.oid).is_some_and(|it| survey.captured_as(it).is_some()));
        // The change of a table may have removed the cause. A blocking snapshot would repeat its other rows each time.
        for request in state.requests.iter_mut().filter(|request| !request.is_blocking) {
            request.error = None;
        }
        let mut needs = alterations::losses(connection, survey, self.settings, &differences, state)?;
        needs.extend(alterations::update_shapes(survey, self.settings, state)?);
        let mut by_target: BTreeMap<u32, (&TableRow, Vec<&TableRow>)> = BTreeMap::new();
        for &(leaf, target) in &differences.unread {
            by_target.entry(target.oid).or_insert((target, Vec::new())).1.push(leaf);
        }
        for (target, leaves) in by_target.into_values() {
            for mut request in self.requests(connection, &differences, target, leaves)? {
                // The stream has deletes of the rows that the topic has from before.
                request.is_exact &= !differences.departed.contains(&hash(&target.qualified()));
                state.requests.retain(|other| other.oid != request.oid || other.filter.is_some());
                state.requests.push(request);
            }
        }
        for need in needs {
            need.request(survey, self.settings, state)?;
        }
        self.coverage = Coverage::of(survey, self.settings);
        state.tables = Some(self.coverage.encode());
        Ok(())
    }

    /// Returns the snapshots that add the rows of `leaves` to the topic of `target`.
    fn requests(
        &self,
        connection: &mut Connection,
        differences: &Differences<'_>,
        target: &TableRow,
        leaves: Vec<&TableRow>,
    ) -> Result<Vec<Request>> {
        let snapshot = &self.settings.snapshot;
        let name = target.qualified();
        let is_wanted = snapshot.allows(&name)?;
        let is_new_topic = !differences.was_captured(target);
        if !is_wanted && is_new_topic && differences.has_new_selection {
            return Ok(Vec::new());
        }
        // The patterns that hide a table's columns may not match its new name.
        let may_expose = self.settings.format.hides_columns() && leaves.iter().any(|it| differences.is_renamed(it));
        let mut oids = Vec::new();
        for leaf in leaves {
            if !is_empty(connection, leaf)? {
                oids.push(leaf.oid);
            }
        }
        if !oids.is_empty() && (is_new_topic || snapshot.queries.contains_key(&name)) {
            oids = vec![target.oid];
        }
        let needs_signal = !is_wanted || may_expose;
        // If the topic has rows of an earlier table, a truncate takes the place of this request where it may.
        let request = |oid| Request { oid, is_new: true, needs_signal, is_exact: !needs_signal, ..Request::default() };
        Ok(oids.into_iter().map(request).collect())
    }

    /// Shows the latest findings, and the snapshots that cannot proceed.
    pub(super) fn show(&self, state: &State) {
        let name = |request: &Request| self.survey.table(request.oid).map(TableRow::qualified);
        let mut findings = self.audit.clone().unwrap_or_default();
        findings.extend(self.failures.values().map(|failure| failure.error.clone()));
        let held = status::list(state.requests.iter().filter(|request| request.needs_signal).filter_map(name));
        if !held.is_empty() {
            findings.push(format!(
                "the topics lack the earlier rows of {held}: send an execute-snapshot signal, or stop-snapshot to \
                 do without them"
            ));
        }
        for request in &state.requests {
            if let Some((name, error)) = name(request).zip(request.error.as_ref()) {
                findings.push(format!("the snapshot of {name} has failed: {error}. Send another signal"));
            }
        }
        findings.extend_from_slice(&self.server_findings);
        status::set_warnings(findings);
    }
}

/// Returns whether a table has not even uncommitted rows. One that is locked may have some.
fn is_empty(connection: &mut Connection, table: &TableRow) -> Result<bool> {
    let sql = format!("SET LOCAL lock_timeout = '200ms'; SELECT pg_relation_size({}::oid)", table.oid);
    match scalar(connection, &sql) {
        Err(error) if error.class() == ErrorClass::Retriable => Ok(false),
        size => Ok(size?.as_deref() == Some("0")),
    }
}
