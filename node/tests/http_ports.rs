//! Idle and slow clients of an HTTP port use only its share of the open files, and keep no other client out.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};

use tidelog_testkit::{Command, Process, Scratch, connect, eventually, exchange, free_address};

use crate::common::TIDELOG;

/// The connections of the REST port under a limit of 256 open files. The admin port has half as many more.
const SHARE: usize = 16;
const SLOW_BODY: &str = "POST /connectors HTTP/1.1\r\nContent-Length: 2\r\n\r\n{";
const STALLED_REQUESTS: [&str; 4] = ["", "GET / HTTP/1.1\r\nHost:", SLOW_BODY, "GET /metrics HTTP/1.1\r\n\r\n"];

/// Returns a command that runs under a limit of 256 open files.
fn tidelog(scratch: &Scratch, arguments: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -n 256 && exec \"$@\"", "sh", TIDELOG]);
    command.args(arguments.split(' ')).current_dir(scratch.path());
    command
}

/// A broker with a console and a Connect worker.
struct Node {
    _process: Process,
    scratch: Scratch,
    broker: SocketAddr,
    admin: SocketAddr,
    rest: SocketAddr,
}

impl Node {
    fn start() -> Self {
        let scratch = Scratch::new();
        let [broker, admin, rest] = [(); 3].map(|()| free_address());
        fs::write(scratch.join("worker.properties"), format!("listeners=http://{rest}")).unwrap();
        let arguments = format!("node --listen={broker} --admin-listen={admin} --connect worker.properties");
        let mut process = tidelog(&scratch, &arguments).spawn();
        process.await_stdout("Ctrl-C");
        Self { _process: process, scratch, broker, admin, rest }
    }

    fn assert_produces(&self) {
        let output = tidelog(&self.scratch, &format!("produce t -b {}", self.broker)).input("one\n").output();
        assert!(output.status.success(), "{output:?}");
    }
}

fn get(address: SocketAddr, path: &str) -> Result<(), String> {
    let response = exchange(address, &format!("GET {path} HTTP/1.1\r\nConnection: close\r\n\r\n")).unwrap();
    if response.starts_with("HTTP/1.1 200") { Ok(()) } else { Err(response) }
}

/// Opens more connections than the port may hold, and sends `request` on each.
fn flood(address: SocketAddr, request: &str) -> Vec<TcpStream> {
    let open = |_| {
        let mut stream = connect(address).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        stream
    };
    (0..4 * SHARE).map(open).collect()
}

/// Counts the connections that the server has not closed.
fn count_open(streams: &[TcpStream]) -> usize {
    let is_open = |mut stream: &TcpStream| {
        stream.set_nonblocking(true).unwrap();
        stream.read_to_end(&mut Vec::new()).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    };
    streams.iter().filter(|stream| is_open(stream)).count()
}

#[test]
fn stalled_clients_keep_nobody_from_the_rest_port_the_admin_port_or_the_broker() {
    let node = Node::start();
    for (address, path, share) in [(node.rest, "/connectors", SHARE), (node.admin, "/peers", SHARE * 3 / 2)] {
        for request in STALLED_REQUESTS {
            let stalled = flood(address, request);
            // The server accepts this connection after all the others.
            get(address, path).unwrap();
            assert!(count_open(&stalled) <= share, "{path}, {request:?}");
            eventually(|| get(node.admin, "/livez"));
            if request == SLOW_BODY {
                node.assert_produces();
            }
        }
    }
}

#[test]
fn slow_forms_give_way_to_other_console_requests() {
    let node = Node::start();
    let hold = |()| {
        let mut stream = connect(node.admin).unwrap();
        stream.write_all(b"POST / HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\n").unwrap();
        let mut response = *b"HTTP/1.1 ... Continue\r\n\r\n";
        stream.read_exact(&mut response).unwrap();
        assert!(response.starts_with(b"HTTP/1.1 100"));
        stream
    };
    let [oldest, _others @ ..] = [(); SHARE / 2].map(hold);
    eventually(|| get(node.admin, "/assets/logo.svg"));
    // A form that times out gets an error page, and one that is evicted gets no response.
    assert_eq!(std::io::read_to_string(oldest).unwrap(), "");
}

#[test]
fn silent_clients_keep_nobody_from_a_separate_worker_with_tls() {
    let node = Node::start();
    let scratch = &node.scratch;
    assert!(tidelog(scratch, "cert --dir . broker").output().status.success());
    let rest = free_address();
    let settings = format!(
        "bootstrap.servers={}\nlisteners=https://{rest}\nlisteners.https.ssl.keystore.location=broker.pem\n\
         offset.storage.file.filename=offsets",
        node.broker
    );
    fs::write(scratch.join("separate.properties"), settings).unwrap();
    let mut worker = tidelog(scratch, "connect standalone separate.properties").spawn();
    worker.await_stderr("the REST API is listening");
    let stalled = flood(rest, "");
    let mut list = tidelog(scratch, &format!("connector list --url=https://{rest}"));
    let output = list.env("SSL_CERT_FILE", "ca.crt").output();
    assert!(output.status.success(), "{output:?}");
    assert!(count_open(&stalled) <= SHARE);
}
