//! The `ssl.*` settings, under the names of Kafka's Java client and of librdkafka. Parsing reads no file.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use tidelog_config::{ConfigError, Reader, Secret};

/// The settings that [`TlsSettings::parse`] honours.
const SUPPORTED: &[&str] = &[
    "enable.ssl.certificate.verification",
    "ssl.allow.dn.changes",
    "ssl.allow.san.changes",
    "ssl.ca.location",
    "ssl.ca.pem",
    "ssl.certificate.location",
    "ssl.certificate.pem",
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.location",
    "ssl.key.password",
    "ssl.key.pem",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.principal.mapping.rules",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// Settings that select among equivalent parts of a Java runtime.
const WITHOUT_EFFECT: &[&str] =
    &["ssl.keymanager.algorithm", "ssl.protocol", "ssl.secure.random.implementation", "ssl.trustmanager.algorithm"];

/// Settings that would change which keys are used or which peers are accepted.
const UNSUPPORTED: &[&str] = &[
    "ssl.crl.location",
    "ssl.curves.list",
    "ssl.engine.factory.class",
    "ssl.engine.location",
    "ssl.provider",
    "ssl.providers",
    "ssl.sigalgs.list",
];

/// The values of those settings that name what Kafka uses anyway.
const JAVA_DEFAULTS: [&str; 2] = ["org.apache.kafka.common.security.ssl.DefaultSslEngineFactory", "SunJSSE"];

/// Returns whether `key`, without a prefix, is a TLS setting that tidelog accepts.
pub fn is_setting(key: &str) -> bool {
    SUPPORTED.contains(&key) || WITHOUT_EFFECT.contains(&key)
}

/// Whether a server requests a certificate from its clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ClientAuth {
    /// The server requests no certificate.
    #[default]
    None,
    /// A client may send one.
    Requested,
    /// A client must send one.
    Required,
}

/// The checks that a client applies to a server's certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Verification {
    /// The certificate is trusted, and is for the host.
    #[default]
    ChainAndName,
    /// The certificate is trusted.
    Chain,
    /// Any certificate is accepted.
    None,
}

/// Keys or certificates, with the name of the setting that gives them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Source {
    File(String, PathBuf),
    Inline(String, Secret),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(setting, path) => write!(f, "{setting}={}", path.display()),
            Self::Inline(setting, _) => f.write_str(setting),
        }
    }
}

/// The TLS settings of one listener or client.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TlsSettings {
    /// For a server, the value of `ssl.client.auth`.
    pub client_auth: ClientAuth,
    pub(crate) key: Option<Source>,
    /// The certificate chain, unless it is stored with the key.
    pub(crate) chain: Option<Source>,
    pub(crate) key_password: Option<Secret>,
    pub(crate) keystore_password: Option<Secret>,
    pub(crate) trust: Option<Source>,
    pub(crate) truststore_password: Option<Secret>,
    /// For a client, the checks of the server's certificate.
    pub verification: Verification,
    pub(crate) protocols: Option<String>,
    pub(crate) cipher_suites: Option<String>,
    /// The value of `ssl.principal.mapping.rules`.
    pub mapping_rules: Option<String>,
    pub(crate) allows_subject_changes: bool,
    pub(crate) allows_name_changes: bool,
}

impl TlsSettings {
    /// Reads the settings from `properties`. For each setting, the first of `prefixes` that has it wins.
    pub fn parse(properties: &BTreeMap<String, String>, prefixes: &[&str]) -> Result<Self, String> {
        let settings = Reader::new(properties.iter().map(|(key, value)| (key.as_str(), value.as_str())));
        Ok(settings.finish(Self::read(&settings, prefixes))?)
    }

