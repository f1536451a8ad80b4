//! Reads a record as a change of one row. The value is a row, a tombstone, or one of Debezium's change events.

use std::borrow::Cow;
use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use tidelog_sdk::{SinkRecord, Value, json};

use super::json::{Item, Members, elements, member, members};
use super::schema::Schema;
use super::settings::{KeyMode, Operation, PLACEHOLDER, Settings};

/// The placeholder in columns of text, bytes, `hstore`, and arrays of these, of numbers and of UUIDs.
static PLACEHOLDERS: LazyLock<[String; 9]> = LazyLock::new(|| {
    let base64 = BASE64_STANDARD.encode(PLACEHOLDER);
    [
        PLACEHOLDER.to_owned(),
        base64.clone(),
        json!({PLACEHOLDER: PLACEHOLDER}).to_string(),
        json!([PLACEHOLDER]).to_string(),
        json!([json!({PLACEHOLDER: PLACEHOLDER}).to_string()]).to_string(),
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
    /// The text of the value in the source database, if its encoding has lost something.
    pub(super) exact: Option<Cow<'a, str>>,
    /// The name that later records have for the field.
    pub(super) new_name: Option<String>,
}

impl<'a> Field<'a> {
    pub(super) fn new(name: impl Into<Cow<'a, str>>, item: Item<'a>, schema: Option<&'a Schema>) -> Self {
        Self { name: name.into(), item, schema, exact: None, new_name: None }
    }

    pub(super) fn column_name(&self) -> &str {
        self.new_name.as_deref().unwrap_or(&self.name)
    }

    pub(super) fn former_names(&self) -> &'a [String] {
        self.schema.map_or(&[], |schema| &schema.former_names)
    }

    /// Whether the field has a type, from which a column could be made.
    pub(super) fn is_typed(&self) -> bool {
        self.schema.is_some() || self.item != Item::Null
    }

    fn is_placeholder(&self) -> bool {
        let text = match &self.item {
            Item::Text(text) => &**text,
            Item::Array(json) | Item::Object(json) if json.contains(&*GEOMETRY_PLACEHOLDER) => return true,
            Item::Array(json) | Item::Object(json) => json,
            _ => return false,
        };
        PLACEHOLDERS.iter().any(|placeholder| placeholder == text)
    }
}

/// Why a record is not a change of a row.
#[derive(Debug)]
pub(super) struct Unreadable {
    pub(super) reason: String,
    /// Whether a wrong setting would cause this for every record.
    pub(super) suggests_config: bool,
    /// Whether the task must stop even if it tolerates bad records.
    pub(super) stops_task: bool,
}

impl Unreadable {
    fn by_config(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), suggests_config: true, stops_task: false }
    }

    fn fatal(reason: String) -> Self {
        Self { reason, suggests_config: false, stops_task: true }
    }
}

impl From<String> for Unreadable {
    fn from(reason: String) -> Self {
        Self { reason, suggests_config: false, stops_task: false }
    }
}

/// The parts of a change event besides its row.
struct Event<'a> {
    op: Cow<'a, str>,
    source: &'a str,
}

pub(super) struct Change<'a> {
    pub(super) operation: Operation,
    /// The fields of the key, followed by the others.
    pub(super) fields: Vec<Field<'a>>,
    pub(super) key_length: usize,
    /// The JSON of `source`, if the record is one of Debezium's change events.
    pub(super) source: Option<&'a str>,
    pub(super) timestamp: i64,
}

