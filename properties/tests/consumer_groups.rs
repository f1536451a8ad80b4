//! Tests of the consumer group checker on short request sequences.

use tidelog_client::Assignor;
use tidelog_properties::ConsumerGroups;
use tidelog_protocol::id::{ConnId, NodeId, RaftGroupId, RequestId};
use tidelog_protocol::kafka::messages::{
    JoinGroupRequest, JoinGroupResponse, JoinGroupResponseMember, OffsetCommitRequest, OffsetCommitRequestPartition,
    OffsetCommitRequestTopic, OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse, OffsetFetchResponseGroup,
    OffsetFetchResponsePartitions, OffsetFetchResponseTopics, SyncGroupRequest, SyncGroupRequestAssignment,
    SyncGroupResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use tidelog_protocol::kafka::{ApiKey, ErrorCode, Request, RequestBody, RequestHeader, Response, ResponseBody};

const CONNECTION: (NodeId, ConnId) = (NodeId(1), ConnId(1));

fn header(api_key: ApiKey) -> RequestHeader {
    RequestHeader { api_key, api_version: 0, correlation_id: 1, client_id: None }
}

#[test]
fn partition_must_be_revoked_before_it_is_reassigned() {
    // Each owner subscribes to topic t, and has owned its partition 0 since a generation.
    let assign = |owners: &[(&str, i32)], assignees: &[&str]| {
        let mut fixture = Fixture::default();
        let mut members = vec![JoinGroupResponseMember { member_id: "leader".into(), ..Default::default() }];
        for (id, generation) in owners {
            // A version 2 subscription: the topics, no user data, the owned partitions and the generation.
            let start = b"\0\x02\0\0\0\x01\0\x01t\xff\xff\xff\xff\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0";
            let metadata = [&start[..], &generation.to_be_bytes()].concat().into();
            members.push(JoinGroupResponseMember { member_id: (*id).into(), metadata, ..Default::default() });
        }
        let join = fixture.request(JoinGroupRequest { group_id: "g".into(), ..Default::default() });
        let protocol_name = Some(Assignor::CooperativeSticky.name().to_owned());
        fixture.respond(join, JoinGroupResponse { generation_id: 6, protocol_name, members, ..Default::default() });

        // A version 0 assignment: partition 0 of topic t, without user data.
        let bytes = b"\0\0\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0\xff\xff\xff\xff";
        let share =
            |id: &&str| SyncGroupRequestAssignment { member_id: (*id).to_owned(), assignment: bytes.as_slice().into() };
        let assignments = assignees.iter().map(share).collect();
        fixture.request(SyncGroupRequest { group_id: "g".into(), generation_id: 6, assignments, ..Default::default() });
        for violation in fixture.checker.violations() {
            assert!(violation.sentence.contains("assigns t-0 to member b"), "{violation}");
        }
        fixture.kinds()
    };
    // Member b has been inactive since generation 3, and member a now owns its partition.
    let owners = [("a", 5), ("b", 3)];
    assert_eq!(assign(&owners, &["a"]), [""; 0]);
    assert_eq!(assign(&owners, &["b"]), ["double-owner"]);
    assert_eq!(assign(&[], &["b"]), [""; 0]);
    assert_eq!(assign(&[], &["a", "b"]), ["double-owner"]);
}

#[derive(Default)]
struct Fixture {
    checker: ConsumerGroups,
    last: u64,
}

impl Fixture {
    fn request(&mut self, body: impl Into<RequestBody>) -> RequestId {
        self.last += 1;
        let body = body.into();
        let request = Request { header: header(body.api_key()), body, bytes: 0, batches: Vec::new() };
        self.checker.asked(CONNECTION, RequestId(self.last), &request, &|_, _| Some(RaftGroupId(7)));
        RequestId(self.last)
    }

    fn respond(&mut self, id: RequestId, body: impl Into<ResponseBody>) {
        let body = body.into();
        let response = Response::to(&header(body.api_key()), body);
        self.checker.answered(CONNECTION, id, &response, &|_, _| Some(RaftGroupId(7)));
    }

    fn commit(&mut self, generation_id: i32, committed_offset: i64) -> RequestId {
        let partition = OffsetCommitRequestPartition { committed_offset, ..Default::default() };
        let topic = OffsetCommitRequestTopic { name: "t".into(), partitions: vec![partition], ..Default::default() };
        let topics = vec![topic];
        self.request(OffsetCommitRequest { group_id: "g".into(), generation_id, topics, ..Default::default() })
    }

    fn commit_response(&mut self, id: RequestId, error: ErrorCode) {
        let partition = OffsetCommitResponsePartition { error_code: error.code(), ..Default::default() };
        let topic = OffsetCommitResponseTopic { partitions: vec![partition], ..Default::default() };
        self.respond(id, OffsetCommitResponse { topics: vec![topic], ..Default::default() });
    }

    fn read(&mut self) -> RequestId {
        self.request(OffsetFetchRequest::default())
    }

    fn fetch_response(&mut self, id: RequestId, committed_offset: i64) {
        let partition = OffsetFetchResponsePartitions { committed_offset, ..Default::default() };
        let topic = OffsetFetchResponseTopics { partitions: vec![partition], ..Default::default() };
        let group = OffsetFetchResponseGroup { group_id: "g".into(), topics: vec![topic], ..Default::default() };
        self.respond(id, OffsetFetchResponse { groups: vec![group], ..Default::default() });
    }

    fn joined(&mut self, member: &str, generation_id: i32, members: &[&str]) {
        let id = self.request(JoinGroupRequest { group_id: "g".into(), ..Default::default() });
        let members =
            members.iter().map(|id| JoinGroupResponseMember { member_id: (*id).into(), ..Default::default() });
        let (member_id, members) = (member.into(), members.collect());
        self.respond(id, JoinGroupResponse { generation_id, member_id, members, ..Default::default() });
    }

    fn kinds(&self) -> Vec<&'static str> {
        self.checker.violations().iter().map(|violation| violation.kind).collect()
    }
}

