//! Turns HTTP requests into calls.

use percent_encoding::percent_decode_str;
use tidelog_client::OffsetSpec;
use tidelog_rest::service::{Request, Response};

use crate::consumer::request::{self, Action, Options, check_name};
use crate::format::Format;
use crate::metadata::Query;
use crate::produce::Batch;
use crate::response::{Error, code, error_response, quote};
use crate::settings::RECORDS_MAX;
use crate::splitter::Splitter;

/// The most records in one call of a stream.
const STREAM_RECORDS_MAX: usize = 1_000;

#[derive(Clone, Debug)]
pub(crate) enum Endpoint {
    Query(Query),
    Produce(Batch),
    CreateInstance { group: String, options: Options, origin: String },
    Instance { group: String, name: String, action: Action },
}

/// A valid request.
#[derive(Clone, Debug)]
pub struct Call(pub(crate) Endpoint);

impl Call {
    /// Parses a request, or returns the response to an invalid one. `origin` is the URL under which the caller reaches
    /// this proxy, without a final slash.
    pub fn parse(request: &Request, origin: &str) -> Result<Self, Response> {
        let segments = segments(request.path())?;
        let path: Vec<&str> = segments.iter().map(String::as_str).collect();
        if let Some(endpoint) = route(request, origin, &request.method, &path)? {
            return Ok(Self(endpoint));
        }
        let bodiless = Request::new(&request.method, &request.target, "");
        let is_known =
            ["GET", "POST", "DELETE"].iter().any(|method| !matches!(route(&bodiless, origin, method, &path), Ok(None)));
        Err(match path.first() {
            _ if is_known => error_response(code::METHOD_NOT_ALLOWED, "HTTP 405 Method Not Allowed"),
            Some(&"v3") => {
                error_response(code::NOT_FOUND, "HTTP 404 Not Found: API v3 only lists clusters and produces.")
            }
            _ => error_response(code::NOT_FOUND, "HTTP 404 Not Found"),
        })
    }

    /// Returns whether the response holds records, so that the host must report it if the caller does not get them.
    pub fn is_fetch(&self) -> bool {
        self.fetched_instance().is_some()
    }

    /// Returns the group and the name of the consumer instance, if the call is a fetch.
    pub fn fetched_instance(&self) -> Option<[&str; 2]> {
        let Endpoint::Instance { group, name, action: Action::Fetch(_) } = &self.0 else { return None };
        Some([group, name])
    }
}

fn segments(path: &str) -> Result<Vec<String>, Error> {
    let decode = |segment| match percent_decode_str(segment).decode_utf8() {
        Ok(text) => Ok(text.into_owned()),
        Err(_) => Err(Error::new(code::BAD_REQUEST, "The path is not UTF-8.")),
    };
    let mut segments = path.split('/').filter(|it| !it.is_empty()).map(decode).collect::<Result<Vec<_>, _>>()?;
    // Confluent's brokers and its cloud serve API v3 under this prefix.
    if matches!(&segments[..], [first, second, ..] if first == "kafka" && second == "v3") {
        segments.remove(0);
    }
    Ok(segments)
}

fn route(request: &Request, origin: &str, method: &str, path: &[&str]) -> Result<Option<Endpoint>, Error> {
    let index = |text: &str| {
        text.parse().map_err(|_| Error::new(code::PARTITION_NOT_FOUND, format!("Partition {} not found.", quote(text))))
    };
    let clusters_url = || format!("{origin}/v3/clusters");
    let query = match (if method == "HEAD" { "GET" } else { method }, path) {
        ("GET" | "POST", []) => Query::Root,
        ("GET", ["brokers"]) => Query::Brokers,
        ("GET", ["topics"]) => Query::Topics,
        ("GET", ["topics", topic]) => Query::Topic((*topic).to_owned()),
        ("GET", ["topics", topic, "partitions"]) => Query::Partitions((*topic).to_owned()),
        ("GET", ["topics", topic, "partitions", text]) => Query::Partition((*topic).to_owned(), index(text)?),
        ("GET", ["topics", topic, "partitions", text, "offsets"]) => Query::Offsets((*topic).to_owned(), index(text)?),
        ("GET", ["v3", "clusters"]) => Query::Clusters(clusters_url(), None),
        ("GET", ["v3", "clusters", id]) => Query::Clusters(clusters_url(), Some((*id).to_owned())),
        ("POST", ["topics", topic]) => return produce(request, topic, None).map(Some),
        ("POST", ["topics", topic, "partitions", text]) => {
            return produce(request, topic, Some(index(text)?)).map(Some);
        }
        ("POST", ["v3", "clusters", cluster_id, "topics", topic, "records"]) => {
            let mut stream = RecordStream::new(cluster_id, topic, RECORDS_MAX);
            stream.push(&request.body);
            stream.end(None);
            let mut batch = stream.next_batch().ok_or_else(|| Error::invalid("The request has no records."))?;
            if !stream.is_over() && stream.next_batch().is_some() {
                batch
                    .push(Err(Error::new(code::TOO_LARGE, "The remaining records were not read: there are too many.")));
            }
            return Ok(Some(Endpoint::Produce(batch)));
        }
        ("POST", ["consumers", group]) => {
            check_name("group", group)?;
            let options = request::options(&request.body)?;
            return Ok(Some(Endpoint::CreateInstance {
                group: (*group).to_owned(),
                options,
                origin: origin.to_owned(),
            }));
        }
        (_, ["consumers", group, "instances", name, rest @ ..]) => {
            let endpoint = |action| Endpoint::Instance { group: (*group).to_owned(), name: (*name).to_owned(), action };
            return Ok(action(request, method, rest)?.map(endpoint));
        }
        _ => return Ok(None),
    };
    Ok(Some(Endpoint::Query(query)))
}

