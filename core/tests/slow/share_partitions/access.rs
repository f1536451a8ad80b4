//! ACLs and quotas of share sessions.

use tidelog_core::effect::Input;
use tidelog_core::kafka::messages::*;
use tidelog_core::security::{ANONYMOUS, AclOperation, Identity, Login, ResourceType};

use super::support::*;
use crate::support::disk::writes_journal;

fn log_in(queue: &mut Queue, id: &str, principal: &str) -> Member {
    let member = queue.member(id);
    let identity = Identity::new("", principal, Login::External);
    queue.cluster.inputs.push_back((member.node, Input::Identified { conn: member.conn, identity }));
    member
}

fn allow_reading(queue: &mut Queue, resource: ResourceType, name: &str) {
    let acl = build::<AclCreation>(|it| {
        (it.resource_type, it.resource_pattern_type, it.resource_name) = (resource.code(), 3, name.into());
        (it.principal, it.host) = ("User:*".into(), "*".into());
        (it.operation, it.permission_type) = (AclOperation::Read.code(), 3);
    });
    queue.request("t", 3, build::<CreateAclsRequest>(|it| it.creations.push(acl)));
}

fn deleting_acls(resource: ResourceType) -> DeleteAclsRequest {
    let filter = build::<DeleteAclsFilter>(|it| {
        it.resource_type_filter = resource.code();
        [it.pattern_type_filter, it.operation, it.permission_type] = [1; 3];
    });
    build::<DeleteAclsRequest>(|it| it.filters.push(filter))
}

fn secured() -> Queue {
    let mut queue = Queue::new(1, |cluster| {
        cluster.options.security.authorizer = true;
        cluster.options.security.super_users.insert(ANONYMOUS.to_owned());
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
    queue.take_response(admin.conn);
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
    let quota = build::<ClientQuotaAlteration>(|it| {
        it.entity.push(EntityData { entity_type: "user".into(), entity_name: None });
        let rate = 1_000_f64.to_bits().cast_signed();
        it.ops.push(build::<ClientQuotaOperation>(|it| (it.key, it.value) = ("consumer_byte_rate".into(), rate)));
    });
    queue.request("t", 1, build::<AlterClientQuotasRequest>(|it| it.entries.push(quota)));
    let [mut a, mut b] = ["a", "b"].map(|id| queue.member(id));
    assert_eq!(queue.fetch(&mut a, 10, &[]), "0-0x1");
    let request = b.waiting_fetch(10, &[]);
    queue.send(&b, request);
    let response = queue.take_response(b.conn).expect("a throttled fetch does not wait");
    assert!((1_000..1_200).contains(&unwrap!(ShareFetch, response.clone()).throttle_time_ms), "{response:?}");
    assert_eq!(summary(response), "");
    queue.pass(1_200);
    assert_eq!(queue.fetch(&mut b, 10, &[]), "1-1x1");
}
