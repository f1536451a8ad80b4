//! The statements on connectors, which are requests to a Connect worker.
//!
//! A connector runs with its worker's rights, and its settings may hold passwords. So all of them need Alter on the
//! cluster.

use std::task::{Poll, ready};

use serde_json::{Value as Json, json};
use tidelog_schemas::client::encoded;

use super::descriptions::View;
use crate::access;
use crate::context::Context;
use crate::effect::{Audit, HttpRequest, HttpTarget};
use crate::response::{Error, Result, code, excerpt};

const NOT_FOUND: u16 = 404;
const CONFLICT: u16 = 409;

/// A response of the worker.
struct Reply {
    status: u16,
    body: Json,
}

impl Reply {
    fn into_body(self) -> Result<Json> {
        let code = match self.status {
            200..300 => return Ok(self.body),
            401 | 403 => code::FORBIDDEN,
            400..500 => code::BAD_STATEMENT,
            _ => code::UNAVAILABLE,
        };
        let message = self.body["message"].as_str().map_or_else(|| format!("status {}", self.status), str::to_owned);
        Err(Error::new(code, format!("The Connect worker has refused the request: {message}")))
    }
}

fn send(cx: &mut Context<'_>, method: &'static str, path: String, body: Option<Json>) -> Poll<Result<Reply>> {
    ready!(access::require_administrator(cx))?;
    if !cx.shared.settings.has_connect {
        let error = Error::bad_statement("No Connect worker is configured");
        return Poll::Ready(Err(error.hint("Start the node with --connect FILE, or set ksql.connect.url.")));
    }
    let body = body.map(|body| body.to_string()).unwrap_or_default();
    let response = ready!(cx.http(HttpRequest { body, ..HttpRequest::new(HttpTarget::Connect, method, path) }));
    let response = response.map_err(|why| Error::unavailable(format!("The Connect worker is not available: {why}")))?;
    Poll::Ready(Ok(Reply { status: response.status, body: serde_json::from_slice(&response.body).unwrap_or_default() }))
}

fn get(cx: &mut Context<'_>, path: String) -> Poll<Result<Json>> {
    send(cx, "GET", path, None).map(|reply| reply?.into_body())
}

/// A URL would drop these names.
fn path_of(name: &str) -> Result<String> {
    match name {
        "" | "." | ".." => Err(Error::bad_statement(format!("'{name}' cannot be the name of a connector"))),
        _ => Ok(format!("/connectors/{}", encoded(name))),
    }
}

fn warning(name: &str, state: &str) -> Json {
    json!({ "@type": "warning_entity", "message": format!("Connector '{}' {state}.", excerpt(name)) })
}

fn audit(cx: &mut Context<'_>, name: &str, action: &str, reply: &Reply) {
    cx.audit(Audit::Change { command_id: format!("connector/`{}`/{action}", excerpt(name)), status: reply.status });
}

pub(super) fn create(
    cx: &mut Context<'_>,
    name: &str,
    if_not_exists: bool,
    config: &[(String, String)],
) -> Poll<Result<Json>> {
    let config: Json = config.iter().cloned().collect();
    let reply = ready!(send(cx, "POST", "/connectors".to_owned(), Some(json!({ "name": name, "config": config }))))?;
    audit(cx, name, "create", &reply);
    // A worker that is rebalancing responds with the same status.
    let exists = reply.status == CONFLICT && reply.body["message"].as_str().is_some_and(|it| it.contains("exists"));
    if exists && if_not_exists {
        return Poll::Ready(Ok(warning(name, "already exists")));
    }
    Poll::Ready(Ok(json!({ "@type": "connector_info", "info": reply.into_body()? })))
}

pub(super) fn delete(cx: &mut Context<'_>, name: &str, if_exists: bool) -> Poll<Result<Json>> {
    let reply = ready!(send(cx, "DELETE", path_of(name)?, None))?;
    audit(cx, name, "drop", &reply);
    if reply.status == NOT_FOUND && if_exists {
        return Poll::Ready(Ok(warning(name, "does not exist")));
    }
    reply.into_body()?;
    Poll::Ready(Ok(json!({ "@type": "drop_connector", "connectorName": name })))
}

pub(super) fn list(cx: &mut Context<'_>, kind: Option<&str>) -> Poll<Result<Json>> {
    let all = ready!(get(cx, "/connectors?expand=info&expand=status".to_owned()))?;
    let listed =
        all.as_object().into_iter().flatten().filter(|(_, it)| kind.is_none_or(|kind| it["info"]["type"] == kind));
    let items = listed.map(|(name, it)| {
        let tasks = it["status"]["tasks"].as_array().map_or(&[][..], Vec::as_slice);
        let running = tasks.iter().filter(|task| task["state"] == "RUNNING").count();
        let state = match it["status"]["connector"]["state"].as_str().unwrap_or("UNKNOWN") {
            "RUNNING" if running == 0 && !tasks.is_empty() => "WARNING",
            state => state,
        };
        json!({
            "name": name,
            "type": it["info"]["type"],
            "className": it["info"]["config"]["connector.class"],
            "state": format!("{state} ({running}/{} tasks RUNNING)", tasks.len()),
        })
    });
    Poll::Ready(Ok(json!({ "@type": "connector_list", "connectors": items.collect::<Json>() })))
}

pub(super) fn plugins(cx: &mut Context<'_>) -> Poll<Result<Json>> {
    let all = ready!(get(cx, "/connector-plugins".to_owned()))?;
    let item = |it: &Json| json!({ "className": it["class"], "type": it["type"], "version": it["version"] });
    let items: Json = all.as_array().into_iter().flatten().map(item).collect();
    Poll::Ready(Ok(json!({ "@type": "connector_plugins_list", "connectorsPlugins": items })))
}

pub(super) fn describe(cx: &mut Context<'_>, name: &str) -> Poll<Result<Json>> {
    let path = path_of(name)?;
    let status = ready!(get(cx, format!("{path}/status")))?;
    let config = ready!(get(cx, format!("{path}/config")))?;
    // A worker need not track topics.
    let tracked = ready!(get(cx, format!("{path}/topics"))).unwrap_or_default();
    let topics = tracked[name]["topics"].as_array().cloned().unwrap_or_default();
    let view = ready!(View::read(cx, None, false))?;
    let sources = view.sources().filter(|it| topics.iter().any(|topic| *topic == it.source.topic));
    Poll::Ready(Ok(json!({
        "@type": "connector_description",
        "connectorClass": config["connector.class"],
        "status": status,
        "sources": sources.map(|it| view.source(it)).collect::<Json>(),
        "topics": topics,
    })))
}
