//! Describes the requests of the REST API for the audit log. A body can hold secrets, so only names are taken from it.

use percent_encoding::percent_decode_str;
use serde_json::Value as Json;
use tidelog_connect::Settings;
use tidelog_service::caller::Action;

/// Returns the action of a request that changes a connector or a log level, and `None` for any other request.
pub fn change_of(method: &str, target: &str, body: &[u8]) -> Option<Action> {
    let path = target.split('?').next().unwrap_or_default();
    let segments = path.split('/').filter(|segment| !segment.is_empty());
    let segments: Vec<_> = segments.map(|segment| percent_decode_str(segment).decode_utf8_lossy()).collect();
    let segments: Vec<&str> = segments.iter().map(AsRef::as_ref).collect();
    let mut detail = format!("{method} {target}");
    let (operation, resource_type, resource) = match (method, &segments[..]) {
        ("POST", ["connectors"]) => {
            let settings = str::from_utf8(body).ok().and_then(|text| Settings::read(text).ok());
            ("Create", "Connector", settings.as_ref().and_then(|it| it.get("name")).unwrap_or_default().to_owned())
        }
        ("DELETE", ["connectors", name]) => ("Delete", "Connector", (*name).to_owned()),
        ("POST" | "PUT" | "PATCH" | "DELETE", ["connectors", name, ..]) => ("Alter", "Connector", (*name).to_owned()),
        ("PUT", ["admin", "loggers", name]) => {
            let body: Json = serde_json::from_slice(body).unwrap_or_default();
            detail = format!("{detail} level={}", body["level"].as_str().unwrap_or_default());
            ("Alter", "Logger", (*name).to_owned())
        }
        _ => return None,
    };
    Some(Action { api: "Connect", operation, resource_type, resource, detail })
}
