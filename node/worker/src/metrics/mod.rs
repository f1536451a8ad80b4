//! The Prometheus metrics of a Connect worker.

mod scraper;
mod table;

pub(crate) use scraper::Scrapes;
pub use scraper::WorkerScraper;
pub use table::{METRICS, NAME_BYTES_MAX, TASKS_MAX};
