//! Subscribes to topic filters, and acknowledges each message only after its record is in Kafka.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use rumqttc::QoS;
use tidelog_connectors_common::schema;
use tidelog_connectors_common::settings::{errors, invalid};
use tidelog_sdk::{Batch, Config, ConfigError, Descriptor, Json, Offsets, Record, Result, Source, json};

use crate::connection::Connection;
use crate::incoming::{Message, Packet};
use crate::outgoing::Ack;
use crate::settings::{SourceSettings, first_task_id};
use crate::subscriptions::Subscriptions;

pub(crate) struct MqttSource {
    settings: SourceSettings,
    connection: Connection,
    subscriptions: Subscriptions,
    /// The source partition under which the filters are stored.
    partition: Json,
    stored: Option<Json>,
    /// Whether the offset and the status must be brought up to date.
    is_report_due: bool,
    /// The loss of the session, which stays in the status.
    warning: Option<String>,
    last_received: Instant,
    /// The record number and the acknowledgement of each message. MQTT requires them in the order of arrival.
    unacknowledged: VecDeque<(u64, [u8; 4])>,
}

impl Source for MqttSource {
    fn descriptor() -> Descriptor {
        SourceSettings::describe(Descriptor::source("io.confluent.connect.mqtt.MqttSourceConnector"))
    }

    fn validate(config: &Config) -> Vec<ConfigError> {
        errors(SourceSettings::parse(config))
    }

    fn open(config: &Config, offsets: &Offsets) -> Result<Self> {
        let settings = SourceSettings::parse(config).map_err(invalid)?;
        let connection = Connection::open(&settings.server, &settings.session)?;
        let partition = json!({"client.id": settings.server.client_id});
        let stored = offsets.get(&partition);
        let warning = session_warning(&settings, &connection, offsets, stored.is_some());
        warning.iter().for_each(tidelog_sdk::warn);
        let subscriptions = Subscriptions::new(&settings.filters, settings.server.qos, config.task().index, stored);
        connection.duplex.send(subscriptions.requests(connection.version)?);
        let (last_received, unacknowledged) = (Instant::now(), VecDeque::new());
        Ok(Self {
            settings,
            connection,
            subscriptions,
            partition,
            stored: stored.cloned(),
            is_report_due: true,
            warning,
            last_received,
            unacknowledged,
        })
    }

    fn poll(&mut self, batch: &mut Batch) -> Result<()> {
        self.report_subscriptions(batch)?;
        while !batch.is_full()
            && let Some(packet) = self.connection.duplex.receive(Duration::ZERO)?
        {
            self.last_received = Instant::now();
            match packet {
                Packet::Publish(message) => self.push(&message, batch)?,
                // The PUBREC may have come from an earlier process, so any id is valid.
                Packet::PubRel(id) => self.connection.duplex.send(Ack::Complete.encode(id)),
                // These may follow the session's backlog, so `open` cannot wait for them.
                Packet::SubAck(id, reason) | Packet::UnsubAck(id, reason) => {
                    let server = self.connection.duplex.server();
                    self.subscriptions.on_response(id, reason).map_err(|error| error.context(server))?;
                    self.is_report_due = !self.subscriptions.is_waiting();
                    self.report_subscriptions(batch)?;
                }
                _ => return Err(self.connection.unexpected()),
            }
        }
        if self.subscriptions.is_waiting() && self.last_received.elapsed() > self.settings.server.timeout {
            return Err(self.connection.duplex.outage("the server has not acknowledged a subscription"));
        }
        Ok(())
    }

    fn committed(&mut self, through: u64) -> Result<()> {
        let count = self.unacknowledged.partition_point(|(number, _)| *number < through);
        self.connection.duplex.send(Vec::from_iter(self.unacknowledged.drain(..count).flat_map(|(_, ack)| ack)));
        Ok(())
    }

    fn close(&mut self) -> Result<()> {
        self.connection.close();
        Ok(())
    }
}

/// Returns a warning if messages have been queued for a session that this connection does not continue.
fn session_warning(
    settings: &SourceSettings,
    connection: &Connection,
    offsets: &Offsets,
    is_known_id: bool,
) -> Option<String> {
    if connection.has_session || settings.session.is_clean {
        return None;
    }
    let server = connection.duplex.server();
    let id = &settings.server.client_id;
    if is_known_id {
        return Some(format!("{server} no longer has the session of {id:?}: its queued messages are lost"));
    }
    let mut earlier = offsets.iter().filter_map(|(partition, _)| partition["client.id"].as_str());
    let other = earlier.find(|other| first_task_id(other) != first_task_id(id))?;
    Some(format!("the client id has changed from {other:?} to {id:?}: messages queued for the old id are not read"))
}

impl MqttSource {
    fn report_subscriptions(&mut self, batch: &mut Batch) -> Result<()> {
        if std::mem::take(&mut self.is_report_due) {
            let offset = self.subscriptions.offset();
            // An offset delays all later acknowledgements until the worker's next flush.
            if self.stored.as_ref() != Some(&offset) {
                batch.push_offset(&self.partition, offset.clone())?;
                self.stored = Some(offset);
            }
            if !self.subscriptions.is_waiting() {
                let warning = self.warning.as_ref().map(|text| format!("; warning: {text}")).unwrap_or_default();
                tidelog_sdk::progress(self.subscriptions.status() + &warning);
            }
        }
        Ok(())
    }

    fn push(&mut self, message: &Message, batch: &mut Batch) -> Result<()> {
        let publish = &message.publish;
        let number = match publish.retain && self.settings.skips_retained {
            true => batch.push_offset(&json!({}), json!({}))?,
            false => push_record(&self.settings.topic, message, batch)?,
        };
        match publish.qos {
            QoS::AtMostOnce => {}
            QoS::AtLeastOnce => self.unacknowledged.push_back((number, Ack::Acknowledge.encode(publish.pkid))),
            QoS::ExactlyOnce => self.unacknowledged.push_back((number, Ack::Received.encode(publish.pkid))),
        }
        Ok(())
    }
}

fn push_record(topic: &str, Message { publish, properties, problem }: &Message, batch: &mut Batch) -> Result<u64> {
    let user_properties: Vec<_> =
        properties.user_properties.iter().map(|(name, value)| (format!("mqtt.user.{name}"), value)).collect();
    let optional = [
        ("mqtt.content.type", properties.content_type.as_deref().map(str::as_bytes)),
        ("mqtt.response.topic", properties.response_topic.as_deref().map(str::as_bytes)),
        ("mqtt.correlation.data", properties.correlation_data.as_deref()),
    ];
    let mut record = Record::new(topic, &publish.payload[..])
        .value_schema(schema::bytes())
        .key(publish.topic.as_str())
        .offset(json!({}))
        .header("mqtt.message.id", publish.pkid.to_string())
        .header("mqtt.qos", (publish.qos as u8).to_string())
        .header("mqtt.retained", publish.retain.to_string())
        .header("mqtt.duplicate", publish.dup.to_string());
    for (name, value) in optional.into_iter().filter_map(|(name, value)| Some((name, value?))) {
        record = record.header(name, value);
    }
    for (name, value) in &user_properties {
        record = record.header(name, value.as_str());
    }
    let describe = || format!("a message of MQTT topic {:?}", publish.topic);
    if let Some(problem) = problem {
        record = record.rejected(format!("{} {problem}", describe()));
    }
    batch.push_or_reject(record, describe)
}
