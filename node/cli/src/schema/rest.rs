//! A blocking client for the REST API of a schema registry.

use std::collections::BTreeSet;
use std::time::{Duration as StdDuration, Instant};

use serde_json::Value as Json;
use tidelog_protocol::time::Duration;
use tidelog_registry_client::{RegistryHttp, is_passing};
use tidelog_schemas::client::{encoded, incompatibilities, readable};
use tidelog_service::warn;

use crate::client::{PropertySource, Service};
use crate::error::CommandError;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(100);
/// How long a request is repeated: after 429, after another failure, and after a 404 that is probably stale.
const RATE_LIMIT_TIMEOUT: StdDuration = StdDuration::from_secs(300);
const OUTAGE_TIMEOUT: StdDuration = StdDuration::from_secs(15);
const DOUBT_TIMEOUT: StdDuration = StdDuration::from_secs(3);
const RETRY_PAUSE: StdDuration = StdDuration::from_millis(250);

/// Selects the registry and the login for a command whose `--schema-registry` may be missing or without a value.
pub(super) fn connect(
    given: Option<&str>,
    source: &PropertySource,
    timeout: Duration,
) -> Result<RegistryHttp, CommandError> {
    let from_environment = std::env::var("TIDELOG_SCHEMA_REGISTRY_URL").ok().filter(|url| !url.is_empty());
    let named = given.or(from_environment.as_deref());
    let properties = source.read_for_registry(named)?;
    let url = Service::REGISTRY.url(named.or(properties.get("schema.registry.url")), source)?;
    Ok(RegistryHttp::new(&url, &properties, timeout).map_err(|error| error.to_string())?)
}

/// Adds the next step to the reason that a request got no response.
pub(super) fn explain_unreachable(why: &str) -> String {
    let cause = why.to_lowercase();
    if cause.contains("certificate") {
        format!("{why}; --command-config takes ssl.truststore.location and ssl.keystore.location")
    } else if cause.contains("refused") {
        format!("{why}: start a registry with `tidelog node --schema-registry`, or pass its URL")
    } else {
        format!("{why}: check the scheme, host and port of the registry's URL")
    }
}

/// Returns the messages of a compatibility check, without the one that quotes the old schema.
pub(super) fn messages(result: &Json) -> Vec<&str> {
    let messages = result["messages"].as_array().into_iter().flatten().filter_map(Json::as_str);
    messages.filter(|message| !message.starts_with("{oldSchema:")).collect()
}

/// Returns the [`messages`] as sentences, if they have a known form.
pub(crate) fn reasons(result: &Json) -> Vec<String> {
    let messages = messages(result);
    let sentences = incompatibilities(&messages.join(", "));
    if sentences.is_empty() { messages.into_iter().map(str::to_owned).collect() } else { sentences }
}

pub(crate) fn subject_path(subject: &str, suffix: &str) -> String {
    format!("/subjects/{}{suffix}", encoded(subject))
}

pub(crate) struct RegistryClient {
    /// Without credentials.
    pub(super) url: String,
    http: RegistryHttp,
    /// Until then, a failure is more likely a wrong URL or password than an outage.
    has_responded: bool,
}

impl RegistryClient {
    pub(crate) fn new(url: Option<&str>, source: &PropertySource) -> Result<Self, CommandError> {
        let http = connect(url, source, RESPONSE_TIMEOUT)?;
        Ok(Self { url: http.urls(), http, has_responded: false })
    }

