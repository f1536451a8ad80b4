//! The calls of a task besides its reads: the configs of its topics, and the copy of its positions for lag tools.

use std::collections::BTreeMap;

use tidelog_client::link::Link;
use tidelog_client::{CallId, ErrorCode, Failure as CallFailure, Offset, Operation, Outcome};
use tidelog_protocol::time::{Duration, Instant};
use tidelog_spi::{Class, FromConnector};
use tidelog_sql::engine::PartitionProgress;

use super::failure::Failure;
use crate::class::QuerySpec;
use crate::feed::is_permanent;
use crate::limits::Limits;

const COPY_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Admin {
    pub(super) link: Link,
    /// The requests for configs, each with its index in `limits`.
    describing: BTreeMap<CallId, usize>,
    /// Those of the output, of the changelog and of the results topic.
    limits: [Limits; 3],
    /// The positions that the group does not have yet.
    uncopied: Option<Operation>,
    copying: Option<(CallId, Operation)>,
    copy_at: Instant,
    has_warned: bool,
}

impl Admin {
    pub(super) fn new(mut link: Link, spec: &QuerySpec) -> Self {
        let output = spec.query.plan.sink().map(|sink| sink.topic.clone());
        let changelog = spec.query.plan.is_stateful().then(|| spec.service.changelog_topic(&spec.query));
        let results = spec.binding.results.map(|_| spec.service.results_topic(&spec.query));
        let mut limits = [Limits::new(&[]); 3];
        if results.is_none() {
            limits[2].record_bytes = usize::MAX;
        }
        let topics = [output, changelog, results].into_iter().enumerate();
        let describe =
            |(index, name): (_, Option<_>)| Some((link.call(Operation::DescribeTopicConfigs { name: name? }), index));
        let describing = topics.filter_map(describe).collect();
        Self { link, describing, limits, uncopied: None, copying: None, copy_at: Instant(0), has_warned: false }
    }

    /// Returns the limits of the output and of the changelog, once they are known.
    pub(super) fn limits(&self) -> Option<[Limits; 2]> {
        let [mut output, changelog, results] = self.limits;
        output.record_bytes = output.record_bytes.min(results.record_bytes);
        self.describing.is_empty().then_some([output, changelog])
    }

    pub(super) fn copy_positions(&mut self, spec: &QuerySpec, inputs: &[Vec<PartitionProgress>]) {
        let mut offsets: BTreeMap<(&str, i32), i64> = BTreeMap::new();
        for (input, partitions) in spec.query.plan.inputs.iter().zip(inputs) {
            for (partition, at) in (0..).zip(partitions) {
                let offset = offsets.entry((&input.source.topic, partition)).or_insert(at.offset);
                *offset = at.offset.min(*offset);
            }
        }
        let positions = offsets.into_iter().map(|((topic, partition), at)| (topic.to_owned(), partition, Offset(at)));
        let group = spec.service.consumer_group(&spec.query);
        self.uncopied = Some(Operation::SetGroupPositions { group, positions: positions.collect() });
    }

    pub(super) fn drive(&mut self, now: Instant, messages: &mut Vec<FromConnector>) -> Result<(), Failure> {
        for (call, result) in self.link.take_completed() {
            let copied = self.copying.take_if(|(copying, _)| *copying == call);
            match (self.describing.remove(&call), result) {
                (Some(index), Ok(Outcome::TopicConfigs { entries, .. })) => self.limits[index] = Limits::new(&entries),
                // A feed explains a missing topic, and the server may lack the right to read configs.
                (Some(_), Err(CallFailure::Definite { error: ErrorCode::UnknownTopicOrPartition, .. })) => {}
                (Some(_), Err(failure)) if is_permanent(&failure) => {}
                (Some(_), Err(failure)) => {
                    return Err(Failure::Query(
                        Class::Retriable,
                        format!("cannot read the configs of a topic: {failure}"),
                    ));
                }
                (None, Err(failure)) => {
                    self.uncopied = self.uncopied.take().or(copied.map(|(_, operation)| operation));
                    if is_permanent(&failure) && !std::mem::replace(&mut self.has_warned, true) {
                        messages.push(FromConnector::Warning(format!("cannot show its lag in a group: {failure}")));
                    }
                }
                (_, Ok(_)) => {}
            }
        }
        if self.deadline().is_some_and(|at| at <= now) {
            self.copying = self.uncopied.take().map(|operation| (self.link.call(operation.clone()), operation));
            self.copy_at = now + COPY_INTERVAL;
        }
        Ok(())
    }

    /// The link has a deadline of its own.
    pub(super) fn deadline(&self) -> Option<Instant> {
        (self.uncopied.is_some() && self.copying.is_none()).then_some(self.copy_at)
    }
}
