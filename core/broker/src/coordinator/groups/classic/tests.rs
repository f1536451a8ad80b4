use super::*;
use crate::coordinator::groups::part::Seen;
use crate::id::Index;

const RULES: Rules = Rules { delay: Duration(0), size_max: 4, mutants: Mutants::NONE };
const SESSION: Duration = Duration::from_secs(10);
const REBALANCE: Duration = Duration::from_secs(60);

/// A group whose changes are applied when a test says so.
struct Stage {
    group: Group,
    now: Instant,
    change: Option<Change>,
    replies: BTreeMap<Ticket, Reply>,
    tickets: u64,
}

impl Stage {
    fn new() -> Self {
        let group = Group::new(None, RULES, Instant(0));
        Self { group, now: Instant(0), change: None, replies: BTreeMap::new(), tickets: 0 }
    }

    fn take(&mut self, output: Output) {
        for (ticket, reply) in output.replies {
            assert!(self.replies.insert(ticket, reply).is_none(), "a request is answered once");
        }
        if let Some(change) = output.change {
            assert!(self.change.replace(change).is_none(), "one change at a time");
        }
    }

    fn happen(&mut self, event: impl FnOnce(Ticket) -> Event) -> Ticket {
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        let mut output = Output::default();
        self.group.handle(self.now, Timestamp(0), event(ticket), &mut output);
        self.take(output);
        ticket
    }

    fn apply(&mut self) -> Change {
        let change = self.change.take().expect("a change is on its way");
        let mut output = Output::default();
        self.group.applied(self.now, Timestamp(0), &mut output);
        self.take(output);
        change
    }

    fn pass(&mut self, time: Duration) {
        self.now = self.now + time;
        let mut output = Output::default();
        self.group.proceed(self.now, Timestamp(0), &mut output);
        self.take(output);
    }

    fn join(&mut self, member: &str, says: &'static str) -> Ticket {
        self.join_as(|join| join.who.member = member.to_owned(), says)
    }

    /// A consumer joins that is otherwise than most.
    fn join_as(&mut self, change: impl FnOnce(&mut Join), says: &'static str) -> Ticket {
        let mut join = joins(format!("m{}", self.tickets + 1), says);
        change(&mut join);
        self.happen(|ticket| Event::Join(ticket, Box::new(join)))
    }

    fn joined(&self, ticket: Ticket) -> &Joined {
        match self.replies.get(&ticket) {
            Some(Reply::Joined(joined)) => joined,
            other => panic!("{other:?}"),
        }
    }

    fn refused(&self, ticket: Ticket) -> Option<ErrorCode> {
        match self.replies.get(&ticket) {
            Some(Reply::Refused(error)) => Some(*error),
            _ => None,
        }
    }

