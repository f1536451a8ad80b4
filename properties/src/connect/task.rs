//! Names a running task in the facts of a violation.

use crate::{Fact, Subject};

/// A task on one worker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TaskInstance {
    connector: String,
    index: u32,
    worker: String,
}

impl TaskInstance {
    /// Identifies a task by its connector, its index and the name of its worker.
    pub fn new(connector: &str, index: u32, worker: &str) -> Self {
        Self { connector: connector.to_owned(), index, worker: worker.to_owned() }
    }

    pub(super) fn id(&self) -> String {
        format!("{}-{}", self.connector, self.index)
    }

    pub(super) fn subject(&self) -> Subject {
        Subject::Connector(self.connector.clone())
    }

    /// `action` completes the sentence "Task source-0 on worker-1 ...".
    pub(super) fn fact(&self, at: u64, epoch: u64, action: &str) -> Fact {
        let Self { connector, index, worker } = self;
        Fact::new(at, format!("Task {connector}-{index} on {worker} (assignment epoch {epoch}) {action}"))
    }
}
