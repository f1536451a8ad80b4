//! Reads objects that have no commits. Each is a source partition, so they may appear in any order of names.

mod progress;
mod selection;

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
pub(super) use progress::Progress;
pub(super) use selection::Selection;
use selection::{Matches, Route};
use tidelog_connectors_common::{schema, status};
use tidelog_sdk::{Batch, Error, ErrorClass, Offsets, Record, Result, Value, json};

use super::{Mode, Settings};
use crate::format::lines;
use crate::names;
use crate::store::Store;

/// The limit on an object, before and after decompression. The task holds one in memory.
const BYTES_MAX: u64 = 256 << 20;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Object {
    route: Route,
    name: String,
    size: u64,
    version: String,
}

impl Object {
    /// The inner error makes the object a bad record.
    fn download(&self, store: &dyn Store) -> Result<Result<Bytes, String>> {
        if self.size > BYTES_MAX {
            return Ok(Err(format!("it has more than {BYTES_MAX} bytes")));
        }
        let content = match store.get(&self.name) {
            Err(error) if error.class() == ErrorClass::Data => Err(error.to_string()),
            content => content?.ok_or_else(|| "it was deleted before it could be read".to_owned()),
        };
        Ok(content.and_then(|content| lines::decompress(content, self.name.ends_with(".gz"), BYTES_MAX)))
    }
}

pub(super) struct Task {
    settings: Settings,
    selection: Selection,
    store: Box<dyn Store>,
    progress: HashMap<String, Progress>,
    queue: BTreeSet<Object>,
    /// The content of the first object in the queue, if a poll has read part of it.
    content: Option<Bytes>,
    /// The finished objects whose offsets have gained a version and must be stored again.
    completed_offsets: Vec<String>,
}

impl Task {
    pub(super) fn new(
        settings: Settings,
        selection: Selection,
        store: Box<dyn Store>,
        stored: &Offsets,
    ) -> Result<Self> {
        let objects = stored.iter().filter_map(|(source, offset)| Some((source["object"].as_str()?, offset)));
        let progress = objects.map(|(name, it)| Ok((name.to_owned(), Progress::parse(it)?))).collect::<Result<_>>()?;
        Ok(Self {
            settings,
            selection,
            store,
            progress,
            queue: BTreeSet::new(),
            content: None,
            completed_offsets: Vec::new(),
        })
    }

    /// Queues an object, unless it has been read and has not changed since.
    fn enqueue(&mut self, object: Object) {
        match self.progress.get_mut(&object.name).filter(|it| it.done).map(|it| &mut it.version) {
            Some(version @ None) => {
                *version = Some(object.version);
                self.completed_offsets.push(object.name);
            }
            Some(Some(version)) if *version == object.version => {}
            _ => _ = self.queue.insert(object),
        }
    }

    /// Downloads an object, and moves its progress to the first row that has not been read.
    fn open(&mut self, object: &Object) -> Result<Result<Bytes, String>> {
        let content = object.download(&*self.store)?;
        let progress = self.progress.entry(object.name.clone()).or_default();
        if let Ok(content) = &content {
            *progress = progress.resume(content, self.selection.separator.as_bytes()).unwrap_or_else(|| {
                tidelog_sdk::warn(format!("the object {} has new content: reading it from the start", object.name));
                Progress::default()
            });
        }
        Ok(content)
    }
}

impl Mode for Task {
    fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.completed_offsets.is_empty()
    }

    fn scan(&mut self) -> Result<Vec<String>> {
        let topics_dir = self.settings.topics_dir.clone();
        let mut directories = vec![topics_dir.clone()];
        let mut matches = Matches::default();
        let mut topics = BTreeSet::new();
        let mut unreadable = BTreeSet::new();
        while let Some(directory) = directories.pop() {
            for entry in self.store.entries(&directory)? {
                let name = names::join(&directory, &entry.name);
                if self.selection.is_hidden(&topics_dir, &name, entry.size.is_none()) {
                    continue;
                }
                let Some(size) = entry.size else {
                    if self.store.accepts(&name) {
                        directories.push(name);
                    } else {
                        unreadable.insert(name + "/");
                    }
                    continue;
                };
                let route = self.selection.route(&topics_dir, &name, &mut matches).map_err(Error::config)?;
                let Some(route) = route.filter(|it| self.settings.selects(&it.topic)) else { continue };
                if !self.store.accepts(&name) {
                    unreadable.insert(name);
                    continue;
                }
                topics.insert(route.topic.clone());
                let (key, partition) = route.partition.map_or((&name, 0), |partition| (&route.topic, partition));
                if size > 0 && self.settings.owns(key, partition) {
                    self.enqueue(Object { route, name, size, version: entry.version });
                }
            }
        }
        if topics.is_empty() && unreadable.is_empty() {
            let message = format!("the directory {topics_dir:?} has no matching objects yet: check topic.regex.list");
            return if self.progress.is_empty() { Err(Error::retriable(message)) } else { Ok(vec![message]) };
        }
        let mut warnings = [self.selection.warnings(&matches), self.settings.missing_topics(&topics)].concat();
        if !unreadable.is_empty() {
            warnings.push(format!(
                "cannot read {}: rename objects whose names start with a slash, have a control character or are not \
                 UTF-8",
                status::list(unreadable.iter().map(|name| format!("{name:?}")))
            ));
        }
        Ok(warnings)
    }

    fn poll(&mut self, batch: &mut Batch) -> Result<()> {
        while let Some(name) = self.completed_offsets.pop() {
            batch.push_offset(&json!({"object": name}), self.progress[&name].to_offset())?;
            if batch.is_full() {
                return Ok(());
            }
        }
        let Some(object) = self.queue.pop_first() else { return Ok(()) };
        let Object { route, name, .. } = &object;
        let (topic, source) = (self.settings.destination(&route.topic), json!({"object": name}));
        let new_record = |value: Value| match value {
            Value::Bytes(_) => Record::new(&topic, value).source(&source).value_schema(schema::bytes()),
            _ => Record::new(&topic, value).source(&source),
        };
        let content = match self.content.take().map_or_else(|| self.open(&object), |it| Ok(Ok(it)))? {
            Ok(content) => content,
            Err(cause) => {
                batch.push(new_record(Value::Null).rejected(format_args!("cannot read the object {name}: {cause}")))?;
                Bytes::new()
            }
        };
        let (progress, separator) = (self.progress.entry(name.clone()).or_default(), &self.selection.separator);
        let finder = memchr::memmem::Finder::new(separator);
        let partition = route.partition.filter(|_| self.settings.keeps_partitions);
        while let Some(rest @ [_, ..]) = content.get(progress.position..) {
            if batch.is_full() {
                self.content = Some(content);
                self.queue.insert(object);
                return Ok(());
            }
            let row = finder.find(rest).filter(|_| !separator.is_empty()).map_or(rest, |length| &rest[..length]);
            let start = progress.position;
            let origin = || format!("the row at byte {start} of {name}");
            progress.advance(row, separator.as_bytes());
            let record = match self.selection.decode(row) {
                Ok(None) => continue,
                Ok(Some(value)) => partition.into_iter().fold(new_record(value), Record::partition),
                Err(cause) => new_record(row.into()).rejected(format_args!("cannot read {}: {cause}", origin())),
            };
            batch.push_or_reject(record.offset(progress.to_offset()), origin)?;
        }
        progress.done = true;
        progress.version = Some(object.version.clone());
        batch.push_offset(&source, progress.to_offset()).map(drop)
    }
}
