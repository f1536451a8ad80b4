//! A `.proto` file and its message types.

use std::panic::{AssertUnwindSafe, catch_unwind};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{FileDescriptor, MessageDescriptor};

use super::link::Linker;
use super::{conflicts, decode, descriptor, encode, indexes, json, normalize, print, source};
use crate::error::{SchemaError, ValueError, invalid};
use crate::json::JsonStyle;
use crate::limits::{Budget, SCHEMA_BYTES_MAX};
use crate::references::Dependency;
use crate::value::Value;

/// A parsed and linked `.proto` file.
#[derive(Debug)]
pub struct ProtobufSchema {
    /// The file as it was written: names are not resolved, and options are not interpreted.
    source: FileDescriptorProto,
    file: FileDescriptor,
}

/// A message type of a schema.
#[derive(Clone, Debug)]
pub struct MessageType {
    descriptor: MessageDescriptor,
}

impl ProtobufSchema {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency]) -> Result<Self, SchemaError> {
        let parse = || match BASE64_STANDARD.decode(text.trim()) {
            Ok(bytes) => Self::from_descriptor(&bytes, dependencies),
            Err(_) => Self::from_text(text, dependencies),
        };
        // The libraries trust a file's own definitions of `google.protobuf` types.
        catch_unwind(AssertUnwindSafe(parse)).unwrap_or_else(|_| Err(invalid("the schema cannot be linked")))
    }

    fn from_text(text: &str, dependencies: &[Dependency]) -> Result<Self, SchemaError> {
        let source = source::parse(text)?;
        let printed = print::file(&source, false);
        if printed.is_empty() {
            return Err(invalid("the schema defines nothing"));
        }
        if printed.len() > SCHEMA_BYTES_MAX {
            return Err(SchemaError::TooLarge(printed.len()));
        }
        let file = Linker::new(dependencies)?.finish(&source)?;
        if printed != text {
            source::parse(&printed)
                .map_err(|error| error.within("the schema cannot be stored, because its text is invalid"))?;
        }
        Ok(Self { source, file })
    }

    /// A descriptor is printed and then parsed, so that only the text is ever trusted.
    fn from_descriptor(bytes: &[u8], dependencies: &[Dependency]) -> Result<Self, SchemaError> {
        let mut linker = Linker::new(dependencies)?;
        for import in descriptor::imports(bytes)? {
            linker.import(&import, 0)?;
        }
        let first = Self::from_text(&descriptor::to_text(bytes, linker.pool())?, dependencies)?;
        let pool = first.file.parent_pool();
        if pool.all_extensions().len() == linker.pool().all_extensions().len() {
            return Ok(first);
        }
        // The file may use options that it defines itself.
        Self::from_text(&descriptor::to_text(bytes, pool)?, dependencies)
    }

    pub(crate) fn text(&self) -> String {
        print::file(&self.source, false)
    }

    pub(crate) fn normalized(&self) -> String {
        let normalized = print::file(&normalize::file(&self.source, self.file.parent_pool(), true), true);
        // The normalized form omits the default syntax, and an empty text is not a schema.
        if normalized.is_empty() { self.text() } else { normalized }
    }

    /// Returns the text with every map as `map<K, V>`, which can change the indexes of nested messages.
    pub fn with_short_maps(&self) -> String {
        let mut file = self.source.clone();
        indexes::shorten_maps(&mut file);
        print::file(&file, false)
    }

    /// Returns the text by which a lookup may match the file, if that is not the normal form. It lacks the options that
    /// generated code does not have, and has every map as `map<K, V>` unless records would be misread because of it.
    pub fn lookup_form(&self) -> Option<String> {
        let pool = self.file.parent_pool();
        let mut own = pool.all_messages().filter(|it| it.parent_file() == self.file);
        let has_shifts = own.any(|it| !it.child_messages().is_sorted_by_key(|child| child.is_map_entry()));
        let shortens = has_shifts && !indexes::are_ambiguous(&self.file);
        let omitted = normalize::source_options(pool);
        if !shortens && omitted.is_empty() {
            return None;
        }
        let mut file = normalize::file(&self.source, pool, !shortens);
        source::for_each_option_list(&mut file, &mut |_, options| {
            options.retain(|it| !it.name.iter().any(|part| part.is_extension && omitted.contains(&part.name_part)));
        });
        Some(print::file(&file, true))
    }

    /// Returns the file descriptor in base64, which clients request with `format=serialized`.
    pub fn serialized(&self) -> String {
        if !conflicts::has_marks(self.file.parent_pool()) {
            return BASE64_STANDARD.encode(self.file.encode_to_vec());
        }
        let mut file = self.file.file_descriptor_proto().clone();
        conflicts::restore_names(&mut file.message_type, &mut file.enum_type);
        BASE64_STANDARD.encode(file.encode_to_vec())
    }

    /// Returns the linked file. Pass the names of its fields and enum values through
    /// [`written_name`](super::written_name).
    pub fn file(&self) -> &FileDescriptor {
        &self.file
    }

    /// A file that only has one `import public` stands for the imported file, as in Confluent's registry.
    fn defining_file(&self) -> FileDescriptor {
        let only_imports = self.source.message_type.is_empty() && self.source.dependency.len() == 1;
        match self.file.public_dependencies().next() {
            Some(imported) if only_imports => imported,
            _ => self.file.clone(),
        }
    }

    /// Returns the message type with these [indexes](crate::wire::read_indexes).
    pub fn message_at(&self, indexes: &[usize]) -> Result<MessageType, ValueError> {
        let find = || {
            let (first, nested) = indexes.split_first()?;
            let outermost = self.defining_file().messages().nth(*first)?;
            nested.iter().try_fold(outermost, |message, index| indexes::child(message, *index))
        };
        let descriptor = find().ok_or_else(|| ValueError::new(format!("the schema has no message at {indexes:?}")))?;
        Ok(MessageType { descriptor })
    }

    /// Returns a message type of this file by its name, with or without the package.
    pub fn message_named(&self, name: &str) -> Option<MessageType> {
        let file = self.defining_file();
        let qualified = format!("{}.{name}", file.package_name());
        let mut found = [name, &qualified].into_iter().filter_map(|name| file.parent_pool().get_message_by_name(name));
        let descriptor = found.find(|it| it.parent_file() == file && !it.is_map_entry())?;
        Some(MessageType { descriptor })
    }
}

