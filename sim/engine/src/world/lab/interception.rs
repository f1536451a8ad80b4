//! Watches the requests of named clients, for the triggers `on` and for the faults `lose_response` and `error`.
//!
//! A kill with `before` drops its request, and the later ones of that connection.
//!
//! The other two faults happen outside the view of the oracles. They see a lost response as it leaves the broker.

use std::collections::BTreeMap;

use tidelog_protocol::id::{ConnId, NodeId, RequestId};
use tidelog_protocol::kafka::{ApiKey, FrameReader, Request, RequestBody, Response};
use tidelog_protocol::request_faults::{Arrival, Selection, Selector, placeholder, rejection};

use super::periods::{Awaited, Effect};
use super::requests::Exchange;
use super::targets::{Cause, Victim};
use super::{LabEvent, LabRun, Stage};
use crate::scenario::lab::faults::{Action, LabTarget, Trigger};
use crate::world::SimEvent;
use crate::world::cluster::Cluster;
use crate::world::faults::nemesis::Nemesis;
use crate::world::machines::Machines;
use crate::world::network::Network;
use crate::world::runtime::Runtime;

/// A fault that waits for requests.
#[derive(Debug)]
struct Armed {
    /// The position of the fault in the file.
    fault: usize,
    selector: Selector,
    /// The time until which it takes every request. `None` if it takes only one.
    until: Option<u64>,
    has_struck: bool,
}

/// The fault that affects the response to a request.
#[derive(Debug)]
enum Interception {
    Lost,
    Replaced(Box<Response>),
}

#[derive(Debug, Default)]
pub(super) struct Interceptions {
    armed: Vec<Armed>,
    /// The intercepted requests, by connection.
    pending: BTreeMap<(u64, RequestId), Interception>,
}

impl Interceptions {
    /// Returns the position of the first armed fault that takes a request, or else the response that ends its session.
    fn select(&mut self, now: u64, arrival: Arrival<'_>) -> Result<usize, Option<Box<Response>>> {
        self.armed.retain(|armed| armed.until.map_or(!armed.has_struck, |until| now < until));
        for (position, armed) in self.armed.iter().enumerate() {
            match armed.selector.select(arrival) {
                Selection::Skip => {}
                Selection::Take => return Ok(position),
                Selection::EndSession(response) => return Err(Some(response)),
            }
        }
        Err(None)
    }
}

impl LabRun {
    /// Returns the request that the broker gets in place of one that has arrived on a connection, or `None` if
    /// its sender crashes first.
    pub(crate) fn intercept_request(
        &mut self,
        cluster: &mut Cluster,
        nemesis: &Nemesis,
        wire: u64,
        id: RequestId,
        request: Request,
    ) -> Option<Request> {
        let Some(connection) = cluster.network.wires.get(&wire) else { return Some(request) };
        let cause = Cause { client: connection.client, broker_index: connection.broker };
        let conn = connection.conn;
        let watches = self.stage == Stage::Running && self.clients.name(cause.client).is_some();
        if matches!(&request.body, RequestBody::InitProducerId(init) if init.transactional_id.is_some()) {
            // The model of this oracle has no transaction markers, and any topic of a lab run may get some.
            cluster.oracles.disable(&["producers"]);
        }
        self.on_application_request(&mut cluster.oracles, cause.client, &request.body);
        let api = request.header.api_key;
        if watches && self.count_request(cluster, nemesis, api, cause) {
            let Cluster { rt, network, .. } = cluster;
            let text = format!("crashes before its {api:?} request reaches broker {}", cause.broker_index + 1);
            self.note_effect(rt, cause.client, &text);
            network.break_wire(rt, wire, false);
            network.wires.get_mut(&wire)?.frames = FrameReader::new();
            return None;
        }
        if let Some(conn) = conn {
            let key = (NodeId(cause.broker_index + 1), conn, id);
            let exchange = Exchange { at: cluster.rt.now, client: cause.client, request: key };
            let is_application = self.is_application_client(cause.client);
            self.requests.on_request(&cluster.rt, exchange, is_application, &request);
        }
        if !watches {
            return Some(request);
        }
        Some(self.apply_armed(&mut cluster.rt, &cluster.machines, (wire, id), cause, request))
    }

    /// Lets an armed `lose_response` or `error` take a request, and returns what the broker gets.
    fn apply_armed(
        &mut self,
        rt: &mut Runtime,
        machines: &Machines,
        key: (u64, RequestId),
        cause: Cause,
        request: Request,
    ) -> Request {
        let api = request.header.api_key;
        let node = cause.broker_index + 1;
        let client = self.clients.name(cause.client);
        let arrival = Arrival { request: &request, client, broker: NodeId(node), topic_id: &|_| None };
        let response = match self.interceptions.select(rt.now, arrival) {
            Ok(position) => {
                let fault = self.note_struck(rt, position);
                let Action::Intercept { error: Some(error), .. } = self.spec.faults[fault].action else {
                    let text = format!("will lose the {api:?} response of broker {node}");
                    self.add_client_fault(rt, cause.client, &text, None);
                    self.interceptions.pending.insert(key, Interception::Lost);
                    return request;
                };
                let text = format!("gets {} for {api:?} from broker {node}", error.name());
                self.add_client_fault(rt, cause.client, &text, None);
                let process = machines[cause.broker_index].process.as_ref();
                Box::new(rejection(&request, error, &|| process?.broker.inspect().metadata()))
            }
            Err(Some(session_end)) => session_end,
            Err(None) => return request,
        };
        self.interceptions.pending.insert(key, Interception::Replaced(response));
        placeholder(request)
    }

