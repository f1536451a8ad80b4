//! Creates the Kafka clients of a distributed worker.

use crate::api::WorkerEffect;
use crate::client;
use crate::link::Link;
use crate::rng::Rng;
use crate::time::Duration;

/// Short timeouts let the worker turn to another broker before the others give up on it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// A partition that has just been read or retried waits at most this long for a fetch of the others to return.
const FETCH_WAIT: Duration = Duration::from_millis(500);

/// The delay before a failed call is repeated.
pub(super) const RETRY: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(super) struct Links {
    config: client::Config,
    last: u64,
}

impl Links {
    /// Derives the configuration from that of the tasks' clients.
    pub(super) fn new(tasks: &client::Config) -> Self {
        let config = client::Config {
            delivery_timeout: CALL_TIMEOUT,
            fetch_max_wait: FETCH_WAIT,
            allow_auto_topic_creation: false,
            ..tasks.clone()
        };
        Self { config, last: 0 }
    }

    pub(super) fn open(&mut self, purpose: &str) -> Link {
        self.open_with_timeout(purpose, REQUEST_TIMEOUT)
    }

    pub(super) fn open_with_timeout(&mut self, purpose: &str, request_timeout: Duration) -> Link {
        self.last += 1;
        let seed = Rng::stream(self.config.seed, &[self.last]).next_u64();
        let client_id = format!("connect-{purpose}");
        Link::new(self.last, client::Config { client_id, seed, request_timeout, ..self.config.clone() })
    }
}

/// Logs a problem once, however often a retry meets it. Numbers such as partitions do not make it another problem.
#[derive(Debug, Default)]
pub(super) struct Problem(Option<String>);

impl Problem {
    pub(super) fn report(&mut self, text: String, out: &mut Vec<WorkerEffect>) {
        let words = |text: &str| text.replace(char::is_numeric, "");
        if self.0.as_deref().map(words) != Some(words(&text)) {
            out.push(WorkerEffect::Warning(format!("{text}; will retry")));
        }
        self.0 = Some(text);
    }

    pub(super) fn clear(&mut self) {
        self.0 = None;
    }

    pub(super) fn text(&self) -> Option<&str> {
        self.0.as_deref()
    }
}
