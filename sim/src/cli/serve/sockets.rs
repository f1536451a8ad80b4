//! The loopback sockets of `serve`. They are non-blocking, and carry bytes without interpreting more than the
//! `client.id` of each connection's first request.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::io::FdFlags;
use rustix::net::{AddressFamily, SocketType};
use tidelog_protocol::limits::REQUEST_BYTES_MAX;
use tidelog_sim::lab::serve::Input;

/// The most bytes that are read from one connection at a time.
const READ_BYTES: usize = 256 * 1024;

/// The address of one broker.
#[derive(Debug)]
struct Port {
    address: SocketAddr,
    /// Is bound and never listens. It keeps the port while the broker is down and connections are refused.
    _reservation: Option<OwnedFd>,
    listener: Option<TcpListener>,
}

impl Port {
    /// Reserves this port, or a free one if it is 0.
    fn reserve(port: u16) -> io::Result<Self> {
        let socket = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
        rustix::io::fcntl_setfd(&socket, FdFlags::CLOEXEC)?;
        rustix::net::sockopt::set_socket_reuseaddr(&socket, true)?;
        rustix::net::bind(&socket, &SocketAddr::from((Ipv4Addr::LOCALHOST, port)))?;
        let address = SocketAddr::try_from(rustix::net::getsockname(&socket)?)?;
        Ok(Self { address, _reservation: Some(socket), listener: None })
    }
}

#[derive(Debug)]
enum State {
    /// The bytes so far do not name the client yet.
    Unnamed {
        broker: u32,
        received: BytesMut,
    },
    Open,
    /// The broker has closed the connection. The socket stays until the client closes it too, because closing it with
    /// unread bytes would discard the last responses.
    Closing,
}

#[derive(Debug)]
struct Connection {
    socket: TcpStream,
    state: State,
    unsent: BytesMut,
}

impl Connection {
    /// Reads once. Returns false if the client has closed the connection.
    fn read(&mut self, conn: u64, buffer: &mut [u8], inputs: &mut Vec<Input>) -> bool {
        let bytes = match self.socket.read(buffer) {
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => return true,
            Ok(0) | Err(_) => {
                inputs.extend(matches!(self.state, State::Open).then_some(Input::Close { conn }));
                return false;
            }
            Ok(length) => &buffer[..length],
        };
        match &mut self.state {
            State::Unnamed { broker, received } => {
                received.extend_from_slice(bytes);
                if let Some(client) = client_id(received) {
                    inputs.push(Input::Open { conn, broker: *broker, client });
                    inputs.push(Input::Bytes { conn, bytes: received.split().freeze() });
                    self.state = State::Open;
                }
            }
            State::Open => inputs.push(Input::Bytes { conn, bytes: Bytes::copy_from_slice(bytes) }),
            State::Closing => {}
        }
        true
    }

    fn write(&mut self) {
        while !self.unsent.is_empty() {
            match self.socket.write(&self.unsent) {
                Ok(length) => self.unsent.advance(length),
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => return,
                // The next read reports the closed connection.
                Err(_) => self.unsent.clear(),
            }
        }
        if matches!(self.state, State::Closing) {
            let _ = self.socket.shutdown(Shutdown::Write);
        }
    }
}

/// Returns the `client.id` of the request with which `bytes` start, or `None` if more bytes are needed. It is empty if
/// the request has none or is malformed.
fn client_id(bytes: &[u8]) -> Option<String> {
    /// The position of the client id's length, after the frame's length, API key, version and correlation id.
    const AT: usize = 12;
    let frame_bytes = u32::from_be_bytes(*bytes.first_chunk()?);
    let end = 4 + frame_bytes as usize;
    if frame_bytes > REQUEST_BYTES_MAX || end < AT + 2 {
        return Some(String::new());
    }
    match usize::try_from(i16::from_be_bytes(*bytes.get(AT..)?.first_chunk()?)) {
        Ok(length) if AT + 2 + length <= end => {
            Some(String::from_utf8_lossy(bytes.get(AT + 2..)?.get(..length)?).into())
        }
        Ok(_) | Err(_) => Some(String::new()),
    }
}

/// The listeners of all brokers and of the schema registry, and their connections.
#[derive(Debug)]
pub(super) struct Sockets {
    /// The port of the registry, if there is one, follows those of the brokers.
    ports: Vec<Port>,
    brokers: u32,
    connections: BTreeMap<u64, Connection>,
    last_conn: u64,
    buffer: Vec<u8>,
}

impl Sockets {
    /// Reserves a port for each broker and for the registry: consecutive ones from `first_port`, or any free ones.
    pub(super) fn reserve(brokers: u32, has_registry: bool, first_port: Option<u16>) -> Result<Self, String> {
        let reserve = |index: u32| {
            let port = first_port.map_or(0, |first| u32::from(first) + index);
            let reserved = u16::try_from(port).map_err(io::Error::other).and_then(Port::reserve);
            reserved.map_err(|error| format!("cannot listen on 127.0.0.1:{port}: {error}; choose another --port"))
        };
        let mut ports: Vec<Port> = (0..brokers + u32::from(has_registry)).map(reserve).collect::<Result<_, _>>()?;
        if !cfg!(target_os = "linux") {
            // On macOS, a reservation would keep the listener from binding, and would not refuse connections.
            for port in &mut ports {
                port._reservation = None;
            }
        }
        Ok(Self { ports, brokers, connections: BTreeMap::new(), last_conn: 0, buffer: vec![0; READ_BYTES] })
    }

