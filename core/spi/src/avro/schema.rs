//! Derives the Avro schema for a Connect schema. The text is the one that Confluent's converter registers.
//!
//! That converter fails if two different types have one name. Here the second gets a number after its Avro name, and
//! keeps its own in `connect.name`.

use std::collections::BTreeSet;

use super::{DEFAULT_PRECISION, Encoding, Options, names};
use crate::data::{Field, Kind, Schema, Value};
use crate::decimal;
use crate::mapping::{self, GENERAL_ENUM, GENERAL_UNION, MappingError, PRECISION, parameter};

/// The schema of values that have none in Connect.
pub const ANYTHING: &str = concat!(
    r#"{"type":"record","name":"Anything","namespace":"io.confluent.connect.avro","fields":["#,
    r#"{"name":"boolean","type":["null","boolean"],"default":null},"#,
    r#"{"name":"bytes","type":["null","bytes"],"default":null},"#,
    r#"{"name":"double","type":["null","double"],"default":null},"#,
    r#"{"name":"float","type":["null","float"],"default":null},"#,
    r#"{"name":"int","type":["null","int"],"default":null},"#,
    r#"{"name":"long","type":["null","long"],"default":null},"#,
    r#"{"name":"string","type":["null","string"],"default":null},"#,
    r#"{"name":"array","type":["null",{"type":"array","items":"Anything"}],"default":null},"#,
    r#"{"name":"map","type":["null",{"type":"array","items":{"type":"record","name":"MapEntry","fields":["#,
    r#"{"name":"key","type":"Anything"},{"name":"value","type":"Anything"}]}}],"default":null}]}"#,
);

/// The Avro form of a Connect schema.
#[derive(Clone, PartialEq, Debug)]
pub struct Mapping {
    /// The Avro schema.
    pub text: String,
    /// The layout of its values.
    pub encoding: Encoding,
    /// The full name of a named type, and otherwise the name of its kind. `null` does not count.
    pub name: String,
}

impl Mapping {
    /// Maps a schema, or the absence of one.
    ///
    /// # Errors
    ///
    /// Fails if Avro does not allow a name or a union, or if the schema is nested too deeply.
    pub fn of(schema: Option<&Schema>, options: Options) -> Result<Self, MappingError> {
        let Some(schema) = schema else {
            let name = format!("{}.Anything", names::NAMESPACE);
            return Ok(Self { text: ANYTHING.to_owned(), encoding: Encoding::Anything, name });
        };
        Builder { options, definitions: Vec::new(), depth: 0 }.any_type(schema, "")
    }
}

/// The members of a JSON object, whose values are JSON.
type Members = Vec<(String, String)>;

fn member(name: &str, json: impl Into<String>) -> (String, String) {
    (name.to_owned(), json.into())
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

fn object(members: &Members) -> String {
    let members: Vec<String> = members.iter().map(|(name, json)| format!("{}:{json}", quoted(name))).collect();
    format!("{{{}}}", members.join(","))
}

fn array(items: &[String]) -> String {
    format!("[{}]", items.join(","))
}

fn split(full_name: &str) -> (&str, &str) {
    full_name.rsplit_once('.').unwrap_or(("", full_name))
}

fn is_valid_name(name: &str) -> bool {
    name.starts_with(|it: char| it.is_alphabetic() || it == '_')
        && name.chars().all(|it| it.is_alphanumeric() || it == '_')
}

fn is_union(schema: &Schema) -> bool {
    let is_marked = schema.name.as_deref() == Some(names::UNION) || parameter(schema, GENERAL_UNION).is_some();
    is_marked && matches!(schema.kind, Kind::Struct(_))
}

/// A named type that the text has defined.
struct Definition<'a> {
    schema: &'a Schema,
    full_name: String,
    encoding: Encoding,
}

impl Definition<'_> {
    /// Returns whether the type can stand for another schema too.
    fn serves(&self, other: &Schema, encoding: Option<&Encoding>) -> bool {
        let own = self.schema;
        let has_same_details = || match &own.kind {
            Kind::Struct(_) if own.name.is_none() => {
                (&own.parameters, &own.doc, &own.default, own.version)
                    == (&other.parameters, &other.doc, &other.default, other.version)
            }
            Kind::Bytes => ["scale", PRECISION].iter().all(|name| parameter(own, name) == parameter(other, name)),
            _ => true,
        };
        own.name == other.name
            && encoding.is_none_or(|it| *it == self.encoding)
            && own.kind == other.kind
            && has_same_details()
    }
}

struct Builder<'a> {
    options: Options,
    definitions: Vec<Definition<'a>>,
    depth: usize,
}

