//! Tests of the sink's decisions that need no database.

use std::rc::Rc;

use tidelog_sdk::{Json, Sink as _, Value, json, testing};

use super::change::{Change, Field};
use super::convert::Converter;
use super::json::Item;
use super::plan::Plan;
use super::{Schema, Settings, SqlSink, debezium};
use crate::database::{Column, ColumnType as T, Dialect, Generation, Table};

fn settings(values: &[(&str, &str)]) -> Settings {
    let values = [&[("connection.url", "jdbc:postgresql:shop?user=app")], values].concat();
    Settings::read(&testing::config(&SqlSink::descriptor(), &values)).unwrap()
}

fn convert(value: Json, schema: Option<Json>, column: &T, is_event: bool) -> Result<String, String> {
    let (settings, json) = (settings(&[("db.timezone", "GMT-8")]), value.to_string());
    let schema = schema.as_ref().map(Schema::new);
    let field = Field::new("f", Item::new(&json)?, schema.as_ref());
    let cell = Converter { settings: &settings, dialect: Dialect::Postgres, is_event }.field(&field, column)?;
    Ok(cell.as_str().unwrap().to_owned())
}

#[test]
fn the_time_zone_applies_only_between_instants_and_local_times() {
    for (name, value, column, expected) in [
        ("org.apache.kafka.connect.data.Date", json!(0), T::Date, "1970-01-01"),
        ("org.apache.kafka.connect.data.Timestamp", json!(1), T::Timestamp(3), "1969-12-31 16:00:00.001"),
        ("org.apache.kafka.connect.data.Timestamp", json!(0), T::ZonedTimestamp, "1970-01-01 00:00:00"),
        ("io.debezium.time.MicroTimestamp", json!(-1), T::Timestamp(6), "1969-12-31 23:59:59.999999"),
        ("io.debezium.time.MicroTimestamp", json!(0), T::ZonedTimestamp, "1970-01-01 08:00:00"),
        ("io.debezium.time.MicroTimestamp", json!(i64::MIN), T::Timestamp(6), "-infinity"),
        ("io.debezium.time.MicroTimestamp", json!(7), T::Integer(64), "7"),
        ("io.debezium.time.IsoTimestamp", json!("2024-01-01T09:00:00Z"), T::Timestamp(6), "2024-01-01 09:00:00"),
        ("io.debezium.time.ZonedTimestamp", json!("2024-01-01T09:00:00Z"), T::Timestamp(6), "2024-01-01 01:00:00"),
    ] {
        assert_eq!(convert(value, Some(json!({"name": name})), &column, true).unwrap(), expected);
    }
}

#[test]
fn decimals_without_a_schema_are_not_guessed() {
    let decimal = |value, scale, is_event| convert(value, None, &T::Decimal(Some((9, scale))), is_event);
    assert!(decimal(json!("/w=="), 3, true).unwrap_err().contains("scale is unknown"));
    assert_eq!(decimal(json!("1.50"), 2, true).unwrap(), "1.50");
    assert_eq!(decimal(json!("1234"), 0, false).unwrap(), "1234");
    assert_eq!(decimal(json!({"scale": -2, "value": "AQ=="}), 0, true).unwrap(), "100");
    assert!(decimal(json!("1234"), 0, true).unwrap_err().contains("tidelog.decimal.strings"));
}

#[test]
fn integer_beyond_64_bits_fits_a_decimal_but_no_bigint() {
    let number = || json!(1_u64 << 63);
    assert_eq!(convert(number(), None, &T::Decimal(Some((20, 0))), false).unwrap(), "9223372036854775808");
    assert!(convert(number(), None, &T::Integer(64), false).unwrap_err().contains("at most 64 bits"));
    assert!(convert(json!(1e19), None, &T::Decimal(Some((20, 0))), false).is_err());
}

#[test]
fn values_that_do_not_fit_are_errors() {
    for (value, column) in [
        (json!(1.5), T::Integer(64)),
        (json!(1e17), T::Integer(64)),
        (json!("7x"), T::Integer(64)),
        (json!(1_700_000_000_000i64), T::Date),
        (json!(i64::MAX / 2), T::Timestamp(6)),
        (json!({"scale": i32::MIN, "value": "AQ=="}), T::Decimal(None)),
        (json!([[[[[[[1]]]]]]]), T::Array(Box::new(T::Text))),
    ] {
        assert!(convert(value.clone(), None, &column, false).is_err(), "{value}");
    }
}

#[test]
fn money_has_the_decimal_separator_of_the_server() {
    let column = T::Money { has_decimal_comma: true };
    assert_eq!(convert(json!("1234.56"), None, &column, false).unwrap(), "1234,56");
    assert_eq!(convert(json!("1.234,56 €"), None, &column, false).unwrap(), "1.234,56 €");
}

