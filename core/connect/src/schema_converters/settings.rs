//! Reads the settings of a converter that uses a schema registry.
//!
//! A connector that names no class changes the worker's converter. One that names a class starts from the defaults, as
//! in Kafka, but still gets the worker's registry unless it sets a URL. The worker's credentials go only to the
//! worker's URL, and only the worker can name the files of keys.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::collections::CollectTree;
use tidelog_config::{Reader, Secret};
use tidelog_schemas::SchemaType;
use tidelog_schemas::client::{Part, Registered};
use tidelog_spi::avro;
use tidelog_spi::mapping::MappingError;
use url::Url;

use super::keys::{self, BASIC_SOURCE, BEARER_SOURCE, CLUSTER, POOL, TOKEN, URL, USER_INFO};

const PREFIX: &str = "schema.registry.";
const EXACT: &str = "tidelog.exact.values";
const FALLBACKS: [(&str, Strategy); 3] =
    [("TOPIC", Strategy::Topic), ("RECORD", Strategy::Record), ("TOPIC_RECORD", Strategy::TopicRecord)];

/// The address of a schema registry, with the login and the TLS settings for it. `Debug` shows none of them.
#[derive(Clone, PartialEq, Eq)]
pub struct RegistryEndpoint {
    urls: String,
    properties: BTreeMap<String, String>,
}

impl RegistryEndpoint {
    /// Returns the URLs, separated by commas. Each may have `USER:PASSWORD@` before its host.
    pub fn urls(&self) -> &str {
        &self.urls
    }

    /// Iterates over the settings `basic.auth.user.info`, `bearer.auth.*` and `ssl.*`.
    pub fn properties(&self) -> impl Iterator<Item = (&str, &str)> {
        self.properties.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

impl fmt::Debug for RegistryEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegistryEndpoint").finish_non_exhaustive()
    }
}

/// How a writer gets the id for a record's schema.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Selection {
    Register,
    LookUp,
    Id(i32),
    Latest,
}

/// The subject name strategy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Strategy {
    Topic,
    Record,
    TopicRecord,
}

/// The settings that change the mapping of Protobuf. [`keys`] describes them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct ProtobufOptions {
    pub(super) is_enhanced: bool,
    pub(super) scrubs_names: bool,
    pub(super) ignores_defaults: bool,
    pub(super) generalizes_sum_types: bool,
    pub(super) has_int_enums: bool,
    pub(super) labels_optionals: bool,
    pub(super) has_proto2_nulls: bool,
    pub(super) wraps_optionals: bool,
    pub(super) unwraps: bool,
    pub(super) fills_absent_fields: bool,
    pub(super) numbers_unions: bool,
    pub(super) flattens_unions: bool,
    pub(super) has_metadata: bool,
    /// Whether the optional fields that are not messages get a label, unless another setting decides about nulls.
    pub(super) labels_plain_optionals: bool,
    /// Whether a writer stays with a schema [without metadata](Self::without_metadata) that its subject has.
    pub(super) prefers_former_schemas: bool,
    pub(super) is_exact: bool,
    /// Whether a schema marks times in milliseconds, and has a flag for each array or map that may be null.
    pub(super) is_extended: bool,
}

impl ProtobufOptions {
    /// Returns the options that give the schemas of Confluent's converter.
    pub(super) fn without_metadata(self) -> Self {
        Self { has_metadata: false, labels_plain_optionals: false, is_extended: false, ..self }
    }
}

/// Marks a property that a closed object must keep although its column is gone.
pub(super) const DROPPED: &str = "tidelog.dropped";

/// The settings that change the mapping of JSON Schema.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct JsonOptions {
    pub(super) ignores_defaults: bool,
    pub(super) generalizes_sum_types: bool,
    pub(super) keeps_singleton_unions: bool,
    pub(super) allows_other_properties: bool,
    pub(super) has_optional_properties: bool,
    pub(super) has_numeric_decimals: bool,
    pub(super) validates: bool,
    pub(super) merges: bool,
    pub(super) is_exact: bool,
    /// Whether a property that the schema lacks makes a record bad.
    pub(super) refuses_undeclared: bool,
    /// Whether the properties of dropped columns become fields.
    pub(super) keeps_dropped: bool,
}

