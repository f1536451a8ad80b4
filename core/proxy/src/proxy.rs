//! The state machine: it routes requests and network events to sessions and consumer instances.

use std::collections::BTreeMap;

use serde_json::json;
use tidelog_client as client;
use tidelog_client::link::CONN_IDS;
use tidelog_protocol::mutants::Mutant;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Instant, Now};
use tidelog_rest::service::Caller;
use tidelog_schemas::client::{self as registry, encoded};

use crate::call::{Call, Endpoint};
use crate::consumer::Instance;
use crate::consumer::request::Options;
use crate::context::Context;
use crate::effect::{Effect, Status};
use crate::response::{Error, code, quote, v2_json};
use crate::schemas::Schemas;
use crate::session::Session;
use crate::settings::Settings;

/// An event for the proxy.
#[derive(Debug)]
pub enum Input {
    /// Due at the time of the last [`Effect::WakeAt`].
    Wake,
    /// An event on a connection to a broker.
    Net(client::Input),
    /// A request, with a number that the host chooses and does not use again.
    Request(u64, Caller, Call),
    /// The caller has not received the response to this [fetch](Call::is_fetch), or has stopped waiting for it. The
    /// next fetch returns its records again.
    Undelivered(u64),
    /// The response to an [`Effect::Registry`], or the reason that there is none.
    Registry(u64, Result<registry::Response, String>),
}

/// The owner of some Kafka clients.
#[derive(Debug)]
enum Worker {
    Session(Box<Session>),
    Instance(Box<Instance>),
}

/// The user, the group and the name of an instance.
type InstanceKey = (String, String, String);

/// A REST proxy. The [crate](crate) states its guarantees.
#[derive(Debug)]
pub struct Proxy {
    settings: Settings,
    schemas: Schemas,
    status: Status,
    workers: Workers,
}

#[derive(Debug)]
struct Workers {
    /// Each with the time at which it must advance, by an even number. It has the links with this number and the next.
    all: BTreeMap<u64, (Worker, Option<Instant>)>,
    last_number: u64,
    sessions: BTreeMap<u64, u64>,
    instances: BTreeMap<InstanceKey, u64>,
    rng: Rng,
}

impl Proxy {
    /// Creates a proxy. It connects to the brokers only for its callers.
    pub fn new(settings: Settings) -> Self {
        let rng = Rng::stream(settings.client.seed, &[]);
        let workers = Workers {
            all: BTreeMap::new(),
            last_number: 0,
            sessions: BTreeMap::new(),
            instances: BTreeMap::new(),
            rng,
        };
        Self { settings, schemas: Schemas::new(), status: Status::default(), workers }
    }

    /// Returns the values of the metrics.
    pub fn status(&self) -> Status {
        self.status
    }

    /// Returns the logins that effects can have before a request names another. The host may forget all others.
    pub fn logins(&self) -> impl Iterator<Item = u64> {
        self.workers.all.values().map(|(worker, _)| match worker {
            Worker::Session(session) => session.login(),
            Worker::Instance(instance) => instance.login(),
        })
    }

    /// Handles an input, and appends the effects.
    pub fn step(&mut self, now: Now, input: Input, out: &mut Vec<Effect>) {
        let Self { settings, schemas, status, workers } = self;
        let cx = &mut Context { now, settings, schemas, status, out, wake: None, has_new_results: false };
        let mut advances_all = false;
        let mut event = None;
        let target = match input {
            Input::Wake => None,
            Input::Net(net) => connection(event.insert(net)).map(|conn| (conn / CONN_IDS) & !1),
            Input::Request(id, caller, call) => workers.route(cx, id, caller, call),
            Input::Undelivered(id) => workers.all.iter_mut().find_map(|(number, (worker, _))| {
                let Worker::Instance(instance) = worker else { return None };
                instance.abandon(id).then_some(*number)
            }),
            Input::Registry(id, result) => {
                cx.schemas.receive(now, id, result);
                advances_all = true;
                None
            }
        };
        if let Some(number) = target {
            workers.advance(cx, number, event.as_ref());
        }
        let due = workers.all.iter().filter(|(_, (_, wake))| advances_all || wake.is_some_and(|at| at <= now.mono));
        for number in due.map(|(number, _)| *number).collect::<Vec<_>>() {
            workers.advance(cx, number, None);
        }
        cx.schemas.end_step(cx.out);
        cx.out.extend(workers.all.values().filter_map(|(_, wake)| *wake).min().map(Effect::WakeAt));
    }
}

impl Workers {
    /// Returns the worker that has taken the request.
    fn route(&mut self, cx: &mut Context<'_>, id: u64, caller: Caller, call: Call) -> Option<u64> {
        let number = match &call.0 {
            Endpoint::Query(_) | Endpoint::Produce(_) => Ok(self.session(cx, caller.login)),
            Endpoint::CreateInstance { group, options, origin } => {
                self.create_instance(cx, &caller, group, options).map(|(number, name)| {
                    let base_uri = format!("{origin}/consumers/{}/instances/{}", encoded(group), encoded(&name));
                    cx.respond(id, Ok(v2_json(json!({ "instance_id": name, "base_uri": base_uri }))));
                    number
                })
            }
            Endpoint::Instance { group, name, .. } => {
                self.find_instance(cx, (caller.user, group.clone(), name.clone()))
            }
        };
        let number = number.map_err(|error| cx.respond(id, Err(error))).ok()?;
        match (&mut self.all.get_mut(&number)?.0, call.0) {
            (Worker::Session(session), Endpoint::Query(query)) => session.look_up(cx, id, query),
            (Worker::Session(session), Endpoint::Produce(batch)) => session.produce(cx, id, batch),
            (Worker::Instance(instance), Endpoint::Instance { action, .. }) => {
                instance.enqueue(cx, id, caller.login, action)
            }
            _ => {}
        }
        Some(number)
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 2;
        self.last_number
    }

