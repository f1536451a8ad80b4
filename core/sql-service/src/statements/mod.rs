//! The statements of `/ksql`, which have a result instead of rows.

mod assertions;
mod change;
mod connectors;
mod descriptions;
mod functions;
mod listings;
mod request;
mod termination;
mod topics;

pub(crate) use request::Statements;
pub(crate) use termination::Termination;
