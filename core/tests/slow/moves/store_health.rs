//! The health of an object store is that of each kind of request, and decides which replica leads.

use tidelog_broker::effect::Input;
use tidelog_broker::object_store::{StoreCommand, StoreHealth};
use tidelog_client::{Election, GroupOperation, Operation, ShareConfig, ShareConsumerOperation, call};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::Duration;

use super::support::{Fixture, assert_error};
use super::tiered::RECORDS;
use crate::support::test_cluster::ONE;

type Selection = fn(NodeId, &StoreCommand) -> bool;

fn is_download(command: &StoreCommand) -> bool {
    matches!(command, StoreCommand::Get { name, range: Some(_) } if name.ends_with(".chunk"))
}

impl Fixture {
    /// Reads the first record as a consumer would for so many milliseconds, and returns the last error code.
    fn keep_reading(&mut self, millis: u64) -> i16 {
        let mut error = 0;
        for _ in 0..millis / 20 {
            let leader = self.cluster.topic_leader("t");
            let conn = self.cluster.connect_to(leader);
            error = self.cluster.fetch(leader, conn, "t", 0, 0).error_code;
            self.pass(20);
        }
        error
    }
}

#[test]
fn each_refused_kind_of_request_is_reported_until_it_succeeds() {
    let refusals: [Selection; 5] = [
        |_, command| matches!(command, StoreCommand::List { .. }),
        |_, command| matches!(command, StoreCommand::List { prefix, .. } if prefix.contains("/t/")),
        |_, command| matches!(command, StoreCommand::Put { .. }),
        |_, command| matches!(command, StoreCommand::Put { name, .. } if name.ends_with(".chunk")),
        |_, command| matches!(command, StoreCommand::Delete { .. }),
    ];
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    for (nth, refuses) in (1..).zip(refusals) {
        fixture.cluster.store.refuses = refuses;
        fixture.write(RECORDS);
        let conn = fixture.cluster.connect_to(ONE);
        fixture.cluster.delete_records(ONE, conn, nth * 10);
        fixture.until_store(StoreHealth::Failing);
        fixture.cluster.store.refuses = |_, _| false;
        fixture.until_store(StoreHealth::Usable);
        fixture.until_remote(1);
    }
}

#[test]
fn store_that_protects_its_counts_is_usable() {
    let mut fixture =
        Fixture::tiered(1, &[1], |it| it.store.refuses = |_, it| matches!(it, StoreCommand::Delete { .. }));
    for _ in 0..4 {
        fixture.write(RECORDS);
        fixture.until_remote(1);
    }
    assert_eq!(fixture.store_status(1), (StoreHealth::Usable, String::new()));
}

#[test]
fn hanging_store_is_reported_after_ten_review_intervals() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    fixture.configure(super::tiered::FETCH_WAIT, Some("1"));
    fixture.cluster.store.holds = |_, command| is_download(command);
    fixture.keep_reading(400);
    assert_eq!(fixture.store_status(1).0, StoreHealth::Usable);
    fixture.keep_reading(300);
    let (health, error) = fixture.store_status(1);
    assert!(health == StoreHealth::Failing && error.starts_with("no response for "), "{error}");
    fixture.cluster.release_store_commands();
    fixture.until_store(StoreHealth::Usable);
}

#[test]
fn slow_request_counts_as_hanging_only_once_its_progress_ends() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    fixture.configure(super::tiered::FETCH_WAIT, Some("1"));
    fixture.cluster.store.holds = |_, command| is_download(command);
    for _ in 0..5 {
        fixture.keep_reading(300);
        let cluster = &mut fixture.cluster;
        cluster.inputs.extend(cluster.store.held.iter().map(|(node, op, _)| (*node, Input::StoreProgress { op: *op })));
        cluster.settle();
        assert_eq!(fixture.store_status(1), (StoreHealth::Usable, String::new()));
    }
    fixture.keep_reading(700);
    assert_eq!(fixture.store_status(1).0, StoreHealth::Failing);
}

