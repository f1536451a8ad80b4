//! Generates Rust code from `core/protocol/src/kafka/schema.txt`: the message types with their codecs, the list of
//! APIs, the search for errors in a response, and random message generators for tests. The output depends only on the
//! schema.
//!
//! Run it with `cargo run -p tidelog-core --example generate_codec`. `protocol/generated_code_is_current.rs` checks
//! that the committed files match.

use std::collections::BTreeSet;
use std::fmt::Write as _;

/// The path of the schema, relative to the crate directory.
pub(crate) const SCHEMA: &str = "protocol/src/kafka/schema.txt";

const NOTE: &str = "Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.";

/// An inclusive range of versions.
type Versions = (i16, i16);
const ALL: Versions = (i16::MIN, i16::MAX);

struct Api {
    name: String,
    key: i16,
    advertised: Versions,
    served: Versions,
    flexible: i16,
    /// The name prefix of the structs that add fields to this API's released ones.
    extended: Option<String>,
    structs: Vec<Struct>,
}

struct Struct {
    name: String,
    doc: String,
    non_exhaustive: bool,
    fields: Vec<Field>,
}

struct Field {
    name: String,
    kind: String,
    present: Versions,
    nullable: Option<Versions>,
    tag: Option<u32>,
    default: Option<String>,
    doc: String,
}

/// Returns the path and contents of each generated file. Paths are relative to the crate directory.
pub(crate) fn generate(schema: &str) -> Vec<(String, String)> {
    let apis = parse(schema);
    let mut files = vec![
        ("protocol/src/kafka/api.rs".to_owned(), api_file(&apis)),
        ("protocol/src/kafka/response_errors.rs".to_owned(), errors_file(&apis)),
        ("protocol/src/kafka/messages/mod.rs".to_owned(), mod_file(&apis)),
        ("tests/support/draw_messages.rs".to_owned(), draw_file(&apis)),
    ];
    for api in &apis {
        files.push((format!("protocol/src/kafka/messages/{}.rs", snake(&api.name)), message_file(api)));
    }
    files
}

// Schema parsing.

fn parse(schema: &str) -> Vec<Api> {
    let mut apis: Vec<Api> = Vec::new();
    for line in schema.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (attributes, doc) = line.split_once(" ; ").unwrap_or((line, ""));
        let words: Vec<&str> = attributes.split_whitespace().collect();
        match words.as_slice() {
            ["api", name, attributes @ ..] => apis.push(api(name, attributes)),
            ["struct", name, marker @ ..] if matches!(marker, [] | ["non_exhaustive"]) => {
                let api = apis.last_mut().expect("a struct belongs to an api");
                let (name, doc, non_exhaustive) = ((*name).to_owned(), doc.to_owned(), !marker.is_empty());
                api.structs.push(Struct { name, doc, non_exhaustive, fields: Vec::new() });
            }
            [name, kind, present, null, tag, default] => {
                let field = Field {
                    name: (*name).to_owned(),
                    kind: (*kind).to_owned(),
                    present: versions(present),
                    nullable: optional(null).map(versions),
                    tag: optional(tag).map(|tag| tag.parse().expect("a tag is a number")),
                    default: optional(default).map(str::to_owned),
                    doc: doc.to_owned(),
                };
                let owner =
                    apis.last_mut().and_then(|api| api.structs.last_mut()).expect("a field belongs to a struct");
                assert!(
                    field.tag.is_some() || owner.fields.last().is_none_or(|last| last.tag.is_none()),
                    "tagged fields come last: {line}"
                );
                owner.fields.push(field);
            }
            _ => panic!("invalid schema line: {line}"),
        }
    }
    apis
}

fn api(name: &str, attributes: &[&str]) -> Api {
    let find = |key: &str| attributes.iter().find_map(|attribute| attribute.strip_prefix(key)?.strip_prefix('='));
    let attribute = |key: &str| find(key).unwrap_or_else(|| panic!("api {name} lacks {key}"));
    Api {
        name: name.to_owned(),
        key: attribute("key").parse().expect("a key is a number"),
        advertised: versions(attribute("advertised")),
        served: versions(attribute("served")),
        flexible: attribute("flexible").parse().expect("a version is a number"),
        extended: find("extended").map(str::to_owned),
        structs: Vec::new(),
    }
}

