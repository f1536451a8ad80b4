//! Runs compute jobs inline. Jobs are pure, so the results are the same as on a thread pool.

use tidelog_broker::compute::Job;
use tidelog_broker::effect::Input;
use tidelog_protocol::id::JobId;

use crate::inbox::Inbox;

/// The simulated counterpart of the compute thread pool.
#[derive(Debug)]
pub(crate) struct Compute {
    inbox: Inbox,
}

impl Compute {
    /// Job results are sent to `inbox`.
    pub(crate) fn start(inbox: &Inbox) -> Self {
        Self { inbox: inbox.clone() }
    }

    /// Runs a job immediately.
    pub(crate) fn submit(&self, job: JobId, input: Job) {
        let output = input.run();
        self.inbox.input(Input::Computed { job, output });
    }
}
