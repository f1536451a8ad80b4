//! Compares two `.proto` files by the rules of Confluent's registry. Messages are matched by name, fields by number.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::prost_types::field_descriptor_proto::Label;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor, Syntax};

use super::print::type_of;
use super::schema::ProtobufSchema;
use crate::difference::{Difference, Findings};

pub(crate) fn can_read(reader: &ProtobufSchema, writer: &ProtobufSchema) -> Vec<Difference> {
    let mut check = Check { reader, findings: Findings::new("", "."), indexes: BTreeMap::new() };
    let (new, old) = (reader.file().package_name(), writer.file().package_name());
    if new != old {
        let message = format!("the reader's package is \"{new}\", and the writer's is \"{old}\"");
        check.findings.report_at("package", "PACKAGE_CHANGED", message);
    }
    // Any difference decides the check, so it never has to be repeated.
    check.messages(reader.file().messages().collect(), writer.file().messages().collect());
    check.findings.finish()
}

struct Check<'a> {
    reader: &'a ProtobufSchema,
    findings: Findings,
    /// A number for the full name of each message.
    indexes: BTreeMap<String, usize>,
}

impl Check<'_> {
    fn messages(&mut self, readers: Vec<MessageDescriptor>, writers: Vec<MessageDescriptor>) {
        let by_name: BTreeMap<&str, &MessageDescriptor> = readers.iter().map(|it| (it.name(), it)).collect();
        for writer in writers.iter().filter(|writer| !writer.is_map_entry()) {
            self.findings.push_path(writer.name());
            match by_name.get(writer.name()) {
                Some(reader) => self.message(reader, writer),
                None => {
                    self.findings.report("MESSAGE_REMOVED", "the reader lacks this message: keep it, even if unused")
                }
            }
            self.findings.pop_path();
        }
    }

    fn index(&mut self, message: &MessageDescriptor) -> usize {
        let next = self.indexes.len();
        *self.indexes.entry(message.full_name().to_owned()).or_insert(next)
    }

    fn message(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        let pair = (self.index(reader), self.index(writer));
        let Some(mark) = self.findings.enter(pair) else { return };
        self.findings.spend(reader.fields().len() + writer.fields().len());
        reader.oneofs().filter(|oneof| !is_synthetic(oneof)).for_each(|oneof| self.oneof(&oneof, writer));
        // A oneof may be removed as a whole.
        let names: BTreeSet<String> = reader.oneofs().map(|oneof| oneof.name().to_owned()).collect();
        let is_kept = |oneof: &OneofDescriptor| {
            names.contains(oneof.name()) || oneof.fields().any(|field| reader.get_field(field.number()).is_some())
        };
        for oneof in writer.oneofs().filter(|oneof| !is_synthetic(oneof) && is_kept(oneof)) {
            for field in oneof.fields().filter(|field| reader.get_field(field.number()).is_none()) {
                let message = format!("the reader lacks field {} of the oneof {}", field.number(), oneof.name());
                self.findings.report_at(field.name(), "ONEOF_FIELD_REMOVED", message);
            }
        }
        for field in writer.fields().filter(|it| it.is_required() && reader.get_field(it.number()).is_none()) {
            let message = format!("the reader lacks the writer's required field {}", field.number());
            self.findings.report_at(field.name(), "REQUIRED_FIELD_REMOVED", message);
        }
        for field in reader.fields() {
            self.findings.push_path(field.name());
            match writer.get_field(field.number()) {
                Some(written) => self.field(&field, &written),
                None if field.is_required() => {
                    let message = format!("the reader requires field {}, which the writer lacks", field.number());
                    self.findings.report("REQUIRED_FIELD_ADDED", message);
                }
                None => {}
            }
            self.findings.pop_path();
        }
        self.messages(reader.child_messages().collect(), writer.child_messages().collect());
        self.findings.leave(pair, mark);
    }

    /// A reader's oneof loses data if the writer can set several of its fields at once.
    fn oneof(&mut self, oneof: &OneofDescriptor, writer: &MessageDescriptor) {
        let mut separate = 0;
        let mut oneofs = BTreeSet::new();
        for written in oneof.fields().filter_map(|field| writer.get_field(field.number())) {
            match written.containing_oneof().filter(|oneof| !is_synthetic(oneof)) {
                Some(oneof) => _ = oneofs.insert(oneof.name().to_owned()),
                None => separate += 1,
            }
        }
        if separate + oneofs.len() > 1 {
            let rule = if separate > 1 { "MULTIPLE_FIELDS_MOVED_TO_ONEOF" } else { "FIELD_MOVED_TO_EXISTING_ONEOF" };
            self.findings.report_at(oneof.name(), rule, "the writer can set several fields of the reader's oneof");
        }
    }

    fn field(&mut self, reader: &FieldDescriptor, writer: &FieldDescriptor) {
        let rule = match (reader.kind(), writer.kind()) {
            _ if reader.is_map() != writer.is_map() || reader.is_group() != writer.is_group() => "FIELD_KIND_CHANGED",
            (Kind::Message(new), Kind::Message(old)) if reader.is_map() => {
                self.field(&new.map_entry_key_field(), &old.map_entry_key_field());
                return self.field(&new.map_entry_value_field(), &old.map_entry_value_field());
            }
            (Kind::Message(new), Kind::Message(old)) if local_name(&new) == local_name(&old) => {
                // The file's own messages are compared by name.
                if new.parent_file() != *self.reader.file() || new.parent_file().name() != old.parent_file().name() {
                    self.message(&new, &old);
                }
                return;
            }
            (Kind::Message(_), Kind::Message(_)) => "FIELD_NAMED_TYPE_CHANGED",
            (Kind::Message(_), _) | (_, Kind::Message(_)) => "FIELD_KIND_CHANGED",
            (new, old) if encoding(&new) != encoding(&old) => "FIELD_SCALAR_KIND_CHANGED",
            (Kind::String | Kind::Bytes, _) => return,
            _ if label(reader).zip(label(writer)).is_some_and(|(new, old)| new != old) => "FIELD_NUMERIC_LABEL_CHANGED",
            _ => return,
        };
        let (new, old) = (describe(reader), describe(writer));
        self.findings
            .report(rule, format!("field {} is {new} in the reader, and {old} in the writer", reader.number()));
    }
}