impl<'a> Change<'a> {
    /// Returns `None` for a record that the settings skip.
    pub(super) fn read(
        record: &'a SinkRecord,
        [key_schema, value_schema]: [Option<&'a Schema>; 2],
        settings: &'a Settings,
    ) -> Result<Option<Self>, Unreadable> {
        let is_tombstone = record.value == Value::Null;
        // A tombstone names no table, and the delete event before it has removed the row.
        if (is_tombstone && settings.routes_by_source)
            || value_schema.is_some_and(|it| it.is_metadata && settings.is_debezium)
        {
            return Ok(None);
        }
        let (event, mut values) = read_value(&record.value, value_schema, settings)?;
        let op = event.as_ref().map(|event| &*event.op);
        let source = event.as_ref().map(|event| event.source);
        let timestamp = record.timestamp;
        let mut operation = match op {
            Some("t") => Operation::Truncate,
            Some("d") => Operation::Delete,
            // The source sends a row again after a change of its columns. It is not a new row.
            Some("u") if settings.upserts_reread_rows && source.is_some_and(is_reread) => Operation::Upsert,
            Some("u") if !settings.is_mode_stated => {
                let hint = "set insert.mode=upsert and pk.mode=record_key to apply such records, or \
                            insert.mode=insert to append them as further rows";
                return Err(Unreadable::fatal(format!("a record updates a row: {hint}")));
            }
            _ if !is_tombstone => settings.mode,
            _ if record.key != Value::Null => Operation::Delete,
            _ if settings.may_delete == Some(false) => return Ok(None),
            _ => return Err(Unreadable::by_config("the record has neither a key nor a value")),
        };
        if !settings.allows(operation).map_err(|error| Unreadable::fatal(error.to_string()))? {
            return Ok(None);
        }
        if operation == Operation::Truncate {
            return Ok(Some(Self { operation, fields: Vec::new(), key_length: 0, source, timestamp }));
        }
        let mut key = read_key(record, key_schema, &mut values, settings)?;
        let filter = &settings.value_fields;
        if let Some(reason) = filter.near_miss(&record.topic, values.iter().map(|field| &*field.name)) {
            return Err(Unreadable::fatal(reason));
        }
        key.retain(|field| filter.accepts(&record.topic, &field.name, true));
        values
            .retain(|it| key.iter().all(|part| part.name != it.name) && filter.accepts(&record.topic, &it.name, false));
        if operation != Operation::Insert
            && let Some(field) = values.iter().find(|field| field.is_placeholder())
            && !is_complete(record, event.as_ref())
        {
            // An update of the key arrives as a delete and a create, so no row has the value any more. tidelog's source
            // adds the value unless the row has gone from this key, in which case a later event deletes it.
            if op == Some("c") && !source.is_some_and(is_from_tidelog) {
                let hint = "set REPLICA IDENTITY FULL on the source table";
                return Err(format!("the new row lacks the value of {:?}: {hint}", field.name).into());
            }
            values.retain(|field| !field.is_placeholder());
            operation = if operation == Operation::Upsert { Operation::PartialUpsert } else { operation };
        }
        for field in values.iter_mut().filter(|field| settings.replaces_nulls && field.item == Item::Null) {
            field.item = Item::new(field.schema.and_then(|schema| schema.default.as_deref()).unwrap_or("null"))?;
        }
        let key_length = key.len();
        values.splice(0..0, key);
        add_exact_values(record, &mut values);
        Ok(Some(Self { operation, fields: values, key_length, source, timestamp }))
    }

    pub(super) fn is_event(&self) -> bool {
        self.source.is_some()
    }
}

/// Returns the `source` of a change event.
pub(super) fn source(value: &Value) -> Option<&str> {
    let Ok(Item::Object(event)) = Item::from_value(value) else { return None };
    if let Item::Object(source) = member(&members(event).ok()?, "source")? { Some(*source) } else { None }
}

/// Returns whether a record has all values of its row, so that one that looks like the placeholder is real.
fn is_complete(record: &SinkRecord, event: Option<&Event<'_>>) -> bool {
    let has_header = |prefix: &str| record.headers.iter().any(|(name, _)| name.starts_with(prefix));
    let Some(Event { op, source }) = event else { return has_header("__tidelog.snapshot") };
    match &**op {
        "r" => true,
        // Only a header marks the insert of a key change. Debezium's other headers show that it has not been dropped.
        "c" => !has_header("__debezium.oldkey") && (is_from_tidelog(source) || has_header("__debezium.")),
        _ => is_from_tidelog(source) && is_reread(source),
    }
}

fn is_reread(source: &str) -> bool {
    let members = members(source).unwrap_or_default();
    member(&members, "snapshot").is_some_and(|snapshot| snapshot.to_text() == "incremental")
}

pub(super) fn is_from_tidelog(source: &str) -> bool {
    let members = members(source).unwrap_or_default();
    member(&members, "version").is_some_and(|version| version.to_text().starts_with("tidelog-"))
}

/// Reads the Postgres source's header, which has the encoding and the text of some fields. It does not apply to a field
/// that a transform has changed.
fn add_exact_values<'a>(record: &'a SinkRecord, fields: &mut [Field<'a>]) {
    let Some((_, Some(header))) = record.headers.iter().find(|(name, _)| name == "__tidelog.exact") else { return };
    for (name, pair) in members(std::str::from_utf8(header).unwrap_or_default()).unwrap_or_default() {
        if let Item::Array(pair) = pair
            && let [Item::Text(encoded), Item::Text(text)] = &elements(pair).unwrap_or_default()[..]
            && let Some(field) = fields.iter_mut().find(|field| field.name == name)
            && Item::new(encoded).is_ok_and(|item| item.means_the_same(&field.item))
        {
            field.exact = Some(text.clone());
        }
    }
}

fn fields<'a>(members: Members<'a>, schema: Option<&'a Schema>) -> Result<Vec<Field<'a>>, String> {
    if members.len() > FIELDS_MAX {
        return Err(format!("the record has {} fields, and the limit is {FIELDS_MAX}", members.len()));
    }
    let members = members.into_iter().enumerate();
    Ok(members
        .map(|(nth, (name, item))| {
            let schema = schema.and_then(|it| it.member(nth, &name));
            Field::new(name, item, schema)
        })
        .collect())
}

/// Returns the fields of the row, and the event if the value is one.
fn read_value<'a>(
    value: &'a Value,
    schema: Option<&'a Schema>,
    settings: &'a Settings,
) -> Result<(Option<Event<'a>>, Vec<Field<'a>>), Unreadable> {
    let outer = match Item::from_value(value)? {
        Item::Object(object) => members(object)?,
        _ if *value == Value::Null => Vec::new(),
        item @ Item::Text(_) => {
            return Ok((None, vec![Field::new(&settings.string_column, item, schema)]));
        }
        _ => return Err("the value must be a struct, an object or a string".to_owned().into()),
    };
    if let [(first, Item::Object(json)), (second, _)] = &outer[..]
        && (schema.is_none() && first == "schema" && second == "payload" && json.contains("\"fields\""))
    {
        return Err(Unreadable::by_config("the value includes its schema: set value.converter.schemas.enable=true"));
    }
    if let Some(Item::Text(op)) = member(&outer, "op")
        && let Some(&Item::Object(source)) = member(&outer, "source")
        && let Some(after) = member(&outer, "after").or_else(|| member(&outer, "before").map(|_| &Item::Null))
    {
        let row = match (&**op, after) {
            ("d" | "t", _) => Vec::new(),
            ("r" | "c" | "u", Item::Object(row)) => fields(members(row)?, schema.and_then(|it| it.member(1, "after")))?,
            _ => return Err("the change event has an unknown op, or its after is not a row".to_owned().into()),
        };
        return Ok((Some(Event { op: op.clone(), source }), row));
    }
    Ok((None, fields(outer, schema)?))
}

