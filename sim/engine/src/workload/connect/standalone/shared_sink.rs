//! A sink of the standalone worker that reads the [topics of the other workloads](crate::workload::shared_topics).

use tidelog_spi::contract::ToConnector;

use super::disk::Disk;
use crate::scenario::{SECOND, Scenario};
use crate::workload::connect::SHARED_SINK_SETTINGS;
use crate::workload::program::WorkloadContext;
use crate::workload::shared_topics::sink_topics;
use crate::workload::topic_names::LINES_TOPIC;

/// The name of the connector.
pub(super) const NAME: &str = "shared";
const READER: &str = "sink of the standalone Connect worker";
const POLL_INTERVAL: u64 = SECOND / 5;

#[derive(Debug)]
pub(super) struct SharedSink {
    /// Empty if the worker does not have this sink.
    topics: Vec<String>,
    /// Whether a cluster of workers also runs a connector with the name of the main sink.
    has_namesake: bool,
    pub(super) disk: Disk,
    awaits_audit: bool,
}

impl SharedSink {
    pub(super) fn new(scenario: &Scenario) -> Self {
        let has_namesake = scenario.variations.connect_cluster.is_some();
        Self { topics: sink_topics(scenario, LINES_TOPIC), has_namesake, disk: Disk::default(), awaits_audit: false }
    }

    /// Returns the class and the settings of the connector, if the worker has it.
    pub(super) fn settings(&self) -> Option<String> {
        let topics = self.topics.join(",");
        let more = SHARED_SINK_SETTINGS.join("\n");
        (!topics.is_empty()).then(|| format!("FileStreamSink\nfile={NAME}\ntopics={topics}\n{more}"))
    }

    /// Returns the lines that the main sink needs beside the other workloads.
    pub(super) fn main_sink_settings(&self) -> &'static str {
        match self.topics.is_empty() && !self.has_namesake {
            true => "",
            false => "\nconsumer.override.isolation.level=read_committed\nconsumer.override.group.id=connect-lines",
        }
    }

    /// Notes the records that a task hands to its connector.
    pub(super) fn observe(&self, connector: &str, message: &ToConnector, cx: &mut WorkloadContext<'_>) {
        let ToConnector::Put { records, .. } = message else { return };
        if connector == NAME {
            let reception = cx.shared.reader(READER);
            records.iter().for_each(|it| reception.receive(&it.place.topic, it.place.partition, it.offset, cx.now));
        } else if !self.topics.is_empty() {
            cx.shared.transactions.connect_topics.insert(LINES_TOPIC);
        }
    }

    /// Asks for the audit of what the sink has received, and returns whether it is over.
    pub(super) fn await_audit(&mut self, cx: &mut WorkloadContext<'_>) -> bool {
        self.awaits_audit = !self.topics.is_empty();
        cx.shared.reader(READER).await_audit(&self.topics, cx.user, cx.now)
    }

    /// Returns when to look again whether the audit is over.
    pub(super) fn next_poll(&self, now: u64) -> Option<u64> {
        self.awaits_audit.then_some(now + POLL_INTERVAL)
    }
}
