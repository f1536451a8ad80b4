//! Shared fixtures of the node's tests: the `tidelog` binary, a minimal Kafka client and a scripted broker.
#![allow(dead_code, reason = "each program uses a part")]

pub(crate) mod broker_process;
pub(crate) mod cluster;
pub(crate) mod snapshot;
pub(crate) mod stored_data;
pub(crate) mod worker;

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use tidelog::options::Options;
use tidelog::server::{Parts, Server, start_with};
use tidelog_broker::broker::Status;
use tidelog_broker::effect::{Effects, Input};
use tidelog_protocol::kafka::{
    ApiKey, RequestBody, RequestHeader, Response, ResponseBody, decode_response, encode_request, messages,
};
use tidelog_protocol::time::Now;
use tidelog_server::driver::Machine;
use tidelog_testkit::{Command, Process, connect};

/// The binary under test.
pub(crate) const TIDELOG: &str = env!("CARGO_BIN_EXE_tidelog");
/// Keeps a node from taking the console's default port.
pub(crate) const FREE_ADMIN_PORT: &str = "--admin-listen=127.0.0.1:0";

pub(crate) fn tidelog() -> Command {
    Command::new(TIDELOG)
}

/// Returns the command for a node on free ports.
pub(crate) fn node_command(data_dir: &Path) -> Command {
    let mut command = tidelog();
    command.args(["node", "--listen=127.0.0.1:0", FREE_ADMIN_PORT, "--data-dir"]).arg(data_dir);
    command
}

/// Waits for the banner that a node prints when it is ready, and returns its first client address.
#[track_caller]
pub(crate) fn await_address(node: &mut Process) -> SocketAddr {
    let banner = node.await_stdout(" listens on ");
    banner.split([' ', ',']).find_map(|word| word.parse().ok()).expect("the banner has the address")
}

/// Makes the tests that open hundreds of files or sockets take turns, so that a limit of 1,024 is enough.
pub(crate) fn hold_many_files() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Options for a node on a free port.
pub(crate) fn options(data_dir: &Path) -> Options {
    // Test records have old timestamps, so retention must be off.
    let topics = [("retention.ms".to_owned(), "-1".to_owned())].into();
    Options { listen: "127.0.0.1:0".to_owned(), data_dir: data_dir.to_owned(), topics, ..Options::default() }
}

/// A [`Machine`] that calls a closure instead of a broker.
pub(crate) struct Script<F> {
    pub(crate) step: F,
    pub(crate) status: Status,
}

impl<F: FnMut(Input, &mut Effects) + Send + 'static> Machine for Script<F> {
    fn step(&mut self, _now: Now, input: Input, out: &mut Effects) {
        (self.step)(input, out);
    }

    fn status(&self) -> Status {
        self.status.clone()
    }

    fn accepts_clients(&self) -> bool {
        true
    }
}

/// Starts a node that runs `machine` instead of a broker.
pub(crate) fn start_machine(options: &Options, machine: impl Machine) -> Result<Server, tidelog::error::StartError> {
    start_with(options, Parts { machine: Box::new(|_, _| Box::new(machine)), ..Parts::default() })
}

/// Starts a node that runs `step` instead of a broker. Waits until the client port is open or the node has stopped.
pub(crate) fn scripted(options: &Options, step: impl FnMut(Input, &mut Effects) + Send + 'static) -> Server {
    let status = Status::default();
    let server = start_machine(options, Script { step, status }).expect("start the node");
    server.wait_open();
    server
}

/// A blocking client that sends exactly the requests that a test specifies.
pub(crate) struct Client {
    pub(crate) stream: TcpStream,
    next: i32,
}

impl Client {
    pub(crate) fn connect(address: SocketAddr) -> Self {
        Self::try_connect(address).expect("connect to the node")
    }

    pub(crate) fn try_connect(address: SocketAddr) -> io::Result<Self> {
        Ok(Self { stream: connect(address)?, next: 1 })
    }

    /// Sends a request without waiting for the response.
    pub(crate) fn send(&mut self, api_version: i16, body: &RequestBody) -> RequestHeader {
        let (header, bytes) = self.encode(api_version, body);
        self.stream.write_all(&bytes).expect("send the request");
        header
    }

    /// Encodes a request with the next correlation id.
    pub(crate) fn encode(&mut self, api_version: i16, body: &RequestBody) -> (RequestHeader, Vec<u8>) {
        let header = RequestHeader {
            api_key: body.api_key(),
            api_version,
            correlation_id: self.next,
            client_id: Some("test".to_owned()),
        };
        self.next += 1;
        let bytes = encode_request(&header, body).concat();
        (header, bytes)
    }

    /// Reads the next response, which must belong to the request `to`.
    pub(crate) fn receive(&mut self, to: &RequestHeader) -> ResponseBody {
        let frame = self.frame().expect("read the response");
        let response = decode_response(frame, to.api_key, to.api_version).expect("decode the response");
        assert_eq!(response.correlation_id, to.correlation_id, "responses arrive in request order");
        response.body
    }

    /// Sends a request and waits for the response.
    pub(crate) fn call(&mut self, api_version: i16, body: &RequestBody) -> ResponseBody {
        let header = self.send(api_version, body);
        self.receive(&header)
    }

    /// Like [`Self::call`], but returns an error if the node closes the connection.
    pub(crate) fn try_call(&mut self, api_version: i16, body: &RequestBody) -> io::Result<ResponseBody> {
        let (header, bytes) = self.encode(api_version, body);
        self.stream.write_all(&bytes)?;
        let response = decode_response(self.frame()?, header.api_key, header.api_version).expect("decode the response");
        Ok(response.body)
    }

    fn frame(&mut self) -> io::Result<Bytes> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut frame)?;
        Ok(Bytes::from(frame))
    }

    /// Waits for the connection to close, and asserts that no more data arrives.
    pub(crate) fn expect_end(&mut self) {
        let mut rest = Vec::new();
        match self.stream.read_to_end(&mut rest) {
            Ok(_) => assert_eq!(rest, b"", "unexpected bytes after the last response"),
            Err(error) => assert_eq!(error.kind(), io::ErrorKind::ConnectionReset),
        }
    }
}

/// An ApiVersions request, the smallest request there is.
pub(crate) fn api_versions() -> RequestBody {
    RequestBody::ApiVersions(messages::ApiVersionsRequest::default())
}

/// A successful ApiVersions response.
pub(crate) fn api_versions_response(header: &RequestHeader) -> Response {
    assert_eq!(header.api_key, ApiKey::ApiVersions);
    let none = tidelog_protocol::kafka::ErrorCode::None;
    let body = tidelog_protocol::kafka::api_versions_response(header.api_version, none);
    Response::to(header, body)
}
