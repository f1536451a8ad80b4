//! Sinks that deliver records over HTTP, either to a generic endpoint or to Elasticsearch or OpenSearch.
//!
//! The records of a partition arrive in order, or as versioned documents for which the last record wins. A record
//! counts as written only after the server has acknowledged it, and is sent again if the response is lost.

mod elasticsearch;
mod plain;
mod sink;

pub(super) use elasticsearch::Elasticsearch;
pub(super) use plain::Plain;

use std::fmt;

use bytes::Bytes;
use tidelog_spi::connector::Descriptor;
use tidelog_spi::contract::SinkRecord;
use tidelog_spi::json::base64;

use super::connector::{Connector, ConnectorTask};
use super::{Builtin, Plugin};
use crate::settings::Settings;
use crate::settings::providers::SECRET_BYTES_MIN;
use crate::time::Duration;

pub(super) const SINK: Plugin = Plugin {
    descriptor: Descriptor::sink("io.aiven.kafka.connect.http.HttpSinkConnector", &plain::KEYS),
    read: |settings| Plain::read(settings).map(sink),
};

pub(super) const ELASTICSEARCH: Plugin = Plugin {
    descriptor: Descriptor::sink("io.confluent.connect.elasticsearch.ElasticsearchSinkConnector", &elasticsearch::KEYS),
    read: |settings| Elasticsearch::read(settings).map(sink),
};

pub(super) const OPENSEARCH: Plugin = Plugin {
    descriptor: Descriptor::sink("io.aiven.kafka.connect.opensearch.OpensearchSinkConnector", &elasticsearch::KEYS),
    ..ELASTICSEARCH
};

fn sink((target, patience): (Target, RetryPolicy)) -> Builtin {
    Builtin::HttpSink { target, patience }
}

/// A configured HTTP, Elasticsearch or OpenSearch sink.
#[derive(Debug)]
pub(super) struct SinkConnector {
    pub(super) target: Target,
    pub(super) policy: RetryPolicy,
}

impl Connector for SinkConnector {
    fn descriptor(&self) -> &'static Descriptor {
        match self.target {
            Target::Plain(_) => &SINK.descriptor,
            Target::Elasticsearch(_) => &ELASTICSEARCH.descriptor,
        }
    }

    fn tasks(&self, max: u32) -> u32 {
        max
    }

    fn start(&self) -> Box<dyn ConnectorTask> {
        Box::new(sink::Sink::new(self.target.clone(), self.policy))
    }

    fn max_put_records(&self) -> usize {
        self.target.max_put_records()
    }

    fn retry_policy(&self) -> Option<RetryPolicy> {
        Some(self.policy)
    }
}

/// An HTTP request from a sink.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// The HTTP method, in upper case.
    pub method: &'static str,
    /// The absolute URL, starting with `http://` or `https://`.
    pub url: String,
    /// Headers to send in addition to the client's standard ones.
    pub headers: Vec<(String, Secret)>,
    /// The request body, which may be empty.
    pub body: Bytes,
}

/// The HTTP response to a [`Request`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Response {
    /// The HTTP status code.
    pub code: u16,
    /// The delay requested by a `Retry-After` header.
    pub pause: Option<Duration>,
    /// The response body, truncated if it is very long.
    pub body: Bytes,
}

impl Response {
    /// Hides the request's header values in an error body, because some servers echo them.
    fn redact(self, request: &Request) -> Self {
        if self.code < 300 {
            return self;
        }
        let mut text = String::from_utf8_lossy(&self.body).into_owned();
        for (_, Secret(value)) in request.headers.iter().filter(|(name, _)| name != "Content-Type") {
            // Also hide the credentials on their own, without the scheme (such as `Bearer`).
            for secret in [Some(value.as_str()), value.split_once(' ').map(|(_, rest)| rest)].into_iter().flatten() {
                if secret.len() >= SECRET_BYTES_MIN {
                    text = text.replace(secret, "[hidden]");
                }
            }
        }
        Self { body: Bytes::from(text), ..self }
    }
}

/// A blocking HTTP client, provided by the host.
pub trait HttpClient {
    /// Sends a request and waits for the complete response, within the timeouts of the connector's [`RetryPolicy`].
    ///
    /// # Errors
    ///
    /// Returns a one-line message if no response was received. The server may still have processed the request.
    fn ask(&mut self, request: &Request) -> Result<Response, String>;
}

/// A string that is hidden in `Debug` output.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// The timeouts and retry settings of an HTTP sink.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RetryPolicy {
    /// The timeout for establishing a connection.
    pub connect: Duration,
    /// The timeout for receiving a complete response.
    pub answer: Duration,
    /// The number of retries before the attempt fails and the task restarts.
    pub(super) retries: u32,
    /// The delay before the first retry. It doubles with each retry.
    pub(super) pause: Duration,
}

