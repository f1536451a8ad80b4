//! The `/admin/loggers` endpoints of the REST API (KIP-495, KIP-976). The log belongs to the process, so the host serves
//! them. The worker only passes a level on to the other workers of its cluster.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use serde_json::{Value as Json, json};
use tidelog_connect::{RestRequest, RestResponse};
use tidelog_service::info;
use tracing_subscriber::filter::LevelFilter;

use crate::clock::Clock;
use crate::log_levels::{LogLevels, Logger};

/// Handles a request, or returns `None` if the worker must handle it.
pub(super) fn handle(request: &RestRequest) -> Option<RestResponse> {
    let segments: Vec<&str> = request.path.split('/').filter(|segment| !segment.is_empty()).collect();
    let name = match segments[..] {
        ["admin", "loggers"] => None,
        ["admin", "loggers", name] => Some(percent_decode_str(name).decode_utf8_lossy()),
        _ => return None,
    };
    let Some(mut levels) = LogLevels::current() else {
        return Some(RestResponse::error(501, "the program that embeds this worker controls the log levels"));
    };
    Some(match (request.method.as_str(), name) {
        ("GET", None) => {
            let all: BTreeMap<_, _> = levels.all().iter().map(|(name, logger)| (name, describe(*logger))).collect();
            ok(json!(all))
        }
        ("GET", Some(name)) => match levels.get(&name) {
            Some(logger) => ok(describe(logger)),
            None => RestResponse::error(404, format!("Logger {name} not found.")),
        },
        ("PUT", Some(name)) => match level_of(request).and_then(|level| set_level(&mut levels, &name, &level)) {
            Ok(_) if request.query.split('&').any(|pair| pair.eq_ignore_ascii_case("scope=cluster")) => return None,
            Ok(response) | Err(response) => response,
        },
        _ => RestResponse::error(405, "HTTP 405 Method Not Allowed"),
    })
}

/// Sets a level that was requested for the whole cluster.
pub(super) fn set_cluster_level(name: &str, level: &str) {
    // The worker that received the request has reported any error.
    let _ = LogLevels::current().map(|mut levels| set_level(&mut levels, name, level));
}

fn level_of(request: &RestRequest) -> Result<String, RestResponse> {
    let body: Json = serde_json::from_slice(&request.body).unwrap_or_default();
    let missing = || RestResponse::error(400, r#"the request has no level: send a body such as {"level": "DEBUG"}"#);
    body["level"].as_str().map(str::to_owned).ok_or_else(missing)
}

fn set_level(levels: &mut LogLevels, name: &str, text: &str) -> Result<RestResponse, RestResponse> {
    let level = match text.to_uppercase().as_str() {
        "OFF" => LevelFilter::OFF,
        "FATAL" | "ERROR" => LevelFilter::ERROR,
        "WARN" => LevelFilter::WARN,
        "INFO" => LevelFilter::INFO,
        "DEBUG" => LevelFilter::DEBUG,
        "TRACE" | "ALL" => LevelFilter::TRACE,
        // Kafka's worker responds with 404 too.
        _ => {
            let why = format!("invalid log level '{text}': use OFF, ERROR, WARN, INFO, DEBUG or TRACE");
            return Err(RestResponse::error(404, why));
        }
    };
    let logger = Logger { level, last_modified: Some(Clock::start().now().wall.0) };
    let changed = levels.set(name, logger).map_err(|error| RestResponse::error(400, error.to_string()))?;
    info!("set the log level of {name} to {level}");
    Ok(ok(json!(changed)))
}

fn describe(logger: Logger) -> Json {
    json!({ "level": logger.level.to_string().to_uppercase(), "last_modified": logger.last_modified })
}

fn ok(body: Json) -> RestResponse {
    RestResponse { code: 200, location: None, body: Some(body) }
}
