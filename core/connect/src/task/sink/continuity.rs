//! Makes sure that a sink continues where it has left off, across attempts and workers.
//!
//! - A sink commits where it starts in each partition, so that even an idle one has an offset at which a later gap shows.
//! - Each commit has a [`Checkpoint`], and the [`History`] shows whether the group has lost an offset.
//! - The result of a poll is held until it is known to hide no [missed tombstones](super::losses), and until the group
//!   has the first offset of each partition, and the generation with which a connector will store its positions.
//!
//! None of this applies to a sink that has a stated `auto.offset.reset` and stores no positions.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidelog_spi::contract::{Class, ToConnector, TopicPartition};

use super::batches::is_in;
use super::checkpoint::Checkpoint;
use super::history::{History, Read};
use super::losses::{Compacted, Tombstones};
use super::offsets::{SinkOffsets, partition_of};
use crate::client::{Client, Consumed, LastFetch, OffsetToCommit, Progress};
use crate::id::TopicId;
use crate::task::{Actions, End, TaskSpec};
use crate::time::Now;

/// An idle sink commits again after this time, so that it does not appear to have been behind after a restart.
const REFRESH_MS: i64 = 60_000;

/// The records and the positions that a poll has returned.
pub(super) type Polled = (Vec<Consumed>, Vec<Progress>);

/// The reasons why a sink may not read a partition.
#[derive(Debug)]
pub(super) enum Break {
    /// This position is out of range.
    OutOfRange(i64),
    /// The sink has read the partition, but the group has no offset in it.
    OffsetLost,
    /// The sink has read a former topic of this name, so it needs the new one from offset 0.
    Recreated,
}

/// The progress of the commit that must precede the first record of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    New,
    Committing,
    Committed,
    /// The connector has the generation, if it stores its positions.
    Announced,
}

/// All records from `offset` on were appended after `millis`.
#[derive(Clone, Copy, Debug)]
struct Mark {
    offset: i64,
    millis: i64,
}

/// A partition since the task has last taken it.
#[derive(Debug)]
struct Partition {
    topic_id: TopicId,
    /// The committed offset at which the consumer has started.
    start: Option<i64>,
    /// The position after the last poll, or `None` before the first successful fetch.
    position: Option<i64>,
    /// A position that was out of range, until the consumer has found a new one.
    abandoned: Option<i64>,
    /// The checkpoint of the last commit.
    checkpoint: Checkpoint,
    stage: Stage,
    /// The time of the checkpoint for `position`.
    caught_up_ms: Option<i64>,
    /// The marks that the position and the committed offset will pass next.
    unread: Option<Mark>,
    uncommitted: Option<Mark>,
    /// The value of [`LastFetch::compacted_to`] that has been checked.
    compacted_to: i64,
}

impl Partition {
    /// Advances `caught_up_ms` after a poll. `fetched` is the end of the log in the last response.
    fn catch_up(&mut self, position: i64, fetched: Mark) {
        if position >= fetched.offset {
            self.unread = Some(fetched);
        }
        if let Some(mark) = self.unread.take_if(|mark| mark.offset <= position) {
            self.caught_up_ms = Some(mark.millis);
        }
        if position < fetched.offset {
            self.unread.get_or_insert(fetched);
        }
        if self.uncommitted.is_none() {
            self.uncommitted = self.caught_up_ms.map(|millis| Mark { offset: position, millis });
        }
    }

    /// Returns the checkpoint for a commit of `offset`.
    fn commit(&mut self, offset: i64) -> Checkpoint {
        let passed = self.uncommitted.take_if(|mark| mark.offset <= offset);
        if self.position.is_some_and(|position| position <= offset) {
            self.checkpoint.caught_up_ms = self.caught_up_ms;
        } else if let Some(mark) = passed {
            self.checkpoint.caught_up_ms = Some(mark.millis);
        }
        if self.stage == Stage::New {
            self.stage = Stage::Committing;
        }
        self.checkpoint
    }

    /// Starts a new generation, because offsets that the connector has seen now belong to other records.
    fn renew(&mut self) {
        self.checkpoint.generation = self.checkpoint.generation.wrapping_add(1);
        self.stage = Stage::New;
        self.start = None;
        self.position = None;
    }
}

