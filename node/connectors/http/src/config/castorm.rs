//! Reads the settings of castorm's kafka-connect-http, and those that this source adds for paging and late rows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::tz::TimeZone;
use tidelog_connectors_common::settings::{ConfigError, Reader};
use tidelog_connectors_common::topic;
use tidelog_sdk::{Descriptor, json};

use super::castorm_keys::{self, COMPATIBILITY, CONNECTION, FIXED_CLASSES};
use super::request::RequestKeys;
use super::{Dialect, Endpoint, Polling, Settings, millis, paging, pointer, status_codes};
use crate::json::Pointer;
use crate::page::Layout;
use crate::record::Format;
use crate::scan::{Order, Paging, Position, Rules, Tracking};
use crate::time::{self, Pattern, TimeParser};

const OFFSET_POINTERS: &str = "http.response.record.offset.pointer";
const DELETED_POINTER: &str = "http.response.record.deleted.pointer";
const LOOKBACK: &str = "http.offset.lookback.millis";
const PATTERN: &str = "http.response.record.timestamp.parser.pattern";
const ZONE: &str = "http.response.record.timestamp.parser.zone";

const ORDERS: &[(&str, Order)] =
    &[("ASC", Order::Ascending), ("DESC", Order::Descending), ("IMPLICIT", Order::Unknown)];
const MAPPERS: &[(&str, Format)] = &[
    ("Json", Format::Json),
    ("StringKvSourceRecordMapper", Format::Text),
    ("SchemedKvSourceRecordMapper", Format::Envelope),
];
const FILTERS: &[(&str, bool)] = &[
    ("OffsetRecordFilterFactory", true),
    ("OffsetTimestampRecordFilterFactory", true),
    ("PassthroughRecordFilterFactory", false),
];
const TIME_PARSERS: &[(&str, Option<i64>)] = &[
    ("EpochMillisOrDelegateTimestampParser", Some(1)),
    ("EpochMillisTimestampParser", Some(1)),
    ("EpochSeconds", Some(1000)),
    ("DateTimeFormatterTimestampParser", None),
];

pub(crate) struct Castorm;

/// Reads a setting that names one of the classes in `choices`. The package is ignored.
fn class<T: Copy>(config: &Reader<'_>, key: &str, choices: &[(&str, T)]) -> T {
    let simple = Reader::new([(key, config.required(key).rsplit('.').next().unwrap_or_default())]);
    let choice = simple.choice(key, choices);
    config.ok(simple.finish(()));
    choice
}

impl Dialect for Castorm {
    fn descriptor() -> Descriptor {
        castorm_keys::descriptor()
    }

    fn read(config: &Reader<'_>) -> Settings {
        COMPATIBILITY.check(config);
        for (key, names) in FIXED_CLASSES {
            class(config, key, &names.iter().map(|name| (*name, ())).collect::<Vec<_>>());
        }
        let zone = config.ok_at(ZONE, time::zone(config.required(ZONE))).unwrap_or(TimeZone::UTC);
        let (layout, initial) = (layout(config, &zone), pairs(config, "http.offset.initial"));
        let properties: BTreeSet<&str> = layout.offset.iter().map(|it| &*it.0).chain(initial.keys().copied()).collect();
        let keys = RequestKeys {
            url: "http.request.url",
            parameters: "http.request.params",
            parameter_separator: "&",
            headers: &["http.request.headers"],
            header_separator: ",",
            variables: &properties.iter().copied().chain(["cursor", "page", "skip"]).collect::<Vec<_>>(),
            entity: None,
            zone: &zone,
        };
        let request = keys.read(config);
        let rules = rules(config, &layout, |name| {
            request.as_ref().is_some_and(|it| it.uses(name)) && !properties.contains(name)
        });
        let initial = json!(initial);
        config.ok_at("http.offset.initial", Position::parse(&initial, rules.tracking));
        let mut polling = Polling {
            format: class(config, "http.response.record.mapper", MAPPERS),
            processed: status_codes(config, "http.response.policy.codes.process"),
            skipped: status_codes(config, "http.response.policy.codes.skip"),
            ..Polling::read(config, rules, layout, initial, timer(config, "interval.millis"))
        };
        if class(config, "http.timer", &[("AdaptableIntervalTimer", true), ("FixedIntervalTimer", false)]) {
            polling.catchup_interval = timer(config, "catchup.interval.millis").min(polling.interval);
        }
        let topic = config.required("kafka.topic").to_owned();
        config.ok_at("kafka.topic", topic::validate(&topic));
        let endpoints = Vec::from_iter(request.map(|request| Endpoint { partition: json!({}), topic, request }));
        Settings { connection: CONNECTION.read(config), endpoints, polling }
    }
}

