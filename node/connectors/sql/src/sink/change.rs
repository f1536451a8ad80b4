//! Reads a record as a change of one row. The value is a row, a tombstone, or one of Debezium's change events.

use std::borrow::Cow;
use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use tidelog_sdk::{SinkRecord, Value, json};

use super::json::{Item, Members, member, members};
use super::schema::Schema;
use super::settings::{KeyMode, Operation, PLACEHOLDER, Settings};

/// The placeholder in columns of text, bytes, `hstore`, and arrays of text, bytes, numbers and UUIDs.
static PLACEHOLDERS: LazyLock<[String; 8]> = LazyLock::new(|| {
    let base64 = BASE64_STANDARD.encode(PLACEHOLDER);
    [
        PLACEHOLDER.to_owned(),
        base64.clone(),
        json!({PLACEHOLDER: PLACEHOLDER}).to_string(),
        json!([PLACEHOLDER]).to_string(),
        json!([base64]).to_string(),
        json!(PLACEHOLDER.as_bytes()).to_string(),
        json!(PLACEHOLDER.bytes().map(f64::from).collect::<Vec<_>>()).to_string(),
        json!(["b68a35a7-17ad-35b3-af2a-ae46edb4545a"]).to_string(),
    ]
});
/// A geometry has the placeholder as its `wkb`. Its other fields depend on the type and on Debezium's version.
static GEOMETRY_PLACEHOLDER: LazyLock<String> =
    LazyLock::new(|| format!(r#""wkb":"{}""#, BASE64_STANDARD.encode(PLACEHOLDER)));
/// No supported database allows more columns.
const FIELDS_MAX: usize = 4096;

pub(super) struct Field<'a> {
    pub(super) name: Cow<'a, str>,
    pub(super) item: Item<'a>,
    pub(super) schema: Option<&'a Schema>,
}

impl Field<'_> {
    /// Whether the field has a type, from which a column could be made.
    pub(super) fn is_typed(&self) -> bool {
        self.schema.is_some() || self.item != Item::Null
    }

    fn is_placeholder(&self) -> bool {
        let text = match &self.item {
            Item::Text(text) => &**text,
            Item::Object(json) if json.contains(&*GEOMETRY_PLACEHOLDER) => return true,
            Item::Array(json) | Item::Object(json) => json,
            _ => return false,
        };
        PLACEHOLDERS.iter().any(|placeholder| placeholder == text)
    }
}

pub(super) struct Change<'a> {
    pub(super) operation: Operation,
    /// The fields of the key, followed by the others.
    pub(super) fields: Vec<Field<'a>>,
    pub(super) key_length: usize,
    /// Whether the record is one of Debezium's change events.
    pub(super) is_event: bool,
}

