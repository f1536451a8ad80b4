//! Prints a serialized file descriptor, which is what most clients other than Java's register.

use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{FileDescriptorProto, UninterpretedOption};
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, ReflectMessage as _, Value};

use super::costs::COMPARISONS_MAX;
use super::option::{OptionValue, quote};
use super::print;
use crate::error::{SchemaError, invalid};

const FILE_TYPE: &str = "google.protobuf.FileDescriptorProto";
const UNINTERPRETED: &str = "uninterpreted_option";

fn not_a_descriptor(error: impl std::fmt::Display) -> SchemaError {
    invalid(format!("the schema is neither a .proto file nor a file descriptor in base64 ({error})"))
}

pub(super) fn imports(bytes: &[u8]) -> Result<Vec<String>, SchemaError> {
    Ok(FileDescriptorProto::decode(bytes).map_err(not_a_descriptor)?.dependency)
}

/// Returns the text of a file. Custom options that `pool` does not define are dropped.
pub(super) fn to_text(bytes: &[u8], pool: &DescriptorPool) -> Result<String, SchemaError> {
    // The decoder searches all extensions for each option, and a file has about one for every hundred bytes.
    if pool.all_extensions().len().saturating_mul(bytes.len() / 100) > COMPARISONS_MAX {
        return Err(invalid("the descriptor is too large for its number of extensions: send the text of the file"));
    }
    let file_type = pool.get_message_by_name(FILE_TYPE);
    let file_type = file_type.or_else(|| DescriptorPool::global().get_message_by_name(FILE_TYPE));
    let mut file = DynamicMessage::decode(file_type.expect("the type is built in"), bytes).map_err(not_a_descriptor)?;
    spell_out_options(&mut file)?;
    let mut file: FileDescriptorProto = file.transcode_to().map_err(not_a_descriptor)?;
    file.syntax.take_if(|syntax| syntax.is_empty());
    if file.syntax() == "editions" {
        return Err(invalid("Protobuf editions are not supported: use syntax = \"proto3\" or \"proto2\""));
    }
    match print::file(&file, false) {
        text if text.is_empty() => Err(not_a_descriptor("it defines nothing")),
        text => Ok(text),
    }
}

/// Replaces the options of all elements with the form in which a parser returns them.
fn spell_out_options(element: &mut DynamicMessage) -> Result<(), SchemaError> {
    for (field, value) in element.fields_mut() {
        match value {
            Value::Message(options) if field.name() == "options" => *options = spelled_out(options)?,
            Value::List(items) => items.iter_mut().filter_map(Value::as_message_mut).try_for_each(spell_out_options)?,
            _ => {}
        }
    }
    Ok(())
}

fn spelled_out(options: &DynamicMessage) -> Result<DynamicMessage, SchemaError> {
    let mut result = DynamicMessage::new(options.descriptor());
    let kind = options.descriptor().get_field_by_name(UNINTERPRETED).map(|field| field.kind());
    let Some(Kind::Message(option_type)) = kind else { return Ok(result) };
    let mut list = Vec::new();
    for (name_part, is_extension, value) in members(options).filter(|(name, ..)| name != UNINTERPRETED) {
        let values = if let OptionValue::List(items) = value { items } else { vec![value] };
        for value in values {
            let name = vec![NamePart { name_part: name_part.clone(), is_extension }];
            // The printer prints an identifier as it is.
            let option = UninterpretedOption { name, identifier_value: Some(value.print()), ..Default::default() };
            let mut message = DynamicMessage::new(option_type.clone());
            message.transcode_from(&option).map_err(not_a_descriptor)?;
            list.push(Value::Message(message));
        }
    }
    result.set_field_by_name(UNINTERPRETED, Value::List(list));
    Ok(result)
}

/// Returns the name of each field that is set, whether it is an extension, and its value.
fn members(message: &DynamicMessage) -> impl Iterator<Item = (String, bool, OptionValue)> {
    let fields = message.fields().map(|(it, value)| (it.name().to_owned(), false, convert(value, &it.kind())));
    fields.chain(message.extensions().map(|(it, value)| (it.full_name().to_owned(), true, convert(value, &it.kind()))))
}

pub(super) fn convert(value: &Value, kind: &Kind) -> OptionValue {
    let scalar = match value {
        Value::Bool(flag) => flag.to_string(),
        Value::I32(number) => number.to_string(),
        Value::I64(number) => number.to_string(),
        Value::U32(number) => number.to_string(),
        Value::U64(number) => number.to_string(),
        Value::F32(number) => format!("{number:?}").to_lowercase(),
        Value::F64(number) => format!("{number:?}").to_lowercase(),
        Value::String(text) => quote(text.as_bytes()),
        Value::Bytes(bytes) => quote(bytes),
        Value::EnumNumber(number) => {
            let known = kind.as_enum().and_then(|enumeration| enumeration.get_value(*number));
            known.map_or_else(|| number.to_string(), |known| known.name().to_owned())
        }
        Value::List(items) => return OptionValue::List(items.iter().map(|item| convert(item, kind)).collect()),
        Value::Message(message) => {
            let field = |(name, is_extension, value)| (if is_extension { format!("[{name}]") } else { name }, value);
            return OptionValue::Message(members(message).map(field).collect());
        }
        Value::Map(entries) => {
            let value_kind = kind.as_message().map_or(Kind::String, |entry| entry.map_entry_value_field().kind());
            let mut sorted: Vec<_> = entries.iter().collect();
            sorted.sort_by_key(|(key, _)| *key);
            let entries = sorted.into_iter().map(|(key, value)| {
                let key = convert(&key.clone().into(), &Kind::String);
                OptionValue::Message(vec![("key".to_owned(), key), ("value".to_owned(), convert(value, &value_kind))])
            });
            return OptionValue::List(entries.collect());
        }
    };
    OptionValue::Scalar(scalar)
}
