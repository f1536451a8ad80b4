//! The settings of a registry. They have the names of Confluent's, so that its `schema-registry.properties` works.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use tidelog_config::Reader;
use tidelog_config::definition::nearest;
use tidelog_protocol::time::Duration;
use tidelog_registry::{DEFAULT_TOPIC, Settings};
use tidelog_schemas::Level;
use tidelog_service::client::ClientProperties;
use tidelog_service::text_file::{self, FileError};
use tidelog_service::tls::{self, ServerTls, TlsSettings};
use tidelog_service::{config_providers, info, warn};

/// The address of the REST API unless the operator chooses another.
pub const DEFAULT_ADDRESS: &str = "127.0.0.1:8081";

/// A setting of the Kafka client may have this prefix.
const CLIENT_PREFIX: &str = "kafkastore.";
const HTTPS_PREFIX: &str = "listeners.https.";
const LISTENERS: &str = "listeners";
const TOPIC: &str = "kafkastore.topic";
const REPLICAS: &str = "kafkastore.topic.replication.factor";
const LEVEL: &str = "schema.compatibility.level";
/// The name of [`LEVEL`] from when Avro was the only format.
const OLD_LEVEL: &str = "avro.compatibility.level";
const TIMEOUT: &str = "tidelog.request.timeout.ms";
const OWN_KEYS: [&str; 6] = [LISTENERS, TOPIC, REPLICAS, LEVEL, OLD_LEVEL, TIMEOUT];
/// Ignoring one of these would open a registry that the operator means to protect.
const UNSUPPORTED_KEYS: [&str; 3] =
    ["authentication.method", "resource.extension.class", "schema.registry.resource.extension.class"];

/// The reason that a settings file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{0}: {1}")]
    Invalid(PathBuf, String),
}

pub struct Config {
    /// The settings of the registry's own Kafka client.
    pub client: ClientProperties,
    /// The `HOST:PORT` of `listeners`.
    pub address: Option<String>,
    pub tls: Option<ServerTls>,
    pub(crate) settings: Settings,
}

impl Default for Config {
    fn default() -> Self {
        let client = tidelog_client::Config {
            client_id: "tidelog-schema-registry".to_owned(),
            request_timeout: Duration::from_secs(10),
            delivery_timeout: Duration::from_secs(20),
            ..tidelog_client::Config::new(Vec::new())
        };
        Self { client: ClientProperties::default(), address: None, tls: None, settings: Settings::new(client) }
    }
}

impl Config {
    /// Reads a properties file, and logs the settings that have no effect.
    pub fn read(file: &Path) -> Result<Self, ConfigError> {
        let entries = text_file::read_properties(file)?;
        let mut all: BTreeMap<_, _> = entries.into_iter().map(|(key, value)| (key, value.trim().to_owned())).collect();
        let invalid = |why| ConfigError::Invalid(file.to_owned(), why);
        config_providers::resolve(&mut all).map_err(invalid)?;
        let config = Self::parse(&all).map_err(invalid)?;
        log_unused(file, &all);
        Ok(config)
    }

    fn parse(all: &BTreeMap<String, String>) -> Result<Self, String> {
        let pairs = || all.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        let reader = Reader::new(pairs());
        let mut settings = Self::default().settings;
        reader.get(TOPIC).unwrap_or(DEFAULT_TOPIC).clone_into(&mut settings.topic);
        settings.replicas = reader.optional_number(REPLICAS, 1..=i16::MAX);
        let level = reader.optional_choice(LEVEL, &Level::ALL).or(reader.optional_choice(OLD_LEVEL, &Level::ALL));
        settings.compatibility = level.unwrap_or_default();
        settings.timeout =
            reader.optional_number(TIMEOUT, 100..=600_000).map_or(settings.timeout, Duration::from_millis);
        for key in UNSUPPORTED_KEYS {
            if reader.get(key).is_some_and(|value| !value.eq_ignore_ascii_case("none")) {
                reader.reject(key, "is not supported: remove it, and use Kafka logins or --http-auth");
            }
        }
        let listener = reader.parse(LISTENERS, |text| match text.trim_end_matches('/').split_once("://") {
            Some((scheme @ ("http" | "https"), address)) if !address.contains(',') => Ok((scheme == "https", address)),
            _ => Err("is invalid: must be one http://HOST:PORT or https://HOST:PORT"),
        });
        let listener = reader.finish(listener).map_err(String::from)?;
        // As for a Connect worker, plain `ssl.*` applies to HTTPS only if no key has the prefix.
        let has_prefixed = all.keys().any(|key| key.starts_with(HTTPS_PREFIX));
        let tls = match (listener, has_prefixed) {
            (Some((false, _)), true) => return Err(format!("{HTTPS_PREFIX}* has no effect with {LISTENERS}=http://")),
            (_, true) => Some(ServerTls::load("https", &TlsSettings::parse(all, &[HTTPS_PREFIX])?)?),
            (Some((true, _)), false) => Some(ServerTls::load("https", &TlsSettings::parse(all, &[""])?)?),
            _ => None,
        };
        let client = ClientProperties::default().overlay(pairs()).scoped(CLIENT_PREFIX);
        if let Some(id) = client.get("client.id").filter(|id| id.len() <= i16::MAX as usize) {
            id.clone_into(&mut settings.client.client_id);
        }
        Ok(Self { client, address: listener.map(|(_, address)| address.to_owned()), tls, settings })
    }
}

fn log_unused(file: &Path, all: &BTreeMap<String, String>) {
    let is_used = |key: &str| {
        OWN_KEYS.contains(&key)
            || key.starts_with("config.providers")
            || key.strip_prefix(HTTPS_PREFIX).is_some_and(tls::is_setting)
            || ClientProperties::is_known(key.strip_prefix(CLIENT_PREFIX).unwrap_or(key))
    };
    let mut unused = Vec::new();
    // A stray line of a password or a private key is parsed as a key, usually without a value. Do not log it.
    for (key, _) in all.iter().filter(|(key, value)| !matches!(value.as_str(), "" | "=") && !is_used(key)) {
        match nearest(key, &OWN_KEYS) {
            Some(other) => warn!("{}: {key} is unknown and will be ignored; did you mean {other}?", file.display()),
            None => unused.push(key.as_str()),
        }
    }
    if !unused.is_empty() {
        info!("{}: ignoring settings that tidelog does not use: {}", file.display(), unused.join(", "));
    }
}
