//! Shared fixtures of the node's tests: the `tidelog` binary and a scripted broker.
#![allow(dead_code, reason = "each program uses a part")]

pub(crate) mod broker_process;
pub(crate) mod cluster;
pub(crate) mod snapshot;
pub(crate) mod stored_data;
pub(crate) mod worker;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tidelog::options::Options;
use tidelog::server::{Parts, Server, start_with};
use tidelog_broker::broker::Status;
use tidelog_broker::effect::{Effects, Input};
use tidelog_protocol::kafka::{ApiKey, RequestBody, RequestHeader, Response, messages};
use tidelog_protocol::time::Now;
use tidelog_server::driver::Machine;
use tidelog_testkit::{Command, Process};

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
