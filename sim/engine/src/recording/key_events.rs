//! Selects the few events that explain a violation.
//!
//! Nearly every step of a run is in the causal past of its violation, so causality alone selects too much. The
//! selection starts from the facts that the oracle compared and from the victim that it names, and adds:
//!
//! 1. the input that caused the violation, and the faults and restarts in its chain of causes;
//! 2. the history of the victim, and then that of its transaction, group, connector and partition;
//! 3. the changes of its leader or coordinator during that history, and the faults that are connected with it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use tidelog_properties::details::Fact;
use tidelog_properties::{Details, Subject};

use super::event::{Call, Description, Event, EventId, Kind, Process, Tag, Weight};
use super::focus::{Focus, Relation, process_of};
use super::recorder::Recorded;
use crate::report::verdict::{Outcome, Verdict};

const KEY_EVENTS_MAX: usize = 12;
/// With fewer key events, the violation's chain of causes is followed further.
const KEY_EVENTS_MIN: usize = 5;
const FACTS_MAX: usize = 8;
/// The rows that the history leaves for elections and faults.
const DISRUPTIONS_MAX: usize = 3;
/// An event whose [distance](Selection::distance) is greater explains too little to be shown.
const DISTANCE_MAX: u32 = 18;
/// Each closer event of the same sort adds this much to an event's distance.
const REPEAT_DISTANCE: u32 = 4;
/// The additional distance of an event that precedes the whole history of the victim.
const EARLY_DISTANCE: u32 = 3;
/// A fault may cause an election this long after its end, in microseconds.
const ELECTION_TIME: u64 = 2_000_000;
/// Events at most this many microseconds apart belong to one moment.
const SAME_MOMENT: u64 = 5_000;

/// The start of a fact that refers to a fault.
const FAULT_FACT: &str = "The fault `";

