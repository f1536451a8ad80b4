//! The task of a query on Flink. It compares the query with its [`Record`] and with the job's state, and takes one step
//! towards the query. It may crash between any two steps.
//!
//! | Job in Flink | Step |
//! |---|---|
//! | Unknown, and never accepted | Submit it, unless the query is paused. |
//! | Unknown after it was accepted | Search for its last state, and commit a new id with that. Without any, fail. |
//! | Running | Commit that it was accepted. Stop it with a savepoint if the query is paused or has changed. |
//! | Ended | Commit a new id with the job's last savepoint or checkpoint. Without a savepoint, fail until RESUME. |
//! | Cannot commit a transaction | Cancel it. The next job only drops the transactions from the state. |
//!
//! A job commits the transactions of the state that it restores once more, and fails if their ids have expired
//! (FLINK-39072). An id expires only after its transaction has ended, so nothing is left to commit.
//!
//! An id is replaced only after its job has ended. So a query never has two jobs, even if a request of a former task
//! arrives late.

use std::sync::Arc;

use serde_json::{Map, Value as Json};
use tidelog_connect::SourceOffsets;
use tidelog_connect::builtin::connector::{ConnectorIo, ConnectorTask, Next};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;
use tidelog_spi::contract::{Class, FromConnector, SourceRecord, ToConnector};
use tidelog_sql::flink::Deployment;
use tidelog_sql::plan::StoredError;

use super::api::{Endpoint, Error, Request, Transport, exception_class, has_ended};
use super::gateway::Submission;
use super::search::{self, Kind};
use super::settings::Settings;
use crate::class::QuerySpec;
use crate::committed::Committed;
use crate::flink_record::{Failure, JobName, Record, version};
use crate::status::Report;

const WATCH_INTERVAL: Duration = Duration::from_secs(2);
/// The interval while the job starts or stops.
const CHANGE_INTERVAL: Duration = Duration::from_millis(250);
const STATEMENT_INTERVAL: Duration = Duration::from_millis(50);
/// How often in a row the gateway may reject the script. It also does so while the cluster is unreachable, or if a
/// former task has just submitted the job.
const REJECTIONS_MAX: u32 = 3;
/// Flink caches a job's checkpoints, by default for 3 seconds. After a job's end, they are current after these lookups.
const STALE_LOOKUPS: u32 = 4;
/// The version of a job that drops transactions. No query has it, so the job is stopped as soon as it runs.
const DROPS_TRANSACTIONS: &str = "drops-transactions";
/// The exceptions for an expired transactional id, and for a missing file or directory.
const EXPIRED: &str = ".InvalidPidMappingException";
const MISSING: &str = ".FileNotFoundException";

/// The action that follows a step.
enum Step {
    Wait(Duration),
    Commit(Record),
    Fail(String),
}

#[derive(Debug)]
pub(super) struct Supervisor {
    spec: QuerySpec,
    version: String,
    settings: Settings,
    transport: Arc<dyn Transport>,
    rng: Rng,
    /// Where the first job starts in each input.
    offsets: Vec<Option<Vec<i64>>>,
    record: Option<Record>,
    /// The number of records that were sent, and that the runtime has allowed and committed.
    sent: u64,
    credit: u64,
    committed: u64,
    submission: Option<Submission>,
    /// What the submission lists, unless it is the query's script.
    listing: Option<Kind>,
    rejections: u32,
    /// How often the job was found ended, or missing while the query is paused.
    lookups: u32,
    /// How long the task has waited for what it will commit next.
    waited: Duration,
    /// The id of the request to stop the job.
    stopping: Option<String>,
    /// Why the job does not run, or does not stop.
    problem: Option<String>,
    reported: String,
}

