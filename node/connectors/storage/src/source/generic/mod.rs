//! Reads objects that have no commits. Each is a source partition, so they may appear in any order of names.

mod selection;

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use selection::Route;
pub(super) use selection::Selection;
use serde::Deserialize;
use tidelog_sdk::{Batch, Error, Json, Offsets, Record, Result, Value, json};

use super::{Mode, Settings};
use crate::format::lines;
use crate::names;
use crate::store::Store;

/// The limit on an object, before and after decompression. The task holds one in memory.
const BYTES_MAX: u64 = 256 << 20;

/// The source offset of an object.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Progress {
    /// The number of bytes that have been read, after decompression.
    position: usize,
    done: bool,
}

impl Progress {
    pub(super) fn parse(json: &Json) -> Result<Self> {
        let invalid = || Error::config(format!(r#"invalid offset {json}: use {{"position": 0}} or {{"done": true}}"#));
        Self::deserialize(json).ok().filter(|_| json.is_object()).ok_or_else(invalid)
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Object {
    route: Route,
    name: String,
    size: u64,
}

impl Object {
    /// The inner error makes the object a bad record.
    fn download(&self, store: &dyn Store) -> Result<Result<Bytes, String>> {
        if self.size > BYTES_MAX {
            return Ok(Err(format!("it has more than {BYTES_MAX} bytes")));
        }
        let content = store.get(&self.name)?.ok_or_else(|| "it was deleted before it could be read".to_owned());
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
        Ok(Self { settings, selection, store, progress, queue: BTreeSet::new(), content: None })
    }
}

impl Mode for Task {
    fn is_idle(&self) -> bool {
        self.queue.is_empty()
    }

    fn scan(&mut self) -> Result<()> {
        let Settings { topics_dir, topics, .. } = &self.settings;
        let (mut directories, mut has_match) = (vec![topics_dir.clone()], false);
        while let Some(directory) = directories.pop() {
            // As in Hadoop, these prefixes mark metadata and files that are still being written.
            for entry in self.store.entries(&directory)?.into_iter().filter(|it| !it.name.starts_with(['.', '_'])) {
                let name = names::join(&directory, &entry.name);
                let Some(size) = entry.size else {
                    directories.push(name);
                    continue;
                };
                let route = self.selection.route(topics_dir, &name).map_err(Error::config)?;
                let Some(route) = route.filter(|it| topics.is_empty() || topics.contains(&it.topic)) else { continue };
                has_match = true;
                let (key, partition) = route.partition.map_or((&name, 0), |partition| (&route.topic, partition));
                if size > 0 && self.settings.owns(key, partition) && !self.progress.get(&name).is_some_and(|it| it.done)
                {
                    self.queue.insert(Object { route, name, size });
                }
            }
        }
        if !has_match && self.progress.is_empty() {
            let message = format!("the directory {topics_dir:?} has no matching objects yet: check topic.regex.list");
            return Err(Error::retriable(message));
        }
        Ok(())
    }

    fn poll(&mut self, batch: &mut Batch) -> Result<()> {
        let Some(object @ Object { route, name, .. }) = self.queue.first() else { return Ok(()) };
        let (topic, source) = (self.settings.destination(&route.topic), json!({"object": name}));
        let new_record = |value| Record::new(&topic, value).source(&source);
        let content = match self.content.take().map_or_else(|| object.download(&*self.store), |it| Ok(Ok(it)))? {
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
                return Ok(());
            }
            let row = finder.find(rest).filter(|_| !separator.is_empty()).map_or(rest, |length| &rest[..length]);
            let start = progress.position;
            let origin = || format!("the row at byte {start} of {name}");
            progress.position += row.len() + separator.len();
            let record = match self.selection.decode(row) {
                Ok(None) => continue,
                Ok(Some(value)) => partition.into_iter().fold(new_record(value), Record::partition),
                Err(cause) => new_record(row.into()).rejected(format_args!("cannot read {}: {cause}", origin())),
            };
            batch.push_or_reject(record.offset(json!({"position": progress.position})), origin)?;
        }
        progress.done = true;
        self.queue.pop_first();
        batch.push_offset(&source, json!({"done": true})).map(drop)
    }
}
