//! Finds the schemas of keys and values in the schema registry. All callers share one cache.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Poll, ready};

use tidelog_protocol::time::{Instant, Now};
use tidelog_schemas::client::{
    Client, Expiry, Framed, Miss, Outage, Part, Query, Registered, Request, Response, Submission,
};
use tidelog_schemas::wire::SchemaId;
use tidelog_schemas::{JsonStyle, Schema, SchemaType, Value};

use crate::effect::Effect;
use crate::response::{Error, code, quote};

/// A larger text is validated only by the registry, because all callers share the proxy's thread.
const VALIDATED_BYTES_MAX: usize = 32 * 1024;
const ADMITTED_MAX: usize = 4_096;
/// How long the proxy relies on the registry's response that a subject has an id, and that a subject does not exist.
const LISTED_MS: u64 = 60_000;
const MISSING_SUBJECT_MS: u64 = 1_000;
/// Error codes of the registry.
const SUBJECT_NOT_FOUND: i64 = 40401;
const INVALID_SCHEMA: i64 = 42201;

/// How a produce request names a schema.
#[derive(Clone, Debug)]
pub(crate) struct Choice {
    pub(crate) part: Part,
    pub(crate) naming: Naming,
    pub(crate) source: Source,
    /// The type that the schema must have. A text has it.
    pub(crate) schema_type: Option<SchemaType>,
    /// The name of the record in a text, if the naming needs it.
    record_name: Option<String>,
    /// The normal form of a text that the request has beside the id. It is empty if the text alone is no schema.
    normalized: Option<String>,
}

impl Choice {
    pub(crate) fn new(part: Part, naming: Naming, source: Source, schema_type: Option<SchemaType>) -> Self {
        Self { part, naming, source, schema_type, record_name: None, normalized: None }
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        (self.part, &self.naming, &self.source, self.schema_type)
            == (other.part, &other.naming, &other.source, other.schema_type)
    }

    /// Parses a text if the subject depends on it. That happens with the request, which the host may parse on another
    /// thread.
    pub(crate) fn with_record_name(mut self) -> Result<Self, Error> {
        if let (Naming::Record | Naming::TopicRecord, Source::Text(text)) = (&self.naming, &self.source) {
            self.record_name = parse(self.schema_type.unwrap_or_default(), text)?.record_name();
        }
        Ok(self)
    }

    /// Requires the schema with the id to be the one in `text`.
    pub(crate) fn with_text(mut self, text: &str) -> Self {
        let parsed = parse(self.schema_type.unwrap_or_default(), text);
        self.normalized = Some(parsed.map(|schema| schema.normalized()).unwrap_or_default());
        self
    }

    fn check(&self, Registered { id, schema, references, .. }: &Registered) -> Result<(), Error> {
        let actual = schema.schema_type();
        let name = self.part.name();
        let why = match (self.schema_type, &self.normalized) {
            (Some(expected), _) if expected != actual => format!("schema {id} has the type {actual}, not {expected}"),
            // A request cannot give references.
            (_, Some(text)) if references.is_empty() && *text != schema.normalized() => {
                format!("{name}_schema is not the schema with {name}_schema_id {id}: send only one of them")
            }
            _ => return Ok(()),
        };
        Err(Error::new(code::INVALID_SCHEMA, format!("Invalid schema: {why}.")))
    }

    fn subject(&self, topic: &str, record_name: Option<String>) -> Result<String, Error> {
        let unnamed = || Error::invalid("This subject_name_strategy needs the schema or schema_id of a named record.");
        Ok(match &self.naming {
            Naming::Subject(subject) => subject.clone(),
            Naming::Topic => self.part.subject(topic),
            Naming::Record => record_name.ok_or_else(unnamed)?,
            Naming::TopicRecord => format!("{topic}-{}", record_name.ok_or_else(unnamed)?),
        })
    }

