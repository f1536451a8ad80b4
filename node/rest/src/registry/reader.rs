//! Lets the console of the same process read the registry without HTTP.

use tidelog_registry::Call;
use tidelog_rest::service::{Request, Response};

use super::driver::Handle;
use crate::Reservation;

/// A handle that can only read, which the registry allows all of its users. The holder logs its own users in.
#[derive(Clone)]
pub struct Reader {
    pub(super) handle: Handle,
    pub(super) topic: String,
}

impl Reader {
    /// Returns the name of the registry's topic.
    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// Returns the response to a GET request for a path with its query.
    pub async fn get(self, target: String) -> Response {
        match Call::parse(&Request::new("GET", &target, "")) {
            Ok(call) => self.handle.submit(call, Reservation::default()).await.unwrap_or_else(|failure| failure),
            Err(response) => response,
        }
    }
}
