//! Parses the requests to consumer instances.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_client::{GroupOffset, Offset, OffsetSpec};
use tidelog_pattern::Pattern;
use tidelog_protocol::time::Duration;

use crate::format::Format;
use crate::json::Reader;
use crate::response::{Error, code, quote};

/// The most topics or partitions in a request.
const ITEMS_MAX: usize = 10_000;
const NAME_BYTES_MAX: usize = 255;
const PATTERN_BYTES_MAX: usize = 4_096;

pub(crate) type TopicPartition = (String, i32);

/// The settings that a caller chooses for a new instance.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    pub(crate) name: Option<String>,
    pub(crate) format: Format,
    pub(crate) reset: Option<OffsetSpec>,
    pub(crate) auto_commit: Option<bool>,
    pub(crate) min_bytes: Option<usize>,
    pub(crate) timeout: Option<Duration>,
}

#[derive(Clone, Debug)]
pub(crate) struct FetchOptions {
    /// The formats in `Accept`. It is empty if any format will do.
    pub(crate) formats: Vec<Format>,
    pub(crate) timeout: Option<Duration>,
    pub(crate) max_bytes: Option<usize>,
}

#[derive(Clone, Debug)]
pub(crate) enum Action {
    Delete,
    /// The instance has been idle for too long.
    Expire,
    /// Without topics, this unsubscribes.
    Subscribe(BTreeSet<String>),
    SubscribePattern(Box<Pattern>),
    GetSubscription,
    Assign(BTreeSet<TopicPartition>),
    GetAssignment,
    Seek(BTreeMap<TopicPartition, OffsetSpec>),
    SeekAll(OffsetSpec),
    Fetch(FetchOptions),
    /// `None` commits the records that fetches have returned.
    Commit(Option<Vec<GroupOffset>>),
    GetOffsets(BTreeSet<TopicPartition>),
}

/// Reads the fields of a body, which may be empty.
fn fields<'a>(body: &'a [u8], field: impl FnMut(&mut Reader<'a>, &str) -> Result<(), Error>) -> Result<(), Error> {
    let mut reader = Reader::new(body)?;
    if reader.peek().is_some() {
        reader.object(field)?;
    }
    reader.end()
}

fn missing(name: &str) -> Error {
    Error::invalid(format!("The field {name} is missing."))
}

pub(crate) fn check_name(kind: &str, name: &str) -> Result<(), Error> {
    if matches!(name, "" | "." | "..") || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
        let rule = format!("must have 1 to {NAME_BYTES_MAX} bytes, and no control characters");
        return Err(Error::invalid(format!("The {kind} {} is invalid: it {rule}.", quote(name))));
    }
    Ok(())
}

pub(crate) fn options(body: &[u8]) -> Result<Options, Error> {
    let mut options =
        Options { name: None, format: Format::Binary, reset: None, auto_commit: None, min_bytes: None, timeout: None };
    let mut id = None;
    fields(body, |reader, name| {
        let value = reader.raw()?;
        let invalid = |allowed: &str| {
            let message =
                format!("Invalid consumer configuration: {name} is {}, but must be {allowed}.", quote(value.text()));
            Error::new(code::INVALID_CONSUMER_CONFIG, message)
        };
        let word = value.text().trim_matches('"').to_ascii_lowercase();
        let number = || word.parse::<i32>().map_err(|_| invalid("an integer"));
        match name {
            "id" => id = Some(value.string()?.into_owned()),
            "name" => options.name = Some(value.string()?.into_owned()),
            "format" => match Format::from_name(&word) {
                None | Some(Format::String) => return Err(invalid("binary, json, avro, protobuf or jsonschema")),
                Some(format) => options.format = format,
            },
            "auto.offset.reset" => match word.as_str() {
                "earliest" => options.reset = Some(OffsetSpec::Earliest),
                "latest" => options.reset = Some(OffsetSpec::Latest),
                _ => return Err(invalid("earliest or latest")),
            },
            "auto.commit.enable" | "enable.auto.commit" => {
                options.auto_commit = Some(word.parse().map_err(|_| invalid("true or false"))?);
            }
            "fetch.min.bytes" | "responseMinBytes" => options.min_bytes = number()?.try_into().ok(),
            "consumer.request.timeout.ms" | "requestWaitMs" => {
                options.timeout = number()?.try_into().ok().map(Duration::from_millis);
            }
            _ => {
                let known = "name, format, auto.offset.reset, auto.commit.enable, fetch.min.bytes and \
                             consumer.request.timeout.ms";
                return Err(Error::unknown_field(name, known));
            }
        }
        Ok(())
    })?;
    options.name = id.or(options.name);
    options.name.iter().try_for_each(|name| check_name("name", name))?;
    Ok(options)
}

pub(crate) fn subscription(body: &[u8]) -> Result<Action, Error> {
    let mut topics = None;
    let mut pattern = None;
    fields(body, |reader, name| {
        match name {
            "topics" => topics = Some(reader.array(name, ITEMS_MAX, |it| Ok(it.raw()?.string()?.into_owned()))?),
            "topic_pattern" => pattern = Some(reader.raw()?.string()?),
            _ => return Err(Error::unknown_field(name, "topics and topic_pattern")),
        }
        Ok(())
    })?;
    match (topics, pattern) {
        (Some(topics), None) => Ok(Action::Subscribe(topics.into_iter().collect())),
        (None, Some(text)) if text.len() > PATTERN_BYTES_MAX => {
            Err(Error::invalid(format!("The topic_pattern is longer than {PATTERN_BYTES_MAX} bytes.")))
        }
        (None, Some(text)) => match Pattern::new(&text) {
            Ok(pattern) => Ok(Action::SubscribePattern(Box::new(pattern))),
            Err(error) => Err(Error::invalid(format!("The topic_pattern {} is invalid: {error}", quote(&text)))),
        },
        (None, None) => Err(missing("topics")),
        (Some(_), Some(_)) => Err(Error::new(code::ILLEGAL_STATE, "Subscribe to either topics or a topic_pattern.")),
    }
}

