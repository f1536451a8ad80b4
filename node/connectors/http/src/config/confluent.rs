//! The settings of Confluent's HTTP source.

use std::collections::BTreeSet;

use jiff::tz::TimeZone;
use tidelog_connectors_common::settings::{Compatibility, Reader, list, long, password, string, with_keys};
use tidelog_connectors_common::topic;
use tidelog_sdk::{Descriptor, json};

use super::connection::ConnectionKeys;
use super::request::RequestKeys;
use super::{Dialect, Endpoint, NEXT_POINTER, Polling, Settings, millis, paging, pointer, shared_keys};
use crate::page::Layout;
use crate::scan::{Order, Paging, Position, Rules, Tracking};

const MODES: &[(&str, Tracking)] = &[
    ("SIMPLE_INCREMENTING", Tracking::Count),
    ("CHAINING", Tracking::LastRow),
    ("CURSOR_PAGINATION", Tracking::Cursor),
];

const CONNECTION: ConnectionKeys = ConnectionKeys {
    auth_type: "auth.type",
    user: "connection.user",
    password: "connection.password",
    connect_timeout: "http.connect.timeout.ms",
    response_timeout: "http.request.timeout.ms",
    proxy_host: "http.proxy.host",
    proxy_port: "http.proxy.port",
    proxy_user: "http.proxy.user",
    proxy_password: "http.proxy.password",
    tls_aliases: &[],
};

const COMPATIBILITY: Compatibility = Compatibility {
    ignored: &[
        "confluent.license",
        "confluent.topic",
        "confluent.topic.bootstrap.servers",
        "confluent.topic.replication.factor",
        "https.ssl.enabled",
        "https.ssl.protocol",
        "retry.backoff.policy",
    ],
    fixed: &[("oauth2.jwt.enabled", "false")],
    refused: &[
        ("oauth2.jwt.", "use oauth2.client.secret"),
        ("output.data.format", "set value.converter"),
        ("https.ssl.keystorefile", "set https.ssl.keystore.location"),
        ("https.ssl.truststorefile", "set https.ssl.truststore.location"),
    ],
};

pub(crate) struct Confluent;

impl Dialect for Confluent {
    fn descriptor() -> Descriptor {
        let keys = [
            string("url", "The template of the URL, with ${offset} and ${entityName}.").required(),
            string("topic.name.pattern", "The topic, which may contain ${entityName}.").required(),
            list("entity.names", "The values of ${entityName}. The tasks share them, and each has its own offset."),
            string("http.request.parameters", "The templates of query parameters, as NAME=VALUE."),
            string("http.request.parameters.separator", "The separator of the parameters.").default_value("&"),
            password("http.request.headers", "The templates of headers, as NAME: VALUE."),
            password("http.request.sensitive.headers", "More headers."),
            string("http.request.headers.separator", "The separator of the headers.").default_value("|"),
            string("http.offset.mode", "How ${offset} advances: SIMPLE_INCREMENTING, CHAINING or CURSOR_PAGINATION.")
                .default_value("SIMPLE_INCREMENTING"),
            string("http.initial.offset", "The value of ${offset} in the first request."),
            string("http.offset.json.pointer", "For CHAINING, the JSON pointer to the offset in a row."),
            string(
                "http.response.data.json.pointer",
                "The JSON pointer to an array of rows, or to one row. The default is /.",
            ),
            long("request.interval.ms", 60_000, "The pause after the last page."),
        ];
        let keys = keys.into_iter().chain(CONNECTION.keys()).chain(shared_keys()).chain(COMPATIBILITY.keys());
        with_keys(Descriptor::source("io.confluent.connect.http.HttpSourceConnector").max_tasks(None), keys)
    }

    fn read(config: &Reader<'_>) -> Settings {
        COMPATIBILITY.check(config);
        let mut entities: BTreeSet<_> = config.list("entity.names").into_iter().map(Some).collect();
        if entities.is_empty() {
            entities.insert(None);
        }
        let endpoints: Vec<_> = entities.into_iter().filter_map(|entity| endpoint(config, entity)).collect();
        let tracking = config.choice("http.offset.mode", MODES);
        let is_cursor = tracking == Tracking::Cursor;
        let paging = match paging(config, is_cursor && endpoints.iter().any(|it| it.request.uses("offset"))) {
            Paging::None if is_cursor => {
                config.fail(NEXT_POINTER, "CURSOR_PAGINATION needs a value");
                Paging::None
            }
            // The cursor is the position, so each page is a scan of its own.
            Paging::Cursor => Paging::None,
            paging => paging,
        };
        let list = pointer(config, "http.response.data.json.pointer").unwrap_or_default();
        let mut layout = Layout { list, ..Layout::default() };
        if tracking == Tracking::LastRow {
            let key = "http.offset.json.pointer";
            config.required(key);
            layout.offset.extend(pointer(config, key).map(|pointer| ("offset".to_owned(), pointer)));
        }
        let default = if tracking == Tracking::Count { "0" } else { "" };
        let initial = json!({"offset": config.get("http.initial.offset").unwrap_or(default)});
        if config.is_valid(&["http.offset.mode"]) {
            config.ok_at("http.initial.offset", Position::parse(&initial, tracking));
        }
        let rules = Rules { tracking, paging, order: if is_cursor { Order::Unknown } else { Order::Ascending } };
        let polling = Polling::read(config, rules, layout, initial, millis(config, "request.interval.ms"));
        Settings { connection: CONNECTION.read(config), endpoints, polling }
    }
}

fn endpoint(config: &Reader<'_>, entity: Option<&str>) -> Option<Endpoint> {
    let keys = RequestKeys {
        url: "url",
        parameters: "http.request.parameters",
        parameter_separator: config.required("http.request.parameters.separator"),
        headers: &["http.request.headers", "http.request.sensitive.headers"],
        header_separator: config.required("http.request.headers.separator"),
        variables: &["offset"],
        entity,
        zone: &TimeZone::UTC,
    };
    let topic = keys.with_entity(config.required("topic.name.pattern"));
    config.ok_at("topic.name.pattern", topic::validate(&topic));
    Some(Endpoint { partition: json!({"entity": entity.unwrap_or_default()}), topic, request: keys.read(config)? })
}
