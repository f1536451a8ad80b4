//! Groups of the consumer protocol (KIP-848), with members that send raw requests.

mod bad_input;
mod durability;
mod migration;
mod offsets;
mod reconciliation;
mod subscriptions;

use tidelog_broker::broker::Bounded;
use tidelog_protocol::id::{ConnId, TopicId};
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};

use super::support::*;
use crate::support::requests::{body_of, error_of};
use crate::support::test_cluster::TestCluster;

const OK: ErrorCode = ErrorCode::None;
const SESSION_MS: u64 = 4_000;
const REBALANCE_MS: u64 = 2_000;

fn code(code: i16) -> ErrorCode {
    error_of(code)
}

/// A coordinator with short sessions that assigns at once, unless `prepare` changes that.
fn start(nodes: u32, prepare: impl FnOnce(&mut TestCluster)) -> GroupFixture {
    GroupFixture::new(nodes, |cluster| {
        let members = &mut cluster.settings.group_protocols.consumer.members;
        members.session_timeout_ms = Bounded::new(SESSION_MS as u32, 1, 60_000);
        members.heartbeat_interval_ms = Bounded::new(1_500, 1, 15_000);
        members.assignment_interval_ms.default = 0;
        prepare(cluster);
    })
}

/// A consumer in group `g`. It gives up a partition as soon as a response lacks it.
#[derive(Clone, Debug)]
struct Consumer {
    id: String,
    instance: Option<String>,
    conn: Option<ConnId>,
    epoch: i32,
    owned: Vec<GroupHeartbeatTopic>,
}

impl Consumer {
    fn new(id: &str) -> Self {
        Self { id: id.into(), instance: None, conn: None, epoch: 0, owned: Vec::new() }
    }

    fn of_instance(id: &str, instance: &str) -> Self {
        Self { instance: Some(instance.into()), ..Self::new(id) }
    }

    /// A heartbeat with the owned partitions. At epoch 0, it joins with a subscription to `t`.
    fn request(&self) -> ConsumerGroupHeartbeatRequest {
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            instance_id: self.instance.clone(),
            topic_partitions: Some(self.owned.clone()),
            ..Default::default()
        };
        if self.epoch == 0 {
            request.rebalance_timeout_ms = REBALANCE_MS as i32;
            request.subscribed_topic_names = Some(vec!["t".into()]);
        }
        request
    }

    /// Sends a changed heartbeat on the consumer's connection, without waiting.
    fn send(&mut self, fixture: &mut GroupFixture, change: impl FnOnce(&mut ConsumerGroupHeartbeatRequest)) -> ConnId {
        let mut request = self.request();
        change(&mut request);
        match self.conn {
            Some(conn) => fixture.send_on(conn, 1, request),
            None => self.conn = Some(fixture.send(1, request)),
        }
        self.conn.expect("the consumer is connected")
    }

    fn receive(&mut self, response: ResponseBody) -> ConsumerGroupHeartbeatResponse {
        let response = body_of!(ConsumerGroupHeartbeat, response);
        if response.error_code == 0 {
            self.epoch = response.member_epoch;
        }
        if let Some(assignment) = &response.assignment {
            self.owned.clone_from(&assignment.topic_partitions);
        }
        response
    }

    fn exchange(
        &mut self,
        fixture: &mut GroupFixture,
        change: impl FnOnce(&mut ConsumerGroupHeartbeatRequest),
    ) -> ConsumerGroupHeartbeatResponse {
        let conn = self.send(fixture, change);
        self.receive(fixture.awaits(conn).0)
    }

    fn error(
        &mut self,
        fixture: &mut GroupFixture,
        change: impl FnOnce(&mut ConsumerGroupHeartbeatRequest),
    ) -> ErrorCode {
        code(self.exchange(fixture, change).error_code)
    }

    /// Sends a heartbeat that must succeed. Returns the epoch and the partitions, as in `2: t0 t1`.
    #[track_caller]
    fn beat(&mut self, fixture: &mut GroupFixture) -> String {
        self.beat_with(fixture, |_| {})
    }

    #[track_caller]
    fn beat_with(
        &mut self,
        fixture: &mut GroupFixture,
        change: impl FnOnce(&mut ConsumerGroupHeartbeatRequest),
    ) -> String {
        let response = self.exchange(fixture, change);
        assert_eq!(code(response.error_code), OK, "{response:?}");
        let image = fixture.cluster.nodes[&fixture.node].broker.inspect().image().expect("the broker is running");
        let mut names = Vec::new();
        for topic in &self.owned {
            let name = image.topic(topic.topic_id).map_or("?", |topic| &topic.name);
            names.extend(topic.partitions.iter().map(|index| format!(" {name}{index}")));
        }
        names.sort();
        format!("{}:{}", self.epoch, names.concat())
    }

    fn leave(&mut self, fixture: &mut GroupFixture, epoch: i32) {
        let response = self.exchange(fixture, |it| it.member_epoch = epoch);
        assert_eq!((code(response.error_code), response.member_epoch), (OK, epoch));
    }

    /// Commits offset 7 for a partition of `t`, with the given epoch.
    fn commit(&self, fixture: &mut GroupFixture, epoch: i32, partition: i32) -> ErrorCode {
        let request = commit_as("g", &self.id, &[("t", partition, 7)]);
        error(&fixture.ask(9, OffsetCommitRequest { generation_id: epoch, ..request }))
    }
}

/// Two members at epoch 3. The first has `t0` since epoch 2, and the second has `t1`.
fn pair(fixture: &mut GroupFixture, mut first: Consumer, mut second: Consumer) -> (Consumer, Consumer) {
    assert_eq!(first.beat(fixture), "2: t0 t1");
    assert_eq!(second.beat(fixture), "3:");
    assert_eq!(first.beat(fixture), "2: t0");
    assert_eq!(first.beat(fixture), "3: t0");
    assert_eq!(second.beat(fixture), "3: t1");
    (first, second)
}

fn dynamic_pair(fixture: &mut GroupFixture) -> (Consumer, Consumer) {
    pair(fixture, Consumer::new("a"), Consumer::new("b"))
}

fn described(fixture: &mut GroupFixture) -> DescribedConsumerGroup {
    let request = ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
    body_of!(ConsumerGroupDescribe, fixture.ask(1, request)).groups.remove(0)
}

/// The type and the state of `g` in ListGroups.
fn listed(fixture: &mut GroupFixture) -> String {
    let groups = body_of!(ListGroups, fixture.ask(5, ListGroupsRequest::default())).groups;
    groups.iter().filter(|it| it.group_id == "g").map(|it| format!("{} {}", it.group_type, it.group_state)).collect()
}

fn topic_id(fixture: &GroupFixture, name: &str) -> TopicId {
    let image = fixture.cluster.nodes[&fixture.node].broker.inspect().image().expect("the broker is running");
    image.topic_named(name).expect("the topic exists").id
}

/// Stops the coordinator, and moves the fixture to the next one.
fn fail_over(fixture: &mut GroupFixture) {
    let old = fixture.node;
    let stopped = fixture.cluster.stop(old);
    fixture.cluster.lose(old);
    fixture.node = fixture.cluster.topic_leader(OFFSETS);
    fixture.cluster.start_again(old, stopped);
}
