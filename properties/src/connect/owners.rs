//! Checks that a task, or a source partition, never has two owners that act at the same time, and that a
//! leader takes tasks away without a release only from members that are gone.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use super::TaskInstance;
use crate::violation::Violations;
use crate::{DetailedViolation, Details, Fact, Subject};

/// Checks the rules `single-owner` and `live-member-lost`. An owner is identified by the epoch of its assignment.
#[derive(Debug, Default)]
pub struct Owners {
    /// For each resource, when each epoch first acted, and in which task.
    first_actions: BTreeMap<String, BTreeMap<u64, (u64, TaskInstance)>>,
    /// When and by which worker each member was first declared lost, and when each last asked to join the group.
    lost: BTreeMap<String, (u64, String)>,
    joins: BTreeMap<String, u64>,
    /// When each generation got its leader, and the name of that worker.
    leaders: Vec<(u64, i32, String)>,
    unreliable_until: Option<u64>,
    violations: Violations,
}

impl Owners {
    /// Records a fault, such as a stopped clock, that can make a lease outlast its session. Owners may overlap up to
    /// the time `until`.
    pub fn leases_unreliable(&mut self, until: u64) {
        self.unreliable_until = self.unreliable_until.max(Some(until));
    }

    /// Checks an action that the owner with this epoch decided on at the time `at` or later. `action` completes the
    /// sentence "The old owner ...".
    ///
    /// An owner's first action must be reported with its exact time.
    pub fn acted(&mut self, task: &TaskInstance, resource: &str, epoch: u64, at: u64, action: &str) {
        let epochs = self.first_actions.entry(resource.to_owned()).or_default();
        epochs.entry(epoch).or_insert_with(|| (at, task.clone()));
        if self.unreliable_until.is_some_and(|until| at <= until) {
            return;
        }
        let Some((later, (since, successor))) =
            epochs.range((Excluded(epoch), Unbounded)).find(|(_, (since, _))| *since < at)
        else {
            return;
        };
        self.violations.add("single-owner", resource.to_owned(), || {
            let message = format!("The old owner of {resource} {action} after the new owner had started.");
            let details = Details::new(
                "the old owner stops before the new one starts",
                format!("it still acts {} ms later", (at - since) / 1_000),
            )
            .about([Subject::Connect, task.subject()])
            .fact(task.fact(epochs[&epoch].0, epoch, "starts"))
            .fact(successor.fact(*since, *later, "starts as the new owner"))
            .fact(task.fact(at, epoch, &format!("is still running: it {action}")));
            (message, details)
        });
    }

    /// Records that a leader has decided that this member of the group is gone for good.
    pub fn declared_lost(&mut self, leader: &str, member: &str, at: u64) {
        self.lost.entry(member.to_owned()).or_insert((at, leader.to_owned()));
    }

    /// Records that a worker leads a generation of the group, for the facts of a violation.
    pub fn leads(&mut self, worker: &str, generation: i32, at: u64) {
        self.leaders.push((at, generation, worker.to_owned()));
    }

    /// Records that a member sends JoinGroup.
    pub fn joining(&mut self, member: &str, at: u64) {
        self.joins.insert(member.to_owned(), at);
    }

    /// Checks a member whose last JoinGroup request has succeeded.
    pub fn joined(&mut self, member: &str) {
        let (Some(&(lost, ref leader)), Some(&joined)) = (self.lost.get(member), self.joins.get(member)) else {
            return;
        };
        if joined <= lost || self.unreliable_until.is_some_and(|until| lost <= until) {
            return;
        }
        self.violations.add("live-member-lost", String::new(), || {
            let message =
                "A leader declared the tasks of a worker lost, although it was still in the group.".to_owned();
            let earlier = || self.leaders.iter().filter(|(at, ..)| *at <= lost);
            let terms = earlier()
                .rfind(|(.., worker)| worker == leader)
                .into_iter()
                .chain(earlier().max_by_key(|(_, generation, _)| generation));
            let details = Details::new(
                "only members that have left the group are declared lost",
                format!("{member} is still a member"),
            )
            .about([Subject::Connect, Subject::Member(member.to_owned())])
            .facts(terms.map(|(at, generation, worker)| {
                Fact::new(*at, format!("The leader of generation {generation} is {worker}"))
            }))
            .fact(Fact::new(lost, format!("As leader, {leader} writes to the config topic that {member} is lost")))
            .fact(Fact::new(joined, format!("Member {member} rejoins the group with the same member id")));
            (message, details)
        });
    }

    /// Returns the violations found so far.
    pub fn violations(&self) -> Vec<DetailedViolation> {
        self.violations.clone().into_vec()
    }
}
