//! The shape of a JSON Schema.

use super::defaults;
use super::meaning::{CONNECT, CONNECT_DECIMAL, Unit};
use super::shape::{Base, Budget, Class, DEFAULT_PRECISION, Member, Record, Shape};
use crate::json_schema::{Form, Layout, Part, PartId};
use crate::value::Value;

fn text<'a>(node: &'a Value, key: &str) -> &'a str {
    node.get(key).and_then(Value::as_str).unwrap_or_default()
}

/// A part that allows several types is a string, which holds any JSON.
pub(super) fn part(layout: &Layout, id: PartId, unrolls: bool, budget: &mut Budget) -> Shape {
    let Part { form, keywords, .. } = &layout.parts[id];
    let string = || Shape::Plain(Base::String);
    // A nullable or annotated reference to an object is another part, with the same parts as its properties.
    let name = match form {
        Form::Object(object) if !unrolls => format!("{:?}", Vec::from_iter(object.properties.iter().map(|it| it.part))),
        _ => id.to_string(),
    };
    if matches!(form, Form::Object(_)) && !unrolls && budget.encloses(&name) {
        return Shape::Json { has_arrays: false };
    }
    let shape = budget.enter(&name, |budget| match form {
        Form::Scalar(name) => scalar(name, keywords),
        Form::AnyObject => Shape::Json { has_arrays: false },
        Form::Any if is_never_text(&layout.parts[id]) => Shape::Json { has_arrays: false },
        Form::AnyArray => Shape::Array(Box::new(string())),
        Form::Array(items) => match part(layout, *items, unrolls, budget) {
            Shape::Struct(Record { members, .. }) if members.len() == 2 && text(keywords, "connect.type") == "map" => {
                Shape::Entries(Box::new([members[0].shape.clone(), members[1].shape.clone()]))
            }
            item => Shape::Array(Box::new(item)),
        },
        Form::Map(values) => Shape::Map(Box::new([string(), part(layout, *values, unrolls, budget)])),
        Form::Object(object) => {
            let members = object.properties.iter().enumerate().map(|(index, property)| {
                let shape = match part(layout, property.part, unrolls, budget) {
                    shape if property.is_required || layout.parts[property.part].is_nullable => shape,
                    shape => Shape::Defaulted(Box::new(shape)),
                };
                let default = budget.default_from(&|| default(layout, property.part, &shape));
                Member { default, ..Member::new(property.name.clone(), Some(index), shape) }
            });
            Shape::of_members(members.collect())
        }
        Form::OneOf(only) | Form::AnyOf(only) if only.len() == 1 => part(layout, only[0], unrolls, budget),
        Form::OneOf(all) | Form::AnyOf(all) if all.iter().all(|id| is_never_text(&layout.parts[*id])) => Shape::Json {
            has_arrays: all.iter().any(|id| matches!(layout.parts[*id].form, Form::Array(_) | Form::AnyArray)),
        },
        Form::Either(all) => {
            let mut shapes: Vec<Shape> = all.iter().map(|id| part(layout, *id, unrolls, budget)).collect();
            let agree = shapes.windows(2).all(|pair| agree(&pair[0], &pair[1]));
            if agree { shapes.pop().unwrap_or_else(string) } else { string() }
        }
        _ => string(),
    });
    shape.with_meaning(text(keywords, "title"), &|_| None)
}

/// A JSON Schema may have any default, so one of another type is ignored.
fn default(layout: &Layout, id: PartId, shape: &Shape) -> Option<Value> {
    let Part { form, keywords, .. } = &layout.parts[id];
    let own = |keywords: &Value| {
        defaults::in_parameters(keywords.get("connect.parameters")).or_else(|| keywords.get("default").cloned())
    };
    let default = match form {
        Form::OneOf(only) | Form::AnyOf(only) if only.len() == 1 => {
            own(&layout.parts[only[0]].keywords).or_else(|| own(keywords))
        }
        _ => own(keywords),
    }?;
    let is_decimal = matches!(shape.view(Class::Other), Shape::Decimal(..) | Shape::Plain(Base::Decimal(..)));
    let fits = match (&default, shape.class()) {
        (Value::String(_), Class::Fraction) => is_decimal,
        (_, Class::String | Class::Other)
        | (Value::Bool(_), Class::Boolean)
        | (Value::Int(_), Class::Integer | Class::Fraction | Class::Time)
        | (Value::Number(_), Class::Fraction)
        | (Value::String(_), Class::Bytes)
        | (Value::Array(_), Class::Array | Class::Map)
        | (Value::Object(_), Class::Struct | Class::Map) => true,
        _ => false,
    };
    fits.then_some(default)
}

/// Returns whether the values of two shapes have the same type.
fn agree(a: &Shape, b: &Shape) -> bool {
    let base = |shape: &Shape| match shape {
        Shape::Plain(base) => Some(*base),
        Shape::Decimal(precision, scale, _) => Some(Base::Decimal(*precision, *scale)),
        Shape::Json { .. } => Some(Base::String),
        _ => None,
    };
    match (a.view(Class::Other), b.view(Class::Other)) {
        (Shape::Array(a), Shape::Array(b)) => agree(a, b),
        (Shape::Map(a) | Shape::Entries(a), Shape::Map(b) | Shape::Entries(b)) => agree(&a[1], &b[1]),
        (Shape::Struct(Record { members: a, .. }), Shape::Struct(Record { members: b, .. })) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.name == b.name && agree(&a.shape, &b.shape))
        }
        (Shape::Time(a), Shape::Time(b)) => a == b,
        (Shape::Unsupported, Shape::Unsupported) => true,
        (a, b) => base(a).is_some() && base(a) == base(b),
    }
}

fn is_never_text(part: &Part) -> bool {
    match (&part.form, part.keywords.get("enum")) {
        (_, Some(Value::Array(values))) => values.iter().all(|value| value.as_str().is_none()),
        (form, _) => {
            !matches!(form, Form::Any | Form::Scalar("string") | Form::OneOf(_) | Form::AnyOf(_) | Form::Either(_))
        }
    }
}

fn scalar(ty: &str, node: &Value) -> Shape {
    let title = text(node, "title");
    if let (Some(unit), true) = (Unit::named(title), title.starts_with(CONNECT)) {
        return Shape::Time(unit);
    }
    if let Some(unit) = Unit::named(text(node, "tidelog.unit")) {
        return Shape::Time(unit);
    }
    let parameter = |name: &str| text(node.get("connect.parameters")?, name).parse().ok();
    let precision = parameter("connect.decimal.precision").unwrap_or(DEFAULT_PRECISION);
    let scale = parameter("scale").unwrap_or(0);
    Shape::Plain(match (ty, title, text(node, "connect.type")) {
        ("string", CONNECT_DECIMAL, _) => return Shape::Decimal(precision, scale, None),
        (_, CONNECT_DECIMAL, _) => Base::Decimal(precision, scale),
        ("integer", _, "int8" | "int16" | "int32") => Base::Int,
        ("integer", ..) => Base::Long,
        ("number", ..) => Base::Double,
        ("boolean", ..) => Base::Boolean,
        (_, _, "bytes") => Base::Bytes,
        _ => Base::String,
    })
}
