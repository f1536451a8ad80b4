//! Encodes metrics in the Prometheus text format.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

use super::metric::{Metric, Sample, Value};

/// Encodes the metrics of a collector.
pub fn encode(collector: impl Collector) -> String {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(collector));
    let mut text = String::new();
    prometheus_text::encode(&mut text, &registry).expect("writing to a String cannot fail");
    text
}

pub fn encode_metric<S>(
    metric: &Metric<S>,
    samples: Vec<Sample<'_>>,
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    // The encoder appends this suffix to the name of a counter.
    let name = metric.name.strip_suffix("_total").unwrap_or(metric.name);
    let mut family = encoder.encode_descriptor(name, metric.help, None, metric.kind)?;
    for Sample { labels, value } in samples {
        let labels: Vec<_> = metric.labels.iter().copied().zip(labels).collect();
        encode_value(metric.kind, &value, family.encode_family(&labels)?)?;
    }
    Ok(())
}

fn encode_value(kind: MetricType, value: &Value, mut encoder: MetricEncoder<'_>) -> fmt::Result {
    match (value, kind) {
        (Value::Number(number), MetricType::Counter) => encoder.encode_counter::<NoLabelSet, _, u64>(number, None),
        (Value::Number(number), _) => encoder.encode_gauge(&i64::try_from(*number).unwrap_or(i64::MAX)),
        (Value::Distribution(it), _) => {
            encoder.encode_histogram::<NoLabelSet>(it.sum_seconds, it.count, &it.buckets, None)
        }
    }
}