#[derive(Debug)]
pub(in crate::task) struct Continuity {
    stops_at_losses: bool,
    stores_positions: bool,
    /// Makes the generations of two workers differ even if their clocks agree.
    seed: u64,
    partitions: BTreeMap<TopicPartition, Partition>,
    pub(in crate::task) history: History,
    pub(super) tombstones: Tombstones,
    pub(super) held: Option<Polled>,
    /// The metadata for the commit that is about to start.
    pub(in crate::task) metadata: Option<BTreeMap<(String, i32), String>>,
}

impl Continuity {
    pub(super) fn new(spec: &TaskSpec, group: &str) -> Self {
        Self {
            stops_at_losses: !spec.overrides.has_offset_reset(),
            stores_positions: spec.builtin.connector().stores_positions(),
            seed: spec.client.seed,
            partitions: BTreeMap::new(),
            history: History::new(group),
            tombstones: Tombstones::default(),
            held: None,
            metadata: None,
        }
    }

    /// Follows the consumer's assignment. Returns the partitions in which the sink may have missed records.
    pub(super) fn follow(&mut self, now: Now, client: &mut Client) -> Vec<(TopicPartition, Break)> {
        let mut breaks = Vec::new();
        if !self.stops_at_losses && !self.stores_positions {
            return breaks;
        }
        for ((topic, partition), start) in client.take_partition_starts() {
            let place = TopicPartition { topic: topic.into(), partition };
            if let Some((records, progress)) = &mut self.held {
                records.retain(|record| !is_in(record, &place));
                progress.retain(|at| partition_of(at) != place);
            }
            if self.stops_at_losses && start.committed.is_none() {
                match self.history.get(&place, start.topic_id) {
                    Read::Nothing => {}
                    Read::ThisTopic => breaks.push((place.clone(), Break::OffsetLost)),
                    Read::FormerTopic => breaks.push((place.clone(), Break::Recreated)),
                }
            }
            let stored = start.committed.as_ref().and_then(Checkpoint::parse);
            let generation = self.seed.wrapping_add_signed(now.wall.0 << 16);
            let checkpoint = stored.unwrap_or(Checkpoint { generation, caught_up_ms: None });
            let is_committed = if self.stores_positions { stored.is_some() } else { start.committed.is_some() };
            let known = Partition {
                topic_id: start.topic_id,
                start: start.committed.map(|committed| committed.next.0),
                position: None,
                abandoned: None,
                checkpoint,
                stage: if is_committed { Stage::Committed } else { Stage::New },
                caught_up_ms: checkpoint.caught_up_ms,
                unread: None,
                uncommitted: None,
                compacted_to: 0,
            };
            self.partitions.insert(place, known);
        }
        for ((topic, partition), position) in client.take_abandoned_positions() {
            let place = TopicPartition { topic: topic.into(), partition };
            let Some(known) = self.partitions.get_mut(&place) else { continue };
            // Retention may overtake a new sink before its first fetch, which then has missed nothing.
            if self.stops_at_losses && (known.start.is_some() || known.position.is_some()) {
                breaks.push((place, Break::OutOfRange(position.0)));
            } else {
                known.abandoned = Some(position.0);
            }
        }
        breaks
    }

    pub(super) fn on_truncated(&mut self, place: &TopicPartition) {
        if let Some(known) = self.partitions.get_mut(place) {
            known.renew();
        }
    }

