//! A client with a context of its own. It sends rounds of concurrent requests, and requires that the [model](Model)
//! gives the same responses in some order. A change without a definite response may take effect in any later round.

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};
use tidelog_protocol::id::ClusterId;
use tidelog_protocol::rng::Rng;
use tidelog_registry::DEFAULT_TOPIC;

use super::checker::{Checked, Reply, Sent};
use super::model::{CONTEXT, Model, Operation, Schema};
use super::request::Setting;

/// With more changes in doubt, a session gives way to a new one.
const DOUBTS_MAX: usize = 2;
const LEVELS: [&str; 7] =
    ["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"];
const MODES: [&str; 4] = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];

/// An operation with its response, unless that is in doubt.
type Ended<'a> = (Operation, Option<&'a Json>);
/// Each state that the context may have, with the changes that may still take effect.
type States = BTreeSet<(Model, Vec<Operation>)>;

#[derive(Debug)]
pub(super) struct Session {
    pub(super) context: u64,
    /// The number of requests of the current round that have not ended.
    pub(super) awaited: usize,
    states: States,
    ended: Vec<(Operation, Option<Json>)>,
    facts: Vec<Fact>,
    knows_of_restore: bool,
}

impl Session {
    pub(super) fn new(context: u64) -> Self {
        let states = BTreeSet::from([Default::default()]);
        Self { context, awaited: 0, states, ended: Vec::new(), facts: Vec::new(), knows_of_restore: false }
    }

    /// Adds the restore of the cluster to the current round, unless an earlier one had it.
    pub(super) fn follow_restore(&mut self, cluster: ClusterId) {
        if !std::mem::replace(&mut self.knows_of_restore, true) {
            self.ended.push((Operation::Restore(cluster), Some(json!({}))));
        }
    }

    pub(super) fn has_many_doubts(&self) -> bool {
        self.states.iter().any(|(_, doubts)| doubts.len() > DOUBTS_MAX)
    }

    /// Draws up to three changes and three reads. `recreations` is the field of [`RegistrySpec`](crate::RegistrySpec).
    pub(super) fn draw_round(&mut self, recreations: u64, rng: &mut Rng) -> Vec<Operation> {
        let (model, _) = self.states.first().expect("the last round was explained");
        let round: Vec<Operation> = (rng.below(3)..6).map(|index| draw(model, index < 3, recreations, rng)).collect();
        self.awaited = round.len();
        self.facts.clear();
        round
    }

    /// Ends a request, which may have got no reply. Checks the round if that was its last one.
    pub(super) fn on_ended(&mut self, operation: Operation, sent: Sent, reply: Option<&Reply>) -> Checked {
        self.awaited -= 1;
        let response = reply.map(|it| it.body.clone()).filter(|body| body["error_code"] != 50002);
        if response.is_some() || operation.is_change() && !reply.is_some_and(Reply::is_refused) {
            let text = response.as_ref().map_or("an unknown outcome".to_owned(), Json::to_string);
            self.facts.push(Fact::new(
                sent.at,
                format!("Registry {}: {} ends with {text:.200}", sent.server + 1, sent.request),
            ));
            self.ended.push((operation, response));
        }
        if self.awaited > 0 {
            return Ok(());
        }
        let ended = std::mem::take(&mut self.ended);
        let before = std::mem::take(&mut self.states);
        for (model, doubts) in &before {
            let round = ended.iter().map(|(operation, response)| (*operation, response.as_ref()));
            explain(model, &doubts.iter().map(|it| (*it, None)).chain(round).collect::<Vec<_>>(), &mut self.states);
        }
        let (Some((model, _)), true) = (before.first(), self.states.is_empty()) else { return Ok(()) };
        let sentence = format!("No order of {} concurrent requests explains the registries' responses.", ended.len());
        let details = Details::new(format!("responses that follow from {model:?}"), "other responses")
            .about([Subject::Partition(DEFAULT_TOPIC.to_owned(), 0)]);
        Err(Box::new(DetailedViolation::new("registry-wrong-response", sentence, details.facts(self.facts.drain(..)))))
    }
}

/// Adds the states that result from each order of the operations that gives their responses.
fn explain(model: &Model, operations: &[Ended<'_>], states: &mut States) {
    if operations.iter().all(|(_, response)| response.is_none()) {
        states.insert((model.clone(), operations.iter().map(|(operation, _)| *operation).collect()));
        return;
    }
    for (index, (operation, response)) in operations.iter().enumerate() {
        let mut next = model.clone();
        let expected = next.apply(*operation).unwrap_or_else(|code| json!({"error_code": code}));
        if response.is_none_or(|found| contains(found, &expected)) {
            explain(&next, &[&operations[..index], &operations[index + 1..]].concat(), states);
            // A read that is right now need not be tried later.
            if !operation.is_change() {
                return;
            }
        }
    }
}

fn contains(found: &Json, expected: &Json) -> bool {
    match (found, expected) {
        (Json::Array(all), Json::Array(wanted)) => {
            all.len() == wanted.len() && all.iter().zip(wanted).all(|(a, b)| contains(a, b))
        }
        (_, Json::Object(wanted)) => {
            found["error_code"] == expected["error_code"] && wanted.iter().all(|(name, it)| found[name] == *it)
        }
        _ => found == expected,
    }
}

fn draw(model: &Model, is_change: bool, recreations: u64, rng: &mut Rng) -> Operation {
    let known = model.versions.iter().nth(rng.below(model.versions.len() as u64 + 1) as usize);
    let subject = rng.below(CONTEXT);
    let scope = if rng.per_mille(300) { CONTEXT } else { subject };
    let setting = if rng.per_mille(350) { Setting::Mode } else { Setting::Compatibility };
    let is_import = rng.per_mille(if model.setting(subject, Setting::Mode) == "IMPORT" { 800 } else { 20 });
    let reference = known.filter(|it| it.subject == 0 && subject > 0 && !is_import).map(|it| it.number);
    let schema =
        Schema { field: [None, Some(true), Some(false)][rng.below(3) as usize], is_referable: subject == 0, reference };
    let blocked = model.settings.iter().find(|((_, setting), mode)| *setting == Setting::Mode && **mode != "READWRITE");
    if is_change && recreations > 0 && blocked.is_none() && rng.per_mille(recreations) {
        return match model.versions.iter().rfind(|it| it.subject == subject) {
            Some(latest) if !latest.is_deleted || rng.per_mille(200) => {
                Operation::Delete(subject, rng.per_mille(700).then_some(latest.number), latest.is_deleted)
            }
            _ => Operation::Register(subject, schema, None),
        };
    }
    match (is_change, rng.below(10), known, blocked) {
        (true, 0..=2, _, Some(((scope, _), _))) => Operation::Set(*scope, Setting::Mode, None),
        (true, 2..=4, Some(it), _) => {
            Operation::Delete(it.subject, rng.per_mille(700).then_some(it.number), it.is_deleted == rng.per_mille(800))
        }
        (true, 5 | 6, ..) => {
            let values: &[&str] = if setting == Setting::Mode { &MODES } else { &LEVELS };
            Operation::Set(scope, setting, values.get(rng.below(values.len() as u64 + 1) as usize).copied())
        }
        (true, ..) => Operation::Register(subject, schema, is_import.then(|| rng.between(1, 12))),
        (false, 0, ..) => Operation::Get(scope, setting),
        (false, 1 | 2, ..) => Operation::Find(subject, schema),
        (false, 3..=6, ..) => Operation::Check(subject, schema),
        (false, 7, ..) => Operation::Latest(subject),
        (false, ..) => Operation::List(subject),
    }
}
