//! The members of a group and its pending member ids.
//!
//! Both are indexed so that a heartbeat, a join or a leave takes logarithmic time. All members of a large group send
//! such requests at once during a rebalance.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use bytes::Bytes;

use super::Ticket;
use crate::collections::CollectTree;
use crate::coordinator::groups::write::Identity;
use crate::kafka::ErrorCode;
use crate::time::{Duration, Instant};

/// The details that a member sent in its last JoinGroup.
#[derive(Debug)]
pub(super) struct Profile {
    pub(super) instance: Option<String>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) session_timeout: Duration,
    pub(super) rebalance_timeout: Duration,
    pub(super) protocols: Vec<(String, Bytes)>,
}

impl Profile {
    /// The member's metadata for `protocol`, if it supports that protocol.
    pub(super) fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        self.protocols.iter().find(|(name, _)| name == protocol).map(|(_, data)| data)
    }

    /// The size that counts against the group's limit on member metadata.
    pub(super) fn bytes(&self) -> usize {
        let names = self.instance.as_ref().map_or(0, String::len) + self.client_id.len();
        // Count the names twice, because the member id contains one of them.
        2 * names + self.protocols.iter().map(|(name, data)| name.len() + data.len()).sum::<usize>()
    }

    fn protocol_names(&self) -> BTreeSet<&String> {
        self.protocols.iter().map(|(name, _)| name).collect_set()
    }
}

/// A member's progress in the rebalance protocol.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) assignment: Bytes,
    pub(super) join_ticket: Option<Ticket>,
    pub(super) sync_ticket: Option<Ticket>,
    /// When the session expires, unless it is renewed.
    pub(super) expires: Instant,
    /// Whether the consumer has been sent its member id.
    pub(super) knows_id: bool,
    /// False from the JoinGroup response until the member sends SyncGroup.
    pub(super) synced: bool,
}

impl Session {
    /// The member's parked requests.
    pub(super) fn tickets(&self) -> impl Iterator<Item = Ticket> + use<> {
        self.join_ticket.into_iter().chain(self.sync_ticket)
    }

    /// Whether a request of this member is parked. Its open connection then counts as proof of liveness.
    fn is_parked(&self) -> bool {
        self.tickets().next().is_some()
    }
}

#[derive(Debug)]
pub(super) struct Member {
    pub(super) profile: Profile,
    pub(super) session: Session,
}

impl Member {
    /// Whether this is a dynamic member that never received its id and no longer waits for it. It cannot rejoin.
    pub(super) fn is_unreachable(&self) -> bool {
        !self.session.knows_id && self.profile.instance.is_none() && !self.session.is_parked()
    }
}

/// The indexes over all sessions.
#[derive(Debug, Default)]
struct Sessions {
    by_ticket: BTreeMap<Ticket, String>,
    /// The sessions whose timer is running, by expiry time.
    running: BTreeSet<(Instant, String)>,
    joined: usize,
    unsynced: usize,
}

impl Sessions {
    fn add(&mut self, id: &str, session: &Session) {
        self.by_ticket.extend(session.tickets().map(|ticket| (ticket, id.to_owned())));
        if !session.is_parked() {
            self.running.insert((session.expires, id.to_owned()));
        }
        self.joined += usize::from(session.join_ticket.is_some());
        self.unsynced += usize::from(!session.synced);
    }

    fn remove(&mut self, id: &str, session: &Session) {
        session.tickets().for_each(|ticket| drop(self.by_ticket.remove(&ticket)));
        self.running.remove(&(session.expires, id.to_owned()));
        self.joined -= usize::from(session.join_ticket.is_some());
        self.unsynced -= usize::from(!session.synced);
    }
}

/// The members of one group. It dereferences to the members by id, and changes only through its methods.
#[derive(Debug, Default)]
pub(super) struct Members {
    by_id: BTreeMap<String, Member>,
    by_instance: BTreeMap<String, String>,
    /// The number of members that support each protocol.
    supporters: BTreeMap<String, usize>,
    bytes: usize,
    sessions: Sessions,
}

impl Deref for Members {
    type Target = BTreeMap<String, Member>;

    fn deref(&self) -> &Self::Target {
        &self.by_id
    }
}

