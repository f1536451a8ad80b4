//! A connection to one receiver.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use tidelog_connectors_common::{status, tls};
use tidelog_http::progress::{self, Watch};
use tidelog_sdk::{Error, Result};
use tidelog_spi::json::base64;

use super::config::{Address, SinkConfig};
use crate::framing::Framer;
use crate::handshake::{self, CONTROL_BYTES_MAX, Helo, Security};
use crate::msgpack::Reader;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A write reports its progress after so many bytes.
const PIECE_BYTES: usize = 64 * 1024;

trait Stream: Read + Write {}
impl<S: Read + Write> Stream for S {}

pub(super) struct Connection {
    stream: BufReader<Box<dyn Stream>>,
    /// Whether the receiver accepts more than one message on a connection.
    pub(super) is_reusable: bool,
}

/// Returns a chunk id or a salt.
pub(super) fn random_text() -> Result<String> {
    Ok(base64(&handshake::random().map_err(Error::retriable)?))
}

impl Connection {
    pub(super) fn open(address: &Address, config: &SinkConfig) -> Result<Self> {
        let socket = connect(address, config.timeout).map_err(classify)?;
        let stream: Box<dyn Stream> = match &config.tls {
            Some(settings) => {
                let name = ServerName::try_from(address.host.clone()).map_err(Error::config)?;
                Box::new(StreamOwned::new(
                    ClientConnection::new(tls::client(settings)?, name).map_err(Error::config)?,
                    socket,
                ))
            }
            None => Box::new(socket),
        };
        let mut connection = Self { stream: BufReader::new(stream), is_reusable: true };
        if let Some(security) = &config.security {
            connection.authenticate(security).map_err(|error| error.context("the shared-key handshake failed"))?;
        }
        Ok(connection)
    }

    fn authenticate(&mut self, security: &Security) -> Result<()> {
        let helo = Helo::parse(&self.read()?).ok_or_else(|| Error::config("the server did not start with HELO"))?;
        self.is_reusable = helo.keepalive;
        let salt = random_text()?;
        self.write(&security.ping(&helo, &salt))?;
        security.check_pong(&helo, &salt, &self.read()?).map_err(Error::config)
    }

    /// Succeeds only if the receiver acknowledges the chunk `id`.
    pub(super) fn send(&mut self, message: &[u8], id: &str) -> Result<()> {
        self.write(message)?;
        let response = self.read().map_err(|error| error.context("no acknowledgement"))?;
        if Reader(&response).field("ack").and_then(|mut ack| ack.bytes()) == Some(id.as_bytes()) {
            Ok(())
        } else if Helo::parse(&response).is_some() {
            Err(Error::config("the server requires a handshake: set fluentd.shared.key"))
        } else {
            Err(Error::retriable("the response does not acknowledge the chunk"))
        }
    }

    fn write(&mut self, message: &[u8]) -> Result<()> {
        let stream = self.stream.get_mut();
        let _watch = Watch::start(Box::new(status::restart_call_timeout));
        for piece in message.chunks(PIECE_BYTES) {
            stream.write_all(piece).map_err(classify)?;
            progress::report();
        }
        stream.flush().map_err(classify)
    }

    fn read(&mut self) -> Result<Vec<u8>> {
        let (mut framer, mut message) = (Framer::new(CONTROL_BYTES_MAX), Vec::new());
        while !framer.is_complete() {
            let available = self.stream.fill_buf().map_err(classify)?;
            if available.is_empty() {
                return Err(classify(ErrorKind::UnexpectedEof.into()));
            }
            let used = framer.advance(available).map_err(Error::retriable)?;
            message.extend_from_slice(&available[..used]);
            self.stream.consume(used);
        }
        Ok(message)
    }
}

fn connect(address: &Address, timeout: Duration) -> io::Result<TcpStream> {
    let mut result = Err(ErrorKind::AddrNotAvailable.into());
    for candidate in (address.host.as_str(), address.port).to_socket_addrs()? {
        result = result.or_else(|_| TcpStream::connect_timeout(&candidate, CONNECT_TIMEOUT));
    }
    let socket = result?;
    socket.set_nodelay(true)?;
    tidelog_http::limit_unsent_bytes(&socket);
    socket.set_read_timeout(Some(timeout))?;
    socket.set_write_timeout(Some(timeout))?;
    Ok(socket)
}

fn classify(error: io::Error) -> Error {
    match error.kind() {
        ErrorKind::InvalidData => Error::config(format!("TLS failed: {error}")),
        ErrorKind::UnexpectedEof => Error::retriable("the server closed the connection"),
        ErrorKind::WouldBlock | ErrorKind::TimedOut => Error::retriable("the server did not respond in time"),
        _ => Error::retriable(error),
    }
}
