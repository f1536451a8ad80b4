//! Subscribes to topic filters, and acknowledges each message only after its record is in Kafka.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use rumqttc::QoS;
use tidelog_connectors_common::settings::{errors, invalid};
use tidelog_connectors_common::{schema, status};
use tidelog_sdk::{Batch, Config, ConfigError, Descriptor, Error, Json, Offsets, Record, Result, Source, json};

use crate::connection::Connection;
use crate::incoming::{Message, Packet};
use crate::names::unshared;
use crate::outgoing::Ack;
use crate::settings::{SourceSettings, Version, split_client_id};
use crate::subscriptions::{Sharing, Subscriptions};

pub(crate) struct MqttSource {
    settings: SourceSettings,
    connection: Connection,
    subscriptions: Subscriptions,
    /// The source partition under which the filters are stored.
    partition: Json,
    stored: Option<Json>,
    /// Whether the task must fail because of a lost session. The offset keeps this, since the next attempt has one.
    has_lost_session: bool,
    /// Whether the offset and the status must be brought up to date.
    is_report_due: bool,
    /// Whether a message has arrived without the configured guarantee.
    has_had_qos_0: bool,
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
        let sharing = check_server(&settings, &connection)?;
        let has_lost_session = must_keep_session(&settings)
            && stored.is_some_and(|offset| !connection.has_session || offset["session.lost"] == true);
        if !has_lost_session {
            session_warning(&settings, &connection, offsets, stored.is_some()).into_iter().for_each(status::report);
        }
        if sharing != Sharing::Unsupported && !settings.session.is_clean {
            report_removed_tasks(&settings, offsets, config.task().count);
        }
        let subscriptions =
            Subscriptions::new(&settings.filters, settings.server.qos, config.task().index, stored, sharing);
        connection.duplex.send(subscriptions.requests(connection.version)?);
        let (last_received, unacknowledged) = (Instant::now(), VecDeque::new());
        Ok(Self {
            settings,
            connection,
            subscriptions,
            partition,
            stored: stored.cloned(),
            has_lost_session,
            is_report_due: true,
            has_had_qos_0: false,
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
                // The task is about to fail. Without an acknowledgement, the server keeps the message.
                Packet::Publish(_) if self.has_lost_session => {}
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

/// Compares the settings with what the server has announced in its CONNACK.
fn check_server(settings: &SourceSettings, connection: &Connection) -> Result<Sharing> {
    let server = connection.duplex.server();
    let wildcard = settings.filters.iter().find(|filter| filter.contains(['#', '+']));
    if let (Some(filter), Some(0)) = (wildcard, connection.property(|it| it.wildcard_subscription_available)) {
        return Err(Error::config(format!("{server} does not support the wildcards of {filter:?}: list each topic")));
    }
    let expiry_seconds = connection.property(|it| it.session_expiry_interval);
    if expiry_seconds == Some(0) && !settings.session.is_clean && settings.session.expiry_seconds > 0 {
        status::report(format!("{server} keeps no sessions, so messages are lost whenever the task is disconnected"));
    }
    if connection.version == Version::V3 {
        return Ok(Sharing::Unknown);
    }
    if connection.property(|it| it.shared_subscription_available) != Some(0) {
        return Ok(Sharing::Supported);
    }
    if settings.filters.iter().any(|filter| unshared(filter).is_some()) {
        status::report(format!("{server} has no shared subscriptions, so the first task receives all their messages"));
    }
    Ok(Sharing::Unsupported)
}

/// Warns of the sessions of tasks that no longer exist. They keep getting their part of a shared subscription.
fn report_removed_tasks(settings: &SourceSettings, offsets: &Offsets, tasks: u32) {
    let is_removed = |id: &&str| {
        let (first, task) = split_client_id(id);
        first == settings.server.client_id && task >= tasks
    };
    let shared =
        offsets.iter().filter(|(_, offset)| offset["filters"].as_str().is_some_and(|it| it.contains("$share/")));
    let ids = shared.filter_map(|(partition, _)| partition["client.id"].as_str()).filter(is_removed);
    let ids = status::list(ids.map(str::to_owned));
    if !ids.is_empty() {
        status::report(format!(
            "no task reads the sessions of {ids}, which may still get shared messages: raise tasks.max, or end those \
             sessions and delete their offsets"
        ));
    }
}

/// Returns whether the settings promise that no message is lost while the task is disconnected.
fn must_keep_session(settings: &SourceSettings) -> bool {
    settings.fails_on_loss
        && !settings.session.is_clean
        && settings.session.expiry_seconds > 0
        && settings.server.qos != QoS::AtMostOnce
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
    let other = earlier.find(|other| split_client_id(other).0 != split_client_id(id).0)?;
    Some(format!("the client id has changed from {other:?} to {id:?}: messages queued for the old id are not read"))
}

impl MqttSource {
    fn report_subscriptions(&mut self, batch: &mut Batch) -> Result<()> {
        if std::mem::take(&mut self.is_report_due) {
            let mut offset = self.subscriptions.offset();
            if self.has_lost_session {
                offset["session.lost"] = true.into();
            }
            // A commit counts as progress, so the worker would restart a task without a session forever.
            let is_marked = self.has_lost_session && self.stored.as_ref().is_some_and(|it| it["session.lost"] == true);
            // An offset delays all later acknowledgements until the worker's next flush.
            if !is_marked && self.stored.as_ref() != Some(&offset) {
                batch.push_offset(&self.partition, offset.clone())?;
                self.stored = Some(offset);
            }
            // The task subscribes first, so that the server queues new messages until an operator accepts the gap.
            if self.has_lost_session && !self.subscriptions.is_waiting() {
                return Err(Error::config(format!(
                    "{} has lost the session of {:?}, and the messages that it had queued: to continue, reset the \
                     connector's offsets, or set tidelog.fail.on.data.loss=false",
                    self.connection.duplex.server(),
                    self.settings.server.client_id
                )));
            }
            if !self.subscriptions.is_waiting() {
                status::set_warnings(Vec::from_iter(self.subscriptions.warning()));
                status::set_activity(self.subscriptions.status());
            }
        }
        Ok(())
    }

    fn push(&mut self, message: &Message, batch: &mut Batch) -> Result<()> {
        let publish = &message.publish;
        if self.subscriptions.on_message(&publish.topic) {
            status::set_warnings(Vec::new());
        }
        let number = match publish.retain && self.settings.skips_retained {
            true => batch.push_offset(&json!({}), json!({}))?,
            false => push_record(&self.settings.topic, message, batch)?,
        };
        match publish.qos {
            QoS::AtMostOnce if self.has_had_qos_0 || publish.retain || self.settings.server.qos == QoS::AtMostOnce => {}
            QoS::AtMostOnce => {
                self.has_had_qos_0 = true;
                status::report(format!(
                    "messages such as those of {:?} are published with QoS 0, and can be lost: publish them with \
                     QoS 1, or set mqtt.qos=0 to accept that",
                    publish.topic
                ));
            }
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
