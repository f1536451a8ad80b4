//! Finds the parts of a writer's values that a reader wants.
//!
//! Unlike Avro's schema resolution, this works in both directions, and keeps the writer's value wherever it can. So it
//! also serves a reader that is older than the writer, and an unknown symbol or a wider number stays what it is.

use std::sync::Arc;

use super::shape::{Base, Class, Member, Record, Shape, find, is_similar};
use crate::value::{Name, Value};

/// How to get a wanted type from a decoded value.
#[derive(Debug)]
pub enum Reading {
    /// The value has this shape, which may not suit the wanted type.
    Value(Shape),
    /// The value must be converted first.
    Converted(Conversion, Box<Reading>),
    /// An array.
    Array(Box<Reading>),
    /// A map or an array of entries, with the readings of its keys and values.
    Map(Box<[Reading; 2]>),
    /// The wanted fields that the writer has.
    Struct(Vec<Part>),
    /// The position, the name and the reading of each branch but `null`.
    Union(Vec<(usize, Name, Reading)>),
    /// A branch of a union for which the wanted struct has no field.
    Unmatched,
}

/// A wanted field.
#[derive(Debug)]
pub struct Part {
    /// The position among the wanted fields.
    pub slot: usize,
    /// Where its value is.
    pub origin: Origin,
    /// How that is read.
    pub reading: Reading,
    /// The value that replaces a null.
    default: Option<Value>,
    /// The position of the field that is true if this one is null.
    null_flag: Option<usize>,
}

/// The place of a wanted field in a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// The field at a position.
    Field(usize),
    /// Some fields of the same message. If none of them is set, the oneof is null.
    Oneof,
    /// The whole value, which the reader knows as the branch of a union.
    Branch,
    /// Nowhere: the field has its default.
    Missing,
}

impl Part {
    /// Returns the field of a value.
    #[inline]
    pub fn select<'a>(&'a self, value: &'a Value) -> &'a Value {
        if let (Some(flag), Value::Object(fields)) = (self.null_flag, value)
            && matches!(fields.get(flag), Some((_, Value::Bool(true))))
        {
            return &Value::Null;
        }
        let own = match (self.origin, value) {
            (Origin::Field(index), Value::Object(fields)) => fields.get(index).map_or(&Value::Null, |(_, field)| field),
            (Origin::Field(_) | Origin::Missing, _) => &Value::Null,
            (Origin::Oneof | Origin::Branch, _) => value,
        };
        if let (Value::Null, Some(default)) = (own, &self.default) { default } else { own }
    }
}

/// A change of type that a registry accepts as compatible, or the content of a wrapper message.
#[derive(Debug)]
pub enum Conversion {
    /// From a wrapper message to its value.
    Unwrap,
    /// From bytes to a string.
    ToString,
    /// From a string to bytes.
    ToBytes,
    /// From a repeated field to its only item.
    ToSingle,
    /// From a single value to a repeated field. With `true`, an empty one was not written, and so is no item.
    ToRepeated(bool),
    /// From a boolean, an integer or an enum with these symbols to another of the three.
    Number(Arc<[(Name, i64)]>, Shape),
}

impl Conversion {
    /// Converts a value that is not null. Returns `None` if that would change it.
    pub fn apply(&self, value: &Value) -> Option<Value> {
        Some(match (self, value) {
            (Self::Unwrap, _) => value.get("value").cloned().unwrap_or(Value::Null),
            (Self::ToString, Value::Bytes(bytes)) => str::from_utf8(bytes).ok()?.into(),
            (Self::ToBytes, _) => Value::Bytes(value.as_str().unwrap_or_default().into()),
            (Self::ToSingle, Value::Array(items)) if items.len() > 1 => return None,
            (Self::ToSingle, Value::Array(items)) => items.last().cloned().unwrap_or(Value::Null),
            (Self::ToRepeated(true), _) if value.as_str() == Some("") || *value == Value::Bytes(Vec::new()) => {
                Value::Array(Vec::new())
            }
            (Self::ToRepeated(_), _) => Value::Array(vec![value.clone()]),
            (Self::Number(symbols, wanted), _) => {
                let number = match value {
                    Value::Bool(flag) => i64::from(*flag),
                    Value::Enum(name) => symbols.iter().find(|(known, _)| known == name).map_or(0, |(_, it)| *it),
                    _ => value.as_integer()?,
                };
                match wanted {
                    Shape::Plain(Base::Boolean) if !matches!(number, 0 | 1) => return None,
                    Shape::Plain(Base::Boolean) => Value::Bool(number == 1),
                    Shape::Enum(symbols) => match symbols.iter().find(|(_, known)| *known == number) {
                        Some((name, _)) => Value::Enum(name.clone()),
                        None => Value::Int(number),
                    },
                    _ => Value::Int(number),
                }
            }
            (Self::ToString | Self::ToSingle, _) => value.clone(),
        })
    }
}

