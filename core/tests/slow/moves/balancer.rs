//! The moves that the controller starts by itself.

use tidelog_broker::disk::DiskSpace;
use tidelog_broker::effect::Input;
use tidelog_client::{Reassignment, call};
use tidelog_protocol::id::NodeId;

use super::support::{Fixture, MANY, SEND_RATE};
use crate::support::hosted::HostedClient;
use crate::support::members::{CANCEL, DECOMMISSION};

impl Fixture {
    pub(super) fn unpin(&mut self, topic: &str) {
        let partitions = 0..self.targets(topic).len() as i32;
        self.request(call::reassign(partitions.map(|index| (topic.to_owned(), index, Reassignment::Unpin)).collect()));
    }

    pub(super) fn start_balancer(&mut self) {
        self.configure("tidelog.balancer.delay.ms", Some("0"));
        self.configure("tidelog.balancer.enable", Some("true"));
    }

    #[track_caller]
    pub(super) fn until_balancer(&mut self, words: &str) {
        self.until(words, |it| {
            it.pass(400);
            it.moves().balancer.is_some_and(|state| state.contains(words))
        });
    }

    /// Waits until the cluster is balanced, and asserts that the balancer then changes nothing.
    #[track_caller]
    pub(super) fn assert_comes_to_rest(&mut self) {
        self.until_balancer("balanced");
        let targets = self.targets("t");
        // The brokers mark their progress after the last move.
        self.pass(8_000);
        let applied = self.image().applied();
        self.pass(3_000);
        assert_eq!((self.image().applied(), self.is_moving(), self.targets("t")), (applied, false, targets));
    }

    /// Returns the number of replicas, and of preferred leaders, that each of the first `N` brokers has in `t`.
    fn counts<const N: usize>(&self) -> [(usize, usize); N] {
        let targets = self.targets("t");
        std::array::from_fn(|at| {
            let held = targets.iter().filter(|target| target.contains(&(at as u32 + 1)));
            (held.clone().count(), held.filter(|target| target[0] == at as u32 + 1).count())
        })
    }
}

#[test]
fn new_broker_gets_its_share_after_the_delay() {
    let mut fixture = Fixture::empty(3, |cluster| cluster.settings.balancer = None);
    assert_eq!(fixture.cluster.create_topic("t", 8, 2), 0);
    fixture.create("placed", &[&[1], &[1], &[2], &[2], &[3], &[3]]);
    fixture.write(5);
    fixture.cluster.join([4]);
    fixture.until_balancer("tidelog.balancer.delay.ms");
    assert_eq!(fixture.counts::<4>()[3], (0, 0));

    fixture.configure("tidelog.balancer.delay.ms", Some("0"));
    fixture.assert_comes_to_rest();
    assert_eq!(fixture.targets("placed"), [[1], [1], [2], [2], [3], [3]]);
    let [first, second, third, new] = fixture.counts::<4>();
    let mut totals = [first.0 + 2, second.0 + 2, third.0 + 2, new.0];
    totals.sort_unstable();
    assert_eq!(totals, [5, 5, 6, 6]);
    assert!(new.1 >= 3, "{new:?}");
    assert_eq!(fixture.read().0, fixture.written);
}

#[test]
fn replicas_are_spread_over_racks_even_if_the_counts_stay_uneven() {
    let racks = [(1, "a"), (2, "a"), (3, "a"), (4, "b")].map(|(node, rack)| (NodeId(node), rack));
    let mut fixture = Fixture::empty(4, |cluster| cluster.racks = racks.into());
    fixture.create("t", &[&[1, 2][..]; 6]);
    fixture.unpin("t");
    fixture.start_balancer();
    fixture.assert_comes_to_rest();
    assert_eq!(fixture.counts::<4>().map(|(replicas, _)| replicas), [2, 2, 2, 6]);
}

#[test]
fn disk_limit_outranks_racks() {
    let racks = [(1, "a"), (2, "a"), (3, "b")].map(|(node, rack)| (NodeId(node), rack));
    let mut fixture = Fixture::empty(3, |cluster| cluster.racks = racks.into());
    fixture.create("t", &[&[1, 2]]);
    fixture.write(MANY);
    fixture.unpin("t");
    fixture.set_free_space(3, 4 << 20);
    fixture.configure("tidelog.balancer.disk.max.percent", Some("1"));
    fixture.start_balancer();
    fixture.until_balancer("cannot move t-0, because it would fill a disk");
    assert!(fixture.moves().is_balancer_blocked && fixture.targets("t") == [[1, 2]]);
    fixture.configure("tidelog.balancer.disk.max.percent", None);
    fixture.assert_comes_to_rest();
    fixture.assert_ends_on(&[1, 3]);
}