fn optional(word: &str) -> Option<&str> {
    (word != "-").then_some(word)
}

fn versions(word: &str) -> Versions {
    let number = |text: &str| text.parse().unwrap_or_else(|_| panic!("invalid version range: {word}"));
    match (word, word.strip_suffix('+'), word.split_once('-')) {
        ("*", _, _) => ALL,
        (_, Some(from), _) => (number(from), i16::MAX),
        (_, None, Some((from, to))) => (number(from), number(to)),
        (_, None, None) => panic!("invalid version range: {word}"),
    }
}

// Field properties.

impl Api {
    /// The name of the extended variant, if this side has one. A side is `Request` or `Response`.
    fn extension(&self, side: &str) -> Option<&String> {
        self.extended.as_ref().filter(|name| self.structs.iter().any(|item| item.name == format!("{name}{side}")))
    }

    /// The names of this API's variants in the request or response bodies.
    fn variants(&self, side: &str) -> impl Iterator<Item = &String> {
        std::iter::once(&self.name).chain(self.extension(side))
    }
}

impl Struct {
    /// The fields of the Rust struct, without those that exist only on the wire.
    fn members(&self) -> impl Iterator<Item = &Field> {
        self.fields.iter().filter(|field| !field.is_placeholder())
    }
}

impl Field {
    fn is_placeholder(&self) -> bool {
        self.name == "_"
    }

    fn element(&self) -> Option<&str> {
        self.kind.strip_prefix("[]")
    }

    fn rust(&self) -> String {
        let plain = match self.element() {
            Some(element) => format!("Vec<{}>", scalar(element)),
            None => scalar(&self.kind).to_owned(),
        };
        if self.nullable.is_some() { format!("Option<{plain}>") } else { plain }
    }

    fn default_value(&self) -> String {
        match (self.default.as_deref(), self.nullable, self.kind.as_str()) {
            (Some("empty"), Some(_), _) => "Some(Default::default())".to_owned(),
            // A placeholder has no declaration from which to infer the type.
            (None, Some(_), kind) if self.is_placeholder() => format!("None::<{}>", scalar(kind)),
            (None, Some(_), _) => "None".to_owned(),
            (Some("2147483647"), _, "i32") => "i32::MAX".to_owned(),
            (Some("-2147483648"), _, "i32") => "i32::MIN".to_owned(),
            (Some(value), _, _) => value.to_owned(),
            (None, None, "bool") => "false".to_owned(),
            (None, None, "i8" | "i16" | "i32" | "i64") => "0".to_owned(),
            (None, None, "string") => "String::new()".to_owned(),
            (None, None, "uuid") => "TopicId::ZERO".to_owned(),
            (None, None, "bytes") => "Bytes::new()".to_owned(),
            (None, None, "secret") => "Secret::default()".to_owned(),
            (None, None, kind) if kind.starts_with("[]") => "Vec::new()".to_owned(),
            (None, None, kind) => format!("{kind}::default()"),
        }
    }

    /// An expression that is true if the field does not hold its default.
    fn is_set(&self) -> String {
        let (name, default) = (&self.name, self.default_value());
        match default.as_str() {
            "None" => format!("self.{name}.is_some()"),
            "false" => format!("self.{name}"),
            "String::new()" | "Vec::new()" | "Bytes::new()" => format!("!self.{name}.is_empty()"),
            _ => format!("self.{name} != {default}"),
        }
    }

    /// Returns the condition on `v` under which the field is nullable, unless it is nullable in all or none of its
    /// versions.
    fn sometimes_null(&self, served: Versions) -> Option<String> {
        let nullable = self.nullable.filter(|nullable| *nullable != self.present)?;
        let condition = condition(nullable, served)?;
        assert!(self.tag.is_none(), "tagged field {} must be nullable in all or none of its versions", self.name);
        Some(condition)
    }
}

