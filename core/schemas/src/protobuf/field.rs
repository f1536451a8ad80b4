//! Lets the codecs treat a message's own fields and its extensions alike.

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::{ExtensionDescriptor, FieldDescriptor, Kind, MessageDescriptor, Value};

use super::conflicts::written_name;

pub(super) enum Field {
    Own(FieldDescriptor),
    Extension(ExtensionDescriptor),
}

macro_rules! delegate {
    ($($name:ident -> $result:ty),*) => {
        $(pub(super) fn $name(&self) -> $result {
            match self {
                Self::Own(field) => field.$name(),
                Self::Extension(extension) => extension.$name(),
            }
        })*
    };
}

impl Field {
    delegate!(number -> u32, kind -> Kind, json_name -> &str, field_descriptor_proto -> &FieldDescriptorProto);
    delegate!(is_list -> bool, is_map -> bool, is_group -> bool, supports_presence -> bool);

    /// Finds a field by its name, or an extension by its full name in square brackets.
    pub(super) fn find(message: &MessageDescriptor, name: &str) -> Option<Self> {
        if let Some(full_name) = name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            let extension = message.parent_pool().get_extension_by_name(full_name)?;
            return (extension.containing_message() == *message).then_some(Self::Extension(extension));
        }
        let renamed = || message.fields().find(|it| written_name(it.name()) == name);
        message.get_field_by_name(name).or_else(renamed).map(Self::Own)
    }

    /// Returns the name by which [`Self::find`] finds the field.
    pub(super) fn name(&self) -> &str {
        match self {
            Self::Own(field) => field.name(),
            Self::Extension(extension) => extension.json_name(),
        }
    }

    /// The linker decides this before it reads the option `packed`.
    pub(super) fn is_packed(&self) -> bool {
        let option = self.field_descriptor_proto().options.as_ref().and_then(|options| options.packed);
        let is_default = matches!(self, Self::Own(field) if field.is_packed());
        option.unwrap_or(is_default) && !matches!(self.kind(), Kind::String | Kind::Bytes | Kind::Message(_))
    }
}

/// Returns the parameters in a field's option `confluent.field_meta`.
pub fn meta_parameters(field: &FieldDescriptor) -> Vec<(String, String)> {
    let options = field.options();
    let meta = options.extensions().find(|(extension, _)| extension.full_name() == "confluent.field_meta");
    let text = |entry: &Value, part| Some(entry.as_message()?.get_field_by_name(part)?.as_str()?.to_owned());
    match meta.and_then(|(_, meta)| meta.as_message()?.get_field_by_name("params")).as_deref() {
        Some(Value::List(all)) => all.iter().filter_map(|it| Some((text(it, "key")?, text(it, "value")?))).collect(),
        // A registered `confluent/meta.proto` has a map, unlike the built-in one.
        Some(Value::Map(all)) => {
            let pairs = all.iter().filter_map(|(key, it)| Some((key.as_str()?.to_owned(), it.as_str()?.to_owned())));
            let mut pairs = Vec::from_iter(pairs);
            pairs.sort();
            pairs
        }
        _ => Vec::new(),
    }
}
