//! Checks that the REST requests for each connector are linearizable, whichever workers answer them.
//!
//! The checker follows the history and keeps every state that could explain it so far. A pending request takes effect
//! only when a response needs it to. A request without a response stays pending for ever.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use crate::{DetailedViolation, Details, Fact, Subject};

/// The number of earlier requests that a violation lists.
const EARLIER_MAX: usize = 4;

/// The values of two settings of a connector.
pub type Config = [u64; 2];

/// The target state of a connector.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TargetState {
    /// Its tasks run.
    Started,
    /// Its tasks exist but are idle.
    Paused,
    /// It has no tasks.
    Stopped,
}

/// A REST request for one connector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConfigRequest {
    /// `POST /connectors`.
    Create(Config),
    /// `PUT /connectors/{name}/config`.
    Put(Config),
    /// `PATCH /connectors/{name}/config` of the settings that have a value.
    Patch([Option<u64>; 2]),
    /// `DELETE /connectors/{name}`.
    Delete,
    /// `PUT /connectors/{name}/resume`, `pause` or `stop`.
    SetState(TargetState),
    /// A read of the config.
    ReadConfig,
    /// A read of the target state.
    ReadState,
}

/// The response to a [`ConfigRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConfigResponse {
    /// The connector was created.
    Created,
    /// The existing connector was replaced or deleted, or has the new target state.
    Done,
    /// The config that was read, or that a patch resulted in.
    Config(Config),
    /// The target state that was read.
    State(TargetState),
    /// The connector cannot be created, because it exists.
    Exists,
    /// The connector does not exist.
    NotFound,
}

impl fmt::Display for TargetState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Started => write!(f, "started"),
            Self::Paused => write!(f, "paused"),
            Self::Stopped => write!(f, "stopped"),
        }
    }
}

impl fmt::Display for ConfigRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Create([first, second]) => write!(f, "create the config ({first}, {second})"),
            Self::Put([first, second]) => write!(f, "put the config ({first}, {second})"),
            Self::Patch([Some(first), Some(second)]) => write!(f, "patch ({first}, {second}) into the config"),
            Self::Patch([Some(first), None]) => write!(f, "patch ({first}, unchanged) into the config"),
            Self::Patch([None, Some(second)]) => write!(f, "patch (unchanged, {second}) into the config"),
            Self::Patch([None, None]) => write!(f, "patch nothing into the config"),
            Self::Delete => write!(f, "delete the config"),
            Self::SetState(state) => write!(f, "set the state \"{state}\""),
            Self::ReadConfig => write!(f, "read the config"),
            Self::ReadState => write!(f, "read the state"),
        }
    }
}

impl fmt::Display for ConfigResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Created => write!(f, "created"),
            Self::Done => write!(f, "done, the connector existed"),
            Self::Config([first, second]) => write!(f, "config ({first}, {second})"),
            Self::State(state) => write!(f, "state \"{state}\""),
            Self::Exists => write!(f, "already exists"),
            Self::NotFound => write!(f, "not found"),
        }
    }
}

/// A connector, if it exists.
type State = Option<(Config, TargetState)>;

impl ConfigRequest {
    /// Returns whether the request can change a connector.
    pub fn is_write(self) -> bool {
        !matches!(self, Self::ReadConfig | Self::ReadState)
    }

    fn apply(self, state: State) -> (State, ConfigResponse) {
        let Some((config, target)) = state else {
            return match self {
                Self::Create(new) | Self::Put(new) => (Some((new, TargetState::Started)), ConfigResponse::Created),
                _ => (None, ConfigResponse::NotFound),
            };
        };
        match self {
            Self::Create(_) => (state, ConfigResponse::Exists),
            Self::Put(new) => (Some((new, target)), ConfigResponse::Done),
            Self::Patch([first, second]) => {
                let new = [first.unwrap_or(config[0]), second.unwrap_or(config[1])];
                (Some((new, target)), ConfigResponse::Config(new))
            }
            Self::Delete => (None, ConfigResponse::Done),
            Self::SetState(new) => (Some((config, new)), ConfigResponse::Done),
            Self::ReadConfig => (state, ConfigResponse::Config(config)),
            Self::ReadState => (state, ConfigResponse::State(target)),
        }
    }
}

/// Identifies a request in a [`ConfigHistory`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct RequestId(usize);

#[derive(Debug)]
struct Call {
    connector: String,
    /// Where the request was sent, for reports.
    server: String,
    request: ConfigRequest,
    sent_at: u64,
    response: Option<(ConfigResponse, u64)>,
    had_no_effect: bool,
}

impl Call {
    fn fact(&self) -> Fact {
        let result = match self.response {
            Some((response, at)) => format!("the response after {} ms is: {response}", (at - self.sent_at) / 1_000),
            None if self.had_no_effect => "it fails as not applied".to_owned(),
            None => "its outcome is unknown".to_owned(),
        };
        Fact::new(
            self.sent_at,
            format!("A request to {} of {} goes to {}; {result}", self.request, self.connector, self.server),
        )
    }
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Sent(RequestId),
    Answered(RequestId),
}

