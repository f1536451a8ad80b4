//! `tidelog consume --last`: prints the newest records of all selected partitions.
//!
//! Compaction and transactions leave offsets without a record, so the command reads backwards in growing windows until
//! it has enough records of each partition. Timestamps decide between partitions, and offsets within one.

use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::io::{self, Write as _};

use tidelog_client::{Assignment, Consumed, OffsetSpec, call};
use tidelog_protocol::id::Offset;

use super::source::{Ends, Source, assignment, offsets};
use super::table::detach;
use super::{ConsumeArgs, poll, printer};
use crate::client::lookup::TopicPartition;
use crate::error::CommandError;
use tidelog_service::client::Driver;

const WINDOW_GROWTH: i64 = 4;

/// The last records of each partition, in offset order.
type Tails = BTreeMap<TopicPartition, VecDeque<Consumed>>;

pub(super) async fn consume(args: &ConsumeArgs, count: u32, driver: &mut Driver) -> Result<(), CommandError> {
    let mut printer = printer(args)?;
    let source = Source::open(args, &args.topics(), driver).await?;
    let tails = read_tails(args, driver, &source, count).await?;
    let mut out = io::BufWriter::new(io::stdout().lock());
    for record in newest(tails.into_values().collect(), count as usize).iter().rev() {
        printer.print(&mut out, record)?;
    }
    Ok(out.flush()?)
}

async fn read_tails(
    args: &ConsumeArgs,
    driver: &mut Driver,
    source: &Source,
    count: u32,
) -> Result<Tails, CommandError> {
    let ends = Ends::look_up(driver, source).await?;
    // The newest record may be in any partition.
    ends.require_all(driver).await?;
    ends.report_open_transactions(args, driver).await;
    let log_starts = offsets(driver, &source.partitions, OffsetSpec::Earliest).await?;
    let mut window = i64::from(count);
    let count = count as usize;
    // For each partition that needs more records, the offset before which it has not been read.
    let mut unread = ends.unreached;
    let mut tails = Tails::new();
    while !unread.is_empty() {
        let mut assignments = Vec::new();
        let mut remaining = BTreeMap::new();
        for (partition, end) in &unread {
            let start = end.saturating_sub(window);
            if start > log_starts.get(partition).copied().unwrap_or(0) {
                assignments.push(assignment(partition, OffsetSpec::Offset(Offset(start))));
                remaining.insert(partition.clone(), start);
            } else {
                assignments.push(assignment(partition, OffsetSpec::Earliest));
            }
        }
        let found = read_window(driver, source, assignments, Ends::new(source, unread), count).await?;
        for (partition, mut earlier) in found {
            let tail = tails.entry(partition).or_default();
            earlier.append(tail);
            let excess = earlier.len().saturating_sub(count);
            *tail = earlier.split_off(excess);
        }
        remaining.retain(|partition, _| tails.get(partition).is_none_or(|tail| tail.len() < count));
        unread = remaining;
        window = window.saturating_mul(WINDOW_GROWTH);
    }
    Ok(tails)
}

/// Reads up to `ends`, and keeps the last `count` records of each partition.
async fn read_window(
    driver: &mut Driver,
    source: &Source,
    assignments: Vec<Assignment>,
    mut ends: Ends,
    count: usize,
) -> Result<Tails, CommandError> {
    let failed = |failure| source.read_error(&failure);
    let progress = driver.request(call::assign(assignments)).await.map_err(failed)?;
    ends.advance(driver, &progress).await?;
    let mut tails = Tails::new();
    while !ends.unreached.is_empty() {
        let polled = driver.request(poll(usize::MAX)).await.map_err(failed)?;
        for record in polled.records.into_iter().filter(|record| ends.includes(record)) {
            let tail = tails.entry((record.topic.clone(), record.partition)).or_default();
            if tail.len() == count {
                tail.pop_front();
            }
            tail.push_back(detach(record));
        }
        ends.advance(driver, &polled.progress).await?;
    }
    Ok(tails)
}

/// Returns up to `count` records, starting with the newest.
fn newest(mut tails: Vec<VecDeque<Consumed>>, count: usize) -> Vec<Consumed> {
    let candidate = |index: usize, tail: &VecDeque<Consumed>| tail.back().map(|record| (record.timestamp.0, index));
    let mut candidates: BinaryHeap<_> = tails.iter().enumerate().filter_map(|(at, tail)| candidate(at, tail)).collect();
    let mut records = Vec::new();
    while records.len() < count {
        let Some((_, index)) = candidates.pop() else { break };
        records.extend(tails[index].pop_back());
        candidates.extend(candidate(index, &tails[index]));
    }
    records
}
