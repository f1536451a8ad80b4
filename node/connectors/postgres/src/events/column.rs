//! A column as a field of a key or a value.

use serde_json::{Value as Json, json};
use tidelog_sdk::{Error, Result};

use crate::json::{WriteJson, required, with};
use crate::pgoutput::Cell;
use crate::settings::{Format, Mask};
use crate::types::{Modes, SqlType, Type};

/// A longer text cannot fit into a record, even if it is the hexadecimal form of bytes.
const TEXT_BYTES_MAX: usize = 32 << 20;
/// A longer value is not repeated in a header, where it could make the record too large.
const EXACT_BYTES_MAX: usize = 1 << 20;
/// How much of a value an error message quotes.
const QUOTED_CHARS_MAX: usize = 60;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ColumnDefinition {
    pub name: String,
    pub sql_type: SqlType,
    pub is_optional: bool,
    /// The SQL expression of the default.
    pub default: Option<String>,
    /// Whether a row has had a null in this column.
    pub has_nulls: bool,
}

#[derive(Debug)]
pub(super) struct Field {
    /// The column's index in a row.
    pub index: usize,
    /// The field's name as JSON, with the colon.
    pub label: String,
    pub schema: Json,
    pub mask: Option<Mask>,
    kind: Type,
    /// The column's declared length.
    length: usize,
    /// The JSON for each kind of [`Cell`] without text.
    null: Vec<u8>,
    absent: Vec<u8>,
    unchanged: Option<Vec<u8>>,
    /// Set if some values are exact only with their text in a header.
    loss: Option<Loss>,
}

#[derive(Debug)]
struct Loss {
    /// The longest text that the header holds.
    bytes_max: usize,
    sql_type: SqlType,
    modes: Modes,
}

impl Field {
    pub(super) fn new(format: &Format, index: usize, column: &ColumnDefinition, kind: Type) -> Self {
        let name = format.field_names.field(&column.name);
        let mut schema = with(required(&name, kind.schema()), "optional", column.is_optional);
        let default = column.default.as_ref().and_then(|sql| kind.default_value(sql, &column.sql_type));
        if let Some(default) = default.as_ref().and_then(|json| serde_json::from_slice(json).ok()) {
            schema["default"] = default;
        }
        let null = b"null".to_vec();
        let absent = default.or_else(|| kind.zero(&column.sql_type)).filter(|_| !column.is_optional);
        let loss = kind.needs_exact_text(&column.sql_type, &format.modes).then(|| Loss {
            bytes_max: if format.has_exact_header { EXACT_BYTES_MAX } else { 0 },
            sql_type: column.sql_type.clone(),
            modes: format.modes,
        });
        Self {
            loss,
            index,
            label: format!("{}:", json!(name)),
            schema,
            mask: None,
            length: column.sql_type.size().0 as usize,
            absent: absent.unwrap_or_else(|| null.clone()),
            null,
            unchanged: format.placeholder.as_ref().and_then(|bytes| kind.placeholder(bytes)),
            kind,
        }
    }

    /// Moves the schema's default into a parameter. Converters and transforms then keep nulls, and the SQL sink can
    /// still declare the default.
    pub(super) fn hide_default(&mut self) {
        if let Some(default) = self.schema.as_object_mut().and_then(|schema| schema.remove("default")) {
            self.schema["parameters"]["tidelog.default"] = default.to_string().into();
        }
    }

    /// Lets converters and sinks follow the renames of a column.
    pub(super) fn describe_renames(&mut self, format: &Format, names: &[String]) {
        if !names.is_empty() {
            let names: Json = names.iter().map(|name| json!(format.field_names.field(name))).collect();
            self.schema["parameters"]["tidelog.former.names"] = names.to_string().into();
        }
    }

