//! Recognizes the requests of workers and tasks that the checkers and the aimed faults depend on.

use bytes::Bytes;
use serde_json::Value as Json;
use tidelog_core::kafka::batch::{Check, views};
use tidelog_core::kafka::{ApiKey, RequestBody, decode_request};

use super::connections::Owner;
use super::{CONFIG_TOPIC, OFFSETS_TOPIC, ROWS_TOPIC};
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
}

/// Classifies the frame of one [`Transmit`](tidelog_core::client::Effect::Transmit), and reports what it says about
/// the members of the workers' group.
pub(super) fn observe(owner: Owner, frame: &[Bytes], cx: &mut WorkloadContext<'_>) -> Option<Sent> {
    let mut bytes = frame.iter().flatten().skip(PREFIX_BYTES);
    match (ApiKey::from_code(i16::from_be_bytes([*bytes.next()?, *bytes.next()?]))?, owner) {
        (ApiKey::Heartbeat, Owner::Worker) => return Some(Sent::Heartbeat),
        (ApiKey::EndTxn, _) => return Some(Sent::EndTxn),
        (ApiKey::JoinGroup | ApiKey::SyncGroup, Owner::Worker) | (ApiKey::InitProducerId | ApiKey::Produce, _) => {}
        _ => return None,
    }
    let request = decode_request(Bytes::from(frame.concat()).slice(PREFIX_BYTES..)).expect("a client sends requests");
    let owners = &mut cx.recorder.workers().owners;
    let records = || {
        let batches = request.batches.iter().flatten().flat_map(|batch| views(batch.bytes(), Check::Header));
        batches.flatten().flat_map(|view| view.records().unwrap_or_default())
    };
    match &request.body {
        RequestBody::JoinGroup(join) => {
            owners.joining(&join.member_id, cx.now);
            Some(Sent::JoinGroup)
        }
        RequestBody::SyncGroup(sync) => {
            owners.joined(&sync.member_id);
            (!sync.assignments.is_empty()).then_some(Sent::LeaderSync)
        }
        RequestBody::InitProducerId(init) => match (init.transactional_id.as_deref()?, owner) {
            (_, Owner::Task(_)) => Some(Sent::TaskInit),
            (id, Owner::Worker) => id.starts_with("connect-cluster-").then_some(Sent::ConfigInit),
        },
        RequestBody::Produce(produce) if produce.topic_data.iter().any(|topic| topic.name == ROWS_TOPIC) => {
            // The keys of source offsets are not numbers.
            let times = records().filter_map(|record| std::str::from_utf8(&record.key?).ok()?.parse().ok());
            times.max().map(|read_at| Sent::Rows { read_at })
        }
        RequestBody::Produce(produce) if produce.topic_data.first()?.name == CONFIG_TOPIC => {
            let values = records().filter_map(|record| serde_json::from_slice::<Json>(&record.value?).ok());
            for assignment in values.filter(|value| value["state"] == "lost") {
                owners.declared_lost(assignment["member"].as_str().expect("an assignment has a member"), cx.now);
            }
            Some(Sent::ConfigRecords)
        }
        RequestBody::Produce(produce) => (produce.topic_data.first()?.name == OFFSETS_TOPIC).then_some(Sent::Offsets),
        _ => None,
    }
}
