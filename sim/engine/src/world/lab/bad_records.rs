//! The faults `corrupt_record` and `other_schema`. One has fired only once the application has fetched its record.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tidelog_client::Config;
use tidelog_protocol::kafka::ResponseBody;
use tidelog_protocol::kafka::batch::{Check, Record, views};
use tidelog_protocol::time::Duration;

use super::LabRun;
use super::periods::Effect;
use crate::scenario::lab::bad_records::BadRecord;
use crate::workload::lab::own_config;
use crate::workload::lab::record_writer::{self, FAULT_HEADER, registration};
use crate::workload::outside_connections::Caller;
use crate::world::clients::Clients;
use crate::world::cluster::Cluster;
use crate::world::network::Network;
use crate::world::runtime::Runtime;

#[derive(Debug, Default)]
pub(super) struct BadRecords {
    /// The index of the client that writes them.
    writer: Option<u32>,
    /// The positions of the faults whose latest record the application has not fetched yet.
    unfetched: BTreeSet<usize>,
}

impl LabRun {
    /// Starts the client that writes the records, if a fault needs it.
    pub(super) fn start_record_writer(&mut self, rt: &mut Runtime, network: &mut Network, clients: &mut Clients) {
        let faults = self.spec.faults.iter().enumerate();
        let records: BTreeMap<_, _> =
            faults.filter_map(|(position, it)| Some((position, it.record.clone()?))).collect();
        if records.is_empty() {
            return;
        }
        // The record must outlast the other faults.
        let delivery_timeout = Duration(self.spec.duration + self.spec.settle);
        let config = Config { delivery_timeout, ..own_config("lab-faults", &self.spec, rt.scenario.seed) };
        self.bad_records.writer = Some(self.add_helper(rt, network, clients, record_writer::workload(config, records)));
    }

    pub(super) fn write_bad_record(&mut self, cluster: &mut Cluster, position: usize) {
        let Some(writer) = self.bad_records.writer else { return };
        let schema = self.spec.faults[position].record.as_ref().and_then(|record| record.schema.as_ref());
        if let Some(call) = schema.and_then(registration) {
            self.call_registry(cluster, cluster.rt.now, Caller::Fault(position), call);
        }
        cluster.clients.shared.outside.bad_records.push(position);
        cluster.run_program(writer, |program, cx| program.wake(cx));
        self.bad_records.unfetched.insert(position);
        let reason = match self.spec.processes.is_empty() {
            true => "the application never fetched the record that was due at",
            false => "no process fetched the record that was due at",
        };
        self.note_missed(&cluster.rt, position, reason);
    }

    /// Looks for bad records in a response to a client.
    pub(super) fn note_fetched_records(&mut self, rt: &mut Runtime, client: u32, response: &ResponseBody) {
        if self.bad_records.unfetched.is_empty() || !self.is_under_test(client) {
            return;
        }
        let partitions: Vec<Bytes> = match response {
            ResponseBody::Fetch(fetch) => {
                let partitions = fetch.responses.iter().flat_map(|topic| &topic.partitions);
                partitions.filter_map(|it| Some(it.records.as_ref()?.to_bytes())).collect()
            }
            ResponseBody::ShareFetch(fetch) => {
                fetch.responses.iter().flat_map(|topic| &topic.partitions).map(|it| it.records.to_bytes()).collect()
            }
            _ => return,
        };
        let batches = partitions.into_iter().flat_map(|bytes| views(bytes, Check::Header).map_while(Result::ok));
        for record in batches.flat_map(|batch| batch.records().unwrap_or_default()) {
            let Some(position) = fault_of(&record).and_then(|it| self.bad_records.unfetched.take(&it)) else {
                continue;
            };
            let Some(BadRecord { topic, partition, schema, .. }) = &self.spec.faults[position].record else { continue };
            let kind = if schema.is_some() { "a record of another schema" } else { "a corrupt record" };
            let text = format!("fetches {kind} at offset {} of {topic}-{partition}", record.offset);
            self.note_fired(rt, position, 0, &[Effect::PLANNED]);
            self.note_effect(rt, client, &text);
        }
    }
}

/// Returns the position of the fault that has written a record.
fn fault_of(record: &Record) -> Option<usize> {
    let (_, number) = record.headers.iter().find(|(name, _)| name == FAULT_HEADER)?;
    str::from_utf8(number.as_ref()?).ok()?.parse::<usize>().ok()?.checked_sub(1)
}
