//! Recognizes the requests of workers and tasks that the checkers and the aimed faults depend on.

use bytes::Bytes;
use tidelog_core::kafka::batch::{Check, views};
use tidelog_core::kafka::{ApiKey, Request, RequestBody, decode_request};

use super::connections::Owner;
use super::{CONFIG_TOPIC, GROUP, OFFSETS_TOPIC, ROWS_TOPIC};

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

/// Classifies the frame of one [`Transmit`](tidelog_core::client::Effect::Transmit).
pub(super) fn classify(owner: Owner, frame: &[Bytes]) -> Option<Sent> {
    let mut bytes = frame.iter().flatten().skip(PREFIX_BYTES);
    let key = ApiKey::from_code(i16::from_be_bytes([*bytes.next()?, *bytes.next()?]))?;
    let decode = || decode_request(Bytes::from(frame.concat()).slice(PREFIX_BYTES..)).expect("a client sends requests");
    match (key, owner) {
        (ApiKey::JoinGroup, Owner::Worker) => Some(Sent::JoinGroup),
        (ApiKey::Heartbeat, Owner::Worker) => Some(Sent::Heartbeat),
        (ApiKey::EndTxn, _) => Some(Sent::EndTxn),
        (ApiKey::SyncGroup | ApiKey::InitProducerId | ApiKey::Produce, _) => classify_body(owner, &decode()),
        _ => None,
    }
}

fn classify_body(owner: Owner, request: &Request) -> Option<Sent> {
    match &request.body {
        RequestBody::SyncGroup(sync) if sync.group_id == GROUP && !sync.assignments.is_empty() => {
            Some(Sent::LeaderSync)
        }
        RequestBody::InitProducerId(init) => match (init.transactional_id.as_deref()?, owner) {
            (_, Owner::Task(_)) => Some(Sent::TaskInit),
            (id, Owner::Worker) => id.starts_with("connect-cluster-").then_some(Sent::ConfigInit),
        },
        RequestBody::Produce(produce) => {
            let topics = produce.topic_data.iter().flat_map(|topic| topic.partition_data.iter().map(|_| &topic.name));
            let rows = topics.zip(&request.batches).filter(|(topic, _)| *topic == ROWS_TOPIC);
            let batches = rows.flat_map(|(_, batch)| batch).flat_map(|batch| views(batch.bytes(), Check::Header));
            let records = batches.flatten().flat_map(|view| view.records().unwrap_or_default());
            let read_at = records.filter_map(|record| std::str::from_utf8(&record.key?).ok()?.parse().ok()).max();
            read_at.map(|read_at| Sent::Rows { read_at }).or(match produce.topic_data.first()?.name.as_str() {
                CONFIG_TOPIC => Some(Sent::ConfigRecords),
                OFFSETS_TOPIC => Some(Sent::Offsets),
                _ => None,
            })
        }
        _ => None,
    }
}