/// Returns how to read the values of `writer` as `wanted`, and whether more `versions` might explain a mismatch.
///
/// `versions` are schemas of the same subject: first the reader's, if it is known, then the writer's, and then any
/// others. The first one that has a wanted name decides what that name means.
pub fn resolve(writer: &Shape, wanted: &Shape, versions: &[&Shape]) -> (Reading, bool) {
    let is_protobuf = leaves(writer.members()).any(|member| member.number.is_some());
    let mut resolver = Resolver { is_protobuf, has_mismatch: false };
    (resolver.value(writer, wanted, versions), resolver.has_mismatch)
}

struct Resolver {
    is_protobuf: bool,
    has_mismatch: bool,
}

/// Returns the fields of a message, including those of its oneofs.
fn leaves(members: &[Member]) -> impl Iterator<Item = &Member> + Clone {
    members.iter().flat_map(|it| if it.index.is_some() { std::slice::from_ref(it) } else { it.shape.members() })
}

fn named<'a>(mut members: impl Iterator<Item = &'a Member> + Clone, name: &str) -> Option<&'a Member> {
    members.nth(find(members.clone().map(|member| &*member.name), name)?)
}

fn is_same_type(a: &Record, b: &Record) -> bool {
    a.names.iter().any(|name| b.names.contains(name))
}

fn is_alike(a: Class, b: Class) -> bool {
    a == b || [a, b].iter().all(|class| matches!(class, Class::String | Class::Bytes))
}

impl Resolver {
    fn value(&mut self, writer: &Shape, wanted: &Shape, versions: &[&Shape]) -> Reading {
        let class = wanted.class();
        let writer = writer.view(class);
        let versions: Vec<&Shape> = versions.iter().map(|version| version.view(class)).collect();
        let has_names =
            |version: &&&Shape| wanted.members().iter().any(|it| named(version.members().iter(), &it.name).is_some());
        let wants_branches = matches!(versions.iter().find(has_names), Some(Shape::Union(_)));
        let mut branch = |name: &str, shape: &Shape| match wants_branches {
            true => self.branch(name, shape, writer.members(), wanted.members(), &versions),
            false => self.single(shape.view(class), wanted, &versions),
        };
        let Shape::Union(branches) = writer else { return branch("", writer) };
        Reading::Union(
            branches.iter().map(|it| (it.index.unwrap_or(0), it.name.clone(), branch(&it.name, &it.shape))).collect(),
        )
    }

    /// Reads a value as a struct that has a field for each branch of a union. `others` are the writer's branches.
    fn branch(
        &mut self,
        name: &str,
        writer: &Shape,
        others: &[Member],
        wanted: &[Member],
        versions: &[&Shape],
    ) -> Reading {
        let known = versions.iter().filter(|it| matches!(it, Shape::Union(_))).flat_map(|union| union.members());
        let slot_of = |name: &str| find(wanted.iter().map(|field| &*field.name), name);
        let is_free = |field: &Member| name.is_empty() || named(others.iter(), &field.name).is_none();
        let with_class = |class| wanted.iter().position(|field| field.shape.class() == class && is_free(field));
        let slot = slot_of(name).or_else(|| match writer.view(Class::Other) {
            Shape::Struct(own) => {
                let is_own = |it: &&Member| matches!(&it.shape, Shape::Struct(other) if is_same_type(own, other));
                known.clone().filter(is_own).find_map(|branch| slot_of(&branch.name))
            }
            _ => with_class(writer.class()).or_else(|| match writer.class() {
                Class::Integer => with_class(Class::Fraction),
                Class::Fraction => with_class(Class::Integer),
                Class::String => with_class(Class::Bytes),
                Class::Bytes => with_class(Class::String),
                _ => None,
            }),
        });
        let Some(slot) = slot else {
            self.has_mismatch = true;
            return Reading::Unmatched;
        };
        let same = known.filter(|branch| is_similar(&branch.name, &wanted[slot].name));
        // A version from before the record became a branch may have the aliases of its fields.
        let earlier = versions.iter().copied().filter(|version| match (version, writer) {
            (Shape::Struct(version), Shape::Struct(own)) => is_same_type(version, own),
            _ => false,
        });
        let versions: Vec<&Shape> = same.map(|branch| &branch.shape).chain([writer]).chain(earlier).collect();
        let reading = self.value(writer, &wanted[slot].shape, &versions);
        Reading::Struct(vec![Part { slot, origin: Origin::Branch, reading, default: None, null_flag: None }])
    }