fn timer(config: &Reader<'_>, name: &str) -> Duration {
    let older = format!("http.throttler.{name}");
    millis(config, &if config.get(&older).is_some() { older } else { format!("http.timer.{name}") })
}

fn pairs<'a>(config: &Reader<'a>, key: &str) -> BTreeMap<&'a str, &'a str> {
    let pair = |item: &'a str| match item.split_once('=') {
        Some((name, value)) => Ok((name.trim(), value.trim())),
        None => Err(ConfigError::new(key, format!("{item:?} must have the form NAME=VALUE"))),
    };
    config.list(key).into_iter().filter_map(|item| config.ok(pair(item))).collect()
}

fn layout(config: &Reader<'_>, zone: &TimeZone) -> Layout {
    let mut offset = BTreeMap::new();
    for (name, text) in pairs(config, OFFSET_POINTERS) {
        offset.insert(name.to_owned(), config.ok_at(OFFSET_POINTERS, Pointer::parse(text)).unwrap_or_default());
    }
    for name in ["key", "timestamp"] {
        let key = format!("http.response.record.{name}.pointer");
        if config.list(&key).len() > 1 {
            config.fail(&key, "only one pointer is supported");
        }
        offset.extend(pointer(config, &key).map(|pointer| (name.to_owned(), pointer)));
    }
    let deleted = pointer(config, DELETED_POINTER);
    if deleted.is_some() && !offset.contains_key("key") {
        config.fail(DELETED_POINTER, format!("a tombstone needs a key in {OFFSET_POINTERS}"));
    }
    let parser = TimeParser {
        epoch_unit: class(config, "http.response.record.timestamp.parser", TIME_PARSERS),
        pattern: config.get(PATTERN).and_then(|it| config.ok_at(PATTERN, Pattern::for_parsing(it, zone))?),
        zone: zone.clone(),
    };
    Layout {
        list: pointer(config, "http.response.list.pointer").unwrap_or_default(),
        next: None,
        value: pointer(config, "http.response.record.pointer").unwrap_or_default(),
        deleted,
        time: offset.contains_key("timestamp").then_some(parser),
        offset: offset.into_iter().collect(),
    }
}

/// `uses` returns whether the request has a paging variable.
fn rules(config: &Reader<'_>, layout: &Layout, uses: impl Fn(&str) -> bool) -> Rules {
    let lookback = millis(config, LOOKBACK);
    let drops_known = class(config, "http.record.filter.factory", FILTERS);
    let tracking = match layout.time {
        Some(_) => Tracking::Timestamp { lookback, drops_known },
        None if lookback.is_zero() => Tracking::LastRow,
        None => {
            config.fail(LOOKBACK, format!("a lookback needs a timestamp in {OFFSET_POINTERS}"));
            Tracking::LastRow
        }
    };
    let paging = match paging(config, uses("cursor")) {
        Paging::None if uses("page") || uses("skip") => Paging::Numbers,
        Paging::None if !lookback.is_zero() => Paging::LastRow,
        paging => paging,
    };
    Rules { tracking, paging, order: config.choice("http.response.list.order.direction", ORDERS) }
}
