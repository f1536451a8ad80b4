//! Parses the text of an Avro schema.

use std::collections::{BTreeMap, BTreeSet};

use super::defaults;
use super::model::{AvroSchema, Enum, Field, Kind, Named, Record, Type, TypeId, split_name};
use crate::error::{SchemaError, excerpt, invalid, validate_name_length};
use crate::json;
use crate::limits::{Budget, REFERENCES_BYTES_MAX, SCHEMA_DEPTH_MAX};
use crate::references::Dependency;
use crate::value::{Name, Value};

/// The attributes that are never kept as custom ones, even on a type for which they mean nothing.
const TYPE_KEYS: [&str; 10] =
    ["aliases", "doc", "fields", "items", "name", "namespace", "size", "symbols", "type", "values"];
const FIELD_KEYS: [&str; 6] = ["aliases", "default", "doc", "name", "order", "type"];

impl AvroSchema {
    /// Parses a schema. Names and defaults are validated only if it `is_new`.
    pub(crate) fn parse(text: &str, dependencies: &[Dependency], is_new: bool) -> Result<Self, SchemaError> {
        let mut parser = Parser {
            types: Vec::new(),
            names: BTreeMap::new(),
            referenced: 0,
            validates_names: false,
            name_bytes: Budget::new(2 * REFERENCES_BYTES_MAX),
        };
        for Dependency { name, text } in dependencies {
            parser.document(text).map_err(|error| error.within(format_args!("reference {}", excerpt(name))))?;
            parser.referenced = parser.types.len();
        }
        parser.validates_names = is_new;
        let root = parser.document(text)?;
        let schema = Self { types: parser.types, referenced: parser.referenced, root };
        if is_new {
            defaults::validate(&schema)?;
        }
        Ok(schema)
    }
}

struct Parser {
    types: Vec<Type>,
    names: BTreeMap<String, TypeId>,
    /// The number of types from earlier texts. The current text may define their names again.
    referenced: usize,
    validates_names: bool,
    /// Bounds the memory of full names, each of which repeats its namespace.
    name_bytes: Budget,
}

impl Parser {
    fn document(&mut self, text: &str) -> Result<TypeId, SchemaError> {
        // Java's parser allows comments.
        let document = json::parse_schema(text).or_else(|_| json::parse_schema(&tidelog_text::json::strict(text)))?;
        self.any_type(&document, "", 0)
    }

    fn add(&mut self, kind: Kind, attributes: Vec<(Name, Value)>) -> TypeId {
        self.types.push(Type { kind, attributes });
        TypeId(self.types.len() - 1)
    }

    /// `depth` is the number of records, arrays and maps around the type.
    fn any_type(&mut self, json: &Value, namespace: &str, depth: usize) -> Result<TypeId, SchemaError> {
        match json {
            _ if depth > SCHEMA_DEPTH_MAX => Err(SchemaError::TooDeep),
            Value::String(name) => match Kind::primitive(name) {
                Some(kind) => Ok(self.add(kind, Vec::new())),
                None => self.look_up(name, namespace),
            },
            Value::Array(branches) => self.union(branches, namespace, depth),
            Value::Object(_) => self.object(json, namespace, depth),
            _ => Err(invalid(format!("{} is not a type: expected a name, an object or a union", excerpt(json)))),
        }
    }

    fn look_up(&self, name: &str, namespace: &str) -> Result<TypeId, SchemaError> {
        let found = self.names.get(&qualify(name, namespace)).or_else(|| self.names.get(name));
        found.copied().ok_or_else(|| {
            invalid(format!(
                "the type \"{}\" is not defined: define it before its use, or add a reference",
                excerpt(name)
            ))
        })
    }

    fn union(&mut self, branches: &[Value], namespace: &str, depth: usize) -> Result<TypeId, SchemaError> {
        let mut ids = Vec::new();
        let mut labels = BTreeSet::new();
        for branch in branches {
            if matches!(branch, Value::Array(_)) {
                return Err(invalid("a union must not directly contain another union"));
            }
            let id = self.any_type(branch, namespace, depth)?;
            let label = self.types[id.0].kind.label();
            if !labels.insert(label.to_owned()) {
                return Err(invalid(format!("a union contains the type {label} twice")));
            }
            ids.push(id);
        }
        Ok(self.add(Kind::Union(ids), Vec::new()))
    }

