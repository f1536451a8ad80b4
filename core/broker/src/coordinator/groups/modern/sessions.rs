//! The timers of a group's members, indexed so that a heartbeat takes logarithmic time.

use std::collections::{BTreeMap, BTreeSet};

use crate::event::Missed;
use crate::id::ConnId;
use crate::time::Instant;

#[derive(Clone, Copy, Debug)]
struct Session {
    expires: Instant,
    /// The step of a rebalance that the member must take, and by when. A revocation counts as [`Missed::Join`].
    step: Option<(Instant, Missed)>,
    /// The connection on which the member was last sent its assignment.
    informed: Option<ConnId>,
}

impl Session {
    fn deadline(&self) -> (Instant, Missed) {
        self.step.filter(|(until, _)| *until < self.expires).unwrap_or((self.expires, Missed::Session))
    }
}

#[derive(Default, Debug)]
pub(super) struct Sessions {
    by_id: BTreeMap<String, Session>,
    by_deadline: BTreeSet<(Instant, String)>,
}

impl Sessions {
    /// Starts or extends a session.
    pub(super) fn renew(&mut self, id: &str, expires: Instant) {
        if self.by_id.contains_key(id) {
            return self.update(id, |session| session.expires = expires);
        }
        self.by_id.insert(id.to_owned(), Session { expires, step: None, informed: None });
        self.by_deadline.insert((expires, id.to_owned()));
    }

    /// Sets the deadline of a step, unless the same step has one.
    pub(super) fn await_step(&mut self, id: &str, step: Missed, until: Instant) {
        self.update(id, |session| {
            if session.step.is_none_or(|(_, awaited)| awaited != step) {
                session.step = Some((until, step));
            }
        });
    }

    pub(super) fn end_step(&mut self, id: &str) {
        self.update(id, |session| session.step = None);
    }

    /// Records on which connection a member is sent its assignment. Returns the previous one.
    pub(super) fn set_informed(&mut self, id: &str, conn: Option<ConnId>) -> Option<ConnId> {
        std::mem::replace(&mut self.by_id.get_mut(id)?.informed, conn)
    }

    pub(super) fn remove(&mut self, id: &str) {
        if let Some((id, session)) = self.by_id.remove_entry(id) {
            self.by_deadline.remove(&(session.deadline().0, id));
        }
    }

    pub(super) fn first_deadline(&self) -> Option<Instant> {
        self.by_deadline.first().map(|(at, _)| *at)
    }

    /// Removes a session whose deadline has passed. Returns its member, and what the member missed.
    pub(super) fn take_expired(&mut self, now: Instant) -> Option<(String, Missed)> {
        if self.first_deadline()? > now {
            return None;
        }
        let (_, id) = self.by_deadline.pop_first()?;
        let (_, missed) = self.by_id.remove(&id)?.deadline();
        Some((id, missed))
    }

    fn update(&mut self, id: &str, change: impl FnOnce(&mut Session)) {
        let Some(session) = self.by_id.get_mut(id) else { return };
        let mut key = (session.deadline().0, id.to_owned());
        self.by_deadline.remove(&key);
        change(session);
        key.0 = session.deadline().0;
        self.by_deadline.insert(key);
    }
}
