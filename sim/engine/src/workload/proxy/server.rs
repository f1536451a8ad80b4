//! One process of a REST proxy, and the HTTP requests to it.

use serde_json::Value as Json;
use tidelog_protocol::time::Now;
use tidelog_proxy::{Call, Effect, Input, Proxy, Settings};
use tidelog_rest::service::{self, Caller, Response};
use tidelog_schemas::client as registry;

use crate::workload::connect::cluster::connections::Owner;
use crate::workload::servers::{Action, Event, Service};

/// The users. In a run with logins, only the first may write to the topic, and each may use only its own group.
pub(in crate::workload) const USERS: [&str; 2] = ["proxy-writer", "proxy-reader"];

/// An HTTP request.
#[derive(Clone, Debug)]
pub(super) struct Request {
    /// The index of the proxy.
    pub(super) server: usize,
    /// An index into [`USERS`], which is also the number of the user's login.
    pub(super) user: usize,
    pub(super) method: &'static str,
    pub(super) target: String,
    pub(super) body: Json,
}

impl Request {
    /// Returns the input of the proxy. Records have the embedded format with this name.
    pub(super) fn input(&self, id: u64, format: &str) -> Input {
        let media_type = format!("application/vnd.kafka.{format}.v2+json");
        let body = if self.body.is_null() { String::new() } else { self.body.to_string() };
        let request = service::Request::new(self.method, &self.target, body)
            .with_header("content-type", media_type.as_str())
            .with_header("accept", media_type);
        let caller = Caller { user: USERS[self.user].to_owned(), login: self.user as u64 };
        Input::Request(id, caller, Call::parse(&request, "http://proxy").expect("the workload's requests are valid"))
    }

    /// Describes the request, for example as "DELETE /consumers/a/instances/b of proxy-writer".
    pub(super) fn describe(&self) -> String {
        format!("{} {} of {}", self.method, self.target, USERS[self.user])
    }
}

pub(in crate::workload) enum Output {
    Response(u64, Response),
    Registry(u64, registry::Request),
}

impl Service for Proxy {
    const NAME: &'static str = "proxy";
    type Settings = Settings;
    type Message = Input;
    type Output = Output;

    fn start(settings: &Settings, seed: u64) -> Self {
        let mut own = settings.clone();
        own.client.seed = seed;
        Self::new(own)
    }

    fn handle(&mut self, now: Now, event: Event<Input>, out: &mut Vec<Action<Output>>) {
        let input = match event {
            Event::Wake => Input::Wake,
            Event::Net(_, input) => Input::Net(input),
            Event::Message(input) => input,
        };
        let mut effects = Vec::new();
        self.step(now, input, &mut effects);
        out.extend(effects.into_iter().map(|effect| match effect {
            Effect::WakeAt(at) => Action::WakeAt(at),
            Effect::Net(login, effect) => Action::Net(Owner::Task(login), effect),
            Effect::Registry { id, request, .. } => Action::Output(Output::Registry(id, request)),
            Effect::Respond(id, response) => Action::Output(Output::Response(id, response)),
            Effect::Note(line) => Action::Log(line),
        }));
    }
}
