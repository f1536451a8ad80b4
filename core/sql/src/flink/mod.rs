//! Translates the plan of a persistent query into a script for Apache Flink 2.3.
//!
//! Flink's defaults differ from the native engine's in nulls, overflow, rounding and encodings, so the script spells
//! each of them out. Whatever is translated is compared with the native engine by `node/e2e/flink`. All else is
//! refused.
//!
//! Inside a script, dates and times are the numbers that records hold, and keys are their encoded bytes or text.

mod aggregate;
mod attach;
mod cast;
mod encoding;
mod expression;
mod input;
mod output;
mod scalar;
mod select;
mod size;
mod spelling;
mod temporal;
mod text;

pub(crate) use attach::{attach, check_replacement, keep_script, warnings};

pub use crate::flink_job::{Deployment, Job, PARALLELISM_MAX};
