//! Lets the console of the same process read the registry without HTTP.

use tidelog_registry::{Call, Request, Response};
use tidelog_service::rest::Reservation;
use tokio::sync::{mpsc, oneshot};

use crate::driver::Responder;
use crate::presence::Departure;

/// A handle that can only read, which the registry allows all of its users. The holder logs its own users in.
#[derive(Clone)]
pub struct Reader {
    pub(crate) calls: mpsc::UnboundedSender<(Call, Responder)>,
    pub(crate) topic: String,
    pub(crate) departures: mpsc::UnboundedSender<Departure>,
}

impl Reader {
    /// Returns the name of the registry's topic.
    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// Ends the protection of the registry's topic, which would otherwise outlast the process by some seconds.
    pub async fn announce_stop(self) {
        let (departure, done) = oneshot::channel();
        let _ = self.departures.send(departure);
        let _ = done.await;
    }

    /// Returns the response to a GET request for a path with its query.
    pub async fn get(self, target: String) -> Response {
        let call = match Call::parse(&Request { method: "GET", target: &target, body: &[], accepts_new_members: false })
        {
            Ok(call) => call,
            Err(response) => return response,
        };
        let (sender, reply) = oneshot::channel();
        let _ = self.calls.send((call, Responder { sender, _memory: Reservation::default() }));
        reply.await.unwrap_or_else(|_| Response::error(500, "The schema registry has failed; see its log."))
    }
}
