//! Lets the rows be structs that pass through drawn transforms and the converter, and checks what the sinks receive.
//!
//! The workload turns each line of the source connector into a struct, as a connector for a database would. It compares
//! each record for a sink connector with a model, and passes on only its line. The other checks then apply as usual.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use bytes::Bytes;
use serde_json::{Value as Json, json};
use tidelog_properties::{DetailedViolation, Details, Subject};
use tidelog_protocol::rng::Rng;
use tidelog_spi::contract::{FromConnector, SinkRecord, ToConnector};
use tidelog_spi::data::{Datum, Value};
use tidelog_spi::json::{self, Envelope, Style};

use crate::random::streams;
use crate::workload::program::WorkloadContext;
use crate::workload::row_trail::row_number;
use crate::workload::topic_names::LINES_TOPIC;

/// The share of the [`PARTS`], per thousand, that a run has.
const PARTS_PER_MILLE: u64 = 300;

/// Some fields of a row, and the transforms that change only those.
///
/// `written` and `received` are members of a JSON object, in which `#` stands for the number of the line. The lines
/// take the alternatives in turns. A name that starts with a colon is a header. `@key` and `@topic` are the record's.
#[derive(Debug)]
struct Part {
    /// The members of each field's schema, as `JsonConverter` writes them.
    fields: &'static [&'static str],
    written: &'static [&'static str],
    /// The class and the settings of each transform.
    transforms: &'static [&'static str],
    received: &'static [&'static str],
    needs_sink: bool,
}

const fn plain(fields: &'static [&'static str], written: &'static [&'static str]) -> Part {
    Part { fields, written, transforms: &[], received: written, needs_sink: false }
}

const NOTHING: Part = plain(&[], &[""]);

