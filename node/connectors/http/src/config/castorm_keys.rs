//! Defines the settings of castorm's kafka-connect-http.

use tidelog_connectors_common::settings::{Compatibility, list, long, password, string, with_keys};
use tidelog_sdk::{Descriptor, Key, KeyType};

use super::connection::ConnectionKeys;
use super::shared_keys;

pub(super) const CONNECTION: ConnectionKeys = ConnectionKeys {
    auth_type: "http.auth.type",
    user: "http.auth.user",
    password: "http.auth.password",
    connect_timeout: "http.client.connection.timeout.millis",
    response_timeout: "http.client.read.timeout.millis",
    proxy_host: "http.client.proxy.host",
    proxy_port: "http.client.proxy.port",
    proxy_user: "http.client.proxy.username",
    proxy_password: "http.client.proxy.password",
    tls_aliases: &[
        ("http.client.keystore", "ssl.keystore.location"),
        ("http.client.keystore.password", "ssl.keystore.password"),
    ],
};

pub(super) const COMPATIBILITY: Compatibility = Compatibility {
    ignored: &["http.client.ttl.millis", "http.client.connection.ttl.millis", "http.client.max-idle"],
    fixed: &[("http.record.schema.key.property.name", "key"), ("http.record.schema.value.property.name", "value")],
    refused: &[("http.response.record.timestamp.parser.regex", "set http.response.record.timestamp.parser.pattern")],
};

/// Settings that name a Java class, with the classes that behave as this source does.
pub(super) const FIXED_CLASSES: &[(&str, &[&str])] = &[
    ("http.auth", &["ConfigurableHttpAuthenticator"]),
    ("http.client", &["OkHttpClient"]),
    ("http.record.sorter", &["OrderDirectionSourceRecordSorter"]),
    ("http.request.factory", &["TemplateHttpRequestFactory"]),
    ("http.request.template.factory", &["BackwardsCompatibleFreeMarkerTemplateFactory", "FreeMarkerTemplateFactory"]),
    ("http.response.parser", &["PolicyHttpResponseParser", "KvHttpResponseParser"]),
    ("http.response.policy", &["StatusCodeHttpResponsePolicy"]),
    ("http.response.policy.parser", &["KvHttpResponseParser"]),
    ("http.response.record.parser", &["JacksonKvRecordHttpResponseParser"]),
    ("http.response.record.timestamp.parser.delegate", &["DateTimeFormatterTimestampParser"]),
];

pub(super) fn descriptor() -> Descriptor {
    let classes = FIXED_CLASSES.iter().map(|(key, names)| string(key, &names.join(" or ")).default_value(names[0]));
    let keys = own_keys().chain(CONNECTION.keys()).chain(shared_keys()).chain(classes).chain(COMPATIBILITY.keys());
    with_keys(Descriptor::source("com.github.castorm.kafka.connect.http.HttpSourceConnector"), keys)
}

fn own_keys() -> impl Iterator<Item = Key> {
    let keys = [
        string("kafka.topic", "The topic to write to.").required(),
        string("http.request.url", "The template of the URL.").required(),
        string(
            "http.request.params",
            "The templates of query parameters, as NAME=VALUE&NAME=VALUE. % and + have their meaning in URLs.",
        ),
        password(
            "http.request.headers",
            "The templates of headers, as NAME: VALUE, NAME: VALUE. \\, is a comma in a value.",
        ),
        list(
            "http.offset.initial",
            "The offset for the first request, as NAME=VALUE,NAME=VALUE. A timestamp is in ISO 8601.",
        ),
        long(
            "http.offset.lookback.millis",
            0,
            "How far before the newest timestamp to look for late rows. The source stops looking back once no newer \
             row has arrived for this long.",
        ),
        string("http.response.list.pointer", "The JSON pointer to an array of rows, or to one row. The default is /."),
        string("http.response.list.order.direction", "ASC, DESC or IMPLICIT. Each page is produced oldest first.")
            .default_value("IMPLICIT"),
        string("http.response.record.pointer", "The JSON pointer to the record's value in a row. The default is /."),
        list(
            "http.response.record.offset.pointer",
            "The offset's properties, such as key=/id,timestamp=/updated. key and timestamp are also those of the \
             record.",
        ),
        string("http.response.record.key.pointer", "An older form of the property key."),
        string("http.response.record.timestamp.pointer", "An older form of the property timestamp."),
        string(
            "http.response.record.deleted.pointer",
            "The JSON pointer to a field that makes the record a tombstone if it is true or 1.",
        ),
        string(
            "http.response.record.mapper",
            "SchemedKvSourceRecordMapper gives a struct of value as text, key and timestamp. \
             StringKvSourceRecordMapper gives the text, and Json the row's own structure.",
        )
        .default_value("SchemedKvSourceRecordMapper"),
        string(
            "http.response.record.timestamp.parser",
            "The default reads milliseconds or ISO 8601. EpochSeconds reads integers as seconds, and \
             DateTimeFormatterTimestampParser with the pattern.",
        )
        .default_value("EpochMillisOrDelegateTimestampParser"),
        string("http.response.record.timestamp.parser.pattern", "A Java pattern for times that are not in ISO 8601."),
        string("http.response.record.timestamp.parser.zone", "The zone of times without one, also in templates.")
            .default_value("UTC"),
        string("http.record.filter.factory", "PassthroughRecordFilterFactory also produces known rows.")
            .default_value("OffsetRecordFilterFactory"),
        list("http.response.policy.codes.process", "The status codes of responses with rows.")
            .default_value("200..299"),
        list("http.response.policy.codes.skip", "The status codes that mean no rows.").default_value("300..399"),
    ];
    keys.into_iter().chain(timer_and_client_keys())
}

fn timer_and_client_keys() -> Vec<Key> {
    vec![
        string("http.timer", "AdaptableIntervalTimer, or FixedIntervalTimer, which has no catch-up interval.")
            .default_value("AdaptableIntervalTimer"),
        long("http.timer.interval.millis", 60_000, "The pause after the last page."),
        long(
            "http.timer.catchup.interval.millis",
            30_000,
            "The pause after new rows that are older than the interval.",
        ),
        string("http.throttler.interval.millis", "An older name of the interval.").of_type(KeyType::Long),
        string("http.throttler.catchup.interval.millis", "An older name of the catch-up interval.")
            .of_type(KeyType::Long),
        string("http.client.keystore", "A PEM, PKCS12 or JKS file with a client certificate and its key."),
        password("http.client.keystore.password", "The password of the key store."),
    ]
}
