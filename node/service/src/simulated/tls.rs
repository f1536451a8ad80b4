//! The TLS types on simulated machines, where every connection is plaintext.

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

#[derive(Clone, Debug)]
pub enum ServerTls {}

impl ServerTls {
    pub fn load(_: &str, settings: &tidelog_tls::TlsSettings) -> Result<Self, String> {
        ClientTls::load(settings).map(|never| match never {})
    }

    pub fn load_for_peers(
        listener: &str,
        settings: &tidelog_tls::TlsSettings,
        _: &str,
        _: super::watched::Watched<BTreeSet<String>>,
    ) -> Result<(Self, ClientTls), String> {
        Self::load(listener, settings).map(|never| match never {})
    }

    pub fn check_advertised_host(&self, _: &str) {
        match *self {}
    }

    pub fn is_reload_refused(&self) -> bool {
        match *self {}
    }

    pub fn listener(&self) -> &str {
        match *self {}
    }

    pub fn expiry(&self) -> u64 {
        match *self {}
    }

    pub async fn accept<S>(&self, _: S) -> Result<(Stream<S>, Option<String>), HandshakeError> {
        match *self {}
    }

    pub fn peer_principal<S>(&self, _: &Stream<S>) -> Result<Option<String>, HandshakeError> {
        match *self {}
    }
}

#[derive(Clone, Debug)]
pub enum ClientTls {}

impl ClientTls {
    pub fn load(_: &tidelog_tls::TlsSettings) -> Result<Self, String> {
        Err("simulated machines have no TLS".to_owned())
    }

    pub async fn connect<S>(&self, _: &str, _: S) -> Result<Stream<S>, HandshakeError> {
        match *self {}
    }
}

#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct HandshakeError(String);

impl HandshakeError {
    pub fn is_definite(&self) -> bool {
        false
    }
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> Self {
        Self(error.to_string())
    }
}

#[derive(Debug)]
pub enum Stream<S> {
    Plain(S),
}

impl<S> Stream<S> {
    pub fn get_ref(&self) -> &S {
        let Self::Plain(stream) = self;
        stream
    }

    pub fn is_tls(&self) -> bool {
        false
    }
}

impl<S: Unpin> Stream<S> {
    fn inner(self: Pin<&mut Self>) -> Pin<&mut S> {
        let Self::Plain(stream) = self.get_mut();
        Pin::new(stream)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Stream<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.inner().poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Stream<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.inner().poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.inner().poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.get_ref().is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner().poll_shutdown(cx)
    }
}
