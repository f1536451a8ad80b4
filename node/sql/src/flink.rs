//! Sends the requests of the server and of its queries to Apache Flink. The calls block.

use std::panic::RefUnwindSafe;
use std::sync::Arc;

use tidelog_config::Secret;
use tidelog_connect::builtin::{NameTaken, Registry};
use tidelog_protocol::time::Duration;
use tidelog_rest::Request;
use tidelog_service::client::ClientProperties;
use tidelog_service::host::random;
use tidelog_service::web::{UreqClient, json_endpoint};
use tidelog_sql_connect::flink::{self, Endpoint, Response, Settings, Transport};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Flink runs long operations in the background, so every request is short.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(crate) struct FlinkHttp {
    /// The URL and the headers of each server.
    gateway: (String, Vec<(String, Secret)>),
    rest: (String, Vec<(String, Secret)>),
    http: UreqClient,
}

/// A panic can leave nothing behind but a pooled connection.
impl RefUnwindSafe for FlinkHttp {}

impl FlinkHttp {
    /// `properties` has the `ssl.*` settings.
    pub(crate) fn new(settings: &Settings, properties: &ClientProperties) -> Result<Self, String> {
        let http = UreqClient::with_optional_tls(properties.load_tls()?, CONNECT_TIMEOUT, RESPONSE_TIMEOUT);
        Ok(Self { gateway: json_endpoint(&settings.url), rest: json_endpoint(&settings.rest_url), http })
    }

    pub(crate) fn call(
        &self,
        to: Endpoint,
        method: &'static str,
        path: &str,
        body: String,
    ) -> Result<Response, String> {
        let (url, headers) = if to == Endpoint::Gateway { &self.gateway } else { &self.rest };
        let request = Request { method, url: format!("{url}{path}"), headers: headers.clone(), body: body.into() };
        self.http.call(&request, false).map(|it| Response { status: it.code, body: it.body.into() })
    }
}

impl Transport for FlinkHttp {
    fn send(&self, request: &flink::Request) -> Result<Response, String> {
        self.call(request.endpoint, request.method, &request.path, request.body.clone())
    }
}

/// Lets a worker run the queries on Flink. Unless the settings name others, Flink uses the server's own `brokers` and
/// `registries`, which are lists.
pub(crate) fn register(
    classes: &mut Registry,
    mut settings: Settings,
    http: Arc<FlinkHttp>,
    brokers: &str,
    registries: Option<&str>,
) -> Result<(), NameTaken> {
    settings.default_brokers(brokers);
    settings.registry_url = settings.registry_url.take().or_else(|| Some(registries?.split(',').next()?.to_owned()));
    classes.register(flink::class(settings, http, u64::from_ne_bytes(random())))
}
