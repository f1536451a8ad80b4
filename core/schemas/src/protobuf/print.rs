//! Prints a `.proto` file in the layout of Confluent's registry. Messages keep their order, because records name their
//! type by its position.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, ServiceDescriptorProto,
    UninterpretedOption,
};

use super::option::{self, OptionValue, Setting, comma_lines, indent, quote};
use super::source::is_map_entry;

const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

/// Returns the options of an element. Each kind of element has its own type for them.
macro_rules! options_of {
    ($element:expr) => {
        $element.options.as_ref().map_or(&[][..], |options| &options.uninterpreted_option[..])
    };
}

/// Prints a file whose options are not interpreted.
pub(super) fn file(file: &FileDescriptorProto, normalizes: bool) -> String {
    let printer = Printer { is_proto3: file.syntax() == "proto3", normalizes };
    let mut text = String::new();
    text.extend(file.syntax.iter().map(|syntax| format!("syntax = {};\n", quote(syntax.as_bytes()))));
    text.extend(file.package.iter().filter(|it| !it.is_empty()).map(|package| format!("package {package};\n")));
    let public: BTreeSet<i32> = file.public_dependency.iter().copied().collect();
    let mut imports: Vec<(bool, &String)> = (0..).map(|index| public.contains(&index)).zip(&file.dependency).collect();
    imports.sort_by_key(|(is_public, _)| *is_public);
    if normalizes {
        imports.sort();
        imports.dedup();
    }
    let import = |(is_public, name): (bool, &String)| {
        format!("import {}{};\n", if is_public { "public " } else { "" }, quote(name.as_bytes()))
    };
    let mut nested = Nested::new(&file.message_type);
    let extensions = printer.extensions(&file.extension, &mut nested);
    let [types, extensions] = arrange([printer.types(&file.message_type, &nested, &file.enum_type), extensions]);
    text + &sections([
        imports.into_iter().map(import).collect(),
        printer.statements(options_of!(file)),
        types,
        extensions,
        file.service.iter().map(|service| printer.service(service)).collect(),
    ])
}

/// Starts each section that is not empty with a line break.
fn sections<const N: usize>(sections: [String; N]) -> String {
    sections.iter().filter(|section| !section.is_empty()).flat_map(|section| ["\n", section.as_str()]).collect()
}

fn block<const N: usize>(head: &str, parts: [String; N]) -> String {
    format!("{head} {{{}}}\n", sections(parts.map(|part| indent(&part))))
}

/// A definition, with the index of the first message that it defines, if any. A group is such a message too.
type Piece = (Option<usize>, String);

/// Joins the pieces of each section. If that would reorder messages, they all go to the last section.
fn arrange<const N: usize>(mut sections: [Vec<Piece>; N]) -> [String; N] {
    if !sections.iter().flatten().filter_map(|(index, _)| *index).is_sorted() {
        let mut moved: Vec<Piece> = sections.iter_mut().flat_map(|it| it.extract_if(.., |it| it.0.is_some())).collect();
        moved.sort();
        sections[N - 1].splice(..0, moved);
    }
    sections.map(|pieces| pieces.into_iter().map(|(_, text)| text).collect())
}