    /// Holds the result of a poll until [`Self::release`].
    pub(super) fn on_polled(&mut self, now: Now, polled: Polled, client: &Client, offsets: &mut SinkOffsets) {
        let (records, progress) = &polled;
        for at in progress {
            let place = partition_of(at);
            let Some(known) = self.partitions.get_mut(&place) else { continue };
            let Some(fetch) = client.last_fetch(&at.topic, at.partition) else { continue };
            let first = || records.iter().find(|it| is_in(it, &place)).map_or(at.position, |it| it.offset).0;
            if known.abandoned.take_if(|old| *old != at.position.0).is_some_and(|old| first() < old) {
                known.renew();
            }
            let before = known.position.replace(at.position.0).unwrap_or_else(|| {
                let start = known.start.unwrap_or_else(first);
                offsets.pin(&place, (known.topic_id, start));
                start
            });
            // A sink that has read nothing needs no tombstones.
            if !self.stops_at_losses || at.position.0 == 0 {
                continue;
            }
            let LastFetch { received_at, readable_end, compacted_to, .. } = fetch;
            let millis = now.wall.0.saturating_sub_unsigned(now.mono.since(received_at).as_millis());
            let lag_ms = millis.saturating_sub(*known.caught_up_ms.get_or_insert(millis));
            if compacted_to.0 > known.compacted_to && lag_ms > 0 {
                self.tombstones.undecided.push(Compacted { place: place.clone(), position: before, lag_ms });
            }
            known.compacted_to = known.compacted_to.max(compacted_to.0);
            let committed_ms = *known.checkpoint.caught_up_ms.get_or_insert(millis);
            known.catch_up(at.position.0, Mark { offset: readable_end.0, millis });
            let is_idle = offsets.committed.get(&place).is_some_and(|(_, next)| *next == at.position.0);
            if is_idle && known.caught_up_ms > Some(committed_ms.saturating_add(REFRESH_MS)) {
                offsets.committed.remove(&place);
            }
        }
        self.held = Some(polled);
    }

    /// Returns the held records once the connector may get them, after it has received their generations.
    pub(super) fn release(&mut self, actions: &mut Actions) -> Option<Polled> {
        for (place, known) in self.partitions.iter_mut().filter(|(_, known)| known.position.is_some()) {
            match known.stage {
                // After a crash, the next attempt would count as a new sink, with another generation.
                Stage::New | Stage::Committing => return None,
                Stage::Committed => known.stage = Stage::Announced,
                Stage::Announced => continue,
            }
            if self.stops_at_losses {
                self.history.add(place, known.topic_id);
            }
            if !self.stores_positions {
                continue;
            }
            if known.topic_id != TopicId::ZERO {
                let topic = Arc::clone(&place.topic);
                actions.connector.push(ToConnector::TopicId { topic, id: known.topic_id.to_string() });
            }
            let generation = format!("{:016x}", known.checkpoint.generation);
            actions.connector.push(ToConnector::Generation { partition: place.clone(), generation });
        }
        self.held.take()
    }

    /// Prepares the metadata for a commit of these offsets.
    pub(super) fn on_commit(&mut self, offsets: &[OffsetToCommit]) {
        for OffsetToCommit { topic, topic_id, partition, next } in offsets {
            let place = TopicPartition { topic: topic.as_str().into(), partition: *partition };
            let Some(known) = self.partitions.get_mut(&place) else { continue };
            if [known.topic_id, TopicId::ZERO].contains(topic_id) {
                let metadata = known.commit(next.0).metadata(next.0);
                self.metadata.get_or_insert_default().insert((topic.clone(), *partition), metadata);
            }
        }
    }

    /// Handles a commit, of which the group has stored `stored`.
    pub(super) fn on_committed(&mut self, stored: &[Progress], offsets: &mut SinkOffsets) -> Result<(), End> {
        for (place, known) in &mut self.partitions {
            match known.stage {
                Stage::Committing if stored.iter().any(|at| partition_of(at) == *place) => {
                    known.stage = Stage::Committed;
                }
                Stage::Committing if known.position.is_some() => {
                    let why = format!("lost {}-{} before its first commit", place.topic, place.partition);
                    return Err(End::Failed(Class::Retriable, why));
                }
                // This commit began before the generation, which needs its own even if the offset is the same.
                Stage::New if known.position.is_some() => {
                    offsets.committed.remove(place);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Advances past the markers and aborted records that the pending poll has passed. Retention may delete them while
    /// the sink is stopped, which would look like a gap.
    pub(super) fn pass_skipped(&self, client: &Client, offsets: &mut SinkOffsets) {
        for (place, known) in &self.partitions {
            if let Some((_, next)) = offsets.fetched.get_mut(place)
                && known.position == Some(*next)
                && let Some(fetch) = client.last_fetch(&place.topic, place.partition)
                && fetch.compacted_to.0 <= known.compacted_to
                && let Some((position, _)) = client.position(&place.topic, place.partition)
            {
                *next = position.0.max(*next);
            }
        }
    }
}