    pub(super) fn masked(mut self, mask: Option<&Mask>, name: &str, sql_type: &SqlType) -> Result<Self> {
        let Some(mask) = mask else { return Ok(self) };
        let (mask, parameter, value) = match *mask {
            // The text of bytes is `\x` and two digits for each.
            Mask::Truncate(length) if matches!(self.kind, Type::Bytes(_)) => {
                (Mask::Truncate(length.saturating_add(1).saturating_mul(2)), "truncateLength", length.to_string())
            }
            Mask::Truncate(length) if sql_type.is_character() => (mask.clone(), "truncateLength", length.to_string()),
            Mask::Truncate(_) => return Ok(self),
            _ if sql_type.is_character() => (mask.clone(), "masked", "true".to_owned()),
            _ => return Err(Error::config(format!("cannot mask {name}, which is not text: use column.exclude.list"))),
        };
        self.schema["parameters"][parameter] = value.into();
        for json in [&mut self.null, &mut self.absent].into_iter().filter(|_| sql_type.is_character()) {
            let text = serde_json::from_slice::<String>(json).ok();
            if text.is_some() || matches!(mask, Mask::Asterisks(_)) {
                json.clear();
                json.json(&mask.apply(&text.unwrap_or_default(), self.length));
            }
        }
        Ok(Self { mask: Some(mask), ..self })
    }

    pub(super) fn is_injective(&self, sql_type: &SqlType) -> bool {
        self.kind.is_injective(sql_type)
    }

    pub(super) fn may_lose(&self) -> bool {
        self.mask.is_none() && self.kind.may_lose()
    }

    /// Returns the JSON of a value and the server's text, if the former does not determine the latter.
    pub(super) fn exact(&self, cell: Cell<'_>) -> Option<[String; 2]> {
        let Cell::Text(bytes) = cell else { return None };
        let text = str::from_utf8(bytes).ok().filter(|text| text.len() <= EXACT_BYTES_MAX && self.kind.loses(text))?;
        let mut json = Vec::new();
        self.kind.write(text, &mut json)?;
        Some([String::from_utf8(json).ok()?, text.to_owned()])
    }

    /// Appends the value, or a part of it in the case of an error.
    pub(super) fn write(&self, cell: Cell<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let omitted = "the server omits the unchanged value: set REPLICA IDENTITY FULL on the table";
        let json = match cell {
            Cell::Null => &self.null,
            Cell::Absent => &self.absent,
            Cell::Unchanged => self.unchanged.as_ref().ok_or(omitted)?,
            Cell::Text(bytes) => {
                let text = str::from_utf8(bytes).map_err(|_| "the value is not valid UTF-8")?;
                let masked = self.mask.as_ref().map(|mask| mask.apply(text, self.length));
                let text = masked.as_deref().unwrap_or(text);
                if text.len() > TEXT_BYTES_MAX {
                    return Err("the record exceeds 16 MiB: exclude or truncate the column".to_owned());
                }
                if let Some(Loss { bytes_max, sql_type, modes }) = &self.loss
                    && text.len() > *bytes_max
                    && self.kind.alters(text, sql_type, modes)
                {
                    return Err(format!(
                        "cannot convert {text:.QUOTED_CHARS_MAX$} exactly without the header __tidelog.exact: set \
                         tidelog.lossless.types to true, or to false to accept the loss"
                    ));
                }
                let invalid = || format!("cannot convert {text:.QUOTED_CHARS_MAX$}: {}", self.kind.limit());
                return self.kind.write(text, out).ok_or_else(invalid);
            }
        };
        out.extend_from_slice(json);
        Ok(())
    }
}

/// Adds the SQL type to the schema of a field of the value, if the settings request that.
pub(super) fn describe_source_type(
    format: &Format,
    table: &str,
    column: &ColumnDefinition,
    schema: &mut Json,
) -> Result<()> {
    let is_serial = column.default.as_ref().is_some_and(|sql| sql.starts_with("nextval("));
    let name = match &*column.sql_type.declared {
        "int2" if is_serial => "smallserial",
        "int4" if is_serial => "serial",
        "int8" if is_serial => "bigserial",
        name => name,
    };
    if format.described_columns.matches(&format!("{table}.{}", column.name))?
        || format.described_types.matches(&format!("{table}.{name}"))?
    {
        let (length, scale) = column.sql_type.size();
        let parameters = [("type", name.to_uppercase()), ("length", length.to_string()), ("name", column.name.clone())];
        for (parameter, value) in parameters.into_iter().chain(scale.map(|scale| ("scale", scale.to_string()))) {
            schema["parameters"][format!("__debezium.source.column.{parameter}")] = value.into();
        }
    }
    Ok(())
}
