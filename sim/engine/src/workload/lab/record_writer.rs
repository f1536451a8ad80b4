//! Appends the records of the faults `corrupt_record` and `other_schema`, and registers their schemas first.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::{Value as Json, json};
use tidelog_client::{CallId, Config, Failure, Operation, Outcome, Record};
use tidelog_registry::{Call, Request};
use tidelog_schemas::wire::SchemaId;

use crate::scenario::lab::bad_records::{BadRecord, Registration};
use crate::workload::outside_connections::Caller;
use crate::workload::program::{PendingCalls, Program, WorkloadContext};

/// The header of a bad record. Its value is the number of its fault, from 1.
pub(crate) const FAULT_HEADER: &str = "tidelog-fault";
/// The interval at which the writer looks for the registry's response, in microseconds.
const POLL_INTERVAL: u64 = 5_000;

#[derive(Debug)]
pub(crate) struct RecordWriter {
    config: Config,
    /// The records by the position of their fault.
    records: BTreeMap<usize, BadRecord>,
    /// The faults that have fired, and whose records wait for the id of their schema.
    waiting: Vec<usize>,
    pending: PendingCalls<usize>,
}

impl RecordWriter {
    pub(crate) fn new(config: Config, records: BTreeMap<usize, BadRecord>) -> Self {
        Self { config, records, waiting: Vec::new(), pending: PendingCalls::default() }
    }

    /// Writes the record of a fault. Returns false if it must wait for the registry.
    fn write(&mut self, position: usize, cx: &mut WorkloadContext<'_>) -> bool {
        let BadRecord { topic, partition, key, value, schema } = self.records[&position].clone();
        let mut bytes = Vec::new();
        if let Some(schema) = schema {
            let queue = &mut cx.shared.outside.registry;
            let Some(response) = queue.responses.get(&position) else { return false };
            let body: Json = serde_json::from_str(&response.body).unwrap_or_default();
            match body["id"].as_i64().and_then(|id| i32::try_from(id).ok()) {
                Some(id) => SchemaId::Id(id).write(&mut bytes),
                // The brokers are not available. The registry's next step takes the request.
                None if response.status >= 500 => {
                    queue.responses.remove(&position);
                    queue.requests.extend(registration(&schema).map(|call| (cx.now, Caller::Fault(position), call)));
                    return false;
                }
                None => {
                    let message = body["message"].as_str().unwrap_or_default().to_owned();
                    cx.shared.scaling.refusals.insert(position, message);
                    return true;
                }
            }
        }
        bytes.extend(value);
        let headers = vec![(FAULT_HEADER.to_owned(), Some(Bytes::from((position + 1).to_string())))];
        let record = Record { key: Some(key), value: Some(bytes.into()), headers, timestamp: None };
        self.pending.begin(position, Operation::Produce { topic, partition: Some(partition), record }, cx);
        true
    }
}

/// Returns the call that registers a schema, unless the registry cannot take a request with that subject.
pub(crate) fn registration(schema: &Registration) -> Option<Call> {
    let body = json!({ "schemaType": schema.schema_type.name(), "schema": schema.text }).to_string();
    let target = format!("/subjects/{}/versions", schema.subject);
    Call::parse(&Request { method: "POST", target: &target, body: body.as_bytes(), accepts_new_members: false }).ok()
}

impl Program for RecordWriter {
    fn label(&self) -> String {
        "writer of bad records".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        let mut due = std::mem::take(&mut self.waiting);
        due.append(&mut cx.shared.outside.bad_records);
        due.retain(|position| !self.write(*position, cx));
        self.waiting = due;
        if !self.waiting.is_empty() {
            cx.wake = Some(cx.now + POLL_INTERVAL);
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let position = self.pending.end(call);
        if let Err(failure) = result {
            cx.shared.scaling.refusals.insert(position, failure.to_string());
        }
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        true
    }

    fn waiting_for(&self) -> String {
        "a fault".to_owned()
    }
}