/// A key or value converter that uses a schema registry, with its options.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SchemaFormat {
    pub(crate) schema_type: SchemaType,
    pub(super) part: Part,
    pub(super) endpoint: Arc<RegistryEndpoint>,
    pub(super) selection: Selection,
    strategy: Strategy,
    /// Whether a schema that was selected by id or as the latest must be able to read the record's own.
    pub(super) is_strict: bool,
    pub(super) normalizes: bool,
    pub(super) reads_with_latest: bool,
    pub(super) latest_ms: Option<u64>,
    pub(super) avro: avro::Options,
    pub(super) refuses_trailing_data: bool,
    pub(super) is_exact: bool,
    /// Whether a new schema is adapted to the latest version of its subject. That of a key never is.
    pub(super) evolves: bool,
    /// Whether the objects of a JSON Schema are closed, unless those of the latest version are open.
    pub(super) closes_objects: bool,
    pub(super) protobuf: ProtobufOptions,
    pub(super) json: JsonOptions,
}

/// The converter settings of a worker, which its connectors inherit.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Inherited(BTreeMap<String, Secret>);

impl Inherited {
    /// Keeps the settings of the key and value converters.
    pub(crate) fn read(settings: &Reader<'_>) -> Self {
        let is_kept = |key: &str| key.starts_with("key.converter") || key.starts_with("value.converter");
        let kept = settings.iter().filter(|(key, value)| is_kept(key) && has_value(key, value));
        Self(kept.map(|(key, value)| (key.to_owned(), Secret::new(value))).collect_map())
    }

    fn reader(&self) -> Reader<'_> {
        Reader::new(self.0.iter().filter_map(|(key, value)| Some((key.as_str(), str::from_utf8(value.expose()).ok()?))))
    }
}

/// An empty value is none, except in the setting that it turns off.
fn has_value(key: &str, value: &str) -> bool {
    !value.is_empty() || key.ends_with("ssl.endpoint.identification.algorithm")
}

/// Returns whether a setting proves an identity to the registry.
fn is_credential(name: &str) -> bool {
    let name = name.strip_prefix(PREFIX).unwrap_or(name);
    ["basic.auth.", "bearer.auth.", "ssl.key", "ssl.certificate"].iter().any(|start| name.starts_with(start))
}

/// Removes `USER:PASSWORD@` from each URL of a list.
fn without_logins(urls: &str) -> String {
    let bare = urls.split(',').map(|url| match (url.split_once("://"), url.rsplit_once('@')) {
        (Some((scheme, _)), Some((_, host))) => format!("{scheme}://{host}"),
        _ => url.to_owned(),
    });
    bare.collect::<Vec<_>>().join(",")
}

impl SchemaFormat {
    /// Reads the converter of a part, if it uses a registry. `worker` is `None` for the worker's own settings.
    pub fn read(settings: &Reader<'_>, part: Part, worker: Option<&Inherited>) -> Option<Self> {
        let class_key = format!("{}.converter", part.name());
        let prefix = format!("{class_key}.");
        let inherited = worker.map_or_else(|| Reader::new([]), Inherited::reader);
        let schema_type = keys::class_named(settings.get(&class_key).or(inherited.get(&class_key))?)?;
        let own: BTreeMap<&str, &str> =
            settings.under(&prefix).filter(|(name, value)| has_value(name, value)).collect_map();
        let has_own_url = own.contains_key(URL);
        let has_own = |start: &str| own.keys().any(|name| name.starts_with(start));
        // With TLS settings of its own, a connector could let another server pose as the worker's.
        let has_own_login = own.keys().any(|name| is_credential(name)) || has_own("schema.registry.ssl.");
        let is_inherited = |name: &str| match name {
            _ if is_credential(name) => !has_own_url && !has_own_login,
            _ if name.starts_with("schema.registry.ssl.truststore.") => !has_own("schema.registry.ssl.truststore."),
            _ => name.starts_with(PREFIX) || !settings.is_set(&class_key),
        };
        let has_workers_url = own.get(URL).is_none_or(|url| inherited.get(&format!("{prefix}{URL}")) == Some(url));
        for (name, value) in own.iter().filter(|(name, _)| is_credential(name) && name.ends_with(".location")) {
            let key = format!("{prefix}{name}");
            if worker.is_some() && (inherited.get(&key) != Some(value) || !has_workers_url) {
                let hint = "set it and the URL for the worker, or give the PEM text in ssl.keystore.key and \
                            ssl.keystore.certificate.chain";
                settings.fail(&key, format!("{key} is not allowed, because a connector cannot name key files: {hint}"));
            }
        }
        let bare_urls = without_logins(inherited.get(&format!("{prefix}{URL}")).unwrap_or_default());
        let kept = inherited.under(&prefix).filter(|(name, _)| is_inherited(name));
        let kept = kept.map(|(name, value)| (name, if name == URL && has_own_login { &*bare_urls } else { value }));
        let layers = kept.chain(own.clone());
        let merged: Vec<(String, &str)> = layers.map(|(name, value)| (format!("{prefix}{name}"), value)).collect();
        let definitions = keys::all();
        let merged = Reader::new(merged.iter().map(|(key, value)| (key.as_str(), *value)));
        let format = Self::parse(&merged.nested(&prefix).with_defaults(&definitions), schema_type, part);
        settings.ok(merged.finish(format))
    }

