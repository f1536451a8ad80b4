//! What a worker does when it is given orders: who is told to stop, and who may begin.

use bytes::Bytes;
use serde_json::{Value as Json, json};
use tidelog_config::providers::{ProviderValues, Reference};
use tidelog_connect::{FromTask, RestRequest, State, TaskId, TaskMetrics, ToTask, WorkerEffect, WorkerInput};
use tidelog_protocol::time::Duration;

use crate::support::worker::World;

fn sink(tasks: u32) -> Json {
    json!({ "connector.class": "FileStreamSink", "file": "out", "topics": "t", "tasks.max": tasks })
}

#[test]
fn tasks_of_a_new_configuration_begin_when_all_of_the_old_one_have_ended() {
    let mut world = World::new();
    assert_eq!(world.ask("PUT", "/connectors/s/config", &sink(2)).code, 201);
    assert_eq!(world.moves(), (vec!["s-0".to_owned(), "s-1".to_owned()], vec![]));
    assert_eq!(world.ask("PUT", "/connectors/s/config", &sink(2)).code, 200);
    assert_eq!(world.moves(), (vec![], vec![]), "the same changes nothing");
    assert_eq!(world.ask("PUT", "/connectors/s/config", &sink(1)).code, 200);
    assert_eq!(world.moves(), (vec![], vec![("s-0".to_owned(), false), ("s-1".to_owned(), true)]));
    world.stopped("s", 0);
    assert_eq!(world.moves(), (vec![], vec![]));
    world.stopped("s", 1);
    assert_eq!(world.moves(), (vec!["s-0".to_owned()], vec![]));
    let mut other = sink(1);
    other["topics"] = json!("other");
    assert_eq!(world.ask("PUT", "/connectors/s/config", &other).code, 200);
    assert_eq!(
        world.moves(),
        (vec![], vec![("s-0".to_owned(), true)]),
        "under its name the next would have its partitions"
    );
}

#[test]
fn one_task_begins_again_and_its_neighbours_go_on() {
    let mut world = World::new();
    world.ask("PUT", "/connectors/s/config", &sink(2));
    assert_eq!(world.ask("POST", "/connectors/s/tasks/1/restart", &Json::Null).code, 204);
    assert_eq!(world.moves(), (vec![], vec![("s-1".to_owned(), false)]));
    world.stopped("s", 1);
    assert_eq!(world.moves(), (vec!["s-1".to_owned()], vec![]));
    assert_eq!(world.ask("POST", "/connectors/s/tasks/2/restart", &Json::Null).code, 404);
}

#[test]
fn a_source_that_ends_before_its_positions_are_durable_is_followed_once_they_are() {
    let mut world = World::new();
    let source = json!({ "connector.class": "FileStreamSource", "file": "in", "topic": "t" });
    world.step(WorkerInput::Saved(Ok(())));
    world.ask("PUT", "/connectors/s/config", &source);
    let task = TaskId { connector: "s".to_owned(), nth: 0 };
    let positions = vec![([("filename".to_owned(), json!("in"))].into(), [("position".to_owned(), json!(7))].into())];
    world.step(WorkerInput::Task(task.clone(), FromTask::Save { attempt: 1, through: 3, positions }));
    world.ask("POST", "/connectors/s/tasks/0/restart", &Json::Null);
    world.stopped("s", 0);
    assert_eq!(world.moves(), (vec![], vec![]));
    world.step(WorkerInput::Saved(Err("the disk is full".to_owned())));
    assert_eq!(world.moves(), (vec![], vec![]));
    world.now.mono = world.now.mono + Duration::from_secs(1);
    world.step(WorkerInput::Wake);
    world.step(WorkerInput::Saved(Ok(())));
    assert_eq!(world.moves(), (vec!["s-0".to_owned()], vec![]));
    let started = world.effects.iter().skip_while(|effect| !matches!(effect, WorkerEffect::Start(_)));
    assert!(!started.into_iter().any(|effect| matches!(effect, WorkerEffect::Task(_, ToTask::Saved { .. }))));
}

