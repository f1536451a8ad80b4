//! Sends statements to the server.

use std::io::{BufRead as _, BufReader, Read};
use std::sync::Arc;

use serde_json::Value as Json;
use tidelog_config::Secret;
use tidelog_protocol::time::Duration;
use tidelog_service::tls::ClientTls;
use tidelog_service::web::{UreqClient, json_endpoint};
use tokio::sync::mpsc;

use crate::events::{Event, Lines, warnings};
use crate::request::{Failure, Request};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than the server's own timeouts.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(600);
/// A push query has no end. [`Running::next`] notices a server that has stopped responding.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10 * 365 * 24 * 3600);
/// The server reports the progress of a query every second.
const SILENCE_MAX: std::time::Duration = std::time::Duration::from_secs(60);
/// Twice the largest row, and the largest response that is not a query's.
const LINE_BYTES_MAX: u64 = 128 * 1024 * 1024;
/// The events that wait for their reader. Then the server pauses the query.
const QUEUED_EVENTS: usize = 256;

/// A connection to one server, as one user.
#[derive(Clone)]
pub struct Client {
    url: String,
    headers: Vec<(String, Secret)>,
    statements: Arc<UreqClient>,
    queries: Arc<UreqClient>,
    bypasses_proxy: bool,
}

/// A statement that the server is running. Dropping it ends a query.
pub struct Running {
    events: mpsc::Receiver<Event>,
    has_started: bool,
}

impl Running {
    /// Returns the next event, or `None` after the last. It is cancel safe.
    pub async fn next(&mut self) -> Option<Event> {
        let limit = if self.has_started { SILENCE_MAX } else { 10 * SILENCE_MAX };
        let silent = |_| Some(Event::Failed(Failure::new("The SQL server has stopped responding.")));
        let event = tokio::time::timeout(limit, self.events.recv()).await.unwrap_or_else(silent);
        self.has_started |= matches!(event, Some(Event::Header { .. }));
        event
    }
}

impl Client {
    /// Creates a client. The URL may have a user and a password.
    pub fn new(url: &str, tls: Option<ClientTls>) -> Self {
        let (url, headers) = json_endpoint(url);
        let http = |timeout| Arc::new(UreqClient::with_optional_tls(tls.clone(), CONNECT_TIMEOUT, timeout));
        Self { url, headers, statements: http(RESPONSE_TIMEOUT), queries: http(QUERY_TIMEOUT), bypasses_proxy: false }
    }

    /// Ignores the proxy variables, for a server in this process.
    pub fn without_proxy(self) -> Self {
        Self { bypasses_proxy: true, ..self }
    }

    /// Adds a header to each request.
    pub fn with_header(mut self, name: &str, value: String) -> Self {
        self.headers.push((name.to_owned(), Secret::new(value)));
        self
    }

    /// Returns the URL without credentials.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the body of a successful response.
    fn open(&self, request: &Request) -> Result<Box<dyn Read>, Failure> {
        let (http, path, accept) = match request.has_rows {
            true => (&self.queries, "query-stream", "application/vnd.tidelog.sql.v1"),
            false => (&self.statements, "ksql", "application/json"),
        };
        let mut headers = self.headers.clone();
        headers.push(("Accept".to_owned(), Secret::new(accept.to_owned())));
        let url = format!("{}/{path}", self.url);
        let post = tidelog_rest::Request { method: "POST", url, headers, body: request.body.to_string().into() };
        let response = http.open(&post, self.bypasses_proxy).map_err(|why| unreachable(&why))?;
        if response.code == 200 {
            return Ok(response.body);
        }
        let failure = match read_json(response.body) {
            Some(error) if error["message"].is_string() => Failure::of_response(&error, request.start),
            _ => Failure::new(format!("{} returned HTTP {}. Pass the URL of a SQL server.", self.url, response.code)),
        };
        Err(Failure { status: Some(response.code), ..failure })
    }

    /// Runs a statement other than SELECT and PRINT, and returns its results. It blocks.
    pub fn execute(&self, request: &Request) -> Result<Vec<Json>, Failure> {
        match read_json(self.open(request)?) {
            Some(Json::Array(entities)) => Ok(entities),
            _ => Err(Failure::new(format!("{} did not return the results of a statement. Check the URL.", self.url))),
        }
    }

    /// Runs any statement on a thread of its own.
    pub fn start(&self, request: Request) -> Running {
        let (sender, events) = mpsc::channel(QUEUED_EVENTS);
        let client = self.clone();
        let thread_sender = sender.clone();
        let spawned = std::thread::Builder::new().name("sql-client".to_owned()).spawn(move || {
            let send = |event| thread_sender.blocking_send(event).is_ok();
            if let Err(failure) = client.run(&request, &send) {
                send(Event::Failed(failure));
            }
        });
        if let Err(error) = spawned {
            _ = sender.try_send(Event::Failed(Failure::new(format!("Cannot start a thread: {error}."))));
        }
        Running { events, has_started: false }
    }

    /// `send` returns false once the reader has gone.
    fn run(&self, request: &Request, send: &dyn Fn(Event) -> bool) -> Result<(), Failure> {
        if !request.has_rows {
            for entity in self.execute(request)? {
                let notices: Vec<Event> = warnings(&entity).collect();
                _ = [Event::Entity(entity)].into_iter().chain(notices).all(send);
            }
            return Ok(());
        }
        let mut body = BufReader::new(self.open(request)?);
        let mut lines = Lines::default();
        let mut line = String::new();
        while !lines.has_ended {
            line.clear();
            if body.by_ref().take(LINE_BYTES_MAX).read_line(&mut line).is_err() || !line.ends_with('\n') {
                return Err(Failure::new("The connection to the SQL server has closed. Run the query again."));
            }
            if !lines.read(&line, request.start)?.into_iter().all(send) {
                break;
            }
        }
        Ok(())
    }
}

fn read_json(body: Box<dyn Read>) -> Option<Json> {
    serde_json::from_reader(BufReader::new(body.take(LINE_BYTES_MAX))).ok()
}

fn unreachable(why: &str) -> Failure {
    let cause = why.to_lowercase();
    let hint = if cause.contains("certificate") {
        "--command-config takes ssl.truststore.location and ssl.keystore.location."
    } else if cause.contains("refused") {
        "Start a SQL server with `tidelog node --sql`, or pass its URL."
    } else {
        "Check the scheme, host and port of the URL. If the server has received the statement, it may have run it."
    };
    Failure::new(format!("{why}. {hint}"))
}