    fn parse(settings: &Reader<'_>, schema_type: SchemaType, part: Part) -> Self {
        for (name, supported) in keys::FIXED {
            if settings.get(name).is_some_and(|value| supported.is_empty() || !value.ends_with(supported)) {
                settings.reject(name, "is not supported: remove it");
            }
        }
        let reads_with_latest = settings.flag("use.latest.version");
        let (selection, strictness) = match settings.number("use.schema.id", -1..=i32::MAX) {
            _ if settings.flag("auto.register.schemas") => (Selection::Register, None),
            id @ 0.. => (Selection::Id(id), Some("id.compatibility.strict")),
            _ if reads_with_latest => (Selection::Latest, Some("latest.compatibility.strict")),
            _ => (Selection::LookUp, None),
        };
        let fallback = settings.choice("subject.name.strategy.fallback.type", &FALLBACKS);
        let strategy = settings.parse(&format!("{}.subject.name.strategy", part.name()), |class| {
            match class.rsplit('.').next().unwrap_or(class) {
                // The registry has no associations.
                "AssociatedNameStrategy" => Ok(fallback),
                "TopicNameStrategy" => Ok(Strategy::Topic),
                "RecordNameStrategy" => Ok(Strategy::Record),
                "TopicRecordNameStrategy" => Ok(Strategy::TopicRecord),
                _ => Err("is not supported: use TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy"),
            }
        });
        let latest_seconds = settings.number("latest.cache.ttl.sec", -1..=i32::MAX);
        let avro = avro_options(settings);
        let is_exact = settings.flag(EXACT);
        let evolves = is_exact && part == Part::Value && selection == Selection::Register;
        Self {
            schema_type,
            part,
            endpoint: Arc::new(endpoint(settings)),
            selection,
            strategy: strategy.unwrap_or(Strategy::Topic),
            is_strict: strictness.is_some_and(|name| settings.flag(name)),
            normalizes: settings.flag("normalize.schemas"),
            reads_with_latest,
            latest_ms: u64::try_from(latest_seconds).ok().map(|seconds| seconds.max(1) * 1_000),
            avro,
            refuses_trailing_data: settings.flag("avro.fail.on.trailing.data"),
            is_exact,
            evolves,
            closes_objects: !settings.is_set("object.additional.properties"),
            protobuf: protobuf_options(settings, avro, evolves),
            json: json_options(settings, avro),
        }
    }

