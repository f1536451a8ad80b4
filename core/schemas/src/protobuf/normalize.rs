//! Removes the differences between files that define the same types with the same indexes: it qualifies names, sorts by
//! number, writes maps in their short form, and gives each option one spelling. The printer sorts imports and options.

use std::collections::BTreeSet;

use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor, Value};

use super::descriptor::convert;
use super::indexes::write_out_entries;
use super::link::prepare_maps;
use super::option::{self, OptionValue};
use super::source::{for_each_option_list, is_map_entry, join, json_name};

/// Normalizes a file that has been linked into `pool`. Without `keeps_indexes`, every map gets its short form.
pub(super) fn file(source: &FileDescriptorProto, pool: &DescriptorPool, keeps_indexes: bool) -> FileDescriptorProto {
    let mut file = source.clone();
    let package = source.package();
    file.syntax.take_if(|syntax| syntax == "proto2");
    // The linker has accepted the maps.
    let _ = file.message_type.iter_mut().try_for_each(prepare_maps);
    members(package, &mut file.message_type, &mut file.enum_type, &mut file.extension, pool);
    write_out_entries(&mut file.message_type);
    if keeps_indexes {
        file.message_type.iter_mut().for_each(keep_indexes);
    }
    for service in &mut file.service {
        let Some(linked) = pool.get_service_by_name(&join(package, service.name())) else { continue };
        for (method, linked) in service.method.iter_mut().zip(linked.methods()) {
            method.input_type = Some(format!(".{}", linked.input().full_name()));
            method.output_type = Some(format!(".{}", linked.output().full_name()));
        }
    }
    for_each_option_list(&mut file, &mut |scope, options| {
        for part in options.iter_mut().flat_map(|option| &mut option.name).filter(|part| part.is_extension) {
            let scopes = std::iter::successors(Some(scope), |it| Some(it.rsplit_once('.')?.0)).chain([""]);
            let mut found = scopes.filter_map(|scope| pool.get_extension_by_name(&join(scope, &part.name_part)));
            if let Some(extension) = found.next() {
                part.name_part = extension.full_name().to_owned();
            }
        }
        *options = normal_options(options, pool);
    });
    file
}

/// Returns the full names of the options that `protoc` leaves out of generated code.
pub(super) fn source_options(pool: &DescriptorPool) -> BTreeSet<String> {
    const RETENTION_SOURCE: Value = Value::EnumNumber(2);
    let all = pool.all_extensions();
    let omitted = all.filter(|it| it.options().get_field_by_name("retention").as_deref() == Some(&RETENTION_SOURCE));
    omitted.map(|it| it.full_name().to_owned()).collect()
}

fn keep_indexes(message: &mut DescriptorProto) {
    let last = message.nested_type.iter().rposition(|it| !is_map_entry(it)).unwrap_or(0);
    write_out_entries(&mut message.nested_type[..last]);
    message.nested_type.iter_mut().for_each(keep_indexes);
}

/// A repeated option is set once for each value, because `protoc` takes no list there.
fn normal_options(options: &[UninterpretedOption], pool: &DescriptorPool) -> Vec<UninterpretedOption> {
    let mut all = Vec::new();
    for (name, values) in option::gather(options.iter().map(option::setting).collect()) {
        let extension = name.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
        let kind = extension.and_then(|name| pool.get_extension_by_name(name)).map(|it| it.kind());
        let part = NamePart { name_part: extension.unwrap_or(&name).to_owned(), is_extension: extension.is_some() };
        for value in values {
            let mut value = value.normalized();
            if let Some(Kind::Message(message)) = &kind {
                merge_singular(&mut value, message);
                // This is the spelling that the option gets from a descriptor.
                if let Some(fields) = value.print().strip_prefix('{').and_then(|rest| rest.strip_suffix('}'))
                    && let Ok(parsed) = DynamicMessage::parse_text_format(message.clone(), fields)
                {
                    value = convert(&Value::Message(parsed), &Kind::Message(message.clone()));
                }
            }
            // The parameters are a map, which each client writes in its own order.
            if let (OptionValue::Message(fields), true) = (&mut value, name.starts_with("(confluent."))
                && let Some((_, OptionValue::List(entries))) = fields.iter_mut().find(|(name, _)| name == "params")
            {
                entries.sort_by_cached_key(OptionValue::print);
            }
            // The printer prints an identifier as it is.
            let identifier_value = Some(value.normalized().print());
            all.push(UninterpretedOption { name: vec![part.clone()], identifier_value, ..Default::default() });
        }
    }
    all
}

