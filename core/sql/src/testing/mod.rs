//! Runs statements without a broker, as `tidelog sql test` does. Records go in and come out as lines of JSON.

mod assert;
mod case;
mod compare;
mod documents;
mod error;
mod lines;
mod registry;
mod render;
mod run;
mod running;

pub use case::{Outcome, TestCase};
pub use compare::compare;
pub use error::TestError;
pub use registry::MemoryRegistry;
pub use run::{Options, Report, run};
