//! The lab: experiments that users write as TOML files.
//!
//! An [`Experiment`] is a file with its sweep expanded into [`Point`]s. [`World::with_lab`](crate::World::with_lab)
//! runs one point with one seed, and [`Report`] formats the results of all runs as CSV and as a page with charts.
//! [`Lab`] runs a Rust application against the cluster of a file, in the application's own tests.
//!
//! ```no_run
//! # use tidelog_sim_engine as tidelog_sim;
//! use tidelog_sim::lab::{Experiment, Measure};
//! use tidelog_sim::{Options, World};
//!
//! let file = r#"
//!     topic.orders = {}
//!     producer.shop = { rate = 200 }
//!     fault = [{ at = "5s", kind = "kill", target = "leader:orders-0" }]
//! "#;
//! let experiment = Experiment::parse(file, &[])?;
//! let mut world = World::with_lab(&experiment.points()[0].spec, 1, Options::default());
//! world.run();
//! assert_eq!(world.outcome().code(), 0);
//! assert_eq!(world.measurements().and_then(|it| it.get(Measure::Lost)), Some(0));
//! # Ok::<(), tidelog_sim::lab::LabError>(())
//! ```

mod experiment;
mod report;
mod saved;
mod shrink;
mod testing;
mod traffic;

pub use experiment::{Experiment, Point};
pub use report::{Report, RunResult, Spread};
pub use saved::SavedRun;
pub use shrink::shrink;
pub use testing::{End, Lab, LabFailure, LabKafka, Run};

pub use crate::scenario::lab::LabSpec;
pub use crate::scenario::lab::error::LabError;
pub use crate::scenario::lab::measures::Measure;
pub use crate::scenario::lab::processes::ProcessSpec;
pub use crate::world::lab::measurements::{FiredFault, Interval, Measurements};

/// The interface between the library and the command `compare`. It may change in any release.
pub mod compare {
    pub use super::report::{CompareError, Comparison, Folder, comparison_page, differences_csv};
}

/// The interface between the library and the command `serve`. It may change in any release.
pub mod serve {
    pub use super::shrink::remove_faults;
    pub use crate::workload::outside_connections::Output;
    pub use crate::world::lab::outside::{Input, ProcessState, Traffic};
}
