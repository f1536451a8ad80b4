//! The messages between the handler of a request and the driver.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tidelog_rest::service::Response;
use tidelog_rest_server::{Login, QUEUED_CALLS_MAX, Reservation};
use tidelog_service::http::{BodyError, Request};
use tidelog_sql_service::{Call, Input, SMALL_BUFFER_BYTES};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// How long a client may take to read a large response that is complete.
const LARGE_RESPONSE_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// The effects of the service that concern one request.
pub(crate) enum Output {
    Whole(Response),
    Begin(&'static str),
    Chunk(Vec<Bytes>),
    Read,
    End,
}

/// The state that the driver keeps until the service has ended a request.
pub(crate) struct Pending {
    pub(crate) login: Login,
    pub(crate) outputs: mpsc::UnboundedSender<Output>,
    _memory: Reservation,
}

pub(crate) enum Message {
    /// The permit counts towards [`QUEUED_CALLS_MAX`] until the driver has taken the request.
    Request(u64, Call, Box<Pending>, OwnedSemaphorePermit),
    Input(Input),
}

/// Passes requests to the driver.
pub(crate) struct Handle {
    messages: mpsc::UnboundedSender<Message>,
    queued_calls: Arc<Semaphore>,
    next_id: AtomicU64,
}

impl Handle {
    pub(crate) fn new(messages: mpsc::UnboundedSender<Message>) -> Self {
        Self { messages, queued_calls: Arc::new(Semaphore::new(QUEUED_CALLS_MAX)), next_id: AtomicU64::new(0) }
    }

    pub(crate) async fn submit(&self, request: Request, login: Login, call: Call, memory: Reservation) -> Exchange {
        let permit = Arc::clone(&self.queued_calls).acquire_owned().await.expect("the semaphore is never closed");
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (sender, outputs) = mpsc::unbounded_channel();
        let pending = Box::new(Pending { login, outputs: sender, _memory: memory });
        let _ = self.messages.send(Message::Request(id, call, pending, permit));
        Exchange { id, request, messages: self.messages.clone(), outputs, wants_body: false }
    }
}

/// A request in progress. Dropping it tells the service that the caller is gone.
pub(crate) struct Exchange {
    id: u64,
    request: Request,
    messages: mpsc::UnboundedSender<Message>,
    outputs: mpsc::UnboundedReceiver<Output>,
    wants_body: bool,
}

impl Exchange {
    fn notify(&self, input: Input) {
        let _ = self.messages.send(Message::Input(input));
    }

    /// Returns the next output except [`Output::Read`], or `None` if the service or the body has failed. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<Output> {
        loop {
            tokio::select! {
                output = self.outputs.recv() => match output? {
                    Output::Read => self.wants_body = true,
                    output => return Some(output),
                },
                chunk = self.request.read_chunk(), if self.wants_body => match chunk {
                    Ok(chunk) => {
                        self.wants_body = false;
                        self.notify(Input::Body(self.id, chunk));
                    }
                    // A client may keep the request open between rows.
                    Err(BodyError::TimedOut) => {}
                    Err(_) => return None,
                },
            }
        }
    }

    /// Passes a large, complete response on to its connection. The service counts its memory until this returns.
    pub(crate) async fn send_large(self, bytes: Vec<u8>, body: mpsc::Sender<io::Result<Bytes>>) {
        let sending = async {
            // A frame that shared the memory of the response would keep all of it.
            for frame in bytes.chunks(SMALL_BUFFER_BYTES) {
                if body.send(Ok(Bytes::copy_from_slice(frame))).await.is_err() {
                    break;
                }
            }
        };
        let is_late = tokio::time::timeout(LARGE_RESPONSE_TIMEOUT, sending).await.is_err();
        drop((self, bytes));
        if is_late {
            let _ = body.send(Err(io::ErrorKind::TimedOut.into())).await;
        }
    }

    /// Passes the rest of a response on to its connection.
    pub(crate) async fn stream(mut self, body: mpsc::Sender<io::Result<Bytes>>) {
        loop {
            let output = tokio::select! {
                output = self.next() => output,
                () = body.closed() => return,
            };
            match output {
                Some(Output::Chunk(frames)) => {
                    for frame in frames {
                        let _ = body.send(Ok(frame)).await;
                    }
                    self.notify(Input::Sent(self.id));
                }
                Some(_) => return,
                None => return drop(body.send(Err(io::Error::other("the response is incomplete"))).await),
            }
        }
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        self.notify(Input::Closed(self.id));
    }
}