/// The destination of an HTTP sink.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Target {
    /// A generic endpoint that receives record values.
    Plain(Plain),
    /// An Elasticsearch or OpenSearch cluster.
    Elasticsearch(Elasticsearch),
}

/// A request built from a prefix of the pending records. Indices refer to the pending records.
#[derive(Debug, Default)]
struct PreparedRequest {
    /// The length of that prefix, including skipped and rejected records.
    covers: usize,
    /// `None` if all covered records were skipped or rejected.
    request: Option<Request>,
    /// The indices of the records in the request.
    items: Vec<usize>,
    /// The records that cannot be encoded, with the reason.
    refused: Vec<(usize, String)>,
}

/// The result of sending a record.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Status {
    /// The record was written.
    Done,
    /// The record was rejected permanently.
    Refused(String),
    /// The record was rejected permanently, and the configuration says to log and skip it.
    Ignored(String),
    /// The write failed and can be retried.
    Retry(String),
    /// No write can succeed until an operator intervenes.
    Fatal(String),
}

/// The result of a request.
#[derive(Debug)]
enum BatchStatus {
    /// One status for all records.
    All(Status),
    /// One status per record, in request order.
    Each(Vec<Status>),
}

impl Target {
    /// Builds a request of at most `max_records` records. `server` selects the node if there are several.
    fn prepare(&self, records: &[SinkRecord], max_records: usize, server: usize) -> PreparedRequest {
        match self {
            Self::Plain(plain) => plain.prepare(records, max_records),
            Self::Elasticsearch(index) => index.prepare(records, max_records, server),
        }
    }

    /// Returns the maximum number of records per `Put`.
    pub(super) fn max_put_records(&self) -> usize {
        match self {
            Self::Plain(plain) => plain.max_records().max(100),
            Self::Elasticsearch(index) => index.max_records(),
        }
    }

    /// Returns whether these records must be applied in order.
    fn keeps_order(&self, records: &[SinkRecord]) -> bool {
        match self {
            Self::Plain(_) => true,
            Self::Elasticsearch(index) => index.keeps_order(records),
        }
    }

    fn classify(&self, response: &Response) -> BatchStatus {
        match self {
            Self::Plain(_) => BatchStatus::All(status_of(response)),
            Self::Elasticsearch(index) => index.classify(response),
        }
    }
}

/// Classifies a response by its status code.
fn status_of(response: &Response) -> Status {
    let text = String::from_utf8_lossy(&response.body[..response.body.len().min(300)]).trim().to_owned();
    let text = if text.is_empty() { response.code.to_string() } else { format!("{}: {text}", response.code) };
    match response.code {
        200..300 => Status::Done,
        300..=399 => {
            Status::Fatal(format!("the server returned a redirect ({text}): configure the URL that it redirects to"))
        }
        401 | 403 | 407 => Status::Fatal(format!("the server denied access ({text}): check the credentials")),
        404 | 405 => Status::Fatal(format!("the server does not accept records at this URL ({text}): check the URL")),
        408 | 425 | 429 | 500.. => Status::Retry(format!("the server returned {text}")),
        _ => Status::Refused(format!("the server returned {text}")),
    }
}

/// Validates the URL in setting `key`.
fn url(key: &str, value: &str) -> Result<String, String> {
    let rest = value.strip_prefix("http://").or_else(|| value.strip_prefix("https://"));
    let rest =
        rest.ok_or_else(|| format!("{key}={value} is not a valid URL: it must start with http:// or https://"))?;
    let host = rest.split(['/', '?']).next().unwrap_or_default();
    if host.contains('@') {
        return Err(format!(
            "{key} must not contain a password, because URLs are not hidden: use the authentication settings instead"
        ));
    }
    if host.is_empty() || value.contains(|ch: char| ch.is_whitespace() || ch.is_control()) {
        return Err(format!("{key}={value:?} is not a valid URL: use the form http://HOST:PORT/PATH"));
    }
    Ok(value.to_owned())
}

/// Builds the header for HTTP basic authentication (RFC 7617).
fn basic(user: &str, password: &str) -> (String, Secret) {
    ("Authorization".to_owned(), Secret(format!("Basic {}", base64(format!("{user}:{password}").as_bytes()))))
}

/// Reads a positive integer setting as `usize`.
fn size(settings: &Settings, key: &str, default: usize, max: usize) -> Result<usize, String> {
    settings.number(key, default as u64, (1, max as u64)).map(|number| number as usize)
}
