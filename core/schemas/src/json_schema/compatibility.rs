//! Checks, keyword by keyword, that a reader accepts every value that a writer's schema allows.
//!
//! The verdicts are those of Confluent's registry. So `format`, `if`, `contains`, `propertyNames` and the patterns of
//! `patternProperties` are not compared, and a required property may be added if it has a default.

use std::collections::BTreeMap;

use tidelog_pattern::{Mode, Pattern};

use super::model::{Array, BOUNDS, Bounds, Criterion, Graph, NodeId, Number, Object, Rest, Shape};
use super::schema::JsonSchema;
use crate::difference::{Difference, Findings, Policy};
use crate::error::excerpt;

/// The steps that compiling and matching a pattern count for.
const PATTERN_STEPS: (usize, usize) = (2_000, 20);
const OPEN_HINT: &str = "set \"additionalProperties\": false from the first version on, or use the policy LENIENT";

/// The keyword for the other members of an object or array, and the rules for forbidding and for restricting them.
type RestRules = [&'static str; 3];
const ADDITIONAL_PROPERTIES: RestRules =
    ["additionalProperties", "ADDITIONAL_PROPERTIES_REMOVED", "ADDITIONAL_PROPERTIES_NARROWED"];
const UNEVALUATED_PROPERTIES: RestRules =
    ["unevaluatedProperties", "UNEVALUATED_PROPERTIES_REMOVED", "UNEVALUATED_PROPERTIES_NARROWED"];
const ADDITIONAL_ITEMS: RestRules = ["additionalItems", "ADDITIONAL_ITEMS_REMOVED", "ADDITIONAL_ITEMS_NARROWED"];
const UNEVALUATED_ITEMS: RestRules = ["unevaluatedItems", "UNEVALUATED_ITEMS_REMOVED", "UNEVALUATED_ITEMS_NARROWED"];

pub(crate) fn can_read(reader: &JsonSchema, writer: &JsonSchema, policy: Policy) -> Vec<Difference> {
    if reader.document() == writer.document() && reader.references() == writer.references() {
        return Vec::new();
    }
    let mut check = Check {
        graphs: [&reader.graph, &writer.graph],
        is_swapped: false,
        is_strict: policy == Policy::Strict,
        findings: Findings::new("#", "/"),
        patterns: BTreeMap::new(),
    };
    check.compare(0, 0);
    while check.findings.must_repeat() {
        check.compare(0, 0);
    }
    check.findings.finish()
}

struct Check<'a> {
    /// The reader's and the writer's.
    graphs: [&'a Graph; 2],
    /// Inside `not`, the two change places.
    is_swapped: bool,
    is_strict: bool,
    findings: Findings,
    patterns: BTreeMap<&'a str, Option<Pattern>>,
}

impl<'a> Check<'a> {
    fn compare(&mut self, reader: NodeId, writer: NodeId) {
        let pair = (2 * reader + usize::from(self.is_swapped), writer);
        let Some(mark) = self.findings.enter(pair) else { return };
        let [new, old] = [&self.graphs[0].0[reader], &self.graphs[1].0[writer]];
        match (&new.shape, &old.shape) {
            (Shape::Ref(reader), Shape::Ref(writer)) => self.compare(*reader, *writer),
            (Shape::Ref(reader), _) => self.compare(*reader, writer),
            (_, Shape::Ref(writer)) => self.compare(reader, *writer),
            (Shape::Any, _) | (_, Shape::Never) => {}
            (Shape::Combined(new, readers), Shape::Combined(old, writers)) => {
                self.combinations((*new, readers), (*old, writers));
            }
            (Shape::Combined(criterion, readers), _) if *criterion != Criterion::All || readers.len() == 1 => {
                self.any_pair(readers.iter().map(|reader| (*reader, writer)).collect(), &new.shape, &old.shape);
            }
            (_, Shape::Combined(criterion, writers)) if *criterion == Criterion::All || writers.len() == 1 => {
                self.any_pair(writers.iter().map(|writer| (reader, *writer)).collect(), &new.shape, &old.shape);
            }
            (reader, writer) if new.is_bytes && old.is_bytes && reader.describe() != writer.describe() => {}
            (reader, writer) => self.shapes(reader, writer),
        }
        self.findings.leave(pair, mark);
    }

    fn compare_at(&mut self, part: impl std::fmt::Display, reader: NodeId, writer: NodeId) {
        self.findings.push_path(part);
        self.compare(reader, writer);
        self.findings.pop_path();
    }

    /// Compares without reporting.
    fn accepts(&mut self, reader: NodeId, writer: NodeId) -> bool {
        let mark = self.findings.mark();
        self.compare(reader, writer);
        self.findings.take_since(mark).is_empty()
    }

    fn type_changed(&mut self, reader: &Shape, writer: &Shape) {
        let message = format!("the reader expects {}, and the writer allows {}", reader.describe(), writer.describe());
        self.findings.report("TYPE_CHANGED", message);
    }

    fn any_pair(&mut self, pairs: Vec<(NodeId, NodeId)>, reader: &Shape, writer: &Shape) {
        if !pairs.into_iter().any(|(reader, writer)| self.accepts(reader, writer)) {
            self.type_changed(reader, writer);
        }
    }

    fn shapes(&mut self, reader: &'a Shape, writer: &'a Shape) {
        match (reader, writer) {
            (Shape::String(new_bounds, new), Shape::String(old_bounds, old)) => {
                self.bounds(new_bounds, old_bounds);
                if new.is_some() && new != old {
                    let rule = if old.is_some() { "PATTERN_CHANGED" } else { "PATTERN_ADDED" };
                    self.findings.report_at("pattern", rule, "the reader has a pattern that the writer does not have");
                }
            }
            (Shape::Number(reader), Shape::Number(writer)) => self.numbers(reader, writer),
            (Shape::Object(reader), Shape::Object(writer)) => self.objects(reader, writer),
            (Shape::Array(reader), Shape::Array(writer)) => self.arrays(reader, writer),
            (Shape::Enum(reader), Shape::Enum(writer)) => {
                self.findings.spend(writer.len() / 4);
                if let Some(value) = writer.difference(reader).next() {
                    let rule = if reader.is_subset(writer) { "ENUM_ARRAY_NARROWED" } else { "ENUM_ARRAY_CHANGED" };
                    self.findings.report_at("enum", rule, format!("the reader does not allow {}", excerpt(value)));
                }
            }
            (Shape::Const(reader), Shape::Const(writer)) if reader != writer => {
                let message = format!("the reader does not allow {}", excerpt(writer));
                self.findings.report_at("const", "ENUM_ARRAY_CHANGED", message);
            }
            (Shape::Not(reader), Shape::Not(writer)) => {
                self.swap();
                let is_narrower = self.accepts(*writer, *reader);
                self.swap();
                if !is_narrower {
                    self.findings.report_at("not", "NOT_TYPE_EXTENDED", "the reader excludes more than the writer");
                }
            }
            _ if reader.describe() != writer.describe() => self.type_changed(reader, writer),
            _ => {}
        }
    }

    fn swap(&mut self) {
        self.graphs.reverse();
        self.is_swapped = !self.is_swapped;
    }

    fn combinations(&mut self, (new, readers): (Criterion, &[NodeId]), (old, writers): (Criterion, &[NodeId])) {
        let may_change = new == Criterion::Any
            || writers.len() == 1 && (readers.len() == 1 || new == Criterion::One)
            || readers.len() == 1 && old == Criterion::All;
        if new != old && !may_change {
            let message = format!("the reader has {}, and the writer has {}", new.keyword(), old.keyword());
            return self.findings.report("COMBINED_TYPE_CHANGED", message);
        }
        if readers.len() > writers.len() && new == Criterion::All {
            self.findings.report("PRODUCT_TYPE_EXTENDED", "the reader has more constraints than the writer");
        } else if readers.len() < writers.len() && old != Criterion::All {
            self.findings.report("SUM_TYPE_NARROWED", "the reader has fewer alternatives than the writer");
        }
        // Each member of the shorter list needs a partner of its own.
        let mut partners = vec![None; readers.len()];
        let mut unmatched = Vec::new();
        for index in 0..writers.len() {
            if !self.find_partner(index, (readers, writers), &mut partners, &mut vec![false; readers.len()]) {
                unmatched.push(index);
            }
        }
        if let (Some(index), Some(free)) = (unmatched.first(), partners.iter().position(Option::is_none)) {
            let message = format!("no member of the reader's {} accepts the writer's member {index}", new.keyword());
            self.findings.report("COMBINED_TYPE_SUBSCHEMAS_CHANGED", message);
            self.compare_at(format_args!("{}/{index}", old.keyword()), readers[free], writers[*index]);
        }
    }

    /// Extends a bipartite matching by one of the writer's members (Kuhn's algorithm).
    fn find_partner(
        &mut self,
        index: usize,
        (readers, writers): (&[NodeId], &[NodeId]),
        partners: &mut [Option<usize>],
        visited: &mut [bool],
    ) -> bool {
        if !self.findings.spend(1 + readers.len() / 16) {
            return false;
        }
        // Most members keep their position.
        let order = || (index..readers.len()).chain(0..index.min(readers.len()));
        if let Some(free) = order().find(|at| partners[*at].is_none() && self.accepts(readers[*at], writers[index])) {
            partners[free] = Some(index);
            return true;
        }
        for at in order() {
            if let Some(other) = partners[at]
                && !visited[at]
                && self.accepts(readers[at], writers[index])
            {
                visited[at] = true;
                if self.find_partner(other, (readers, writers), partners, visited) {
                    partners[at] = Some(index);
                    return true;
                }
            }
        }
        false
    }

    fn bounds(&mut self, reader: &Bounds, writer: &Bounds) {
        for (key, _, added, tightened) in BOUNDS {
            let Some(new) = reader.get(key) else { continue };
            let is_maximum = tightened.ends_with("DECREASED");
            match writer.get(key) {
                None => {
                    self.findings.report_at(key, added, format!("the reader's limit is {new}, and the writer has none"))
                }
                Some(old) if is_maximum && new < old || !is_maximum && new > old => {
                    self.findings.report_at(
                        key,
                        tightened,
                        format!("the reader's limit is {new}, and the writer's {old}"),
                    );
                }
                Some(_) => {}
            }
        }
    }

    fn numbers(&mut self, reader: &Number, writer: &Number) {
        self.bounds(&reader.bounds, &writer.bounds);
        if reader.is_integer && !writer.is_integer {
            self.findings.report("TYPE_NARROWED", "the reader expects an integer, and the writer allows any number");
        }
        // The tolerance covers decimal fractions such as 0.1, which a double only approximates.
        let divides = |a: f64, b: f64| a == b || (b / a - (b / a).round()).abs() <= 1e-12 * (b / a).abs();
        let Some(new) = reader.multiple_of else { return };
        let rule = match writer.multiple_of {
            None => "MULTIPLE_OF_ADDED",
            Some(old) if divides(new, old) => return,
            Some(old) if divides(old, new) => "MULTIPLE_OF_EXPANDED",
            Some(_) => "MULTIPLE_OF_CHANGED",
        };
        self.findings.report_at("multipleOf", rule, format!("the writer allows numbers that {new} does not divide"));
    }

    fn rest(&mut self, [key, removed, narrowed]: RestRules, reader: Rest, writer: Rest, may_narrow: bool) {
        match (reader, writer) {
            (Rest::Matching(reader), Rest::Matching(writer)) => self.compare_at(key, reader, writer),
            (Rest::Allowed, _) | (_, Rest::Forbidden) => {}
            _ if may_narrow => {}
            (Rest::Forbidden, _) => {
                self.findings.report_at(key, removed, "the writer allows them, and the reader does not")
            }
            _ => self.findings.report_at(key, narrowed, "the writer allows any, and the reader restricts them"),
        }
    }

    fn objects(&mut self, reader: &'a Object, writer: &'a Object) {
        let size = reader.properties.len() + writer.properties.len() + reader.dependent_names.len();
        if !self.findings.spend(size + reader.dependent_schemas.len()) {
            return;
        }
        for (name, id) in &reader.properties {
            self.findings.push_path(format_args!("properties/{name}"));
            let is_required = reader.required.contains(name);
            let must_be_written = is_required && !self.graphs[0].0[*id].has_default;
            match writer.properties.get(name) {
                Some(written) => {
                    if must_be_written && !writer.required.contains(name) {
                        let message = "the reader requires the property without a default, and the writer may omit it";
                        self.findings.report("REQUIRED_ATTRIBUTE_ADDED", message);
                    }
                    self.compare(*id, *written);
                }
                None => self.added_property(name, *id, writer, (is_required, must_be_written)),
            }
            self.findings.pop_path();
        }
        for (name, id) in writer.properties.iter().filter(|(name, _)| !reader.properties.contains_key(*name)) {
            self.findings.push_path(format_args!("properties/{name}"));
            self.removed_property(name, *id, reader);
            self.findings.pop_path();
        }
        self.dependencies(reader, writer);
        self.rest(ADDITIONAL_PROPERTIES, reader.additional, writer.additional, !self.is_strict);
        self.rest(UNEVALUATED_PROPERTIES, reader.unevaluated, writer.unevaluated, !self.is_strict);
        self.bounds(&reader.bounds, &writer.bounds);
    }

    /// Returns what an object allows for a property that it does not list.
    fn unlisted(&mut self, object: &'a Object, name: &str) -> Rest {
        for (pattern, id) in &object.patterns {
            let (compiling, matching) = PATTERN_STEPS;
            let steps = if self.patterns.contains_key(pattern.as_str()) { matching } else { compiling };
            if !self.findings.spend(steps + pattern.len() * name.len() / 64) {
                break;
            }
            let compile = || Pattern::with_mode(&format!("(?s:.*)(?:{pattern})(?s:.*)"), Mode::Ascii).ok();
            let compiled = self.patterns.entry(pattern).or_insert_with(compile);
            match compiled.as_ref().map(|it| it.is_full_match(name)) {
                Some(Ok(true)) => return Rest::Matching(*id),
                Some(Err(_)) => _ = self.findings.spend(usize::MAX),
                _ => {}
            }
        }
        match object.additional.or(object.unevaluated) {
            // Confluent's registry treats an object with patterns as closed to all other names.
            Rest::Allowed if !object.patterns.is_empty() => Rest::Forbidden,
            rest => rest,
        }
    }

    fn added_property(
        &mut self,
        name: &str,
        id: NodeId,
        writer: &'a Object,
        (is_required, must_be_written): (bool, bool),
    ) {
        let missing = "the reader requires the property without a default, and the writer does not have it";
        match self.unlisted(writer, name) {
            Rest::Allowed if matches!(self.graphs[0].0[id].shape, Shape::Any) => {}
            Rest::Allowed if must_be_written => {
                self.findings.report("REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", missing)
            }
            Rest::Allowed if self.is_strict => {
                let rule = match is_required {
                    true => "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
                    false => "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                };
                self.findings.report(rule, format!("the writer allows any value under this name: {OPEN_HINT}"));
            }
            rest => {
                if let Rest::Matching(written) = rest {
                    self.covered(id, written, "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL");
                }
                if must_be_written {
                    self.findings.report("REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", missing);
                }
            }
        }
    }

    fn removed_property(&mut self, name: &str, id: NodeId, reader: &'a Object) {
        match self.unlisted(reader, name) {
            Rest::Matching(other) => {
                self.covered(other, id, "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL")
            }
            Rest::Forbidden if self.is_strict && !matches!(self.graphs[1].0[id].shape, Shape::Never) => {
                let message = "the writer has this property, and the reader does not allow it";
                self.findings.report("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", message);
            }
            _ => {}
        }
    }

    /// Compares a member that only one side lists with the schema that the other side has for all others.
    fn covered(&mut self, reader: NodeId, writer: NodeId, rule: &'static str) {
        let mark = self.findings.mark();
        self.compare(reader, writer);
        if self.findings.mark() > mark {
            self.findings
                .report(rule, "only one side lists this member, and the other allows a different schema for it");
        }
    }

    fn dependencies(&mut self, reader: &Object, writer: &Object) {
        let message = "the reader requires more than the writer if this property is present";
        for (name, new) in &reader.dependent_names {
            let rule = match writer.dependent_names.get(name) {
                None => "DEPENDENCY_ARRAY_ADDED",
                Some(old) if new.is_subset(old) => continue,
                Some(old) if old.is_subset(new) => "DEPENDENCY_ARRAY_EXTENDED",
                Some(_) => "DEPENDENCY_ARRAY_CHANGED",
            };
            self.findings.report_at(format_args!("dependencies/{name}"), rule, message);
        }
        for (name, new) in &reader.dependent_schemas {
            let part = format!("dependencies/{name}");
            match writer.dependent_schemas.get(name) {
                Some(old) => self.compare_at(part, *new, *old),
                None => self.findings.report_at(part, "DEPENDENCY_SCHEMA_ADDED", message),
            }
        }
    }

    fn arrays(&mut self, reader: &Array, writer: &Array) {
        match (reader.items, writer.items) {
            (Some(reader), Some(writer)) => self.compare_at("items", reader, writer),
            (Some(_), None) => self.findings.report_at("items", "SCHEMA_ADDED", "only the reader restricts the items"),
            (None, _) => {}
        }
        let count = reader.tuple.len().max(writer.tuple.len());
        for index in 0..if self.findings.spend(count) { count } else { 0 } {
            self.findings.push_path(format_args!("items/{index}"));
            self.tuple_item(index, reader, writer);
            self.findings.pop_path();
        }
        self.rest(ADDITIONAL_ITEMS, reader.additional, writer.additional, false);
        self.rest(UNEVALUATED_ITEMS, reader.unevaluated, writer.unevaluated, false);
        self.bounds(&reader.bounds, &writer.bounds);
        if reader.is_unique && !writer.is_unique {
            self.findings.report_at("uniqueItems", "UNIQUE_ITEMS_ADDED", "only the reader requires distinct items");
        }
    }

    fn tuple_item(&mut self, index: usize, reader: &Array, writer: &Array) {
        let side = |array: &Array| array.tuple.get(index).copied().ok_or(array.additional.or(array.unevaluated));
        match (side(reader), side(writer)) {
            (Ok(new), Ok(old)) => self.compare(new, old),
            (Ok(new), Err(Rest::Matching(old))) => {
                self.covered(new, old, "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL");
            }
            (Err(Rest::Matching(new)), Ok(old)) => {
                self.covered(new, old, "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL");
            }
            (Ok(new), Err(Rest::Allowed)) if !matches!(self.graphs[0].0[new].shape, Shape::Any) => {
                self.findings
                    .report("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", "the writer allows any value at this position");
            }
            (Err(Rest::Forbidden), Ok(old)) if !matches!(self.graphs[1].0[old].shape, Shape::Never) => {
                self.findings
                    .report("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", "the reader allows no item at this position");
            }
            _ => {}
        }
    }
}
