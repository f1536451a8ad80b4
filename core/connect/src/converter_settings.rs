//! The settings under `key.converter.`, `value.converter.` and `header.converter.`, of a worker or a connector.
//!
//! Settings that name a class configure a new converter, as in Kafka. Settings without a class change the converter
//! that they inherit: a connector's is the worker's, and the worker's is the default.

use tidelog_config::Reader;
use tidelog_schemas::client::Part;
use tidelog_spi::json::Style;

use super::convert::{Format, HeaderFormat};
use super::schema_converters::{self, Inherited, SchemaFormat};

/// The settings of `JsonConverter` that change records, each with the value at which it changes nothing.
const JSON_OPTIONS: [(&str, &str); 3] =
    [("schemas.enable", "false"), ("decimal.format", "BASE64"), ("replace.null.with.default", "true")];
/// The other settings of Kafka's converters, which [`check`] accepts if they change nothing.
const OTHER_OPTIONS: [&str; 3] = ["converter.encoding", "schema.content", "schemas.cache.size"];
const PARTS: [&str; 3] = ["key", "value", "header"];

/// Returns whether `key` is a converter's setting that the tables of workers and connectors do not list.
pub(super) fn is_checked(key: &str) -> bool {
    key.split_once(".converter.").is_some_and(|(part, option)| {
        PARTS.contains(&part) && (OTHER_OPTIONS.contains(&option) || schema_converters::keys::is_known(option))
    })
}

/// Rejects the converter settings that are not supported.
pub(super) fn check(settings: &Reader<'_>) {
    for part in PARTS {
        let [encoding, schema, _] = OTHER_OPTIONS.map(|option| format!("{part}.converter.{option}"));
        if settings.get(&encoding).is_some_and(|name| !name.replace('-', "").eq_ignore_ascii_case("UTF8")) {
            settings.reject(&encoding, "is not supported: the only supported value is UTF-8");
        }
        if settings.is_set(&schema) {
            let hint = "put the schema into each record, or set schemas.enable=false";
            settings.fail(&schema, format!("{schema} is not supported: {hint}"));
        }
    }
}

/// Returns the converter of a `part`, which is `key` or `value`.
pub(super) fn format(settings: &Reader<'_>, part: &str, inherited: Format) -> Format {
    let base = settings.parse(&format!("{part}.converter"), Format::named).unwrap_or(inherited);
    let (schemas, style) =
        if let Format::Json { schemas, style } = base { (schemas, style) } else { Default::default() };
    let [schemas_key, decimals_key, defaults_key] =
        JSON_OPTIONS.map(|(option, _)| format!("{part}.converter.{option}"));
    let numbers =
        settings.optional_choice(&decimals_key, &[("BASE64", false), ("NUMERIC", true)]).unwrap_or(style.numbers);
    let (schemas, nulls) = (settings.flag_or(&schemas_key, schemas), !settings.flag_or(&defaults_key, !style.nulls));
    if let Format::Json { .. } = base { Format::Json { schemas, style: Style { numbers, nulls } } } else { base }
}

/// Like [`format()`], but returns `None` if the settings name no class.
pub(super) fn own_format(settings: &Reader<'_>, part: &str) -> Option<Format> {
    let format = format(settings, part, Format::default());
    settings.get(&format!("{part}.converter")).map(|_| format)
}

/// Returns the key and value converters that use a schema registry. `worker` is `None` for the worker's own settings.
pub(super) fn with_registry(settings: &Reader<'_>, worker: Option<&Inherited>) -> [Option<SchemaFormat>; 2] {
    [Part::Key, Part::Value].map(|part| SchemaFormat::read(settings, part, worker))
}

/// Returns the header converter, if the settings name one.
pub(super) fn header_format(settings: &Reader<'_>) -> Option<HeaderFormat> {
    settings.parse("header.converter", HeaderFormat::named)
}

/// Returns a warning for each setting of `JsonConverter` that the key or value converter does not have.
pub(super) fn without_effect(
    settings: &Reader<'_>,
    formats: [Format; 2],
    with_registry: &[Option<SchemaFormat>; 2],
) -> Vec<String> {
    let mut warnings = Vec::new();
    for ((part, format), with_registry) in PARTS.into_iter().zip(formats).zip(with_registry) {
        for (option, neutral) in JSON_OPTIONS {
            let key = format!("{part}.converter.{option}");
            let Some(value) = settings.get(&key).filter(|value| !value.eq_ignore_ascii_case(neutral)) else { continue };
            let hint = match (with_registry, option) {
                _ if matches!(format, Format::Json { .. }) => continue,
                (None, _) => "=JsonConverter",
                (Some(_), "replace.null.with.default") => ".ignore.default.for.nullables=true",
                // Such a converter always has schemas, and many configurations say so.
                (Some(_), _) => continue,
            };
            warnings.push(format!("{key}={value} has no effect: remove it, or set {part}.converter{hint}"));
        }
    }
    warnings
}