    /// Like [`Self::parse`], but records the errors in `settings`.
    pub fn read(settings: &Reader<'_>, prefixes: &[&str]) -> Self {
        let scope = Scope { settings, prefixes };
        let unsupported = UNSUPPORTED.iter().filter_map(|name| scope.get(name));
        for (key, _) in unsupported.filter(|(_, value)| !JAVA_DEFAULTS.contains(value)) {
            settings.fail(&key, format!("tidelog does not support {key}: remove the setting"));
        }
        for name in ["ssl.keystore.type", "ssl.truststore.type"] {
            // The content decides the format, because keytool writes PKCS12 into files that are declared as JKS.
            scope.choice(name, &[("PEM", ()), ("PKCS12", ()), ("JKS", ()), ("JCEKS", ())]);
        }
        let client_auth =
            [("required", ClientAuth::Required), ("requested", ClientAuth::Requested), ("none", ClientAuth::None)];
        let text = |name| scope.get(name).map(|(_, value)| value.to_owned());
        let trust = ["ssl.truststore.location", "ssl.truststore.certificates", "ssl.ca.location", "ssl.ca.pem"];
        // For librdkafka, `probe` means the system's certificates.
        let is_probe = |source: &Source| matches!(source, Source::File(_, path) if path.as_os_str() == "probe");
        let tls = Self {
            client_auth: scope.choice("ssl.client.auth", &client_auth).unwrap_or_default(),
            key: scope.source(&["ssl.keystore.location", "ssl.keystore.key", "ssl.key.location", "ssl.key.pem"]),
            chain: scope.source(&["ssl.keystore.certificate.chain", "ssl.certificate.location", "ssl.certificate.pem"]),
            key_password: text("ssl.key.password").map(Secret::new),
            keystore_password: text("ssl.keystore.password").map(Secret::new),
            trust: scope.source(&trust).filter(|source| !is_probe(source)),
            truststore_password: text("ssl.truststore.password").map(Secret::new),
            verification: scope.verification(),
            protocols: text("ssl.enabled.protocols"),
            cipher_suites: text("ssl.cipher.suites"),
            mapping_rules: text("ssl.principal.mapping.rules"),
            allows_subject_changes: scope.flag("ssl.allow.dn.changes") == Some(true),
            allows_name_changes: scope.flag("ssl.allow.san.changes") == Some(true),
        };
        if let (None, Some(chain @ (Source::File(key, _) | Source::Inline(key, _)))) = (&tls.key, &tls.chain) {
            settings.fail(key, format!("{chain} needs a private key: set ssl.keystore.key or ssl.key.location"));
        }
        tls
    }

    /// Returns the settings of a client that trusts the certificates in `file`. Errors call the file `origin`.
    pub fn trusting(origin: &str, file: PathBuf) -> Self {
        Self { trust: Some(Source::File(origin.to_owned(), file)), ..Self::default() }
    }

    /// Uses the private key in the file `key`, and the chain in that file or in `chain`. Errors call each file by the
    /// name that comes with it.
    #[must_use]
    pub fn with_key(self, key: (&str, &str), chain: Option<(&str, &str)>, password: Option<&str>) -> Self {
        let file = |(origin, path): (&str, &str)| Source::File(origin.to_owned(), path.into());
        Self { key: Some(file(key)), chain: chain.map(file), key_password: password.map(Secret::new), ..self }
    }

    /// The files that the settings name.
    pub fn files(&self) -> Vec<PathBuf> {
        let file = |source: &Option<Source>| match source {
            Some(Source::File(_, path)) => Some(path.clone()),
            _ => None,
        };
        [&self.key, &self.chain, &self.trust].into_iter().filter_map(file).collect()
    }
}

struct Scope<'a> {
    settings: &'a Reader<'a>,
    prefixes: &'a [&'a str],
}

impl Scope<'_> {
    /// Returns the full key and the value, which may be empty.
    fn find(&self, name: &str) -> Option<(String, &str)> {
        let mut keys = self.prefixes.iter().map(|prefix| format!("{prefix}{name}"));
        keys.find_map(|key| self.settings.exact(&key).map(|value| (key, value.trim())))
    }

    fn get(&self, name: &str) -> Option<(String, &str)> {
        self.find(name).filter(|(_, value)| !value.is_empty())
    }

    fn choice<T: Copy>(&self, name: &str, choices: &[(&str, T)]) -> Option<T> {
        let (key, value) = self.get(name)?;
        let found = choices.iter().find(|(choice, _)| choice.eq_ignore_ascii_case(value));
        self.settings.ok(found.map(|(_, choice)| *choice).ok_or_else(|| {
            let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
            ConfigError::invalid_value(&key, value, &format!("must be one of {}", names.join(", ")))
        }))
    }

    fn flag(&self, name: &str) -> Option<bool> {
        self.choice(name, &[("true", true), ("false", false)])
    }

    /// Returns the one of these alternative settings that is set.
    fn source(&self, names: &[&str]) -> Option<Source> {
        let mut set = names.iter().filter_map(|name| self.get(name));
        let (key, value) = set.next()?;
        if let Some((second, _)) = set.next() {
            self.settings.fail(&second, format!("both {key} and {second} are set: remove one of them"));
        }
        let is_path = key.ends_with(".location");
        // Errors print paths, and this one may be a private key.
        let is_pem = value.contains("-----BEGIN");
        if is_path && is_pem {
            self.settings.fail(&key, format!("{key} holds PEM text: set it to the path of a file"));
        }
        Some(if is_path && !is_pem { Source::File(key, value.into()) } else { Source::Inline(key, Secret::new(value)) })
    }

    fn verification(&self) -> Verification {
        if self.flag("enable.ssl.certificate.verification") == Some(false) {
            return Verification::None;
        }
        let name = "ssl.endpoint.identification.algorithm";
        if self.find(name).is_some_and(|(_, value)| value.is_empty()) {
            return Verification::Chain;
        }
        let choices = [("https", Verification::ChainAndName), ("none", Verification::Chain)];
        self.choice(name, &choices).unwrap_or_default()
    }
}