    fn sync(&mut self, member: &str, generation: i32, assigns: &[(&str, &'static str)]) -> Ticket {
        let assignments = assigns.iter().map(|(id, what)| ((*id).to_owned(), Bytes::from_static(what.as_bytes())));
        let sync = Sync { who: named(member), generation, protocol: (None, None), assignments: assignments.collect() };
        self.happen(|ticket| Event::Sync(ticket, Box::new(sync)))
    }

    fn heartbeat(&mut self, member: &str, generation: i32) -> Reply {
        let who = named(member);
        let ticket = self.happen(|ticket| Event::Heartbeat { ticket, who, generation });
        self.replies[&ticket].clone()
    }

    /// Two members, `m1` and `m2`, of which the first leads, in generation 2.
    fn of_two() -> Self {
        let mut stage = Self::new();
        stage.join("", "a");
        stage.apply();
        stage.sync("m1", 1, &[("m1", "all")]);
        stage.apply();
        let second = stage.join("", "b");
        assert_eq!(stage.heartbeat("m1", 1), Reply::Refused(ErrorCode::RebalanceInProgress));
        let first = stage.join("m1", "a");
        assert!(
            !stage.replies.contains_key(&first) && !stage.replies.contains_key(&second),
            "not before it is durable"
        );
        assert!(stage.apply().awaits_sync);
        stage.tickets = 100;
        stage
    }
}

fn named(member: &str) -> Identity {
    Identity { member: member.to_owned(), instance: None }
}

fn joins(fresh: String, says: &'static str) -> Join {
    Join {
        who: Identity::default(),
        fresh,
        told_first: false,
        may_skip: false,
        client_id: "c".into(),
        client_host: String::new(),
        session: SESSION,
        rebalance: REBALANCE,
        protocol_type: "consumer".into(),
        protocols: vec![("range".into(), Bytes::from_static(says.as_bytes()))],
    }
}

fn assigned(what: &'static str) -> Reply {
    Reply::Assigned { protocol_type: "consumer".into(), protocol: "range".into(), assignment: what.into() }
}

#[test]
fn members_share_what_their_leader_assigns() {
    let mut stage = Stage::of_two();
    let joined = stage.replies.values().filter_map(|reply| match reply {
        Reply::Joined(joined) if joined.generation == 2 => Some((joined.leader.as_str(), joined.members.len())),
        _ => None,
    });
    assert_eq!(joined.collect::<Vec<_>>(), [("m1", 0), ("m1", 2)], "only the leader is told the members");
    let (id, _) = stage.group.members.iter().find(|(id, _)| *id != "m1").expect("the second");
    let second = id.clone();
    let follower = stage.sync(&second, 2, &[]);
    assert!(!stage.replies.contains_key(&follower));
    let leader = stage.sync("m1", 2, &[("m1", "one"), (second.as_str(), "two")]);
    assert!(!stage.replies.contains_key(&leader), "an assignment is durable before it is told");
    stage.apply();
    assert_eq!(stage.replies[&leader], assigned("one"));
    assert_eq!(stage.replies[&follower], assigned("two"));
    assert_eq!(stage.heartbeat("m1", 2), Reply::Alive);
    assert_eq!(stage.heartbeat("m1", 1), Reply::Refused(ErrorCode::IllegalGeneration));
    assert_eq!(stage.heartbeat("nobody", 2), Reply::Refused(ErrorCode::UnknownMemberId));
}

#[test]
fn one_that_is_silent_is_removed_and_the_last_that_leaves_empties_the_group() {
    let mut stage = Stage::of_two();
    stage.sync("m1", 2, &[]);
    stage.apply();
    stage.pass(Duration::from_secs(9));
    assert_eq!(stage.heartbeat("m1", 2), Reply::Alive);
    stage.pass(Duration::from_secs(2));
    assert_eq!(stage.heartbeat("m1", 2), Reply::Refused(ErrorCode::RebalanceInProgress));
    stage.join("m1", "a");
    assert_eq!(stage.apply().metadata.members.len(), 1);
    stage.happen(|ticket| Event::Leave { ticket, members: vec![named("m1")] });
    assert_eq!(stage.group.state(), Group::EMPTY, "even while that is being written");
    let change = stage.apply();
    assert!(change.metadata.members.is_empty() && change.metadata.generation == 4 && !change.awaits_sync);
    assert!(stage.group.is_idle() && stage.group.deadline().is_none());
}

#[test]
fn a_member_whose_id_nobody_was_told_goes_with_its_connection() {
    let mut stage = Stage::of_two();
    stage.sync("m1", 2, &[]);
    stage.apply();
    let ghost = stage.join("", "c");
    stage.happen(|_| Event::Closed(ghost));
    assert_eq!(stage.group.members.len(), 2);
}

#[test]
fn a_new_leader_goes_on_with_the_generation_in_the_fold() {
    let mut stage = Stage::of_two();
    stage.sync("m1", 2, &[("m1", "one")]);
    let metadata = stage.change.clone().expect("an assignment").metadata;
    let seen = Seen { index: Index(1), part: 0 };
    let fold = Generation { metadata, seen, awaits_sync: false };
    stage.group = Group::new(Some(&fold), RULES, stage.now);
    stage.change = None;
    assert_eq!(stage.heartbeat("m1", 2), Reply::Alive);
    let again = stage.sync("m1", 2, &[]);
    assert_eq!(stage.replies[&again], assigned("one"));
}

/// A static member, which has a name of its own.
fn fixed(instance: &str) -> impl FnOnce(&mut Join) {
    let instance = instance.to_owned();
    move |join| join.who.instance = Some(instance)
}

#[test]
fn a_static_member_comes_back_without_another_generation() {
    let mut stage = Stage::new();
    let first = stage.join_as(fixed("one"), "a");
    stage.apply();
    let before = stage.joined(first).clone();
    stage.sync(&before.member, 1, &[(before.member.as_str(), "all")]);
    stage.apply();
    let old = stage.join_as(fixed("one"), "a");
    assert!(!stage.replies.contains_key(&old), "its new id is durable before it is told");
    assert!(!stage.apply().awaits_sync);
    let joined = stage.joined(old).clone();
    assert_eq!((joined.generation, joined.leader, joined.members.len()), (1, before.member.clone(), 0));
    let again = stage.join_as(|join| (join.who.instance, join.may_skip) = (Some("one".into()), true), "a");
    stage.apply();
    let last = stage.joined(again).clone();
    assert_eq!((last.generation, last.skips, last.members.len()), (1, true, 1));
    assert_eq!(last.leader, last.member);
    // Whoever had the id before is fenced.
    let who = Identity { member: before.member, instance: Some("one".into()) };
    let ticket = stage.happen(|ticket| Event::Heartbeat { ticket, who, generation: 1 });
    assert_eq!(stage.refused(ticket), Some(ErrorCode::FencedInstanceId));
    let sync = stage.sync(&last.member, 1, &[]);
    assert_eq!(stage.replies[&sync], assigned("all"));
    // An operator removes it by its name.
    let who = Identity { member: String::new(), instance: Some("one".into()) };
    let ticket = stage.happen(|ticket| Event::Leave { ticket, members: vec![who.clone()] });
    assert_eq!(stage.replies[&ticket], Reply::Left(vec![(who, ErrorCode::None)]));
}

#[test]
fn a_static_member_that_is_away_keeps_its_place_until_its_session_ends() {
    let mut stage = Stage::new();
    stage.join_as(|join| (join.who.instance, join.session) = (Some("one".into()), Duration::from_secs(600)), "a");
    stage.apply();
    stage.sync("m1", 1, &[]);
    stage.apply();
    let second = stage.join("", "b");
    stage.pass(REBALANCE);
    assert_eq!(stage.apply().metadata.members.len(), 2);
    assert_eq!(stage.joined(second).leader, stage.joined(second).member, "who leads has joined");
    let leader = stage.joined(second).member.clone();
    stage.sync(&leader, 2, &[]);
    stage.apply();
    stage.pass(REBALANCE);
    assert_eq!(stage.group.members.len(), 1, "the other was silent for longer than its session, this one was not");
}

#[test]
fn who_never_asks_for_its_assignment_is_removed() {
    let mut stage = Stage::of_two();
    stage.sync("m1", 2, &[]);
    stage.apply();
    for _ in 0..7 {
        stage.pass(Duration::from_secs(9));
        let ids: Vec<String> = stage.group.members.keys().cloned().collect();
        ids.iter().for_each(|id| drop(stage.heartbeat(id, 2)));
    }
    assert_eq!(stage.group.members.len(), 1);
}

#[test]
fn who_waited_for_its_assignment_longer_than_its_session_is_still_a_member() {
    let mut stage = Stage::of_two();
    let other = stage.group.members.keys().find(|id| *id != "m1").expect("there are two").clone();
    let waits = stage.sync(&other, 2, &[]);
    for _ in 0..2 {
        stage.pass(Duration::from_secs(8));
        stage.heartbeat("m1", 2);
    }
    stage.join("m1", "another time");
    assert_eq!(stage.refused(waits), Some(ErrorCode::RebalanceInProgress));
    stage.pass(Duration::from_secs(5));
    assert!(stage.group.members.contains_key(&other), "its session goes on from the answer");
}

#[test]
fn consumers_that_cannot_be_in_the_group_are_refused() {
    let mut stage = Stage::of_two();
    stage.sync("m1", 2, &[]);
    stage.apply();
    let other = stage.join_as(|join| join.protocols[0].0 = "sticky".into(), "a");
    let kind = stage.join_as(|join| join.protocol_type = "connect".into(), "a");
    let large = stage.join_as(|join| join.protocols[0].1 = vec![0; CONSUMER_GROUP_BYTES_MAX].into(), "a");
    let stranger = stage.join("m77", "a");
    for (ticket, error) in [
        (other, ErrorCode::InconsistentGroupProtocol),
        (kind, ErrorCode::InconsistentGroupProtocol),
        (large, ErrorCode::GroupMaxSizeReached),
        (stranger, ErrorCode::UnknownMemberId),
    ] {
        assert_eq!(stage.refused(ticket), Some(error));
    }
    let told = |join: &mut Join| join.told_first = true;
    assert_eq!(stage.group.state(), "Stable", "nobody was disturbed");
    let mut ids = Vec::new();
    for _ in 0..5 {
        let ticket = stage.join_as(told, "a");
        let Reply::IdRequired(id) = &stage.replies[&ticket] else { panic!("{:?}", stage.replies[&ticket]) };
        ids.push(id.clone());
    }
    assert_eq!(stage.group.state(), "Stable", "one that was only given an id holds up nobody");
    let [forgotten, third, fourth, fifth] = [0, 1, 2, 3].map(|nth: usize| stage.join(&ids[nth], "a"));
    assert_eq!(stage.refused(forgotten), Some(ErrorCode::UnknownMemberId), "as many ids are remembered as members");
    assert_eq!([third, fourth].map(|ticket| stage.refused(ticket)), [None, None]);
    assert_eq!(stage.refused(fifth), Some(ErrorCode::GroupMaxSizeReached));
}

#[test]
fn a_follower_that_joins_again_as_it_was_is_told_of_the_generation_and_a_leader_gets_another() {
    let mut stage = Stage::of_two();
    stage.sync("m1", 2, &[]);
    stage.apply();
    let second = stage.group.members.keys().find(|id| *id != "m1").expect("there are two").clone();
    let again = stage.join(&second, "b");
    assert_eq!(stage.joined(again).generation, 2);
    let leader = stage.join("m1", "a");
    assert!(!stage.replies.contains_key(&leader));
    assert_eq!(stage.group.state(), "PreparingRebalance");
}

#[test]
fn a_new_group_waits_for_more_than_the_first() {
    let mut stage = Stage::new();
    stage.group = Group::new(None, Rules { delay: Duration::from_secs(3), ..RULES }, stage.now);
    stage.join("", "a");
    stage.pass(Duration::from_secs(2));
    stage.join("", "b");
    stage.pass(Duration::from_secs(2));
    assert!(stage.change.is_none(), "each that comes makes it wait longer");
    stage.pass(Duration::from_secs(1));
    assert_eq!(stage.apply().metadata.members.len(), 2);
}

mod any_order {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Whatever happens in whichever order, every request is answered once in the end, and generations rise.
        #[test]
        fn every_request_is_answered(steps in proptest::collection::vec((0_u8..8, 0_usize..4, 0_u64..30), 1..80)) {
            let mut stage = Stage::new();
            let mut generation = 0;
            for (what, who, time) in steps {
                let ids: Vec<String> = stage.group.members.keys().cloned().chain([String::new()]).collect();
                let id = ids[who % ids.len()].clone();
                let now = stage.group.generation;
                match what {
                    0 | 1 => drop(stage.join(&id, ["a", "b"][who % 2])),
                    2 => drop(stage.sync(&id, now, &[])),
                    3 => drop(stage.heartbeat_later(&id, now)),
                    4 => drop(stage.happen(|ticket| Event::Leave { ticket, members: vec![named(&id)] })),
                    5 => stage.pass(Duration::from_secs(time)),
                    _ if stage.change.is_some() => {
                        let change = stage.apply();
                        prop_assert!(change.metadata.generation >= generation);
                        generation = change.metadata.generation;
                    }
                    _ => {}
                }
                let waits = !stage.group.is_idle() && stage.change.is_none();
                prop_assert!(!waits || stage.group.deadline().is_some(), "{:?}", stage.group);
            }
            for _ in 0..20 {
                if stage.change.is_some() {
                    stage.apply();
                }
                stage.pass(Duration::from_secs(100));
            }
            prop_assert_eq!(stage.replies.len() as u64, stage.tickets);
        }
    }

    impl Stage {
        fn heartbeat_later(&mut self, member: &str, generation: i32) -> Ticket {
            let who = named(member);
            self.happen(|ticket| Event::Heartbeat { ticket, who, generation })
        }
    }
}
