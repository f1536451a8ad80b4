//! Running groups change between the classic protocol and the consumer protocol.

use bytes::{BufMut, Bytes};
use tidelog_broker::broker::MigrationPolicy;
use tidelog_protocol::kafka::batch::{Check, views};

use super::*;
use crate::support::requests::body_of;

/// Appends a list of topics with these partitions of `t`.
fn put_partitions(bytes: &mut Vec<u8>, partitions: &[i32]) {
    bytes.put_i32(i32::from(!partitions.is_empty()));
    if !partitions.is_empty() {
        bytes.extend([0, 1, b't']);
        bytes.put_i32(partitions.len() as i32);
        partitions.iter().for_each(|index| bytes.put_i32(*index));
    }
}

/// An assignment in version 1, without user data.
fn assignment(partitions: &[i32]) -> Bytes {
    let mut bytes = vec![0, 1];
    put_partitions(&mut bytes, partitions);
    bytes.put_i32(-1);
    bytes.into()
}

/// A classic consumer of `t` in group `g`.
#[derive(Default)]
struct Classic {
    id: String,
    instance: Option<String>,
    generation: i32,
}

impl Classic {
    /// Forms a classic group alone, and assigns both partitions to itself.
    fn alone(fixture: &mut GroupFixture) -> Self {
        let mut member = Self::default();
        member.join(fixture, &[]);
        assert_eq!(member.sync(fixture, Some(assignment(&[0, 1]))), Ok(assignment(&[0, 1])));
        member
    }

    fn join_request(&self, owned: &[i32]) -> JoinGroupRequest {
        let mut metadata = vec![0, 1, 0, 0, 0, 1, 0, 1, b't', 255, 255, 255, 255];
        put_partitions(&mut metadata, owned);
        let protocols = vec![JoinGroupRequestProtocol { name: "sticky".into(), metadata: metadata.into() }];
        JoinGroupRequest {
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            protocols,
            ..join("g")
        }
    }

    #[track_caller]
    fn join(&mut self, fixture: &mut GroupFixture, owned: &[i32]) -> JoinGroupResponse {
        let mut response = body_of!(JoinGroup, fixture.ask(9, self.join_request(owned)));
        self.id.clone_from(&response.member_id);
        if code(response.error_code) == ErrorCode::MemberIdRequired {
            response = body_of!(JoinGroup, fixture.ask(9, self.join_request(owned)));
        }
        assert_eq!(code(response.error_code), OK);
        self.generation = response.generation_id;
        response
    }

    fn sync(&self, fixture: &mut GroupFixture, own: Option<Bytes>) -> Result<Bytes, ErrorCode> {
        let own = own.map(|assignment| SyncGroupRequestAssignment { member_id: self.id.clone(), assignment });
        let assignments = own.into_iter().collect();
        let request = SyncGroupRequest { generation_id: self.generation, assignments, ..sync("g", &self.id) };
        let response = body_of!(SyncGroup, fixture.ask(4, request));
        if response.error_code == 0 { Ok(response.assignment) } else { Err(code(response.error_code)) }
    }

    fn beat(&self, fixture: &mut GroupFixture) -> ErrorCode {
        error(&fixture.ask(4, HeartbeatRequest { generation_id: self.generation, ..heartbeat("g", &self.id) }))
    }

    fn commit(&self, fixture: &mut GroupFixture, offset: i64) -> ErrorCode {
        let request = commit_as("g", &self.id, &[("t", 0, offset)]);
        error(&fixture.ask(8, OffsetCommitRequest { generation_id: self.generation, ..request }))
    }
}

/// A consumer group with an eager classic member that has `t0`, and `modern` with `t1`.
fn mixed(fixture: &mut GroupFixture, mut modern: Consumer) -> (Classic, Consumer) {
    let mut classic = Classic::alone(fixture);
    assert_eq!(modern.beat(fixture), "2:");
    classic.join(fixture, &[]);
    assert_eq!(classic.sync(fixture, None), Ok(assignment(&[0])));
    assert_eq!(modern.beat(fixture), "2: t1");
    (classic, modern)
}

