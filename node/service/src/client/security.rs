//! Opens a client's connections with its security protocol, and supplies the credentials of each login.

use std::io;
use std::net::IpAddr;

use crate::warn;
use tidelog_client::{Input, Login};
use tidelog_config::ConfigErrors;
use tidelog_sasl::{Credentials, Mechanism};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;

use super::connection::Connection;
use super::credentials::{self, CredentialSource, JAAS};
use super::oauth::TokenError;
use super::probe;
use super::properties::{ClientProperties, Protocol};
use crate::claim::{ClaimError, Signer};
use crate::host::{random, run_blocking};
use crate::tls::{ClientTls, HandshakeError, WatchedStores, looks_like_tls};

/// A SASL listener closes a connection at its first request after ApiVersions. A client sends a few of these at once.
const REQUESTS_BEFORE_CLOSE_MAX: u64 = 8;

/// The first bytes that other ports of a broker's machine send.
const OTHER_PROTOCOLS: [(&[u8], &str); 3] =
    [(b"HTTP/", "HTTP"), (b"tidepeer", "traffic between brokers"), (b"SSH-", "SSH")];

/// The TLS configuration and the SASL credentials of a client. The default is plaintext without a login.
#[derive(Clone, Default)]
pub struct Security {
    tls: Option<ClientTls>,
    sasl: Option<CredentialSource>,
    /// The address of the caller for whom a service connects.
    caller: Option<(Signer, IpAddr)>,
}

/// The reason that a connection has ended.
enum Closed {
    Lost,
    /// A retry would fail in the same way.
    Rejected(String),
    /// One side rejected the other in the TLS handshake.
    Handshake(HandshakeError),
}

impl From<io::Error> for Closed {
    fn from(_: io::Error) -> Self {
        Self::Lost
    }
}

impl From<HandshakeError> for Closed {
    fn from(error: HandshakeError) -> Self {
        if error.is_definite() { Self::Handshake(error) } else { Self::Lost }
    }
}

impl Security {
    pub fn new(tls: Option<ClientTls>, credentials: Option<Credentials>) -> Self {
        Self { tls, sasl: credentials.map(CredentialSource::Fixed), caller: None }
    }

    pub(crate) fn claiming(self, signer: Signer, address: IpAddr) -> Self {
        Self { caller: Some((signer, address)), ..self }
    }

    /// Validates the settings and loads the key and trust stores.
    pub fn load(properties: &ClientProperties) -> Result<Self, String> {
        Self::default().derive(&ClientProperties::default(), properties)
    }

    /// Like [`Self::load`], but shares the stores and tokens of `self`, which was loaded from `own`, where it can.
    pub fn derive(&self, own: &ClientProperties, properties: &ClientProperties) -> Result<Self, String> {
        if own == properties {
            return Ok(self.clone());
        }
        let mut errors = ConfigErrors::default();
        // Without a valid protocol, check what the other settings ask for.
        let implied = Protocol { has_tls: false, has_sasl: properties.get("sasl.mechanism").is_some() };
        let protocol = errors.ok_at("security.protocol", properties.protocol());
        let tls = match (&self.tls, protocol) {
            (_, None) => errors.ok_at("ssl", properties.tls()).and(None),
            (_, Some(protocol)) if !protocol.has_tls => None,
            (Some(tls), _) if own.tls() == properties.tls() => Some(tls.clone()),
            _ => errors.ok_at("ssl", properties.tls().and_then(|settings| ClientTls::load_for_brokers(&settings))),
        };
        let sasl = protocol.unwrap_or(implied).has_sasl.then(|| CredentialSource::parse(properties));
        let sasl = sasl.and_then(|sasl| errors.ok(sasl));
        Ok(errors.or_value(Self { tls, sasl, caller: self.caller.clone() })?)
    }

    /// Like [`Self::derive`], for the settings that a connector overrides. These must not make the worker read files.
    pub fn derive_for_connector(&self, own: &ClientProperties, properties: &ClientProperties) -> Result<Self, String> {
        if properties.get(JAAS) != own.get(JAAS) && credentials::has_tls_options(properties) {
            return Err(format!("only the worker's {JAAS} may have ssl.* options: remove them"));
        }
        self.derive(own, properties)
    }

    pub fn protocol(&self) -> Protocol {
        Protocol { has_tls: self.tls.is_some(), has_sasl: self.sasl.is_some() }
    }

    pub fn mechanism(&self) -> Option<Mechanism> {
        self.sasl.as_ref().map(CredentialSource::mechanism)
    }

    /// Returns `USER:PASSWORD` if the login has a password, for a service that accepts Kafka logins over HTTP.
    pub fn user_info(&self) -> Option<String> {
        let CredentialSource::Fixed(Credentials::Plain { user, password } | Credentials::Scram { user, password, .. }) =
            self.sasl.as_ref()?
        else {
            return None;
        };
        Some(format!("{user}:{}", String::from_utf8_lossy(password.expose())))
    }

