//! Finds out whether the cluster is paused after a restore.
//!
//! Restored connectors still name the external systems of the original cluster, so a worker starts no task until a
//! broker has reported that the cluster is not paused. Only a restore pauses a cluster, so that result is final.

use crate::api::WorkerEffect;
use crate::client::{CallId, Client, Failure, NodeOperation, Operation, Outcome};
use crate::kafka::ErrorCode;
use crate::time::{Duration, Instant};

/// The id of the check among the calls of the worker's Kafka client.
pub(crate) const CALL: CallId = CallId(1);

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The client retries for much longer before it fails a call, and no task exists yet that could report the cause.
const EXPLAIN_AFTER: Duration = Duration::from_secs(5);

/// What a worker knows about the pause.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Pause {
    Unknown,
    /// Still unknown, because of this error.
    CheckFailed(String),
    Paused,
    NotPaused,
}

impl Pause {
    /// Returns why no task starts, unless the first check is simply under way.
    pub(crate) fn obstacle(&self) -> Option<String> {
        match self {
            Self::Unknown | Self::NotPaused => None,
            Self::CheckFailed(why) => Some(format!(
                "no task starts until a broker reports whether the cluster is paused after a restore ({why}): check \
                 the brokers, and the worker's bootstrap.servers, security and admin.* settings"
            )),
            Self::Paused => Some(
                "the cluster is paused after a restore: connectors and queries wait for `tidelog backup resume`".into(),
            ),
        }
    }
}

/// Repeats the check until the cluster is not paused.
#[derive(Debug)]
pub(crate) struct PauseCheck {
    pause: Pause,
    /// `None` while a call is in flight, and after the last one.
    next_at: Option<Instant>,
    /// Set while the first call is in flight and the log does not mention it.
    explain_at: Option<Instant>,
}

impl PauseCheck {
    pub(crate) fn new() -> Self {
        Self { pause: Pause::Unknown, next_at: Some(Instant(0)), explain_at: None }
    }

    /// Returns a check that makes no call.
    pub(crate) fn skipped() -> Self {
        Self { pause: Pause::NotPaused, next_at: None, explain_at: None }
    }

    pub(crate) fn pause(&self) -> &Pause {
        &self.pause
    }

    /// Returns the call to make, if one is due.
    pub(crate) fn next_call(&mut self, now: Instant) -> Option<(CallId, Operation)> {
        self.next_at.take_if(|at| *at <= now)?;
        if self.pause == Pause::Unknown {
            self.explain_at = Some(now + EXPLAIN_AFTER);
        }
        Some((CALL, Operation::Nodes(NodeOperation::DescribePause)))
    }

    pub(crate) fn on_completed(&mut self, now: Instant, result: Result<Outcome, Failure>, out: &mut Vec<WorkerEffect>) {
        let pause = match result {
            Ok(Outcome::Pause { is_paused: true }) => Pause::Paused,
            // A broker that lacks the request cannot belong to a restored cluster.
            Ok(_) | Err(Failure::Definite { error: ErrorCode::UnsupportedVersion, .. }) => Pause::NotPaused,
            // A worker whose connectors have logins of their own has always worked without one.
            Err(Failure::Definite { error, message }) if !error.is_retriable() && self.pause != Pause::Paused => {
                let text = format!("connectors start even if the cluster is paused after a restore, because {message}");
                out.push(WorkerEffect::Warning(text));
                Pause::NotPaused
            }
            Err(_) if self.pause == Pause::Paused => Pause::Paused,
            Err(failure) => Pause::CheckFailed(failure.to_string()),
        };
        self.explain_at = None;
        self.next_at = (pause != Pause::NotPaused).then(|| now + CHECK_INTERVAL);
        self.set(pause, out);
    }

    /// Logs why the first call is slow, if that is due.
    pub(crate) fn explain(&mut self, now: Instant, client: &Client, out: &mut Vec<WorkerEffect>) {
        if self.explain_at.take_if(|at| *at <= now).is_some() {
            let error = client.retriable_errors().into_iter().next();
            let why = error.map_or_else(|| "no response yet".to_owned(), |error| error.to_string());
            self.set(Pause::CheckFailed(why), out);
        }
    }

    fn set(&mut self, pause: Pause, out: &mut Vec<WorkerEffect>) {
        match (&self.pause, &pause) {
            (Pause::Paused, Pause::Paused) | (Pause::CheckFailed(_), Pause::CheckFailed(_)) => {}
            (Pause::Paused | Pause::CheckFailed(_), Pause::NotPaused) => {
                out.push(WorkerEffect::Note("the cluster is not paused: connectors and queries continue".to_owned()));
            }
            _ => out.extend(pause.obstacle().map(WorkerEffect::Warning)),
        }
        self.pause = pause;
    }

    /// Returns when [`Self::next_call`] or [`Self::explain`] must be called next.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.next_at.or(self.explain_at)
    }
}
