//! The records of a produce request, as the two versions of the API describe them.

use std::sync::Arc;

use bytes::Bytes;
use tidelog_protocol::time::Timestamp;
use tidelog_schemas::client::Part;

use crate::format::Format;
use crate::json::Reader;
use crate::response::{Error, code, quote};
use crate::schemas::{Choice, Naming, Source};
use crate::settings::RECORDS_MAX;

const HEADERS_MAX: usize = 10_000;
const SUBJECT_BYTES_MAX: usize = 1_024;
/// Estimates of the memory that the proxy and its client need besides the bytes.
const RECORD_OVERHEAD: usize = 512;
const HEADER_OVERHEAD: usize = 64;

#[derive(Clone, Debug)]
pub(crate) enum Api {
    /// The request succeeds or fails as a whole. The schemas are those of all keys and of all values.
    V2 { key_schema: Option<usize>, value_schema: Option<usize> },
    /// Each record has a result of its own.
    V3 { cluster_id: String },
}

/// A key or a value.
#[derive(Clone, Debug)]
pub(super) struct Data {
    /// `None` if the type of the schema decides.
    pub(super) format: Option<Format>,
    /// An index into the batch's schemas. With one, `bytes` is JSON until it is encoded.
    pub(super) schema: Option<usize>,
    pub(super) bytes: Option<Bytes>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Draft {
    pub(super) partition: Option<i32>,
    pub(super) key: Option<Data>,
    pub(super) value: Option<Data>,
    pub(super) headers: Vec<(String, Option<Bytes>)>,
    pub(super) timestamp: Option<Timestamp>,
}

impl Draft {
    pub(super) fn has_key(&self) -> bool {
        self.key.as_ref().is_some_and(|key| key.bytes.is_some())
    }

