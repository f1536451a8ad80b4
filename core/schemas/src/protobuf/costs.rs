//! Avoids the steps of the linker whose time is quadratic.
//!
//! It searches all extensions for each option, and all values of an enum for each default. It also inserts each value
//! into a sorted list. Only the linked copy of a file changes, so the stored text and the encoding stay as they are.

use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};

use super::link::drop_options;
use super::source::for_each_option_list;

pub(super) const COMPARISONS_MAX: usize = 10_000_000;
const UNSORTED_VALUES_MAX: usize = 20_000;

#[derive(Default)]
struct Counts {
    extensions: usize,
    enum_defaults: usize,
    /// The values of the largest enum.
    values: usize,
}

impl Counts {
    fn add_enums(&mut self, enums: &mut [EnumDescriptorProto]) {
        for enumeration in enums {
            self.values = self.values.max(enumeration.value.len());
            if enumeration.value.len() > UNSORTED_VALUES_MAX {
                // The first value is the default.
                enumeration.value[1..].sort_by_key(|value| value.number);
            }
        }
    }
}

fn for_each_message(messages: &mut [DescriptorProto], visit: &mut dyn FnMut(&mut DescriptorProto)) {
    for message in messages {
        visit(message);
        for_each_message(&mut message.nested_type, visit);
    }
}

/// Prepares a file for `pool`, which holds the files that it imports.
pub(super) fn reduce(file: &mut FileDescriptorProto, pool: &DescriptorPool) {
    let mut counts = Counts { extensions: pool.all_extensions().len() + file.extension.len(), ..Counts::default() };
    counts.add_enums(&mut file.enum_type);
    for_each_message(&mut file.message_type, &mut |message| {
        counts.add_enums(&mut message.enum_type);
        counts.extensions += message.extension.len();
        counts.enum_defaults +=
            message.field.iter().filter(|it| it.type_name.is_some() && it.default_value.is_some()).count();
    });
    let largest = || pool.all_enums().map(|it| it.values().len()).fold(counts.values, usize::max);
    if counts.enum_defaults > 0 && counts.enum_defaults.saturating_mul(largest()) > COMPARISONS_MAX {
        for_each_message(&mut file.message_type, &mut |message| {
            message.field.iter_mut().filter(|it| it.type_name.is_some()).for_each(|it| it.default_value = None);
        });
    }
    for keeps_meta in [true, false] {
        let mut options = 0;
        for_each_option_list(file, &mut |_, list| options += list.len());
        if options.saturating_mul(counts.extensions) > COMPARISONS_MAX {
            drop_options(file, keeps_meta);
        }
    }
}
