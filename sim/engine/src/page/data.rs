//! Chooses the events that a page lists, and encodes them for its script.
//!
//! The data is JSON with one array for each field. It is compressed and then encoded as base64, so no text in it can
//! become markup. `report.js` documents the fields.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use tidelog_html::escape;

use crate::recording::Recording;
use crate::recording::event::{Event, EventId, Kind, Process, Weight};
use crate::recording::focus::Relation;
use crate::recording::state::COLUMNS;

const EVENTS_MAX: usize = 100_000;
/// The page keeps this many causes of each key event, whatever they are about.
const CAUSES_KEPT: usize = 200;

const UNRELATED: u8 = 1;
const ROUTINE: u8 = 2;
const KEY: u8 = 4;

pub(super) struct EventData {
    /// The position of each event in the page's list, unless it is left out.
    positions: Vec<Option<usize>>,
    pub(super) encoded: String,
    pub(super) left_out: usize,
}

impl EventData {
    pub(super) fn new(recording: &Recording) -> Self {
        let events = &recording.recorded.events;
        let mut flags: Vec<u8> = events.iter().map(|event| flags(recording, event)).collect();
        recording.key_events.iter().for_each(|key| flags[key.event] = KEY);
        let kept = choose(recording, &flags);
        let mut positions = vec![None; events.len()];
        kept.iter().enumerate().for_each(|(position, id)| positions[*id] = Some(position));
        let json = columns(recording, &kept, &positions, &flags).to_string();
        let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
        let compressed = gzip.write_all(json.as_bytes()).and_then(|()| gzip.finish()).expect("a Vec accepts any bytes");
        let left_out = events.len() - kept.len() + recording.recorded.skipped;
        Self { positions, encoded: BASE64.encode(compressed), left_out }
    }

    /// Returns the position of a key event.
    pub(super) fn position(&self, id: EventId) -> usize {
        self.positions[id].expect("key events are never left out")
    }
}

fn is_landmark(event: &Event) -> bool {
    matches!(event.kind, Kind::Fault | Kind::FaultEnd | Kind::Start | Kind::Exit | Kind::Violation)
        && event.peer.is_none()
}

fn flags(recording: &Recording, event: &Event) -> u8 {
    let is_related =
        recording.key_events.is_empty() || is_landmark(event) || recording.focus.relation(event) > Relation::None;
    let routine = if event.description.weight == Weight::Routine { ROUTINE } else { 0 };
    routine | if is_related { 0 } else { UNRELATED }
}

/// Returns the events to list, in the order of their times. Each comes with its direct cause.
fn choose(recording: &Recording, flags: &[u8]) -> Vec<EventId> {
    let events = &recording.recorded.events;
    let violation = recording.violation().map_or(0, |event| event.at);
    let mut ranked: Vec<EventId> = (0..events.len()).collect();
    ranked.sort_by_cached_key(|id| {
        let event = &events[*id];
        let interest = (is_landmark(event), Reverse(flags[*id]), event.description.weight);
        (Reverse((interest, recording.focus.relation(event))), event.at.abs_diff(violation))
    });
    let chain = |id: EventId| std::iter::successors(Some(id), |id| events[*id].cause);
    let essential = recording.key_events.iter().flat_map(|key| chain(key.event).take(CAUSES_KEPT));
    let mut seen = vec![false; events.len()];
    let wanted = essential.chain(ranked.into_iter().flat_map(|id| chain(id).take(2)));
    let mut kept: Vec<EventId> =
        wanted.filter(|id| !std::mem::replace(&mut seen[*id], true)).take(EVENTS_MAX).collect();
    kept.sort_by_key(|id| (events[*id].at, *id));
    kept
}

/// Numbers values in the order of their first use.
struct Table<T> {
    numbers: BTreeMap<T, usize>,
    values: Vec<T>,
}

impl<T: Ord + Copy> Table<T> {
    fn new() -> Self {
        Self { numbers: BTreeMap::new(), values: Vec::new() }
    }

    fn number(&mut self, value: T) -> usize {
        *self.numbers.entry(value).or_insert_with(|| {
            self.values.push(value);
            self.values.len() - 1
        })
    }
}

/// Returns the differences between consecutive values, which compress better than the values.
fn deltas(values: impl Iterator<Item = u64>) -> Vec<i64> {
    values.scan(0, |previous, value| Some(value.wrapping_sub(std::mem::replace(previous, value)) as i64)).collect()
}

fn columns(recording: &Recording, kept: &[EventId], positions: &[Option<usize>], flags: &[u8]) -> Value {
    let recorded = &recording.recorded;
    let events = || kept.iter().map(|id| &recorded.events[*id]);
    let (mut processes, mut kinds) = (Table::new(), Table::new());
    let cause = |(position, event): (usize, &Event)| match event.cause {
        None => 0,
        Some(cause) => positions[cause].map_or(-1, |cause| position as i64 - cause as i64),
    };
    let replica = |(before, after): &(Option<usize>, usize)| {
        let (before, after) = (before.map(|it| recorded.states[it].state.cells()), recorded.states[*after].state);
        let cells = after.cells().into_iter().enumerate().map(|(column, cell)| match &before {
            Some(before) if before[column] == cell => cell,
            Some(before) => format!("{}>{cell}", before[column]),
            None => format!("->{cell}"),
        });
        [escape(&recording.group_name(after.group)).into_owned()].into_iter().chain(cells).collect::<Vec<_>>().join(",")
    };
    let name = |process: &Process| match process {
        Process::Client(client) => format!("{process} ({})", recording.clients[*client as usize]),
        _ => process.to_string(),
    };
    json!({
        "at": deltas(events().map(|event| event.at)),
        "step": deltas(events().map(|event| event.step)),
        "process": events().map(|event| processes.number(event.process)).collect::<Vec<_>>(),
        "kind": events().map(|event| kinds.number(event.kind.category())).collect::<Vec<_>>(),
        "cause": events().enumerate().map(cause).collect::<Vec<_>>(),
        "flags": kept.iter().map(|id| flags[*id]).collect::<Vec<_>>(),
        "text": events().map(|event| escape(&event.description.text)).collect::<Vec<_>>(),
        "states": events().map(|event| event.states.iter().map(replica).collect()).collect::<Vec<Vec<_>>>(),
        "processes": processes.values.iter().map(name).collect::<Vec<_>>(),
        "kinds": kinds.values,
        "columns": COLUMNS.map(|(name, _)| name),
    })
}
