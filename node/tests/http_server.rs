//! The HTTP server that all ports share, with a scripted handler.

use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tidelog_service::http::{Connection, Handler, HttpServer, Request, Response, StatusCode};
use tidelog_service::net::Acceptor;
use tidelog_service::tls::HttpHandshaker;
use tidelog_testkit::{connect, exchange, wait_until};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;

const ECHO: &str = "POST /echo HTTP/1.1\r\nConnection: close\r\nContent-Length: 4\r\n\r\nwave";

struct Port {
    address: SocketAddr,
    /// The connection of each request.
    connections: Arc<Mutex<Vec<Connection>>>,
    _runtime: Runtime,
}

async fn respond(mut request: Request) -> Response {
    match request.head.uri.path() {
        "/never" => std::future::pending().await,
        "/endless" => {
            let (sender, chunks) = mpsc::channel(1);
            tokio::spawn(async move { while sender.send(Ok(Bytes::from_static(&[0; 65_536]))).await.is_ok() {} });
            Response::new(StatusCode::OK).stream("text/plain", chunks)
        }
        "/large" => Response::new(StatusCode::OK).body("text/plain", vec![0; 64 << 20]),
        _ => match request.read_body(4).await {
            Ok(body) => Response::new(StatusCode::OK).body("text/plain", body),
            Err(error) => Response::text(StatusCode::BAD_REQUEST, error),
        },
    }
}

impl Port {
    fn start(connections_max: usize, is_probe: Option<fn(&str) -> bool>) -> Self {
        let runtime = Runtime::new().unwrap();
        let socket = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let address = socket.local_addr().unwrap();
        let connections = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&connections);
        let handler: Handler = Box::new(move |request| {
            seen.lock().unwrap().push(request.connection.clone());
            Box::pin(respond(request))
        });
        let handshaker = HttpHandshaker::new(None);
        let server = HttpServer { handshaker, connections_max, is_probe, handler, log_failure: |_, _| {} };
        runtime.spawn(server.serve(Acceptor::new(socket, "test")));
        Self { address, connections, _runtime: runtime }
    }

    fn send(&self, request: &str) -> std::net::TcpStream {
        let mut stream = connect(self.address).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        stream
    }

    fn first_connection(&self) -> Connection {
        wait_until(|| !self.connections.lock().unwrap().is_empty());
        self.connections.lock().unwrap()[0].clone()
    }
}

#[test]
fn port_with_its_own_thread_responds_while_its_service_is_busy_and_closes_with_it() {
    let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    socket.set_nonblocking(true).unwrap();
    let address = socket.local_addr().unwrap();
    let handler: Handler = Box::new(|request| Box::pin(respond(request)));
    let handshaker = HttpHandshaker::new(None);
    let server = HttpServer { handshaker, connections_max: 2, is_probe: None, handler, log_failure: |_, _| {} };
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let mut idle = connect(address).unwrap();
    runtime.block_on(async {
        tokio::select! {
            biased;
            result = server.serve_on_own_thread(socket, "test", false) => panic!("{result:?}"),
            // Like a long step, this blocks the service's only thread.
            response = async { exchange(address, ECHO) } => assert!(response.unwrap().ends_with("wave")),
        }
    });
    assert_eq!(idle.read(&mut [0]).unwrap(), 0);
}

#[test]
fn clients_that_stop_sending_or_reading_are_evicted_and_a_running_handler_is_not() {
    for stalled in [
        "",
        "GET / HTTP/1.1\r\nHost:",
        "POST / HTTP/1.1\r\nContent-Length: 4\r\n\r\nwa",
        "GET /endless HTTP/1.1\r\n\r\n",
        "GET /large HTTP/1.1\r\n\r\n",
    ] {
        let port = Port::start(2, None);
        let _working = port.send("GET /never HTTP/1.1\r\n\r\n");
        let working = port.first_connection();
        // Timeouts alone would not close this many before the last request gives up.
        let _stalled = [stalled; 3].map(|request| port.send(request));
        assert!(exchange(port.address, ECHO).unwrap().ends_with("wave"), "{stalled}");
        assert!(!working.is_closed() && !working.evict_if_stalled(Duration::ZERO), "{stalled}");
    }
}

#[test]
fn connection_is_kept_alive_unless_the_port_is_full() {
    let requests = format!("GET / HTTP/1.1\r\n\r\n{ECHO}");
    let responses = |capacity| {
        let port = Port::start(capacity, None);
        exchange(port.address, &requests).unwrap().matches("200 OK").count()
    };
    assert_eq!([2, 1].map(responses), [2, 1]);
}

#[test]
fn handler_is_dropped_when_its_client_disconnects() {
    let port = Port::start(2, Some(|_| false));
    let client = port.send("GET /never HTTP/1.1\r\n\r\n");
    let connection = port.first_connection();
    drop(client);
    wait_until(|| connection.is_closed());
}

#[test]
fn download_that_is_not_read_counts_as_stalled() {
    let port = Port::start(2, None);
    let _client = port.send("GET /endless HTTP/1.1\r\n\r\n");
    let connection = port.first_connection();
    wait_until(|| connection.evict_if_stalled(Duration::from_millis(100)));
    wait_until(|| connection.is_closed());
}

#[test]
fn body_above_the_limit_is_refused() {
    let port = Port::start(2, None);
    let response = exchange(port.address, &(ECHO.replace('4', "5") + "s")).unwrap();
    assert!(response.ends_with("length limit exceeded\n"), "{response}");
}

#[test]
fn unfinished_head_times_out() {
    let port = Port::start(2, Some(|_| true));
    assert_eq!(port.send("GET / HTTP/1.1\r\nHost:").read(&mut [0]).unwrap(), 0);
}

#[test]
fn hand_written_probes_are_served() {
    let port = Port::start(2, Some(|path| path == "/probe"));
    for request in ["GET /probe", "GET /probe\r\n\r\n", "GET /probe?a HTTP/1.0\n", "GET /probe HTTP/1.1\r\nodd\r\n\r\n"]
    {
        let stream = port.send(request);
        // Fails if the server has already responded and closed the connection.
        let _ = stream.shutdown(std::net::Shutdown::Write);
        let response = io::read_to_string(stream).unwrap();
        assert!(response.starts_with("HTTP/1.1 200 OK\r\n"), "{request:?}: {response}");
        assert!(response.contains("Connection: close\r\n"), "{request:?}: {response}");
    }
}
