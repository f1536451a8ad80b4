//! Takes the columns of a captured table from the schemas of its change events.

use tidelog_schemas::Schema;
use tidelog_schemas::typed::{Class, Member, Shape, find};

use super::change::{AFTER, ChangeEvent, Envelope};
use super::connect_json::{self, Wrapped};
use super::json_reading::Property;
use super::schema::shape_of;
use super::shape::{Inference, inferred, temporal_type, twins};
use super::spec::Format;
use crate::error::DataError;
use crate::types::{Field, SqlType};

/// The type of a decimal without a scale.
const WIDE_DECIMAL: SqlType = SqlType::Decimal(76, 38);

/// The schema of the keys or the values of a table's topic.
pub(crate) struct EventSchema {
    shape: Shape,
    json: Option<Property>,
}

impl EventSchema {
    pub(crate) fn registered(schema: &Schema, format: &Format) -> Result<Self, DataError> {
        Ok(Self { shape: shape_of(schema, format, None)?, json: Property::of_schema(schema) })
    }

    /// Returns the schema that Connect has put into a key or a value in JSON.
    pub(crate) fn embedded(bytes: &[u8]) -> Option<Self> {
        let wrapped = Wrapped::parse(bytes, None).filter(|wrapped| wrapped.schema != "null")?;
        let json = connect_json::describe(wrapped.schema).ok()??;
        Some(Self { shape: json.shape.clone(), json: Some(json) })
    }

    /// Returns whether a key has fields. A transform may have replaced it with its only one.
    pub(crate) fn has_fields(&self) -> bool {
        self.shape.class() == Class::Struct
    }

    pub(crate) fn key_columns(&self) -> Result<Vec<Field>, DataError> {
        if self.has_fields() { columns(&self.shape) } else { Ok(vec![Field::new("ROWKEY", column_type(&self.shape)?)]) }
    }

    fn row(&self) -> Option<&Shape> {
        let members = self.shape.view(Class::Struct).members();
        let row = members.iter().find(|member| &*member.name == AFTER)?;
        (row.shape.class() == Class::Struct && members.iter().any(|member| &*member.name == "op")).then_some(&row.shape)
    }

    pub(crate) fn row_columns(&self) -> Result<Vec<Field>, DataError> {
        columns(self.row().ok_or_else(|| DataError::new("it is not that of a change event with `op` and `after`"))?)
    }

    /// Returns whether a field of the row had another name.
    pub(crate) fn was_named(&self, field: &str, former: &str) -> bool {
        let json = self.json.as_ref().and_then(|event| event.get(AFTER)?.get(field));
        let members = self.row().map_or(&[][..], |row| row.view(Class::Struct).members());
        let member = find(members.iter().map(|member| &*member.name), field).map(|position| &members[position]);
        json.is_some_and(|json| json.was_named(former)) || member.is_some_and(|member| member.has_alias(former))
    }
}

impl Envelope {
    /// Keeps what a value in JSON tells about the table's columns.
    pub(crate) fn set_latest(&mut self, value: &[u8]) {
        let Some(wrapped) = Wrapped::parse(value, None) else { return };
        let event = ChangeEvent::of_json(wrapped.payload.as_bytes(), &mut |_| {});
        self.schema = Some(wrapped.schema.to_owned());
        self.time = event.ok().and_then(|event| event.time);
    }
}

fn columns(shape: &Shape) -> Result<Vec<Field>, DataError> {
    let members = shape.view(Class::Struct).members();
    let twins = twins(members.iter().map(|member| &*member.name));
    let column = |member: &Member| {
        let ty = column_type(&member.shape).map_err(|error| error.within(&member.name))?;
        let keeps_case = twins.iter().any(|twin| **twin == *member.name);
        Ok(Field::new(if keeps_case { member.name.to_string() } else { member.name.to_uppercase() }, ty))
    };
    members.iter().map(column).collect()
}

/// Unlike [`inferred`], it prefers the meaning that Debezium gives to a type.
fn column_type(shape: &Shape) -> Result<SqlType, DataError> {
    Ok(match shape {
        Shape::Wrapper(inner) | Shape::Defaulted(inner) | Shape::Zeroed(inner) => column_type(inner)?,
        Shape::Either(pair) if pair[1].class() == Class::Struct => column_type(&pair[0])?,
        Shape::Either(pair) => column_type(&pair[1])?,
        Shape::Time(unit) if unit.is_fine() => temporal_type(unit.kind).in_micros().clone(),
        Shape::TimeText(kind) => temporal_type(*kind).in_micros().clone(),
        Shape::DecimalMessage { precision: None, .. } => WIDE_DECIMAL,
        Shape::Array(item) => SqlType::array(column_type(item)?),
        Shape::Struct(_) => SqlType::Struct(columns(shape)?),
        _ => inferred(shape, Inference { is_exact: true, ..Inference::default() })?,
    })
}