/// The types of the records that a reader of the offsets topic has after each batch, without repetitions.
fn exported_types(fixture: &mut GroupFixture) -> Vec<Vec<u8>> {
    let conn = fixture.cluster.connect_to(fixture.node);
    let records = fixture.cluster.fetch(fixture.node, conn, OFFSETS, 0, 0).records.unwrap_or_default().to_bytes();
    let mut live = std::collections::BTreeSet::new();
    let mut history = Vec::new();
    for batch in views(records, Check::Crc) {
        for record in batch.unwrap().records().unwrap() {
            let key = record.key.unwrap();
            if record.value.is_some() {
                live.insert(key)
            } else {
                live.remove(&key)
            };
        }
        let mut types: Vec<u8> = live.iter().map(|key| key[1]).collect();
        types.dedup();
        history.push(types);
    }
    history.dedup();
    history
}

/// No batch leaves records of both types, or of neither (KAFKA-21102, KAFKA-21117).
#[test]
fn cooperative_group_upgrades_and_downgrades_with_its_offsets() {
    let fixture = &mut start(1, |_| {});
    let mut classic = Classic::alone(fixture);
    assert_eq!(classic.commit(fixture, 5), OK);
    let mut modern = Consumer::new("z");
    assert_eq!(modern.beat(fixture), "2:");
    assert_eq!(described(fixture).members.iter().map(|it| it.member_type).collect::<Vec<_>>(), [0, 1]);
    assert_eq!((classic.beat(fixture), classic.commit(fixture, 6)), (ErrorCode::RebalanceInProgress, OK));
    assert_eq!(classic.join(fixture, &[0, 1]).generation_id, 1);
    assert_eq!(classic.sync(fixture, None), Ok(assignment(&[0])));
    assert_eq!(modern.beat(fixture), "2:");
    assert_eq!(classic.join(fixture, &[0]).generation_id, 2);
    assert_eq!((classic.sync(fixture, None), classic.beat(fixture)), (Ok(assignment(&[0])), OK));
    assert_eq!(modern.beat(fixture), "2: t1");

    modern.leave(fixture, -1);
    assert_eq!(listed(fixture), "classic PreparingRebalance");
    assert_eq!((classic.beat(fixture), classic.commit(fixture, 8)), (ErrorCode::RebalanceInProgress, OK));
    let joined = classic.join(fixture, &[0]);
    assert_eq!((joined.generation_id, &joined.leader), (3, &classic.id));
    assert_eq!(fixture.stands("g"), ["t/0@8"]);
    assert_eq!(exported_types(fixture), [vec![2], vec![1, 2], vec![1, 3, 5, 6, 7, 8], vec![1, 2]]);
}

#[test]
fn upgrade_during_a_rebalance_respects_owned_partitions_and_releases_waiting_joins() {
    let fixture = &mut start(1, |_| {});
    let mut owner = Classic::alone(fixture);
    // The new generation has no assignment yet, but its member still owns both partitions.
    owner.join(fixture, &[0, 1]);
    let waiting = fixture.send(3, Classic::default().join_request(&[]));
    let mut modern = Consumer::new("z");
    assert_eq!([modern.beat(fixture), modern.beat(fixture)], ["3:", "3:"]);
    assert_eq!(error(&fixture.awaits(waiting).0), ErrorCode::RebalanceInProgress);
    assert_eq!(owner.sync(fixture, None), Err(ErrorCode::RebalanceInProgress));
    owner.join(fixture, &[0]);
    assert_eq!(modern.beat(fixture), "3: t1");
}

#[test]
fn heartbeat_waits_for_the_pending_write_of_a_classic_group() {
    let fixture = &mut start(1, |_| {});
    let classic = Classic::alone(fixture);
    fixture.cluster.slow = |_| true;
    let rejoined = fixture.send(9, classic.join_request(&[]));
    let mut modern = Consumer::new("z");
    let conn = modern.send(fixture, |_| {});
    fixture.cluster.release_disk_commands();
    assert_eq!(fixture.cluster.take_response(rejoined).as_ref().map(error), Some(OK));
    assert_eq!(
        modern.receive(fixture.cluster.take_response(conn).expect("the upgrade follows at once")).member_epoch,
        3
    );
}