    /// The key store and the trust store, for metrics.
    pub fn stores(&self) -> Option<&WatchedStores> {
        self.tls.as_ref()?.stores()
    }

    pub fn is_plaintext(&self) -> bool {
        self.tls.is_none() && self.sasl.is_none()
    }

    /// Obtains the first token, if one is needed, so that a command reports an unreachable token endpoint at once.
    pub fn prefetch(&self) -> Result<(), String> {
        self.sasl.iter().try_for_each(|source| source.get().map(drop)).map_err(|error| error.to_string())
    }

    /// Runs a connection until it ends. Returns the reason if a retry cannot help.
    pub(super) async fn run(&self, connection: &mut Connection, renew: &Notify) -> Option<String> {
        let (conn, inbox) = (connection.conn, connection.inbox.clone());
        let renewing = async {
            loop {
                renew.notified().await;
                let _ = inbox.send(self.login(conn).await?).await;
            }
        };
        let result: Result<(), Closed> = tokio::select! {
            result = self.serve(connection) => result,
            result = renewing => result,
        };
        match result.err()? {
            Closed::Lost => None,
            Closed::Rejected(message) => Some(message),
            Closed::Handshake(error) => {
                self.tls.iter().for_each(ClientTls::report_failure);
                Some(format!("TLS failed: {error}"))
            }
        }
    }

    async fn login(&self, conn: u64) -> Result<Input, Closed> {
        let Some(source) = self.sasl.clone() else { return Ok(Input::Connected { conn }) };
        match run_blocking(move || source.get()).await {
            Ok(credentials) => Ok(Input::Authenticate { conn, login: Box::new(Login::new(credentials, random())) }),
            Err(error @ TokenError::Rejected(_)) => Err(Closed::Rejected(error.to_string())),
            Err(error @ TokenError::Unavailable(_)) => {
                warn!("{error}; will retry");
                Err(Closed::Lost)
            }
        }
    }

    /// Claims the caller's address, if there is a caller.
    async fn introduce<S: AsyncRead + AsyncWrite + Unpin>(&self, mut stream: S) -> Result<S, Closed> {
        let Some((signer, address)) = &self.caller else { return Ok(stream) };
        match signer.claim(&mut stream, *address).await {
            Ok(()) => Ok(stream),
            Err(ClaimError::Io(error)) => Err(HandshakeError::from(error).into()),
            Err(error) => Err(Closed::Rejected(error.to_string())),
        }
    }

    async fn serve(&self, connection: &mut Connection) -> Result<(), Closed> {
        let rejected = |message: &str| Err(Closed::Rejected(message.to_owned()));
        let opened = self.login(connection.conn).await?;
        let socket = connection.dial().await?;
        // Whether the broker's first bytes are a TLS record instead of a response, once it has sent any.
        let mut is_tls_record = None;
        let mut other_protocol = None;
        let accepts = |bytes: &[u8]| {
            if is_tls_record.is_none() {
                other_protocol = OTHER_PROTOCOLS.iter().find(|(start, _)| bytes.starts_with(start)).map(|it| it.1);
            }
            !*is_tls_record.get_or_insert_with(|| looks_like_tls(bytes)) && other_protocol.is_none()
        };
        let result = match &self.tls {
            None => connection.relay(opened, self.introduce(socket).await?.into_split(), accepts).await,
            Some(tls) => match tls.connect(&connection.host, socket).await {
                Ok(stream) => connection.relay(opened, tokio::io::split(self.introduce(stream).await?), accepts).await,
                Err(error) if !error.is_definite() && probe::is_plaintext(connection).await => {
                    return rejected(
                        "this listener does not use TLS: set security.protocol to PLAINTEXT or SASL_PLAINTEXT, or use \
                         another port",
                    );
                }
                Err(error) => {
                    connection.attempt.fail(format_args!("TLS failed: {error}"));
                    return Err(error.into());
                }
            },
        };
        let is_early = *connection.written.borrow() <= REQUESTS_BEFORE_CLOSE_MAX && !connection.inbox.is_closed();
        if let Some(name) = other_protocol {
            return rejected(&format!(
                "this port serves {name}, not Kafka's protocol: use the port of a client listener"
            ));
        }
        match is_tls_record {
            Some(true) => rejected("this listener requires TLS: set security.protocol to SSL or SASL_SSL"),
            // TLS 1.3 reports a rejected client certificate only after the handshake.
            None => result.map_err(|error| HandshakeError::from(error).into()),
            Some(false) if is_early && self.sasl.is_none() => {
                let mechanisms = probe::sasl_mechanisms(connection, self.tls.as_ref()).await.ok_or(Closed::Lost)?;
                let protocol = Protocol { has_sasl: true, ..self.protocol() }.name();
                rejected(&format!(
                    "this listener requires a login: set security.protocol to {protocol}, and sasl.mechanism to {}",
                    mechanisms.join(" or ")
                ))
            }
            Some(false) => Ok(()),
        }
    }
}
