//! A blocking client for the REST API of a Connect worker.

use std::time::Instant;

use serde_json::Value as Json;
use tidelog_config::Secret;
use tidelog_protocol::time::Duration;
use tidelog_rest::{HttpClient as _, Request, encoded};

use crate::client::PropertySource;
use tidelog_service::web::{UreqClient, json_endpoint};

/// The address of a worker with the default `listeners`.
pub(crate) use crate::client::{CONNECT_URL as DEFAULT_URL, parse_url as url};

const REBALANCE_PAUSE: std::time::Duration = std::time::Duration::from_millis(200);
/// Longer than the 90 seconds after which a worker times out a request itself.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(100);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the path of a connector resource, with the name percent-encoded.
pub(super) fn connector_path(connector: &str, suffix: &str) -> String {
    format!("/connectors/{}{suffix}", encoded(connector))
}

pub(crate) struct RestClient {
    url: String,
    headers: Vec<(String, Secret)>,
    http: UreqClient,
    rebalance_timeout: std::time::Duration,
}

impl RestClient {
    pub(crate) fn new(url: &str, properties: &PropertySource) -> Result<Self, String> {
        let tls = properties.load_rest_tls(url)?;
        let (url, headers) = json_endpoint(url);
        let http = UreqClient::with_optional_tls(tls, CONNECT_TIMEOUT, RESPONSE_TIMEOUT);
        Ok(Self { url, headers, http, rebalance_timeout: std::time::Duration::ZERO })
    }

    /// Repeats requests that a worker rejects because of a rebalance, each for up to `timeout`.
    pub(crate) fn retrying_rebalances(self, timeout: std::time::Duration) -> Self {
        Self { rebalance_timeout: timeout, ..self }
    }

    /// Sends a request and returns the status code and the JSON body.
    pub(super) fn send(
        &mut self,
        method: &'static str,
        path: &str,
        body: Option<&Json>,
    ) -> Result<(u16, Json), String> {
        let started = Instant::now();
        loop {
            let (code, response) = self.send_once(method, path, body)?;
            if !is_rebalancing(code, &response) || started.elapsed() >= self.rebalance_timeout {
                return Ok((code, response));
            }
            std::thread::sleep(REBALANCE_PAUSE);
        }
    }

    fn send_once(&mut self, method: &'static str, path: &str, body: Option<&Json>) -> Result<(u16, Json), String> {
        let url = format!("{}{path}", self.url);
        let headers = self.headers.clone();
        let body = body.map(Json::to_string).unwrap_or_default().into();
        let response = self.http.ask(&Request { method, url, headers, body }).map_err(|why| {
            let cause = why.to_lowercase();
            if cause.contains("certificate") {
                format!("{why}; --command-config takes ssl.truststore.location and ssl.keystore.location")
            } else if cause.contains("refused") {
                format!("{why}: start a worker with `tidelog connect standalone`, or pass its address with --url")
            } else {
                format!("{why}: check that --url has the scheme, host and port of the worker's `listeners`")
            }
        })?;
        let parsed = if response.body.is_empty() { Ok(Json::Null) } else { serde_json::from_slice(&response.body) };
        let hint = match path.contains("%2F") {
            true => "Apache Kafka's workers do not accept a slash in a connector name, so choose another name",
            false => "pass the address of a worker with --url",
        };
        let not_a_worker =
            |_| format!("{} returned HTTP {} with a body that is not JSON: {hint}", self.url, response.code);
        let parsed = parsed.map_err(not_a_worker)?;
        Ok((response.code, parsed))
    }

    /// Sends a request and returns the JSON body. A status of 400 or above becomes the error "could not `action`".
    pub(crate) fn call(
        &mut self,
        action: &str,
        method: &'static str,
        path: &str,
        body: Option<&Json>,
    ) -> Result<Json, String> {
        let (code, parsed) = self.send(method, path, body)?;
        if code < 400 { Ok(parsed) } else { Err(rejection(action, path, code, &parsed)) }
    }

    /// Reads a resource like [`Self::call`], but returns `None` if it does not exist.
    pub(super) fn find(&mut self, action: &str, path: &str) -> Result<Option<Json>, String> {
        match self.send("GET", path, None)? {
            (404, _) => Ok(None),
            (..400, parsed) => Ok(Some(parsed)),
            (code, parsed) => Err(rejection(action, path, code, &parsed)),
        }
    }
}

/// Formats an error response for the user.
fn rejection(action: &str, path: &str, code: u16, response: &Json) -> String {
    let why = response["message"].as_str().map_or_else(|| format!("the worker returned HTTP {code}"), str::to_owned);
    let hint = match code {
        401 => "; pass credentials with --url http://USER:PASSWORD@HOST:PORT",
        404 if path.starts_with("/connectors/") => "; list the connectors with `tidelog connector list`",
        409 if !why.contains("already exists") => "; another change is in progress, so try again",
        _ => "",
    };
    format!("could not {action}: {}{hint}", why.trim_end_matches('.'))
}

/// Whether one of Kafka's distributed workers has rejected a request only because its group is changing.
fn is_rebalancing(code: u16, response: &Json) -> bool {
    let message = response["message"].as_str().unwrap_or_default();
    match code {
        409 => message.starts_with("Cannot complete request"),
        500 => message.contains("a rebalance is expected"),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connector_name_is_percent_encoded_as_one_path_segment() {
        assert_eq!(connector_path("a/b c%", "/stop"), "/connectors/a%2Fb%20c%25/stop");
        assert_eq!(connector_path("ä-1.x_~", ""), "/connectors/%C3%A4-1.x_~");
    }
}