    /// Reads a type that is not a union.
    fn single(&mut self, writer: &Shape, wanted: &Shape, versions: &[&Shape]) -> Reading {
        let class = wanted.class();
        let mut types: Vec<&Shape> = Vec::new();
        for version in versions {
            let Shape::Union(branches) = version else {
                types.push(version);
                continue;
            };
            types.extend(branches.iter().map(|branch| branch.shape.view(class)).filter(|it| match (it, writer) {
                (Shape::Struct(a), Shape::Struct(b)) => is_same_type(a, b),
                _ => true,
            }));
        }
        let mut inner = |writer: &Shape, wanted: &Shape, index: usize| {
            let parts = types.iter().filter_map(|version| match version {
                Shape::Array(item) | Shape::Wrapper(item) => Some(&**item),
                Shape::Map(entry) | Shape::Entries(entry) => Some(&entry[index]),
                other => (other.class() == wanted.class()).then_some(*other),
            });
            self.value(writer, wanted, &parts.collect::<Vec<_>>())
        };
        let former = types.iter().find(|version| version.class() == class);
        let (conversion, reading) = match (writer, wanted) {
            (Shape::Array(item), Shape::Array(wanted)) => return Reading::Array(Box::new(inner(item, wanted, 0))),
            (Shape::Map(entry) | Shape::Entries(entry), Shape::Map(wanted)) => {
                return Reading::Map(Box::new([0, 1].map(|index| inner(&entry[index], &wanted[index], index))));
            }
            (Shape::Struct(own), Shape::Struct(wanted)) => {
                let records = types.iter().filter_map(|it| if let Shape::Struct(it) = it { Some(it) } else { None });
                return Reading::Struct(self.fields(own, &wanted.members, &records.collect::<Vec<_>>()));
            }
            (Shape::Wrapper(content), _) => (Conversion::Unwrap, inner(content, wanted, 0)),
            (Shape::Array(item), _) if former.is_some() && is_alike(item.class(), class) => {
                (Conversion::ToSingle, inner(item, wanted, 0))
            }
            (_, Shape::Array(item)) if former.is_some() && is_alike(writer.class(), item.class()) => {
                (Conversion::ToRepeated(false), Reading::Array(Box::new(inner(writer, item, 0))))
            }
            _ => return self.scalar(writer, class, former.copied()),
        };
        if !self.is_protobuf {
            return Reading::Value(writer.clone());
        }
        Reading::Converted(conversion, Box::new(reading))
    }

    /// `former` is the type of a version that has the wanted class.
    fn scalar(&mut self, writer: &Shape, class: Class, former: Option<&Shape>) -> Reading {
        let is_number =
            |it: &Shape| matches!(it, Shape::Enum(_)) || matches!(it.class(), Class::Boolean | Class::Integer);
        self.has_mismatch |= former.is_none();
        let (conversion, reader) = match (writer, former) {
            (Shape::Plain(Base::Bytes), Some(reader @ Shape::Plain(Base::String))) => (Conversion::ToString, reader),
            (Shape::Plain(Base::String), Some(reader @ Shape::Plain(Base::Bytes))) => (Conversion::ToBytes, reader),
            (_, Some(reader))
                if self.is_protobuf && writer.class() != class && is_number(writer) && is_number(reader) =>
            {
                let symbols = if let Shape::Enum(symbols) = writer { Arc::clone(symbols) } else { Arc::default() };
                (Conversion::Number(symbols, reader.clone()), reader)
            }
            _ => return Reading::Value(writer.clone()),
        };
        Reading::Converted(conversion, Box::new(Reading::Value(reader.clone())))
    }