fn produce(request: &Request, topic: &str, partition: Option<i32>) -> Result<Endpoint, Error> {
    let content_type = request.header("content-type");
    let Some(format) = Format::from_media_type(&content_type) else {
        let message = format!(
            "HTTP 415 Unsupported Media Type {}: use application/vnd.kafka.FORMAT.v2+json, where FORMAT is json, \
             binary, avro, protobuf or jsonschema.",
            quote(&content_type)
        );
        return Err(Error::new(code::UNSUPPORTED_TYPE, message));
    };
    Batch::v2(topic, partition, format, &request.body).map(Endpoint::Produce)
}

fn action(request: &Request, method: &str, path: &[&str]) -> Result<Option<Action>, Error> {
    let body = &request.body;
    Ok(Some(match (method, path) {
        ("DELETE", []) => Action::Delete,
        ("POST", ["subscription"]) => request::subscription(body)?,
        ("GET", ["subscription"]) => Action::GetSubscription,
        ("DELETE", ["subscription"]) => Action::Subscribe([].into()),
        ("POST", ["assignments"]) => Action::Assign(request::partitions(body)?),
        ("GET", ["assignments"]) => Action::GetAssignment,
        ("POST", ["positions"]) => request::seek(body)?,
        ("POST", ["positions", "beginning"]) => request::seek_to(body, OffsetSpec::Earliest)?,
        ("POST", ["positions", "end"]) => request::seek_to(body, OffsetSpec::Latest)?,
        ("GET", ["records"]) => request::fetch(request.query(), &request.header("accept"))?,
        ("POST", ["offsets"]) => request::commit(body)?,
        ("GET", ["offsets"]) => Action::GetOffsets(request::queried_partitions(body)?),
        _ => return Ok(None),
    }))
}

/// Turns the body of a produce request of API v3 into calls while it arrives.
///
/// The host runs one call at a time, so that the records keep their order. The bodies of the responses together form
/// the response to the request, which has status 200.
#[derive(Debug)]
pub struct RecordStream {
    /// Has no records.
    template: Batch,
    records_max: usize,
    splitter: Splitter,
    has_ended: bool,
    failure: Option<Error>,
    is_over: bool,
}

impl RecordStream {
    /// Returns a stream if the request is one that may have an endless body.
    pub fn open(method: &str, path: &str) -> Option<Self> {
        let segments = if method == "POST" { segments(path).ok()? } else { return None };
        match segments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["v3", "clusters", cluster_id, "topics", topic, "records"] => {
                Some(Self::new(cluster_id, topic, STREAM_RECORDS_MAX))
            }
            _ => None,
        }
    }

    fn new(cluster_id: &str, topic: &str, records_max: usize) -> Self {
        let template = Batch::v3(cluster_id, topic);
        Self { template, records_max, splitter: Splitter::default(), has_ended: false, failure: None, is_over: false }
    }

    /// Adds a part of the body.
    pub fn push(&mut self, chunk: &[u8]) {
        self.splitter.push(chunk);
    }

    /// Marks the end of the body. `failure` is the reason that the rest could not be read.
    pub fn end(&mut self, failure: Option<&str>) {
        self.has_ended = true;
        self.failure = failure.map(|why| Error::new(code::BAD_REQUEST, format!("Cannot read the body: {why}.")));
    }

    /// Returns whether the stream takes more of the body.
    pub fn is_open(&self) -> bool {
        !self.has_ended && !self.is_over
    }

    /// Returns whether there will be no further call.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Returns the size of the body that is in no call yet.
    pub fn buffered_bytes(&self) -> usize {
        self.splitter.buffered_bytes()
    }

    /// Returns a call for the records that are complete, if there are any.
    pub fn next_call(&mut self) -> Option<Call> {
        self.next_batch().map(|batch| Call(Endpoint::Produce(batch)))
    }

    fn next_batch(&mut self) -> Option<Batch> {
        let mut batch = self.template.clone();
        while !self.is_over && batch.record_count() < self.records_max {
            let failure = match self.splitter.next_object() {
                Ok(Some(object)) => {
                    batch.push(Ok(object));
                    continue;
                }
                Ok(None) if !self.has_ended => break,
                Ok(None) if self.buffered_bytes() == 0 || self.failure.is_some() => self.failure.take(),
                Ok(None) => Some(Error::new(code::BAD_REQUEST, "Invalid JSON: the body ends within a record.")),
                Err(error) => Some(error),
            };
            self.is_over = true;
            failure.into_iter().for_each(|error| batch.push(Err(error)));
        }
        (batch.record_count() > 0).then_some(batch)
    }
}
