//! The sequence diagram of the key events: one row for each event, and one lane for each process.
//!
//! Each row has its own SVG, whose vertical coordinates are percentages. A row can therefore grow with its text.

use std::collections::BTreeSet;

use maud::{Html, html};
use tidelog_html::escape;
use tidelog_protocol::id::RaftGroupId;

use super::time::duration;
use crate::recording::Recording;
use crate::recording::event::{Call, Event, EventId, Kind, Process};
use crate::recording::state::Role;

/// The average width of a character in a lane's label, in pixels. A label that is too wide shows its last word.
const CHARACTER_WIDTH: usize = 5;

struct Diagram<'a> {
    recording: &'a Recording,
    lanes: Vec<Process>,
    lane_width: usize,
    /// The faults that have a duration.
    faults: Vec<&'a Event>,
    starts_and_exits: Vec<&'a Event>,
    calls: Vec<&'a Call>,
    group: RaftGroupId,
}

/// `position` gives an event's position in the page's list.
pub(super) fn render(recording: &Recording, position: impl Fn(EventId) -> usize) -> Html {
    let recorded = &recording.recorded;
    let events: Vec<&Event> = recording.key_events.iter().map(|key| &recorded.events[key.event]).collect();
    if events.is_empty() {
        return html! {};
    }
    let mut lanes: BTreeSet<Process> = events.iter().flat_map(|it| [Some(it.process), it.peer]).flatten().collect();
    if lanes.len() > 1 {
        lanes.remove(&Process::Cluster);
    }
    let diagram = Diagram {
        recording,
        lane_width: (340 / lanes.len()).clamp(56, 96),
        lanes: lanes.into_iter().collect(),
        faults: recorded.events.iter().filter(|event| event.until.is_some()).collect(),
        starts_and_exits: recorded.events.iter().filter(|it| matches!(it.kind, Kind::Start | Kind::Exit)).collect(),
        calls: events.iter().filter_map(|event| Some(&recorded.calls[event.call?])).collect(),
        group: recording.main_group(),
    };
    html! {
        div.card.scrolls tabindex="0" {
            table #diagram {
                thead {
                    tr {
                        th { "step" }
                        th.lanes { span.visually-hidden { "Processes" } (diagram.heading()) }
                        th colspan="2" { (legend()) }
                    }
                }
                tbody {
                    @for (row, (key, event)) in recording.key_events.iter().zip(&events).enumerate() {
                        @let (previous, next) = (row.checked_sub(1).map(|row| events[row]), events.get(row + 1));
                        tr.violation[next.is_none()].fault[event.kind == Kind::Fault] {
                            td.when { b { (event.step) } " " (gap(previous, event)) }
                            td.lanes { (diagram.row(event, previous.map(|it| it.at), next.map(|it| it.at))) }
                            td.row-number { a href={ "#event=" (position(key.event)) } { (row + 1) } }
                            td.text {
                                @if next.is_none() { b { "Violation: " } }
                                (escape(&key.text))
                                @if let Some(detail) = &key.detail { span.muted { ". " (escape(detail)) } }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn gap(previous: Option<&Event>, event: &Event) -> String {
    match previous.map(|previous| event.at.saturating_sub(previous.at)) {
        None => format!("at {}", duration(event.at)),
        Some(0) => "same time".to_owned(),
        Some(gap) => format!("+{}", duration(gap)),
    }
}

impl Diagram<'_> {
    fn width(&self) -> usize {
        self.lanes.len() * self.lane_width
    }

    /// Returns the horizontal position of a process. The cluster as a whole is in the middle.
    fn x(&self, process: Process) -> usize {
        let lane = self.lanes.iter().position(|lane| *lane == process);
        lane.map_or(self.width() / 2, |lane| lane * self.lane_width + self.lane_width / 2)
    }

    fn heading(&self) -> Html {
        let label = |lane: &Process| match lane {
            Process::Client(client) => self.recording.clients.get(*client as usize).map_or("", String::as_str),
            Process::Broker(_) | Process::Worker(_) | Process::Cluster => "",
        };
        html! {
            svg width=(self.width()) height="28" {
                @for lane in &self.lanes {
                    text.name x=(self.x(*lane)) y="12" { (lane) }
                    @let fits = label(lane).len() * CHARACTER_WIDTH <= self.lane_width;
                    text x=(self.x(*lane)) y="24" {
                        title { (label(lane)) }
                        (label(lane).rsplit(' ').next().filter(|_| !fits).unwrap_or(label(lane)))
                    }
                }
            }
        }
    }

    /// Draws one row. The neighbouring rows are at the times `previous` and `next`.
    fn row(&self, event: &Event, previous: Option<u64>, next: Option<u64>) -> Html {
        let halves = [(event.at.saturating_sub(1).max(previous.unwrap_or(0)), "0", "50%"), (event.at, "50%", "100%")];
        html! {
            svg width=(self.width()) height="100%" aria-hidden="true" {
                @for (at, top, bottom) in halves { (self.lifelines(at, top, bottom)) }
                @for call in &self.calls { (self.call_bar(call, event.at, previous, next)) }
                svg y="50%" { (self.symbol(event)) }
            }
        }
    }

    /// Draws the role of each broker at a time, and the faults that affect it.
    fn lifelines(&self, at: u64, top: &str, bottom: &str) -> Html {
        let replicas = self.recording.replicas(self.group, at);
        html! {
            @for lane in &self.lanes {
                @let node = if let Process::Broker(node) = lane { Some(node) } else { None };
                @let affects = |it: &&Event| it.process == *lane || (it.process == Process::Cluster && node.is_some());
                @if self.faults.iter().any(|it| affects(it) && it.at <= at && it.until > Some(at)) {
                    rect.band x=(self.x(*lane) - 16) y=(top) width="32" height="50%" {}
                }
                @let latest = self.starts_and_exits.iter().rfind(|it| it.process == *lane && it.at <= at);
                @let is_down = latest.is_some_and(|it| it.kind == Kind::Exit);
                @let leads = node.and_then(|node| replicas.get(node)).is_some_and(|it| it.role == Role::Leader);
                line.lifeline.leader[leads].down[is_down] x1=(self.x(*lane)) x2=(self.x(*lane)) y1=(top) y2=(bottom) {}
            }
        }
    }

    fn call_bar(&self, call: &Call, at: u64, previous: Option<u64>, next: Option<u64>) -> Html {
        let is_open = |at: u64| call.sent <= at && call.returned.is_none_or(|returned| at <= returned);
        let top = if previous.is_some_and(is_open) { 0 } else { 20 };
        let bottom = if next.is_some_and(is_open) { 100 } else { 80 };
        let class = match (call.returned, call.failed) {
            (None, _) => "call unknown",
            (Some(_), true) => "call failed",
            (Some(_), false) => "call ok",
        };
        html! {
            @if is_open(at) {
                rect class=(class) x=(self.x(Process::Client(call.client)) - 4) width="8" y={ (top) "%" }
                    height={ (bottom - top) "%" } {}
            }
        }
    }

    fn symbol(&self, event: &Event) -> Html {
        let x = self.x(event.process);
        match (event.kind, event.peer.map(|peer| self.x(peer))) {
            (Kind::Drop, Some(peer)) => lost_message(x, peer),
            (Kind::Fault, Some(peer)) if event.call.is_some() => {
                html! { (arrow(x, x.midpoint(peer))) (marker(x, event.kind)) }
            }
            (Kind::Send | Kind::Call | Kind::Response, Some(peer)) => arrow(x, peer),
            (_, Some(peer)) => arrow(peer, x),
            (_, None) if event.process == Process::Cluster => html! {
                line.symbol x1="12" x2=(self.width() - 12) stroke-dasharray="4 4" {}
            },
            (kind, None) => marker(x, kind),
        }
    }
}

fn arrow(from: usize, to: usize) -> Html {
    let (tip, back) = if to > from { (to - 4, -7) } else { (to + 4, 7) };
    html! { path.symbol d=(format!("M{from} 0H{tip}l{back} -3.5v7L{tip} 0")) {} }
}

fn lost_message(from: usize, to: usize) -> Html {
    html! { path.symbol.hollow d=(format!("M{from} 0H{}m-4 -4l8 8m0 -8l-8 8", (from + 3 * to) / 4)) {} }
}

fn marker(x: usize, kind: Kind) -> Html {
    html! {
        @match kind {
            Kind::Write | Kind::Sync => {
                rect.symbol.hollow[kind == Kind::Write] x=(x - 5) y="-5" width="10" height="10" {}
            }
            Kind::Fault => path.symbol d=(format!("M{x} -6l6 11h-12z")) {},
            _ => circle.symbol cx=(x) r="4.5" {},
        }
    }
}

fn legend() -> Html {
    let line = |class: &str| html! { line class={ "lifeline " (class) } x1="10" x2="10" y1="-7" y2="7" {} };
    let bar = |class: &str| html! { rect class={ "call " (class) } x="6" y="-6" width="8" height="12" {} };
    let items = [
        (line("leader"), "leader"),
        (line(""), "follower"),
        (line("down"), "down"),
        (lost_message(0, 16), "lost"),
        (marker(10, Kind::Write), "not synced"),
        (marker(10, Kind::Sync), "synced"),
        (bar("ok"), "call ok"),
        (bar("failed"), "failed"),
        (bar("unknown"), "unknown"),
        (html! { g.fault { (marker(10, Kind::Fault)) } }, "fault"),
    ];
    html! {
        div.legend {
            @for (symbol, name) in items {
                span { svg width="19" height="14" viewBox="0 -7 19 14" aria-hidden="true" { (symbol) } (name) }
            }
        }
    }
}
