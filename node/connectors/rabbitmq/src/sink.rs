//! Publishes records, and returns from `put` only when a queue has accepted each of them.
//!
//! While RabbitMQ blocks or refuses messages, the task waits on the same connection. A restart would publish the
//! accepted part of the batch again, and could keep a short queue full of duplicates forever.

use std::time::{Duration, Instant};

use amq_protocol::protocol::basic::AMQPMethod as Basic;
use amq_protocol::protocol::channel::AMQPMethod as Channel;
use amq_protocol::protocol::connection::AMQPMethod as Control;
use amq_protocol::protocol::{AMQPClass, confirm};
use tidelog_connectors_common::duplex::wait_before_retry;
use tidelog_connectors_common::settings::{errors, invalid};
use tidelog_sdk::{Config, ConfigError, Descriptor, Result, Sink, SinkRecord, progress};

use crate::confirms::Confirms;
use crate::connection::Connection;
use crate::frames::Event;
use crate::publish::{self, Limits, Route};
use crate::settings::SinkSettings;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct RabbitSink {
    settings: SinkSettings,
    connection: Connection,
    confirms: Confirms,
    /// The server's `max_message_size`, which it reveals only when a message exceeds it.
    body_bytes_max: usize,
    /// The resource alarm for which the server has stopped reading.
    alarm: Option<String>,
    shows_progress: bool,
}

/// Why a batch was not accepted completely.
enum Refusal {
    Temporary(String),
    TooLarge { limit: usize },
}

impl Sink for RabbitSink {
    const RAW_JSON: bool = true;

    fn descriptor() -> Descriptor {
        SinkSettings::describe(Descriptor::sink("io.confluent.connect.rabbitmq.sink.RabbitMQSinkConnector"))
    }

    fn validate(config: &Config) -> Vec<ConfigError> {
        errors(SinkSettings::parse(config))
    }

    fn open(config: &Config) -> Result<Self> {
        let settings = SinkSettings::parse(config).map_err(invalid)?;
        let (connection, confirms) = (connect(&settings)?, Confirms::default());
        Ok(Self { settings, connection, confirms, body_bytes_max: usize::MAX, alarm: None, shows_progress: false })
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        records.chunks(self.settings.batch_size).try_for_each(|batch| self.deliver(batch))
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }

    fn close(&mut self) -> Result<()> {
        self.connection.close()
    }
}

impl RabbitSink {
    fn deliver(&mut self, records: &[SinkRecord]) -> Result<()> {
        let mut remaining: Vec<usize> = (0..records.len()).collect();
        for attempt in 0.. {
            self.publish(records, &remaining)?;
            let refusal = self.wait_for_confirms()?;
            remaining = self.confirms.take_unaccepted();
            match refusal {
                None => break,
                Some(Refusal::Temporary(reason)) => {
                    self.shows_progress = true;
                    wait_before_retry(&format!("{} {reason}", self.connection.duplex.server()), attempt);
                }
                Some(Refusal::TooLarge { limit }) => {
                    self.connection = connect(&self.settings)?;
                    (self.confirms, self.alarm, self.body_bytes_max) = (Confirms::default(), None, limit);
                }
            }
        }
        if std::mem::take(&mut self.shows_progress) {
            progress("");
        }
        Ok(())
    }

    fn publish(&mut self, records: &[SinkRecord], indexes: &[usize]) -> Result<()> {
        let limits = Limits { frame_bytes: self.connection.frame_bytes, body_bytes: self.body_bytes_max };
        let mut bytes = Vec::new();
        for &index in indexes {
            let record = &records[index];
            let route = publish::route(&record.topic, &self.settings)?;
            match publish::encode(record, &route, &self.settings, &limits) {
                Ok(frames) => {
                    bytes.extend(frames);
                    self.confirms.on_published(index, route);
                }
                Err(reason) => record.reject(reason),
            }
        }
        self.connection.duplex.send(bytes);
        Ok(())
    }

    fn wait_for_confirms(&mut self) -> Result<Option<Refusal>> {
        let mut refusal = None;
        while self.confirms.is_waiting() {
            match self.next_method()? {
                AMQPClass::Basic(Basic::Ack(ack)) => self.confirms.on_confirmed(ack.delivery_tag, ack.multiple, true),
                AMQPClass::Basic(Basic::Nack(nack)) => {
                    self.confirms.on_confirmed(nack.delivery_tag, nack.multiple, false);
                    refusal = Some("refuses messages: a queue is full or unavailable".to_owned());
                }
                AMQPClass::Basic(Basic::Return(returned)) => {
                    let route = Route { exchange: returned.exchange, routing_key: returned.routing_key };
                    self.confirms.on_returned(&route);
                    let (exchange, key) = (route.exchange.as_str(), route.routing_key.as_str());
                    refusal = Some(format!("has no queue bound to exchange {exchange:?} with routing key {key:?}"));
                }
                AMQPClass::Connection(Control::Blocked(blocked)) => self.alarm = Some(blocked.reason.to_string()),
                AMQPClass::Connection(Control::Unblocked(_)) => self.alarm = None,
                method => match size_limit(&method) {
                    Some(limit) if limit < self.body_bytes_max => return Ok(Some(Refusal::TooLarge { limit })),
                    _ => self.connection.check(&method)?,
                },
            }
        }
        Ok(refusal.map(Refusal::Temporary))
    }

    /// Waits for the confirm timeout, or for as long as an alarm lasts.
    fn next_method(&mut self) -> Result<AMQPClass> {
        let (duplex, timeout, start) = (&self.connection.duplex, self.settings.confirm_timeout, Instant::now());
        loop {
            match (duplex.receive(PROGRESS_INTERVAL)?, &self.alarm) {
                (Some(Event::Method(method)), _) => return Ok(method),
                (Some(Event::Delivery(_)), _) => return Err(self.connection.unexpected()),
                (None, Some(alarm)) => progress(format!("{} blocks publishers: {alarm}", duplex.server())),
                (None, None) if duplex.stalled_for(start) < timeout => {
                    progress(format!("waiting for {}", duplex.server()))
                }
                (None, None) => return Err(duplex.outage(format_args!("no publisher confirm within {timeout:?}"))),
            }
            self.shows_progress = true;
        }
    }
}

fn connect(settings: &SinkSettings) -> Result<Connection> {
    let connection = Connection::open(&settings.server)?;
    connection.call(AMQPClass::Confirm(confirm::AMQPMethod::Select(confirm::Select { nowait: false })))?;
    Ok(connection)
}

/// Returns the limit if the method closes the channel because of an oversized message.
fn size_limit(method: &AMQPClass) -> Option<usize> {
    let AMQPClass::Channel(Channel::Close(close)) = method else { return None };
    let sizes = close.reply_text.as_str().strip_prefix("PRECONDITION_FAILED - message size ")?;
    sizes.split_once("max size ")?.1.parse().ok()
}
