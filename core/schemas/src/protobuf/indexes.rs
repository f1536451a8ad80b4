//! The positions by which records name their message types.
//!
//! A map has a hidden entry type. In a descriptor, that is a nested message at the position of the field, and generated
//! code counts it. In a text, `map<K, V>` takes no position. A text that was printed from a descriptor therefore writes
//! its entry types out, and one that precedes another nested message must stay that way.

use std::collections::BTreeSet;

use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto, UninterpretedOption};
use prost_reflect::{FileDescriptor, Kind, MessageDescriptor};

use super::link::prepare_maps;
use super::source::is_map_entry;

/// Returns the nested message with an index.
pub(super) fn child(parent: MessageDescriptor, index: usize) -> Option<MessageDescriptor> {
    let child = parent.child_messages().nth(index)?;
    if !child.is_map_entry() {
        return Some(child);
    }
    // No record is an entry, so the writer has counted in the other way. Only these cases leave no doubt.
    let mut others: Vec<_> = parent.child_messages().filter(|it| !it.is_map_entry()).collect();
    if others.len() == 1 || index + 1 == parent.child_messages().len() { others.pop() } else { None }
}

/// Returns whether writing all maps in their short form would give a likely type of records the index of a sibling. A
/// nested message that is the type of a field is taken to be only that.
pub(super) fn are_ambiguous(file: &FileDescriptor) -> bool {
    let all = || file.parent_pool().all_messages().filter(|it| it.parent_file() == *file && !it.is_map_entry());
    let mut used = BTreeSet::new();
    let mut moved = BTreeSet::new();
    for message in file.parent_pool().all_messages() {
        let types = message.fields().filter_map(|it| if let Kind::Message(ty) = it.kind() { Some(ty) } else { None });
        used.extend(types.map(|it| it.full_name().to_owned()));
    }
    for message in all().filter(|it| it.child_messages().filter(|child| !child.is_map_entry()).count() > 1) {
        moved.extend(message.child_messages().skip_while(|it| !it.is_map_entry()).map(|it| it.full_name().to_owned()));
    }
    all().filter(|it| !used.contains(it.full_name())).any(|unused| {
        std::iter::successors(Some(unused), MessageDescriptor::parent_message).any(|it| moved.contains(it.full_name()))
    })
}

/// Makes the printer write out the entry types among these messages.
pub(super) fn write_out_entries(messages: &mut [DescriptorProto]) {
    for options in messages.iter_mut().filter(|it| is_map_entry(it)).flat_map(|it| &mut it.options) {
        let name = vec![NamePart { name_part: "map_entry".to_owned(), is_extension: false }];
        let option = UninterpretedOption { name, identifier_value: Some("true".to_owned()), ..Default::default() };
        options.map_entry = None;
        options.uninterpreted_option.push(option);
    }
}

/// Replaces the entry types that a linked file writes out with `map<K, V>`.
pub(super) fn shorten_maps(file: &mut FileDescriptorProto) {
    fn shorten(message: &mut DescriptorProto) {
        let entries = message.nested_type.iter().filter(|it| is_map_entry(it));
        let entries: BTreeSet<String> = entries.map(|it| it.name().to_owned()).collect();
        for field in &mut message.field {
            let mut parts = field.type_name().rsplit('.');
            if let Some(entry) = parts.next().and_then(|name| entries.get(name))
                && parts.next() == message.name.as_deref()
            {
                field.type_name = Some(entry.clone());
            }
        }
        message.nested_type.iter_mut().for_each(shorten);
    }
    // The linker has accepted the maps.
    let _ = file.message_type.iter_mut().try_for_each(prepare_maps);
    file.message_type.iter_mut().for_each(shorten);
    write_out_entries(&mut file.message_type);
}
