//! Writes the response to a produce request.

use std::fmt::Write as _;

use serde_json::{Value as Json, json};
use tidelog_client::call::Produced;
use tidelog_rest::service::Response;

use super::batch::{Data, Draft};
use crate::format::Format;
use crate::response::{Error, V2_TYPE, code};
use crate::schemas::Resolved;

/// The offset of a retried record whose position the broker no longer knows.
const UNKNOWN_OFFSET: i64 = -1;

pub(super) type Results<'a> = [Result<(&'a Draft, &'a Produced), &'a Error>];

/// Unlike in Confluent's proxy, the status is that of the first failure.
pub(super) fn v2(results: &Results<'_>, key_schema_id: Option<i32>, value_schema_id: Option<i32>) -> Response {
    let mut body = String::with_capacity(64 * (results.len() + 1));
    body.push_str("{\"offsets\":[");
    for (index, result) in results.iter().enumerate() {
        body.push_str(if index == 0 { "{" } else { ",{" });
        let _ = match result {
            Ok((_, Produced { partition, offset, .. })) => {
                let offset = offset.map_or(UNKNOWN_OFFSET, |offset| offset.0);
                write!(body, "\"partition\":{partition},\"offset\":{offset},\"error_code\":null,\"error\":null}}")
            }
            Err(Error { code, message }) => {
                let is_kept = matches!(*code, code::UNAUTHENTICATED | code::UNAUTHORIZED | code::RETRIABLE);
                let code = if is_kept { *code } else { code::FAILED };
                write!(body, "\"partition\":null,\"offset\":null,\"error_code\":{code},\"error\":{}}}", json!(message))
            }
        };
    }
    let _ = write!(body, "],\"key_schema_id\":{},\"value_schema_id\":{}", json!(key_schema_id), json!(value_schema_id));
    let failure = results.iter().find_map(|result| result.err());
    if let Some(Error { code, message }) = failure {
        let count = results.iter().filter(|result| result.is_err()).count();
        let message = format!("{count} of {} records failed: {message}", results.len());
        let _ = write!(body, ",\"error_code\":{code},\"message\":{}", json!(message));
    }
    body.push('}');
    Response { status: failure.map_or(200, Error::status), content_type: V2_TYPE, body }
}

/// Writes a line for each record. The status is 200, because a stream has sent it before the results are known.
pub(super) fn v3(
    results: &Results<'_>,
    cluster_id: &str,
    topic: &str,
    schemas: &[Result<Resolved, Error>],
) -> Response {
    let names = format!("\"cluster_id\":{},\"topic_name\":{}", json!(cluster_id), json!(topic));
    let mut body = String::new();
    for result in results {
        match result {
            Ok((draft, Produced { partition, offset, timestamp, .. })) => {
                let offset = offset.map_or(UNKNOWN_OFFSET, |offset| offset.0);
                let _ = write!(body, "{{\"error_code\":200,{names},\"partition_id\":{partition},\"offset\":{offset}");
                if let Ok(time) = jiff::Timestamp::from_millisecond(timestamp.0) {
                    let _ = write!(body, ",\"timestamp\":\"{time:.3}\"");
                }
                for (name, data) in [("key", &draft.key), ("value", &draft.value)] {
                    data.iter().for_each(|data| write_data(name, data, schemas, &mut body));
                }
                body.push('}');
            }
            Err(error) => {
                let is_bad_request = matches!(error.code, code::INVALID | code::SCHEMA_MISMATCH);
                let error = if is_bad_request { &Error::new(code::BAD_REQUEST, &error.message) } else { *error };
                let _ = write!(body, "{}", error.to_json());
            }
        }
        body.push_str("\r\n");
    }
    Response::new(200, body)
}

fn write_data(name: &str, data: &Data, schemas: &[Result<Resolved, Error>], body: &mut String) {
    let schema = data.schema.and_then(|index| schemas[index].as_ref().ok());
    let format = schema.map(|it| Format::Schema(it.registered.schema.schema_type())).or(data.format);
    let _ = write!(body, ",\"{name}\":{{\"type\":\"{}\"", format.map_or("", Format::name));
    if let Some(schema) = schema {
        let subject = Json::from(schema.subject.as_str());
        let version = json!(schema.version);
        let _ =
            write!(body, ",\"subject\":{subject},\"schema_id\":{},\"schema_version\":{version}", json!(schema.id()));
    }
    let _ = write!(body, ",\"size\":{}}}", data.bytes.as_ref().map_or(0, |bytes| bytes.len()));
}
