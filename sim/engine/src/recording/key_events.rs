//! Selects the few events that explain a violation.
//!
//! Nearly every step of a run is in the causal past of its violation, so causality alone selects too much. The
//! selection starts from the facts that the oracle compared, and adds, while there is room:
//!
//! 1. the input that caused the violation, and the faults and restarts in its chain of causes;
//! 2. the faults and restarts that affected its processes between the first fact and the last;
//! 3. the events about the same record, then the major events of the same application, partition and process;
//! 4. the direct causes of the other facts.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use tidelog_properties::Details;
use tidelog_properties::details::Fact;

use super::event::{Call, Description, Event, EventId, Kind, Process, Weight};
use super::focus::{Focus, Relation, process_of};
use super::recorder::Recorded;
use crate::report::verdict::{Outcome, Verdict};

const KEY_EVENTS_MAX: usize = 12;
/// With fewer key events, the violation's chain of causes is followed further.
const KEY_EVENTS_MIN: usize = 5;
const FACTS_MAX: usize = 8;
const FAULTS_MAX: usize = 3;
/// An event this long before the first fact still counts as part of the violation's period, in microseconds.
const LEAD_TIME: u64 = 250_000;

/// Events at most this many microseconds apart belong to one moment.
const SAME_MOMENT: u64 = 5_000;

/// One row of a report.
#[derive(Debug)]
pub(crate) struct KeyEvent {
    pub(crate) event: EventId,
    pub(crate) text: String,
    /// For a fact of the oracle, the request, message or record that it refers to.
    pub(crate) detail: Option<String>,
}

/// Returns the key events, oldest first. Appends events for the violation, and for facts that match no recorded event.
pub(super) fn select(recorded: &mut Recorded, focus: &Focus, outcome: &Outcome, details: &Details) -> Vec<KeyEvent> {
    let Some(finding) = outcome.findings.first() else { return Vec::new() };
    let Recorded { events, calls, .. } = recorded;
    let recorded_count = events.len();
    let mut facts: Vec<(EventId, &str)> = Vec::new();
    // The last fact chooses its event first.
    for fact in details.facts.iter().rev().take(FACTS_MAX) {
        let is_taken = |id| facts.iter().any(|(taken, _)| *taken == id);
        let id = matching_event(&events[..recorded_count], focus, fact, is_taken).unwrap_or_else(|| {
            let process = fact.actor.as_ref().and_then(process_of).unwrap_or(Process::Cluster);
            let time = (fact.at, step_at(&events[..recorded_count], fact.at));
            events.push(Event::new(time, process, Kind::Note, Description::new(&fact.text)));
            events.len() - 1
        });
        facts.insert(0, (id, &fact.text));
    }
    if facts.is_empty() {
        let time = (outcome.sim_micros, outcome.steps);
        events.push(Event::new(time, Process::Cluster, Kind::Note, Description::new(&finding.sentence)));
        facts.push((events.len() - 1, &finding.sentence));
    }
    let (anchors, last): (Vec<EventId>, _) = (facts.iter().map(|(id, _)| *id).collect(), facts[facts.len() - 1].0);
    let mut selection = Selection { events, recorded_count, calls, focus, chosen: anchors.clone(), anchors, last };
    selection.fill();
    let mut chosen = selection.chosen;
    chosen.sort_by_key(|id| (*id == last, events[*id].at, *id));
    let fact_of = |id: EventId| facts.iter().find(|(anchor, _)| *anchor == id).map(|(_, text)| *text);
    let is_panic = outcome.verdict == Verdict::Panic;
    let key_events = chosen.into_iter().map(|id| key_event(id, &events[id], fact_of(id), is_panic)).collect();

    let Event { at, step, process, .. } = events[last];
    let description = Description::new(&finding.sentence).weight(Weight::Major);
    events.push(Event { cause: Some(last), ..Event::new((at, step), process, Kind::Violation, description) });
    key_events
}

fn key_event(id: EventId, event: &Event, fact: Option<&str>, is_panic: bool) -> KeyEvent {
    let own = &event.description.text;
    let text = match (fact, event.kind) {
        (Some(fact), _) => sentence(fact),
        (None, Kind::Fault) => format!("Fault: {own}"),
        (None, _) => sentence(own),
    };
    let has_fields = event.call.is_some() || matches!(event.kind, Kind::Record | Kind::Send);
    // The event of a panic is the input that was being handled.
    let adds_detail = fact.is_some_and(|fact| fact != own) && (has_fields || is_panic);
    KeyEvent { event: id, text, detail: adds_detail.then(|| sentence(own)) }
}