    /// Returns the session of a login. A new one may take the place of the session that has been idle longest.
    fn session(&mut self, cx: &mut Context<'_>, login: u64) -> u64 {
        if let Some(number) = self.sessions.get(&login) {
            return *number;
        }
        let idle = self.all.iter().filter_map(|(number, (worker, _))| match worker {
            Worker::Session(session) => Some((session.idle_since?, *number)),
            Worker::Instance(_) => None,
        });
        if self.sessions.len() >= cx.settings.sessions_max
            && let Some((_, oldest)) = idle.min()
        {
            self.remove(cx, oldest);
        }
        let number = self.next_number();
        self.all.insert(number, (Worker::Session(Box::new(Session::new(number, login, cx.settings))), None));
        self.sessions.insert(login, number);
        number
    }

    fn create_instance(
        &mut self,
        cx: &mut Context<'_>,
        caller: &Caller,
        group: &str,
        options: &Options,
    ) -> Result<(u64, String), Error> {
        let generate = || format!("rest-consumer-{:016x}{:016x}", self.rng.next_u64(), self.rng.next_u64());
        let name = options.name.clone().unwrap_or_else(generate);
        let key = (caller.user.clone(), group.to_owned(), name.clone());
        if self.instances.get(&key).is_some_and(|number| self.is_open(*number)) {
            let message = format!(
                "Consumer instance {} already exists in group {}: use it, or delete it.",
                quote(&name),
                quote(group)
            );
            return Err(Error::new(code::INSTANCE_EXISTS, message));
        }
        if cx.status.instances >= cx.settings.instances_max {
            let message =
                format!("This proxy has its maximum of {} consumer instances: delete one.", cx.settings.instances_max);
            return Err(Error::new(code::TOO_MANY, message));
        }
        let number = self.next_number();
        let instance = Instance::new(cx, number, caller.login, group, &name, options.clone());
        self.all.insert(number, (Worker::Instance(Box::new(instance)), None));
        self.instances.insert(key, number);
        cx.status.instances += 1;
        Ok((number, name))
    }

    fn find_instance(&self, cx: &Context<'_>, key: InstanceKey) -> Result<u64, Error> {
        let mut found = self.instances.get(&key);
        if cx.settings.client.mutants.planted(Mutant::ProxyServesOtherUser) {
            let mut all = self.instances.iter();
            found =
                found.or(all.find(|((_, group, name), _)| *group == key.1 && *name == key.2).map(|(_, number)| number));
        }
        found.copied().filter(|number| self.is_open(*number)).ok_or_else(|| {
            let message = format!(
                "Consumer instance not found. An instance exists only for the user who created it, and only on the \
                 proxy in its base_uri, so do not use a load balancer for it. It is lost after {} ms without a \
                 request, and when that proxy restarts.",
                cx.settings.instance_timeout.as_millis()
            );
            Error::new(code::INSTANCE_NOT_FOUND, message)
        })
    }

    fn is_open(&self, number: u64) -> bool {
        matches!(self.all.get(&number), Some((Worker::Instance(instance), _)) if !instance.is_closing())
    }

    fn advance(&mut self, cx: &mut Context<'_>, number: u64, mut event: Option<&client::Input>) {
        let Some((worker, wake)) = self.all.get_mut(&number) else { return };
        loop {
            cx.wake = None;
            let is_alive = match worker {
                Worker::Session(session) => session.advance(cx, event.take()),
                Worker::Instance(instance) => instance.advance(cx, event.take()),
            };
            *wake = cx.wake;
            let has_new_results = std::mem::take(&mut cx.has_new_results);
            if !is_alive {
                return self.remove(cx, number);
            }
            if !has_new_results {
                return;
            }
        }
    }

    fn remove(&mut self, cx: &mut Context<'_>, number: u64) {
        match self.all.remove(&number) {
            Some((Worker::Session(session), _)) => {
                session.close(cx.out);
                self.sessions.remove(&session.login());
            }
            Some((Worker::Instance(instance), _)) => {
                instance.close(cx.out);
                self.instances.retain(|_, known| *known != number);
                cx.status.instances -= 1;
            }
            None => {}
        }
    }
}

fn connection(event: &client::Input) -> Option<u64> {
    use client::Input::{Authenticate, Call, Calls, Connected, Disconnected, Received, Rejected, Wake};
    match event {
        Connected { conn }
        | Received { conn, .. }
        | Disconnected { conn }
        | Authenticate { conn, .. }
        | Rejected { conn, .. } => Some(*conn),
        Wake | Call { .. } | Calls(_) => None,
    }
}
