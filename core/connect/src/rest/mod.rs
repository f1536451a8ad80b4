//! The Connect REST API, with Kafka's paths, methods, status codes and bodies.
//!
//! Requests and responses are plain data; the host provides the HTTP server. As with Kafka's standalone worker,
//! configuration changes last until the worker stops and are not written back to its files.

pub(super) mod checks;
mod offsets;
mod plugins;
mod show;

use std::collections::BTreeMap;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::{Value as Json, json};

use super::TaskId;
use super::api::{RestRequest, RestResponse};
use super::connectors::{Connector, Connectors, TargetState};
use super::offset_admin::OffsetRequest;
use super::offsets::Offsets;
use super::settings::Settings;
use super::worker_options::{TRACKING, TRACKING_RESET};
use crate::mutants::Mutant;
use crate::time::Instant;

/// The maximum request body size that a host should accept.
pub const BODY_BYTES_MAX: usize = 10 * 1024 * 1024;

/// A success response or an error response.
type RestResult = Result<RestResponse, RestResponse>;

/// The outcome of handling a request.
pub(super) enum Reply {
    /// An immediate response.
    Now(RestResponse),
    /// An offsets request for the named connector, which completes asynchronously.
    Later(String, OffsetRequest),
    /// A request for `/`, whose response needs the id of the Kafka cluster.
    ServerInfo,
}

/// Handles a request. Warnings about unknown settings are appended to `notes`.
pub(super) fn handle(
    (request, worker, now): (&RestRequest, &str, Instant),
    connectors: &mut Connectors,
    offsets: &Offsets,
    notes: &mut Vec<String>,
) -> Reply {
    let segments: Option<Vec<String>> = request.path.split('/').filter(|it| !it.is_empty()).map(decoded).collect();
    let Some(segments) = segments else {
        return Reply::Now(RestResponse::error(400, "the request path is not valid UTF-8"));
    };
    let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    if let ["connectors", name, "offsets"] = segments[..] {
        return offsets::handle(request, name, connectors, offsets).unwrap_or_else(Reply::Now);
    }
    if segments.is_empty() && request.method == "GET" {
        return Reply::ServerInfo;
    }
    let mut handler = Handler { request, worker, now, connectors, notes };
    Reply::Now(handler.route(&segments).unwrap_or_else(|error| error))
}

/// Percent-decodes a path segment. Returns `None` if the result is not UTF-8.
fn decoded(part: &str) -> Option<String> {
    percent_decode_str(part).decode_utf8().ok().map(String::from)
}

/// Percent-encodes a path segment, such as a connector name.
pub fn encoded(part: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(part, RESERVED).to_string()
}

/// A request and the worker state that it operates on.
struct Handler<'a> {
    request: &'a RestRequest,
    worker: &'a str,
    now: Instant,
    connectors: &'a mut Connectors,
    notes: &'a mut Vec<String>,
}

