//! Lets other services in the broker's process read its state without a Kafka connection.

use tidelog_broker::broker::Status;
use tokio::sync::watch;

use crate::inbox::{Inbox, Message};
use crate::net::Port;

/// The broker in this process.
pub struct LocalBroker {
    pub(crate) inbox: Inbox,
    pub(crate) port: watch::Receiver<Port>,
}

impl LocalBroker {
    /// Whether the client port accepts connections.
    pub fn is_open(&self) -> bool {
        *self.port.borrow() == Port::Open
    }

    /// Returns the reason why the broker is not ready, or `None` if it is ready or does not respond.
    pub async fn waiting_for(&self) -> Option<String> {
        self.inbox.query(Message::WaitingFor).await.flatten()
    }

    /// Returns `None` if the broker has stopped or does not respond in time.
    pub async fn status(&self) -> Option<Status> {
        self.inbox.query(Message::Status).await
    }
}
