//! What a worker and its host say to each other: plain data.

use bytes::Bytes;
use serde_json::{Value as Json, json};

use super::{FromTask, TaskId, TaskSpec, ToTask, Values};
use crate::client;
use crate::time::Instant;

/// What happens to a worker.
#[derive(Clone, Debug)]
pub enum WorkerInput {
    /// Begin. Comes first, once.
    Begin,
    /// The moment of [`WorkerEffect::WakeAt`] has come.
    Wake,
    /// A task says something.
    Task(TaskId, FromTask),
    /// What came of [`WorkerEffect::Save`]: durable, or why not.
    Saved(Result<(), String>),
    /// Something has happened on its connections to brokers.
    Net(client::Input),
    /// Somebody asks. Answered by [`WorkerEffect::Answer`].
    Ask {
        /// The host's number for it.
        id: u64,
        /// What.
        request: RestRequest,
        /// What stands at [`Worker::references`](super::Worker::references).
        found: Values,
    },
    /// End all tasks, and then itself.
    Stop,
}

/// What a worker wants done, in order.
#[derive(Clone, PartialEq, Debug)]
pub enum WorkerEffect {
    /// Say [`WorkerInput::Wake`] at this moment. Replaces the moment asked for before.
    WakeAt(Instant),
    /// Make a task. One of the same name has stopped.
    Start(Box<TaskSpec>),
    /// Tell a task.
    Task(TaskId, ToTask),
    /// Write this to the file of positions and make it durable: at its end, or in its place at once. One at a time.
    Save {
        /// What.
        bytes: Vec<u8>,
        /// In its place.
        anew: bool,
    },
    /// Connect, transmit or disconnect.
    Net(client::Effect),
    /// Something people want to know.
    Note(String),
    /// Something that people may have to see to.
    Warning(String),
    /// Answer who asked.
    Answer {
        /// The host's number for the question.
        id: u64,
        /// The answer.
        answer: RestAnswer,
    },
    /// All is done.
    Halt,
}

/// What somebody asks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RestRequest {
    /// In capitals.
    pub method: String,
    /// As it was sent, from `/` on.
    pub path: String,
    /// What stood behind `?`.
    pub query: String,
    /// The body.
    pub body: Bytes,
}

/// The answer.
#[derive(Clone, PartialEq, Debug)]
pub struct RestAnswer {
    /// The status code.
    pub code: u16,
    /// Where something that was made is.
    pub location: Option<String>,
    /// The body, if there is one.
    pub body: Option<Json>,
}

impl RestAnswer {
    pub(super) fn new(code: u16, body: Json) -> Self {
        Self { code, location: None, body: Some(body) }
    }

    pub(super) fn done(code: u16) -> Self {
        Self { code, location: None, body: None }
    }

    /// An error in the form that Kafka's worker gives it.
    pub fn error(code: u16, message: impl Into<String>) -> Self {
        Self::new(code, json!({ "error_code": code, "message": message.into() }))
    }
}
