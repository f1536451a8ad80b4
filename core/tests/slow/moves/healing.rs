//! The balancer rebuilds the replicas of a lost broker, and relieves a full disk.

use tidelog_broker::disk::DiskSpace;
use tidelog_broker::effect::Input;
use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::ResponseBody;
use tidelog_protocol::kafka::messages::{FeatureUpdateKey, UpdateFeaturesRequest};
use tidelog_protocol::level::{FEATURE, FeatureLevel};

use super::support::{Fixture, MANY};

const DELAY: &str = "tidelog.balancer.heal.delay.ms";
const ENABLE: &str = "tidelog.balancer.heal.enable";

impl Fixture {
    /// Turns the balancer on, with no delay for healing and the default delay for balancing.
    fn start_healing(&mut self) {
        self.unpin("t");
        self.configure(DELAY, Some("0"));
        self.configure("tidelog.balancer.enable", Some("true"));
    }

    #[track_caller]
    fn assert_stays_on(&mut self, brokers: &[u32]) {
        self.pass(3_000);
        assert_eq!(self.targets("t"), [brokers]);
    }
}

#[test]
fn replica_is_rebuilt_in_the_same_rack_after_the_delay_and_its_broker_may_return() {
    let racks = [(1, "a"), (2, "b"), (3, "c"), (4, "a"), (5, "c")].map(|(node, rack)| (NodeId(node), rack));
    let mut fixture = Fixture::empty(5, |cluster| cluster.racks = racks.into());
    fixture.create("t", &[&[1, 2, 3]]);
    fixture.write(5);
    fixture.start_healing();
    fixture.configure(DELAY, Some("5000"));
    let lost = fixture.stop([3]);
    fixture.assert_stays_on(&[1, 2, 3]);
    fixture.until("the move starts", |it| it.targets("t") != [[1, 2, 3]]);
    fixture.assert_ends_on(&[1, 2, 5]);
    fixture.start(lost);
    fixture.assert_ends_on(&[1, 2, 5]);
}

#[test]
fn rebuilding_is_cancelled_when_the_broker_returns() {
    let mut fixture = Fixture::new(4, &[1, 2, 3], MANY);
    fixture.configure("tidelog.balancer.rate", Some("1"));
    fixture.start_healing();
    let lost = fixture.stop([3]);
    fixture.until_state("copying");
    assert_eq!(fixture.moves().running[0].cause, "rebuild");
    fixture.start(lost);
    fixture.assert_ends_on(&[1, 2, 3]);
}

#[test]
fn healing_obeys_the_operator() {
    let mut fixture = Fixture::new(4, &[1, 2, 3], 2);
    fixture.configure(DELAY, Some("0"));
    fixture.configure("tidelog.balancer.enable", Some("true"));
    let _lost = fixture.stop([3]);
    // A partition that was placed by hand is pinned.
    fixture.assert_stays_on(&[1, 2, 3]);
    fixture.configure("tidelog.balancer.enable", Some("false"));
    fixture.unpin("t");
    fixture.assert_stays_on(&[1, 2, 3]);
    fixture.configure(ENABLE, Some("false"));
    fixture.configure("tidelog.balancer.enable", Some("true"));
    fixture.assert_stays_on(&[1, 2, 3]);
    fixture.configure(ENABLE, None);
    fixture.until("the move starts", |it| it.targets("t") != [[1, 2, 3]]);
    fixture.assert_ends_on(&[1, 2, 4]);
}

#[test]
fn nothing_is_rebuilt_while_a_network_fault_is_likelier() {
    let mut fixture = Fixture::new(5, &[1, 2, 3], 2);
    fixture.create("other", &[&[4, 5, 1]]);
    let [_lost, returning] = fixture.stop([3, 4]);
    fixture.start_healing();
    fixture.until_balancer("may be a network fault");
    fixture.assert_stays_on(&[1, 2, 3]);
    fixture.start([returning]);
    fixture.until("the replica is rebuilt", |it| !it.targets("t")[0].contains(&3) && !it.is_moving());
}

#[test]
fn partition_without_a_majority_waits_for_its_broker() {
    let mut fixture = Fixture::new(4, &[1, 3], 2);
    fixture.start_healing();
    let lost = fixture.stop([3]);
    fixture.pass(5_000);
    assert!(!fixture.leads(1));
    fixture.start(lost);
    fixture.assert_ends_on(&[1, 3]);
}

