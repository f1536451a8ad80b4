//! Headers and numbers are read and written as by Kafka's converters, of which `.ci/connect/golden` asks for every case what they make.

use bytes::Bytes;
use proptest::prelude::*;
use tidelog_spi::data::{Datum, Kind, Schema, Text, Value};
use tidelog_spi::numbers::Number;
use tidelog_spi::{header, json};

use crate::show;

const CASES: &str = include_str!("golden/converter-cases.txt");
const KAFKA: &str = include_str!("golden/converter-kafka.txt");

fn written(datum: &Datum) -> Result<String, String> {
    let text = header::write(datum)?;
    Ok(text.map_or("nothing".to_owned(), |text| show::text(&String::from_utf8_lossy(&text))))
}

fn ours(case: &Value) -> Result<String, String> {
    if let Value::String(text) = case {
        let datum = header::read(Some(text.as_bytes()));
        return Ok(format!("{}\t{}", show::datum(&datum), written(&datum)?));
    }
    let schema = show::read_schema(show::get(case, "schema"));
    let datum = Datum { value: show::read_value(show::get(case, "value"), schema.as_ref()), schema };
    let Value::String(converter) = show::get(case, "converter") else { return written(&datum) };
    let converter = Number::named(&converter.to_str()).expect("one of Kafka's");
    let Value::String(bytes) = show::get(case, "bytes") else {
        let bytes = converter.write(&datum.value)?;
        return Ok(show::value(&bytes.map_or(Value::Null, Value::Bytes), None));
    };
    let bytes = Bytes::from(hex::decode(&*bytes.to_str()).expect("hexadecimal"));
    Ok(show::datum(&converter.read(Some(&bytes))?))
}

#[test]
fn every_case_is_what_kafka_makes_of_it() {
    assert_eq!(CASES.lines().count(), KAFKA.lines().count());
    let mut others = Vec::new();
    for (case, kafka) in CASES.lines().zip(KAFKA.lines()) {
        let read = json::read(&Bytes::from_static(case.as_bytes())).expect("JSON");
        let ours = ours(&read).unwrap_or_else(|_| "refused".to_owned());
        if ours != kafka {
            others.push(format!("{case}\n  kafka {kafka}\n  ours  {ours}"));
        }
    }
    assert!(others.is_empty(), "{} of {}\n{}", others.len(), CASES.lines().count(), others.join("\n"));
}

/// Where Kafka gives a list of strings that has a number in it, or a date that nothing says is one.
#[test]
fn what_a_schema_cannot_say_has_none() {
    let read = |text: &'static str| header::read(Some(&Bytes::from_static(text.as_bytes())));
    assert_eq!(show::datum(&read(r#"[[1],["a"]]"#)), r#"-: [[1b], ["a"]]"#);
    assert_eq!(show::datum(&read("[1,true,2020-01-02]")), r#"string: "[1,true,2020-01-02]""#);
    assert_eq!(show::datum(&read("[1.5,99999999999999999999]")), r#"string: "[1.5,99999999999999999999]""#);
}

#[test]
fn deep_lists_stay_text() {
    let deep = "[".repeat(100_000);
    let datum = header::read(Some(&Bytes::from(deep.clone())));
    assert_eq!(datum.value, Value::String(Text::from(deep)));
}

proptest! {
    #[test]
    fn what_a_header_says_is_written_again(text in r#"[\[\]{}:," \\a1.5e-]{0,12}|null|true|[0-9-]{1,20}|\PC{0,8}"#) {
        let datum = header::read(Some(&Bytes::from(text)));
        if let Some(again) = header::write(&datum).expect("it was read") {
            let once_more = header::read(Some(&again));
            // Days before 1970 are written as times of day, as by Kafka, and lists with quotes in them get more of them.
            let is_time = datum.schema.as_ref().is_some_and(|schema| schema.name.is_some());
            if !is_time && !matches!(datum.value, Value::Array(_) | Value::Map(_)) {
                prop_assert_eq!(once_more.value, datum.value);
            }
        }
    }

    #[test]
    fn numbers_come_back(number in any::<i64>(), double in any::<f64>(), truth in any::<bool>()) {
        for (converter, value) in [
            (Number::Boolean, Value::Boolean(truth)),
            (Number::Short, Value::Int16(number as i16)),
            (Number::Integer, Value::Int32(number as i32)),
            (Number::Long, Value::Int64(number)),
            (Number::Double, Value::Float64(double)),
        ] {
            let bytes = converter.write(&value).expect("it fits");
            prop_assert_eq!(converter.read(bytes.as_ref()).expect("it was written").value, value);
        }
    }

    #[test]
    fn no_bytes_make_it_panic(bytes in any::<Vec<u8>>(), scale in any::<i32>()) {
        let bytes = Bytes::from(bytes);
        let _ = header::write(&header::read(Some(&bytes)));
        let schema = Schema { name: Some("org.apache.kafka.connect.data.Decimal".to_owned()), parameters: vec![("scale".to_owned(), scale.to_string())], ..Schema::new(Kind::Bytes) };
        let _ = header::write(&Datum { schema: Some(schema.into()), value: Value::Bytes(bytes) });
    }
}
