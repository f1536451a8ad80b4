//! The transaction of `tidelog produce --transactional-id`.
//!
//! Every error message states whether the input was committed, so that a script knows if it may run the command again.

use tidelog_client::{Failure, Operation, Resource, TransactionConfig, TransactionFailure, call};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::Duration;

use crate::client::lookup::call_each_broker;
use crate::client::operation_error;
use crate::error::CommandError;
use crate::signals::Signals;
use tidelog_service::client::Driver;

/// An open transaction, and the signals that abort it.
pub(super) struct Transaction<'a> {
    id: &'a str,
    signals: Signals,
}

impl<'a> Transaction<'a> {
    /// Fences the previous producer with this id, and begins a transaction.
    pub(super) async fn begin(driver: &mut Driver, id: &'a str, timeout_seconds: u32) -> Result<Self, CommandError> {
        let failed = |failure| operation_error("begin a transaction", &as_uncommitted(failure));
        let mut config = TransactionConfig::new(id);
        config.timeout = Duration::from_secs(timeout_seconds.into());
        let initialized = driver.run(Operation::InitTransactions { config }).await;
        if let Err(Failure::Definite { error: ErrorCode::InvalidTransactionTimeout, .. }) = initialized
            && let Some(max_ms) = timeout_max_ms(driver).await
        {
            return Err(CommandError::Failed(format!(
                "could not begin a transaction: --transaction-timeout is {timeout_seconds} seconds, but the brokers \
                 allow at most {} (transaction.max.timeout.ms={max_ms})",
                max_ms / 1_000
            )));
        }
        initialized.map_err(failed)?;
        driver.run(Operation::BeginTransaction).await.map_err(failed)?;
        Ok(Self { id, signals: Signals::new()? })
    }

    /// Waits for a stop signal. Cancel safe.
    pub(super) async fn interrupted(&mut self) -> CommandError {
        self.signals.next().await;
        CommandError::Failed("stopped by a signal".to_owned())
    }

    /// Commits if all input was `written`, and aborts otherwise.
    pub(super) async fn end(
        mut self,
        driver: &mut Driver,
        written: Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        let error = match written {
            Err(error) => error,
            Ok(()) => tokio::select! {
                biased;
                // Ctrl-C also stops the program that writes to stdin, and the end of its output may be noticed first.
                error = self.interrupted() => error,
                () = tokio::task::yield_now() => return self.commit(driver).await,
            },
        };
        Err(self.abort(driver, error).await)
    }

    async fn commit(mut self, driver: &mut Driver) -> Result<(), CommandError> {
        let Err(failure) = self.signals.run_to_completion(driver.run(Operation::CommitTransaction)).await else {
            return Ok(());
        };
        let error = operation_error("commit", &failure);
        Err(match (failure.transaction_failure(), failure) {
            (_, Failure::Unknown { why }) => CommandError::Failed(format!(
                "the outcome of the transaction is unknown ({why}): either all records were committed or none, so \
                 check `tidelog txn describe {}` or the topic before you retry",
                self.id
            )),
            (TransactionFailure::Abortable, _) => self.abort(driver, error).await,
            _ => with_outcome(error, "no record was committed"),
        })
    }

    /// Aborts the transaction, and adds the result to `cause`.
    async fn abort(mut self, driver: &mut Driver, cause: CommandError) -> CommandError {
        match self.signals.run_to_completion(driver.run(Operation::AbortTransaction)).await {
            Ok(_) => with_outcome(cause, "the transaction was aborted, and no record was committed"),
            Err(Failure::Definite { .. }) => with_outcome(cause, "no record was committed"),
            Err(Failure::Unknown { .. }) => {
                with_outcome(cause, "no record was committed, and the transaction is aborted when it times out")
            }
        }
    }
}

/// Returns the lowest `transaction.max.timeout.ms` of the brokers that report one.
async fn timeout_max_ms(driver: &mut Driver) -> Option<u64> {
    let describe = |broker: i32| call::describe_configs(Resource::Broker(NodeId(broker.unsigned_abs())));
    let configs = call_each_broker(driver, "describe the broker configs", describe).await.ok()?;
    let entries = configs.into_iter().filter_map(|(_, entries)| entries).flatten();
    entries.filter(|entry| entry.name == "transaction.max.timeout.ms").filter_map(|it| it.value?.parse().ok()).min()
}

/// Restates the failure of a step before the commit. Even if that step took effect, it will not be committed.
pub(super) fn as_uncommitted(failure: Failure) -> Failure {
    match failure {
        Failure::Unknown { why } => Failure::Definite { error: ErrorCode::RequestTimedOut, message: why },
        definite @ Failure::Definite { .. } => definite,
    }
}

fn with_outcome(error: CommandError, outcome: &str) -> CommandError {
    match error {
        CommandError::Failed(message) => CommandError::Failed(format!("{message}; {outcome}")),
        other => other,
    }
}