    fn fields(&mut self, writer: &Record, wanted: &[Member], versions: &[&Record]) -> Vec<Part> {
        let with_aliases: Vec<&Member> =
            versions.iter().flat_map(|it| &it.members).filter(|it| !it.aliases.is_empty()).collect();
        let mut parts = Vec::new();
        for (slot, field) in wanted.iter().enumerate() {
            // The first version decides between names that differ only in their case.
            let spelled = versions.first().and_then(|first| named(leaves(&first.members), &field.name));
            let is_another = |own: &Member| {
                spelled.is_some_and(|it| it.name != own.name)
                    && leaves(&versions[0].members).any(|it| it.name == own.name)
            };
            let own = named(leaves(&writer.members), spelled.map_or(&field.name, |it| &it.name));
            let own = own.filter(|own| !is_another(own));
            let has_oneof =
                |it: &&Record| named(it.members.iter().filter(|it| it.index.is_none()), &field.name).is_some();
            if own.is_none() && field.shape.class() == Class::Struct && versions.iter().any(has_oneof) {
                let reading = Reading::Struct(self.fields(writer, field.shape.members(), versions));
                parts.push(Part { slot, origin: Origin::Oneof, reading, default: None, null_flag: None });
                continue;
            }
            let Some(own) = own.or_else(|| renamed(writer, &field.name, versions, &with_aliases)) else {
                self.has_mismatch = true;
                let known = versions.iter().find_map(|version| named(leaves(&version.members), &field.name));
                if let Some(Member { shape, default: default @ Some(_), .. }) = known {
                    let reading = self.value(shape, &field.shape, &[shape]);
                    parts.push(Part {
                        slot,
                        origin: Origin::Missing,
                        reading,
                        default: default.clone(),
                        null_flag: None,
                    });
                }
                continue;
            };
            let mut shapes = Vec::new();
            // Looking up each field in every version would take long for wide records.
            if own.shape.class() != field.shape.class() || !matches!(field.shape, Shape::Plain(_)) {
                for version in versions {
                    let same = [&field.name, &own.name].into_iter().find_map(|it| named(leaves(&version.members), it));
                    shapes.extend(same.map(|member| &member.shape));
                }
            }
            shapes.push(&own.shape);
            let mut reading = self.value(&own.shape, &field.shape, &shapes);
            if let Reading::Converted(Conversion::ToRepeated(omits_empty), _) = &mut reading {
                *omits_empty = matches!(own.shape, Shape::Zeroed(_));
            }
            let default = if own.is_never_null { own.default.clone() } else { None };
            let null_flag = own.null_flag.as_ref().map(|(index, _)| *index);
            parts.push(Part { slot, origin: Origin::Field(own.index.unwrap_or(0)), reading, default, null_flag });
        }
        parts
    }
}

/// Finds a field that the writer has under another name: by its number in Protobuf, or through aliases in Avro.
fn renamed<'a>(writer: &'a Record, name: &str, versions: &[&Record], with_aliases: &[&Member]) -> Option<&'a Member> {
    let known = versions.iter().find_map(|version| Some((*version, named(leaves(&version.members), name)?)));
    // A field that both have under one name is that field, even if a dropped column has shifted its number.
    let is_taken = |own: &Member| {
        known.is_some_and(|(version, field)| {
            leaves(&version.members).any(|it| it.name == own.name) && !field.aliases.iter().any(|it| **it == *own.name)
        })
    };
    if let Some((version, Member { number: number @ Some(_), .. })) = known {
        let own = leaves(&writer.members).find(|own| own.number == *number)?;
        return (is_same_type(version, writer) && !is_taken(own)).then_some(own);
    }
    let mut names = vec![name];
    let mut rest = with_aliases.to_vec();
    let mut next = 0;
    while let Some(&name) = names.get(next) {
        next += 1;
        if let Some(own) = named(writer.members.iter(), name).filter(|own| !is_taken(own)) {
            return Some(own);
        }
        let has_name =
            |it: &mut &Member| is_similar(&it.name, name) || it.aliases.iter().any(|it| is_similar(it, name));
        for member in rest.extract_if(.., has_name) {
            names.extend([&*member.name].into_iter().chain(member.aliases.iter().map(String::as_str)));
        }
    }
    None
}