fn scalar(kind: &str) -> &str {
    match kind {
        "string" => "String",
        "uuid" => "TopicId",
        "records" => "Records",
        "bytes" => "Bytes",
        "secret" => "Secret",
        other => other,
    }
}

/// Returns the condition for `v` to be in `range`, or `None` if that holds for every served version.
fn condition(range: Versions, served: Versions) -> Option<String> {
    match (range.0 > served.0, range.1 < served.1) {
        (false, false) => None,
        (true, false) => Some(format!("v >= {}", range.0)),
        (false, true) => Some(format!("v <= {}", range.1)),
        (true, true) => Some(format!("({}..={}).contains(&v)", range.0, range.1)),
    }
}

fn snake(name: &str) -> String {
    let mut snake = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.extend(letter.to_lowercase());
    }
    snake
}

fn version_note(range: Versions, served: Versions) -> String {
    match (range.0 > served.0, range.1 < served.1) {
        (false, false) => String::new(),
        (true, false) => format!(" From version {}.", range.0),
        (false, true) => format!(" Up to version {}.", range.1),
        (true, true) => format!(" Versions {} to {}.", range.0, range.1),
    }
}

// Message types.

macro_rules! line {
    ($out:expr $(, $($arg:tt)*)?) => { writeln!($out $(, $($arg)*)?).expect("writing to a String cannot fail") };
}

fn message_file(api: &Api) -> String {
    let out = &mut String::new();
    line!(out, "//! The {} request and response, and their nested types.", api.name);
    line!(out, "//!");
    line!(out, "//! {NOTE}");
    line!(out);
    let text = api.structs.iter().flat_map(|s| &s.fields);
    let uses = |kind: &str| text.clone().any(|field| field.element().unwrap_or(&field.kind) == kind);
    if uses("bytes") {
        line!(out, "use bytes::Bytes;");
        line!(out);
    }
    if uses("uuid") {
        line!(out, "use crate::id::TopicId;");
    }
    let records = if uses("records") { "Records, " } else { "" };
    let secret = if uses("secret") { "Secret, " } else { "" };
    let foreign = text.clone().filter(|field| !is_local(api, field));
    let foreign: BTreeSet<&str> = foreign.map(|field| field.element().unwrap_or(&field.kind)).collect();
    match foreign.into_iter().collect::<Vec<_>>()[..] {
        [] => {}
        [one] => line!(out, "use crate::kafka::messages::{one};"),
        ref several => line!(out, "use crate::kafka::messages::{{{}}};", several.join(", ")),
    }
    line!(out, "use crate::kafka::wire::{{Flaw, Reader, {records}{secret}Wire, Writer}};");
    for item in &api.structs {
        line!(out);
        declare(out, item, api.served);
        line!(out);
        if item.members().any(|field| field.default.is_some()) {
            line!(out, "impl Default for {} {{", item.name);
            line!(out, "    fn default() -> Self {{");
            line!(out, "        Self {{");
            for field in item.members() {
                line!(out, "            {}: {},", field.name, field.default_value());
            }
            line!(out, "        }}\n    }}\n}}\n");
        }
        line!(out, "impl Wire for {} {{", item.name);
        write_fn(out, item, api.served);
        line!(out);
        read_fn(out, item, api.served);
        line!(out, "}}");
        if text.clone().any(|field| field.kind == item.name && field.nullable.is_some()) {
            nullable_impl(out, &item.name);
        }
    }
    std::mem::take(out)
}

/// A nullable struct starts with a byte that is negative for null (KIP-893).
fn nullable_impl(out: &mut String, name: &str) {
    line!(out, "\nimpl Wire for Option<{name}> {{");
    line!(out, "    fn write(&self, w: &mut Writer) {{");
    line!(out, "        w.put(&if self.is_some() {{ 1_i8 }} else {{ -1 }});");
    line!(out, "        self.iter().for_each(|value| w.put(value));");
    line!(out, "    }}\n");
    line!(out, "    fn read(r: &mut Reader) -> Result<Self, Flaw> {{");
    line!(out, "        if r.get::<i8>()? < 0 {{ Ok(None) }} else {{ r.get().map(Some) }}");
    line!(out, "    }}\n}}");
}

