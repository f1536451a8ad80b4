//! Reads the configuration files of workers and connectors, and warns about misspelled keys.

use std::path::Path;

use serde_json::{Map, Value as Json};
use tidelog_connect::{Settings, TargetState, WorkerConfig};
use tidelog_service::{info, warn};
use tidelog_spi::definition::nearest;

use super::{plugin, security};
use crate::client::ClientProperties;
use crate::{config_providers, text_file};

/// The keys beside the settings in the body of a `POST /connectors` request.
const REQUEST_KEYS: [&str; 3] = ["name", "config", "initial_state"];

/// The key of a connector's file that declares its target state. It is not part of the connector's configuration.
pub const STATE_KEY: &str = "tidelog.state";

/// Reads a worker configuration and resolves its config provider references.
pub(super) fn read_worker(file: &Path) -> Result<(WorkerConfig, Settings), String> {
    let text = text_file::read(file).map_err(|error| error.to_string())?;
    let read = || {
        let mut settings = Settings::read(&text)?;
        let mut known = settings.providers()?;
        known.set_values(config_providers::look_up(settings.references(&known)));
        settings.resolve(&known)?;
        let (mut config, unused) = WorkerConfig::read_with_security(&settings).map_err(|mistakes| {
            match security::WorkerSecurity::load(&settings) {
                Err(more) if !mistakes.contains(&more) => format!("{mistakes}; {more}"),
                _ => mistakes,
            }
        })?;
        tidelog_mirror::register(config.registry_mut()).map_err(|error| error.to_string())?;
        plugin::load(&settings, &mut config)?;
        Ok((config, unused, settings))
    };
    let (config, mut unused, settings) = read().map_err(|why: String| format!("{}: {why}", file.display()))?;
    unused.retain(|key| !security::is_setting(key));
    for key in unused.iter().filter(|key| !key.starts_with(super::https::PREFIX)) {
        ClientProperties::check_unknown_key(key).map_err(|why| format!("{}: {why}", file.display()))?;
    }
    unused.retain(|key| {
        let Some(suggestion) = WorkerConfig::nearest_key(key) else {
            return ![super::ADVERTISED_HOST, super::ADVERTISED_PORT].contains(&key.as_str())
                && !key.starts_with(super::https::PREFIX);
        };
        warn!("{}: {key} is unknown and will be ignored; did you mean {suggestion}?", file.display());
        false
    });
    if !unused.is_empty() {
        info!("ignoring worker settings that tidelog does not use: {}", unused.join(", "));
    }
    Ok((config, settings))
}

/// The content of a connector's file.
pub struct ConnectorFile {
    pub settings: Settings,
    /// The state to create the connector in: `target_state`, or else `initial_state` (KIP-980).
    pub initial_state: TargetState,
    /// The value of [`STATE_KEY`], which also applies to an existing connector.
    pub target_state: Option<TargetState>,
}

/// Reads a connector's settings, and the state that it must be created in.
pub fn read_connector(file: &Path) -> Result<(Settings, TargetState), String> {
    let text = text_file::read(file).map_err(|error| error.to_string())?;
    parse_connector(file, &text).map(|connector| (connector.settings, connector.initial_state))
}

/// Parses the text of a connector's file.
pub fn parse_connector(file: &Path, text: &str) -> Result<ConnectorFile, String> {
    let in_file = |why: String| format!("{}: {why}", file.display());
    let json = tidelog_text::json::strict(text);
    let object: Map<String, Json> = serde_json::from_str(&json).unwrap_or_default();
    if object.values().any(Json::is_object) {
        for key in object.keys().filter(|key| !REQUEST_KEYS.contains(&key.as_str())) {
            match nearest(key, &REQUEST_KEYS) {
                Some(suggestion) => warn!("{}: {key} is unknown; did you mean {suggestion}?", file.display()),
                // `GET /connectors/NAME` returns these, and its response is a valid file.
                None if key == "tasks" || key == "type" => {}
                None => warn!("{}: {key} is outside \"config\" and will be ignored", file.display()),
            }
        }
    }
    let written = Settings::read(text).map_err(in_file)?;
    let target_state = written.get(STATE_KEY).map(parse_state).transpose().map_err(in_file)?;
    let initial_state = target_state.unwrap_or(TargetState::initial(&json).map_err(in_file)?);
    let mut settings = Settings::default();
    for (key, value) in written.all().filter(|(key, _)| *key != STATE_KEY) {
        if nearest(key, &[STATE_KEY]).is_some() {
            return Err(in_file(format!("{key} is unknown; did you mean {STATE_KEY}?")));
        }
        settings.set(key, value);
    }
    Ok(ConnectorFile { settings, initial_state, target_state })
}

fn parse_state(value: &str) -> Result<TargetState, String> {
    match value.to_uppercase().as_str() {
        "RUNNING" => Ok(TargetState::Started),
        "PAUSED" => Ok(TargetState::Paused),
        "STOPPED" => Ok(TargetState::Stopped),
        _ => Err(format!("{STATE_KEY}={value} is invalid: must be RUNNING, PAUSED or STOPPED")),
    }
}
