//! The settings of a Kafka client, under the names of Kafka's Java client and of librdkafka.

use std::collections::BTreeMap;
use std::path::Path;

use crate::{info, warn};
use tidelog_config::ConfigError;
use tidelog_config::definition::{misspelled, nearest};
use tidelog_sasl::Mechanism;

use crate::advertise::Advertise;
use crate::tls::{self, ClientTls, TlsSettings};
use crate::{config_providers, text_file};

/// The prefix of the settings for the REST API of a Connect worker.
const REST_PREFIX: &str = "connect.";

/// The settings that restrict the callers of a service.
const SERVICE_KEYS: &[&str] =
    &["authentication.method", "ssl.client.auth", "tidelog.allowed.paths", "tidelog.rest.auth"];

/// The port of a broker whose address has none.
const DEFAULT_PORT: u16 = 9092;

/// Other names of a setting, each with the name that this module uses.
const ALIASES: [(&str, &str); 4] = [
    ("metadata.broker.list", "bootstrap.servers"),
    ("sasl.mechanisms", "sasl.mechanism"),
    ("sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.id"),
    ("sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.client.secret"),
];

/// A layer that has any setting of one of these groups replaces the whole group, so that two identities never mix.
const LOGIN: &[&str] = &[
    "sasl.jaas.config",
    "sasl.oauthbearer.client.id",
    "sasl.oauthbearer.client.secret",
    "sasl.password",
    "sasl.username",
];
const KEY_PAIR: &[&str] = &[
    "ssl.certificate.location",
    "ssl.certificate.pem",
    "ssl.key.location",
    "ssl.key.pem",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
];
const TRUST: &[&str] = &["ssl.ca.location", "ssl.ca.pem", "ssl.truststore.certificates", "ssl.truststore.location"];

const OTHER_KEYS: &[&str] = &[
    "bootstrap.servers",
    "client.id",
    "https.ca.location",
    "sasl.login.callback.handler.class",
    "sasl.mechanism",
    "sasl.oauthbearer.extensions",
    "sasl.oauthbearer.header.urlencode",
    "sasl.oauthbearer.jwt.retriever.class",
    "sasl.oauthbearer.method",
    "sasl.oauthbearer.scope",
    "sasl.oauthbearer.token.endpoint.url",
    "security.protocol",
];

/// The parts of a `security.protocol`.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub struct Protocol {
    pub has_tls: bool,
    pub has_sasl: bool,
}

impl Protocol {
    pub fn name(self) -> &'static str {
        match (self.has_sasl, self.has_tls) {
            (false, false) => "PLAINTEXT",
            (false, true) => "SSL",
            (true, false) => "SASL_PLAINTEXT",
            (true, true) => "SASL_SSL",
        }
    }
}

/// Resolved settings. They include passwords, so this type has no `Debug`.
#[derive(Clone, PartialEq, Default)]
pub struct ClientProperties(BTreeMap<String, String>);

impl ClientProperties {
    /// Reads a file, resolves its references, and logs the settings that have no effect.
    pub fn read(file: &Path) -> Result<Self, String> {
        let entries = text_file::read_properties(file).map_err(|error| error.to_string())?;
        Self::default().with_entries(entries, &file.display().to_string())
    }

    /// Like [`Self::read`], for entries that go on top of these settings. Messages name their `origin`.
    pub fn with_entries(&self, entries: Vec<(String, String)>, origin: &str) -> Result<Self, String> {
        let mut all: BTreeMap<_, _> = entries.into_iter().map(|(key, value)| (key, value.trim().to_owned())).collect();
        config_providers::resolve(&mut all).map_err(|why| format!("{origin}: {why}"))?;
        let settings = all.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        let known = [LOGIN, KEY_PAIR, TRUST, OTHER_KEYS].concat();
        let mut unused = Vec::new();
        // A stray line of a password or a private key is parsed as a key, usually without a value. Do not log it.
        let is_setting =
            |(key, value): &(&str, &str)| !matches!(*value, "" | "=") && !key.starts_with("config.providers");
        for (key, _) in settings.clone().filter(is_setting) {
            match nearest(key, &known) {
                _ if Self::is_known(key.strip_prefix(REST_PREFIX).unwrap_or(key)) => {}
                _ if is_for_registry(key) || matches!(key, "connect.url" | "sql.url") => {}
                _ if let Err(why) = Self::check_unknown_key(key) => return Err(format!("{origin}: {why}")),
                Some(other) => warn!("{origin}: {key} is unknown and will be ignored; did you mean {other}?"),
                None => unused.push(key),
            }
        }
        if !unused.is_empty() {
            info!("{origin}: ignoring settings that tidelog does not use: {}", unused.join(", "));
        }
        Ok(self.overlay(settings))
    }

    /// Fails if a key that a client or a service does not use is a near miss of a security setting.
    pub fn check_unknown_key(key: &str) -> Result<(), ConfigError> {
        let mut known = [LOGIN, KEY_PAIR, TRUST, OTHER_KEYS, SERVICE_KEYS].concat();
        known.push("sasl.mechanisms");
        known.retain(|name| !["bootstrap.servers", "client.id"].contains(name));
        let with_wrong_prefix = || nearest(key, &["listeners.https.ssl.client.auth"]).filter(|it| *it != key);
        let Some(intended) = misspelled(key, &known).or_else(with_wrong_prefix) else { return Ok(()) };
        let message = format!("{key} is unknown, and ignoring it could weaken security; did you mean {intended}?");
        Err(ConfigError::new(key, message))
    }

    /// Returns the name under which a setting that has several names is stored.
    pub fn canonical_key(key: &str) -> &str {
        canonical(key)
    }