impl ConnectorTask for Supervisor {
    fn step(&mut self, _: &mut dyn ConnectorIo, messages: Vec<ToConnector>, out: &mut Vec<FromConnector>) -> Next {
        for message in messages {
            match message {
                ToConnector::Open { offsets, .. } => match self.open(&offsets) {
                    Ok(()) => out.push(FromConnector::Opened),
                    Err(error) => return fail(format!("cannot read the query's progress: {error}"), out),
                },
                ToConnector::Credit { records, .. } => self.credit = records,
                ToConnector::Committed { through } => self.committed = through,
                ToConnector::Close => {
                    self.close_session();
                    out.push(FromConnector::Closed);
                    return Next::End;
                }
                _ => {}
            }
        }
        if self.committed < self.sent || self.credit <= self.sent {
            return Next::Listen;
        }
        let step = self.advance().unwrap_or_else(|error| {
            self.problem = Some(error.to_string());
            Step::Wait(WATCH_INTERVAL)
        });
        let report = Report { problem: self.problem.clone(), ..Report::default() }.encode();
        if report != self.reported {
            self.reported.clone_from(&report);
            out.extend(self.problem.clone().map(FromConnector::Warning));
            out.push(FromConnector::Progress(report));
        }
        match step {
            Step::Wait(delay) => Next::Look(delay),
            Step::Fail(why) => fail(why, out),
            Step::Commit(record) => {
                let records = vec![SourceRecord::offset_only(Record::partition().into(), record.offset().into())];
                out.push(FromConnector::Batch { first: self.sent, records });
                self.sent += 1;
                self.waited = Duration::ZERO;
                self.record = Some(record);
                Next::Listen
            }
        }
    }
}

fn fail(why: String, out: &mut Vec<FromConnector>) -> Next {
    out.push(FromConnector::Failed { class: Class::Data, why });
    Next::End
}

impl Supervisor {
    pub(super) fn new(spec: QuerySpec, settings: Settings, transport: Arc<dyn Transport>, rng: Rng) -> Self {
        Self {
            version: version(&spec.query),
            offsets: spec.binding.inputs.iter().map(|input| input.offsets.clone()).collect(),
            record: None,
            sent: 0,
            credit: 0,
            committed: 0,
            submission: None,
            listing: None,
            rejections: 0,
            lookups: 0,
            waited: Duration::ZERO,
            stopping: None,
            problem: None,
            reported: String::new(),
            spec,
            settings,
            transport,
            rng,
        }
    }

    fn open(&mut self, offsets: &SourceOffsets) -> Result<(), StoredError> {
        self.record = Record::find(offsets)?;
        // The query has run on the native engine, whose task is fenced by now.
        if let Some(native) = Committed::find(offsets)? {
            let committed = native.topic_ids.iter().zip(&native.progress.inputs);
            let inputs = self.offsets.iter_mut().zip(&self.spec.binding.inputs);
            for ((offsets, bound), (topic_id, positions)) in inputs.zip(committed) {
                // The positions in a deleted topic mean nothing in the one that has replaced it.
                if *topic_id == bound.id.to_string() {
                    *offsets = Some(positions.iter().map(|at| at.offset).collect());
                }
            }
        }
        Ok(())
    }

    /// Gives a record a new job.
    fn new_job(&mut self, record: Record) -> Step {
        let job = format!("{:016x}{:016x}", self.rng.next_u64(), self.rng.next_u64());
        self.lookups = 0;
        self.rejections = 0;
        self.stopping = None;
        self.problem = None;
        Step::Commit(Record { job, ..record })
    }

    fn failure(&self, message: String) -> Failure {
        Failure { message, version: self.version.clone(), restarts: self.spec.binding.restarts }
    }

