//! The expressions of a plan. Their names are resolved, their types are known, and all conversions are explicit.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::cast;
use crate::error::list;
use crate::functions::FunctionRef;
pub(crate) use crate::operators::{Arithmetic, Comparison};
use crate::types::SqlType;
use crate::value::Value;

/// An operation and its arguments.
#[derive(Clone, PartialEq, Debug)]
pub struct Expr {
    /// The operation.
    pub op: Op,
    /// Its arguments.
    pub args: Vec<Expr>,
    /// The type of the result.
    pub ty: SqlType,
}

/// The operations.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Op {
    /// A constant.
    Literal(Value),
    /// A position in the row, and a name for messages.
    Column(usize, String),
    /// An argument of an enclosing lambda, counted from the first one of the outermost.
    Variable(usize),
    /// A field of the struct in the argument.
    Field(usize),
    /// An item of an array or map.
    Subscript,
    /// Unary minus.
    Negate,
    /// A chain from left to right. Each step has the next argument as its operand, and the type of its result.
    Arithmetic(Vec<(Arithmetic, SqlType)>),
    /// A comparison of two arguments of one type.
    Compare(Comparison),
    /// `NOT`.
    Not,
    /// `AND` of all arguments.
    And,
    /// `OR` of all arguments.
    Or,
    /// `IS NULL`.
    IsNull,
    /// Whether the first argument equals one of the others.
    In,
    /// Whether the first argument is between the other two.
    Between,
    /// `LIKE`, with its escape character.
    Like(Option<char>),
    /// Pairs of a condition and a result, and then the default.
    Case,
    /// Like `Case`, but the first argument is compared with the first of each pair.
    Switch,
    /// A conversion to the type of the expression.
    Cast,
    /// An array of the arguments.
    Array,
    /// A map of alternating keys and values.
    Map,
    /// A struct of the arguments.
    Struct,
    /// A function. A lambda argument is represented by its body.
    Call(FunctionRef),
}

impl Expr {
    pub(crate) fn new(op: Op, args: Vec<Self>, ty: SqlType) -> Self {
        Self { op, args, ty }
    }

    pub(crate) fn literal(value: Value, ty: SqlType) -> Self {
        Self::new(Op::Literal(value), Vec::new(), ty)
    }

    pub(crate) fn column(index: usize, name: impl Into<String>, ty: SqlType) -> Self {
        Self::new(Op::Column(index, name.into()), Vec::new(), ty)
    }

    pub(crate) fn as_literal(&self) -> Option<&Value> {
        if let Op::Literal(value) = &self.op { Some(value) } else { None }
    }

    pub(crate) fn as_column(&self) -> Option<usize> {
        if let Op::Column(index, _) = self.op { Some(index) } else { None }
    }

    /// Calls `visit` for each part of the expression, after its arguments.
    pub fn walk<'a>(&'a self, visit: &mut dyn FnMut(&'a Self)) {
        for argument in &self.args {
            argument.walk(visit);
        }
        visit(self);
    }

    /// Returns the positions of the columns that the expression reads.
    pub(crate) fn columns(&self) -> Vec<usize> {
        let mut columns = Vec::new();
        self.walk(&mut |part| columns.extend(part.as_column()));
        columns
    }

    pub(crate) fn move_columns(&mut self, new_index: &dyn Fn(usize) -> usize) {
        if let Op::Column(index, _) = &mut self.op {
            *index = new_index(*index);
        }
        self.args.iter_mut().for_each(|argument| argument.move_columns(new_index));
    }
}

/// An expression is stored as a flat list, because JSON parsers limit nesting.
impl Serialize for Expr {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut parts = Vec::new();
        self.walk(&mut |part| parts.push((&part.op, part.args.len(), &part.ty)));
        parts.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Expr {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let invalid = || serde::de::Error::custom("incomplete expression");
        let mut stack = Vec::new();
        for (op, count, ty) in Vec::<(Op, usize, SqlType)>::deserialize(deserializer)? {
            let args = stack.split_off(stack.len().checked_sub(count).ok_or_else(invalid)?);
            stack.push(Self { op, args, ty });
        }
        stack.pop().ok_or_else(invalid)
    }
}

/// Formats for people, as in EXPLAIN. Names are not quoted.
impl fmt::Display for Expr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let args: Vec<String> = self.args.iter().map(Self::to_string).collect();
        match &self.op {
            Op::Literal(Value::Null) => f.write_str("NULL"),
            Op::Literal(value) if self.ty.is_number() || self.ty == SqlType::Boolean => {
                f.write_str(&cast::text(value, &self.ty))
            }
            Op::Literal(value) => write!(f, "'{}'", cast::text(value, &self.ty).replace('\'', "''")),
            Op::Column(_, name) => f.write_str(name),
            Op::Variable(index) => write!(f, "${}", index + 1),
            Op::Field(index) => write!(f, "{}->{}", args[0], self.args[0].ty.fields()[*index].name),
            Op::Subscript => write!(f, "{}[{}]", args[0], args[1]),
            Op::Negate => write!(f, "-{}", args[0]),
            Op::Arithmetic(steps) => {
                let rest =
                    steps.iter().zip(&args[1..]).map(|((operator, _), it)| format!(" {} {it}", operator.symbol()));
                write!(f, "({}{})", args[0], rest.collect::<String>())
            }
            Op::Compare(comparison) => write!(f, "({} {} {})", args[0], comparison.symbol(), args[1]),
            Op::Not => write!(f, "(NOT {})", args[0]),
            Op::And => write!(f, "({})", args.join(" AND ")),
            Op::Or => write!(f, "({})", args.join(" OR ")),
            Op::IsNull => write!(f, "({} IS NULL)", args[0]),
            Op::In => write!(f, "({} IN ({}))", args[0], list(&args[1..])),
            Op::Between => write!(f, "({} BETWEEN {} AND {})", args[0], args[1], args[2]),
            Op::Like(None) => write!(f, "({} LIKE {})", args[0], args[1]),
            Op::Like(Some(escape)) => write!(f, "({} LIKE {} ESCAPE '{escape}')", args[0], args[1]),
            Op::Case => write!(f, "CASE {}", branches(&args)),
            Op::Switch => write!(f, "CASE {} {}", args[0], branches(&args[1..])),
            Op::Cast => write!(f, "CAST({} AS {})", args[0], self.ty),
            Op::Array => write!(f, "ARRAY[{}]", list(args)),
            Op::Map => write!(f, "MAP({})", list(args.chunks(2).map(|entry| entry.join(" := ")))),
            Op::Struct => {
                let fields = self.ty.fields().iter().zip(args).map(|(field, it)| format!("{} := {it}", field.name));
                write!(f, "STRUCT({})", list(fields))
            }
            Op::Call(function) => write!(f, "{}({})", function.name, list(args)),
        }
    }
}

fn branches(args: &[String]) -> String {
    let branch = |branch: &[String]| match branch {
        [when, then] => format!("WHEN {when} THEN {then} "),
        default => format!("ELSE {} END", default.concat()),
    };
    args.chunks(2).map(branch).collect()
}
