use std::collections::BTreeMap;

use super::*;
use crate::coordinator::groups::write::WriteId;
use crate::id::Index;
use crate::limits::CONSUMER_GROUP_BYTES_MAX;

const CONFIG: GroupConfig =
    GroupConfig { delay: Duration(0), size_max: 4, write_timeout: WRITE, mutants: Mutants::NONE };
const WRITE: Duration = Duration::from_secs(5);
const SESSION: Duration = Duration::from_secs(10);
const REBALANCE: Duration = Duration::from_secs(60);

/// A group whose changes are applied explicitly by the test.
struct Fixture {
    group: Group,
    now: Instant,
    change: Option<Change>,
    replies: BTreeMap<Ticket, Reply>,
    tickets: u64,
}

impl Fixture {
    fn new() -> Self {
        let group = Group::new(None, CONFIG, Instant(0));
        Self { group, now: Instant(0), change: None, replies: BTreeMap::new(), tickets: 0 }
    }

    fn take(&mut self, output: Output) {
        for (ticket, reply) in output.replies {
            assert!(self.replies.insert(ticket, reply).is_none(), "a request got two replies");
        }
        if let Some(change) = output.change {
            assert!(self.change.replace(change).is_none(), "only one change may be pending");
        }
    }

    fn send(&mut self, event: impl FnOnce(Ticket) -> Event) -> Ticket {
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        let mut output = Output::default();
        self.group.handle(self.now, Timestamp(0), event(ticket), &mut output);
        self.take(output);
        ticket
    }

    fn apply(&mut self) -> Change {
        let change = self.change.take().expect("a change is pending");
        let mut output = Output::default();
        self.group.applied(self.now, Timestamp(0), &mut output);
        self.take(output);
        change
    }

    fn advance(&mut self, time: Duration) {
        self.now = self.now + time;
        let mut output = Output::default();
        self.group.proceed(self.now, Timestamp(0), &mut output);
        self.take(output);
    }

    fn join(&mut self, member: &str, metadata: &'static str) -> Ticket {
        self.join_as(|join| join.identity.member = member.to_owned(), metadata)
    }

    /// Sends a JoinGroup after `change` has modified the default request.
    fn join_as(&mut self, change: impl FnOnce(&mut Join), metadata: &'static str) -> Ticket {
        let mut join = join_request(format!("m{}", self.tickets + 1), metadata);
        change(&mut join);
        self.send(|ticket| Event::Join(ticket, Box::new(join)))
    }

    fn joined(&self, ticket: Ticket) -> &Joined {
        match self.replies.get(&ticket) {
            Some(Reply::Joined(joined)) => joined,
            other => panic!("{other:?}"),
        }
    }

    fn rejected(&self, ticket: Ticket) -> Option<ErrorCode> {
        match self.replies.get(&ticket) {
            Some(Reply::Rejected(error)) => Some(*error),
            _ => None,
        }
    }

