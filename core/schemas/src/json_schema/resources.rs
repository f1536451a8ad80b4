//! Finds the target of a `$ref` in a schema and in its references.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jsonschema::{Draft, Uri, uri};
use serde_json::Value as Json;

use crate::limits::NAME_BYTES_MAX;

/// The `$schema` without a version. Confluent's registry takes it for draft 4, and others for the latest, so such a
/// schema may have the keywords of both.
pub(super) const ANY_DRAFT: Draft = Draft::Unknown;

/// Returns the draft that a document names. Confluent's default is draft 7.
fn draft_of(document: &Json) -> Draft {
    let named = document.get("$schema").and_then(Json::as_str).unwrap_or_default();
    match Draft::Draft7.detect(document) {
        Draft::Draft202012 if named.contains("json-schema.org/schema") => ANY_DRAFT,
        Draft::Unknown => Draft::Draft7,
        known => known,
    }
}

pub(super) fn is_modern(draft: Draft) -> bool {
    !matches!(draft, Draft::Draft4 | Draft::Draft6 | Draft::Draft7)
}

/// The scope against which a `$ref` in some part of a document is resolved.
#[derive(Clone)]
pub(super) struct Scope<'a> {
    base: Arc<Uri<String>>,
    /// The nearest enclosing schema with an id of its own.
    pub(super) resource: &'a Json,
    pub(super) document: &'a Json,
    pub(super) draft: Draft,
}

impl<'a> Scope<'a> {
    fn of_document(document: &'a Json, base: Arc<Uri<String>>) -> Self {
        Self { base, resource: document, document, draft: draft_of(document) }.enter(document)
    }

    fn enter(&self, schema: &'a Json) -> Self {
        let id = self.id_of(schema).filter(|id| !id.starts_with('#'));
        match id.and_then(|id| self.resolve(id)) {
            Some(base) => Self { base: Arc::new(base), resource: schema, ..*self },
            None => self.clone(),
        }
    }

    fn id_of(&self, schema: &'a Json) -> Option<&'a str> {
        let id = schema.get(self.draft.id_keyword());
        if self.draft == ANY_DRAFT { id.or_else(|| schema.get("id")) } else { id }?.as_str()
    }

    /// Resolves a URI, without its fragment.
    fn resolve(&self, reference: &str) -> Option<Uri<String>> {
        let resolved = uri::resolve_against(&Uri::borrow(&self.base), reference.split('#').next()?).ok()?;
        (resolved.as_str().len() <= NAME_BYTES_MAX).then_some(resolved)
    }
}

pub(super) enum Target<'a> {
    Schema(&'a Json, Scope<'a>),
    Metaschema,
}

/// The parts of all documents that have a name.
pub(super) struct Resources<'a> {
    pub(super) root: &'a Json,
    pub(super) root_scope: Scope<'a>,
    /// By absolute URI, and by the name of a reference.
    named: BTreeMap<String, Scope<'a>>,
    /// By the address of the resource and the anchor.
    anchors: BTreeMap<(usize, &'a str), (&'a Json, Scope<'a>)>,
    /// By the address of the resource.
    scopes: BTreeMap<usize, Scope<'a>>,
    /// The addresses of the resources that have a `$dynamicAnchor` or a `$recursiveAnchor`.
    pub(super) dynamic: BTreeSet<usize>,
}

/// Identifies a part of a document. Only lookups use the result, so it does not affect any output.
pub(super) fn address(json: &Json) -> usize {
    std::ptr::from_ref(json).addr()
}

impl<'a> Resources<'a> {
    pub(super) fn new(root: &'a Json, references: &'a [(String, Json)]) -> Self {
        let default = Arc::new(uri::from_str("json-schema:///").expect("the URI is valid"));
        let root_scope = Scope::of_document(root, Arc::clone(&default));
        let mut all = Self {
            root,
            root_scope: root_scope.clone(),
            named: BTreeMap::new(),
            anchors: BTreeMap::new(),
            scopes: BTreeMap::new(),
            dynamic: BTreeSet::new(),
        };
        all.index(root, &root_scope);
        for (name, document) in references {
            let location = root_scope.resolve(name).map_or_else(|| Arc::clone(&default), Arc::new);
            let scope = Scope::of_document(document, Arc::clone(&location));
            for key in [name.trim_end_matches('#'), location.as_str()] {
                all.named.entry(key.to_owned()).or_insert_with(|| scope.clone());
            }
            all.index(document, &scope);
        }
        all
    }