#[test]
fn transactional_commit_is_replaced_by_a_later_commit() {
    let mut fixture = Fixture::default();
    let mut request = TxnOffsetCommitRequest { group_id: "g".into(), ..Default::default() };
    request.topics.resize_with(1, Default::default);
    request.topics[0].partitions.resize_with(1, Default::default);
    request.topics[0].partitions[0].committed_offset = 5;
    let pending = fixture.request(request);
    fixture.respond(pending, TxnOffsetCommitResponse::default());
    for offset in [-1, 5] {
        let read = fixture.read();
        fixture.fetch_response(read, offset);
    }
    assert!(fixture.kinds().is_empty(), "the transaction may or may not have committed");
    let later = fixture.commit(-1, 9);
    fixture.commit_response(later, ErrorCode::None);
    let read = fixture.read();
    fixture.fetch_response(read, 5);
    assert_eq!(fixture.kinds(), ["commit-regress"]);
}

#[test]
fn fetch_returns_the_last_committed_offset() {
    let mut fixture = Fixture::default();
    let first = fixture.commit(-1, 5);
    fixture.commit_response(first, ErrorCode::None);
    let read = fixture.read();
    let open = fixture.commit(-1, 9);
    fixture.fetch_response(read, 5);
    let read = fixture.read();
    fixture.fetch_response(read, 9);
    fixture.commit_response(open, ErrorCode::NotCoordinator);
    let read = fixture.read();
    fixture.fetch_response(read, 5);
    assert!(fixture.kinds().is_empty(), "a commit with an unknown outcome may or may not be visible");
    let last = fixture.commit(-1, 12);
    fixture.commit_response(last, ErrorCode::None);
    let read = fixture.read();
    fixture.fetch_response(read, 5);
    let read = fixture.read();
    fixture.fetch_response(read, -1);
    assert_eq!(fixture.kinds(), ["commit-regress", "lost-commit"]);
}