/// The messages of a scope that no field has printed as its group, with their indexes.
struct Nested<'a>(BTreeMap<&'a str, (usize, &'a DescriptorProto)>);

impl<'a> Nested<'a> {
    fn new(messages: &'a [DescriptorProto]) -> Self {
        Self(messages.iter().enumerate().map(|(index, message)| (message.name(), (index, message))).collect())
    }
}

struct Printer {
    is_proto3: bool,
    normalizes: bool,
}

impl Printer {
    fn types(&self, messages: &[DescriptorProto], nested: &Nested<'_>, enums: &[EnumDescriptorProto]) -> Vec<Piece> {
        let messages = (0..).zip(messages).filter(|(_, it)| !is_map_entry(it) && nested.0.contains_key(it.name()));
        let messages = messages.map(|(index, it)| (Some(index), self.message(&format!("message {}", it.name()), it)));
        messages.chain(enums.iter().map(|enumeration| (None, self.enumeration(enumeration)))).collect()
    }

    fn message(&self, head: &str, message: &DescriptorProto) -> String {
        let mut nested = Nested::new(&message.nested_type);
        let mut fields = String::new();
        let mut groups = Vec::new();
        // The oneofs are in the order of their first fields.
        let mut order = Vec::new();
        let mut members: BTreeMap<usize, Vec<Piece>> = BTreeMap::new();
        for field in &message.field {
            let oneof = if field.proto3_optional() { None } else { field.oneof_index.map(|index| index as usize) };
            let piece = self.field(field, oneof.is_some(), &mut nested);
            match oneof {
                Some(index) => {
                    order.extend((!members.contains_key(&index)).then_some(index));
                    members.entry(index).or_default().push(piece);
                }
                None if field.r#type() == Type::Group => groups.push(piece),
                None => fields += &piece.1,
            }
        }
        let oneofs = order.into_iter().map(|index| {
            let oneof = message.oneof_decl.get(index).cloned().unwrap_or_default();
            let (first, members) = join(members.remove(&index).unwrap_or_default());
            (first, block(&format!("oneof {}", oneof.name()), [self.statements(options_of!(oneof)), members]))
        });
        let extension_ranges = message.extension_range.iter().map(|it| {
            let numbers = range(it.start(), it.end().saturating_sub(1), FIELD_NUMBER_MAX);
            format!("extensions {numbers}{};\n", self.brackets(settings(options_of!(it))))
        });
        let ranges = message.reserved_range.iter().map(|it| (it.start(), it.end().saturating_sub(1)));
        let extensions = self.extensions(&message.extension, &mut nested);
        let types = self.types(&message.nested_type, &nested, &message.enum_type);
        let [oneofs, groups, extensions, types] = arrange([oneofs.collect(), groups, extensions, types]);
        let parts = [
            self.reserved(ranges.collect(), FIELD_NUMBER_MAX, &message.reserved_name),
            self.statements(options_of!(message)),
            fields,
            oneofs,
            groups,
            extension_ranges.collect(),
            extensions,
            types,
        ];
        block(head, parts)
    }

    fn field(&self, field: &FieldDescriptorProto, is_in_oneof: bool, nested: &mut Nested<'_>) -> Piece {
        let label = match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if is_in_oneof || self.is_proto3 && !field.proto3_optional() => "",
            Label::Optional => "optional ",
        };
        let mut all = settings(options_of!(field));
        let default = field.default_value.as_ref().map(|value| match field.r#type() {
            Type::String => quote(value.as_bytes()),
            // A descriptor holds this default with escapes.
            Type::Bytes => format!("\"{value}\""),
            // The parser gives a large number all its digits, but reads no such integer.
            Type::Float | Type::Double => match value.parse::<f64>() {
                Ok(number) if number.is_finite() && number.abs() >= i64::MAX as f64 => format!("{number:e}"),
                _ => value.clone(),
            },
            _ => value.clone(),
        });
        let json_name = field.json_name.as_ref().map(|name| quote(name.as_bytes()));
        for (name, value) in [("default", default), ("json_name", json_name)] {
            all.extend(value.map(|value| (vec![name.to_owned()], OptionValue::Scalar(value))));
        }
        let end = format!("= {}{}", field.number(), self.brackets(all));
        if field.r#type() == Type::Group
            && let Some((index, group)) = field.type_name().rsplit('.').next().and_then(|name| nested.0.remove(name))
        {
            return (Some(index), self.message(&format!("{label}group {} {end}", group.name()), group));
        }
        let text = match nested.0.get(field.type_name()).map(|(_, entry)| (is_map_entry(entry), &entry.field[..])) {
            Some((true, [key, value])) => {
                format!("map<{}, {}> {} {end};\n", type_of(key), type_of(value), field.name())
            }
            _ => format!("{label}{} {} {end};\n", type_of(field), field.name()),
        };
        (None, text)
    }

    fn extensions(&self, fields: &[FieldDescriptorProto], nested: &mut Nested<'_>) -> Vec<Piece> {
        let extend = |fields: &[FieldDescriptorProto]| {
            let (first, members) = join(fields.iter().map(|field| self.field(field, false, nested)).collect());
            (first, block(&format!("extend {}", fields[0].extendee()), [members]))
        };
        fields.chunk_by(|a, b| a.extendee == b.extendee).map(extend).collect()
    }

    fn enumeration(&self, enumeration: &EnumDescriptorProto) -> String {
        let ranges = enumeration.reserved_range.iter().map(|it| (it.start(), it.end()));
        let mut body = self.reserved(ranges.collect(), i32::MAX, &enumeration.reserved_name);
        body += &self.statements(options_of!(enumeration));
        for value in &enumeration.value {
            body += &format!("{} = {}{};\n", value.name(), value.number(), self.brackets(settings(options_of!(value))));
        }
        block(&format!("enum {}", enumeration.name()), [body])
    }

    fn reserved(&self, mut ranges: Vec<(i32, i32)>, maximum: i32, names: &[String]) -> String {
        let mut names: Vec<String> = names.iter().map(|name| quote(name.as_bytes())).collect();
        if self.normalizes {
            ranges.sort_unstable();
            names.sort();
        }
        let ranges = ranges.into_iter().map(|(first, last)| range(first, last, maximum));
        ranges.chain(names).map(|item| format!("reserved {item};\n")).collect()
    }

    fn service(&self, service: &ServiceDescriptorProto) -> String {
        let stream = |is_stream: bool| if is_stream { "stream " } else { "" };
        let methods = service.method.iter().map(|method| {
            let input = format!("{}{}", stream(method.client_streaming()), method.input_type());
            let output = format!("{}{}", stream(method.server_streaming()), method.output_type());
            let options = indent(&self.statements(options_of!(method)));
            let body = if options.is_empty() { options } else { format!(" {{\n{options}}}") };
            format!("rpc {} ({input}) returns ({output}){body};\n", method.name())
        });
        block(&format!("service {}", service.name()), [self.statements(options_of!(service)), methods.collect()])
    }

    fn assignments(&self, mut settings: Vec<Setting>) -> Vec<String> {
        if self.normalizes {
            settings.sort_by_cached_key(|(name, _)| name.concat().trim_start_matches('(').to_owned());
        }
        let print = |value: &OptionValue| match value {
            OptionValue::List(items) if items.len() == 1 => format!("[{}]", items[0].print()),
            _ => value.print(),
        };
        settings.iter().map(|(name, value)| format!("{} = {}", name.join("."), print(value))).collect()
    }

    fn statements(&self, options: &[UninterpretedOption]) -> String {
        self.assignments(settings(options)).iter().map(|assignment| format!("option {assignment};\n")).collect()
    }

    fn brackets(&self, settings: Vec<Setting>) -> String {
        let all = self.assignments(settings);
        match &all[..] {
            [] => String::new(),
            [only] => format!(" [{only}]"),
            _ => format!(" [\n{}]", comma_lines(all.into_iter())),
        }
    }
}

fn join(pieces: Vec<Piece>) -> Piece {
    (pieces.iter().find_map(|(index, _)| *index), pieces.into_iter().map(|(_, text)| text).collect())
}

fn settings(options: &[UninterpretedOption]) -> Vec<Setting> {
    options.iter().map(option::setting).collect()
}

fn range(first: i32, last: i32, maximum: i32) -> String {
    if first == last {
        first.to_string()
    } else if last >= maximum {
        format!("{first} to max")
    } else {
        format!("{first} to {last}")
    }
}

/// Returns the type of a field as it is written.
pub(super) fn type_of(field: &FieldDescriptorProto) -> String {
    match field.type_name() {
        "" => field.r#type().as_str_name().trim_start_matches("TYPE_").to_ascii_lowercase(),
        name => name.to_owned(),
    }
}
