//! The connector classes that a worker can run, and their lookup by name: the built-in classes, and those that the
//! host registers before the worker starts.

use std::fmt::Debug;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

use tidelog_config::definition::nearest;
use tidelog_config::{ConfigError, ConfigErrors, Reader};
use tidelog_spi::connector::Descriptor;

use super::connector::VERSION;
use super::{Builtin, datagen, file, http};
use crate::settings::Settings;

/// A class of connectors, which `connector.class` can name. No method performs I/O.
pub trait ConnectorClass: Debug + Send + Sync + RefUnwindSafe {
    /// Returns the names and the settings of the class.
    fn descriptor(&self) -> &'static Descriptor;

    /// Returns the version that the REST API reports.
    fn version(&self) -> &str;

    /// Creates a connector, usually with [`Builtin::new`]. The settings have their references resolved, and have been
    /// checked against the descriptor's keys.
    ///
    /// # Errors
    ///
    /// Returns a one-line message that names the invalid setting.
    fn configure(&self, settings: &Settings) -> Result<Builtin, String>;

    /// Like [`Self::configure`], for settings that have not been checked. The worker calls this method. A class
    /// implements it to report all mistakes at once, and need not repeat the checks against the descriptor's keys.
    ///
    /// # Errors
    ///
    /// Returns the invalid settings.
    fn read(&self, settings: &Settings) -> Result<Builtin, ConfigErrors> {
        let keys = self.descriptor().keys;
        let reader = settings.reader();
        reader.check(keys);
        reader.finish(())?;
        let attribute = |why| ConfigError::mentioning(why, keys.iter().map(|key| key.name), "connector.class").into();
        self.configure(settings).map_err(attribute)
    }
}

/// The registration of a built-in class.
#[derive(Debug)]
pub(super) struct Plugin {
    pub(super) descriptor: Descriptor,
    /// Implements [`ConnectorClass::read`]. It records its errors in the reader.
    pub(super) read: fn(&Reader<'_>) -> Builtin,
}

impl ConnectorClass for &'static Plugin {
    fn descriptor(&self) -> &'static Descriptor {
        &self.descriptor
    }

    fn version(&self) -> &str {
        VERSION
    }

    fn configure(&self, settings: &Settings) -> Result<Builtin, String> {
        Ok(ConnectorClass::read(self, settings)?)
    }

    fn read(&self, settings: &Settings) -> Result<Builtin, ConfigErrors> {
        let settings = settings.reader();
        settings.finish((self.read)(&settings))
    }
}

/// All built-in classes. A new one needs only an entry here.
const BUILT_IN: &[&Plugin] =
    &[&http::SINK, &http::OPENSEARCH, &http::ELASTICSEARCH, &datagen::SOURCE, &file::SINK, &file::SOURCE];

/// The first parts of Java package names.
const JAVA_PACKAGES: [&str; 4] = ["com.", "io.", "net.", "org."];
/// Substrings that identify well-known Java connectors even without their package.
const JAVA_NAMES: [&str; 9] = ["debezium", "jdbc", "s3", "mongodb", "mirror", "hdfs", "gcs", "bigquery", "snowflake"];

/// The classes of the plugin in node/connectors, without their packages and the `Connector` suffix.
const IN_CONNECTORS_PLUGIN: &str = "Postgres JdbcSink JdbcSource S3Sink S3Source GcsSink GcsSource AzureBlobStorageSink \
    AzureBlobStorageSource HdfsSink Hdfs3Sink Hdfs2Source Hdfs3Source FolderSink FolderSource \
    FluentdSink FluentdSource RabbitMQSink RabbitMQSource MqttSink MqttSource HttpSource";

/// The connector classes of a worker. The default has the built-in classes. Cloning is cheap.
#[derive(Clone, Default, Debug)]
pub struct Registry {
    registered: Arc<Vec<Arc<dyn ConnectorClass>>>,
}

impl PartialEq for Registry {
    fn eq(&self, other: &Self) -> bool {
        fn identity(class: &dyn ConnectorClass) -> (&Descriptor, &str) {
            (class.descriptor(), class.version())
        }
        self.registered().map(identity).eq(other.registered().map(identity))
    }
}

impl Eq for Registry {}

/// A class that cannot be registered, because one of its names is taken.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the name {name} already belongs to the connector class {owner}")]
pub struct NameTaken {
    name: &'static str,
    owner: &'static str,
}

/// A value of `connector.class` that does not name exactly one class.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum UnknownClass {
    #[error("connector.class={class} is unknown: did you mean {suggestion}?")]
    Misspelled { class: String, suggestion: String },
    #[error("connector.class={class} is ambiguous: use one of {candidates}")]
    Ambiguous { class: String, candidates: String },
    #[error(
        "connector.class={class} is not installed, and tidelog does not load Java connectors. To use one, run Apache \
         Kafka's Connect worker with tidelog as its bootstrap.servers, under its own group.id and internal topics \
         (see docs/connect/plugins.md#java-connectors). Available connectors: {available}"
    )]
    Java { class: String, available: String },
    #[error(
        "connector.class={class} is unknown. Find its plugin with `tidelog plugin search`, add it with `tidelog plugin \
         install`, and restart the worker. Available connectors: {available}"
    )]
    NotInstalled { class: String, available: String },
    #[error(
        "connector.class={class} is not installed. Run `tidelog plugin install tidelog-connectors`, and restart the worker"
    )]
    InConnectorsPlugin { class: String },
}

