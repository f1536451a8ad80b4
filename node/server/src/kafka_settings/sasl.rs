//! The `sasl.*` settings of a listener.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use tidelog_protocol::security::Secret;
use tidelog_sasl::Mechanism;
use tidelog_service::warn;

use super::values::{KafkaSettings, integer, items, listener_prefix};
use crate::jaas::{self, LoginModule};
use crate::sasl::settings::{OAuthSettings, SaslSettings};
use crate::text_file;
use crate::tls::TlsSettings;

pub(super) const JAAS_FILE: &str = "tidelog.jaas.file";
const CA_FILE: &str = "tidelog.oauthbearer.ca.file";

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const LOGIN_MODULES: [&str; 3] = [
    PLAIN_MODULE,
    "org.apache.kafka.common.security.scram.ScramLoginModule",
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
];

/// Modules that share a section with those, and serve only Kerberos or ZooKeeper.
const UNUSED_MODULES: [&str; 3] = [
    "com.sun.security.auth.module.Krb5LoginModule",
    "com.ibm.security.auth.module.Krb5LoginModule",
    "org.apache.zookeeper.server.auth.DigestLoginModule",
];

impl KafkaSettings {
    pub(super) fn sasl(&self, listener: &str) -> Result<SaslSettings, String> {
        let mut sasl = SaslSettings::default();
        let mechanisms = self.parsed(&self.key_for(listener, None, "sasl.enabled.mechanisms"), mechanisms)?;
        let mechanisms = mechanisms.filter(|mechanisms| !mechanisms.is_empty()).ok_or_else(|| {
            format!(
                "listener {listener} uses SASL, whose default in Kafka is Kerberos: \
                 set sasl.enabled.mechanisms to some of {}",
                supported()
            )
        })?;
        let mut session_limits = Vec::new();
        for mechanism in mechanisms.iter().copied() {
            let key = |name: &str| self.key_for(listener, Some(mechanism), name);
            let limit = self.parsed(&key("connections.max.reauth.ms"), |value| integer(value, 0, i64::MAX))?;
            session_limits.extend(limit.filter(|millis| *millis > 0).map(i64::unsigned_abs));
            let modules = self.login_modules(listener, &key("sasl.jaas.config"))?;
            match mechanism {
                Mechanism::Plain => sasl.server.plain_users = plain_users(modules),
                Mechanism::OAuthBearer => sasl.oauth = Some(self.oauth(listener, modules, key)?),
                _ => {}
            }
        }
        // A listener has one limit, so the strictest of its mechanisms applies.
        sasl.server.max_reauth = session_limits.into_iter().min().map(tidelog_protocol::time::Duration::from_millis);
        sasl.server.mechanisms = mechanisms;
        Ok(sasl)
    }

    /// Returns the most specific key under which `name` is set.
    fn key_for(&self, listener: &str, mechanism: Option<Mechanism>, name: &str) -> String {
        let prefix = listener_prefix(listener);
        let for_mechanism = mechanism.map(|it| format!("{prefix}{}.{name}", it.name().to_ascii_lowercase()));
        let mut keys = for_mechanism.into_iter().chain([format!("{prefix}{name}")]);
        keys.find(|key| self.0.contains_key(key)).unwrap_or_else(|| name.to_owned())
    }

    /// Returns the module of the setting `key`, or else the listener's modules in the JAAS file.
    fn login_modules(&self, listener: &str, key: &str) -> Result<Vec<LoginModule>, String> {
        let (origin, modules) = match (self.get(key), self.get(JAAS_FILE)) {
            (Some(text), _) => (key, jaas::parse(text).map(|module| vec![module])),
            (None, Some(file)) => (file, read_section(Path::new(file), listener)),
            (None, None) => return Ok(Vec::new()),
        };
        let modules = modules.map_err(|reason| format!("cannot use the JAAS configuration in {origin}: {reason}"))?;
        let is_known = |class: &str| LOGIN_MODULES.contains(&class) || UNUSED_MODULES.contains(&class);
        match modules.iter().find(|module| !is_known(&module.class)) {
            Some(LoginModule { class, .. }) => Err(format!(
                "tidelog cannot run the login module {class} in {origin}: use one of {}",
                LOGIN_MODULES.join(", ")
            )),
            None => Ok(modules),
        }
    }

