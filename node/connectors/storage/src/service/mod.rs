//! The classes and the connection settings of each kind of store, which its sink and its source share.

mod aws_role;
mod azure;
mod gcs;
mod hdfs;
mod local;
mod network;
mod s3;

use std::time::Duration;

pub(crate) use azure::Azure;
pub(crate) use gcs::Gcs;
pub(crate) use hdfs::Hdfs;
pub(crate) use local::Local;
pub(crate) use s3::S3;
use tidelog_connectors_common::settings::{Checked, Compatibility, Reader, reader, string, with_keys};
use tidelog_sdk::{Config, Descriptor, Key, Result};

use crate::names;
use crate::store::Store;

/// Longer than all timeouts of one request together.
const CALL_TIMEOUT: Duration = Duration::from_secs(300);

const SHARED: Compatibility = Compatibility {
    ignored: &[
        "confluent.license",
        "confluent.topic",
        "confluent.topic.bootstrap.servers",
        "confluent.topic.replication.factor",
        "retry.backoff.ms",
        "schema.cache.size",
        "schemas.cache.config",
        "schema.generator.class",
        "shutdown.timeout.ms",
        "storage.class",
    ],
    fixed: &[("directory.delim", "/")],
    refused: &[],
};

/// A kind of store. A value holds its checked settings.
pub(crate) trait Service: Sized + 'static {
    /// The class of the sink, and then its aliases.
    const SINK: &[&str];
    const SOURCE: &[&str];
    /// The prefix of `compression.type`.
    const PREFIX: &str;
    /// The prefix of `poll.interval.ms`.
    const SOURCE_PREFIX: &str = Self::PREFIX;
    const COMPATIBILITY: Compatibility;

    fn keys() -> Vec<Key>;

    /// Checks the settings, without using the network, files or the environment.
    fn read(config: &Reader<'_>) -> Self;

    fn open(self) -> Result<Box<dyn Store>>;
}

pub(crate) fn describe<S: Service>(descriptor: Descriptor, aliases: &[&str], keys: Vec<Key>) -> Descriptor {
    let descriptor = aliases.iter().copied().fold(descriptor, Descriptor::alias);
    let topics_dir = string("topics.dir", "The directory of all objects. It may be empty.").default_value("topics");
    let keys =
        S::keys().into_iter().chain([topics_dir]).chain(keys).chain(S::COMPATIBILITY.keys()).chain(SHARED.keys());
    with_keys(descriptor, keys).max_tasks(None).call_timeout(CALL_TIMEOUT)
}

/// Reads the settings of the store, and with `own` those of the connector.
pub(crate) fn read<S: Service, T>(config: &Config, own: impl FnOnce(&Reader<'_>) -> T) -> Checked<(S, T)> {
    let config = &reader(config);
    SHARED.check(config);
    S::COMPATIBILITY.check(config);
    config.finish((S::read(config), own(config)))
}

pub(crate) fn topics_dir(config: &Reader<'_>) -> String {
    let directory = config.get("topics.dir").unwrap_or_default().trim_matches('/');
    config.ok_at("topics.dir", names::validate(&names::join(directory, "TOPIC")));
    directory.to_owned()
}

/// Returns the name of a Java class without its package.
pub(crate) fn class<'a>(config: &Reader<'a>, key: &str) -> &'a str {
    config.required(key).rsplit(['.', '$']).next().unwrap_or_default()
}

pub(crate) fn unsupported(config: &Reader<'_>, key: &str, choices: &str) {
    config.reject(key, &format!("is not supported: use {choices}"));
}

/// Reads the separator of `ByteArrayFormat`. It may have escapes, because Kafka Connect would trim a line break.
pub(crate) fn separator(config: &Reader<'_>) -> String {
    let text = config.exact("format.bytearray.separator").unwrap_or("\n");
    serde_json::from_str(&format!("\"{text}\"")).unwrap_or_else(|_| text.to_owned())
}

/// Reads a name that becomes part of a URL.
fn url_name(config: &Reader<'_>, key: &str) -> String {
    let name = config.required(key);
    if names::escape(name) != name || name.len() > 255 {
        config.fail(key, format!("invalid value {name:?}: use letters, digits, '.', '-' and '_'"));
    }
    name.to_owned()
}

/// Reads a value that becomes part of a header. The error does not quote it.
fn header_text(config: &Reader<'_>, key: &str) -> Option<String> {
    let text = config.get(key)?;
    if !text.chars().all(|it| it.is_ascii_graphic()) {
        config.fail(key, "the value must be ASCII without spaces or control characters");
    }
    Some(text.to_owned())
}
