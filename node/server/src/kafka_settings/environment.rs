//! Settings from `KAFKA_*` environment variables, with the rules of the `apache/kafka` image and the additions of
//! Bitnami's.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

use tidelog_service::warn;

use super::quorum::VOTERS;
use super::sasl::JAAS_FILE;
use super::values::{KafkaSettings, items};
use crate::{jaas, text_file};

/// The directory of the files that `*_FILENAME` and `*_CREDENTIALS` name.
const SECRETS: &str = "/etc/kafka/secrets";

impl KafkaSettings {
    /// Adds the settings among `variables`, replacing earlier values.
    pub fn read_environment(&mut self, variables: impl Iterator<Item = (OsString, OsString)>) -> Result<(), String> {
        // These take precedence over the variables for locations and passwords.
        let mut from_secrets = Vec::new();
        let mut initial_voters = None;
        for (variable, value) in variables.collect::<BTreeMap<_, _>>() {
            let variable = variable.to_string_lossy();
            match (&*variable, value.to_str()) {
                ("KAFKA_INITIAL_CONTROLLERS", Some(list)) => initial_voters = voters(list).or(initial_voters),
                ("STORAGE_FORMAT_ARGS", Some(flags)) => initial_voters = voters_in_flags(flags).or(initial_voters),
                ("HOSTNAME_COMMAND" | "PORT_COMMAND" | "BROKER_ID_COMMAND" | "RACK_COMMAND", _) => {
                    warn!("{variable} is not run: put its result into the KAFKA_* variable that needs it");
                }
                _ => {}
            }
            // Bitnami's image has the longer prefix. Ignoring its variables would open a broker that they secure.
            let Some(name) = variable.strip_prefix("KAFKA_CFG_").or(variable.strip_prefix("KAFKA_")) else { continue };
            let value =
                value.to_str().ok_or_else(|| format!("{variable} is not valid UTF-8: correct its value"))?.trim();
            let key = name.to_ascii_lowercase().replace('_', ".").replace("...", "-").replace("..", "_");
            let file = Path::new(SECRETS).join(value);
            let is_store =
                |stem: &str| ["ssl.keystore", "ssl.truststore", "ssl.key"].iter().any(|it| stem.ends_with(it));
            match key.rsplit_once('.').filter(|(stem, _)| is_store(stem) && !value.is_empty()) {
                Some((stem, "filename")) => from_secrets.push((format!("{stem}.location"), file.display().to_string())),
                Some((stem, "credentials")) => {
                    from_secrets.push((format!("{stem}.password"), password(&variable, &file)?))
                }
                _ if name == "OPTS" => {
                    jaas::file_in_options(value).into_iter().for_each(|file| self.set(JAAS_FILE, file))
                }
                _ if is_for_java(name) || is_for_bitnami_scripts(name) || is_service_link(name, value) => {}
                _ => self.set(&key, value),
            }
        }
        from_secrets.iter().for_each(|(key, value)| self.set(key, value));
        if let Some(voters) = initial_voters
            && self.get(VOTERS).is_none()
        {
            self.set(VOTERS, &voters);
        }
        self.convert_client_users();
        Ok(())
    }

    /// Makes the users of Bitnami's `KAFKA_CLIENT_USERS` those of the mechanism PLAIN. Where that would not let them
    /// log in, the setting stays and is rejected.
    fn convert_client_users(&mut self) {
        const MECHANISMS: &str = "sasl.enabled.mechanisms";
        let list = |key| -> Vec<&str> {
            self.get(key).unwrap_or_default().split([',', ';', ' ']).filter(|item| !item.is_empty()).collect()
        };
        let users = list("client.users");
        let passwords = list("client.passwords");
        let mechanisms = self.get(MECHANISMS).unwrap_or("PLAIN").to_owned();
        let has_sasl = self.client_listeners().iter().flatten().any(|listener| listener.protocol.sasl);
        let has_jaas = self.0.keys().any(|key| key.ends_with("sasl.jaas.config") || key == JAAS_FILE);
        let has_plain = items(&mechanisms, ',').any(|name| name.eq_ignore_ascii_case("PLAIN"));
        if users.is_empty() || users.len() != passwords.len() || !has_sasl || has_jaas || !has_plain {
            return;
        }
        let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
        let option =
            |(user, password): (&&str, &&str)| format!("{}={}", quoted(&format!("user_{user}")), quoted(password));
        let options: Vec<String> = users.iter().zip(&passwords).map(option).collect();
        let module = format!("org.apache.kafka.common.security.plain.PlainLoginModule required {};", options.join(" "));
        if !mechanisms.eq_ignore_ascii_case("PLAIN") {
            warn!("the users of KAFKA_CLIENT_USERS can log in only with PLAIN: for SCRAM, run `tidelog user create`");
        }
        self.set("sasl.jaas.config", &module);
        self.set(MECHANISMS, &mechanisms);
        self.remove("client.users");
        self.remove("client.passwords");
    }
}

/// Converts the initial controllers of a dynamic quorum (KIP-853), each `ID@HOST:PORT:DIRECTORY_ID`, to voters.
fn voters(controllers: &str) -> Option<String> {
    let without_directory = |item| match str::rsplit_once(item, ':') {
        Some((voter, directory)) if directory.parse::<u16>().is_err() => voter,
        _ => item,
    };
    Some(items(controllers, ',').map(without_directory).collect::<Vec<_>>().join(",")).filter(|list| !list.is_empty())
}

/// Finds the voters in the flags of `kafka-storage.sh format`.
fn voters_in_flags(flags: &str) -> Option<String> {
    let mut words = flags.split([' ', '\n', '=', '"', '\'']).filter(|word| !word.is_empty());
    words.find(|word| matches!(*word, "--initial-controllers" | "-I"))?;
    voters(words.next()?)
}

/// These control how the image prepares Kafka, and how Kafka's brokers log in to each other.
fn is_for_bitnami_scripts(name: &str) -> bool {
    [
        "CLIENT_LISTENER_NAME",
        "CONTROLLER_PASSWORD",
        "CONTROLLER_USER",
        "ENABLE_KRAFT",
        "INITIAL_CONTROLLERS",
        "INTER_BROKER_PASSWORD",
        "INTER_BROKER_USER",
        "SKIP_KRAFT_STORAGE_INIT",
    ]
    .contains(&name)
}

/// The error omits the file's name, because a common mistake is to put the password there.
fn password(variable: &str, file: &Path) -> Result<String, String> {
    let password = text_file::read_password(file).map_err(|error| match error {
        text_file::FileError::Unreadable(_, error) => {
            format!("could not read the file that {variable} names ({error}): set it to a password file in {SECRETS}")
        }
        error => format!("{variable}: {error}"),
    })?;
    Ok(String::from_utf8_lossy(password.expose()).into_owned())
}

fn is_for_java(name: &str) -> bool {
    ["VERSION", "HOME", "DEBUG", "CLUSTER_ID", "KRAFT_CLUSTER_ID"].contains(&name)
        || ["JMX_", "LOG4J_", "TOOLS_LOG4J_"].iter().any(|prefix| name.starts_with(prefix))
        || name.ends_with("_OPTS")
}

/// Kubernetes sets such variables for every service whose name starts with `kafka`.
fn is_service_link(name: &str, value: &str) -> bool {
    (name.starts_with("PORT") && (name != "PORT" || value.parse::<u16>().is_err()))
        || ["SERVICE_HOST", "SERVICE_PORT"].iter().any(|part| name.contains(part))
        || (name.contains("_PORT") && (name.contains("_TCP") || value.starts_with("tcp://")))
}
