//! Checks of a REST request that need the file system, or the connector's own code.
//!
//! They may block or crash, so they never run in [`Worker::step`](crate::Worker::step). A host obtains the check
//! that a request needs, runs it elsewhere, and submits the request only if [`ExternalCheck::admit`] lets it pass.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use tidelog_config::{ConfigError, ConfigErrors};

use super::decoded;
use crate::api::{RestRequest, RestResponse};
use crate::builtin::Builtin;
use crate::config::{ConnectorConfig, Rejection, WorkerConfig};
use crate::settings::Settings;
use crate::{SourceOffset, SourceOffsets};
use tidelog_config::providers::ProviderValues;

/// A question about a connector, which the host answers.
#[derive(Clone, Debug)]
pub struct ExternalCheck {
    connector: Builtin,
    settings: Settings,
    purpose: Purpose,
    /// The mistakes that the worker has found itself. The connector is still asked, so that one response has all.
    known: ConfigErrors,
}

#[derive(Clone, Debug)]
enum Purpose {
    /// The request stores the settings.
    Configure,
    /// The request only validates them.
    Validate,
    /// The request stores these source offsets.
    AlterOffsets(SourceOffsets),
}

/// The result of an [`ExternalCheck`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Finding {
    /// The key and the message of each invalid setting. Empty if the configuration is valid.
    Settings(Vec<(String, String)>),
    /// The offsets to store, one for each of [`ExternalCheck::offsets`].
    Offsets(Vec<SourceOffset>),
    /// The reason why the source cannot resume from one of the offsets.
    InvalidOffset(String),
    /// The reason why the check could not be completed.
    Failed(String),
}

/// Returns the check that a request needs. There is none for settings that the class has rejected already, and for a
/// request that changes nothing. `stored` returns the settings of an existing connector.
pub(crate) fn required(
    (request, found): (&RestRequest, &ProviderValues),
    worker: &WorkerConfig,
    stored: impl Fn(&str) -> Option<Settings>,
) -> Option<ExternalCheck> {
    let segments: Vec<String> =
        request.path.split('/').filter(|it| !it.is_empty()).map(decoded).collect::<Option<_>>()?;
    let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    let body = || serde_json::from_slice::<BTreeMap<String, Json>>(&request.body).ok();
    let named = |mut settings: Settings, name| {
        settings.set("name", name);
        (settings, Purpose::Configure)
    };
    let (mut settings, purpose) = match (request.method.as_str(), &segments[..]) {
        ("POST", ["connectors"]) => {
            let settings = Settings::read(std::str::from_utf8(&request.body).ok()?).ok()?;
            stored(settings.get("name")?).is_none().then_some((settings, Purpose::Configure))?
        }
        ("PUT", ["connectors", name, "config"]) => named(Settings::of_json(body()?).ok()?, name),
        ("PATCH", ["connectors", name, "config"]) => named(stored(name)?.patched(body()?).ok()?, name),
        ("PUT", ["connector-plugins", _, "config", "validate"]) => {
            (Settings::of_json(body()?).ok()?, Purpose::Validate)
        }
        ("PATCH", ["connectors", name, "offsets"]) => (stored(name)?, Purpose::AlterOffsets(source_offsets(&body()?)?)),
        _ => return None,
    };
    let previous = stored(settings.get("name")?);
    settings.unhide(previous.as_ref()).ok()?;
    let mut worker = worker.clone();
    worker.providers.set_values(found.clone());
    let (connector, settings, known) = match ConnectorConfig::parse(&settings, &worker.providers, &worker.options) {
        Ok((config, _)) => (config.builtin, config.settings, ConfigErrors::default()),
        Err(rejection) => {
            let Rejection { errors, builtin, settings } = *rejection;
            (builtin?, settings, errors)
        }
    };
    let is_needed = match purpose {
        Purpose::Configure => previous.is_none_or(|previous| !previous.differing(&settings).is_empty()),
        Purpose::Validate => true,
        Purpose::AlterOffsets(_) => {
            known.is_empty() && !connector.is_sink() && matches!(connector, Builtin::Registered(_))
        }
    };
    is_needed.then_some(ExternalCheck { connector, settings, purpose, known })
}

