//! Serves share groups (KIP-932) from the partitions that this broker leads: ShareFetch, ShareAcknowledge, and the
//! share state requests of group coordinators.
//!
//! A response carries only what is applied, so a new leader knows who holds each record and how often it was delivered.
//! Sessions and lock timers are the only state that a leader change loses.
//!
//! - `messages` converts from and to the Kafka protocol, and `admission` starts a request.
//! - `sessions` holds the share sessions, and `request` the pending requests.
//! - `leaders` holds the state of each partition: a `writer` for its entries and lock timers, a `queue` of waiting
//!   fetches for each group, and its `state_requests`.
//! - `buffer` chooses the records of an acquisition, within the budget of `memory`.
//! - `dead_letters` writes the dead letters of archiving records.

mod admission;
mod buffer;
mod dead_letters;
mod leaders;
mod memory;
mod messages;
mod metrics;
mod queue;
mod request;
mod sessions;
mod state_requests;
mod writer;

use std::sync::Arc;

pub use metrics::SharePartitionMetrics;

use super::connections::Reply;
use super::handler::Handler;
use super::pending::{Key, Wait};
use super::session_epochs::{FINAL_EPOCH, INITIAL_EPOCH};
use super::{Caller, Cx, Kind, Outcome, Waiter, throttle};
use crate::controller::image::Image;
use crate::event::Event;
use crate::id::{ConnId, NodeId, RaftGroupId};
use crate::kafka::{ErrorCode, RequestBody};
use crate::limits::FETCH_SMALL;
use crate::partition::share::{Changes, OperationKind, OperationResult};
use crate::peer_protocol::{CallId, ShareMessage};
use crate::time::{Duration, Instant};
use dead_letters::DeadLetters;
use leaders::Leaders;
use messages::{Incoming, Rejection};
use request::{Part, PendingRequests, Phase, Request};
use sessions::{SessionKey, Sessions};

/// How long a fetch waits for the coordinator to initialize a partition.
const INITIALIZATION_WAIT: Duration = Duration::from_secs(2);

/// The handler for ShareFetch, ShareAcknowledge and share state requests.
#[derive(Debug, Default)]
pub(super) struct SharePartitions {
    sessions: Sessions,
    requests: PendingRequests,
    leaders: Leaders,
    dead_letters: DeadLetters,
    metrics: SharePartitionMetrics,
    /// The number of requests received, used to rotate the first partition.
    count: usize,
}

impl SharePartitions {
    pub(super) fn start(&mut self, cx: &mut Cx<'_>, key: Key, caller: &Caller, body: &RequestBody) {
        let view = cx.view;
        let Some(image) = view.image() else { return cx.close_as_starting(caller) };
        let incoming = Incoming::parse(body, admission::partitions_max(image));
        if let Err(rejection) = incoming.and_then(|incoming| self.admit(cx, key, (image, caller), incoming)) {
            cx.respond(caller, rejection.response(caller));
        }
        self.settle(cx);
    }

    fn admit(
        &mut self,
        cx: &mut Cx<'_>,
        key: Key,
        (image, caller): (&Image, &Caller),
        incoming: Incoming,
    ) -> Result<(), Rejection> {
        let session_key = SessionKey {
            member: Arc::clone(&incoming.member),
            group: Arc::clone(&incoming.group),
            principal: caller.session.identity.principal.clone(),
        };
        let wait_until = cx.now.mono + incoming.max_wait;
        let mut request =
            Request::new(caller.clone(), Arc::clone(&incoming.group), Arc::clone(&incoming.member), wait_until);
        if incoming.epoch == INITIAL_EPOCH && incoming.is_fetch {
            self.end_session(cx, &session_key);
            if self.sessions.len() >= cx.config.settings.group_protocols.share.sessions_max as usize {
                // The delay keeps the client from retrying in a loop.
                request.error = ErrorCode::ShareSessionLimitReached;
                self.requests.table.insert_reader(key, request, wait_until, caller.conn);
                return Ok(());
            }
            self.sessions.open(session_key.clone(), caller.conn);
        } else {
            self.sessions.advance(&session_key, incoming.epoch)?;
        }
        let session = self.sessions.get_mut(&session_key).expect("the session was just opened or advanced");
        session.fetches.retain(|earlier| self.requests.table.get(*earlier).is_some());
        // Responses leave a connection in order, so a fetch that kept waiting would delay this one.
        let ahead =
            if incoming.is_fetch { session.fetches.clone() } else { self.requests.table.readers_of(caller.conn) };
        if incoming.is_fetch && incoming.epoch != FINAL_EPOCH {
            admission::update_session(image, session, &incoming)?;
            session.fetches.push(key);
        }
        request.parts = admission::parts(cx, (image, caller), session, &incoming);
        request.limits = incoming.limits;
        ahead.into_iter().for_each(|earlier| self.requests.update(earlier, Request::stop_waiting));
        admission::acknowledge(cx, (key, &mut request), incoming.partitions, &mut self.leaders, &mut self.requests);
        if incoming.epoch == FINAL_EPOCH {
            self.end_session(cx, &session_key);
        }
        self.begin(cx, key, request);
        Ok(())
    }

