//! TLS for the REST API (KIP-208).

use std::collections::BTreeMap;

use tidelog_connect::Settings;

use crate::tls::{self, ServerTls, TlsSettings};

/// The prefix of the REST API's own `ssl.*` settings.
pub(super) const PREFIX: &str = "listeners.https.";

/// Loads the stores of an `https://` listener. As in Kafka, plain `ssl.*` applies only if no key has [`PREFIX`].
pub(super) fn load(settings: &Settings) -> Result<Option<ServerTls>, String> {
    let is_https = settings.get("listeners").is_some_and(|it| it.to_lowercase().starts_with("https://"));
    let own: Vec<&str> = settings.all().filter_map(|(key, _)| key.strip_prefix(PREFIX)).collect();
    if let Some(name) = own.iter().find(|name| !tls::is_setting(name)) {
        return Err(format!("tidelog does not support {PREFIX}{name}: correct or remove the setting"));
    }
    let prefix = match (is_https, own.first()) {
        (false, None) => return Ok(None),
        (false, Some(name)) => {
            return Err(format!(
                "{PREFIX}{name} has no effect without listeners=https://HOST:PORT: add that, or remove it"
            ));
        }
        (true, None) => "",
        (true, Some(_)) => PREFIX,
    };
    let client_auth = "ssl.client.auth";
    if settings.get(client_auth).is_some_and(|it| it != "none") && !own.is_empty() && !own.contains(&client_auth) {
        return Err(format!("{client_auth} has no effect beside {PREFIX}* settings: set {PREFIX}{client_auth}"));
    }
    let properties: BTreeMap<_, _> = settings.all().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    ServerTls::load("https", &TlsSettings::parse(&properties, &[prefix])?).map(Some)
}
