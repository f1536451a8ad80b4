//! The client of a schema registry, without I/O or a clock.
//!
//! [`Client::get`] answers a [`Query`] from its cache, or returns the [`Request`] that the host must send. The host
//! passes the result to [`Client::receive`] and calls `get` again, which may need further requests for references.
//!
//! The client separates two kinds of failure. A [`Refusal`] is the registry's verdict on the query. An [`Outage`] says
//! nothing about the query: the caller must try again later, and must not treat its record as invalid.
//!
//! Time is in milliseconds on any monotonic clock. Nothing expires while `now_ms` stays the same, so a caller that needs
//! several answers for one record is sure to get them all if it keeps passing the time of its first attempt.

mod cache;
mod http;
mod query;

use std::sync::Arc;

use self::cache::{Cache, Content};
use self::http::Stored;
pub use self::http::{CONTENT_TYPE, RESPONSE_BYTES_MAX, Request, Response, encoded};
pub use self::query::{Part, Query, Submission};
use crate::error::ValueError;
use crate::json::JsonStyle;
use crate::references::{self, Reference, ReferenceError};
use crate::schema::Schema;
use crate::value::Value;
use crate::wire::{Frame, SchemaId};

/// How much older the answer for a reference may be than the schema that has it. After a permanent deletion, the same
/// version can be another schema.
const REFERENCE_MS: u64 = 1_000;

/// How long answers that can change stay in the cache.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Expiry {
    /// For the latest version of a subject. `None` keeps it until it is evicted.
    pub latest_ms: Option<u64>,
    /// For a numbered version, a lookup and a registration, which change only after a permanent deletion. `None` keeps
    /// them until they are evicted.
    pub version_ms: Option<u64>,
    /// For a refusal, so that a run of records with one unknown id does not cost a request each.
    pub refusal_ms: u64,
}

impl Default for Expiry {
    fn default() -> Self {
        Self { latest_ms: Some(60_000), version_ms: None, refusal_ms: 1_000 }
    }
}

/// A schema that a registry has.
#[derive(Debug)]
#[non_exhaustive]
pub struct Registered {
    /// The id. It is a GUID only if the query was for one.
    pub id: SchemaId,
    /// The version within the subject, if the registry has named it.
    pub version: Option<i32>,
    /// The direct references.
    pub references: Vec<Reference>,
    /// The schema, with its references resolved.
    pub schema: Schema,
}

impl Registered {
    /// Pairs a schema with an id, for a registry that is not reached through a [`Client`].
    pub fn new(id: SchemaId, schema: Schema) -> Self {
        Self { id, version: None, references: Vec::new(), schema }
    }

    /// Encodes a key or value with the id in front. See [`Schema::encode`].
    pub fn encode(&self, message: Option<&str>, value: &Value) -> Result<Vec<u8>, ValueError> {
        self.schema.encode(self.id, message, value)
    }

    /// Like [`Self::encode`], for JSON in any [`JsonStyle`].
    pub fn encode_json(&self, message: Option<&str>, json: &Value) -> Result<Vec<u8>, ValueError> {
        self.schema.encode_json(self.id, message, json)
    }
}

/// The registry has rejected a query, or has returned a schema that cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
#[non_exhaustive]
pub struct Refusal {
    /// The HTTP status, which is 422 for a schema that cannot be used.
    pub status: u16,
    /// The registry's `error_code`, such as 40403.
    pub error_code: i64,
    /// The operation, and the registry's reason for refusing it.
    pub message: String,
}

/// The registry has given no verdict: it is unreachable, has failed, is overloaded, or has not accepted the login.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
#[non_exhaustive]
pub struct Outage {
    /// The HTTP status, if there was a response.
    pub status: Option<u16>,
    /// The operation, and the cause of its failure.
    pub message: String,
}

/// The reason that the client has no result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Miss {
    /// Send this request, pass its result to [`Client::receive`], and ask again.
    Send(Request),
    /// The registry has refused.
    Refused(Refusal),
    /// The record has no schema id, or does not match its schema. [`Client::get`] never returns this.
    Invalid(ValueError),
}

impl From<ValueError> for Miss {
    fn from(error: ValueError) -> Self {
        Self::Invalid(error)
    }
}

/// The key or value of a record, as it is in Kafka.
#[derive(Clone, Copy, Debug)]
pub struct Framed<'a> {
    /// The subject in which the registry looks first, which selects the context. It may be empty.
    pub subject: &'a str,
    /// The bytes.
    pub data: &'a [u8],
    /// The record's last header with the name [`Part::header`], if there is one.
    pub header: Option<&'a [u8]>,
}

/// The answers of one registry. The cache is bounded, and evicts what was least recently used.
#[derive(Debug, Default)]
pub struct Client {
    expiry: Expiry,
    cache: Cache,
}

impl Client {
    /// Creates a client with an empty cache.
    pub fn new(expiry: Expiry) -> Self {
        Self { expiry, cache: Cache::default() }
    }

