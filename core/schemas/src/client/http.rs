//! The HTTP request for each query, and the meaning of its response.

use std::sync::Arc;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value as Json, json};

use super::parsing::Parsing;
use super::{Outage, Query, Refusal, Submission};
use crate::limits::SCHEMA_BYTES_MAX;
use crate::references::Reference;
use crate::rules::Rules;
use crate::schema::SchemaType;
use crate::wire::SchemaId;

/// The media type of requests and responses.
pub const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// The most that a host needs to read of a response. JSON's escapes make a schema longer.
pub const RESPONSE_BYTES_MAX: usize = 8 * SCHEMA_BYTES_MAX;
/// The most characters of a registry's message that an error quotes.
const MESSAGE_CHARS_MAX: usize = 2_000;

/// Percent-encodes a subject for a path or a query.
pub fn encoded(subject: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(subject, RESERVED).to_string()
}

/// A request to a registry. It is safe to repeat. The host adds the registry's URL, [`CONTENT_TYPE`] and the login.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Request {
    query: Arc<Query>,
    pub(super) parsing: Option<Arc<Parsing>>,
    /// Whether a refusal is believed at once.
    pub(super) is_probe: bool,
}

impl Request {
    /// Fails for a query that no URL can express.
    pub(super) fn new(query: &Query) -> Result<Self, Refusal> {
        let request = Self { query: Arc::new(query.clone()), parsing: None, is_probe: false };
        let (error_code, why) = match query {
            Query::ById { id: SchemaId::Id(..0), .. } => (40403, "ids are not negative"),
            Query::ById { .. } => return Ok(request),
            _ if query.subject().is_empty() => (40401, "the subject is empty"),
            _ => return Ok(request),
        };
        Err(Refusal { status: 404, error_code, message: format!("cannot {query}: {why}") })
    }

    pub(super) fn for_parsing(query: &Query, parsing: Parsing) -> Self {
        Self { query: Arc::new(query.clone()), parsing: Some(Arc::new(parsing)), is_probe: false }
    }

    /// Returns the response to a request that only has a large schema parsed, which may take seconds. Call it on the
    /// thread that sends requests. If the host sends this one instead, [`receive`](super::Client::receive) parses.
    pub fn run_locally(&self) -> Option<Response> {
        self.parsing.as_ref()?.result();
        Some(Response { status: 204, body: Vec::new() })
    }

    /// Returns what the request asks, which may be a reference of what the caller has asked.
    pub fn query(&self) -> &Query {
        &self.query
    }

    /// Returns `GET` or `POST`.
    pub fn method(&self) -> &'static str {
        if self.query.submission().is_some() { "POST" } else { "GET" }
    }

    /// Returns the path with its query string. It starts with `/`.
    pub fn path(&self) -> String {
        let subject = encoded(self.query.subject());
        match &*self.query {
            Query::ById { id: SchemaId::Guid(guid), .. } => format!("/schemas/guids/{guid}"),
            Query::ById { id, .. } if subject.is_empty() => format!("/schemas/ids/{id}"),
            Query::ById { id, .. } | Query::Rules { id, .. } => format!("/schemas/ids/{id}?subject={subject}"),
            Query::Version { version: None, .. } => format!("/subjects/{subject}/versions/latest"),
            Query::Version { version: Some(version), .. } => format!("/subjects/{subject}/versions/{version}"),
            Query::Referenced { version, .. } => format!("/subjects/{subject}/versions/{version}?deleted=true"),
            Query::Register(it) => format!("/subjects/{subject}/versions?normalize={}", it.normalize),
            Query::LookUp(it) => format!("/subjects/{subject}?normalize={}", it.normalize),
        }
    }

    /// Returns the body, which is empty for `GET`.
    pub fn body(&self) -> String {
        let Some(Submission { schema_type, text, references, .. }) = self.query.submission() else {
            return String::new();
        };
        let mut body = json!({ "schema": &**text });
        // Registries that have only Avro reject these members.
        if *schema_type != SchemaType::Avro {
            body["schemaType"] = schema_type.name().into();
        }
        if !references.is_empty() {
            let listed = references.iter();
            body["references"] =
                listed.map(|it| json!({ "name": it.name, "subject": it.subject, "version": it.version })).collect();
        }
        body.to_string()
    }
}

/// The response to a [`Request`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// The body.
    pub body: Vec<u8>,
}

/// A schema as the registry has returned it.
#[derive(PartialEq, Debug)]
pub(super) struct Stored {
    pub(super) id: SchemaId,
    pub(super) version: Option<i32>,
    pub(super) schema_type: SchemaType,
    pub(super) text: Arc<str>,
    /// Each subject names its context.
    pub(super) references: Vec<Reference>,
    /// `None` if the response to a registration had only the id.
    pub(super) rules: Option<Rules>,
}

