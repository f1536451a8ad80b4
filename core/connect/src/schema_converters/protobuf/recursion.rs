//! Finds the [extent](crate::schema_converters::extent) of a message. Its steps are field numbers.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_schemas::Value as Proto;
use tidelog_schemas::protobuf::prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use tidelog_spi::mapping::MappingError;

use crate::schema_converters::extent::{Extent, Step, endless};

/// The full names of the messages that lead into a cycle.
#[derive(Debug)]
pub(super) struct Endless(BTreeSet<String>);

impl Endless {
    pub(super) fn of(root: &MessageDescriptor) -> Self {
        let all: Vec<MessageDescriptor> = root.parent_pool().all_messages().collect();
        let positions: BTreeMap<&str, usize> = all.iter().map(|it| it.full_name()).zip(0..).collect();
        let child = |field: FieldDescriptor| Some(positions[field.kind().as_message()?.full_name()]);
        let found = endless(positions[root.full_name()], |position| all[position].fields().filter_map(child).collect());
        Self(found.into_iter().map(|position| all[position].full_name().to_owned()).collect())
    }

    pub(super) fn contains(&self, message: &MessageDescriptor) -> bool {
        self.0.contains(message.full_name())
    }

    /// Adds the fields of a decoded message to `extent`. The decoder has limited the depth.
    pub(super) fn measure(
        &self,
        message: &MessageDescriptor,
        value: &Proto,
        extent: &mut Extent,
    ) -> Result<(), MappingError> {
        let Proto::Object(values) = value else { return Ok(()) };
        message.fields().zip(values).try_for_each(|(field, (_, value))| self.field(&field, value, extent))
    }

    fn field(&self, field: &FieldDescriptor, value: &Proto, extent: &mut Extent) -> Result<(), MappingError> {
        let Kind::Message(nested) = field.kind() else { return Ok(()) };
        if !self.contains(&nested) {
            return Ok(());
        }
        let step = || Step::Listed(field.number() as usize);
        match value {
            Proto::Null => Ok(()),
            Proto::Array(items) => items.iter().try_for_each(|item| self.field(field, item, extent)),
            Proto::Map(entries) => extent.extend(step(), false, |inner| {
                entries.iter().try_for_each(|(_, value)| self.field(&nested.map_entry_value_field(), value, inner))
            }),
            _ => extent.extend(step(), true, |inner| self.measure(&nested, value, inner)),
        }
    }
}