impl Members {
    /// Adds a member, or replaces the one with this id.
    pub(super) fn insert(&mut self, id: &str, member: Member) {
        self.remove(id);
        self.by_instance.extend(member.profile.instance.clone().map(|instance| (instance, id.to_owned())));
        for name in member.profile.protocol_names() {
            *self.supporters.entry(name.clone()).or_default() += 1;
        }
        self.bytes += member.profile.bytes();
        self.sessions.add(id, &member.session);
        self.by_id.insert(id.to_owned(), member);
    }

    pub(super) fn remove(&mut self, id: &str) -> Option<Member> {
        let member = self.by_id.remove(id)?;
        if let Some(instance) = &member.profile.instance {
            self.by_instance.remove(instance);
        }
        for name in member.profile.protocol_names() {
            let count = self.supporters.get_mut(name).expect("every protocol of a member is counted");
            *count -= 1;
            if *count == 0 {
                self.supporters.remove(name);
            }
        }
        self.bytes -= member.profile.bytes();
        self.sessions.remove(id, &member.session);
        Some(member)
    }

    /// Changes the session of a member, if it exists.
    pub(super) fn update<T>(&mut self, id: &str, change: impl FnOnce(&mut Session) -> T) -> Option<T> {
        let member = self.by_id.get_mut(id)?;
        self.sessions.remove(id, &member.session);
        let result = change(&mut member.session);
        self.sessions.add(id, &member.session);
        Some(result)
    }

    /// Restarts the session timer of a member, if it exists.
    pub(super) fn renew(&mut self, id: &str, now: Instant) {
        if let Some(timeout) = self.by_id.get(id).map(|member| member.profile.session_timeout) {
            self.update(id, |session| session.expires = now + timeout);
        }
    }

    /// The ids of the selected members, in order.
    pub(super) fn ids_where(&self, select: impl Fn(&Member) -> bool) -> Vec<String> {
        self.by_id.iter().filter(|(_, member)| select(member)).map(|(id, _)| id.clone()).collect()
    }

    /// The current member id of a static member.
    pub(super) fn id_of_instance(&self, instance: &str) -> Option<&String> {
        self.by_instance.get(instance)
    }

    /// The id of the member that has parked this request.
    pub(super) fn id_of_ticket(&self, ticket: Ticket) -> Option<&String> {
        self.sessions.by_ticket.get(&ticket)
    }

    /// All parked requests.
    pub(super) fn tickets(&self) -> Vec<Ticket> {
        self.sessions.by_ticket.keys().copied().collect()
    }

    /// Checks that `identity` names a member. A static member that was replaced is fenced.
    pub(super) fn validate(&self, identity: &Identity) -> Result<(), ErrorCode> {
        identity.validate(self.by_id.contains_key(&identity.member), |instance| self.id_of_instance(instance))
    }

    /// The running session that expires first.
    pub(super) fn first_expiry(&self) -> Option<&(Instant, String)> {
        self.sessions.running.first()
    }

    /// Whether every member has a parked JoinGroup.
    pub(super) fn all_joined(&self) -> bool {
        self.sessions.joined == self.by_id.len()
    }

    pub(super) fn all_synced(&self) -> bool {
        self.sessions.unsynced == 0
    }

    pub(super) fn all_support(&self, protocol: &str) -> bool {
        self.supporters.get(protocol) == Some(&self.by_id.len())
    }

    /// The sum of [`Profile::bytes`].
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// The member ids that were issued with MEMBER_ID_REQUIRED and not used yet.
#[derive(Debug, Default)]
pub(super) struct PendingIds {
    by_id: BTreeMap<String, Instant>,
    by_expiry: BTreeSet<(Instant, String)>,
}

impl PendingIds {
    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(super) fn insert(&mut self, id: String, expires: Instant) {
        self.by_id.insert(id.clone(), expires);
        self.by_expiry.insert((expires, id));
    }

    /// Removes an id, and returns whether it was pending.
    pub(super) fn remove(&mut self, id: &str) -> bool {
        self.by_id.remove_entry(id).is_some_and(|(id, expires)| self.by_expiry.remove(&(expires, id)))
    }

    pub(super) fn first_expiry(&self) -> Option<Instant> {
        self.by_expiry.first().map(|(expires, _)| *expires)
    }

    /// Removes the id that expires first.
    pub(super) fn remove_first(&mut self) {
        if let Some((_, id)) = self.by_expiry.pop_first() {
            self.by_id.remove(&id);
        }
    }
}