    fn object(&mut self, json: &Value, namespace: &str, depth: usize) -> Result<TypeId, SchemaError> {
        let keyword = required_text(json, "type")?;
        let mut attributes = other_attributes(json, &TYPE_KEYS);
        let kind = match keyword {
            "record" | "error" => return self.record(json, namespace, depth, attributes),
            "array" => Kind::Array(self.any_type(required(json, "items")?, namespace, depth + 1)?),
            "map" => Kind::Map(self.any_type(required(json, "values")?, namespace, depth + 1)?),
            "enum" => {
                attributes.retain(|(name, _)| &**name != "default");
                Kind::Enum(Box::new(self.enumeration(json, namespace)?))
            }
            "fixed" => {
                let size = required(json, "size")?.as_integer::<i32>().and_then(|size| usize::try_from(size).ok());
                let size = size.ok_or_else(|| invalid("the size of a fixed type must be an integer of at least 0"))?;
                Kind::Fixed(Box::new(self.define(json, namespace)?), size)
            }
            name => match Kind::primitive(name) {
                Some(kind) => kind,
                None => return self.look_up(name, namespace),
            },
        };
        Ok(self.add(kind, attributes))
    }

    /// Reads the names of the type that is added next.
    fn define(&mut self, json: &Value, enclosing: &str) -> Result<Named, SchemaError> {
        let namespace = json.get("namespace").and_then(Value::as_str).unwrap_or(enclosing);
        let full_name = self.full_name(required_text(json, "name")?, namespace)?;
        let (namespace, name) = split_name(&full_name);
        self.validate_name(name)?;
        if Kind::primitive(&full_name).is_some() {
            return Err(invalid(format!("a type must not have the name of the primitive type {name}")));
        }
        let earlier = self.names.insert(full_name.clone(), TypeId(self.types.len()));
        if earlier.is_some_and(|id| id.0 >= self.referenced) {
            return Err(invalid(format!("the type {full_name} is defined twice: use its name the second time")));
        }
        let aliases = aliases(json)?.iter().map(|alias| self.full_name(alias, namespace)).collect::<Result<_, _>>()?;
        Ok(Named { full_name, aliases, doc: doc(json) })
    }

    fn full_name(&mut self, name: &str, namespace: &str) -> Result<String, SchemaError> {
        let full_name = qualify(name, namespace);
        validate_name_length(&full_name)?;
        if !self.name_bytes.spend(full_name.len()) {
            return Err(invalid("the full names of the schema's types are too long in total"));
        }
        Ok(full_name)
    }

    /// Namespaces are not validated, because connectors derive them from names that may have hyphens.
    fn validate_name(&self, name: &str) -> Result<(), SchemaError> {
        validate_name_length(name)?;
        let is_valid = name.starts_with(|first: char| first.is_alphabetic() || first == '_')
            && name.chars().all(|it| it.is_alphanumeric() || it == '_');
        if self.validates_names && !is_valid {
            let rule = "must start with a letter or _, and contain only letters, digits and _";
            return Err(invalid(format!("the name \"{}\" {rule}", excerpt(name))));
        }
        Ok(())
    }

    fn enumeration(&mut self, json: &Value, namespace: &str) -> Result<Enum, SchemaError> {
        let name = self.define(json, namespace)?;
        let error = |why: String| invalid(format!("enum {}: {why}", name.full_name));
        let Some(Value::Array(listed)) = json.get("symbols") else {
            return Err(error("symbols must be an array".into()));
        };
        let mut symbols = Vec::new();
        let mut positions = BTreeMap::new();
        for symbol in listed {
            let symbol = Name::from(symbol.as_str().ok_or_else(|| error("each symbol must be a string".into()))?);
            self.validate_name(&symbol)?;
            if positions.insert(Name::clone(&symbol), symbols.len()).is_some() {
                return Err(error(format!("the symbol {symbol} is listed twice")));
            }
            symbols.push(symbol);
        }
        let default = json.get("default").and_then(Value::as_str).map(Name::from);
        if let Some(default) = default.as_ref().filter(|default| !positions.contains_key(*default)) {
            return Err(error(format!("the default {} is not one of the symbols", excerpt(default))));
        }
        Ok(Enum { name, symbols, default, positions })
    }

