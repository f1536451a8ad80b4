//! Reads and changes the schema registry whose schemas the console shows, and decodes records with them.
//!
//! A registry shows every schema to each of its users, so all sessions share one cache.

use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::Value as Json;
use tidelog_client::Consumed;
use tidelog_protocol::time::Timestamp;
use tidelog_registry_client::{RegistryHttp, header};
use tidelog_schemas::client::{Client, Expiry, Miss, Part, Query, Registered, Response, readable};
use tidelog_schemas::wire::{Frame, SchemaId};
use tidelog_schemas::{JsonStyle, SchemaType};
use tidelog_service::caller::Action;
use tidelog_service::http::StatusCode;

use super::problem::Problem;
use super::worker::Requester;
use crate::host::run_blocking;

/// After a failure, schemas that are not in the cache are not requested for this long, so that a page waits only once.
const OUTAGE_PAUSE: Duration = Duration::from_secs(2);
/// The error code of a registry that cannot use its topic.
const STORE_ERROR: u32 = 50001;

/// The response to a GET request.
pub type PendingResponse = Pin<Box<dyn Future<Output = Result<Response, String>>>>;

/// A way to send requests to a registry.
pub struct Registry {
    get: Box<dyn Fn(String) -> PendingResponse + Send>,
    /// Changes go through the port, which checks the caller.
    port: Option<Arc<RegistryHttp>>,
    /// The topic, if the registry is in this process.
    local_topic: Option<String>,
}

/// A request that changes a subject. `api` is its name in the audit log.
pub(crate) struct Change<'a> {
    pub(crate) api: &'static str,
    pub(crate) subject: &'a str,
    pub(crate) method: &'static str,
    pub(crate) path: String,
    pub(crate) body: String,
}

impl Registry {
    /// The registry at `--schema-registry-url`.
    pub fn remote(http: RegistryHttp) -> Self {
        let http = Arc::new(http);
        let port = Some(Arc::clone(&http));
        let reader = Self::local(move |path| {
            let http = Arc::clone(&http);
            Box::pin(run_blocking(move || http.exchange("GET", &path, String::new(), None)))
        });
        Self { port, ..reader }
    }

    /// The registry in this process. `get` takes a path with its query.
    pub fn local(get: impl Fn(String) -> PendingResponse + Send + 'static) -> Self {
        Self { get: Box::new(get), port: None, local_topic: None }
    }

    /// Lets users change the registry in this process, with their own logins. `topic` is the registry's.
    #[must_use]
    pub fn with_port(self, http: RegistryHttp, topic: String) -> Self {
        Self { port: Some(Arc::new(http)), local_topic: Some(topic), ..self }
    }
}

/// A key or value that was written with a schema.
pub(crate) struct Content {
    pub(crate) id: SchemaId,
    pub(crate) schema_type: SchemaType,
    pub(crate) json: String,
}

/// The bounds of a window. Only the key of a session has an end.
#[derive(Clone, Copy)]
pub(crate) struct Window {
    pub(crate) start: Timestamp,
    pub(crate) end: Option<Timestamp>,
}

/// The result of looking for a schema id in a key or value.
#[derive(Default)]
pub(crate) enum Decoding {
    /// It has none, or was not looked at.
    #[default]
    Raw,
    Decoded(Content),
    /// A key's own text or JSON, and its window.
    Windowed(String, Window),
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
        let expiry = Expiry {
            // A form uses the version that is the latest when it is submitted.
            latest_ms: Some(0),
            version_ms: Some(1_000),
            ..Default::default()
        };
        Self { registry, client: Client::new(expiry).into(), created: Instant::now(), last_outage: RefCell::default() }
    }

    fn now_ms(&self) -> u64 {
        self.created.elapsed().as_millis() as u64
    }

    /// Returns the body of a successful response.
    pub(crate) async fn read(&self, path: String) -> Result<Json, Problem> {
        let Response { status, body } = (self.registry.get)(path).await.map_err(unavailable)?;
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

    pub(crate) fn local_topic(&self) -> Option<&str> {
        self.registry.local_topic.as_deref()
    }

    pub(crate) fn is_local(&self) -> bool {
        self.local_topic().is_some()
    }

    /// Sends a change, and returns the body of a successful response.
    ///
    /// The registry in this process gets the user's `login`, checks the rights and audits the change. Another registry
    /// gets the console's account, so the console audits the change.
    pub(crate) async fn change(
        &self,
        Requester { access, caller, .. }: Requester<'_>,
        login: Option<String>,
        Change { api, subject, method, path, body }: Change<'_>,
    ) -> Result<Json, Problem> {
        let port = self.registry.port.clone().ok_or_else(|| unavailable("this console can only read it"))?;
        let mut headers = Vec::new();
        let mut audit = None;
        if self.is_local() {
            let own = access.forwarding_header(caller).into_iter().chain(login.map(|it| ("Authorization", it)));
            headers.extend(own.map(|(name, value)| header(name, value)));
        } else {
            let resource = subject.to_owned();
            let detail = format!("{method} {path}");
            let action = Action { api, operation: "Write", resource_type: "Subject", resource, detail };
            audit = Some(access.begin_change(caller.clone(), action));
        }
        let response = run_blocking(move || port.exchange_with(method, &path, &body, &headers)).await;
        let Response { status, body } = response.map_err(|why| Problem::unknown_outcome(&why))?;
        if let Some((audit, status)) = audit.zip(StatusCode::from_u16(status).ok()) {
            audit.finish(status);
        }
        let body: Json = serde_json::from_slice(&body).unwrap_or_default();
        let message = body["message"].as_str().map_or_else(|| format!("The registry returned HTTP {status}"), readable);
        let message = message.trim_end_matches('.');
        match status {
            200..300 if !body.is_null() => Ok(body),
            401 | 403 => {
                Err(Problem::new(StatusCode::FORBIDDEN, "Denied by the schema registry", format!("{message}.")))
            }
            404 => Err(Problem::not_found(format!("{message}."))),
            400..500 => Err(Problem::invalid(format!("{message}."))),
            _ if body["error_code"] == STORE_ERROR => Err(Problem::unavailable(format!("{message}."))),
            _ => Err(Problem::unknown_outcome(message)),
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
                None => (self.registry.get)(request.path()).await,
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
    }
}
