//! The description of a connector class, which is known before any connector of that class is configured.

use crate::definition::Key;

/// The direction in which a connector moves records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConnectorType {
    /// From an external system to topics.
    Source,
    /// From topics to an external system.
    Sink,
}

impl ConnectorType {
    /// Returns the name that the REST API uses: `source` or `sink`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Source => "source",
            Self::Sink => "sink",
        }
    }
}

/// Describes a connector class. Create it with [`Descriptor::source`] or [`Descriptor::sink`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Descriptor {
    /// The fully qualified class name, as in Kafka Connect.
    pub class: &'static str,
    /// Other names that `connector.class` may use for this class.
    pub aliases: &'static [&'static str],
    /// Whether the class is a source or a sink.
    pub kind: ConnectorType,
    /// The settings that are specific to this class.
    pub keys: &'static [Key],
    /// The prefixes of further settings, which the class checks itself.
    pub prefixes: &'static [&'static str],
}

impl Descriptor {
    /// Describes a source connector class.
    pub const fn source(class: &'static str, keys: &'static [Key]) -> Self {
        Self { class, aliases: &[], kind: ConnectorType::Source, keys, prefixes: &[] }
    }

    /// Describes a sink connector class.
    pub const fn sink(class: &'static str, keys: &'static [Key]) -> Self {
        Self { class, aliases: &[], kind: ConnectorType::Sink, keys, prefixes: &[] }
    }

    /// Sets the other names of the class.
    #[must_use]
    pub const fn with_aliases(self, aliases: &'static [&'static str]) -> Self {
        Self { aliases, ..self }
    }

    /// Sets the prefixes of the settings that are not listed as keys.
    #[must_use]
    pub const fn with_prefixes(self, prefixes: &'static [&'static str]) -> Self {
        Self { prefixes, ..self }
    }

    /// Returns whether the class is a sink.
    pub fn is_sink(&self) -> bool {
        self.kind == ConnectorType::Sink
    }
}
