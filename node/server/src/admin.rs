//! The admin port: a minimal HTTP server for health checks and Prometheus metrics.
//!
//! [`ROUTES`] defines what it serves itself. `docs/reference/metrics.md` lists them. The routes are open to all
//! clients, whatever their headers. Any other request goes to the web console, if the node has one.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tidelog_service::debug;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::host::{TcpListener, TcpStream};
use crate::http_guard::{Guard, RESPONSE_HEADERS};
use crate::inbox::{Inbox, Message};
use crate::limits::HEALTH_REQUEST_BYTES_MAX;
use crate::metrics::Scraper;
use crate::net::{Acceptor, Port, PortSlots};
use crate::tls::{HttpHandshaker, ServerTls, Stream};

/// The response body when the driver does not respond in time.
const UNRESPONSIVE: &str = "the broker is not responding";

/// How long a client may take to send its request, and separately to read the response.
const TRANSFER_MAX: Duration = Duration::from_secs(4);

/// Takes over a connection whose request is for none of the [`ROUTES`], with the bytes that have been read. It gives
/// the connection back if it has too many.
pub(crate) type Fallback = Box<dyn Fn(Stream<TcpStream>, &[u8]) -> Option<Stream<TcpStream>> + Send + Sync>;

/// A path that the admin port serves with GET.
pub struct Route {
    pub path: &'static str,
    #[allow(dead_code, reason = "read by the test that generates the reference page")]
    pub doc: &'static str,
    handler: Handler,
}

enum Handler {
    Liveness,
    Readiness,
    Metrics,
    Peers,
}

pub const ROUTES: &[Route] = &[
    Route {
        path: "/livez",
        doc: "Liveness check. Returns 200 if the broker's event loop responds in time, otherwise 503.",
        handler: Handler::Liveness,
    },
    Route {
        path: "/readyz",
        doc: "Readiness check. Returns 200 once the broker accepts clients, all of its partitions have a leader, and \
              its replicas have caught up since it started. Otherwise returns 503 with the reason in the body.",
        handler: Handler::Readiness,
    },
    Route { path: "/metrics", doc: "Returns the metrics in the Prometheus text format.", handler: Handler::Metrics },
    Route {
        path: "/peers",
        doc: "Lists the open connections to and from other brokers, and whether each uses TLS.",
        handler: Handler::Peers,
    },
];

/// Serves the admin port forever, with one request per connection and at most `connections_max` connections.
pub(crate) async fn serve(
    socket: TcpListener,
    tls: Option<ServerTls>,
    connections_max: usize,
    inbox: Inbox,
    port: watch::Receiver<Port>,
    scraper: Scraper,
    fallback: Arc<OnceLock<Fallback>>,
) {
    let (scraper, handshaker) = (Arc::new(scraper), Arc::new(HttpHandshaker::new(tls)));
    let guard = Arc::new(Guard::new(socket.local_addr().ok(), Vec::new(), Vec::new()));
    let mut slots = PortSlots::new(connections_max);
    let mut acceptor = Acceptor::new(socket, "health checks");
    loop {
        let (stream, peer) = acceptor.accept().await;
        let slot = slots.take(peer.ip()).await;
        let (guard, inbox, port, scraper) = (Arc::clone(&guard), inbox.clone(), port.clone(), Arc::clone(&scraper));
        let (fallback, handshaker) = (Arc::clone(&fallback), Arc::clone(&handshaker));
        tokio::spawn(async move {
            let receive = async {
                let mut stream = handshaker.accept(stream, peer).await?;
                let request =
                    timeout(TRANSFER_MAX, read_request(&mut stream)).await.unwrap_or_else(|late| Err(late.into()));
                let request = request.inspect_err(|error| debug!(%peer, %error, "the admin port received no request"));
                Some((stream, request.ok()?))
            };
            let Some((slot, (stream, request))) = slot.handshake(receive).await else { return };
            if let Err(error) = handle_request(stream, &request, &guard, &inbox, &port, &scraper, &fallback).await {
                debug!(%peer, %error, "a request to the admin port failed");
            }
            drop(slot);
        });
    }
}

