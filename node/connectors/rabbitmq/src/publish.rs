//! Converts a record to the frames of a `basic.publish`.

use std::borrow::Cow;

use amq_protocol::frame::{AMQPContentHeader, AMQPFrame};
use amq_protocol::protocol::{AMQPClass, basic};
use amq_protocol::types::{AMQPValue, FieldTable, ShortString};
use tidelog_sdk::{Error, Result, SinkRecord, Value};

use crate::frames::{self, CHANNEL};
use crate::settings::{NAME_BYTES_MAX, SinkSettings};

const BASIC_CLASS: u16 = 60;
/// The type, channel, length and end marker of a frame.
const FRAME_OVERHEAD: usize = 8;

/// Where a message is published.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Route {
    pub(crate) exchange: ShortString,
    pub(crate) routing_key: ShortString,
}

/// The sizes that the server accepts.
pub(crate) struct Limits {
    pub(crate) frame_bytes: usize,
    pub(crate) body_bytes: usize,
}

/// Fails with a config error for a topic without a route, because no record of that topic is at fault.
pub(crate) fn route(topic: &str, settings: &SinkSettings) -> Result<Route> {
    let (exchange, routing_key) = match (settings.queues.get(topic), &settings.routing_key) {
        (Some(queue), _) => ("", queue.clone()),
        (None, Some(template)) => (settings.exchange.as_str(), template.replace("${topic}", topic)),
        (None, None) => {
            let hint = "add it to rabbitmq.topic.queue.map, or set rabbitmq.routing.key";
            return Err(Error::config(format!("topic {topic:?} has no route: {hint}")));
        }
    };
    Ok(Route { exchange: exchange.into(), routing_key: routing_key.into() })
}

/// Fails if the record can never be published.
pub(crate) fn encode(record: &SinkRecord, route: &Route, settings: &SinkSettings, limits: &Limits) -> Result<Vec<u8>> {
    let body = if record.value == Value::Null { Cow::default() } else { record.value.to_bytes() };
    check_size("the value", body.len(), limits.body_bytes)?;
    let routing_key = short_string("the routing key", route.routing_key.as_str())?;
    let publish = basic::Publish { exchange: route.exchange.clone(), routing_key, mandatory: true, immediate: false };
    let mut bytes = frames::encode_method(AMQPClass::Basic(basic::AMQPMethod::Publish(publish)))?;
    let (start, properties) = (bytes.len(), properties(record, settings)?);
    let header = AMQPContentHeader { class_id: BASIC_CLASS, body_size: body.len() as u64, properties };
    bytes = frames::append(bytes, &AMQPFrame::Header(CHANNEL, header))?;
    check_size("the frame with the headers", bytes.len() - start, limits.frame_bytes)?;
    body.chunks(limits.frame_bytes - FRAME_OVERHEAD)
        .try_fold(bytes, |bytes, chunk| frames::append(bytes, &AMQPFrame::Body(CHANNEL, chunk.to_vec())))
}

fn properties(record: &SinkRecord, settings: &SinkSettings) -> Result<basic::AMQPProperties> {
    let mut properties = basic::AMQPProperties::default().with_delivery_mode(settings.delivery_mode);
    if settings.forwards_key && record.key != Value::Null {
        let key = record.key.to_bytes();
        let key = str::from_utf8(&key).map_err(|_| Error::data("the key is not UTF-8, as a correlation id must be"))?;
        properties = properties.with_correlation_id(short_string("the key", key)?);
    }
    let mut headers = FieldTable::default();
    for (name, value) in record.headers.iter().filter(|_| settings.forwards_headers) {
        if name == "CC" || name == "BCC" {
            return Err(Error::data(format!("RabbitMQ reserves the header {name} for routing: rename or drop it")));
        }
        let value = value.clone().map_or(AMQPValue::Void, |bytes| AMQPValue::LongString(bytes.into()));
        headers.insert(short_string("the name of a header", name)?, value);
    }
    if settings.forwards_metadata {
        headers.insert("KAFKA_TOPIC".into(), AMQPValue::LongString((&*record.topic).into()));
        headers.insert("KAFKA_PARTITION".into(), AMQPValue::LongInt(record.partition));
        headers.insert("KAFKA_OFFSET".into(), AMQPValue::LongLongInt(record.offset));
    }
    Ok(if headers.inner().is_empty() { properties } else { properties.with_headers(headers) })
}

/// The codec does not check this length.
fn short_string(part: &str, text: &str) -> Result<ShortString> {
    check_size(part, text.len(), NAME_BYTES_MAX).map(|()| text.into())
}

fn check_size(part: &str, size: usize, limit: usize) -> Result<()> {
    if size > limit {
        return Err(Error::data(format!("{part} has {size} bytes, and RabbitMQ accepts at most {limit}")));
    }
    Ok(())
}
