//! A source that generates sample records for demos and benchmarks. Uses the settings of Confluent's Datagen connector.
//!
//! A record is determined by its number and the seed, so a record that is replayed after a restart is identical.

use std::sync::Arc;

use serde_json::Value as Json;
use tidelog_spi::Outbox;
use tidelog_spi::connector::Descriptor;
use tidelog_spi::contract::{FromConnector, SourceOffset, SourcePartition, SourceRecord, ToConnector};
use tidelog_spi::data::{Datum, Field, Kind, Schema, Text, Value};
use tidelog_spi::definition::{Importance, Key, Type};

use super::connector::{Connector, ConnectorTask, InvalidOffset};
use super::{Builtin, ConnectorIo, Next, Plugin};
use crate::rng::Rng;
use crate::settings::Settings;
use crate::time::Duration;

pub(super) const SOURCE: Plugin = Plugin {
    descriptor: Descriptor::source("io.confluent.kafka.connect.datagen.DatagenConnector", &KEYS)
        .with_aliases(&["DatagenSource"]),
    read: |settings| Datagen::read(settings).map(Builtin::Datagen),
};

const KEYS: [Key; 5] = [
    Key::new("kafka.topic", Type::String, Importance::High, "The topic to write records to.").required(),
    Key::new(
        "quickstart",
        Type::String,
        Importance::High,
        "The kind of records to generate: users, pageviews or orders.",
    )
    .or("users"),
    Key::new(
        "max.interval",
        Type::Long,
        Importance::High,
        "The maximum interval between records, in milliseconds. 0 generates records as fast as possible.",
    )
    .or("500"),
    Key::new("iterations", Type::Long, Importance::High, "The number of records to generate. Unlimited if not set."),
    Key::new("random.seed", Type::Long, Importance::Low, "The seed from which records are generated.").or("0"),
];

/// The maximum number of records per batch.
const BATCH: u64 = 1_000;
/// 2026-01-01 in milliseconds since the Unix epoch. Generated time fields count up from here.
const START_TIME_MS: i64 = 1_767_225_600_000;

/// The kind of records to generate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Quickstart {
    Users,
    Pageviews,
    Orders,
}

/// The configuration of a Datagen source.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Datagen {
    topic: Arc<str>,
    quickstart: Quickstart,
    max_interval: Duration,
    iterations: u64,
    seed: u64,
}

impl Datagen {
    fn read(settings: &Settings) -> Result<Self, String> {
        let topic = settings.required("kafka.topic")?;
        let quickstart = match settings.get("quickstart").unwrap_or("users").to_lowercase().as_str() {
            "users" => Quickstart::Users,
            "pageviews" => Quickstart::Pageviews,
            "orders" => Quickstart::Orders,
            other => return Err(format!("quickstart={other} is not supported: use users, pageviews or orders")),
        };
        Ok(Self {
            topic: Arc::from(topic),
            quickstart,
            max_interval: Duration::from_millis(settings.number("max.interval", 500, (0, 86_400_000))?),
            iterations: settings.number("iterations", u64::MAX, (1, u64::MAX))?,
            seed: settings.number("random.seed", 0, (0, u64::MAX))?,
        })
    }

    /// Generates the key and the value fields of record `nth`.
    fn record(&self, nth: u64) -> (Datum, Vec<(&'static str, Value)>) {
        let mut rng = Rng::stream(self.seed, &[nth]);
        let mut one_of = |name: &str, count| text(&format!("{name}_{}", rng.between(1, count)));
        let time = Value::Int64(START_TIME_MS.saturating_add(nth as i64 * 1_000));
        let (key, fields) = match self.quickstart {
            Quickstart::Users => {
                let user = one_of("User", 9);
                let gender = one_of("", 3);
                let gender = if gender == text("_1") {
                    "MALE"
                } else if gender == text("_2") {
                    "FEMALE"
                } else {
                    "OTHER"
                };
                let fields = vec![
                    ("registertime", time),
                    ("userid", user.clone()),
                    ("regionid", one_of("Region", 9)),
                    ("gender", text(gender)),
                ];
                (user, fields)
            }
            Quickstart::Pageviews => {
                let key = time.clone();
                (key, vec![("viewtime", time), ("userid", one_of("User", 9)), ("pageid", one_of("Page", 99))])
            }
            Quickstart::Orders => {
                let item = one_of("Item", 999);
                let city = one_of("City", 99);
                let units = Value::Int32(rng.between(1, 100) as i32);
                let order = Value::Int32((nth % (1 << 31)) as i32);
                let fields = vec![
                    ("ordertime", time),
                    ("orderid", order.clone()),
                    ("itemid", item),
                    ("orderunits", units),
                    ("city", city),
                ];
                (order, fields)
            }
        };
        (Datum { schema: Some(Arc::new(schema(&key))), value: key }, fields)
    }
}

impl Connector for Datagen {
    fn descriptor(&self) -> &'static Descriptor {
        &SOURCE.descriptor
    }