/// Whether the field's type is a primitive or is declared in this API's file, and so needs no import.
fn is_local(api: &Api, field: &Field) -> bool {
    let kind = field.element().unwrap_or(&field.kind);
    !kind.starts_with(char::is_uppercase) || api.structs.iter().any(|item| item.name == kind)
}

fn declare(out: &mut String, item: &Struct, served: Versions) {
    line!(out, "/// {}", item.doc);
    let default = if item.members().all(|field| field.default.is_none()) { ", Default" } else { "" };
    line!(out, "#[derive(Clone, Debug, PartialEq{default})]");
    if item.non_exhaustive {
        line!(out, "#[non_exhaustive]");
    }
    line!(out, "pub struct {} {{", item.name);
    for field in item.members() {
        line!(out, "    /// {}{}", field.doc, version_note(field.present, served));
        line!(out, "    pub {}: {},", field.name, field.rust());
    }
    line!(out, "}}");
}

fn write_fn(out: &mut String, item: &Struct, served: Versions) {
    line!(out, "    fn write(&self, w: &mut Writer) {{");
    if conditional(item.fields.iter(), served) {
        line!(out, "        let v = w.version();");
    }
    for field in item.fields.iter().filter(|field| field.tag.is_none()) {
        let value = if field.is_placeholder() { field.default_value() } else { format!("self.{}", field.name) };
        match (condition(field.present, served), field.sometimes_null(served)) {
            (None, None) => line!(out, "        w.put(&{value});"),
            (None, Some(null)) => line!(out, "        w.put_nullable({null}, &{value});"),
            (Some(present), null) => {
                line!(out, "        if {present} {{");
                match null {
                    None => line!(out, "            w.put(&{value});"),
                    Some(null) => line!(out, "            w.put_nullable({null}, &{value});"),
                }
                line!(out, "        }}");
            }
        }
    }
    if item.fields.iter().all(|field| field.tag.is_none()) {
        line!(out, "        w.no_tags();");
    } else {
        line!(out, "        w.tags(|tags| {{");
        for (tag, field) in item.fields.iter().filter_map(|field| Some((field.tag?, field))) {
            let conditions: Vec<String> =
                condition(field.present, served).into_iter().chain([field.is_set()]).collect();
            line!(out, "            if {} {{", conditions.join(" && "));
            line!(out, "                tags.put({tag}, &self.{});", field.name);
            line!(out, "            }}");
        }
        line!(out, "        }});");
    }
    line!(out, "    }}");
}

fn read_fn(out: &mut String, item: &Struct, served: Versions) {
    let tagged: Vec<_> = item.fields.iter().filter_map(|field| Some((field.tag?, field))).collect();
    line!(out, "    fn read(r: &mut Reader) -> Result<Self, Flaw> {{");
    if conditional(item.fields.iter(), served) {
        line!(out, "        let v = r.version();");
    }
    line!(out, "        let {}this = Self {{", if tagged.is_empty() { "" } else { "mut " });
    for field in item.members() {
        let value = match (field.tag, condition(field.present, served), field.sometimes_null(served)) {
            (Some(_), _, _) => field.default_value(),
            (None, None, None) => "r.get()?".to_owned(),
            (None, None, Some(null)) => format!("r.get_nullable({null})?"),
            (None, Some(present), None) => format!("r.get_if({present}, {})?", field.default_value()),
            (None, Some(present), Some(null)) => {
                format!("if {present} {{ r.get_nullable({null})? }} else {{ {} }}", field.default_value())
            }
        };
        line!(out, "            {}: {value},", field.name);
    }
    line!(out, "        }};");
    for field in item.fields.iter().skip_while(|field| !field.is_placeholder()) {
        assert!(field.is_placeholder(), "field {} must come before the placeholders", field.name);
        let present = condition(field.present, served).expect("a placeholder is absent from the released versions");
        line!(out, "        r.get_if({present}, {})?;", field.default_value());
    }
    if tagged.is_empty() {
        line!(out, "        r.no_tags()?;");
    } else {
        line!(out, "        r.tags(|tag, r| {{");
        line!(out, "            match tag {{");
        for (tag, field) in tagged {
            let guard = condition(field.present, served).map_or(String::new(), |present| format!(" if {present}"));
            line!(out, "                {tag}{guard} => this.{} = r.get()?,", field.name);
        }
        line!(out, "                _ => return Ok(false),");
        line!(out, "            }}");
        line!(out, "            Ok(true)");
        line!(out, "        }})?;");
    }
    line!(out, "        Ok(this)");
    line!(out, "    }}");
}