#[test]
fn a_connector_that_is_made_paused_stays_so_until_it_is_resumed() {
    let mut world = World::new();
    let body = json!({ "name": " a/b ", "config": sink(1), "initial_state": "PAUSED" });
    let made = world.ask("POST", "/connectors", &body);
    assert_eq!((made.code, made.body.expect("a body")["name"].as_str()), (201, Some("a/b")));
    let task = TaskId { connector: "a/b".to_owned(), nth: 0 };
    assert!(world.effects.contains(&WorkerEffect::Task(task.clone(), ToTask::Pause)));
    world.step(WorkerInput::Task(task.clone(), FromTask::Is(State::Paused)));
    let status = world.ask("GET", "/connectors/a%2Fb/status", &Json::Null).body.expect("a body");
    assert_eq!((&status["connector"]["state"], &status["tasks"][0]["state"]), (&json!("PAUSED"), &json!("PAUSED")));
    assert_eq!(world.ask("PUT", "/connectors/a%2fb/resume", &Json::Null).code, 202);
    assert!(world.effects.contains(&WorkerEffect::Task(task, ToTask::Resume)));
}

#[test]
fn what_looks_like_a_secret_is_hidden_and_stays_what_it_was() {
    let mut world = World::new();
    let mut config = sink(1);
    config["http.password"] = json!("hush");
    config["token"] = json!("${env:TOKEN}");
    let refused = world.ask("PUT", "/connectors/s/config", &config);
    assert_eq!(refused.code, 400, "nobody looks it up: {refused:?}");
    config["token"] = json!("t0ken");
    world.ask("PUT", "/connectors/s/config", &config);
    let shown = world.ask("GET", "/connectors/s/config", &Json::Null).body.expect("a body");
    assert_eq!((&shown["http.password"], &shown["token"]), (&json!("[hidden]"), &json!("[hidden]")));
    assert_eq!(world.ask("PUT", "/connectors/s/config", &shown).code, 200);
    assert_eq!(world.moves(), (vec![], vec![]), "it is what it was");
    let other = world.ask("PUT", "/connectors/other/config", &shown);
    assert_eq!(other.code, 400, "nothing was hidden there: {other:?}");
    for path in ["/connectors/s", "/connectors/s/tasks"] {
        let answer = world.ask("GET", path, &Json::Null);
        assert!(!format!("{answer:?}").contains("hush"), "{path}");
    }
}

#[test]
fn stored_secret_does_not_follow_a_new_address() {
    const PATH: &str = "/connectors/s/config";
    let mut world = World::new();
    let config = json!({
        "connector.class": "HttpSink", "topics": "t", "http.url": "http://127.0.0.1:1/",
        "http.authorization.type": "static", "http.headers.authorization": "hush",
    });
    assert_eq!(world.ask("PUT", PATH, &config).code, 201);
    let mut moved = world.ask("GET", PATH, &Json::Null).body.expect("a body");
    moved["http.url"] = json!("http://127.0.0.1:2/");
    for (method, body) in [("PUT", &moved), ("PATCH", &json!({ "http.url": "http://127.0.0.1:2/" }))] {
        let refusal = world.ask(method, PATH, body);
        assert_eq!(refusal.code, 400, "{refusal:?}");
        assert!(format!("{refusal:?}").contains("http.headers.authorization was entered before http.url changed"));
    }
    let validation = world.ask("PUT", "/connector-plugins/HttpSink/config/validate", &moved);
    assert_eq!(validation.body.expect("a body")["error_count"], 1);

    let unrelated = json!({ "tasks.max": 2, "value.converter.schema.registry.url": "http://127.0.0.1:3" });
    assert_eq!(world.ask("PATCH", PATH, &unrelated).code, 200);
    moved["http.headers.authorization"] = json!("hush");
    assert_eq!(world.ask("PUT", PATH, &moved).code, 200);
}

#[test]
fn it_halts_once_all_tasks_have_ended_and_nobody_leaves_his_group() {
    let mut world = World::new();
    world.ask("PUT", "/connectors/s/config", &sink(1));
    // The first write of the file of positions.
    world.step(WorkerInput::Saved(Ok(())));
    world.step(WorkerInput::Stop);
    assert_eq!(world.moves(), (vec![], vec![("s-0".to_owned(), false)]));
    assert!(!world.effects.contains(&WorkerEffect::Halt));
    world.stopped("s", 0);
    assert_eq!(world.effects, [WorkerEffect::Halt]);
}

#[test]
fn what_stands_elsewhere_is_in_no_state_and_in_no_note() {
    let mut world = World::of("config.providers=env\nconfig.providers.env.class=EnvVarConfigProvider");
    world.found =
        ProviderValues::from([(Reference::Environment { name: "OUT".to_owned() }, Ok("/run/hush".to_owned()))]);
    let mut config = sink(1);
    config["file"] = json!("${env:OUT}/lines");
    assert_eq!(world.ask("PUT", "/connectors/s/config", &config).code, 201);
    let task = TaskId { connector: "s".to_owned(), nth: 0 };
    let why = "could not write /run/hush/lines".to_owned();
    world.step(WorkerInput::Task(task.clone(), FromTask::Note(why.clone())));
    assert!(!format!("{:?}", world.effects).contains("hush"));
    world.step(WorkerInput::Task(task, FromTask::Is(State::Failed { why })));
    assert!(!format!("{:?}", world.effects).contains("hush"));
    let status = world.ask("GET", "/connectors/s/status", &Json::Null).body.expect("a body");
    assert_eq!(status["tasks"][0]["trace"], "could not write ${env:OUT}/lines");
}