    /// Decides how long a request waits for records, and adds it to the table.
    fn begin(&mut self, cx: &mut Cx<'_>, key: Key, mut request: Request) {
        self.count = self.count.wrapping_add(1);
        request.first = self.count.checked_rem(request.parts.len()).unwrap_or(0);
        let fetches = request.parts.iter().any(|part| part.is_fetched);
        let mut deadline = request.wait_until;
        if !fetches || throttle::share_fetch_allowance(cx, &request.caller).is_none() {
            request.phase = Phase::Ended;
            request.has_last_deadline = true;
            deadline = cx.now.mono + cx.config.settings.request_timeout;
        } else if request.parts.iter().any(|part| uninitialized(cx, &request.group, part).is_some()) {
            deadline = cx.now.mono + INITIALIZATION_WAIT;
        } else if request.limits.min_bytes == 0 {
            request.stop_waiting();
        }
        let conn = request.caller.conn;
        self.requests.table.insert_reader(key, request, deadline, conn);
        self.requests.changed.push_back(key);
    }

    /// Ends a session, if it exists, and releases the member's records.
    fn end_session(&mut self, cx: &Cx<'_>, key: &SessionKey) {
        let Some(session) = self.sessions.remove(key) else { return };
        for fetch in session.fetches {
            self.requests.update(fetch, |request| {
                request.phase = Phase::Ended;
                request.parts.iter_mut().for_each(|part| withdraw(cx, &mut self.leaders, &request.group, part));
            });
        }
        for partition in session.used {
            if let Some(leader) = self.leaders.existing(partition) {
                leader.writer.free(cx, &key.group, OperationKind::Release { member: Arc::clone(&key.member) });
            }
        }
    }

    /// Runs the partitions and requests that have changed, until none has work left.
    fn settle(&mut self, cx: &mut Cx<'_>) {
        loop {
            // Requests go first, so that a new fetch can acquire in the entry that has its acknowledgements.
            if let Some(key) = self.requests.changed.pop_front() {
                self.advance(cx, key);
            } else if !self.leaders.settle_next(cx, &mut self.requests)
                && !self.dead_letters.start_next(cx, (&mut self.leaders, &mut self.requests), &mut self.metrics)
            {
                return;
            }
        }
    }

    /// Makes a request visit its next partition, or responds if it is complete.
    fn advance(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(request) = self.requests.table.get_mut(key) else { return };
        let Some((slot, partition)) = request.next_visit() else {
            if request.is_complete() {
                self.respond(cx, key);
            }
            return;
        };
        request.visiting = Some(slot);
        request.parts[slot].is_queued = true;
        let group = Arc::clone(&request.group);
        match self.leaders.current(cx, partition, &mut self.requests) {
            Ok(leader) => leader.queues.entry(group).or_default().visit(key, slot),
            // The client can do nothing before the partition has a leader, and would only repeat its request.
            Err(error) if cx.view.leader(partition).is_none() => self.requests.skip_fetch(key, slot, error),
            Err(error) => self.requests.fail_fetch(key, slot, error),
        }
    }

    /// Takes a request out of the table and the queues.
    fn remove(&mut self, key: Key) -> Option<Request> {
        let request = self.requests.table.remove(key)?;
        self.requests.memory.bytes -= request.bytes;
        for partition in request.parts.iter().filter(|part| part.is_queued).flat_map(|part| part.partition) {
            self.leaders.leave(partition, &request.group, key);
        }
        Some(request)
    }

