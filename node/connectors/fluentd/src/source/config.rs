//! The settings of the source.

use std::net::IpAddr;

use tidelog_connectors_common::settings::{
    Checked, Compatibility, ConfigError, Reader, boolean, list, long, password, reader, string, with_keys,
};
use tidelog_connectors_common::tls::{ClientAuth, TlsSettings};
use tidelog_connectors_common::topic;
use tidelog_sdk::{Config, Descriptor};

use super::schema::Schemas;
use crate::handshake::Security;
use crate::security;

/// Also applies to larger values, because the Java connector's default is the largest `long`.
const CHUNK_BYTES_MAX: u64 = 1 << 30;
const ALLOW_ANONYMOUS: &str = "tidelog.allow.anonymous";
const COMPATIBILITY: Compatibility =
    Compatibility { ignored: &["fluentd.worker.pool.size", "fluentd.counter.enabled"], fixed: &[], refused: &[] };

pub(super) fn descriptor() -> Descriptor {
    let keys = [
        long("fluentd.port", 24224, "The port to listen on."),
        string(
            "fluentd.bind",
            "The address to listen on. The default is 0.0.0.0 if senders need a key or a certificate, and \
             otherwise 127.0.0.1.",
        ),
        boolean(
            ALLOW_ANONYMOUS,
            false,
            "Whether fluentd.bind may be an address other than loopback although senders need no key or certificate.",
        ),
        string(
            "kafka.topic",
            "The topic for all events. By default it is the tag, in which characters that a topic cannot have become \
             _.",
        ),
        string("fluentd.static.topic", "Another name for kafka.topic."),
        string("fluentd.tag.header", "The name of a header that receives the tag."),
        boolean(
            "fluentd.schemas.enable",
            true,
            "Whether to infer a schema for each event, and use its tag as the key. With false, records have no \
             schema and no key.",
        ),
        list("fluentd.schemas.map_field", "The fields whose schema is a map instead of a struct."),
        long(
            "fluentd.chunk.size.limit",
            64 << 20,
            "The largest message in bytes, before and after decompression. Values above 1 GiB mean 1 GiB.",
        ),
        password("fluentd.users", "The users that may send, as NAME:PASSWORD,NAME:PASSWORD."),
        string("fluentd.ssl.client.auth", "Whether senders need a trusted certificate: none, requested or required."),
        long("fluentd.backlog", 0, "The most connections that wait to be accepted. 0 means 4096."),
        long("fluentd.send.buffer.bytes", 0, "SO_SNDBUF, or 0 for the system's default."),
        // The Java connector has this spelling.
        long("fluentd.receve.buffer.bytes", 0, "SO_RCVBUF, or 0 for the system's default."),
        boolean("fluentd.keep.alive.enabled", true, "Whether to set SO_KEEPALIVE."),
        boolean("fluentd.tcp.no.delay.enabled", true, "Whether to set TCP_NODELAY."),
    ];
    let keys = keys.into_iter().chain(security::keys("tidelog-source")).chain(COMPATIBILITY.keys());
    with_keys(Descriptor::source("org.fluentd.kafka.FluentdSourceConnector"), keys)
}

pub(super) struct ListenerConfig {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) backlog: u32,
    pub(super) send_buffer: u32,
    pub(super) receive_buffer: u32,
    pub(super) keep_alive: bool,
    pub(super) no_delay: bool,
    pub(super) chunk_bytes_max: usize,
    pub(super) tls: Option<TlsSettings>,
    pub(super) security: Option<Security>,
}