    /// Fires the faults whose trigger is this request. Returns whether one has killed its sender before it arrives.
    fn count_request(&mut self, cluster: &mut Cluster, nemesis: &Nemesis, api: ApiKey, cause: Cause) -> bool {
        let mut is_dropped = false;
        for fault in 0..self.spec.faults.len() {
            let spec = &self.spec.faults[fault];
            let Trigger::On { request, nth, ref client, after, before } = spec.trigger else { continue };
            let is_before = before == Some(true);
            if let (true, Some(LabTarget::Client(name))) = (is_before, &spec.target) {
                // Only a sender that the kill can strike counts.
                let is_down = cluster.clients.all[cause.client as usize].down;
                if is_down || self.clients.name(cause.client) != Some(name) || self.is_out_of_reach(name, cause.client)
                {
                    continue;
                }
            }
            if request != api || client.as_deref().is_some_and(|name| self.clients.name(cause.client) != Some(name)) {
                continue;
            }
            self.faults.progress[fault].requests += 1;
            if self.faults.progress[fault].requests != nth {
                continue;
            }
            // An interception must start in time for this request. Other faults must not end the broker or the
            // connection while the request is being delivered.
            if is_before || after == 0 && matches!(spec.action, Action::Intercept { .. }) {
                self.fire_fault(cluster, nemesis, fault, Some(cause));
                is_dropped |= is_before && self.faults.progress[fault].has_fired;
            } else {
                cluster
                    .rt
                    .queue
                    .push(cluster.rt.now + after, SimEvent::Lab(LabEvent::Fire { fault, cause: Some(cause) }));
            }
        }
        is_dropped
    }

    pub(super) fn start_interception(&mut self, rt: &Runtime, fault: usize, victim: Option<Victim>) {
        let now = rt.now;
        let spec = &self.spec.faults[fault];
        let client = match (&spec.target, &spec.trigger) {
            (Some(LabTarget::Client(name)), _) => Some(name.clone()),
            (_, Trigger::On { client, .. }) => client.clone(),
            _ => None,
        };
        let Action::Intercept { request, error } = spec.action else { return };
        let broker = if let Some(Victim::Broker(index)) = victim { Some(NodeId(index + 1)) } else { None };
        let selector = Selector { request, client, broker, topic: None, rejects: error.is_some() };
        let until = (spec.lasts > 0).then_some(now + spec.lasts);
        // A repeated fault does not pile up while no request comes.
        self.interceptions.armed.retain(|armed| armed.fault != fault);
        self.interceptions.armed.push(Armed { fault, selector, until, has_struck: false });
    }

    /// Notes that an armed fault has taken a request. Returns its position in the file.
    fn note_struck(&mut self, rt: &mut Runtime, position: usize) -> usize {
        let armed = &mut self.interceptions.armed[position];
        let Armed { fault, until, selector: Selector { request: api, broker, .. }, .. } = *armed;
        if !std::mem::replace(&mut armed.has_struck, true) {
            let lasts = until.map(|until| until - rt.now);
            let effect = Effect::on(broker.map(|node| Victim::Broker(node.0 - 1)), Awaited::Nothing);
            if lasts.is_some() {
                let text = format!("`{}` takes each {api:?} request", self.spec.faults[fault].label);
                rt.if_recording(|scope| scope.fault(effect.process, &text, lasts));
            }
            self.note_fired(rt, fault, lasts.unwrap_or(0), &[effect]);
        }
        fault
    }

    /// Returns the response that the client gets in place of the broker's, if a fault replaces it.
    pub(crate) fn intercept_response(
        &mut self,
        rt: &mut Runtime,
        machines: &Machines,
        network: &mut Network,
        (broker_index, conn, id): (u32, ConnId, RequestId),
        response: &Response,
    ) -> Option<Box<Response>> {
        let wire = *machines[broker_index].process.as_ref()?.connections.get(&conn)?;
        let Some(interception) = self.interceptions.pending.remove(&(wire, id)) else {
            let client = network.wires.get(&wire).filter(|wire| wire.client_open)?.client;
            self.note_fetched_records(rt, client, &response.body);
            return None;
        };
        match interception {
            Interception::Replaced(response) => Some(response),
            Interception::Lost => {
                // The severed stream drops the response.
                network.break_wire(rt, wire, false);
                None
            }
        }
    }
}
