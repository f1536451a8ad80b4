//! The form in which schemas are compared. A schema with several kinds of keywords is an `allOf` of one node for each
//! kind, and a list of types is an `anyOf`.

use std::collections::{BTreeMap, BTreeSet};

/// The index of a node in its graph.
pub(super) type NodeId = usize;

/// The nodes of a schema and of its references. The root is the first.
#[derive(Debug)]
pub(super) struct Graph(pub(super) Vec<Node>);

#[derive(Debug, Default)]
pub(super) struct Node {
    pub(super) shape: Shape,
    pub(super) has_default: bool,
    /// Whether `connect.type` is `bytes`, for which Connect's converter has used several types.
    pub(super) is_bytes: bool,
}

#[derive(Debug, Default)]
pub(super) enum Shape {
    /// Accepts every value.
    #[default]
    Any,
    /// Accepts no value.
    Never,
    Ref(NodeId),
    Null,
    Boolean,
    String(Bounds, Option<String>),
    Number(Box<Number>),
    Object(Box<Object>),
    Array(Box<Array>),
    /// The allowed values as JSON texts.
    Enum(BTreeSet<String>),
    Const(String),
    Combined(Criterion, Vec<NodeId>),
    Not(NodeId),
    /// `if`, `then` and `else`, which are not compared.
    Conditional(Vec<NodeId>),
    Metaschema,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Criterion {
    All,
    Any,
    One,
}

/// The value of each of the [`BOUNDS`] that a node has.
pub(super) type Bounds = BTreeMap<&'static str, f64>;

/// The keyword of a limit, the type that it applies to, and the rules for adding and for tightening it.
pub(super) const BOUNDS: [(&str, &str, &str, &str); 12] = [
    ("maxLength", "string", "MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"),
    ("minLength", "string", "MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"),
    ("maximum", "number", "MAXIMUM_ADDED", "MAXIMUM_DECREASED"),
    ("minimum", "number", "MINIMUM_ADDED", "MINIMUM_INCREASED"),
    ("exclusiveMaximum", "number", "EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"),
    ("exclusiveMinimum", "number", "EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"),
    ("maxProperties", "object", "MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"),
    ("minProperties", "object", "MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"),
    ("maxItems", "array", "MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"),
    ("minItems", "array", "MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"),
    ("maxContains", "array", "MAX_CONTAINS_ADDED", "MAX_CONTAINS_DECREASED"),
    ("minContains", "array", "MIN_CONTAINS_ADDED", "MIN_CONTAINS_INCREASED"),
];

#[derive(Debug)]
pub(super) struct Number {
    pub(super) is_integer: bool,
    pub(super) multiple_of: Option<f64>,
    pub(super) bounds: Bounds,
}

/// The rule for the properties or items beyond those that an object or array lists.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Rest {
    Allowed,
    Forbidden,
    Matching(NodeId),
}

#[derive(Debug)]
pub(super) struct Object {
    pub(super) properties: BTreeMap<String, NodeId>,
    pub(super) patterns: BTreeMap<String, NodeId>,
    pub(super) required: BTreeSet<String>,
    pub(super) additional: Rest,
    pub(super) unevaluated: Rest,
    pub(super) dependent_names: BTreeMap<String, BTreeSet<String>>,
    pub(super) dependent_schemas: BTreeMap<String, NodeId>,
    pub(super) bounds: Bounds,
}

#[derive(Debug)]
pub(super) struct Array {
    /// The schema of all items, unless the array is a tuple.
    pub(super) items: Option<NodeId>,
    pub(super) tuple: Vec<NodeId>,
    pub(super) additional: Rest,
    pub(super) unevaluated: Rest,
    pub(super) is_unique: bool,
    pub(super) bounds: Bounds,
}

impl Rest {
    /// Returns what applies in the end, if this is `additionalProperties` or `additionalItems`.
    pub(super) fn or(self, unevaluated: Self) -> Self {
        if self == Self::Allowed { unevaluated } else { self }
    }
}

impl Criterion {
    pub(super) fn keyword(self) -> &'static str {
        match self {
            Self::All => "allOf",
            Self::Any => "anyOf",
            Self::One => "oneOf",
        }
    }
}

impl Shape {
    pub(super) fn describe(&self) -> &'static str {
        match self {
            Self::Any | Self::Ref(_) => "any value",
            Self::Never => "no value",
            Self::Null => "null",
            Self::Boolean => "a boolean",
            Self::String(..) => "a string",
            Self::Number(_) => "a number",
            Self::Object(_) => "an object",
            Self::Array(_) => "an array",
            Self::Enum(_) => "an enum",
            Self::Const(_) => "a constant",
            Self::Combined(Criterion::All, _) => "several constraints at once",
            Self::Combined(..) => "a choice of types",
            Self::Not(_) => "a negation",
            Self::Conditional(_) => "a condition",
            Self::Metaschema => "a schema",
        }
    }
}
