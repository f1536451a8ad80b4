//! Follows a `$ref` within a JSON Schema and the schemas that it refers to. The registry has checked that it resolves.

use percent_encoding::percent_decode_str;
use tidelog_schemas::Value as Json;
use tidelog_schemas::json_schema::JsonSchema;

/// A subschema, with the document that its references are relative to.
#[derive(Clone, Copy)]
pub(super) struct Node<'a> {
    pub(super) json: &'a Json,
    document: &'a Json,
}

impl<'a> Node<'a> {
    pub(super) fn root(document: &'a Json) -> Self {
        Self { json: document, document }
    }

    pub(super) fn child(self, json: &'a Json) -> Self {
        Self { json, ..self }
    }

    pub(super) fn get(self, keyword: &str) -> Option<Self> {
        Some(self.child(self.json.get(keyword)?))
    }

    pub(super) fn text(self, keyword: &str) -> Option<&'a str> {
        self.json.get(keyword)?.as_str()
    }

    /// Returns the subschemas in an array such as `oneOf`.
    pub(super) fn list(self, keyword: &str) -> Option<Vec<Self>> {
        let Json::Array(items) = self.json.get(keyword)? else { return None };
        Some(items.iter().map(|item| self.child(item)).collect())
    }

    /// Returns the target of a reference in this subschema.
    pub(super) fn follow(self, reference: &str, model: &'a JsonSchema) -> Option<Self> {
        let (location, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let base = if location.is_empty() { self.document } else { locate(location, model)? };
        let json = if fragment.is_empty() || fragment.starts_with('/') {
            fragment.split('/').skip(1).try_fold(base, step)?
        } else {
            let has_anchor = |json: &Json| {
                let from_id = id_of(json).and_then(|id| Some(id.split_once('#')?.1));
                from_id.or(json.get("$anchor").and_then(Json::as_str)) == Some(fragment)
            };
            search(base, &has_anchor)?
        };
        Some(Self { json, document: base })
    }
}

fn id_of(json: &Json) -> Option<&str> {
    json.get("$id").or_else(|| json.get("id"))?.as_str()
}

/// Finds a document by the name of its reference or by its id. Either may be relative to the other.
fn locate<'a>(location: &str, model: &'a JsonSchema) -> Option<&'a Json> {
    let bare = |uri: &'_ str| uri.trim_start_matches(['.', '/']).trim_end_matches('#').to_owned();
    let wanted = bare(location);
    let ends =
        |long: &str, short: &str| long.strip_suffix(short).is_some_and(|rest| rest.is_empty() || rest.ends_with('/'));
    let is_match = |name: &str| ends(&wanted, &bare(name)) || ends(&bare(name), &wanted);
    let references = model.references();
    let named = references.iter().find(|(name, _)| name == location);
    named.or_else(|| references.iter().find(|(name, _)| is_match(name))).map(|(_, document)| document).or_else(|| {
        let mut documents = [model.document()].into_iter().chain(references.iter().map(|(_, document)| document));
        documents.find_map(|document| search(document, &|json| id_of(json).is_some_and(is_match)))
    })
}

/// As in Confluent's registry, `$defs` also finds what is under `definitions`.
fn step<'a>(json: &'a Json, part: &str) -> Option<&'a Json> {
    let key = percent_decode_str(part).decode_utf8_lossy().replace("~1", "/").replace("~0", "~");
    match json {
        Json::Array(items) => items.get(key.parse::<usize>().ok()?),
        _ if key == "$defs" => json.get("$defs").or_else(|| json.get("definitions")),
        _ => json.get(&key),
    }
}

/// The JSON parser has limited the depth.
fn search<'a>(json: &'a Json, is_wanted: &dyn Fn(&Json) -> bool) -> Option<&'a Json> {
    match json {
        Json::Object(_) if is_wanted(json) => Some(json),
        Json::Object(members) => members.iter().find_map(|(_, member)| search(member, is_wanted)),
        Json::Array(items) => items.iter().find_map(|item| search(item, is_wanted)),
        _ => None,
    }
}
