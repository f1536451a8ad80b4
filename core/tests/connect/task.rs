//! What a task makes of what its connector says.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Value as Json, json};
use tidelog_client::{Effect, Input};
use tidelog_connect::{FromTask, State, Task, TaskEffect, TaskInput, ToTask, WorkerEffect};
use tidelog_protocol::time::{Duration, Now};
use tidelog_spi::contract::{Class, FromConnector, SourceRecord, ToConnector};
use tidelog_spi::data::{Datum, Value};

use crate::support::worker::World;

/// A task that was told to start, and the time.
fn begun() -> (Task, Now) {
    begun_with(&json!({}))
}

/// The same, with these settings.
fn begun_with(more: &Json) -> (Task, Now) {
    let mut world = World::new();
    let mut config = json!({ "connector.class": "FileStreamSource", "file": "in", "topic": "t" });
    config.as_object_mut().expect("an object").extend(more.as_object().expect("an object").clone());
    world.ask("PUT", "/connectors/s/config", &config);
    let spec = world.effects.iter().find_map(|effect| match effect {
        WorkerEffect::Start(spec) => Some((**spec).clone()),
        _ => None,
    });
    let mut task = Task::new(spec.expect("it is started"));
    assert_eq!(launched(&step(&mut task, world.now, TaskInput::Worker(ToTask::Start(Vec::new())))), Some(1));
    (task, world.now)
}

fn step(task: &mut Task, now: Now, input: TaskInput) -> Vec<TaskEffect> {
    let mut effects = Vec::new();
    task.step(now, input, &mut effects);
    effects
}

fn launched(effects: &[TaskEffect]) -> Option<u32> {
    effects.iter().find_map(|effect| if let TaskEffect::Launch { attempt } = effect { Some(*attempt) } else { None })
}

fn restarts(effects: &[TaskEffect]) -> bool {
    effects.iter().any(|effect| matches!(effect, TaskEffect::Worker(FromTask::Is(State::Restarting { .. }))))
}

#[test]
fn what_a_connector_says_after_its_attempt_is_over_counts_for_nobody() {
    let (mut task, mut now) = begun();
    let fails = |attempt| {
        let failed = FromConnector::Failed { class: Class::Retriable, why: "the outside is away".to_owned() };
        TaskInput::Connector { attempt, said: vec![failed] }
    };
    assert!(restarts(&step(&mut task, now, fails(1))));
    now.mono = now.mono + Duration::from_secs(2);
    assert_eq!(launched(&step(&mut task, now, TaskInput::Wake)), Some(2));
    assert!(!restarts(&step(&mut task, now, fails(1))), "that was the one before");
    assert!(restarts(&step(&mut task, now, fails(2))));
}

#[test]
fn a_source_waits_while_much_of_what_it_sent_is_in_no_log() {
    let (mut task, now) = begun();
    let mut effects = step(&mut task, now, TaskInput::Connector { attempt: 1, said: vec![FromConnector::Opened] });
    let line = Value::Bytes(Bytes::from(vec![b'x'; 1 << 20]));
    let value = Datum { schema: None, value: line };
    let record = SourceRecord { topic: "t".into(), value, ..SourceRecord::default() };
    let (mut sent, mut leave) = (0, 0);
    while sent < 100 {
        leave = effects.iter().fold(leave, |leave, effect| match effect {
            TaskEffect::Connector { message: ToConnector::Credit { bytes, .. }, .. } => *bytes,
            _ => leave,
        });
        if sent << 20 >= leave {
            break;
        }
        let said = vec![FromConnector::Batch { first: sent, records: vec![record.clone()] }];
        effects = step(&mut task, now, TaskInput::Connector { attempt: 1, said });
        sent += 1;
    }
    assert_eq!(sent, 16, "MiB");
}

/// Settings of a transform that lets no tombstone through.
fn dropping() -> Json {
    json!({
        "transforms": "drop",
        "transforms.drop.type": "Filter",
        "transforms.drop.predicate": "none",
        "predicates": "none",
        "predicates.none.type": "RecordIsTombstone",
        "value.converter": "ByteArrayConverter",
    })
}

#[test]
fn before_an_attempt_fails_its_source_closes_and_knows_what_is_settled() {
    let said = |said| TaskInput::Connector { attempt: 1, said: vec![said] };
    let fails = |effects: &[TaskEffect]| effects.iter().any(|effect| matches!(effect, TaskEffect::Kill { .. }));
    // One that hangs does not keep its task from failing.
    for (waits, last) in [(0, said(FromConnector::Closed)), (60, TaskInput::Wake)] {
        let (mut task, mut now) = begun_with(&dropping());
        step(&mut task, now, said(FromConnector::Opened));
        let dropped = SourceRecord { topic: "t".into(), offset: Some(Arc::default()), ..SourceRecord::default() };
        let value = Datum { schema: None, value: Value::Boolean(true) };
        let misfit = SourceRecord { value, ..dropped.clone() };
        let effects = step(&mut task, now, said(FromConnector::Batch { first: 0, records: vec![dropped, misfit] }));
        let told = effects.iter().filter_map(|effect| match effect {
            TaskEffect::Connector { message: ToConnector::Credit { .. }, .. } => None,
            TaskEffect::Connector { message, .. } => Some(message),
            _ => None,
        });
        assert_eq!(told.collect::<Vec<_>>(), [&ToConnector::Committed { through: 1 }, &ToConnector::Close]);
        assert!(!fails(&effects));
        now.mono = now.mono + Duration::from_secs(waits);
        assert!(fails(&step(&mut task, now, last)));
    }
}