/// Succeeds if the broker is ready and the client port is open. Otherwise returns the reason.
async fn readiness(inbox: &Inbox, port: &watch::Receiver<Port>) -> Result<(), String> {
    if let Some(reason) = inbox.query(Message::WaitingFor).await.ok_or(UNRESPONSIVE)? {
        return Err(format!("waiting for {reason}"));
    }
    match *port.borrow() {
        Port::Open => Ok(()),
        Port::NotYetOpen => Err("waiting for the port to open".to_owned()),
        Port::Closed => Err("the node is shutting down".to_owned()),
    }
}

impl Handler {
    /// Returns the body of a 200 response, or of a 503 response as the error.
    async fn run(&self, inbox: &Inbox, port: &watch::Receiver<Port>, scraper: &Scraper) -> Result<String, String> {
        match self {
            Self::Liveness => {
                inbox.query(Message::Ping).await.map(|()| "ok".to_owned()).ok_or_else(|| UNRESPONSIVE.to_owned())
            }
            Self::Readiness => readiness(inbox, port).await.map(|()| "ready".to_owned()),
            Self::Peers => Ok(scraper.counters.peers.describe()),
            Self::Metrics => Ok(scraper.scrape().await.trim_end().to_owned()),
        }
    }
}

/// Reads the head of a request, or as much of it as the size limit allows.
async fn read_request(stream: &mut Stream<TcpStream>) -> io::Result<Vec<u8>> {
    let mut request = Vec::new();
    while !request.windows(4).any(|window| window == b"\r\n\r\n") {
        let space = HEALTH_REQUEST_BYTES_MAX - request.len();
        if space == 0 || stream.take(space as u64).read_buf(&mut request).await? == 0 {
            break;
        }
    }
    Ok(request)
}

/// Returns the value of a header in the head of a request.
fn header<'a>(request: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let lines = request.split(|byte| *byte == b'\n').skip(1).map(<[u8]>::trim_ascii);
    lines.take_while(|line| !line.is_empty()).find_map(|line| {
        let (found, rest) = line.split_at_checked(name.len())?;
        rest.strip_prefix(b":").filter(|_| found.eq_ignore_ascii_case(name.as_bytes()))
    })
}

/// Serves one request. Writing has a timeout, and each handler limits its own wait for the driver.
async fn handle_request(
    mut stream: Stream<TcpStream>,
    request: &[u8],
    guard: &Guard,
    inbox: &Inbox,
    port: &watch::Receiver<Port>,
    scraper: &Scraper,
    fallback: &OnceLock<Fallback>,
) -> io::Result<()> {
    let line = request.split(|byte| *byte == b'\r').next().unwrap_or_default();
    let line = String::from_utf8_lossy(line);
    let mut words = line.split(' ');
    let (method, target) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let path = target.split('?').next().unwrap_or_default();
    let (code, text) = match (ROUTES.iter().find(|route| route.path == path), fallback.get()) {
        (Some(route), _) if method == "GET" => match route.handler.run(inbox, port, scraper).await {
            Ok(body) => ("200 OK", body),
            Err(reason) => ("503 Service Unavailable", reason),
        },
        (Some(_), _) => ("405 Method Not Allowed", "only GET is supported".to_owned()),
        (None, Some(fallback)) => {
            let Some(refused) = fallback(stream, request) else { return Ok(()) };
            stream = refused;
            ("503 Service Unavailable", "the console has too many open requests; try again".to_owned())
        }
        (None, None) => match guard.admit(|name| header(request, name)) {
            Ok(()) => {
                let paths: Vec<_> = ROUTES.iter().map(|route| route.path).collect();
                ("404 Not Found", format!("unknown path; available paths: {}", paths.join(", ")))
            }
            Err(refusal) => ("403 Forbidden", refusal.to_string()),
        },
    };
    let length = text.len() + 1;
    let headers = RESPONSE_HEADERS.map(|(name, value)| format!("{name}: {value}\r\n")).concat();
    let response = format!(
        "HTTP/1.1 {code}\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: {length}\r\n\
         {headers}Connection: close\r\n\r\n{text}\n"
    );
    timeout(TRANSFER_MAX, stream.write_all(response.as_bytes())).await??;
    timeout(TRANSFER_MAX, stream.shutdown()).await?
}
