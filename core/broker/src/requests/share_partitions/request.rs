//! The state of pending ShareFetch and ShareAcknowledge requests. The latter is a ShareFetch that fetches nothing.
//!
//! A fetch *visits* its partitions one at a time, because each may use only what the earlier ones left of its limits.
//! It then waits in the queues of all of them. It responds once its acknowledgements and acquisitions are applied.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::memory::Memory;
use super::sessions::PartitionId;
use crate::id::{RaftGroupId, Term};
use crate::kafka::ErrorCode;
use crate::partition::share::{Delivery, LockId};
use crate::requests::Caller;
use crate::requests::pending::{Key, Table};
use crate::time::Instant;

/// The size and record limits of a fetch.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FetchLimits {
    pub(super) min_bytes: u64,
    pub(super) max_bytes: u64,
    pub(super) max_records: u64,
    /// The preferred number of records in one acquired range.
    pub(super) batch_size: u64,
    /// Whether `max_records` holds even inside a batch (KIP-1206).
    pub(super) is_strict: bool,
}

/// The records that a fetch has acquired in one partition.
#[derive(Debug)]
pub(super) struct Acquisition {
    /// A later term may reuse the id of a lock that was never applied.
    pub(super) term: Term,
    pub(super) lock: LockId,
    pub(super) batches: Vec<Bytes>,
    /// Empty until the acquisition is applied.
    pub(super) deliveries: Vec<Delivery>,
}

/// One partition of a request or of its session.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) id: PartitionId,
    /// The error is the one for a partition that is unknown, or that the client may not read.
    pub(super) partition: Result<RaftGroupId, ErrorCode>,
    /// Whether the request itself lists the partition.
    pub(super) is_named: bool,
    /// Whether the request may still acquire records here. It never becomes true again.
    pub(super) is_fetched: bool,
    /// Whether the request has joined the partition's queue.
    pub(super) is_queued: bool,
    pub(super) error: ErrorCode,
    /// The result of the acknowledgements, if there are any.
    pub(super) acknowledged: Option<Result<(), ErrorCode>>,
    pub(super) acquisition: Option<Acquisition>,
    /// The size of the records that were last available here, while the request waits for `min_bytes`.
    pub(super) available_bytes: u64,
}

impl Part {
    pub(super) fn new(id: PartitionId, partition: Result<RaftGroupId, ErrorCode>, is_named: bool) -> Self {
        Self {
            id,
            partition,
            is_named,
            is_fetched: false,
            is_queued: false,
            error: ErrorCode::None,
            acknowledged: None,
            acquisition: None,
            available_bytes: 0,
        }
    }
}

/// Whether a request is still looking for records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Phase {
    Waiting,
    /// The wait is over, but the remaining partitions are still visited.
    LastRound,
    /// The request only waits for its operations to be applied.
    Ended,
}

#[derive(Debug)]
pub(super) struct Request {
    pub(super) caller: Caller,
    pub(super) group: Arc<str>,
    pub(super) member: Arc<str>,
    /// The error for the whole request.
    pub(super) error: ErrorCode,
    /// In the order of their ids.
    pub(super) parts: Vec<Part>,
    pub(super) limits: FetchLimits,
    pub(super) phase: Phase,
    /// When the client wants a response even without records.
    pub(super) wait_until: Instant,
    /// Whether the deadline in the table is the one for the request's operations.
    pub(super) has_last_deadline: bool,
    /// The number and size of the acquired records.
    pub(super) records: u64,
    pub(super) bytes: u64,
    /// The sum of the parts' `available_bytes`.
    pub(super) available_bytes: u64,
    /// Whether one of its partitions has waited for the object store.
    pub(super) is_loading: bool,
    /// The number of leading parts that are known not to be fetched.
    unfetched: usize,
    /// The number of operations that are not applied yet.
    pub(super) pending: usize,
    /// The part at which visits start. It rotates between requests so that no partition starves.
    pub(super) first: usize,
    pub(super) visited: usize,
    /// The part whose queue has yet to look at this request.
    pub(super) visiting: Option<usize>,
}