#[test]
fn replica_leaves_a_disk_that_is_past_its_limit() {
    let mut fixture = Fixture::new(3, &[1, 2], 5);
    fixture.start_healing();
    fixture.start_balancer();
    fixture.assert_comes_to_rest();
    fixture.cluster.inputs.push_back((NodeId(2), Input::DiskSpace(DiskSpace::new(100 << 30, 10 << 30))));
    fixture.until("the move starts", |it| it.targets("t") != [[1, 2]]);
    fixture.assert_ends_on(&[1, 3]);
}

#[test]
fn upgraded_cluster_heals_only_once_an_operator_enables_it() {
    let mut fixture = Fixture::empty(4, |cluster| {
        cluster.newest = (1..=4).map(|node| (NodeId(node), FeatureLevel::TIERED_STORAGE)).collect();
    });
    fixture.create("t", &[&[1, 2, 3]]);
    fixture.cluster.newest.clear();
    for node in 1..=4 {
        fixture.cluster.restart(NodeId(node));
        fixture.cluster.ready();
    }
    fixture.pass(1_000);
    let update = FeatureUpdateKey { feature: FEATURE.into(), max_version_level: 14, ..FeatureUpdateKey::default() };
    let request = UpdateFeaturesRequest { feature_updates: vec![update], ..UpdateFeaturesRequest::default() };
    let controller = fixture.cluster.controller_leader();
    assert!(matches!(fixture.cluster.request(controller, 1, request), ResponseBody::UpdateFeatures(_)));
    assert_eq!(fixture.image().level(), FeatureLevel::LINKS);

    fixture.start_healing();
    let _lost = fixture.stop([3]);
    fixture.assert_stays_on(&[1, 2, 3]);
    fixture.configure(ENABLE, Some("true"));
    fixture.until("the move starts", |it| it.targets("t") != [[1, 2, 3]]);
    fixture.assert_ends_on(&[1, 2, 4]);
}

#[test]
fn rebuilding_chooses_another_broker_if_its_destination_fails() {
    let mut fixture = Fixture::new(7, &[5, 6, 7], MANY);
    fixture.configure("tidelog.balancer.rate", Some("1"));
    fixture.start_healing();
    let _lost = fixture.stop([7]);
    fixture.until_state("copying");
    let destination = fixture.targets("t")[0][2];
    let _also_lost = fixture.stop([destination]);
    fixture.configure("tidelog.balancer.rate", None);
    fixture.until("the replica is rebuilt", |it| !it.is_moving());
    assert!(fixture.targets("t")[0].iter().all(|node| ![7, destination].contains(node)));
}

#[test]
fn rebuilding_avoids_a_broker_behind_a_broken_link() {
    for breaks_first in [true, false] {
        let mut fixture = Fixture::new(5, &[2, 1, 5], MANY);
        fixture.configure("tidelog.balancer.rate", Some("1"));
        fixture.start_healing();
        let break_link = |it: &mut Fixture| it.cluster.loses = |from, to, _| from.0 * to.0 == 6;
        if breaks_first {
            break_link(&mut fixture);
            fixture.pass(5_000);
            assert_eq!(fixture.moves().balancer.unwrap(), "waiting while the link between brokers 2 and 3 is broken");
        }
        let _lost = fixture.stop([5]);
        fixture.until("the move starts", |it| it.is_moving());
        assert_eq!(fixture.targets("t"), [[2, 1, if breaks_first { 4 } else { 3 }]]);
        break_link(&mut fixture);
        fixture.configure("tidelog.balancer.rate", None);
        fixture.until("the replica is rebuilt", |it| !it.is_moving());
        assert_eq!(fixture.targets("t"), [[2, 1, 4]]);
    }
}

#[test]
fn move_names_the_broken_link_that_holds_it() {
    let mut fixture = Fixture::new(3, &[2], 5);
    fixture.cluster.loses = |from, to, _| from.0 * to.0 == 6;
    fixture.move_to(&[3]);
    assert!(fixture.until_state("the link between the leader and broker 3 is broken"));
}
