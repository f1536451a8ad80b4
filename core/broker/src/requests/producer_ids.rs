//! InitProducerId without a transactional id: issues producer ids from a block that the controller allocated to this broker.

use std::collections::VecDeque;

use super::handler::Handler;
use super::pending::{Key, Wait};
use super::{Action, Caller, Cx, Kind, Outcome, Waiter};
use crate::controller::command::{AllocateProducerIds, Command};
use crate::controller::image::Applied;
use crate::id::ProducerId;
use crate::kafka::ErrorCode;
use crate::kafka::messages::{InitProducerIdRequest, InitProducerIdResponse};
use crate::mutants::Mutant;
use crate::time::Instant;

const WAITER: Waiter = IdBlock::waiter(Kind::ProducerIds);

/// The unused part of a block of producer ids.
#[derive(Debug, Default)]
pub(super) struct IdBlock {
    next: i64,
    remaining: u32,
    /// Whether a request for another block is in flight.
    requested: bool,
}

impl IdBlock {
    /// A handler requests only one block at a time, so its waiter is constant.
    pub(super) const fn waiter(kind: Kind) -> Waiter {
        Waiter { kind, key: Key(0), slot: 0 }
    }

    fn take(&mut self) -> Option<ProducerId> {
        self.remaining = self.remaining.checked_sub(1)?;
        self.next += 1;
        Some(ProducerId(self.next - 1))
    }

    /// Requests another block from the controller, unless a request is in flight.
    fn request(&mut self, cx: &mut Cx<'_>, waiter: Waiter) {
        if !std::mem::replace(&mut self.requested, true) {
            let command = Command::AllocateProducerIds(AllocateProducerIds { origin: cx.ids.next_origin() });
            let deadline = cx.now.mono + cx.config.settings.request_timeout;
            cx.actions.push(Action::Command { waiter, command, deadline });
        }
    }

    /// Returns the next id, or requests another block if there is none.
    pub(super) fn take_or_request(&mut self, cx: &mut Cx<'_>, waiter: Waiter) -> Option<ProducerId> {
        let id = self.take();
        if id.is_none() {
            self.request(cx, waiter);
        }
        id
    }

    /// Handles the outcome of a request. Returns whether it yielded a block.
    pub(super) fn allocated(&mut self, cx: &Cx<'_>, outcome: &Outcome) -> bool {
        self.requested = false;
        if let Outcome::CommandApplied(Ok(Applied::ProducerIds { first, count })) = *outcome {
            (self.next, self.remaining) = (cx.config.settings.producer_id_base + first, count);
        }
        self.remaining > 0
    }

    /// The pending request, for invariant checks.
    pub(super) fn wait(&self, waiter: Waiter) -> Option<Wait> {
        self.requested.then_some(Wait::Command(waiter))
    }
}

/// This broker's block for idempotent producers, and the requests that are waiting for the next block.
#[derive(Debug, Default)]
pub(super) struct ProducerIds {
    block: IdBlock,
    /// Sorted by deadline.
    waiting: VecDeque<(Instant, Caller)>,
}

fn success_response(producer_id: i64) -> InitProducerIdResponse {
    InitProducerIdResponse { producer_id, producer_epoch: 0, ..InitProducerIdResponse::default() }
}

fn error_response(error: ErrorCode) -> InitProducerIdResponse {
    InitProducerIdResponse {
        error_code: error.code(),
        producer_id: -1,
        producer_epoch: -1,
        ..InitProducerIdResponse::default()
    }
}

impl ProducerIds {
    pub(super) fn start(&mut self, cx: &mut Cx<'_>, caller: Caller, request: &InitProducerIdRequest) {
        if (request.producer_id == -1) != (request.producer_epoch == -1) {
            return cx.respond(&caller, error_response(ErrorCode::InvalidRequest));
        }
        if request.producer_id >= 0 && cx.planted(Mutant::IdGivenAgain) {
            return cx.respond(&caller, success_response(request.producer_id));
        }
        let deadline = cx.now.mono + cx.config.settings.request_timeout;
        self.waiting.push_back((deadline, caller));
        self.serve_waiting(cx);
    }

    /// Issues ids to waiting requests and fails those that have timed out. Requests another block if any are still
    /// waiting.
    fn serve_waiting(&mut self, cx: &mut Cx<'_>) {
        let never_times_out = cx.planted(Mutant::IdsAwaited);
        while let Some((deadline, caller)) = self.waiting.pop_front() {
            if let Some(id) = self.block.take() {
                cx.respond(&caller, success_response(id.0));
            } else if deadline <= cx.now.mono && !never_times_out {
                cx.respond(&caller, error_response(ErrorCode::RequestTimedOut));
            } else {
                self.waiting.push_front((deadline, caller));
                break;
            }
        }
        if !self.waiting.is_empty() {
            self.block.request(cx, WAITER);
        }
    }
}

impl Handler for ProducerIds {
    fn resume(&mut self, cx: &mut Cx<'_>, _: Waiter, outcome: Outcome) {
        self.block.allocated(cx, &outcome);
        self.block.requested = matches!(outcome, Outcome::CommandTimedOut) && cx.planted(Mutant::IdsAskedOnce);
        self.serve_waiting(cx);
    }

    /// Requests time out in `serve_waiting` instead, which runs on every tick.
    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        None
    }

    fn expire(&mut self, _: &mut Cx<'_>, _: Key) {}

    fn metadata_changed(&mut self, cx: &mut Cx<'_>) {
        self.serve_waiting(cx);
    }

    fn waits(&self, _: Instant, all: &mut Vec<Wait>) {
        let in_order = self.waiting.iter().is_sorted_by_key(|(deadline, _)| *deadline);
        assert!(
            in_order && (self.waiting.is_empty() || (self.block.remaining == 0 && self.block.requested)),
            "requests must wait in order, and only while a new block is being allocated: {self:?}"
        );
        all.extend(self.block.wait(WAITER));
    }
}
