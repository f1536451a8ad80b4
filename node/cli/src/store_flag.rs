//! Finds the object store that a flag such as `--store` names, and retries its requests.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use tidelog_service::{config_providers, text_file};
use tidelog_store::{Error, StoreConfig};

use crate::error::CommandError;

/// The pauses before the retries of a request that may yet succeed. The store itself retries for longer if it is only busy.
const RETRY_PAUSES: [Duration; 3] = [Duration::ZERO, Duration::from_millis(500), Duration::from_secs(2)];

/// `path` is a file with a broker's settings, or a folder of objects.
pub(crate) fn config(path: &Path) -> Result<StoreConfig, CommandError> {
    if path.is_dir() {
        return Ok(StoreConfig::folder(path.to_owned()));
    }
    if let Some((scheme, _)) = path.to_string_lossy().split_once("://") {
        let setting = "settings such as rsm.config.storage.s3.bucket.name";
        return Err(format!("a store is not a {scheme}:// URL: pass a folder, or a file with {setting}").into());
    }
    let entries = text_file::read_properties(path).map_err(|error| error.to_string())?;
    let trimmed = entries.iter().map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()));
    let mut settings: BTreeMap<String, String> = trimmed.collect();
    // The references of other settings may name secrets that were lost with the brokers.
    let prefix = StoreConfig::settings_prefix(&settings).to_owned();
    settings.retain(|key, value| key.starts_with(&prefix) || !value.contains("${"));
    config_providers::resolve(&mut settings)?;
    let file = path.display();
    StoreConfig::parse(&settings).map_err(|error| format!("{file}: {error}"))?.ok_or_else(|| {
        format!(
            "{file} names no store: set rsm.config.storage.s3.bucket.name or another store in it, or pass a folder, \
             such as `remote` in a single node's data directory"
        )
        .into()
    })
}

pub(crate) fn retry<T>(request: impl Fn() -> Result<T, Error>) -> Result<T, Error> {
    for pause in RETRY_PAUSES {
        match request() {
            Err(Error::Failed(_)) => std::thread::sleep(pause),
            result => return result,
        }
    }
    request()
}
