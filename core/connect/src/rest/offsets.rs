//! The `/connectors/{name}/offsets` endpoint (KIP-875).

use serde_json::Value as Json;

use super::{Reply, bad, not_allowed};
use crate::api::{RestRequest, RestResponse};
use crate::connectors::{Connector, Connectors, TargetState};
use crate::id::Offset;
use crate::offset_admin::{OffsetRequest, not_stopped};
use crate::{SourceOffset, SourcePartition};

pub(super) fn handle(request: &RestRequest, name: &str, connectors: &Connectors) -> Result<Reply, RestResponse> {
    let missing = || RestResponse::error(404, format!("Connector {name} not found"));
    let connector = connectors.get(name).ok_or_else(missing)?;
    let is_sink = connector.is_sink();
    let kind = match request.method.as_str() {
        "GET" if is_sink => return Ok(Reply::Later(name.to_owned(), OffsetRequest::GetSink)),
        "GET" => return Ok(Reply::SourceOffsets(name.to_owned())),
        "PATCH" => parse_alter(connector, connectors, &request.body)?,
        "DELETE" if is_sink => OffsetRequest::SetSink(None),
        "DELETE" => OffsetRequest::SetSource(None),
        _ => return Err(not_allowed()),
    };
    if connector.target != TargetState::Stopped {
        return Err(not_stopped(name));
    }
    Ok(Reply::Later(name.to_owned(), kind))
}

/// Parses the body of a PATCH request: `{"offsets": [{"partition": {...}, "offset": {...} or null}, ...]}`.
fn parse_alter(connector: &Connector, connectors: &Connectors, body: &[u8]) -> Result<OffsetRequest, RestResponse> {
    let body: Json =
        serde_json::from_slice(body).map_err(|error| bad(format!("the request body is not a JSON object: {error}")))?;
    let entries = body.get("offsets").and_then(Json::as_array).filter(|entries| !entries.is_empty());
    let none = || bad("Partitions / offsets need to be provided for an alter offsets request".to_owned());
    let entries = entries.ok_or_else(none)?.iter().map(|entry| (&entry["partition"], &entry["offset"]));
    if connector.is_sink() {
        let partitions = entries.map(|(partition, offset)| sink(partition, offset)).collect::<Result<_, _>>();
        return partitions.map(|partitions| OffsetRequest::SetSink(Some(partitions))).map_err(bad);
    }
    let builtin = match &connector.config {
        Some(config) => config.builtin.clone(),
        None => connectors.config().read_connector(&connector.settings).map_err(bad)?.0.builtin,
    };
    let source = |(partition, offset): (&Json, &Json)| {
        let partition: SourcePartition = serde_json::from_value(partition.clone())
            .map_err(|_| "each source partition must be a JSON object".to_owned())?;
        let offset: Option<SourceOffset> = serde_json::from_value(offset.clone())
            .map_err(|_| "each source offset must be a JSON object, or null to reset it".to_owned())?;
        let offset = offset.map(|offset| builtin.validate_offset(&partition, &offset)).transpose()?;
        Ok((partition, offset))
    };
    let changes = entries.map(source).collect::<Result<_, _>>();
    changes.map(|changes| OffsetRequest::SetSource(Some(changes))).map_err(bad)
}

/// Parses one entry for a sink into a topic, a partition and an offset.
fn sink(partition: &Json, offset: &Json) -> Result<(String, i32, Option<Offset>), String> {
    if partition.is_null() {
        return Err("The partition for a sink connector offset cannot be null or missing".to_owned());
    }
    let (Some(topic), Some(number)) = (partition.get("kafka_topic"), partition.get("kafka_partition")) else {
        let keys = "'kafka_topic' and 'kafka_partition'";
        return Err(format!("The partition for a sink connector offset must contain the keys {keys}"));
    };
    let topic = topic.as_str().map_or_else(|| topic.to_string(), str::to_owned);
    let number = non_negative(number)
        .and_then(|number| i32::try_from(number).ok())
        .ok_or_else(|| invalid_number("partition", number))?;
    if offset.is_null() {
        return Ok((topic, number, None));
    }
    let Some(at) = offset.get("kafka_offset") else {
        let keys = "the key 'kafka_offset'";
        return Err(format!("The offset for a sink connector should either be null or contain {keys}"));
    };
    let at = non_negative(at).ok_or_else(|| invalid_number("offset", at))?;
    Ok((topic, number, Some(Offset(at))))
}

/// Parses a non-negative integer from a JSON number or string.
fn non_negative(value: &Json) -> Option<i64> {
    value.as_i64().or_else(|| value.as_str()?.parse().ok()).filter(|number| *number >= 0)
}

fn invalid_number(field: &str, value: &Json) -> String {
    let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    format!("invalid Kafka {field} {value:?}: must be a non-negative integer")
}
