//! Generates Protobuf schemas, with the conventions of Kafka Connect's converter.

use std::collections::BTreeSet;

use tidelog_schemas::typed::NULL_FLAG;

use super::shape::schema_name;
use super::spec::{Format, Nullable};
use crate::error::DataError;
use crate::types::{Field, SqlType};

/// The number of a [`NULL_FLAG`] is that of its field plus this, so that added columns renumber no field.
const FLAG_NUMBERS: u32 = 20_000;

pub(super) fn generate(fields: &[Field], format: &Format) -> Result<String, DataError> {
    let full_name = format.full_name.as_deref().unwrap_or("ConnectDefault1");
    let (package, name) = full_name.rsplit_once('.').unwrap_or(("", full_name));
    full_name.split('.').try_for_each(validate_name)?;
    let mut generator =
        Generator { nullable: format.nullable, has_null_flags: format.is_exact, imports: BTreeSet::new(), messages: 1 };
    let message = generator.message(name, fields)?;
    let package = if package.is_empty() { String::new() } else { format!("package {package};\n") };
    let imports: Vec<String> = generator.imports.iter().map(|path| format!("import \"{path}.proto\";\n")).collect();
    Ok(format!("syntax = \"proto3\";\n{package}{}{message}", imports.concat()))
}

/// Keeps a name from becoming a part of the schema's syntax.
fn validate_name(name: &str) -> Result<(), DataError> {
    let is_word = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if is_word && name.starts_with(|first: char| !first.is_ascii_digit()) {
        return Ok(());
    }
    Err(DataError::new("Protobuf does not allow this name").within(name))
}

struct Generator {
    nullable: Nullable,
    has_null_flags: bool,
    imports: BTreeSet<&'static str>,
    messages: usize,
}

impl Generator {
    fn message(&mut self, name: &str, fields: &[Field]) -> Result<String, DataError> {
        let mut body = String::new();
        // The entry of a map is recognized by its two fields.
        let has_flags = self.has_null_flags && !(name.starts_with("ConnectDefault") && name.ends_with("Entry"));
        for (field, number) in fields.iter().zip(1..) {
            let name = schema_name(&field.name);
            validate_name(&name)?;
            let (label, item) = match &field.ty {
                SqlType::Array(item) => ("repeated ", &**item),
                SqlType::Map(..) => ("repeated ", &field.ty),
                ty if self.nullable == Nullable::Optional && !ty.is_nested() => ("optional ", ty),
                ty => ("", ty),
            };
            if matches!((&field.ty, item), (SqlType::Array(_), SqlType::Array(_) | SqlType::Map(..))) {
                return Err(
                    DataError::new("Protobuf has no arrays of arrays or maps: put them in a STRUCT").within(&name)
                );
            }
            let type_name = self.type_name(item, &mut body)?;
            body += &format!("{label}{type_name} {name} = {number}{};\n", self.options(item));
            if has_flags && label == "repeated " {
                body += &format!("optional bool {name}{NULL_FLAG} = {};\n", FLAG_NUMBERS + number);
            }
        }
        Ok(format!("message {name} {{\n{body}}}\n"))
    }

    /// Returns the name of a type, and appends its definition to `body` if it needs one.
    fn type_name(&mut self, ty: &SqlType, body: &mut String) -> Result<String, DataError> {
        let scalar = |plain: &'static str, wrapper: &'static str| match self.nullable {
            Nullable::Wrapper => (wrapper, Some("google/protobuf/wrappers")),
            _ => (plain, None),
        };
        let (name, import) = match ty {
            SqlType::Struct(fields) => return self.nested("", fields, body),
            SqlType::Map(key, value) => {
                let fields = [Field::new("key", SqlType::clone(key)), Field::new("value", SqlType::clone(value))];
                return self.nested("Entry", &fields, body);
            }
            SqlType::Boolean => scalar("bool", "google.protobuf.BoolValue"),
            SqlType::Int => scalar("int32", "google.protobuf.Int32Value"),
            SqlType::BigInt => scalar("int64", "google.protobuf.Int64Value"),
            SqlType::Double => scalar("double", "google.protobuf.DoubleValue"),
            SqlType::Bytes => scalar("bytes", "google.protobuf.BytesValue"),
            SqlType::Decimal(..) => ("confluent.type.Decimal", Some("confluent/type/decimal")),
            SqlType::Date => ("google.type.Date", Some("google/type/date")),
            SqlType::Time | SqlType::MicroTime => ("google.type.TimeOfDay", Some("google/type/timeofday")),
            SqlType::Timestamp | SqlType::MicroTimestamp => {
                ("google.protobuf.Timestamp", Some("google/protobuf/timestamp"))
            }
            _ => scalar("string", "google.protobuf.StringValue"),
        };
        self.imports.extend(import);
        Ok(if import.is_some() { format!(".{name}") } else { name.to_owned() })
    }

    fn nested(&mut self, suffix: &str, fields: &[Field], body: &mut String) -> Result<String, DataError> {
        self.messages += 1;
        let name = format!("ConnectDefault{}{suffix}", self.messages);
        *body += &self.message(&name, fields)?;
        Ok(name)
    }

    fn options(&mut self, ty: &SqlType) -> String {
        let SqlType::Decimal(precision, scale) = ty else { return String::new() };
        self.imports.insert("confluent/meta");
        let entry = |key: &str, value: &u32| format!("{{ key: \"{key}\", value: \"{value}\" }}");
        format!(
            " [(confluent.field_meta) = {{ params: [{}, {}] }}]",
            entry("precision", precision),
            entry("scale", scale)
        )
    }
}
