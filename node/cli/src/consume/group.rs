//! `tidelog consume --group`: reads as a member of a consumer group, and commits the records that it has printed.

use std::io::{self, Write};

use tidelog_client::call::Polled;
use tidelog_client::{Failure, GroupConfig, GroupProtocol, OffsetSpec, Operation};
use tokio::time::Instant;

use super::bounds::Start;
use super::follow::{NEW_PARTITIONS_INTERVAL, StallWatch, warn_of_resets, warn_of_truncations, with_matches};
use super::source::{Ends, Source, partition_of};
use super::{ConsumeArgs, Destination, poll, warn_of_leaderless};
use crate::client::operation_error;
use crate::error::CommandError;
use crate::signals::Signals;
use tidelog_service::client::Driver;
use tidelog_service::limits;

/// Consumes as a group member. Leaves the group on a signal or an error too, so that its partitions are reassigned at
/// once.
pub(super) async fn consume(
    args: &ConsumeArgs,
    group: &str,
    driver: &mut Driver,
    destination: &mut impl Destination,
) -> Result<(), CommandError> {
    let source = Source::open(args, &args.topics(), driver).await?;
    let failed = |failure| operation_error(&format!("read {} in group {group}", source.label), &failure);
    let reset = if args.start() == Start::At(OffsetSpec::Earliest) { OffsetSpec::Earliest } else { OffsetSpec::Latest };
    let subscribe = subscription(args, group, args.topics(), reset);
    // The records that retention has left are still unread.
    driver.client().set_out_of_range_reset(OffsetSpec::Earliest);
    let mut signals = Signals::new()?;
    let joined = tokio::select! {
        joined = driver.run(subscribe) => Some(joined),
        () = signals.next() => None,
    };
    let read = match joined {
        None => Ok(()),
        Some(Ok(_)) => poll_group(args, group, &source, driver, &mut signals, &failed, destination).await,
        Some(Err(failure)) => Err(failed(failure)),
    };
    let left = signals.run_to_completion(driver.run(Operation::Unsubscribe { for_good: false })).await;
    read?;
    left.map(drop).map_err(failed)
}

fn subscription(args: &ConsumeArgs, group: &str, topics: Vec<String>, reset: OffsetSpec) -> Operation {
    // A short session, because the group waits for it to expire if this process is killed.
    let config =
        GroupConfig { reset, commits: !args.no_commit, session: limits::CLIENT_SESSION, ..GroupConfig::new(group) };
    args.group_protocol.subscribe(topics, config)
}

/// Joins the group again if further topics match the pattern, and adds them to `topics`.
async fn add_matches(
    args: &ConsumeArgs,
    group: &str,
    topics: &mut Vec<String>,
    driver: &mut Driver,
) -> Result<(), Failure> {
    let all = with_matches(driver, topics, args.more_topics.pattern.as_deref()).await;
    // After this commit, only the new topics lack offsets. A failure postpones the change.
    if all.len() > topics.len() && driver.run(Operation::Commit { at: None }).await.is_ok() {
        driver.run(Operation::Unsubscribe { for_good: false }).await?;
        driver.run(subscription(args, group, all.clone(), OffsetSpec::Earliest)).await?;
        *topics = all;
    }
    Ok(())
}

async fn poll_group(
    args: &ConsumeArgs,
    group: &str,
    source: &Source,
    driver: &mut Driver,
    signals: &mut Signals,
    failed: &impl Fn(Failure) -> CommandError,
    destination: &mut impl Destination,
) -> Result<(), CommandError> {
    let mut ends = Ends::default();
    if args.exit_at_end {
        ends = signals.run_to_completion(Ends::look_up(driver, source)).await?;
        signals.run_to_completion(ends.report_open_transactions(args, driver)).await;
    } else {
        warn_of_leaderless(source);
    }
    let mut result = Ok(());
    let mut left = args.max_messages.unwrap_or(usize::MAX);
    let mut out = io::BufWriter::new(io::stdout().lock());
    let mut committed = Instant::now();
    let mut last_assigned = Instant::now();
    let mut stalls = StallWatch::default();
    let mut topics = args.topics();
    let mut matched = Instant::now();
    while left > 0 && !signals.received() && destination.wants_more() {
        // A signal must not cancel the poll, or the final commit would cover records that were never printed.
        let Polled { records, progress, .. } =
            signals.run_to_completion(driver.request(poll(left))).await.map_err(failed)?;
        left -= records.len();
        for record in &records {
            destination.write(&mut out, record)?;
        }
        out.flush()?;
        signals.run_to_completion(warn_of_truncations(driver, &mut ends)).await?;
        signals.run_to_completion(warn_of_resets(driver)).await;
        signals.run_to_completion(stalls.check(driver, &progress)).await;
        if !progress.is_empty() {
            last_assigned = Instant::now();
        }
        // This member may never be assigned a partition, so stop waiting after a while.
        let done = if progress.is_empty() {
            last_assigned.elapsed() > idle_max(args.group_protocol)
        } else {
            progress.iter().all(|at| ends.is_reached(at))
        };
        if args.exit_at_end && done {
            // The other members report the partitions that are assigned to them.
            ends.unavailable.retain(|partition| progress.iter().any(|at| partition_of(at) == *partition));
            result = signals.run_to_completion(ends.require_all(driver)).await;
            if progress.is_empty() {
                tidelog_service::warn!(
                    "stopping without reaching the end, because the group assigns this member no partition"
                );
            }
            break;
        }
        result = signals.run_to_completion(ends.advance(driver, &progress)).await;
        if result.is_err() {
            break;
        }
        if !args.no_commit && committed.elapsed() > limits::CLIENT_COMMIT_EVERY {
            committed = Instant::now();
            signals.run_to_completion(commit(driver)).await;
        }
        if !args.no_commit && !args.exit_at_end && matched.elapsed() > NEW_PARTITIONS_INTERVAL {
            signals.run_to_completion(add_matches(args, group, &mut topics, driver)).await.map_err(failed)?;
            matched = Instant::now();
        }
    }
    if !args.no_commit {
        signals.run_to_completion(commit(driver)).await;
    }
    result
}

/// Returns how long a member waits for a partition before `--exit-at-end` gives up.
fn idle_max(protocol: GroupProtocol) -> std::time::Duration {
    if protocol == GroupProtocol::Classic { limits::CLIENT_IDLE_MAX } else { limits::CLIENT_ASSIGNMENT_MAX }
}

/// Commits the offsets of the printed records. If the commit fails, another member may print them again.
async fn commit(driver: &mut Driver) {
    if let Err(failure) = driver.run(Operation::Commit { at: None }).await {
        tidelog_service::warn!("could not commit offsets, so the last records may be read again: {failure}");
    }
}
