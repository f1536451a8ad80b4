//! Committed offsets last as long as the records that they refer to, unless an operator has chosen a time.

use tidelog_broker::controller::describe::StartupSetting;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::Duration;

use super::support::*;
use crate::support::test_cluster::TestCluster;

const DAY_MS: u64 = 86_400_000;

fn checks_often(cluster: &mut TestCluster) {
    cluster.settings.topics.clear();
    cluster.settings.retention_look_every = Duration::from_millis(100);
    cluster.settings.groups.offsets_look_every = Duration::from_millis(200);
}

fn pass_days(fixture: &mut GroupFixture, days: u64) {
    fixture.cluster.skip(Duration::from_millis(days * DAY_MS));
    fixture.pass(1_000);
}

fn configure(fixture: &mut GroupFixture, topic: &str, name: &str, value: &str) {
    let conn = fixture.cluster.connect_to(fixture.node);
    assert_eq!(fixture.cluster.set_config((fixture.node, conn), (2, topic), (name, Some(value))), Ok(()));
}

#[test]
fn offsets_last_for_the_longer_of_a_week_and_their_topics_retention() {
    let mut fixture = GroupFixture::new(1, checks_often);
    configure(&mut fixture, "t", "retention.ms", "1000");
    configure(&mut fixture, "u", "retention.ms", &(30 * DAY_MS).to_string());
    fixture.ask(8, commit("g", &[("t", 0, 1), ("u", 0, 2)]));
    for (days, expected) in [(6, &["t/0@1", "u/0@2"][..]), (1, &["u/0@2"]), (22, &["u/0@2"]), (1, &[])] {
        pass_days(&mut fixture, days);
        assert_eq!(fixture.stands("g"), expected);
    }
}

#[test]
fn offsets_of_unlimited_and_compacted_topics_expire_only_by_the_operators_setting() {
    for (is_set, expected) in [(false, &["t/0@1", "u/0@2"][..]), (true, &[])] {
        let mut fixture = GroupFixture::new(1, |cluster| {
            checks_often(cluster);
            let week = StartupSetting::new(Some("10080".to_owned()), 3);
            cluster.settings.startup_settings.extend(is_set.then(|| ("offsets.retention.minutes".to_owned(), week)));
        });
        configure(&mut fixture, "t", "retention.ms", "-1");
        configure(&mut fixture, "u", "cleanup.policy", "compact");
        fixture.ask(8, commit("g", &[("t", 0, 1), ("u", 0, 2)]));
        pass_days(&mut fixture, 1_000);
        assert_eq!(fixture.stands("g"), expected);
    }
}

#[test]
fn coordinator_expires_offsets_by_the_clusters_setting_and_time() {
    let mut fixture = GroupFixture::new(3, checks_often);
    fixture.ask(8, commit("g", &[("t", 0, 1)]));
    let coordinator = fixture.node;
    fixture.cluster.settings.groups.offsets_retention = Duration::from_millis(1);
    fixture.cluster.clock_errors.insert(coordinator, 30 * DAY_MS.cast_signed());
    fixture.cluster.restart(coordinator);
    fixture.cluster.wait_until("the coordinator returns", |cluster| cluster.topic_leader(OFFSETS) == coordinator);
    pass_days(&mut fixture, 1);
    fixture.node = fixture.cluster.topic_leader(OFFSETS);
    assert_eq!(fixture.stands("g"), ["t/0@1"]);
}

#[test]
fn longest_idle_groups_expire_above_the_limit() {
    const PARTITIONS: i32 = 50;
    const LIMIT: usize = 1_000;
    let mut fixture = GroupFixture::new(1, |cluster| {
        checks_often(cluster);
        cluster.checks_invariants = false;
        cluster.settings.groups.offsets_partitions = PARTITIONS;
    });
    configure(&mut fixture, "t", "retention.ms", "-1");
    // "Aa" and "BB" have the same hash in Java, so all these groups share a partition.
    let name = |number: usize| (0..10).map(|bit| if number >> bit & 1 == 0 { "BB" } else { "Aa" }).collect::<String>();
    for number in 0..LIMIT + 2 {
        assert_eq!(error(&fixture.ask(8, commit(&name(number), &[("t", 0, 1)]))), ErrorCode::None);
        if number < 3 {
            fixture.pass(TICK);
        }
    }
    pass_days(&mut fixture, 6);
    assert_eq!(fixture.counted().expired, 0, "recent groups do not count");
    pass_days(&mut fixture, 1);
    assert_eq!(fixture.counted().expired, 2);
    assert_eq!([0, 1, 2].map(|number| fixture.stands(&name(number)).len()), [0, 0, 1]);
}
