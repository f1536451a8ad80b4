//! Support for a service that runs its own worker: its records in the config topic, and its own kind of connector.

use std::sync::Arc;

use tidelog_connect::builtin::Builtin;
use tidelog_connect::shared::{SharedRequest, SharedResponse};
use tidelog_spi::contract::{FromConnector, ToConnector};
use tokio::sync::{mpsc, oneshot};

use crate::client::Security;

/// The channels of one attempt of a connector. The attempt has ended once its inbox is closed.
pub struct Attempt {
    /// The settings of the client that produces the task's records.
    pub client: tidelog_client::Config,
    pub security: Security,
    pub inbox: mpsc::UnboundedReceiver<ToConnector>,
    pub replies: mpsc::Sender<Vec<FromConnector>>,
}

/// Starts an attempt, or gives it back if the worker is to run the connector in the usual way. It must not block.
pub type Launcher = Arc<dyn Fn(&Builtin, Attempt) -> Option<Attempt> + Send + Sync>;

pub(super) type SharedRequests = mpsc::UnboundedReceiver<(SharedRequest, oneshot::Sender<SharedResponse>)>;

/// Sends the requests of a service to its worker.
#[derive(Clone, Debug)]
pub struct SharedHandle(mpsc::UnboundedSender<(SharedRequest, oneshot::Sender<SharedResponse>)>);

impl SharedHandle {
    pub(super) fn new() -> (Self, SharedRequests) {
        let (sender, requests) = mpsc::unbounded_channel();
        (Self(sender), requests)
    }

    /// Waits for the worker's response.
    pub async fn request(&self, request: SharedRequest) -> SharedResponse {
        let (reply, response) = oneshot::channel();
        // A worker that has stopped drops `reply`.
        let _ = self.0.send((request, reply));
        let stopped = || SharedResponse::Failed("the server is stopping, and a change may still be applied".to_owned());
        response.await.unwrap_or_else(|_| stopped())
    }
}
