//! Checks that tidelog honours every security setting. A misspelt or unsupported one stops the start.

use tidelog_config::definition::nearest;
use tidelog_config::{ConfigError, ConfigErrors};
use tidelog_sasl::Mechanism;
use tidelog_service::warn;

use super::listeners::Protocol;
use super::security::ADMIN_LISTENER;
use super::security_table::SECURITY_SETTINGS;
use super::table::SETTINGS;
use super::values::KafkaSettings;
use crate::tls;

const LISTENER_PREFIX: &str = "listener.name.";

/// The beginnings of settings that cannot affect which clients are accepted. Most describe how a Kafka broker logs in
/// to other brokers.
const WITHOUT_EFFECT: &[&str] = &[
    "sasl.client.callback.handler.class",
    // GSSAPI among the mechanisms is refused.
    "sasl.kerberos.",
    "sasl.login.",
    "sasl.mechanism",
    "sasl.oauthbearer.assertion.",
    "sasl.oauthbearer.client.credentials.",
    "sasl.oauthbearer.header.urlencode",
    "sasl.oauthbearer.jwks.endpoint.retry.",
    "sasl.oauthbearer.jwt.retriever.class",
    "sasl.oauthbearer.scope",
    "sasl.oauthbearer.token.endpoint.url",
];

/// The settings that name a Java class, with the classes of Kafka whose behaviour is built in.
const CLASSES: &[(&str, &[&str])] = &[
    ("principal.builder.class", &["DefaultKafkaPrincipalBuilder"]),
    ("sasl.oauthbearer.jwt.validator.class", &["BrokerJwtValidator", "DefaultJwtValidator"]),
    (
        "sasl.server.callback.handler.class",
        &["OAuthBearerValidatorCallbackHandler", "PlainServerCallbackHandler", "ScramServerCallbackHandler"],
    ),
    ("security.providers", &[]),
    ("ssl.engine.factory.class", &["DefaultSslEngineFactory"]),
];

/// The settings that name a Java class which restricts clients.
pub(super) const POLICIES: [&str; 3] =
    ["alter.config.policy.class.name", "client.quota.callback.class", "create.topic.policy.class.name"];

/// Returns whether ignoring this key could leave the broker less protected than the operator intends.
pub(super) fn is_security_key(key: &str) -> bool {
    if super::setting(key).is_some() {
        return false;
    }
    let parts = ["ssl.", "sasl.", "tidelog.", "authorizer.", "super.user", "principal.builder.", "security.providers"];
    let key = key.to_ascii_lowercase();
    match key.strip_prefix(LISTENER_PREFIX) {
        Some(rest) => parts.iter().chain(&["connections.max.reauth"]).any(|part| rest.contains(&format!(".{part}"))),
        None => parts.iter().any(|part| key.starts_with(part)) || nearest(&key, &["authorizer.class.name"]).is_some(),
    }
}

pub(super) fn is_documented(name: &str) -> bool {
    SECURITY_SETTINGS.iter().any(|setting| setting.name == name)
}

fn is_known(name: &str) -> bool {
    is_documented(name)
        || tls::is_setting(name)
        || WITHOUT_EFFECT.iter().any(|start| name.starts_with(start))
        || CLASSES.iter().any(|(known, _)| *known == name)
}

impl KafkaSettings {
    /// Fails with all security settings that would be ignored. Also respells the listeners and mechanisms in keys,
    /// because an environment variable turns `SASL_SSL` and `SCRAM_SHA_256` into names with dots.
    pub fn check_security_keys(&mut self) -> Result<(), ConfigErrors> {
        let mut errors = ConfigErrors::default();
        let mut listeners = self.listener_names().map_err(|message| ConfigError::new("listeners", message))?;
        listeners.push(ADMIN_LISTENER.to_owned());
        let keys: Vec<String> = self.0.keys().filter(|key| is_security_key(key)).cloned().collect();
        for key in keys {
            let value = self.0[&key].clone();
            match split(&key, &listeners).and_then(|(prefix, name)| check(name, &value).map(|()| prefix + name)) {
                Ok(respelt) if respelt == key => {}
                Ok(respelt) if self.0.get(&respelt).is_some_and(|other| *other != value) => {
                    let message = format!("{key} and {respelt} are one setting with two values: remove one of them");
                    errors.push(ConfigError::new(&key, message));
                }
                Ok(respelt) => {
                    self.remove(&key);
                    self.set(&respelt, &value);
                }
                Err(_) if value.is_empty() => {}
                Err(reason) => errors.push(ConfigError::new(&key, format!("cannot start with {key}: {reason}"))),
            }
        }
        self.check_restrictions(&mut errors);
        errors.or_value(())
    }

    /// Reports the checks and limits that would not be in force.
    fn check_restrictions(&self, errors: &mut ConfigErrors) {
        let set = || self.0.iter().filter(|(_, value)| !value.is_empty());
        for (key, value) in set() {
            if key.ends_with("enable.ssl.certificate.verification") && value.eq_ignore_ascii_case("false") {
                let message = format!("cannot start with {key}={value}: brokers must verify each other; remove it");
                errors.push(ConfigError::new(key, message));
            } else if POLICIES.contains(&key.as_str()) {
                let reason = format!("tidelog cannot run the Java class {value}");
                if set().any(|(key, _)| is_security_key(key))
                    || self.client_listeners().iter().flatten().any(|it| it.protocol != Protocol::PLAINTEXT)
                {
                    let message = format!("cannot start with {key}: {reason}; remove it, and use ACLs or quotas");
                    errors.push(ConfigError::new(key, message));
                } else {
                    warn!("{key} is not enforced: {reason}");
                }
            }
        }
    }

