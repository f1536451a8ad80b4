//! The worker's REST interface: Kafka Connect's paths, verbs, codes and bodies.
//!
//! Pure: a request is data, and so is its answer. Changes count for the life of the worker, as with Kafka's standalone worker; its files are left alone.

mod offsets;
mod plugins;
mod show;

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use super::TaskId;
use super::api::{RestAnswer, RestRequest};
use super::clerk::Wish;
use super::config::ConnectorConfig;
use super::connectors::{Connector, Connectors, TargetState};
use super::offsets::Offsets;
use super::settings::Settings;
use crate::mutants::Mutant;
use crate::time::Instant;

/// The longest body that a host should take.
pub const BODY_BYTES_MAX: usize = 10 * 1024 * 1024;

/// A request cannot be done, for the reason that this answer gives.
type Asked = Result<RestAnswer, RestAnswer>;

/// What comes of a request.
pub(super) enum Reply {
    /// This.
    Now(RestAnswer),
    /// Something about where a connector stands, which takes time.
    Later(String, Wish),
}

/// What a request does, and its answer; and notes on what it says that means nothing.
pub(super) fn answer(
    (request, worker, now): (&RestRequest, &str, Instant),
    connectors: &mut Connectors,
    offsets: &Offsets,
    notes: &mut Vec<String>,
) -> Reply {
    let segments: Option<Vec<String>> = request.path.split('/').filter(|it| !it.is_empty()).map(decoded).collect();
    let Some(segments) = segments else {
        return Reply::Now(RestAnswer::error(400, "the path is no UTF-8"));
    };
    let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    if let ["connectors", name, "offsets"] = segments[..] {
        return offsets::answer(request, name, connectors, offsets).unwrap_or_else(Reply::Now);
    }
    let mut asked = Question { request, worker, now, connectors, notes };
    Reply::Now(asked.route(&segments).unwrap_or_else(|refused| refused))
}

/// A part of a path as it was meant: `%2F` is a slash.
fn decoded(part: &str) -> Option<String> {
    let (mut bytes, mut rest) = (Vec::new(), part.as_bytes());
    while let Some((byte, behind)) = rest.split_first() {
        let hex = behind.get(..2).filter(|_| *byte == b'%').and_then(|hex| std::str::from_utf8(hex).ok());
        match hex.and_then(|hex| u8::from_str_radix(hex, 16).ok()) {
            Some(coded) => {
                bytes.push(coded);
                rest = &behind[2..];
            }
            None => {
                bytes.push(*byte);
                rest = behind;
            }
        }
    }
    String::from_utf8(bytes).ok()
}

