//! Decides which index or data stream receives the records of a topic.

use std::collections::BTreeMap;

use tidelog_config::Reader;

use crate::builtin::compatibility::name_in_use;

/// The field that orders the documents of a data stream.
pub(super) const TIMESTAMP: &str = "@timestamp";
/// The maximum length of the last part of a data stream's name.
const NAMESPACE_CHARS_MAX: usize = 100;

/// How a document in a data stream gets its [`TIMESTAMP`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Timestamp {
    /// It is the record's timestamp.
    Record,
    /// It is the record's timestamp, unless the value has the field already.
    RecordIfMissing,
    /// It is a copy of the first of these fields that the value has.
    CopyOf(Vec<String>),
    /// It has none, because the data stream is ordered by this field instead.
    Field(String),
}

/// The settings for writing to data streams.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Stream {
    pub(super) timestamp: Timestamp,
    /// The name for the index template that is created if none matches.
    pub(super) template: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Names {
    /// Indexes that are named after their topic, unless it is in the map.
    Indexes(BTreeMap<String, String>),
    /// Data streams that are named `prefix` followed by `namespace`, in which `${topic}` is replaced.
    Streams { prefix: String, namespace: String },
    /// Resources that exist already.
    Existing(BTreeMap<String, String>),
}

/// The names and the kind of the resources that a sink writes to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Naming {
    names: Names,
    pub(super) stream: Option<Stream>,
}

impl Naming {
    pub(super) fn read(settings: &Reader<'_>, is_aiven: bool) -> Self {
        let kind = settings.get("data.stream.type").filter(|kind| !kind.eq_ignore_ascii_case("none"));
        let dataset = settings.get("data.stream.dataset");
        let enabled = settings.flag_or("data.stream.enabled", false);
        let indexes = pairs(settings, "topic.index.map");
        let existing = existing(settings);
        let ways = [kind.is_some() || dataset.is_some(), enabled, !indexes.is_empty(), existing.is_some()];
        if ways.into_iter().filter(|is_used| *is_used).count() > 1 {
            settings.fail(
                "data.stream.type",
                "data.stream.type, data.stream.enabled, topic.index.map and a mapping to existing resources \
                        each decide where records go: keep only one of them",
            );
        }
        let namespace = settings.get("data.stream.namespace").unwrap_or("${topic}").to_owned();
        let (names, is_stream) = match (existing, kind, dataset) {
            (Some((names, is_stream)), ..) => (Names::Existing(names), is_stream),
            (_, Some(kind), Some(dataset)) => {
                (Names::Streams { prefix: format!("{kind}-{dataset}-"), namespace }, true)
            }
            (_, None, None) if enabled => {
                let prefix = settings.get("data.stream.prefix").map(|prefix| format!("{prefix}-")).unwrap_or_default();
                (Names::Streams { prefix, namespace }, true)
            }
            (_, None, None) => (Names::Indexes(indexes), false),
            _ => {
                settings.fail(
                    "data.stream.dataset",
                    "data.stream.type and data.stream.dataset work only together: set both",
                );
                (Names::Indexes(indexes), true)
            }
        };
        if let Names::Streams { prefix, namespace } = &names
            && let Some(ch) =
                [prefix, namespace].iter().flat_map(|it| it.chars()).find(|ch| r#"\/*?"<>|,#: "#.contains(*ch))
        {
            settings.fail(
                "data.stream.namespace",
                format!("the name of a data stream cannot contain {ch:?}: correct the data.stream settings"),
            );
        }
        let fields: Vec<String> = settings.list("data.stream.timestamp.field").into_iter().map(str::to_owned).collect();
        let is_default = fields.iter().all(|field| field == TIMESTAMP);
        if !is_stream && (!is_default || settings.get("data.stream.prefix").is_some()) {
            settings.fail(
                "data.stream.timestamp.field",
                "data.stream.timestamp.field and data.stream.prefix need a data stream: remove them, or add \
                        data.stream.enabled=true",
            );
        }
        let timestamp = match (enabled || (is_aiven && kind.is_none()), &fields[..]) {
            (true, _) if is_default => Timestamp::RecordIfMissing,
            (true, [field]) => Timestamp::Field(field.clone()),
            (_, []) => Timestamp::Record,
            _ => Timestamp::CopyOf(fields),
        };
        let template = settings.get("data.streams.existing.index.template.name").map(str::to_owned);
        Self { names, stream: is_stream.then_some(Stream { timestamp, template }) }
    }

    /// Returns whether the sink must not create the resources.
    pub(super) fn must_exist(&self) -> bool {
        matches!(self.names, Names::Existing(_))
    }

    /// Returns the name of a topic's resource, or `None` if the mapping to existing resources lacks the topic.
    pub(super) fn name(&self, topic: &str) -> Option<String> {
        match &self.names {
            Names::Indexes(names) => Some(names.get(topic).cloned().unwrap_or_else(|| valid_name(topic))),
            Names::Streams { prefix, namespace } => {
                let mut namespace = namespace.replace("${topic}", topic);
                if let Some((end, _)) = namespace.char_indices().nth(NAMESPACE_CHARS_MAX) {
                    namespace.truncate(end);
                }
                Some(valid_name(&format!("{prefix}{namespace}")))
            }
            Names::Existing(names) => names.get(topic).cloned(),
        }
    }
}

/// The existing resource of each topic, and whether they are data streams.
type Existing = (BTreeMap<String, String>, bool);

fn existing(settings: &Reader<'_>) -> Option<Existing> {
    let usage = name_in_use(settings, &["external.resource.usage", "existing.resource.type"]);
    let mapping = name_in_use(settings, &["topic.to.external.resource.mapping", "topic.to.existing.resource.mapping"]);
    let kinds = [
        ("index", Some(false)),
        ("alias_index", Some(false)),
        ("index_alias", Some(false)),
        ("datastream", Some(true)),
        ("data_stream", Some(true)),
        ("alias_datastream", Some(true)),
        ("data_stream_alias", Some(true)),
        ("disabled", None),
        ("none", None),
    ];
    let names = pairs(settings, mapping);
    let is_stream = settings.optional_choice(usage, &kinds).flatten();
    if is_stream.is_some() == names.is_empty() && settings.is_valid(&[usage, mapping]) {
        settings.fail(mapping, format!("{usage} and {mapping} work only together: set both"));
    }
    Some((names, is_stream?))
}

/// Reads a list of `topic:name` pairs.
fn pairs(settings: &Reader<'_>, key: &str) -> BTreeMap<String, String> {
    let mut names = BTreeMap::new();
    for pair in settings.list(key) {
        let (topic, name) = pair.split_once(':').map(|(topic, name)| (topic.trim(), name.trim())).unwrap_or_default();
        if topic.is_empty() || name.is_empty() {
            settings.fail(key, format!("{key} has the invalid item {pair}: use the form topic:name"));
        } else if names.insert(topic.to_owned(), name.to_owned()).is_some() {
            settings.fail(key, format!("{key} lists the topic {topic} twice: remove one of the items"));
        }
    }
    names
}

/// Index names must be lower case, must not start with `-` or `_`, and must not be `.` or `..`.
fn valid_name(name: &str) -> String {
    match name.to_lowercase().trim_start_matches(['-', '_']) {
        "" | "." => "dot".to_owned(),
        ".." => "dotdot".to_owned(),
        name => name.to_owned(),
    }
}
