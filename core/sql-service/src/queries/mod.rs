//! Push queries, pull queries and PRINT. Each runs in the server that has received it, and ends with its connection.

mod copier;
mod print;
mod reading;
mod request;
mod table;
mod topics;
mod writer;

pub(crate) use copier::Copier;
pub(crate) use request::{QueryRequest, terminate};
