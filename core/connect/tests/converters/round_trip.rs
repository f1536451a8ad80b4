//! Round trips: a converter reads back the data that it writes.

use std::sync::Arc;

use proptest::collection::vec;
use proptest::prelude::*;
use tidelog_spi::decimal::{DECIMAL, Decimal};
use tidelog_spi::mapping::{DATE, TIME, TIMESTAMP, logical};
use tidelog_spi::{Datum, Field, Kind, Schema, Value};

use crate::fixture::Fixture;

fn leaf() -> impl Strategy<Value = Schema> {
    let kinds = [Kind::Boolean, Kind::Int8, Kind::Int16, Kind::Int32, Kind::Int64, Kind::Float32, Kind::Float64];
    let mut all = Vec::from(kinds.map(Schema::new));
    all.extend([Schema::new(Kind::String), Schema::new(Kind::Bytes), Decimal::parse("0.00").unwrap().schema()]);
    all.extend([logical(DATE, Kind::Int32), logical(TIME, Kind::Int32), logical(TIMESTAMP, Kind::Int64)]);
    proptest::sample::select(all)
}

/// Different structs often get one name.
fn record(field: impl Strategy<Value = Schema>) -> impl Strategy<Value = Schema> {
    (vec((field, any::<bool>()), 1..4), proptest::option::of("(a\\.)?[AB]")).prop_map(|(fields, name)| {
        let field = |(index, (schema, optional))| Field {
            name: format!("f{index}"),
            schema: Arc::new(Schema { optional, ..schema }),
        };
        Schema { name, ..Schema::new(Kind::Struct(fields.into_iter().enumerate().map(field).collect())) }
    })
}

/// Protobuf has neither arrays of arrays nor nulls in collections.
fn schema(is_protobuf: bool) -> impl Strategy<Value = Schema> {
    record(leaf().prop_recursive(3, 12, 3, move |inner| {
        let item = (inner.clone(), any::<bool>()).prop_map(move |(schema, optional)| match schema.kind {
            Kind::Array(_) | Kind::Map(..) if is_protobuf => Arc::new(Schema::new(Kind::String)),
            _ => Arc::new(Schema { optional: optional && !is_protobuf, ..schema }),
        });
        let key = prop_oneof![Just(Kind::String), Just(Kind::Int32)].prop_map(|kind| Arc::new(Schema::new(kind)));
        prop_oneof![
            item.clone().prop_map(|item| Schema::new(Kind::Array(item))),
            (key, item).prop_map(|(key, item)| Schema::new(Kind::Map(key, item))),
            record(inner),
        ]
    }))
}

fn value(schema: &Arc<Schema>, is_protobuf: bool) -> BoxedStrategy<Value> {
    let present = match (&schema.kind, schema.name.as_deref()) {
        (Kind::Int32, Some(TIME)) => (0..86_400_000).prop_map(Value::Int32).boxed(),
        (Kind::Bytes, Some(DECIMAL)) => {
            any::<i64>().prop_map(|it| Value::Bytes(Decimal::parse(&it.to_string()).unwrap().to_bytes().into())).boxed()
        }
        (Kind::Boolean, _) => any::<bool>().prop_map(Value::Boolean).boxed(),
        (Kind::Int8, _) => any::<i8>().prop_map(Value::Int8).boxed(),
        (Kind::Int16, _) => any::<i16>().prop_map(Value::Int16).boxed(),
        (Kind::Int32, _) => any::<i32>().prop_map(Value::Int32).boxed(),
        (Kind::Int64, _) => any::<i64>().prop_map(Value::Int64).boxed(),
        (Kind::Float32, _) => any::<f32>().prop_map(Value::Float32).boxed(),
        (Kind::Float64, _) => any::<f64>().prop_map(Value::Float64).boxed(),
        (Kind::String, _) => {
            vec(any::<char>(), 0..4).prop_map(|it| Value::String(String::from_iter(it).into())).boxed()
        }
        (Kind::Bytes, _) => vec(any::<u8>(), 0..4).prop_map(|it| Value::Bytes(it.into())).boxed(),
        (Kind::Array(items), _) => vec(value(items, is_protobuf), 0..3).prop_map(Value::Array).boxed(),
        (Kind::Map(keys, values), _) => {
            vec((value(keys, is_protobuf), value(values, is_protobuf)), 0..2).prop_map(Value::Map).boxed()
        }
        (Kind::Struct(fields), _) => {
            let values: Vec<_> = fields.iter().map(|field| value(&field.schema, is_protobuf)).collect();
            let schema = Arc::clone(schema);
            values.prop_map(move |values| Value::Struct(Arc::clone(&schema), values)).boxed()
        }
    };
    // A repeated field cannot be null.
    let is_repeated = is_protobuf && matches!(schema.kind, Kind::Array(_) | Kind::Map(..));
    if schema.optional && !is_repeated { prop_oneof![1 => Just(Value::Null), 3 => present].boxed() } else { present }
}

fn data(is_protobuf: bool) -> impl Strategy<Value = Datum> {
    schema(is_protobuf).prop_map(Arc::new).prop_flat_map(move |schema| {
        value(&schema, is_protobuf).prop_map(move |value| Datum { schema: Some(Arc::clone(&schema)), value })
    })
}

/// Replaces structs with arrays, so that values are compared without their schemas.
fn bare(value: &Value) -> Value {
    match value {
        Value::Struct(_, values) | Value::Array(values) => Value::Array(values.iter().map(bare).collect()),
        Value::Map(entries) => Value::Map(entries.iter().map(|(key, value)| (key.clone(), bare(value))).collect()),
        other => other.clone(),
    }
}

fn round_trip(class: &str, settings: &[(&str, &str)], datum: &Datum) -> Datum {
    let mut fixture = Fixture::new(class, settings);
    let record = fixture.write(datum).unwrap();
    // No truncated record may cause a panic.
    (0..record.len()).step_by(3).for_each(|length| drop(fixture.read(&record[..length])));
    fixture.read(&record).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn avro_keeps_schemas_and_values(datum in data(false)) {
        prop_assert_eq!(round_trip("Avro", &[], &datum), datum);
    }

    #[test]
    fn json_schema_keeps_schemas_and_values(datum in data(false), format in "BASE64|NUMERIC") {
        let settings = [("decimal.format", format.as_str())];
        prop_assert_eq!(round_trip("JsonSchema", &settings, &datum), datum);
    }

    #[test]
    fn protobuf_keeps_values(datum in data(true), setting in "(optional|wrapper)\\.for\\.nullables") {
        prop_assert_eq!(bare(&round_trip("Protobuf", &[(&setting, "true")], &datum).value), bare(&datum.value));
    }
}
