//! Short stories of members and coordinators, and what the checker says of each.

use tidelog_core::kafka::messages::{
    JoinGroupRequest, JoinGroupResponseMember, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic, OffsetFetchRequestGroup,
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics, SyncGroupRequestAssignment,
    SyncGroupResponse,
};
use tidelog_core::kafka::{ApiKey, RequestHeader};

use super::*;

const LINE: Line = (NodeId(1), ConnId(1));

fn header(api_key: ApiKey) -> RequestHeader {
    RequestHeader { api_key, api_version: 0, correlation_id: 1, client_id: None }
}

#[test]
fn a_partition_goes_to_one_who_waits_until_it_is_let_go() {
    let place = ("t".to_owned(), 0);
    let reads = |owned: &[(String, i32)], generation| Subscription {
        topics: vec!["t".to_owned()],
        owned: owned.iter().cloned().collect(),
        generation,
    };
    // b slept since generation 3, and a has what it had then.
    let says = [("a", reads(std::slice::from_ref(&place), 5)), ("b", reads(std::slice::from_ref(&place), 3))];
    let reads = says.map(|(id, says)| (id.to_owned(), says)).into();
    let generation = Generation { reads, ..Generation::default() };
    // Version 0: one topic, t, with partition 0; no more data.
    let bytes = b"\0\0\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0\xff\xff\xff\xff";
    let gives = |ids: &[&str]| {
        let share =
            |id: &&str| SyncGroupRequestAssignment { member_id: (*id).to_owned(), assignment: bytes.as_slice().into() };
        SyncGroupRequest { assignments: ids.iter().map(share).collect(), ..Default::default() }
    };
    assert_eq!(generation.doubled(&gives(&["a"])), None);
    assert_eq!(generation.doubled(&gives(&["b"])).map(|it| it.0), Some(place.clone()));
    assert_eq!(Generation::default().doubled(&gives(&["b"])), None);
    assert_eq!(Generation::default().doubled(&gives(&["a", "b"])).map(|it| it.0), Some(place));
}

#[derive(Default)]
struct Story {
    checker: ConsumerGroups,
    last: u64,
}

impl Story {
    fn ask(&mut self, body: impl Into<RequestBody>) -> RequestId {
        self.last += 1;
        let body = body.into();
        let request = Request { header: header(body.api_key()), body, bytes: 0, batches: Vec::new() };
        self.checker.asked(LINE, RequestId(self.last), &request, &|_, _| Some(RaftGroupId(7)));
        RequestId(self.last)
    }

    fn answer(&mut self, id: RequestId, body: impl Into<ResponseBody>) {
        let body = body.into();
        let response = Response::to(&header(body.api_key()), body);
        self.checker.answered(LINE, id, &response, &|_, _| Some(RaftGroupId(7)));
    }

    fn commit(&mut self, generation_id: i32, committed_offset: i64) -> RequestId {
        let partition = OffsetCommitRequestPartition { committed_offset, ..Default::default() };
        let topic = OffsetCommitRequestTopic { name: "t".into(), partitions: vec![partition], ..Default::default() };
        let topics = vec![topic];
        self.ask(OffsetCommitRequest { group_id: "g".into(), generation_id, topics, ..Default::default() })
    }

    fn taken(&mut self, id: RequestId, error: ErrorCode) {
        let partition = OffsetCommitResponsePartition { error_code: error.code(), ..Default::default() };
        let topic = OffsetCommitResponseTopic { partitions: vec![partition], ..Default::default() };
        self.answer(id, OffsetCommitResponse { topics: vec![topic], ..Default::default() });
    }

    fn read(&mut self) -> RequestId {
        self.ask(OffsetFetchRequest::default())
    }

    fn stands(&mut self, id: RequestId, committed_offset: i64) {
        let partition = OffsetFetchResponsePartitions { committed_offset, ..Default::default() };
        let topic = OffsetFetchResponseTopics { partitions: vec![partition], ..Default::default() };
        let group = OffsetFetchResponseGroup { group_id: "g".into(), topics: vec![topic], ..Default::default() };
        self.answer(id, OffsetFetchResponse { groups: vec![group], ..Default::default() });
    }

    fn joined(&mut self, member: &str, generation_id: i32, members: &[&str]) {
        let id = self.ask(JoinGroupRequest { group_id: "g".into(), ..Default::default() });
        let members =
            members.iter().map(|id| JoinGroupResponseMember { member_id: (*id).into(), ..Default::default() });
        let (member_id, members) = (member.into(), members.collect());
        self.answer(id, JoinGroupResponse { generation_id, member_id, members, ..Default::default() });
    }

    fn kinds(&self) -> Vec<&'static str> {
        self.checker.violations().iter().map(|violation| violation.kind).collect()
    }
}

#[test]
fn positions_are_those_that_were_committed_last() {
    let mut story = Story::default();
    let first = story.commit(-1, 5);
    story.taken(first, ErrorCode::None);
    let read = story.read();
    let open = story.commit(-1, 9);
    story.stands(read, 5);
    let read = story.read();
    story.stands(read, 9);
    story.taken(open, ErrorCode::NotCoordinator);
    let read = story.read();
    story.stands(read, 5);
    assert!(story.kinds().is_empty(), "what is not known may have happened, or not yet");
    let last = story.commit(-1, 12);
    story.taken(last, ErrorCode::None);
    let read = story.read();
    story.stands(read, 5);
    let read = story.read();
    story.stands(read, -1);
    assert_eq!(story.kinds(), ["commit-regress", "lost-commit"]);
}