/// Returns the entries of a request to alter offsets, other than resets, if there are any.
fn source_offsets(body: &BTreeMap<String, Json>) -> Option<SourceOffsets> {
    let entries = body.get("offsets")?.as_array()?.iter().filter(|entry| !entry["offset"].is_null());
    let object = |json: &Json| serde_json::from_value(json.clone()).ok();
    let offsets: SourceOffsets =
        entries.map(|entry| Some((object(&entry["partition"])?, object(&entry["offset"])?))).collect::<Option<_>>()?;
    (!offsets.is_empty()).then_some(offsets)
}

impl ExternalCheck {
    /// Returns the connector to ask, with the configuration in question.
    pub fn connector(&self) -> &Builtin {
        &self.connector
    }

    /// Returns all settings of that configuration.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Returns the source offsets to check, or `None` if the configuration is to be validated.
    pub fn offsets(&self) -> Option<&SourceOffsets> {
        match &self.purpose {
            Purpose::AlterOffsets(offsets) => Some(offsets),
            Purpose::Configure | Purpose::Validate => None,
        }
    }

    /// Returns the request to submit to the worker, with the offsets that the connector has normalized.
    ///
    /// # Errors
    ///
    /// Returns the response to send instead, if the finding rules the request out.
    pub fn admit(&self, request: RestRequest, finding: &Finding) -> Result<RestRequest, RestResponse> {
        let reject = |code, why: &str| {
            let name = self.settings.get("name").unwrap_or_default();
            Err(RestResponse::error(code, self.settings.redact(format!("connector {name}: {why}"))))
        };
        match finding {
            Finding::Settings(errors) if errors.is_empty() || matches!(self.purpose, Purpose::Validate) => Ok(request),
            Finding::Settings(errors) => {
                let found = self.messages(errors).map(|(_, message)| message);
                reject(400, &self.known.iter().map(ToString::to_string).chain(found).collect::<Vec<_>>().join("; "))
            }
            // The connector may have failed on a mistake that the worker reports.
            Finding::Failed(_) if !self.known.is_empty() => Ok(request),
            Finding::Offsets(offsets) => {
                let mut body: Json = serde_json::from_slice(&request.body).unwrap_or_default();
                let entries = body.get_mut("offsets").and_then(Json::as_array_mut).into_iter().flatten();
                let submitted = entries.filter_map(|entry| entry.get_mut("offset")).filter(|it| !it.is_null());
                submitted.zip(offsets).for_each(|(submitted, offset)| *submitted = json!(offset));
                Ok(RestRequest { body: body.to_string().into(), ..request })
            }
            Finding::InvalidOffset(why) => reject(400, why),
            Finding::Failed(why) => reject(500, why),
        }
    }

    /// Adds the finding to the worker's response, if the request was a validation.
    pub fn amend(&self, response: &mut RestResponse, finding: &Finding) {
        let (Finding::Settings(errors), Some(body)) = (finding, &mut response.body) else { return };
        let Some(configs) = body.get_mut("configs").and_then(Json::as_array_mut) else { return };
        for (key, why) in self.messages(errors) {
            let position = |name: &str| configs.iter().position(|config| config["value"]["name"] == name);
            let nth = position(key).or_else(|| position("connector.class"));
            if let Some(known) = nth.and_then(|nth| configs[nth]["value"]["errors"].as_array_mut()) {
                known.push(json!(self.settings.redact(why)));
            }
        }
        let count: usize = configs.iter().filter_map(|it| Some(it["value"]["errors"].as_array()?.len())).sum();
        body["error_count"] = json!(count);
    }

    /// Returns the connector's errors that the worker has not found itself, each with a message that names its key.
    fn messages<'a>(&'a self, errors: &'a [(String, String)]) -> impl Iterator<Item = (&'a str, String)> {
        let new = errors.iter().filter(|(key, _)| self.known.get(key).is_none());
        new.map(|(key, why)| (key.as_str(), ConfigError::named(key, why)))
    }
}
