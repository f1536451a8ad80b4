//! Procedures that make their calls in rounds, with a client of their caller.

use tidelog_client::{Failure, Operation, Outcome};

pub(crate) type CallResult = Result<Outcome, Failure>;

/// The next step of a procedure.
#[derive(Clone, PartialEq, Debug)]
pub enum Round<T> {
    /// Run these operations, of which there is at least one, and pass their results back in the same order.
    Call(Vec<Operation>),
    /// The procedure has ended.
    Done(T),
}
