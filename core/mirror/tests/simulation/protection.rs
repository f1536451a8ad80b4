//! The mirror widens no right, follows revocations, and copies no state of services.

use tidelog_client::{Acl, AclFilter, Operation, Outcome, Record, SecurityOperation};
use tidelog_protocol::security::AclOperation::{self, All, Read, Write};
use tidelog_protocol::security::AclPermission::{self, Allow, Deny};
use tidelog_protocol::security::{PatternType, ResourceType};

use crate::network::{SOURCE, TARGET};
use crate::world::World;

const SYNC: &str = "sync.topic.acls.interval.seconds=1";

/// A name that ends with a dot is a prefix.
fn acl(permission: AclPermission, user: &str, operation: AclOperation, topic: &str) -> Acl {
    let pattern = if topic.ends_with('.') { PatternType::Prefixed } else { PatternType::Literal };
    Acl::new((ResourceType::Topic, topic, pattern), (&format!("User:{user}"), "*"), (operation, permission))
}

fn grant(world: &mut World, cluster: usize, acls: &[Acl]) {
    world.run(cluster, Operation::Security(SecurityOperation::CreateAcls(acls.to_vec()).into()));
}

fn revoke(world: &mut World, cluster: usize, acl: &Acl) {
    world.run(cluster, Operation::Security(SecurityOperation::DeleteAcls(vec![acl.clone().into()]).into()));
}

#[track_caller]
fn assert_acls(world: &mut World, cluster: usize, expected: &[Acl]) {
    world.pass(4_000);
    let describe = Operation::Security(SecurityOperation::DescribeAcls(AclFilter::default()).into());
    let Outcome::Acls { mut acls } = world.run(cluster, describe) else { panic!("not a list of ACLs") };
    let mut expected = expected.to_vec();
    acls.sort();
    expected.sort();
    assert_eq!(acls, expected);
}

#[test]
fn allow_comes_with_the_denials_of_prefixes_and_wildcards() {
    let mut world = World::new(0);
    world.create(SOURCE, "pay.roll", 1, &[]);
    let acls = [
        acl(Allow, "*", Read, "pay.roll"),
        acl(Deny, "intern", Read, "pay."),
        acl(Deny, "guest", All, "*"),
        acl(Deny, "other", Read, "shop."),
        acl(Deny, "*", Write, "*"),
        acl(Allow, "early", Read, "absent"),
    ];
    grant(&mut world, SOURCE, &acls);
    world.mirror.start(SYNC);
    let copy = |permission, user, operation| acl(permission, user, operation, "source.pay.roll");
    assert_acls(&mut world, TARGET, &[copy(Allow, "*", Read), copy(Deny, "intern", Read), copy(Deny, "guest", All)]);
}

#[test]
fn revoked_acls_are_removed_after_a_crash_and_the_targets_own_stay() {
    let mut world = World::new(0);
    world.create(SOURCE, "t", 1, &[]);
    let acls = |topic| [acl(Allow, "a", Read, topic), acl(Deny, "b", Read, topic), acl(Deny, "c", Read, topic)];
    let own = [acl(Deny, "c", Read, "source.t"), acl(Allow, "local", Read, "source.t")];
    grant(&mut world, SOURCE, &acls("t"));
    grant(&mut world, TARGET, &own);
    world.mirror.start(SYNC);
    let all = [&acls("source.t")[..], &own[1..]].concat();
    assert_acls(&mut world, TARGET, &all);

    world.mirror.start(&format!("{SYNC} topics=other"));
    assert_acls(&mut world, TARGET, &all);
    world.mirror.kill();
    acls("t").iter().for_each(|acl| revoke(&mut world, SOURCE, acl));
    world.mirror.start(SYNC);
    assert_acls(&mut world, TARGET, &own);
}

#[test]
fn reverse_mirror_does_not_restore_a_revoked_right() {
    for operation in [Read, All] {
        let mut world = World::new(0);
        world.create(SOURCE, "t", 1, &[]);
        let original = acl(Allow, "a", operation, "t");
        grant(&mut world, SOURCE, std::slice::from_ref(&original));
        let identity = "replication.policy.class=IdentityReplicationPolicy";
        world.mirror.start(&format!("{SYNC} {identity} source.cluster.alias=a target.cluster.alias=b"));
        world.reverse.start(&format!("{SYNC} {identity} source.cluster.alias=b target.cluster.alias=a"));
        assert_acls(&mut world, TARGET, &[acl(Allow, "a", Read, "t")]);
        world.mirror.kill();
        revoke(&mut world, SOURCE, &original);
        assert_acls(&mut world, SOURCE, &[]);
        world.mirror.start(&format!("{SYNC} {identity} source.cluster.alias=a target.cluster.alias=b"));
        assert_acls(&mut world, TARGET, &[]);
    }
}

#[test]
fn topics_of_services_are_copied_only_by_their_exact_names() {
    let mut world = World::new(0);
    for topic in
        ["_schemas", "_tidelog-sql-a-configs", "connect-configs", "a-config", "a-offsets", "a-status", "b-status"]
    {
        world.create(SOURCE, topic, 1, &[]);
    }
    world.mirror.start("");
    world.pass(3_000);
    assert_eq!(world.topics(TARGET), ["source.b-status"]);
    assert!(world.mirror.log.contains("topic _schemas is not mirrored"));
    world.mirror.start("topics=.*,_schemas");
    world.pass(3_000);
    assert_eq!(world.topics(TARGET), ["source._schemas", "source.b-status"]);
}

#[test]
fn records_of_workers_are_left_out_of_a_topic_with_any_name() {
    let mut world = World::new(0);
    world.create(SOURCE, "t", 1, &[]);
    let of_kafka =
        Record { key: Some("connector-a".into()), value: Some(r#"{"properties":{}}"#.into()), ..Record::default() };
    let of_tidelog = Record { headers: vec![("tidelog.group".to_owned(), None)], ..Record::default() };
    for record in [of_kafka, of_tidelog] {
        world.run(SOURCE, Operation::Produce { topic: "t".to_owned(), partition: Some(0), record });
    }
    world.produce(SOURCE, "t", 0, 0..1);
    world.mirror.start("");
    world.pass(4_000);
    assert_eq!(world.values(TARGET, "source.t", 0), [0]);
}