    /// Returns the size of the key, the value and the headers.
    pub(super) fn bytes(&self) -> usize {
        let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers: usize = self.headers.iter().map(|(name, value)| HEADER_OVERHEAD + name.len() + size(value)).sum();
        headers + self.key.iter().chain(&self.value).map(|data| size(&data.bytes)).sum::<usize>()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Batch {
    pub(super) api: Api,
    pub(super) topic: String,
    pub(super) schemas: Vec<Choice>,
    pub(super) records: Vec<Result<Draft, Error>>,
    /// The size of the JSON, which the records may keep in memory.
    pub(super) body_bytes: usize,
}

impl Batch {
    pub(crate) fn memory(&self) -> usize {
        let records: usize = self.records.iter().flatten().map(Draft::bytes).sum();
        records.max(self.body_bytes) + RECORD_OVERHEAD * self.records.len()
    }

    /// Parses the body of a request of API v2. `partition` is the one in the path.
    pub(crate) fn v2(topic: &str, partition: Option<i32>, format: Format, body: &Bytes) -> Result<Self, Error> {
        let mut drafts = Vec::new();
        let mut key = V2Schema::default();
        let mut value = V2Schema::default();
        let mut reader = Reader::new(body)?;
        if reader.peek().is_some() {
            reader.object(|reader, name| {
                match name {
                    "records" => {
                        drafts = reader.array(name, RECORDS_MAX, |it| v2_record(it, partition, format, body))?
                    }
                    "key_schema_id" => key.id = reader.raw()?.integer()?,
                    "value_schema_id" => value.id = reader.raw()?.integer()?,
                    "key_schema" => key.text = schema_text(reader)?,
                    "value_schema" => value.text = schema_text(reader)?,
                    _ => {
                        let known = "records, key_schema, key_schema_id, value_schema and value_schema_id";
                        return Err(Error::unknown_field(name, known));
                    }
                }
                Ok(())
            })?;
        }
        reader.end()?;
        if drafts.is_empty() {
            return Err(Error::invalid("The request has no records: send {\"records\": [{\"value\": ...}]}."));
        }
        let mut schemas = Vec::new();
        let key_schema = attach_schema(&mut schemas, format, Part::Key, key, &mut drafts)?;
        let value_schema = attach_schema(&mut schemas, format, Part::Value, value, &mut drafts)?;
        let records = drafts.into_iter().map(Ok).collect();
        Ok(Self {
            api: Api::V2 { key_schema, value_schema },
            topic: topic.to_owned(),
            schemas,
            records,
            body_bytes: body.len(),
        })
    }

    /// Creates a batch of API v3 without records.
    pub(crate) fn v3(cluster_id: &str, topic: &str) -> Self {
        let api = Api::V3 { cluster_id: cluster_id.to_owned() };
        Self { api, topic: topic.to_owned(), schemas: Vec::new(), records: Vec::new(), body_bytes: 0 }
    }

    pub(crate) fn record_count(&self) -> usize {
        self.records.len()
    }

    /// Adds a record of API v3, or an error in its place.
    pub(crate) fn push(&mut self, object: Result<Bytes, Error>) {
        self.body_bytes += object.as_ref().map_or(0, Bytes::len);
        let record = object.and_then(|object| self.v3_record(&object));
        self.records.push(record);
    }

    fn v3_record(&mut self, object: &Bytes) -> Result<Draft, Error> {
        let mut draft = Draft::default();
        let mut reader = Reader::new(object)?;
        reader.object(|reader, name| {
            match name {
                "partition_id" => draft.partition = Some(reader.raw()?.integer()?),
                "timestamp" => draft.timestamp = Some(reader.raw()?.timestamp()?),
                "headers" => draft.headers = reader.array(name, HEADERS_MAX, |reader| header(reader, object))?,
                "key" => draft.key = Some(self.v3_data(reader, Part::Key, object).map_err(|it| it.within(name))?),
                "value" => draft.value = Some(self.v3_data(reader, Part::Value, object).map_err(|it| it.within(name))?),
                _ => return Err(Error::unknown_field(name, "partition_id, headers, key, value and timestamp")),
            }
            Ok(())
        })?;
        reader.end()?;
        Ok(draft)
    }

    fn v3_data(&mut self, reader: &mut Reader<'_>, part: Part, object: &Bytes) -> Result<Data, Error> {
        let mut format = None;
        let mut data = None;
        let mut namings = Vec::new();
        let mut sources = Vec::new();
        reader.object(|reader, name| {
            match name {
                "type" => format = Some(v3_format(&reader.raw()?.string()?)?),
                "data" => data = Some(reader.raw()?),
                "subject" => namings.push(Naming::Subject(reader.raw()?.string()?.into_owned())),
                "subject_name_strategy" => namings.push(strategy(&reader.raw()?.string()?)?),
                "schema_id" => sources.push(Source::Id(reader.raw()?.integer()?)),
                "schema_version" => sources.push(Source::Version(Some(reader.raw()?.integer()?))),
                "schema" => sources.push(Source::Text(schema_text(reader)?)),
                _ => {
                    let known = "type, data, subject, subject_name_strategy, schema, schema_id and schema_version";
                    return Err(Error::unknown_field(name, known));
                }
            }
            if namings.len() > 1 || sources.len() > 1 {
                return Err(Error::invalid(format!("{name} contradicts an earlier field: remove one of them")));
            }
            Ok(())
        })?;
        let schema_type = match (format, sources.first()) {
            (Some(Format::Schema(schema_type)), _) => Some(schema_type),
            (None, Some(Source::Text(_))) => return Err(Error::invalid("a schema needs a type")),
            (None, _) => None,
            (Some(plain), None) if namings.is_empty() => {
                return Ok(Data {
                    format,
                    schema: None,
                    bytes: data.map(|it| plain.to_bytes(it, object)).transpose()?,
                });
            }
            (Some(plain), _) => {
                return Err(Error::invalid(format!("the type {} has no schema or subject", plain.name())));
            }
        };
        let naming = namings.pop().unwrap_or(Naming::Topic);
        if matches!(&naming, Naming::Subject(subject) if subject.len() > SUBJECT_BYTES_MAX) {
            return Err(Error::invalid(format!("the subject is longer than {SUBJECT_BYTES_MAX} bytes")));
        }
        let choice = Choice::new(part, naming, sources.pop().unwrap_or(Source::Version(None)), schema_type);
        // Searching only the latest choices keeps the time linear. A repeated one is found in the registry's cache.
        let recent = self.schemas.iter().rev().take(8).position(|known| known.is_same(&choice));
        if recent.is_none() {
            self.schemas.push(choice.with_record_name()?);
        }
        let bytes = data.map(|data| object.slice_ref(data.text().as_bytes()));
        Ok(Data { format, schema: Some(self.schemas.len() - 1 - recent.unwrap_or(0)), bytes })
    }
}

fn v2_record(reader: &mut Reader<'_>, partition: Option<i32>, format: Format, body: &Bytes) -> Result<Draft, Error> {
    let mut draft = Draft { partition, ..Draft::default() };
    reader.object(|reader, name| {
        let value = reader.raw()?;
        let data = || {
            format.to_bytes(value, body).map(|bytes| Data { format: Some(format), schema: None, bytes: Some(bytes) })
        };
        match name {
            "key" => draft.key = Some(data()?),
            "value" => draft.value = Some(data()?),
            "partition" => draft.partition = Some(value.integer()?),
            _ => return Err(Error::unknown_field(name, "key, value and partition; API v3 has headers and timestamps")),
        }
        Ok(())
    })?;
    if let Some((of_path, own)) = partition.zip(draft.partition)
        && of_path != own
    {
        return Err(Error::invalid(format!("its partition is {own}, but the path has {of_path}: remove one of them")));
    }
    Ok(draft)
}

fn schema_text(reader: &mut Reader<'_>) -> Result<Arc<str>, Error> {
    let text = reader.raw()?.string().map_err(|error| error.within("a schema is JSON or Protobuf text in a string"))?;
    Ok(Arc::from(text))
}

/// The schema of all keys or of all values. Generated clients send 0 and the empty string for none.
#[derive(Default)]
struct V2Schema {
    id: i32,
    text: Arc<str>,
}

/// Gives all keys or all values the schema of a request, and returns its index.
fn attach_schema(
    schemas: &mut Vec<Choice>,
    format: Format,
    part: Part,
    V2Schema { id, text }: V2Schema,
    drafts: &mut [Draft],
) -> Result<Option<usize>, Error> {
    let name = part.name();
    let mut all =
        drafts.iter_mut().filter_map(|draft| if part == Part::Key { draft.key.as_mut() } else { draft.value.as_mut() });
    let is_given = id != 0 || !text.is_empty();
    let schema_type = match format {
        Format::Schema(schema_type) if is_given => schema_type,
        Format::Schema(_) if all.next().is_some() => {
            let code = if part == Part::Key { code::KEY_SCHEMA_MISSING } else { code::VALUE_SCHEMA_MISSING };
            let message = format!("The request includes {name}s, but neither {name}_schema nor {name}_schema_id.");
            return Err(Error::new(code, message));
        }
        _ if is_given && all.next().is_some() => {
            return Err(Error::invalid(format!(
                "The format {} does not use {name}_schema or {name}_schema_id: remove it, or name avro, protobuf or \
                 jsonschema in Content-Type.",
                format.name()
            )));
        }
        _ => return Ok(None),
    };
    let index = Some(schemas.len());
    all.for_each(|data| data.schema = index);
    let choice = |source| Choice::new(part, Naming::Topic, source, Some(schema_type));
    schemas.push(match id {
        0 => choice(Source::Text(text)),
        _ if text.is_empty() => choice(Source::Id(id)),
        _ => choice(Source::Id(id)).with_text(&text),
    });
    Ok(index)
}

fn header(reader: &mut Reader<'_>, object: &Bytes) -> Result<(String, Option<Bytes>), Error> {
    let mut key = None;
    let mut value = None;
    reader.object(|reader, name| {
        match name {
            "name" => key = Some(reader.raw()?.string()?.into_owned()),
            "value" => value = Some(Format::Binary.to_bytes(reader.raw()?, object)?),
            _ => return Err(Error::unknown_field(name, "name and value")),
        }
        Ok(())
    })?;
    Ok((key.ok_or_else(|| Error::invalid("a header needs a name"))?, value))
}

fn v3_format(name: &str) -> Result<Format, Error> {
    let known = "BINARY, JSON, STRING, AVRO, PROTOBUF or JSONSCHEMA";
    Format::from_name(name).ok_or_else(|| Error::invalid(format!("the type is {}, but must be {known}", quote(name))))
}

fn strategy(name: &str) -> Result<Naming, Error> {
    match name.to_ascii_uppercase().as_str() {
        "TOPIC_NAME" => Ok(Naming::Topic),
        "RECORD_NAME" => Ok(Naming::Record),
        "TOPIC_RECORD_NAME" => Ok(Naming::TopicRecord),
        _ => {
            let known = "TOPIC_NAME, RECORD_NAME or TOPIC_RECORD_NAME";
            Err(Error::invalid(format!("the subject_name_strategy is {}, but must be {known}", quote(name))))
        }
    }
}
