//! Runs connectors that are plugins: programs that exchange frames with the worker over their standard streams, as
//! `docs/internals/plugin-protocol.md` specifies.
//!
//! Nothing that a plugin sends is trusted. Whatever it does, the worker's memory and log stay bounded, and the result
//! is at worst a [`Failure`] of that one attempt or check.
//!
//! | Module | Job |
//! |---|---|
//! | `class` | Presents a plugin's connectors to the core. |
//! | `process` | Starts and kills a process group. |
//! | `connection` | Moves frames, and detects a process that has exited or hangs. |
//! | `log` | Limits what a plugin adds to the log. |
//! | `attempt` | Translates between a task's messages and frames, with `source`, `sink` and `datum`. |
//! | `checks` | Runs a plugin's validation for REST requests. |

mod attempt;
mod checks;
mod class;
mod connection;
mod datum;
mod failure;
mod log;
mod process;
mod sink;
mod source;

use std::time::Duration;

use tidelog_connect::builtin::Registry;
use tidelog_connect::{Settings, WorkerConfig};
use tidelog_service::{info, warn};

pub use attempt::Attempt;
pub(super) use attempt::run;
pub use checks::ask;
pub(super) use checks::{CheckQueries, Checker};
pub use class::{PluginConnector, Program, register};
pub use connection::{Connection, Event, unexpected};
pub use failure::Failure;

use crate::plugins::{self, Installed};

/// The worker setting for how long a plugin's process may take to answer a ping.
const TIMEOUT_KEY: &str = "tidelog.plugin.timeout.ms";
/// The default of that setting.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// Registers the connectors of all installed plugins. A plugin that cannot be used causes only a warning.
///
/// # Errors
///
/// Fails if a setting is invalid.
pub(super) fn load(settings: &Settings, config: &mut WorkerConfig) -> Result<(), String> {
    let timeout = settings.get(TIMEOUT_KEY).map_or(Ok(TIMEOUT), |value| {
        let millis = value.parse::<u32>().ok().filter(|millis| *millis > 0);
        let invalid = || format!("{TIMEOUT_KEY}={value} is invalid: must be an integer between 1 and {}", u32::MAX);
        millis.map(|millis| Duration::from_millis(millis.into())).ok_or_else(invalid)
    })?;
    let (installed, warnings) = plugins::installed(&plugins::roots(settings.get("plugin.path").unwrap_or_default()));
    warnings.iter().for_each(|warning| warn!("{warning}"));
    for Installed { dir, manifest } in installed {
        load_one(Program { dir, manifest, timeout }, config.registry_mut());
    }
    Ok(())
}

fn load_one(program: Program, registry: &mut Registry) {
    let plugin = format!("plugin {} {} in {}", program.manifest.name, program.manifest.version, program.dir.display());
    if program.manifest.connectors.is_empty() {
        warn!("{plugin} lists no connectors: run `tidelog plugin test` on it, which adds them to plugin.json");
    }
    for (class, result) in register(program, registry) {
        match result {
            Ok(()) => info!("loaded the connector class {class} from {plugin}"),
            Err(error) => warn!("skipping the connector class {class} of {plugin}: {error}; rename or remove one"),
        }
    }
}