/// Capitalizes a text, unless it starts with a name, and removes its final full stop.
pub(crate) fn sentence(text: &str) -> String {
    let mut text = text.trim_end_matches('.').to_owned();
    if text.split(' ').next().is_some_and(|word| !word.is_empty() && word.bytes().all(|it| it.is_ascii_lowercase())) {
        text[..1].make_ascii_uppercase();
    }
    text
}

/// Returns the number of steps that had begun at a time. The events must be in the order of their times.
pub(super) fn step_at(events: &[Event], at: u64) -> u64 {
    events[..events.partition_point(|event| event.at <= at)].last().map_or(0, |event| event.step)
}

/// Finds the event that a fact refers to. The fact's time and actor identify a step. Among the events of that step, the
/// one that shares the most words with the fact wins.
fn matching_event(events: &[Event], focus: &Focus, fact: &Fact, is_taken: impl Fn(EventId) -> bool) -> Option<EventId> {
    let words = |text: &str| -> BTreeSet<String> {
        text.split(|c: char| !c.is_alphanumeric()).filter(|word| word.len() > 3).map(str::to_lowercase).collect()
    };
    let (wanted, actor) = (words(&fact.text), fact.actor.as_ref().and_then(process_of));
    let is_actor = |event: &Event| match (actor, event.process) {
        (None, _) | (Some(Process::Client(_)), Process::Worker(_)) => focus.relation(event) > Relation::Process,
        (Some(actor), process) => actor == process && focus.relation(event) > Relation::None,
    };
    // An application's call to its client library can first send the requests of earlier calls.
    let is_own = |event: &Event| event.kind != Kind::Call || event.description.weight == Weight::Major;
    let at_time = events.partition_point(|it| it.at < fact.at)..events.partition_point(|it| it.at <= fact.at);
    at_time.filter(|id| !is_taken(*id) && is_actor(&events[*id]) && is_own(&events[*id])).max_by_key(|id| {
        let (event, relation) = (&events[*id], focus.relation(&events[*id]));
        let shared = words(&event.description.text).intersection(&wanted).count();
        (shared + usize::from(relation == Relation::Record), relation, event.description.weight, Reverse(*id))
    })
}

struct Selection<'a> {
    events: &'a [Event],
    /// The events from this position on stand for facts.
    recorded_count: usize,
    calls: &'a [Call],
    focus: &'a Focus,
    /// The events of the facts.
    anchors: Vec<EventId>,
    /// The event of the violation.
    last: EventId,
    chosen: Vec<EventId>,
}

