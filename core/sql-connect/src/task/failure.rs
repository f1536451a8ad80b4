//! The ends of an attempt, with what a user can do about each.

use tidelog_spi::Class;
use tidelog_sql::engine::{ErrorRecord, MISMATCH_HINT, QueryError, SKIP_HINT, StoreError};

use crate::class::QuerySpec;
use crate::feed::FeedError;
use crate::runner::RunError;

/// RESUME recognizes a gap by this text.
pub(crate) const GAP_HINT: &str = "RESUME the query to continue at the oldest record";
const RECOMPUTE_HINT: &str = "its state is lost, so TERMINATE the query and create it again";

pub(super) enum Failure {
    /// The local store must be deleted and restored.
    Store(StoreError),
    /// The runtime repeats the attempt as often as the class allows.
    Query(Class, String),
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl Failure {
    pub(super) fn of(error: impl Into<RunError>, spec: &QuerySpec) -> Self {
        match error.into() {
            RunError::Query(QueryError::Store(error)) => Self::Store(error),
            RunError::Query(error @ QueryError::WrongState { .. }) => {
                let changelog = spec.service.changelog_topic(&spec.query);
                Self::Query(Class::Config, format!("topic {changelog} does not match ({error}): {RECOMPUTE_HINT}"))
            }
            RunError::Query(error @ QueryError::Schema(_)) => Self::Query(Class::Config, error.to_string()),
            RunError::Query(QueryError::Skipped(error)) => {
                let hint = "To skip and explain such records, set errors.tolerance to all";
                Self::Query(Class::Data, format!("{}. {hint}", without_values(&error)))
            }
            RunError::Query(QueryError::Mismatch(error)) => {
                let cause =
                    "a column or a format cannot hold one of its values. To see the value, SELECT from the input";
                Self::Query(Class::Data, format!("{}: {cause}. {MISMATCH_HINT}. {SKIP_HINT}", without_values(&error)))
            }
            RunError::Query(QueryError::Lost(error, hint)) => {
                Self::Query(Class::Data, format!("{}. {hint}. {SKIP_HINT}", without_values(&error)))
            }
            RunError::Query(error) => Self::Query(Class::Data, error.to_string()),
            RunError::Feed(error) => Self::of_feed(&error, spec),
        }
    }

    fn of_feed(error: &FeedError, spec: &QuerySpec) -> Self {
        let topic = match error {
            FeedError::Missing(topic) | FeedError::Recreated(topic) | FeedError::Truncated { topic, .. } => topic,
            FeedError::Gap(gap) => &gap.topic,
            FeedError::MissedDeletes { .. } => {
                let hint =
                    format!("create the query and its result again, or keep such rows and {GAP_HINT} that is unread");
                return Self::Query(Class::Data, format!("{error}: {hint}"));
            }
            // The next attempt has no queued records, so it can continue where the log diverges.
            _ if error.has_diverged() => return Self::Query(Class::Retriable, error.to_string()),
            FeedError::Failed { .. } => return Self::Query(Class::Config, error.to_string()),
        };
        let sources = spec.query.plan.inputs.iter().map(|input| &input.source).chain(spec.query.plan.sink());
        let name = sources.into_iter().find(|source| source.topic == *topic).map(|source| &source.name);
        let hint = match (error, name) {
            (_, None) if *topic == spec.service.error_topic(&spec.query) => "RESUME the query".to_owned(),
            (_, None) => RECOMPUTE_HINT.to_owned(),
            (FeedError::Gap(_), _) => GAP_HINT.to_owned(),
            (FeedError::Missing(_), Some(name)) => format!("create it, and then run CREATE OR REPLACE for {name}"),
            (_, Some(name)) => format!("to use a new topic from its start, run CREATE OR REPLACE for {name}"),
        };
        // A broker's metadata may be out of date, so those failures get more attempts.
        let class = if matches!(error, FeedError::Gap(_)) { Class::Data } else { Class::Config };
        Self::Query(class, format!("{error}: {hint}"))
    }
}

/// The message of an error record may quote the input, but the right to describe a topic suffices to see a failure.
fn without_values(error: &ErrorRecord) -> String {
    let subject = match &error.origin {
        Some((topic, partition, offset)) => format!("the record of {topic}-{partition} at offset {offset}"),
        None => "a result".to_owned(),
    };
    format!("{subject} has the problem {}", error.problem.name())
}
