//! The server's settings for Flink. No secret among them reaches a script, since Flink shows scripts in its logs.

use tidelog_config::Reader;
use tidelog_config::secret::has_password;

/// The start of all these settings.
pub const PREFIX: &str = "tidelog.flink.";
/// The setting without which a server refuses queries for Flink.
pub const URL: &str = "tidelog.flink.url";
const REST_URL: &str = "tidelog.flink.rest.url";
const REGISTRY_URL: &str = "tidelog.flink.schema.registry.url";
const USERNAME: &str = "tidelog.flink.sasl.username";
const SECRETS: &str = "tidelog.flink.secrets.file";
const KAFKA_PREFIX: &str = "tidelog.flink.kafka.";
const CONFIG_PREFIX: &str = "tidelog.flink.config.";
/// The package of the Kafka client in `flink-sql-connector-kafka`.
const CLIENT: &str = "org.apache.flink.kafka.shaded.org.apache.kafka.common";
/// The ends of the names that Kafka 4 types as passwords. They also match under a prefix, and a plugin's own names.
const SECRET_ENDS: [&str; 7] = [
    "passphrase",
    "password",
    "sasl.jaas.config",
    "secret",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.truststore.certificates",
];

/// How the server reaches Flink, and how Flink reaches the brokers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Settings {
    /// The SQL Gateway.
    pub url: String,
    /// The REST API.
    pub rest_url: String,
    /// The schema registry for Flink's machines.
    pub registry_url: Option<String>,
    /// The settings of Flink's Kafka clients.
    pub(super) kafka: Vec<(String, String)>,
    /// Flink's own settings for each job.
    pub(super) config: Vec<(String, String)>,
}

impl Settings {
    /// Returns `None` without [`URL`]. Mistakes are reported to the reader.
    pub fn read(reader: &Reader<'_>) -> Option<Self> {
        reader.get(URL)?;
        let url = |key: &str| {
            reader.parse(key, |url| match url.split_once("://") {
                Some(("http" | "https", rest)) if !rest.is_empty() => Ok(url.trim_end_matches('/').to_owned()),
                _ => Err("must start with http:// or https://"),
            })
        };
        reader.required(REST_URL);
        let registry_url = url(REGISTRY_URL);
        if registry_url.as_ref().is_some_and(|url| url.contains('@') || has_password(url)) {
            reader.fail(REGISTRY_URL, format!("{REGISTRY_URL} cannot have a login, because scripts would show it"));
        }
        for (name, value) in reader.under(CONFIG_PREFIX) {
            // Flink masks its own passwords, such as `security.ssl.key-password`.
            let is_kafkas = !name.starts_with("security.") && (name.contains("ssl.") || name.contains("sasl."));
            if is_kafkas && is_secret(name, value) || has_password(value) {
                let key = format!("{CONFIG_PREFIX}{name}");
                reader.fail(&key, format!("{key} would send a secret with each script: set it in Flink's own file"));
            }
        }
        Some(Self {
            url: url(URL).unwrap_or_default(),
            rest_url: url(REST_URL).unwrap_or_default(),
            kafka: read_kafka(reader),
            config: reader.under(CONFIG_PREFIX).map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            registry_url,
        })
    }

    /// Returns whether [`Self::read`] uses a setting.
    pub fn is_known(key: &str) -> bool {
        [URL, REST_URL, REGISTRY_URL, USERNAME, SECRETS].contains(&key)
            || [KAFKA_PREFIX, CONFIG_PREFIX].iter().any(|prefix| key.starts_with(prefix))
    }

    /// Sets the brokers that Flink uses unless the settings name others.
    pub fn default_brokers(&mut self, servers: &str) {
        self.kafka.insert(0, ("bootstrap.servers".to_owned(), servers.to_owned()));
    }
}

/// A reference such as `${env:NAME}` is none, because Flink's machines resolve it.
fn is_secret(name: &str, value: &str) -> bool {
    let is_reference = value.starts_with("${") && value.find('}') == Some(value.len() - 1);
    !is_reference && (SECRET_ENDS.iter().any(|end| name.ends_with(end)) || has_password(value))
}

fn read_kafka(reader: &Reader<'_>) -> Vec<(String, String)> {
    let file = reader.get(SECRETS);
    let secret = |key: &str| {
        if file.is_none() {
            reader.required(SECRETS);
        }
        format!("${{file:{}:{key}}}", file.unwrap_or_default())
    };
    let mut kafka = Vec::new();
    for (name, value) in reader.under(KAFKA_PREFIX) {
        let is_secret = is_secret(name, value) || name.ends_with(".url") && value == "secret";
        if is_secret && value != "secret" {
            let key = format!("{KAFKA_PREFIX}{name}");
            reader.fail(
                &key,
                format!("{key} would appear in scripts: set it to `secret`, and put {name} into {SECRETS}"),
            );
        }
        kafka.push((name.to_owned(), if is_secret { secret(name) } else { value.to_owned() }));
    }
    if let Some(user) = reader.get(USERNAME) {
        let is_plain = reader.required(&format!("{KAFKA_PREFIX}sasl.mechanism")) == "PLAIN";
        let module = if is_plain { "plain.PlainLoginModule" } else { "scram.ScramLoginModule" };
        let user = user.replace('\\', r"\\").replace('"', r#"\""#);
        let password = secret("sasl.password");
        let login = format!(r#"{CLIENT}.security.{module} required username="{user}" password="{password}";"#);
        kafka.push(("sasl.jaas.config".to_owned(), login));
    }
    if file.is_some() {
        kafka.push(("config.providers".to_owned(), "file".to_owned()));
        kafka.push(("config.providers.file.class".to_owned(), format!("{CLIENT}.config.provider.FileConfigProvider")));
    }
    kafka
}
