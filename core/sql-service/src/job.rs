//! The unit of work of a service.

use std::task::Poll;

use tidelog_client::Input;

use crate::context::Context;

/// A request, or work that the server does by itself.
pub(crate) trait Job {
    /// Does what can be done now. `event` is for the job's own link. The job of a request is ready once it has
    /// completed the response.
    fn advance(&mut self, cx: &mut Context<'_>, event: Option<&Input>) -> Poll<()>;
}
