//! Consumes queues, and acknowledges each message only after its record is in Kafka.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use amq_protocol::protocol::AMQPClass;
use amq_protocol::protocol::basic::{self, AMQPMethod as Basic};
use amq_protocol::protocol::queue::{AMQPMethod as Queue, Declare};
use amq_protocol::types::AMQPValue;
use tidelog_connectors_common::duplex::MESSAGE_BYTES_MAX;
use tidelog_connectors_common::settings::{errors, invalid};
use tidelog_connectors_common::{schema, status};
use tidelog_sdk::{
    Batch, Config, ConfigError, Descriptor, Error, ErrorClass, Offsets, Record, Result, Source, Value, json,
};

use crate::connection::Connection;
use crate::frames::{Delivery, Event};
use crate::properties::Properties;
use crate::settings::SourceSettings;

/// The pause between two checks of the missing queues.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Half of a quorum queue's default `delivery-limit`. AMQP does not reveal the limit itself.
const DELIVERIES_REPORTED: u64 = 10;

pub(crate) struct RabbitSource {
    settings: SourceSettings,
    connection: Connection,
    unacknowledged: VecDeque<Unacknowledged>,
    /// The queues that are not consumed yet, each with the server's reason.
    missing: BTreeMap<String, Error>,
    next_check: Instant,
}

struct Unacknowledged {
    record_number: u64,
    delivery_tag: u64,
    /// Whether the record lacks a part of the message. Such a message is rejected instead of acknowledged, so that the
    /// queue's dead letter exchange gets all of it.
    is_incomplete: bool,
}

impl Source for RabbitSource {
    fn descriptor() -> Descriptor {
        SourceSettings::describe(Descriptor::source("io.confluent.connect.rabbitmq.RabbitMQSourceConnector"))
    }

    fn validate(config: &Config) -> Vec<ConfigError> {
        errors(SourceSettings::parse(config))
    }

    fn open(config: &Config, _: &Offsets) -> Result<Self> {
        let settings = SourceSettings::parse(config).map_err(invalid)?;
        let missing =
            if settings.topics.len() > 1 { find_missing(&settings, settings.topics.keys())? } else { BTreeMap::new() };
        if let Some(error) = missing.values().next()
            && missing.len() == settings.topics.len()
        {
            return Err(error.clone());
        }
        let connection = Connection::open(&settings.server)?;
        let qos = basic::Qos { prefetch_count: settings.prefetch_count, global: settings.is_prefetch_global };
        connection.call(AMQPClass::Basic(Basic::Qos(qos)))?;
        let next_check = Instant::now() + CHECK_INTERVAL;
        let source = Self { settings, connection, unacknowledged: VecDeque::new(), missing, next_check };
        source.consume(source.settings.topics.keys())?;
        Ok(source)
    }

    fn poll(&mut self, batch: &mut Batch) -> Result<()> {
        if !self.missing.is_empty() && self.next_check <= Instant::now() {
            let missing = find_missing(&self.settings, self.missing.keys())?;
            let waiting = std::mem::replace(&mut self.missing, missing);
            self.consume(waiting.keys())?;
            self.next_check = Instant::now() + CHECK_INTERVAL;
        }
        while !batch.is_full() {
            match self.connection.duplex.receive(Duration::ZERO)? {
                None => break,
                Some(Event::Delivery(delivery)) => self.push(delivery, batch)?,
                Some(Event::Method(AMQPClass::Basic(Basic::Cancel(cancel)))) => {
                    return Err(self.connection.duplex.outage(format_args!(
                        "the server cancelled the consumer of queue {:?}: the queue was deleted or its node is down",
                        cancel.consumer_tag.as_str()
                    )));
                }
                Some(Event::Method(method)) => self.connection.check(&method)?,
            }
        }
        Ok(())
    }

    fn committed(&mut self, through: u64) -> Result<()> {
        let count = self.unacknowledged.partition_point(|message| message.record_number < through);
        let mut last = None;
        for Unacknowledged { delivery_tag, is_incomplete, .. } in self.unacknowledged.drain(..count) {
            if is_incomplete {
                self.connection
                    .send(AMQPClass::Basic(Basic::Reject(basic::Reject { delivery_tag, requeue: false })))?;
            } else {
                last = Some(basic::Ack { delivery_tag, multiple: true });
            }
        }
        last.map_or(Ok(()), |ack| self.connection.send(AMQPClass::Basic(Basic::Ack(ack))))
    }

