//! The open files of one partition: one for each directory and combination of schemas. They are committed together.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use tidelog_sdk::{Result, SinkRecord};

use super::prepare::Prepared;
use super::settings::Settings;
use crate::format::{Encoder, Rows};
use crate::log::{Commit, FileEntry, ObjectEntry};
use crate::names;

/// What an open object counts towards the buffer limit besides its rows.
const OBJECT_BYTES: usize = 1024;

/// The topic, the directory, and the addresses of the encoders, which the open file keeps alive.
type FileKey = (Arc<str>, String, Vec<usize>);

struct OpenFile {
    entry: FileEntry,
    /// The name of its objects, without their endings.
    stem: String,
    objects: Vec<(Arc<Encoder>, Rows)>,
}

#[derive(Default)]
pub(super) struct Buffer {
    files: Vec<OpenFile>,
    index: HashMap<FileKey, usize>,
    schemas: Vec<String>,
    pub(super) records: u64,
    pub(super) bytes: usize,
    /// The offset of the first record, and the wall-clock time of its arrival.
    pub(super) start: Option<(i64, i64)>,
    /// The first extracted time.
    pub(super) first_time: Option<i64>,
    pub(super) end_offset: i64,
    pub(super) max_timestamp: i64,
}

/// Returns the stem of a file that starts with this record, or the reason why no store could take its objects.
///
/// The last segment has the original topic, so names stay unique if a transform routes two topics to one.
pub(super) fn stem(
    settings: &Settings,
    record: &SinkRecord,
    prepared: &Prepared<'_>,
    generation: usize,
) -> Result<String, String> {
    let [topic, original] = [&record.topic, &record.original_topic].map(|name| names::escape(name));
    let (SinkRecord { partition, offset, .. }, Settings { file_delimiter: delimiter, offset_width, .. }) =
        (record, settings);
    let mut stem =
        format!("{topic}/{}/{original}{delimiter}{partition}{delimiter}{offset:0offset_width$}", prepared.directory);
    if generation > 0 {
        stem += &format!(".g{generation}");
    }
    for (encoder, _) in &prepared.rows {
        names::validate(&(names::join(&settings.topics_dir, &stem) + &encoder.ending))?;
    }
    Ok(stem)
}

impl Buffer {
    pub(super) fn file_count(&self) -> usize {
        self.files.len()
    }

    /// Adds a record. If it returns a reason to reject the record, it has changed nothing.
    pub(super) fn add(
        &mut self,
        (settings, generation): (&Settings, usize),
        record: &SinkRecord,
        prepared: Prepared<'_>,
        now: i64,
    ) -> Result<(), String> {
        let addresses = prepared.rows.iter().map(|(encoder, _)| Arc::as_ptr(encoder).addr()).collect();
        let key = (Arc::clone(&record.topic), prepared.directory.clone(), addresses);
        let index = match self.index.get(&key) {
            Some(index) => *index,
            None => self.open_file(key, stem(settings, record, &prepared, generation)?, &prepared),
        };
        let file = &mut self.files[index];
        for ((encoder, rows), (_, row)) in file.objects.iter_mut().zip(prepared.rows) {
            self.bytes += encoder.append(rows, row);
        }
        match file.entry.runs.last_mut() {
            Some((first, length)) if *first + i64::from(*length) == record.offset => *length += 1,
            _ => file.entry.runs.push((record.offset, 1)),
        }
        self.records += 1;
        self.bytes += Commit::RECORD_BYTES;
        self.start.get_or_insert((record.offset, now));
        self.first_time = self.first_time.or(prepared.time);
        self.end_offset = record.offset + 1;
        self.max_timestamp = self.max_timestamp.max(record.timestamp);
        Ok(())
    }

    fn open_file(&mut self, key: FileKey, stem: String, prepared: &Prepared<'_>) -> usize {
        let mut objects = Vec::new();
        for (encoder, _) in &prepared.rows {
            self.bytes += OBJECT_BYTES;
            for text in encoder.schema_text.iter().chain(&encoder.shape_text) {
                if !self.schemas.contains(text) {
                    // The parsed forms of a schema take several times the space of its text.
                    self.bytes += 8 * text.len();
                    self.schemas.push(text.clone());
                }
            }
            objects.push((Arc::clone(encoder), Rows::default()));
        }
        let tombstone_key =
            prepared.omitted.as_ref().map(|(key, schema)| (key.json.clone(), schema.as_deref().cloned()));
        let entry = FileEntry { topic: key.0.to_string(), runs: Vec::new(), objects: Vec::new(), tombstone_key };
        self.index.insert(key, self.files.len());
        self.files.push(OpenFile { entry, stem, objects });
        self.files.len() - 1
    }

    /// Returns the files, their schemas, and the content of their objects.
    pub(super) fn finish(self) -> Result<(Vec<FileEntry>, Vec<String>, Vec<Bytes>)> {
        let (mut files, mut contents) = (Vec::new(), Vec::new());
        let index_of = |text: Option<&String>| self.schemas.iter().position(|known| Some(known) == text);
        for OpenFile { mut entry, stem, objects } in self.files {
            for (encoder, rows) in objects {
                let (layout, content) = encoder.finish(rows)?;
                entry.objects.push(ObjectEntry {
                    name: format!("{stem}{}", encoder.ending),
                    part: encoder.part,
                    layout,
                    schema: index_of(encoder.schema_text.as_ref()),
                    shape: index_of(encoder.shape_text.as_ref()),
                    size: content.len() as u64,
                    crc32: ObjectEntry::checksum(&content),
                    is_staged_alone: false,
                });
                contents.push(content);
            }
            files.push(entry);
        }
        Ok((files, self.schemas, contents))
    }
}
