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
use crate::response::{Error, code};

/// How a produce request names a schema.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Choice {
    pub(crate) part: Part,
    pub(crate) naming: Naming,
    pub(crate) source: Source,
    /// The type that the schema must have. A text has it.
    pub(crate) schema_type: Option<SchemaType>,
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
    subject: String,
    /// The result of the registration, while its version is looked up.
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
}

fn millis(at: Instant) -> u64 {
    at.0 / 1_000
}

impl Schemas {
    pub(crate) fn new() -> Self {
        // A caller expects to use a schema as soon as it has registered it.
        let mut expiry = Expiry::default();
        expiry.latest_ms = Some(1_000);
        expiry.version_ms = Some(1_000);
        expiry.refusal_ms = 0;
        expiry.id_doubt_ms = Some(0);
        Self { client: Client::new(expiry), in_flight: BTreeMap::new(), unsent: Vec::new(), outage: None, last_id: 0 }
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

    /// Finds a schema, and registers a text that its subject does not have. With `needs_version`, a schema that is
    /// given by id must be in the subject. It stays pending while the search has an
    /// [unauthorized subject](Search::unauthorized_subject).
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
            search.current = Some((first_query(topic, choice)?, now_ms));
        }
        let registered = loop {
            if search.unauthorized_subject().is_some() {
                return Poll::Pending;
            }
            let (query, since) = search.current.as_ref().expect("a query is running");
            let result = self.client.get(query, *since);
            let result = ready!(self.complete(login, code::REJECTED_BY_REGISTRY, result));
            query.subject().clone_into(&mut search.subject);
            search.current = Some(match (query, result, search.registered.take()) {
                (_, result, Some(registered)) => break result.unwrap_or(registered),
                (Query::LookUp(submission), Err(error), None)
                    if error.code == code::REJECTED_BY_REGISTRY && matches!(choice.source, Source::Text(_)) =>
                {
                    parse(submission.schema_type, &submission.text)?;
                    (Query::Register(submission.clone()), now_ms)
                }
                (Query::Register(submission), Ok(registered), None)
                    if needs_version && registered.version.is_none() =>
                {
                    search.registered = Some(registered);
                    // The cache must not answer with the refusal from before the registration.
                    (Query::LookUp(submission.clone()), now_ms + 1)
                }
                (Query::ById { .. }, Ok(found), None) if needs_version => {
                    let subject = subject(topic, choice, || Ok(found.schema.record_name()))?;
                    let mut submission = Submission::new(subject, found.schema.schema_type(), found.schema.text());
                    submission.references.clone_from(&found.references);
                    (Query::LookUp(submission), now_ms)
                }
                (_, result, None) => break result?,
            });
        };
        let actual = registered.schema.schema_type();
        if let Some(expected) = choice.schema_type.filter(|expected| *expected != actual) {
            let message = format!("Invalid schema: schema {} has the type {actual}, not {expected}.", registered.id);
            return Poll::Ready(Err(Error::new(code::INVALID_SCHEMA, message)));
        }
        Poll::Ready(Ok(Resolved { subject: std::mem::take(&mut search.subject), registered }))
    }
}

fn first_query(topic: &str, choice: &Choice) -> Result<Query, Error> {
    Ok(match &choice.source {
        // The subject only selects the context.
        Source::Id(id) => Query::by_id(SchemaId::Id(*id), &subject(topic, choice, || Ok(None)).unwrap_or_default()),
        Source::Version(version) => Query::Version { subject: subject(topic, choice, || Ok(None))?, version: *version },
        Source::Text(text) => {
            let schema_type = choice.schema_type.unwrap_or_default();
            let subject = subject(topic, choice, || Ok(parse(schema_type, text)?.record_name()))?;
            Query::LookUp(Submission::new(subject, schema_type, Arc::clone(text)))
        }
    })
}

fn parse(schema_type: SchemaType, text: &str) -> Result<Schema, Error> {
    Schema::parse(schema_type, text, &[])
        .map_err(|error| Error::new(code::INVALID_SCHEMA, format!("Invalid schema: {error}")))
}

fn subject(
    topic: &str,
    choice: &Choice,
    record_name: impl FnOnce() -> Result<Option<String>, Error>,
) -> Result<String, Error> {
    let unnamed = || Error::invalid("This subject_name_strategy needs the schema or schema_id of a named record.");
    Ok(match &choice.naming {
        Naming::Subject(subject) => subject.clone(),
        Naming::Topic => choice.part.subject(topic),
        Naming::Record => record_name()?.ok_or_else(unnamed)?,
        Naming::TopicRecord => format!("{topic}-{}", record_name()?.ok_or_else(unnamed)?),
    })
}
