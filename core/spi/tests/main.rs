//! Tests of what connectors exchange, through the same doors as others use.

mod headers_and_numbers_as_kafka_has_them;
mod json_as_kafka_writes_it;
mod show;
mod unusual_json;