#[test]
fn fetch_of_all_offsets_omits_none() {
    let mut fixture = Fixture::default();
    let first = fixture.commit(-1, 5);
    fixture.commit_response(first, ErrorCode::None);
    let request = |fixture: &mut Fixture, topics| {
        let group = OffsetFetchRequestGroup { group_id: "g".into(), topics, ..Default::default() };
        let id = fixture.request(OffsetFetchRequest { groups: vec![group], ..Default::default() });
        let group = OffsetFetchResponseGroup { group_id: "g".into(), ..Default::default() };
        fixture.respond(id, OffsetFetchResponse { groups: vec![group], ..Default::default() });
    };
    request(&mut fixture, Some(Vec::new()));
    assert!(fixture.kinds().is_empty(), "the request lists no topics");
    request(&mut fixture, None);
    assert_eq!(fixture.kinds(), ["lost-commit"]);
}

#[test]
fn rejected_commit_must_not_be_visible() {
    let mut fixture = Fixture::default();
    let refused = fixture.commit(3, 5);
    fixture.commit_response(refused, ErrorCode::IllegalGeneration);
    let read = fixture.read();
    fixture.fetch_response(read, 5);
    assert_eq!(fixture.kinds(), ["commit-regress"]);
}

#[test]
fn commit_from_an_old_generation_must_be_rejected() {
    let mut fixture = Fixture::default();
    fixture.joined("a", 1, &["a"]);
    let early = fixture.commit(1, 5);
    fixture.joined("b", 2, &["b"]);
    fixture.commit_response(early, ErrorCode::None);
    assert!(fixture.kinds().is_empty(), "the commit was sent before generation 2 started");
    let late = fixture.commit(1, 6);
    fixture.commit_response(late, ErrorCode::None);
    assert_eq!(fixture.kinds(), ["stale-commit"]);
}

#[test]
fn generation_must_not_repeat() {
    let mut fixture = Fixture::default();
    fixture.joined("a", 1, &["a"]);
    fixture.joined("a", 1, &["a"]);
    assert!(fixture.kinds().is_empty());
    fixture.joined("b", 1, &["b"]);
    assert_eq!(fixture.kinds(), ["generation-repeated"]);
}

#[test]
fn only_a_group_that_may_have_expired_repeats_a_generation() {
    use tidelog_protocol::kafka::messages::{HeartbeatRequest, HeartbeatResponse};
    for (has_members, kinds) in [(false, &[][..]), (true, &["generation-repeated"])] {
        let mut fixture = Fixture { checker: ConsumerGroups::default().expiring(), last: 0 };
        fixture.joined("a", 2, &["a"]);
        if has_members {
            let beat = HeartbeatRequest { group_id: "g".into(), generation_id: 2, ..Default::default() };
            let id = fixture.request(beat);
            fixture.respond(id, HeartbeatResponse::default());
        }
        fixture.joined("b", 2, &["b"]);
        assert_eq!(fixture.kinds(), kinds);
    }
}

#[test]
fn replaced_static_member_must_be_fenced() {
    let mut fixture = Fixture::default();
    let joins = |fixture: &mut Fixture, member_id: &str| {
        let group_instance_id = Some("ann".to_owned());
        let id = fixture.request(JoinGroupRequest { group_id: "g".into(), group_instance_id, ..Default::default() });
        fixture.respond(id, JoinGroupResponse { generation_id: 1, member_id: member_id.into(), ..Default::default() });
    };
    let syncs = |fixture: &mut Fixture, member_id: &str| {
        let (group_id, group_instance_id) = ("g".to_owned(), Some("ann".to_owned()));
        let member_id = member_id.to_owned();
        let sync = SyncGroupRequest { group_id, group_instance_id, member_id, ..Default::default() };
        let id = fixture.request(sync);
        fixture.respond(id, SyncGroupResponse::default());
    };
    joins(&mut fixture, "ann-1");
    syncs(&mut fixture, "ann-1");
    joins(&mut fixture, "ann-2");
    syncs(&mut fixture, "ann-2");
    assert!(fixture.checker.is_clean());
    syncs(&mut fixture, "ann-1");
    assert_eq!(fixture.checker.violations()[0].kind, "fence-lost");
}