    fn tasks(&self, _max: u32) -> u32 {
        1
    }

    fn start(&self) -> Box<dyn ConnectorTask> {
        Box::new(Source::new(self))
    }

    fn topic(&self) -> Option<Arc<str>> {
        Some(Arc::clone(&self.topic))
    }

    fn check_offset(&self, _: &SourcePartition, offset: &SourceOffset) -> Result<SourceOffset, InvalidOffset> {
        let next = offset.get("next").filter(|next| next.is_u64()).ok_or_else(|| {
            InvalidOffset::new(
                "the offset must contain \"next\": the number of the next record, as a non-negative integer",
            )
        })?;
        Ok(SourceOffset::from([("next".to_owned(), next.clone())]))
    }
}

fn text(text: &str) -> Value {
    Value::String(Text::from(text))
}

fn schema(value: &Value) -> Schema {
    Schema::new(match value {
        Value::Int32(_) => Kind::Int32,
        Value::Int64(_) => Kind::Int64,
        _ => Kind::String,
    })
}

/// One attempt of a Datagen task.
#[derive(Debug)]
struct Source {
    config: Datagen,
    partition: Arc<SourcePartition>,
    schema: Option<Arc<Schema>>,
    /// The number of the next record.
    next: u64,
    outbox: Outbox,
}

impl Source {
    fn new(config: &Datagen) -> Self {
        let partition =
            SourcePartition::from([("quickstart".to_owned(), Json::from(format!("{:?}", config.quickstart)))]);
        Self {
            config: config.clone(),
            partition: Arc::new(partition),
            schema: None,
            next: 0,
            outbox: Outbox::default(),
        }
    }

    /// Waits a random time, up to `max.interval`, before the next record.
    fn wait(&self) -> Next {
        Next::Look(Duration(Rng::stream(self.next, &[]).below(self.config.max_interval.0)))
    }

    fn next_record(&mut self) -> SourceRecord {
        let (key, fields) = self.config.record(self.next);
        self.next += 1;
        let schema = self.schema.get_or_insert_with(|| {
            let field =
                |(name, value): &(&str, Value)| Field { name: (*name).to_owned(), schema: Arc::new(schema(value)) };
            let named = Some(format!("tidelog.datagen.{:?}", self.config.quickstart).to_lowercase());
            Arc::new(Schema { name: named, ..Schema::new(Kind::Struct(fields.iter().map(field).collect())) })
        });
        let value = Value::Struct(Arc::clone(schema), fields.into_iter().map(|(_, value)| value).collect());
        SourceRecord {
            source: Arc::clone(&self.partition),
            offset: Some(Arc::new(SourceOffset::from([("next".to_owned(), Json::from(self.next))]))),
            topic: Arc::clone(&self.config.topic),
            partition: None,
            key,
            value: Datum { schema: Some(Arc::clone(schema)), value },
            headers: Vec::new(),
            timestamp: None,
        }
    }
}

impl ConnectorTask for Source {
    fn step(&mut self, _: &mut dyn ConnectorIo, messages: Vec<ToConnector>, out: &mut Vec<FromConnector>) -> Next {
        let is_timer = messages.is_empty();
        if let Some(offsets) = self.outbox.handle(messages, out) {
            let stored = offsets.iter().find(|(partition, _)| *partition == *self.partition);
            self.next = stored.and_then(|(_, offset)| offset.get("next")?.as_u64()).unwrap_or_default();
            out.push(FromConnector::Opened);
        }
        if self.outbox.is_closing() {
            self.outbox.close(out);
            return Next::End;
        }
        let credit = self.outbox.credit().min(self.config.iterations.saturating_sub(self.next));
        if credit == 0 {
            return Next::Listen;
        }
        let paced = self.config.max_interval > Duration::ZERO;
        if paced && !is_timer {
            // A message triggered this step, so the interval has not elapsed yet.
            return self.wait();
        }
        let count = if paced { 1 } else { BATCH.min(credit) };
        let records: Vec<SourceRecord> = (0..count).map(|_| self.next_record()).collect();
        out.push(self.outbox.send(records));
        if paced { self.wait() } else { Next::Work }
    }
}