fn conditional<'a>(mut fields: impl Iterator<Item = &'a Field>, served: Versions) -> bool {
    let needs = |field: &Field| condition(field.present, served).is_some() || field.sometimes_null(served).is_some();
    fields.any(needs)
}

fn mod_file(apis: &[Api]) -> String {
    let out = &mut String::new();
    line!(out, "//! Kafka's request and response types. Each type covers all versions of its message.");
    line!(out, "//!");
    line!(out, "//! Encoding omits the fields that a version lacks, and decoding gives them Kafka's defaults.");
    line!(out, "//! {NOTE}");
    line!(out);
    let mut names: Vec<String> = apis.iter().map(|api| snake(&api.name)).collect();
    names.sort();
    for name in &names {
        line!(out, "mod {name};");
    }
    line!(out);
    for name in &names {
        line!(out, "pub use {name}::*;");
    }
    std::mem::take(out)
}

// The list of APIs.

fn api_file(apis: &[Api]) -> String {
    let out = &mut String::new();
    line!(out, "//! The supported APIs, their versions, and their request and response bodies.");
    line!(out, "//!");
    line!(out, "//! {NOTE}");
    line!(out);
    line!(out, "use std::ops::RangeInclusive;");
    line!(out);
    line!(out, "use crate::kafka::messages::*;");
    line!(out, "use crate::kafka::wire::{{Flaw, Reader, Writer}};");
    line!(out);
    line!(out, "/// A supported Kafka API. The discriminant is its API key.");
    line!(out, "#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]");
    line!(out, "#[repr(i16)]");
    line!(out, "pub enum ApiKey {{");
    for api in apis {
        line!(out, "    /// {} ({}).", api.name, api.key);
        line!(out, "    {} = {},", api.name, api.key);
    }
    line!(out, "}}");
    line!(out);
    line!(out, "/// The APIs advertised in ApiVersions, in key order, with their lowest and highest versions.");
    line!(out, "pub const SUPPORTED: &[(ApiKey, i16, i16)] = &[");
    for api in apis {
        line!(out, "    (ApiKey::{}, {}, {}),", api.name, api.advertised.0, api.advertised.1);
    }
    line!(out, "];");
    line!(out);
    line!(out, "impl ApiKey {{");
    line!(out, "    /// Returns the API with this key, if it is supported.");
    line!(out, "    pub const fn from_code(code: i16) -> Option<Self> {{");
    line!(out, "        match code {{");
    for api in apis {
        line!(out, "            {} => Some(Self::{}),", api.key, api.name);
    }
    line!(out, "            _ => None,");
    line!(out, "        }}");
    line!(out, "    }}");
    line!(out);
    line!(out, "    /// The accepted versions. Produce also advertises versions below 3 (KAFKA-18659).");
    line!(out, "    pub const fn served(self) -> RangeInclusive<i16> {{");
    line!(out, "        match self {{");
    for api in apis {
        line!(out, "            Self::{} => {}..={},", api.name, api.served.0, api.served.1);
    }
    line!(out, "        }}");
    line!(out, "    }}");
    line!(out);
    line!(out, "    /// The first version with compact lengths and tagged fields (KIP-482).");
    line!(out, "    pub const fn flexible_from(self) -> i16 {{");
    line!(out, "        match self {{");
    for api in apis {
        line!(out, "            Self::{} => {},", api.name, api.flexible);
    }
    line!(out, "        }}");
    line!(out, "    }}");
    line!(out, "}}");
    line!(out);
    body(out, apis, "Request", "The body of a request.");
    line!(out);
    body(out, apis, "Response", "The body of a response.");
    std::mem::take(out)
}

