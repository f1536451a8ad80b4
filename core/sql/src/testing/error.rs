//! The reasons that a test cannot run.

use crate::engine::QueryError;
use crate::error::SqlError;

/// The reason that a test has stopped or failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TestError {
    /// A statement is invalid.
    #[error(transparent)]
    Statement(#[from] SqlError),
    /// The line with this number is not a valid record or schema.
    #[error("Invalid record on line {0}: {1}.")]
    Line(usize, String),
    /// The item of an array with this number is not valid.
    #[error("Invalid item {0}: {1}.")]
    Item(usize, String),
    /// The query with this id has failed.
    #[error("The query {0} has failed: {1}.")]
    Query(String, QueryError),
    /// The query with this id has stopped at its `STATE_LIMIT`.
    #[error("The state of the query {0} is larger than its STATE_LIMIT.")]
    StateLimit(String),
    /// The output is not the expected one.
    #[error("{0}")]
    Mismatch(String),
}
