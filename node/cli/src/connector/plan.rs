//! Compares a connector's file with the connector in a worker, and makes the connector match it.
//!
//! Kafka's workers return every value as it was written, so the comparison happens here. tidelog's workers hide
//! secrets, and list the differing keys in their validation response instead. If a worker hides a value and lists
//! nothing, the value counts as changed: a new password must not be skipped because the old one cannot be read.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use serde_json::{Value as Json, json};
use tidelog_connect::{Settings, TargetState};
use tidelog_rest::encoded;

use super::lifecycle::{self, Action};
use super::rest::{RestClient, connector_path};
use crate::change::{Change, Effect};
use tidelog_worker::connect::{self, ConnectorFile, STATE_KEY};

/// The placeholder for a secret, in tidelog's responses and in the output of commands.
const HIDDEN: &str = "[hidden]";

/// A connector as its file declares it.
pub(crate) struct DeclaredConnector {
    pub(crate) name: String,
    file: String,
    class: String,
    content: ConnectorFile,
}

/// The worker's validation result for a connector's file, and the changes that the file asks for.
pub(crate) struct ConnectorPlan {
    pub(crate) file: String,
    pub(crate) name: String,
    /// Validation errors, as (key, message).
    pub(crate) errors: Vec<(String, String)>,
    pub(crate) notes: Vec<String>,
    pub(crate) effect: Effect,
    /// For a new connector, all its settings.
    pub(crate) changes: Vec<Change>,
    content: ConnectorFile,
}

fn strings(list: &Json) -> Option<Vec<String>> {
    Some(list.as_array()?.iter().filter_map(|text| text.as_str().map(str::to_owned)).collect())
}

fn body(settings: &Settings) -> Json {
    Json::Object(settings.all().map(|(key, value)| (key.to_owned(), json!(value))).collect())
}

/// The name of a state in the REST API.
fn state_name(state: TargetState) -> &'static str {
    match state {
        TargetState::Started => "RUNNING",
        TargetState::Paused => "PAUSED",
        TargetState::Stopped => "STOPPED",
    }
}

/// A worker's response to a validation request.
struct Validation(Json);

impl Validation {
    fn configs(&self) -> impl Iterator<Item = &Json> {
        self.0["configs"].as_array().into_iter().flatten()
    }

    fn errors(&self) -> Vec<(String, String)> {
        let errors = self.configs().map(|config| &config["value"]).flat_map(|value| {
            let key = value["name"].as_str().unwrap_or_default();
            strings(&value["errors"]).unwrap_or_default().into_iter().map(move |why| (key.to_owned(), why))
        });
        errors.collect()
    }

    /// Returns the settings for display. Only the worker knows which keys of a plugin are passwords.
    fn shown<'a>(&self, settings: &'a Settings) -> BTreeMap<&'a str, &'a str> {
        let secrets =
            self.configs().filter(|it| it["definition"]["type"] == "PASSWORD" || it["value"]["value"] == HIDDEN);
        let secrets: BTreeSet<&str> = secrets.filter_map(|config| config["value"]["name"].as_str()).collect();
        let shown = settings.shown().into_iter();
        shown.map(|(key, value)| (key, if secrets.contains(key) { HIDDEN } else { value })).collect()
    }
}

impl DeclaredConnector {
    /// Parses the `text` of `file`.
    pub(crate) fn parse(file: &Path, text: &str) -> Result<Self, String> {
        let content = connect::parse_connector(file, text)?;
        let file = file.display().to_string();
        let required = |key: &str, noun: &str| {
            let hint = content.settings.misspelling_of(key);
            let missing = || format!("{file}: the connector has no {noun}: add {key}=...{hint}");
            content.settings.get(key).map(str::to_owned).ok_or_else(missing)
        };
        let (name, class) = (required("name", "name")?, required("connector.class", "class")?);
        Ok(Self { name, file, class, content })
    }

    /// Makes the connector's converters use the schema registry at `url`, whichever the file names.
    pub(crate) fn set_registry(&mut self, url: &str) {
        let settings = &mut self.content.settings;
        for converter in ["key.converter", "value.converter"] {
            let key = format!("{converter}.schema.registry.url");
            let class = settings.get(converter).unwrap_or_default();
            let needs_registry = ["Avro", "Protobuf", "JsonSchema"].iter().any(|format| class.contains(format));
            if needs_registry || settings.get(&key).is_some() {
                settings.set(&key, url);
            }
        }
    }

    /// Makes the connector's clients use the worker's protocol and login, whichever the file names.
    pub(crate) fn remove_credentials(&mut self) {
        let is_credential = |key: &&str| {
            let (client, name) = key.split_once(".override.").unwrap_or_default();
            ["producer", "consumer", "admin"].contains(&client)
                && ["security.protocol", "sasl.", "ssl."].iter().any(|prefix| name.starts_with(prefix))
        };
        let settings = &mut self.content.settings;
        for key in Vec::from_iter(settings.all().map(|(key, _)| key).filter(is_credential).map(str::to_owned)) {
            settings.remove(&key);
        }
    }