#[test]
fn balancer_cancels_its_move_to_a_fenced_broker_and_waits_for_it() {
    let racks = [(1, "a"), (2, "a"), (3, "b")].map(|(node, rack)| (NodeId(node), rack));
    let mut fixture = Fixture::empty(3, |cluster| cluster.racks = racks.into());
    fixture.create("t", &[&[1, 2]]);
    fixture.write(MANY);
    fixture.unpin("t");
    fixture.configure("tidelog.balancer.rate", Some("1"));
    fixture.start_balancer();
    fixture.until_state("copying");
    assert_eq!(fixture.moves().running[0].cause, "balancer");
    let stopped = fixture.stop([3]);
    fixture.assert_ends_on(&[1, 2]);
    fixture.until_balancer("broker 3 is fenced");

    fixture.start(stopped);
    fixture.until_state("copying");
    fixture.change("t", Reassignment::Cancel);
    fixture.assert_comes_to_rest();
    fixture.assert_ends_on(&[1, 2]);
}

#[test]
fn draining_broker_is_emptied_although_the_balancer_is_off_and_the_partition_is_pinned() {
    let mut fixture = Fixture::new(4, &[1, 2, 3], MANY);
    fixture.cluster.decommission(1);
    fixture.assert_ends_on(&[4, 2, 3]);
}

#[test]
fn preferred_leaders_stay_even_when_all_their_brokers_are_drained_together() {
    for pause in [0, 1_000] {
        let mut fixture = Fixture::empty(3, |_| {});
        assert_eq!(fixture.cluster.create_topic("t", 6, 3), 0);
        fixture.cluster.join([4, 5, 6]);
        for node in 1..=3 {
            assert_eq!(fixture.cluster.unregister(node, DECOMMISSION), Ok(()));
            fixture.pass(pause);
        }
        fixture.until("all replicas have a new broker", |it| it.counts::<3>() == [(0, 0); 3]);
        let counts = fixture.counts::<6>();
        assert!(counts[3..].iter().all(|(_, leaders)| (1..=3).contains(leaders)), "{pause}: {counts:?}");
    }
}

#[test]
fn lost_broker_is_drained_and_an_obstacle_is_reported() {
    let mut fixture = Fixture::new(5, &[1, 2, 3], 5);
    let _lost = fixture.stop([3]);
    fixture.set_free_space(4, 0);
    let down = fixture.stop([5]);
    assert_eq!(fixture.cluster.unregister(3, DECOMMISSION), Ok(()));
    fixture.until_balancer("cannot move t-0, because it would fill a disk");
    fixture.start(down);
    fixture.until("the broker is removed", |it| !it.image().brokers().contains_key(&NodeId(3)));
    fixture.assert_ends_on(&[1, 2, 5]);
}

#[test]
fn drain_may_exceed_the_default_disk_limit_and_stops_when_it_is_cancelled() {
    let mut fixture = Fixture::new(2, &[1], MANY);
    fixture.cluster.inputs.push_back((NodeId(2), Input::DiskSpace(DiskSpace::new(100 << 30, 10 << 30))));
    fixture.configure(SEND_RATE, Some("1"));
    assert_eq!(fixture.cluster.unregister(1, DECOMMISSION), Ok(()));
    fixture.until_state("copying");
    assert_eq!(fixture.cluster.unregister(1, CANCEL), Ok(()));
    fixture.assert_ends_on(&[1]);
}

#[test]
fn drain_chooses_another_broker_if_its_target_fails() {
    let mut fixture = Fixture::new(5, &[1], MANY);
    fixture.configure(SEND_RATE, Some("1"));
    assert_eq!(fixture.cluster.unregister(1, DECOMMISSION), Ok(()));
    fixture.until_state("copying");
    let _lost = fixture.stop([fixture.targets("t")[0][0]]);
    fixture.configure(SEND_RATE, None);
    fixture.until("the broker is removed", |it| !it.image().brokers().contains_key(&NodeId(1)));
    assert_eq!(fixture.read().0, fixture.written);
}

#[test]
fn internal_topics_get_three_replicas_once_there_are_three_brokers() {
    let mut fixture = Fixture::new(1, &[1], 0);
    HostedClient::producer(&mut fixture.cluster, 11, "id", None);
    fixture.cluster.join([2, 3]);
    fixture.until("the topic has grown", |it| it.targets("__transaction_state") == [[1, 2, 3]] && !it.is_moving());
    assert_eq!(fixture.targets("t"), [[1]]);
}
