//! The settings that the sources of all stores share.

use std::collections::BTreeSet;
use std::time::Duration;

use tidelog_connectors_common::settings::{Compatibility, Reader, boolean, list, long, string};
use tidelog_connectors_common::topic;
use tidelog_sdk::Key;

use crate::log::ObjectEntry;
use crate::service;

const COMPATIBILITY: Compatibility = Compatibility {
    // The source finds the objects without knowing how they were partitioned.
    ignored: &[
        "avro.codec",
        "connect.meta.data",
        "enhanced.avro.schema.support",
        "format.bytearray.extension",
        "locale",
        "partition.duration.ms",
        "partition.field.name",
        "partitioner.class",
        "path.format",
        "record.batch.max.size",
        "schema.compatibility",
        "task.batch.size",
        "timestamp.extractor",
        "timestamp.field",
        "timezone",
    ],
    fixed: &[("behavior.on.error", "fail"), ("file.discovery.starting.timestamp", "0")],
    refused: &[
        ("folders", "select topics with tidelog.topics"),
        ("filename.regex", "select objects with topic.regex.list"),
        ("file.discovery.", "alter the connector's offsets to start later"),
    ],
};

pub(crate) fn keys(prefix: &str) -> Vec<Key> {
    let keys = [
        string("mode", "RESTORE_BACKUP follows the commits of tidelog's sink. GENERIC reads any program's objects.")
            .default_value("RESTORE_BACKUP"),
        string(
            "format.class",
            "In GENERIC mode: JsonFormat or StringFormat for one record per line, or ByteArrayFormat. Objects whose \
             names end in .gz are decompressed.",
        ),
        string(
            "format.bytearray.separator",
            "In GENERIC mode: the text after each record. The default is \\n. If it is empty, each object is one \
             record.",
        ),
        list(
            "topic.regex.list",
            "In GENERIC mode: items such as orders:.*\\.json. The first pattern that matches an object's whole name, \
             including topics.dir, chooses its topic.",
        ),
        string("file.delim", "In GENERIC mode: the text between topic, partition and offset.").default_value("+"),
        list(
            "tidelog.topics",
            "The topics to restore, by the names that the sink consumed. The default is all. The tasks share their \
             partitions.",
        ),
        string(
            "tidelog.topic.format",
            "The topic to write to. Change it, or stop the sink, if the sink still reads that topic.",
        )
        .default_value("${topic}"),
        boolean(
            "tidelog.keep.partitions",
            true,
            "Whether each record returns to its partition. If not, its key decides.",
        ),
        long(&format!("{prefix}poll.interval.ms"), 60_000, "The pause between two searches for new commits."),
    ];
    keys.into_iter().chain(COMPATIBILITY.keys()).collect()
}

pub(crate) struct Settings {
    pub(super) topics_dir: String,
    pub(super) keeps_partitions: bool,
    pub(super) poll_interval: Duration,
    topics: Vec<String>,
    topic_format: String,
    task: tidelog_sdk::Task,
}

impl Settings {
    pub(crate) fn read(config: &Reader<'_>, prefix: &str, task: tidelog_sdk::Task) -> Self {
        COMPATIBILITY.check(config);
        let settings = Self {
            topics_dir: service::topics_dir(config),
            topics: config.list("tidelog.topics").into_iter().map(str::to_owned).collect(),
            keeps_partitions: config.flag("tidelog.keep.partitions"),
            poll_interval: Duration::from_millis(config.number(&format!("{prefix}poll.interval.ms"), 1..=1 << 40)),
            topic_format: config.required("tidelog.topic.format").to_owned(),
            task,
        };
        let check = |key, name: &str| _ = config.ok_at(key, topic::validate(name));
        settings.topics.iter().for_each(|name| check("tidelog.topics", name));
        check("tidelog.topic.format", &settings.topic_format.replace("${topic}", "TOPIC"));
        settings
    }

    pub(super) fn selects(&self, topic: &str) -> bool {
        self.topics.is_empty() || self.topics.iter().any(|listed| listed == topic)
    }

    /// Returns a warning for each selected topic that the store does not have.
    pub(super) fn missing_topics(&self, found: &BTreeSet<String>) -> Vec<String> {
        let missing = self.topics.iter().filter(|topic| !found.contains(*topic));
        missing.map(|topic| format!("tidelog.topics lists {topic}, which is not in {:?}", self.topics_dir)).collect()
    }

    /// A sink's transform may have chosen a name that Kafka does not accept.
    pub(super) fn destination(&self, stored: &str) -> String {
        topic::sanitize(&self.topic_format.replace("${topic}", stored))
    }

    /// Returns whether this task restores the partition. That does not depend on which other partitions exist.
    pub(super) fn owns(&self, topic: &str, partition: i32) -> bool {
        ObjectEntry::checksum(topic.as_bytes()).wrapping_add_signed(partition) % self.task.count.max(1)
            == self.task.index
    }
}