/// Returns the fact that a fault of a lab file has fired. `label` is its kind and target.
pub(crate) fn fault_fact(at: u64, label: &str) -> Fact {
    Fact::new(at, format!("{FAULT_FACT}{label}` fires"))
}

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
    let start = if outcome.failed_expectation() && anchors.len() > 1 { events[anchors[0]].at } else { 0 };
    let chosen = anchors.clone();
    let mut selection = Selection { events, recorded_count, calls, focus, chosen, anchors, start, last };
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
    let has_fields = event.call.is_some()
        || matches!(event.kind, Kind::Record | Kind::Send)
        || (event.kind == Kind::Fault && text.starts_with(FAULT_FACT));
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
        (None, _) if fact.text.starts_with(FAULT_FACT) => event.kind == Kind::Fault,
        (None, _) | (Some(Process::Client(_)), Process::Worker(_)) => focus.relation(event) > Relation::Process,
        (Some(actor), process) => actor == process && focus.relation(event) > Relation::None,
    };
    // An application's call to its client library can first send the requests of earlier calls.
    let is_own = |event: &Event| event.kind != Kind::Call || event.description.weight == Weight::Major;
    let first = events.partition_point(|it| it.at < fact.at);
    // A request waits in its broker's inbox while the broker is busy, and is never handled if the broker exits first.
    if let Some(request @ Subject::Request(..)) = &fact.actor {
        let mut found: Option<EventId> = None;
        for (id, event) in events.iter().enumerate().skip(first).filter(|(_, it)| Some(it.process) == actor) {
            if event.kind == Kind::Exit || found.is_some_and(|found| events[found].at < event.at) {
                break;
            }
            if !is_taken(id) && event.description.subjects().any(|subject| subject == request) {
                found = Some(id);
            }
        }
        return found;
    }
    let at_time = first..events.partition_point(|it| it.at <= fact.at);
    at_time.filter(|id| !is_taken(*id) && is_actor(&events[*id]) && is_own(&events[*id])).max_by_key(|id| {
        let (event, relation) = (&events[*id], focus.relation(&events[*id]));
        let shared = words(&event.description.text).intersection(&wanted).count();
        (
            shared + usize::from(relation == Relation::Victim),
            relation,
            event.description.weight,
            event.kind == Kind::Response,
            Reverse(*id),
        )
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
    /// Earlier events of the partition explain nothing. A witness of the lab has its whole history in its facts.
    start: u64,
    /// The event of the violation.
    last: EventId,
    chosen: Vec<EventId>,
}

impl Selection<'_> {
    fn fill(&mut self) {
        let events = self.events;
        let causes = self.causes(self.last);
        self.add_cause(self.last);
        for id in causes.iter().filter(|id| events[**id].kind == Kind::Fault || is_restart(&events[**id])).take(2) {
            self.add(*id);
        }

        let history = self.history();
        let close = || history.iter().take_while(|(distance, _)| *distance <= DISTANCE_MAX).map(|(_, id)| *id);
        // However many facts there are, the victim's history gets half of the remaining rows.
        let reserved = DISRUPTIONS_MAX.min((KEY_EVENTS_MAX - self.chosen.len()) / 2);
        self.add_until(KEY_EVENTS_MAX - reserved, &mut close());
        let disruptions = self.disruptions();
        self.add_until(self.chosen.len() + DISRUPTIONS_MAX, &mut disruptions.into_iter());
        self.add_until(KEY_EVENTS_MAX, &mut close());

        self.anchors.clone().into_iter().rev().for_each(|anchor| self.add_cause(anchor));
        self.add_until(KEY_EVENTS_MIN, &mut causes.into_iter().chain(history.iter().map(|(_, id)| *id)));
    }

    /// The recorded events that precede the violation.
    fn past(&self) -> Range<EventId> {
        let end = self.events[self.last].at;
        0..self.events[..self.recorded_count].partition_point(|event| event.at <= end).min(self.last)
    }

    /// Returns the events that are related to the victim, each with its distance, the closest first.
    fn history(&self) -> Vec<(u32, EventId)> {
        let events = self.events;
        let mut related: Vec<(EventId, Relation)> = Vec::new();
        let mut seen = BTreeSet::new();
        for id in self.past().filter(|id| self.is_candidate(*id)) {
            let (Event { description, peer, .. }, relation) = (&events[id], self.focus.relation(&events[id]));
            // A request that is repeated with the same result changes nothing.
            if relation > Relation::None
                && (relation > Relation::Partition || events[id].at >= self.start)
                && (description.weight == Weight::Major || seen.insert((&description.text, peer)))
            {
                related.push((id, relation));
            }
        }
        // The moments at which something happened to the victim: the facts, and the changes of its records.
        let changes = related.iter().filter(|(id, it)| *it == Relation::Victim && events[*id].kind == Kind::Record);
        let mut moments: Vec<u64> = changes.map(|(id, _)| events[*id].at).collect();
        // A record may be read long after its last change. What its producer does by then explains nothing.
        let is_read_later = !moments.is_empty();
        moments.extend(self.anchors.iter().filter(|id| **id != self.last).map(|id| events[*id].at));
        moments.sort_unstable();

        let distance = |id: EventId, relation| {
            let (at, next) = (events[id].at, moments.partition_point(|at| *at < events[id].at));
            let before = moments.get(next).map(|moment| moment - at);
            // A cause precedes its effect, so the time after a moment counts more.
            let after = moments[..next].last().map(|moment| 8 * (at - moment));
            let has_end = !is_read_later || relation != Relation::Application;
            let before_end = has_end.then(|| events[self.last].at - at);
            let gap = [before, after, before_end].into_iter().flatten().min().unwrap_or(0);
            let is_early = relation < Relation::Victim && moments.first().is_some_and(|first| at < *first);
            self.distance(&events[id], relation, gap) + if is_early { EARLY_DISTANCE } else { 0 }
        };
        let mut ranked: Vec<(u32, EventId)> = related.iter().rev().map(|(id, it)| (distance(*id, *it), *id)).collect();
        ranked.sort_by_key(|(distance, _)| *distance);
        let mut sorts: BTreeMap<String, u32> = BTreeMap::new();
        for (distance, id) in &mut ranked {
            let (event, relation) = (&events[*id], self.focus.relation(&events[*id]));
            let closer = sorts.entry(format!("{relation:?} {}", sort_of(event))).or_default();
            // Each of several named records is news, and so is each version of a schema.
            let is_version = |tag: &Tag| matches!(tag, Tag::Key(..) | Tag::Subject(Subject::Schemas(_)));
            let is_news = relation == Relation::Victim && event.description.tags.iter().any(is_version);
            *distance += *closer * if is_news { 1 } else { REPEAT_DISTANCE };
            *closer += 1;
        }
        ranked.sort_by_key(|(distance, _)| *distance);
        ranked
    }

    /// Estimates how little an event explains that is `gap` microseconds away from a moment of the victim.
    fn distance(&self, event: &Event, relation: Relation, gap: u64) -> u32 {
        let time = (1 + gap / SAME_MOMENT).ilog2();
        // A fact usually describes the events of its own moment already.
        let is_known = self.anchors.iter().any(|id| self.events[*id].at.abs_diff(event.at) <= SAME_MOMENT);
        let is_own = self.focus.caller.is_some() && event.peer == self.focus.caller;
        // The latest writes to a partition explain a wrong response, and what its broker did at the last moment.
        let violation = &self.events[self.last];
        let is_last = event.process == violation.process && violation.at - event.at <= SAME_MOMENT;
        let is_write = event.call.is_some() || matches!(event.kind, Kind::Write | Kind::Record);
        let is_major = event.description.weight == Weight::Major;
        let distance = match (relation, is_major) {
            (Relation::Victim, true) => time / 2,
            (Relation::Victim, false) => 8 + time + if is_known { 3 } else { 0 },
            (Relation::Application, true) => 6 + time,
            (Relation::Application, false) if is_own => 8 + time / 2,
            (Relation::Application, false) => 15 + time,
            (Relation::Partition, true) => 12 + time / 2,
            (Relation::Partition, false) if is_write && (is_last || self.focus.caller.is_some()) => 13 + time / 2,
            (_, true) => 14 + time,
            (_, false) => DISTANCE_MAX + 1 + time,
        };
        // The other replicas mostly repeat what the brokers of the facts do.
        let is_copy = event.call.is_none()
            && !matches!(event.kind, Kind::Record | Kind::Connect)
            && !self.focus.processes.contains(&event.process);
        match (is_copy, is_major) {
            (false, _) => distance,
            (true, true) => distance + 2,
            (true, false) => distance + 8,
        }
    }

    /// Returns the elections and faults that are connected with the victim since its first row, the closest first.
    fn disruptions(&self) -> Vec<EventId> {
        let events = self.events;
        let times = || self.chosen.iter().map(|id| events[*id].at).filter(|at| *at > 0);
        let start = times().min().unwrap_or(0);
        let until_next_row = |at: u64| times().filter(|next| *next >= at).min().map_or(0, |next| next - at);
        let involved = self.involved();
        let mut leaders = BTreeMap::new();
        let mut faults: Vec<EventId> = Vec::new();
        let mut found: Vec<(u32, EventId)> = Vec::new();
        for id in self.past() {
            let event = &events[id];
            let time = || (1 + until_next_row(event.at) / SAME_MOMENT).ilog2();
            if let [Tag::Elected(group)] = event.description.tags.as_slice()
                && (self.focus.groups.contains(group) || self.focus.coordinators.contains(group))
                && let Some(former) = leaders.insert(*group, event.process)
                && event.at >= start
            {
                let is_recent =
                    |fault: &Event| event.at <= fault.until.unwrap_or(fault.at).saturating_add(ELECTION_TIME);
                let hit =
                    |process| faults.iter().rfind(|it| events[**it].process == process && is_recent(&events[**it]));
                found.extend(hit(former).or_else(|| hit(Process::Cluster)).map(|fault| (time(), *fault)));
                found.push((time(), id));
            } else if (event.kind == Kind::Fault && event.peer.is_none())
                || (event.kind == Kind::Note && self.ends_process(id))
            {
                faults.push(id);
                let is_hit = involved.contains(&event.process) || leaders.values().any(|it| *it == event.process);
                let period = event.at..=event.until.unwrap_or(event.at);
                let spans_fact = self.anchors.iter().any(|fact| period.contains(&events[*fact].at));
                // A lasting fault affects its whole broker, unless it holds up one disk operation.
                let is_held = event.cause.is_some_and(|cause| events[cause].kind == Kind::Write);
                if spans_fact && !is_held && (is_hit || event.process == Process::Cluster) {
                    found.push((if event.until == Some(u64::MAX) { 0 } else { time() }, id));
                } else if is_hit && event.at >= start && !self.is_aimed_elsewhere(id) {
                    found.push((time() + 2, id));
                }
            }
        }
        found.sort_by_key(|(distance, _)| *distance);
        found.into_iter().map(|(_, id)| id).collect()
    }

    /// Returns the processes of the facts, the clients that wrote or read the victim, and the workers in the list.
    fn involved(&self) -> BTreeSet<Process> {
        let mut involved = self.focus.processes.clone();
        let responses = self.events[self.past()].iter().filter(|it| it.kind == Kind::Response);
        involved.extend(responses.filter(|it| self.focus.relation(it) == Relation::Victim).filter_map(|it| it.peer));
        involved.extend(
            self.chosen.iter().map(|id| self.events[*id].process).filter(|it| matches!(it, Process::Worker(_))),
        );
        involved
    }

    /// Whether a fault only delays a broker, at an event that has nothing to do with the victim.
    fn is_aimed_elsewhere(&self, fault: EventId) -> bool {
        let Event { process, cause, .. } = &self.events[fault];
        let is_unrelated =
            |cause: &Event| cause.kind != Kind::Fault && self.focus.relation(cause) < Relation::Application;
        matches!(process, Process::Broker(_))
            && cause.is_some_and(|cause| is_unrelated(&self.events[cause]))
            && !self.ends_process(fault)
    }

    fn ends_process(&self, id: EventId) -> bool {
        self.events.get(id + 1).is_some_and(|next| next.kind == Kind::Exit)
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
    fn add(&mut self, id: EventId) {
        let event = &self.events[id];
        let repeats = |other: &EventId| {
            let chosen = &self.events[*other];
            let is_fault = event.kind == Kind::Fault || chosen.kind == Kind::Fault;
            *other == id
                || (is_fault && event.at == chosen.at && chosen.description.text.ends_with(&event.description.text))
                || (event.call.is_some() && event.call == chosen.call && !is_fault)
                || (event.kind == Kind::Send && chosen.kind == Kind::Receive && chosen.cause == Some(id))
                || (event.kind == Kind::Receive && chosen.kind == Kind::Send && event.cause == Some(*other))
        };
        if self.chosen.len() < KEY_EVENTS_MAX && !self.chosen.iter().any(repeats) {
            self.chosen.push(id);
        }
    }

    /// Adds events until the list has `rows` rows.
    fn add_until(&mut self, rows: usize, ids: &mut dyn Iterator<Item = EventId>) {
        while self.chosen.len() < rows
            && let Some(id) = ids.next()
        {
            self.add(id);
        }
    }

    /// Whether an event may be part of a history. A call is shown by its response, if that precedes the violation.
    fn is_candidate(&self, id: EventId) -> bool {
        let event = &self.events[id];
        let response = event.call.and_then(|call| self.calls[call].response);
        event.description.weight > Weight::Routine
            && !self.chosen.contains(&id)
            && !self.focus.is_other_application(event)
            && match event.kind {
                Kind::Call | Kind::Return | Kind::Start | Kind::Exit => false,
                // Only a fault of one message or request is about the victim itself.
                Kind::Fault => event.peer.is_some() && self.focus.relation(event) >= Relation::Application,
                Kind::Note => event.process != Process::Cluster,
                Kind::Request => response.is_none_or(|it| self.events[it].at > self.events[self.last].at),
                _ => true,
            }
    }
}

/// Returns the start of an event's text without numbers and names. Events of one sort share it.
fn sort_of(event: &Event) -> String {
    let words = event.description.text.split([' ', ',', ':']);
    let plain = words.filter(|word| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_alphabetic()));
    let (count, result) = (if event.call.is_some() { 4 } else { 5 }, event.description.text.rsplit("]: ").next());
    // An error is another sort of response.
    let error = result.filter(|it| it.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_'));
    plain.take(count).chain(error).collect()
}

/// A broker's first start has no cause.
fn is_restart(event: &Event) -> bool {
    event.kind == Kind::Start && event.cause.is_some()
}