/// A part of a path, in letters that it may have.
pub fn encoded(part: &str) -> String {
    let plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-._~".contains(byte);
    part.bytes().map(|byte| if plain(&byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") }).collect()
}

/// A request, and what it is about.
struct Question<'a> {
    request: &'a RestRequest,
    worker: &'a str,
    now: Instant,
    connectors: &'a mut Connectors,
    notes: &'a mut Vec<String>,
}

impl Question<'_> {
    fn route(&mut self, path: &[&str]) -> Asked {
        match (self.request.method.as_str(), path) {
            ("GET", []) => Ok(RestAnswer::new(200, show::worker())),
            ("GET", ["health"]) => Ok(RestAnswer::new(200, show::health())),
            ("GET", ["connector-plugins"]) => {
                Ok(RestAnswer::new(200, plugins::list(self.flag("connectorsOnly", true))))
            }
            ("GET", ["connector-plugins", class, "config"]) => plugins::keys(class),
            ("PUT", ["connector-plugins", class, "config", "validate"]) => {
                let settings = Settings::of_json(self.body()?).map_err(bad)?;
                let known = settings.get("name").and_then(|name| self.connectors.get(name));
                plugins::validate(
                    class,
                    settings.clone(),
                    known.map(|known| &known.config.settings),
                    self.connectors.providers(),
                )
            }
            ("GET", ["connectors"]) => Ok(RestAnswer::new(200, self.list())),
            ("POST", ["connectors"]) => self.create(),
            (method, ["connectors", name, rest @ ..]) => self.about(method, name, rest),
            (_, [] | ["health" | "connectors" | "connector-plugins"] | ["connector-plugins", _, "config", ..]) => {
                Err(not_allowed())
            }
            _ => Err(not_found()),
        }
    }

    /// What is asked about one connector.
    fn about(&mut self, method: &str, name: &str, path: &[&str]) -> Asked {
        if let ("PUT", ["config"]) = (method, path) {
            return self.put(name);
        }
        let known = self.connectors.get(name);
        let missing = || match path {
            ["status"] => format!("No status found for connector {name}"),
            ["tasks", nth, "status"] => format!("No status found for task {name}-{nth}"),
            _ => format!("Connector {name} not found"),
        };
        let connector = known.ok_or_else(|| RestAnswer::error(404, missing()))?;
        let ok = |body| Ok(RestAnswer::new(200, body));
        match (method, path) {
            ("GET", []) => ok(show::info(connector)),
            ("GET", ["config"]) if self.connectors.mutants().planted(Mutant::SecretShown) => {
                ok(json!(connector.config.settings.written()))
            }
            ("GET", ["config"]) => ok(json!(connector.config.settings.shown())),
            ("GET", ["status"]) => ok(show::status(connector, self.connectors, (self.worker, self.now))),
            ("GET", ["tasks"]) => ok(show::tasks(connector)),
            ("GET", ["topics"]) => ok(show::topics(connector)),
            ("GET", ["tasks", nth, "status"]) => {
                let task = task(connector, nth, "No status found for task")?;
                ok(show::task(&task, self.connectors, (self.worker, self.now)))
            }
            ("PATCH", ["config"]) => self.patch(name),
            ("PUT", ["pause"]) => self.aim(name, TargetState::Paused, 202),
            // They are those of its configuration: there is nothing to forget.
            ("PUT", ["topics", "reset"]) => Ok(RestAnswer::done(202)),
            ("PUT", ["resume"]) => self.aim(name, TargetState::Started, 202),
            ("PUT", ["stop"]) => self.aim(name, TargetState::Stopped, 204),
            ("POST", ["tasks", nth, "restart"]) => {
                let nth = task(connector, nth, "Unknown task")?.nth;
                self.renew(name)?;
                self.connectors.restart(name, Some(nth), false);
                Ok(RestAnswer::done(204))
            }
            ("POST", ["restart"]) => {
                let (tasks, only_failed) = (self.flag("includeTasks", false), self.flag("onlyFailed", false));
                if !tasks {
                    // There is nothing of a connector but its tasks.
                    return Ok(RestAnswer::done(204));
                }
                self.renew(name)?;
                self.connectors.restart(name, None, only_failed);
                Ok(RestAnswer::new(
                    202,
                    show::restarting(&self.connectors.all()[name], self.connectors, (self.worker, self.now)),
                ))
            }
            ("DELETE", []) => {
                self.connectors.remove(name);
                Ok(RestAnswer::done(204))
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
        let expands = |what: &str| self.request.query.split('&').any(|pair| pair == format!("expand={what}"));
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

    fn text(&self) -> Result<&str, RestAnswer> {
        std::str::from_utf8(&self.request.body).map_err(|_| RestAnswer::error(400, "the body is no UTF-8"))
    }

    fn body(&self) -> Result<BTreeMap<String, Json>, RestAnswer> {
        serde_json::from_str(self.text()?).map_err(|error| bad(format!("the body is no JSON object: {error}")))
    }

    fn create(&mut self) -> Asked {
        let body = self.body()?;
        if !matches!(body.get("config"), Some(Json::Object(_))) {
            return Err(bad("the body has no object \"config\"".to_owned()));
        }
        let target = TargetState::initial(self.text()?).map_err(bad)?;
        let mut settings = Settings::read(self.text()?).map_err(bad)?;
        settings.unhide(None).map_err(bad)?;
        let (config, notes) = ConnectorConfig::read(&settings, self.connectors.providers()).map_err(bad)?;
        let name = config.name.clone();
        if self.connectors.get(&name).is_some() {
            return Err(RestAnswer::error(409, format!("Connector {name} already exists")));
        }
        self.notes.extend(notes);
        self.connectors.put(config, Some(target));
        let location = Some(format!("/connectors/{}", encoded(&name)));
        Ok(RestAnswer { location, ..RestAnswer::new(201, show::info(&self.connectors.all()[&name])) })
    }

    fn put(&mut self, name: &str) -> Asked {
        let settings = Settings::of_json(self.body()?).map_err(bad)?;
        self.configure(name, settings)
    }

    fn patch(&mut self, name: &str) -> Asked {
        let changes = self.body()?;
        let mut settings = self.connectors.all()[name].config.settings.clone();
        changes.iter().filter(|(_, value)| value.is_null()).for_each(|(key, _)| settings.remove(key));
        settings.extend(Settings::of_json(changes).map_err(bad)?);
        self.configure(name, settings)
    }

    /// Gives a connector these settings, of which those that are shown as hidden are what they were.
    fn configure(&mut self, name: &str, mut settings: Settings) -> Asked {
        if let Some(other) = settings.get("name").filter(|other| *other != name.trim()) {
            let message =
                format!("Connector name configuration ({other}) doesn't match connector name in the URL ({name})");
            return Err(bad(message));
        }
        settings.set("name", name);
        let known = self.connectors.get(name);
        if !self.connectors.mutants().planted(Mutant::MaskWritten) {
            settings.unhide(known.map(|known| &known.config.settings)).map_err(bad)?;
        }
        let (config, notes) = ConnectorConfig::read(&settings, self.connectors.providers()).map_err(bad)?;
        self.notes.extend(notes);
        let code = if known.is_some() { 200 } else { 201 };
        self.connectors.put(config, None);
        let location = (code == 201).then(|| format!("/connectors/{}", encoded(name)));
        Ok(RestAnswer { location, ..RestAnswer::new(code, show::info(&self.connectors.all()[name.trim()])) })
    }

    /// Has a connector that begins again heed what stands elsewhere by now.
    fn renew(&mut self, name: &str) -> Result<(), RestAnswer> {
        let settings = &self.connectors.all()[name].config.settings;
        let (config, _) = ConnectorConfig::read(settings, self.connectors.providers()).map_err(bad)?;
        self.connectors.put(config, None);
        Ok(())
    }

    fn aim(&mut self, name: &str, target: TargetState, code: u16) -> Asked {
        self.connectors.aim(name, target);
        Ok(RestAnswer::done(code))
    }
}

/// A task by its number.
fn task(connector: &Connector, nth: &str, missing: &str) -> Result<TaskId, RestAnswer> {
    let nth: u32 = nth.parse().map_err(|_| not_found())?;
    let task = TaskId { connector: connector.config.name.clone(), nth };
    if nth < connector.tasks() { Ok(task) } else { Err(RestAnswer::error(404, format!("{missing} {task}"))) }
}

fn bad(why: String) -> RestAnswer {
    RestAnswer::error(400, why)
}

fn not_found() -> RestAnswer {
    RestAnswer::error(404, "HTTP 404 Not Found")
}

fn not_allowed() -> RestAnswer {
    RestAnswer::error(405, "HTTP 405 Method Not Allowed")
}
