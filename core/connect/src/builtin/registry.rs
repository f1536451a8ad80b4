//! The connector classes that a worker can run, and their lookup by name.

use tidelog_spi::connector::Descriptor;

use super::{Builtin, datagen, file, http};
use crate::settings::{Settings, nearest};

/// The registration of a connector class.
#[derive(Debug)]
pub(crate) struct Plugin {
    pub(crate) descriptor: Descriptor,
    /// Parses settings that have already been checked against the descriptor's keys. A new class returns
    /// [`Builtin::new`].
    pub(crate) read: fn(&Settings) -> Result<Builtin, String>,
}

/// All connector classes. A new connector needs only an entry here.
pub(crate) const REGISTRY: &[&Plugin] =
    &[&http::SINK, &http::OPENSEARCH, &http::ELASTICSEARCH, &datagen::SOURCE, &file::SINK, &file::SOURCE];

/// Substrings of well-known third-party class names, which are reported as unsupported instead of unknown.
const THIRD_PARTY: [&str; 9] = ["debezium", "jdbc", "s3", "mongodb", "mirror", "hdfs", "gcs", "bigquery", "snowflake"];

impl Plugin {
    /// Looks up a class by its name or an alias. The package and the `Connector` suffix are optional.
    pub(crate) fn named(class: &str) -> Result<&'static Self, String> {
        if let Some(plugin) = REGISTRY.iter().find(|plugin| plugin.has_name(class)) {
            return Ok(plugin);
        }
        let known: Vec<&str> = REGISTRY.iter().map(|plugin| short_name(plugin.descriptor.class)).collect();
        let (lower, available) = (class.to_lowercase(), known.join(", "));
        Err(match nearest(short_name(class), &known) {
            Some(suggestion) => format!("connector.class={class} is unknown: did you mean {suggestion}?"),
            None if THIRD_PARTY.iter().any(|part| lower.contains(part)) => {
                format!("connector.class={class} is not supported yet; available connectors: {available}")
            }
            None => format!("connector.class={class} is unknown; available connectors: {available}"),
        })
    }

    fn has_name(&self, class: &str) -> bool {
        let mut names = [&self.descriptor.class].into_iter().chain(self.descriptor.aliases);
        names.any(|name| short_name(name).eq_ignore_ascii_case(short_name(class)))
    }
}

/// Strips the package and the `Connector` suffix from a class name.
fn short_name(class: &str) -> &str {
    let simple = class.rsplit('.').next().unwrap_or(class);
    simple.strip_suffix("Connector").unwrap_or(simple)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_and_alias_finds_its_own_class() {
        for Plugin { descriptor, .. } in REGISTRY {
            for name in [&descriptor.class].into_iter().chain(descriptor.aliases) {
                assert_eq!(Plugin::named(name).map(|found| found.descriptor.class), Ok(descriptor.class));
            }
        }
    }
}
