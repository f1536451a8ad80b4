//! The task and the sweep of queries on Flink, against a scripted cluster. `node/e2e/flink` has a real one.

mod cluster;

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::json;
use tidelog_config::Reader;
use tidelog_connect::builtin::{Connector, ConnectorClass as _, ConnectorIo, File};
use tidelog_connect::shared::SharedState;
use tidelog_connect::{Settings, SourceOffsets};
use tidelog_protocol::id::TopicId;
use tidelog_rest::HttpClient;
use tidelog_spi::contract::{FromConnector, ToConnector};
use tidelog_sql::catalog::{Edit, Query};
use tidelog_sql::testing;
use tidelog_sql_connect::flink::{self, SweepStep, Transport as _};
use tidelog_sql_connect::{Binding, Cluster, Committed, Service};

use self::cluster::Flink;

const URLS: [(&str, &str); 2] =
    [("tidelog.flink.url", "http://flink:8083"), ("tidelog.flink.rest.url", "http://flink")];
/// Enough for any change of a query.
const STEPS: usize = 36;

struct NoIo;

impl ConnectorIo for NoIo {
    fn file(&mut self) -> &mut dyn File {
        unreachable!("the task has no file")
    }

    fn web(&mut self) -> &mut dyn HttpClient {
        unreachable!("the task has a transport")
    }
}

fn query(parallelism: u32) -> Query {
    let script = format!(
        "CREATE STREAM a (v INT) WITH (KAFKA_TOPIC='a', VALUE_FORMAT='JSON'); SET 'tidelog.engine'='flink';
        SET 'tidelog.flink.parallelism'='{parallelism}'; CREATE STREAM b AS SELECT v FROM a;"
    );
    testing::run(&script, "", testing::Options::default()).unwrap().catalog.queries()["CSAS_B_0"].clone()
}

fn read_settings(more: &[(&str, &str)]) -> Result<flink::Settings, String> {
    let reader = Reader::new(URLS.iter().chain(more).copied());
    reader.finish_some(flink::Settings::read(&reader)).map_err(|errors| errors.to_string())
}

/// The runtime of one query.
struct Worker {
    flink: Arc<Flink>,
    settings: flink::Settings,
    query: Query,
    /// The Kafka cluster of the query. Sweeps are those of `own`.
    cluster_id: &'static str,
    restarts: u32,
    offsets: SourceOffsets,
    task: Option<Connector>,
    inbox: Vec<ToConnector>,
    attempts: u64,
    steps: usize,
    /// The step after which the task crashes, and whether its offset commits before.
    crash: Option<(usize, bool)>,
    failure: Option<String>,
    progress: String,
}

impl Worker {
    fn new() -> Self {
        Self {
            flink: Arc::default(),
            settings: read_settings(&[]).unwrap(),
            query: query(1),
            cluster_id: "own",
            restarts: 0,
            offsets: Vec::new(),
            task: None,
            inbox: Vec::new(),
            attempts: 0,
            steps: 0,
            crash: None,
            failure: None,
            progress: String::new(),
        }
    }

    fn launch(&mut self) -> Connector {
        let mut binding = json!(Binding::default());
        binding["inputs"] = json!([{ "id": "1", "offsets": [5, 6] }]);
        binding["output_partitions"] = json!(2);
        binding["cluster_id"] = json!(self.cluster_id);
        binding["restarts"] = json!(self.restarts);
        let mut settings = Settings::default();
        settings.set("sql.service.id", "s");
        settings.set("sql.query", &Edit::Query(String::new(), Some(Box::new(self.query.clone()))).encode().1.unwrap());
        settings.set("sql.binding", &BASE64_STANDARD.encode(binding.to_string()));
        self.attempts += 1;
        let credit = ToConnector::Credit { records: 1_000, bytes: 1_000_000 };
        self.inbox = vec![ToConnector::Open { offsets: self.offsets.clone(), is_exactly_once: true }, credit];
        flink::class(self.settings.clone(), self.flink.clone(), self.attempts).configure(&settings).unwrap().start()
    }

