//! InitProducerId: ids are given from a block that the controller allocated to this broker.

use std::collections::VecDeque;

use super::pending::{Key, Wait};
use super::{Ask, Caller, Cx, Kind, Outcome, Waiter};
use crate::controller::command::{AllocateProducerIds, Command};
use crate::controller::image::Applied;
use crate::kafka::ErrorCode;
use crate::kafka::messages::{InitProducerIdRequest, InitProducerIdResponse};
use crate::mutants::Mutant;
use crate::time::Instant;

/// There is one at a time.
const WAITER: Waiter = Waiter { kind: Kind::ProducerIds, key: Key(0), slot: 0 };

/// The rest of this broker's block, and the requests that wait for the next block.
#[derive(Debug, Default)]
pub(super) struct ProducerIds {
    next: i64,
    left: u32,
    /// Another block was asked for.
    asked: bool,
    /// In the order of their deadlines.
    waiting: VecDeque<(Instant, Caller)>,
}

fn given(producer_id: i64) -> InitProducerIdResponse {
    InitProducerIdResponse { producer_id, producer_epoch: 0, ..InitProducerIdResponse::default() }
}

fn refused(error: ErrorCode) -> InitProducerIdResponse {
    InitProducerIdResponse {
        error_code: error.code(),
        producer_id: -1,
        producer_epoch: -1,
        ..InitProducerIdResponse::default()
    }
}

impl ProducerIds {
    pub(super) fn start(&mut self, cx: &mut Cx<'_>, caller: Caller, request: &InitProducerIdRequest) {
        if request.transactional_id.is_some() {
            // Transactions are not here yet: a code that every client takes for final.
            return cx.answer(&caller, refused(ErrorCode::TransactionalIdAuthorizationFailed));
        }
        if request.producer_id >= 0 && cx.planted(Mutant::IdGivenAgain) {
            return cx.answer(&caller, given(request.producer_id));
        }
        let deadline = cx.now.mono + cx.config.settings.request_timeout;
        self.waiting.push_back((deadline, caller));
        self.give(cx);
    }

    /// What came of the wish for another block.
    pub(super) fn resume(&mut self, cx: &mut Cx<'_>, outcome: &Outcome) {
        self.asked = matches!(outcome, Outcome::NotCommanded) && cx.planted(Mutant::IdsAskedOnce);
        if let Outcome::Commanded(Ok(Applied::ProducerIds { first, count })) = outcome {
            (self.next, self.left) = (*first, *count);
        }
        self.give(cx);
    }

    /// Answers while there are ids, and requests that waited too long; asks for another block if any are left.
    pub(super) fn give(&mut self, cx: &mut Cx<'_>) {
        let patient = cx.planted(Mutant::IdsAwaited);
        while let Some((deadline, caller)) = self.waiting.pop_front() {
            if self.left > 0 {
                cx.answer(&caller, given(self.next));
                (self.next, self.left) = (self.next + 1, self.left - 1);
            } else if deadline <= cx.now.mono && !patient {
                cx.answer(&caller, refused(ErrorCode::RequestTimedOut));
            } else {
                self.waiting.push_front((deadline, caller));
                break;
            }
        }
        if !self.waiting.is_empty() && !self.asked {
            self.asked = true;
            let command = Command::AllocateProducerIds(AllocateProducerIds { origin: cx.numbers.origin() });
            let deadline = cx.now.mono + cx.config.settings.request_timeout;
            cx.asks.push(Ask::Command { waiter: WAITER, command, deadline });
        }
    }

    /// For checks: what is waited for.
    pub(super) fn waits(&self, all: &mut Vec<Wait>) {
        let in_line = self.waiting.iter().is_sorted_by_key(|(deadline, _)| *deadline);
        assert!(
            in_line && (self.waiting.is_empty() || (self.left == 0 && self.asked)),
            "ids are given in line: {self:?}"
        );
        all.extend(self.asked.then_some(Wait::Command(WAITER)));
    }
}
