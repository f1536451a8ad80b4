//! Directed runs with bulk files: how much a broker writes, and that the oracles find the planted bugs.

use std::collections::BTreeMap;
use std::sync::mpsc;

use serde_json::json;
use tidelog_sim::{
    ChangeSpec, CorruptionTarget, Fault, IsolationDirection, Line, Options, Outcome, Plan, ProducerSpec, SECOND,
    Scenario, Target, Verdict,
};

use crate::fixtures::{plan, run};

const KIB: u64 = 1024;

/// Returns three brokers with two topics and one producer, whose records have up to `padding` bytes.
fn scenario(seconds: u64, padding: u64) -> Scenario {
    let topic = |name| json!({"name": name, "partitions": 1, "replication": 3, "deletions": 0, "min_insync": 1});
    let scenario = json!({
        "seed": 1, "brokers": 3, "voters": 3, "spread": 50_000, "late": 0,
        "chaos": seconds * SECOND, "settle": 30 * SECOND,
        "weather": tidelog_sim::NetworkFaults::default(),
        "rates": tidelog_sim::Rates::default(),
        "topics": [topic("topic-0"), topic("topic-1")],
        "producers": [{"idempotent": true, "acks": -1, "pause": 40_000, "linger": 0, "padding": padding, "keyed": false}],
        "consumers": [],
        "sizes": {
            "tick": 20_000, "journal_file": 64 * KIB, "journal_files": 3, "segment_write": 512, "tail": 8 * KIB,
            "window": 32 * KIB, "piece": 32 * KIB, "checkpoint": 64 * KIB, "segment": 48 * KIB,
        },
        "variations": {"bulk_files": {"batch_bytes_min": KIB, "burst": SECOND, "burst_padding": 0}},
    });
    serde_json::from_value(scenario).expect("a valid scenario")
}

#[track_caller]
fn assert_passes(outcome: &Outcome) {
    // A run without faults counts as vacuous.
    assert!(matches!(outcome.verdict, Verdict::Pass | Verdict::Vacuous), "{:?}", outcome.findings);
    assert!(outcome.tally.acked > 50, "{:?}", outcome.tally);
}

/// Runs without faults. Returns the bytes written to each kind of file, and the number of acknowledged records.
fn bytes_written(scenario: Scenario) -> (BTreeMap<String, u64>, u64) {
    let (sender, writes) = mpsc::channel();
    let count = move |line: Line| {
        if let ["disk", _, "write", file, "at", _, len, ..] = line.text.split_whitespace().collect::<Vec<_>>()[..] {
            let (kind, _) = file.split_once('-').expect("a file name starts with its kind");
            sender.send((kind.to_owned(), len.parse::<u64>().expect("a length"))).unwrap();
        }
    };
    let outcome = run((scenario, plan([])), Options { trace: Some(Box::new(count)), ..Options::default() });
    assert_passes(&outcome);
    let mut written = BTreeMap::new();
    writes.try_iter().for_each(|(kind, len)| *written.entry(kind).or_default() += len);
    (written, outcome.tally.acked)
}

#[test]
fn large_batches_are_written_once() {
    let mut scenario = scenario(15, 64 * KIB);
    (scenario.brokers, scenario.voters) = (1, 1);
    scenario.topics.iter_mut().for_each(|topic| topic.replication = 1);
    let sizes = &mut scenario.sizes;
    (sizes.journal_file, sizes.checkpoint, sizes.segment) = (512 * KIB, 1024 * KIB, 1024 * KIB);
    let (with, records) = bytes_written(scenario.clone());
    scenario.variations.bulk_files = None;
    let (without, plain_records) = bytes_written(scenario);
    // Without bulk files, the segments hold exactly the produced batches.
    let produced = without["segment"] * records / plain_records;
    assert!(without.values().sum::<u64>() >= 2 * without["segment"], "{without:?}");
    assert!((produced..=produced * 11 / 10).contains(&with.values().sum()), "{with:?} for {produced} bytes");
}

#[test]
fn small_batches_create_no_bulk_file() {
    let (written, _) = bytes_written(scenario(5, 200));
    assert!(written.contains_key("journal") && !written.contains_key("bulk"), "{written:?}");
}

/// One topic expires. A broker misses enough entries to need a snapshot, and later all brokers lose power.
fn retention_and_crashes() -> (Scenario, Plan) {
    let mut scenario = scenario(16, 4 * KIB);
    scenario.changes = Some(ChangeSpec { pause: 60 * SECOND, glitch: 0 });
    scenario.topics[1].kept_ms = 3_000;
    let kill = (3, Fault::Kill { target: Target::Node(3), down: 3 * SECOND });
    (scenario, plan([kill, (14, Fault::Blackout { down: SECOND / 10, spread: 1 })]))
}

#[test]
fn removed_records_are_erased_unless_the_delay_is_too_short_for_a_broker() {
    let run_with_delay = |millis: u64| {
        let (scenario, plan) = retention_and_crashes();
        let mut scenario = serde_json::to_value(scenario).expect("a scenario is JSON");
        scenario["variations"]["file_delete_delay_ms"] = json!(millis);
        run((serde_json::from_value(scenario).expect("a valid scenario"), plan), Options::default())
    };
    let outcome = run_with_delay(5_000);
    assert_passes(&outcome);
    assert!(outcome.tally.marks.contains_key("removed_record_erased"), "{:?}", outcome.tally.marks);
    assert_eq!(run_with_delay(200).findings[0].property, "removed-record-kept");
}