    fn broker_ports(&self) -> &[Port] {
        &self.ports[..self.brokers as usize]
    }

    pub(super) fn registry_url(&self) -> Option<String> {
        self.ports.get(self.brokers as usize).map(|port| format!("http://{}", port.address))
    }

    /// Returns the ports of the brokers.
    pub(super) fn ports(&self) -> Vec<u16> {
        self.broker_ports().iter().map(|port| port.address.port()).collect()
    }

    /// Returns the addresses as a value of `bootstrap.servers`.
    pub(super) fn bootstrap_servers(&self) -> String {
        self.broker_ports().iter().map(|port| port.address.to_string()).collect::<Vec<_>>().join(",")
    }

    /// Listens on the port of each broker that accepts clients, and refuses connections to the others.
    pub(super) fn listen(&mut self, accepts_clients: impl Fn(u32) -> bool) -> Result<(), String> {
        for (broker, port) in (1..).zip(&mut self.ports) {
            if broker <= self.brokers && !accepts_clients(broker) {
                port.listener = None;
            } else if port.listener.is_none() {
                let listener = TcpListener::bind(port.address).and_then(|it| it.set_nonblocking(true).map(|()| it));
                port.listener = Some(listener.map_err(|error| format!("cannot listen on {}: {error}", port.address))?);
            }
        }
        Ok(())
    }

    pub(super) fn send(&mut self, conn: u64, bytes: &[u8]) {
        if let Some(connection) = self.connections.get_mut(&conn) {
            connection.unsent.extend_from_slice(bytes);
            connection.write();
        }
    }

    /// Closes a connection after its unsent bytes.
    pub(super) fn close(&mut self, conn: u64) {
        if let Some(connection) = self.connections.get_mut(&conn) {
            connection.state = State::Closing;
            connection.write();
        }
    }

    /// Waits for the sockets for up to `timeout`, and returns what the clients have done. `owner` names the process
    /// that has connected from one port to another, if `serve` has started it.
    pub(super) fn poll(
        &mut self,
        timeout: Duration,
        owner: impl FnMut(u16, u16) -> Option<String>,
    ) -> Result<Vec<Input>, String> {
        let (has_new, ready) = self.wait(timeout).map_err(|error| format!("cannot wait for the sockets: {error}"))?;
        let mut inputs = Vec::new();
        for conn in ready {
            let Some(connection) = self.connections.get_mut(&conn) else { continue };
            connection.write();
            if !connection.read(conn, &mut self.buffer, &mut inputs) {
                self.connections.remove(&conn);
            }
        }
        if has_new {
            self.accept(owner, &mut inputs).map_err(|error| format!("cannot accept a connection: {error}"))?;
        }
        Ok(inputs)
    }

    /// Returns whether a listener is ready, and the connections that are.
    fn wait(&self, timeout: Duration) -> io::Result<(bool, Vec<u64>)> {
        let listeners = self.ports.iter().filter_map(|port| port.listener.as_ref());
        let mut files: Vec<PollFd<'_>> = listeners.map(|listener| PollFd::new(listener, PollFlags::IN)).collect();
        let listening = files.len();
        for connection in self.connections.values() {
            let flags = if connection.unsent.is_empty() { PollFlags::IN } else { PollFlags::IN | PollFlags::OUT };
            files.push(PollFd::new(&connection.socket, flags));
        }
        match rustix::event::poll(&mut files, Some(&Timespec::try_from(timeout).map_err(io::Error::other)?)) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let is_ready = |file: &PollFd<'_>| !file.revents().is_empty();
        let ready = self.connections.keys().zip(&files[listening..]).filter(|(_, file)| is_ready(file));
        Ok((files[..listening].iter().any(is_ready), ready.map(|(conn, _)| *conn).collect()))
    }

    fn accept(&mut self, mut owner: impl FnMut(u16, u16) -> Option<String>, inputs: &mut Vec<Input>) -> io::Result<()> {
        for (broker, port) in (1..).zip(&self.ports) {
            let Some(listener) = &port.listener else { continue };
            let (socket, peer) = match listener.accept() {
                Ok(accepted) => accepted,
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::ConnectionAborted) => continue,
                Err(error) => return Err(error),
            };
            socket.set_nonblocking(true)?;
            socket.set_nodelay(true)?;
            self.last_conn += 1;
            let state = match owner(peer.port(), port.address.port()) {
                instance if broker > self.brokers => {
                    inputs.push(Input::OpenRegistry { conn: self.last_conn, instance });
                    State::Open
                }
                Some(client) => {
                    inputs.push(Input::Open { conn: self.last_conn, broker, client });
                    State::Open
                }
                None => State::Unnamed { broker, received: BytesMut::new() },
            };
            self.connections.insert(self.last_conn, Connection { socket, state, unsent: BytesMut::new() });
        }
        Ok(())
    }
}
