//! The bodies of the control API's requests, and its errors.

use serde_json::{Map, Value as Json};
use tidelog_protocol::id::NodeId;

use crate::error::CommandError;

/// An HTTP status and a message.
pub(super) struct ApiError(pub(super) u16, pub(super) String);

impl ApiError {
    pub(super) fn invalid(message: String) -> Self {
        Self(400, message)
    }

    pub(super) fn not_found(message: String) -> Self {
        Self(404, message)
    }

    pub(super) fn conflict(message: String) -> Self {
        Self(409, message)
    }
}

impl From<CommandError> for ApiError {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::Failed(message) | CommandError::Usage(message) => Self(500, message),
            CommandError::BrokenPipe | CommandError::Reported => Self(500, "see the test broker's stderr".to_owned()),
        }
    }
}

/// The fields of a request's body. Each must be taken, and a null counts as absent.
pub(super) struct Fields<'a> {
    object: &'a Map<String, Json>,
    taken: Vec<&'static str>,
}

impl<'a> Fields<'a> {
    pub(super) fn new(body: &'a Json) -> Result<Self, ApiError> {
        let object = body.as_object().ok_or_else(|| ApiError::invalid("the body must be a JSON object".to_owned()))?;
        Ok(Self { object, taken: Vec::new() })
    }

    pub(super) fn missing(key: &str) -> ApiError {
        ApiError::invalid(format!("the field {key} is missing: add it"))
    }

    pub(super) fn take(&mut self, key: &'static str) -> Option<&'a Json> {
        self.taken.push(key);
        self.object.get(key).filter(|value| !value.is_null())
    }

    pub(super) fn invalid(key: &str, value: &Json, expected: &str) -> ApiError {
        ApiError::invalid(format!("invalid value {value} for {key}: expected {expected}"))
    }

    pub(super) fn text(&mut self, key: &'static str) -> Result<Option<&'a str>, ApiError> {
        let Some(value) = self.take(key) else { return Ok(None) };
        value.as_str().map(Some).ok_or_else(|| Self::invalid(key, value, "a string"))
    }

    pub(super) fn number(&mut self, key: &'static str, min: u64, max: u64) -> Result<Option<u64>, ApiError> {
        let Some(value) = self.take(key) else { return Ok(None) };
        let number = value.as_u64().filter(|number| (min..=max).contains(number));
        number.map(Some).ok_or_else(|| Self::invalid(key, value, &format!("an integer from {min} to {max}")))
    }

    /// Returns the position in `brokers` of the one in the field `broker`. Their ids are consecutive.
    pub(super) fn broker(&mut self, brokers: &[NodeId]) -> Result<Option<usize>, ApiError> {
        let first = u64::from(brokers[0].0);
        let id = self.number("broker", first, first + brokers.len() as u64 - 1)?;
        Ok(id.map(|id| (id - first) as usize))
    }

    pub(super) fn finish(self) -> Result<(), ApiError> {
        match self.object.iter().find(|(key, value)| !self.taken.contains(&key.as_str()) && !value.is_null()) {
            Some((key, _)) => {
                let known = if self.taken.is_empty() { "none".to_owned() } else { self.taken.join(", ") };
                Err(ApiError::invalid(format!("unknown field {key:?}; the fields of this request are: {known}")))
            }
            None => Ok(()),
        }
    }
}
