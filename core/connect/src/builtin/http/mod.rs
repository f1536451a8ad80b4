//! Records out over HTTP: to any server that takes them, or into an index of Elasticsearch or OpenSearch.
//!
//! Promises that records of a partition arrive in their order, or as documents of which the last record counts, and that each has been answered
//! before it counts as written. One whose answer was lost is sent again.

mod elasticsearch;
mod plain;
mod sink;

pub(super) use elasticsearch::Elasticsearch;
pub(super) use plain::Plain;
pub(super) use sink::Sink;

use std::fmt;

use bytes::Bytes;
use tidelog_spi::contract::SinkRecord;
use tidelog_spi::json::base64;

use super::{Builtin, Plugin};
use crate::settings::Settings;
use crate::settings::providers::SECRET_BYTES_MIN;
use crate::time::Duration;

/// Records to a server.
pub(super) const SINK: Plugin = Plugin {
    class: "io.aiven.kafka.connect.http.HttpSinkConnector",
    is_sink: true,
    keys: &plain::KEYS,
    read: |settings| Plain::read(settings).map(sink),
};

/// Records into an index.
pub(super) const ELASTICSEARCH: Plugin = Plugin {
    class: "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector",
    is_sink: true,
    keys: &elasticsearch::KEYS,
    read: |settings| Elasticsearch::read(settings).map(sink),
};

/// The same, by its other name.
pub(super) const OPENSEARCH: Plugin =
    Plugin { class: "io.aiven.kafka.connect.opensearch.OpensearchSinkConnector", ..ELASTICSEARCH };

fn sink((target, patience): (Target, Patience)) -> Builtin {
    Builtin::HttpSink { target, patience }
}

/// What a server is asked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// In capitals.
    pub method: &'static str,
    /// From `http://` or `https://` on.
    pub url: String,
    /// Besides those that every request has.
    pub headers: Vec<(String, Secret)>,
    /// Empty where the method has none.
    pub body: Bytes,
}

/// What it answers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Response {
    /// The status code.
    pub code: u16,
    /// How long it asks to be left alone, if it does (`Retry-After`).
    pub pause: Option<Duration>,
    /// The body, cut off where it is very long.
    pub body: Bytes,
}

impl Response {
    /// The same without the headers of the request, which some servers repeat when they refuse it.
    fn discreet(self, request: &Request) -> Self {
        if self.code < 300 {
            return self;
        }
        let mut said = String::from_utf8_lossy(&self.body).into_owned();
        for (_, Secret(value)) in request.headers.iter().filter(|(name, _)| name != "Content-Type") {
            // Behind the kind of the credentials, too.
            for secret in [Some(value.as_str()), value.split_once(' ').map(|(_, rest)| rest)].into_iter().flatten() {
                if secret.len() >= SECRET_BYTES_MIN {
                    said = said.replace(secret, "[hidden]");
                }
            }
        }
        Self { body: Bytes::from(said), ..self }
    }
}

/// Servers, as a host reaches them.
pub trait Web {
    /// Asks, and waits for the whole answer, but no longer than it was told when it was made. Without one, gives a sentence that says why: the server
    /// may have done what it was asked, or not.
    fn ask(&mut self, request: &Request) -> Result<Response, String>;
}

/// A text that stands in no log.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// How long servers may take, and how often they are asked again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Patience {
    /// For a connection.
    pub connect: Duration,
    /// For a whole answer.
    pub answer: Duration,
    /// So often a request is repeated before its attempt is over, which is followed by another.
    pub(super) retries: u32,
    /// The pause before the first time; each next one is twice as long.
    pub(super) pause: Duration,
}

/// Where records go.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Target {
    /// A server that takes what stands in them.
    Plain(Plain),
    /// An index.
    Elasticsearch(Elasticsearch),
}

/// What is sent of records that stand in a row.
#[derive(Debug, Default)]
struct Letter {
    /// How many of them are done with this.
    covers: usize,
    /// None if there is nothing to send of them.
    request: Option<Request>,
    /// Which of them the request is about.
    items: Vec<usize>,
    /// Those that cannot be sent, and why.
    refused: Vec<(usize, String)>,
}

/// What became of a record, or of all in a request.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Fate {
    /// It is written.
    Done,
    /// It is refused, for this reason, and will always be.
    Refused(String),
    /// The same, which nobody minds, but people are told.
    Ignored(String),
    /// It is not, and may be if it is sent again.
    Again(String),
    /// None will be, until somebody changes something.
    Never(String),
}

/// What an answer says.
#[derive(Debug)]
enum Answer {
    /// The same of all.
    All(Fate),
    /// Of each in its turn.
    Each(Vec<Fate>),
}

impl Target {
    /// At most so many records as one request, to one of its servers.
    fn letter(&self, records: &[SinkRecord], most: usize, server: usize) -> Letter {
        match self {
            Self::Plain(plain) => plain.letter(records, most),
            Self::Elasticsearch(index) => index.letter(records, most, server),
        }
    }

    /// How many records are put at a time.
    pub(super) fn portion(&self) -> usize {
        match self {
            Self::Plain(plain) => plain.most().max(100),
            Self::Elasticsearch(index) => index.most(),
        }
    }

    /// Whether none of these may come before one that stands in front of it.
    fn keeps_order(&self, records: &[SinkRecord]) -> bool {
        match self {
            Self::Plain(_) => true,
            Self::Elasticsearch(index) => index.keeps_order(records),
        }
    }

    fn judge(&self, response: &Response) -> Answer {
        match self {
            Self::Plain(_) => Answer::All(fate(response)),
            Self::Elasticsearch(index) => index.judge(response),
        }
    }
}

/// What a status code says of all that was asked.
fn fate(response: &Response) -> Fate {
    let said = String::from_utf8_lossy(&response.body[..response.body.len().min(300)]).trim().to_owned();
    let said = if said.is_empty() { response.code.to_string() } else { format!("{}: {said}", response.code) };
    match response.code {
        200..300 => Fate::Done,
        300..=399 => Fate::Never(format!("the server sends elsewhere ({said}): name the address that it means")),
        401 | 403 | 407 => Fate::Never(format!("the server wants other credentials ({said})")),
        404 | 405 => Fate::Never(format!("the server has nothing at this address that takes records ({said})")),
        408 | 425 | 429 | 500.. => Fate::Again(format!("the server answered {said}")),
        _ => Fate::Refused(format!("the server answered {said}")),
    }
}

/// An address of a server.
fn url(key: &str, value: &str) -> Result<String, String> {
    let rest = value.strip_prefix("http://").or_else(|| value.strip_prefix("https://"));
    let rest = rest.ok_or_else(|| format!("{key}={value} is no address: begin it with http:// or https://"))?;
    let host = rest.split(['/', '?']).next().unwrap_or_default();
    if host.contains('@') {
        return Err(format!("{key} has a password that everybody can read: there are keys for it"));
    }
    if host.is_empty() || value.contains(|letter: char| letter.is_whitespace() || letter.is_control()) {
        return Err(format!("{key}={value:?} is no address: write it as http://HOST:PORT/PATH"));
    }
    Ok(value.to_owned())
}

/// The header that a user and a password make (RFC 7617).
fn basic(user: &str, password: &str) -> (String, Secret) {
    ("Authorization".to_owned(), Secret(format!("Basic {}", base64(format!("{user}:{password}").as_bytes()))))
}

/// A whole number from a setting, as a size.
fn size(settings: &Settings, key: &str, default: usize, most: usize) -> Result<usize, String> {
    settings.number(key, default as u64, (1, most as u64)).map(|number| number as usize)
}
