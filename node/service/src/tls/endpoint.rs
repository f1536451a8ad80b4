//! The two sides of a TLS handshake. Neither has a timeout of its own.

use std::io;
use std::sync::Arc;

use crate::warn;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};
use tidelog_tls::certificate::{self, ADD_NAMES};
use tidelog_tls::{TlsSettings, client_config, server_config};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::error::HandshakeError;
use super::mapping::MappingRules;
use super::stream::Stream;
use super::watched::Watched;

/// How much a connection encrypts ahead of its socket. A larger buffer saves system calls.
const SEND_BUFFER_BYTES: usize = 256 * 1024;

/// The TLS configuration of a listener.
#[derive(Clone, Debug)]
pub struct ServerTls {
    listener: Arc<str>,
    rules: Arc<MappingRules>,
    settings: Arc<TlsSettings>,
    current: Watched<LoadedServer>,
}

struct LoadedServer {
    config: Arc<ServerConfig>,
    expiry: u64,
}

impl ServerTls {
    /// Loads the stores. `listener` names the listener in messages and metrics.
    pub fn load(listener: &str, settings: &TlsSettings) -> Result<Self, String> {
        let rules = Arc::new(MappingRules::parse(settings.mapping_rules.as_deref().unwrap_or("DEFAULT"))?);
        let (name, own) = (listener.to_owned(), settings.clone());
        let current = Watched::load(settings.files(), move || {
            load_server(&name, &own).map_err(|reason| format!("listener {name}: {reason}"))
        })?;
        Ok(Self { listener: listener.into(), rules, settings: Arc::new(settings.clone()), current })
    }

    pub fn listener(&self) -> &str {
        &self.listener
    }

    /// Whether a client must have a trusted certificate.
    pub fn requires_certificate(&self) -> bool {
        self.settings.client_auth == super::ClientAuth::Required
    }

    pub fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.get().config)
    }

    /// When the first certificate of the current chain expires, in seconds since the Unix epoch.
    pub fn expiry(&self) -> u64 {
        self.current.get().expiry
    }

    /// Performs the handshake. Also returns the client's principal, if it sent a certificate.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
    ) -> Result<(Stream<S>, Option<String>), HandshakeError> {
        let acceptor = TlsAcceptor::from(self.config());
        // The box keeps the handshake's state out of the tasks of plaintext connections.
        let handshake = Box::pin(acceptor.accept_with(stream, |it| it.set_buffer_limit(Some(SEND_BUFFER_BYTES))));
        let stream = Stream::Tls(Box::new(handshake.await?.into()));
        let principal = self.peer_principal(&stream)?;
        Ok((stream, principal))
    }

    /// Applies this listener's mapping rules to the certificate of the other end of `stream`.
    pub fn peer_principal<S>(&self, stream: &Stream<S>) -> Result<Option<String>, HandshakeError> {
        stream.peer_certificate().map(|certificate| self.principal(certificate)).transpose()
    }

    /// Performs a handshake in memory, as if `client` connected to `host`. Returns the same principal as `accept`.
    pub fn test_handshake(&self, client: &ClientTls, host: &str) -> Result<Option<String>, HandshakeError> {
        let client = ClientConnection::new(client.config(), server_name(host)?).map_err(io::Error::other)?;
        let server = ServerConnection::new(self.config()).map_err(io::Error::other)?;
        let (mut client, mut server) = (Connection::from(client), Connection::from(server));
        while client.wants_write() {
            transfer(&mut client, &mut server)?;
            transfer(&mut server, &mut client)?;
        }
        server.peer_certificates().and_then(<[_]>::first).map(|certificate| self.principal(certificate)).transpose()
    }

    /// Returns a client without a certificate that accepts this server as `host`. It trusts the listener's trust
    /// store, the system's roots or the listener's own chain, whichever works first. A client that connects straight to
    /// the socket of this process passes no `host`, and checks no name.
    pub fn local_client(&self, host: Option<&str>) -> Result<ClientTls, String> {
        let candidates = self.settings.local_clients(host.is_some());
        let mut clients = candidates.iter().filter_map(|settings| ClientTls::load(settings).ok());
        let working = clients.find(|client| self.test_handshake(client, host.unwrap_or("localhost")).is_ok());
        working.map_or_else(|| ClientTls::load(&candidates[0]), Ok)
    }

    fn principal(&self, certificate: &[u8]) -> Result<String, HandshakeError> {
        let subject = certificate::subject(certificate).map_err(|reason| HandshakeError::definite(&reason))?;
        self.rules.apply(&subject).map(|name| format!("User:{name}")).ok_or_else(|| {
            HandshakeError::definite(&format!("no rule in ssl.principal.mapping.rules matches {subject}; add one"))
        })
    }
}

fn transfer(from: &mut Connection, to: &mut Connection) -> io::Result<()> {
    let mut buffer = [0; 1024];
    while from.wants_write() {
        let written = from.write_tls(&mut &mut buffer[..])?;
        let mut rest = &buffer[..written];
        while !rest.is_empty() && to.read_tls(&mut rest)? > 0 {
            to.process_new_packets().map_err(io::Error::other)?;
        }
    }
    Ok(())
}

fn load_server(listener: &str, settings: &TlsSettings) -> Result<LoadedServer, String> {
    let (config, chain) = server_config(settings)?;
    if !certificate::has_alternative_names(&chain[0]) {
        warn!(listener, "the certificate has only a common name, so many clients will reject it; {ADD_NAMES}");
    }
    let expiry = chain.iter().filter_map(|certificate| certificate::expiry(certificate)).min().unwrap_or(0);
    Ok(LoadedServer { config: Arc::new(config), expiry })
}

/// The TLS configuration of a client.
#[derive(Clone, Debug)]
pub struct ClientTls(Watched<ClientConfig>);

impl ClientTls {
    /// Loads the stores. Without a trust store, the client trusts `SSL_CERT_FILE` or else the system's roots.
    pub fn load(settings: &TlsSettings) -> Result<Self, String> {
        let settings = settings.clone();
        Watched::load(settings.files(), move || client_config(&settings)).map(Self)
    }

    pub(crate) fn config(&self) -> Arc<ClientConfig> {
        self.0.get()
    }

    /// Performs the handshake. With TLS 1.3, the first read reports that the server rejected the client's certificate.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        host: &str,
        stream: S,
    ) -> Result<Stream<S>, HandshakeError> {
        let (connector, name) = (TlsConnector::from(self.config()), server_name(host)?);
        let handshake =
            Box::pin(connector.connect_with(name, stream, |it| it.set_buffer_limit(Some(SEND_BUFFER_BYTES))));
        Ok(Stream::Tls(Box::new(handshake.await?.into())))
    }
}

fn server_name(host: &str) -> Result<ServerName<'static>, HandshakeError> {
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(|_| {
        HandshakeError::definite(&format!("TLS needs a DNS name or an IP address, but the host is {host}"))
    })
}
