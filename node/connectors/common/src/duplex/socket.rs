//! Opens a TCP or TLS connection, and splits it so that a blocked write does not delay reads.

use std::fmt;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use rustls::ClientConnection;
use rustls::pki_types::ServerName;
use tidelog_sdk::{Error, Result};

use super::lock;
use crate::tls::{self, TlsSettings};

/// The most plaintext in one TLS record.
const TLS_RECORD_BYTES: usize = 16 * 1024;
/// How often a waiting read checks its timeout, which may change during the wait.
const READ_TICK: Duration = Duration::from_secs(1);

/// The address of a server.
#[derive(Clone)]
pub struct Endpoint {
    /// A name or an IP address, without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
    /// The TLS settings, or `None` for plaintext.
    pub tls: Option<TlsSettings>,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// A connection that one thread reads and another one writes.
pub(super) struct Socket {
    pub(super) tcp: TcpStream,
    /// Never locked during a wait for the network.
    tls: Option<Mutex<ClientConnection>>,
    pub(super) read_timeout: Mutex<Duration>,
    /// When a large write has last advanced. Small ones prove nothing, because the buffer takes them for a long time.
    last_progress: Mutex<Instant>,
}

impl Socket {
    pub(super) fn connect(endpoint: &Endpoint, timeout: Duration) -> Result<Self> {
        let mut tcp = connect_tcp(endpoint, timeout).map_err(|error| classify(&error).context("cannot connect"))?;
        let mut tls = None;
        if let Some(settings) = &endpoint.tls {
            let name = ServerName::try_from(endpoint.host.clone()).map_err(Error::config)?;
            let mut session = ClientConnection::new(tls::client(settings)?, name).map_err(Error::config)?;
            while session.is_handshaking() {
                session.complete_io(&mut tcp).map_err(|error| classify(&error).context("the TLS handshake failed"))?;
            }
            tls = Some(Mutex::new(session));
        }
        tcp.set_read_timeout(Some(READ_TICK))?;
        // A server may stop reading for as long as it sends keep-alives. The read timeout ends a write to a dead one.
        tcp.set_write_timeout(None)?;
        Ok(Self { tcp, tls, read_timeout: Mutex::new(timeout), last_progress: Mutex::new(Instant::now()) })
    }

    pub(super) fn write_all(&self, bytes: &[u8]) -> io::Result<()> {
        for piece in bytes.chunks(TLS_RECORD_BYTES) {
            self.write_piece(piece)?;
            if piece.len() == TLS_RECORD_BYTES {
                *lock(&self.last_progress) = Instant::now();
            }
        }
        Ok(())
    }

    fn write_piece(&self, piece: &[u8]) -> io::Result<()> {
        let Some(tls) = &self.tls else { return (&self.tcp).write_all(piece) };
        let mut encrypted = Vec::new();
        let mut session = lock(tls);
        session.writer().write_all(piece)?;
        while session.wants_write() {
            session.write_tls(&mut encrypted)?;
        }
        drop(session);
        (&self.tcp).write_all(&encrypted)
    }

    pub(super) fn stalled_for(&self, start: Instant) -> Duration {
        start.max(*lock(&self.last_progress)).elapsed()
    }

    fn wait_until_readable(&self) -> io::Result<()> {
        let start = Instant::now();
        loop {
            match self.tcp.peek(&mut [0]) {
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                result => return result.map(drop),
            }
            let timeout = *lock(&self.read_timeout);
            if self.stalled_for(start) >= timeout {
                return Err(io::Error::other(format!("the server has sent nothing for {timeout:?}")));
            }
        }
    }
}

impl Read for &Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &self.tls else {
            self.wait_until_readable()?;
            return (&self.tcp).read(buffer);
        };
        loop {
            match lock(tls).reader().read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }
            self.wait_until_readable()?;
            let mut session = lock(tls);
            session.read_tls(&mut &self.tcp)?;
            session.process_new_packets().map_err(io::Error::other)?;
        }
    }
}

fn connect_tcp(endpoint: &Endpoint, timeout: Duration) -> io::Result<TcpStream> {
    let mut result = Err(io::Error::other("the host name has no address"));
    for address in (endpoint.host.as_str(), endpoint.port).to_socket_addrs()? {
        result = result.or_else(|_| TcpStream::connect_timeout(&address, timeout));
    }
    let tcp = result?;
    tcp.set_nodelay(true)?;
    tidelog_http::limit_unsent_bytes(&tcp);
    tcp.set_read_timeout(Some(timeout))?;
    tcp.set_write_timeout(Some(timeout))?;
    Ok(tcp)
}

/// Treats every I/O error as an outage, except for a server certificate that the config does not accept.
pub(super) fn classify(error: &io::Error) -> Error {
    match (error.kind(), error.get_ref().and_then(|cause| cause.downcast_ref())) {
        (_, Some(rustls::Error::InvalidCertificate(_))) => Error::config(error),
        (ErrorKind::UnexpectedEof, _) => Error::retriable("the server closed the connection"),
        (ErrorKind::WouldBlock, _) => Error::retriable("the server did not respond in time"),
        _ => Error::retriable(error),
    }
}