#[test]
fn who_asks_for_all_positions_is_told_of_each() {
    let mut story = Story::default();
    let first = story.commit(-1, 5);
    story.taken(first, ErrorCode::None);
    let ask = |story: &mut Story, topics| {
        let group = OffsetFetchRequestGroup { group_id: "g".into(), topics, ..Default::default() };
        let id = story.ask(OffsetFetchRequest { groups: vec![group], ..Default::default() });
        let group = OffsetFetchResponseGroup { group_id: "g".into(), ..Default::default() };
        story.answer(id, OffsetFetchResponse { groups: vec![group], ..Default::default() });
    };
    ask(&mut story, Some(Vec::new()));
    assert!(story.kinds().is_empty(), "it asked for none");
    ask(&mut story, None);
    assert_eq!(story.kinds(), ["lost-commit"]);
}

#[test]
fn a_refused_commit_is_never_seen() {
    let mut story = Story::default();
    let refused = story.commit(3, 5);
    story.taken(refused, ErrorCode::IllegalGeneration);
    let read = story.read();
    story.stands(read, 5);
    assert_eq!(story.kinds(), ["commit-regress"]);
}

#[test]
fn a_commit_of_a_generation_that_is_over_does_not_count() {
    let mut story = Story::default();
    story.joined("a", 1, &["a"]);
    let early = story.commit(1, 5);
    story.joined("b", 2, &["b"]);
    story.taken(early, ErrorCode::None);
    assert!(story.kinds().is_empty(), "it was sent before the other began");
    let late = story.commit(1, 6);
    story.taken(late, ErrorCode::None);
    assert_eq!(story.kinds(), ["stale-commit"]);
}

#[test]
fn a_generation_is_given_once() {
    let mut story = Story::default();
    story.joined("a", 1, &["a"]);
    story.joined("a", 1, &["a"]);
    assert!(story.kinds().is_empty());
    story.joined("b", 1, &["b"]);
    assert_eq!(story.kinds(), ["generation-repeated"]);
}

#[test]
fn only_a_group_that_may_have_expired_repeats_a_generation() {
    use tidelog_core::kafka::messages::{HeartbeatRequest, HeartbeatResponse};
    for (has_members, kinds) in [(false, &[][..]), (true, &["generation-repeated"])] {
        let mut story = Story { checker: ConsumerGroups::default().expiring(), last: 0 };
        story.joined("a", 2, &["a"]);
        if has_members {
            let beat = HeartbeatRequest { group_id: "g".into(), generation_id: 2, ..Default::default() };
            let id = story.ask(beat);
            story.answer(id, HeartbeatResponse::default());
        }
        story.joined("b", 2, &["b"]);
        assert_eq!(story.kinds(), kinds);
    }
}

#[test]
fn a_static_member_whose_place_was_taken_is_not_heard() {
    let mut story = Story::default();
    let joins = |story: &mut Story, member_id: &str| {
        let group_instance_id = Some("ann".to_owned());
        let id = story.ask(JoinGroupRequest { group_id: "g".into(), group_instance_id, ..Default::default() });
        story.answer(id, JoinGroupResponse { generation_id: 1, member_id: member_id.into(), ..Default::default() });
    };
    let syncs = |story: &mut Story, member_id: &str| {
        let (group_id, group_instance_id) = ("g".to_owned(), Some("ann".to_owned()));
        let member_id = member_id.to_owned();
        let asked = SyncGroupRequest { group_id, group_instance_id, member_id, ..Default::default() };
        let id = story.ask(asked);
        story.answer(id, SyncGroupResponse::default());
    };
    joins(&mut story, "ann-1");
    syncs(&mut story, "ann-1");
    joins(&mut story, "ann-2");
    syncs(&mut story, "ann-2");
    assert!(story.checker.is_clean());
    syncs(&mut story, "ann-1");
    assert_eq!(story.checker.violations()[0].kind, "fence-lost");
}

#[test]
fn members_get_what_one_sync_of_their_leader_said() {
    let mut story = Story::default();
    let sync = |member: &str, shares: &[(&str, &'static str)]| {
        let assignments = shares
            .iter()
            .map(|(id, what)| SyncGroupRequestAssignment { member_id: (*id).into(), assignment: (*what).into() });
        let (member_id, assignments) = (member.to_owned(), assignments.collect());
        SyncGroupRequest { group_id: "g".into(), generation_id: 1, member_id, assignments, ..Default::default() }
    };
    let told = |what: &'static str| SyncGroupResponse { assignment: what.into(), ..Default::default() };
    let first = story.ask(sync("a", &[("a", "one"), ("b", "two")]));
    let second = story.ask(sync("a", &[("a", "two"), ("b", "one")]));
    let other = story.ask(sync("b", &[]));
    story.answer(first, told("one"));
    story.answer(second, told("one"));
    assert!(story.kinds().is_empty());
    story.answer(other, told("one"));
    assert_eq!(story.kinds(), ["assignment-split"]);
}

#[test]
fn a_late_answer_is_no_sign_that_a_group_was_forgotten() {
    for (is_late, kinds) in [(true, &["stale-commit"][..]), (false, &[])] {
        let mut story = Story { checker: ConsumerGroups::default().expiring(), last: 0 };
        let join = || JoinGroupRequest { group_id: "g".into(), ..Default::default() };
        let early = story.ask(join());
        story.joined("b", 2, &["b"]);
        let id = if is_late { early } else { story.ask(join()) };
        story.answer(id, JoinGroupResponse { generation_id: 1, member_id: "a".into(), ..Default::default() });
        let commit = story.commit(1, 5);
        story.taken(commit, ErrorCode::None);
        assert_eq!(story.kinds(), kinds);
    }
}