fn read_key<'a>(
    record: &'a SinkRecord,
    schema: Option<&'a Schema>,
    values: &mut Vec<Field<'a>>,
    settings: &'a Settings,
) -> Result<Vec<Field<'a>>, Unreadable> {
    let names = &settings.key_fields;
    let key = match settings.key_mode {
        KeyMode::None => return Ok(Vec::new()),
        KeyMode::Kafka => {
            let [partition, offset] =
                [record.partition.into(), record.offset].map(|n| Item::Number(n.to_string().into()));
            // Records of several topics can be routed to one name, and their offsets would then collide.
            let items = [Item::Text((*record.original_topic).into()), partition, offset];
            names.iter().zip(items).map(|(name, item)| Field::new(name, item, None)).collect()
        }
        KeyMode::RecordValue => take_fields(values, names)?,
        KeyMode::RecordHeader => take_fields(&mut header_fields(record), names)?,
        KeyMode::RecordKey => match (Item::from_value(&record.key)?, &names[..]) {
            (Item::Null, _) => Vec::new(),
            (Item::Object(object), _) => take_fields(&mut fields(members(object)?, schema)?, names)?,
            (item, [name]) => vec![Field::new(name, item, schema)],
            _ => {
                return Err(Unreadable::by_config(
                    "the key is not a struct, so pk.fields must name exactly one column",
                ));
            }
        },
    };
    match key.iter().find(|field| field.item == Item::Null) {
        Some(field) => Err(format!("the key field {:?} is null", field.name).into()),
        None if key.is_empty() => Err(Unreadable::by_config("the record has no key, which pk.mode requires")),
        None => Ok(key),
    }
}

/// Returns the headers other than those of change capture. The last one of a name counts.
fn header_fields(record: &SinkRecord) -> Vec<Field<'_>> {
    let mut fields: Vec<Field<'_>> = Vec::new();
    for (name, value) in record.headers.iter().take(FIELDS_MAX) {
        let item = match value.as_deref().map(String::from_utf8_lossy) {
            Some(text) if text.parse::<i64>().is_ok_and(|number| number.to_string() == text) => Item::Number(text),
            Some(text @ Cow::Borrowed(_)) => Item::Text(text),
            Some(_) => Item::Text(BASE64_STANDARD.encode(value.as_deref().unwrap_or_default()).into()),
            None => Item::Null,
        };
        match fields.iter_mut().find(|field| field.name == *name) {
            Some(field) => field.item = item,
            None if name.starts_with("__debezium.") || name.starts_with("__tidelog.") => {}
            None => fields.push(Field::new(name, item, None)),
        }
    }
    fields
}

/// Removes and returns the named fields, or all if there are no names.
fn take_fields<'a>(fields: &mut Vec<Field<'a>>, names: &[String]) -> Result<Vec<Field<'a>>, Unreadable> {
    if names.is_empty() {
        return Ok(std::mem::take(fields));
    }
    let take = |name: &String| match fields.iter().position(|field| field.name == *name) {
        Some(nth) => Ok(fields.remove(nth)),
        None => Err(Unreadable::by_config(format!("the record lacks the key field {name:?}"))),
    };
    names.iter().map(take).collect()
}
