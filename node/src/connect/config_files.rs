//! Reads the configuration files of workers and connectors, and warns about misspelled keys.

use std::path::Path;

use serde_json::{Map, Value as Json};
use tidelog_core::connect::{Providers, Settings, TargetState, WorkerConfig};
use tidelog_spi::definition::nearest;
use tracing::{info, warn};

use super::providers;
use crate::text_file;

/// The keys beside the settings in the body of a `POST /connectors` request.
const REQUEST_KEYS: [&str; 3] = ["name", "config", "initial_state"];

/// Reads a worker configuration and resolves its config provider references.
pub(super) fn read_worker(file: &Path) -> Result<(WorkerConfig, Settings), String> {
    let text = text_file::read(file).map_err(|error| error.to_string())?;
    let read = || {
        let mut settings = Settings::read(&text)?;
        let mut known = Providers::read(&settings)?;
        known.set_values(providers::look_up(settings.references(&known)));
        settings.resolve(&known)?;
        WorkerConfig::read(&settings).map(|(config, unused)| (config, unused, settings))
    };
    let (config, mut unused, settings) = read().map_err(|why: String| format!("{}: {why}", file.display()))?;
    unused.retain(|key| {
        let Some(suggestion) = WorkerConfig::nearest_key(key) else { return key != super::ADVERTISED_HOST };
        warn!("{}: {key} is unknown and will be ignored; did you mean {suggestion}?", file.display());
        false
    });
    if !unused.is_empty() {
        info!("ignoring worker settings that tidelog does not use: {}", unused.join(", "));
    }
    Ok((config, settings))
}

/// Reads a connector's settings, and the state that it must be created in (KIP-980).
pub(crate) fn read_connector(file: &Path) -> Result<(Settings, TargetState), String> {
    let in_file = |why: String| format!("{}: {why}", file.display());
    let text = text_file::read(file).map_err(|error| error.to_string())?;
    let json = tidelog_text::json::strict(&text);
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
    Ok((Settings::read(&text).map_err(in_file)?, TargetState::initial(&json).map_err(in_file)?))
}
