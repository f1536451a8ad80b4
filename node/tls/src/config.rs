//! Loads the stores that the settings name, and assembles the configuration of a server or a client.

use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};

use crate::certificate::{self, ADD_NAMES, REISSUE, Usage};
use crate::error::{Cause, TlsError};
use crate::identity::Identities;
use crate::settings::{ClientAuth, TlsSettings, Verification};
use crate::suites;
use crate::verify::{ClientVerifier, ServerVerifier, TrustStore};

/// Returns a server's configuration and its certificate chain, which is not empty.
pub fn server_config(settings: &TlsSettings) -> Result<(ServerConfig, Vec<CertificateDer<'static>>), String> {
    let stores = Stores::load(settings, Role::Server)?;
    Ok((stores.server_config()?, stores.chain().to_vec()))
}

/// Returns a client's configuration. Without a trust store, it trusts `SSL_CERT_FILE` or else the system's roots.
pub fn client_config(settings: &TlsSettings) -> Result<ClientConfig, String> {
    Ok(Stores::load(settings, Role::Client)?.client_config()?)
}

/// The side of a connection for which stores are used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// A listener.
    Server,
    /// A client.
    Client,
    /// Both sides, as between brokers.
    Peer,
}

impl Role {
    pub(crate) fn usages(self) -> &'static [Usage] {
        match self {
            Self::Server => &[Usage::Server],
            Self::Client => &[Usage::Client],
            Self::Peer => &[Usage::Server, Usage::Client],
        }
    }
}

/// The end of a certificate's validity.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Expiry {
    /// In seconds since the Unix epoch.
    pub time: u64,
    /// The subject of the certificate.
    pub subject: String,
}

/// The contents of a key store and a trust store, as they were at one time.
#[derive(Debug)]
pub struct Stores {
    pub(crate) settings: TlsSettings,
    pub(crate) role: Role,
    identities: Identities,
    pub(crate) trust: Option<Arc<TrustStore>>,
}

impl Stores {
    /// Reads the stores.
    ///
    /// # Errors
    ///
    /// Fails if a store that this role needs is unusable, or if its certificate is not valid now.
    pub fn load(settings: &TlsSettings, role: Role) -> Result<Self, TlsError> {
        let identities = Identities::load(settings, role.usages())?;
        let mut stores = Self { settings: settings.clone(), role, identities, trust: None };
        if let Some(source) = &settings.trust {
            match TrustStore::load(source, settings.truststore_password.as_ref()) {
                Ok(trust) => stores.trust = Some(Arc::new(trust)),
                Err(error) if stores.verifies_others() => return Err(error),
                Err(_) => {}
            }
        }
        Ok(stores)
    }

    pub(crate) fn verifies_others(&self) -> bool {
        self.role != Role::Server || self.settings.client_auth != ClientAuth::None
    }

    /// The certificate of the key, followed by its issuers. It is empty without a key store.
    pub fn chain(&self) -> &[CertificateDer<'static>] {
        self.identities.best().map_or(&[], |key| &key.cert)
    }

    /// Returns the earliest expiry in the chain, including its authority if the trust store has that.
    pub fn expiry(&self) -> Option<Expiry> {
        let top = self.chain().last()?;
        let listed = self.trust.iter().flat_map(|trust| &trust.listed);
        let authority =
            listed.filter(|it| certificate::names_as_issuer(top, it)).max_by_key(|it| certificate::expiry(it));
        let first = self.chain().iter().chain(authority).min_by_key(|it| certificate::expiry(it))?;
        Some(Expiry { time: certificate::expiry(first)?, subject: certificate::subject(first).ok()? })
    }

    /// Describes each reason that some others would reject the certificate, with its fix.
    pub fn warnings(&self) -> Vec<String> {
        let Some(leaf) = self.chain().first() else { return Vec::new() };
        let mut warnings = Vec::new();
        if certificate::is_version_1(leaf) {
            warnings.push(format!(
                "the certificate is not X.509 version 3, so tidelog's brokers, commands, workers and console reject \
                 it; {REISSUE}"
            ));
        } else if self.role != Role::Client && !certificate::has_alternative_names(leaf) {
            warnings
                .push(format!("the certificate has only a common name, so some clients will reject it; {ADD_NAMES}"));
        }
        if self.role.usages().iter().any(|usage| !certificate::allows(leaf, *usage)) {
            warnings.push(
                "the certificate does not allow this use, so it may be rejected; issue it with \
                 keyUsage=digitalSignature and extendedKeyUsage=serverAuth,clientAuth"
                    .to_owned(),
            );
        }
        warnings
    }

    /// Returns the configuration of a server.
    ///
    /// # Errors
    ///
    /// Fails if a store is missing, or if no protocol version or cipher suite is supported.
    pub fn server_config(&self) -> Result<ServerConfig, TlsError> {
        let key = Arc::clone(self.identities.best().ok_or(Cause::NoKeyStore)?);
        let (provider, versions) = suites::select(&self.settings)?;
        let builder = ServerConfig::builder_with_provider(provider).with_protocol_versions(&versions);
        let builder = builder.map_err(Cause::Library)?;
        let builder = match self.settings.client_auth {
            ClientAuth::None => builder.with_no_client_auth(),
            mode => {
                // With the system's roots, any customer of a public authority could log in.
                let trust = self.trust.clone().ok_or(Cause::NoTrustStore)?;
                let verifier = ClientVerifier::new(trust, mode == ClientAuth::Required).map_err(Cause::Library)?;
                builder.with_client_cert_verifier(Arc::new(verifier))
            }
        };
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
        // A resumed session skips the verification of certificates, which may have expired since.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    /// Returns the configuration of a client. Without a trust store, it trusts `SSL_CERT_FILE` or the system's roots.
    ///
    /// # Errors
    ///
    /// Fails if those are unusable, or if no protocol version or cipher suite is supported.
    pub fn client_config(&self) -> Result<ClientConfig, TlsError> {
        let trust = self.trust.clone().map_or_else(|| TrustStore::system().map(Arc::new), Ok)?;
        let (provider, versions) = suites::select(&self.settings)?;
        let builder = ClientConfig::builder_with_provider(provider).with_protocol_versions(&versions);
        let verifier = Arc::new(ServerVerifier { trust, verification: self.settings.verification });
        let builder = builder.map_err(Cause::Library)?.dangerous().with_custom_certificate_verifier(verifier);
        Ok(builder.with_client_cert_resolver(Arc::new(self.identities.clone())))
    }

    /// Returns the configuration of a client without a certificate that trusts the certificate of this server.
    ///
    /// # Errors
    ///
    /// See [`Self::client_config`].
    pub fn local_client_config(&self, checks_name: bool) -> Result<ClientConfig, TlsError> {
        let verification = if checks_name { self.settings.verification } else { Verification::Chain };
        let settings = TlsSettings { verification, ..TlsSettings::default() };
        let system = || TrustStore::system().ok().map(Arc::new);
        let mut issuers = self.trust.clone().into_iter().chain(std::iter::once_with(system).flatten());
        let trust = issuers.find(|trust| trust.verify(self.chain(), Usage::Server).is_ok());
        let trust = trust.unwrap_or_else(|| Arc::new(TrustStore::new(self.chain().iter().take(1).cloned().collect())));
        Self { settings, role: Role::Client, identities: Identities::default(), trust: Some(trust) }.client_config()
    }
}