    /// Returns the advice for a setting that another one overrides, or that is for the other part.
    pub(crate) fn overridden(&self, name: &str, value: &str, is_worker: bool) -> Option<&'static str> {
        let is_unused =
            |(it, strategy): &(&str, Strategy)| it.eq_ignore_ascii_case(value) && *strategy != self.strategy;
        Some(match name {
            // For a connector, this depends on whether it is a source, which is checked when its task starts.
            "use.schema.id" if is_worker && value != "-1" && self.selection == Selection::Register => {
                "set auto.register.schemas=false"
            }
            "subject.name.strategy.fallback.type" if FALLBACKS.iter().any(is_unused) => "use AssociatedNameStrategy",
            "key.subject.name.strategy" if self.part != Part::Key => "use value.subject.name.strategy",
            "value.subject.name.strategy" if self.part == Part::Key => "use key.subject.name.strategy",
            _ => return None,
        })
    }

    /// Returns the advice for a login setting that is not used. Logins are inherited whole, so only `own` ones count.
    pub(crate) fn unused_login(own: &Reader<'_>, name: &str) -> Option<&'static str> {
        let is_set = |name: &str| own.get(name).is_some_and(|value| !value.is_empty());
        let has_prefixed = |name: &str| is_set(&format!("{PREFIX}{name}"));
        let is_in_urls = is_set(URL) && own.list(URL).iter().all(|url| url.contains('@'));
        Some(match name.strip_prefix(PREFIX).unwrap_or(name) {
            USER_INFO | TOKEN | CLUSTER | POOL if is_in_urls => "remove the login from schema.registry.url",
            TOKEN | CLUSTER | POOL if is_set(USER_INFO) || has_prefixed(USER_INFO) => "remove basic.auth.user.info",
            CLUSTER | POOL | BEARER_SOURCE if !is_set(TOKEN) && !has_prefixed(TOKEN) => "set bearer.auth.token",
            USER_INFO | TOKEN | CLUSTER | POOL if has_prefixed(name) => {
                "remove the one with the prefix schema.registry"
            }
            TOKEN | CLUSTER | POOL | BEARER_SOURCE => return None,
            other if other.starts_with("bearer.auth.") => "use bearer.auth.token, because OAuth is not supported",
            _ => return None,
        })
    }

    /// Returns the subject for a topic and the name of a record's type.
    pub(super) fn subject(&self, topic: &str, record: Option<&str>) -> Result<String, MappingError> {
        let unnamed =
            || MappingError::new("the subject name strategy needs a schema with a name: use TopicNameStrategy");
        Ok(match self.strategy {
            Strategy::Topic => self.part.subject(topic),
            Strategy::Record => record.ok_or_else(unnamed)?.to_owned(),
            Strategy::TopicRecord => format!("{topic}-{}", record.ok_or_else(unnamed)?),
        })
    }

    /// Fails for a schema of another format.
    pub(super) fn check_type(&self, registered: &Registered) -> Result<(), MappingError> {
        let found = registered.schema.schema_type();
        match keys::CLASSES.iter().find(|(_, schema_type)| *schema_type == found) {
            Some((class, _)) if found != self.schema_type => Err(MappingError::new(format!(
                "the schema with id {} has the type {found}: use {class}",
                registered.id
            ))),
            _ => Ok(()),
        }
    }
}

fn endpoint(settings: &Reader<'_>) -> RegistryEndpoint {
    let urls = settings.list(URL);
    if urls.is_empty() {
        let key = settings.full_key(URL);
        settings.fail(URL, format!("{key} is missing: add it, for example with the value http://127.0.0.1:8081"));
    }
    let is_valid = |text: &&str| {
        let is_http = |url: Url| matches!(url.scheme(), "http" | "https") && url.query().is_none();
        text.contains("://") && !text.contains(char::is_whitespace) && Url::parse(text).is_ok_and(is_http)
    };
    if !urls.iter().all(is_valid) {
        let hint = "use http://HOST:PORT or https://HOST:PORT, and separate several with commas";
        settings.fail(URL, format!("{} is invalid: {hint}", settings.full_key(URL)));
    }
    // Confluent's clients take these with and without the prefix.
    let either = |name: &str| settings.get(&format!("{PREFIX}{name}")).or(settings.get(name));
    let fail = |name: &str, why: &str| settings.fail(name, format!("{} {why}", settings.full_key(name)));
    match either(BASIC_SOURCE).map(str::to_uppercase).as_deref() {
        Some("USER_INFO") if either(USER_INFO).is_none() => fail(USER_INFO, "is missing: set it to USER:PASSWORD"),
        None | Some("URL" | "USER_INFO") => {}
        Some(_) => fail(BASIC_SOURCE, "is not supported: set it to USER_INFO, and basic.auth.user.info to the login"),
    }
    if either(USER_INFO).is_some_and(|login| !login.contains(':')) {
        fail(USER_INFO, "is invalid: must be USER:PASSWORD");
    }
    if either(BEARER_SOURCE).is_some_and(|source| source != "STATIC_TOKEN") {
        fail(BEARER_SOURCE, "is not supported: set it to STATIC_TOKEN, and bearer.auth.token to a token");
    }
    let is_header_value = |value: &str| value.bytes().all(|byte| matches!(byte, b'\t' | b' '..=b'~'));
    for name in [CLUSTER, POOL].into_iter().filter(|name| !either(name).is_none_or(is_header_value)) {
        fail(name, "is invalid: must be printable ASCII, because it is sent as an HTTP header");
    }
    let logins = [USER_INFO, TOKEN, CLUSTER, POOL].into_iter().filter_map(|name| Some((name, either(name)?)));
    let tls = settings.under(PREFIX).filter(|(name, _)| name.starts_with("ssl."));
    let properties = logins.chain(tls).map(|(name, value)| (name.to_owned(), value.to_owned())).collect_map();
    RegistryEndpoint { urls: urls.join(","), properties }
}

