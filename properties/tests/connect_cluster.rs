//! Each checker of a cluster of Connect workers accepts correct behaviour and reports a violation of its rule.

use tidelog_properties::connect::ConfigRequest::{Create, Delete, Patch, Put, ReadConfig, ReadState, SetState};
use tidelog_properties::connect::ConfigResponse::{Config, Created, Done, Exists, NotFound, State};
use tidelog_properties::connect::{
    Attempt, ClusterCheckers, ConfigRequest, ConfigResponse, Recovery, SourceOffset, TargetState, TaskInstance,
};
use tidelog_properties::violation::kinds;

const NONE: [&str; 0] = [];

fn task() -> TaskInstance {
    TaskInstance::new("source", 0, "worker-1")
}

fn check(record: impl FnOnce(&mut ClusterCheckers)) -> Vec<&'static str> {
    let mut checkers = ClusterCheckers::default();
    record(&mut checkers);
    kinds(&checkers.violations().into_iter().map(Into::into).collect::<Vec<_>>())
}

/// Checks actions, each given as its resource, epoch and time.
fn owners(unreliable_until: Option<u64>, actions: &[(&str, u64, u64)]) -> Vec<&'static str> {
    check(|checkers| {
        unreliable_until.into_iter().for_each(|until| checkers.owners.leases_unreliable(until));
        actions.iter().for_each(|(resource, epoch, at)| checkers.owners.acted(&task(), resource, *epoch, *at, "wrote"));
    })
}

#[test]
fn old_owner_must_not_act_after_the_new_one() {
    assert_eq!(owners(None, &[("a", 1, 10), ("a", 1, 20), ("a", 5, 30), ("b", 1, 40), ("a", 5, 50)]), NONE);
    assert_eq!(owners(None, &[("a", 1, 10), ("a", 5, 30), ("a", 1, 31)]), ["single-owner"]);
    assert_eq!(owners(None, &[("a", 5, 30), ("a", 1, 31)]), ["single-owner"], "the old owner starts late");
}

#[test]
fn action_that_was_decided_in_time_may_be_reported_late() {
    assert_eq!(owners(None, &[("a", 1, 10), ("a", 5, 30), ("a", 1, 29)]), NONE);
}

#[test]
fn owners_may_overlap_only_while_leases_are_unreliable() {
    assert_eq!(owners(Some(40), &[("a", 1, 10), ("a", 5, 30), ("a", 1, 40)]), NONE);
    assert_eq!(owners(Some(40), &[("a", 1, 10), ("a", 5, 30), ("a", 1, 41)]), ["single-owner"]);
}

#[test]
fn member_that_was_declared_lost_must_not_join_again() {
    let joins_at = |member, at| {
        check(|checkers| {
            checkers.owners.declared_lost("worker-1", "lost", 10);
            checkers.owners.joining(member, at);
            checkers.owners.joined(member);
        })
    };
    assert_eq!(joins_at("other", 11), NONE);
    assert_eq!(joins_at("lost", 9), NONE, "the response to an earlier request may arrive late");
    assert_eq!(joins_at("lost", 11), ["live-member-lost"]);
}

/// Checks an attempt of epoch 2 that opens with the offset `read`. Offsets are given as their epoch and position.
fn offsets(read: Option<(u64, u64)>, commits: &[(u64, u64)]) -> Vec<&'static str> {
    let offset = |(epoch, position)| SourceOffset::new(Attempt::new(epoch, 0), position);
    check(|checkers| {
        checkers.offsets.opened(&task(), 0, Attempt::new(2, 0), 100, read.map(offset));
        commits.iter().for_each(|commit| checkers.offsets.committed(0, offset(*commit), 200.into()));
    })
}

#[test]
fn successor_must_open_with_the_last_offset_of_its_predecessor() {
    assert_eq!(offsets(Some((1, 7)), &[(1, 3), (1, 7), (2, 9)]), NONE);
    assert_eq!(offsets(None, &[(2, 9), (3, 12)]), NONE);
    assert_eq!(offsets(Some((1, 3)), &[(1, 3), (1, 7), (2, 9)]), ["fenced-offsets"]);
    assert_eq!(offsets(None, &[(1, 3)]), ["fenced-offsets"]);
}

#[test]
fn predecessor_must_not_overwrite_the_offset_of_its_successor() {
    assert_eq!(offsets(Some((1, 7)), &[(1, 7), (2, 9), (1, 7)]), ["fenced-offsets"]);
}

#[derive(Clone, Copy)]
enum End {
    At(u64, ConfigResponse),
    Unknown,
    NotApplied,
}
use End::{At, NotApplied, Unknown};

/// Checks requests for one connector, each with the time at which it is sent.
fn configs(calls: &[(u64, ConfigRequest, End)]) -> Vec<&'static str> {
    check(|checkers| {
        let mut ids = vec![None; calls.len()];
        for now in 0..100 {
            for (id, (sent_at, request, end)) in ids.iter_mut().zip(calls) {
                if *sent_at == now {
                    *id = Some(checkers.configs.sent("c", "worker", *request, now));
                }
                match (*id, *end) {
                    (Some(id), At(at, response)) if at == now => checkers.configs.answered(id, response, now),
                    (Some(id), NotApplied) => checkers.configs.not_applied(id),
                    _ => {}
                }
            }
        }
    })
}