#[test]
fn only_the_first_request_waits_for_the_cluster_id() {
    let mut world = World::new();
    let request = RestRequest { method: "GET".into(), path: "/".into(), query: String::new(), body: Bytes::new() };
    world.step(WorkerInput::Ask { id: 7, request, found: ProviderValues::new() });
    let is_answered = |world: &World| world.effects.iter().any(|it| matches!(it, WorkerEffect::Answer { id: 7, .. }));
    assert!(!is_answered(&world));
    world.now.mono = world.now.mono + Duration::from_secs(2);
    world.step(WorkerInput::Wake);
    assert!(is_answered(&world), "the brokers are unreachable");
    assert_eq!(world.ask("GET", "/", &Json::Null).body.expect("a body").get("kafka_cluster_id"), Some(&Json::Null));
}

#[test]
fn status_shows_tasks_that_are_still_stopping_or_restarting() {
    let mut world = World::new();
    let status = |world: &mut World| world.ask("GET", "/connectors/s/status", &Json::Null).body.expect("a body");
    world.ask("PUT", "/connectors/s/config", &sink(1));
    world.ask("POST", "/connectors/s/tasks/0/restart", &Json::Null);
    assert_eq!(status(&mut world)["tasks"][0]["state"], "RESTARTING");
    world.ask("PUT", "/connectors/s/stop", &Json::Null);
    assert_eq!(status(&mut world)["tasks_stopping"], true);
    world.stopped("s", 0);
    assert_eq!(status(&mut world).get("tasks_stopping"), None);
}

/// Reports that task 0 of the connector `s` has delivered three records from `topic`.
fn report_activity(world: &mut World, topic: &str) {
    let mut metrics = TaskMetrics::default();
    (metrics.records, metrics.lag) = (3, 7);
    let task = TaskId { connector: "s".to_owned(), nth: 0 };
    world.step(WorkerInput::Task(task, FromTask::Activity { metrics, topics: [topic.into()].into() }));
}

fn active_topics(world: &mut World) -> Json {
    world.ask("GET", "/connectors/s/topics", &Json::Null).body.expect("a body")["s"]["topics"].clone()
}

#[test]
fn active_topics_last_until_they_are_reset_or_the_connector_is_deleted() {
    let mut world = World::new();
    world.ask("PUT", "/connectors/s/config", &sink(1));
    assert_eq!(active_topics(&mut world), json!([]));
    report_activity(&mut world, "b");
    world.ask("PUT", "/connectors/s/config", &sink(2));
    report_activity(&mut world, "a");
    assert_eq!(active_topics(&mut world), json!(["a", "b"]));
    assert_eq!(world.ask("PUT", "/connectors/s/topics/reset", &Json::Null).code, 202);
    report_activity(&mut world, "a");
    assert_eq!(active_topics(&mut world), json!(["a"]));
    world.ask("DELETE", "/connectors/s", &Json::Null);
    world.ask("PUT", "/connectors/s/config", &sink(1));
    report_activity(&mut world, "of-the-deleted-connector");
    assert_eq!(active_topics(&mut world), json!([]));
}

#[test]
fn metrics_add_up_across_restarts() {
    let mut world = World::new();
    world.ask("PUT", "/connectors/s/config", &sink(1));
    let task = TaskId { connector: "s".to_owned(), nth: 0 };
    report_activity(&mut world, "t");
    let restarting = State::Restarting { why: String::new(), pause: Duration::ZERO };
    for state in [restarting, State::Running, State::Failed { why: String::new() }] {
        world.step(WorkerInput::Task(task.clone(), FromTask::Is(state)));
    }
    assert_eq!(world.worker.task_statuses()[0].state, "FAILED");
    world.ask("POST", "/connectors/s/tasks/0/restart", &Json::Null);
    world.stopped("s", 0);
    report_activity(&mut world, "t");
    let [status] = &world.worker.task_statuses()[..] else { panic!("expected one task") };
    let TaskMetrics { records, lag, failures, restarts, .. } = status.metrics;
    assert_eq!((status.state, records, lag, failures, restarts), ("RUNNING", 6, 7, 2, 2));
}
