use tidelog_client::{CallId, Config, Effect, Input, Operation, Outcome};
use tidelog_protocol::kafka::RequestBody;
use tidelog_protocol::time::Now;

use super::mailbox::Loan;
use super::{Process, Workload};
use crate::workload::program::{Program, WorkloadContext};

/// What a workload has asked of the simulator in one step.
struct Asked {
    calls: Vec<CallId>,
    effects: Vec<Effect>,
    wake: Option<u64>,
}

fn workload<S: 'static>(state: S, run: impl AsyncFn(&mut S, Process) + 'static) -> Box<Workload> {
    Workload::new("test", Config::new(Vec::new()), state, run)
}

fn step(now: u64, event: impl FnOnce(&mut WorkloadContext<'_>)) -> Asked {
    let mut loan = Loan::default();
    let mut cx = loan.context(now, Now::default());
    event(&mut cx);
    Asked { calls: cx.calls.iter().map(|(call, _)| *call).collect(), effects: cx.net_effects, wake: cx.wake }
}

#[test]
fn function_continues_after_its_call_and_its_timer() {
    let mut it = workload((), async |(), process| {
        process.waits_for("a flush");
        process.call(Operation::Unsubscribe { for_good: false }).await.unwrap();
        process.wait(50).await;
    });
    let [call] = step(0, |cx| it.wake(cx)).calls[..] else { panic!("one call") };
    assert_eq!(it.waiting_for(), "a flush (test)");
    assert_eq!(step(10, |cx| it.completed(call, Ok(Outcome::Assigned { progress: Vec::new() }), cx)).wake, Some(60));
    assert_eq!(step(20, |cx| it.wake(cx)).wake, Some(60), "an early wake-up does not end a wait");
    assert!(!it.idle());
    step(60, |cx| it.wake(cx));
    assert!(it.idle());
}

#[test]
fn kill_drops_the_function_and_its_tasks_but_keeps_the_state() {
    let mut it = workload(0, async |starts, process| {
        *starts += 1;
        if *starts == 1 {
            process.spawn(async |process| {
                process.wait(5).await;
                panic!("a task has survived the kill");
            });
        }
        process.wait(100 * *starts).await;
    });
    assert_eq!(step(0, |cx| it.wake(cx)).wake, Some(5));
    it.restarted(1);
    assert_eq!(step(10, |cx| it.wake(cx)).wake, Some(210));
}

#[test]
fn function_that_has_returned_does_not_start_again_after_a_kill() {
    let mut it = workload((), async |(), process| process.wait(10).await);
    step(0, |cx| it.wake(cx));
    step(10, |cx| it.wake(cx));
    it.restarted(1);
    assert_eq!(step(20, |cx| it.wake(cx)).wake, None);
    assert!(it.idle());
}

#[test]
fn process_exits_after_the_pause_of_its_last_result() {
    let mut it = workload((), async |(), process| {
        let mut handle = |_, _| {
            process.exit_at_next_timer(500);
            50
        };
        process.call_together(vec![Operation::BeginTransaction, Operation::CommitTransaction], &mut handle).await;
        panic!("the function has continued instead of exiting");
    });
    let [first, second] = step(0, |cx| it.wake(cx)).calls[..] else { panic!("two calls") };
    assert_eq!(step(10, |cx| it.completed(second, Ok(Outcome::Assigned { progress: Vec::new() }), cx)).wake, Some(60));
    assert_eq!(step(20, |cx| it.completed(first, Ok(Outcome::Assigned { progress: Vec::new() }), cx)).wake, Some(70));
    step(70, |cx| it.wake(cx));
    assert_eq!(it.exits_for(), Some(500));
}

#[test]
fn request_ends_when_its_connection_closes() {
    let mut it = workload((), async |(), process| {
        let request = RequestBody::ApiVersions(Default::default());
        assert!(process.connect(1).request(0, &request).await.is_none());
    });
    let [Effect::Connect { conn, .. }] = step(0, |cx| it.wake(cx)).effects[..] else { panic!("one connection") };
    step(1, |cx| it.on_network_input(Input::Connected { conn }, cx));
    assert!(!it.idle());
    step(2, |cx| it.on_network_input(Input::Disconnected { conn }, cx));
    assert!(it.idle());
}

#[test]
fn drained_workload_is_idle_only_while_it_rests() {
    let run = async |(): &mut (), process: Process| {
        process.rest(10).await;
        process.wait(10).await;
        process.rest(10).await;
    };
    let mut it = workload((), run).until_drained();
    step(0, |cx| it.wake(cx));
    assert!(!it.idle());
    it.drain();
    assert!(it.idle());
    step(10, |cx| it.wake(cx));
    assert!(!it.idle());
    step(20, |cx| it.wake(cx));
    assert!(it.idle());
}

#[test]
fn deferred_kill_spares_a_function_that_has_returned() {
    let mut it = workload((), async |(), process| process.wait(1_000).await).deferring_kills();
    step(0, |cx| it.wake(cx));
    assert!((0..100).any(|now| it.defer_kill(now, 5)));
    assert_eq!(step(1_000, |cx| it.wake(cx)).wake, None);
    assert_eq!(it.exits_for(), None);
}

#[test]
fn disconnection_completes_only_for_a_connection_that_the_workload_has_not_closed() {
    let mut it = workload((), async |(), process| {
        let kept = process.connect(1);
        process.connect(2).close();
        process.disconnection().await;
        assert!(!kept.is_open());
    });
    let effects = step(0, |cx| it.wake(cx)).effects;
    let [Effect::Connect { conn: kept, .. }, Effect::Connect { conn: closed, .. }, _] = effects[..] else {
        panic!("two connections")
    };
    step(1, |cx| it.on_network_input(Input::Disconnected { conn: closed }, cx));
    assert!(!it.idle());
    step(2, |cx| it.on_network_input(Input::Disconnected { conn: kept }, cx));
    assert!(it.idle());
}

#[test]
fn kill_can_make_a_workload_unfinished() {
    let mut it = workload((), async |(), process| process.wait(10).await).in_background().unfinished_after_kill(true);
    step(0, |cx| it.wake(cx));
    assert!(it.idle());
    it.restarted(1);
    assert!(!it.idle());
}