    fn step(&mut self) {
        let mut task = self.task.take().unwrap_or_else(|| self.launch());
        let mut out = Vec::new();
        task.step(&mut NoIo, std::mem::take(&mut self.inbox), &mut out);
        self.steps += 1;
        let crash = self.crash.filter(|(step, _)| *step == self.steps);
        for message in out {
            match message {
                FromConnector::Batch { first, records } if crash.is_none_or(|(_, commits)| commits) => {
                    self.offsets.retain(|(partition, _)| *partition != *records[0].source);
                    self.offsets.push(((*records[0].source).clone(), records[0].offset.as_deref().unwrap().clone()));
                    self.inbox.push(ToConnector::Committed { through: first + 1 });
                }
                FromConnector::Failed { why, .. } => self.failure = Some(why),
                FromConnector::Progress(text) => self.progress = text,
                _ => {}
            }
        }
        self.task = crash.is_none().then_some(task);
        let mut flink = self.flink.state();
        flink.tick();
        assert!(flink.running().len() <= 1, "two jobs run after step {}", self.steps);
        assert!(flink.output.iter().copied().eq(0..flink.output.len() as u64), "{:?}", flink.output);
    }

    /// Starts a task with the current query, and returns the parallelism of the job that runs after some steps.
    fn run(&mut self, steps: usize) -> Option<String> {
        self.task = None;
        self.failure = None;
        for _ in 0..steps {
            if self.failure.is_none() {
                self.step();
            }
        }
        self.flink.state().running().first().map(|job| job.properties["parallelism.default"].as_str().unwrap().into())
    }

    fn start_pause_and_rescale(&mut self) {
        assert_eq!(self.run(STEPS).as_deref(), Some("1"));
        self.query.is_paused = true;
        assert_eq!(self.run(STEPS), None);
        self.query = query(3);
        assert_eq!(self.run(STEPS).as_deref(), Some("3"));
        self.query = query(2);
        assert_eq!(self.run(STEPS).as_deref(), Some("2"));
        assert_eq!((self.flink.state().jobs.len(), &self.failure), (3, &None));
    }

    fn first_statement(&mut self) -> String {
        self.run(STEPS);
        self.flink.state().running()[0].statements[0].clone()
    }

    /// Sweeps with a catalog of these queries, and returns the last step.
    fn sweep(&self, service: &str, next_query: u64, queries: &[&Query]) -> SweepStep {
        let edits = queries.iter().map(|query| Edit::Query(query.id.clone(), Some(Box::new((*query).clone()))));
        let encoded = edits.chain([Edit::NextQuery(next_query)]).map(|edit| edit.encode());
        let records = encoded.map(|(key, value)| (key, json!(value).to_string().into())).collect();
        let mut cluster = Cluster::new(Service::new(service).unwrap());
        cluster.update(SharedState { version: 1, records, ..SharedState::default() }).unwrap();
        let mut sweep = cluster.sweep("own".to_owned());
        let mut result = None;
        loop {
            match sweep.next(result.take()) {
                SweepStep::Send(request) => result = Some(self.flink.send(&request)),
                SweepStep::Wait(_) => self.flink.state().tick(),
                last => return last,
            }
        }
    }

    /// Returns the state that fits the output.
    fn forget_jobs(&self) -> u64 {
        let mut flink = self.flink.state();
        flink.jobs.clear();
        flink.output.len() as u64
    }

    fn states(&self) -> Vec<&'static str> {
        self.flink.state().jobs.values().map(|job| job.state).collect()
    }
}

#[test]
fn a_crash_at_any_step_loses_and_repeats_no_output() {
    // Later in each phase, the task only watches its job.
    for step in (1..=4 * STEPS).filter(|step| step % STEPS < 24) {
        for commits in [false, true] {
            Worker { crash: Some((step, commits)), ..Worker::new() }.start_pause_and_rescale();
        }
    }
}

#[test]
fn any_lost_response_loses_and_repeats_no_output() {
    let mut calm = Worker::new();
    calm.start_pause_and_rescale();
    for request in 1..=calm.flink.state().requests {
        let mut worker = Worker::new();
        worker.flink.state().lost = Some(request);
        worker.start_pause_and_rescale();
    }
}

#[test]
fn a_change_during_a_submission_also_applies_to_that_job() {
    for steps in 1..STEPS / 2 {
        let mut worker = Worker::new();
        worker.run(steps);
        worker.query = query(3);
        assert_eq!(worker.run(STEPS).as_deref(), Some("3"), "after {steps} steps");
        let mut worker = Worker::new();
        worker.run(steps);
        worker.query.is_paused = true;
        assert_eq!(worker.run(STEPS), None, "after {steps} steps");
    }
}

#[test]
fn a_failed_job_fails_the_query_until_it_is_resumed() {
    for (state, cause) in
        [("FAILED", "has failed (IOException, whose message is in Flink's log)"), ("CANCELED", "was canceled")]
    {
        let mut worker = Worker::new();
        worker.run(STEPS);
        worker.flink.state().running()[0].state = state;
        for _ in 0..2 {
            assert_eq!(worker.run(STEPS), None);
            assert!(worker.failure.as_ref().unwrap().contains(cause), "{:?}", worker.failure);
        }
        worker.restarts += 1;
        assert_eq!(worker.run(STEPS).as_deref(), Some("1"));
    }
}