    fn advance(&mut self) -> Result<Step, Error> {
        let Some(record) = self.record.clone() else { return Ok(self.new_job(Record::default())) };
        // The task's own transactional id must not expire during a wait that a restart would begin again.
        if self.waited >= WATCH_INTERVAL {
            return Ok(Step::Commit(record));
        }
        let is_paused = self.spec.query.is_paused;
        if let Some(Failure { message, version, restarts }) = &record.failure {
            let is_unchanged = !is_paused && *version == self.version && *restarts == self.spec.binding.restarts;
            let cleared = Record { failure: None, ..record.clone() };
            return Ok(if is_unchanged { Step::Fail(message.clone()) } else { Step::Commit(cleared) });
        }
        if self.submission.is_some() {
            return self.continue_submission(record);
        }
        let job = &record.job;
        match (self.job_state(job)?, &record.accepted) {
            (None, Some(_)) => self.search(record, Kind::Checkpoint),
            (None, None) if is_paused => {
                // A former task's submission may still arrive. Flink logs an error for each lookup, so they get rare.
                self.problem = None;
                self.lookups += 1;
                Ok(Step::Wait(Duration(WATCH_INTERVAL.0 << self.lookups.min(16))))
            }
            (None, None) => self.submit(&record),
            (Some(state), _) if has_ended(&state) => self.replace_ended(record, &state),
            (Some(_), None) => {
                let name = Request::of_job(job, "config").text(&*self.transport, "/name")?;
                self.problem = None;
                self.lookups = 0;
                Ok(Step::Commit(Record { accepted: Some(JobName::parse(&name).version.to_owned()), ..record }))
            }
            (Some(state), Some(accepted)) if state == "RUNNING" && (is_paused || *accepted != self.version) => {
                self.stop(job)
            }
            (Some(state), Some(_)) => {
                let cause = if state == "RESTARTING" { self.last_exception(job)? } else { None };
                if !record.drops_transactions && cause.as_ref().is_some_and(|cause| cause.contains(EXPIRED)) {
                    Request::cancel(job).send(&*self.transport)?;
                    return Ok(Step::Wait(CHANGE_INTERVAL));
                }
                self.problem = cause.map(|cause| format!("Flink restarts the job {job}: {cause}"));
                Ok(Step::Wait(if state == "RUNNING" { WATCH_INTERVAL } else { CHANGE_INTERVAL }))
            }
        }
    }

    /// Returns `None` if Flink does not know the job.
    fn job_state(&self, job: &str) -> Result<Option<String>, Error> {
        match Request::of_job(job, "status").text(&*self.transport, "/status") {
            // The HTTP status is 500.
            Err(Error::Refused { cause, .. }) if cause.contains("FlinkJobNotFoundException") => Ok(None),
            result => result.map(Some),
        }
    }

    fn last_exception(&self, job: &str) -> Result<Option<String>, Error> {
        let response = Request::of_job(job, "exceptions?maxExceptions=1").send(&*self.transport)?;
        Ok(response["exceptionHistory"]["entries"][0]["stacktrace"].as_str().map(exception_class))
    }

    fn submit(&mut self, record: &Record) -> Result<Step, Error> {
        let QuerySpec { service, query, binding } = &self.spec;
        let job = query.plan.flink.as_ref().expect("the class has checked the plan");
        let mut deployment = Deployment::default();
        deployment.kafka.clone_from(&self.settings.kafka);
        deployment.registry_url.clone_from(&self.settings.registry_url);
        deployment.group = service.consumer_group(query);
        deployment.offsets.clone_from(&self.offsets);
        deployment.record_bytes = binding.output_limits.map(|limits| limits.record_bytes);
        deployment.ahead_ms = binding.output_limits.map(|limits| limits.after_ms);
        deployment.behind_ms = binding.output_limits.map(|limits| limits.before_ms);
        deployment.drops_transactions = record.drops_transactions;
        let mut properties = Map::new();
        let mut set = |name: &str, value: &str| properties.insert(name.to_owned(), value.into());
        for (name, value) in job.settings() {
            set(name, &value);
        }
        for (name, value) in &self.settings.config {
            set(name, value);
        }
        let version = if record.drops_transactions { DROPS_TRANSACTIONS } else { &self.version };
        let name = JobName { group: &deployment.group, version, cluster_id: &binding.cluster_id };
        set("pipeline.name", &name.text());
        set("$internal.pipeline.job-id", &record.job);
        set("table.dml-sync", "false");
        if let Some(path) = &record.restore {
            set("execution.state-recovery.path", path);
        }
        self.submission = Some(Submission::open(&*self.transport, properties, job.statements(&deployment))?);
        Ok(Step::Wait(Duration::ZERO))
    }

