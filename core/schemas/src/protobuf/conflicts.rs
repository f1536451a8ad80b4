//! Removes the conflicts that Confluent's registry ignores and `prost-reflect` refuses to link.
//!
//! Only the linked copy of a file changes, and only where it has a conflict, so the stored text and the encoding stay
//! as they are. Of two names that collide, the second gets a suffix that starts with [`MARK`].

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, EnumValueDescriptorProto, FileDescriptorProto};
use prost_reflect::{DescriptorPool, EnumDescriptor, EnumValueDescriptor};

use super::source::{json_name, plain_name};

/// No identifier has this character.
const MARK: char = '#';
/// The linker compares each number with each range.
const COMPARISONS_MAX: usize = 1_000_000;
const EXTENSION_RANGES_MAX: usize = 1_000;

/// Returns the name that a linked field or enum value has in the text. It is empty for the value 0 of a proto3 enum
/// that does not define one.
pub fn written_name(linked: &str) -> &str {
    linked.split_once(MARK).map_or(linked, |(written, _)| written)
}

/// Finds a value by its name in the text.
pub fn value_named(enumeration: &EnumDescriptor, name: &str) -> Option<EnumValueDescriptor> {
    let marked = || enumeration.get_value_by_name(&format!("{name}{MARK}{}", enumeration.name()));
    enumeration.get_value_by_name(name).or_else(marked)
}

/// Returns whether a field or enum value has another name than in the text.
pub(super) fn has_marks(pool: &DescriptorPool) -> bool {
    pool.all_enums().any(|it| it.values().any(|value| value.name().contains(MARK)))
        || pool.all_messages().any(|it| it.fields().any(|field| field.name().contains(MARK)))
}

/// Prepares a file for `pool`, which holds the files that it imports.
pub(super) fn remove(file: &mut FileDescriptorProto, pool: &DescriptorPool) {
    let is_proto3 = file.syntax() == "proto3";
    let mut taken = BTreeSet::new();
    for other in pool.files().filter(|other| other.package_name() == file.package()) {
        let values = other.file_descriptor_proto().enum_type.iter().flat_map(|it| &it.value);
        taken.extend(values.map(|value| value.name().to_owned()));
    }
    in_scope(&mut file.message_type, &mut file.enum_type, taken, is_proto3);
}

/// Java gives each enum its own scope, and `protoc` puts its values beside it.
fn in_scope(
    messages: &mut [DescriptorProto],
    enums: &mut [EnumDescriptorProto],
    mut taken: BTreeSet<String>,
    is_proto3: bool,
) {
    taken.extend(messages.iter().map(|it| it.name()).chain(enums.iter().map(|it| it.name())).map(str::to_owned));
    for enumeration in enums {
        let suffix = format!("{MARK}{}", enumeration.name());
        // A name that one enum has twice stays an error.
        for value in enumeration.value.iter_mut().filter(|value| taken.contains(value.name())) {
            value.name.get_or_insert_default().push_str(&suffix);
        }
        taken.extend(enumeration.value.iter().map(|value| value.name().to_owned()));
        in_enum_numbers(enumeration, suffix, is_proto3);
    }
    for message in messages {
        let numbers: Vec<i32> = message.field.iter().map(|field| field.number()).collect();
        if overlap(&numbers, message.reserved_range.iter().map(|it| (it.start(), it.end().saturating_sub(1)))) {
            message.reserved_range.clear();
        }
        if message.extension_range.len() > EXTENSION_RANGES_MAX
            || overlap(&numbers, message.extension_range.iter().map(|it| (it.start(), it.end().saturating_sub(1))))
        {
            message.extension_range.clear();
        }
        in_field_names(message, is_proto3);
        let members = message.field.iter().map(|it| it.name()).chain(message.oneof_decl.iter().map(|it| it.name()));
        let taken = members.map(str::to_owned).collect();
        in_scope(&mut message.nested_type, &mut message.enum_type, taken, is_proto3);
    }
}

/// Returns whether a number is in one of the inclusive ranges, or whether there are too many to compare.
fn overlap(numbers: &[i32], mut ranges: impl ExactSizeIterator<Item = (i32, i32)>) -> bool {
    numbers.len().saturating_mul(ranges.len()) > COMPARISONS_MAX
        || ranges.any(|(first, last)| numbers.iter().any(|number| (first..=last).contains(number)))
}

fn in_enum_numbers(enumeration: &mut EnumDescriptorProto, placeholder: String, is_proto3: bool) {
    let values = &mut enumeration.value;
    match values.iter().position(|value| value.number() == 0) {
        Some(zero) if is_proto3 => values[..=zero].rotate_right(1),
        None if is_proto3 || values.is_empty() => {
            values.insert(0, EnumValueDescriptorProto { name: Some(placeholder), number: Some(0), options: None });
        }
        _ => {}
    }
    let numbers: Vec<i32> = values.iter().map(|value| value.number()).collect();
    if overlap(&numbers, enumeration.reserved_range.iter().map(|it| (it.start(), it.end()))) {
        enumeration.reserved_range.clear();
    }
    if BTreeSet::from_iter(&numbers).len() < numbers.len() {
        let options = enumeration.options.get_or_insert_default();
        options.uninterpreted_option.retain(|option| plain_name(option) != Some("allow_alias"));
        options.allow_alias = Some(true);
    }
}

/// Separates fields such as `id` and `ID`. Where the JSON names collide too, they become the fields' own names.
fn in_field_names(message: &mut DescriptorProto, is_proto3: bool) {
    let mut json_names: BTreeMap<String, usize> = BTreeMap::new();
    for field in &message.field {
        *json_names.entry(json_name(field.name())).or_default() += 1;
    }
    let mut first_with_letters = BTreeMap::new();
    for field in &mut message.field {
        let name = field.name().to_owned();
        let letters = name.replace('_', "").to_ascii_lowercase();
        let is_renamed = is_proto3 && *first_with_letters.entry(letters).or_insert_with(|| name.clone()) != name;
        if is_renamed {
            field.name = Some(format!("{name}{MARK}{}", field.number()));
        }
        if is_renamed || json_names[&json_name(&name)] > 1 {
            field.json_name.get_or_insert(name);
        }
    }
}

/// Gives the fields and enum values of a linked file the names that they have in the text.
pub(super) fn restore_names(messages: &mut [DescriptorProto], enums: &mut [EnumDescriptorProto]) {
    let restore = |name: &mut Option<String>| name.iter_mut().for_each(|it| it.truncate(written_name(it).len()));
    for enumeration in enums {
        enumeration.value.iter_mut().for_each(|value| restore(&mut value.name));
        enumeration.value.retain(|value| !value.name().is_empty());
    }
    for message in messages {
        message.field.iter_mut().for_each(|field| restore(&mut field.name));
        restore_names(&mut message.nested_type, &mut message.enum_type);
    }
}
