//! The settings for TLS and for the handshake, which the source and the sink have in common.

use tidelog_connectors_common::settings::{Reader, list, password, string};
use tidelog_connectors_common::tls::{self, TlsSettings};
use tidelog_sdk::Key;

use crate::handshake::Security;

const TLS_ALIASES: &[(&str, &str)] = &[
    ("fluentd.tls.versions", "ssl.enabled.protocols"),
    ("fluentd.tls.ciphers", "ssl.cipher.suites"),
    ("fluentd.keystore.path", "ssl.keystore.location"),
    ("fluentd.keystore.password", "ssl.keystore.password"),
    ("fluentd.key.password", "ssl.key.password"),
];

pub(crate) fn keys(hostname: &str) -> impl Iterator<Item = Key> + use<> {
    let own = [
        string("fluentd.transport", "tcp or tls.").default_value("tcp"),
        list("fluentd.tls.versions", "TLSv1.2, TLSv1.3, or both, which is the default."),
        list("fluentd.tls.ciphers", "The allowed cipher suites."),
        string("fluentd.keystore.path", "A PEM, PKCS12 or JKS file with the connector's key and certificate chain."),
        password("fluentd.keystore.password", "The password of the key store."),
        password("fluentd.key.password", "The password of the private key."),
        password("fluentd.shared.key", "Turns on the handshake, in which both sides prove that they have this key."),
        string("fluentd.self.hostname", "The connector's name in the handshake.").default_value(hostname),
    ];
    own.into_iter().chain(tls::keys("fluentd."))
}

pub(crate) fn read_tls(config: &Reader<'_>) -> Option<TlsSettings> {
    // In Java, `TLS` means every version.
    let skipped = usize::from(config.list("fluentd.tls.versions").contains(&"TLS"));
    let settings = tls::read_with_aliases(config, "fluentd.", &TLS_ALIASES[skipped..]);
    let is_tls = config.choice("fluentd.transport", &[("tcp", false), ("tls", true)]);
    if !is_tls && !settings.files().is_empty() {
        config.fail("fluentd.transport", "must be tls if a key store or a trust store is set");
    }
    is_tls.then_some(settings)
}

pub(crate) fn read_handshake(config: &Reader<'_>, users: Vec<(String, String)>) -> Option<Security> {
    let hostname = config.required("fluentd.self.hostname").to_owned();
    let key = config.get("fluentd.shared.key");
    if key.is_none() && !users.is_empty() {
        config.fail("fluentd.shared.key", "user authentication requires a key");
    }
    key.map(|key| Security { hostname, shared_key: key.to_owned(), users })
}