#[test]
fn dots_separate_the_schema_from_the_table() {
    let table = |values, topic| settings(values).table(topic, None).map(|table| (table.schema, table.name));
    assert_eq!(table(&[], "shop.a.B"), Ok((Some("a".into()), "B".into())));
    assert_eq!(table(&[("quote.sql.identifiers", "never")], "B"), Ok((None, "b".into())));
    assert_eq!(table(&[("table.name.normalize", "true")], "x.a-b"), Ok((None, "x_a_b".into())));
    assert_eq!(table(&[("topics.to.tables.mapping", "a:b")], "a"), Ok((None, "b".into())));
    assert_eq!(table(&[("connector.class", debezium::CLASS)], "x.A-b"), Ok((None, "x_a-b".into())));
    assert!(table(&[], "other.a.b").is_err());
}

#[test]
fn copy_is_not_used_for_a_generated_key() {
    let settings = settings(&[("pk.mode", "record_value")]);
    let records = testing::records([Value::RawJson(br#"{"id":1}"#.into())]);
    let change = Change::read(&records[0], [None; 2], &settings).unwrap().unwrap();
    for (generation, uses_copy) in [(Generation::Identity, true), (Generation::Computed, false)] {
        let columns = vec![Column { name: "id".into(), generation, ..Column::default() }];
        let table = Rc::new(Table { columns, supports_copy: true, ..Table::default() });
        assert_eq!(Plan::new(table, &change, Dialect::Postgres).unwrap().copy().is_some(), uses_copy);
    }
}

#[test]
fn times_in_events_without_a_schema_are_refused_if_another_unit_is_likely() {
    for (number, column, expected) in [
        (1_700_000_000_000_i64, T::Timestamp(3), Some("2023-11-14 22:13:20")),
        (1_700_000_000_000_000, T::Timestamp(6), Some("2023-11-14 22:13:20")),
        (0, T::ZonedTimestamp, Some("1970-01-01 08:00:00")),
        (i64::MAX, T::Timestamp(6), Some("infinity")),
        (3_600_000_000, T::Time(6), Some("01:00:00")),
        (1_700_000_000_000, T::Timestamp(6), None),
        (100_000_000_000_000, T::Timestamp(0), None),
        (3_600_000, T::Time(6), None),
        (3_600_000_000, T::Time(0), None),
    ] {
        assert_eq!(convert(json!(number), None, &column, true).ok().as_deref(), expected, "{number}");
    }
}

#[test]
fn update_event_needs_a_stated_mode() {
    let records = testing::records([Value::RawJson(br#"{"op":"u","source":{},"after":{"id":1}}"#.into())]);
    let error = Change::read(&records[0], [None; 2], &settings(&[])).err().unwrap();
    assert!(error.stops_task && error.reason.contains("insert.mode=upsert and pk.mode=record_key"));
    assert!(Change::read(&records[0], [None; 2], &settings(&[("insert.mode", "insert")])).unwrap().is_some());
}

#[test]
fn placeholder_is_a_real_value_in_a_complete_row() {
    let settings = settings(&[("insert.mode", "upsert"), ("pk.mode", "record_value"), ("pk.fields", "id")]);
    for (op, version, header, is_written) in [
        ("r", "3.7", "other", true),
        ("c", "3.7", "__debezium.context.taskId", true),
        ("c", "tidelog-1", "other", true),
        ("c", "tidelog-1", "__debezium.oldkey", false),
        ("u", "tidelog-1", "other", false),
    ] {
        let after = json!({"id": 1, "s": "__debezium_unavailable_value"});
        let event = json!({"op": op, "source": {"version": version}, "after": after});
        let mut records = testing::records([Value::RawJson(event.to_string().into())]);
        records[0].headers.push((header.to_owned(), None));
        let change = Change::read(&records[0], [None; 2], &settings).unwrap().unwrap();
        assert_eq!(change.fields.iter().any(|field| field.name == "s"), is_written, "{op} {version} {header}");
    }
}

#[test]
fn fields_that_share_a_column_are_both_named() {
    let settings = settings(&[]);
    let records = testing::records([Value::RawJson(br#"{"id":1,"ID":2}"#.into())]);
    let change = Change::read(&records[0], [None; 2], &settings).unwrap().unwrap();
    let table = Table { columns: vec![Column { name: "id".into(), ..Column::default() }], ..Table::default() };
    let error = Plan::new(Rc::new(table), &change, Dialect::Postgres).err().unwrap();
    assert!(error.contains(r#"the fields "id" and "ID""#), "{error}");
}
