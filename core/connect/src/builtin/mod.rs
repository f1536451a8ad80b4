//! The connectors that come with tidelog: what each is told, and what it does, but for the outside itself.

mod datagen;
mod file;
mod http;

pub use datagen::Datagen;
pub use file::{File, Worked, Written};
pub use http::{Patience, Request, Response, Secret, Target, Web};

use std::sync::Arc;

use tidelog_spi::contract::{FromConnector, SourceOffset, SourcePartition, ToConnector};
use tidelog_spi::definition::Key;

use super::settings::{Settings, nearest};
use crate::time::Duration;

/// A connector that comes with tidelog, and what it is told.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Builtin {
    /// Each line of a file becomes a record: Kafka's `FileStreamSource`.
    FileSource {
        /// The file.
        file: String,
        /// The topic.
        topic: Arc<str>,
    },
    /// Each record becomes a line of a file: Kafka's `FileStreamSink`.
    FileSink {
        /// The file; none is stdout.
        file: Option<String>,
    },
    /// Records are made up.
    Datagen(Datagen),
    /// Records go to a server.
    HttpSink {
        /// Which, and how.
        target: Target,
        /// With it.
        patience: Patience,
    },
}

/// A class of connectors that is here.
#[derive(Debug)]
pub(super) struct Plugin {
    /// Its name with its package, as Kafka's worker has it.
    pub(super) class: &'static str,
    /// Whether records leave the log by it.
    pub(super) is_sink: bool,
    /// What it can be told, besides what any can.
    pub(super) keys: &'static [Key],
    /// What settings mean for it that have what these keys ask for.
    pub(super) read: fn(&Settings) -> Result<Builtin, String>,
}

/// All of them. Another one is another row here, and a variant of [`Builtin`].
pub(super) const PLUGINS: [&Plugin; 6] =
    [&http::SINK, &http::OPENSEARCH, &http::ELASTICSEARCH, &datagen::SOURCE, &file::SINK, &file::SOURCE];
/// What some are called besides.
const ALSO: [(&str, &str); 1] = [("DatagenSource", "Datagen")];
/// Parts of the names of classes that others wrote.
const ELSEWHERE: [&str; 9] = ["debezium", "jdbc", "s3", "mongodb", "mirror", "hdfs", "gcs", "bigquery", "snowflake"];

impl Plugin {
    /// By the name of its class, which may lack the package, and `Connector` at its end.
    pub(super) fn named(class: &str) -> Result<&'static Self, String> {
        let known = PLUGINS.map(|plugin| short(plugin.class));
        let wanted = ALSO.iter().find(|(also, _)| *also == short(class)).map_or(short(class), |(_, name)| name);
        if let Some(nth) = known.iter().position(|name| name.eq_ignore_ascii_case(wanted)) {
            return Ok(PLUGINS[nth]);
        }
        let (lower, here) = (class.to_lowercase(), known.join(", "));
        Err(match nearest(short(class), &known) {
            Some(meant) => format!("connector.class={class} is unknown: did you mean {meant}?"),
            None if ELSEWHERE.iter().any(|part| lower.contains(part)) => {
                format!("connector.class={class} is known, and not here yet: {here} are")
            }
            None => format!("connector.class={class} is unknown: {here} are here"),
        })
    }
}

/// What people call a class.
fn short(class: &str) -> &str {
    let simple = class.rsplit('.').next().unwrap_or(class);
    simple.strip_suffix("Connector").unwrap_or(simple)
}

impl Builtin {
    /// Whether records leave the log by it.
    pub fn is_sink(&self) -> bool {
        !matches!(self, Self::FileSource { .. } | Self::Datagen(_))
    }

    /// The topic that a source writes to.
    pub(super) fn topic(&self) -> Option<&str> {
        match self {
            Self::FileSource { topic, .. } => Some(topic),
            Self::Datagen(told) => Some(&told.topic),
            Self::FileSink { .. } | Self::HttpSink { .. } => None,
        }
    }

    /// The file that it reads or writes; none is stdout.
    pub fn file(&self) -> Option<&str> {
        match self {
            Self::FileSource { file, .. } => Some(file),
            Self::FileSink { file } => file.as_deref(),
            Self::HttpSink { .. } | Self::Datagen(_) => None,
        }
    }

    /// The most records that are put at a time: what was put is done as a whole, and comes again as a whole.
    pub(super) fn portion(&self) -> usize {
        match self {
            Self::HttpSink { target, .. } => target.portion(),
            Self::FileSource { .. } | Self::FileSink { .. } | Self::Datagen(_) => 100_000,
        }
    }

    /// How long it waits for servers, if it asks any.
    pub fn patience(&self) -> Option<Patience> {
        match self {
            Self::HttpSink { patience, .. } => Some(*patience),
            Self::FileSource { .. } | Self::FileSink { .. } | Self::Datagen(_) => None,
        }
    }

    /// A position that somebody has a source go on from, as it is kept.
    pub(super) fn position(&self, partition: &SourcePartition, offset: &SourceOffset) -> Result<SourceOffset, String> {
        match self {
            Self::FileSource { .. } => file::position(partition, offset),
            Self::Datagen(_) => datagen::position(offset),
            Self::FileSink { .. } | Self::HttpSink { .. } => Ok(offset.clone()),
        }
    }

    /// How many tasks it makes of at most so many.
    pub(super) fn tasks(&self, most: u32) -> u32 {
        match self {
            Self::FileSource { .. } | Self::Datagen(_) => 1,
            Self::FileSink { .. } | Self::HttpSink { .. } => most,
        }
    }

    /// An attempt of one of its tasks.
    pub fn begin(&self) -> Connector {
        match self {
            Self::FileSource { file: name, topic } => Connector(Running::FileSource(file::Source::new(name, topic))),
            Self::FileSink { .. } => Connector(Running::FileSink),
            Self::Datagen(told) => Connector(Running::Datagen(datagen::Source::new(told))),
            Self::HttpSink { target, patience } => {
                Connector(Running::HttpSink(http::Sink::new(target.clone(), *patience)))
            }
        }
    }
}

/// What is outside of a connector, as a host gives it.
pub trait Outside {
    /// Its file.
    fn file(&mut self) -> &mut dyn File;
    /// Its servers.
    fn web(&mut self) -> &mut dyn Web;
}

/// What a connector does next, unless it is told something.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Next {
    /// It goes on at once.
    Work,
    /// It looks again after a while.
    Look(Duration),
    /// It waits to be told something.
    Listen,
    /// It has ended.
    End,
}

/// An attempt of a task of a connector.
#[derive(Debug)]
pub struct Connector(Running);

#[derive(Debug)]
enum Running {
    FileSource(file::Source),
    FileSink,
    Datagen(datagen::Source),
    HttpSink(http::Sink),
}

impl Connector {
    /// Takes what it is told, does some of its work outside, and appends what it says. May wait for the outside: a host runs it where that holds up nobody else.
    pub fn step(&mut self, outside: &mut dyn Outside, told: Vec<ToConnector>, out: &mut Vec<FromConnector>) -> Next {
        match &mut self.0 {
            Running::FileSource(source) => source.step(outside.file(), told, out),
            Running::FileSink => file::sink::step(outside.file(), told, out),
            Running::Datagen(source) => source.step(told, out),
            Running::HttpSink(sink) => sink.step(outside.web(), told, out),
        }
    }
}
