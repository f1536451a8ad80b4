//! Prometheus metrics. Each service defines a table of [`Metric`]s, and reads their values during a scrape.

mod encode;
pub mod histogram;
mod metric;
mod names;

use std::fmt;
use std::pin::Pin;

pub use encode::{encode, encode_metric};
pub use metric::{Metric, Sample, Value, number};
pub use names::{WITHHELD, scrape_body};

/// A service whose metrics the admin port of a broker in the same process includes.
pub trait Exporter: fmt::Debug + Send + Sync {
    /// Returns the metrics in the Prometheus text format, or `None` if the service does not respond.
    fn scrape(&self) -> Pin<Box<dyn Future<Output = Option<String>> + Send + '_>>;
}

/// Joins the metrics of several services, without those of a service that does not respond.
impl Exporter for Vec<Box<dyn Exporter>> {
    fn scrape(&self) -> Pin<Box<dyn Future<Output = Option<String>> + Send + '_>> {
        Box::pin(async move {
            let mut text = String::new();
            for exporter in self {
                text += &exporter.scrape().await.unwrap_or_default();
            }
            Some(text)
        })
    }
}
