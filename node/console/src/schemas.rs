//! Reads the schema registry whose schemas the console shows, and decodes records with them.
//!
//! A registry shows every schema to each of its users, so all sessions share one cache.

use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::Value as Json;
use tidelog_client::Consumed;
use tidelog_schemas::client::{Client, Expiry, Miss, Part, Query, Registered, Response};
use tidelog_schemas::wire::{Frame, SchemaId};
use tidelog_schemas::{JsonStyle, SchemaType};
use tidelog_service::http::StatusCode;
use tidelog_service::registry_client::RegistryHttp;

use super::problem::Problem;
use crate::host::run_blocking;

/// After a failure, schemas that are not in the cache are not requested for this long, so that a page waits only once.
const OUTAGE_PAUSE: Duration = Duration::from_secs(2);

/// The response to a GET request.
pub type PendingResponse = Pin<Box<dyn Future<Output = Result<Response, String>>>>;

/// A way to send GET requests to a registry.
pub struct Registry(Box<dyn Fn(String) -> PendingResponse + Send>);

impl Registry {
    /// The registry at `--schema-registry-url`.
    pub fn remote(http: RegistryHttp) -> Self {
        let http = Arc::new(http);
        Self::local(move |path| {
            let http = Arc::clone(&http);
            Box::pin(run_blocking(move || http.exchange("GET", &path, String::new(), None)))
        })
    }

    /// The registry in this process. `get` takes a path with its query.
    pub fn local(get: impl Fn(String) -> PendingResponse + Send + 'static) -> Self {
        Self(Box::new(get))
    }
}

/// A key or value that was written with a schema.
pub(crate) struct Content {
    pub(crate) id: SchemaId,
    pub(crate) schema_type: SchemaType,
    pub(crate) json: String,
}

/// The result of looking for a schema id in a key or value.
#[derive(Default)]
pub(crate) enum Decoding {
    /// It has none, or was not looked at.
    #[default]
    Raw,
    Decoded(Content),
    /// The schema does not exist, or the bytes do not match it.
    Invalid(String),
    /// The registry has given no answer.
    Unavailable(Problem),
}

pub(crate) struct Schemas {
    registry: Registry,
    client: RefCell<Client>,
    created: Instant,
    last_outage: RefCell<Option<(Instant, Problem)>>,
}

fn unavailable(why: impl std::fmt::Display) -> Problem {
    Problem::unavailable(format!("The schema registry is not available: {why}."))
}

impl Schemas {
    pub(super) fn new(registry: Registry) -> Self {
        let mut expiry = Expiry::default();
        // A form uses the version that is the latest when it is submitted.
        expiry.latest_ms = Some(0);
        expiry.version_ms = Some(1_000);
        Self { registry, client: Client::new(expiry).into(), created: Instant::now(), last_outage: RefCell::default() }
    }

    fn now_ms(&self) -> u64 {
        self.created.elapsed().as_millis() as u64
    }

    /// Returns the body of a successful response.
    pub(crate) async fn read(&self, path: String) -> Result<Json, Problem> {
        let Response { status, body } = (self.registry.0)(path).await.map_err(unavailable)?;
        let Ok(body) = serde_json::from_slice::<Json>(&body) else {
            return Err(unavailable(format_args!("it returned HTTP {status} without JSON")));
        };
        let message = body["message"].as_str().unwrap_or_default().trim_end_matches('.');
        match status {
            200..300 => Ok(body),
            404 => Err(Problem::not_found(format!("{message}."))),
            401 | 403 => Err(unavailable("it requires a login, so put one into --schema-registry-url")),
            _ => Err(unavailable(format_args!("it returned HTTP {status}: {message}"))),
        }
    }

    /// Returns a parsed schema. The problem has the status 503 if the registry has given no answer.
    pub(crate) async fn get(&self, query: &Query) -> Result<Arc<Registered>, Problem> {
        let started_ms = self.now_ms();
        loop {
            let result = self.client.borrow_mut().get(query, started_ms);
            let request = match result {
                Ok(registered) => return Ok(registered),
                Err(Miss::Send(request)) => request,
                Err(Miss::Refused(refusal)) if refusal.status == 404 && matches!(query, Query::ById { .. }) => {
                    return Err(Problem::not_found(refusal.message));
                }
                Err(Miss::Refused(refusal)) => return Err(Problem::invalid(refusal.message)),
                Err(Miss::Invalid(error)) => return Err(Problem::invalid(error.to_string())),
            };
            if let Some((_, problem)) = self.last_outage.borrow().as_ref().filter(|it| it.0.elapsed() < OUTAGE_PAUSE) {
                return Err(problem.clone());
            }
            let own = request.clone();
            let response = match run_blocking(move || own.run_locally()).await {
                Some(response) => Ok(response),
                None => (self.registry.0)(request.path()).await,
            };
            if let Err(outage) = self.client.borrow_mut().receive(&request, response, self.now_ms()) {
                self.last_outage.replace(Some((Instant::now(), unavailable(&outage))));
                return Err(unavailable(outage));
            }
        }
    }

    /// Decodes the key and the value of a record.
    pub(crate) async fn decode(&self, record: &Consumed) -> [Decoding; 2] {
        // The brokers' records start with a version, which looks like a schema id.
        if matches!(record.topic.as_str(), "__consumer_offsets" | "__transaction_state" | "__share_group_state") {
            return Default::default();
        }
        [self.decode_part(record, Part::Key).await, self.decode_part(record, Part::Value).await]
    }

    async fn decode_part(&self, record: &Consumed, part: Part) -> Decoding {
        let Some(data) = (if part == Part::Key { &record.key } else { &record.value }) else { return Decoding::Raw };
        let header = record.headers.iter().rfind(|(name, _)| name == part.header()).and_then(|it| it.1.as_deref());
        let frame = match Frame::parse(data, header) {
            // A small binary number starts with zeros too.
            Err(_) | Ok(Frame { id: SchemaId::Id(..=0), .. }) => return Decoding::Raw,
            Ok(frame) => frame,
        };
        let schema = match self.get(&Query::by_id(frame.id, &part.subject(&record.topic))).await {
            Ok(registered) if registered.schema.is_mimicked_by(&frame) => return Decoding::Raw,
            Ok(registered) => registered,
            Err(problem) if problem.status == StatusCode::SERVICE_UNAVAILABLE => return Decoding::Unavailable(problem),
            Err(problem) if header.is_some() || problem.status != StatusCode::NOT_FOUND => {
                return Decoding::Invalid(problem.message);
            }
            // Nothing shows that the bytes have an id at all.
            Err(_) if part == Part::Key || frame.may_be_number() => return Decoding::Raw,
            Err(_) => return Decoding::Invalid("the registry does not know its first bytes as an id.".to_owned()),
        };
        let schema_type = schema.schema.schema_type();
        match schema.schema.decode_json(&frame, JsonStyle::Plain) {
            Ok(json) => Decoding::Decoded(Content { id: frame.id, schema_type, json: json.to_string() }),
            Err(error) => Decoding::Invalid(format!("it does not match schema {}: {error}", frame.id)),
        }
    }
}

/// Returns the name of a format for people.
pub(crate) fn title(schema_type: SchemaType) -> &'static str {
    match schema_type {
        SchemaType::Avro => "Avro",
        SchemaType::Json => "JSON Schema",
        SchemaType::Protobuf => "Protobuf",
        other => other.name(),
    }
}
