//! Lets the connectors of a run with schema registries use the Avro, Protobuf or JSON Schema converter.

use std::sync::Arc;

use tidelog_connect::TaskInput;
use tidelog_schemas::client::Request;
use tidelog_spi::contract::FromConnector;
use tidelog_spi::data::{Schema, Value};

use crate::scenario::{Scenario, SchemaFormat};
use crate::workload::program::WorkloadContext;
use crate::workload::registry_exchange::RegistryCalls;
use crate::workload::row_trail::row_number;

/// The number of rows after which their schema changes.
const ROWS_PER_SCHEMA: u64 = 16;

/// Returns the value of `value.converter` and a line with the converter's setting, if the run has such a converter.
pub(super) fn setting(scenario: &Scenario) -> Option<String> {
    let class = match scenario.variations.registry?.converter? {
        SchemaFormat::Avro => "io.confluent.connect.avro.AvroConverter",
        SchemaFormat::Protobuf => "io.confluent.connect.protobuf.ProtobufConverter",
        SchemaFormat::JsonSchema => "io.confluent.connect.json.JsonSchemaConverter",
    };
    Some(format!("{class}\nvalue.converter.schema.registry.url=http://registry:8081"))
}

/// Makes the schema of a source's rows depend on their number, so that a task also needs the registry in the middle of
/// a batch. Protobuf has only one schema for a string.
pub(super) fn vary_schemas(messages: &mut [FromConnector]) {
    for message in messages {
        let FromConnector::Batch { records, .. } = message else { continue };
        for record in records {
            if let Value::String(text) = &record.value.value
                && let Some(number) = row_number(text.as_bytes())
                && let Some(schema) = &mut record.value.schema
            {
                let doc = Some(format!("rows from {}", number / ROWS_PER_SCHEMA * ROWS_PER_SCHEMA));
                *schema = Arc::new(Schema { doc, ..Schema::clone(schema) });
            }
        }
    }
}

/// The pending requests of the tasks of one worker process. `K` identifies a task.
#[derive(Debug, Default)]
pub(super) struct Requests<K>(RegistryCalls<(K, u32, u64)>);

impl<K> Requests<K> {
    pub(super) fn send(&mut self, task: K, (attempt, id): (u32, u64), request: Request, cx: &mut WorkloadContext<'_>) {
        cx.shared.count_work("converter_request_sent", 1);
        self.0.send((task, attempt, id), request, &mut cx.shared.servers.registry);
    }

    /// Returns the results that have arrived, each as the input of its task.
    pub(super) fn poll(&mut self, cx: &mut WorkloadContext<'_>) -> Vec<(K, TaskInput)> {
        let results = self.0.poll(&mut cx.shared.servers.registry).into_iter();
        results.map(|((task, attempt, id), result)| (task, TaskInput::Registry { attempt, id, result })).collect()
    }

    pub(super) fn next_poll(&self, now: u64) -> Option<u64> {
        self.0.next_poll(now)
    }
}
