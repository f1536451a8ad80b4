//! `Lab`: the verdicts on Rust applications, and their messages.
#![allow(clippy::disallowed_types, reason = "the applications share state with their checks")]

use std::cell::Cell;
use std::rc::Rc;

use tidelog_client::time::Duration;
use tidelog_client::{Failure, GroupConfig, IsolationLevel, Kafka, OffsetSpec, Operation, Record, TransactionConfig};
use tidelog_sim::lab::{Lab, LabKafka, Measure, Run};

use crate::fixtures::command::usage_error;

fn lab() -> Lab {
    Lab::new("duration = '2s'\nsettle = '3s'\nseeds = 1\ntopic.orders = {}\nproducer.shop = { rate = 10 }")
}

fn report(setup: impl Fn(&mut Run)) -> String {
    lab().try_run(setup).expect_err("the run fails").to_string()
}

#[track_caller]
fn assert_contains(report: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(report.contains(part), "no `{part}` in:\n{report}"));
}

async fn copy(mut kafka: LabKafka) -> Result<(), Failure> {
    kafka.init_transactions(TransactionConfig::new("copier")).await?;
    kafka.set_isolation_level(IsolationLevel::ReadCommitted).await?;
    let instance = Some("copier".to_owned());
    let group = GroupConfig { instance, reset: OffsetSpec::Earliest, commits: false, ..GroupConfig::new("copier") };
    kafka.subscribe(&["orders"], group).await?;
    loop {
        let records = kafka.poll(10, Duration::from_secs(1)).await?.records;
        if !records.is_empty() {
            kafka.begin_transaction().await?;
            for record in &records {
                kafka.send("copies", Record { key: record.key.clone(), ..Record::default() }).await?;
            }
            kafka.send_offsets_to_transaction(&records).await?;
            kafka.commit_transaction().await?;
        }
    }
}