impl ListenerConfig {
    pub(super) fn read(config: &Config) -> Checked<Self> {
        let config = &reader(config);
        let user = |entry: &str| match entry.split_once(':') {
            Some((name, password)) if !name.is_empty() && !password.is_empty() => Ok((name.into(), password.into())),
            _ => Err(ConfigError::new("fluentd.users", "each entry must have the form NAME:PASSWORD")),
        };
        let users = config.list("fluentd.users").into_iter().filter_map(|entry| config.ok(user(entry))).collect();
        let size = |key| config.number(key, 0..=i32::MAX as u32);
        let tls = security::read_tls(config);
        let security = security::read_handshake(config, users);
        let needs_certificate = tls.as_ref().is_some_and(|tls| tls.client_auth == ClientAuth::Required);
        config.finish(Self {
            host: host(config, security.is_some() || needs_certificate),
            port: config.number("fluentd.port", 1..=u16::MAX),
            backlog: size("fluentd.backlog"),
            send_buffer: size("fluentd.send.buffer.bytes"),
            receive_buffer: size("fluentd.receve.buffer.bytes"),
            keep_alive: config.flag("fluentd.keep.alive.enabled"),
            no_delay: config.flag("fluentd.tcp.no.delay.enabled"),
            chunk_bytes_max: config.number("fluentd.chunk.size.limit", 1..=u64::MAX).min(CHUNK_BYTES_MAX) as usize,
            tls,
            security,
        })
    }
}

/// Reads the address to listen on. A sender can write to any topic that the worker can.
fn host(config: &Reader<'_>, authenticates: bool) -> String {
    let default = if authenticates { "0.0.0.0" } else { "127.0.0.1" };
    let host = config.get("fluentd.bind").unwrap_or(default).trim_matches(['[', ']']);
    let is_loopback = host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback());
    let allows_anonymous = config.flag(ALLOW_ANONYMOUS);
    if !is_loopback && !authenticates && !allows_anonymous {
        let why = format!(
            "{host} would let other hosts write to topics without a login: set fluentd.shared.key or \
             fluentd.ssl.client.auth=required, or {ALLOW_ANONYMOUS}=true to allow this"
        );
        config.fail("fluentd.bind", why);
    }
    host.to_owned()
}

/// How events become records.
pub(super) struct Mapping {
    pub(super) topic: Option<String>,
    pub(super) tag_header: Option<String>,
    pub(super) schemas: Option<Schemas>,
}

impl Mapping {
    pub(super) fn read(config: &Config) -> Checked<Self> {
        let config = &reader(config);
        let key = if config.get("kafka.topic").is_some() { "kafka.topic" } else { "fluentd.static.topic" };
        config.ok_at(key, config.get(key).map_or(Ok(()), topic::validate));
        let map_fields = config.list("fluentd.schemas.map_field").into_iter().map(str::to_owned).collect();
        config.finish(Self {
            topic: config.get(key).map(str::to_owned),
            tag_header: config.get("fluentd.tag.header").map(str::to_owned),
            schemas: config.flag("fluentd.schemas.enable").then(|| Schemas::new(map_fields)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_hosts_need_a_login_or_a_choice() {
        let host = |values: &[(&str, &str)]| {
            ListenerConfig::read(&tidelog_sdk::testing::config(&descriptor(), values)).ok().map(|config| config.host)
        };
        let (any, tls) = (("fluentd.bind", "0.0.0.0"), ("fluentd.transport", "tls"));
        let key_store = ("fluentd.keystore.path", "server.pem");
        assert_eq!(host(&[]).as_deref(), Some("127.0.0.1"));
        assert_eq!(host(&[tls, key_store]).as_deref(), Some("127.0.0.1"));
        assert_eq!(host(&[("fluentd.bind", "[::1]")]).as_deref(), Some("::1"));
        assert_eq!(host(&[any]), None);
        assert_eq!(host(&[any, (ALLOW_ANONYMOUS, "true")]).as_deref(), Some("0.0.0.0"));
        assert_eq!(host(&[("fluentd.shared.key", "key")]).as_deref(), Some("0.0.0.0"));
        let certificates = [("fluentd.ssl.truststore.location", "ca.pem"), ("fluentd.ssl.client.auth", "required")];
        assert_eq!(host(&[[tls, key_store], certificates].concat()).as_deref(), Some("0.0.0.0"));
    }
}
