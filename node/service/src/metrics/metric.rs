//! The definition of a metric, and its samples.

use std::borrow::Cow;

use prometheus_client::metrics::MetricType;

use super::histogram::Distribution;

/// A Prometheus metric, and where its values come from.
pub struct Metric<S> {
    pub name: &'static str,
    pub kind: MetricType,
    pub labels: &'static [&'static str],
    pub help: &'static str,
    pub source: S,
}

impl<S> Metric<S> {
    /// Sets the names of the labels.
    pub const fn by(mut self, labels: &'static [&'static str]) -> Self {
        self.labels = labels;
        self
    }
}

/// One series of a metric.
pub struct Sample<'a> {
    /// The value of each of [`Metric::labels`].
    pub labels: Vec<Cow<'a, str>>,
    pub value: Value,
}

pub enum Value {
    Number(u64),
    Distribution(Distribution),
}

/// Returns a sample of a counter or a gauge.
pub fn number<const N: usize>(labels: [Cow<'_, str>; N], value: u64) -> Sample<'_> {
    Sample { labels: labels.into(), value: Value::Number(value) }
}
