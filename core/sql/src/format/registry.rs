//! The schema registry interface that the host provides for the formats that have schemas.

use std::sync::Arc;

use bytes::Bytes;
use tidelog_schemas::Schema;
use tidelog_schemas::client::{Client, Miss, Part, Query, Registered, Request, Submission};
use tidelog_schemas::wire::SchemaId;

use crate::error::{DataError, SqlError};

/// A cache in front of a schema registry. No call blocks: the host returns [`Lookup::Pending`], sends the request, and
/// repeats the operation that needed it once the response has arrived.
pub trait Registry {
    /// Returns the schema for a query.
    fn get(&mut self, query: &Query) -> Lookup;

    /// Returns the key or the value of a topic's latest change event. Connect's JSON has its schema there, and not in a
    /// registry. Only a declaration with `ENVELOPE` needs it.
    fn latest_record(&mut self, _topic: &str, _part: Part) -> Option<Bytes> {
        None
    }
}

/// The result of a call to a [`Registry`].
#[derive(Clone, Debug)]
pub enum Lookup {
    /// The schema.
    Found(Arc<Registered>),
    /// The registry has no such schema or refuses it, or no registry is configured. The text says which.
    Refused(String),
    /// The response has not arrived, or the registry is unreachable.
    Pending,
}

/// A [`Registry`] for one operation on a [`Client`].
pub struct ClientRegistry<'a> {
    /// The client, or `None` if no registry is configured.
    pub client: Option<&'a mut Client>,
    /// The time for the client's cache. Keep it the same while the operation is repeated.
    pub now_ms: u64,
    /// After an operation that needs a schema, the request to send.
    pub request: Option<Request>,
}

impl Registry for ClientRegistry<'_> {
    fn get(&mut self, query: &Query) -> Lookup {
        let Some(client) = &mut self.client else {
            return Lookup::Refused("no schema registry is configured".to_owned());
        };
        match client.get(query, self.now_ms) {
            Ok(registered) => Lookup::Found(registered),
            Err(Miss::Send(request)) => {
                self.request = Some(request);
                Lookup::Pending
            }
            Err(Miss::Refused(refusal)) => Lookup::Refused(refusal.message),
            Err(Miss::Invalid(error)) => Lookup::Refused(error.to_string()),
        }
    }
}

pub(crate) fn submission(subject: &str, schema: &Schema) -> Submission {
    Submission::new(subject, schema.schema_type(), schema.text())
}

/// Returns the registration with which a subject checks the schema that a format writes with, unless it has that schema.
pub(crate) fn selected(id: i32, subject: &str, registry: &mut dyn Registry) -> Result<Option<Submission>, CodecError> {
    let registered = require(registry, &by_id(SchemaId::Id(id)))?;
    let mut new = submission(subject, &registered.schema);
    new.references.clone_from(&registered.references);
    for query in [Query::latest(subject), Query::LookUp(new.clone())] {
        match registry.get(&query) {
            Lookup::Found(found) if found.id == registered.id || matches!(query, Query::LookUp(_)) => return Ok(None),
            Lookup::Found(_) => {}
            Lookup::Refused(_) => break,
            Lookup::Pending => return Err(CodecError::Pending),
        }
    }
    Ok(Some(new))
}

pub(crate) fn by_id(id: SchemaId) -> Query {
    Query::by_id(id, "")
}

#[derive(Debug)]
pub(crate) enum CodecError {
    Pending,
    Invalid(DataError),
}

pub(crate) fn require(registry: &mut dyn Registry, query: &Query) -> Result<Arc<Registered>, CodecError> {
    match registry.get(query) {
        Lookup::Found(found) => Ok(found),
        Lookup::Refused(reason) => Err(DataError::new(reason).into()),
        Lookup::Pending => Err(CodecError::Pending),
    }
}

/// Like [`require`], for a schema that need not exist.
pub(super) fn optional(registry: &mut dyn Registry, query: &Query) -> Result<Option<Arc<Registered>>, CodecError> {
    match require(registry, query) {
        Err(CodecError::Invalid(_)) => Ok(None),
        result => result.map(Some),
    }
}

impl<E: Into<DataError>> From<E> for CodecError {
    fn from(error: E) -> Self {
        Self::Invalid(error.into())
    }
}

impl From<CodecError> for SqlError {
    fn from(error: CodecError) -> Self {
        let CodecError::Invalid(error) = error else { return Self::needs_schema() };
        let message = error.to_string();
        let mut letters = message.chars();
        Self::new(letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect::<String>())
    }
}
