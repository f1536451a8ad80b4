//! Tests that the lab's report shows what was measured.

use tidelog_sim::lab::{Experiment, Measure, Report, RunResult};

use crate::fixtures::lab::run;

const BASE: &str = "duration = '500ms'\ncluster.brokers = 1\n[topic.orders]\n[producer.shop]\nrate = 20\n";

/// Runs each point of a sweep once.
fn report<T>(more: &str, read: impl FnOnce(&Report<'_>) -> T) -> T {
    let experiment = Experiment::parse(&format!("{BASE}{more}"), &[]).unwrap_or_else(|error| panic!("{error}"));
    let runs = experiment.points().iter().enumerate().map(|(index, point)| {
        let (outcome, measurements) = run(&point.spec);
        RunResult::new(index, outcome, measurements, String::new())
    });
    read(&Report::new(&experiment, runs.collect()))
}

fn page(more: &str) -> String {
    report(more, |report| report.to_html("test", "0"))
}

/// Returns the x coordinates of each line in the chart of a measure.
fn lines(page: &str, measure: &str) -> Vec<Vec<u64>> {
    let (_, chart) = page.split_once(&format!("<figcaption>{measure}<")).expect("the measure has a chart");
    let chart = chart.split("</svg>").next().unwrap_or_default();
    let lines = chart.split(" points=\"").skip(1).filter_map(|it| it.split('"').next());
    lines.map(|line| line.split(' ').filter_map(|point| point.split(',').next()?.parse().ok()).collect()).collect()
}

#[test]
fn amounts_lie_to_scale_and_in_order() {
    let page = page("[sweep]\n'cluster.disk_sync' = ['0.1s', '10ms', '20ms']");
    let [line] = lines(&page, "latency_p50").try_into().expect("one line");
    assert_eq!([line[1] - line[0], line[2] - line[1]], [23, 185]);
}

#[test]
fn lines_join_neither_names_nor_a_logarithmic_axis_nor_a_gap() {
    let names = page("[sweep]\n'cluster.disk_sync' = ['1ms..2ms', '10000us..20000us', '10000us..20000us ']");
    assert!(lines(&names, "latency_p50").is_empty() && names.contains("<b>#2</b> 10000us..20000us"));
    let decades = page("[sweep]\n'cluster.disk_sync' = ['10us', '100us', '10ms']");
    assert!(lines(&decades, "latency_p50").is_empty() && decades.contains("The horizontal axis is logarithmic."));
    // The fault finds its target dead at the point in the middle.
    let kill = "[[fault]]\nat = '300ms'\nkind = 'kill'\ntarget = 'client:shop'\nfor = '50ms'\n".repeat(2);
    let gap = page(&format!("{kill}[sweep]\n'fault.2.at' = ['100ms', '200ms', '320ms', '400ms', '490ms']"));
    assert_eq!(lines(&gap, "latency_max").iter().map(Vec::len).collect::<Vec<_>>(), [2, 2]);
}

#[test]
fn records_that_fail_are_marked_and_explained() {
    let more = "[topic.orders.config]\nmax.message.bytes = 1000\n[sweep]\n'producer.shop.size' = [100, 2000]";
    report(more, |report| {
        assert_eq!(report.describe(1, Measure::LatencyMax), None);
        assert!(report.notes(0).is_empty());
        assert!(report.notes(1)[0].starts_with("The producer shop gets an error: "), "{:?}", report.notes(1));
        assert_eq!(report.to_html("test", "0").matches("<rect class=\"mark\"").count(), 1);
    });
}