    pub fn is_known(key: &str) -> bool {
        tls::is_setting(key) || [LOGIN, OTHER_KEYS].iter().any(|keys| keys.contains(&canonical(key)))
    }

    /// Returns these settings with those of `layer` on top.
    pub fn overlay<'a>(&self, layer: impl Iterator<Item = (&'a str, &'a str)>) -> Self {
        let layer: BTreeMap<_, _> = layer.map(|(key, value)| (canonical(key).to_owned(), value.to_owned())).collect();
        let mut all = self.0.clone();
        for group in [LOGIN, KEY_PAIR, TRUST].iter().filter(|group| group.iter().any(|key| layer.contains_key(*key))) {
            all.retain(|key, _| !group.contains(&key.as_str()));
        }
        all.extend(layer);
        Self(all)
    }

    /// Returns these settings with those that start with `prefix` on top.
    pub fn scoped(&self, prefix: &str) -> Self {
        self.overlay(self.0.iter().filter_map(|(key, value)| Some((key.strip_prefix(prefix)?, value.as_str()))))
    }

    /// Returns the value of a setting unless it is empty.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub fn has_login(&self) -> bool {
        self.has_credentials() || self.get("sasl.oauthbearer.token.endpoint.url").is_some()
    }

    pub fn has_credentials(&self) -> bool {
        self.has_any(LOGIN)
    }

    pub fn has_certificate(&self) -> bool {
        self.has_any(KEY_PAIR)
    }

    fn has_any(&self, keys: &[&str]) -> bool {
        keys.iter().any(|key| self.get(key).is_some())
    }

    pub fn bootstrap(&self) -> Result<Vec<(String, u16)>, String> {
        let entries = self.get("bootstrap.servers").unwrap_or_default().split(',').filter(|it| !it.trim().is_empty());
        let parse = |entry| match bootstrap_address(entry) {
            Ok(Advertise { host, port }) => Ok((host, port)),
            Err(why) => Err(format!("bootstrap.servers has an invalid entry {entry:?}: {why}")),
        };
        entries.map(parse).collect()
    }

    pub fn protocol(&self) -> Result<Protocol, String> {
        let name = self.get("security.protocol").unwrap_or("PLAINTEXT");
        let mut all =
            [false, true].into_iter().flat_map(|has_tls| [false, true].map(|has_sasl| Protocol { has_tls, has_sasl }));
        let invalid =
            || format!("security.protocol={name} is invalid: must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL");
        all.find(|protocol| protocol.name().eq_ignore_ascii_case(name)).ok_or_else(invalid)
    }

    pub fn mechanism(&self) -> Result<Mechanism, String> {
        let hint = "set it to PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER";
        let name = self.get("sasl.mechanism").ok_or_else(|| format!("sasl.mechanism is missing: {hint}"))?;
        let unsupported = || format!("sasl.mechanism={name} is not supported: {hint}");
        Mechanism::from_name(&name.to_ascii_uppercase()).ok_or_else(unsupported)
    }

    pub(crate) fn tls(&self) -> Result<TlsSettings, String> {
        TlsSettings::parse(&self.0, &[""])
    }

    /// Loads the stores, unless no setting concerns TLS.
    pub fn load_tls(&self) -> Result<Option<ClientTls>, String> {
        Some(self.tls()?).filter(|it| *it != TlsSettings::default()).as_ref().map(ClientTls::load).transpose()
    }

    /// Like [`Self::load_tls`], for the REST API of a Connect worker.
    pub fn load_rest_tls(&self) -> Result<Option<ClientTls>, String> {
        self.scoped(REST_PREFIX).load_tls()
    }
}

/// Returns whether the client of a schema registry reads this setting.
fn is_for_registry(key: &str) -> bool {
    let name = key.strip_prefix("schema.registry.").unwrap_or(key);
    key == "schema.registry.url"
        || matches!(name, "basic.auth.user.info" | "bearer.auth.token")
        || matches!(name, "bearer.auth.logical.cluster" | "bearer.auth.identity.pool.id")
        || tls::is_setting(name)
}

fn canonical(key: &str) -> &str {
    ALIASES.iter().find(|(alias, _)| *alias == key).map_or(key, |(_, name)| name)
}

/// Parses the address of a broker. As in Kafka's Java client, a prefix such as `SASL_SSL://` has no effect. As in
/// librdkafka, the port is optional.
pub fn bootstrap_address(text: &str) -> Result<Advertise, String> {
    let address = text.split_once("://").map_or(text, |(_, address)| address).trim();
    // A number alone is a port without its host, but the resolver would read it as an IPv4 address.
    let is_number = address.bytes().all(|byte| byte.is_ascii_digit());
    if address.ends_with(']') || !(is_number || address.contains(':')) {
        return Advertise::parse(&format!("{address}:{DEFAULT_PORT}"));
    }
    Advertise::parse(address)
}

#[cfg(test)]
mod tests {
    use super::bootstrap_address;

    #[test]
    fn broker_without_a_port_has_the_default_port() {
        for (text, expected) in
            [("kafka", "kafka:9092"), (" SSL://10.0.0.1 ", "10.0.0.1:9092"), ("[::1]", "[::1]:9092"), ("a:1", "a:1")]
        {
            assert_eq!(bootstrap_address(text).map(|address| address.to_string()), Ok(expected.to_owned()));
        }
        for invalid in ["", "9092", "kafka:", "::1", "0.0.0.0", "two words"] {
            assert!(bootstrap_address(invalid).is_err(), "{invalid}");
        }
    }
}