    fn record(
        &mut self,
        json: &Value,
        namespace: &str,
        depth: usize,
        attributes: Vec<(Name, Value)>,
    ) -> Result<TypeId, SchemaError> {
        let name = self.define(json, namespace)?;
        let Some(Value::Array(listed)) = json.get("fields") else {
            return Err(invalid(format!("record {} needs an array of fields", name.full_name)));
        };
        // The record is added without its fields first, because they may refer to it.
        let is_error = json.get("type").and_then(Value::as_str) == Some("error");
        let empty = || Record { name: name.clone(), fields: Vec::new(), positions: BTreeMap::new(), is_error };
        let id = self.add(Kind::Record(Box::new(empty())), attributes);
        let mut record = empty();
        for field in listed {
            let field_name = required_text(field, "name").map_err(|error| error.within(&name.full_name))?;
            let place = |error: SchemaError| error.within(format_args!("{}.{}", name.split().1, excerpt(field_name)));
            let field = self.field(field, field_name, name.split().0, depth + 1).map_err(place)?;
            if record.positions.insert(Name::clone(&field.name), record.fields.len()).is_some() {
                return Err(place(invalid("the field is defined twice")));
            }
            record.fields.push(field);
        }
        self.types[id.0].kind = Kind::Record(Box::new(record));
        Ok(id)
    }

    fn field(&mut self, json: &Value, name: &str, namespace: &str, depth: usize) -> Result<Field, SchemaError> {
        self.validate_name(name)?;
        let type_id = self.any_type(required(json, "type")?, namespace, depth)?;
        let order = json.get("order").map_or(Some("ascending"), |given| {
            let given = given.as_str()?;
            ["ascending", "descending", "ignore"].into_iter().find(|order| order.eq_ignore_ascii_case(given))
        });
        let mut default = json.get("default").cloned();
        // Java's parser accepts a number in quotes here.
        if let (Kind::Float | Kind::Double, Some(Value::String(text))) = (&self.types[type_id.0].kind, &default)
            && let Ok(number) = text.parse()
        {
            default = Some(Value::Double(number));
        }
        Ok(Field {
            name: name.into(),
            type_id,
            default,
            aliases: aliases(json)?,
            doc: doc(json),
            attributes: other_attributes(json, &FIELD_KEYS),
            order: order.ok_or_else(|| invalid("order must be ascending, descending or ignore"))?,
        })
    }
}

fn qualify(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.strip_prefix('.').unwrap_or(name).to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}

fn required<'a>(json: &'a Value, key: &str) -> Result<&'a Value, SchemaError> {
    json.get(key).ok_or_else(|| invalid(format!("\"{key}\" is missing in {}", excerpt(json))))
}

fn required_text<'a>(json: &'a Value, key: &str) -> Result<&'a str, SchemaError> {
    required(json, key)?.as_str().ok_or_else(|| invalid(format!("\"{key}\" must be a string in {}", excerpt(json))))
}

fn doc(json: &Value) -> Option<String> {
    json.get("doc")?.as_str().map(str::to_owned)
}

fn aliases(json: &Value) -> Result<Vec<String>, SchemaError> {
    let error = || invalid("aliases must be an array of strings");
    let listed = match json.get("aliases") {
        None => return Ok(Vec::new()),
        Some(Value::Array(listed)) => listed,
        Some(_) => return Err(error()),
    };
    let mut seen = BTreeSet::new();
    let names = listed.iter().map(|alias| alias.as_str().ok_or_else(error)).collect::<Result<Vec<_>, _>>()?;
    Ok(names.into_iter().filter(|name| seen.insert(*name)).map(str::to_owned).collect())
}

fn other_attributes(json: &Value, known: &[&str]) -> Vec<(Name, Value)> {
    let Value::Object(fields) = json else { return Vec::new() };
    fields.iter().filter(|(name, _)| !known.contains(&&**name)).cloned().collect()
}
