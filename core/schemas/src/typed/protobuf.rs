//! The shape of a Protobuf message.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::defaults;
use super::meaning::TimeKind;
use super::shape::{Base, Budget, DEFAULT_PRECISION, Member, NULL_FLAG, Record, Shape};
use crate::protobuf::{default_of, meta_parameters, written_name};
use crate::value::Value;

/// The recursive types that stand for JSON.
const FREE_FORM: [&str; 3] = ["google.protobuf.ListValue", "google.protobuf.Struct", "google.protobuf.Value"];
/// The most values of an enum that a shape has. A larger one is only a string.
const SYMBOLS_MAX: usize = 256;

pub(super) fn message(message: &MessageDescriptor, budget: &mut Budget) -> Shape {
    budget.enter(message.full_name(), |budget| {
        let oneofs = message.oneofs().filter(|oneof| !oneof.is_synthetic());
        let mut groups: Vec<_> = oneofs.map(|oneof| (oneof, Vec::new())).collect();
        let mut plain = Vec::new();
        let mut flags = Vec::new();
        for (index, own) in message.fields().enumerate() {
            if let Some(list) = own.name().strip_suffix(NULL_FLAG).and_then(|name| message.get_field_by_name(name))
                && list.is_list()
                && own.kind() == Kind::Bool
            {
                flags.push((list.number(), index, own));
                continue;
            }
            let member = member(&own, index, budget);
            match groups.iter_mut().find(|(oneof, _)| own.containing_oneof().as_ref() == Some(oneof)) {
                Some((_, alternatives)) => alternatives.push(member),
                None => plain.push(member),
            }
        }
        for (number, index, flag) in flags {
            if let Some(list) = plain.iter_mut().find(|member| member.number == Some(number)) {
                list.null_flag = Some((index, flag.name().into()));
            }
        }
        // The oneofs come first, as in Confluent's converter.
        let groups = groups.into_iter().enumerate().map(|(number, (oneof, alternatives))| {
            Member::new(format!("{}_{number}", oneof.name()), None, Shape::of_members(alternatives))
        });
        Shape::Struct(Record { names: vec![message.name().to_owned()], members: groups.chain(plain).collect() })
    })
}

fn member(own: &FieldDescriptor, index: usize, budget: &mut Budget) -> Member {
    let shape = field(own, budget);
    let has_default = own.field_descriptor_proto().default_value.is_some() && own.containing_oneof().is_none();
    let is_never_null = has_default || !own.supports_presence();
    let default = budget.default_from(&|| {
        let is_default = |name: &str| name.strip_prefix("connect.parameters.") == Some(defaults::PARAMETER);
        match meta_parameters(own).iter().find(|(name, _)| is_default(name)) {
            Some((_, json)) => Some(defaults::decoded(&Value::from_json(json).ok()?, &shape)),
            None if is_never_null => default_of(own),
            None => None,
        }
    });
    Member { number: Some(own.number()), default, is_never_null, ..Member::new(own.name(), Some(index), shape) }
}

fn field(own: &FieldDescriptor, budget: &mut Budget) -> Shape {
    if let Kind::Message(entry) = own.kind()
        && (own.is_map() || own.is_list())
        && entry.name().ends_with("Entry")
        && entry.fields().len() == 2
        && let (Some(key), Some(value)) = (entry.get_field_by_name("key"), entry.get_field_by_name("value"))
    {
        return budget.enter(entry.full_name(), |budget| {
            let shapes = Box::new([field(&key, budget), field(&value, budget)]);
            if own.is_map() { Shape::Map(shapes) } else { Shape::Entries(shapes) }
        });
    }
    let meta = meta_parameters(own);
    let text = |name: &str| meta.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str());
    let number = |name: &str| text(name)?.parse().ok();
    let item = match own.kind() {
        Kind::Message(inner) if budget.encloses(inner.full_name()) || FREE_FORM.contains(&inner.full_name()) => {
            let levels = message(&inner, budget);
            Shape::Recursive(inner).or(levels)
        }
        Kind::Message(inner) => nested(&inner, &number, budget),
        Kind::Enum(enumeration) if enumeration.values().len() <= SYMBOLS_MAX => {
            Shape::Enum(enumeration.values().map(|it| (written_name(it.name()).into(), it.number().into())).collect())
        }
        Kind::Bool => Shape::Plain(Base::Boolean),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Shape::Plain(Base::Int),
        Kind::Uint64 | Kind::Fixed64 => Shape::Plain(Base::UnsignedLong),
        Kind::Float | Kind::Double => Shape::Plain(Base::Double),
        Kind::String | Kind::Enum(_) => Shape::Plain(Base::String),
        Kind::Bytes => Shape::Plain(Base::Bytes),
        _ => Shape::Plain(Base::Long),
    };
    let name = text("connect.name").unwrap_or_default();
    let parameter = |name: &str| number(&format!("connect.parameters.{name}"));
    let item = match item {
        Shape::Either(pair) if matches!(pair[0], Shape::Wrapper(_)) => {
            let [Shape::Wrapper(inner), fields] = *pair else { unreachable!("the first one is a wrapper") };
            Shape::Wrapper(Box::new(inner.with_meaning(name, &parameter))).or(fields)
        }
        item => item.with_meaning(name, &parameter),
    };
    match own.kind() {
        _ if own.is_list() => Shape::Array(Box::new(Shape::Zeroed(Box::new(item)))),
        Kind::String | Kind::Bytes if !own.supports_presence() && name.is_empty() => Shape::Zeroed(Box::new(item)),
        _ => item,
    }
}

/// A well-known message is read as its meaning, or as its fields. `number` returns a parameter of the field.
fn nested(inner: &MessageDescriptor, number: &dyn Fn(&str) -> Option<u32>, budget: &mut Budget) -> Shape {
    let fields = message(inner, budget);
    let meaning = match (inner.full_name(), fields.members()) {
        ("google.protobuf.Timestamp", _) => Shape::TimeMessage(TimeKind::Timestamp),
        ("google.type.Date", _) => Shape::TimeMessage(TimeKind::Date),
        ("google.type.TimeOfDay", _) => Shape::TimeMessage(TimeKind::Time),
        ("confluent.type.Decimal", _) => {
            Shape::DecimalMessage { precision: number("precision").or(Some(DEFAULT_PRECISION)), scale: number("scale") }
        }
        (_, [value]) if inner.parent_file().name() == "google/protobuf/wrappers.proto" && &*value.name == "value" => {
            Shape::Wrapper(Box::new(value.shape.clone()))
        }
        _ => return fields,
    };
    meaning.or(fields)
}
