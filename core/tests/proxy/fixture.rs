//! Runs a proxy beside a broker and a schema registry.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use serde_json::{Value as Json, json};
use tidelog_client::{Assignment, Config, Consumed, OffsetSpec, Record, call};
use tidelog_protocol::time::Duration;
use tidelog_proxy::{Call, Effect, Input, Proxy, Settings};
use tidelog_rest::service::{Caller, Request, Response};
use tidelog_schemas::client as schemas;

use crate::registry::fixture::Fixture as Registries;
use crate::support::hosted::{HostedClient, one_broker};
use crate::support::test_cluster::TestCluster;
use crate::support::wire::Wire;

/// A status and a body.
pub(super) type Reply = (u16, Json);

pub(super) struct Fixture {
    registries: Registries,
    pub(super) proxy: Proxy,
    wire: Wire,
    responses: BTreeMap<u64, Response>,
    pub(super) last_request: u64,
    /// The user of the next requests, and the `FORMAT` in their `Content-Type` and `Accept`.
    pub(super) user: &'static str,
    pub(super) format: &'static str,
    pub(super) is_registry_down: bool,
}

impl Fixture {
    /// Starts with the topic `t`, which has this many partitions.
    pub(super) fn new(partitions: i32, configure: impl FnOnce(&mut Settings)) -> Self {
        Self::on(one_broker(|_| {}), partitions, configure)
    }

    pub(super) fn on(cluster: TestCluster, partitions: i32, configure: impl FnOnce(&mut Settings)) -> Self {
        let mut registries = Registries::on(cluster, 0);
        registries.create_topic("t", partitions, "delete");
        let client =
            Config { delivery_timeout: Duration::from_secs(8), ..Config::new(vec![("host1".to_owned(), 9092)]) };
        let mut settings = Settings::new(client);
        configure(&mut settings);
        let wire = Wire::new(&mut registries.cluster, 99);
        let proxy = Proxy::new(settings);
        Self {
            registries,
            proxy,
            wire,
            responses: BTreeMap::new(),
            last_request: 0,
            user: "alice",
            format: "json",
            is_registry_down: false,
        }
    }

    pub(super) fn admin(&mut self) -> (&mut HostedClient, &mut TestCluster) {
        (&mut self.registries.admin, &mut self.registries.cluster)
    }

    /// Sends a request to the registry that the proxy has used.
    pub(super) fn registry(&mut self, line: &str, body: &Json) -> Reply {
        self.registries.call(0, line, body)
    }

    pub(super) fn step(&mut self, first: Input) {
        let mut inputs = VecDeque::from([first]);
        while let Some(input) =
            inputs.pop_front().or_else(|| self.wire.next_input(&mut self.registries.cluster).map(Input::Net))
        {
            let mut effects = Vec::new();
            self.proxy.step(self.registries.cluster.now, input, &mut effects);
            for effect in effects {
                match effect {
                    Effect::Net(_, net) => {
                        inputs.extend(self.wire.execute(&mut self.registries.cluster, net).map(Input::Net))
                    }
                    Effect::Registry { id, request, .. } => {
                        inputs.push_back(Input::Registry(id, self.ask_registry(&request)))
                    }
                    Effect::Respond(id, response) => assert!(self.responses.insert(id, response).is_none()),
                    Effect::WakeAt(_) | Effect::Note(_) => {}
                }
            }
        }
    }

    fn ask_registry(&mut self, request: &schemas::Request) -> Result<schemas::Response, String> {
        if self.is_registry_down {
            return Err("connection refused".to_owned());
        }
        if self.registries.processes.is_empty() {
            // The registry is anonymous like the callers, so their ACLs on `_schemas` must not apply to its topic.
            self.registries.start("schemas");
        }
        let body = serde_json::from_str(&request.body()).unwrap_or_default();
        let (status, body) = self.registries.call(0, &format!("{} {}", request.method(), request.path()), &body);
        Ok(schemas::Response { status, body: body.to_string().into() })
    }

    /// Breaks the proxy's connections.
    pub(super) fn disconnect(&mut self) {
        self.wire.disconnect(&mut self.registries.cluster).into_iter().for_each(|input| self.step(Input::Net(input)));
    }

    pub(super) fn pass(&mut self, millis: u64) {
        for _ in 0..millis.div_ceil(20) {
            self.registries.cluster.pass(Duration::from_millis(20));
            self.step(Input::Wake);
        }
    }