impl Registry {
    /// Adds a class.
    ///
    /// # Errors
    ///
    /// Fails if its name or one of its aliases is the name or an alias of another class.
    pub fn register(&mut self, class: impl ConnectorClass + 'static) -> Result<(), NameTaken> {
        for name in names(class.descriptor()) {
            // A name without a package must not take the place of a built-in class either.
            let owner = if name.contains('.') { self.exact(name) } else { self.exact(name).or(built_in(name)) };
            if let Some(owner) = owner {
                return Err(NameTaken { name, owner: owner.descriptor().class });
            }
        }
        Arc::make_mut(&mut self.registered).push(Arc::new(class));
        Ok(())
    }

    /// Returns the full name of every class.
    pub fn classes(&self) -> impl Iterator<Item = &'static str> {
        self.all().map(|class| class.descriptor().class)
    }

    /// Returns the description of the class that a value of `connector.class` names, if there is one.
    pub fn descriptor(&self, class: &str) -> Option<&'static Descriptor> {
        self.find(class).ok().map(ConnectorClass::descriptor)
    }

    /// Returns all classes, the built-in ones first.
    pub(crate) fn all(&self) -> impl Iterator<Item = &dyn ConnectorClass> {
        BUILT_IN.iter().map(|plugin| plugin as &dyn ConnectorClass).chain(self.registered())
    }

    /// Returns the classes that are not built in.
    pub(crate) fn registered(&self) -> impl Iterator<Item = &dyn ConnectorClass> {
        self.registered.iter().map(|class| &**class)
    }

    /// Looks up a class by its name or an alias. The package and the `Connector` suffix are optional.
    pub(crate) fn find(&self, class: &str) -> Result<&dyn ConnectorClass, UnknownClass> {
        if let Some(found) = self.exact(class).or(built_in(class)) {
            return Ok(found);
        }
        // A class from another package is another connector, even if it has the same simple name.
        let matches = self.registered().filter(|it| !class.contains('.') && has_short_name(it.descriptor(), class));
        match matches.collect::<Vec<_>>()[..] {
            [] => Err(self.unknown(class)),
            [found] => Ok(found),
            ref several => {
                let candidates: Vec<&str> = several.iter().map(|it| it.descriptor().class).collect();
                Err(UnknownClass::Ambiguous { class: class.to_owned(), candidates: candidates.join(", ") })
            }
        }
    }

    fn exact(&self, class: &str) -> Option<&dyn ConnectorClass> {
        self.all().find(|it| names(it.descriptor()).any(|name| name == class))
    }

    fn unknown(&self, class: &str) -> UnknownClass {
        if IN_CONNECTORS_PLUGIN.split(' ').any(|name| name.eq_ignore_ascii_case(short_name(class)))
            && !self.registered().any(|it| has_short_name(it.descriptor(), class))
        {
            return UnknownClass::InConnectorsPlugin { class: class.to_owned() };
        }
        let short: Vec<&str> = BUILT_IN.iter().map(|plugin| short_name(plugin.descriptor.class)).collect();
        let full: Vec<&str> = self.registered().map(|it| it.descriptor().class).collect();
        let similar = || full.iter().copied().find(|name| nearest(short_name(class), &[short_name(name)]).is_some());
        let (lower, available) = (class.to_lowercase(), [&short[..], &full].concat().join(", "));
        let is_java = JAVA_PACKAGES.iter().any(|package| lower.starts_with(package))
            || JAVA_NAMES.iter().any(|part| lower.contains(part));
        let suggestion = nearest(short_name(class), &short).or_else(similar);
        let class = class.to_owned();
        match suggestion {
            Some(suggestion) => UnknownClass::Misspelled { class, suggestion: suggestion.to_owned() },
            None if is_java => UnknownClass::Java { class, available },
            None => UnknownClass::NotInstalled { class, available },
        }
    }
}

/// Finds a built-in class by its simple name. The package is ignored, because several vendors ship these connectors.
fn built_in<'a>(class: &str) -> Option<&'a dyn ConnectorClass> {
    let found = BUILT_IN.iter().find(|plugin| has_short_name(&plugin.descriptor, class))?;
    Some(found)
}

fn names(descriptor: &Descriptor) -> impl Iterator<Item = &'static str> + use<> {
    [descriptor.class].into_iter().chain(descriptor.aliases.iter().copied())
}

fn has_short_name(descriptor: &Descriptor, class: &str) -> bool {
    names(descriptor).any(|name| short_name(name).eq_ignore_ascii_case(short_name(class)))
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
        for Plugin { descriptor, .. } in BUILT_IN {
            for name in names(descriptor) {
                assert_eq!(Registry::default().descriptor(short_name(name)), Some(descriptor));
                assert_eq!(Registry::default().descriptor(name), Some(descriptor));
            }
        }
    }
}