    /// Sends the records whose acquisition is applied, and starts their lock timers.
    fn respond(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(mut request) = self.remove(key) else { return };
        for slot in 0..request.parts.len() {
            let Part { partition: Ok(partition), acquisition: Some(acquisition), .. } = &request.parts[slot] else {
                continue;
            };
            let access = queue::recheck_access(cx, &request, slot);
            if access.is_err() || acquisition.deliveries.is_empty() {
                request.parts[slot].error = access.err().unwrap_or(ErrorCode::None);
                withdraw(cx, &mut self.leaders, &request.group, &mut request.parts[slot]);
                continue;
            }
            if let Some(leader) = self.leaders.existing(*partition) {
                leader.writer.start_timer(cx, &request.group, acquisition.lock);
            }
            cx.traffic.fetched(*partition, &acquisition.batches);
            for delivery in &acquisition.deliveries {
                self.metrics.delivered += delivery.offsets.len();
                self.metrics.redelivered += if delivery.count > 1 { delivery.offsets.len() } else { 0 };
            }
        }
        let body = messages::response(cx, &mut request);
        let response = cx.response(&request.caller, body);
        let Caller { conn, id, .. } = request.caller;
        let reply = if request.bytes > cx.config.settings.fetch_bytes / FETCH_SMALL {
            self.requests.memory.hold_until_flushed(conn, request.bytes);
            Reply::Flush(response)
        } else {
            Reply::Respond(response)
        };
        cx.connections.reply(conn, id, reply, cx.out);
    }

    /// Drops the requests of a closed connection, and ends the sessions that it opened.
    pub(super) fn disconnected(&mut self, cx: &mut Cx<'_>, conn: ConnId) {
        for key in self.requests.table.readers_of(conn) {
            let Some(mut request) = self.remove(key) else { continue };
            for part in &mut request.parts {
                // A client whose request timeout is shorter than the wait for the state never lets that wait expire.
                if let Some(partition) = uninitialized(cx, &request.group, part) {
                    state_requests::report_missing_state(cx, &request.group, partition);
                }
                withdraw(cx, &mut self.leaders, &request.group, part);
            }
        }
        self.sessions.opened_by(conn).iter().for_each(|key| self.end_session(cx, key));
        self.requests.memory.closed(conn);
        self.settle(cx);
    }

    /// Handles a coordinator's request. A broker that does not lead the partition ignores it.
    pub(super) fn receive(&mut self, cx: &mut Cx<'_>, from: NodeId, message: ShareMessage) {
        if let Ok(leader) = self.leaders.current(cx, message.partition, &mut self.requests) {
            leader.state_requests.receive(cx, from, message, &mut leader.writer);
        }
        self.settle(cx);
    }

    /// Returns whether [`Self::wake`] must be called when the partition's log or leadership changes.
    pub(super) fn watches(&self, partition: RaftGroupId) -> bool {
        self.leaders.contains(partition)
    }

    /// Takes over the share state of a partition that this broker leads, or follows its log and leadership.
    pub(super) fn wake(&mut self, cx: &mut Cx<'_>, partition: RaftGroupId) {
        if self.leaders.current(cx, partition, &mut self.requests).is_ok() {
            self.dead_letters.notice(cx, partition);
        }
        self.settle(cx);
    }

    /// Handles the response to a write of dead letters.
    pub(super) fn dead_letters_written(&mut self, cx: &mut Cx<'_>, call: CallId, result: Result<(), ErrorCode>) {
        self.dead_letters.written(cx, (call, result), &mut self.leaders, &mut self.metrics);
        self.settle(cx);
    }

    /// Counts and reports the records that an applied entry has given up at the delivery limit, and the dead letters
    /// that it has dropped.
    fn report_losses(&mut self, cx: &mut Cx<'_>, partition: RaftGroupId, results: &[OperationResult]) {
        for OperationResult { group, changes } in results {
            if let Ok(Changes { dropped_letters: count @ 1.., .. }) = changes {
                let reason = "the group's offsets were reset or deleted";
                dead_letters::report_dropped(cx, (partition, group), (*count, reason), &mut self.metrics);
            }
            let Some(ranges) = changes.as_ref().ok().map(|it| &it.exhausted).filter(|it| !it.is_empty()) else {
                continue;
            };
            self.metrics.delivery_limit_reached += ranges.iter().map(|range| range.len()).sum::<u64>();
            let offsets = ranges.iter().map(|range| range.start..=range.last()).collect();
            cx.out.event(Event::DeliveryLimitReached { group: group.to_string(), partition, offsets });
        }
    }

    pub(super) fn paused(&mut self, gap: Duration) {
        self.leaders.paused(gap);
    }