    /// Repeats a request while its trouble may pass. With `must_exist`, that includes 404.
    fn send(
        &mut self,
        (method, path): (&'static str, &str),
        body: Option<&Json>,
        must_exist: bool,
    ) -> Result<(u16, Json), String> {
        let body = body.map(Json::to_string).unwrap_or_default();
        let started = Instant::now();
        let mut has_warned = false;
        let mut was_reachable = false;
        loop {
            let result = self.http.exchange(method, path, body.clone(), None);
            let result = result.map(|it| (it.status, serde_json::from_slice::<Json>(&it.body).ok()));
            let timeout = match &result {
                Ok((429, _)) => RATE_LIMIT_TIMEOUT,
                Ok((_, Some(json))) if has_lost_topic(json) => StdDuration::ZERO,
                Ok((status, _)) if is_passing(*status) => OUTAGE_TIMEOUT,
                // Either the registry lacks this path, or a gateway lacks the registry.
                Ok((status @ (404 | 405 | 501), json))
                    if self.has_responded && json.as_ref().is_none_or(|json| json["error_code"].is_null()) =>
                {
                    if was_reachable && !must_exist {
                        return Ok((*status, json.clone().unwrap_or_default()));
                    }
                    let other = self.http.exchange("GET", "/subjects?limit=1", String::new(), None);
                    was_reachable = other.is_ok_and(|response| response.status == 200);
                    if started.elapsed() >= OUTAGE_TIMEOUT {
                        return Err(format!("{} keeps returning HTTP {status}: try again later", self.url));
                    }
                    StdDuration::MAX
                }
                Ok((401, _) | (_, None)) | Err(_) if self.has_responded => OUTAGE_TIMEOUT,
                Ok((404, _)) if must_exist => DOUBT_TIMEOUT,
                _ => StdDuration::ZERO,
            };
            if started.elapsed() >= timeout {
                let (status, json) = result.map_err(|why| explain_unreachable(&why))?;
                let json = json.ok_or_else(|| {
                    let hint = if is_passing(status) { "try again later" } else { "pass the URL of a schema registry" };
                    format!("{} returned HTTP {status} without JSON: {hint}", self.url)
                })?;
                self.has_responded = true;
                return Ok((status, json));
            }
            let pause = self.http.pause().max(RETRY_PAUSE);
            if started.elapsed() + pause > DOUBT_TIMEOUT * 2 && !std::mem::replace(&mut has_warned, true) {
                let why = result.map_or_else(|why| why, |(status, _)| format!("{} returned HTTP {status}", self.url));
                warn!("{why}; will retry");
            }
            std::thread::sleep(pause);
        }
    }

    /// Sends a request and returns the JSON body. A failure becomes the error "could not `action`".
    pub(crate) fn call(
        &mut self,
        action: &str,
        method: &'static str,
        path: &str,
        body: Option<&Json>,
    ) -> Result<Json, String> {
        successful(action, self.send((method, path), body, false)?)
    }

    /// Like [`Self::call`], for what is known to exist. A server that is behind the others may not have it yet.
    pub(crate) fn call_existing(
        &mut self,
        action: &str,
        request: (&'static str, &str),
        body: Option<&Json>,
    ) -> Result<Json, CommandError> {
        Ok(successful(action, self.send(request, body, true)?)?)
    }

    /// Returns the status and the body of a GET request that a registry need not support.
    pub(super) fn probe(&mut self, action: &str, path: &str) -> Result<(u16, Json), CommandError> {
        match self.send(("GET", path), None, false)? {
            (code, parsed) if code == 401 || is_passing(code) && !has_lost_topic(&parsed) => {
                Err(rejection(action, code, &parsed).into())
            }
            response => Ok(response),
        }
    }

    /// Adds the later pages to the first one of a list. A registry may limit them, and may ignore `offset`.
    pub(super) fn all_pages(&mut self, action: &str, path: &str, first: Json) -> Result<Vec<Json>, String> {
        let Json::Array(mut all) = first else { return Err(format!("could not {action}: the response is no list")) };
        let mut seen: BTreeSet<String> = all.iter().map(Json::to_string).collect();
        let separator = if path.contains('?') { '&' } else { '?' };
        while all.len() > 1 {
            let known = all.len();
            match self.send(("GET", &format!("{path}{separator}offset={known}")), None, false)? {
                (200..300, Json::Array(page)) => all.extend(page.into_iter().filter(|it| seen.insert(it.to_string()))),
                (400 | 404 | 422, _) => {}
                (code, parsed) => return Err(rejection(action, code, &parsed)),
            }
            if all.len() == known {
                break;
            }
        }
        Ok(all)
    }

    pub(crate) fn get(&mut self, action: &str, path: &str) -> Result<Json, String> {
        self.call(action, "GET", path, None)
    }

    /// Like [`Self::get`], but returns `None` if the resource does not exist.
    pub(crate) fn find(&mut self, action: &str, path: &str) -> Result<Option<Json>, String> {
        self.call_if_found(action, "GET", path, None)
    }

    /// Like [`Self::call`], but returns `None` if the resource does not exist.
    pub(crate) fn call_if_found(
        &mut self,
        action: &str,
        method: &'static str,
        path: &str,
        body: Option<&Json>,
    ) -> Result<Option<Json>, String> {
        match self.send((method, path), body, false)? {
            (200..300, parsed) => Ok(Some(parsed)),
            (404, _) => Ok(None),
            (code, parsed) => Err(rejection(action, code, &parsed)),
        }
    }

    /// Lists the subjects of all contexts.
    pub(super) fn subjects(&mut self, with_deleted: bool) -> Result<Vec<String>, CommandError> {
        let path = format!("/subjects?deleted={with_deleted}");
        let first = self.get("list the subjects", &path)?;
        let listed = self.all_pages("list the subjects", &path, first)?;
        Ok(serde_json::from_value(listed.into())
            .map_err(|_| format!("{} did not return a list of subjects", self.url))?)
    }

    /// Lists the versions of a subject, which need not exist.
    pub(crate) fn versions(&mut self, subject: &str, with_deleted: bool) -> Result<Vec<i64>, String> {
        let path = subject_path(subject, &format!("/versions?deleted={with_deleted}"));
        let action = format!("list the versions of {subject}");
        let Some(first) = self.find(&action, &path)? else { return Ok(Vec::new()) };
        Ok(self.all_pages(&action, &path, first)?.iter().filter_map(Json::as_i64).collect())
    }

    /// Reads a version, even if it has been soft-deleted.
    pub(crate) fn version(&mut self, subject: &str, version: i64) -> Result<Json, String> {
        let path = subject_path(subject, &format!("/versions/{version}?deleted=true"));
        successful(&format!("read version {version} of {subject}"), self.send(("GET", &path), None, true)?)
    }
}

/// Such a registry of tidelog fails for good where it would respond with 404.
fn has_lost_topic(error: &Json) -> bool {
    error["error_code"] == 50001 && error["message"].as_str().is_some_and(|it| it.contains("cannot use its topic"))
}

fn successful(action: &str, (code, parsed): (u16, Json)) -> Result<Json, String> {
    if (200..300).contains(&code) { Ok(parsed) } else { Err(rejection(action, code, &parsed)) }
}

fn rejection(action: &str, code: u16, response: &Json) -> String {
    let why = response["message"].as_str().map_or_else(|| format!("the registry returned HTTP {code}"), readable);
    let hint = match response["error_code"].as_u64() {
        _ if code == 401 => "; put USER:PASSWORD@ before the host in the URL",
        Some(40401) => "; list the subjects with `tidelog schema list`",
        Some(40405 | 40407) => "; run the command without --permanent first",
        _ => "",
    };
    format!("could not {action}: {}{hint}", why.trim_end_matches('.'))
}
