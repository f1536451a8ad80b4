//! Limits the work of a validation.
//!
//! The validator has no limit of its own, but it reads a value only through the traits below. Each access spends steps,
//! and the access that exceeds the budget unwinds to [`within_budget`].

use std::borrow::Cow;
use std::cell::Cell;
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use jsonschema::JsonType;
use jsonschema::json::{self, NodeIdentity, SerdeJson};
use serde_json::{Map, Number, Value as Json};

use crate::limits::CHECK_STEPS_MAX;

/// The bytes of a string that one step pays for.
const BYTES_PER_STEP: usize = 32;

/// Calls `validate` with a value that allows this many accesses. Returns `None` if they are not enough. Adds
/// those that were made to `spent`.
pub(super) fn within_budget<T>(
    json: &Json,
    steps: usize,
    spent: &mut usize,
    validate: impl FnOnce(Part<'_, Json>) -> T,
) -> Option<T> {
    let left = Cell::new(steps);
    let result = catch_unwind(AssertUnwindSafe(|| validate(Part { json, left: &left }))).ok();
    *spent += steps - left.get();
    result
}

/// Returns the steps that reading all of a value takes.
pub(super) fn size(json: &Json) -> usize {
    1 + match json {
        Json::String(text) => text.len() / BYTES_PER_STEP,
        Json::Array(items) => items.iter().map(size).sum(),
        Json::Object(members) => members.iter().map(|(name, it)| name.len() / BYTES_PER_STEP + size(it)).sum(),
        _ => 0,
    }
}

/// The representation of JSON whose nodes are [`Part`]s.
pub(super) struct Metered;

/// A part of the value, and the steps that are left.
pub(super) struct Part<'a, T> {
    json: &'a T,
    left: &'a Cell<usize>,
}

impl<T> Clone for Part<'_, T> {
    fn clone(&self) -> Self {
        self.with(self.json)
    }
}

impl<'a, T> Part<'a, T> {
    fn with<U>(&self, json: &'a U) -> Part<'a, U> {
        Part { json, left: self.left }
    }

    fn read(&self, steps: usize) -> &'a T {
        // Unlike a panic, this prints nothing.
        self.left.set(self.left.get().checked_sub(steps).unwrap_or_else(|| resume_unwind(Box::new(()))));
        self.json
    }
}

impl json::Json for Metered {
    type Node<'a> = Part<'a, Json>;
    type PreparedKey = String;
    type StringBuffer = ();

    const ACYCLIC: bool = true;

    fn prepare_key(key: &str) -> String {
        key.to_owned()
    }

    fn with_string_node<T>((): &mut (), string: &str, f: impl FnOnce(Part<'_, Json>) -> T) -> T {
        f(Part { json: &Json::from(string), left: &Cell::new(CHECK_STEPS_MAX) })
    }
}

impl<'a> json::Node<'a, Metered> for Part<'a, Json> {
    type Object = Part<'a, Map<String, Json>>;
    type Array = Part<'a, Vec<Json>>;
    type Number = &'a Number;

    fn as_object(&self) -> Option<Self::Object> {
        self.read(1).as_object().map(|members| self.with(members))
    }

    fn as_array(&self) -> Option<Self::Array> {
        self.read(1).as_array().map(|items| self.with(items))
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        self.read(1 + self.json.as_str().map_or(0, str::len) / BYTES_PER_STEP).as_str().map(Cow::Borrowed)
    }

    fn as_number(&self) -> Option<&'a Number> {
        self.read(1).as_number()
    }

    fn as_boolean(&self) -> Option<bool> {
        self.read(1).as_bool()
    }

    fn is_null(&self) -> bool {
        self.read(1).is_null()
    }

    fn json_type(&self) -> JsonType {
        json::Node::<SerdeJson>::json_type(&self.read(1))
    }

    fn equals_value(&self, expected: &Json) -> bool {
        json::cmp::equal(self.read(size(expected)), expected)
    }

    fn to_value(&self) -> Cow<'a, Json> {
        Cow::Borrowed(self.read(size(self.json)))
    }

    fn identity(&self) -> Option<NodeIdentity> {
        json::Node::<SerdeJson>::identity(&self.read(1))
    }
}

impl<'a> json::Object<'a, Metered> for Part<'a, Map<String, Json>> {
    type Node = Part<'a, Json>;
    type MemberName = &'a str;
    type MembersIter = Box<dyn Iterator<Item = (&'a str, Self::Node)> + 'a>;

    fn len(&self) -> usize {
        self.json.len()
    }

    fn get(&self, key: &String) -> Option<Self::Node> {
        self.read(1).get(key).map(|member| self.with(member))
    }

    fn members(&self) -> Self::MembersIter {
        let object = self.clone();
        Box::new(self.json.iter().map(move |(name, member)| {
            object.read(1 + name.len() / BYTES_PER_STEP);
            (name.as_str(), object.with(member))
        }))
    }

    fn try_for_each_name_node<B>(
        &self,
        (): &mut (),
        mut f: impl FnMut(Part<'_, Json>) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        self.members().try_for_each(|(name, _)| f(Part { json: &Json::from(name), left: self.left }))
    }
}

impl<'a> json::Array<'a, Metered> for Part<'a, Vec<Json>> {
    type Node = Part<'a, Json>;
    type ElementsIter = Box<dyn Iterator<Item = Self::Node> + 'a>;

    fn len(&self) -> usize {
        self.json.len()
    }

    fn elements(&self) -> Self::ElementsIter {
        let array = self.clone();
        Box::new(self.json.iter().map(move |item| {
            array.read(1);
            array.with(item)
        }))
    }
}
