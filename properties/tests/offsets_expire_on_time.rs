//! Tests the offset expiry checker against a model of a coordinator, which expires offsets correctly or with a bug.

use std::collections::BTreeMap;

use proptest::prelude::*;
use tidelog_properties::{DetailedViolation, OffsetExpiry};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::batch::Record;
use tidelog_protocol::kafka::wire::Writer;
use tidelog_protocol::time::Timestamp;

const RETENTION_MS: i64 = 100;
const GROUP: &str = "readers";
const TOPICS: [&str; 3] = ["orders", "payments", "refunds"];

/// The subscription of each member.
type Members = Vec<Vec<&'static str>>;

#[derive(Clone, Debug)]
enum Step {
    Commit(&'static str),
    Rebalance {
        members: Members,
        are_consumers: bool,
    },
    /// The clock advances, or jumps back.
    Wait(i64),
    Expire,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Bug {
    RetentionHalved,
    FromCommitAlone,
    FromEmptyAlone,
    SubscriptionsIgnored,
    FirstMemberOnly,
    ProtocolTypeIgnored,
    UnsubscribedAtOnce,
}

struct Coordinator {
    checker: OffsetExpiry,
    now: i64,
    committed_at: BTreeMap<&'static str, i64>,
    /// The latest generation: its members, whether they are consumers, and when it started.
    generation: Option<(Members, bool, i64)>,
    /// Whether the bug has removed an offset that was not due.
    misbehaved: bool,
}

impl Coordinator {
    fn new() -> Self {
        let checker = OffsetExpiry::new(RETENTION_MS, TOPICS.map(str::to_owned).into());
        Self { checker, now: 1_000_000, committed_at: BTreeMap::new(), generation: None, misbehaved: false }
    }

    fn run(&mut self, steps: &[Step], bug: Option<Bug>) -> Result<(), Box<DetailedViolation>> {
        for step in steps {
            match step {
                Step::Commit(topic) => {
                    self.committed_at.insert(topic, self.now);
                    self.write(offset_key(topic), Some(Writer::new(0, false)))?;
                }
                Step::Rebalance { members, are_consumers } => {
                    self.generation = Some((members.clone(), *are_consumers, self.now));
                    self.write(group_key(), Some(group_value(members, *are_consumers)))?;
                }
                Step::Wait(ms) => self.now += ms,
                Step::Expire => {
                    for topic in TOPICS {
                        if self.is_due(topic, bug) {
                            self.misbehaved |= !self.is_due(topic, None);
                            self.committed_at.remove(topic);
                            assert_eq!(self.write(offset_key(topic), None)?.as_deref(), Some(topic));
                        }
                    }
                }
            }
        }
        Ok(())
    }

    fn is_due(&self, topic: &str, bug: Option<Bug>) -> bool {
        let has = |planted| bug == Some(planted);
        let is_old = |since: i64| self.now - since >= RETENTION_MS >> u8::from(has(Bug::RetentionHalved));
        let Some(&committed_at) = self.committed_at.get(topic) else { return false };
        let Some((members, are_consumers, since)) = &self.generation else { return is_old(committed_at) };
        if members.is_empty() {
            return (is_old(committed_at) || has(Bug::FromEmptyAlone)) && (is_old(*since) || has(Bug::FromCommitAlone));
        }
        let mut members = members.iter().take(if has(Bug::FirstMemberOnly) { 1 } else { usize::MAX });
        (*are_consumers || has(Bug::ProtocolTypeIgnored))
            && (!members.any(|topics| topics.contains(&topic)) || has(Bug::SubscriptionsIgnored))
            && (is_old(committed_at) || has(Bug::UnsubscribedAtOnce))
    }

    /// Appends a record to `__consumer_offsets`. Returns the topic whose offset it removes.
    fn write(&mut self, key: Writer, value: Option<Writer>) -> Result<Option<String>, Box<DetailedViolation>> {
        let (key, value) = (Some(key.into_bytes()), value.map(Writer::into_bytes));
        let record = Record { offset: Offset(0), timestamp: Timestamp(self.now), key, value, headers: Vec::new() };
        Ok(self.checker.appended(&record)?.map(|removed| removed.topic))
    }
}

fn key(version: i16) -> Writer {
    let mut key = Writer::new(0, false);
    key.put(&version);
    key.put(&GROUP.to_owned());
    key
}

fn group_key() -> Writer {
    key(2)
}

fn offset_key(topic: &str) -> Writer {
    let mut key = key(1);
    key.put(&topic.to_owned());
    key.put(&0_i32);
    key
}

/// Encodes version 3 of `GroupMetadataValue`. Its own timestamp is wrong, because the checker must not rely on it.
fn group_value(members: &Members, are_consumers: bool) -> Writer {
    let (mut value, null) = (Writer::new(0, false), None::<String>);
    value.put(&3_i16);
    value.put(&if are_consumers { "consumer" } else { "connect" }.to_owned());
    value.put(&1_i32);
    (0..2).for_each(|_| value.put(&null));
    value.put(&0_i64);
    value.put(&(members.len() as i32));
    for topics in members {
        [Some("member"), None, Some("client"), Some("host")].iter().for_each(|it| value.put(&it.map(str::to_owned)));
        (0..2).for_each(|_| value.put(&10_000_i32));
        let mut subscription = Writer::new(0, false);
        subscription.put(&0_i16);
        subscription.put(&topics.iter().map(|topic| (*topic).to_owned()).collect::<Vec<_>>());
        subscription.put(&-1_i32);
        value.put(&subscription.into_bytes());
        // An empty assignment.
        value.put(&0_i32);
    }
    value
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let members = prop::collection::vec(prop::sample::subsequence(TOPICS.to_vec(), 0..=3), 0..3);
    let step = prop_oneof![
        3 => prop::sample::select(TOPICS.to_vec()).prop_map(Step::Commit),
        2 => (members, prop::bool::weighted(0.8))
            .prop_map(|(members, are_consumers)| Step::Rebalance { members, are_consumers }),
        5 => (1..=10_i64).prop_map(|tens| Step::Wait(10 * tens)),
        1 => (-300..300_i64).prop_map(Step::Wait),
        4 => Just(Step::Expire),
    ];
    prop::collection::vec(step, 0..80)
}

proptest! {
    #[test]
    fn correct_coordinator_passes_despite_clock_jumps(steps in steps()) {
        prop_assert_eq!(Coordinator::new().run(&steps, None), Ok(()));
    }

    #[test]
    fn every_early_expiry_is_reported(
        steps in steps(),
        bug in prop::sample::select(vec![
            Bug::RetentionHalved,
            Bug::FromCommitAlone,
            Bug::FromEmptyAlone,
            Bug::SubscriptionsIgnored,
            Bug::FirstMemberOnly,
            Bug::ProtocolTypeIgnored,
            Bug::UnsubscribedAtOnce,
        ]),
    ) {
        let mut coordinator = Coordinator::new();
        let found = coordinator.run(&steps, Some(bug)).err().map(|violation| violation.kind);
        prop_assert_eq!(found, coordinator.misbehaved.then_some("expired-early"));
    }
}

#[test]
fn only_a_request_removes_fresh_offsets_or_a_group_with_members() {
    for is_requested in [false, true] {
        let mut coordinator = Coordinator::new();
        let steps = [Step::Rebalance { members: vec![vec![]], are_consumers: true }, Step::Commit("orders")];
        assert_eq!(coordinator.run(&steps, None), Ok(()));
        if is_requested {
            coordinator.checker.exempt(GROUP);
        }
        assert_eq!(coordinator.write(offset_key("orders"), None).is_ok(), is_requested);
        assert_eq!(coordinator.write(group_key(), None).is_ok(), is_requested);
    }
}

#[test]
fn retention_begins_when_the_last_member_leaves_even_if_that_is_written_late() {
    for delay in [RETENTION_MS - 1, RETENTION_MS] {
        let mut coordinator = Coordinator::new();
        assert_eq!(coordinator.run(&[Step::Commit("orders"), Step::Wait(RETENTION_MS)], None), Ok(()));
        coordinator.checker.member_leaves(GROUP, "member", Timestamp(coordinator.now));
        coordinator.now += delay;
        let mut member_key = key(5);
        member_key.put(&"member".to_owned());
        assert_eq!(coordinator.write(member_key, None), Ok(None));
        assert_eq!(coordinator.write(offset_key("orders"), None).is_ok(), delay == RETENTION_MS);
    }
}

#[test]
fn offsets_of_other_topics_may_be_removed_with_their_topic() {
    let mut coordinator = Coordinator::new();
    assert_eq!(coordinator.run(&[Step::Commit("temporary")], None), Ok(()));
    assert_eq!(coordinator.write(offset_key("temporary"), None), Ok(Some("temporary".to_owned())));
}

#[test]
fn malformed_record_is_unexplained() {
    let violation = Coordinator::new().write(key(1), None).expect_err("the key has no topic");
    assert_eq!(violation.kind, "unexplained");
}