/// Returns whether a oneof only stands for an `optional` field of proto3.
fn is_synthetic(oneof: &OneofDescriptor) -> bool {
    oneof.fields().next().is_some_and(|field| field.field_descriptor_proto().proto3_optional())
}

fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}

/// Returns the label of a field if its definition has one.
fn label(field: &FieldDescriptor) -> Option<&'static str> {
    let definition = field.field_descriptor_proto();
    let is_implied = field.parent_file().syntax() == Syntax::Proto3 || definition.oneof_index.is_some();
    match definition.label() {
        Label::Repeated => Some("repeated"),
        Label::Required => Some("required"),
        Label::Optional if is_implied && !definition.proto3_optional() => None,
        Label::Optional => Some("optional"),
    }
}

fn describe(field: &FieldDescriptor) -> String {
    let name = type_of(field.field_descriptor_proto());
    match label(field) {
        _ if field.is_map() => "a map".to_owned(),
        _ if field.is_group() => "a group".to_owned(),
        Some(label) => format!("{label} {}", name.trim_start_matches('.')),
        None => name.trim_start_matches('.').to_owned(),
    }
}

/// Returns one type for all that can read each other.
fn encoding(kind: &Kind) -> Kind {
    match kind {
        Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int64,
        Kind::Sint32 => Kind::Sint64,
        Kind::Sfixed32 => Kind::Fixed32,
        Kind::Sfixed64 => Kind::Fixed64,
        Kind::String => Kind::Bytes,
        other => other.clone(),
    }
}
