//! Transforms fail on a record that they would expand beyond the size limit.

use std::sync::Arc;

use tidelog_spi::{Datum, Field, Kind, Schema, Text, Value};
use tidelog_transforms::{Record, Transforms};

fn error(settings: &[(&str, &str)], value: Datum) -> String {
    let settings = settings.iter().map(|(key, value)| (format!("transforms.t.{key}"), (*value).to_owned()));
    let settings = settings.chain([("transforms".to_owned(), "t".to_owned())]).collect();
    let (mut transforms, _) = Transforms::read(&settings).expect("valid settings");
    transforms.apply(Record { value, ..Record::default() }).err().map(|failed| failed.why).unwrap_or_default()
}

fn text(text: String) -> Value {
    Value::String(Text::from(text))
}

#[test]
fn flatten_limits_the_names_that_it_repeats() {
    let long = "n".repeat(1 << 20);
    let leaves = (0..200).map(|nth| (text(nth.to_string()), Value::Null)).collect();
    let map = Datum { schema: None, value: Value::Map(vec![(text(long.clone()), Value::Map(leaves))]) };
    assert!(error(&[("type", "Flatten$Value")], map).contains("the record expands"));

    let field = |name, kind| Field { name, schema: Arc::new(Schema::new(kind).optional()) };
    let leaves = (0..200).map(|nth| field(nth.to_string(), Kind::Int8)).collect();
    let schema = Arc::new(Schema::new(Kind::Struct(vec![field(long, Kind::Struct(leaves))])));
    let structure = Datum { value: Value::Struct(Arc::clone(&schema), vec![Value::Null]), schema: Some(schema) };
    assert!(error(&[("type", "Flatten$Value")], structure).contains("the schema expands"));
}

#[test]
fn copies_of_a_field_count_towards_the_limit() {
    let value = Datum { schema: None, value: Value::Map(vec![(text("f".to_owned()), text("v".repeat(60 << 20)))]) };
    let to_key = [("type", "ValueToKey"), ("fields", "f")];
    let to_headers = [("type", "HeaderFrom$Value"), ("fields", "f,f"), ("headers", "a,b"), ("operation", "move")];
    for settings in [&to_key[..], &to_headers] {
        assert!(error(settings, value.clone()).contains("the record expands"), "{settings:?}");
    }
}
