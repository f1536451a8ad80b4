//! Publishes records, and returns from `put` only when the server has acknowledged each of them.
//!
//! The session is always clean, because Kafka has the records that a new attempt must publish again.

use std::collections::BTreeMap;

use bytes::BytesMut;
use rumqttc::{Publish, QoS};
use tidelog_connectors_common::duplex::wait_before_retry;
use tidelog_connectors_common::settings::{errors, invalid};
use tidelog_connectors_common::status;
use tidelog_sdk::{Config, ConfigError, Descriptor, Error, Result, Sink, SinkRecord, Value};

use crate::connection::Connection;
use crate::incoming::Packet;
use crate::names::is_valid_string;
use crate::outgoing::{self, Ack};
use crate::reason::{Fault, Reason};
use crate::settings::{Session, SinkSettings, Version};

/// MQTT 3.1.1 cannot announce a Receive Maximum, and servers drop QoS 2 messages beyond theirs. Mosquitto's is 20.
const V3_IN_FLIGHT_MAX: u16 = 10;

pub(crate) struct MqttSink {
    settings: SinkSettings,
    connection: Connection,
    in_flight_max: usize,
    packet_bytes_max: usize,
}

/// Records by packet id, which is the position in the `put`, counted from 1.
type Numbered<'a> = BTreeMap<u16, &'a SinkRecord>;

impl Sink for MqttSink {
    const RAW_JSON: bool = true;
    const PUT_RECORDS_MAX: usize = 500;

    fn descriptor() -> Descriptor {
        SinkSettings::describe(Descriptor::sink("io.confluent.connect.mqtt.MqttSinkConnector"))
    }

    fn validate(config: &Config) -> Vec<ConfigError> {
        errors(SinkSettings::parse(config))
    }

    fn open(config: &Config) -> Result<Self> {
        let settings = SinkSettings::parse(config).map_err(invalid)?;
        let session = Session { is_clean: true, expiry_seconds: 0, receive_maximum: u16::MAX };
        let connection = Connection::open(&settings.server, &session)?;
        let server = connection.duplex.server();
        if let Some(max) = connection.property(|it| it.max_qos).filter(|max| *max < settings.server.qos as u8) {
            return Err(Error::config(format!("{server} supports at most QoS {max}: lower mqtt.qos")));
        }
        if settings.retains && connection.property(|it| it.retain_available) == Some(0) {
            return Err(Error::config(format!("{server} does not retain messages: set mqtt.retained.enabled=false")));
        }
        let unannounced = if connection.version == Version::V3 { V3_IN_FLIGHT_MAX } else { u16::MAX };
        let in_flight_max = connection.property(|it| it.receive_max).unwrap_or(unannounced).max(1).into();
        let announced = connection.property(|it| it.max_packet_size).unwrap_or(u32::MAX);
        let packet_bytes_max = settings.packet_bytes_max.min(announced as usize);
        Ok(Self { settings, connection, in_flight_max, packet_bytes_max })
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        let mut remaining: Numbered<'_> = (1..).zip(records).collect();
        let mut attempt = 0;
        while let Some(reason) = self.publish(&mut remaining)? {
            wait_before_retry(&format!("{} refuses messages: {reason}", self.connection.duplex.server()), attempt);
            attempt += 1;
        }
        if attempt > 0 {
            // Only the warnings remain in the status.
            status::restart_call_timeout();
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }

    fn close(&mut self) -> Result<()> {
        self.connection.close();
        Ok(())
    }
}

impl MqttSink {
    /// Publishes and removes all records, unless the server refuses one for a temporary reason, which it returns.
    fn publish(&self, remaining: &mut Numbered<'_>) -> Result<Option<Reason>> {
        let (duplex, timeout) = (&self.connection.duplex, self.settings.server.timeout);
        let (mut in_flight, mut refusal) = (Numbered::new(), None);
        loop {
            if refusal.is_none() {
                self.fill_window(remaining, &mut in_flight);
            }
            if in_flight.is_empty() {
                // QoS 0 has no acknowledgements that would limit the queue of writes.
                return duplex.wait_until_written(timeout).map(|()| refusal);
            }
            let response = duplex.response(timeout)?;
            if !self.settings.retains
                && matches!(
                    response,
                    Packet::PubRec(_, Reason::NO_SUBSCRIBERS) | Packet::Completed(_, Reason::NO_SUBSCRIBERS)
                )
            {
                status::report(format!("{} has dropped messages, because they had no subscriber", duplex.server()));
            }
            let (id, reason) = match response {
                Packet::PubRec(id, reason) if reason.is_success() => {
                    duplex.send(Ack::Release.encode(id));
                    continue;
                }
                Packet::PubRec(id, reason) | Packet::Completed(id, reason) => (id, reason),
                _ => return Err(self.connection.unexpected()),
            };
            let record = in_flight.remove(&id).ok_or_else(|| self.connection.unexpected())?;
            if !reason.is_success() {
                let error = reason.error(format!("{} refused a message for {:?}", duplex.server(), self.topic(record)));
                match reason.fault() {
                    Fault::Message => record.reject(error),
                    Fault::Config => return Err(error),
                    Fault::Server => {
                        remaining.insert(id, record);
                        refusal = Some(reason);
                    }
                }
            }
        }
    }

    fn fill_window<'a>(&self, remaining: &mut Numbered<'a>, in_flight: &mut Numbered<'a>) {
        let mut bytes = Vec::new();
        while in_flight.len() < self.in_flight_max
            && let Some((id, record)) = remaining.pop_first()
        {
            match self.encode(id, record) {
                Ok(packet) => {
                    bytes.extend_from_slice(&packet);
                    if self.settings.server.qos != QoS::AtMostOnce {
                        in_flight.insert(id, record);
                    }
                }
                Err(reason) => record.reject(reason),
            }
        }
        self.connection.duplex.send(bytes);
    }

    fn topic(&self, record: &SinkRecord) -> String {
        self.settings.topic.replace("${topic}", &record.topic)
    }

    /// Fails if the record can never be published.
    fn encode(&self, pkid: u16, record: &SinkRecord) -> Result<BytesMut> {
        let topic = self.topic(record);
        // Topics that start with `$` control the server, so only the config may choose them.
        if !is_valid_string(&topic) || !rumqttc::valid_topic(&topic) || record.topic.starts_with('$') {
            return Err(Error::data(format!("{topic:?} is not a valid MQTT topic name")));
        }
        let payload = if record.value == Value::Null { Vec::new() } else { record.value.to_bytes().into_owned() };
        let publish = Publish::new(topic, self.settings.server.qos, payload);
        let packet =
            outgoing::publish(self.connection.version, Publish { pkid, retain: self.settings.retains, ..publish })?;
        let (size, limit) = (packet.len(), self.packet_bytes_max);
        if size > limit {
            return Err(Error::data(format!(
                "the message is too large: it has {size} bytes, and the limit is {limit}"
            )));
        }
        Ok(packet)
    }
}
