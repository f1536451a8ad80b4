//! The computations of a request that can take long: parsing, printing and comparing schemas.
//!
//! A handler asks its request's [`Work`] for a result. If that is missing, the work notes a task and returns an error,
//! and the handler's decision is discarded. Once the tasks have run, the request is decided again. A result depends
//! only on its key, so it stays true however the state changes meanwhile.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use tidelog_rest::service::Response;
use tidelog_schemas::{Guid, Model, Schema};

use crate::parsed::{Parser, Source};
use crate::record::Fingerprints;
use crate::response::{Outcome, invalid_schema};

/// A way to print a schema.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Form {
    Stored,
    Normalized,
    /// The normal form without the differences that only a lookup ignores.
    ForLookup,
    /// A Protobuf text with every map as `map<K, V>`.
    ShortMaps,
    /// A Protobuf file descriptor in base64.
    Serialized,
    /// An Avro schema with the types of its references inside it.
    Resolved,
    ResolvedAndNormalized,
}

type Task = Box<dyn FnOnce(&mut Parser) + Send + Sync>;

/// The tasks that a request waits for.
#[derive(Default)]
pub(crate) struct Tasks {
    all: Vec<Task>,
    /// The size of the texts that they read.
    pub(crate) bytes: usize,
}

impl Tasks {
    pub(crate) fn run(self, parser: &mut Parser) {
        self.all.into_iter().for_each(|task| task(parser));
    }
}

impl fmt::Debug for Tasks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} tasks", self.all.len())
    }
}

/// Each cell is filled by a task.
type Results<K, V> = BTreeMap<K, Arc<OnceLock<V>>>;

/// A new schema, the number and GUID of each old version, and the names of the level and the policy.
pub(crate) type Comparison = (Source, Vec<(i32, Guid)>, String);

#[derive(Debug, Default)]
pub(crate) struct Work {
    tasks: Tasks,
    texts: Results<(Source, Form), Outcome<Arc<str>>>,
    fingerprints: Results<Source, Option<Fingerprints>>,
    comparisons: Results<Comparison, Vec<String>>,
    listing: Results<(), Response>,
}

fn unfinished() -> Response {
    Response::new(503, "")
}

fn get<K: Ord, V: Clone + Send + Sync + 'static>(
    (results, tasks): (&mut Results<K, V>, &mut Tasks),
    key: K,
    bytes: usize,
    compute: impl FnOnce(&mut Parser) -> V + Send + Sync + 'static,
) -> Outcome<V> {
    let cell = results.entry(key).or_insert_with(|| {
        let cell = Arc::new(OnceLock::new());
        let own = Arc::clone(&cell);
        tasks.bytes += bytes;
        tasks.all.push(Box::new(move |parser| _ = own.set(compute(parser))));
        cell
    });
    cell.get().cloned().ok_or_else(unfinished)
}

impl Work {
    /// Returns the tasks that the last decision has lacked.
    pub(crate) fn take_tasks(&mut self) -> Option<Tasks> {
        (!self.tasks.all.is_empty()).then(|| std::mem::take(&mut self.tasks))
    }

    /// Fails if a result was missing. A handler that goes on after an error calls this first.
    pub(crate) fn require_finished(&self) -> Outcome<()> {
        if self.tasks.all.is_empty() { Ok(()) } else { Err(unfinished()) }
    }

    pub(crate) fn print(&mut self, source: Source, form: Form) -> Outcome<Arc<str>> {
        get((&mut self.texts, &mut self.tasks), (source.clone(), form), source.bytes(), move |parser| {
            let schema = parser.parse(&source)?;
            Ok(match (form, schema.model()) {
                (Form::Normalized, _) => schema.normalized().into(),
                (Form::ForLookup, _) => lookup_form(&schema).unwrap_or_else(|| schema.normalized()).into(),
                (Form::ShortMaps, Model::Protobuf(file)) => file.with_short_maps().into(),
                (Form::Serialized, Model::Protobuf(file)) => file.serialized().into(),
                (Form::Resolved | Form::ResolvedAndNormalized, Model::Avro(avro)) => {
                    let text = avro.resolved(form == Form::ResolvedAndNormalized);
                    text.ok_or_else(|| invalid_schema("its references do not fit into one text"))?.into()
                }
                _ => schema.text().into(),
            })
        })?
    }

    /// Returns `None` if the schema cannot be parsed.
    pub(crate) fn fingerprints(&mut self, source: Source) -> Outcome<Option<Fingerprints>> {
        get((&mut self.fingerprints, &mut self.tasks), source.clone(), source.bytes(), move |parser| {
            let schema = parser.parse(&source).ok()?;
            let normal = fingerprint(&schema.normalized());
            Some((fingerprint(schema.text()), normal, lookup_form(&schema).map_or(normal, |text| fingerprint(&text))))
        })
    }

    pub(crate) fn compare(
        &mut self,
        key: Comparison,
        bytes: usize,
        compare: impl FnOnce(&mut Parser) -> Vec<String> + Send + Sync + 'static,
    ) -> Outcome<Vec<String>> {
        get((&mut self.comparisons, &mut self.tasks), key, bytes, compare)
    }

    /// Writes a long response. The first one counts, since its state was current when the request had arrived.
    pub(crate) fn list(
        &mut self,
        bytes: usize,
        write: impl FnOnce() -> Response + Send + Sync + 'static,
    ) -> Outcome<Response> {
        get((&mut self.listing, &mut self.tasks), (), bytes, |_| write())
    }
}

fn lookup_form(schema: &Schema) -> Option<String> {
    if let Model::Protobuf(file) = schema.model() { file.lookup_form() } else { None }
}

pub(crate) fn fingerprint(text: &str) -> Guid {
    Guid::of(text, &[], &[])
}
