//! The admin APIs of ACLs, SCRAM users and quotas.
//!
//! The valid items of a request become one controller command. The response is sent once this broker has applied it.

pub(super) mod acls;
pub(super) mod quotas;
pub(super) mod users;

use super::handler::Handler;
use super::pending::{Key, Table, Wait};
use super::topics::CONTROLLER_TIMEOUT_MESSAGE;
use super::{Action, Caller, Cx, Kind, Outcome, Waiter};
use crate::controller::COMMAND_BYTES_MAX;
use crate::controller::command::{AlterSecurity, Command};
use crate::controller::image::{Applied, Rejection};
use crate::kafka::{ErrorCode, ResponseBody};
use crate::security::SecurityOutcome;
use crate::security::state::SecurityChange;
use crate::time::Instant;

/// These requests carry no timeout. This is the default request timeout of Kafka's clients.
const TIMEOUT_MS: i32 = 30_000;

/// A request whose items have been validated one by one.
pub(super) trait Alteration:
    std::fmt::Debug + Send + Sync + std::panic::UnwindSafe + std::panic::RefUnwindSafe
{
    /// The valid items.
    fn change(&self) -> SecurityChange;

    fn is_dry_run(&self) -> bool {
        false
    }

    /// Builds the response from the result of the command, and audits the changes.
    fn response(&self, cx: &mut Cx<'_>, caller: &Caller, result: Result<&SecurityOutcome, &Rejection>) -> ResponseBody;
}

fn invalid(message: impl Into<String>) -> Rejection {
    Rejection::new(ErrorCode::InvalidRequest, message)
}

/// The `error_code` and `error_message` of a result.
fn error_fields<T>(result: Result<T, &Rejection>) -> (i16, Option<String>) {
    result.err().map_or((0, None), |rejection| (rejection.error.code(), Some(rejection.message.clone())))
}

/// The handler for CreateAcls, DeleteAcls, AlterUserScramCredentials and AlterClientQuotas.
#[derive(Debug, Default)]
pub(super) struct SecurityAlterations {
    requests: Table<(Caller, Box<dyn Alteration>)>,
}

impl SecurityAlterations {
    pub(super) fn start(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, alteration: impl Alteration + 'static) {
        let Some(image) = cx.view.image() else {
            return cx.close_as_starting(&caller);
        };
        let (change, deadline) = (alteration.change(), cx.deadline(TIMEOUT_MS));
        let validated = image.validate_security_change(&change);
        let is_done = validated.is_err() || alteration.is_dry_run() || change == SecurityChange::default();
        self.requests.insert(key, (caller, Box::new(alteration)), deadline);
        if is_done {
            return self.respond(cx, key, validated.map(|()| SecurityOutcome::default()));
        }
        let command = Command::AlterSecurity(AlterSecurity { origin: cx.ids.next_origin(), change });
        if command.encode().len() > COMMAND_BYTES_MAX {
            let message = format!("The request exceeds {COMMAND_BYTES_MAX} bytes. Split it into several requests.");
            return self.respond(cx, key, Err(Rejection::new(ErrorCode::PolicyViolation, message)));
        }
        cx.actions.push(Action::Command { waiter: Waiter::new(Kind::Security, key, 0), command, deadline });
    }

    fn respond(&mut self, cx: &mut Cx<'_>, key: Key, result: Result<SecurityOutcome, Rejection>) {
        if let Some((caller, alteration)) = self.requests.remove(key) {
            let response = alteration.response(cx, &caller, result.as_ref());
            cx.respond(&caller, response);
        }
    }
}

impl Handler for SecurityAlterations {
    fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        match outcome {
            Outcome::CommandApplied(Ok(Applied::SecurityAltered(outcome))) => self.respond(cx, waiter.key, Ok(outcome)),
            Outcome::CommandApplied(Err(rejection)) => self.respond(cx, waiter.key, Err(rejection)),
            _ => self.expire(cx, waiter.key),
        }
    }

    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.requests.first_deadline()
    }

    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        self.respond(cx, key, Err(Rejection::new(ErrorCode::RequestTimedOut, CONTROLLER_TIMEOUT_MESSAGE)));
    }

    fn waits(&self, now: Instant, all: &mut Vec<Wait>) {
        self.requests.check(now, |_, key| vec![Wait::Command(Waiter::new(Kind::Security, key, 0))], all);
    }
}
