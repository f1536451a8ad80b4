//! Sends the server's requests to the schema registry, a Connect worker and Flink. The calls block.

use std::sync::Arc;

use tidelog_config::Secret;
use tidelog_protocol::time::Duration;
use tidelog_registry_client::{Header, LocalRegistry, RESPONSE_TIMEOUT, RegistryHttp, basic_authorization};
use tidelog_rest::Request;
use tidelog_schemas::client::Response;
use tidelog_service::client::Security;
use tidelog_service::net::reachable;
use tidelog_service::web::{UreqClient, json_endpoint};
use tidelog_sql_connect::flink::Endpoint;
use tidelog_sql_service::{HttpRequest, HttpTarget};
use tidelog_worker::connect::RestApi;

use crate::config::{BEARER_TOKEN, CREDENTIALS_SOURCE, Remote, USER_INFO};
use crate::flink::FlinkHttp;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A worker validates a new connector against its external system.
const WORKER_TIMEOUT: Duration = Duration::from_secs(90);

/// The other services in the server's process. The settings may name others instead.
#[derive(Default)]
pub struct Neighbors<'a> {
    pub registry: Option<LocalRegistry>,
    pub connect: Option<&'a RestApi>,
    /// A `USER:PASSWORD` from `--http-auth`.
    pub account: Option<String>,
}

pub(crate) struct Clients {
    pub(crate) registry: Option<Arc<RegistryHttp>>,
    pub(crate) connect: Option<Connect>,
    pub(crate) flink: Option<Arc<FlinkHttp>>,
}

pub(crate) struct Connect {
    /// Without credentials.
    pub(crate) url: String,
    headers: Vec<Header>,
    http: UreqClient,
    is_local: bool,
}

impl Neighbors<'_> {
    /// The node's registry accepts the server's Kafka login, or else an account.
    pub(crate) fn registry(&self, remote: &Remote, own: &Security) -> Result<Option<RegistryHttp>, String> {
        let Remote { url, properties } = remote;
        let inherits = properties.get(CREDENTIALS_SOURCE).is_some_and(|it| it.eq_ignore_ascii_case("SASL_INHERIT"));
        let has_login = [USER_INFO, BEARER_TOKEN].iter().any(|key| properties.get(key).is_some());
        let login = match url {
            _ if inherits => own.user_info(),
            None if !has_login => self.account.clone().or_else(|| own.user_info()),
            _ => None,
        };
        let properties = properties.overlay(login.as_deref().map(|login| (USER_INFO, login)).into_iter());
        let http = match url {
            Some(url) => Some(RegistryHttp::new(url, &properties, RESPONSE_TIMEOUT)),
            None => self.registry.clone().map(|local| RegistryHttp::local(local, &properties)),
        };
        http.transpose().map_err(|error| error.to_string())
    }

    /// The server uses the account of the node's worker only if it `checks_acls` of its own callers.
    pub(crate) fn connect(&self, remote: &Remote, checks_acls: bool) -> Result<Option<Connect>, String> {
        let mut tls = remote.properties.load_tls()?;
        let mut account = remote.properties.get(USER_INFO);
        let url = match (&remote.url, self.connect) {
            (Some(url), _) => url.trim_end_matches('/').to_owned(),
            (None, None) => return Ok(None),
            (None, Some(api)) => {
                if tls.is_none() {
                    tls = api.tls.as_ref().map(|server| server.local_client(None)).transpose()?;
                }
                if checks_acls {
                    account = account.or(api.account.as_deref());
                }
                format!("{}://{}", if api.tls.is_some() { "https" } else { "http" }, reachable(api.address))
            }
        };
        let (url, mut headers) = json_endpoint(&url);
        if let Some(account) = account {
            add_header(&mut headers, ("Authorization".to_owned(), basic_authorization(account.as_bytes())));
        }
        let http = UreqClient::with_optional_tls(tls, CONNECT_TIMEOUT, WORKER_TIMEOUT);
        Ok(Some(Connect { url, headers, http, is_local: remote.url.is_none() }))
    }
}

fn add_header(headers: &mut Vec<(String, Secret)>, header: Header) {
    if headers.iter().all(|(name, _)| *name != header.0) {
        headers.push(header);
    }
}

impl Clients {
    /// Only the worker in this process gets the `caller`'s headers.
    pub(crate) fn send(&self, request: HttpRequest, caller: Vec<Header>) -> Result<Response, String> {
        let HttpRequest { target, method, path, body } = request;
        if let (HttpTarget::Flink, Some(flink)) = (target, &self.flink) {
            return flink.call(Endpoint::Rest, method, &path, body);
        }
        match (target, &self.registry, &self.connect) {
            (HttpTarget::Registry, Some(registry), _) => registry.exchange(method, &path, body, None),
            (HttpTarget::Connect, _, Some(Connect { url, headers, http, is_local })) => {
                let mut headers = headers.clone();
                if *is_local {
                    caller.into_iter().for_each(|header| add_header(&mut headers, header));
                }
                let request = Request { method, url: format!("{url}{path}"), headers, body: body.into() };
                http.call(&request, *is_local).map(|it| Response { status: it.code, body: it.body.into() })
            }
            _ => Err("the server has no URL for it".to_owned()),
        }
    }
}
