//! The two sides of a TLS handshake. Neither has a timeout of its own.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::{fmt, io};

use crate::warn;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};
use tidelog_tls::{ClientAuth, Role, TlsSettings, certificate, client_config};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::error::HandshakeError;
use super::mapping::MappingRules;
use super::stores::{Loaded, WatchedStores};
use super::stream::Stream;
use super::watched::Watched;

/// How much a connection encrypts ahead of its socket. A larger buffer saves system calls.
const SEND_BUFFER_BYTES: usize = 256 * 1024;

/// The TLS configuration of a listener.
#[derive(Clone, Debug)]
pub struct ServerTls {
    listener: Arc<str>,
    rules: Arc<MappingRules>,
    client_auth: ClientAuth,
    stores: WatchedStores,
    offers_http2: bool,
}

impl ServerTls {
    /// Loads the stores. `listener` names the listener in messages and metrics.
    pub fn load(listener: &str, settings: &TlsSettings) -> Result<Self, String> {
        let rules = mapping_rules(settings)?;
        let stores = WatchedStores::load(format!("listener {listener}"), settings, Role::Server, |_| Ok(()))?;
        Ok(Self { listener: listener.into(), rules, client_auth: settings.client_auth, stores, offers_http2: false })
    }

    /// Loads the stores of both sides of the connections between brokers. At the start and at each reload, a broker
    /// with the same settings must accept this one as `host`, and as one of `principals`.
    pub fn load_for_peers(
        listener: &str,
        settings: &TlsSettings,
        host: &str,
        principals: Watched<BTreeSet<String>>,
    ) -> Result<(Self, ClientTls), String> {
        let rules = mapping_rules(settings)?;
        let check = {
            let rules = Arc::clone(&rules);
            let host = host.to_owned();
            move |loaded: &Loaded| check_own_certificate(loaded, &rules, &host, &principals.get())
        };
        let stores = WatchedStores::load(format!("listener {listener}"), settings, Role::Peer, check)?;
        let client = ClientTls(Source::Stores(stores.clone()));
        Ok((
            Self { listener: listener.into(), rules, client_auth: settings.client_auth, stores, offers_http2: false },
            client,
        ))
    }

    pub fn listener(&self) -> &str {
        &self.listener
    }

    /// Whether a client must have a trusted certificate.
    pub fn requires_certificate(&self) -> bool {
        self.client_auth == ClientAuth::Required
    }

    pub fn config(&self) -> Arc<ServerConfig> {
        let mut config = server_of(&self.stores.get());
        if self.offers_http2 {
            Arc::make_mut(&mut config).alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        }
        config
    }

    /// Lets clients choose HTTP/2 in the handshake (RFC 7301).
    pub fn offering_http2(self) -> Self {
        Self { offers_http2: true, ..self }
    }

    pub fn stores(&self) -> &WatchedStores {
        &self.stores
    }

    /// When the first certificate of the current chain expires, in seconds since the Unix epoch.
    pub fn expiry(&self) -> u64 {
        self.stores.expiry().unwrap_or_default()
    }

    /// Whether the files have changed, and their previous contents stay in use.
    pub fn is_reload_refused(&self) -> bool {
        self.stores.is_reload_refused()
    }

    /// Warns if the certificate does not name the host to which clients are sent.
    pub fn check_advertised_host(&self, host: &str) {
        let loaded = self.stores.get();
        let Some(leaf) = loaded.stores.chain().first() else { return };
        let mut names = certificate::hosts(leaf).into_iter().chain(certificate::fallback_host(leaf));
        if !names.any(|name| certificate::covers(&name, host.trim_matches(['[', ']']))) {
            warn!(
                "listener {}: the certificate is not valid for the advertised host {host}, so clients that check host \
                 names will reject it; add that name to the certificate, or correct advertised.listeners",
                self.listener
            );
        }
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
        if let Some(principal) = &principal {
            self.stores.get().record_client(principal, stream.peer_chain());
        }
        Ok((stream, principal))
    }

    /// Applies this listener's mapping rules to the certificate of the other end of `stream`.
    pub fn peer_principal<S>(&self, stream: &Stream<S>) -> Result<Option<String>, HandshakeError> {
        stream.peer_chain().first().map(|certificate| principal(&self.rules, certificate)).transpose()
    }

    /// Performs a handshake in memory, as if `client` connected to `host`. Returns the same principal as `accept`.
    pub fn test_handshake(&self, client: &ClientTls, host: &str) -> Result<Option<String>, HandshakeError> {
        handshake_in_memory(self.config(), &self.rules, client.config(), host)
    }

    /// Returns a client without a certificate that accepts this server as `host`, also after a reload. A client that
    /// connects straight to the socket of this process passes no `host`, and checks no name.
    pub fn local_client(&self, host: Option<&str>) -> Result<ClientTls, String> {
        let loaded = self.stores.get();
        let config = Arc::new(loaded.stores.local_client_config(host.is_some())?);
        let latest = Mutex::new((loaded, config));
        let client = LocalClient { server: self.stores.clone(), checks_name: host.is_some(), latest };
        Ok(ClientTls(Source::Local(Arc::new(client))))
    }
}