impl Request {
    pub(super) fn new(caller: Caller, group: Arc<str>, member: Arc<str>, wait_until: Instant) -> Self {
        Self {
            caller,
            group,
            member,
            error: ErrorCode::None,
            parts: Vec::new(),
            limits: FetchLimits::default(),
            phase: Phase::Waiting,
            wait_until,
            has_last_deadline: false,
            records: 0,
            bytes: 0,
            available_bytes: 0,
            is_loading: false,
            unfetched: 0,
            pending: 0,
            first: 0,
            visited: 0,
            visiting: None,
        }
    }

    /// Returns the next part to visit, if it is time for one.
    pub(super) fn next_visit(&mut self) -> Option<(usize, RaftGroupId)> {
        while self.phase != Phase::Ended && self.visiting.is_none() && self.visited < self.parts.len() {
            let slot = (self.first + self.visited) % self.parts.len();
            self.visited += 1;
            if let Part { partition: Ok(partition), is_fetched: true, .. } = self.parts[slot] {
                return Some((slot, partition));
            }
        }
        None
    }

    /// Returns whether any part is still fetched. All calls together pass over the parts once.
    fn has_fetched_part(&mut self) -> bool {
        self.unfetched += self.parts[self.unfetched..].iter().take_while(|part| !part.is_fetched).count();
        self.unfetched < self.parts.len()
    }

    /// Accepts any amount of records from now on. The partitions that had too few are visited again.
    pub(super) fn drop_min_bytes(&mut self) {
        if std::mem::take(&mut self.limits.min_bytes) > 1 {
            self.visited = 0;
        }
    }

    pub(super) fn stop_waiting(&mut self) {
        if self.phase == Phase::Waiting {
            self.phase = Phase::LastRound;
            self.drop_min_bytes();
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        let has_visited_all = self.visiting.is_none() && self.visited >= self.parts.len();
        self.pending == 0 && (self.phase == Phase::Ended || (self.phase == Phase::LastRound && has_visited_all))
    }
}

/// The pending requests, as the partitions see them.
#[derive(Debug, Default)]
pub(super) struct PendingRequests {
    pub(super) table: Table<Request>,
    /// The requests that may be able to continue.
    pub(super) changed: VecDeque<Key>,
    pub(super) memory: Memory,
}

impl PendingRequests {
    /// Changes a request, unless it has completed.
    pub(super) fn update(&mut self, key: Key, change: impl FnOnce(&mut Request)) {
        if let Some(request) = self.table.get_mut(key) {
            change(request);
            self.changed.push_back(key);
        }
    }

    /// Records that a partition's queue has offered the request what it has.
    pub(super) fn visited(&mut self, key: Key, slot: usize) {
        self.update(key, |request| _ = request.visiting.take_if(|visiting| *visiting == slot));
    }

    /// Fails the fetch of one partition. The client must act on that, so the request stops waiting for the others.
    pub(super) fn fail_fetch(&mut self, key: Key, slot: usize, error: ErrorCode) {
        self.skip_fetch(key, slot, error);
        self.update(key, Request::stop_waiting);
    }

    /// Fails the fetch of one partition, and keeps waiting if there are others.
    pub(super) fn skip_fetch(&mut self, key: Key, slot: usize, error: ErrorCode) {
        self.update(key, |request| {
            request.parts[slot].error = error;
            request.parts[slot].is_fetched = false;
            request.visiting.take_if(|visiting| *visiting == slot);
            if !request.has_fetched_part() {
                request.stop_waiting();
            }
        });
    }

    pub(super) fn acknowledged(&mut self, key: Key, slot: usize, result: Result<(), ErrorCode>) {
        self.update(key, |request| {
            request.pending -= 1;
            request.parts[slot].acknowledged = Some(result);
        });
    }

    pub(super) fn acquired(&mut self, key: Key, slot: usize, result: Result<Vec<Delivery>, ErrorCode>) {
        self.update(key, |request| {
            request.pending -= 1;
            request.phase = Phase::Ended;
            let part = &mut request.parts[slot];
            match (result, &mut part.acquisition) {
                (Ok(deliveries), Some(acquisition)) => acquisition.deliveries = deliveries,
                (Ok(_), None) => {}
                (Err(error), _) => {
                    part.error = error;
                    part.acquisition = None;
                }
            }
        });
    }
}