    fn search(&mut self, record: Record, kind: Kind) -> Result<Step, Error> {
        self.problem = Some(format!("Flink no longer knows the job {}, so its state is searched for", record.job));
        self.submission = search::list(&*self.transport, &self.settings, &record.job, kind)?;
        if self.submission.is_none() {
            return self.replace_forgotten(record, kind, Vec::new());
        }
        self.listing = Some(kind);
        Ok(Step::Wait(Duration::ZERO))
    }

    /// Only a user may choose a state that the output could be ahead of.
    fn replace_forgotten(&mut self, record: Record, kind: Kind, mut paths: Vec<String>) -> Result<Step, Error> {
        let forgotten = format!("Flink no longer knows the job {}", record.job);
        let lost = format!("{forgotten}, and no checkpoint of it was found: RESUME searches again");
        let was_stopped = self.spec.query.is_paused || record.accepted.as_ref() != Some(&self.version);
        let next = match (kind, paths.pop(), &record.restore) {
            (Kind::Checkpoint, None, _) => return self.search(record, Kind::Savepoint),
            (Kind::Checkpoint, restore, _) => Record { restore, earlier: paths, ..Record::default() },
            (Kind::Savepoint, Some(path), _) => {
                let message = format!("{forgotten}: RESUME continues from {path}, and repeats any later output");
                let failure = (!was_stopped).then(|| self.failure(message));
                Record { restore: Some(path), failure, ..Record::default() }
            }
            // A paused query would not show the next failure.
            (_, None, _) if self.spec.query.is_paused => return Ok(Step::Fail(lost)),
            (_, None, None) => return Ok(Step::Fail(format!("{lost}, or TERMINATE the query and create it again"))),
            (_, None, Some(path)) if !record.is_lost => {
                let message = format!("{lost}, and otherwise continues from {path}, which repeats the job's output");
                return Ok(Step::Commit(Record { failure: Some(self.failure(message)), is_lost: true, ..record }));
            }
            (_, None, Some(_)) => Record { restore: record.restore, ..Record::default() },
        };
        Ok(self.new_job(next))
    }

    fn continue_submission(&mut self, record: Record) -> Result<Step, Error> {
        let result = self.submission.as_mut().map_or(Ok(true), |submission| submission.advance(&*self.transport));
        if result == Ok(false) {
            if self.listing.is_some() {
                self.waited.0 += STATEMENT_INTERVAL.0;
            }
            return Ok(Step::Wait(STATEMENT_INTERVAL));
        }
        let rows = self.close_session().and_then(|submission| submission.rows).unwrap_or_default();
        let is_missing = matches!(&result, Err(Error::Refused { cause, .. }) if cause.contains(MISSING));
        if let Some(kind) = self.listing.take()
            && (result.is_ok() || is_missing)
        {
            return self.replace_forgotten(record, kind, rows);
        }
        if let Err(Error::Refused { cause, .. }) = &result {
            self.rejections += 1;
            if self.rejections >= REJECTIONS_MAX {
                return Ok(Step::Fail(format!(
                    "Flink has rejected the script ({cause}): fix that, and RESUME the query"
                )));
            }
        }
        result.map(|_| Step::Wait(CHANGE_INTERVAL))
    }

    fn close_session(&mut self) -> Option<Submission> {
        self.submission.take().inspect(|submission| submission.close(&*self.transport))
    }

