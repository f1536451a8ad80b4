//! Parses the text of a `.proto` file, without resolving its names.

use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};

use super::dialect::{self, Rewritten};
use super::option;
use crate::error::{SchemaError, excerpt, invalid, validate_name_length};
use crate::limits::{SCHEMA_BYTES_MAX, SCHEMA_DEPTH_MAX};

/// The number of `syntax` in a file descriptor.
const SYNTAX_FIELD: i32 = 12;
/// The sum of the depths of all tokens. It bounds the indentation of the printed text, before that is built.
const INDENTATION_MAX: usize = 2 * SCHEMA_BYTES_MAX;

/// Parses a file. Its `syntax` is set only if the text has that statement.
pub(super) fn parse(text: &str) -> Result<FileDescriptorProto, SchemaError> {
    validate_depth(text)?;
    let rewritten = Rewritten::new(text);
    let text = &rewritten.text;
    let mut file = protox_parse::parse("", text).map_err(|error| {
        let start = error.span().map_or(text.len(), |span| span.start.min(text.len()));
        if text.as_bytes()[start..].starts_with(b"edition") {
            return invalid("Protobuf editions are not supported: use syntax = \"proto3\" or \"proto2\"");
        }
        at_line(text, start, &excerpt(&error))
    })?;
    rewritten.restore_imports(&mut file);
    let locations = file.source_code_info.take().unwrap_or_default().location;
    if locations.iter().any(|location| location.path == [SYNTAX_FIELD]) {
        file.syntax.get_or_insert_with(|| "proto2".to_owned());
    }
    validate_name_length(file.package())?;
    let package = file.package().to_owned();
    file.message_type.iter().try_for_each(|message| validate_names(message, &package))?;
    let services = file.service.iter().map(|it| it.name());
    file.enum_type.iter().flat_map(enum_names).chain(services).try_for_each(validate_name_length)?;
    let mut indentation = 0;
    let mut is_too_deep = package.matches('.').count() > SCHEMA_DEPTH_MAX;
    let mut invalid_option = None;
    for_each_option_list(&mut file, &mut |_, options| {
        options.iter_mut().for_each(dialect::restore_default);
        if invalid_option.is_none() {
            invalid_option = options.iter().try_for_each(option::validate).err();
        }
        is_too_deep |= options.iter().any(|option| option.name.len() > SCHEMA_DEPTH_MAX);
        // In the normal form, each part of an option's name is a level around its value.
        indentation +=
            options.iter().map(|it| it.name.len() * it.aggregate_value().matches(' ').count()).sum::<usize>();
    });
    if is_too_deep {
        return Err(SchemaError::TooDeep);
    }
    validate_indentation(indentation)?;
    invalid_option.map_or(Ok(file), Err)
}

fn validate_indentation(indentation: usize) -> Result<(), SchemaError> {
    if indentation > INDENTATION_MAX {
        return Err(invalid("too much of the schema is deeply nested: use shorter options, or fewer levels"));
    }
    Ok(())
}

fn enum_names(enumeration: &EnumDescriptorProto) -> impl Iterator<Item = &str> {
    enumeration.value.iter().map(|it| it.name()).chain([enumeration.name()])
}

fn at_line(text: &str, position: usize, message: &str) -> SchemaError {
    let line = text.as_bytes()[..position].iter().filter(|byte| **byte == b'\n').count() + 1;
    invalid(format!("line {line}: {message}"))
}

/// Follows a statement such as `extensions 1, 5 [OPTIONS];`. The parser copies its options for each range.
#[derive(Default)]
struct Ranges {
    /// The ranges after the first, within such a statement.
    extra: Option<usize>,
    /// The open square brackets.
    brackets: usize,
}

impl Ranges {
    /// Returns the additional bytes that the copies of a token take.
    fn copies(&mut self, lexeme: &str) -> usize {
        match (lexeme, &mut self.extra, self.brackets) {
            ("extensions", None, _) => self.extra = Some(0),
            (",", Some(extra), 0) => *extra += 1,
            (";" | "{" | "}" | "=", Some(_), 0) => self.extra = None,
            ("[", Some(_), _) => self.brackets += 1,
            ("]", Some(_), 1..) => self.brackets -= 1,
            _ => {}
        }
        if self.brackets > 0 { self.extra.unwrap_or(0) * lexeme.len() } else { 0 }
    }
}

