//! The settings of the HTTP sink: those of Aiven's connector and those of Confluent's.

use tidelog_spi::definition::Importance::{High, Low, Medium};
use tidelog_spi::definition::{Key, Type};

use crate::builtin::compatibility::{Restrictions, concat, fixed, ignored};

pub(in crate::builtin::http) const KEYS: [Key; OWN.len() + FIXED.len()] = concat(OWN, FIXED);

const OWN: &[Key] = &[
    Key::new(
        "http.url",
        Type::String,
        High,
        "The URL to send records to. Either this or http.api.url is required. It cannot contain credentials.",
    ),
    Key::new(
        "http.api.url",
        Type::String,
        High,
        "The URL to send records to, with the defaults of Confluent's sink. It cannot contain credentials or \
             variables such as ${topic}.",
    ),
    Key::new("request.method", Type::String, Medium, "The HTTP method: POST, PUT or PATCH.").or("POST"),
    Key::new("http.authorization.type", Type::String, High, "none, or static to send http.headers.authorization.")
        .or("none"),
    Key::new("http.headers.authorization", Type::Password, Medium, "The value of the Authorization header."),
    Key::new("auth.type", Type::String, Medium, "NONE, or BASIC to send connection.user and connection.password.")
        .or("NONE"),
    Key::new("connection.user", Type::String, Medium, "The user name for HTTP basic authentication."),
    Key::new("connection.password", Type::Password, Medium, "The password for HTTP basic authentication."),
    Key::new("http.headers.content.type", Type::String, Low, "The value of the Content-Type header."),
    Key::new("http.headers.additional", Type::Password, Low, "More headers, as name:value pairs separated by commas."),
    Key::new("headers", Type::Password, Low, "More headers, as name:value pairs separated by header.separator."),
    Key::new("sensitive.headers", Type::Password, Low, "More headers, in the same form as headers."),
    Key::new("header.separator", Type::String, Low, "The text between the pairs in headers.").or("|"),
    Key::new(
        "request.body.format",
        Type::String,
        Medium,
        "string sends strings and bytes unchanged. json encodes them.",
    )
    .or("string"),
    Key::new("decimal.format", Type::String, Low, "How decimals are written in JSON: BASE64 or NUMERIC.").or("BASE64"),
    Key::new(
        "batching.enabled",
        Type::Boolean,
        High,
        "Whether to send several records in one request. With http.api.url, the default is true.",
    )
    .or("false"),
    Key::new(
        "batch.max.size",
        Type::Int,
        Medium,
        "The maximum number of records per request, if batching is enabled. With http.api.url, the default is 1.",
    )
    .or("500"),
    Key::new("batch.prefix", Type::String, High, "The text before the first record of a batch. \\n is a newline."),
    Key::new(
        "batch.suffix",
        Type::String,
        High,
        "The text after the last record of a batch. With http.api.url, the default is empty.",
    )
    .or("\\n"),
    Key::new(
        "batch.separator",
        Type::String,
        High,
        "The text between the records of a batch. With http.api.url, the default is a comma.",
    )
    .or("\\n"),
    Key::new("batch.json.as.array", Type::Boolean, Low, "Whether a request in the json format is an array of records.")
        .or("true"),
    Key::new(
        "behavior.on.null.values",
        Type::String,
        Low,
        "How to handle a null value: fail, log or ignore. With http.api.url, the default is ignore.",
    )
    .or("fail"),
    Key::new(
        "behavior.on.error",
        Type::String,
        Low,
        "How to handle a record that the server rejects: fail, or log or ignore to skip it.",
    )
    .or("fail"),
    Key::new(
        "max.retries",
        Type::Int,
        Medium,
        "The number of retries of a request before the task restarts. With http.api.url, the default is 10.",
    )
    .or("1"),
    Key::new("retry.backoff.ms", Type::Int, Medium, "The delay before the first retry. It doubles with each retry.")
        .or("3000"),
    Key::new("retry.on.status.codes", Type::String, Low, "More status codes to retry, such as 404,409-412 or 400-."),
    Key::new("http.timeout", Type::Int, Low, "The timeout for receiving a response, in seconds.").or("30"),
    Key::new("http.request.timeout.ms", Type::Int, Low, "Replaces http.timeout, in milliseconds."),
    Key::new(
        "http.connect.timeout.ms",
        Type::Int,
        Low,
        "The timeout for establishing a connection, in milliseconds. The default is 10000, or 30000 with \
             http.api.url.",
    ),
    ignored("kafka.retry.backoff.ms", Type::Long),
    ignored("confluent.license", Type::Password),
    ignored("confluent.topic", Type::String),
    ignored("confluent.topic.bootstrap.servers", Type::List),
    ignored("confluent.topic.replication.factor", Type::Int),
    ignored("reporter.bootstrap.servers", Type::List),
    ignored("report.errors.as", Type::String),
];

const FIXED: &[Key] = &[
    fixed("http.ssl.trust.all.certs", Type::Boolean, "false"),
    fixed("https.host.verifier.enabled", Type::Boolean, "true"),
    fixed("https.ssl.protocol", Type::String, "TLSv1.3"),
    fixed("retry.backoff.policy", Type::String, "EXPONENTIAL_WITH_JITTER"),
    fixed("batch.key.pattern", Type::String, "someKey"),
    fixed("regex.separator", Type::String, "~"),
];

const TRUST: &str = "remove it, and set SSL_CERT_FILE in the worker's environment to the certificates to trust";
const REPORTER: &str = "remove it, and use errors.deadletterqueue.topic.name to keep rejected records";

pub(super) const RESTRICTIONS: Restrictions = Restrictions {
    fixed: FIXED,
    rejected: &[
        ("http.ssl.", TRUST),
        ("https.ssl.", TRUST),
        ("http.proxy.", "remove it, and set http_proxy or https_proxy in the worker's environment"),
        ("oauth2.", "remove it, and send a token with http.authorization.type=static"),
        ("regex.", "remove it, and change the records with transforms"),
        ("reporter.result.topic.name", REPORTER),
        ("reporter.error.topic.name", REPORTER),
    ],
};
