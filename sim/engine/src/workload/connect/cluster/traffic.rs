//! Recognizes the requests of workers and tasks that the checkers and the aimed faults depend on.

use bytes::Bytes;
use serde_json::Value as Json;
use tidelog_properties::Subject;
use tidelog_protocol::kafka::batch::{Check, Record, views};
use tidelog_protocol::kafka::{ApiKey, Request, RequestBody, decode_request};
use tidelog_protocol::rng::mix;

use super::connectors::parse_offset_record;
use super::settings::{self, EXTRA, IDLE, SINK, SOURCE};
use super::task::HostedTask;
use super::{CONFIG_TOPIC, OFFSETS_TOPIC, ROWS_TOPIC, STATUS_TOPIC, worker_name};
use crate::workload::history::ConnectEvent;
use crate::workload::program::WorkloadContext;

/// The size of a frame's length prefix, which the API key follows.
const PREFIX_BYTES: usize = 4;

/// A request that is about to be sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Sent {
    JoinGroup,
    /// The SyncGroup request of the workers' leader.
    LeaderSync,
    Heartbeat,
    LeaveGroup,
    /// The InitProducerId request that starts a write to the config topic.
    ConfigInit,
    ConfigRecords,
    /// The InitProducerId request that starts an attempt of an exactly-once task.
    TaskInit,
    /// Rows, the newest of which the connector read at this time.
    Rows {
        read_at: u64,
    },
    Offsets,
    EndTxn,
    Metadata,
    /// A write to the status topic, with a hash of its first value.
    Status {
        hash: u64,
    },
}

/// Classifies the frame of one [`Transmit`](tidelog_client::Effect::Transmit), and reports what it says about
/// the members of the workers' group, their assignments and their offsets. The sender is `task`, or else the worker.
#[expect(clippy::too_many_lines, reason = "one arm for each API")]
pub(super) fn observe(
    worker: usize,
    task: Option<&HostedTask>,
    frame: &[Bytes],
    cx: &mut WorkloadContext<'_>,
) -> Option<Sent> {
    match (api_key(frame)?, task) {
        (ApiKey::LeaveGroup, None) => return Some(Sent::LeaveGroup),
        (ApiKey::Metadata, None) => return Some(Sent::Metadata),
        (ApiKey::Heartbeat, None) => return Some(Sent::Heartbeat),
        (ApiKey::JoinGroup | ApiKey::SyncGroup, None)
        | (ApiKey::InitProducerId | ApiKey::Produce | ApiKey::EndTxn, _) => {}
        _ => return None,
    }
    let request = decode(frame);
    let event = |action: &str| ConnectEvent::new(false, format!("{} {action}", worker_name(worker))).on(worker);
    let log = |action: &str, cx: &mut WorkloadContext<'_>| match task {
        Some(task) => task.log(action, cx),
        None => cx.recorder.connect_event(event(action)),
    };
    let records = || {
        let batches = request.batches.iter().flatten().flat_map(|batch| views(batch.bytes(), Check::Header));
        batches.flatten().flat_map(|view| view.records().unwrap_or_default())
    };
    if let RequestBody::Produce(produce) = &request.body
        && produce.topic_data.iter().any(|topic| topic.name == OFFSETS_TOPIC)
    {
        let action = observe_offsets(records(), cx);
        log(&action, cx);
    }
    match &request.body {
        RequestBody::JoinGroup(join) => {
            cx.recorder.workers().owners.joining(&join.member_id, cx.now);
            Some(Sent::JoinGroup)
        }
        RequestBody::SyncGroup(sync) => {
            cx.recorder.workers().owners.joined(&sync.member_id);
            if !sync.assignments.is_empty() {
                cx.recorder.workers().owners.leads(&worker_name(worker), sync.generation_id, cx.now);
            }
            let role = if sync.assignments.is_empty() { "a member" } else { "the leader" };
            let joined = event(&format!("is {role} of generation {}, as {}", sync.generation_id, sync.member_id));
            cx.recorder.connect_event(joined.about(Subject::Member(sync.member_id.clone())));
            (!sync.assignments.is_empty()).then_some(Sent::LeaderSync)
        }
        RequestBody::InitProducerId(init) => {
            let id = init.transactional_id.as_deref()?;
            log(&format!("sends InitProducerId, which fences the other producers of {id}"), cx);
            if task.is_some() {
                Some(Sent::TaskInit)
            } else {
                id.starts_with("connect-cluster-").then_some(Sent::ConfigInit)
            }
        }
        RequestBody::EndTxn(end) => {
            let result = if end.committed { "commit" } else { "abort" };
            log(&format!("sends the {result} of its transaction ({})", end.transactional_id), cx);
            if let Some(attempt) = task.and_then(HostedTask::attempt).filter(|_| end.committed) {
                cx.recorder.workers().offsets.committing(attempt, cx.now);
            }
            Some(Sent::EndTxn)
        }
        RequestBody::Produce(produce) if produce.topic_data.iter().any(|topic| topic.name == ROWS_TOPIC) => {
            // The keys of source offsets are not numbers.
            let times = records().filter_map(|record| std::str::from_utf8(&record.key?).ok()?.parse().ok());
            let read_at = times.max()?;
            if produce.transactional_id.is_some() {
                log("writes rows in its transaction", cx);
            }
            Some(Sent::Rows { read_at })
        }
        RequestBody::Produce(produce) if produce.topic_data.first()?.name == CONFIG_TOPIC => {
            records().for_each(|record| observe_config_record(worker, &record, cx));
            Some(Sent::ConfigRecords)
        }
        RequestBody::Produce(produce) if produce.topic_data.first()?.name == STATUS_TOPIC => {
            let value = records().next()?.value.unwrap_or_default();
            Some(Sent::Status { hash: value.iter().fold(0, |hash, byte| mix(hash ^ u64::from(*byte))) })
        }
        RequestBody::Produce(produce) => (produce.topic_data.first()?.name == OFFSETS_TOPIC).then_some(Sent::Offsets),
        _ => None,
    }
}

