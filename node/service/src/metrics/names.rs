//! Withholds the series that name a topic, group, connector or query from a caller who may not see such names.

use std::fmt::Write as _;

use prometheus_client::metrics::MetricType;

use super::metric::Metric;

/// The beginnings of the labels whose values users choose. A quote inside a value is escaped, so none matches there.
const NAME_LABELS: [&str; 4] = ["topic=\"", "group=\"", "connector=\"", "query=\""];

/// The metric that [`scrape_body`] adds.
pub const WITHHELD: Metric<()> = Metric {
    name: "tidelog_scrape_withheld_series",
    kind: MetricType::Gauge,
    labels: &[],
    help: "Series that this scrape lacks, because they name a topic, group, connector or query and need a login.",
    source: (),
};

/// Returns the body of a response to `/metrics`, given all series in the Prometheus text format.
pub fn scrape_body(all: &str, shows_names: bool) -> String {
    let mut body = String::with_capacity(all.len());
    let mut withheld = 0;
    for line in all.split_inclusive('\n') {
        if shows_names || !NAME_LABELS.iter().any(|label| line.contains(label)) {
            body.push_str(line);
        } else {
            withheld += 1;
        }
    }
    let Metric { name, help, .. } = WITHHELD;
    write!(body, "# HELP {name} {help}\n# TYPE {name} gauge\n{name} {withheld}\n").expect("a String takes any text");
    body
}
