//! Calls the REST API of the Connect worker whose connectors the console shows.

use std::sync::Arc;

use serde_json::Value as Json;
use tidelog_config::Secret;
use tidelog_protocol::time::Duration;
use tidelog_rest::Request;

use super::problem::Problem;
use crate::connect::{RestApi, change_of};
use crate::host::run_blocking;
use crate::tls::ClientTls;
use crate::web::{UreqClient, json_endpoint};
use tidelog_service::caller::{Access, Caller};
use tidelog_service::http::StatusCode;
use tidelog_service::net::reachable;

/// The user for whom the console calls the worker.
pub(super) struct Requester<'a> {
    pub(super) access: &'a Access,
    pub(super) caller: &'a Caller,
    pub(super) authorization: Option<String>,
}

pub struct Worker {
    url: String,
    headers: Vec<(String, Secret)>,
    http: Arc<UreqClient>,
    is_local: bool,
    /// Whether the worker stores its connectors in topics. The REST API of a remote worker does not report this.
    pub(super) is_distributed: Option<bool>,
}

impl Worker {
    /// The worker at `--connect-url`.
    pub fn remote(url: &str, tls: Option<ClientTls>) -> Self {
        let (url, headers) = json_endpoint(url);
        let http = Arc::new(UreqClient::with_optional_tls(tls, Duration::from_secs(5), Duration::from_secs(30)));
        Self { url, headers, http, is_local: false, is_distributed: None }
    }

    /// The worker in this process. The console uses its account only if it `checks_acls` of its own users.
    pub fn local(api: RestApi, tls: Option<ClientTls>, checks_acls: bool) -> Result<Self, String> {
        let tls = api.tls.map(|server| tls.map_or_else(|| server.local_client(None), Ok)).transpose()?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        let account = api.account.filter(|_| checks_acls).map(|account| account + "@").unwrap_or_default();
        let worker = Self::remote(&format!("{scheme}://{account}{}", reachable(api.address)), tls);
        Ok(Self { is_local: true, is_distributed: Some(api.is_distributed), ..worker })
    }

    /// Sends a request, and returns the body of a successful response.
    ///
    /// It passes on the user's `authorization` if the worker requires one. The worker of this process audits a change
    /// itself. Another worker cannot know the user, so the console audits the change.
    pub(super) async fn call(
        &self,
        requester: Requester<'_>,
        method: &'static str,
        path: &str,
        body: Option<&Json>,
    ) -> Result<Json, Problem> {
        let (url, body) = (format!("{}{path}", self.url), body.map(Json::to_string).unwrap_or_default().into());
        let mut request = Request { method, url, headers: self.headers.clone(), body };
        let Requester { access, caller, authorization } = requester;
        let mut change = None;
        if self.is_local {
            let header = access.forwarding_header(caller);
            request.headers.extend(header.map(|(name, value)| (name.to_owned(), Secret::new(value))));
        } else if let Some(action) = change_of(method, path, &request.body) {
            change = Some(access.begin_change(caller.clone(), action));
        }
        let (http, is_local) = (Arc::clone(&self.http), self.is_local);
        let response = run_blocking(move || {
            let response = http.call(&request, is_local)?;
            let Some(authorization) = authorization.filter(|_| response.code == 401) else { return Ok(response) };
            request.headers.retain(|(name, _)| name != "Authorization");
            request.headers.push(("Authorization".to_owned(), Secret::new(authorization)));
            http.call(&request, is_local)
        });
        let failed = |why: String| match method == "GET" || path.ends_with("/config/validate") {
            true => Problem::unavailable(format!("The Connect worker is not available: {why}.")),
            false => Problem::unknown_outcome(&why),
        };
        let response = response.await.map_err(failed)?;
        if let Some((change, status)) = change.zip(StatusCode::from_u16(response.code).ok()) {
            change.finish(status);
        }
        let body =
            if response.body.is_empty() { Some(Json::Null) } else { serde_json::from_slice(&response.body).ok() };
        let message = body.as_ref().and_then(|body| body["message"].as_str()).map(str::to_owned);
        let message = message.unwrap_or_else(|| format!("{} returned HTTP {} without JSON", self.url, response.code));
        match (response.code, body) {
            (200..300, Some(body)) => Ok(body),
            (401, _) => Err(Problem::unauthorized("Log in with the user and password of the Connect worker.")),
            (404, _) => Err(Problem::not_found(message)),
            (400..500, _) => Err(Problem::invalid(message)),
            _ => Err(failed(message)),
        }
    }
}
