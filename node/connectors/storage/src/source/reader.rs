//! Reads the records of one commit, in the order of their offsets.

use std::sync::Arc;

use bytes::Bytes;
use tidelog_sdk::{Json, Result, Value};

use super::cursor;
use crate::format::headers::{self, Header};
use crate::format::keyed::Shape;
use crate::format::{self, Part, Values};
use crate::log::{Commit, CommitLog, ObjectEntry};
use crate::names;
use crate::store::Store;

/// A record, with the parts that the sink has stored.
#[derive(Default)]
pub(crate) struct Restored {
    pub(crate) key: (Value, Option<Arc<Json>>),
    pub(crate) value: (Value, Option<Arc<Json>>),
    pub(crate) headers: Vec<Header>,
    pub(crate) timestamp: Option<i64>,
}

pub(crate) struct Item {
    pub(crate) topic: Arc<str>,
    pub(crate) offset: i64,
    /// An error stands for this record and the rest of its file.
    pub(crate) record: Result<Restored, String>,
}

struct Object {
    name: String,
    part: Part,
    schema: Option<Arc<Json>>,
    /// The shape of keyed rows.
    shape: Option<Shape>,
    rows: Values,
}

impl Object {
    fn new(commit: &Commit, entry: &ObjectEntry, schema: Option<Arc<Json>>, content: Option<Bytes>) -> Self {
        let shape = entry.shape.and_then(|index| Shape::parse(&commit.schemas[index]));
        let rows = match content {
            _ if shape.is_some() != entry.shape.is_some() => Err("its commit has an invalid shape for it".to_owned()),
            None => Err("it does not exist".to_owned()),
            Some(content) if !entry.matches(&content) => Err("it has changed since the sink wrote it".to_owned()),
            Some(content) => {
                format::decode(entry.part, &entry.layout, entry.schema.map(|index| &*commit.schemas[index]), content)
            }
        };
        let rows = rows.unwrap_or_else(|cause| Box::new(std::iter::repeat(Err(cause))));
        Self { name: entry.name.clone(), part: entry.part, schema, shape, rows }
    }

    fn read_into(&mut self, record: &mut Restored) -> Result<(), String> {
        let value = self.rows.next().ok_or("it has too few rows")??;
        match self.part {
            Part::Value if let Some(shape) = &self.shape => {
                let parts = shape.split(self.schema.is_some(), &value.to_bytes());
                let (key, value, headers) = parts.ok_or("a row has no valid column _kafka")?;
                record.key = with_schema(key, shape.key.schema());
                record.value = with_schema(value, shape.value.schema());
                record.headers.extend(headers);
            }
            Part::Value => record.value = with_schema(value, self.schema.as_ref()),
            Part::Key => record.key = with_schema(value, self.schema.as_ref()),
            Part::Headers => record.headers = headers::decode(&value)?,
            Part::Timestamp => {
                let millis: i64 = serde_json::from_slice(&value.to_bytes()).map_err(|error| error.to_string())?;
                record.timestamp = (millis >= 0).then_some(millis);
            }
        }
        Ok(())
    }
}

/// With a schema, `JsonConverter` would write an envelope around a null.
fn with_schema(value: Value, schema: Option<&Arc<Json>>) -> (Value, Option<Arc<Json>>) {
    if value == Value::Null { (value, None) } else { (value, schema.cloned()) }
}

struct File {
    topic: Arc<str>,
    objects: Vec<Object>,
    /// Whether its error has been returned.
    has_failed: bool,
    /// Whether its records are tombstones without rows.
    has_tombstones: bool,
    /// The key of the next such tombstone, unless its delete event is unreadable.
    next_key: Option<(Value, Option<Arc<Json>>)>,
}

pub(crate) struct CommitReader {
    files: Vec<File>,
    /// Each offset with the index of its file.
    order: std::vec::IntoIter<(i64, usize)>,
    start_offset: i64,
    pub(super) writer: String,
}

impl CommitReader {
    /// Downloads the objects of a commit. Returns `None` if there is no such commit.
    pub(crate) fn open(
        store: &dyn Store,
        topics_dir: &str,
        log: &CommitLog,
        (number, start_offset): (u64, i64),
    ) -> Result<Option<Self>> {
        let Some(commit) = log.read(store, number)? else { return Ok(None) };
        // The sink may have died before it published the objects. It deletes the staged copy only afterwards.
        let mut staged = log.staged(store, number, &commit)?.into_iter();
        // `format::decode` reports a schema that is invalid.
        let schemas: Vec<_> = commit.schemas.iter().map(|text| text.parse::<Json>().ok().map(Arc::new)).collect();
        let (mut files, mut order) = (Vec::new(), Vec::new());
        for file in &commit.files {
            let mut objects = Vec::new();
            for entry in &file.objects {
                let content = match staged.next().flatten() {
                    None => store.get(&names::join(topics_dir, &entry.name))?,
                    content => content,
                };
                objects.push(Object::new(&commit, entry, entry.schema.and_then(|it| schemas[it].clone()), content));
            }
            order.extend(file.offsets().map(|offset| (offset, files.len())));
            let key = file.tombstone_key.clone();
            let next_key = key.map(|(json, schema)| (Value::RawJson(json.into()), schema.map(Arc::new)));
            let has_tombstones = next_key.is_some();
            files.push(File {
                topic: file.topic.as_str().into(),
                objects,
                has_failed: false,
                has_tombstones,
                next_key,
            });
        }
        order.sort_unstable();
        Ok(Some(Self { files, order: order.into_iter(), start_offset, writer: cursor::writer(&commit) }))
    }
}

impl Iterator for CommitReader {
    type Item = Item;

    fn next(&mut self) -> Option<Item> {
        loop {
            let (offset, index) = self.order.next()?;
            let file = &mut self.files[index];
            let is_readable = !file.has_failed && file.has_tombstones == file.next_key.is_some();
            let mut record = Restored { key: file.next_key.take().unwrap_or_default(), ..Restored::default() };
            let errors = file.objects.iter_mut().filter_map(|object| {
                let cause = object.read_into(&mut record).err()?;
                Some(format!("cannot restore the object {}: {cause}", object.name))
            });
            // Every object must advance by one row, even after an error in another.
            let error = errors.reduce(|first, _| first);
            let is_due = is_readable && offset >= self.start_offset;
            if is_due && error.is_some() {
                file.has_failed = true;
                file.objects.clear();
            }
            let topic = Arc::clone(&file.topic);
            if let Some(&(_, next)) = self.order.as_slice().first()
                && self.files[next].has_tombstones
            {
                self.files[next].next_key = (is_readable && error.is_none()).then(|| record.key.clone());
            }
            if is_due {
                return Some(Item { topic, offset, record: error.map_or(Ok(record), Err) });
            }
        }
    }
}
