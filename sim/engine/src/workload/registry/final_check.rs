//! The requests that must succeed after the faults. Each is repeated until it gets a definite response.
//!
//! 1. The registries take turns to register a schema, and to delete it permanently. These writes also keep any earlier
//!    one with an unknown outcome from committing.
//! 2. Once the topic has had time for compaction, another registry starts. It must report the same state as the others.
//! 3. That registry registers a schema, which must not get the deleted id.

use std::collections::{BTreeMap, VecDeque};

use tidelog_properties::{DetailedViolation, Fact};

use super::REGISTRIES;
use super::checker::{Checker, Reply};
use super::request::{Kind, Request};
use super::traffic::Traffic;

/// The index of the registry that starts last.
const NEW_REGISTRY: usize = REGISTRIES;

#[derive(Debug)]
pub(super) enum Step {
    /// Sends requests, each to the registry with an index. The next step waits for their responses.
    Send(Vec<(usize, Request)>),
    AddRegistry,
}

#[derive(Debug)]
pub(super) struct FinalCheck {
    pub(super) steps: VecDeque<Step>,
    /// The first response to each read.
    reads: BTreeMap<String, Reply>,
}

impl FinalCheck {
    pub(super) fn new(traffic: &mut Traffic, checker: &Checker) -> Self {
        let subject = traffic.unused_subject(Kind::Deleted);
        let delete = |is_permanent| Request::Delete { subject, version: None, is_permanent };
        let settings = checker.changed_settings().into_iter().map(|(subject, setting)| Request::Get(subject, setting));
        let reads = settings.chain([Request::List(None)]);
        let steps = [
            Step::Send(vec![(0, Request::Register(subject, traffic.new_schema(None)))]),
            Step::Send(vec![(1, delete(false))]),
            Step::Send(vec![(2, delete(true))]),
            Step::AddRegistry,
            Step::Send(reads.flat_map(|read| (0..=NEW_REGISTRY).map(move |server| (server, read))).collect()),
            Step::Send(vec![(NEW_REGISTRY, Request::Register(subject, traffic.new_schema(None)))]),
        ];
        Self { steps: steps.into(), reads: BTreeMap::new() }
    }

    /// Checks a definite response.
    pub(super) fn on_reply(&mut self, reply: Reply) -> Result<(), Box<DetailedViolation>> {
        let request = reply.sent.request;
        if request.changed_subject().is_some() {
            // An earlier attempt of a deletion may have succeeded.
            if reply.status == 200 || reply.status == 404 && matches!(request, Request::Delete { .. }) {
                return Ok(());
            }
            let observed = format!("refused {request} after the faults: {}", reply.body);
            return Err(reply.violation("registry-failed", "the change succeeds".to_owned(), &observed, []));
        }
        let Some(first) = self.reads.get(&request.to_string()) else {
            self.reads.insert(request.to_string(), reply);
            return Ok(());
        };
        if first.body == reply.body {
            return Ok(());
        }
        let [own, others] =
            [&reply, first].map(|it| it.body.as_array().map_or(std::slice::from_ref(&it.body), |it| it));
        let position = own.iter().zip(others).take_while(|(own, other)| own == other).count();
        let [own, other] = [own, others].map(|all| all.get(position).map_or("nothing".to_owned(), ToString::to_string));
        let name = first.sent.server + 1;
        let observed = format!("responded to {request} with {own}, and registry {name} with {other}");
        let fact = Fact::new(first.at, format!("Registry {name} responds to {request}"));
        Err(reply.violation("registries-differ", "all registries have the same state".to_owned(), &observed, [fact]))
    }
}