    /// `scope` is the one inside `json`. The JSON parser has limited the depth.
    fn index(&mut self, json: &'a Json, scope: &Scope<'a>) {
        if std::ptr::eq(scope.resource, json) {
            self.named.entry(scope.base.as_str().to_owned()).or_insert_with(|| scope.clone());
            self.scopes.insert(address(json), scope.clone());
        }
        if json.get("$dynamicAnchor").is_some() || json.get("$recursiveAnchor") == Some(&Json::Bool(true)) {
            self.dynamic.insert(address(scope.resource));
        }
        let from_id =
            scope.id_of(json).or_else(|| json.get("$id")?.as_str()).and_then(|id| Some(id.split_once('#')?.1));
        let declared = ["$anchor", "$dynamicAnchor"].into_iter().filter_map(|key| json.get(key)?.as_str());
        for anchor in from_id.into_iter().chain(declared) {
            self.anchors.entry((address(scope.resource), anchor)).or_insert_with(|| (json, scope.clone()));
        }
        let fields = json.as_object().into_iter().flat_map(|fields| fields.values());
        for child in fields.chain(json.as_array().into_iter().flatten()) {
            if child.is_object() || child.is_array() {
                self.index(child, &scope.enter(child));
            }
        }
    }

    /// Returns the scope inside a subschema.
    pub(super) fn enter(&self, outer: &Scope<'a>, schema: &Json) -> Scope<'a> {
        self.scopes.get(&address(schema)).unwrap_or(outer).clone()
    }

    pub(super) fn find(&self, reference: &str, from: &Scope<'a>) -> Option<Target<'a>> {
        let (location, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let scope = if location.is_empty() {
            Some(from)
        } else {
            let absolute = from.resolve(location).and_then(|uri| self.named.get(uri.as_str()));
            absolute.or_else(|| self.named.get(location))
        };
        let Some(scope) = scope else {
            let is_metaschema = location.split_once("://").is_some_and(|it| it.1.starts_with("json-schema.org/draft"));
            return is_metaschema.then_some(Target::Metaschema);
        };
        if !fragment.is_empty() && !fragment.starts_with('/') {
            let (json, scope) = self.anchors.get(&(address(scope.resource), fragment))?;
            return Some(Target::Schema(json, scope.clone()));
        }
        // Many schemas point at the definitions of their document from inside a subschema that has an id.
        let found = self.follow(fragment, scope.resource).or_else(|| self.follow(fragment, scope.document));
        found.or_else(|| match fragment.strip_prefix("/$defs/") {
            Some(rest) => self.follow(&format!("/definitions/{rest}"), scope.document),
            None if fragment == "/" => self.follow("", scope.resource),
            None => None,
        })
    }

    /// Follows a JSON pointer. As in Confluent's registry, `$defs` also finds what is under `definitions`.
    fn follow(&self, pointer: &str, resource: &'a Json) -> Option<Target<'a>> {
        let mut json = resource;
        let mut scope = self.scopes.get(&address(resource))?;
        for part in pointer.split('/').skip(1) {
            let key =
                percent_encoding::percent_decode_str(part).decode_utf8_lossy().replace("~1", "/").replace("~0", "~");
            json = match json {
                Json::Array(items) => items.get(key.parse::<usize>().ok()?)?,
                _ if key == "$defs" => json.get("$defs").or_else(|| json.get("definitions"))?,
                _ => json.get(&key)?,
            };
            scope = self.scopes.get(&address(json)).unwrap_or(scope);
        }
        Some(Target::Schema(json, scope.clone()))
    }
}