/// Merges the lists that registries have stored for a singular field that was set in parts.
fn merge_singular(value: &mut OptionValue, message: &MessageDescriptor) {
    let fields = match value {
        OptionValue::Message(fields) => fields,
        OptionValue::List(items) => return items.iter_mut().for_each(|item| merge_singular(item, message)),
        OptionValue::Scalar(_) => return,
    };
    for (name, value) in fields {
        let Some(field) = message.get_field_by_name(name) else { continue };
        let Kind::Message(nested) = field.kind() else { continue };
        if let (OptionValue::List(parts), false) = (&mut *value, field.is_list() || field.is_map()) {
            let fields = parts.iter().map(|it| if let OptionValue::Message(all) = it { Some(&all[..]) } else { None });
            let Some(fields) = fields.collect::<Option<Vec<_>>>() else { continue };
            *value = OptionValue::message(fields.concat());
        }
        merge_singular(value, &nested);
    }
}

fn members(
    scope: &str,
    messages: &mut [DescriptorProto],
    enums: &mut [EnumDescriptorProto],
    extensions: &mut [FieldDescriptorProto],
    pool: &DescriptorPool,
) {
    for extension in extensions.iter_mut() {
        if let Some(linked) = pool.get_extension_by_name(&join(scope, extension.name())) {
            extension.extendee = Some(format!(".{}", linked.containing_message().full_name()));
            qualify(extension, &linked.kind(), false);
        }
    }
    extensions.sort_by_cached_key(|it| order(it).map(|number| (it.extendee.clone(), number)));
    for enumeration in enums {
        // The first value is the default.
        if let Some(rest) = enumeration.value.get_mut(1..) {
            rest.sort_by(|a, b| (a.number, &a.name).cmp(&(b.number, &b.name)));
        }
    }
    for message in messages {
        let name = join(scope, message.name());
        let Some(linked) = pool.get_message_by_name(&name) else { continue };
        for field in &mut message.field {
            if let Some(own) = linked.get_field(field.number().cast_unsigned()) {
                let is_own_type =
                    own.kind().as_message().is_some_and(|it| it.parent_message().as_ref() == Some(&linked));
                qualify(field, &own.kind(), own.is_map() && is_own_type);
            }
        }
        message.field.sort_by_key(|field| (order(field).is_none(), order(field)));
        message.extension_range.sort_by_key(|range| range.start);
        members(&name, &mut message.nested_type, &mut message.enum_type, &mut message.extension, pool);
    }
}

/// Groups are not sorted, because each is also a message with an index.
fn order(field: &FieldDescriptorProto) -> Option<i32> {
    (field.r#type() != Type::Group).then_some(field.number())
}

fn qualify(field: &mut FieldDescriptorProto, kind: &Kind, is_map: bool) {
    field.type_name = match kind {
        // The printer recognizes a map by the plain name of its entry type.
        Kind::Message(entry) if is_map => Some(entry.name().to_owned()),
        Kind::Message(message) => Some(format!(".{}", message.full_name())),
        Kind::Enum(enumeration) => Some(format!(".{}", enumeration.full_name())),
        _ => None,
    };
    // A descriptor has the default of a float after rounding.
    if let (Kind::Float, Ok(number)) = (kind, field.default_value().parse::<f32>()) {
        field.default_value = Some(number.to_string().to_lowercase());
    }
    // Some compilers put the default JSON name into every descriptor.
    let default = json_name(field.name());
    field.json_name.take_if(|name| *name == default);
}