    pub(super) fn memory(&mut self) -> &mut memory::Memory {
        &mut self.requests.memory
    }

    /// Returns the metrics that need no scan of the partitions.
    pub(super) fn metrics(&self) -> SharePartitionMetrics {
        SharePartitionMetrics { sessions: self.sessions.len() as u64, ..self.metrics }
    }
}

/// Returns the partition if it is being fetched, and the group has no state in the local replica.
fn uninitialized(cx: &Cx<'_>, group: &str, part: &Part) -> Option<RaftGroupId> {
    let Part { partition: Ok(partition), is_fetched: true, .. } = *part else { return None };
    cx.view.shares(partition)?.records(group).is_none().then_some(partition)
}

/// Gives back the records that a request has acquired in a partition, because they will not be sent.
fn withdraw(cx: &Cx<'_>, leaders: &mut Leaders, group: &Arc<str>, part: &mut Part) {
    if let (Ok(partition), Some(acquisition)) = (part.partition, part.acquisition.take())
        && let Some(leader) = leaders.existing(partition)
        && leader.writer.term() == acquisition.term
    {
        leader.writer.free(cx, group, OperationKind::Withdraw { lock: acquisition.lock });
    }
}

impl Handler for SharePartitions {
    fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        let partition = RaftGroupId(waiter.key.0);
        if waiter.kind == Kind::DeadLetters {
            self.dead_letters.resume(cx, waiter, outcome, &mut self.metrics);
            return self.settle(cx);
        }
        if let Outcome::ShareApplied(results) = &outcome {
            self.report_losses(cx, partition, results);
            self.dead_letters.notice(cx, partition);
        }
        let Some(leader) = self.leaders.existing(partition) else { return self.settle(cx) };
        match (waiter.kind, outcome) {
            (Kind::ShareEntry, _) if leader.writer.entry != Some(waiter) => {}
            (Kind::ShareEntry, Outcome::ShareApplied(results)) => {
                leader.writer.applied(cx, results, &mut self.requests, &mut self.metrics);
            }
            (Kind::ShareEntry, _) => leader.writer.refuse(cx, ErrorCode::NotLeaderOrFollower, &mut self.requests),
            (Kind::ShareRead, outcome) => {
                if let Some(queue) = leader.queues.values_mut().find(|queue| queue.is_reading_for(waiter)) {
                    queue.on_read(cx, outcome, &mut self.requests);
                }
            }
            (_, outcome) => leader.state_requests.resume(cx, waiter, outcome, &mut leader.writer),
        }
        self.settle(cx);
    }

    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.requests.table.first_deadline()
    }

    /// Ends the wait for records. Reads and operations in progress get the broker's request timeout to finish.
    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(request) = self.requests.table.get_mut(key) else { return };
        if request.has_last_deadline {
            self.respond(cx, key);
            return self.settle(cx);
        }
        let mut is_over = cx.now.mono >= request.wait_until;
        for part in &mut request.parts {
            let Some(partition) = uninitialized(cx, &request.group, part) else { continue };
            state_requests::report_missing_state(cx, &request.group, partition);
            part.error = ErrorCode::NotLeaderOrFollower;
            part.is_fetched = false;
            is_over = true;
        }
        let mut deadline = request.wait_until;
        if is_over {
            request.stop_waiting();
            request.has_last_deadline = true;
            deadline = cx.now.mono + cx.config.settings.request_timeout;
        }
        self.requests.table.set_deadline(key, deadline);
        self.requests.changed.push_back(key);
        self.settle(cx);
    }

    fn metadata_changed(&mut self, cx: &mut Cx<'_>) {
        self.leaders.run_timers(cx);
        self.dead_letters.run_timers(cx, &mut self.leaders, &mut self.metrics);
        self.settle(cx);
    }

    fn waits(&self, now: Instant, all: &mut Vec<Wait>) {
        self.requests.table.check(now, |_, _| vec![Wait::Image], all);
        self.dead_letters.waits(all);
        let mut bytes = self.leaders.waits(all);
        for (key, request) in self.requests.table.iter() {
            assert!(!request.is_complete(), "{key:?} is complete and has no response");
            bytes += request.bytes;
        }
        for (conn, unflushed) in self.requests.memory.unflushed() {
            all.push(Wait::Flush(conn));
            bytes += unflushed;
        }
        assert_eq!(bytes, self.requests.memory.bytes, "the memory of share groups is the sum of its uses");
    }
}