/// KAFKA-17317.
#[test]
fn group_downgrades_when_a_classic_member_replaces_its_last_static_member() {
    let fixture = &mut start(1, |_| {});
    let (_, mut modern) = mixed(fixture, Consumer::of_instance("z", "i"));
    modern.leave(fixture, -2);
    assert_eq!(listed(fixture), "consumer Reconciling");
    Classic { instance: Some("i".into()), ..Classic::default() }.join(fixture, &[]);
    assert_eq!((listed(fixture), fixture.described("g").members.len()), ("classic PreparingRebalance".into(), 2));
}

#[test]
fn downgrade_after_an_expiry_rebalances_under_the_next_coordinator() {
    let fixture =
        &mut start(3, |cluster| cluster.settings.group_protocols.consumer.members.session_timeout_ms.default = 600);
    let (classic, _) = mixed(fixture, Consumer::new("z"));
    fixture.pass(700);
    fail_over(fixture);
    assert_eq!(listed(fixture), "classic PreparingRebalance");
    assert_eq!(classic.beat(fixture), ErrorCode::RebalanceInProgress);
}

#[test]
fn empty_group_takes_the_protocol_of_its_next_member_under_any_policy() {
    let fixture =
        &mut start(1, |cluster| cluster.settings.group_protocols.consumer.migration_policy = MigrationPolicy::Disabled);
    let classic = Classic::alone(fixture);
    let mut modern = Consumer::new("z");
    assert_eq!(modern.error(fixture, |_| {}), ErrorCode::GroupIdNotFound);
    fixture.ask(2, leave("g", &classic.id));
    assert_eq!(modern.beat(fixture), "2: t0 t1");
    let refused = error(&fixture.ask(3, Classic::default().join_request(&[])));
    assert_eq!(refused, ErrorCode::InconsistentGroupProtocol);
    modern.leave(fixture, -1);
    Classic::alone(fixture);
    assert_eq!(listed(fixture), "classic Stable");
    assert_eq!(exported_types(fixture), [vec![2], vec![3, 5, 6, 7, 8], vec![3, 6], vec![2]]);
}

#[test]
fn upgrade_policy_keeps_a_consumer_group_with_only_classic_members() {
    let fixture =
        &mut start(1, |cluster| cluster.settings.group_protocols.consumer.migration_policy = MigrationPolicy::Upgrade);
    let (mut classic, mut modern) = mixed(fixture, Consumer::new("z"));
    modern.leave(fixture, -1);
    assert_eq!(classic.beat(fixture), ErrorCode::RebalanceInProgress);
    classic.join(fixture, &[]);
    assert_eq!((classic.sync(fixture, None), listed(fixture)), (Ok(assignment(&[0, 1])), "consumer Stable".into()));
}

#[test]
fn group_that_cannot_be_converted_stays_classic() {
    let with_user_data = Bytes::from_static(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 9]);
    for (protocol_type, own) in [("connect", assignment(&[0])), ("consumer", ASSIGNMENT), ("consumer", with_user_data)]
    {
        let fixture = &mut start(1, |_| {});
        let request = JoinGroupRequest { protocol_type: protocol_type.into(), ..Classic::default().join_request(&[]) };
        let classic =
            Classic { id: body_of!(JoinGroup, fixture.ask(3, request)).member_id, instance: None, generation: 1 };
        classic.sync(fixture, Some(own)).unwrap();
        assert_eq!(Consumer::new("z").error(fixture, |_| {}), ErrorCode::GroupIdNotFound);
        assert_eq!((classic.beat(fixture), listed(fixture)), (OK, "classic Stable".into()));
    }
    let fixture = &mut start(1, |_| {});
    Classic::alone(fixture);
    let error = Consumer::new("z").error(fixture, |it| it.subscribed_topic_regex = Some("[".into()));
    assert_eq!((error, listed(fixture)), (ErrorCode::InvalidRegularExpression, "classic Stable".into()));
}