    /// The savepoint is later read from the finished job, which a task can also do after a crash.
    fn stop(&mut self, job: &str) -> Result<Step, Error> {
        let Some(request) = self.stopping.take() else {
            self.stopping = Some(Request::stop(job).text(&*self.transport, "/request-id")?);
            return Ok(Step::Wait(CHANGE_INTERVAL));
        };
        let response = Request::of_job(job, &format!("savepoints/{request}")).send(&*self.transport)?;
        if let Some(trace) = response["operation"]["failure-cause"]["stack-trace"].as_str() {
            self.problem = Some(format!("cannot stop the job {job} with a savepoint yet: {}", exception_class(trace)));
            return Ok(Step::Wait(WATCH_INTERVAL));
        }
        self.stopping = Some(request);
        Ok(Step::Wait(CHANGE_INTERVAL))
    }

    fn replace_ended(&mut self, mut record: Record, state: &str) -> Result<Step, Error> {
        let job = &record.job;
        let checkpoints = Request::of_job(job, "checkpoints").send(&*self.transport);
        let latest = match checkpoints {
            Ok(mut checkpoints) if checkpoints["latest"].is_object() => checkpoints["latest"].take(),
            Ok(_) => return Err(Error::Unexpected(Endpoint::Rest.name())),
            // A job that has failed to initialize has no statistics.
            Err(Error::Refused { status: 404, cause, .. }) if cause.contains("not been enabled") => Json::Null,
            Err(error) => return Err(error),
        };
        let has_savepoint = state == "FINISHED" && final_savepoint(&latest).is_some();
        self.lookups += 1;
        if !has_savepoint && self.lookups <= STALE_LOOKUPS {
            self.waited = WATCH_INTERVAL;
            return Ok(Step::Wait(WATCH_INTERVAL));
        }
        let latest = last_state(&latest);
        if latest.as_ref().is_some_and(|path| path.starts_with('<')) || state == "FINISHED" && !has_savepoint {
            return Ok(Step::Fail(format!(
                "the job {job} has ended, and Flink has kept no state of it: set execution.checkpointing.dir, \
                TERMINATE the query and create it again"
            )));
        }
        let cause = if has_savepoint { None } else { self.last_exception(job)? }.unwrap_or_default();
        if state == "FAILED" && latest.is_none() && cause.contains(MISSING) && !record.earlier.is_empty() {
            let restore = record.earlier.pop();
            return Ok(self.new_job(Record { restore, earlier: record.earlier, ..Record::default() }));
        }
        let drops_transactions = !record.drops_transactions && cause.contains(EXPIRED);
        let what = match state {
            _ if has_savepoint || drops_transactions => None,
            "FAILED" => Some(format!("has failed ({cause})")),
            _ => Some("was canceled in Flink".to_owned()),
        };
        let mut failure =
            what.map(|what| self.failure(format!("the job {job} {what}: RESUME continues from its last checkpoint")));
        if let (Some(failure), Some(accepted), false) = (&mut failure, record.accepted, record.drops_transactions) {
            failure.version = accepted;
        }
        let earlier = if latest.is_none() { record.earlier } else { Vec::new() };
        let restore = latest.or(record.restore);
        Ok(self.new_job(Record { restore, earlier, failure, drops_transactions, ..Record::default() }))
    }
}

/// A savepoint commits a job's output only if it stops the job.
fn final_savepoint(latest: &Json) -> Option<&Json> {
    latest.get("savepoint").filter(|savepoint| savepoint["checkpoint_type"] == "SYNC_SAVEPOINT")
}

/// Returns the path of the last state up to which a job may have committed its output. Flink writes a text in angle
/// brackets for a checkpoint that was only in memory.
fn last_state(latest: &Json) -> Option<String> {
    let all = [&latest["restored"], &latest["completed"]].into_iter().chain(final_savepoint(latest));
    let newest = all.filter(|state| state.is_object()).max_by_key(|state| state["id"].as_u64())?;
    Some(newest["external_path"].as_str().unwrap_or("<none>").to_owned())
}