#[test]
fn what_is_in_the_log_is_remembered_before_the_next_attempt() {
    let (mut task, now) = begun_with(&dropping());
    let said = |said| TaskInput::Connector { attempt: 1, said: vec![said] };
    step(&mut task, now, said(FromConnector::Opened));
    let saves = |effects: &[TaskEffect]| {
        effects.iter().find_map(|effect| match effect {
            TaskEffect::Worker(FromTask::Save { through, .. }) => Some(*through),
            _ => None,
        })
    };
    let offset = Some(Arc::new([("position".to_owned(), json!(1))].into()));
    let batch = |first| FromConnector::Batch {
        first,
        records: vec![SourceRecord { topic: "t".into(), offset: offset.clone(), ..SourceRecord::default() }],
    };
    assert_eq!(saves(&step(&mut task, now, said(batch(0)))), Some(1));
    step(&mut task, now, TaskInput::Worker(ToTask::Saved { attempt: 1, through: 1 }));
    assert_eq!(saves(&step(&mut task, now, said(batch(1)))), None, "it is not time yet");
    let failed = FromConnector::Failed { class: Class::Retriable, why: "the outside is away".to_owned() };
    let effects = step(&mut task, now, said(failed));
    assert_eq!((saves(&effects), restarts(&effects)), (Some(2), false));
    assert!(restarts(&step(&mut task, now, TaskInput::Worker(ToTask::Saved { attempt: 1, through: 2 }))));
}

#[test]
fn a_source_without_brokers_says_so() {
    let (mut task, mut now) = begun();
    let said = |said| TaskInput::Connector { attempt: 1, said: vec![said] };
    let mut effects = step(&mut task, now, said(FromConnector::Opened));
    let record = SourceRecord { topic: "t".into(), ..SourceRecord::default() };
    effects.extend(step(&mut task, now, said(FromConnector::Batch { first: 0, records: vec![record] })));
    let mut states = Vec::new();
    for _ in 0..200 {
        let mut next = Vec::new();
        for effect in effects {
            match effect {
                TaskEffect::Net(Effect::Connect { conn, .. }) => {
                    next.extend(step(&mut task, now, TaskInput::Net(Input::Disconnected { conn })));
                }
                TaskEffect::Worker(FromTask::Is(state)) => states.push(state),
                _ => {}
            }
        }
        now.mono = now.mono + Duration::from_millis(100);
        next.extend(step(&mut task, now, TaskInput::Wake));
        effects = next;
    }
    assert!(matches!(&states[..], [State::Waiting { .. }]), "{states:?}");
}

/// Passes messages of the connector to the task, and returns the task's messages to the worker.
fn reports(task: &mut Task, now: Now, attempt: u32, said: Vec<FromConnector>) -> Vec<FromTask> {
    let effects = step(task, now, TaskInput::Connector { attempt, said }).into_iter();
    effects.filter_map(|effect| if let TaskEffect::Worker(message) = effect { Some(message) } else { None }).collect()
}

#[test]
fn only_the_latest_progress_is_reported_and_at_most_once_a_second() {
    let (mut task, mut now) = begun();
    let mut progress = |now, texts: &[&str]| {
        let said = texts.iter().map(|text| FromConnector::Progress((*text).to_owned())).collect();
        let mut reports = reports(&mut task, now, 1, said).into_iter();
        reports.find_map(|it| if let FromTask::Progress(text) = it { Some(text) } else { None })
    };
    assert_eq!(progress(now, &["1 row"]).as_deref(), Some("1 row"));
    assert_eq!(progress(now, &["2 rows", "3 rows"]), None);
    now.mono = now.mono + Duration::from_secs(1);
    assert_eq!(progress(now, &[]).as_deref(), Some("3 rows"));
}

#[test]
fn source_stays_failed_unless_it_advances_to_another_bad_record() {
    for (advances, is_other_record) in [(false, true), (true, false), (true, true)] {
        let (mut task, mut now) = begun();
        let stays_failed = (1..=3).any(|attempt| {
            let offset = Arc::new([("position".to_owned(), json!(attempt * u32::from(advances)))].into());
            let batch =
                FromConnector::Batch { first: 0, records: vec![SourceRecord::offset_only(Arc::default(), offset)] };
            let saves = reports(&mut task, now, attempt, vec![FromConnector::Opened, batch]);
            assert!(saves.iter().any(|it| matches!(it, FromTask::Save { through: 1, .. })), "{saves:?}");
            step(&mut task, now, TaskInput::Worker(ToTask::Saved { attempt, through: 1 }));
            let failed = FromConnector::Failed {
                class: Class::Data,
                why: format!("row {}", attempt * u32::from(is_other_record)),
            };
            let states = reports(&mut task, now, attempt, vec![failed]);
            now.mono = now.mono + Duration::from_secs(60);
            step(&mut task, now, TaskInput::Wake);
            states.iter().any(|it| matches!(it, FromTask::Is(State::Failed { .. })))
        });
        assert_eq!(stays_failed, !(advances && is_other_record));
    }
}
