//! Settings from `KAFKA_*` environment variables, with the rules of the `apache/kafka` image.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

use super::sasl::JAAS_FILE;
use super::values::KafkaSettings;
use crate::{jaas, text_file};

/// The directory of the files that `*_FILENAME` and `*_CREDENTIALS` name.
const SECRETS: &str = "/etc/kafka/secrets";

impl KafkaSettings {
    /// Adds the settings among `variables`, replacing earlier values.
    pub fn read_environment(&mut self, variables: impl Iterator<Item = (OsString, OsString)>) -> Result<(), String> {
        // These take precedence over the variables for locations and passwords.
        let mut from_secrets = Vec::new();
        for (variable, value) in variables.collect::<BTreeMap<_, _>>() {
            let variable = variable.to_string_lossy();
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
                _ if is_for_java(name) || is_service_link(name, value) => {}
                _ => self.set(&key, value),
            }
        }
        from_secrets.iter().for_each(|(key, value)| self.set(key, value));
        Ok(())
    }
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
    name.starts_with("PORT")
        || ["SERVICE_HOST", "SERVICE_PORT"].iter().any(|part| name.contains(part))
        || (name.contains("_PORT") && (name.contains("_TCP") || value.starts_with("tcp://")))
}