impl<'a> Builder<'a> {
    /// `namespace` is that of the enclosing named type.
    fn any_type(&mut self, schema: &'a Schema, namespace: &str) -> Result<Mapping, MappingError> {
        if let (Kind::Struct(fields), true) = (&schema.kind, is_union(schema)) {
            return self.union(fields, schema.optional, namespace);
        }
        let required = self.required(schema, namespace)?;
        if !schema.optional {
            return Ok(required);
        }
        // A field's default must belong to the first branch.
        let null = usize::from(self.field_default(schema, &required.encoding).is_some());
        let mut branches = vec![required.text];
        branches.insert(null, quoted("null"));
        let encoding = Encoding::Single { null: Some(null), value: Box::new(required.encoding) };
        Ok(Mapping { text: array(&branches), encoding, name: required.name })
    }

    fn union(&mut self, fields: &'a [Field], is_optional: bool, namespace: &str) -> Result<Mapping, MappingError> {
        let mut texts = Vec::from_iter(is_optional.then(|| quoted("null")));
        let mut encodings = Vec::from_iter(is_optional.then_some(Encoding::Null));
        let mut seen = BTreeSet::new();
        for field in fields {
            let branch = self.required(&field.schema, namespace).map_err(|error| error.within(&field.name))?;
            if !seen.insert(branch.name.clone()) {
                return Err(MappingError::new(format!("Avro does not allow a union with two of {}", branch.name)));
            }
            texts.push(branch.text);
            encodings.push(branch.encoding);
        }
        Ok(Mapping { text: array(&texts), encoding: Encoding::Union(encodings), name: "union".to_owned() })
    }

    /// Maps a schema as if it were not optional.
    fn required(&mut self, schema: &'a Schema, namespace: &str) -> Result<Mapping, MappingError> {
        self.depth += 1;
        MappingError::check_depth(self.depth)?;
        let fixed = parameter(schema, names::FIXED_SIZE).and_then(|size| size.parse().ok()).map(Encoding::Fixed);
        let mapping = match (&schema.kind, self.symbols(schema), fixed) {
            (Kind::Struct(_), ..) => self.named(schema, None, namespace),
            (Kind::String, Some(symbols), _) => self.named(schema, Some(symbols), namespace),
            (Kind::Bytes, _, Some(fixed)) if schema.name.is_some() => self.named(schema, Some(fixed), namespace),
            _ => self.unnamed(schema, namespace),
        };
        self.depth -= 1;
        mapping
    }

    fn unnamed(&mut self, schema: &'a Schema, namespace: &str) -> Result<Mapping, MappingError> {
        let primitive = |keyword| (keyword, None, Encoding::Primitive);
        let allows_optional_keys = self.options.allows_optional_keys;
        let (keyword, content, encoding) = match &schema.kind {
            Kind::Array(items) => {
                let items = self.any_type(items, namespace)?;
                ("array", Some(member("items", items.text)), Encoding::Array(Box::new(items.encoding)))
            }
            Kind::Map(keys, values) if keys.kind == Kind::String && (!keys.optional || allows_optional_keys) => {
                let values = self.any_type(values, namespace)?;
                ("map", Some(member("values", values.text)), Encoding::Map(Box::new(values.encoding)))
            }
            Kind::Map(..) => {
                let entry = self.named(schema, None, namespace)?;
                ("array", Some(member("items", entry.text)), entry.encoding)
            }
            Kind::Int8 | Kind::Int16 | Kind::Int32 => primitive("int"),
            Kind::Int64 => primitive("long"),
            kind => primitive(crate::mapping::type_name(kind)),
        };
        let mut members = vec![member("type", quoted(keyword))];
        members.extend(content);
        members.extend(self.attributes(schema, &encoding));
        let text = if members.len() == 1 { quoted(keyword) } else { object(&members) };
        Ok(Mapping { text, encoding, name: keyword.to_owned() })
    }

