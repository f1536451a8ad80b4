//! The settings of the sink.

use std::time::Duration;

use rustls::pki_types::ServerName;
use tidelog_connectors_common::settings::{
    Checked, Compatibility, boolean, list, long, password, reader, string, with_keys,
};
use tidelog_connectors_common::tls::TlsSettings;
use tidelog_sdk::{Config, Descriptor};

use super::chunk::Mode;
use crate::handshake::Security;
use crate::security;

const DEFAULT_PORT: u16 = 24224;
const TIMEOUT_MS_MAX: u64 = 300_000;
const MODES: &[(&str, Mode)] = &[
    ("Message", Mode::Message),
    ("Forward", Mode::Forward),
    ("PackedForward", Mode::PackedForward),
    ("CompressedPackedForward", Mode::CompressedPackedForward),
];

/// The sink always requests acknowledgements, and the topic is its only buffer.
const COMPATIBILITY: Compatibility = Compatibility {
    ignored: &[
        "fluentd.client.ack.response.mode",
        "fluentd.client.buffer.chunk.initial.bytes",
        "fluentd.client.file.backup.dir",
        "fluentd.client.flush.interval",
        "fluentd.client.jvm.heap.buffer.mode",
        "fluentd.client.max.buffer.bytes",
        "fluentd.client.wait.until.buffer.flushed",
        "fluentd.client.wait.until.flusher.terminated",
    ],
    fixed: &[],
    refused: &[],
};

pub(super) fn descriptor() -> Descriptor {
    let keys = [
        list("fluentd.connect", "The receivers as HOST:PORT. Each new connection tries them in order.")
            .default_value("localhost:24224"),
        string(
            "fluentd.client.mode",
            "PackedForward, Forward, CompressedPackedForward, or Message, which waits for each event.",
        )
        .default_value("PackedForward"),
        long(
            "fluentd.client.buffer.chunk.retention.bytes",
            4 << 20,
            "The largest chunk. A larger event is sent alone.",
        ),
        boolean("fluentd.client.timestamp.integer", false, "Whether to send whole seconds instead of EventTime."),
        long(
            "fluentd.client.timeout.ms",
            60_000,
            "How long to wait for a write or for an acknowledgement, up to 300000.",
        ),
        string("fluentd.username", "The user name for the handshake, if the server has users."),
        password("fluentd.password", "The password for the handshake."),
    ];
    let keys = keys.into_iter().chain(security::keys("tidelog-sink")).chain(COMPATIBILITY.keys());
    with_keys(Descriptor::sink("org.fluentd.kafka.FluentdSinkConnector"), keys)
        .call_timeout(Duration::from_millis(3 * TIMEOUT_MS_MAX))
}

pub(super) struct Address {
    pub(super) host: String,
    pub(super) port: u16,
}

impl Address {
    fn parse(text: &str) -> Option<Self> {
        let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
            Some((host, port)) => (host, port.parse().ok()?),
            None => (text, DEFAULT_PORT),
        };
        let host = host.trim_matches(['[', ']']);
        (port > 0 && ServerName::try_from(host).is_ok()).then(|| Self { host: host.to_owned(), port })
    }
}

pub(super) struct SinkConfig {
    pub(super) servers: Vec<Address>,
    pub(super) mode: Mode,
    pub(super) chunk_bytes: usize,
    pub(super) is_integer_time: bool,
    pub(super) timeout: Duration,
    pub(super) tls: Option<TlsSettings>,
    pub(super) security: Option<Security>,
}

impl SinkConfig {
    pub(super) fn read(config: &Config) -> Checked<Self> {
        let config = &reader(config);
        let servers: Option<Vec<_>> = config.list("fluentd.connect").into_iter().map(Address::parse).collect();
        let servers = servers.filter(|servers| !servers.is_empty());
        let mut users = Vec::new();
        if config.get("fluentd.username").or(config.get("fluentd.password")).is_some() {
            users.push((config.required("fluentd.username").into(), config.required("fluentd.password").into()));
        }
        config.finish(Self {
            servers: config.ok_at("fluentd.connect", servers.ok_or("must be a list of HOST:PORT")).unwrap_or_default(),
            mode: config.choice("fluentd.client.mode", MODES),
            chunk_bytes: config.number("fluentd.client.buffer.chunk.retention.bytes", 1..=i32::MAX as usize),
            is_integer_time: config.flag("fluentd.client.timestamp.integer"),
            timeout: Duration::from_millis(config.number("fluentd.client.timeout.ms", 1..=TIMEOUT_MS_MAX)),
            tls: security::read_tls(config),
            security: security::read_handshake(config, users),
        })
    }
}