    fn sync(&mut self, member: &str, generation: i32, assignments: &[(&str, &'static str)]) -> Ticket {
        let assignments =
            assignments.iter().map(|(id, bytes)| ((*id).to_owned(), Bytes::from_static(bytes.as_bytes())));
        let sync = Sync {
            identity: dynamic_member(member),
            generation,
            protocol: (None, None),
            assignments: assignments.collect(),
        };
        self.send(|ticket| Event::Sync(ticket, Box::new(sync)))
    }

    fn heartbeat(&mut self, member: &str, generation: i32) -> Reply {
        let identity = dynamic_member(member);
        let ticket = self.send(|ticket| Event::Heartbeat { ticket, identity, generation });
        self.replies[&ticket].clone()
    }

    /// A group of two members in generation 2, with `m1` as its leader.
    fn with_two_members() -> Self {
        let mut fixture = Self::new();
        fixture.join("", "a");
        fixture.apply();
        fixture.sync("m1", 1, &[("m1", "all")]);
        fixture.apply();
        let second = fixture.join("", "b");
        assert_eq!(fixture.heartbeat("m1", 1), Reply::Rejected(ErrorCode::RebalanceInProgress));
        let first = fixture.join("m1", "a");
        assert!(
            !fixture.replies.contains_key(&first) && !fixture.replies.contains_key(&second),
            "no JoinGroup reply before the generation is durable"
        );
        assert!(fixture.apply().awaits_sync);
        fixture.tickets = 100;
        fixture
    }
}

fn dynamic_member(member: &str) -> Identity {
    Identity { member: member.to_owned(), instance: None }
}

fn join_request(new_member_id: String, metadata: &'static str) -> Join {
    Join {
        identity: Identity::default(),
        new_member_id,
        requires_member_id: false,
        supports_skip_assignment: false,
        client_id: "c".into(),
        client_host: String::new(),
        session_timeout: SESSION,
        rebalance_timeout: REBALANCE,
        protocol_type: "consumer".into(),
        protocols: vec![("range".into(), Bytes::from_static(metadata.as_bytes()))],
    }
}

fn assigned(assignment: &'static str) -> Reply {
    Reply::Assigned { protocol_type: "consumer".into(), protocol: "range".into(), assignment: assignment.into() }
}

#[test]
fn members_receive_the_leaders_assignment() {
    let mut fixture = Fixture::with_two_members();
    let joined = fixture.replies.values().filter_map(|reply| match reply {
        Reply::Joined(joined) if joined.generation == 2 => Some((joined.leader.as_str(), joined.members.len())),
        _ => None,
    });
    assert_eq!(joined.collect::<Vec<_>>(), [("m1", 0), ("m1", 2)], "only the leader receives the member list");
    let (id, _) = fixture.group.members.iter().find(|(id, _)| *id != "m1").expect("the group has a second member");
    let second = id.clone();
    let follower = fixture.sync(&second, 2, &[]);
    assert!(!fixture.replies.contains_key(&follower));
    let leader = fixture.sync("m1", 2, &[("m1", "one"), (second.as_str(), "two")]);
    assert!(!fixture.replies.contains_key(&leader), "no SyncGroup reply before the assignment is durable");
    fixture.apply();
    assert_eq!(fixture.replies[&leader], assigned("one"));
    assert_eq!(fixture.replies[&follower], assigned("two"));
    assert_eq!(fixture.heartbeat("m1", 2), Reply::HeartbeatOk);
    assert_eq!(fixture.heartbeat("m1", 1), Reply::Rejected(ErrorCode::IllegalGeneration));
    assert_eq!(fixture.heartbeat("nobody", 2), Reply::Rejected(ErrorCode::UnknownMemberId));
}

#[test]
fn expired_member_is_removed_and_last_leave_empties_the_group() {
    let mut fixture = Fixture::with_two_members();
    fixture.sync("m1", 2, &[]);
    fixture.apply();
    fixture.advance(Duration::from_secs(9));
    assert_eq!(fixture.heartbeat("m1", 2), Reply::HeartbeatOk);
    fixture.advance(Duration::from_secs(2));
    assert_eq!(fixture.heartbeat("m1", 2), Reply::Rejected(ErrorCode::RebalanceInProgress));
    fixture.join("m1", "a");
    assert_eq!(fixture.apply().metadata.members.len(), 1);
    fixture.send(|ticket| Event::Leave { ticket, members: vec![dynamic_member("m1")] });
    assert_eq!(fixture.group.state(), Group::EMPTY, "the group is empty before the change is applied");
    let change = fixture.apply();
    assert!(change.metadata.members.is_empty() && change.metadata.generation == 4 && !change.awaits_sync);
    assert!(fixture.group.is_idle() && fixture.group.deadline().is_none());
}

#[test]
fn member_that_never_received_its_id_is_removed_on_disconnect() {
    let mut fixture = Fixture::with_two_members();
    fixture.sync("m1", 2, &[]);
    fixture.apply();
    let abandoned = fixture.join("", "c");
    fixture.send(|_| Event::Closed(abandoned));
    assert_eq!(fixture.group.members.len(), 2);
}

#[test]
fn new_coordinator_resumes_the_stored_generation() {
    let mut fixture = Fixture::with_two_members();
    fixture.sync("m1", 2, &[("m1", "one")]);
    let metadata = fixture.change.clone().expect("the assignment is pending").metadata;
    let write_id = WriteId { index: Index(1), ordinal: 0 };
    let stored = Generation { metadata, write_id, awaits_sync: false };
    fixture.group = Group::new(Some(&stored), CONFIG, fixture.now);
    fixture.change = None;
    assert_eq!(fixture.heartbeat("m1", 2), Reply::HeartbeatOk);
    let again = fixture.sync("m1", 2, &[]);
    assert_eq!(fixture.replies[&again], assigned("one"));
}

/// Makes a JoinGroup come from a static member.
fn static_member(instance: &str) -> impl FnOnce(&mut Join) {
    let instance = instance.to_owned();
    move |join| join.identity.instance = Some(instance)
}

#[test]
fn static_member_rejoins_without_a_rebalance() {
    let mut fixture = Fixture::new();
    let first = fixture.join_as(static_member("one"), "a");
    fixture.apply();
    let before = fixture.joined(first).clone();
    fixture.sync(&before.member, 1, &[(before.member.as_str(), "all")]);
    fixture.apply();
    let old = fixture.join_as(static_member("one"), "a");
    assert!(!fixture.replies.contains_key(&old), "no reply before the new member id is durable");
    assert!(!fixture.apply().awaits_sync);
    let joined = fixture.joined(old).clone();
    assert_eq!((joined.generation, joined.leader, joined.members.len()), (1, before.member.clone(), 0));
    let again = fixture
        .join_as(|join| (join.identity.instance, join.supports_skip_assignment) = (Some("one".into()), true), "a");
    fixture.apply();
    let last = fixture.joined(again).clone();
    assert_eq!((last.generation, last.skip_assignment, last.members.len()), (1, true, 1));
    assert_eq!(last.leader, last.member);
    // The previous member id is fenced.
    let identity = Identity { member: before.member, instance: Some("one".into()) };
    let ticket = fixture.send(|ticket| Event::Heartbeat { ticket, identity, generation: 1 });
    assert_eq!(fixture.rejected(ticket), Some(ErrorCode::FencedInstanceId));
    let sync = fixture.sync(&last.member, 1, &[]);
    assert_eq!(fixture.replies[&sync], assigned("all"));
    // An admin client removes the member by its instance id.
    let identity = Identity { member: String::new(), instance: Some("one".into()) };
    let ticket = fixture.send(|ticket| Event::Leave { ticket, members: vec![identity.clone()] });
    assert_eq!(fixture.replies[&ticket], Reply::Left(vec![(identity, ErrorCode::None)]));
}

#[test]
fn absent_static_member_is_kept_until_its_session_expires() {
    let mut fixture = Fixture::new();
    fixture.join_as(
        |join| (join.identity.instance, join.session_timeout) = (Some("one".into()), Duration::from_secs(600)),
        "a",
    );
    fixture.apply();
    fixture.sync("m1", 1, &[]);
    fixture.apply();
    let second = fixture.join("", "b");
    fixture.advance(REBALANCE);
    assert_eq!(fixture.apply().metadata.members.len(), 2);
    assert_eq!(
        fixture.joined(second).leader,
        fixture.joined(second).member,
        "the leader must be a member that rejoined"
    );
    let leader = fixture.joined(second).member.clone();
    fixture.sync(&leader, 2, &[]);
    fixture.apply();
    fixture.advance(REBALANCE);
    assert_eq!(fixture.group.members.len(), 1, "only the dynamic member's session has expired");
}

#[test]
fn member_that_never_syncs_is_removed() {
    let mut fixture = Fixture::with_two_members();
    fixture.sync("m1", 2, &[]);
    fixture.apply();
    for _ in 0..7 {
        fixture.advance(Duration::from_secs(9));
        let ids: Vec<String> = fixture.group.members.keys().cloned().collect();
        ids.iter().for_each(|id| drop(fixture.heartbeat(id, 2)));
    }
    assert_eq!(fixture.group.members.len(), 1);
}

#[test]
fn session_does_not_expire_while_sync_is_parked() {
    let mut fixture = Fixture::with_two_members();
    let other = fixture.group.members.keys().find(|id| *id != "m1").expect("the group has a second member").clone();
    let waiting = fixture.sync(&other, 2, &[]);
    for _ in 0..2 {
        fixture.advance(Duration::from_secs(8));
        fixture.heartbeat("m1", 2);
    }
    fixture.join("m1", "another time");
    assert_eq!(fixture.rejected(waiting), Some(ErrorCode::RebalanceInProgress));
    fixture.advance(Duration::from_secs(5));
    assert!(fixture.group.members.contains_key(&other), "the session restarts when the reply is sent");
}

#[test]
fn invalid_joins_are_rejected() {
    let mut fixture = Fixture::with_two_members();
    fixture.sync("m1", 2, &[]);
    fixture.apply();
    let other = fixture.join_as(|join| join.protocols[0].0 = "sticky".into(), "a");
    let kind = fixture.join_as(|join| join.protocol_type = "connect".into(), "a");
    let large = fixture.join_as(|join| join.protocols[0].1 = vec![0; CONSUMER_GROUP_BYTES_MAX].into(), "a");
    let unknown = fixture.join("m77", "a");
    for (ticket, error) in [
        (other, ErrorCode::InconsistentGroupProtocol),
        (kind, ErrorCode::InconsistentGroupProtocol),
        (large, ErrorCode::GroupMaxSizeReached),
        (unknown, ErrorCode::UnknownMemberId),
    ] {
        assert_eq!(fixture.rejected(ticket), Some(error));
    }
    let requires_id = |join: &mut Join| join.requires_member_id = true;
    assert_eq!(fixture.group.state(), "Stable", "rejected joins do not trigger a rebalance");
    let mut ids = Vec::new();
    for _ in 0..5 {
        let ticket = fixture.join_as(requires_id, "a");
        let Reply::IdRequired(id) = &fixture.replies[&ticket] else { panic!("{:?}", fixture.replies[&ticket]) };
        ids.push(id.clone());
    }
    assert_eq!(fixture.group.state(), "Stable", "a pending member id does not trigger a rebalance");
    let [evicted, third, fourth, fifth] = [0, 1, 2, 3].map(|nth: usize| fixture.join(&ids[nth], "a"));
    assert_eq!(fixture.rejected(evicted), Some(ErrorCode::UnknownMemberId), "at most size_max pending ids are kept");
    assert_eq!([third, fourth].map(|ticket| fixture.rejected(ticket)), [None, None]);
    assert_eq!(fixture.rejected(fifth), Some(ErrorCode::GroupMaxSizeReached));
}

#[test]
fn unchanged_rejoin_triggers_a_rebalance_only_for_the_leader() {
    let mut fixture = Fixture::with_two_members();
    fixture.sync("m1", 2, &[]);
    fixture.apply();
    let second = fixture.group.members.keys().find(|id| *id != "m1").expect("the group has a second member").clone();
    let again = fixture.join(&second, "b");
    assert_eq!(fixture.joined(again).generation, 2);
    let leader = fixture.join("m1", "a");
    assert!(!fixture.replies.contains_key(&leader));
    assert_eq!(fixture.group.state(), "PreparingRebalance");
}

#[test]
fn each_join_extends_the_initial_rebalance_delay() {
    let mut fixture = Fixture::new();
    fixture.group = Group::new(None, GroupConfig { delay: Duration::from_secs(3), ..CONFIG }, fixture.now);
    fixture.join("", "a");
    fixture.advance(Duration::from_secs(2));
    fixture.join("", "b");
    fixture.advance(Duration::from_secs(2));
    assert!(fixture.change.is_none(), "each new member extends the delay");
    fixture.advance(Duration::from_secs(1));
    assert_eq!(fixture.apply().metadata.members.len(), 2);
}

#[test]
fn requests_time_out_behind_a_stuck_write_and_members_keep_their_sessions() {
    let mut fixture = Fixture::with_two_members();
    fixture.sync("m1", 2, &[]);
    fixture.apply();
    let second = fixture.group.members.keys().find(|id| *id != "m1").expect("the group has a second member").clone();
    let parked = [fixture.join("", "new"), fixture.join("m1", "a"), fixture.join(&second, "b")];
    fixture.advance(Duration::from_secs(1));
    let queued = fixture.join("", "late");
    assert_eq!(fixture.heartbeat("m1", 2), Reply::Rejected(ErrorCode::RebalanceInProgress));
    assert_eq!(fixture.heartbeat("m1", 3), Reply::Rejected(ErrorCode::IllegalGeneration), "3 is not durable");
    fixture.advance(Duration::from_secs(4));
    assert_eq!(parked.map(|ticket| fixture.rejected(ticket)), [Some(ErrorCode::CoordinatorNotAvailable); 3]);
    assert_eq!(fixture.group.deadline(), Some(fixture.now + Duration::from_secs(1)));
    for _ in 0..10 {
        fixture.advance(WRITE);
        ["m1", &second].into_iter().for_each(|id| drop(fixture.heartbeat(id, 2)));
    }
    assert_eq!(fixture.rejected(queued), Some(ErrorCode::CoordinatorNotAvailable));
    fixture.apply();
    assert_eq!(fixture.group.members.len(), 2, "only the consumer that never received its id is removed");
    let retries = [fixture.join("m1", "a"), fixture.join(&second, "b")];
    fixture.apply();
    assert_eq!(retries.map(|ticket| fixture.joined(ticket).generation), [4, 4]);
}

#[test]
fn sole_member_cannot_switch_to_an_unrelated_protocol() {
    let mut fixture = Fixture::new();
    fixture.join("", "a");
    fixture.apply();
    let other =
        fixture.join_as(|join| (join.identity.member, join.protocols[0].0) = ("m1".into(), "sticky".into()), "a");
    assert_eq!(fixture.rejected(other), Some(ErrorCode::InconsistentGroupProtocol));
}