#[test]
fn assignments_must_come_from_one_sync_request() {
    let mut fixture = Fixture::default();
    let sync = |member: &str, shares: &[(&str, &'static str)]| {
        let assignments = shares
            .iter()
            .map(|(id, bytes)| SyncGroupRequestAssignment { member_id: (*id).into(), assignment: (*bytes).into() });
        let (member_id, assignments) = (member.to_owned(), assignments.collect());
        SyncGroupRequest { group_id: "g".into(), generation_id: 1, member_id, assignments, ..Default::default() }
    };
    let response = |bytes: &'static str| SyncGroupResponse { assignment: bytes.into(), ..Default::default() };
    let first = fixture.request(sync("a", &[("a", "one"), ("b", "two")]));
    let second = fixture.request(sync("a", &[("a", "two"), ("b", "one")]));
    let other = fixture.request(sync("b", &[]));
    fixture.respond(first, response("one"));
    fixture.respond(second, response("one"));
    assert!(fixture.kinds().is_empty());
    fixture.respond(other, response("one"));
    assert_eq!(fixture.kinds(), ["assignment-split"]);
}

#[test]
fn delayed_join_response_does_not_imply_expiry() {
    for (is_late, kinds) in [(true, &["stale-commit"][..]), (false, &[])] {
        let mut fixture = Fixture { checker: ConsumerGroups::default().expiring(), last: 0 };
        let join = || JoinGroupRequest { group_id: "g".into(), ..Default::default() };
        let early = fixture.request(join());
        fixture.joined("b", 2, &["b"]);
        let id = if is_late { early } else { fixture.request(join()) };
        fixture.respond(id, JoinGroupResponse { generation_id: 1, member_id: "a".into(), ..Default::default() });
        let commit = fixture.commit(1, 5);
        fixture.commit_response(commit, ErrorCode::None);
        assert_eq!(fixture.kinds(), kinds);
    }
}

#[test]
fn offset_may_be_missing_only_after_its_expiry_was_reported() {
    let check = |steps: &[&str]| {
        let mut fixture = Fixture { checker: ConsumerGroups::default().expiring_as_reported(), last: 0 };
        for step in steps {
            if *step == "expire" {
                fixture.checker.expired("g", RaftGroupId(7));
            } else {
                let commit = fixture.commit(-1, 5);
                fixture.commit_response(commit, ErrorCode::None);
            }
        }
        let read = fixture.read();
        fixture.fetch_response(read, -1);
        fixture.kinds()
    };
    assert_eq!(check(&["commit"]), ["lost-commit"]);
    assert_eq!(check(&["commit", "expire"]), [""; 0]);
    assert_eq!(check(&["commit", "expire", "commit"]), ["lost-commit"]);
}

#[test]
fn changed_subscription_needs_a_new_generation() {
    use tidelog_protocol::kafka::messages::JoinGroupRequestProtocol;
    let mut fixture = Fixture::default();
    let mut join = |generation_id, subscription: &'static str| {
        let protocols = vec![JoinGroupRequestProtocol { name: "range".into(), metadata: subscription.into() }];
        let id = fixture.request(JoinGroupRequest { group_id: "g".into(), protocols, ..Default::default() });
        let (member_id, protocol_name) = ("a".into(), Some("range".into()));
        fixture.respond(id, JoinGroupResponse { generation_id, member_id, protocol_name, ..Default::default() });
        fixture.kinds()
    };
    assert_eq!([join(1, "orders"), join(1, "orders"), join(2, "payments")].concat(), [""; 0]);
    assert_eq!(join(2, "orders"), ["stale-subscription"]);
}