const CREATED: (u64, ConfigRequest, End) = (0, Create([1, 1]), At(1, Created));
const VIOLATED: [&str; 1] = ["config-linearizable"];

#[test]
fn only_one_of_two_concurrent_creations_succeeds() {
    let race = |second| configs(&[(0, Create([1, 1]), At(5, second)), (1, Create([2, 2]), At(6, Created))]);
    assert_eq!(race(Exists), NONE);
    assert_eq!(race(Created), VIOLATED);
}

#[test]
fn concurrent_patches_must_not_lose_an_update() {
    let first = (2, Patch([Some(2), None]), At(9, Config([2, 1])));
    assert_eq!(configs(&[CREATED, first, (3, Patch([None, Some(3)]), At(8, Config([2, 3])))]), NONE);
    assert_eq!(configs(&[CREATED, first, (3, Patch([None, Some(3)]), At(8, Config([1, 3])))]), VIOLATED);
}

#[test]
fn read_must_see_every_write_that_was_acknowledged_before_it() {
    let read_at = |at| configs(&[CREATED, (2, Put([2, 2]), At(5, Done)), (at, ReadConfig, At(9, Config([1, 1])))]);
    assert_eq!(read_at(4), NONE);
    assert_eq!(read_at(6), VIOLATED);
}

#[test]
fn write_with_an_unknown_outcome_takes_effect_at_most_once_at_any_later_time() {
    let history = [
        CREATED,
        (2, Delete, Unknown),
        (3, ReadConfig, At(4, Config([1, 1]))),
        (5, ReadConfig, At(6, NotFound)),
        (7, Put([2, 2]), At(8, Created)),
        (9, ReadConfig, At(10, NotFound)),
    ];
    assert_eq!(configs(&history[..5]), NONE);
    assert_eq!(configs(&history), VIOLATED);
}

#[test]
fn write_that_was_not_applied_must_stay_invisible() {
    let read = |config| configs(&[CREATED, (2, Put([2, 2]), NotApplied), (5, ReadConfig, At(6, Config(config)))]);
    assert_eq!(read([1, 1]), NONE);
    assert_eq!(read([2, 2]), VIOLATED);
}

#[test]
fn target_state_survives_a_new_config_but_not_a_deletion() {
    let (pause, paused) = ((2, SetState(TargetState::Paused), At(3, Done)), At(9, State(TargetState::Paused)));
    assert_eq!(configs(&[CREATED, pause, (6, Put([2, 2]), At(7, Done)), (8, ReadState, paused)]), NONE);
    let recreate = [(4, Delete, At(5, Done)), (6, Put([2, 2]), At(7, Created))];
    assert_eq!(configs(&[CREATED, pause, recreate[0], recreate[1], (8, ReadState, paused)]), VIOLATED);
}

#[test]
fn many_unknown_outcomes_do_not_make_the_search_exponential() {
    let mut history = vec![CREATED];
    history.extend((2..42).map(|value| (value, Put([value, value]), Unknown)));
    history.push((50, ReadConfig, At(51, Config([99, 99]))));
    assert_eq!(configs(&history), VIOLATED);
}

#[test]
fn change_must_affect_only_its_own_connector() {
    let during_change = |event: fn(&mut ClusterCheckers)| {
        check(|checkers| {
            checkers.disturbances.worker_rejoined(1);
            checkers.disturbances.begin_changes("changed");
            event(checkers);
            checkers.disturbances.end_changes();
            checkers.disturbances.task_started_or_stopped("other", 3);
        })
    };
    assert_eq!(during_change(|it| it.disturbances.task_started_or_stopped("changed", 2)), NONE);
    assert_eq!(during_change(|it| it.disturbances.task_started_or_stopped("other", 2)), ["undisturbed"]);
    assert_eq!(during_change(|it| it.disturbances.worker_rejoined(2)), ["undisturbed"]);
}

#[test]
fn exactly_the_expected_tasks_must_run_within_the_limit() {
    let recovery = Recovery::new("a worker was killed", 5_000, 10_000);
    let expected = ["a-0".to_owned(), "a-1".to_owned()];
    let at = |now, running: &[&str]| {
        let running: Vec<String> = running.iter().map(ToString::to_string).collect();
        recovery.check(now, Some(&expected), &running).map_err(|violation| violation.sentence)
    };
    let late = |problem: &str| Err(format!("10 ms after a worker was killed, {problem}."));
    assert_eq!(at(15_000, &["a-0"]), Ok(false));
    assert_eq!(at(15_000, &["a-1", "a-0"]), Ok(true));
    assert_eq!(at(15_001, &["a-0"]), late("a-1 is not running"));
    assert_eq!(at(15_001, &["a-0", "a-1", "a-1"]), late("a-1 is running 2 times"));
    assert_eq!(at(15_001, &["a-0", "a-1", "a-2"]), late("a-2 is still running"));
    assert_eq!(recovery.check(15_001, None, &[]).map_err(|violation| violation.kind), Err("recovery"));
}
