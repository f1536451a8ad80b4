//! Runs a plan, one row at a time.
//!
//! The host passes records to an [`Engine`], lets it run, and ends a [`Step`] from time to time. A step has the output,
//! the error records, the changes to the state and the [`Progress`]. If the host commits each step atomically, and
//! opens the next engine with the last committed progress and state, the results are exactly once.

mod aggregate;
mod cache;
mod captured;
mod foreign_key;
mod history;
mod inputs;
mod join;
mod marks;
mod members;
mod partition;
mod pipeline;
mod progress;
mod reader;
mod records;
mod row_check;
mod run;
mod set_index;
mod sink;
mod snapshots;
mod stamper;
mod store;
mod stored_rows;
mod table_copy;
mod timers;
mod truncates;
mod waiting;
mod watermark;
mod work;

pub use inputs::Now;
pub use partition::Fetch;
pub use progress::{PartitionProgress, Phase, Progress, Step};
pub use records::{
    ErrorRecord, Header, MISMATCH_HINT, OutputRecord, Problem, QueryError, Record, ResultRow, SKIP_HINT,
};
pub use run::{Engine, Settings, Status};
pub use store::{Change, MemoryStore, Store, StoreError};
pub use table_copy::{CopyError, TableCopy, TableScan};
pub use watermark::{Times, Writers};
