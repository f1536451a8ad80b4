//! Reports the lifecycle and the requests of a client connection to the driver.

use bytes::Bytes;
use tidelog_core::effect::Input;
use tidelog_core::id::{ConnId, RequestId};
use tidelog_core::kafka::Request;
use tidelog_core::security::Identity;
use tokio::sync::OwnedSemaphorePermit;

use crate::inbox::{Inbox, Message};
use crate::link::Link;

/// A guard that sends `Opened` to the driver when it is created, and `Closed` when it is dropped.
#[derive(Debug)]
pub(super) struct Session {
    conn: ConnId,
    inbox: Inbox,
}

impl Session {
    pub(super) fn open(conn: ConnId, peer: String, identity: Identity, link: Link, inbox: Inbox) -> Self {
        inbox.send(Message::Opened { conn, peer, link });
        if identity != Identity::default() {
            inbox.send(Message::Input(Input::Identified { conn, identity }));
        }
        Self { conn, inbox }
    }

    /// Sends a request to the driver. Returns false if the driver has stopped.
    pub(super) fn request(
        &self,
        id: RequestId,
        request: Request,
        frame: Option<Bytes>,
        permit: OwnedSemaphorePermit,
    ) -> bool {
        let (conn, request) = (self.conn, Box::new(request));
        self.inbox.send(Message::Request { conn, id, request, frame, permit })
    }

    /// Whether requests must include their raw frames, for recording.
    pub(super) fn keeps_frames(&self) -> bool {
        self.inbox.keeps_frames()
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.inbox.send(Message::Closed { conn: self.conn });
    }
}