    fn first_query(&self, topic: &str) -> Result<Query, Error> {
        let subject = self.subject(topic, self.record_name.clone());
        Ok(match &self.source {
            // The subject only selects the context.
            Source::Id(id) => Query::by_id(SchemaId::Id(*id), &subject.unwrap_or_default()),
            Source::Version(version) => Query::Version { subject: subject?, version: *version },
            Source::Text(text) => {
                Query::LookUp(Submission::new(subject?, self.schema_type.unwrap_or_default(), Arc::clone(text)))
            }
        })
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Naming {
    Subject(String),
    Topic,
    Record,
    TopicRecord,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Source {
    Id(i32),
    Text(Arc<str>),
    /// `None` is the latest version.
    Version(Option<i32>),
}

#[derive(Debug)]
pub(crate) struct Resolved {
    pub(crate) subject: String,
    pub(crate) version: Option<i32>,
    pub(crate) registered: Arc<Registered>,
}

impl Resolved {
    pub(crate) fn id(&self) -> Option<i32> {
        if let SchemaId::Id(id) = self.registered.id { Some(id) } else { None }
    }
}

/// The state of the search for one [`Choice`].
#[derive(Debug, Default)]
pub(crate) struct Search {
    /// The query that is running, and the time of its first attempt.
    current: Option<(Query, u64)>,
    /// The result of a registration or of a query by id, while its version is looked up.
    registered: Option<Arc<Registered>>,
    may_register: bool,
}

impl Search {
    /// Returns the subject of a registration that waits for [`Self::authorize`].
    pub(crate) fn unauthorized_subject(&self) -> Option<&str> {
        match &self.current {
            Some((Query::Register(submission), _)) if !self.may_register => Some(&submission.subject),
            _ => None,
        }
    }

    pub(crate) fn authorize(&mut self) {
        self.may_register = true;
    }
}

#[derive(Debug)]
pub(crate) struct Schemas {
    client: Client,
    /// The id of each request in flight, by login. One caller's failure must not become another's.
    in_flight: BTreeMap<(u64, Request), u64>,
    unsent: Vec<Effect>,
    /// The request that has failed in this step.
    outage: Option<((u64, Request), Outage)>,
    last_id: u64,
    /// The ids that records of a subject may have, and until when. Most produce requests thus need no registry.
    admitted: BTreeMap<(String, SchemaId), u64>,
}

fn millis(at: Instant) -> u64 {
    at.0 / 1_000
}

impl Schemas {
    pub(crate) fn new() -> Self {
        // A caller expects to use a schema as soon as it has registered it.
        let expiry = Expiry {
            latest_ms: Some(1_000),
            version_ms: Some(1_000),
            refusal_ms: 0,
            id_doubt_ms: Some(0),
            ..Default::default()
        };
        Self {
            client: Client::new(expiry),
            in_flight: BTreeMap::new(),
            unsent: Vec::new(),
            outage: None,
            last_id: 0,
            admitted: BTreeMap::new(),
        }
    }

    pub(crate) fn receive(&mut self, now: Now, id: u64, result: Result<Response, String>) {
        let Some(key) = self.in_flight.iter().find(|(_, known)| **known == id).map(|(key, _)| key.clone()) else {
            return;
        };
        self.in_flight.remove(&key);
        self.outage = self.client.receive(&key.1, result, millis(now.mono)).err().map(|outage| (key, outage));
    }

    pub(crate) fn end_step(&mut self, out: &mut Vec<Effect>) {
        self.outage = None;
        out.append(&mut self.unsent);
    }

    /// Sends the request that a result lacks. A refusal or an invalid record becomes an error with `code`.
    fn complete<T>(&mut self, login: u64, code: u32, result: Result<T, Miss>) -> Poll<Result<T, Error>> {
        let key = match result {
            Ok(found) => return Poll::Ready(Ok(found)),
            Err(Miss::Refused(refusal)) => return Poll::Ready(Err(Error::new(code, refusal))),
            Err(Miss::Invalid(error)) => return Poll::Ready(Err(Error::new(code, error))),
            Err(Miss::Send(request)) => (login, request),
        };
        if let Some((_, outage)) = self.outage.as_ref().filter(|(failed, _)| *failed == key) {
            let code = if outage.status == Some(403) { code::UNAUTHORIZED } else { code::RETRIABLE };
            return Poll::Ready(Err(Error::new(code, outage)));
        }
        if !self.in_flight.contains_key(&key) {
            self.last_id += 1;
            self.unsent.push(Effect::Registry { id: self.last_id, login, request: key.1.clone() });
            self.in_flight.insert(key, self.last_id);
        }
        Poll::Pending
    }

    /// Decodes a key or value. `since` is the time of the first attempt.
    pub(crate) fn decode(&mut self, login: u64, since: Instant, framed: Framed<'_>) -> Poll<Result<Value, Error>> {
        let result = self.client.decode_json(framed, JsonStyle::Standard, millis(since));
        self.complete(login, code::UNDECODABLE, result.map(|(_, value)| value))
    }

    /// Finds a schema, and registers a text that its subject does not have. It stays pending while the search has an
    /// [unauthorized subject](Search::unauthorized_subject).
    ///
    /// A schema that is given by id must be in the subject, or else it would evade the subject's compatibility. Without
    /// `needs_version`, the subject may also not exist.
    pub(crate) fn resolve(
        &mut self,
        (now, login): (Now, u64),
        topic: &str,
        choice: &Choice,
        needs_version: bool,
        search: &mut Search,
    ) -> Poll<Result<Resolved, Error>> {
        let now_ms = millis(now.mono);
        if search.current.is_none() {
            search.current = Some((choice.first_query(topic)?, now_ms));
        }
        loop {
            if search.unauthorized_subject().is_some() {
                return Poll::Pending;
            }
            let (query, since) = search.current.as_ref().expect("a query is running");
            let result = self.client.get(query, *since);
            let refusal = if let Err(Miss::Refused(refusal)) = &result { Some(refusal.error_code) } else { None };
            let result = ready!(self.complete(login, code::REJECTED_BY_REGISTRY, result));
            let mut subject = query.subject().to_owned();
            let (registered, version) = match (query, result, search.registered.take()) {
                (_, Ok(listed), Some(registered)) => {
                    self.admit(&subject, registered.id, now_ms + LISTED_MS);
                    (registered, listed.version)
                }
                (_, Err(error), Some(registered)) if matches!(choice.source, Source::Id(_)) => {
                    let was_admitted = self.admitted.remove(&(subject.clone(), registered.id)).is_some();
                    match refusal {
                        Some(SUBJECT_NOT_FOUND) if !needs_version => {
                            self.admit(&subject, registered.id, now_ms + MISSING_SUBJECT_MS);
                        }
                        Some(_) => return Poll::Ready(Err(not_in_subject(registered.id, &subject, &error))),
                        // The id was checked before, so an outage of the registry need not stop its producers.
                        None if was_admitted && !needs_version => {
                            self.admit(&subject, registered.id, now_ms + LISTED_MS)
                        }
                        None => return Poll::Ready(Err(error)),
                    }
                    (registered, None)
                }
                (_, Err(_), Some(registered)) => (registered, None),
                (Query::LookUp(submission), Err(_), None) if refusal.is_some() => {
                    if submission.text.len() <= VALIDATED_BYTES_MAX {
                        parse(submission.schema_type, &submission.text)?;
                    }
                    search.current = Some((Query::Register(submission.clone()), now_ms));
                    continue;
                }
                (Query::Register(_), Err(error), None) if refusal == Some(INVALID_SCHEMA) => {
                    return Poll::Ready(Err(Error::new(code::INVALID_SCHEMA, error.message)));
                }
                (Query::Register(submission), Ok(found), None) if needs_version && found.version.is_none() => {
                    // The cache must not answer with the refusal from before the registration.
                    search.current = Some((Query::LookUp(submission.clone()), now_ms + 1));
                    search.registered = Some(found);
                    continue;
                }
                (Query::ById { .. }, Ok(found), None) => {
                    choice.check(&found)?;
                    subject = choice.subject(topic, found.schema.record_name())?;
                    let until = self.admitted.get(&(subject.clone(), found.id));
                    if needs_version || until.is_none_or(|until| *until < now_ms) {
                        let mut submission = Submission::new(subject, found.schema.schema_type(), found.schema.text());
                        submission.references.clone_from(&found.references);
                        search.current = Some((Query::LookUp(submission), now_ms));
                        search.registered = Some(found);
                        continue;
                    }
                    (found, None)
                }
                (_, result, None) => {
                    let found = result?;
                    choice.check(&found)?;
                    (Arc::clone(&found), found.version)
                }
            };
            return Poll::Ready(Ok(Resolved { subject, version, registered }));
        }
    }

    fn admit(&mut self, subject: &str, id: SchemaId, until_ms: u64) {
        if self.admitted.len() == ADMITTED_MAX {
            self.admitted.clear();
        }
        self.admitted.insert((subject.to_owned(), id), until_ms);
    }
}

fn not_in_subject(id: SchemaId, subject: &str, cause: &Error) -> Error {
    let message = format!(
        "Schema {id} is not a version of subject {}: register it there, which checks its compatibility ({}).",
        quote(subject),
        cause.message
    );
    Error::new(code::REJECTED_BY_REGISTRY, message)
}

fn parse(schema_type: SchemaType, text: &str) -> Result<Schema, Error> {
    Schema::parse(schema_type, text, &[])
        .map_err(|error| Error::new(code::INVALID_SCHEMA, format!("Invalid schema: {error}")))
}
