//! A source that generates sample records for demos and benchmarks. Uses the settings of Confluent's Datagen connector.
//!
//! A record is determined by its number and the seed, so a record that is replayed after a restart is identical.

use std::sync::Arc;

use serde_json::Value as Json;
use tidelog_config::Reader;
use tidelog_spi::Outbox;
use tidelog_spi::connector::Descriptor;
use tidelog_spi::contract::{FromConnector, SourceOffset, SourcePartition, SourceRecord, ToConnector};
use tidelog_spi::data::{Datum, Field, Kind, Schema, Text, Value};
use tidelog_spi::definition::{Importance, Key, Type};

use super::compatibility::Restrictions;
use super::connector::{Connector, ConnectorTask, InvalidOffset};
use super::{Builtin, ConnectorIo, Next, Plugin};
use crate::rng::Rng;
use crate::time::Duration;

pub(super) const SOURCE: Plugin = Plugin {
    descriptor: Descriptor::source("io.confluent.kafka.connect.datagen.DatagenConnector", &KEYS)
        .with_aliases(&["DatagenSource"]),
    read: |settings| Builtin::Datagen(Datagen::read(settings)),
};

const KEYS: [Key; 6] = [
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
    Key::new(
        "iterations",
        Type::Long,
        Importance::High,
        "The number of records to generate. Unlimited if less than 1.",
    )
    .or("-1"),
    Key::new(
        "schema.keyfield",
        Type::String,
        Importance::High,
        "The field of the value to use as the record key. The default is userid, viewtime or orderid.",
    ),
    Key::new("random.seed", Type::Long, Importance::Low, "The seed from which records are generated.").or("0"),
];

const RESTRICTIONS: Restrictions =
    Restrictions { fixed: &[], rejected: &[("schema.string", USE_QUICKSTART), ("schema.filename", USE_QUICKSTART)] };
const USE_QUICKSTART: &str = "remove it, and set quickstart to users, pageviews or orders";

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
    /// The position of the field that is also the record key.
    key_field: usize,
}

impl Datagen {
    fn read(settings: &Reader<'_>) -> Self {
        RESTRICTIONS.check(settings);
        let topic = settings.required("kafka.topic");
        let kinds =
            [("users", Quickstart::Users), ("pageviews", Quickstart::Pageviews), ("orders", Quickstart::Orders)];
        let quickstart = settings.optional_choice("quickstart", &kinds).unwrap_or(Quickstart::Users);
        let integer = |key| settings.optional_number(key, i64::MIN..=i64::MAX);
        let mut config = Self {
            topic: Arc::from(topic),
            quickstart,
            max_interval: Duration::from_millis(
                settings.optional_number("max.interval", 0..=86_400_000).unwrap_or(500),
            ),
            iterations: integer("iterations").filter(|count| *count > 0).map_or(u64::MAX, i64::unsigned_abs),
            seed: integer("random.seed").unwrap_or_default() as u64,
            key_field: 0,
        };
        let names: Vec<&str> = config.fields(0).into_iter().map(|(name, _)| name).collect();
        let key = settings.get("schema.keyfield").unwrap_or(match quickstart {
            Quickstart::Users => "userid",
            Quickstart::Pageviews => "viewtime",
            Quickstart::Orders => "orderid",
        });
        match names.iter().position(|name| *name == key) {
            Some(position) => config.key_field = position,
            None if settings.is_valid(&["quickstart"]) => {
                let why = format!("is not a field of these records: use one of {}", names.join(", "));
                settings.reject("schema.keyfield", &why);
            }
            None => {}
        }
        config
    }

    /// Generates the fields of the value of record `nth`.
    fn fields(&self, nth: u64) -> Vec<(&'static str, Value)> {
        let mut rng = Rng::stream(self.seed, &[nth]);
        let mut one_of = |name: &str, count| text(&format!("{name}_{}", rng.between(1, count)));
        let time = Value::Int64(START_TIME_MS.saturating_add((nth as i64).saturating_mul(1_000)));
        match self.quickstart {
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
                vec![
                    ("registertime", time),
                    ("userid", user),
                    ("regionid", one_of("Region", 9)),
                    ("gender", text(gender)),
                ]
            }
            Quickstart::Pageviews => {
                vec![("viewtime", time), ("userid", one_of("User", 9)), ("pageid", one_of("Page", 99))]
            }
            Quickstart::Orders => {
                let item = one_of("Item", 999);
                let city = one_of("City", 99);
                let units = Value::Int32(rng.between(1, 100) as i32);
                let order = Value::Int32((nth % (1 << 31)) as i32);
                vec![("ordertime", time), ("orderid", order), ("itemid", item), ("orderunits", units), ("city", city)]
            }
        }
    }
}

impl Connector for Datagen {
    fn descriptor(&self) -> &'static Descriptor {
        &SOURCE.descriptor
    }

    fn tasks(&self, _max: u32) -> u32 {
        1
    }

    fn can_replay(&self) -> bool {
        true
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
        let fields = self.config.fields(self.next);
        let (_, key) = &fields[self.config.key_field];
        let key = Datum { schema: Some(Arc::new(schema(key))), value: key.clone() };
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
            disposition: Default::default(),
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
