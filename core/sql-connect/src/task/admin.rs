//! The calls of a task besides its reads: the cluster id, the configs of its topics, and the copy of its positions in a
//! group. That copy is for lag tools, and for the joins and windows that wait for this query.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidelog_client::link::Link;
use tidelog_client::{CallId, ErrorCode, Failure as CallFailure, GroupOffset, Offset, Operation, Outcome};
use tidelog_protocol::time::{Duration, Instant};
use tidelog_spi::{Class, FromConnector};
use tidelog_sql::engine::Progress;

use super::chain::Readers;
use super::failure::Failure;
use crate::class::QuerySpec;
use crate::feed::is_permanent;
use crate::limits::Limits;

const COPY_INTERVAL: Duration = Duration::from_secs(5);
/// The same for a query whose readers have windows.
const FOLLOWED_INTERVAL: Duration = Duration::from_millis(200);
/// How often positions that another query needs are copied again, because a group's offsets can expire or be deleted.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(30);

pub(super) struct Admin {
    pub(super) link: Link,
    /// The request for the cluster id, which only a query with a local store makes.
    identifying: Option<CallId>,
    /// Empty until that request has completed.
    pub(super) cluster_id: Bytes,
    /// The requests for configs, each with its index in `limits`.
    describing: BTreeMap<CallId, usize>,
    /// Those of the output, of the changelog and of the results topic.
    limits: [Limits; 3],
    /// The call that copies the latest positions.
    copy: Option<Operation>,
    /// Whether that call has not been made yet.
    is_new: bool,
    is_copying: bool,
    /// When the last call was made, and whether it has failed.
    last: Option<(Instant, bool)>,
    pub(super) readers: Readers,
    /// Whether the server may not write to the group.
    pub(super) is_denied: bool,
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
        let identifying =
            spec.query.plan.is_stateful().then(|| link.call(Operation::Describe { topics: Some(Vec::new()) }));
        Self {
            link,
            identifying,
            cluster_id: Bytes::new(),
            describing,
            limits,
            copy: None,
            is_new: false,
            is_copying: false,
            last: None,
            readers: Readers::default(),
            is_denied: false,
            has_warned: false,
        }
    }

    /// Returns the limits of the output and of the changelog, once they and the cluster id are known.
    pub(super) fn limits(&self) -> Option<[Limits; 2]> {
        let [mut output, changelog, results] = self.limits;
        output.record_bytes = output.record_bytes.min(results.record_bytes);
        (self.describing.is_empty() && self.identifying.is_none()).then_some([output, changelog])
    }

    pub(super) fn copy_positions(&mut self, spec: &QuerySpec, progress: &Progress) {
        let mut offsets: BTreeMap<(&str, i32), i64> = BTreeMap::new();
        for (input, partitions) in spec.query.plan.inputs.iter().zip(progress.finished()) {
            for (partition, at) in (0..).zip(partitions) {
                let offset = offsets.entry((&input.source.topic, partition)).or_insert(at.offset);
                *offset = at.offset.min(*offset);
            }
        }
        let mut metadata = progress.output.map(|times| serde_json::json!(times));
        if let Some(phase) = progress.output_phase {
            metadata.get_or_insert_default()["snapshot"] = serde_json::json!(phase);
        }
        let metadata = metadata.map(|json| json.to_string());
        let offsets = offsets.into_iter().map(|((topic, partition), at)| {
            let mut offset = GroupOffset::new(topic.to_owned(), partition, Offset(at));
            offset.metadata.clone_from(&metadata);
            offset
        });
        let group = spec.service.consumer_group(&spec.query);
        self.copy = Some(Operation::AlterGroupOffsets { group, offsets: offsets.collect() });
        self.is_new = true;
    }

    pub(super) fn drive(&mut self, now: Instant, messages: &mut Vec<FromConnector>) -> Result<(), Failure> {
        for (call, result) in self.link.take_completed() {
            if self.identifying.take_if(|it| *it == call).is_some() {
                self.cluster_id = read_cluster_id(result)?;
                continue;
            }
            self.is_copying &= self.describing.contains_key(&call);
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
                    self.last = Some((now, true));
                    self.is_denied =
                        matches!(failure, CallFailure::Definite { error: ErrorCode::GroupAuthorizationFailed, .. });
                    if is_permanent(&failure) && !std::mem::replace(&mut self.has_warned, true) {
                        let warning =
                            format!("cannot copy its positions to a group, for lag tools and joins: {failure}");
                        messages.push(FromConnector::Warning(warning));
                    }
                }
                (_, Ok(_)) => self.is_denied = false,
            }
        }
        if self.deadline().is_some_and(|at| at <= now) {
            self.is_copying = self.copy.clone().map(|operation| self.link.call(operation)).is_some();
            self.is_new = false;
            self.last = Some((now, false));
        }
        Ok(())
    }

    /// The link has a deadline of its own.
    pub(super) fn deadline(&self) -> Option<Instant> {
        if self.copy.is_none() || self.is_copying {
            return None;
        }
        let Some((at, has_failed)) = self.last else { return Some(Instant(0)) };
        let Readers { has_join, has_windows } = self.readers;
        match (has_failed, self.is_new) {
            (false, true) if has_join => Some(at),
            (false, true) if has_windows => Some(at + FOLLOWED_INTERVAL),
            (true, _) | (false, true) => Some(at + COPY_INTERVAL),
            (false, false) => (has_join || has_windows).then_some(at + RENEWAL_INTERVAL),
        }
    }
}

fn read_cluster_id(result: Result<Outcome, CallFailure>) -> Result<Bytes, Failure> {
    let why = match result {
        Ok(Outcome::Cluster { cluster_id: Some(id), .. }) => return Ok(id.into()),
        Ok(_) => "the broker has reported none".to_owned(),
        Err(failure) => failure.to_string(),
    };
    Err(Failure::Query(Class::Retriable, format!("cannot read the cluster id: {why}")))
}