    /// Returns the key that sets `max.connections` for one listener, in any spelling.
    pub fn connection_limit_key(&self, listener: &str) -> Option<&str> {
        self.0.keys().map(String::as_str).find(|key| {
            key.strip_prefix(LISTENER_PREFIX).and_then(|rest| strip_name(rest, listener)) == Some("max.connections")
        })
    }
}

/// Splits a key into its prefix as Kafka spells it, and the name of the setting.
fn split<'a>(key: &'a str, listeners: &[String]) -> Result<(String, &'a str), String> {
    let Some(rest) = key.strip_prefix(LISTENER_PREFIX) else { return Ok((String::new(), key)) };
    let readings = listeners.iter().filter_map(|listener| {
        let name = strip_name(rest, listener)?;
        let mechanism = Mechanism::ALL.iter().find_map(|it| Some((it.name(), strip_name(name, it.name())?)));
        let (scope, name) =
            match mechanism.filter(|(_, name)| !tls::is_setting(name) && *name != "sasl.enabled.mechanisms") {
                Some((mechanism, name)) => (format!("{listener}.{mechanism}"), name),
                None => (listener.clone(), name),
            };
        Some((format!("{LISTENER_PREFIX}{}.", scope.to_ascii_lowercase()), name))
    });
    let best = readings.max_by_key(|(prefix, name)| (is_known(name), key.starts_with(prefix), prefix.len()));
    let (prefix, name) = best.ok_or("no listener has this name; correct it, or remove the setting")?;
    if ["tidelog.", "authorizer.", "super.", "sasl.server.max."].iter().any(|start| name.starts_with(start)) {
        return Err(format!("this setting applies to all listeners; set {name} instead"));
    }
    Ok((prefix, name))
}

/// Removes `name` and a dot from the start of `key`. Case and the kind of punctuation do not matter.
fn strip_name<'a>(key: &'a str, name: &str) -> Option<&'a str> {
    let (start, rest) = key.split_at_checked(name.len())?;
    let dotted = |text: &str| text.replace(['_', '-'], ".");
    rest.strip_prefix('.').filter(|_| dotted(start).eq_ignore_ascii_case(&dotted(name)))
}

fn check(name: &str, value: &str) -> Result<(), String> {
    if let Some((_, built_in)) = CLASSES.iter().find(|(known, _)| *known == name) {
        let class = value.strip_prefix("org.apache.kafka.common.security.").and_then(|it| it.rsplit('.').next());
        if !class.is_some_and(|class| built_in.contains(&class)) {
            return Err(format!("tidelog cannot run the Java class {value}; remove the setting"));
        }
    }
    if is_known(name) {
        return Ok(());
    }
    if name.starts_with("tidelog.balancer.") {
        return Err("the cluster stores the balancer's settings; set them with `tidelog partition balancer`".to_owned());
    }
    if name.contains("kerberos") || name.contains("gssapi") {
        return Err("tidelog does not support Kerberos; use SCRAM, OAUTHBEARER or client certificates".to_owned());
    }
    if name == "ssl.provider" {
        return Err("tidelog has one TLS implementation, and cannot load a Java provider; remove it".to_owned());
    }
    let mut names: Vec<&str> = SECURITY_SETTINGS.iter().map(|setting| setting.name).collect();
    names.extend(SETTINGS.iter().map(|setting| setting.name).filter(|name| name.starts_with("tidelog.")));
    let hint = match nearest(name, &names) {
        Some(other) if is_documented(other) => format!("did you mean {other}?"),
        Some(other) => return Err(format!("this setting is unknown; did you mean {other}?")),
        None => "remove it".to_owned(),
    };
    Err(format!("tidelog does not support this setting, and ignoring it could weaken security; {hint}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_refused(key: &str, rest: &str) -> bool {
        KafkaSettings::parse(&format!("{key}={rest}"))
            .check_security_keys()
            .is_err_and(|error| error.to_string().contains(key))
    }

    #[test]
    fn misspelt_authorizer_is_refused() {
        assert!(is_refused("authoriser.class.name", "a.Class") && is_refused("authorizer_class_name", "a.Class"));
    }

    #[test]
    fn misspelt_setting_of_tidelog_is_refused_without_blaming_security() {
        let error = KafkaSettings::parse("tidelog.memory.byte=1").check_security_keys().unwrap_err().to_string();
        assert!(error.contains("this setting is unknown; did you mean tidelog.memory.bytes?"), "{error}");
    }

    #[test]
    fn certificate_verification_cannot_be_turned_off() {
        for prefix in ["", "listener.name.controller."] {
            assert!(is_refused(&format!("{prefix}enable.ssl.certificate.verification"), "False"));
        }
    }

    #[test]
    fn policy_classes_stop_only_a_secured_broker() {
        for key in POLICIES {
            assert!(is_refused(key, "a.Policy\nsuper.users=User:a") && is_refused(key, "a.Policy\nlisteners=SSL://:1"));
            assert!(!is_refused(key, "a.Policy") && !is_refused(key, "\nsuper.users=User:a"));
        }
    }
}
