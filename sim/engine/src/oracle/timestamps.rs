//! Checks that a topic with timestamp limits stores only records that were within those limits on arrival.

use tidelog_properties::Stamp;
use tidelog_properties::history::{Op, Outcome, name_of};
use tidelog_properties::timestamps::Timestamps;
use tidelog_protocol::kafka::RequestBody;
use tidelog_protocol::kafka::batch::{Check, views};

use super::findings::Findings;
use super::hooks::{Context, Oracle, Received, Run};
use crate::scenario::{Scenario, TopicSpec};
use crate::workload::incarnations::number;

pub(super) struct TimestampsOracle {
    checker: Timestamps,
}

impl Oracle for TimestampsOracle {
    fn rules() -> &'static str {
        "misdated"
    }

    fn new(_: &Scenario) -> Self {
        Self { checker: Timestamps::new() }
    }

    fn on_request(&mut self, cx: &mut Context<'_>, received: &Received<'_>) {
        self.checker.at(cx.stamp());

        let RequestBody::Produce(produce) = &received.request.body else { return };
        let topics = produce.topic_data.iter().flat_map(|topic| topic.partition_data.iter().map(move |_| &topic.name));
        for (topic, batch) in topics.zip(&received.request.batches) {
            let (Some(spec), Ok(batch)) = (limited_topic(received.topics, topic), batch) else { continue };
            let now = received.wall.0;
            let allowed = now.saturating_sub(spec.behind_max_ms)..=now.saturating_add(spec.ahead_max_ms);
            let records =
                views(batch.bytes(), Check::Header).flatten().filter_map(|view| view.records().ok()).flatten();
            let stamped: Vec<(u64, i64)> =
                records.filter_map(|record| Some((number(record.value.as_deref())?, record.timestamp.0))).collect();
            self.checker.offered(cx.node, &stamped, &allowed);
        }
    }

    fn on_finish(&mut self, run: &Run<'_>, findings: &mut Findings) {
        for record in run.history.records() {
            if let (Op::Poll(poll), Some((end, Outcome::Polled { records, .. }))) = (&record.op, &record.completed)
                && limited_topic(&run.scenario.topics, name_of(&poll.topic)).is_some()
            {
                self.checker.at(Stamp::client(end.time, record.process.0));
                records.iter().filter_map(|seen| seen.value).for_each(|value| self.checker.read(&poll.topic, value));
            }
        }
        self.checker.detailed_violations().into_iter().for_each(|violation| findings.violation(violation));
    }
}

fn limited_topic<'a>(topics: &'a [TopicSpec], name: &str) -> Option<&'a TopicSpec> {
    topics.iter().find(|spec| spec.name == name && spec.bounds_times())
}
