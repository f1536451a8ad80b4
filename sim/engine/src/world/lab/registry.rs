//! The HTTP port of the schema registry under `serve`, and the fault `registry_outage`.
//!
//! Each connection carries one request. An outage has fired only once a request has met it, because clients cache
//! schemas and may never notice one.

use std::collections::BTreeMap;

use tidelog_registry::{BODY_BYTES_MAX, Call, NEW_MEMBERS_HEADER};
use tidelog_rest::service::{Request, Response};
use tidelog_text::escape;

use super::LabRun;
use super::periods;
use crate::recording::event::Process;
use crate::scenario::lab::faults::{LabTarget, OutageResponse};
use crate::workload::lab::own_config;
use crate::workload::lab::registry::{LabRegistry, http_response};
use crate::workload::outside_connections::Caller;
use crate::workload::outside_connections::Output;
use crate::world::clients::Clients;
use crate::world::cluster::Cluster;
use crate::world::network::Network;
use crate::world::runtime::Runtime;

/// The limits of a request's head.
const HEADERS_MAX: usize = 100;
const HEAD_BYTES_MAX: usize = 64 * 1024;

#[derive(Debug, Default)]
pub(super) struct RegistryPort {
    /// The index of the registry's client.
    client: Option<u32>,
    /// The connections whose request is incomplete, each with its process instance and its bytes so far.
    connections: BTreeMap<u64, (Option<String>, Vec<u8>)>,
    outages: Vec<Outage>,
}

#[derive(Debug)]
struct Outage {
    /// The position of its fault in the file.
    fault: usize,
    response: OutageResponse,
    until: u64,
    has_struck: bool,
}

impl RegistryPort {
    pub(super) fn open(&mut self, conn: u64, instance: Option<String>) {
        self.connections.insert(conn, (instance, Vec::new()));
    }

    pub(super) fn close(&mut self, conn: u64) {
        self.connections.remove(&conn);
    }

    pub(super) fn is_open(&self, conn: u64) -> bool {
        self.connections.contains_key(&conn)
    }
}

impl LabRun {
    /// Starts the registry, if the file has one.
    pub(super) fn start_registry(&mut self, rt: &mut Runtime, network: &mut Network, clients: &mut Clients) {
        if self.spec.has_schema_registry {
            let config = own_config("lab-registry", &self.spec, rt.scenario.seed);
            self.registry.client = Some(self.add_helper(rt, network, clients, Box::new(LabRegistry::new(config))));
        }
    }

    /// Passes a request to the registry, which handles it at the time `at`.
    pub(super) fn call_registry(&self, cluster: &mut Cluster, at: u64, caller: Caller, call: Call) {
        let Some(client) = self.registry.client else { return };
        cluster.clients.shared.outside.registry.requests.push((at, caller, call));
        cluster.run_program(client, |program, cx| program.wake(cx));
    }

    pub(super) fn start_outage(&mut self, rt: &mut Runtime, fault: usize, response: OutageResponse) {
        let lasts = self.spec.faults[fault].lasts.min(rt.scenario.chaos.saturating_sub(rt.now));
        rt.tally.fault("registry_outage");
        let text = format!("fault: the schema registry is unavailable for {} ms", lasts / 1_000);
        rt.add_fault(self.registry.client.map_or(Process::Cluster, Process::Client), text, Some(lasts));
        self.registry.outages.retain(|outage| outage.until > rt.now);
        self.registry.outages.push(Outage { fault, response, until: rt.now + lasts, has_struck: false });
        let reason = match self.counts_only_processes() {
            true => "clients cache schemas, and no process called the registry during the outage that began at",
            false => "clients cache schemas, and none called the registry during the outage that began at",
        };
        self.note_missed(rt, fault, reason);
    }

    /// Whether only the request of a process makes an outage count. Only Linux tells which process has connected.
    fn counts_only_processes(&self) -> bool {
        cfg!(target_os = "linux") && !self.spec.processes.is_empty()
    }