/// Matches the brackets before the recursive parsers see the text.
fn validate_depth(text: &str) -> Result<(), SchemaError> {
    let mut closers = Vec::new();
    let mut position = 0;
    let mut indentation = 0;
    let mut ranges = Ranges::default();
    for lexeme in dialect::lexemes(text) {
        match *lexeme.as_bytes() {
            // In ASCII, each of these brackets is closed by the next character but one.
            [opener @ (b'{' | b'[' | b'<')] => closers.push(opener + 2),
            // `#` would start a comment only in the value of an option, and `protoc` rejects it there too.
            [closer @ (b'}' | b']' | b'>' | b'#')] if closers.pop() != Some(closer) => {
                return Err(at_line(text, position, &format!("unexpected '{lexeme}'")));
            }
            _ => {}
        }
        if closers.len() > SCHEMA_DEPTH_MAX {
            return Err(SchemaError::TooDeep);
        }
        if !lexeme.trim_ascii().is_empty() {
            indentation += closers.len() + ranges.copies(lexeme);
        }
        position += lexeme.len();
    }
    validate_indentation(indentation)
}

/// Each field repeats the full name of its message, so a long name would multiply the memory.
fn validate_names(message: &DescriptorProto, scope: &str) -> Result<(), SchemaError> {
    let name = join(scope, message.name());
    validate_name_length(&name)?;
    let fields = message.field.iter().flat_map(|it| [it.name(), it.json_name()]);
    fields.chain(message.enum_type.iter().flat_map(enum_names)).try_for_each(validate_name_length)?;
    message.nested_type.iter().try_for_each(|nested| validate_names(nested, &name))
}

pub(super) fn join(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

/// Returns the name of a built-in option, such as `packed`.
pub(super) fn plain_name(option: &UninterpretedOption) -> Option<&str> {
    match &option.name[..] {
        [part] if !part.is_extension => Some(&part.name_part),
        _ => None,
    }
}

type Visit<'a> = dyn FnMut(&str, &mut Vec<UninterpretedOption>) + 'a;

/// Passes the options of each element to `visit`, with the scope in which their names are resolved.
pub(super) fn for_each_option_list(file: &mut FileDescriptorProto, visit: &mut Visit<'_>) {
    let scope = file.package().to_owned();
    file.options.iter_mut().for_each(|it| visit(&scope, &mut it.uninterpreted_option));
    visit_members(&scope, &mut file.message_type, &mut file.enum_type, &mut file.extension, visit);
    for service in &mut file.service {
        service.options.iter_mut().for_each(|it| visit(&scope, &mut it.uninterpreted_option));
        let methods = service.method.iter_mut().flat_map(|it| &mut it.options);
        methods.for_each(|it| visit(&scope, &mut it.uninterpreted_option));
    }
}

fn visit_members(
    scope: &str,
    messages: &mut [DescriptorProto],
    enums: &mut [EnumDescriptorProto],
    extensions: &mut [FieldDescriptorProto],
    visit: &mut Visit<'_>,
) {
    extensions.iter_mut().flat_map(|it| &mut it.options).for_each(|it| visit(scope, &mut it.uninterpreted_option));
    for enumeration in enums {
        enumeration.options.iter_mut().for_each(|it| visit(scope, &mut it.uninterpreted_option));
        let values = enumeration.value.iter_mut().flat_map(|it| &mut it.options);
        values.for_each(|it| visit(scope, &mut it.uninterpreted_option));
    }
    for message in messages {
        let scope = &join(scope, message.name());
        message.options.iter_mut().for_each(|it| visit(scope, &mut it.uninterpreted_option));
        let fields = message.field.iter_mut().flat_map(|it| &mut it.options);
        fields.for_each(|it| visit(scope, &mut it.uninterpreted_option));
        let oneofs = message.oneof_decl.iter_mut().flat_map(|it| &mut it.options);
        oneofs.for_each(|it| visit(scope, &mut it.uninterpreted_option));
        let ranges = message.extension_range.iter_mut().flat_map(|it| &mut it.options);
        ranges.for_each(|it| visit(scope, &mut it.uninterpreted_option));
        visit_members(scope, &mut message.nested_type, &mut message.enum_type, &mut message.extension, visit);
    }
}

/// Returns whether a message is the entry type of a `map<K, V>` field.
pub(super) fn is_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| options.map_entry())
}

/// Returns the default JSON name of a field.
pub(super) fn json_name(name: &str) -> String {
    let mut words = name.split('_');
    let mut json = words.next().unwrap_or_default().to_owned();
    for word in words {
        let mut letters = word.chars();
        json.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        json.extend(letters);
    }
    json
}
