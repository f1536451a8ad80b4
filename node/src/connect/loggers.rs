//! The `/admin/loggers` endpoints of the REST API (KIP-495, KIP-976). The log belongs to the process, so the host serves
//! them without the worker.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use serde_json::{Value as Json, json};
use tidelog_core::connect::{RestRequest, RestResponse};
use tracing::info;
use tracing_subscriber::filter::LevelFilter;

use crate::clock::Clock;
use crate::log_levels::{LogLevels, Logger};

/// Handles a request, or returns `None` if it is for another path.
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
        ("PUT", Some(name)) => set_level(&mut levels, &name, request).unwrap_or_else(|error| error),
        _ => RestResponse::error(405, "HTTP 405 Method Not Allowed"),
    })
}

fn set_level(levels: &mut LogLevels, name: &str, request: &RestRequest) -> Result<RestResponse, RestResponse> {
    let body: Json = serde_json::from_slice(&request.body).unwrap_or_default();
    let missing = || RestResponse::error(400, r#"the request has no level: send a body such as {"level": "DEBUG"}"#);
    let text = body["level"].as_str().ok_or_else(missing)?;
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
    let is_cluster_wide = request.query.split('&').any(|pair| pair.eq_ignore_ascii_case("scope=cluster"));
    Ok(if is_cluster_wide { RestResponse { code: 204, location: None, body: None } } else { ok(json!(changed)) })
}

fn describe(logger: Logger) -> Json {
    json!({ "level": logger.level.to_string().to_uppercase(), "last_modified": logger.last_modified })
}

fn ok(body: Json) -> RestResponse {
    RestResponse { code: 200, location: None, body: Some(body) }
}