fn mapping_rules(settings: &TlsSettings) -> Result<Arc<MappingRules>, String> {
    MappingRules::parse(settings.mapping_rules.as_deref().unwrap_or("DEFAULT")).map(Arc::new)
}

fn server_of(loaded: &Loaded) -> Arc<ServerConfig> {
    loaded.server.clone().expect("the stores were loaded for a server")
}

fn client_of(loaded: &Loaded) -> Arc<ClientConfig> {
    loaded.client.clone().expect("the stores were loaded for a client")
}

fn principal(rules: &MappingRules, certificate: &[u8]) -> Result<String, HandshakeError> {
    let subject = certificate::subject(certificate).map_err(|reason| HandshakeError::definite(&reason))?;
    rules.apply(&subject).map(|name| format!("User:{name}")).ok_or_else(|| {
        HandshakeError::definite(&format!("no rule in ssl.principal.mapping.rules matches {subject}; add one"))
    })
}

fn check_own_certificate(
    loaded: &Loaded,
    rules: &MappingRules,
    host: &str,
    principals: &BTreeSet<String>,
) -> Result<(), String> {
    let own = handshake_in_memory(server_of(loaded), rules, client_of(loaded), host).map_err(|error| {
        format!("the other brokers would reject this broker's certificate on the peer port with this error: {error}")
    })?;
    match own.unwrap_or_default() {
        own if principals.contains(&own) => Ok(()),
        own => Err(format!(
            "TLS between brokers needs the principals of all brokers, and this one's is missing: \
             add {own} to tidelog.peer.principals"
        )),
    }
}

fn handshake_in_memory(
    server: Arc<ServerConfig>,
    rules: &MappingRules,
    client: Arc<ClientConfig>,
    host: &str,
) -> Result<Option<String>, HandshakeError> {
    let mut client = Connection::from(ClientConnection::new(client, server_name(host)?).map_err(io::Error::other)?);
    let mut server = Connection::from(ServerConnection::new(server).map_err(io::Error::other)?);
    while client.wants_write() {
        transfer(&mut client, &mut server)?;
        transfer(&mut server, &mut client)?;
    }
    server.peer_certificates().and_then(<[_]>::first).map(|certificate| principal(rules, certificate)).transpose()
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

/// The TLS configuration of a client.
#[derive(Clone, Debug)]
pub struct ClientTls(Source);

#[derive(Clone, Debug)]
enum Source {
    /// Any usable contents replace the previous ones.
    Files(Watched<ClientConfig>),
    Stores(WatchedStores),
    Local(Arc<LocalClient>),
}

/// A client of a listener in this process.
struct LocalClient {
    server: WatchedStores,
    checks_name: bool,
    /// The server's stores, and the configuration that was derived from them.
    latest: Mutex<(Arc<Loaded>, Arc<ClientConfig>)>,
}

impl LocalClient {
    fn config(&self) -> Arc<ClientConfig> {
        let current = self.server.get();
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        if !Arc::ptr_eq(&latest.0, &current)
            && let Ok(config) = current.stores.local_client_config(self.checks_name)
        {
            *latest = (current, Arc::new(config));
        }
        Arc::clone(&latest.1)
    }
}

impl fmt::Debug for LocalClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalClient").finish_non_exhaustive()
    }
}

impl ClientTls {
    /// Loads the stores. Without a trust store, the client trusts `SSL_CERT_FILE` or else the system's roots.
    pub fn load(settings: &TlsSettings) -> Result<Self, String> {
        let settings = settings.clone();
        Watched::load(settings.files(), move || client_config(&settings)).map(Source::Files).map(Self)
    }

    /// Like [`Self::load`], for a client of brokers. A reload that would lock it out is refused until it calls
    /// [`Self::report_failure`].
    pub(crate) fn load_for_brokers(settings: &TlsSettings) -> Result<Self, String> {
        WatchedStores::load("client".to_owned(), settings, Role::Client, |_| Ok(())).map(Source::Stores).map(Self)
    }

    /// Reports that a handshake failed for a reason that a retry does not change.
    pub(crate) fn report_failure(&self) {
        if let Some(stores) = self.stores() {
            stores.get().has_failed.store(true, Ordering::Relaxed);
        }
    }

    /// The stores, if this is a client of brokers.
    pub fn stores(&self) -> Option<&WatchedStores> {
        if let Source::Stores(stores) = &self.0 { Some(stores) } else { None }
    }

    pub(crate) fn config(&self) -> Arc<ClientConfig> {
        match &self.0 {
            Source::Files(config) => config.get(),
            Source::Stores(stores) => client_of(&stores.get()),
            Source::Local(client) => client.config(),
        }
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