    pub(super) fn receive_for_registry(&mut self, cluster: &mut Cluster, conn: u64, bytes: &[u8]) {
        let Some((instance, received)) = self.registry.connections.get_mut(&conn) else { return };
        received.extend_from_slice(bytes);
        let Some((line, call)) = parse_request(received) else { return };
        let instance = instance.take();
        self.registry.close(conn);
        let now = cluster.rt.now;
        let sender = instance.as_deref().unwrap_or("a client");
        cluster.rt.add_to_timeline(None, escape(&format!("{sender} sends {line} to the schema registry")).to_string());
        let outage = self.meet_outage(&cluster.rt, instance.as_deref());
        let outputs = &mut cluster.clients.shared.outside.outputs;
        match (outage, call) {
            (Some((OutageResponse::Close, _)), _) => outputs.push(Output::Close { conn }),
            (Some((OutageResponse::Status(status), _)), _) => {
                let response = Response::error(status.into(), "The schema registry is unavailable.");
                outputs.extend(http_response(conn, &response));
            }
            (_, Err(response)) => outputs.extend(http_response(conn, &response)),
            (Some((OutageResponse::Hang, end)), Ok(call)) => {
                self.call_registry(cluster, end, Caller::Connection(conn), call)
            }
            (None, Ok(call)) => self.call_registry(cluster, now, Caller::Connection(conn), call),
        }
    }

    /// Returns the effect and the end of the outage that a request meets, and counts that outage as fired.
    fn meet_outage(&mut self, rt: &Runtime, instance: Option<&str>) -> Option<(OutageResponse, u64)> {
        let process = instance.and_then(|name| name.rsplit_once('-')).map(|(process, _)| process);
        let counts = process.is_some() || !self.counts_only_processes();
        let outage = self.registry.outages.iter_mut().find(|outage| {
            let is_target = match &self.spec.faults[outage.fault].target {
                Some(LabTarget::Client(name)) => Some(name.as_str()) == process,
                _ => true,
            };
            is_target && rt.now < outage.until
        })?;
        let Outage { fault, response, until, has_struck } = *outage;
        outage.has_struck |= counts;
        if counts && !has_struck {
            self.note_fired(rt, fault, until - rt.now, &[periods::Effect::PLANNED]);
        }
        Some((response, until))
    }
}

/// Returns the method and the target of an HTTP request, and its call or the response that refuses it. Returns `None`
/// if more bytes are needed.
fn parse_request(bytes: &[u8]) -> Option<(String, Result<Call, Response>)> {
    let refuse = |status, message: &str| Some(("an invalid request".to_owned(), Err(Response::error(status, message))));
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut head = httparse::Request::new(&mut headers);
    let head_bytes = match head.parse(bytes) {
        Ok(httparse::Status::Complete(length)) => length,
        Ok(httparse::Status::Partial) if bytes.len() <= HEAD_BYTES_MAX => return None,
        Ok(httparse::Status::Partial) | Err(_) => return refuse(400, "Expected HTTP/1.1 without TLS."),
    };
    let header = |name: &str| head.headers.iter().find(|it| it.name.eq_ignore_ascii_case(name)).map(|it| it.value);
    if header("transfer-encoding").is_some() {
        return refuse(411, "The registry of `tidelog-sim serve` needs a Content-Length.");
    }
    let body = match String::from_utf8_lossy(header("content-length").unwrap_or(b"0")).parse::<usize>() {
        Ok(length) if length <= BODY_BYTES_MAX => bytes[head_bytes..].get(..length)?,
        Ok(_) | Err(_) => return refuse(413, &format!("Content-Length must be at most {BODY_BYTES_MAX}.")),
    };
    let request = Request::new(head.method.unwrap_or_default(), head.path.unwrap_or_default(), body.to_vec())
        .with_header(NEW_MEMBERS_HEADER, header(NEW_MEMBERS_HEADER).unwrap_or_default());
    Some((format!("{} {:.200}", request.method, request.target), Call::parse(&request)))
}