/// One explanation of the history so far.
#[derive(Clone, Debug, Default)]
struct Candidate {
    state: State,
    /// The requests that have taken effect and whose response is still to come.
    early: BTreeSet<RequestId>,
    /// The requests without a response that have taken effect.
    unknown: BTreeSet<RequestId>,
}

/// Checks the rule `config-linearizable`.
#[derive(Debug, Default)]
pub struct ConfigHistory {
    calls: Vec<Call>,
    events: BTreeMap<String, Vec<Event>>,
}

impl ConfigHistory {
    /// Records a request to `server`. Its outcome is unknown unless another method reports it.
    pub fn sent(&mut self, connector: &str, server: &str, request: ConfigRequest, at: u64) -> RequestId {
        let id = RequestId(self.calls.len());
        self.events.entry(connector.to_owned()).or_default().push(Event::Sent(id));
        let (connector, server) = (connector.to_owned(), server.to_owned());
        self.calls.push(Call { connector, server, request, sent_at: at, response: None, had_no_effect: false });
        id
    }

    /// Records the response to a request.
    pub fn answered(&mut self, id: RequestId, response: ConfigResponse, at: u64) {
        let call = &mut self.calls[id.0];
        call.response = Some((response, at));
        self.events.entry(call.connector.clone()).or_default().push(Event::Answered(id));
    }

    /// Records that a request failed with the promise that it will never take effect.
    pub fn not_applied(&mut self, id: RequestId) {
        self.calls[id.0].had_no_effect = true;
    }

    /// Checks everything that was recorded.
    pub fn violations(&self) -> Vec<DetailedViolation> {
        let unexplained = self.events.values().filter_map(|events| self.first_unexplained(events));
        unexplained.map(|(id, states)| self.violation(id, &states)).collect()
    }

    /// Returns the first request whose response no order of the requests explains, and the possible states
    /// of the connector before it.
    fn first_unexplained(&self, events: &[Event]) -> Option<(RequestId, Vec<State>)> {
        let (mut candidates, mut pending) = (vec![Candidate::default()], BTreeSet::new());
        for event in events {
            match *event {
                Event::Sent(id) if self.matters(id) => drop(pending.insert(id)),
                Event::Sent(_) => {}
                Event::Answered(id) => {
                    let states = candidates.iter().map(|candidate| candidate.state).collect();
                    candidates = self.explain(id, candidates, &pending);
                    pending.remove(&id);
                    if candidates.is_empty() {
                        return Some((id, states));
                    }
                }
            }
        }
        None
    }

    /// Whether a request has a response to check, or may have changed its connector.
    fn matters(&self, id: RequestId) -> bool {
        let call = &self.calls[id.0];
        call.response.is_some() || (call.request.is_write() && !call.had_no_effect)
    }

    /// Extends each candidate by pending requests, in every order, until the request `answered` has taken effect.
    fn explain(&self, answered: RequestId, from: Vec<Candidate>, pending: &BTreeSet<RequestId>) -> Vec<Candidate> {
        let (mut queue, mut explanations) = (VecDeque::from(from), Vec::new());
        let mut visited: BTreeMap<_, Vec<BTreeSet<RequestId>>> = BTreeMap::new();
        while let Some(mut candidate) = queue.pop_front() {
            // A candidate that has used fewer requests without a response can explain everything that this one can.
            let similar = visited.entry((candidate.state, candidate.early.clone())).or_default();
            if similar.iter().any(|unknown| unknown.is_subset(&candidate.unknown)) {
                continue;
            }
            similar.push(candidate.unknown.clone());
            if candidate.early.remove(&answered) {
                explanations.push(candidate);
                continue;
            }
            for id in pending.iter().filter(|id| !candidate.early.contains(id) && !candidate.unknown.contains(id)) {
                let call = &self.calls[id.0];
                let (state, response) = call.request.apply(candidate.state);
                if call.response.is_none_or(|(actual, _)| actual == response) {
                    let mut next = Candidate { state, ..candidate.clone() };
                    if call.response.is_some() { &mut next.early } else { &mut next.unknown }.insert(*id);
                    queue.push_back(next);
                }
            }
        }
        explanations
    }

    fn violation(&self, id: RequestId, states: &[State]) -> DetailedViolation {
        let call = &self.calls[id.0];
        let Call { connector, server, request, .. } = call;
        let (response, answered_at) = call.response.expect("only a response can be unexplained");
        let others = self.calls.iter().rev().filter(|it| it.connector == *connector && !std::ptr::eq(*it, call));
        let writes = others.filter(|it| it.request.is_write() && it.sent_at <= answered_at);
        let possible: BTreeSet<String> = states.iter().map(|state| request.apply(*state).1.to_string()).collect();
        let details = Details::new(Vec::from_iter(possible).join(" or "), response.to_string())
            .about([Subject::Connect, Subject::Connector(connector.clone())])
            .facts(writes.take(EARLIER_MAX).map(Call::fact))
            .fact(Fact::new(call.sent_at, format!("A request to {request} of {connector} goes to {server}")))
            .fact(Fact::new(answered_at, format!("The response of {server} to that request is: {response}")));
        let sentence = format!(
            "No order of the requests for the connector {connector} explains the response of \
             {server} to a request to {request}."
        );
        DetailedViolation::new("config-linearizable", sentence, details)
    }
}