    /// Answers a query from the cache. It returns the same request until that has been passed to [`Self::receive`], so
    /// a caller with concurrent queries should remember which requests are in flight.
    pub fn get(&mut self, query: &Query, now_ms: u64) -> Result<Arc<Registered>, Miss> {
        if let Some(Content::Parsed(_, registered)) = self.cache.get(query, now_ms) {
            return Ok(Arc::clone(registered));
        }
        let stored = self.stored(query, now_ms)?;
        let received_ms = self.cache.received_ms(query).unwrap_or(now_ms);
        let mut miss = None;
        let resolved = references::resolve(&stored.references, |reference| {
            let query = Query::Referenced { subject: reference.subject.clone(), version: reference.version };
            let found = self.referenced(&query, received_ms, now_ms).map_err(|it| miss = Some(it)).ok()?;
            Some((Arc::clone(&found.text), found.references.clone()))
        });
        let dependencies = match (resolved, miss) {
            (Ok(dependencies), _) => dependencies,
            (Err(ReferenceError::Missing(_)), Some(miss)) => return Err(miss),
            (Err(error), _) => return Err(self.reject(query, &error)),
        };
        let schema = Schema::parse_stored(stored.schema_type, &stored.text, &dependencies)
            .map_err(|error| self.reject(query, &error))?;
        let references = stored.references.clone();
        let registered = Arc::new(Registered { id: stored.id, version: stored.version, references, schema });
        let extra_bytes = dependencies.iter().map(|dependency| dependency.text.len()).sum();
        self.cache.replace(query, Content::Parsed(stored, Arc::clone(&registered)), extra_bytes);
        Ok(registered)
    }

    /// Takes the response to a request, or the reason that there is none. After `Ok`, ask again. After an outage, ask
    /// again following a pause.
    pub fn receive(&mut self, request: &Request, result: Result<Response, String>, now_ms: u64) -> Result<(), Outage> {
        let query = request.query();
        let (content, lifetime) = match http::interpret(query, result)? {
            Ok(stored) => (Content::Stored(Arc::new(stored)), self.lifetime_ms(query)),
            Err(refusal) => (Content::Refused(refusal), Some(self.expiry.refusal_ms)),
        };
        self.cache.insert(query.clone(), content, now_ms, lifetime);
        Ok(())
    }

    /// Returns the schema with which a key or value was written, and the frame to decode with it.
    pub fn schema_of<'a>(&mut self, framed: Framed<'a>, now_ms: u64) -> Result<(Arc<Registered>, Frame<'a>), Miss> {
        let frame = Frame::parse(framed.data, framed.header)?;
        Ok((self.get(&Query::by_id(frame.id, framed.subject), now_ms)?, frame))
    }

    /// Decodes a key or value with its writer's schema.
    pub fn decode(&mut self, framed: Framed<'_>, now_ms: u64) -> Result<(Arc<Registered>, Value), Miss> {
        let (registered, frame) = self.schema_of(framed, now_ms)?;
        let value = registered.schema.decode(&frame)?;
        Ok((registered, value))
    }

    /// Like [`Self::decode`], to a value that prints as JSON.
    pub fn decode_json(
        &mut self,
        framed: Framed<'_>,
        style: JsonStyle,
        now_ms: u64,
    ) -> Result<(Arc<Registered>, Value), Miss> {
        let (registered, frame) = self.schema_of(framed, now_ms)?;
        let value = registered.schema.decode_json(&frame, style)?;
        Ok((registered, value))
    }

    fn lifetime_ms(&self, query: &Query) -> Option<u64> {
        match query {
            Query::ById { .. } => None,
            Query::Referenced { .. } => Some(REFERENCE_MS),
            Query::Version { version: None, .. } => self.expiry.latest_ms,
            Query::Version { .. } | Query::Register(_) | Query::LookUp(_) => self.expiry.version_ms,
        }
    }

    /// A referenced version cannot be deleted, so an answer that was valid when its referrer arrived stays valid.
    fn referenced(&mut self, query: &Query, referrer_ms: u64, now_ms: u64) -> Result<Arc<Stored>, Miss> {
        if let Some(Content::Stored(stored) | Content::Parsed(stored, _)) = self.cache.get(query, referrer_ms) {
            return Ok(Arc::clone(stored));
        }
        self.stored(query, now_ms)
    }

    fn stored(&mut self, query: &Query, now_ms: u64) -> Result<Arc<Stored>, Miss> {
        match self.cache.get(query, now_ms) {
            Some(Content::Stored(stored) | Content::Parsed(stored, _)) => Ok(Arc::clone(stored)),
            Some(Content::Refused(refusal)) => Err(Miss::Refused(refusal.clone())),
            None => Err(Request::new(query).map_or_else(Miss::Refused, Miss::Send)),
        }
    }

    /// Remembers that the schema for a query cannot be used.
    fn reject(&mut self, query: &Query, why: &dyn std::fmt::Display) -> Miss {
        let message = format!("cannot {query}: the schema cannot be used: {why}");
        let refusal = Refusal { status: 422, error_code: 42201, message };
        self.cache.replace(query, Content::Refused(refusal.clone()), 0);
        Miss::Refused(refusal)
    }
}
