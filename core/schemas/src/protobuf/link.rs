//! Resolves the names in a file against its references and the built-in files.
//!
//! Like Confluent's registry, this accepts an import that is missing, an option that is not defined and a type whose
//! file is not imported, as long as all types are known.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto, UninterpretedOption};
use prost_reflect::{DescriptorError, DescriptorPool, FileDescriptor};

use super::source::{self, for_each_option_list, is_map_entry, plain_name};
use super::{builtin, conflicts, costs};
use crate::error::{SchemaError, excerpt, invalid};
use crate::limits::SCHEMA_DEPTH_MAX;
use crate::references::Dependency;

/// The name that Confluent's registry gives to the file itself.
const OWN_NAME: &str = "default";

pub(super) struct Linker<'a> {
    pool: DescriptorPool,
    /// The texts of the references that have not been added.
    pending: BTreeMap<&'a str, &'a str>,
    /// Whether a file has failed to link. That leaves wrong extensions in the types that it imports.
    is_damaged: bool,
}

impl<'a> Linker<'a> {
    pub(super) fn new(dependencies: &'a [Dependency]) -> Result<Self, SchemaError> {
        let pending = dependencies.iter().map(|it| (it.name.as_str(), &*it.text)).collect();
        let mut linker = Self { pool: DescriptorPool::new(), pending, is_damaged: false };
        for dependency in dependencies {
            linker.import(&dependency.name, 0)?;
        }
        Ok(linker)
    }

    pub(super) fn pool(&self) -> &DescriptorPool {
        &self.pool
    }

    /// Adds a file to the pool unless it is there. Returns false if there is no such file.
    pub(super) fn import(&mut self, name: &str, depth: usize) -> Result<bool, SchemaError> {
        if self.pool.get_file_by_name(name).is_some() {
            return Ok(true);
        }
        if depth > SCHEMA_DEPTH_MAX {
            return Err(SchemaError::TooDeep);
        }
        let file = if let Some(known) = DescriptorPool::global().get_file_by_name(name) {
            Ok(known.file_descriptor_proto().clone())
        } else if let Some(text) = self.pending.remove(name) {
            source::parse(text)
        } else if let Some(text) = builtin::text(name) {
            source::parse(&text)
        } else {
            return Ok(false);
        };
        let added = file.and_then(|file| self.add(name, file, depth));
        added.map(|()| true).map_err(|error| error.within(format_args!("reference {}", excerpt(name))))
    }

    /// Links the file itself.
    pub(super) fn finish(mut self, source: &FileDescriptorProto) -> Result<FileDescriptor, SchemaError> {
        if self.pool.get_file_by_name(OWN_NAME).is_some() {
            return Err(invalid(format!("a reference must not have the name {OWN_NAME}")));
        }
        self.add(OWN_NAME, source.clone(), 0)?;
        if self.is_damaged && self.pool.all_messages().any(|message| message.extensions().len() > 0) {
            self.pool = DescriptorPool::decode(&*self.pool.encode_to_vec()).unwrap_or(self.pool);
        }
        Ok(self.pool.get_file_by_name(OWN_NAME).expect("the file was added"))
    }

    fn add(&mut self, name: &str, mut file: FileDescriptorProto, depth: usize) -> Result<(), SchemaError> {
        file.name = Some(name.to_owned());
        file.syntax.take_if(|syntax| syntax == "proto2");
        file.message_type.iter_mut().try_for_each(prepare_maps)?;
        let missing = self.add_imports(&mut file, depth)?;
        costs::reduce(&mut file, &self.pool);
        conflicts::remove(&mut file, &self.pool);
        if self.link(&file).is_ok() {
            return Ok(());
        }
        // Confluent's options hold the scales of decimals, so they are given up last.
        if drop_options(&mut file, true) && self.link(&file).is_ok() {
            return Ok(());
        }
        let mut bare = file.clone();
        if drop_options(&mut bare, false) && self.link(&bare).is_ok() {
            return Ok(());
        }
        self.import_everything(&mut file, depth);
        file.extension.clear();
        file.message_type.iter_mut().for_each(keep_only_fields);
        let result = match self.link(&file) {
            Err(_) if drop_options(&mut file, false) => self.link(&file),
            result => result,
        };
        result.map_err(|error| {
            let hint = missing.map(|import| format!(": add a reference for the import {}", excerpt(import)));
            invalid(format!("{}{}", excerpt(error), hint.unwrap_or_default()))
        })
    }