#[test]
fn broker_that_cannot_read_gives_up_its_leadership_until_it_can() {
    let mut fixture = Fixture::tiered(3, &[1, 2, 3], |_| {});
    fixture.cluster.store.refuses = |node, command| node == ONE && is_download(command);
    assert_eq!(fixture.keep_reading(2_000), 0);
    for _ in 0..10 {
        fixture.pass(1_000);
        assert!(!fixture.leads(1));
    }
    assert_error(&fixture.elect(Election::Preferred), ErrorCode::PreferredLeaderNotAvailable, "object store");
    fixture.cluster.store.refuses = |_, _| false;
    fixture.until("the preferred leader is back", |it| it.leads(1));
}

#[test]
fn broker_that_cannot_upload_gives_up_its_leadership() {
    let mut fixture = Fixture::tiered(3, &[1, 2, 3], |_| {});
    fixture.cluster.store.refuses = |node, command| node == ONE && matches!(command, StoreCommand::Put { .. });
    fixture.write(8);
    fixture.until("another broker leads", |it| it.leads(2) || it.leads(3));
    for _ in 0..10 {
        fixture.pass(1_000);
        assert!(!fixture.leads(1));
    }
    fixture.until_remote(2);
    fixture.cluster.store.refuses = |_, _| false;
    fixture.until("the preferred leader is back", |it| it.leads(1));
}

#[test]
fn object_that_no_broker_can_read_stops_no_upload_and_is_forgotten() {
    let mut fixture = Fixture::tiered(3, &[1, 2, 3], |_| {});
    fixture.cluster.store.refuses = |_, command| is_download(command);
    fixture.keep_reading(3_000);
    fixture.until_store(StoreHealth::Failing);
    fixture.write(RECORDS);
    fixture.until_remote(1);
    fixture.pass(20_000);
    fixture.until_store(StoreHealth::Usable);
}

#[test]
fn missing_object_is_reported_and_moves_no_leader() {
    let mut fixture = Fixture::tiered(3, &[1, 2, 3], |_| {});
    fixture.cluster.store.objects.retain(|name, _| !name.ends_with(".chunk"));
    fixture.keep_reading(2_000);
    assert!(fixture.leads(1) && fixture.store_status(1).0 == StoreHealth::Failing);
}

#[test]
fn readers_slow_down_while_the_store_refuses_them() {
    let mut fixture = Fixture::tiered(1, &[1], |it| it.settings.store.as_mut().unwrap().review_every.0 *= 4);
    fixture.configure(super::tiered::FETCH_WAIT, Some("1"));
    fixture.cluster.store.refuses = |_, command| matches!(command, StoreCommand::Get { range: Some(_), .. });
    let conn = fixture.cluster.connect_to(ONE);
    let before = fixture.metrics(1).store.gets;
    for _ in 0..100 {
        (0..16).step_by(3).for_each(|offset| drop(fixture.cluster.fetch(ONE, conn, "t", offset, 0)));
        fixture.pass(40);
    }
    // These are 20 review intervals.
    let requests = fixture.metrics(1).store.gets - before;
    assert!((20..60).contains(&requests), "{requests}");
}

#[test]
fn share_consumer_is_not_drained_while_its_records_are_loading() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    fixture.cluster.store.holds = |_, command| is_download(command);
    let mut client = fixture.client();
    let cluster = &mut fixture.cluster;
    let earliest = vec![("share.auto.offset.reset".into(), Some("earliest".into()))];
    client.ok(cluster, Operation::Groups(Box::new(GroupOperation::AlterConfigs("g".into(), earliest))));
    client.ok(cluster, ShareConsumerOperation::Subscribe(ShareConfig::new("g", vec!["t".into()])).into());
    for _ in 0..10 {
        let polled = client.request(cluster, call::acquire(10, Duration::from_secs(1)));
        assert!(polled.records.is_empty() && !polled.is_drained);
    }
    assert!(!cluster.store.held.is_empty());
    cluster.release_store_commands();
    assert!(!client.request(cluster, call::acquire(10, Duration::from_secs(1))).records.is_empty());
}
