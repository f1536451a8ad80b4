//! Tests of the lab: its file, faults, measures, output and saved runs.
#![allow(clippy::disallowed_methods, reason = "the tests write the binary's input files and read its output")]

use std::fs;

use tidelog_sim::SECOND;
use tidelog_sim::lab::{Experiment, LabSpec, Measure, SavedRun};

use crate::fixtures::command::{run_command, usage_error};
use crate::fixtures::lab::*;

#[test]
fn latency_follows_from_the_network_and_the_disk() {
    let get = measure("[cluster]\nnetwork_latency = \"5ms\"\ndisk_sync = \"10ms\"\n[consumer.audit]", "", &[]);
    // Client to leader, leader to follower, the follower's sync, and both ways back.
    assert!((30_000..31_000).contains(&get(Measure::LatencyP50)), "{}", get(Measure::LatencyP50));
    assert_eq!([Measure::Sent, Measure::Acknowledged, Measure::Received].map(&get), [40; 3]);
    assert_eq!([Measure::Lost, Measure::Duplicated, Measure::Missed, Measure::Elections].map(&get), [0; 4]);
}

#[test]
fn bandwidth_needs_a_unit_and_racks_need_tables() {
    for rate in ["8", "8Mb", "0Mbit", "1e9bit"] {
        assert!(error(&format!("[cluster]\nbandwidth = '{rate}'")).contains("such as \"100Mbit\""), "{rate}");
    }
    assert!(error("[cluster]\nrack_bandwidth = '1Gbit'").contains("needs tables [rack.NAME]"));
}

#[test]
fn configs_of_the_other_group_protocol_are_refused() {
    let consumer = |config: &str| error(&format!("[consumer.c]\ngroup = 'g'\nconfig = {{ {config} }}"));
    assert!(consumer("group.protocol = 'consumer', session.timeout.ms = 600").contains("= \"classic\""));
    assert!(consumer("group.remote.assignor = 'range'").contains("= \"consumer\""));
    assert!(error("[consumer.c]\ngroup = 'g'\nshare_group = 'g'").contains("cannot be combined"));
}

#[test]
fn producer_keeps_its_rate_while_a_partition_is_unavailable() {
    let fault = r#"{ at = "500ms", kind = "pause", target = "leader:orders-0" }"#;
    let get = measure("", fault, &["cluster.brokers=1", "producer.shop.rate=300"]);
    assert_eq!(get(Measure::Acknowledged), 600);
    assert!((990_000..1_020_000).contains(&get(Measure::Unavailable)), "{}", get(Measure::Unavailable));
    assert!(get(Measure::LatencyP99) > 950_000);
}

#[test]
fn isolated_leader_is_replaced_after_the_election_timeout() {
    let fault = r#"{ at = "200ms", kind = "isolate", target = "leader:orders-0", for = "2s" }"#;
    for (timeout, micros) in [("100ms", 100_000), ("600ms", 600_000)] {
        let timeout = format!("cluster.election_timeout={timeout}");
        let get = measure(
            "",
            fault,
            &[&timeout, "producer.shop.config={ request.timeout.ms = 50, retry.backoff.max.ms = 100 }"],
        );
        let unavailable = get(Measure::Unavailable);
        assert!((micros * 3 / 4..2 * micros + 300_000).contains(&unavailable), "{timeout}: {unavailable}");
    }
}

#[test]
fn lost_response_duplicates_a_record_unless_the_producer_is_idempotent() {
    let fault = r#"{ on = { request = "Produce", nth = 5 }, kind = "lose_response" }"#;
    for (is_idempotent, duplicated) in [(true, 0), (false, 1)] {
        let get = measure("", fault, &[&format!("producer.shop.config.enable.idempotence={is_idempotent}")]);
        assert_eq!([Measure::Acknowledged, Measure::Duplicated].map(get), [40, duplicated]);
    }
}