#[test]
fn a_query_resumes_after_its_transactional_ids_have_expired() {
    for step in 0..2 * STEPS {
        let mut worker = Worker::new();
        worker.run(STEPS);
        worker.query.is_paused = true;
        worker.run(STEPS);
        let paused_at = worker.flink.state().output.len();
        worker.flink.state().expired.push(paused_at as u64);
        worker.query.is_paused = false;
        worker.crash = Some((worker.steps + step, step % 2 == 0));
        assert_eq!((worker.run(3 * STEPS).as_deref(), &worker.failure), (Some("1"), &None), "crash at {step}");
        assert!(worker.flink.state().output.len() > paused_at);
    }
}

#[test]
fn a_forgotten_job_continues_from_its_last_complete_checkpoint() {
    for step in 0..2 * STEPS {
        let mut worker = Worker::new();
        worker.run(STEPS);
        let last = worker.forget_jobs();
        worker.flink.state().checkpoints = vec![last - 1, last, last + 1];
        worker.crash = Some((worker.steps + step, step % 2 == 0));
        assert_eq!((worker.run(3 * STEPS).as_deref(), &worker.failure), (Some("1"), &None), "crash at {step}");
    }
}

#[test]
fn a_forgotten_job_continues_from_a_savepoint_by_itself_only_if_it_was_to_stop() {
    for parallelism in [1, 2] {
        let mut worker = Worker::new();
        worker.run(STEPS);
        let last = worker.forget_jobs();
        worker.flink.state().savepoints = vec![1, last];
        worker.query = query(parallelism);
        assert_eq!(worker.run(STEPS).is_some(), parallelism == 2);
        assert!(worker.failure.as_ref().is_none_or(|why| why.contains(&format!("continues from file:/{last},"))));
        worker.restarts += 1;
        assert_eq!(worker.run(STEPS), Some(parallelism.to_string()));
    }
}

#[test]
fn a_forgotten_job_without_state_starts_again_from_its_savepoint_only_after_a_failure() {
    let mut worker = Worker::new();
    worker.run(STEPS);
    worker.query = query(2);
    worker.run(STEPS);
    let start = worker.flink.state().running()[0].properties["execution.state-recovery.path"].to_string();
    worker.forget_jobs();
    for _ in 0..2 {
        assert_eq!(worker.run(STEPS), None);
        assert!(worker.failure.as_ref().unwrap().contains("which repeats the job's output"), "{:?}", worker.failure);
    }
    worker.query.is_paused = true;
    worker.run(STEPS);
    assert!(worker.failure.is_some());
    worker.query.is_paused = false;
    worker.flink.state().output.truncate(start[7..start.len() - 1].parse().unwrap());
    worker.restarts += 1;
    assert_eq!(worker.run(STEPS).as_deref(), Some("2"));
}

#[test]
fn a_forgotten_job_never_starts_again_from_empty_state() {
    let mut worker = Worker::new();
    worker.run(STEPS);
    let jobs = std::mem::take(&mut worker.flink.state().jobs);
    worker.restarts += 1;
    assert_eq!(worker.run(STEPS), None);
    assert!(worker.failure.as_ref().unwrap().contains("no longer knows the job"));
    worker.flink.state().jobs = jobs;
    assert_eq!((worker.run(STEPS).as_deref(), &worker.failure), (Some("1"), &None));
}

#[test]
fn a_rejected_script_fails_the_query_with_the_innermost_cause() {
    let mut worker = Worker::new();
    worker.flink.state().rejects_scripts = true;
    worker.run(STEPS);
    assert!(worker.failure.unwrap().contains("script (ValidationException: Could not find any factory)"));
}

#[test]
fn a_failed_savepoint_is_reported_and_repeated() {
    let mut worker = Worker::new();
    worker.run(STEPS);
    worker.flink.state().fails_savepoints = true;
    worker.query.is_paused = true;
    assert!(worker.run(STEPS).is_some());
    assert!(
        worker.progress.ends_with("with a savepoint yet: IOException, whose message is in Flink's log"),
        "{}",
        worker.progress
    );
    worker.flink.state().fails_savepoints = false;
    (0..STEPS).for_each(|_| worker.step());
    assert_eq!(worker.states(), ["FINISHED"]);
    assert!(worker.progress.ends_with('}'), "{}", worker.progress);
}

