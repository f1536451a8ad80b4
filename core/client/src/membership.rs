//! Membership of a group whose only purpose is to tell its members who is alive and who leads.
//!
//! The member rejoins as soon as a rebalance begins. The leader's assignment to every member is the list of members.

use bytes::{Buf as _, BufMut as _, Bytes};

use super::api::{CallId, Config, Effect, Membership, MembershipConfig, Outcome};
use super::connections::{Connections, GroupApi, Lost};
use super::member::{Event, Member};
use super::metadata::Metadata;
use super::producer::Completion;
use tidelog_protocol::kafka::ResponseBody;
use tidelog_protocol::time::{Duration, Instant};

#[derive(Debug)]
pub(super) struct GroupMembership {
    member: Member,
    protocol: (String, Bytes),
    state: Membership,
    /// Whether the coordinator has made this member the leader of the generation that is being formed.
    is_elected: bool,
    leave_timeout: Duration,
    /// The pending `EndMembership` call and its deadline.
    leaving: Option<(CallId, Instant)>,
}

impl GroupMembership {
    pub(super) fn new(config: MembershipConfig, client: &Config) -> Self {
        let mut membership = Self {
            member: Member::new(config.group, config.protocol_type, client),
            protocol: (config.protocol, config.metadata),
            state: Membership::default(),
            is_elected: false,
            leave_timeout: client.delivery_timeout,
            leaving: None,
        };
        membership.rejoin();
        membership
    }

    pub(super) fn state(&self) -> &Membership {
        &self.state
    }

    pub(super) fn is_leaving(&self) -> bool {
        self.leaving.is_some()
    }

    pub(super) fn send_heartbeat(&mut self) {
        self.member.expedite_heartbeat();
    }

    pub(super) fn leave(&mut self, now: Instant, call: CallId) {
        self.member.leave(true);
        (self.state, self.leaving) = (Membership::default(), Some((call, now + self.leave_timeout)));
    }

    fn rejoin(&mut self) {
        (self.state.generation, self.state.is_leader, self.is_elected) = (None, false, false);
        if self.state.member_id.as_deref() != Some(self.member.id()) {
            (self.state.member_id, self.state.confirmed_at) = (None, None);
        }
        self.member.join(vec![self.protocol.clone()]);
    }

    /// Sends the request that is due. Returns false once the member has left.
    pub(super) fn drive(
        &mut self,
        now: Instant,
        (metadata, net): (&mut Metadata, &mut Connections),
        done: &mut Vec<Completion>,
        out: &mut Vec<Effect>,
    ) -> bool {
        // If LeaveGroup cannot be delivered, the session expires instead.
        if let Some((call, _)) = self.leaving.filter(|(_, deadline)| self.member.is_gone() || *deadline <= now) {
            done.push((call, Ok(Outcome::MembershipUpdated)));
            return false;
        }
        self.member.drive(now, metadata, net, out);
        true
    }

    pub(super) fn on_result(
        &mut self,
        now: Instant,
        (api, number): (GroupApi, u64),
        result: Result<ResponseBody, Lost>,
    ) {
        if !self.member.link.expects(api, number) {
            return;
        }
        match self.member.on_result(now, result) {
            Some(Event::ElectedLeader { members, .. }) => {
                let list = encode(&members);
                self.is_elected = true;
                self.member.assign(members.into_iter().map(|(id, _)| (id, list.clone())).collect());
            }
            Some(Event::Assigned(list)) => {
                self.state.member_id = Some(self.member.id().to_owned());
                (self.state.generation, self.state.is_leader) = (Some(self.member.generation()), self.is_elected);
                self.state.members = decode(list);
            }
            Some(Event::Rebalance | Event::Lost) => self.rejoin(),
            Some(Event::Failed(failure)) => {
                self.member.end();
                self.state = Membership { failure: Some(failure), ..Membership::default() };
            }
            Some(Event::ResumedAsLeader) | None => {}
        }
        if self.state.generation.is_some() {
            self.state.confirmed_at = self.member.confirmed_at();
        }
    }

    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        self.member.deadline(now).into_iter().chain(self.leaving.map(|(_, deadline)| deadline)).min()
    }
}

/// Writes each member's id and metadata, both with a 32-bit length.
fn encode(members: &[(String, Bytes)]) -> Bytes {
    let mut list = Vec::new();
    for field in members.iter().flat_map(|(id, metadata)| [id.as_bytes(), metadata]) {
        list.put_u32(field.len() as u32);
        list.put_slice(field);
    }
    list.into()
}

/// Reads the members up to the first that is incomplete.
fn decode(mut list: Bytes) -> Vec<(String, Bytes)> {
    let mut field = || {
        let length = list.try_get_u32().ok()? as usize;
        (length <= list.len()).then(|| list.split_to(length))
    };
    std::iter::from_fn(|| Some((String::from_utf8_lossy(&field()?).into_owned(), field()?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_member_list_yields_its_complete_members() {
        let members = vec![("a".to_owned(), Bytes::from("first")), ("b".to_owned(), Bytes::new())];
        let list = encode(&members);
        assert_eq!(decode(list.clone()), members);
        assert_eq!(decode(list.slice(..list.len() - 1)), members[..1]);
        assert_eq!(decode(Bytes::from_static(&[255; 9])), []);
    }
}
