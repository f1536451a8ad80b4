//! The stored form of a commit, which is JSON, and of its staged content.

use std::io::{self, Read as _, Write as _};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tidelog_sdk::Json;

use crate::format::keyed::{DeletedKey, Shape, Typing, is_record};
use crate::format::{Layout, Part};
use crate::names;
use crate::store::OBJECT_BYTES_MAX;

/// The objects that hold one range of a partition's offsets.
#[derive(Serialize, Deserialize)]
pub(crate) struct Commit {
    pub(crate) version: u32,
    /// The connector that owns the log.
    pub(crate) owner: String,
    /// The random id of the task attempt that has staged the content.
    pub(crate) attempt: u64,
    /// Every topic that has had this name, oldest first. A former task may still hold records of an old one.
    pub(crate) generations: Vec<Generation>,
    /// Connect schemas, as `JsonConverter` writes them, and the shapes of keyed rows.
    pub(crate) schemas: Vec<String>,
    pub(crate) files: Vec<FileEntry>,
    /// Set if the last record is a delete event.
    pub(crate) last_delete: Option<DeletedKey>,
}

/// The progress of one topic. Recreating the topic starts another generation.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Generation {
    pub(crate) topic_id: Option<String>,
    /// The offset after the last record.
    pub(crate) end_offset: i64,
    /// The highest timestamp of any record or commit.
    pub(crate) max_timestamp: i64,
}

/// Records that share a directory and their schemas. Each of the objects has one row for each record.
#[derive(Serialize, Deserialize)]
pub(crate) struct FileEntry {
    /// The topic after transforms.
    pub(crate) topic: String,
    /// The first offset and the length of each run of consecutive offsets.
    pub(crate) runs: Vec<(i64, u32)>,
    pub(crate) objects: Vec<ObjectEntry>,
    /// Set for tombstones that have no rows. This is the key of the first, as JSON, with its schema, because its delete
    /// event may be in the previous commit. Each of the others has the key of the record before it.
    pub(crate) tombstone_key: Option<(String, Option<Json>)>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ObjectEntry {
    /// Relative to `topics.dir`, so that the directory can be moved.
    pub(crate) name: String,
    pub(crate) part: Part,
    pub(crate) layout: Layout,
    /// An index into [`Commit::schemas`].
    pub(crate) schema: Option<usize>,
    /// Another such index, if the object has [keyed](crate::format::keyed) rows.
    pub(crate) shape: Option<usize>,
    pub(crate) size: u64,
    pub(crate) crc32: u32,
    /// Whether the content is staged as an object of its own, and not in the commit's bundle.
    #[serde(default)]
    pub(crate) is_staged_alone: bool,
}

impl ObjectEntry {
    pub(crate) fn checksum(content: &[u8]) -> u32 {
        crc32fast::hash(content)
    }

    pub(crate) fn matches(&self, content: &[u8]) -> bool {
        self.size == content.len() as u64 && self.crc32 == Self::checksum(content)
    }
}

impl FileEntry {
    pub(crate) fn offsets(&self) -> impl DoubleEndedIterator<Item = i64> {
        self.runs.iter().flat_map(|&(first, length)| first..first + i64::from(length))
    }

    pub(crate) fn record_count(&self) -> usize {
        self.runs.iter().map(|(_, length)| *length as usize).sum()
    }
}

impl Commit {
    pub(super) const VERSION: u32 = 1;
    /// What each record counts towards the sink's buffer limit besides its content, which limits their number too.
    pub(crate) const RECORD_BYTES: usize = 32;

    pub(super) fn parse(json: &[u8]) -> Result<Self, String> {
        let commit: Self = serde_json::from_slice(json).map_err(|error| error.to_string())?;
        if commit.version != Self::VERSION {
            return Err(format!("its version {} needs a newer tidelog-connectors", commit.version));
        }
        commit.objects().try_for_each(|(_, object)| names::validate(&object.name))?;
        let mut runs = commit.files.iter().flat_map(|file| &file.runs);
        let records: usize = commit.files.iter().map(FileEntry::record_count).sum();
        let is_valid = runs.all(|(first, length)| *first >= 0 && first.checked_add((*length).into()).is_some())
            && records <= OBJECT_BYTES_MAX as usize / Self::RECORD_BYTES
            && commit.objects().map(|(_, object)| object.size).fold(0, u64::saturating_add) <= OBJECT_BYTES_MAX
            && commit.objects().all(|(_, it)| it.schema.max(it.shape).is_none_or(|index| index < commit.schemas.len()));
        if is_valid { Ok(commit) } else { Err("an offset, a size or a schema index is out of range".to_owned()) }
    }

    pub(crate) fn objects(&self) -> impl Iterator<Item = (&FileEntry, &ObjectEntry)> {
        self.files.iter().flat_map(|file| file.objects.iter().map(move |object| (file, object)))
    }

    /// Returns the topic and the shape of the last object of values.
    pub(super) fn last_shape(&self) -> Option<(String, Shape)> {
        let (file, object) = self.objects().filter(|(_, object)| object.part == Part::Value).last()?;
        let shape = match object.shape {
            Some(index) => Shape::parse(&self.schemas[index])?,
            None => {
                let schema: Json = self.schemas[object.schema?].parse().ok()?;
                Shape { key: Typing::Unknown, is_nested: !is_record(&schema), value: Typing::Schema(schema.into()) }
            }
        };
        Some((file.topic.clone(), shape))
    }

    pub(super) fn has_bundle(&self) -> bool {
        self.objects().any(|(_, object)| !object.is_staged_alone)
    }

    /// Joins the objects that are not staged alone into the bundle.
    pub(super) fn pack(&self, contents: &[Bytes]) -> io::Result<Bytes> {
        let mut encoder = snap::write::FrameEncoder::new(Vec::new());
        let mut bundled = self.objects().zip(contents).filter(|((_, object), _)| !object.is_staged_alone);
        bundled.try_for_each(|(_, content)| encoder.write_all(content))?;
        Ok(encoder.into_inner().map_err(|error| error.into_error())?.into())
    }

    /// Splits the bundle. Returns `None` if it is damaged.
    pub(super) fn unpack(&self, bundle: &[u8]) -> Option<Vec<Bytes>> {
        let mut decoder = snap::read::FrameDecoder::new(bundle);
        let next = |(_, object): (_, &ObjectEntry)| {
            let mut content = vec![0; object.size as usize];
            decoder.read_exact(&mut content).ok()?;
            object.matches(&content).then(|| content.into())
        };
        self.objects().filter(|(_, object)| !object.is_staged_alone).map(next).collect()
    }
}
