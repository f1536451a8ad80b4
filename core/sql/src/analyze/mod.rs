//! Checks a statement against a catalog, and decides what the host must do for it. Nothing is changed here.

mod action;
mod added_columns;
mod binder;
mod call;
mod captured;
mod coerce;
mod create;
mod environment;
mod grouping;
mod insert;
mod joins;
mod lookups;
mod outdated;
mod persistent;
mod projection;
mod properties;
mod query;
mod replace;
mod scope;
mod signature;
mod statement;
mod sums;
mod time_unit;

pub use action::{Action, Analysis, Change, NewRecord, Partitions, TopicSpec};
pub use captured::add_new_columns;
pub(crate) use create::columns as declared_columns;
pub use environment::Environment;
pub(crate) use environment::find_source;
pub use insert::RowWriter;
pub use outdated::outdated;
pub use replace::check_replacement;
pub use statement::analyze;