    fn close(&mut self) -> Result<()> {
        self.connection.close()
    }
}

/// Returns the queues that do not exist or whose node is down. The check has connections of its own, because the server
/// responds by closing the channel. That would return the messages of the other queues, and a quorum queue would drop
/// them at its delivery limit.
fn find_missing<'a>(
    settings: &SourceSettings,
    queues: impl Iterator<Item = &'a String>,
) -> Result<BTreeMap<String, Error>> {
    let mut missing = BTreeMap::new();
    let mut open = None;
    for queue in queues {
        let connection = open.take().map_or_else(|| Connection::open(&settings.server), Ok)?;
        let declare = Declare { queue: queue.as_str().into(), passive: true, ..Default::default() };
        match connection.call(AMQPClass::Queue(Queue::Declare(declare))) {
            Ok(_) => open = Some(connection),
            // A user who may not run the check may still be allowed to consume.
            Err(error) if error.class() == ErrorClass::Config => {}
            Err(error) => _ = missing.insert(queue.clone(), error),
        }
    }
    open.map_or(Ok(()), |connection| connection.close())?;
    Ok(missing)
}

impl RabbitSource {
    /// Starts to consume those of the queues that are not missing, and shows the others in the status.
    fn consume<'a>(&self, queues: impl Iterator<Item = &'a String>) -> Result<()> {
        // `poll` reads the responses, because the first queue's messages may precede the second response.
        for queue in queues.filter(|queue| !self.missing.contains_key(*queue)).map(String::as_str) {
            let mut consume = basic::Consume { queue: queue.into(), consumer_tag: queue.into(), ..Default::default() };
            // This is the default priority, but a stream refuses the argument. A consumer of a stream would start at
            // its end, and so skip messages at every restart.
            consume.arguments.insert("x-priority".into(), AMQPValue::LongInt(0));
            self.connection.send(AMQPClass::Basic(Basic::Consume(consume)))?;
        }
        let warning = |(queue, error)| format!("waiting for queue {queue:?}: {error}");
        status::set_warnings(self.missing.iter().map(warning).collect());
        Ok(())
    }

    fn push(&mut self, delivery: Delivery, batch: &mut Batch) -> Result<()> {
        let (queue, content) = (String::from_utf8_lossy(&delivery.consumer_tag), delivery.content);
        let topic = self.settings.topics.get(&*queue).ok_or_else(|| self.connection.unexpected())?;
        let properties = Properties::parse(&content.properties);
        let problem = match (&content.body, &properties) {
            (None, _) => Some(format!("has {} bytes, and the limit is {MESSAGE_BYTES_MAX}", content.size)),
            (_, None) => Some("has headers that are malformed or nested too deeply".to_owned()),
            _ => None,
        };
        let properties = properties.unwrap_or_default();
        if delivery.is_redelivered && properties.delivery_count() >= Some(DELIVERIES_REPORTED) {
            status::report(format!(
                "queue {queue:?} has delivered messages more than {DELIVERIES_REPORTED} times, and drops them at its \
                 delivery-limit: raise that, or give the queue a dead letter exchange"
            ));
        }
        let id = properties.message_id().map(String::from_utf8_lossy);
        let describe = || match &id {
            Some(id) => format!("message {id:?} of queue {queue:?}"),
            None => format!("a message of queue {queue:?}"),
        };
        let mut record = Record::new(topic, content.body.map_or(Value::Null, Value::Bytes))
            .value_schema(schema::bytes())
            .key(id.as_deref().map_or(Value::Null, Value::from))
            .offset(json!({}))
            .header("rabbitmq.consumer.tag", &*queue);
        for (name, value) in &properties.headers {
            record = match value {
                Some(value) => record.header(name, value.as_slice()),
                None => record.null_header(name),
            };
        }
        record = record
            .header("rabbitmq.delivery.tag", delivery.tag.to_string())
            .header("rabbitmq.redeliver", delivery.is_redelivered.to_string())
            .header("rabbitmq.exchange", delivery.exchange)
            .header("rabbitmq.routing.key", delivery.routing_key);
        if let Some(problem) = &problem {
            record = record.rejected(format!("{} {problem}", describe()));
        }
        self.unacknowledged.push_back(Unacknowledged {
            record_number: batch.push_or_reject(record, describe)?,
            delivery_tag: delivery.tag,
            is_incomplete: problem.is_some(),
        });
        Ok(())
    }
}