/// Describes a commit that passes a row which no connector has flushed. A crash at that moment would lose the row.
pub(super) fn early_commit(frame: &[Bytes], cx: &WorkloadContext<'_>) -> Option<String> {
    if api_key(frame)? != ApiKey::OffsetCommit {
        return None;
    }
    let RequestBody::OffsetCommit(commit) = decode(frame).body else { return None };
    let (partition, offset) = cx.recorder.cluster_trail.first_unflushed(&commit)?;
    Some(format!("committed past offset {offset} of {ROWS_TOPIC}-{partition}, which the sink has not flushed"))
}

fn api_key(frame: &[Bytes]) -> Option<ApiKey> {
    let mut bytes = frame.iter().flatten().skip(PREFIX_BYTES);
    ApiKey::from_code(i16::from_be_bytes([*bytes.next()?, *bytes.next()?]))
}

fn decode(frame: &[Bytes]) -> Request {
    decode_request(Bytes::from(frame.concat()).slice(PREFIX_BYTES..)).expect("a client sends requests")
}

/// Reports the source offsets among `records`, and describes their write.
fn observe_offsets(records: impl Iterator<Item = Record>, cx: &mut WorkloadContext<'_>) -> String {
    let mut positions = Vec::new();
    for (partition, offset) in records.filter_map(|record| parse_offset_record(&record.key?, &record.value?)) {
        cx.recorder.workers().offsets.sent(partition, offset, cx.now);
        let now = cx.recorder.stamp();
        cx.recorder.cluster_trail.on_source_offset(now, partition, offset.position());
        positions.push(format!("position {} of source partition {partition}", offset.position()));
    }
    format!("writes to the offsets topic: {}", positions.join(", "))
}

fn observe_config_record(worker: usize, record: &Record, cx: &mut WorkloadContext<'_>) {
    let key = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
    // Every transaction has such a record, which only identifies it.
    if key.starts_with("tidelog-writer-") {
        return;
    }
    let value: Json = record.value.as_ref().and_then(|it| serde_json::from_slice(it).ok()).unwrap_or_default();
    let mut event =
        ConnectEvent::new(false, format!("{} writes {key} to the config topic", worker_name(worker))).on(worker);
    let connector = [SOURCE, SINK, EXTRA].into_iter().chain(IDLE).find(|name| key.contains(name));
    event.subjects.extend(connector.map(|name| Subject::Connector(name.to_owned())));
    if let Some((state, member)) = value["state"].as_str().zip(value["member"].as_str()) {
        cx.recorder.workers().offsets.assignment_written(key.trim_start_matches("tidelog-assignment-"), state, cx.now);
        if state == "lost" {
            cx.recorder.workers().owners.declared_lost(&worker_name(worker), member, cx.now);
        }
        event.text += &format!(": {state}, member {member}");
        event.subjects.push(Subject::Member(member.to_owned()));
    } else if let Some([first, second]) = settings::parse_config(&value["properties"]) {
        event.text += &format!(": config ({first}, {second})");
    }
    cx.recorder.connect_event(event);
}