fn body(out: &mut String, apis: &[Api], side: &str, doc: &str) {
    let unsupported = (side == "Request").then_some("ApiVersionsUnsupported");
    line!(out, "/// {doc}");
    line!(out, "#[derive(Clone, Debug, PartialEq)]");
    line!(out, "pub enum {side}Body {{");
    for api in apis {
        line!(out, "    /// {} ({}).", api.name, api.key);
        line!(out, "    {}({}{side}),", api.name, api.name);
        if let Some(name) = api.extension(side) {
            line!(out, "    /// {} ({}) with a field that [`{}{side}`] cannot hold.", api.name, api.key, api.name);
            line!(out, "    {name}({name}{side}),");
        }
    }
    if let Some(name) = unsupported {
        line!(out, "    /// An unsupported ApiVersions version. It gets error 35 in a version 0 response (KIP-511).");
        line!(out, "    {name},");
    }
    line!(out, "}}");
    line!(out);
    line!(out, "impl {side}Body {{");
    line!(out, "    /// Returns the API of this message.");
    line!(out, "    pub const fn api_key(&self) -> ApiKey {{");
    line!(out, "        match self {{");
    for api in apis {
        api.variants(side).for_each(|name| line!(out, "            Self::{name}(_) => ApiKey::{},", api.name));
    }
    if let Some(name) = unsupported {
        line!(out, "            Self::{name} => ApiKey::ApiVersions,");
    }
    line!(out, "        }}");
    line!(out, "    }}");
    line!(out);
    line!(out, "    pub(crate) fn write(&self, w: &mut Writer) {{");
    line!(out, "        match self {{");
    for name in apis.iter().flat_map(|api| api.variants(side)) {
        line!(out, "            Self::{name}(body) => w.put(body),");
    }
    if let Some(name) = unsupported {
        line!(out, "            Self::{name} => {{}}");
    }
    line!(out, "        }}");
    line!(out, "    }}");
    line!(out);
    line!(out, "    pub(crate) fn read(api_key: ApiKey, r: &mut Reader) -> Result<Self, Flaw> {{");
    line!(out, "        match api_key {{");
    for api in apis {
        let name = api.extension(side).unwrap_or(&api.name);
        line!(out, "            ApiKey::{} => r.get().map(Self::{name}),", api.name);
    }
    line!(out, "        }}");
    line!(out, "    }}");
    line!(out, "}}");
    for name in apis.iter().flat_map(|api| api.variants(side)) {
        line!(out);
        line!(out, "impl From<{name}{side}> for {side}Body {{");
        line!(out, "    fn from(body: {name}{side}) -> Self {{");
        line!(out, "        Self::{name}(body)");
        line!(out, "    }}");
        line!(out, "}}");
    }
}

// The errors in a response.

fn errors_file(apis: &[Api]) -> String {
    let out = &mut String::new();
    line!(out, "//! Finds the error codes in a response, at any depth.");
    line!(out, "//!");
    line!(out, "//! {NOTE}");
    line!(out);
    line!(out, "use crate::kafka::messages::*;");
    line!(out, "use crate::kafka::{{Response, ResponseBody}};");
    line!(out);
    line!(out, "impl Response {{");
    line!(out, "    /// Calls `visit` with each nonzero error code that the response carries in its version.");
    line!(out, "    pub fn for_each_error(&self, mut visit: impl FnMut(i16)) {{");
    line!(out, "        let mut visit = |code| if code != 0 {{ visit(code) }};");
    line!(out, "        match &self.body {{");
    for api in apis {
        for variant in api.variants("Response") {
            let function = snake(&format!("{variant}Response"));
            line!(out, "            ResponseBody::{variant}(body) => {function}(body, self.api_version, &mut visit),");
        }
    }
    line!(out, "        }}\n    }}\n}}");
    for api in apis {
        let with_errors = api.structs.iter().filter(|item| has_errors(apis, &item.name));
        with_errors.for_each(|item| errors_fn(out, apis, api, item));
    }
    std::mem::take(out)
}

fn is_error_code(field: &Field) -> bool {
    field.name.ends_with("error_code")
}

