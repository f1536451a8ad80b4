//! Configures TLS with the formats and the verification rules of the node.
//!
//! [`read`] takes Kafka's `ssl.*` settings under a prefix. For other names, start from [`TlsSettings::default`] or
//! [`TlsSettings::trusting`], set `verification`, and add [`TlsSettings::with_key`].

use std::sync::Arc;

use rustls::{ClientConfig, ServerConfig};
use tidelog_sdk::{Error, Key, Result};
pub use tidelog_tls::{ClientAuth, TlsSettings, Verification, provider};

use crate::settings::{Reader, password, string};

/// Defines the usual `ssl.*` settings under a prefix, such as `mqtt.`.
pub fn keys(prefix: &str) -> Vec<Key> {
    let name = |name: &str| format!("{prefix}ssl.{name}");
    vec![
        string(
            &name("truststore.location"),
            "A PEM, PKCS12 or JKS file of trusted certificates, instead of the system's.",
        ),
        password(&name("truststore.password"), "The password of the trust store."),
        string(&name("truststore.type"), "PEM, PKCS12 or JKS. The file's content decides the format."),
        string(&name("keystore.location"), "A PEM, PKCS12 or JKS file with the connector's key and certificate chain."),
        password(&name("keystore.password"), "The password of the key store."),
        string(&name("keystore.type"), "PEM, PKCS12 or JKS. The file's content decides the format."),
        password(&name("key.password"), "The password of the private key."),
        string(&name("endpoint.identification.algorithm"), "An empty value skips the check of the server's name."),
    ]
}

/// Parses the `ssl.*` settings under a prefix. It reads no file.
pub fn read(config: &Reader<'_>, prefix: &str) -> TlsSettings {
    read_with_aliases(config, prefix, &[])
}

/// Like [`read`]. Each alias is a pair of a connector's own key and the `ssl.*` setting that it replaces if it is set.
pub fn read_with_aliases(config: &Reader<'_>, prefix: &str, aliases: &[(&str, &str)]) -> TlsSettings {
    let renamed: Vec<_> =
        aliases.iter().filter_map(|(key, name)| Some((format!("{prefix}{name}"), config.get(key)?))).collect();
    let settings = Reader::new(config.iter().chain(renamed.iter().map(|(key, value)| (key.as_str(), *value))));
    let tls = TlsSettings::read(&settings, &[prefix]);
    config.ok(settings.finish(()));
    tls
}

/// Loads the stores of a client.
pub fn client(settings: &TlsSettings) -> Result<Arc<ClientConfig>> {
    tidelog_tls::client_config(settings).map(Arc::new).map_err(Error::config)
}

/// Loads the stores of a server.
pub fn server(settings: &TlsSettings) -> Result<Arc<ServerConfig>> {
    tidelog_tls::server_config(settings).map(|(config, _)| Arc::new(config)).map_err(Error::config)
}
