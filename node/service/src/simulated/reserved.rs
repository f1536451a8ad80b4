//! The client port of a simulated machine. No other process competes for it, so it is only bound when listening starts.

use std::io;
use std::net::SocketAddr;

use super::{TcpListener, TcpStream};

/// A port that is not yet listening. Connections to it are refused.
#[derive(Debug)]
pub struct Reserved(SocketAddr);

impl Reserved {
    /// Panics if the port is 0.
    pub fn bind(address: SocketAddr) -> Self {
        assert_ne!(address.port(), 0, "a simulated node needs an explicit port");
        Self(address)
    }

    /// Starts listening.
    pub async fn listen(self) -> io::Result<TcpListener> {
        TcpListener::bind(self.0).await
    }
}

/// Closes a listening socket. Its backlog is empty, because a simulated task accepts connections without delay.
pub fn close(socket: TcpListener) -> Vec<(TcpStream, SocketAddr)> {
    drop(socket);
    Vec::new()
}