const PARTS: &[Part] = &[
    // It is first, because it excludes the other parts that have structs or maps.
    Part {
        fields: &[r#""field":"a","type":"struct","fields":[{"field":"b","type":"string","optional":true}]"#],
        written: &[r#""a":{"b":"b#"}"#, r#""a":{"b":null}"#],
        transforms: &["Flatten$Value delimiter=_"],
        received: &[r#""a_b":"b#""#, r#""a_b":null"#],
        ..NOTHING
    },
    plain(
        &[r#""field":"tiny","type":"int8""#, r#""field":"small","type":"int16""#, r#""field":"big","type":"int64""#],
        &[r#""tiny":-128,"small":32767,"big":-9223372036854775808"#, r#""tiny":0,"small":-1,"big":9007199254740993"#],
    ),
    plain(
        &[r#""field":"ratio","type":"float""#, r#""field":"real","type":"double""#],
        &[r#""ratio":-0.5,"real":#.25"#, r#""ratio":0.0,"real":0.0"#],
    ),
    plain(
        &[r#""field":"flag","type":"boolean","optional":true"#, r#""field":"blob","type":"bytes","optional":true"#],
        &[r#""flag":true,"blob":"AP8=""#, r#""flag":false,"blob":"""#, r#""flag":null,"blob":null"#],
    ),
    plain(
        &[r#""field":"note","type":"string","optional":true"#],
        &[r#""note":"\"ä\n😀""#, r#""note":"""#, r#""note":null"#],
    ),
    plain(&[r#""field":"list","type":"array","items":{"type":"int32"}"#], &[r#""list":[0,#,-1]"#, r#""list":[]"#]),
    plain(
        &[r#""field":"map","type":"map","keys":{"type":"string"},"values":{"type":"int64"}"#],
        &[r#""map":{"a":#,"b":0}"#, r#""map":{}"#],
    ),
    plain(
        &[r#""field":"inner","type":"struct","name":"Inner","optional":true,"fields":[{"field":"a","type":"int32"}]"#],
        &[r#""inner":{"a":#}"#, r#""inner":{"a":0}"#, r#""inner":null"#],
    ),
    plain(
        &[r#""field":"sum","type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"}"#],
        &[r#""sum":"AIA=""#, r#""sum":"/w==""#, r#""sum":"AA==""#],
    ),
    plain(
        &[
            r#""field":"day","type":"int32","name":"org.apache.kafka.connect.data.Date""#,
            r#""field":"time","type":"int32","name":"org.apache.kafka.connect.data.Time""#,
            r#""field":"at","type":"int64","name":"org.apache.kafka.connect.data.Timestamp""#,
        ],
        &[r#""day":#,"time":#,"at":1#"#, r#""day":-1,"time":86399999,"at":-1"#],
    ),
    Part {
        transforms: &["InsertField$Value static.field=origin static.value=sim topic.field=source"],
        received: &[r#""origin":"sim","source":"connect""#],
        ..NOTHING
    },
    Part {
        fields: &[r#""field":"secret","type":"string""#, r#""field":"pin","type":"int32""#],
        written: &[r#""secret":"s#","pin":1#"#],
        transforms: &["MaskField$Value fields=secret replacement=hidden", "MaskField$Value fields=pin"],
        received: &[r#""secret":"hidden","pin":0"#],
        ..NOTHING
    },
    Part {
        fields: &[r#""field":"old","type":"int32""#, r#""field":"internal","type":"string""#],
        written: &[r#""old":#,"internal":"a""#],
        transforms: &["ReplaceField$Value exclude=internal renames=old:renamed"],
        received: &[r#""renamed":#"#],
        ..NOTHING
    },
    Part {
        fields: &[r#""field":"count","type":"int32""#, r#""field":"price","type":"string","optional":true"#],
        written: &[r#""count":#,"price":"-1#""#, r#""count":0,"price":null"#],
        transforms: &["Cast$Value spec=count:string,price:int64"],
        received: &[r##""count":"#","price":-1#"##, r#""count":"0","price":null"#],
        ..NOTHING
    },
    Part {
        fields: &[r#""field":"size","type":"double""#, r#""field":"on","type":"int32""#],
        written: &[r#""size":#.75,"on":0"#, r#""size":-1.5,"on":2"#],
        transforms: &["Cast$Value spec=size:int32,on:boolean"],
        received: &[r#""size":#,"on":false"#, r#""size":-1,"on":true"#],
        ..NOTHING
    },
    Part {
        fields: &[r#""field":"created","type":"int64""#, r#""field":"due","type":"string""#],
        written: &[r#""created":951782400,"due":"02.01.1970""#, r#""created":-1,"due":"31.12.1969""#],
        transforms: &[
            "TimestampConverter$Value field=created target.type=string format=yyyyMMdd-HH:mm:ss unix.precision=seconds",
            "TimestampConverter$Value field=due target.type=unix format=dd.MM.yyyy",
        ],
        received: &[
            r#""created":"20000229-00:00:00","due":86400000"#,
            r#""created":"19691231-23:59:59","due":-86400000"#,
        ],
        ..NOTHING
    },
    Part {
        fields: &[r#""field":"tag","type":"string""#],
        written: &[r#""tag":"t#",":trace":"a",":kept":"b""#],
        transforms: &[
            "HeaderFrom$Value fields=tag headers=tag operation=move",
            "InsertHeader header=via value.literal=sim",
            "DropHeaders headers=trace",
        ],
        received: &[r#"":tag":"t#",":via":"sim",":kept":"b""#],
        ..NOTHING
    },
    Part {
        fields: &[r#""field":"card","type":"string""#, r#""field":"name","type":"string""#],
        written: &[r#""card":"a","name":"b",":private":"c""#, r#""card":"a","name":"b""#],
        transforms: &[
            "MaskField$Value fields=card predicate=private",
            "MaskField$Value fields=name predicate=private negate=true",
            "Filter predicate=tombstone",
        ],
        received: &[r#""card":"","name":"b",":private":"c""#, r#""card":"a","name":"""#],
        ..NOTHING
    },
    Part { transforms: &["HoistField$Value field=row", "ExtractField$Value field=row"], ..NOTHING },
    Part {
        fields: &[r#""field":"id","type":"int32""#],
        written: &[r#""id":#"#],
        transforms: &["ValueToKey fields=id", "ExtractField$Key field=id", "Cast$Key spec=string"],
        received: &[r##""id":#,"@key":"#""##],
        needs_sink: true,
    },
    // The sink must still commit the offsets of the original topic (KIP-793).
    Part {
        transforms: &["RegexRouter regex=con(.*) replacement=$1ed", "TimestampRouter timestamp.format='at'"],
        received: &[r#""@topic":"nected-at""#],
        needs_sink: true,
        ..NOTHING
    },
];

/// The transforms and the predicates of a connector.
#[derive(Default)]
pub(super) struct Chain {
    transforms: String,
    predicates: String,
    settings: String,
}

impl Chain {
    /// Appends a transform. `text` has its class and its settings, separated by spaces.
    pub(super) fn add(&mut self, alias: &str, text: &str) {
        _ = write!(self.transforms, "{}{alias}", if self.transforms.is_empty() { "\ntransforms=" } else { "," });
        self.add_settings(&format!("\ntransforms.{alias}."), text);
    }

    pub(super) fn add_predicate(&mut self, alias: &str, text: &str) {
        _ = write!(self.predicates, "{}{alias}", if self.predicates.is_empty() { "\npredicates=" } else { "," });
        self.add_settings(&format!("\npredicates.{alias}."), text);
    }

    fn add_settings(&mut self, prefix: &str, text: &str) {
        _ = write!(self.settings, "{prefix}type={}", text.replace(' ', prefix));
    }

    /// Returns the lines for the config of the connector, each after a line break.
    pub(super) fn settings(self) -> String {
        self.transforms + &self.predicates + &self.settings
    }
}

/// The connector that has a transform.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Side {
    Source,
    Sink,
}

#[derive(Debug)]
pub(super) struct Transforms {
    parts: Vec<(&'static Part, Side)>,
    /// The partition and the offset of each record that the main sink has received, with the number of its line.
    received: BTreeSet<String>,
}

impl Transforms {
    pub(super) fn draw(seed: u64) -> Self {
        let mut rng = Rng::stream(seed, &[streams::CONNECT, u64::MAX]);
        let flattens = rng.per_mille(PARTS_PER_MILLE);
        let mut parts = Vec::new();
        for (index, part) in PARTS.iter().enumerate() {
            let is_excluded = flattens && part.written[0].contains('{');
            let is_drawn = if index == 0 { flattens } else { rng.per_mille(PARTS_PER_MILLE) && !is_excluded };
            if is_drawn {
                parts.push((part, if part.needs_sink || rng.per_mille(500) { Side::Sink } else { Side::Source }));
            }
        }
        Self { parts, received: BTreeSet::new() }
    }

    /// Appends the transforms of one side.
    pub(super) fn extend(&self, side: Side, chain: &mut Chain) {
        for (index, (part, _)) in self.parts.iter().enumerate().filter(|(_, (_, of))| *of == side) {
            for (nth, text) in part.transforms.iter().enumerate() {
                chain.add(&format!("t{index}_{nth}"), text);
            }
            if part.transforms.iter().any(|text| text.contains("predicate=")) {
                chain.add_predicate("private", "HasHeaderKey name=private");
                chain.add_predicate("tombstone", "RecordIsTombstone");
            }
        }
    }

    /// Returns the row of a line after the transforms up to those of a side, or else as it is written.
    fn row(&self, line: &str, after: Option<Side>) -> Json {
        let number = row_number(line.as_bytes()).unwrap_or_default();
        let mut text = String::from(r#"{"line":null"#);
        for (part, side) in &self.parts {
            let forms = if Some(*side) <= after { part.received } else { part.written };
            let members = forms[number as usize % forms.len()];
            if !members.is_empty() {
                _ = write!(text, ",{}", members.replace('#', &number.to_string()));
            }
        }
        let mut row: Json = (text + "}").parse().expect("the parts are JSON");
        row["line"] = line.into();
        row
    }

    /// Turns the lines of the source connector into structs with headers.
    pub(super) fn send(&self, messages: &mut [FromConnector]) {
        let mut fields = String::from(r#"{"field":"line","type":"string"}"#);
        for field in self.parts.iter().flat_map(|(part, _)| part.fields) {
            _ = write!(fields, ",{{{field}}}");
        }
        let mut envelope = Envelope::new(Style::default());
        for message in messages {
            let FromConnector::Batch { records, .. } = message else { continue };
            for record in records.iter_mut().filter(|record| &*record.topic == LINES_TOPIC) {
                let Value::String(line) = &record.value.value else { continue };
                let mut row = self.row(&line.to_str(), None);
                row.as_object_mut().expect("a row is an object").retain(|name, value| {
                    let Some(header) = name.strip_prefix(':') else { return true };
                    record.headers.push((header.to_owned(), value.as_str().map(|text| text.to_owned().into())));
                    false
                });
                let doc =
                    json!(record.value.schema.as_ref().and_then(|schema| schema.doc.as_deref()).unwrap_or("rows"));
                let text =
                    format!(r#"{{"schema":{{"type":"struct","doc":{doc},"fields":[{fields}]}},"payload":{row}}}"#);
                record.value = envelope.read(&Bytes::from(text)).expect("the row has its schema");
            }
        }
    }

    /// Checks the records for a sink connector, and replaces each value with its line. With `needs_fields`, the main
    /// sink gets a map with the line.
    pub(super) fn receive(
        &mut self,
        connector: &str,
        needs_fields: bool,
        message: &mut ToConnector,
        cx: &mut WorkloadContext<'_>,
    ) {
        let (ToConnector::Put { records, .. }, "sink" | "letters") = (message, connector) else { return };
        let is_letter = connector == "letters";
        for record in records {
            let mut found = describe(record);
            let line = found["line"].as_str().unwrap_or_default().to_owned();
            let number = row_number(line.as_bytes()).unwrap_or_default();
            // A dead letter is the record before the sink's transforms.
            let mut expected = self.row(&line, Some(if is_letter { Side::Source } else { Side::Sink }));
            if is_letter {
                self.expect_origin(number, &mut found, &mut expected);
            } else {
                self.received.insert(format!(r#""{}" "{}" {number}"#, record.place.partition, record.offset));
            }
            if found != expected {
                let sentence = format!("Connector {connector} received a wrong record for line {number}.");
                let fact = cx.recorder.stamp().fact(format!("Connector {connector} receives offset {}", record.offset));
                let details =
                    Details::new(expected.to_string(), found.to_string()).about([Subject::Connect]).fact(fact);
                cx.recorder.report(DetailedViolation::new("row-unknown", sentence, details));
            }
            let mut value = Value::String(line.into());
            if needs_fields && !is_letter {
                value = Value::Map(vec![(Value::String("line".into()), value)]);
            }
            record.value = Datum { schema: None, value };
            record.key = Datum::default();
            record.topic = record.place.topic.clone();
        }
    }

    /// Requires the headers of a dead letter to name a record of its line that the main sink has received.
    fn expect_origin(&self, number: u64, found: &mut Json, expected: &mut Json) {
        let origin = format!("{} {} {number}", found[":__connect.errors.partition"], found[":__connect.errors.offset"]);
        expected[":__connect.errors.topic"] = LINES_TOPIC.into();
        expected[":__connect.errors.connector.name"] = "sink".into();
        if let Some(members) = found.as_object_mut().filter(|_| self.received.contains(&origin)) {
            members.retain(|name, _| !name.starts_with(":__connect.errors.") || expected.get(name).is_some());
        }
    }
}

/// Returns a record in the form of [`Transforms::row`].
fn describe(record: &SinkRecord) -> Json {
    let as_json = |datum: &Datum| {
        let mut text = Vec::new();
        match json::write(&datum.value, datum.schema.as_deref(), &mut text) {
            Ok(()) => String::from_utf8_lossy(&text).parse().unwrap_or_default(),
            Err(error) => Json::from(error),
        }
    };
    let mut row = as_json(&record.value);
    if !row.is_object() {
        return row;
    }
    if record.key.value != Value::Null {
        row["@key"] = as_json(&record.key);
    }
    if record.topic != record.place.topic {
        row["@topic"] = (*record.topic).into();
    }
    for (name, value) in &record.headers {
        row[format!(":{name}").as_str()] = (*String::from_utf8_lossy(value.as_deref().unwrap_or_default())).into();
    }
    row
}
