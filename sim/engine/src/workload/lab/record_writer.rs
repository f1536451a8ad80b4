//! Appends the records of the faults `corrupt_record` and `other_schema`, and registers their schemas first.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::{Value as Json, json};
use tidelog_client::{Config, Operation, Record};
use tidelog_registry::Call;
use tidelog_rest::service::Request;
use tidelog_schemas::wire::SchemaId;

use crate::scenario::lab::bad_records::{BadRecord, Registration};
use crate::workload::outside_connections::Caller;
use crate::workload::process::{Process, Workload};
use crate::workload::program::WorkloadContext;

/// The header of a bad record. Its value is the number of its fault, from 1.
pub(crate) const FAULT_HEADER: &str = "tidelog-fault";
/// The interval at which the writer looks for the registry's response, in microseconds.
const POLL_INTERVAL: u64 = 5_000;

/// Creates the writer. `records` has each record by the position of its fault.
pub(crate) fn workload(config: Config, records: BTreeMap<usize, BadRecord>) -> Box<Workload> {
    let run = async move |(): &mut (), writer: Process| {
        // The faults that have fired, and whose records wait for the id of their schema.
        let mut waiting = Vec::new();
        loop {
            writer.shared(|shared| waiting.append(&mut shared.outside.bad_records));
            waiting.retain(|position| !writer.with(|cx| write(&writer, *position, &records[position], cx)));
            if waiting.is_empty() {
                writer.rest_until_woken().await;
            } else {
                writer.rest(POLL_INTERVAL).await;
            }
        }
    };
    Workload::new("writer of bad records", config, (), run).in_background()
}

/// Writes the record of a fault. Returns false if it must wait for the registry.
fn write(writer: &Process, position: usize, record: &BadRecord, cx: &mut WorkloadContext<'_>) -> bool {
    let BadRecord { topic, partition, key, value, schema } = record.clone();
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
    writer.spawn(async move |writer| {
        if let Err(failure) = writer.call(Operation::Produce { topic, partition: Some(partition), record }).await {
            writer.shared(|shared| shared.scaling.refusals.insert(position, failure.to_string()));
        }
    });
    true
}

/// Returns the call that registers a schema, unless the registry cannot take a request with that subject.
pub(crate) fn registration(schema: &Registration) -> Option<Call> {
    let body = json!({ "schemaType": schema.schema_type.name(), "schema": schema.text }).to_string();
    let target = format!("/subjects/{}/versions", schema.subject);
    Call::parse(&Request::new("POST", &target, body)).ok()
}
