//! Commands for the controller: sent to its leader until this broker sees its own command applied.
//!
//! No answer travels back: every broker applies the controller's log, so the broker that asked reads its answer there. A
//! command carries its origin, so one that arrives twice is applied once.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::controller::command::{Command, Origin};
use crate::raft::Token;
use crate::time::{Duration, Instant};

/// The most commands of one envelope that are listened to.
pub(crate) const COMMANDS_PER_ENVELOPE_MAX: usize = 1_000;
/// How long after it was sent a command is sent again.
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// What a command was sent for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    /// A request of a client.
    Request(Token),
    /// New replica ids, as the journal was damaged.
    RenewReplicas,
}

#[derive(Debug)]
struct Submission {
    command: Bytes,
    purpose: Purpose,
    next_send: Instant,
    deadline: Instant,
}

/// Commands of this broker that are not known to be applied.
#[derive(Default, Debug)]
pub(crate) struct Commands {
    /// Something was submitted in this step and not sent yet.
    pub(crate) fresh: bool,
    open: BTreeMap<u64, Submission>,
}

impl Commands {
    /// Begins to send a command; `purpose` is given back with its outcome, or at the deadline.
    pub(crate) fn submit(&mut self, command: &Command, purpose: Purpose, now: Instant, deadline: Instant) {
        let origin = command.origin().expect("what is submitted has an origin");
        let submission = Submission { command: command.encode(), purpose, next_send: now, deadline };
        self.open.insert(origin.sequence, submission);
        self.fresh = true;
    }

    /// Those that are too late, in order.
    pub(crate) fn take_late(&mut self, now: Instant) -> Vec<Purpose> {
        let late: Vec<u64> = self.open.iter().filter(|(_, open)| open.deadline <= now).map(|(at, _)| *at).collect();
        late.into_iter().filter_map(|sequence| Some(self.open.remove(&sequence)?.purpose)).collect()
    }

    /// Those that are to be sent now, or again.
    pub(crate) fn due(&mut self, now: Instant) -> Vec<Bytes> {
        let due = self.open.values_mut().filter(|open| open.next_send <= now);
        due.map(|submission| {
            submission.next_send = now + RETRY_AFTER;
            submission.command.clone()
        })
        .collect()
    }

    /// A command of this broker was applied.
    pub(crate) fn applied(&mut self, origin: Origin) -> Option<Purpose> {
        self.open.remove(&origin.sequence).map(|submission| submission.purpose)
    }

    /// For checks: whether a command is under way for a request.
    pub(crate) fn is_open(&self, token: Token) -> bool {
        self.open.values().any(|open| open.purpose == Purpose::Request(token))
    }

    /// For checks: whether each command is sent again in time.
    pub(crate) fn is_due_by(&self, now: Instant) -> bool {
        self.open.values().all(|open| open.next_send <= now + RETRY_AFTER)
    }
}

impl Commands {
    /// The oldest command, and when it is to be sent next.
    pub(crate) fn check_oldest(&self) -> Option<(u64, Instant)> {
        self.open.first_key_value().map(|(sequence, open)| (*sequence, open.next_send))
    }

    /// After a step: nothing is sent again before its time.
    pub(crate) fn check_step(&self, oldest: Option<(u64, Instant)>, now: Instant) {
        assert!(!self.fresh, "what was submitted was looked at");
        if let Some((sequence, due)) = oldest.filter(|(_, due)| *due > now) {
            assert!(
                self.open.get(&sequence).is_none_or(|open| open.next_send == due),
                "a command waits for its answer"
            );
        }
    }

    /// After a tick of a broker that the controller listens to: all is sent or given up in time. Gives how many were sent.
    pub(crate) fn check_tick(&self, now: Instant) -> usize {
        assert!(self.open.values().all(|open| now < open.deadline.min(open.next_send)), "no command is overdue");
        self.open.values().filter(|open| open.next_send == now + RETRY_AFTER).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::command::AllocateProducerIds;
    use crate::id::NodeId;

    #[test]
    fn a_command_is_sent_again_until_its_deadline_and_is_late_then() {
        let origin = Origin { node: NodeId(1), boot: 1, sequence: 7 };
        let command = Command::AllocateProducerIds(AllocateProducerIds { origin });
        let after = |ms| Instant(0) + Duration::from_millis(ms);
        let (mut commands, purpose) = (Commands::default(), Purpose::RenewReplicas);
        commands.submit(&command, purpose, after(0), after(500));
        let sent = |commands: &mut Commands, ms| commands.due(after(ms)).len();
        assert_eq!([0, 1, 199, 200, 201].map(|ms| sent(&mut commands, ms)), [1, 0, 0, 1, 0]);
        assert_eq!(commands.take_late(after(499)), []);
        assert_eq!(commands.take_late(after(500)), [purpose]);
        assert_eq!(sent(&mut commands, 1_000), 0);
    }
}