impl<'a> Change<'a> {
    pub(super) fn read(
        record: &'a SinkRecord,
        [key_schema, value_schema]: [Option<&'a Schema>; 2],
        settings: &'a Settings,
    ) -> Result<Self, String> {
        let (op, mut values) = read_value(&record.value, value_schema, settings)?;
        let mut operation = match op.as_deref() {
            Some("t") if settings.may_truncate => {
                return Ok(Self { operation: Operation::Truncate, fields: Vec::new(), key_length: 0, is_event: true });
            }
            Some("t") => return Err("the record truncates the table, but truncate.enabled is false".to_owned()),
            op if op != Some("d") && record.value != Value::Null => settings.mode,
            _ if settings.may_delete => Operation::Delete,
            _ => return Err("the record deletes a row, but delete.enabled is false".to_owned()),
        };
        let key = read_key(record, key_schema, &mut values, settings)?;
        values.retain(|field| {
            let is_listed = settings.value_fields.iter().any(|name| *name == field.name);
            (is_listed || settings.value_fields.is_empty()) && key.iter().all(|part| part.name != field.name)
        });
        if operation != Operation::Insert
            && let Some(field) = values.iter().find(|field| field.is_placeholder())
        {
            // An update of the key arrives as a delete and a create, so no row has the value any more.
            if op.as_deref() == Some("c") {
                let hint = "set REPLICA IDENTITY FULL on the source table";
                return Err(format!("the new row lacks the value of {:?}: {hint}", field.name));
            }
            values.retain(|field| !field.is_placeholder());
            operation = if operation == Operation::Upsert { Operation::PartialUpsert } else { operation };
        }
        for field in values.iter_mut().filter(|field| settings.replaces_nulls && field.item == Item::Null) {
            field.item = Item::new(field.schema.and_then(|schema| schema.default.as_deref()).unwrap_or("null"))?;
        }
        let key_length = key.len();
        values.splice(0..0, key);
        Ok(Self { operation, fields: values, key_length, is_event: op.is_some() })
    }
}

fn fields<'a>(members: Members<'a>, schema: Option<&'a Schema>) -> Result<Vec<Field<'a>>, String> {
    if members.len() > FIELDS_MAX {
        return Err(format!("the record has {} fields, and the limit is {FIELDS_MAX}", members.len()));
    }
    let members = members.into_iter().enumerate();
    Ok(members
        .map(|(nth, (name, item))| Field { schema: schema.and_then(|it| it.member(nth, &name)), name, item })
        .collect())
}

/// Returns the `op` of a change event, and the fields of the row.
fn read_value<'a>(
    value: &'a Value,
    schema: Option<&'a Schema>,
    settings: &'a Settings,
) -> Result<(Option<Cow<'a, str>>, Vec<Field<'a>>), String> {
    let outer = match Item::from_value(value)? {
        Item::Object(object) => members(object)?,
        _ if *value == Value::Null => Vec::new(),
        item @ Item::Text(_) => {
            return Ok((None, vec![Field { name: (&settings.string_column).into(), item, schema }]));
        }
        _ => return Err("the value must be a struct, an object or a string".to_owned()),
    };
    if let [(first, Item::Object(json)), (second, _)] = &outer[..]
        && (schema.is_none() && first == "schema" && second == "payload" && json.contains("\"fields\""))
    {
        return Err("the value includes its schema: set value.converter.schemas.enable=true".to_owned());
    }
    if let Some(Item::Text(op)) = member(&outer, "op")
        && let Some(Item::Object(_)) = member(&outer, "source")
        && let Some(after) = member(&outer, "after").or_else(|| member(&outer, "before").map(|_| &Item::Null))
    {
        let row = match (&**op, after) {
            ("d" | "t", _) => Vec::new(),
            ("r" | "c" | "u", Item::Object(row)) => fields(members(row)?, schema.and_then(|it| it.member(1, "after")))?,
            _ => return Err("the change event has an unknown op, or its after is not a row".to_owned()),
        };
        return Ok((Some(op.clone()), row));
    }
    Ok((None, fields(outer, schema)?))
}

fn read_key<'a>(
    record: &'a SinkRecord,
    schema: Option<&'a Schema>,
    values: &mut Vec<Field<'a>>,
    settings: &'a Settings,
) -> Result<Vec<Field<'a>>, String> {
    let names = &settings.key_fields;
    let key = match settings.key_mode {
        KeyMode::None => return Ok(Vec::new()),
        KeyMode::Kafka => {
            let [partition, offset] =
                [record.partition.into(), record.offset].map(|n| Item::Number(n.to_string().into()));
            // Records of several topics can be routed to one name, and their offsets would then collide.
            let items = [Item::Text((*record.original_topic).into()), partition, offset];
            names.iter().zip(items).map(|(name, item)| Field { name: name.into(), item, schema: None }).collect()
        }
        KeyMode::RecordValue => take_fields(values, names)?,
        KeyMode::RecordKey => match (Item::from_value(&record.key)?, &names[..]) {
            (Item::Null, _) => Vec::new(),
            (Item::Object(object), _) => take_fields(&mut fields(members(object)?, schema)?, names)?,
            (item, [name]) => vec![Field { name: name.into(), item, schema }],
            _ => return Err("the key is not a struct, so pk.fields must name exactly one column".to_owned()),
        },
    };
    match key.iter().find(|field| field.item == Item::Null) {
        Some(field) => Err(format!("the key field {:?} is null", field.name)),
        None if key.is_empty() => Err("the record has no key, which pk.mode requires".to_owned()),
        None => Ok(key),
    }
}

/// Removes and returns the named fields, or all if there are no names.
fn take_fields<'a>(fields: &mut Vec<Field<'a>>, names: &[String]) -> Result<Vec<Field<'a>>, String> {
    if names.is_empty() {
        return Ok(std::mem::take(fields));
    }
    let take = |name: &String| match fields.iter().position(|field| field.name == *name) {
        Some(nth) => Ok(fields.remove(nth)),
        None => Err(format!("the record lacks the key field {name:?}")),
    };
    names.iter().map(take).collect()
}