/// Whether `kind` is a struct with an error code at any depth.
fn has_errors(apis: &[Api], kind: &str) -> bool {
    let structs = apis.iter().flat_map(|api| &api.structs);
    let mut fields = structs.filter(|item| item.name == kind).flat_map(|item| &item.fields);
    fields.any(|field| is_error_code(field) || has_errors(apis, field.element().unwrap_or(&field.kind)))
}

fn errors_fn(out: &mut String, apis: &[Api], api: &Api, item: &Struct) {
    let (mut statements, mut uses_version) = (Vec::new(), false);
    for field in item.members() {
        let (name, kind) = (&field.name, field.element().unwrap_or(&field.kind));
        let statement = match (field.element(), field.nullable) {
            _ if is_error_code(field) => format!("visit(this.{name});"),
            _ if !has_errors(apis, kind) => continue,
            (None, None) => format!("{}(&this.{name}, v, visit);", snake(kind)),
            (Some(_), Some(_)) => format!("this.{name}.iter().flatten().for_each(|it| {}(it, v, visit));", snake(kind)),
            _ => format!("this.{name}.iter().for_each(|it| {}(it, v, visit));", snake(kind)),
        };
        let present = condition(field.present, api.served);
        uses_version |= present.is_some() || !is_error_code(field);
        statements.push(match present {
            Some(present) => format!("if {present} {{\n        {statement}\n    }}"),
            None => statement,
        });
    }
    let (name, v) = (&item.name, if uses_version { "v" } else { "_" });
    line!(out, "\nfn {}(this: &{name}, {v}: i16, visit: &mut impl FnMut(i16)) {{", snake(name));
    line!(out, "    {}\n}}", statements.join("\n    "));
}

// Random message generators.

fn draw_file(apis: &[Api]) -> String {
    let out = &mut String::new();
    line!(out, "//! Generates random messages that are valid in a given version, for tests.");
    line!(out, "//!");
    line!(out, "//! {NOTE}");
    line!(out);
    line!(out, "use tidelog_core::id::TopicId;");
    line!(out, "use tidelog_core::kafka::messages::*;");
    line!(out, "use tidelog_core::kafka::{{ApiKey, RequestBody, ResponseBody}};");
    line!(out);
    line!(out, "use super::draw::{{Draw, Drawer}};");
    for side in ["Request", "Response"] {
        line!(out);
        line!(out, "/// Generates a random {} for this API in the drawer's version.", side.to_lowercase());
        line!(out, "pub(crate) fn draw_{}(api_key: ApiKey, d: &mut Drawer) -> {side}Body {{", side.to_lowercase());
        line!(out, "    match api_key {{");
        for api in apis {
            line!(out, "        ApiKey::{} => {side}Body::{}(d.draw()),", api.name, api.name);
        }
        line!(out, "    }}");
        line!(out, "}}");
    }
    for (api, item) in apis.iter().flat_map(|api| api.structs.iter().map(move |item| (api, item))) {
        line!(out);
        line!(out, "impl Draw for {} {{", item.name);
        line!(out, "    fn draw(d: &mut Drawer) -> Self {{");
        if conditional(item.members(), api.served) {
            line!(out, "        let v = d.version;");
        }
        // A non-exhaustive struct of another crate has no literal.
        line!(out, "        {}", if item.non_exhaustive { "let mut this = Self::default();" } else { "Self {" });
        for field in item.members() {
            let value = match (condition(field.present, api.served), field.sometimes_null(api.served)) {
                (None, None) => "d.draw()".to_owned(),
                (None, Some(null)) => format!("d.draw_nullable({null})"),
                (Some(present), None) => format!("d.draw_if({present}, {})", field.default_value()),
                (Some(present), Some(null)) => {
                    format!("if {present} {{ d.draw_nullable({null}) }} else {{ {} }}", field.default_value())
                }
            };
            match item.non_exhaustive {
                true => line!(out, "        this.{} = {value};", field.name),
                false => line!(out, "            {}: {value},", field.name),
            }
        }
        line!(out, "        {}", if item.non_exhaustive { "this" } else { "}" });
        line!(out, "    }}");
        line!(out, "}}");
    }
    std::mem::take(out)
}
