//! The configs of a broker, with their sources.

/// One config of a broker.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct BrokerConfig {
    /// The config name.
    pub name: String,
    /// The value in effect, or `None` if it is sensitive or unset.
    pub value: Option<String>,
    /// The built-in default, or `None` if it is sensitive or there is none.
    pub default: Option<String>,
    /// Where the value comes from.
    pub source: ConfigSource,
    /// Whether the value is a secret.
    pub is_sensitive: bool,
    /// Whether a change needs a restart of the broker.
    pub is_read_only: bool,
    /// The broker's description of the config. It can be empty.
    pub documentation: String,
    /// Kafka's code for the source of the value.
    #[doc(hidden)]
    pub source_code: i8,
    /// The code of the source, the name and the value of each synonym, in order of precedence.
    #[doc(hidden)]
    pub synonyms: Vec<(i8, String, Option<String>)>,
}

/// Where the value of a broker config comes from, in order of precedence (KIP-226).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum ConfigSource {
    /// It was set at runtime for this broker.
    DynamicBroker,
    /// It was set at runtime for all brokers.
    DynamicCluster,
    /// The broker was started with it.
    Static,
    /// It was never set.
    Default,
    /// A source that this client does not know.
    Unknown,
}
