//! Turns HTTP requests into calls.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value as Json;
use tidelog_rest::service::{JSON, Request, Response};

use crate::response::{Error, Result, code, excerpt};

const INSERTS_PATH: &str = "inserts-stream";

/// A valid request.
#[derive(Clone, Debug)]
pub struct Call(pub(crate) Endpoint);

#[derive(Clone, Debug)]
pub(crate) enum Endpoint {
    Statements(Submission),
    Query(Submission, Format),
    Inserts(Format),
    /// With the patterns of the topics to delete.
    TerminateService(Vec<String>),
    Lookup(Lookup),
}

/// The endpoints that run no statement.
#[derive(Clone, Debug)]
pub(crate) enum Lookup {
    Info,
    Health,
    Metadata,
    ClusterId,
    ClusterStatus,
    CommandStatus(Option<String>),
    IsValidProperty(String),
    CloseQuery(String),
}

/// Statements, and the session to run them in.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Submission {
    #[serde(alias = "sql")]
    pub(crate) ksql: String,
    #[serde(rename = "streamsProperties")]
    streams_properties: Option<BTreeMap<String, Json>>,
    properties: Option<BTreeMap<String, Json>>,
    #[serde(rename = "sessionVariables")]
    variables: Option<BTreeMap<String, Json>>,
}

impl Submission {
    pub(crate) fn settings(&self) -> impl Iterator<Item = (&String, String)> {
        as_text(&self.streams_properties).chain(as_text(&self.properties))
    }

    pub(crate) fn variables(&self) -> impl Iterator<Item = (&String, String)> {
        as_text(&self.variables)
    }
}

fn as_text(values: &Option<BTreeMap<String, Json>>) -> impl Iterator<Item = (&String, String)> {
    let present = values.iter().flatten().filter(|(_, value)| !value.is_null());
    present.map(|(name, value)| (name, value.as_str().map_or_else(|| value.to_string(), str::to_owned)))
}

/// The layouts of a streamed response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Format {
    /// A line for the header, and one for each row.
    Delimited,
    /// The same items in one array.
    Array,
    /// An array of objects that each have a header, a row or a message.
    Messages,
    /// A line for each such object, with warnings, skipped records and progress.
    Events,
}

impl Format {
    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Self::Delimited => "application/vnd.ksqlapi.delimited.v1",
            Self::Array => JSON,
            Self::Messages => "application/vnd.ksql.v1+json",
            Self::Events => "application/vnd.tidelog.sql.v1",
        }
    }

    /// Returns the first of the `offered` formats that the header names, or else the first of all.
    fn choose(accept: &str, offered: &[Self]) -> Result<Self> {
        let mut wanted = accept.split(',').map(|item| item.split(';').next().unwrap_or_default().trim());
        let found = wanted.find_map(|wanted| offered.iter().find(|it| it.content_type().eq_ignore_ascii_case(wanted)));
        if found.is_none() && accept.contains("protobuf") {
            let error = Error::new(code::NOT_ACCEPTABLE, "Rows in Protobuf are not supported");
            return Err(error.hint("Accept application/json."));
        }
        Ok(*found.unwrap_or(&offered[0]))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CloseQuery {
    query_id: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Termination {
    delete_topic_list: Option<Vec<String>>,
}

impl Call {
    /// Returns whether the service reads the body of a request for this path itself, with
    /// [`Effect::Read`](crate::Effect::Read).
    pub fn has_streamed_body(path: &str) -> bool {
        path.trim_matches('/') == INSERTS_PATH
    }

    /// Returns the call, or the response to an invalid request.
    pub fn parse(request: &Request) -> Result<Self, Response> {
        endpoint(request).map(Self).map_err(Response::from)
    }
}

fn endpoint(request: &Request) -> Result<Endpoint> {
    use Format::{Array, Delimited, Events, Messages};
    let Request { method, body, .. } = request;
    let accept = &request.header("accept");
    let path = percent_decode_str(request.path().trim_matches('/')).decode_utf8_lossy();
    let require = |expected: &str| match method.as_str() {
        _ if method == expected => Ok(()),
        "HEAD" if expected == "GET" => Ok(()),
        _ => Err(Error::new(code::METHOD_NOT_ALLOWED, format!("/{} needs the method {expected}", excerpt(&path)))),
    };
    let query = |offered: &[Format]| Ok(Endpoint::Query(parse_json(body)?, Format::choose(accept, offered)?));
    let get = |lookup| require("GET").map(|()| Endpoint::Lookup(lookup));
    let post = |endpoint: Result<Endpoint>| require("POST").and(endpoint);
    match (&*path, path.split_once('/')) {
        ("ksql", _) => post(parse_json(body).map(Endpoint::Statements)),
        ("query", _) => post(query(&[Messages, Delimited, Events])),
        ("query-stream", _) => post(query(&[Delimited, Array, Messages, Events])),
        (INSERTS_PATH, _) => post(Format::choose(accept, &[Delimited, Array]).map(Endpoint::Inserts)),
        ("close-query", _) => {
            post(parse_json(body).map(|it: CloseQuery| Endpoint::Lookup(Lookup::CloseQuery(it.query_id))))
        }
        ("ksql/terminate", _) => post(
            parse_json(body)
                .map(|it: Termination| Endpoint::TerminateService(it.delete_topic_list.unwrap_or_default())),
        ),
        ("" | "info", _) => get(Lookup::Info),
        ("healthcheck", _) => get(Lookup::Health),
        ("v1/metadata", _) => get(Lookup::Metadata),
        ("v1/metadata/id", _) => get(Lookup::ClusterId),
        ("clusterStatus", _) => get(Lookup::ClusterStatus),
        ("status", _) => get(Lookup::CommandStatus(None)),
        (_, Some(("status", id))) => get(Lookup::CommandStatus(Some(id.to_owned()))),
        (_, Some(("is_valid_property", name))) => get(Lookup::IsValidProperty(name.to_owned())),
        _ => Err(Error::new(code::NOT_FOUND, format!("There is no endpoint /{}", excerpt(&path)))
            .hint("Send statements to /ksql, and queries to /query-stream.")),
    }
}

pub(crate) fn parse_json<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    serde_json::from_slice(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body))
        .map_err(|error| Error::bad_request(format!("Invalid JSON in the request: {}", excerpt(&error.to_string()))))
}
