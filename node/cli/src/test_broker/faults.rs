//! The faults that a test injects into requests, and their JSON.

use serde_json::{Value as Json, json};
use tidelog_config::definition::nearest;
use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::{ApiKey, ErrorCode, Response, SUPPORTED};
use tidelog_protocol::request_faults::{Arrival, REJECTABLE, SUCCESSES, Selection, Selector, WITH_TOPICS};
use tidelog_protocol::time::Duration;

use super::fields::{ApiError, Fields};

const FAULTS_MAX: usize = 1_000;
const DELAY_MS_MAX: u64 = 3_600_000;

/// What happens to one request.
pub(super) enum Injection {
    /// The client gets this error, and the broker does not handle the request.
    Error(ErrorCode),
    Delay(Duration),
    /// The broker handles the request, and the connection breaks instead of carrying the response.
    LoseResponse,
    /// See [`Selection::EndSession`].
    EndSession(Box<Response>),
}

struct Fault {
    id: u64,
    selector: Selector,
    error: Option<ErrorCode>,
    delay: Option<Duration>,
    count: u64,
    fired: u64,
    definition: Json,
}

/// The faults of all brokers, from the oldest to the newest.
#[derive(Default)]
pub(super) struct Faults {
    all: Vec<Fault>,
    last_id: u64,
}

fn choose<T: Copy>(key: &str, value: &str, choices: &[(String, T)]) -> Result<T, ApiError> {
    if let Some((_, choice)) = choices.iter().find(|(name, _)| name == value) {
        return Ok(*choice);
    }
    let names = Vec::from_iter(choices.iter().map(|(name, _)| name.as_str()));
    let hint = match nearest(value, &names) {
        Some(name) => format!("did you mean {name}?"),
        None if names.len() > REJECTABLE.len() => format!("expected a name such as {}", names[names.len().min(7) - 1]),
        None => format!("expected one of {}", names.join(", ")),
    };
    Err(ApiError::invalid(format!("invalid value {value:?} for {key}: {hint}")))
}

fn api(key: &str, name: &str, allowed: &[ApiKey]) -> Result<ApiKey, ApiError> {
    choose(key, name, &Vec::from_iter(allowed.iter().map(|api| (format!("{api:?}"), *api))))
}

fn error_code(value: &Json) -> Result<ErrorCode, ApiError> {
    let name = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let error = match name.parse().ok().and_then(ErrorCode::from_code) {
        Some(error) => error,
        None => choose("error", &name, &Vec::from_iter(ErrorCode::ALL.iter().map(|it| (it.name().to_owned(), *it))))?,
    };
    if SUCCESSES.contains(&error) {
        return Err(ApiError::invalid(format!("clients take the error {name} for a success: choose another")));
    }
    Ok(error)
}

impl Fault {
    fn parse(definition: &Json, id: u64, brokers: &[NodeId]) -> Result<Self, ApiError> {
        let mut fields = Fields::new(definition)?;
        let kind = fields.text("kind")?.ok_or_else(|| Fields::missing("kind"))?;
        let name = fields.text("request")?.ok_or_else(|| Fields::missing("request"))?;
        let mut served = Vec::from_iter(SUPPORTED.iter().map(|(api, ..)| *api));
        // The login ends before the broker gets a connection.
        served.retain(|api| !matches!(api, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate));
        let request = api("request", name, &served)?;
        let mut error = None;
        let mut delay = None;
        match kind {
            "error" => {
                api("request with the kind error", name, &REJECTABLE)?;
                error = Some(error_code(fields.take("error").ok_or_else(|| Fields::missing("error"))?)?);
            }
            "delay" => {
                let millis = fields.number("delay_ms", 1, DELAY_MS_MAX)?.ok_or_else(|| Fields::missing("delay_ms"))?;
                delay = Some(Duration::from_millis(millis));
            }
            "lose_response" => {}
            _ => {
                let expected = "expected error, delay or lose_response";
                return Err(ApiError::invalid(format!("invalid value {kind:?} for kind: {expected}")));
            }
        }
        let topic = fields.text("topic")?.map(str::to_owned);
        if topic.is_some() {
            api("request with a topic", name, &WITH_TOPICS)?;
        }
        let client = fields.text("client")?.map(str::to_owned);
        let broker = fields.broker(brokers)?.map(|index| brokers[index]);
        let count = fields.number("count", 1, u32::MAX.into())?.unwrap_or(1);
        fields.finish()?;
        let selector = Selector { request, client, broker, topic, rejects: error.is_some() };
        Ok(Self { id, selector, error, delay, count, fired: 0, definition: definition.clone() })
    }

    fn json(&self) -> Json {
        let mut fault = self.definition.clone();
        for (key, number) in [("id", self.id), ("count", self.count), ("fired", self.fired)] {
            fault[key] = json!(number);
        }
        fault
    }
}

impl Faults {
    pub(super) fn add(&mut self, definition: &Json, brokers: &[NodeId]) -> Result<Json, ApiError> {
        if self.all.len() >= FAULTS_MAX {
            return Err(ApiError::invalid(format!("there are {FAULTS_MAX} faults already: delete some")));
        }
        let fault = Fault::parse(definition, self.last_id + 1, brokers)?;
        self.last_id = fault.id;
        let json = fault.json();
        self.all.push(fault);
        Ok(json)
    }

    /// Returns one fault, or else the list of all. With `removes`, they fire no more.
    pub(super) fn get(&mut self, id: Option<&str>, removes: bool) -> Result<Json, ApiError> {
        let is_selected = |fault: &Fault| id.is_none_or(|id| id == fault.id.to_string());
        let mut selected = Vec::from_iter(self.all.iter().filter(|fault| is_selected(fault)).map(Fault::json));
        self.all.retain(|fault| !removes || !is_selected(fault));
        match id {
            Some(id) => selected.pop().ok_or_else(|| ApiError::not_found(format!("there is no fault {id}"))),
            None => Ok(selected.into()),
        }
    }

    /// Lets the oldest matching fault take a request.
    pub(super) fn take(&mut self, arrival: Arrival<'_>) -> Option<Injection> {
        for fault in self.all.iter_mut().filter(|fault| fault.fired < fault.count) {
            match fault.selector.select(arrival) {
                Selection::Skip => {}
                Selection::EndSession(response) => return Some(Injection::EndSession(response)),
                Selection::Take => {
                    fault.fired += 1;
                    let delayed = fault.delay.map(Injection::Delay);
                    return Some(fault.error.map(Injection::Error).or(delayed).unwrap_or(Injection::LoseResponse));
                }
            }
        }
        None
    }
}