    fn oauth(
        &self,
        listener: &str,
        modules: Vec<LoginModule>,
        key_for: impl Fn(&str) -> String,
    ) -> Result<OAuthSettings, String> {
        let key = |name: &str| key_for(&format!("sasl.oauthbearer.{name}"));
        let jwks_url = self.get(&key("jwks.endpoint.url")).map(str::to_owned).ok_or_else(|| {
            format!("tidelog verifies the signature of every OAUTHBEARER token: set {}", key("jwks.endpoint.url"))
        })?;
        if !["https://", "http://", "file:"].iter().any(|scheme| jwks_url.starts_with(scheme)) {
            return Err(format!(
                "invalid value for {}: must start with https://, http:// or file:",
                key("jwks.endpoint.url")
            ));
        }
        let issuer = self.get(&key("expected.issuer")).map(str::to_owned);
        if issuer.is_none() && !self.flag(&key("allow.unverified.issuer"))? {
            return Err(format!(
                "listener {listener} would accept the tokens of every issuer that shares the signing keys: set {}, or \
                 {}=true",
                key("expected.issuer"),
                key("allow.unverified.issuer")
            ));
        } else if issuer.is_none() {
            warn!("listener {listener} accepts tokens of any issuer that has its keys: set {}", key("expected.issuer"));
        }
        let audiences = items(self.get(&key("expected.audience")).unwrap_or_default(), ',');
        let audiences: Vec<String> = audiences.map(str::to_owned).collect();
        let allows_any_audience = self.flag(&key("allow.unverified.audience"))? && audiences.is_empty();
        if allows_any_audience {
            warn!("listener {listener} accepts tokens for any audience: set {}", key("expected.audience"));
        } else if audiences.is_empty() {
            warn!("listener {listener} accepts only tokens without an audience: set {}", key("expected.audience"));
        }
        let mut options = modules.into_iter().flat_map(|module| module.options).collect();
        let tls = jaas::take_tls_settings(&mut options).map_err(|why| format!("invalid JAAS option: {why}"))?;
        let default = OAuthSettings::default();
        let clock_skew = self.count(&key("clock.skew.seconds"), 0)?;
        let refresh = self.count(&key("jwks.endpoint.refresh.ms"), 1)?;
        Ok(OAuthSettings {
            jwks_url,
            issuer,
            audiences,
            allows_any_audience,
            subject_claim: self.get(&key("sub.claim.name")).map_or(default.subject_claim, str::to_owned),
            reserved_user: self.reserved_user()?,
            clock_skew: clock_skew.map_or(default.clock_skew, |seconds| Duration::from_secs(seconds.into())),
            refresh: refresh.map_or(default.refresh, |millis| Duration::from_millis(millis.into())),
            tls: self.get(CA_FILE).map(|file| TlsSettings::trusting(CA_FILE, file.into())).or(tls),
        })
    }
}

fn mechanisms(list: &str) -> Result<Vec<Mechanism>, String> {
    let parse = |name: &str| {
        Mechanism::from_name(&name.to_ascii_uppercase())
            .ok_or_else(|| format!("tidelog does not support {name}; use some of {}", supported()))
    };
    items(list, ',').map(parse).collect()
}

fn supported() -> String {
    Mechanism::ALL.iter().map(|mechanism| mechanism.name()).collect::<Vec<_>>().join(", ")
}

fn read_section(file: &Path, listener: &str) -> Result<Vec<LoginModule>, String> {
    let mut sections = jaas::parse_file(&text_file::read(file).map_err(|error| error.to_string())?)?;
    let own = sections.remove(&format!("{}.KafkaServer", listener.to_ascii_lowercase()));
    Ok(own.or_else(|| sections.remove("KafkaServer")).unwrap_or_default())
}

fn plain_users(modules: Vec<LoginModule>) -> BTreeMap<String, Secret> {
    let options = modules.into_iter().filter(|module| module.class == PLAIN_MODULE).flat_map(|module| module.options);
    options.filter_map(|(key, password)| Some((key.strip_prefix("user_")?.to_owned(), password))).collect()
}
