//! All that a client needs to reach a test broker: the values of the JSON line, a file of properties, and certificates.

use std::fmt::Write as _;
use std::io;
use std::path::Path;

use tidelog_config::value::items;
use tidelog_protocol::security::Secret;

use super::TestBrokerArgs;
use super::layout::{Layout, MECHANISMS};
use crate::cert::{self, CertArgs, DEFAULT_HOSTS};
use crate::error::CommandError;
use crate::temporary::write_file;

/// The value of `--user`.
#[derive(Clone, Debug)]
pub(super) struct User {
    pub(super) name: String,
    pub(super) password: Secret,
}

impl User {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let parts = text.split_once(':').filter(|(name, password)| !name.is_empty() && !password.is_empty());
        let (name, password) = parts.ok_or("expected NAME:PASSWORD, for example alice:secret")?;
        Ok(Self { name: name.to_owned(), password: Secret::new(password.as_bytes().to_vec()) })
    }
}

/// Writes the files for clients. Returns the keys and the values of the JSON line.
pub(super) fn prepare(
    args: &TestBrokerArgs,
    layout: &Layout,
    directory: &Path,
    control_url: &str,
) -> Result<Vec<(String, String)>, CommandError> {
    let servers = layout.bootstrap_servers(0);
    let first = &layout.listeners[0];
    let file = directory.join("client.properties");
    let mut values = Vec::new();
    let mut add = |key: &str, value: &str| values.push((key.to_owned(), value.to_owned()));
    add("bootstrap_servers", &servers);
    add("schema_registry_url", &layout.private.schema_registry_url);
    add("rest_proxy_url", &layout.private.rest_proxy_url);
    add("connect_url", &layout.private.connect_url);
    add("sql_url", &layout.private.sql_url);
    add("console_url", &layout.private.console_url);
    add("control_url", control_url);
    add("security_protocol", &first.protocol);
    add("client_properties", &file.to_string_lossy());
    let mut properties = property("bootstrap.servers", &servers) + &property("security.protocol", &first.protocol);
    if let Some(User { name, password }) = args.users.first() {
        let mut enabled = items(&layout.settings[MECHANISMS], ',');
        let mechanism = enabled.find(|it| *it == "PLAIN" || it.starts_with("SCRAM")).unwrap_or("PLAIN");
        let password = String::from_utf8_lossy(password.expose());
        add("sasl_mechanism", mechanism);
        add("sasl_username", name);
        add("sasl_password", &password);
        if first.has_sasl() {
            properties += &property("sasl.mechanism", mechanism);
            properties += &property("sasl.jaas.config", &jaas(mechanism, name, &password));
        }
    }
    if args.tls {
        create_certificates(layout)?;
        let path = |name| layout.certificates.join(name).display().to_string();
        add("ssl_ca_location", &path("ca.crt"));
        add("ssl_certificate_location", &path("client.crt"));
        add("ssl_key_location", &path("client.key"));
        for (store, name) in [("truststore", "ca.crt"), ("keystore", "client.pem")] {
            if first.has_tls() {
                properties += &property(&format!("ssl.{store}.type"), "PEM");
                properties += &property(&format!("ssl.{store}.location"), &path(name));
            }
        }
    }
    for (index, listener) in layout.listeners.iter().enumerate().filter(|_| layout.listeners.len() > 1) {
        let name = listener.name.to_ascii_lowercase().replace(['-', '.'], "_");
        add(&format!("{name}_bootstrap_servers"), &layout.bootstrap_servers(index));
    }
    write_file(&file, properties.as_bytes())?;
    Ok(values)
}

fn create_certificates(layout: &Layout) -> Result<(), CommandError> {
    let mut hosts = Vec::from(DEFAULT_HOSTS.map(str::to_owned));
    for listener in &layout.listeners {
        let host = listener.advertised.0.trim_matches(['[', ']']).to_owned();
        if !hosts.contains(&host) {
            hosts.push(host);
        }
    }
    let names = vec!["broker".to_owned(), "client".to_owned()];
    let args = CertArgs { names, dir: layout.certificates.clone(), hosts, days: 365, force: false };
    cert::create(&args, &mut io::sink())
}

fn jaas(mechanism: &str, name: &str, password: &str) -> String {
    let module = if mechanism == "PLAIN" { "plain.PlainLoginModule" } else { "scram.ScramLoginModule" };
    let [name, password] = [name, password].map(|it| it.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n"));
    format!(r#"org.apache.kafka.common.security.{module} required username="{name}" password="{password}";"#)
}

/// Returns a line of a properties file. It is ASCII, because Java does not read such a file as UTF-8.
fn property(key: &str, value: &str) -> String {
    let mut line = format!("{key}=");
    for unit in value.encode_utf16() {
        match u8::try_from(unit) {
            Ok(b'\\') => line.push_str(r"\\"),
            Ok(byte @ b' '..=b'~') => line.push(byte.into()),
            _ => write!(line, "\\u{unit:04x}").expect("writing to a String cannot fail"),
        }
    }
    line + "\n"
}
