//! The admin port: a minimal HTTP server for health checks and Prometheus metrics.
//!
//! [`ROUTES`] and [`METRICS`] define everything that it serves. `docs/reference/metrics.md` is generated from them.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tidelog_core::broker::{ConsumerGroups, Status};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::timeout;
use tracing::debug;

use crate::disk::Counts;
use crate::host::{TcpListener, TcpStream};
use crate::inbox::{Inbox, Message};
use crate::limits::{HEALTH_REQUEST_BYTES_MAX, HEALTH_WAIT_MAX};
use crate::net::{Acceptor, Port};

/// The response body when the driver does not return the broker's status in time.
const UNRESPONSIVE: &str = "the broker is not responding";

/// A path that the admin port serves with GET.
pub(crate) struct Route {
    pub(crate) path: &'static str,
    #[allow(dead_code, reason = "read by the test that generates the reference page")]
    pub(crate) doc: &'static str,
    handler: Handler,
}

enum Handler {
    Liveness,
    Readiness,
    Metrics,
}

pub(crate) const ROUTES: &[Route] = &[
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
];

/// A Prometheus metric.
pub(crate) struct Metric {
    pub(crate) name: &'static str,
    /// The Prometheus type: `counter` or `gauge`.
    pub(crate) kind: &'static str,
    pub(crate) help: &'static str,
    source: Source,
}

enum Source {
    /// A counter of the node, which is available even if the broker does not respond.
    Node(fn(&Counters) -> u64),
    /// A value from the broker's status.
    Groups(fn(&ConsumerGroups) -> u64),
    /// The number of consumer groups, with one sample per `state` label.
    GroupsByState,
}

pub(crate) const METRICS: &[Metric] = &[
    Metric {
        name: "tidelog_disk_syncs_total",
        kind: "counter",
        help: "Disk syncs (fsync, fdatasync, syncfs and O_DSYNC writes), including failed ones.",
        source: Source::Node(|counters| counters.disk.syncs()),
    },
    Metric {
        name: "tidelog_disk_journal_blocks_total",
        kind: "counter",
        help: "Blocks written to the journal, the broker's write-ahead log. Each block is one group commit.",
        source: Source::Node(|counters| counters.disk.journal_blocks()),
    },
    Metric {
        name: "tidelog_disk_journal_bytes_total",
        kind: "counter",
        help: "Bytes written to the journal.",
        source: Source::Node(|counters| counters.disk.journal_bytes()),
    },
    Metric {
        name: "tidelog_peers_refused_total",
        kind: "counter",
        help: "Connections to the inter-broker port that were closed after a failed handshake or an invalid message.",
        source: Source::Node(|counters| counters.peers_refused.load(Ordering::Relaxed)),
    },
    Metric {
        name: "tidelog_consumer_groups",
        kind: "gauge",
        help: "Consumer groups that this broker coordinates. The state label is Empty, PreparingRebalance, \
               CompletingRebalance or Stable; states without groups are omitted.",
        source: Source::GroupsByState,
    },
    Metric {
        name: "tidelog_consumer_group_members",
        kind: "gauge",
        help: "Members of the consumer groups that this broker coordinates.",
        source: Source::Groups(|groups| groups.members),
    },
    Metric {
        name: "tidelog_consumer_group_rebalances_total",
        kind: "counter",
        help: "Consumer group rebalances that started a new generation.",
        source: Source::Groups(|groups| groups.rebalances),
    },
    Metric {
        name: "tidelog_consumer_group_commits_total",
        kind: "counter",
        help: "Offsets committed by consumer groups, counted per partition.",
        source: Source::Groups(|groups| groups.commits),
    },
    Metric {
        name: "tidelog_consumer_group_expired_total",
        kind: "counter",
        help: "Committed offsets that were removed because they expired or their topic was deleted.",
        source: Source::Groups(|groups| groups.expired),
    },
];

/// The counters that the node maintains outside the broker.
#[derive(Clone, Debug)]
pub(crate) struct Counters {
    pub(crate) disk: Arc<Counts>,
    /// Inter-broker connections closed after a failed handshake or an invalid message.
    pub(crate) peers_refused: Arc<AtomicU64>,
}

