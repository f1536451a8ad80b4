//! InitProducerId: issues producer ids from a block that the controller allocated to this broker.

use std::collections::VecDeque;

use super::handler::Handler;
use super::pending::{Key, Wait};
use super::{Action, Caller, Cx, Kind, Outcome, Waiter};
use crate::controller::command::{AllocateProducerIds, Command};
use crate::controller::image::Applied;
use crate::kafka::ErrorCode;
use crate::kafka::messages::{InitProducerIdRequest, InitProducerIdResponse};
use crate::mutants::Mutant;
use crate::time::Instant;

/// Only one block is requested at a time, so its waiter is constant.
const WAITER: Waiter = Waiter { kind: Kind::ProducerIds, key: Key(0), slot: 0 };

/// The unused part of this broker's block, and the requests that are waiting for the next block.
#[derive(Debug, Default)]
pub(super) struct ProducerIds {
    next: i64,
    remaining: u32,
    /// Whether a request for another block is in flight.
    block_requested: bool,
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
        let half_set = (request.producer_id == -1) != (request.producer_epoch == -1);
        if half_set || request.transactional_id.as_deref() == Some("") {
            return cx.respond(&caller, error_response(ErrorCode::InvalidRequest));
        }
        if request.transactional_id.is_some() {
            // Transactions are not supported yet. Every client treats this error as fatal.
            return cx.respond(&caller, error_response(ErrorCode::TransactionalIdAuthorizationFailed));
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
            if self.remaining > 0 {
                cx.respond(&caller, success_response(self.next));
                (self.next, self.remaining) = (self.next + 1, self.remaining - 1);
            } else if deadline <= cx.now.mono && !never_times_out {
                cx.respond(&caller, error_response(ErrorCode::RequestTimedOut));
            } else {
                self.waiting.push_front((deadline, caller));
                break;
            }
        }
        if !self.waiting.is_empty() && !self.block_requested {
            self.block_requested = true;
            let command = Command::AllocateProducerIds(AllocateProducerIds { origin: cx.ids.next_origin() });
            let deadline = cx.now.mono + cx.config.settings.request_timeout;
            cx.actions.push(Action::Command { waiter: WAITER, command, deadline });
        }
    }
}

impl Handler for ProducerIds {
    fn resume(&mut self, cx: &mut Cx<'_>, _: Waiter, outcome: Outcome) {
        self.block_requested = matches!(outcome, Outcome::CommandTimedOut) && cx.planted(Mutant::IdsAskedOnce);
        if let Outcome::CommandApplied(Ok(Applied::ProducerIds { first, count })) = outcome {
            (self.next, self.remaining) = (first, count);
        }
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
            in_order && (self.waiting.is_empty() || (self.remaining == 0 && self.block_requested)),
            "requests must wait in order, and only while a new block is being allocated: {self:?}"
        );
        all.extend(self.block_requested.then_some(Wait::Command(WAITER)));
    }
}