/// A topic is deleted between the seconds 5 and 6, when the disk of one broker is full.
fn deletion_on_a_full_disk() -> (Scenario, Plan) {
    let mut scenario = scenario(12, 4 * KIB);
    scenario.topics[1].deletions = 1;
    (scenario, plan([(4, Fault::Full { target: Target::Node(2), lasts: 8 * SECOND })]))
}

/// The topics retain little, on disks that a journal of the usual size would fill.
fn small_volumes(padding: u64) -> (Scenario, Plan) {
    let mut scenario = scenario(16, padding);
    scenario.changes = Some(ChangeSpec { pause: 60 * SECOND, glitch: 0 });
    scenario.topics.iter_mut().for_each(|topic| topic.kept_ms = 1_000);
    (scenario.sizes.journal_file, scenario.sizes.checkpoint) = (256 * KIB, 4096 * KIB);
    scenario.variations.volume =
        serde_json::from_value(json!({"bytes": 640 * KIB, "overwrites_need_space": false})).ok();
    (scenario, plan([]))
}

#[test]
fn brokers_keep_writing_on_small_volumes() {
    for padding in [900, 4 * KIB] {
        let outcome = run(small_volumes(padding), Options::default());
        assert_passes(&outcome);
        assert!(outcome.tally.acked > 200, "{:?}", outcome.tally);
    }
}

#[test]
fn brokers_survive_writes_that_need_space() {
    let (mut scenario, _) = small_volumes(4 * KIB);
    scenario.variations.volume.iter_mut().for_each(|volume| volume.overwrites_need_space = true);
    let full = |node| Fault::FullStart { target: Target::Node(node), down: SECOND / 10, lasts: 3 * SECOND, times: 2 };
    let faults = [(4, full(1)), (5, full(2)), (6, Fault::Blackout { down: SECOND / 10, spread: 1 }), (10, full(3))];
    let outcome = run((scenario, plan(faults)), Options::default());
    assert_passes(&outcome);
    assert!(outcome.tally.marks.contains_key("write_refused"), "{:?}", outcome.tally.marks);
}

fn lost_checkpoint() -> (Scenario, Plan) {
    let fault = Fault::Rot { target: Target::Node(2), what: CorruptionTarget::State, down: SECOND / 10 };
    (scenario(8, 4 * KIB), plan([(6, fault)]))
}

/// Isolated leaders keep appending, and later truncate those entries.
fn truncations() -> (Scenario, Plan) {
    let mut scenario = scenario(12, 6 * KIB);
    // Some replacements must be small, so that they have no location of their own.
    let large = scenario.producers[0].clone();
    let small = ProducerSpec { padding: 0, ..large };
    scenario.producers.extend([large, small.clone(), small]);
    (scenario.sizes.window, scenario.sizes.journal_file) = (1024 * KIB, 256 * KIB);
    let (way, lasts) = (IsolationDirection::Both, SECOND);
    let isolate = |nth| Fault::Isolate { target: Target::Leader(nth), way, clients: false, stalls: false, lasts };
    (scenario, plan((1..=5).map(|nth| (2 * u64::from(nth), isolate(nth)))))
}

fn older_feature_level() -> (Scenario, Plan) {
    (Scenario { older: true, ..scenario(4, 4 * KIB) }, plan([]))
}

#[test]
fn directed_runs_pass_and_reach_their_situations() {
    for (inputs, situation) in [
        (retention_and_crashes(), "bulk-ranges-discarded"),
        (deletion_on_a_full_disk(), "full_disk_reclaimed"),
        (lost_checkpoint(), "damage-found"),
        (truncations(), "conflict-truncated"),
        (older_feature_level(), "fetched-from-disk"),
    ] {
        let outcome = run(inputs, Options::default());
        assert_passes(&outcome);
        assert!(outcome.tally.marks.contains_key(situation), "{situation}: {:?}", outcome.tally.marks);
    }
}

#[cfg(feature = "mutants")]
#[test]
fn planted_bugs_are_found() {
    let cases = [
        ("extent-epoch-lost", retention_and_crashes(), "wrong-extent-map"),
        ("mapped-batch-skips-sync", retention_and_crashes(), "damage-made wrong-extent-map last-copy-destroyed"),
        ("receiver-keeps-map", retention_and_crashes(), "wrong-extent-map"),
        ("discard-in-use", retention_and_crashes(), "live-range-freed"),
        ("discard-rounds-outward", retention_and_crashes(), "live-range-freed"),
        ("discard-ignores-sealed-maps", retention_and_crashes(), "live-range-freed"),
        ("expired-extents-kept", retention_and_crashes(), "dead-range-kept"),
        ("deleted-extents-kept", deletion_on_a_full_disk(), "dead-range-kept"),
        ("full-disk-not-reclaimed", deletion_on_a_full_disk(), "dead-range-kept"),
        ("discard-ignores-lost-replicas", lost_checkpoint(), "live-range-freed"),
        ("bulk-ungated", older_feature_level(), "bulk-file-early"),
    ];
    let missed = cases.into_iter().filter_map(|(name, inputs, rules)| {
        let mutants = tidelog_protocol::mutants::Mutants::named(name).expect("in the registry");
        let found = run(inputs, Options { mutants, ..Options::default() }).findings.into_iter().next();
        found
            .as_ref()
            .is_none_or(|finding| rules.split(' ').all(|rule| finding.property != rule))
            .then_some((name, found))
    });
    assert_eq!(missed.collect::<Vec<_>>(), []);
}

#[cfg(feature = "mutants")]
#[test]
#[should_panic(expected = "an extent is one whole batch")]
fn planted_location_of_a_truncated_entry_is_found() {
    let mutants = tidelog_protocol::mutants::Mutants::named("location-ignores-term").expect("in the registry");
    run(truncations(), Options { mutants, ..Options::default() });
}