/// They include the options that several formats have.
fn avro_options(settings: &Reader<'_>) -> avro::Options {
    avro::Options {
        is_enhanced: settings.flag("enhanced.avro.schema.support"),
        omits_metadata: !settings.flag("connect.meta.data"),
        scrubs_names: settings.flag("scrub.invalid.names"),
        ignores_defaults: settings.flag("ignore.default.for.nullables"),
        allows_optional_keys: settings.flag("allow.optional.map.keys"),
        discards_type_docs: settings.flag("discard.type.doc.default"),
        generalizes_sum_types: settings.flag("generalized.sum.type.support"),
        keeps_singleton_unions: !settings.flag("flatten.singleton.unions"),
    }
}

fn protobuf_options(settings: &Reader<'_>, shared: avro::Options, evolves: bool) -> ProtobufOptions {
    ProtobufOptions {
        is_enhanced: settings.flag("enhanced.protobuf.schema.support"),
        scrubs_names: shared.scrubs_names,
        ignores_defaults: shared.ignores_defaults,
        generalizes_sum_types: shared.generalizes_sum_types,
        has_int_enums: settings.flag("int.for.enums"),
        labels_optionals: settings.flag("optional.for.nullables"),
        has_proto2_nulls: settings.flag("optional.for.proto2"),
        wraps_optionals: settings.flag("wrapper.for.nullables"),
        unwraps: settings.flag("wrapper.for.raw.primitives"),
        fills_absent_fields: settings.flag("generate.struct.for.nulls"),
        numbers_unions: settings.flag("generate.index.for.unions"),
        flattens_unions: settings.flag("flatten.unions"),
        has_metadata: !shared.omits_metadata,
        labels_plain_optionals: !shared.omits_metadata
            && !settings.is_set("optional.for.nullables")
            && !settings.flag("wrapper.for.nullables"),
        prefers_former_schemas: settings.flag("tidelog.keep.former.schema")
            && (!evolves || settings.is_set("tidelog.keep.former.schema")),
        is_exact: settings.flag(EXACT),
        is_extended: evolves && !shared.omits_metadata,
    }
}

fn json_options(settings: &Reader<'_>, shared: avro::Options) -> JsonOptions {
    JsonOptions {
        ignores_defaults: shared.ignores_defaults,
        generalizes_sum_types: shared.generalizes_sum_types,
        keeps_singleton_unions: shared.keeps_singleton_unions,
        allows_other_properties: settings.flag("object.additional.properties"),
        has_optional_properties: settings.flag("use.optional.for.nonrequired"),
        has_numeric_decimals: settings.choice("decimal.format", &[("BASE64", false), ("NUMERIC", true)]),
        validates: settings.flag("json.fail.invalid.schema"),
        merges: settings.flag("tidelog.merge.properties"),
        is_exact: settings.flag(EXACT),
        refuses_undeclared: settings.flag(EXACT)
            && settings.flag("tidelog.merge.properties")
            && !settings.flag("use.latest.version"),
        keeps_dropped: false,
    }
}