    fn enum_marker(&self) -> &'static str {
        if self.options.generalizes_sum_types { GENERAL_ENUM } else { names::ENUM }
    }

    /// Returns the encoding of a string that is to be an enum.
    fn symbols(&self, schema: &Schema) -> Option<Encoding> {
        let marker = self.enum_marker();
        let keeps_enums = self.options.is_enhanced || self.options.generalizes_sum_types;
        let symbols = || mapping::symbols(schema, marker).map(|(symbol, _)| symbol);
        let is_enum = keeps_enums && parameter(schema, marker).is_some() && symbols().all(is_valid_name);
        is_enum.then(|| Encoding::Enum(symbols().map(Into::into).collect()))
    }

    /// Defines a named type, or refers to it. `encoding` is known in advance for an enum or a fixed type.
    fn named(
        &mut self,
        schema: &'a Schema,
        encoding: Option<Encoding>,
        enclosing: &str,
    ) -> Result<Mapping, MappingError> {
        if let Some(known) = self.definitions.iter().find(|known| known.serves(schema, encoding.as_ref())) {
            let (namespace, name) = split(&known.full_name);
            let text = quoted(if namespace == enclosing { name } else { &known.full_name });
            return Ok(Mapping { text, encoding: known.encoding.clone(), name: known.full_name.clone() });
        }
        let full_name = self.unused_name(schema)?;
        let (namespace, name) = split(&full_name);
        let position = self.definitions.len();
        self.definitions.push(Definition { schema, full_name: full_name.clone(), encoding: Encoding::Null });
        let (keyword, body, encoding) = match (encoding, &schema.kind) {
            (Some(Encoding::Fixed(size)), _) => {
                ("fixed", vec![member("size", size.to_string())], Encoding::Fixed(size))
            }
            (Some(encoding), _) => ("enum", self.enum_body(schema, name), encoding),
            (None, Kind::Map(keys, values)) => {
                let (key, key_encoding) = self.field("key", keys, None, &[], namespace)?;
                let (value, value_encoding) = self.field("value", values, None, &[], namespace)?;
                let mut body = vec![member("fields", array(&[key, value]))];
                body.extend(
                    (full_name != names::MAP_ENTRY).then(|| member("connect.internal.type", quoted("MapEntry"))),
                );
                ("record", body, Encoding::Entries(Box::new([key_encoding, value_encoding])))
            }
            (None, _) => {
                let (body, encoding) = self.record_body(schema, namespace)?;
                ("record", body, encoding)
            }
        };
        let mut members = vec![member("type", quoted(keyword)), member("name", quoted(name))];
        members.extend((namespace != enclosing).then(|| member("namespace", quoted(namespace))));
        members.extend(body);
        // Those of a map belong to its array.
        if !matches!(schema.kind, Kind::Map(..)) {
            members.extend(self.attributes(schema, &encoding));
        }
        self.definitions[position].encoding = encoding.clone();
        Ok(Mapping { text: object(&members), encoding, name: full_name })
    }

    fn unused_name(&self, schema: &Schema) -> Result<String, MappingError> {
        let enum_name = parameter(schema, self.enum_marker()).filter(|name| !name.is_empty());
        let wanted = match (enum_name.or(schema.name.as_deref()), &schema.kind) {
            (Some(name), _) if self.options.scrubs_names => {
                name.split('.').map(mapping::scrub).collect::<Vec<_>>().join(".")
            }
            (Some(name), _) => name.to_owned(),
            (None, Kind::Map(..)) => names::MAP_ENTRY.to_owned(),
            (None, _) => names::UNNAMED.to_owned(),
        };
        let (namespace, name) = split(&wanted);
        // Java's library accepts the hyphens that topic prefixes bring into namespaces.
        if !is_valid_name(name) || !(namespace.is_empty() || namespace.replace('-', "_").split('.').all(is_valid_name))
        {
            return Err(invalid_name(&wanted));
        }
        let taken: BTreeSet<&str> = self.definitions.iter().map(|known| known.full_name.as_str()).collect();
        let mut candidates = [wanted.clone()].into_iter().chain((2_usize..).map(|number| format!("{wanted}{number}")));
        Ok(candidates.find(|name| !taken.contains(name.as_str())).expect("the candidates do not end"))
    }

    fn enum_body(&self, schema: &Schema, name: &str) -> Members {
        let of_name = |prefix: &str| parameter(schema, &format!("{prefix}{name}"));
        let (doc, default) = match self.options.discards_type_docs {
            true => (parameter(schema, names::LEGACY_ENUM_DOC), None),
            false => (of_name(names::ENUM_DOC_PREFIX), of_name(names::ENUM_DEFAULT_PREFIX)),
        };
        let symbols: Vec<String> = mapping::symbols(schema, self.enum_marker()).map(|(it, _)| quoted(it)).collect();
        let mut body = Vec::from_iter(doc.map(|doc| member("doc", quoted(doc))));
        body.push(member("symbols", array(&symbols)));
        body.extend(default.map(|default| member("default", quoted(default))));
        body
    }

    fn record_body(&mut self, schema: &'a Schema, namespace: &str) -> Result<(Members, Encoding), MappingError> {
        let fields = if let Kind::Struct(fields) = &schema.kind { &fields[..] } else { &[] };
        let mut texts = Vec::new();
        let mut encodings = Vec::new();
        let mut seen = BTreeSet::new();
        for field in fields {
            let name = self.field_name(&field.name);
            if !is_valid_name(&name) {
                return Err(invalid_name(&name));
            }
            if !seen.insert(name.clone()) {
                return Err(MappingError::new(format!("two fields have the name {name}: rename one of them")));
            }
            let doc = parameter(schema, &format!("{}{}", names::FIELD_DOC_PREFIX, field.name));
            let mapped = self.field(&name, &field.schema, doc, &self.aliases(field, fields), namespace);
            let (text, encoding) = mapped.map_err(|error| error.within(&field.name))?;
            texts.push(text);
            encodings.push(encoding);
        }
        let doc = if self.options.discards_type_docs { names::LEGACY_RECORD_DOC } else { names::RECORD_DOC };
        let mut body = Vec::from_iter(parameter(schema, doc).map(|doc| member("doc", quoted(doc))));
        body.push(member("fields", array(&texts)));
        Ok((body, Encoding::Record(encodings)))
    }

    fn field_name(&self, name: &str) -> String {
        if self.options.scrubs_names { mapping::scrub(name).into_owned() } else { name.to_owned() }
    }

    /// Returns the former names of a field as JSON. A name that one of `fields` has now is not an alias.
    fn aliases(&self, field: &Field, fields: &[Field]) -> Vec<String> {
        let mut aliases = Vec::new();
        for former in mapping::former_names(&field.schema) {
            let name = self.field_name(&former);
            if is_valid_name(&name) && fields.iter().all(|it| it.name != former) && !aliases.contains(&quoted(&name)) {
                aliases.push(quoted(&name));
            }
        }
        aliases
    }

    fn field(
        &mut self,
        name: &str,
        schema: &'a Schema,
        doc: Option<&str>,
        aliases: &[String],
        namespace: &str,
    ) -> Result<(String, Encoding), MappingError> {
        let mapped = self.any_type(schema, namespace)?;
        let mut members = vec![member("name", quoted(name)), member("type", mapped.text)];
        let doc = if self.options.discards_type_docs { schema.doc.as_deref() } else { doc };
        members.extend(doc.map(|doc| member("doc", quoted(doc))));
        let default =
            self.field_default(schema, &mapped.encoding).or_else(|| schema.optional.then(|| "null".to_owned()));
        members.extend(default.map(|default| member("default", default)));
        members.extend((!aliases.is_empty()).then(|| member("aliases", array(aliases))));
        // A named type has the parameters of its first use.
        let definition = self.definitions.iter().find(|known| known.full_name == mapped.name);
        if let Some(parameters) = self.parameters(schema)
            && definition.is_some_and(|known| self.parameters(known.schema).as_ref() != Some(&parameters))
        {
            members.push(member("connect.parameters", parameters));
        }
        Ok((object(&members), mapped.encoding))
    }

    /// An optional struct always starts with the branch `null`, and so cannot have another default.
    fn field_default(&self, schema: &Schema, encoding: &Encoding) -> Option<String> {
        let default = schema.default.as_ref().filter(|default| **default != Value::Null)?;
        if schema.optional && matches!(schema.kind, Kind::Struct(_)) {
            return None;
        }
        self.json(default, schema, encoding)
    }

    /// Returns a default in Avro's JSON, or `None` if it has no valid form there.
    fn json(&self, value: &Value, schema: &Schema, encoding: &Encoding) -> Option<String> {
        Some(match (encoding, value, &schema.kind) {
            (_, Value::Null, _) => schema.optional.then(|| "null".to_owned())?,
            (Encoding::Single { value: branch, .. }, ..) => self.json(value, schema, branch)?,
            (Encoding::Array(encoding), Value::Array(values), Kind::Array(items)) => {
                array(&values.iter().map(|value| self.json(value, items, encoding)).collect::<Option<Vec<_>>>()?)
            }
            (Encoding::Map(encoding), Value::Map(entries), Kind::Map(_, values)) => {
                let entry = |(key, value): &(Value, Value)| match key {
                    Value::String(key) => Some(member(&key.to_str(), self.json(value, values, encoding)?)),
                    _ => None,
                };
                object(&entries.iter().map(entry).collect::<Option<_>>()?)
            }
            (Encoding::Entries(pair), Value::Map(entries), Kind::Map(keys, values)) => {
                let entry = |(key, value): &(Value, Value)| {
                    let key = member("key", self.json(key, keys, &pair[0])?);
                    Some(object(&vec![key, member("value", self.json(value, values, &pair[1])?)]))
                };
                array(&entries.iter().map(entry).collect::<Option<Vec<_>>>()?)
            }
            (Encoding::Record(encodings), Value::Struct(_, values), Kind::Struct(fields)) => {
                let all = fields.iter().zip(values).zip(encodings).map(|((field, value), encoding)| {
                    Some((
                        self.field_name(&field.name),
                        self.json(field.schema.or_default(value), &field.schema, encoding)?,
                    ))
                });
                object(&all.collect::<Option<_>>()?)
            }
            (Encoding::Union(branches), Value::Struct(_, values), Kind::Struct(fields)) => {
                self.json(values.first().filter(|it| **it != Value::Null)?, &fields.first()?.schema, branches.first()?)?
            }
            (_, Value::Array(_) | Value::Map(_) | Value::Struct(..), _) => return None,
            (_, Value::Float32(number), _) if !number.is_finite() => return None,
            (_, Value::Float64(number), _) if !number.is_finite() => return None,
            (_, Value::String(text), _) => quoted(&text.to_str()),
            (_, Value::Bytes(bytes), _) => quoted(&bytes.iter().copied().map(char::from).collect::<String>()),
            (_, scalar, _) => {
                let mut text = Vec::new();
                scalar.write_text(&mut text);
                String::from_utf8(text).ok()?
            }
        })
    }

    fn parameters(&self, schema: &Schema) -> Option<String> {
        let kept = schema
            .parameters
            .iter()
            .filter(|(name, _)| self.options.discards_type_docs || name != names::FIELD_DEFAULT)
            // They belong to one field, and other fields may share its type.
            .filter(|(name, _)| name != mapping::FORMER_NAMES);
        let members: Members = kept.map(|(name, value)| member(name, quoted(value))).collect();
        (!members.is_empty() && !self.options.omits_metadata).then(|| object(&members))
    }

    /// Returns the attributes for the logical type, and for what only Connect can express.
    fn attributes(&self, schema: &Schema, encoding: &Encoding) -> Members {
        let mut all = Members::new();
        let scale = if schema.kind == Kind::Bytes { decimal::scale(schema) } else { None };
        let precision = parameter(schema, PRECISION).and_then(|it| it.parse().ok()).unwrap_or(DEFAULT_PRECISION);
        // Some readers reject a whole schema for a scale that Avro does not allow. The metadata has it too.
        let scale = scale.filter(|scale| self.options.omits_metadata || (0..=precision).contains(scale));
        if let Some(scale) = scale {
            all.extend([member("scale", scale.to_string()), member("precision", precision.to_string())]);
        }
        if !self.options.omits_metadata {
            all.extend(schema.doc.as_deref().map(|doc| member("connect.doc", quoted(doc))));
            all.extend(schema.version.map(|version| member("connect.version", version.to_string())));
            all.extend(self.parameters(schema).map(|parameters| member("connect.parameters", parameters)));
            if self.options.discards_type_docs || parameter(schema, names::FIELD_DEFAULT).is_none() {
                let default = schema.default.as_ref().filter(|default| **default != Value::Null);
                all.extend(
                    default.and_then(|it| self.json(it, schema, encoding)).map(|it| member("connect.default", it)),
                );
            }
            all.extend(schema.name.as_deref().map(|name| member("connect.name", quoted(name))));
            if matches!(schema.kind, Kind::Int8 | Kind::Int16) {
                all.push(member("connect.type", quoted(crate::mapping::type_name(&schema.kind))));
            }
        }
        let logical_type = match (schema.name.as_deref(), &schema.kind) {
            (Some(mapping::DATE), Kind::Int32) => Some("date"),
            (Some(mapping::TIME), Kind::Int32) => Some("time-millis"),
            (Some(mapping::TIMESTAMP), Kind::Int64) => Some("timestamp-millis"),
            (Some(name), Kind::Int64) if name.starts_with("io.debezium.time.") => {
                parameter(schema, names::LOGICAL_TYPE)
            }
            _ => scale.map(|_| "decimal"),
        };
        all.extend(logical_type.map(|name| member("logicalType", quoted(name))));
        let own = schema.parameters.iter().filter(|(name, _)| name.starts_with("avro"));
        all.extend(own.map(|(name, value)| member(name, quoted(value))));
        all
    }
}

fn invalid_name(name: &str) -> MappingError {
    MappingError::new(format!("Avro does not allow the name {name:?}: set scrub.invalid.names=true, or rename it"))
}