#[test]
fn transactional_copy_is_exact_through_kills_and_lost_responses() {
    let file = "duration = '6s'\nseeds = 2\ntopic.orders = {}\ntopic.copies = {}\n\
                producer.shop = { topic = 'orders', rate = 10 }";
    Lab::new(file).run(|run| {
        run.process("copier", 1, copy);
        run.fault(r#"{ every = "2s", kind = "kill", target = "client:copier", for = "100ms" }"#);
        run.fault(r#"{ on = { request = "EndTxn", nth = 2 }, kind = "lose_response" }"#);
        run.wait_for_group("copier", "orders");
        run.check("copied-once", |end| {
            let [orders, copies] = ["orders", "copies"].map(|topic| {
                let mut keys: Vec<_> = end.committed_records(topic).iter().map(|it| it.key.clone()).collect();
                keys.sort();
                keys
            });
            assert_eq!((orders.len(), end.measurements().get(Measure::Lost)), (60, Some(0)));
            assert_eq!(orders, copies);
        });
    });
}

#[test]
fn application_may_delete_the_topic_of_the_files_producer() {
    lab().run(|run| {
        run.job("admin", |mut kafka| async move {
            kafka.sleep(Duration::from_millis(2_500)).await;
            kafka.call(Operation::DeleteTopic { name: "orders".to_owned() }).await.map(drop)
        });
        run.check("deleted", |end| assert_eq!(end.topics().count(), 0));
    });
}

#[test]
fn nondeterministic_application_is_reported_with_its_first_differing_call() {
    let runs = Rc::new(Cell::new(0));
    let report = report(|run| {
        let runs = runs.clone();
        run.job("greeter", move |mut kafka| {
            let key = format!("run-{}", runs.replace(runs.get() + 1));
            async move {
                kafka.sleep(Duration::from_millis(1)).await;
                kafka.send("orders", Record { key: Some(key.into()), ..Record::default() }).await.map(drop)
            }
        });
    });
    assert_contains(&report, &["not deterministic", "call 2 differs", "greeter-1 calls Produce", "run-0", "run-1"]);
    assert_contains(&report, &["HashMap", "clocks", "threads"]);
}

#[test]
fn future_that_waits_for_something_foreign_is_named_with_its_last_call() {
    let report = report(|run| {
        run.process("sleeper", 1, |mut kafka| async move {
            kafka.sleep(Duration::from_millis(5)).await;
            std::future::pending::<()>().await;
        });
    });
    assert_contains(&report, &["3s after all faults ended, sleeper-1 waits for something other than its `Kafka`"]);
    assert_contains(&report, &["the last call of sleeper-1 was sleep(5000 us)", "fails without any fault"]);
}

#[test]
fn group_that_never_catches_up_is_named_with_the_error_of_its_process() {
    let report = report(|run| {
        run.process("reader", 1, |mut kafka| async move { kafka.commit().await });
        run.wait_for_group("readers", "orders");
    });
    assert_contains(&report, &["group readers has not caught up: it has committed no offset for orders-0"]);
    assert_contains(&report, &["the last call of reader-1 was Commit", "not in a group", "[expect:caught-up]"]);
}

#[test]
fn panic_of_a_process_is_saved_with_a_page_and_only_its_test_replays_it() {
    let setup = |run: &mut Run| {
        run.process("clumsy", 1, |kafka| async move { assert_eq!(kafka.instance(), 0, "<b>oops") });
    };
    let failure = lab().try_run(setup).expect_err("the process panics");
    assert_contains(&failure.to_string(), &["The process clumsy-1 panicked", "oops", "rust_applications.rs:"]);
    assert_contains(&failure.to_string(), &["TIDELOG_LAB_REPLAY=", " cargo test rust_applications::panic_of_a"]);
    let file = failure.saved_run.expect("the run is saved");
    let page = std::fs::read_to_string(file.with_extension("html")).expect("the page is written");
    assert!(page.contains("&lt;b&gt;oops") && !page.contains("<b>oops"));
    assert_contains(&usage_error(&["replay", file.to_str().expect("text")]), &["TIDELOG_LAB_REPLAY="]);
}

#[test]
fn mistakes_in_a_test_are_reported_by_name() {
    let with_fault = |fault: &'static str| {
        report(move |run| {
            run.job("billing", |_| async { Ok::<(), Failure>(()) });
            run.fault(fault);
        })
    };
    assert_contains(&with_fault(r#"{ at = "1s", kind = "kill", target = "client:biling" }"#), &["mean `billing`"]);
    assert_contains(&with_fault(r#"{ at = "1s", kind = "kil", target = "any" }"#), &["mean `kill`"]);
    assert_contains(&with_fault(r#"{ on = { request = "EndTxn" }, kind = "lose_response" }"#), &["never fired"]);
    assert_contains(&report(|run| run.check("read", |end| _ = end.committed_records("order"))), &["mean `orders`"]);
}

/// Counts the records that it handles, and commits after each poll.
async fn count(mut kafka: LabKafka, handled: Rc<Cell<usize>>) -> Result<(), Failure> {
    let instance = Some("counter".to_owned());
    let group = GroupConfig { instance, reset: OffsetSpec::Earliest, commits: false, ..GroupConfig::new("counter") };
    kafka.subscribe(&["orders"], group).await?;
    loop {
        let records = kafka.poll(10, Duration::from_secs(1)).await?.records;
        handled.set(handled.get() + records.len());
        if !records.is_empty() {
            kafka.commit().await?;
        }
    }
}

/// Declares a counting consumer, a fault, and a check that the consumer has handled each record once.
fn count_once(fault: &str) -> impl Fn(&mut Run) {
    move |run| {
        let handled = Rc::new(Cell::new(0));
        let shared = handled.clone();
        run.process("counter", 1, move |kafka| count(kafka, shared.clone()));
        run.fault(fault);
        run.wait_for_group("counter", "orders");
        run.check("once", move |end| assert_eq!(handled.get(), end.committed_records("orders").len()));
    }
}

#[test]
fn kill_before_a_commit_delivers_its_records_again() {
    let kill = |before| {
        format!(
            "{{ on = {{ request = 'OffsetCommit', before = {before} }}, kind = 'kill', target = 'client:counter' }}"
        )
    };
    lab().run(count_once(&kill(false)));
    let failure = lab().shrink_limit(std::time::Duration::ZERO).try_run(count_once(&kill(true))).expect_err("it fails");
    assert_contains(&failure.to_string(), &["The check `once` failed", "crashes before its OffsetCommit request"]);
}

#[test]
fn corrupt_record_reaches_the_application_and_blames_no_broker() {
    let file = "duration = '1s'\nseeds = 1\ntopic.orders = {}\nproducer.shop = { rate = 10 }\nconsumer.audit = {}";
    Lab::new(file).run(|run| {
        count_once("{ at = '500ms', kind = 'corrupt_record', value_hex = '00 ff' }")(run);
        run.check("written", |end| {
            let values = end.committed_records("orders").iter().filter_map(|record| record.value.as_deref());
            assert_eq!(values.filter(|value| *value == [0, 0xff]).count(), 1);
        });
    });
}

#[test]
fn fault_on_the_coordinator_of_a_misspelled_group_does_not_count() {
    let fault = "{ at = '1s', kind = 'pause', target = 'coordinator:countr', for = '10ms' }";
    assert_contains(&report(count_once(fault)), &["no client used the group `countr`; did you mean `counter`?"]);
}
