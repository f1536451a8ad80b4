//! Reads a client's SASL credentials from its settings. No error quotes a secret.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use tidelog_config::{ConfigError, ConfigErrors};
use tidelog_protocol::security::Secret;
use tidelog_sasl::{Credentials, Mechanism};

use super::oauth::{ClientCredentials, TokenError, TokenSource};
use super::properties::ClientProperties;
use crate::jaas::{self, LoginModule};
use crate::tls::TlsSettings;
use crate::{info, text_file};

pub(super) const JAAS: &str = "sasl.jaas.config";
const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";

/// Settings that select how a client logs in, with the values that mean what tidelog does. Packages do not matter.
const FIXED: [(&str, &[&str]); 7] = [
    ("enable.sasl.oauthbearer.unsecure.jwt", &["false"]),
    ("sasl.client.callback.handler.class", &["SaslClientCallbackHandler", "OAuthBearerSaslClientCallbackHandler"]),
    ("sasl.login.callback.handler.class", &["OAuthBearerLoginCallbackHandler"]),
    ("sasl.login.class", &[]),
    ("sasl.oauthbearer.grant.type", &["client_credentials"]),
    ("sasl.oauthbearer.method", &["oidc"]),
    (
        "sasl.oauthbearer.jwt.retriever.class",
        &["DefaultJwtRetriever", "ClientCredentialsJwtRetriever", "FileJwtRetriever"],
    ),
];

#[derive(Clone)]
pub(super) enum CredentialSource {
    Fixed(Credentials),
    OAuth { tokens: Arc<TokenSource>, extensions: BTreeMap<String, String> },
}

/// Returns the credentials for a mechanism that uses a password.
pub fn password_credentials(mechanism: Mechanism, user: String, password: Secret) -> Credentials {
    match mechanism {
        Mechanism::Scram(mechanism) => Credentials::Scram { mechanism, user, password },
        _ => Credentials::Plain { user, password },
    }
}

impl CredentialSource {
    pub(super) fn parse(properties: &ClientProperties) -> Result<Self, ConfigErrors> {
        let mut errors = ConfigErrors::default();
        let mechanism = errors.ok_at("sasl.mechanism", properties.mechanism());
        for (key, supported) in FIXED {
            if properties.get(key).is_some_and(|value| !is_one_of(value, supported)) {
                let message = format!("tidelog does not support this value of {key}: remove the setting");
                errors.push(ConfigError::new(key, message));
            }
        }
        let Some((mechanism, mut values)) = mechanism.zip(errors.ok_at(JAAS, Values::new(properties, mechanism)))
        else {
            return Err(errors);
        };
        let source = if mechanism == Mechanism::OAuthBearer {
            let tokens = errors.ok_at(TOKEN_URL, values.token_source()).map(Arc::new);
            let extensions = errors.ok_at("sasl.oauthbearer.extensions", values.extensions());
            tokens.zip(extensions).map(|(tokens, extensions)| Self::OAuth { tokens, extensions })
        } else {
            let user = errors.ok_at("sasl.username", values.require("sasl.username", "username"));
            let password = errors.ok_at("sasl.password", values.require("sasl.password", "password")).map(Secret::new);
            user.zip(password).map(|(user, password)| Self::Fixed(password_credentials(mechanism, user, password)))
        };
        let Some(source) = source else { return Err(errors) };
        if values.options.remove("tokenauth").is_some_and(|it| it.expose().eq_ignore_ascii_case(b"true")) {
            let message = format!("{JAAS}: tidelog does not support delegation tokens: remove tokenauth");
            errors.push(ConfigError::new(JAAS, message));
        }
        // Kafka ignores other options too. Their names are not logged, as a stray quote makes one of a password.
        if values.options.keys().any(|option| option != "serviceName") {
            info!("{JAAS}: ignoring the options that {} does not use", mechanism.name());
        }
        errors.or_value(source)
    }

    pub(super) fn mechanism(&self) -> Mechanism {
        match self {
            Self::Fixed(credentials) => credentials.mechanism(),
            Self::OAuth { .. } => Mechanism::OAuthBearer,
        }
    }

    /// Returns the current credentials. It may block on a file or a token endpoint.
    pub(super) fn get(&self) -> Result<Credentials, TokenError> {
        match self {
            Self::Fixed(credentials) => Ok(credentials.clone()),
            Self::OAuth { tokens, extensions } => {
                Ok(Credentials::OAuthBearer { token: tokens.get()?, extensions: extensions.clone() })
            }
        }
    }
}

/// Returns whether the login module configures TLS for the token endpoint.
pub(super) fn has_tls_options(properties: &ClientProperties) -> bool {
    properties.get(JAAS).and_then(|text| jaas::parse(text).ok()).is_some_and(|module| module.has_tls_options())
}

