//! Opens a TCP connection and negotiates TLS.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};

use bytes::BytesMut;
use postgres_protocol::message::frontend;
use ring::digest;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use tidelog_connectors_common::tls::{self, TlsSettings, Verification};

use crate::error::{Error, Result};
use crate::options::{Options, SslMode};

pub(crate) enum Socket {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Socket {
    pub(crate) fn open(options: &Options, requests_tls: bool) -> Result<Self> {
        let host = options.host.trim_matches(['[', ']']);
        let mut tcp = connect(host, options).map_err(|error| Error::retriable(format!("cannot connect: {error}")))?;
        if !requests_tls {
            return Ok(Self::Plain(tcp));
        }
        // Read one byte only, so that no unencrypted input is taken for a part of the TLS session.
        let (mut request, mut response) = (BytesMut::new(), [0]);
        frontend::ssl_request(&mut request);
        tcp.write_all(&request).and_then(|()| tcp.read_exact(&mut response)).map_err(failure)?;
        match (response, options.ssl_mode) {
            ([b'S'], _) => {
                let config = tls::client(&tls_settings(options)).map_err(Error::config)?;
                let name = ServerName::try_from(host.to_owned()).map_err(Error::config)?;
                let mut session = ClientConnection::new(config, name).map_err(Error::config)?;
                session.complete_io(&mut tcp).map_err(failure)?;
                Ok(Self::Tls(Box::new(StreamOwned::new(session, tcp))))
            }
            ([b'N'], SslMode::Allow | SslMode::Prefer) => Ok(Self::Plain(tcp)),
            ([b'N'], _) => Err(Error::config("the server does not offer TLS: set ssl=on there, or change sslmode")),
            _ => Err(Error::malformed()),
        }
    }

    /// Returns the channel binding `tls-server-end-point` (RFC 5929, section 4.1), if the session has one.
    pub(crate) fn certificate_hash(&self) -> Option<Vec<u8>> {
        let Self::Tls(tls) = self else { return None };
        let certificate = tls.conn.peer_certificates()?.first()?;
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
        // RSA and ECDSA, each with the hash of the certificate's signature. SHA-256 replaces MD5 and SHA-1.
        let algorithm = match parsed.signature_algorithm.algorithm.to_id_string().as_str() {
            "1.2.840.113549.1.1.4" | "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" => &digest::SHA256,
            "1.2.840.113549.1.1.11" | "1.2.840.10045.4.3.2" => &digest::SHA256,
            "1.2.840.113549.1.1.12" | "1.2.840.10045.4.3.3" => &digest::SHA384,
            "1.2.840.113549.1.1.13" | "1.2.840.10045.4.3.4" => &digest::SHA512,
            _ => return None,
        };
        Some(digest::digest(algorithm, certificate).as_ref().to_vec())
    }

    pub(crate) fn tcp(&self) -> &TcpStream {
        match self {
            Self::Plain(tcp) => tcp,
            Self::Tls(tls) => &tls.sock,
        }
    }

    pub(crate) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(tcp) => tcp.read(buffer),
            Self::Tls(tls) => tls.read(buffer),
        }
    }

    pub(crate) fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Plain(tcp) => tcp.write_all(bytes),
            Self::Tls(tls) => tls.write_all(bytes).and_then(|()| tls.flush()),
        }
    }
}

fn connect(host: &str, options: &Options) -> io::Result<TcpStream> {
    let mut result = Err(io::Error::other("the host has no address"));
    for address in (host, options.port).to_socket_addrs()? {
        result = result.or_else(|_| TcpStream::connect_timeout(&address, options.connect_timeout));
    }
    let tcp = result?;
    tcp.set_nodelay(true)?;
    tcp.set_read_timeout(Some(options.connect_timeout))?;
    tcp.set_write_timeout(Some(options.timeout))?;
    Ok(tcp)
}

fn tls_settings(options: &Options) -> TlsSettings {
    let root = options.ssl_root_cert.as_ref();
    let mut settings = root.map(|file| TlsSettings::trusting("sslrootcert", file.into())).unwrap_or_default();
    settings.verification = match (options.ssl_mode, root) {
        (SslMode::VerifyFull, _) => Verification::ChainAndName,
        (SslMode::VerifyCa, _) | (SslMode::Require, Some(_)) => Verification::Chain,
        _ => Verification::None,
    };
    let chain = options.ssl_cert.as_deref().map(|file| ("sslcert", file));
    match options.ssl_key.as_deref().map(|file| ("sslkey", file)).or(chain) {
        Some(key) => settings.with_key(key, chain, options.ssl_password.as_deref()),
        None => settings,
    }
}

/// Describes an error of a read or a write.
pub(crate) fn failure(error: io::Error) -> Error {
    match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => Error::retriable("the server did not respond in time"),
        ErrorKind::UnexpectedEof => Error::retriable("the server closed the connection"),
        ErrorKind::InvalidData => Error::config(format!("TLS failed: {error}")),
        _ => Error::retriable(format!("the connection failed: {error}")),
    }
}
