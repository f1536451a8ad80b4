//! The admin port: health checks and Prometheus metrics.
//!
//! [`ROUTES`] defines what it serves itself. `docs/reference/metrics.md` lists them. The routes are open to all
//! clients, whatever their headers, but a node that restricts its clients shows names in `/metrics` only after a login.
//! Any other request goes to the web console, if the node has one.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use tidelog_service::debug;
use tidelog_service::http::{self, Guard, HttpServer, Method, Request, Response, StatusCode};
use tidelog_service::metrics::scrape_body;
use tokio::sync::watch;

use crate::host::{TcpListener, run_blocking};
use crate::inbox::{Inbox, Message};
use crate::metrics::Scraper;
use crate::net::{Acceptor, Port};
use crate::tls::{HttpHandshaker, ServerTls};

/// The response body when the driver does not respond in time.
const UNRESPONSIVE: &str = "the broker is not responding";

/// Decides whether the sender of a request may see the series with names.
pub type ScrapeLogin = Box<dyn Fn(&Request) -> Pin<Box<dyn Future<Output = bool> + Send>> + Send + Sync>;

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
    Members,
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
    Route {
        path: "/metrics",
        doc: "Returns the metrics in the Prometheus text format. On a secured broker, series with names need a login.",
        handler: Handler::Metrics,
    },
    Route {
        path: "/peers",
        doc: "Lists the open connections to and from other brokers, and whether each uses TLS.",
        handler: Handler::Peers,
    },
    Route {
        path: "/members",
        doc: "Lists the node IDs of the cluster's members, one on each line. Returns 503 while this node has no metadata.",
        handler: Handler::Members,
    },
];

/// Serves the admin port forever with `handler`.
pub(crate) async fn serve(socket: TcpListener, tls: Option<ServerTls>, connections_max: usize, handler: http::Handler) {
    let server = HttpServer {
        handshaker: HttpHandshaker::new(tls),
        connections_max,
        is_probe: Some(|path| ROUTES.iter().any(|route| route.path == path)),
        handler,
        log_failure: |peer, error| debug!(%peer, %error, "a request to the admin port failed"),
    };
    server.serve(Acceptor::new(socket, "health checks")).await;
}

/// The state that the admin port of a running broker reads.
pub(crate) struct Admin {
    pub(crate) inbox: Inbox,
    pub(crate) port: watch::Receiver<Port>,
    pub(crate) scraper: Scraper,
    pub(crate) console: Arc<OnceLock<http::Handler>>,
    pub(crate) guard: Guard,
    /// `None` if names need no login. Until it is set, no scrape has names.
    pub(crate) scrape_login: Option<Arc<OnceLock<ScrapeLogin>>>,
}

impl Admin {
    pub(crate) fn into_handler(self) -> http::Handler {
        let admin = Arc::new(self);
        Box::new(move |request| Box::pin(Arc::clone(&admin).respond(request)))
    }

    async fn respond(self: Arc<Self>, request: Request) -> Response {
        match (ROUTES.iter().find(|route| route.path == request.head.uri.path()), self.console.get()) {
            (Some(route), _) if request.head.method == Method::GET => match self.run(&route.handler, request).await {
                Ok(body) => Response::text(StatusCode::OK, body),
                Err(reason) => Response::text(StatusCode::SERVICE_UNAVAILABLE, reason),
            },
            (Some(_), _) => Response::text(StatusCode::METHOD_NOT_ALLOWED, "only GET is supported"),
            (None, Some(console)) => console(request).await,
            (None, None) => match self.guard.admit(|name| request.header(name)) {
                Ok(()) => {
                    let paths = ROUTES.iter().map(|route| route.path).collect::<Vec<_>>().join(", ");
                    Response::text(StatusCode::NOT_FOUND, format!("unknown path; available paths: {paths}"))
                }
                Err(refusal) => Response::text(refusal.status(), refusal),
            },
        }
    }

    /// Returns the body of a 200 response, or of a 503 response as the error. Each wait for the driver has a timeout.
    async fn run(&self, handler: &Handler, request: Request) -> Result<String, String> {
        match handler {
            Handler::Liveness => Ok(self.inbox.query(Message::Ping).await.map(|()| "ok").ok_or(UNRESPONSIVE)?.into()),
            Handler::Readiness => self.readiness().await,
            Handler::Peers => Ok(self.scraper.counters.peers.describe()),
            Handler::Members => {
                let members = self.inbox.query(Message::Members).await.ok_or(UNRESPONSIVE)?;
                let ids = members.ok_or("waiting for the cluster's metadata")?.into_iter().map(|node| node.to_string());
                Ok(ids.collect::<Vec<_>>().join("\n"))
            }
            Handler::Metrics => {
                let (all, shows_names) = tokio::join!(self.scraper.scrape(), self.shows_names(request));
                Ok(run_blocking(move || scrape_body(&all, shows_names).trim_end().to_owned()).await)
            }
        }
    }

    async fn shows_names(&self, request: Request) -> bool {
        let Some(login) = &self.scrape_login else { return true };
        let Some(login) = login.get() else { return false };
        let verdict = login(&request);
        verdict.await
    }

    /// Succeeds if the broker is ready and the client port is open. Otherwise returns the reason.
    async fn readiness(&self) -> Result<String, String> {
        if let Some(reason) = self.inbox.query(Message::WaitingFor).await.ok_or(UNRESPONSIVE)? {
            return Err(format!("waiting for {reason}"));
        }
        match *self.port.borrow() {
            Port::Open => Ok("ready".to_owned()),
            Port::NotYetOpen => Err("waiting for the port to open".to_owned()),
            Port::Closed => Err("the node is shutting down".to_owned()),
        }
    }
}
