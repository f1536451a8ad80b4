//! The credentials that a connector may override. The host uses them for the connections of the connector's tasks.
//!
//! Brokers, protocols, file paths and token URLs belong to the worker. A user of the REST API could otherwise make the
//! worker read its files, or send its credentials to another server.

use std::collections::BTreeMap;

use crate::collections::CollectTree;
use tidelog_config::{Reader, Secret};

const PROTOCOL: &str = "security.protocol";
const PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
const SIDES: [&str; 2] = ["producer.", "consumer."];
const LOGIN: [&str; 7] = [
    "sasl.jaas.config",
    "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.credentials.client.secret",
    "sasl.oauthbearer.client.id",
    "sasl.oauthbearer.client.secret",
    "sasl.password",
    "sasl.username",
];
/// These need a login of the connector's own. With the worker's, they could reveal its password or widen its rights.
const LOGIN_OPTIONS: [&str; 2] = ["sasl.mechanism", "sasl.oauthbearer.scope"];
const CERTIFICATE: [&str; 4] =
    ["ssl.key.password", "ssl.keystore.certificate.chain", "ssl.keystore.key", "ssl.keystore.type"];

/// The security protocols of a worker's producers and consumers, in upper case.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Protocols([&'static str; 2]);

impl Default for Protocols {
    fn default() -> Self {
        Self([PROTOCOLS[0]; 2])
    }
}

impl Protocols {
    pub(super) fn read(settings: &Reader<'_>) -> Self {
        let choices = PROTOCOLS.map(|name| (name, name));
        let default = settings.optional_choice(PROTOCOL, &choices).unwrap_or(PROTOCOLS[0]);
        Self(SIDES.map(|side| settings.optional_choice(&format!("{side}{PROTOCOL}"), &choices).unwrap_or(default)))
    }
}

/// The overrides of a connector's client, without their prefix.
pub(super) type Credentials = BTreeMap<&'static str, Secret>;

/// Returns the names that a connector may override.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    LOGIN.into_iter().chain(LOGIN_OPTIONS).chain(CERTIFICATE).chain([PROTOCOL])
}

/// Returns whether only the worker's configuration may have this client setting.
pub(super) fn is_reserved(name: &str) -> bool {
    ["bootstrap.servers", "sasl.", "ssl.", "https."].iter().any(|prefix| name.starts_with(prefix))
}

/// Reads the overrides for the one client of a task: a sink's consumer, or a source's producer. Also returns a warning
/// if the connector has credentials for another client.
pub(super) fn read(settings: &Reader<'_>, is_sink: bool, worker: &Protocols) -> (Credentials, Option<String>) {
    let of_side = |side: &str| -> Credentials {
        let value = |name| Some((name, Secret::new(settings.get(&format!("{side}override.{name}"))?)));
        names().filter_map(value).collect_map()
    };
    let (side, protocol) = (SIDES[usize::from(is_sink)], worker.0[usize::from(is_sink)]);
    let own = of_side(side);
    let identity = LOGIN.into_iter().chain(["ssl.keystore.certificate.chain", "ssl.keystore.key"]);
    for key in identity.map(|name| format!("{side}override.{name}")) {
        if settings.exact(&key).is_some() && !settings.is_set(&key) {
            settings.fail(&key, format!("{key} is empty: set it, or remove it to use the worker's credentials"));
        }
    }
    for (name, value) in &own {
        let key = format!("{side}override.{name}");
        let fits = match name.split('.').next() {
            Some("sasl") => protocol.starts_with("SASL"),
            Some("ssl") => protocol.ends_with("SSL"),
            _ => protocol.as_bytes().eq_ignore_ascii_case(value.expose()),
        };
        if !fits {
            settings.fail(&key, format!("{key} does not fit the worker's {PROTOCOL}={protocol}: remove it"));
        }
        if LOGIN_OPTIONS.contains(name) && !LOGIN.iter().any(|name| own.contains_key(name)) {
            settings.fail(&key, format!("{key} needs the connector's own login: add {side}override.{}", LOGIN[0]));
        }
    }
    let differs = |other: &&str| of_side(other).iter().any(|(name, it)| *name != PROTOCOL && own.get(name) != Some(it));
    let unused = SIDES.into_iter().chain(["admin."]).find(differs).map(|other| {
        format!(
            "the credentials in {other}override.* have no effect: a task has one client, which uses {side}override.*"
        )
    });
    (own, unused)
}
