//! A blocking client for the REST API of a schema registry.

use serde_json::Value as Json;
use tidelog_core::time::Duration;
use tidelog_schemas::client::encoded;
use tidelog_service::registry_client::RegistryHttp;

use crate::client::PropertySource;
use crate::error::CommandError;

const DEFAULT_URL: &str = "http://127.0.0.1:8081";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(100);

/// Selects the registry and the login for a command whose `--schema-registry` may be missing or without a value.
pub(super) fn connect(given: Option<&str>, source: &PropertySource, timeout: Duration) -> Result<RegistryHttp, String> {
    let from_environment = std::env::var("TIDELOG_SCHEMA_REGISTRY_URL").ok().filter(|url| !url.is_empty());
    let named = given.or(from_environment.as_deref());
    let properties = source.read_for_registry(named)?;
    let url = named.or(properties.get("schema.registry.url")).unwrap_or(DEFAULT_URL);
    RegistryHttp::new(url, &properties, timeout).map_err(|error| error.to_string())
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
pub(crate) fn reasons(result: &Json) -> Vec<&str> {
    let messages = result["messages"].as_array().into_iter().flatten().filter_map(Json::as_str);
    messages.filter(|message| !message.starts_with("{oldSchema:")).collect()
}

pub(crate) fn subject_path(subject: &str, suffix: &str) -> String {
    format!("/subjects/{}{suffix}", encoded(subject))
}

pub(crate) struct RegistryClient {
    /// Without credentials.
    pub(super) url: String,
    http: RegistryHttp,
}

impl RegistryClient {
    pub(crate) fn new(url: Option<&str>, source: &PropertySource) -> Result<Self, String> {
        let http = connect(url, source, RESPONSE_TIMEOUT)?;
        Ok(Self { url: http.urls(), http })
    }

    fn send(&mut self, method: &'static str, path: &str, body: Option<&Json>) -> Result<(u16, Json), String> {
        let body = body.map(Json::to_string).unwrap_or_default();
        let response = self.http.exchange(method, path, body, None).map_err(|why| explain_unreachable(&why))?;
        let parsed = serde_json::from_slice(&response.body).map_err(|_| {
            format!("{} returned HTTP {} without JSON: pass the URL of a schema registry", self.url, response.status)
        })?;
        Ok((response.status, parsed))
    }

    /// Sends a request and returns the JSON body. A failure becomes the error "could not `action`".
    pub(crate) fn call(
        &mut self,
        action: &str,
        method: &'static str,
        path: &str,
        body: Option<&Json>,
    ) -> Result<Json, String> {
        match self.send(method, path, body)? {
            (200..300, parsed) => Ok(parsed),
            (code, parsed) => Err(rejection(action, code, &parsed)),
        }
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
        match self.send(method, path, body)? {
            (200..300, parsed) => Ok(Some(parsed)),
            (404, _) => Ok(None),
            (code, parsed) => Err(rejection(action, code, &parsed)),
        }
    }

    /// Lists the subjects of all contexts.
    pub(super) fn subjects(&mut self, with_deleted: bool) -> Result<Vec<String>, CommandError> {
        let listed = self.get("list the subjects", &format!("/subjects?deleted={with_deleted}"))?;
        Ok(serde_json::from_value(listed).map_err(|_| format!("{} did not return a list of subjects", self.url))?)
    }

    /// Lists the versions of a subject, which need not exist.
    pub(crate) fn versions(&mut self, subject: &str, with_deleted: bool) -> Result<Vec<i64>, String> {
        let path = subject_path(subject, &format!("/versions?deleted={with_deleted}"));
        let listed = self.find(&format!("list the versions of {subject}"), &path)?.unwrap_or_default();
        Ok(listed.as_array().into_iter().flatten().filter_map(Json::as_i64).collect())
    }

    /// Reads a version, even if it has been soft-deleted.
    pub(crate) fn version(&mut self, subject: &str, version: i64) -> Result<Json, String> {
        let path = subject_path(subject, &format!("/versions/{version}?deleted=true"));
        self.get(&format!("read version {version} of {subject}"), &path)
    }
}

fn rejection(action: &str, code: u16, response: &Json) -> String {
    let why = response["message"].as_str().map_or_else(|| format!("the registry returned HTTP {code}"), str::to_owned);
    // A refusal may quote the whole old schema.
    let why = why.split_once(", {oldSchema:").map_or_else(|| why.clone(), |(reasons, _)| format!("{reasons}]"));
    let hint = match response["error_code"].as_u64() {
        _ if code == 401 => "; put USER:PASSWORD@ before the host in the URL",
        Some(40401) => "; list the subjects with `tidelog schema list`",
        Some(40405 | 40407) => "; run the command without --permanent first",
        _ => "",
    };
    format!("could not {action}: {}{hint}", why.trim_end_matches('.'))
}