    /// Has the worker validate the settings, and compares them with the current ones. Changes nothing.
    pub(crate) fn plan(self, client: &mut RestClient) -> Result<ConnectorPlan, String> {
        let file = self.file.clone();
        self.compare(client).map_err(|why| format!("{file}: {why}"))
    }

    fn compare(self, client: &mut RestClient) -> Result<ConnectorPlan, String> {
        let (name, settings) = (&self.name, &self.content.settings);
        let path = format!("/connector-plugins/{}/config/validate", encoded(&self.class));
        let validation = Validation(client.call("validate the configuration", "PUT", &path, Some(&body(settings)))?);
        let current = client.find(&format!("read connector {name}"), &connector_path(name, "/config"))?;
        let current = current.and_then(|config| serde_json::from_value(config).ok());
        let (exists, current) = (current.is_some(), Settings::of_json(current.unwrap_or_default())?);

        let (mut errors, reported) = (validation.errors(), strings(&validation.0["changes"]));
        if errors.is_empty() && reported.is_none() {
            // Kafka's workers would store the placeholder as the password.
            errors.extend(settings.all().filter(|(_, value)| *value == HIDDEN).map(|(key, _)| {
                (key.to_owned(), format!("{key} is {HIDDEN}, which this worker would store: provide the actual value"))
            }));
        }
        let differing = || settings.differing(&current).into_iter().map(str::to_owned).collect();
        let keys: Vec<String> = reported.filter(|_| exists).unwrap_or_else(differing);
        let (before, after) = (validation.shown(&current), validation.shown(settings));
        let change = |key: &str| Change::new(key, before.get(key).copied(), after.get(key).copied());
        let mut changes: Vec<Change> = keys.iter().map(|key| change(key)).collect();
        changes.extend(self.state_change(client, exists)?);

        let notes = strings(&validation.0["notes"]).unwrap_or_default();
        let Self { name, file, content, .. } = self;
        Ok(ConnectorPlan { file, name, errors, notes, effect: Effect::of(exists, &changes), changes, content })
    }

    fn state_change(&self, client: &mut RestClient, exists: bool) -> Result<Option<Change>, String> {
        if !exists {
            let initial = Some(self.content.initial_state).filter(|state| *state != TargetState::Started);
            return Ok(initial.map(|state| Change::new(STATE_KEY, None, Some(state_name(state)))));
        }
        let Some(target) = self.content.target_state else { return Ok(None) };
        let action = format!("read the status of connector {}", self.name);
        let status = client.find(&action, &connector_path(&self.name, "/status"))?.unwrap_or_default();
        let state = status["connector"]["state"].as_str().unwrap_or("UNASSIGNED");
        // The REST API does not show the target state. A connector that is failing or starting is meant to run.
        let matches = match target {
            TargetState::Started => !matches!(state, "PAUSED" | "STOPPED"),
            TargetState::Paused | TargetState::Stopped => state == state_name(target),
        };
        Ok((!matches).then(|| Change::new(STATE_KEY, Some(state), Some(state_name(target)))))
    }
}

impl ConnectorPlan {
    /// Returns the changes to an existing connector, and none for a new one.
    pub(super) fn updates(&self) -> &[Change] {
        if self.effect == Effect::Created { &[] } else { &self.changes }
    }

    /// Makes the changes, and waits up to `timeout` for a new target state to be reached.
    pub(crate) fn apply(&self, client: &mut RestClient, timeout: Duration) -> Result<(), String> {
        let (name, config) = (&self.name, body(&self.content.settings));
        if self.effect == Effect::Created {
            let mut body = json!({ "name": name, "config": config });
            // Older Kafka workers do not know the field.
            if self.content.initial_state != TargetState::Started {
                body["initial_state"] = json!(state_name(self.content.initial_state));
            }
            client.call(&format!("create connector {name}"), "POST", "/connectors", Some(&body))?;
            lifecycle::await_status(client, name);
            return Ok(());
        }
        // Pause before the update and resume after it, so that only a configuration that is meant to run does.
        let target = self.content.target_state.filter(|_| self.changes.iter().any(|change| change.key == STATE_KEY));
        match target {
            Some(TargetState::Paused) => lifecycle::perform(Action::Pause, client, name, timeout)?,
            Some(TargetState::Stopped) => lifecycle::perform(Action::Stop, client, name, timeout)?,
            Some(TargetState::Started) | None => {}
        }
        if self.changes.iter().any(|change| change.key != STATE_KEY) {
            client.call(&format!("update connector {name}"), "PUT", &connector_path(name, "/config"), Some(&config))?;
        }
        if target == Some(TargetState::Started) {
            lifecycle::perform(Action::Resume, client, name, timeout)?;
        }
        Ok(())
    }
}