#[test]
fn a_job_starts_where_the_query_was_created_or_the_native_engine_has_stopped() {
    assert!(Worker::new().first_statement().contains("'partition:0,offset:5;partition:1,offset:6'"));
    let mut native = json!(Committed::default());
    native["progress"]["inputs"] = json!([[{"offset": 70, "stream_time": 0}, {"offset": 80, "stream_time": 0}]]);
    // The query is bound to topic 1, so topic 2 is a deleted one with the same name.
    for (topic_id, first, second) in [(1_u128, 70, 80), (2, 5, 6)] {
        native["topic_ids"] = json!([TopicId(topic_id.to_be_bytes()).to_string()]);
        let offset = [("state".to_owned(), json!(native.to_string()))].into();
        let mut worker =
            Worker { offsets: vec![([("engine".to_owned(), json!("native"))].into(), offset)], ..Worker::new() };
        let expected = format!("'partition:0,offset:{first};partition:1,offset:{second}'");
        assert!(worker.first_statement().contains(&expected), "topic {topic_id}");
    }
}

#[test]
fn a_sweep_stops_only_the_jobs_of_terminated_queries() {
    let mut worker = Worker::new();
    worker.run(STEPS);
    for (service, next_query, queries) in [("s", 1, &[&worker.query][..]), ("s", 0, &[]), ("other", 1, &[])] {
        assert_eq!((worker.sweep(service, next_query, queries), worker.states()), (SweepStep::Done, vec!["RUNNING"]));
    }
    assert_eq!((worker.sweep("s", 1, &[]), worker.states()), (SweepStep::Done, vec!["FINISHED"]));
}

#[test]
fn a_sweep_ignores_the_jobs_of_other_kafka_clusters() {
    let mut worker = Worker { cluster_id: "other", ..Worker::new() };
    worker.run(STEPS);
    assert_eq!((worker.sweep("s", 1, &[]), worker.states()), (SweepStep::Done, vec!["RUNNING"]));
}

#[test]
fn a_sweep_cancels_a_job_that_cannot_take_a_savepoint() {
    let mut worker = Worker::new();
    worker.run(STEPS);
    worker.flink.state().fails_savepoints = true;
    assert_eq!((worker.sweep("s", 1, &[]), worker.states()), (SweepStep::Done, vec!["CANCELED"]));
}

#[test]
fn scripts_refer_to_secrets_and_never_hold_them() {
    // The passwords in the ConfigDefs of Kafka 4.3's producer, consumer and admin client.
    let names = "sasl.jaas.config sasl.oauthbearer.assertion.private.key.passphrase \
        sasl.oauthbearer.client.credentials.client.secret ssl.key.password ssl.keystore.certificate.chain \
        ssl.keystore.key ssl.keystore.password ssl.truststore.certificates ssl.truststore.password";
    let passwords = names.split(' ').map(|name| (name, "hunter2"));
    for (name, value) in passwords.chain([("sasl.oauthbearer.token.endpoint.url", "https://a:hunter2@b/token")]) {
        for prefix in ["kafka.", "kafka.producer.", "config.properties."] {
            let error = read_settings(&[(&format!("tidelog.flink.{prefix}{name}"), value)]).unwrap_err();
            assert!(error.contains(" script") && !error.contains("hunter2"), "{error}");
        }
        let key = format!("tidelog.flink.kafka.{name}");
        read_settings(&[(&key, "${env:NAME}")]).unwrap();
        let settings = read_settings(&[(&key, "secret"), ("tidelog.flink.secrets.file", "/s")]).unwrap();
        assert!(Worker { settings, ..Worker::new() }.first_statement().contains(&format!("'${{file:/s:{name}}}'")));
    }
    read_settings(&[("tidelog.flink.kafka.sasl.oauthbearer.token.endpoint.url", "https://b/token")]).unwrap();
    let login = [
        ("tidelog.flink.sasl.username", "o'flink"),
        ("tidelog.flink.kafka.sasl.mechanism", "SCRAM-SHA-256"),
        ("tidelog.flink.secrets.file", "/etc/secrets"),
    ];
    assert!(read_settings(&login[..2]).unwrap_err().contains("tidelog.flink.secrets.file is missing"));
    let statement = Worker { settings: read_settings(&login).unwrap(), ..Worker::new() }.first_statement();
    assert!(
        statement.contains(r#"username="o''flink" password="${file:/etc/secrets:sasl.password}";'"#),
        "{statement}"
    );
}