impl MessageType {
    /// Returns the fields and options of the type.
    pub fn descriptor(&self) -> &MessageDescriptor {
        &self.descriptor
    }

    /// Returns the [indexes](crate::wire::read_indexes) of the type.
    pub fn indexes(&self) -> Vec<usize> {
        // The path alternates between a field number of the descriptor and an index.
        self.descriptor.path().iter().skip(1).step_by(2).map(|index| *index as usize).collect()
    }

    /// Decodes a message to an object with all fields of the type, in the order of their numbers. The extensions that
    /// are set follow, as `[FULL_NAME]`. Unknown fields are dropped, and the entries of maps are sorted.
    pub fn decode(&self, payload: &[u8]) -> Result<Value, ValueError> {
        decode::to_value(&self.descriptor, payload, &mut Budget::for_payload(payload))
    }

    /// Decodes a message to Protobuf's JSON, including the fields that have their default values.
    pub fn decode_json(&self, payload: &[u8], style: JsonStyle) -> Result<Value, ValueError> {
        json::decode(&self.descriptor, payload, style)
    }

    /// Appends the encoding of an object like those of [`Self::decode`]. Fields may be missing.
    pub fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), ValueError> {
        encode::message(&self.descriptor, value, 0, out)
    }

    /// Appends the encoding of Protobuf's JSON.
    pub fn encode_json(&self, json: &Value, out: &mut Vec<u8>) -> Result<(), ValueError> {
        self.encode_json_counting(json, out, &mut 0)
    }

    /// Like [`Self::encode_json`], and adds its work to `steps`.
    pub(crate) fn encode_json_counting(
        &self,
        json: &Value,
        out: &mut Vec<u8>,
        steps: &mut usize,
    ) -> Result<(), ValueError> {
        self.encode(&json::from_json(&self.descriptor, json, steps)?, out)
    }
}
