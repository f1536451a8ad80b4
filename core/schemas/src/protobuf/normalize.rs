//! Removes the differences between files that define the same types: it qualifies names, sorts by number, and writes
//! maps in their short form. The printer sorts imports and options.

use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto};
use prost_reflect::{DescriptorPool, Kind};

use super::link::prepare_maps;
use super::source::{for_each_option_list, join, json_name};

/// Normalizes a file that has been linked into `pool`.
pub(super) fn file(source: &FileDescriptorProto, pool: &DescriptorPool) -> FileDescriptorProto {
    let mut file = source.clone();
    let package = source.package();
    file.syntax.take_if(|syntax| syntax == "proto2");
    // The linker has accepted the maps.
    let _ = file.message_type.iter_mut().try_for_each(prepare_maps);
    members(package, &mut file.message_type, &mut file.enum_type, &mut file.extension, pool);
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
    });
    file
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
    extensions.sort_by(|a, b| (&a.extendee, a.number).cmp(&(&b.extendee, b.number)));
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
                qualify(field, &own.kind(), own.is_map());
            }
        }
        message.field.sort_by_key(|field| field.number);
        message.extension_range.sort_by_key(|range| range.start);
        members(&name, &mut message.nested_type, &mut message.enum_type, &mut message.extension, pool);
    }
}

fn qualify(field: &mut FieldDescriptorProto, kind: &Kind, is_map: bool) {
    field.type_name = match kind {
        // The printer recognizes a map by the plain name of its entry type.
        Kind::Message(entry) if is_map => Some(entry.name().to_owned()),
        Kind::Message(message) => Some(format!(".{}", message.full_name())),
        Kind::Enum(enumeration) => Some(format!(".{}", enumeration.full_name())),
        _ => None,
    };
    // Some compilers put the default JSON name into every descriptor.
    let default = json_name(field.name());
    field.json_name.take_if(|name| *name == default);
}
