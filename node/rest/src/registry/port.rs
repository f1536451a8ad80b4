//! The handler of the HTTP port. It checks the caller's rights, and passes the call on.

use std::fmt::Arguments;
use std::sync::Arc;

use tidelog_registry::{BODY_BYTES_MAX, CONTENT_TYPE, Call, Status};
use tidelog_rest::service::{self, Response};
use tidelog_service::caller::Action;
use tidelog_service::debug;
use tidelog_service::http::{self, Request};

use super::config::Config;
use super::driver::Handle;
use super::rights::Rights;
use crate::{Api, Gate, Login, Port, Refusal, Reply, Reservation};

pub(super) struct RegistryApi {
    pub(super) rights: Rights,
    pub(super) handle: Handle,
}

impl Api for RegistryApi {
    type Service = Config;
    type Status = Status;

    fn log(line: Arguments<'_>) {
        debug!("{line}");
    }

    fn why_not_ready(port: &Port<Self>) -> Option<&'static str> {
        match port.metrics.status() {
            Status { has_lost_topic: true, .. } => Some("the registry's topic was deleted or truncated: see its log"),
            Status { is_loaded: false, .. } => Some("the registry has not read its topic yet"),
            _ => None,
        }
    }

    fn refuse(refusal: Refusal) -> Response {
        match refusal {
            Refusal::Unchecked(_) => Response::error(50002, refusal),
            Refusal::TooLarge(bytes_max) => {
                Response::error(42209, format!("Schema is too large: a request may have at most {bytes_max} bytes."))
            }
            _ => Response::error(refusal.status().into(), refusal),
        }
    }

    fn accepts_cached_login(request: &Request) -> bool {
        let head = service::Request::new(request.head.method.as_str(), request.target(), "");
        Call::parse(&head).is_ok_and(|call| call.is_lookup_by_id())
    }

    /// Returns the first of the registry's media types that the caller accepts by name, or else the usual one.
    fn media_type(request: &Request) -> Option<&'static str> {
        let accepted = String::from_utf8_lossy(request.header("accept").unwrap_or_default()).to_ascii_lowercase();
        let known = [CONTENT_TYPE, "application/vnd.schemaregistry+json", service::JSON];
        Some(known.into_iter().find(|it| accepted.contains(it)).unwrap_or(CONTENT_TYPE))
    }

    async fn handle(port: &Arc<Port<Self>>, mut request: Request, login: Login) -> Result<Reply, Response> {
        let Port { gate, api, .. } = &**port;
        let (call, memory) = gate.read(&mut request, BODY_BYTES_MAX, Call::parse).await.map_err(Self::refuse)?;
        let call = call?;
        if let Some(change) = call.change() {
            let action = Action {
                api: change.name,
                operation: "Write",
                resource_type: "Subject",
                resource: change.subject.to_owned(),
                detail: format!("{} {}", request.head.method, request.head.uri),
            };
            return api.change(gate, login, action, call, memory).await.map(Reply::Whole);
        }
        let mut response = api.handle.submit(call, memory).await?;
        // Clients tell by this id which cluster the registry belongs to. Only the host knows it.
        if request.head.uri.path() == "/v1/metadata/id"
            && let Ok(mut body) = response.body.parse::<serde_json::Value>()
            && let Some(serde_json::Value::Object(clusters)) = body.pointer_mut("/scope/clusters")
            && let Some(id) = api.rights.cluster_id(&login).await
        {
            clusters.insert("kafka-cluster".to_owned(), id.as_str().into());
            response.body = body.to_string();
        }
        Ok(Reply::Whole(response))
    }
}

impl RegistryApi {
    /// Runs a call that changes the registry, if the caller has the right, and audits it.
    async fn change(
        &self,
        gate: &Gate,
        login: Login,
        action: Action,
        call: Call,
        memory: Reservation,
    ) -> Result<Response, Response> {
        if !self.rights.has(&login, call.right()).await.map_err(|error| Self::refuse(error.into()))? {
            let needed = self.rights.describe(call.right());
            if let Some(lookup) = call.without_change() {
                let response = self.handle.submit(lookup, memory).await?;
                if !(400..500).contains(&response.status) {
                    return Ok(response);
                }
            }
            gate.access.denied(&login.audited, &action);
            let principal = &login.audited.principal;
            return Err(Response::error(40301, format!("{principal} is denied this change: it needs {needed}.")));
        }
        let audit = gate.access.begin_change(login.audited, action);
        let response = self.handle.submit(call, memory).await?;
        audit.finish(http::status(response.status));
        Ok(response)
    }
}