#[test]
fn rejected_request_is_not_applied() {
    let fault = |error: &str| format!(r#"{{ at = "1s", kind = "error", request = "Produce", error = "{error}" }}"#);
    let plain = ["producer.shop.config.acks=1"];
    let get = measure("[consumer.audit]", &fault("NOT_LEADER_OR_FOLLOWER"), &plain);
    assert_eq!([Measure::Acknowledged, Measure::Duplicated].map(get), [40, 0]);
    let get = measure("[consumer.audit]", &fault("INVALID_RECORD"), &plain);
    assert_eq!([Measure::Failed, Measure::Received].map(get), [1, 39]);
}

#[test]
fn transaction_that_outlasts_its_timeout_is_not_delivered() {
    let fault = r#"{ on = { request = "Produce", nth = 10 }, kind = "pause", target = "client:shop" }"#;
    let config = r#"producer.shop.config={ transactional.id = "t", transaction.timeout.ms = 300 }"#;
    let get = measure(GROUP, fault, &[config]);
    assert!(get(Measure::Acknowledged) < 40);
    assert_eq!((get(Measure::Sent), get(Measure::Received)), (40, get(Measure::Acknowledged)));
}

#[test]
fn wipe_of_a_majority_must_be_allowed_and_is_then_counted() {
    let wipes = "[[fault]]\nat = \"1s\"\nkind = \"wipe\"\ntarget = \"any\"\n".repeat(2);
    assert!(error(&wipes).starts_with("line 9: this wipe can destroy a majority"), "{}", error(&wipes));
    let (outcome, measurements) = run(&spec(&wipes, &["allow_data_loss=true", "settle=1s"]));
    assert_eq!((outcome.code(), measurements.get(Measure::Unreadable)), (0, Some(20)));
}

#[test]
fn fault_that_never_fires_is_named() {
    let sentence = |faults: &str| {
        let (outcome, _) = run(&spec(faults, &["duration=200ms"]));
        assert_eq!(outcome.code(), 7);
        outcome.findings[0].sentence.clone()
    };
    assert_eq!(
        sentence("[[fault]]\non = { request = \"Produce\", nth = 9 }\nkind = \"lose_response\""),
        "Fault 1 (lose_response) in line 5 never fired: it waits for Produce request number 9, and only 4 arrived."
    );
    assert_eq!(
        sentence(&"[[fault]]\nat = \"100ms\"\nkind = \"kill\"\ntarget = \"broker:1\"\n".repeat(2)),
        "Fault 2 (kill broker:1) in line 9 never fired: no running broker or client was its target at 100ms."
    );
}

#[test]
fn fault_without_an_effect_has_not_fired() {
    let cases = [
        ("reset", "never fired: no client was connected to its target at"),
        ("disk_error", "never fired: its target did not write or sync after"),
    ];
    for (kind, reason) in cases {
        let fault = format!("fault = [{{ at = '1999ms', kind = '{kind}', target = 'broker:1' }}]");
        let text = format!("duration = '2s'\ntopic.orders = {{}}\n{fault}");
        let experiment = Experiment::parse(&text, &[]).expect("a valid file");
        let (outcome, measurements) = run(&experiment.points()[0].spec);
        assert_eq!((outcome.code(), measurements.faults.len()), (7, 0), "{kind}");
        assert!(outcome.findings[0].sentence.contains(reason), "{:?}", outcome.findings);
    }
}

#[test]
fn expectation_on_records_needs_a_producer() {
    let parse = |bound: &str| Experiment::parse(&format!("[topic.orders]\n[expect]\n{bound}"), &[]);
    let message = parse("lost = 0").expect_err("no record can be lost").to_string();
    assert!(message.starts_with("line 3: `expect.lost` counts only the records of the file's producers"), "{message}");
    parse("elections = 0").expect("elections need no producer");
}

#[test]
fn missing_measure_is_another_failure_than_an_exceeded_bound() {
    for (records, property) in [(1, "expect:latency_max"), (0, "expect:latency_max-unmeasured")] {
        let more = format!("records = {records}\n[expect]\nlatency_max = \"1us\"");
        let (outcome, _) = run(&spec(&more, &["duration=200ms"]));
        assert_eq!(outcome.findings[0].property, property);
    }
}

#[test]
fn override_below_a_swept_key_is_refused() {
    let faults = "[{ at = '1s', kind = 'blackout' }]";
    let sweep = format!("[sweep]\nfault = [[], {faults}]");
    let overrides = [("fault.1.for".to_owned(), "2s".to_owned())];
    let message = Experiment::parse(&format!("{BASE}{sweep}"), &overrides).expect_err("a conflict").to_string();
    assert!(message.contains("cannot set `fault.1.for`: the sweep replaces all of `fault`"), "{message}");
    let chosen = spec(&sweep, &[&format!("fault={faults}"), "fault.1.for=2s"]);
    assert!(chosen.fault_texts()[0].contains("2s"), "{:?}", chosen.fault_texts());
}

#[test]
fn mistakes_are_reported_with_their_line_and_the_nearest_name() {
    let kill = "[[fault]]\nkind = \"kill\"\n";
    let cases = [
        ("[cluster]\nelection_timout = \"1s\"".to_owned(), 6, "did you mean `election_timeout`?"),
        ("topic = \"order\"".to_owned(), 5, "unknown topic; did you mean `orders`?"),
        ("config = { linger_ms = 5 }".to_owned(), 5, "did you mean `linger.ms`?"),
        ("[topic.orders.config]\n\"retention.ms\" = \"long\"".to_owned(), 6, "Not a number"),
        (format!("{kill}at = \"1sec\""), 7, "unknown unit `sec`"),
        (format!("{kill}at = \"2s\""), 7, "the experiment ends at 2s"),
        (format!("{kill}at = 1s"), 7, "invalid TOML"),
        (format!("{kill}at = \"1s\"\ntaget = \"any\""), 8, "did you mean `target`?"),
        (format!("{kill}at = \"1s\"\ntarget = \"leader:orders-1\""), 8, "the partitions of orders are 0 to 0"),
        (format!("{kill}at = \"1s\"\ntarget = \"client:shp\""), 5, "did you mean `shop`?"),
        ("[sweep]\n\"cluster.broker\" = [1, 3]".to_owned(), 6, "did you mean `brokers`?"),
        ("[sweep]\n\"fault.1.for\" = [\"1s\"]".to_owned(), 6, "cannot set `fault.1.for`"),
        ("[expect]\nlots = 0".to_owned(), 6, "did you mean `lost`?"),
    ];
    for (more, line, part) in cases {
        let message = error(&more);
        assert!(message.starts_with(&format!("line {line}: ")) && message.contains(part), "{more}: {message}");
    }
}

#[test]
fn sweeps_multiply_and_reach_configs() {
    let sweep = "[sweep]\ntopic.orders.config.min.insync.replicas = [1, 2]\n\"cluster.config.num.partitions\" = [3, 4]";
    let experiment = Experiment::parse(&format!("{BASE}{sweep}"), &[]).expect("a valid file");
    let value = |spec: &LabSpec, key| spec.settings().iter().find(|(known, _)| known == key).expect(key).1.clone();
    let keys = ["topic.orders.config.min.insync.replicas", "topic.orders.partitions"];
    let values: Vec<_> = experiment.points().iter().map(|it| keys.map(|key| value(&it.spec, key)).join(" ")).collect();
    assert_eq!(values, ["1 3", "1 4", "2 3", "2 4"]);
}

#[test]
fn saved_run_repeats_its_trace() {
    let more = format!("{GROUP}[topic.\"a.b\"]\n[[fault]]\nevery = \"500ms\"\nkind = \"pause\"\ntarget = \"any\"");
    let original = spec(&more, &["producer.shop.topic=a.b", "consumer.billing.topic=a.b", "fault.1.for=100ms"]);
    let saved = SavedRun::parse(&SavedRun::new(original.clone(), 1).write(None)).expect("a valid run");
    assert_eq!((saved.seed, saved.spec.duration()), (1, 2 * SECOND));
    assert_eq!(run(&saved.spec), run(&original));
}

#[test]
fn results_do_not_depend_on_threads_and_each_row_replays() {
    let [path, directory] = lab_file("lab-sweep", "[sweep]\n\"cluster.disk_sync\" = [\"1ms\", \"2ms..4ms\"]");
    let results = |jobs: &str| {
        let (code, stdout, _) = run_command(&["lab", &path, "--seeds", "2", "--jobs", jobs, "-o", &directory]);
        assert!(code == 0 && stdout.ends_with("PASS  4 of 4 runs\n"), "{stdout}");
        ["runs.csv", "timeline.csv", "report.html"].map(|it| fs::read_to_string(format!("{directory}/{it}")).expect(it))
    };
    let files = results("1");
    assert!(files == results("2"));
    assert_eq!([0, 1].map(|index| files[index].lines().count()), [1 + 4, 1 + 4 * 20]);

    let row = files[0].lines().last().expect("a row");
    let trace = row.split(',').find_map(|field| field.strip_prefix("0x")).expect("a trace hash");
    assert!(row.contains(env!("CARGO_BIN_EXE_tidelog-sim")) && !row.contains("cargo run"), "{row}");
    let replay = row.split(',').nth(30).expect("the replay command keeps its column");
    let (_, options) = replay.split_once(" --seed ").expect("a replay command");
    let arguments: Vec<&str> = ["replay", &path, "--seed"].into_iter().chain(options.split(' ')).collect();
    assert!(run_command(&arguments).1.contains(&format!("PASS  seed 0x2  trace {trace}")));
    assert!(usage_error(&["replay", &path]).contains("--seed 1 --set cluster.disk_sync=1ms"));
}

#[test]
fn impossible_changes_are_reported() {
    let (outcome, _) = run(&spec("[[fault]]\nat = \"1s\"\nkind = \"decommission\"\ntarget = \"broker:1\"", &[]));
    let message = &outcome.findings[0].sentence;
    assert!(outcome.code() == 7 && message.contains("the cluster refused it: "), "{message}");
    for to in ["[]", "[1, 1]", "[4]", "2"] {
        let message = error(&format!("[[fault]]\nat = \"1s\"\nkind = \"move\"\npartition = \"orders-0\"\nto = {to}"));
        assert!(message.contains("must list distinct brokers from 1 to 3"), "{message}");
    }
    assert!(error("[[fault]]\nevery = \"1s\"\nkind = \"join\"").contains("cannot repeat a join"));
}