/// An item of a list of partitions, offsets or timestamps.
struct Item {
    partition: TopicPartition,
    offset: Option<i64>,
    time: Option<OffsetSpec>,
    metadata: Option<String>,
}

fn item(reader: &mut Reader<'_>) -> Result<Item, Error> {
    let mut topic = None;
    let mut partition = None;
    let mut offset = None;
    let mut time = None;
    let mut metadata = None;
    reader.object(|reader, name| {
        let value = reader.raw()?;
        match name {
            "topic" => topic = Some(value.string()?.into_owned()),
            "partition" => partition = Some(value.integer()?),
            "offset" => offset = Some(value.integer()?),
            "timestamp" => time = Some(OffsetSpec::Timestamp(value.timestamp()?)),
            "metadata" => metadata = Some(value.string()?.into_owned()),
            _ => return Err(Error::unknown_field(name, "topic, partition, offset, timestamp and metadata")),
        }
        Ok(())
    })?;
    let partition = (topic.ok_or_else(|| missing("topic"))?, partition.ok_or_else(|| missing("partition"))?);
    Ok(Item { partition, offset, time, metadata })
}

/// Reads the items of the lists with these names. Returns `None` if the body has no list.
fn items(body: &[u8], names: &[&str]) -> Result<Option<Vec<Item>>, Error> {
    let mut items: Option<Vec<Item>> = None;
    fields(body, |reader, name| {
        if !names.contains(&name) {
            return Err(Error::unknown_field(name, &names.join(" and ")));
        }
        let all = items.get_or_insert_default();
        all.extend(reader.array(name, ITEMS_MAX - all.len(), item)?);
        Ok(())
    })?;
    Ok(items)
}

/// Reads the partitions whose offsets a caller asks for. It may send back the items of an earlier response.
pub(crate) fn queried_partitions(body: &[u8]) -> Result<BTreeSet<TopicPartition>, Error> {
    let items = items(body, &["partitions"])?.ok_or_else(|| missing("partitions"))?;
    if items.iter().any(|item| item.time.is_some()) {
        return Err(Error::invalid("This request returns the group's offsets, and takes no timestamp."));
    }
    Ok(items.into_iter().map(|item| item.partition).collect())
}

pub(crate) fn partitions(body: &[u8]) -> Result<BTreeSet<TopicPartition>, Error> {
    let items = items(body, &["partitions"])?.ok_or_else(|| missing("partitions"))?;
    if items.iter().any(|item| item.offset.is_some() || item.time.is_some()) {
        return Err(Error::invalid("This request takes no offset or timestamp: seek with POST /positions."));
    }
    Ok(items.into_iter().map(|item| item.partition).collect())
}

/// An empty list stands for all assigned partitions, as in Kafka's consumer.
pub(crate) fn seek_to(body: &[u8], to: OffsetSpec) -> Result<Action, Error> {
    let targets: BTreeMap<_, _> = partitions(body)?.into_iter().map(|partition| (partition, to)).collect();
    Ok(if targets.is_empty() { Action::SeekAll(to) } else { Action::Seek(targets) })
}

pub(crate) fn seek(body: &[u8]) -> Result<Action, Error> {
    let items = items(body, &["offsets", "timestamps"])?.ok_or_else(|| missing("offsets"))?;
    let target = |item: Item| match (item.offset, item.time) {
        (Some(offset @ 0..), None) => Ok((item.partition, OffsetSpec::Offset(Offset(offset)))),
        (None, Some(time)) => Ok((item.partition, time)),
        _ => Err(Error::invalid("Each position needs either an offset of at least 0, or a timestamp.")),
    };
    items.into_iter().map(target).collect::<Result<_, _>>().map(Action::Seek)
}

/// The caller names the last record that it has processed, and the group stores the offset after it.
pub(crate) fn commit(body: &[u8]) -> Result<Action, Error> {
    let items = items(body, &["offsets"])?;
    let offset = |Item { partition: (topic, partition), offset, time, metadata }: Item| {
        let (Some(next @ 0..), None) = (offset.and_then(|last| last.checked_add(1)), time) else {
            return Err(Error::invalid("Each item needs the offset of the last processed record, and no timestamp."));
        };
        let mut offset = GroupOffset::new(topic, partition, Offset(next));
        offset.metadata = metadata;
        Ok(offset)
    };
    items.map(|items| items.into_iter().map(offset).collect()).transpose().map(Action::Commit)
}

pub(crate) fn fetch(query: &str, accept: &str) -> Result<Action, Error> {
    let positive = |name: &str| {
        let Some(text) = query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')) else {
            return Ok(None);
        };
        match text.parse::<i64>() {
            Ok(number) => Ok((number > 0).then(|| number.min(i32::MAX.into()) as u64)),
            Err(_) => Err(Error::new(code::BAD_REQUEST, format!("{name} is {}, but must be an integer.", quote(text)))),
        }
    };
    Ok(Action::Fetch(FetchOptions {
        formats: accept.split(',').map(Format::from_media_type).collect::<Option<_>>().unwrap_or_default(),
        timeout: positive("timeout")?.map(Duration::from_millis),
        max_bytes: positive("max_bytes")?.map(|bytes| bytes as usize),
    }))
}
