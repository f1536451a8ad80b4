//! ACLs and quotas of share sessions.

use tidelog_broker::effect::Input;
use tidelog_broker::security::{Identity, Login};
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::security::{ANONYMOUS, AclOperation, ResourceType};

use super::support::*;
use crate::support::disk::writes_journal;
use crate::support::requests::body_of;

fn log_in(queue: &mut Queue, id: &str, principal: &str) -> Member {
    let member = queue.member(id);
    let identity = Identity::new("", principal, Login::External);
    queue.cluster.inputs.push_back((member.node, Input::Identified { conn: member.conn, identity }));
    member
}

fn allow_reading(queue: &mut Queue, resource: ResourceType, name: &str) {
    let acl = AclCreation {
        resource_type: resource.code(),
        resource_pattern_type: 3,
        resource_name: name.into(),
        principal: "User:*".into(),
        host: "*".into(),
        operation: AclOperation::Read.code(),
        permission_type: 3,
    };
    queue.request("t", 3, CreateAclsRequest { creations: vec![acl] });
}

fn deleting_acls(resource: ResourceType) -> DeleteAclsRequest {
    let filter = DeleteAclsFilter {
        resource_type_filter: resource.code(),
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    DeleteAclsRequest { filters: vec![filter] }
}

fn secured() -> Queue {
    let mut queue = Queue::new(1, |cluster| {
        cluster.settings.security.authorizer = true;
        cluster.settings.security.super_users.insert(ANONYMOUS.to_owned());
    });
    allow_reading(&mut queue, ResourceType::Group, "g");
    allow_reading(&mut queue, ResourceType::Topic, "t");
    queue
}

#[test]
fn session_acquires_nothing_after_its_acl_is_deleted() {
    for (resource, waiting, later) in [
        (ResourceType::Topic, "TOPIC_AUTHORIZATION_FAILED", "TOPIC_AUTHORIZATION_FAILED"),
        (ResourceType::Group, "", "GROUP_AUTHORIZATION_FAILED"),
    ] {
        let mut queue = secured();
        let mut member = log_in(&mut queue, "a", "User:worker");
        assert_eq!(queue.wait(&mut member, 1, &[]), "pending");
        queue.request("t", 3, deleting_acls(resource));
        queue.append(&[1]);
        assert_eq!([queue.response(&member), queue.wait(&mut member, 1, &[])], [waiting, later]);
        let mut admin = queue.member("b");
        assert_eq!(queue.fetch(&mut admin, 1, &[]), "0-0x1");
    }
}

#[test]
fn acquired_records_are_not_sent_after_the_acl_is_deleted() {
    let mut queue = secured();
    queue.append(&[1]);
    let mut member = log_in(&mut queue, "a", "User:worker");
    let mut admin = queue.member("b");
    queue.cluster.slow = writes_journal;
    queue.cluster.send(admin.node, admin.conn, 3, &deleting_acls(ResourceType::Topic).into());
    assert_eq!(queue.wait(&mut member, 1, &[]), "pending");
    queue.cluster.release_disk_commands();
    assert_eq!(queue.response(&member), "TOPIC_AUTHORIZATION_FAILED");
    queue.cluster.take_response(admin.conn);
    assert_eq!(queue.fetch(&mut admin, 1, &[]), "0-0x1");
    assert_eq!(queue.acknowledge(&mut member, &[(0, 0, &[ACCEPT])]), "TOPIC_AUTHORIZATION_FAILED");
}

#[test]
fn session_belongs_to_its_principal() {
    let mut queue = secured();
    let mut owner = log_in(&mut queue, "a", "User:worker");
    let mut other = log_in(&mut queue, "a", "User:other");
    assert_eq!(queue.fetch(&mut owner, 1, &[]), "");
    other.epoch = owner.epoch;
    assert_eq!([queue.fetch(&mut other, 1, &[]), queue.fetch(&mut owner, 1, &[])], ["SHARE_SESSION_NOT_FOUND", ""]);
}

#[test]
fn fetch_above_its_quota_acquires_nothing() {
    let mut queue = Queue::with_batches(&[]);
    (0..2).for_each(|_| queue.append_values("t", &[&"x".repeat(2_000)], 1));
    let quota = ClientQuotaAlteration {
        entity: vec![EntityData { entity_type: "user".into(), entity_name: None }],
        ops: vec![ClientQuotaOperation {
            key: "consumer_byte_rate".into(),
            value: 1_000_f64.to_bits().cast_signed(),
            remove: false,
        }],
    };
    queue.request("t", 1, AlterClientQuotasRequest { entries: vec![quota], ..Default::default() });
    let [mut a, mut b] = ["a", "b"].map(|id| queue.member(id));
    assert_eq!(queue.fetch(&mut a, 10, &[]), "0-0x1");
    let request = b.waiting_fetch(10, &[]);
    queue.send(&b, request);
    let response = queue.cluster.take_response(b.conn).expect("a throttled fetch does not wait");
    assert!((1_000..1_200).contains(&body_of!(ShareFetch, response.clone()).throttle_time_ms), "{response:?}");
    assert_eq!(summary(response), "");
    queue.pass(1_200);
    assert_eq!(queue.fetch(&mut b, 10, &[]), "1-1x1");
}
