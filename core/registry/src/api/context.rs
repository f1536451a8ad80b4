//! The inputs, results and shared helpers of the handlers.

use serde_json::{Map, Value as Json};
use tidelog_schemas::{Level, Model, SchemaType};

use crate::call::Call;
use crate::parsed::Parser;
use crate::record::{Edit, Version};
use crate::response::{Outcome, Response, code};
use crate::state::{READ_ONLY, READ_ONLY_OVERRIDE, State};
use crate::subject::{self, DEFAULT_CONTEXT};

pub(crate) struct Context<'a> {
    pub(crate) state: &'a State,
    pub(crate) parser: &'a mut Parser,
    pub(crate) default_level: Level,
}

/// A response, which holds only if the edits are committed.
pub(crate) struct Decision {
    pub(crate) response: Response,
    pub(crate) edits: Vec<Edit>,
}

impl From<Response> for Decision {
    fn from(response: Response) -> Self {
        Self { response, edits: Vec::new() }
    }
}

impl Context<'_> {
    /// Returns the text of a schema in the requested format.
    pub(super) fn text(&mut self, call: &Call, version: &Version) -> Outcome<String> {
        if call.has("format", "serialized")
            && version.content.type_name == SchemaType::Protobuf.name()
            && let Model::Protobuf(schema) = self.parser.stored(self.state, version)?.model()
        {
            return Ok(schema.serialized());
        }
        if call.has("format", "resolved")
            && let Some(resolved) = self.resolved(version, false)
        {
            return Ok(resolved);
        }
        Ok(version.content.text.to_string())
    }

    /// Returns the text of an Avro schema with the types of its references inside it.
    pub(super) fn resolved(&mut self, version: &Version, normalizes: bool) -> Option<String> {
        if version.content.references.is_empty() {
            return None;
        }
        let parsed = self.parser.stored(self.state, version).ok()?;
        if let Model::Avro(schema) = parsed.model() { schema.resolved(normalizes) } else { None }
    }

    /// Describes a version in a response.
    pub(super) fn describe(&mut self, call: &Call, version: &Version) -> Outcome<Map<String, Json>> {
        let mut members = version.to_json();
        members.insert("schema".to_owned(), self.text(call, version)?.into());
        if call.has("referenceFormat", "qualified") {
            let references = members.get_mut("references").and_then(Json::as_array_mut).into_iter().flatten();
            references.zip(version.qualified_references()).for_each(|(json, it)| json["subject"] = it.subject.into());
        }
        if call.accepts_new_members {
            members.insert("guid".to_owned(), version.guid.to_string().into());
            members.insert("deleted".to_owned(), version.is_deleted.into());
        }
        Ok(members)
    }
}

/// Returns the subject, followed by its namesakes in the other contexts if it names no context. Confluent's registry
/// looks there too.
pub(super) fn in_all_contexts(state: &State, subject: &str) -> Vec<String> {
    let others = state.contexts().take_while(|_| subject::context_of(subject) == DEFAULT_CONTEXT);
    [subject.to_owned()].into_iter().chain(others.map(|context| subject::join(context, subject))).collect()
}

pub(super) fn require_writable(state: &State, scope: &str) -> Outcome<()> {
    if matches!(state.mode(scope), READ_ONLY | READ_ONLY_OVERRIDE) {
        let name = if scope.is_empty() { "The registry".to_owned() } else { format!("Subject {scope}") };
        let message = format!("{name} is in read-only mode: set the mode to READWRITE first.");
        return Err(Response::error(code::NOT_PERMITTED, message));
    }
    Ok(())
}

/// Fails if one of the `referrers` exists.
pub(super) fn require_unreferenced<'a>(
    target: &Version,
    mut referrers: impl Iterator<Item = &'a std::sync::Arc<Version>>,
) -> Outcome<()> {
    let Some(referrer) = referrers.next() else { return Ok(()) };
    let name = |it: &Version| format!("version {} of subject {}", it.version, it.subject);
    let message = format!("One or more references exist to {}: delete {} first.", name(target), name(referrer));
    Err(Response::error(code::REFERENCED, message))
}
