//! Functions on strings that hold JSON.

use std::collections::BTreeMap;

use tidelog_schemas::Value as Json;

use super::function::{Call, Function, Outcome, count, scalar, strings};
use crate::cast;
use crate::error::{DataError, excerpt};
use crate::json::{self, Style};
use crate::types::{Field, SqlType};
use crate::value::Value;

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    scalar("EXTRACTJSONFIELD", "json STRING, path STRING -> STRING",
        "Returns the value at a path of `.name`, `[\"name\"]` and `[index]`, with indexes from 0. A string loses its \
            quotes.",
        &[r#"EXTRACTJSONFIELD('{"a":[{"b":"x"}]}', '$.a[0].b') == "x""#], extract),
    scalar("IS_JSON_STRING", "text STRING -> BOOLEAN", "Returns whether a text is JSON. It is never NULL.",
        &["IS_JSON_STRING('{') == false"],
        |args, _| Ok(Value::Boolean(Json::from_json(args[0].as_str()).is_ok()))).with_nulls(),
    scalar("JSON_ARRAY_CONTAINS", "json STRING, item SIMPLE -> BOOLEAN",
        "Returns whether the JSON is an array that has an item.",
        &["JSON_ARRAY_CONTAINS('[1, 2]', 2) == true"], contains).with_nulls(),
    scalar("JSON_ARRAY_LENGTH", "json STRING -> INT", "Counts the items of an array. Other JSON gives NULL.",
        &["JSON_ARRAY_LENGTH('[1, [2, 3]]') == 2"],
        |args, _| if let Json::Array(items) = parse(&args[0])? { count(items.len()) } else { Ok(Value::Null) }),
    scalar("JSON_CONCAT", "json STRING... -> STRING",
        "Merges objects. If any argument is not an object, it joins them all into an array.",
        &["JSON_CONCAT('[1]', '2') == \"[1,2]\""], concat),
    scalar("JSON_ITEMS", "json STRING -> ARRAY<STRING>", "Returns the JSON of each item of an array.",
        &[r#"JSON_ITEMS('[1, {}]') == ["1","{}"]"#],
        items),
    scalar("JSON_KEYS", "json STRING -> ARRAY<STRING>", "Returns the keys of an object.",
        &[r#"JSON_KEYS('{"b":1,"a":2}') == ["b","a"]"#],
        keys),
    scalar("JSON_RECORDS", "json STRING -> MAP<STRING,STRING>",
        "Returns the keys of an object, each with its value as EXTRACTJSONFIELD returns it.",
        &[r#"JSON_RECORDS('{"a": [1]}') == {"a":"[1]"}"#], records),
    scalar("TO_JSON_STRING", "value T -> STRING",
        "Converts any value to JSON, with the fields of structs sorted by name.",
        &[r#"TO_JSON_STRING(STRUCT(b := 1, a := 2)) == "{\"A\":2,\"B\":1}""#], to_json).with_nulls(),
];

/// Like ksqlDB, ignores what follows the first value.
fn parse(text: &Value) -> Result<Json, DataError> {
    Ok(Json::from_json(json::Reader::new(text.as_bytes())?.raw()?)?)
}

/// Returns a string without its quotes, and any other value as JSON.
fn unquoted(json: &Json) -> Value {
    json.as_str().map_or_else(|| Value::string(json.to_string()), Value::string)
}

/// Returns the first name or index of a path, and the rest.
fn next_step(path: &str) -> Option<(&str, &str)> {
    if let Some(rest) = path.strip_prefix('.') {
        let (name, rest) = rest.split_at(rest.find(['.', '[']).unwrap_or(rest.len()));
        return (!name.is_empty()).then_some((name, rest));
    }
    let enclosed = |(open, close): (&str, &str)| path.strip_prefix(open)?.split_once(close);
    [("[\"", "\"]"), ("['", "']"), ("[", "]")].into_iter().find_map(enclosed)
}

fn extract(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let invalid = || DataError::new(format!("invalid path '{}': write it like $.name[0]", excerpt(args[1].as_str())));
    let mut path = args[1].as_str().strip_prefix('$').ok_or_else(invalid)?;
    let root = parse(&args[0])?;
    let mut found = Some(&root);
    while !path.is_empty() {
        let (step, rest) = next_step(path).ok_or_else(invalid)?;
        path = rest;
        found = match found {
            Some(Json::Array(items)) => step.parse().ok().and_then(|index: usize| items.get(index)),
            other => other.and_then(|object| object.get(step)),
        };
    }
    Ok(found.map_or(Value::Null, unquoted))
}

fn contains(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let Ok(Json::Array(items)) = parse(&args[0]) else { return Ok(Value::Boolean(false)) };
    Ok(Value::Boolean(items.iter().any(|item| match (item, &args[1]) {
        (Json::Null, Value::Null) => true,
        (Json::Bool(item), Value::Boolean(wanted)) => item == wanted,
        (Json::Int(item), Value::Int(_) | Value::BigInt(_)) => *item == args[1].as_i64(),
        (Json::Number(_), Value::Double(_) | Value::Decimal(_)) => item.as_f64() == Some(args[1].as_f64()),
        (Json::String(item), Value::String(wanted)) => item == wanted,
        _ => false,
    })))
}

fn concat(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let all = args.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
    if let [only] = &all[..] {
        return Ok(Value::string(only.to_string()));
    }
    if !all.iter().all(|json| matches!(json, Json::Object(_))) {
        let items = all.into_iter().flat_map(|json| if let Json::Array(items) = json { items } else { vec![json] });
        return Ok(Value::string(Json::Array(items.collect()).to_string()));
    }
    let mut merged = Vec::new();
    let mut positions = BTreeMap::new();
    for field in all.into_iter().flat_map(|json| if let Json::Object(fields) = json { fields } else { Vec::new() }) {
        let position = *positions.entry(field.0.clone()).or_insert(merged.len());
        if position == merged.len() { merged.push(field) } else { merged[position] = field }
    }
    Ok(Value::string(Json::Object(merged).to_string()))
}

fn items(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let Json::Array(items) = parse(&args[0])? else { return Ok(Value::Null) };
    Ok(strings(items.iter().map(Json::to_string)))
}

fn keys(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let Json::Object(fields) = parse(&args[0])? else { return Ok(Value::Null) };
    Ok(strings(fields.iter().map(|(key, _)| key)))
}

fn records(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let Json::Object(fields) = parse(&args[0])? else { return Ok(Value::Null) };
    Ok(Value::map(fields.iter().map(|(key, value)| (Value::string(key), unquoted(value))).collect()))
}

fn to_json(args: &[Value], call: &mut Call<'_>) -> Outcome {
    let sorted = sort_fields(call.first_type);
    let mut out = Vec::new();
    if sorted == *call.first_type {
        json::write(&args[0], &sorted, Style::Client, &mut out);
    } else {
        json::write(&cast::cast(&args[0], call.first_type, &sorted)?, &sorted, Style::Client, &mut out);
    }
    Ok(Value::string(String::from_utf8_lossy(&out)))
}

fn sort_fields(ty: &SqlType) -> SqlType {
    match ty {
        SqlType::Array(item) => SqlType::array(sort_fields(item)),
        SqlType::Map(key, value) => SqlType::map(sort_fields(key), sort_fields(value)),
        SqlType::Struct(fields) => {
            let mut fields: Vec<Field> = fields.iter().map(|it| Field::new(&it.name, sort_fields(&it.ty))).collect();
            fields.sort_by(|a, b| a.name.cmp(&b.name));
            SqlType::Struct(fields)
        }
        _ => ty.clone(),
    }
}