    fn link(&mut self, file: &FileDescriptorProto) -> Result<(), DescriptorError> {
        self.pool.add_file_descriptor_proto(file.clone()).inspect_err(|_| self.is_damaged = true)
    }

    /// Makes the types of all references visible in a file, and the built-in ones if it names any.
    fn import_everything(&mut self, file: &mut FileDescriptorProto, depth: usize) {
        if file.message_type.iter().any(names_builtin_type) {
            let standard: Vec<String> = DescriptorPool::global().files().map(|it| it.name().to_owned()).collect();
            for path in standard.into_iter().chain(builtin::paths()) {
                // A reference may define the same types under another path.
                let _ = self.import(&path, depth + 1);
            }
        }
        let known = BTreeSet::from_iter(file.dependency.clone());
        file.dependency.extend(self.pool.files().map(|it| it.name().to_owned()).filter(|it| !known.contains(it)));
    }

    /// Adds the imports of a file to the pool, and removes the unknown ones from the file. Returns one of those.
    fn add_imports(&mut self, file: &mut FileDescriptorProto, depth: usize) -> Result<Option<String>, SchemaError> {
        // Each import, and whether it is public.
        let mut imports: Vec<(String, bool)> = file.dependency.drain(..).map(|import| (import, false)).collect();
        file.public_dependency.drain(..).for_each(|index| imports[index as usize].1 = true);
        file.weak_dependency.clear();
        // Confluent's converters write these options without the import.
        let mut uses_meta = false;
        for_each_option_list(file, &mut |_, options| uses_meta |= options.iter().any(is_meta));
        if uses_meta && file.package() != "confluent" {
            imports.push((builtin::META.to_owned(), false));
        }
        let mut missing = None;
        for (import, is_public) in imports {
            if !self.import(&import, depth + 1)? {
                missing.get_or_insert(import);
            } else if !file.dependency.contains(&import) {
                file.public_dependency.extend(is_public.then_some(file.dependency.len() as i32));
                file.dependency.push(import);
            }
        }
        Ok(missing)
    }
}

fn is_meta(option: &UninterpretedOption) -> bool {
    option.name.iter().any(|part| part.name_part.trim_start_matches('.').starts_with("confluent."))
}

/// Removes the options that do not affect the encoding. Returns whether there were any.
pub(super) fn drop_options(file: &mut FileDescriptorProto, keeps_meta: bool) -> bool {
    let mut has_dropped = false;
    for_each_option_list(file, &mut |_, options| {
        let count = options.len();
        options.retain(|it| matches!(plain_name(it), Some("allow_alias" | "packed")) || keeps_meta && is_meta(it));
        has_dropped |= options.len() < count;
    });
    has_dropped
}

fn names_builtin_type(message: &DescriptorProto) -> bool {
    let is_builtin =
        |name: &str| matches!(name.trim_start_matches('.').split_once('.'), Some(("google" | "confluent", _)));
    message.field.iter().any(|field| is_builtin(field.type_name()))
        || message.nested_type.iter().any(names_builtin_type)
}

/// Removes the extensions and the defaults of enums, which no decoded value shows.
fn keep_only_fields(message: &mut DescriptorProto) {
    message.extension.clear();
    message.field.iter_mut().filter(|field| field.type_name.is_some()).for_each(|field| field.default_value = None);
    message.nested_type.iter_mut().for_each(keep_only_fields);
}

/// Gives nested messages the indexes that they have in the text, and marks the entry types that are written out, as
/// they are in a file that was printed from a descriptor.
pub(super) fn prepare_maps(message: &mut DescriptorProto) -> Result<(), SchemaError> {
    message.nested_type.sort_by_key(is_map_entry);
    if let Some(options) = &mut message.options
        && let Some(at) = options.uninterpreted_option.iter().position(|it| plain_name(it) == Some("map_entry"))
    {
        options.map_entry = Some(options.uninterpreted_option.remove(at).identifier_value() == "true");
        options.uninterpreted_option.retain(|it| plain_name(it) != Some("map_entry"));
        let is_valid = matches!(&message.field[..], [key, value] if (key.number(), value.number()) == (1, 2)
            && key.type_name.is_none()
            && !matches!(key.r#type(), Type::Float | Type::Double | Type::Bytes)
            && key.label() != Label::Repeated
            && value.label() != Label::Repeated);
        if is_map_entry(message) && !is_valid {
            return Err(invalid(format!("the map entry {} needs the fields key = 1 and value = 2", message.name())));
        }
    }
    message.nested_type.iter_mut().try_for_each(prepare_maps)
}
