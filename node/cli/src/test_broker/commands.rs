//! The commands that control a running test broker. Each sends one request to its API, and prints the response.

use std::io::Write as _;

use clap::{Args, Subcommand};
use serde_json::{Value as Json, json};
use tidelog_protocol::time::Duration;
use tidelog_rest::Request;
use tidelog_service::web::{UreqClient, json_endpoint};
use url::form_urlencoded::byte_serialize;

use crate::client::{parse_url, print_json};
use crate::error::CommandError;
use crate::{output, values};

pub(super) const URL_VARIABLE: &str = "TIDELOG_CONTROL_URL";
const TIMEOUT: Duration = Duration::from_secs(180);

#[derive(Clone, Debug, Subcommand)]
pub(super) enum Action {
    /// Return a running test broker to its declared state, with the same addresses
    Reset(Target),
    /// List its brokers and their states
    Brokers(Target),
    /// Shut a broker down gracefully
    Stop(Broker),
    /// End a broker at once, as a crash does
    Kill(Broker),
    /// Start a stopped broker again, with its data
    Start(Broker),
    /// Block the traffic of a broker without closing its connections
    Isolate {
        /// Let clients still reach it [default: block them too]
        #[arg(long)]
        keep_clients: bool,
        #[command(flatten)]
        broker: Broker,
    },
    /// End the isolation of a broker
    Reconnect(Broker),
    /// Show the leader of a partition, or move it
    Leader {
        /// The topic
        topic: String,
        /// The index of the partition
        partition: u32,
        /// Move the leader to this broker [default: only show it]
        #[arg(long, value_name = "ID")]
        to: Option<u32>,
        #[command(flatten)]
        target: Target,
    },
    /// Fail, delay or lose the responses to the next matching requests
    Inject(Fault),
    /// Show the injected faults, and how often each has fired
    Faults {
        /// Show only this fault [default: all]
        id: Option<u64>,
        /// Also delete them, so that they fire no more [default: off]
        #[arg(long)]
        delete: bool,
        #[command(flatten)]
        target: Target,
    },
}

#[derive(Clone, Debug, Args)]
pub(super) struct Target {
    /// Control the test broker with this control_url; the command of a test broker has it in its environment
    #[arg(long, value_name = "URL", env = URL_VARIABLE, hide_env_values = true, value_parser = parse_url)]
    url: String,
}

#[derive(Clone, Debug, Args)]
pub(super) struct Broker {
    /// The ID of the broker
    id: u32,
    #[command(flatten)]
    target: Target,
}

#[derive(Clone, Debug, Args)]
#[command(group = clap::ArgGroup::new("kind").required(true))]
pub(super) struct Fault {
    /// The Kafka API of the requests, such as Produce
    request: String,
    /// Respond with this error, by name or number, without handling the request
    #[arg(long, value_name = "ERROR", group = "kind", allow_negative_numbers = true)]
    error: Option<String>,
    /// Handle the request, and delay its response by this duration, such as 500ms or 2s
    #[arg(long, value_name = "DURATION", group = "kind", value_parser = values::duration)]
    delay: Option<u64>,
    /// Handle the request, and close the connection instead of responding
    #[arg(long, group = "kind")]
    lose_response: bool,
    /// Take this many requests
    #[arg(long, value_name = "N", default_value_t = 1)]
    count: u32,
    /// Take only the requests with this client.id [default: all]
    #[arg(long, value_name = "ID")]
    client: Option<String>,
    /// Take only the requests to this broker [default: all]
    #[arg(long, value_name = "ID")]
    broker: Option<u32>,
    /// Take only the requests that name this topic [default: all]
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    #[command(flatten)]
    target: Target,
}

impl Fault {
    fn json(&self) -> Json {
        let Self { request, error, delay, count, client, broker, topic, .. } = self;
        let kind = if error.is_some() { "error" } else { delay.as_ref().map_or("lose_response", |_| "delay") };
        let mut fault = json!({
            "kind": kind, "request": request, "error": error, "delay_ms": delay, "count": count, "client": client,
            "broker": broker, "topic": topic,
        });
        fault.as_object_mut().expect("an object").retain(|_, value| !value.is_null());
        fault
    }
}

pub(super) fn run(action: &Action) -> Result<(), CommandError> {
    let on_broker = |broker: &Broker, action, body| {
        send(&broker.target, "POST", &format!("/brokers/{}/{action}", broker.id), &body)
    };
    let empty = json!({});
    match action {
        Action::Reset(target) => send(target, "POST", "/reset", &empty),
        Action::Brokers(target) => send(target, "GET", "/brokers", &empty),
        Action::Stop(broker) => on_broker(broker, "stop", empty),
        Action::Kill(broker) => on_broker(broker, "kill", empty),
        Action::Start(broker) => on_broker(broker, "start", empty),
        Action::Isolate { keep_clients, broker } => on_broker(broker, "isolate", json!({ "clients": !keep_clients })),
        Action::Reconnect(broker) => on_broker(broker, "reconnect", empty),
        Action::Leader { topic, partition, to, target } => {
            let topic = String::from_iter(byte_serialize(topic.as_bytes()));
            let path = format!("/topics/{topic}/partitions/{partition}/leader");
            send(target, if to.is_some() { "PUT" } else { "GET" }, &path, &json!({ "broker": to }))
        }
        Action::Inject(fault) => send(&fault.target, "POST", "/faults", &fault.json()),
        Action::Faults { id, delete, target } => {
            let path = id.map_or("/faults".to_owned(), |id| format!("/faults/{id}"));
            send(target, if *delete { "DELETE" } else { "GET" }, &path, &empty)
        }
    }
}

/// Prints the response as one JSON object per line.
fn send(target: &Target, method: &'static str, path: &str, body: &Json) -> Result<(), CommandError> {
    let (url, headers) = json_endpoint(&target.url);
    let body = if matches!(method, "POST" | "PUT") { body.to_string() } else { String::new() };
    let request = Request { method, url: format!("{url}{path}"), headers, body: body.into() };
    let hint = "pass the control_url of a running test broker with --url";
    let response = UreqClient::new(TIMEOUT, TIMEOUT).call(&request, true).map_err(|why| format!("{why}: {hint}"))?;
    let objects = match (response.code, serde_json::from_slice(&response.body).unwrap_or_default()) {
        (200, Json::Array(objects)) => objects,
        (200, object @ Json::Object(_)) => vec![object],
        (code, body) => {
            let unexpected = format!("{url} returns HTTP {code}: {hint}");
            return Err(body["message"].as_str().map_or(unexpected, str::to_owned).into());
        }
    };
    let mut out = output::stdout();
    for object in objects.iter().filter(|object| **object != json!({})) {
        print_json(&mut out, object)?;
    }
    Ok(out.flush()?)
}
