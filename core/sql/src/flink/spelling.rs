//! The names under which Flink looks for a column. Its formats are case-sensitive, while a column in upper case matches
//! a name in any case. So a script reads each column in up to three spellings.

use std::collections::BTreeMap;

use tidelog_schemas::avro::{AvroSchema, Kind, TypeId};
use tidelog_schemas::typed::Unit;

use super::text::unsupported;
use crate::error::{Result, excerpt};
use crate::format::time_kind;
use crate::types::{Field, SqlType};

/// The expected spelling of names, by their upper case.
#[derive(Default)]
pub(super) struct Spelling {
    expected: BTreeMap<String, String>,
    /// Whether only queries write the topic, so that no other spelling occurs.
    is_exact: bool,
}

impl Spelling {
    pub(super) fn exact() -> Self {
        Self { is_exact: true, ..Self::default() }
    }

    /// Takes the spelling from the list of columns in a CREATE statement.
    pub(super) fn of_statement(statement: &str) -> Self {
        let mut spelling = Self::default();
        let columns = statement.split_once('(').unwrap_or_default().1;
        // A name follows one of these, and so does not collide with a keyword such as TIMESTAMP or KEY.
        for item in columns.split([',', '<', '\n']) {
            let name =
                item.trim_start().split(|it: char| !it.is_alphanumeric() && it != '_').next().unwrap_or_default();
            spelling.expected.entry(name.to_uppercase()).or_insert_with(|| name.to_owned());
        }
        spelling
    }

    /// Takes the spelling of a column from an Avro record. Fails if Flink cannot read the record's field as its type.
    pub(super) fn add_avro(&mut self, schema: &AvroSchema, column: &Field) -> Result<()> {
        if self.fits(schema, schema.root(), &SqlType::Struct(vec![column.clone()])) {
            return Ok(());
        }
        Err(unsupported(format!("the Avro type of the column {}", excerpt(column)))
            .hint("It reads no enums, fixed types, unions, microseconds or maps that a query has written."))
    }

    fn fits(&mut self, schema: &AvroSchema, id: TypeId, ty: &SqlType) -> bool {
        let avro = schema.get(id);
        match (&avro.kind, ty) {
            _ if Unit::of_avro(avro).zip(time_kind(ty)).is_some_and(|(unit, kind)| unit != kind.unit()) => false,
            (Kind::Union(branches), _) => branches.iter().all(|branch| self.fits(schema, *branch, ty)),
            (Kind::Record(record), SqlType::Struct(fields)) => fields.iter().all(|field| {
                let found =
                    record.fields.iter().find(|it| *it.name == field.name || it.name.to_uppercase() == field.name);
                found.is_none_or(|found| {
                    self.expected.insert(field.name.clone(), found.name.to_string());
                    self.fits(schema, found.type_id, &field.ty)
                })
            }),
            (Kind::Array(item), SqlType::Array(ty)) | (Kind::Map(item), SqlType::Map(_, ty)) => {
                self.fits(schema, *item, ty)
            }
            (Kind::Bytes, SqlType::Decimal(_, scale)) => {
                avro.attribute("scale").and_then(|it| it.as_integer::<u32>()).unwrap_or(0) == *scale
            }
            (Kind::Null, _)
            | (Kind::Boolean, SqlType::Boolean)
            | (Kind::Int, SqlType::Int | SqlType::BigInt | SqlType::Date | SqlType::Time)
            | (Kind::Long, SqlType::BigInt | SqlType::Timestamp)
            | (Kind::Float | Kind::Double, SqlType::Double)
            | (Kind::String, SqlType::String)
            | (Kind::Bytes, SqlType::Bytes) => true,
            _ => false,
        }
    }

    /// Returns a column with distinct names: as expected, in upper case and in lower case. The fields of its structs
    /// are spelled in the same way.
    pub(super) fn variants(&self, column: &Field) -> Vec<Field> {
        if self.is_exact {
            return vec![column.clone()];
        }
        let expected = |name: &str| self.expected.get(name).cloned().unwrap_or_else(|| name.to_lowercase());
        let styles: [&dyn Fn(&str) -> String; 3] = [&expected, &str::to_owned, &str::to_lowercase];
        let mut variants: Vec<Field> = Vec::new();
        for variant in styles.map(|style| respell(column, style)) {
            if variants.iter().all(|known| known.name != variant.name) {
                variants.push(variant);
            }
        }
        variants
    }
}

fn respell(field: &Field, style: &dyn Fn(&str) -> String) -> Field {
    // A name with a small letter was quoted, and matches only itself.
    let is_quoted = field.name.to_uppercase() != field.name;
    Field::new(if is_quoted { field.name.clone() } else { style(&field.name) }, respell_type(&field.ty, style))
}

fn respell_type(ty: &SqlType, style: &dyn Fn(&str) -> String) -> SqlType {
    match ty {
        SqlType::Array(item) => SqlType::array(respell_type(item, style)),
        SqlType::Map(key, value) => SqlType::map(SqlType::clone(key), respell_type(value, style)),
        SqlType::Struct(fields) => {
            let mut respelled: Vec<Field> = fields.iter().map(|field| respell(field, style)).collect();
            for (field, own) in respelled.iter_mut().zip(fields) {
                if fields.iter().any(|other| other.name == field.name) {
                    field.name.clone_from(&own.name);
                }
            }
            SqlType::Struct(respelled)
        }
        _ => ty.clone(),
    }
}