    pub(super) fn submit(&mut self, call: Result<Call, Response>) -> u64 {
        self.last_request += 1;
        let caller = Caller { user: self.user.to_owned(), login: self.user.len() as u64 };
        match call {
            Ok(call) => self.step(Input::Request(self.last_request, caller, call)),
            Err(response) => _ = self.responses.insert(self.last_request, response),
        }
        self.last_request
    }

    /// Sends a request such as `GET /topics`, and returns its number.
    pub(super) fn send(&mut self, line: &str, body: impl ToString) -> u64 {
        let (method, target) = line.split_once(' ').unwrap();
        let media_type = format!("application/vnd.kafka.{}.v2+json; charset=UTF-8", self.format);
        let request = Request::new(method, target, body.to_string())
            .with_header("content-type", media_type.as_str())
            .with_header("accept", media_type);
        self.submit(Call::parse(&request, "http://p:1"))
    }

    pub(super) fn response(&mut self, id: u64) -> Response {
        for _ in 0..4_000 {
            if let Some(response) = self.responses.remove(&id) {
                return response;
            }
            self.pass(20);
        }
        panic!("request {id} gets no response");
    }

    pub(super) fn receive(&mut self, id: u64) -> Reply {
        let Response { status, body, .. } = self.response(id);
        (status, if status == 204 { Json::Null } else { serde_json::from_str(&body).expect(&body) })
    }

    pub(super) fn call(&mut self, line: &str, body: impl ToString) -> Reply {
        let id = self.send(line, body);
        self.receive(id)
    }

    /// Returns the body of a request that must succeed.
    #[track_caller]
    pub(super) fn ok(&mut self, line: &str, body: impl ToString) -> Json {
        let (status, reply) = self.call(line, body);
        assert!(status < 300, "{line}: {reply}");
        reply
    }

    /// Asserts that a request fails with this error code, and returns the message.
    #[track_caller]
    pub(super) fn fails(&mut self, line: &str, body: impl ToString, code: u32) -> String {
        let (status, reply) = self.call(line, body);
        assert_eq!(reply["error_code"], code, "{line}: {reply}");
        assert!(code.to_string().starts_with(&status.to_string()));
        reply["message"].as_str().unwrap().to_owned()
    }

    /// Creates an instance in the group `g` that starts at the earliest offsets, and returns its path.
    pub(super) fn instance(&mut self, name: &str, auto_commit: bool) -> String {
        let body = json!({
            "name": name,
            "format": self.format,
            "auto.offset.reset": "earliest",
            "auto.commit.enable": auto_commit.to_string(),
        });
        self.ok("POST /consumers/g", body)["base_uri"].as_str().unwrap().strip_prefix("http://p:1").unwrap().to_owned()
    }

    pub(super) fn subscribed(&mut self, name: &str, auto_commit: bool) -> String {
        let path = self.instance(name, auto_commit);
        self.ok(&format!("POST {path}/subscription"), json!({ "topics": ["t"] }));
        path
    }

    /// Fetches once, and returns the values.
    #[track_caller]
    pub(super) fn values(&mut self, path: &str, query: &str) -> Json {
        let records = self.ok(&format!("GET {path}/records?{query}"), "");
        records.as_array().unwrap().iter().map(|record| record["value"].clone()).collect()
    }

    /// Writes records with another client.
    pub(super) fn write(&mut self, partition: i32, values: &[&str]) {
        let (admin, cluster) = self.admin();
        for value in values {
            let record = Record { value: Some(Bytes::copy_from_slice(value.as_bytes())), ..Record::default() };
            admin.request(cluster, call::produce("t", Some(partition), record));
        }
    }

    /// Reads a partition of `t` with another client.
    pub(super) fn read(&mut self, partition: i32) -> Vec<Consumed> {
        let (admin, cluster) = self.admin();
        admin.request(
            cluster,
            call::assign(vec![Assignment { topic: "t".to_owned(), partition, from: OffsetSpec::Earliest }]),
        );
        admin.request(cluster, call::poll(10_000, Duration::from_secs(1))).records
    }

    /// Returns the offsets of the group `g`, in the order of the partitions.
    pub(super) fn committed(&mut self) -> Vec<i64> {
        self.pass(100);
        let (admin, cluster) = self.admin();
        let mut positions = admin.request(cluster, call::group_positions("g"));
        positions.sort();
        positions.into_iter().map(|(_, _, offset)| offset.0).collect()
    }
}
