//! Compares the assignors with Apache Kafka's. `.ci/group-tables` writes the table.

use std::sync::Arc;

use super::{AddedAssignors, GroupSpec, MemberSpec, NamedAssignor, SubscribedTopic};
use crate::coordinator::groups::partitions::Partitions;
use crate::id::TopicId;
use crate::rng::Rng;

const TABLE: &str = include_str!("../../../../../tests/golden/kafka_group_assignments.tsv");

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').filter(|item| !item.is_empty())
}

fn topic(index: u128) -> TopicId {
    TopicId(index.to_be_bytes())
}

fn partitions(text: &str) -> Partitions {
    let pairs = list(text).map(|item| item.split_once(':').unwrap());
    pairs.map(|(index, partition)| (topic(index.parse().unwrap()), partition.parse().unwrap())).collect()
}

fn member(text: &str) -> MemberSpec {
    let [id, instance, topics, current] = text.split('|').collect::<Vec<_>>()[..] else { panic!("{text}") };
    MemberSpec {
        id: id.to_owned(),
        instance: (!instance.is_empty()).then(|| instance.to_owned()),
        topics: list(topics).map(|index| index.parse().unwrap()).collect(),
        current: Arc::new(partitions(current)),
        ..MemberSpec::default()
    }
}

fn assign(assignor: NamedAssignor, spec: &GroupSpec) -> Vec<Partitions> {
    assignor.policy.assign(spec, &mut Rng::stream(0, &[]))
}

/// Each row with its assignor, its input and Kafka's result.
fn rows() -> impl Iterator<Item = (&'static str, NamedAssignor, GroupSpec, Vec<Partitions>)> {
    TABLE.lines().map(|row| {
        let [name, counts, members, result] = row.split('\t').collect::<Vec<_>>()[..] else { panic!("{row}") };
        let counts = (0..).zip(list(counts));
        let topics = counts.map(|(at, count)| SubscribedTopic::unnamed(topic(at), count.parse().unwrap())).collect();
        let spec = GroupSpec { topics, members: members.split(' ').map(member).collect() };
        (row, AddedAssignors::default().find(name).unwrap(), spec, result.split('|').map(partitions).collect())
    })
}

fn has_ties(assignor: NamedAssignor, spec: &GroupSpec) -> bool {
    assignor == NamedAssignor::UNIFORM && spec.members.iter().any(|member| member.topics != spec.members[0].topics)
}

#[test]
fn ranges_and_equal_subscriptions_are_assigned_as_in_kafka() {
    let rows: Vec<_> = rows().filter(|(_, assignor, spec, _)| !has_ties(*assignor, spec)).collect();
    assert!(rows.len() > 150);
    for (row, assignor, spec, expected) in rows {
        assert_eq!(assign(assignor, &spec), expected, "{row}");
    }
}

/// Kafka picks among equally loaded members in another order, so only the quality of the results can be compared.
#[test]
fn different_subscriptions_are_assigned_as_evenly_as_in_kafka() {
    let mut moved = [0, 0];
    let mut squares = [0, 0];
    for (row, assignor, spec, expected) in rows().filter(|(_, assignor, spec, _)| has_ties(*assignor, spec)) {
        let targets = assign(assignor, &spec);
        let sorted = |targets: &[Partitions]| {
            let mut all: Vec<_> = targets.iter().flatten().copied().collect();
            all.sort_unstable();
            all
        };
        assert_eq!(sorted(&targets), sorted(&expected), "every partition has one owner: {row}");
        for (owner, target) in spec.members.iter().zip(&targets) {
            for (id, _) in target {
                let subscribes = |member: &MemberSpec| member.topics.iter().any(|topic| spec.topics[*topic].id == *id);
                assert!(subscribes(owner), "{row}");
                let mut others = spec.members.iter().zip(&targets).filter(|(member, _)| subscribes(member));
                assert!(others.all(|(_, other)| other.len() + 1 >= target.len()), "a move would be more even: {row}");
            }
        }
        for (side, targets) in [&targets, &expected].into_iter().enumerate() {
            let lost = |(member, target): (&MemberSpec, &Partitions)| member.current.difference(target).count();
            moved[side] += spec.members.iter().zip(targets).map(lost).sum::<usize>();
            squares[side] += targets.iter().map(|target| target.len().pow(2)).sum::<usize>();
        }
    }
    assert!(moved[1] > 50 && moved[0] * 100 <= moved[1] * 105, "{moved:?}");
    assert!(squares[0] * 100 <= squares[1] * 101, "{squares:?}");
}

#[test]
fn previous_targets_that_overlap_or_are_out_of_range_are_repaired() {
    let spec = GroupSpec {
        topics: vec![SubscribedTopic::unnamed(topic(0), 2)],
        members: vec![member("a||0|0:0,0:5,7:0"), member("b||0|0:-1,0:0")],
    };
    assert_eq!(assign(NamedAssignor::UNIFORM, &spec), [partitions("0:0"), partitions("0:1")]);
}
