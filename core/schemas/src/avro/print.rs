//! Prints an Avro schema. The stored text equals that of Java's `Schema.toString`, so that a schema has the same GUID
//! here and in Confluent's registry.

use super::model::{AvroSchema, Field, Kind, Named, Type, TypeId, split_name};
use crate::limits::VALUE_DEPTH_MAX;
use crate::value::{Name, Value};

type Attributes = Vec<(Name, Value)>;

impl AvroSchema {
    pub(crate) fn text(&self) -> String {
        Printer::new(self, false).any_type(self.root, "").to_string()
    }

    pub(crate) fn normalized(&self) -> String {
        Printer::new(self, true).any_type(self.root, "").to_string()
    }

    /// Returns the text with each referenced type defined at its first use, as Java's serializers send it. Returns
    /// `None` if that text would be nested too deeply.
    pub fn resolved(&self, normalizes: bool) -> Option<String> {
        let mut printer = Printer::new(self, normalizes);
        printer.is_defined.fill(false);
        let json = printer.any_type(self.root, "");
        (!printer.is_too_deep).then(|| json.to_string())
    }
}

struct Printer<'a> {
    schema: &'a AvroSchema,
    normalizes: bool,
    /// For each type, whether its name can stand for it.
    is_defined: Vec<bool>,
    depth: usize,
    is_too_deep: bool,
}

impl<'a> Printer<'a> {
    fn new(schema: &'a AvroSchema, normalizes: bool) -> Self {
        let is_defined = (0..schema.types.len()).map(|index| index < schema.referenced).collect();
        Self { schema, normalizes, is_defined, depth: 0, is_too_deep: false }
    }

    fn any_type(&mut self, id: TypeId, namespace: &str) -> Value {
        if self.depth > VALUE_DEPTH_MAX {
            self.is_too_deep = true;
            return Value::Null;
        }
        self.depth += 1;
        let json = self.name_or_definition(id, namespace);
        self.depth -= 1;
        json
    }

    fn name_or_definition(&mut self, id: TypeId, namespace: &str) -> Value {
        let own = self.schema.get(id);
        let mut object = vec![entry("type", own.kind.keyword())];
        match &own.kind {
            Kind::Union(branches) => {
                return Value::Array(branches.iter().map(|branch| self.any_type(*branch, namespace)).collect());
            }
            Kind::Array(items) => object.push(entry("items", self.any_type(*items, namespace))),
            Kind::Map(values) => object.push(entry("values", self.any_type(*values, namespace))),
            kind => match kind.name() {
                Some(name) if self.is_defined[id.0] => return self.relative(&name.full_name, namespace),
                Some(name) => {
                    self.is_defined[id.0] = true;
                    return self.definition(own, name, namespace);
                }
                None if own.attributes.is_empty() => return kind.keyword().into(),
                None => {}
            },
        }
        object.extend(self.attributes(&own.attributes));
        Value::Object(object)
    }

    fn definition(&mut self, own: &Type, name: &Named, enclosing: &str) -> Value {
        let (namespace, short_name) = name.split();
        let is_error = matches!(&own.kind, Kind::Record(record) if record.is_error) && !self.normalizes;
        let mut object = vec![entry("type", if is_error { "error" } else { own.kind.keyword() })];
        object.push(entry("name", short_name));
        if namespace != enclosing {
            object.push(entry("namespace", namespace));
        }
        object.extend(name.doc.as_deref().map(|doc| entry("doc", doc)));
        match &own.kind {
            Kind::Record(record) => {
                let fields = record.fields.iter().map(|field| self.field(field, namespace));
                object.push(entry("fields", Value::Array(fields.collect())));
            }
            Kind::Enum(enumeration) => {
                let symbols = enumeration.symbols.iter().cloned().map(Value::Enum);
                object.push(entry("symbols", Value::Array(symbols.collect())));
                object.extend(enumeration.default.as_deref().map(|default| entry("default", default)));
            }
            Kind::Fixed(_, size) => object.push(entry("size", Value::Int(*size as i64))),
            _ => {}
        }
        object.extend(self.attributes(&own.attributes));
        // Without the dot, an alias that has no namespace would get that of its type.
        let alias = |alias: &String| match split_name(alias) {
            ("", _) if !namespace.is_empty() => Value::String(format!(".{alias}")),
            _ => self.relative(alias, namespace),
        };
        object.extend(self.aliases(name.aliases.iter().map(alias).collect()));
        Value::Object(object)
    }

    fn field(&mut self, field: &Field, namespace: &str) -> Value {
        let mut object = vec![entry("name", &*field.name), entry("type", self.any_type(field.type_id, namespace))];
        object.extend(field.doc.as_deref().map(|doc| entry("doc", doc)));
        object.extend(field.default.as_ref().map(|default| match (self.schema.kind(field.type_id), default) {
            (Kind::Float | Kind::Double, Value::Int(number)) if self.normalizes => {
                entry("default", self.json(&Value::Double(*number as f64)))
            }
            _ => entry("default", self.json(default)),
        }));
        if field.order != "ascending" {
            object.push(entry("order", field.order));
        }
        object.extend(self.aliases(field.aliases.iter().map(|alias| alias.as_str().into()).collect()));
        object.extend(self.attributes(&field.attributes));
        Value::Object(object)
    }

    fn relative(&self, full_name: &str, enclosing: &str) -> Value {
        let (namespace, name) = split_name(full_name);
        if namespace == enclosing && Kind::primitive(name).is_none() { name.into() } else { full_name.into() }
    }

    fn aliases(&self, mut aliases: Vec<Value>) -> Option<(Name, Value)> {
        if self.normalizes {
            aliases.sort_by(|a, b| a.as_str().cmp(&b.as_str()));
        }
        (!aliases.is_empty()).then(|| entry("aliases", Value::Array(aliases)))
    }

    fn attributes(&self, given: &Attributes) -> Attributes {
        let mut all: Attributes = given.iter().map(|(name, value)| (Name::clone(name), self.json(value))).collect();
        if self.normalizes {
            // Confluent's normal form starts with the logical type.
            let has_logical_type = all.iter().any(|(name, _)| &**name == "logicalType");
            let first: &[&str] = if has_logical_type { &["logicalType", "precision", "scale"] } else { &[] };
            let rank = |name: &str| first.iter().position(|known| *known == name).unwrap_or(first.len());
            all.sort_by(|(a, _), (b, _)| (rank(a), a).cmp(&(rank(b), b)));
        }
        all
    }

    fn json(&self, given: &Value) -> Value {
        let mut value = given.clone();
        format_doubles(&mut value);
        if self.normalizes {
            value.sort_fields();
        }
        value
    }
}

fn entry(name: &str, value: impl Into<Value>) -> (Name, Value) {
    (name.into(), value.into())
}

/// Rewrites the numbers that are not integers as Java's `Double.toString` prints them.
fn format_doubles(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(format_doubles),
        Value::Object(fields) => fields.iter_mut().for_each(|(_, value)| format_doubles(value)),
        Value::Number(text) if !text.contains(['.', 'e', 'E']) => {}
        Value::Number(_) | Value::Double(_) => {
            let Some(number) = value.as_f64().filter(|number| number.is_finite()) else { return };
            let text = if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
                format!("{number:?}")
            } else {
                let text = format!("{number:E}");
                if text.contains('.') { text } else { text.replace('E', ".0E") }
            };
            *value = Value::Number(text.into());
        }
        _ => {}
    }
}