/// Serves the admin port forever, with one request per connection and at most `connections_max` connections.
pub(crate) async fn serve(
    socket: TcpListener,
    connections_max: usize,
    inbox: Inbox,
    port: watch::Receiver<Port>,
    counters: Counters,
) {
    let slots = Arc::new(Semaphore::new(connections_max));
    let mut acceptor = Acceptor::new(socket, "health checks");
    loop {
        let slot = Arc::clone(&slots).acquire_owned().await.expect("the semaphore is never closed");
        let (stream, peer) = acceptor.accept().await;
        let (inbox, port, counters) = (inbox.clone(), port.clone(), counters.clone());
        tokio::spawn(async move {
            if let Err(error) = timeout(2 * HEALTH_WAIT_MAX, handle_request(stream, &inbox, &port, &counters)).await {
                debug!(%peer, %error, "a request to the admin port timed out");
            }
            drop(slot);
        });
    }
}

/// Requests the broker's status. Returns `None` if the driver has stopped or does not respond in time.
pub(crate) async fn status(inbox: &Inbox) -> Option<Status> {
    let (sender, receiver) = oneshot::channel();
    inbox.send(Message::Status(sender));
    timeout(HEALTH_WAIT_MAX, receiver).await.ok()?.ok()
}

/// Renders [`METRICS`] in the Prometheus text format. Omits the consumer group metrics if `groups` is `None`.
fn render_metrics(counters: &Counters, groups: Option<&ConsumerGroups>) -> String {
    let mut lines = Vec::new();
    for Metric { name, kind, help, source } in METRICS {
        let samples = match (source, groups) {
            (Source::Node(read), _) => vec![format!("{name} {}", read(counters))],
            (Source::Groups(read), Some(groups)) => vec![format!("{name} {}", read(groups))],
            (Source::GroupsByState, Some(groups)) => {
                groups.states.iter().map(|(state, count)| format!("{name}{{state=\"{state}\"}} {count}")).collect()
            }
            (Source::Groups(_) | Source::GroupsByState, None) => continue,
        };
        lines.extend([format!("# HELP {name} {help}"), format!("# TYPE {name} {kind}")]);
        lines.extend(samples);
    }
    lines.join("\n")
}

/// Succeeds if the broker is ready and the client port is open. Otherwise returns the reason.
async fn readiness(inbox: &Inbox, port: &watch::Receiver<Port>) -> Result<(), String> {
    let status = status(inbox).await.ok_or(UNRESPONSIVE)?;
    if !status.ready {
        return Err(format!("waiting for {}", status.waiting_for));
    }
    match *port.borrow() {
        Port::Open => Ok(()),
        Port::NotYetOpen => Err("waiting for the port to open".to_owned()),
        Port::Closed => Err("the node is shutting down".to_owned()),
    }
}

impl Handler {
    /// Returns the body of a 200 response, or of a 503 response as the error.
    async fn run(&self, inbox: &Inbox, port: &watch::Receiver<Port>, counters: &Counters) -> Result<String, String> {
        match self {
            Self::Liveness => status(inbox).await.map(|_| "ok".to_owned()).ok_or_else(|| UNRESPONSIVE.to_owned()),
            Self::Readiness => readiness(inbox, port).await.map(|()| "ready".to_owned()),
            Self::Metrics => {
                let groups = status(inbox).await.map(|status| status.consumer_groups);
                Ok(render_metrics(counters, groups.as_ref()))
            }
        }
    }
}

async fn handle_request(
    mut stream: TcpStream,
    inbox: &Inbox,
    port: &watch::Receiver<Port>,
    counters: &Counters,
) -> io::Result<()> {
    let mut request = Vec::new();
    while !request.windows(4).any(|window| window == b"\r\n\r\n") {
        let space = HEALTH_REQUEST_BYTES_MAX - request.len();
        let mut rest = (&mut stream).take(space as u64);
        if space == 0 || rest.read_buf(&mut request).await? == 0 {
            break;
        }
    }
    let line = request.split(|byte| *byte == b'\r').next().unwrap_or_default();
    let line = String::from_utf8_lossy(line);
    let mut words = line.split(' ');
    let (method, target) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let path = target.split('?').next().unwrap_or_default();
    let (code, text) = match ROUTES.iter().find(|route| route.path == path) {
        Some(route) if method == "GET" => match route.handler.run(inbox, port, counters).await {
            Ok(body) => ("200 OK", body),
            Err(reason) => ("503 Service Unavailable", reason),
        },
        Some(_) => ("405 Method Not Allowed", "only GET is supported".to_owned()),
        None => {
            let paths: Vec<_> = ROUTES.iter().map(|route| route.path).collect();
            ("404 Not Found", format!("unknown path; available paths: {}", paths.join(", ")))
        }
    };
    let length = text.len() + 1;
    let response = format!(
        "HTTP/1.1 {code}\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: {length}\r\n\
         Connection: close\r\n\r\n{text}\n"
    );
    stream.write_all(response.as_bytes()).await?;
    stream.shutdown().await
}