/// Returns the module for a mechanism from the JAAS file that `KAFKA_OPTS` names, as Kafka's tools do.
fn module_from_file(mechanism: Option<Mechanism>) -> Result<Option<LoginModule>, String> {
    let java_options = std::env::var("KAFKA_OPTS").unwrap_or_default();
    let Some(file) = jaas::file_in_options(&java_options) else { return Ok(None) };
    let text = text_file::read(Path::new(file)).map_err(|error| format!("KAFKA_OPTS: {error}"))?;
    let mut sections = jaas::parse_file(&text).map_err(|why| format!("{file}: {why}"))?;
    let mut modules = sections.remove("KafkaClient").unwrap_or_default();
    let class = match mechanism {
        Some(Mechanism::Scram(_)) => "ScramLoginModule",
        Some(Mechanism::OAuthBearer) => "OAuthBearerLoginModule",
        _ => "PlainLoginModule",
    };
    modules.sort_by_key(|module| !is_one_of(&module.class, &[class]));
    Ok(modules.into_iter().next())
}

fn is_one_of(class: &str, names: &[&str]) -> bool {
    names.iter().any(|name| class.rsplit('.').next().is_some_and(|short| short.eq_ignore_ascii_case(name)))
}

/// The values that may be given as a setting or as a JAAS option.
struct Values<'a> {
    properties: &'a ClientProperties,
    /// The JAAS options that have not been used yet.
    options: BTreeMap<String, Secret>,
}

impl<'a> Values<'a> {
    fn new(properties: &'a ClientProperties, mechanism: Option<Mechanism>) -> Result<Self, String> {
        const MODULES: [&str; 3] = ["PlainLoginModule", "ScramLoginModule", "OAuthBearerLoginModule"];
        let module = match properties.get(JAAS) {
            Some(text) => Some(jaas::parse(text).map_err(|why| format!("{JAAS}: {why}"))?),
            None if properties.has_credentials() => None,
            None => module_from_file(mechanism)?,
        };
        if module.as_ref().is_some_and(|module| !is_one_of(&module.class, &MODULES)) {
            return Err(format!("{JAAS}: the login module must be one of {}", MODULES.join(", ")));
        }
        Ok(Self { properties, options: module.map(|module| module.options).unwrap_or_default() })
    }

    fn take(&mut self, key: &str, option: &str) -> Result<Option<String>, String> {
        let of_option = self.options.remove(option).map(|it| String::from_utf8_lossy(it.expose()).into_owned());
        match (self.properties.get(key), of_option.filter(|it| !it.is_empty())) {
            (Some(one), Some(other)) if one != other => {
                Err(format!("{key} differs from {option} in {JAAS}: remove one"))
            }
            (one, other) => Ok(one.map(str::to_owned).or(other)),
        }
    }

    fn require(&mut self, key: &str, option: &str) -> Result<String, String> {
        self.take(key, option)?.ok_or_else(|| format!("{key} is missing: add it, or add {option} to {JAAS}"))
    }

    fn token_source(&mut self) -> Result<TokenSource, String> {
        let hint = "set it to an https:// URL, or to file:PATH for a file with a token";
        let url = self.properties.get(TOKEN_URL).ok_or_else(|| format!("{TOKEN_URL} is missing: {hint}"))?;
        if let Some(path) = url.strip_prefix("file:") {
            if self.take("sasl.oauthbearer.client.id", "clientId")?.is_some() {
                return Err(format!("{TOKEN_URL} names a token file, which takes no client id: remove one of them"));
            }
            return Ok(TokenSource::file(path));
        }
        if !url.starts_with("https://") && !url.starts_with("http://") {
            return Err(format!("{TOKEN_URL} is invalid: {hint}"));
        }
        let client = ClientCredentials {
            id: self.require("sasl.oauthbearer.client.id", "clientId")?,
            secret: self.require("sasl.oauthbearer.client.secret", "clientSecret")?,
            scope: self.take("sasl.oauthbearer.scope", "scope")?,
            is_url_encoded: self
                .properties
                .get("sasl.oauthbearer.header.urlencode")
                .is_some_and(|it| is_one_of(it, &["true"])),
        };
        let of_options = jaas::take_tls_settings(&mut self.options).map_err(|why| format!("{JAAS}: {why}"))?;
        let ca_file = self.properties.get("https.ca.location").filter(|file| *file != "probe");
        let tls = of_options.or_else(|| Some(TlsSettings::trusting("https.ca.location", ca_file?.into())));
        TokenSource::endpoint(url, &client, tls.as_ref())
    }

    /// Returns the SASL extensions (KIP-342).
    fn extensions(&mut self) -> Result<BTreeMap<String, String>, String> {
        let listed = self.properties.get("sasl.oauthbearer.extensions").into_iter().flat_map(|it| it.split(','));
        let pairs = listed.map(|pair| pair.split_once('=').unwrap_or_default());
        let mut all: BTreeMap<_, _> = pairs.map(|(key, it)| (key.trim().to_owned(), it.trim().to_owned())).collect();
        self.options.retain(|option, value| {
            let key = option.strip_prefix("extension_");
            all.extend(key.map(|key| (key.to_owned(), String::from_utf8_lossy(value.expose()).into_owned())));
            key.is_none()
        });
        let is_key = |key: &str| !matches!(key, "" | "auth") && key.bytes().all(|it| it.is_ascii_alphabetic());
        match all.iter().all(|(key, value)| is_key(key) && !value.contains(char::is_control)) {
            true => Ok(all),
            false => Err("a SASL extension is invalid: expected NAME=VALUE, with only letters in the name".to_owned()),
        }
    }
}
