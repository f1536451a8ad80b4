//! Tests that the timeline, the report and the page of a run show each fault as it happened.

use tidelog_sim::lab::{Experiment, Measurements, Report, RunResult};

use crate::fixtures::command::show;
use crate::fixtures::lab::{BASE, GROUP, lab_file, run, spec};

fn measure(more: &str, faults: &str) -> Measurements {
    let (outcome, measurements) = run(&spec(more, &[&format!("fault=[{faults}]")]));
    assert_eq!(outcome.code(), 0, "{faults}: {:?}", outcome.findings);
    measurements
}

/// Returns a digit for the faults of each 100 ms.
fn digits(measurements: &Measurements) -> String {
    measurements.timeline.iter().map(|interval| interval.faults.to_string()).collect()
}

#[test]
fn a_rolling_restart_has_gaps() {
    let measurements = measure("", "{ at = '100ms', kind = 'rolling_restart', for = '100ms', gap = '600ms' }");
    let digits = digits(&measurements);
    assert_eq!(digits.split('0').filter(|turn| !turn.is_empty()).count(), 3, "{digits}");
    assert_eq!((measurements.faults.len(), measurements.notes.len()), (1, 0));
}

#[test]
fn a_kill_ends_a_pause() {
    let faults = "{ at = '200ms', kind = 'pause', target = 'broker:1', for = '5s' }, \
                  { at = '500ms', kind = 'kill', target = 'broker:1', for = '200ms' }";
    let measurements = measure("", faults);
    assert_eq!(digits(&measurements), "00111110000000000000");
    assert!(measurements.notes.is_empty(), "{:?}", measurements.notes);
}

#[test]
fn a_graceful_stop_lasts_until_the_restart() {
    let slow = format!("{GROUP}\nprocessing_time = '400ms'");
    let stop = "fault=[{ at = '200ms', kind = 'stop', target = 'client:billing', for = '100ms' }]";
    let (_, measurements) = run(&spec(&slow, &[stop, "cluster.brokers=1", "producer.shop.records=1"]));
    assert!(measurements.faults[0].lasts > 300_000, "{:?}", measurements.faults);
}

#[test]
fn a_move_lasts_until_it_is_finished() {
    let measurements = measure("", "{ at = '200ms', kind = 'move', partition = 'orders-0', to = [2] }");
    assert!((1..1_800_000).contains(&measurements.faults[0].lasts), "{:?}", measurements.faults);
}

#[test]
fn each_chart_names_only_its_own_faults() {
    let sweep = "[cluster]\nbrokers = 1\n[sweep]\nfault = [[], [{ at = '520ms', kind = 'reset', target = 'any' }], \
                 [{ on = { request = 'EndTxn' }, kind = 'blackout' }]]";
    let experiment = Experiment::parse(&format!("{BASE}{sweep}"), &[]).expect("a valid file");
    let runs = experiment.points().iter().enumerate().map(|(index, point)| {
        let (outcome, measurements) = run(&point.spec);
        RunResult::new(index, outcome, measurements, String::new())
    });
    let page = Report::new(&experiment, runs.collect()).to_html("test", "0");
    let charts: Vec<&str> = page.split("<svg").skip(1).filter_map(|it| it.split("</svg>").next()).collect();
    assert!(!charts[0].contains("class=\"fault\"") && !charts[0].contains("shade"));
    assert!(charts[1].contains(">reset any (broker 1)<") && charts[1].contains("Seed 1: broker 1, 520ms<"));
    assert!(charts[2].contains(">blackout, never fired in 1 of 1 runs<") && !charts[2].contains("shade"));
}

#[test]
fn the_page_of_a_run_has_a_band_for_each_turn_and_no_kill() {
    let fault = "instances = 2\n[[fault]]\nat = '100ms'\nkind = 'rolling_restart'\ntarget = 'client:billing'\n\
                 for = '100ms'\ngap = '500ms'\n\
                 [[fault]]\nat = '1500ms'\nkind = 'stop'\ntarget = 'broker:1'\nfor = '50ms'";
    let [path, _] = lab_file("fault-bands", &format!("{GROUP}{fault}"));
    let (_, page) = show(&[&path, "--seed=1", "--set=cluster.brokers=1"], "fault-bands.html");
    let strip = page.split("id=\"strip\"").nth(1).and_then(|it| it.split("</svg>").next()).expect("a strip");
    assert_eq!(strip.matches("class=\"band\"").count(), 3, "{strip}");
    assert!(!strip.contains("killed") && !strip.contains("width=\"0.00%\""), "{strip}");
}
