//! The inputs, results and shared helpers of the handlers.

use std::sync::Arc;

use serde_json::{Map, Value as Json};
use tidelog_rest::service::Response;
use tidelog_schemas::{Level, SchemaType};

use crate::call::Call;
use crate::parsed::Source;
use crate::record::{Edit, Fingerprints, Version};
use crate::response::{Outcome, code};
use crate::state::{READ_ONLY, READ_ONLY_OVERRIDE, State};
use crate::subject::{self, DEFAULT_CONTEXT};
use crate::work::{Form, Work};

pub(crate) struct Context<'a> {
    pub(crate) state: &'a State,
    pub(crate) work: &'a mut Work,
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
    pub(super) fn print(&mut self, version: &Version, form: Form) -> Outcome<Arc<str>> {
        self.work.print(Source::stored(self.state, version)?, form)
    }

    /// Returns `None` if the stored schema cannot be parsed, or if the work is unfinished.
    pub(super) fn fingerprints(&mut self, version: &Version) -> Option<Fingerprints> {
        if let Some(known) = version.fingerprints.get() {
            return Some(*known);
        }
        let computed = self.work.fingerprints(Source::stored(self.state, version).ok()?).ok()??;
        Some(*version.fingerprints.get_or_init(|| computed))
    }

    /// Returns the text of a schema in the requested format. As in Confluent's registry, a format that the schema's
    /// type does not have means the stored text.
    pub(super) fn text(&mut self, call: &Call, version: &Version) -> Outcome<Arc<str>> {
        let content = &version.content;
        let wants = |format: &str, schema_type: SchemaType| {
            call.parameters("format").any(|it| it.eq_ignore_ascii_case(format))
                && content.type_name == schema_type.name()
        };
        let unsupported = |what: &str| Err(Response::error(422, format!("{what} is not supported: remove it.")));
        if call.parameters("findTags").any(|tag| !tag.is_empty()) && content.has_inline_tags() {
            return unsupported("The parameter findTags");
        }
        if wants("ignore_extensions", SchemaType::Protobuf) && content.has_extensions() {
            return unsupported("The format ignore_extensions");
        }
        if wants("serialized", SchemaType::Protobuf) {
            return self.print(version, Form::Serialized);
        }
        if wants("resolved", SchemaType::Avro) && !content.references.is_empty() {
            return self.print(version, Form::Resolved);
        }
        Ok(Arc::clone(&content.text))
    }

    /// Describes a version in a response.
    pub(super) fn describe(&mut self, call: &Call, version: &Version) -> Outcome<Map<String, Json>> {
        Ok(describe(call, version, &self.text(call, version)?))
    }
}

pub(super) fn describe(call: &Call, version: &Version, text: &str) -> Map<String, Json> {
    let mut members = version.to_json();
    members.insert("schema".to_owned(), text.into());
    if call.has("referenceFormat", "qualified") {
        let references = members.get_mut("references").and_then(Json::as_array_mut).into_iter().flatten();
        references.zip(version.qualified_references()).for_each(|(json, it)| json["subject"] = it.subject.into());
    }
    if call.accepts_new_members {
        members.insert("guid".to_owned(), version.guid.to_string().into());
        members.insert("deleted".to_owned(), version.is_deleted.into());
    }
    members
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
    mut referrers: impl Iterator<Item = &'a Arc<Version>>,
) -> Outcome<()> {
    let Some(referrer) = referrers.next() else { return Ok(()) };
    let name = |it: &Version| format!("version {} of subject {}", it.version, it.subject);
    let message = format!("One or more references exist to {}: delete {} first.", name(target), name(referrer));
    Err(Response::error(code::REFERENCED, message))
}
