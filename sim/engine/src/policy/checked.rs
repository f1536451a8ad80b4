//! Guards brokers and clients against a user's policy, so that its mistakes are not blamed on tidelog.
//!
//! The callers of a policy have no way to fail, so a mistake ends the run with a panic that [`failure_in`] recognizes.

use std::fmt;
use std::panic::AssertUnwindSafe;

use tidelog_broker::policy::{
    Assignor, Candidate, GroupSpec, MemberSpec, Partitions, Placement, PlacementRequest, Replacement,
};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::rng::Rng;

use super::partitioner::{NewRecord, Partitioner};
use crate::panics::catch_panic;

const FAILURE_PREFIX: &str = "The policy `";

/// Returns the sentence about a policy's mistake, without its full stop, if that is the cause of a panic.
pub(crate) fn failure_in(panic: &str) -> Option<&str> {
    let sentence = panic.rsplit_once(". (").map_or(panic, |(sentence, _location)| sentence);
    sentence.starts_with(FAILURE_PREFIX).then_some(sentence)
}

/// A policy that returns only valid answers.
pub(super) struct Checked<P: ?Sized> {
    pub(super) name: String,
    policy: AssertUnwindSafe<Box<P>>,
}

impl<P: ?Sized> Checked<P> {
    pub(super) fn leak(name: String, policy: Box<P>) -> &'static Self {
        Box::leak(Box::new(Self { name, policy: AssertUnwindSafe(policy) }))
    }

    /// Returns the answer of `call`, unless `flaw` finds a mistake in it. `task` follows "failed to".
    fn consult<T: PartialEq>(
        &self,
        task: fmt::Arguments<'_>,
        rng: &mut Rng,
        call: impl Fn(&P, &mut Rng) -> T,
        flaw: impl Fn(&T) -> Option<String>,
    ) -> T {
        let policy: &P = &self.policy.0;
        // With an impure policy, brokers would disagree and seeds would not replay.
        let problem = match catch_panic(|| (call(policy, &mut rng.clone()), call(policy, rng))) {
            Err(message) => format!("it panicked: {}", tidelog_text::escape(&message)),
            Ok((first, second)) if first != second => {
                "two equal calls gave different answers; keep no state, draw only from `rng`, and do not iterate over \
                 a HashMap or a HashSet"
                    .to_owned()
            }
            Ok((answer, _)) => match flaw(&answer) {
                Some(problem) => problem,
                None => return answer,
            },
        };
        panic!("{FAILURE_PREFIX}{}` failed to {task}: {problem}.", self.name)
    }
}

impl Placement for Checked<dyn Placement> {
    fn place(&self, request: &PlacementRequest<'_>, rng: &mut Rng) -> Vec<Vec<NodeId>> {
        let topic = request.topic;
        let flaw = |answer: &Vec<_>| placement_flaw(request, answer);
        self.consult(format_args!("place the topic {topic}"), rng, |policy, rng| policy.place(request, rng), flaw)
    }

    fn replace(&self, request: &Replacement<'_>, rng: &mut Rng) -> NodeId {
        let Replacement { topic, partition, leaving, brokers, .. } = request;
        self.consult(
            format_args!("replace broker {leaving} in {topic}-{partition}"),
            rng,
            |policy, rng| policy.replace(request, rng),
            |node| unknown_broker(*node, brokers).map(|problem| format!("it chose {problem}")),
        )
    }

    fn allows_balancing(&self) -> bool {
        let rng = &mut Rng::stream(0, &[]);
        self.consult(format_args!("answer `allows_balancing`"), rng, |policy, _| policy.allows_balancing(), |_| None)
    }
}

impl Assignor for Checked<dyn Assignor> {
    fn assign(&self, group: &GroupSpec, rng: &mut Rng) -> Vec<Partitions> {
        let flaw = |answer: &Vec<_>| assignment_flaw(group, answer);
        self.consult(format_args!("assign a group's partitions"), rng, |policy, rng| policy.assign(group, rng), flaw)
    }
}

impl Partitioner for Checked<dyn Partitioner> {
    fn partition(&self, record: &NewRecord<'_>, rng: &mut Rng) -> i32 {
        let NewRecord { producer, topic, partitions, sequence, .. } = *record;
        let flaw = |chosen: &i32| {
            let problem = || format!("it chose partition {chosen}, and those of {topic} are 0 to {}", partitions - 1);
            (!(0..partitions).contains(chosen)).then(problem)
        };
        self.consult(
            format_args!("partition record {sequence} of the producer {producer}"),
            rng,
            |policy, rng| policy.partition(record, rng),
            flaw,
        )
    }
}

fn unknown_broker(node: NodeId, brokers: &[Candidate<'_>]) -> Option<String> {
    if brokers.iter().any(|broker| broker.id == node) {
        return None;
    }
    let ids: Vec<u32> = brokers.iter().map(|broker| broker.id.0).collect();
    Some(format!("broker {node}, which is not one of the request's brokers {ids:?}"))
}

fn placement_flaw(request: &PlacementRequest<'_>, answer: &[Vec<NodeId>]) -> Option<String> {
    let PlacementRequest { topic, first_partition, partitions, replication_factor, brokers, .. } = *request;
    if answer.len() != partitions as usize {
        return Some(format!(
            "it must return a list for each of {partitions} partitions, and returned {}",
            answer.len()
        ));
    }
    for (index, nodes) in (first_partition..).zip(answer) {
        if nodes.len() != replication_factor {
            let count = nodes.len();
            return Some(format!("the replication factor is {replication_factor}, and {topic}-{index} got {count}"));
        }
        for (at, node) in nodes.iter().enumerate() {
            if let Some(problem) = unknown_broker(*node, brokers) {
                return Some(format!("{topic}-{index} got {problem}"));
            }
            if nodes[..at].contains(node) {
                return Some(format!("{topic}-{index} got broker {node} twice"));
            }
        }
    }
    None
}

fn assignment_flaw(group: &GroupSpec, answer: &[Partitions]) -> Option<String> {
    let GroupSpec { topics, members, .. } = group;
    if answer.len() != members.len() {
        return Some(format!(
            "it must return a set for each of {} members, and returned {}",
            members.len(),
            answer.len()
        ));
    }
    let mut assigned = Partitions::new();
    for (member, partitions) in members.iter().zip(answer) {
        for &(id, index) in partitions {
            let Some(topic) = member.topics.iter().map(|at| &topics[*at]).find(|topic| topic.id == id) else {
                let member = tidelog_text::escape(&member.id);
                return Some(format!("the member {member} got a topic to which it does not subscribe"));
            };
            if !(0..topic.partitions).contains(&index) {
                return Some(format!("it assigned partition {index} of {}, which does not exist", topic.name));
            }
            if !assigned.insert((id, index)) {
                return Some(format!("it assigned {}-{index} to two members", topic.name));
            }
        }
    }
    for (at, topic) in topics.iter().enumerate() {
        let subscribes = |member: &MemberSpec| member.topics.contains(&at);
        if let Some(index) = (0..topic.partitions).find(|index| !assigned.contains(&(topic.id, *index)))
            && members.iter().any(subscribes)
        {
            return Some(format!("it assigned {}-{index} to no member", topic.name));
        }
    }
    None
}