impl Stored {
    pub(super) fn bytes(&self) -> usize {
        self.text.len() + self.references.iter().map(|it| it.name.len() + it.subject.len()).sum::<usize>()
    }
}

/// Returns the registry's verdict, if the result is one.
pub(super) fn interpret(query: &Query, result: Result<Response, String>) -> Result<Result<Stored, Refusal>, Outage> {
    let outage = |status, why: &str| Outage { status, is_doubt: false, message: format!("cannot {query}: {why}") };
    let Response { status, body } = result.map_err(|why| outage(None, &why))?;
    let body: Json = serde_json::from_slice(&body).unwrap_or_default();
    let reason: String =
        super::readable(body["message"].as_str().unwrap_or_default()).chars().take(MESSAGE_CHARS_MAX).collect();
    let separator = if reason.is_empty() { "" } else { ": " };
    let returned = format!("the schema registry returned HTTP {status}{separator}{}", reason.trim_end_matches('.'));
    let refusal = |error_code, why: &str| Refusal { status, error_code, message: format!("cannot {query}: {why}") };
    // Older registries do not have this path.
    let is_for_guid = matches!(query, Query::ById { id: SchemaId::Guid(_), .. });
    let hint = match (status, body["error_code"].as_i64()) {
        (200..300, _) => match stored(query, &body) {
            Some(verdict) => return Ok(verdict),
            None => " without a schema: check the registry's URL",
        },
        (401, _) => "; check the user name and the password in basic.auth.user.info",
        // A producer need not be able to read schemas.
        (403 | 405 | 501, _) if matches!(query, Query::Rules { .. }) => {
            return Ok(Err(refusal(status.into(), &returned)));
        }
        (403, _) => "; check the user's rights",
        (407 | 408 | 421 | 425 | 429 | 500.., _) => "",
        (413, code) => return Ok(Err(refusal(code.unwrap_or(413), &returned))),
        (404 | 405, Some(404 | 405)) if !is_for_guid => "; check the path of the registry's URL",
        (400.., Some(code)) if reason.is_empty() => return Ok(Err(refusal(code, &returned))),
        (400.., Some(code)) => return Ok(Err(refusal(code, &format!("{reason} (error code {code})")))),
        // A load balancer without a backend may respond with any status.
        _ => " without an error code: check the registry's URL",
    };
    Err(outage(Some(status), &format!("{returned}{hint}")))
}

/// Returns `None` if the body is not a registry's.
fn stored(query: &Query, body: &Json) -> Option<Result<Stored, Refusal>> {
    let integer = |json: &Json| i32::try_from(json.as_i64()?).ok();
    let id = match query {
        Query::ById { id, .. } | Query::Rules { id, .. } => *id,
        _ => SchemaId::Id(integer(&body["id"])?),
    };
    let version = integer(&body["version"]).filter(|version| *version > 0);
    let parent = body["subject"].as_str().filter(|subject| subject.starts_with(":.")).unwrap_or(query.subject());
    let rules = Some(Rules::parse(&body["ruleSet"]));
    if let Query::Rules { .. } = query {
        let stored =
            Stored { id, version, schema_type: SchemaType::Avro, text: "".into(), references: Vec::new(), rules };
        return (body.get("schema").or(body.get("id")).is_some()).then_some(Ok(stored));
    }
    if let Some(Submission { schema_type, text, references, .. }) = query.submission() {
        let is_whole = matches!(query, Query::LookUp(_)) || body["schema"].is_string() || body["ruleSet"].is_object();
        let rules = if is_whole { rules } else { None };
        let references = references.iter().map(|it| qualified(it.clone(), parent)).collect();
        return Some(Ok(Stored { id, version, schema_type: *schema_type, text: Arc::clone(text), references, rules }));
    }
    let text = body["schema"].as_str()?.into();
    let reference = |json: &Json| {
        let name = json["name"].as_str()?.to_owned();
        let subject = json["subject"].as_str()?.to_owned();
        Some(qualified(Reference { subject, version: integer(&json["version"])?, name }, parent))
    };
    let references = body["references"].as_array().into_iter().flatten().map(reference).collect::<Option<_>>()?;
    let Some(schema_type) = SchemaType::from_name(body["schemaType"].as_str().unwrap_or("AVRO")) else {
        let message = format!("cannot {query}: its type is not AVRO, PROTOBUF or JSON");
        return Some(Err(Refusal { status: 422, error_code: 42201, message }));
    };
    Some(Ok(Stored { id, version, schema_type, text, references, rules }))
}

/// A reference without a context is in the context of the subject that has it.
fn qualified(mut reference: Reference, parent: &str) -> Reference {
    let context = parent.strip_prefix(":.").and_then(|rest| rest.split_once(':')).map(|(context, _)| context);
    if let Some(context) = context
        && !reference.subject.starts_with(":.")
    {
        reference.subject = format!(":.{context}:{}", reference.subject);
    }
    reference
}
