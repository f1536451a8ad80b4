//! `tidelog consume --share-group`: reads a topic as a queue, and acknowledges each record after it has printed it.

use std::io::{self, Write};

use tidelog_client::call::{self, Acquired};
use tidelog_client::{Acknowledgement, Failure, ShareConfig, ShareConsumerOperation};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::Duration;
use tokio::time::Instant;

use super::follow::StallWatch;
use super::source::label;
use super::{ConsumeArgs, printer};
use crate::client::lookup::find_topic;
use tidelog_client::{GroupOperation, Operation};

use crate::client::operation_error;
use crate::error::CommandError;
use crate::signals::Signals;
use tidelog_service::client::Driver;
use tidelog_service::limits;

/// Leaves the group on a signal or an error too, so that the records that were not printed are released at once.
pub(super) async fn consume(args: &ConsumeArgs, group: &str, driver: &mut Driver) -> Result<(), CommandError> {
    let topics = args.topics();
    for topic in &topics {
        find_topic(driver, topic).await?;
    }
    let failed = |failure| operation_error(&format!("read {} in share group {group}", label(&topics)), &failure);
    let subscribe = ShareConsumerOperation::Subscribe(ShareConfig::new(group, topics.clone()));
    configure_new_group(args, group, driver).await;
    let mut signals = Signals::new()?;
    let joined = tokio::select! {
        joined = driver.run(subscribe.into()) => Some(joined),
        () = signals.next() => None,
    };
    let read = match joined {
        None => Ok(()),
        Some(Ok(_)) => poll(args, driver, &mut signals, &failed).await,
        Some(Err(failure)) => Err(failed(failure)),
    };
    let left = signals.run_to_completion(driver.run(ShareConsumerOperation::Unsubscribe.into())).await;
    read?;
    left.map(drop).map_err(failed)
}

/// Gives a group that does not exist yet the defaults of `consume`, unless it has its own configs for them.
async fn configure_new_group(args: &ConsumeArgs, group: &str, driver: &mut Driver) {
    let described = driver.request(call::describe_any_group(group)).await;
    if !matches!(described, Err(Failure::Definite { error: ErrorCode::GroupIdNotFound, .. })) {
        return;
    }
    let mut configs = vec![("share.isolation.level", "read_committed")];
    configs.extend(args.exit_at_end.then_some(("share.auto.offset.reset", "earliest")));
    if let Ok(known) = driver.request(call::describe_group_configs(group)).await {
        configs.retain(|(name, _)| !known.overrides.contains(*name));
    }
    for (name, value) in configs {
        let change = GroupOperation::AlterConfigs(group.to_owned(), vec![(name.to_owned(), Some(value.to_owned()))]);
        if let Err(failure) = driver.run(Operation::Groups(Box::new(change))).await {
            tidelog_service::warn!("could not set {name}={value} for the new share group {group}: {failure}");
        }
    }
}

async fn poll(
    args: &ConsumeArgs,
    driver: &mut Driver,
    signals: &mut Signals,
    failed: &impl Fn(Failure) -> CommandError,
) -> Result<(), CommandError> {
    let mut left = args.max_messages.unwrap_or(usize::MAX);
    let mut out = io::BufWriter::new(io::stdout().lock());
    let mut printer = printer(args)?;
    let mut stalls = StallWatch::default();
    let mut last_record = Instant::now();
    while left > 0 && !signals.received() {
        let poll = call::acquire(left.min(limits::CLIENT_POLL_RECORDS), Duration::from_millis(limits::CLIENT_POLL_MS));
        let Acquired { records, partitions, is_drained, .. } =
            signals.run_to_completion(driver.request(poll)).await.map_err(failed)?;
        left -= records.len();
        let mut printed = Vec::new();
        // The records before one that cannot be decoded are still acknowledged.
        let result = records.iter().try_for_each(|acquired| {
            printer.print(&mut out, &acquired.record).map(|()| printed.push(acquired.acknowledge(args.acknowledge)))
        });
        out.flush()?;
        signals.run_to_completion(acknowledge(driver, printed)).await.map_err(failed)?;
        result?;
        signals.run_to_completion(stalls.check(driver, &[])).await;
        if !records.is_empty() {
            last_record = Instant::now();
        } else if args.exit_at_end && is_drained {
            break;
        } else if args.exit_at_end && last_record.elapsed() > driver.timeout().max(limits::CLIENT_ASSIGNMENT_MAX) {
            let last_error = driver.client().retriable_errors().into_iter().next();
            let why = match last_error {
                Some(error) => error.to_string(),
                None if partitions.is_empty() => "the group assigns this member no partition".to_owned(),
                None => "a quota or a slow object store holds its records back; raise --timeout".to_owned(),
            };
            return Err(CommandError::Failed(format!("cannot read all of {}: {why}", label(&args.topics()))));
        }
    }
    Ok(())
}

async fn acknowledge(driver: &mut Driver, printed: Vec<Acknowledgement>) -> Result<(), Failure> {
    for (_, _, failure) in driver.request(call::acknowledge(printed)).await? {
        tidelog_service::warn!("the last records may be read again: {failure}");
    }
    Ok(())
}