impl Handler<'_> {
    fn route(&mut self, path: &[&str]) -> RestResult {
        match (self.request.method.as_str(), path) {
            ("GET", ["health"]) => Ok(RestResponse::new(200, show::health())),
            ("GET", ["connector-plugins"]) => Ok(RestResponse::new(
                200,
                plugins::list(self.connectors.config().registry(), self.flag("connectorsOnly", true)),
            )),
            ("GET", ["connector-plugins", class, "config"]) => {
                plugins::keys(self.connectors.config().registry(), class)
            }
            ("PUT", ["connector-plugins", class, "config", "validate"]) => {
                let settings = Settings::of_json(self.body()?).map_err(bad)?;
                let existing = settings.get("name").and_then(|name| self.connectors.get(name));
                plugins::validate(
                    class,
                    settings.clone(),
                    existing.map(|existing| &existing.config.settings),
                    self.connectors.config(),
                )
            }
            ("GET", ["connectors"]) => Ok(RestResponse::new(200, self.list())),
            ("POST", ["connectors"]) => self.create(),
            (method, ["connectors", name, rest @ ..]) => self.route_connector(method, name, rest),
            (_, [] | ["health" | "connectors" | "connector-plugins"] | ["connector-plugins", _, "config", ..]) => {
                Err(not_allowed())
            }
            _ => Err(not_found()),
        }
    }

    /// Handles the paths under `/connectors/{name}`.
    fn route_connector(&mut self, method: &str, name: &str, path: &[&str]) -> RestResult {
        if let ("PUT", ["config"]) = (method, path) {
            return self.put(name);
        }
        let existing = self.connectors.get(name);
        let missing = || match path {
            ["status"] => format!("No status found for connector {name}"),
            ["tasks", nth, "status"] => format!("No status found for task {name}-{nth}"),
            _ => format!("Connector {name} not found"),
        };
        let connector = existing.ok_or_else(|| RestResponse::error(404, missing()))?;
        let ok = |body| Ok(RestResponse::new(200, body));
        match (method, path) {
            ("GET", []) => ok(show::info(connector)),
            ("GET", ["config"]) if self.connectors.mutants().planted(Mutant::SecretShown) => {
                ok(json!(connector.config.settings.written()))
            }
            ("GET", ["config"]) => ok(json!(connector.config.settings.shown())),
            ("GET", ["status"]) => ok(show::status(connector, self.connectors, (self.worker, self.now))),
            ("GET", ["tasks"]) => ok(show::tasks(connector)),
            (_, ["topics", ..]) if !self.connectors.options().tracks_topics => Err(disabled(TRACKING)),
            (_, ["topics", "reset"]) if !self.connectors.options().allows_topic_reset => Err(disabled(TRACKING_RESET)),
            ("GET", ["topics"]) => ok(show::topics(connector)),
            ("GET", ["tasks", nth, "status"]) => {
                let task = task(connector, nth, "No status found for task")?;
                ok(show::task(&task, self.connectors, (self.worker, self.now)))
            }
            ("PATCH", ["config"]) => self.patch(name),
            ("PUT", ["pause"]) => self.set_target(name, TargetState::Paused, 202),
            ("PUT", ["topics", "reset"]) => {
                self.connectors.reset_topics(name);
                Ok(RestResponse::done(202))
            }
            ("PUT", ["resume"]) => self.set_target(name, TargetState::Started, 202),
            ("PUT", ["stop"]) => self.set_target(name, TargetState::Stopped, 204),
            ("POST", ["tasks", nth, "restart"]) => {
                let nth = task(connector, nth, "Unknown task")?.nth;
                self.reload(name)?;
                self.connectors.restart(name, Some(nth), false);
                Ok(RestResponse::done(204))
            }
            ("POST", ["restart"]) => {
                let (tasks, only_failed) = (self.flag("includeTasks", false), self.flag("onlyFailed", false));
                if !tasks {
                    // A connector has no running instance apart from its tasks.
                    return Ok(RestResponse::done(204));
                }
                self.reload(name)?;
                self.connectors.restart(name, None, only_failed);
                Ok(RestResponse::new(
                    202,
                    show::restarting(&self.connectors.all()[name], self.connectors, (self.worker, self.now)),
                ))
            }
            ("DELETE", []) => {
                self.connectors.remove(name);
                Ok(RestResponse::done(204))
            }
            (_, [] | ["config" | "status" | "tasks" | "topics" | "pause" | "resume" | "stop" | "restart"]) => {
                Err(not_allowed())
            }
            _ => Err(not_found()),
        }
    }

    fn flag(&self, name: &str, default: bool) -> bool {
        let mut pairs = self.request.query.split('&').filter_map(|pair| pair.split_once('='));
        pairs.find(|(key, _)| *key == name).map_or(default, |(_, value)| value.eq_ignore_ascii_case("true"))
    }

    fn list(&self) -> Json {
        let expands = |part: &str| self.request.query.split('&').any(|pair| pair == format!("expand={part}"));
        let (status, info) = (expands("status"), expands("info"));
        let all = self.connectors.all();
        if !self.request.query.split('&').any(|pair| pair.starts_with("expand=")) {
            return json!(all.keys().collect::<Vec<_>>());
        }
        let expanded = all.iter().map(|(name, connector)| {
            let mut parts = BTreeMap::new();
            if status {
                parts.insert("status", show::status(connector, self.connectors, (self.worker, self.now)));
            }
            if info {
                parts.insert("info", show::info(connector));
            }
            (name, parts)
        });
        json!(expanded.collect::<BTreeMap<_, _>>())
    }

    fn text(&self) -> Result<&str, RestResponse> {
        std::str::from_utf8(&self.request.body)
            .map_err(|_| RestResponse::error(400, "the request body is not valid UTF-8"))
    }

    fn body(&self) -> Result<BTreeMap<String, Json>, RestResponse> {
        serde_json::from_str(self.text()?)
            .map_err(|error| bad(format!("the request body is not a JSON object: {error}")))
    }

    fn create(&mut self) -> RestResult {
        let body = self.body()?;
        if !matches!(body.get("config"), Some(Json::Object(_))) {
            return Err(bad("the request body must contain a \"config\" object".to_owned()));
        }
        let target = TargetState::initial(self.text()?).map_err(bad)?;
        let mut settings = Settings::read(self.text()?).map_err(bad)?;
        settings.unhide(None).map_err(bad)?;
        let (config, notes) = self.connectors.config().read_connector(&settings).map_err(bad)?;
        let name = config.name.clone();
        if self.connectors.get(&name).is_some() {
            return Err(RestResponse::error(409, format!("Connector {name} already exists")));
        }
        self.notes.extend(notes);
        self.connectors.put(config, Some(target));
        let location = Some(format!("/connectors/{}", encoded(&name)));
        Ok(RestResponse { location, ..RestResponse::new(201, show::info(&self.connectors.all()[&name])) })
    }

    fn put(&mut self, name: &str) -> RestResult {
        let settings = Settings::of_json(self.body()?).map_err(bad)?;
        self.configure(name, settings)
    }

    fn patch(&mut self, name: &str) -> RestResult {
        let changes = self.body()?;
        let mut settings = self.connectors.all()[name].config.settings.clone();
        changes.iter().filter(|(_, value)| value.is_null()).for_each(|(key, _)| settings.remove(key));
        settings.extend(Settings::of_json(changes).map_err(bad)?);
        self.configure(name, settings)
    }

    /// Creates or updates a connector. Values submitted as `[hidden]` keep their previous value.
    fn configure(&mut self, name: &str, mut settings: Settings) -> RestResult {
        if let Some(other) = settings.get("name").filter(|other| *other != name.trim()) {
            let message =
                format!("Connector name configuration ({other}) doesn't match connector name in the URL ({name})");
            return Err(bad(message));
        }
        settings.set("name", name);
        let existing = self.connectors.get(name);
        let previous = existing.map(|existing| &existing.config.settings);
        let keeps_mask = self.connectors.mutants().planted(Mutant::MaskWritten);
        let restored = if keeps_mask { Ok(()) } else { settings.unhide(previous) };
        restored.map_err(bad)?;
        let (config, notes) = self.connectors.config().read_connector(&settings).map_err(bad)?;
        self.notes.extend(notes);
        let code = if existing.is_some() { 200 } else { 201 };
        self.connectors.put(config, None);
        let location = (code == 201).then(|| format!("/connectors/{}", encoded(name)));
        Ok(RestResponse { location, ..RestResponse::new(code, show::info(&self.connectors.all()[name.trim()])) })
    }

    /// Resolves the connector's config provider references again before a restart.
    fn reload(&mut self, name: &str) -> Result<(), RestResponse> {
        let settings = &self.connectors.all()[name].config.settings;
        let (config, _) = self.connectors.config().read_connector(settings).map_err(bad)?;
        self.connectors.put(config, None);
        Ok(())
    }

    fn set_target(&mut self, name: &str, target: TargetState, code: u16) -> RestResult {
        self.connectors.set_target(name, target);
        Ok(RestResponse::done(code))
    }
}

/// Parses a task number. `missing` starts the 404 message if there is no such task.
fn task(connector: &Connector, nth: &str, missing: &str) -> Result<TaskId, RestResponse> {
    let nth: u32 = nth.parse().map_err(|_| not_found())?;
    let task = TaskId { connector: connector.config.name.clone(), nth };
    if nth < connector.tasks() { Ok(task) } else { Err(RestResponse::error(404, format!("{missing} {task}"))) }
}

fn bad(why: String) -> RestResponse {
    RestResponse::error(400, why)
}

fn disabled(setting: &str) -> RestResponse {
    RestResponse::error(403, format!("this request is disabled, because the worker has {setting}=false"))
}

fn not_found() -> RestResponse {
    RestResponse::error(404, "HTTP 404 Not Found")
}

fn not_allowed() -> RestResponse {
    RestResponse::error(405, "HTTP 405 Method Not Allowed")
}
