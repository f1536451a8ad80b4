//! `tidelog consume` without a group: reads the selected partitions from a start offset.

use std::collections::BTreeMap;
use std::io::{self, Write};

use tidelog_client::call::{self, Polled};
use tidelog_client::{Failure, IsolationLevel, OffsetSpec, Operation};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;

use super::bounds::Start;
use super::follow::{NewPartitions, StallWatch, warn_of_truncations};
use super::source::{Ends, Source, assignment, offsets};
use super::{ConsumeArgs, Destination, poll, warn_of_leaderless};
use crate::client::lookup::TopicPartition;
use crate::error::CommandError;
use tidelog_service::client::Driver;

pub(super) async fn consume(
    args: &ConsumeArgs,
    driver: &mut Driver,
    destination: &mut impl Destination,
) -> Result<(), CommandError> {
    let topics = args.topics();
    let source = Source::open(args, &topics, driver).await?;
    let failed = |failure| source.read_error(&failure);
    let (from, exceptions) = match args.start() {
        Start::At(from) => (from, BTreeMap::new()),
        Start::BeforeEnd(count) => (OffsetSpec::Latest, before_end(driver, &source, count).await?),
    };
    let assign = |partition: &TopicPartition| assignment(partition, exceptions.get(partition).copied().unwrap_or(from));
    let mut ends = Ends::default();
    driver.client().continue_after_truncation();
    if args.exit_at_end {
        ends = Ends::look_up(driver, &source).await?;
        if let OffsetSpec::Offset(Offset(offset)) = from {
            check_start_offset(driver, &ends, offset).await.map_err(failed)?;
        }
        if let Some(stop) = args.bounds.stop {
            ends.stop_at(driver, stop).await?;
        }
        ends.report_open_transactions(args, driver).await;
        let partitions = ends.unreached.keys().map(assign).collect();
        let progress = driver.request(call::assign(partitions)).await.map_err(failed)?;
        ends.advance(driver, &progress).await?;
    } else {
        warn_of_leaderless(&source);
        let partitions = source.partitions.iter().map(assign).collect();
        driver.run(Operation::AssignEach { partitions }).await.map_err(failed)?;
    }
    let mut left = args.max_messages.unwrap_or(usize::MAX);
    let mut out = io::BufWriter::new(io::stdout().lock());
    let mut stalls = StallWatch::default();
    let mut new_partitions = NewPartitions::new(from, args.more_topics.pattern.clone());
    let follows_new_partitions = !args.exit_at_end && args.selected_partitions().is_empty();
    while left > 0 && destination.wants_more() {
        if args.exit_at_end && ends.unreached.is_empty() {
            return ends.require_all(driver).await;
        }
        let Polled { records, progress, .. } = driver.request(poll(left)).await.map_err(failed)?;
        // Records that were produced after the command started are neither printed nor counted.
        for record in records.iter().filter(|record| !args.exit_at_end || ends.includes(record)) {
            destination.write(&mut out, record)?;
            left -= 1;
        }
        out.flush()?;
        warn_of_truncations(driver, &mut ends).await?;
        ends.advance(driver, &progress).await?;
        stalls.check(driver, &progress).await;
        if follows_new_partitions && left > 0 {
            new_partitions.assign(driver, &topics, &progress).await.map_err(failed)?;
        }
    }
    Ok(())
}

/// Returns the start that is `count` offsets before the end of each partition, or its beginning if it has fewer.
async fn before_end(
    driver: &mut Driver,
    source: &Source,
    count: i64,
) -> Result<BTreeMap<TopicPartition, OffsetSpec>, CommandError> {
    let ends = offsets(driver, &source.partitions, OffsetSpec::Latest).await?;
    let available: Vec<_> = ends.keys().cloned().collect();
    let log_starts = offsets(driver, &available, OffsetSpec::Earliest).await?;
    let starts = ends.into_iter().map(|(partition, end)| {
        let offset = end.saturating_sub(count);
        let is_retained = offset > log_starts.get(&partition).copied().unwrap_or(0);
        (partition, if is_retained { OffsetSpec::Offset(Offset(offset)) } else { OffsetSpec::Earliest })
    });
    Ok(starts.collect())
}

/// Fails if `offset` is past the high watermark of a partition. With `read_committed`, `ends` holds the last stable
/// offsets, and a later offset can still be valid.
async fn check_start_offset(driver: &mut Driver, ends: &Ends, offset: i64) -> Result<(), Failure> {
    for ((topic, partition), _) in ends.unreached.iter().filter(|(_, end)| **end < offset) {
        let lookup =
            call::list_offsets_with_isolation(topic, *partition, OffsetSpec::Latest, IsolationLevel::ReadUncommitted);
        let end = driver.request(lookup).await?.offset;
        if let Some(Offset(end)) = end.filter(|end| end.0 < offset) {
            let message = format!("{topic}-{partition} ends at offset {end}, before the requested offset {offset}");
            return Err(Failure::Definite { error: ErrorCode::OffsetOutOfRange, message });
        }
    }
    Ok(())
}