impl Selection<'_> {
    fn fill(&mut self) {
        let events = self.events;
        let start = self.anchors.iter().map(|id| events[*id].at).min().unwrap_or(0).saturating_sub(LEAD_TIME);
        let is_major = |event: &Event| event.at >= start && event.description.weight == Weight::Major;
        let is_disruption = |event: &Event| event.kind == Kind::Fault || is_restart(event);

        let causes = self.causes(self.last);
        self.add_cause(self.last);
        for id in causes.iter().filter(|id| is_disruption(&events[**id])).take(2) {
            self.add(*id);
        }

        let mut processes = self.focus.processes.clone();
        processes.extend(self.anchors.iter().flat_map(|id| [Some(events[*id].process), events[*id].peer]).flatten());
        self.add_closest(1, |event, _| event.until == Some(u64::MAX) && processes.contains(&event.process));
        self.add_closest(FAULTS_MAX, |event, relation| {
            let affects = match event.peer {
                // A fault of one message or request.
                Some(_) => relation >= Relation::Application,
                None => event.process == Process::Cluster || processes.contains(&event.process),
            };
            is_disruption(event) && affects && event.until.unwrap_or(event.at) >= start
        });

        // A fact usually describes the events of its own moment already.
        let times: Vec<u64> = self.anchors.iter().map(|id| events[*id].at).collect();
        let is_news = |event: &Event, relation| {
            relation == Relation::Record && times.iter().all(|at| at.abs_diff(event.at) > SAME_MOMENT)
        };
        self.add_closest(2, |event, relation| is_news(event, relation) && event.kind == Kind::Record);
        self.add_closest(1, |event, relation| relation == Relation::Key && event.at >= start);
        self.add_closest(1, |event, relation| is_news(event, relation) && event.call.is_some());
        self.add_closest(6, |event, relation| relation == Relation::Application && is_major(event));
        self.add_closest(3, |event, relation| relation == Relation::Record && event.kind != Kind::Response);
        self.add_closest(2, |event, relation| relation == Relation::Process && is_major(event) && event.call.is_none());
        self.add_closest(3, |event, relation| relation == Relation::Partition && is_major(event));

        self.anchors.clone().into_iter().rev().for_each(|anchor| self.add_cause(anchor));
        let (missing, culprit) = ((KEY_EVENTS_MIN + 1).saturating_sub(self.chosen.len()), events[self.last].process);
        self.add_closest(missing, |event, relation| {
            relation >= Relation::Partition && event.process == culprit && event.description.weight > Weight::Routine
        });
        for id in causes {
            if self.chosen.len() < KEY_EVENTS_MIN {
                self.add(id);
            }
        }
        let missing = KEY_EVENTS_MIN.saturating_sub(self.chosen.len());
        self.add_closest(missing, |event, relation| {
            relation > Relation::None && event.description.weight == Weight::Major
        });
    }

    /// Returns an event's chain of causes, latest first, as far as the previous process or the client's request.
    fn causes(&self, id: EventId) -> Vec<EventId> {
        let mut chain = Vec::new();
        let (mut event, mut hops) = (&self.events[id], 0);
        while let Some(cause) = event.cause.filter(|_| hops < 2 && event.kind != Kind::Call) {
            hops += usize::from(self.events[cause].process != event.process);
            event = &self.events[cause];
            chain.push(cause);
        }
        chain
    }

    fn add_cause(&mut self, id: EventId) {
        let explains = |cause: &EventId| {
            let event = &self.events[*cause];
            self.focus.relation(event) > Relation::None && !matches!(event.kind, Kind::Input | Kind::Sync)
        };
        if let Some(cause) = self.events[id].cause.filter(explains) {
            self.add(cause);
        }
    }

    /// Adds an event, unless the list is full or already shows the same call or message.
    fn add(&mut self, id: EventId) -> bool {
        let event = &self.events[id];
        let repeats = |other: &EventId| {
            let chosen = &self.events[*other];
            let is_fault = event.kind == Kind::Fault || chosen.kind == Kind::Fault;
            *other == id
                || (event.call.is_some() && event.call == chosen.call && !is_fault)
                || (event.kind == Kind::Send && chosen.kind == Kind::Receive && chosen.cause == Some(id))
                || (event.kind == Kind::Receive && chosen.kind == Kind::Send && event.cause == Some(*other))
        };
        let fits = self.chosen.len() < KEY_EVENTS_MAX && !self.chosen.iter().any(repeats);
        if fits {
            self.chosen.push(id);
        }
        fits
    }

    /// Adds up to `count` of the events that `filter` accepts. It prefers those that closely precede a fact. Between
    /// two facts, it takes one of each kind and API before it takes a second.
    fn add_closest(&mut self, count: usize, filter: impl Fn(&Event, Relation) -> bool) {
        let (events, end) = (self.events, self.events[self.last].at);
        let before = (0..self.recorded_count).take_while(|id| events[*id].at <= end && *id < self.last);
        let accepts = |id: &EventId| self.is_candidate(*id) && filter(&events[*id], self.focus.relation(&events[*id]));
        let mut candidates: Vec<EventId> = before.filter(accepts).collect();
        let is_early = |id: &EventId| self.anchors.iter().all(|anchor| events[*id].at < events[*anchor].at);
        let next_fact = |id: EventId| {
            self.anchors.iter().map(|anchor| events[*anchor].at).filter(|at| *at >= events[id].at).min().unwrap_or(end)
        };
        candidates.sort_by_key(|id| (next_fact(*id) - events[*id].at, Reverse(*id)));
        let mut seen = BTreeMap::new();
        let mut ranked: Vec<(usize, EventId)> = Vec::new();
        for id in candidates {
            let (event, api) = (&events[id], events[id].call.map(|call| self.calls[call].api));
            let earlier = seen.entry((next_fact(id), event.kind, api, self.focus.is_elsewhere(event))).or_insert(0);
            ranked.push((*earlier, id));
            *earlier += 1;
        }
        ranked.sort_by_key(|(rank, id)| (is_early(id), *rank));
        ranked.into_iter().filter(|(_, id)| self.add(*id)).take(count).for_each(drop);
    }

    /// Whether an event may become a row. A call is shown by its response, if that precedes the violation.
    fn is_candidate(&self, id: EventId) -> bool {
        let event = &self.events[id];
        let response = event.call.and_then(|call| self.calls[call].response);
        !self.chosen.contains(&id)
            && !self.focus.is_other_application(event)
            && match event.kind {
                Kind::Call | Kind::Return | Kind::Exit => false,
                Kind::Note => event.process != Process::Cluster,
                Kind::Request => response.is_none_or(|it| self.events[it].at > self.events[self.last].at),
                _ => true,
            }
    }
}

/// A broker's first start has no cause.
fn is_restart(event: &Event) -> bool {
    event.kind == Kind::Start && event.cause.is_some()
}
