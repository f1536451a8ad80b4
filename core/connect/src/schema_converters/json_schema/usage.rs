//! Follows a JSON value through the types of its schema.

use std::collections::BTreeSet;

use tidelog_schemas::json_schema::{Form, JsonSchema, Layout, Object, Part, PartId, Property};
use tidelog_schemas::{Name, Value as Json};
use tidelog_spi::mapping::{DEPTH_MAX, MappingError};
use tidelog_spi::size::{Budget, VALUE_BYTES};

use crate::collections::VecMap;
use crate::schema_converters::extent::{Extent, Step, endless};

/// A layout, with the parts whose Connect schemas depend on the value.
#[derive(Debug)]
pub(in crate::schema_converters) struct Types {
    pub(super) layout: Layout,
    /// The parts that lead into a cycle.
    pub(super) endless: BTreeSet<PartId>,
    /// These, and those that lead to an object that may have unlisted properties.
    pub(super) variable: BTreeSet<PartId>,
    merges: bool,
}

fn children(form: &Form) -> Vec<PartId> {
    match form {
        Form::Array(items) | Form::Map(items) => vec![*items],
        Form::OneOf(branches) | Form::AnyOf(branches) | Form::Either(branches) => branches.clone(),
        Form::Object(object) => object.properties.iter().map(|it| it.part).chain(object.others).collect(),
        _ => Vec::new(),
    }
}

impl Types {
    pub(in crate::schema_converters) fn new(model: &JsonSchema, merges: bool) -> Self {
        let layout = model.layout(merges);
        let form = |id: PartId| &layout.parts[id].form;
        let is_open = |id: PartId| match form(id) {
            Form::Object(object) => object.others.is_some(),
            Form::AnyOf(branches) => merges && objects(&layout, branches).count() > 1,
            _ => false,
        };
        let variable = endless(0, |id| children(form(id)).into_iter().chain(is_open(id).then_some(id)).collect());
        Self { endless: endless(0, |id| children(form(id))), variable, layout, merges }
    }

    /// Removes the nulls that stand for missing properties: those that the schema does not allow.
    pub(in crate::schema_converters) fn omit_nulls(&self, json: &mut Json) -> Result<(), MappingError> {
        Walk { types: self, budget: Budget::record(), depth: 0 }.omit_nulls(0, json)
    }

    /// Returns the recursive types and the unlisted properties that a value has.
    pub(super) fn extent(&self, json: &Json) -> Result<Extent, MappingError> {
        let mut extent = Extent::default();
        Walk { types: self, budget: Budget::record(), depth: 0 }.value(0, json, &[], &mut extent)?;
        Ok(extent)
    }
}

fn objects<'a>(layout: &'a Layout, ids: &'a [PartId]) -> impl Iterator<Item = &'a Object> {
    ids.iter().filter_map(|id| if let Form::Object(object) = &layout.parts[*id].form { Some(object) } else { None })
}

struct Walk<'a> {
    types: &'a Types,
    /// Bounds the time.
    budget: Budget,
    depth: usize,
}

impl Walk<'_> {
    /// `siblings` are the branches of the enclosing `anyOf`, of which a value may match several.
    fn value(&mut self, id: PartId, json: &Json, siblings: &[PartId], extent: &mut Extent) -> Result<(), MappingError> {
        let types = self.types;
        match (&types.layout.parts[id].form, json) {
            (Form::Array(id), Json::Array(items)) => {
                items.iter().try_for_each(|item| self.descend(Step::Listed(0), *id, item, &[], extent))
            }
            (Form::Map(id), Json::Object(entries)) => {
                entries.iter().try_for_each(|(_, item)| self.descend(Step::Listed(0), *id, item, &[], extent))
            }
            (Form::Object(object), Json::Object(given)) => self.object(object, given, siblings, extent),
            (form @ (Form::OneOf(branches) | Form::AnyOf(branches)), _) => {
                let Some((_, index)) = self.best(branches, json, 0)? else { return Ok(()) };
                let siblings = if types.merges && matches!(form, Form::AnyOf(_)) { branches } else { siblings };
                self.descend(Step::Listed(index), branches[index], json, siblings, extent)
            }
            (Form::Either(all), _) if !types.endless.contains(&id) => {
                all.iter().try_for_each(|id| self.value(*id, json, siblings, extent))
            }
            _ => Ok(()),
        }
    }

    fn descend(
        &mut self,
        step: Step,
        id: PartId,
        json: &Json,
        siblings: &[PartId],
        extent: &mut Extent,
    ) -> Result<(), MappingError> {
        let is_other = matches!(step, Step::Other(..));
        if !is_other && siblings.is_empty() && !self.types.variable.contains(&id) {
            return Ok(());
        }
        let default = || self.types.layout.parts[id].keywords.get("default");
        let json = if *json == Json::Null { default().unwrap_or(json) } else { json };
        self.budget.charge(VALUE_BYTES)?;
        self.depth += 1;
        MappingError::check_depth(self.depth / 2)?;
        let is_needed = is_other || *json != Json::Null && self.types.endless.contains(&id);
        if is_needed || *json != Json::Null {
            extent.extend(step, is_needed, |inner| self.value(id, json, siblings, inner))?;
        }
        self.depth -= 1;
        Ok(())
    }

    fn object(
        &mut self,
        object: &Object,
        given: &[(Name, Json)],
        siblings: &[PartId],
        extent: &mut Extent,
    ) -> Result<(), MappingError> {
        self.budget.charge(object.properties.len() + given.len())?;
        let by_name: VecMap<&str, &Json> = given.iter().map(|(name, json)| (&**name, json)).collect();
        for (position, property) in object.properties.iter().enumerate() {
            let json = by_name.get(&&*property.name).copied().unwrap_or(&Json::Null);
            self.descend(Step::Listed(position), property.part, json, &[], extent)?;
        }
        for (name, json) in given.iter().filter(|(name, _)| !object.positions.contains_key(name)) {
            self.budget.charge(siblings.len())?;
            let listed = |it: &Object| Some(it.properties[*it.positions.get(name)?].part);
            let layout = &self.types.layout;
            let fits = |id: &PartId| has_kind(&layout.parts[*id].form, json);
            // Patterns with different types. Two of them may declare different members of an object or an array.
            let branches = match object.others.map(|id| &layout.parts[id].form) {
                Some(Form::Either(all)) => &all[..],
                _ => &[],
            };
            self.budget.charge(branches.len())?;
            let is_scalar = !matches!(json, Json::Object(_) | Json::Array(_));
            let would_round =
                |id: &PartId| matches!((&layout.parts[*id].form, json), (Form::Scalar("integer"), Json::Number(_)));
            let mut fitting = branches.iter().copied().filter(|id| fits(id) && !would_round(id));
            let first = fitting.next();
            let branch = if is_scalar || fitting.next().is_none() { first } else { None };
            if let Some(id) = objects(layout, siblings).filter_map(listed).chain(branch).chain(object.others).find(fits)
            {
                self.descend(Step::Other(Name::clone(name), id), id, json, &[], extent)?;
            }
        }
        Ok(())
    }

    fn omit_nulls(&mut self, id: PartId, json: &mut Json) -> Result<(), MappingError> {
        let parts = &self.types.layout.parts;
        self.depth += 1;
        MappingError::check_depth(self.depth / 2)?;
        match (&parts[id].form, &mut *json) {
            (Form::Array(id), Json::Array(items)) => items.iter_mut().try_for_each(|it| self.omit_nulls(*id, it))?,
            (Form::Map(id), Json::Object(all)) => all.iter_mut().try_for_each(|it| self.omit_nulls(*id, &mut it.1))?,
            (Form::Object(object), Json::Object(given)) => {
                let listed = |name: &Name| object.positions.get(name).map(|at| &object.properties[*at]);
                let keeps_null = |it: &Property| it.is_required || allows_null(&parts[it.part]);
                given.retain(|(name, json)| *json != Json::Null || listed(name).is_some_and(keeps_null));
                for (name, json) in given.iter_mut().filter(|it| matches!(it.1, Json::Object(_) | Json::Array(_))) {
                    listed(name).map(|it| it.part).or(object.others).map_or(Ok(()), |id| self.omit_nulls(id, json))?;
                }
            }
            (Form::OneOf(all) | Form::AnyOf(all) | Form::Either(all), Json::Object(_) | Json::Array(_)) => {
                self.best(all, json, 0)?.map_or(Ok(()), |(_, index)| self.omit_nulls(all[index], json))?;
            }
            _ => {}
        }
        self.depth -= 1;
        Ok(())
    }

    /// Returns the score and the position of the first branch with the highest score.
    fn best(
        &mut self,
        branches: &[PartId],
        json: &Json,
        nesting: usize,
    ) -> Result<Option<(usize, usize)>, MappingError> {
        let mut best = None;
        for (index, id) in branches.iter().enumerate() {
            let score = self.score(*id, json, Some(nesting))?;
            if score > best.map(|(score, _)| score) {
                best = score.map(|score| (score, index));
            }
        }
        Ok(best)
    }

    /// Counts as the reader of values does, and returns `None` if the value does not have the type. `nesting` is the
    /// number of unions around the same value. Those in its members are not entered.
    fn score(&mut self, id: PartId, json: &Json, nesting: Option<usize>) -> Result<Option<usize>, MappingError> {
        self.budget.charge(4)?;
        let part = &self.types.layout.parts[id];
        Ok(match (&part.form, json, nesting) {
            (form, ..) if !has_kind(form, json) => None,
            (Form::OneOf(branches) | Form::AnyOf(branches), _, Some(nesting)) if nesting < DEPTH_MAX / 8 => {
                self.best(branches, json, nesting + 1)?.map(|(score, _)| score)
            }
            (Form::Array(id), Json::Array(items), _) => match items.first() {
                Some(first) => self.score(*id, first, None)?.map(|_| 0),
                None => Some(0),
            },
            (Form::Object(object), Json::Object(given), _) => {
                self.budget.charge(object.properties.len() + given.len())?;
                let mut missing = object.properties.iter().filter(|it| it.is_required).count();
                let mut sum = 0;
                for (name, json) in given {
                    let Some(property) = object.positions.get(name).map(|it| &object.properties[*it]) else { continue };
                    let Some(score) = self.score(property.part, json, None)? else { return Ok(None) };
                    missing -= usize::from(property.is_required);
                    sum += 1 + score;
                }
                // An invalid value may still be read, with defaults.
                Some(if missing == 0 { 1 + sum } else { 0 })
            }
            (_, Json::String(_), _) => {
                let symbols = if let Some(Json::Array(all)) = part.keywords.get("enum") { &all[..] } else { &[] };
                self.budget.charge(symbols.len() / 8)?;
                Some(usize::from(symbols.contains(json)))
            }
            _ => Some(0),
        })
    }
}

fn allows_null(part: &Part) -> bool {
    match (&part.form, part.keywords.get("enum")) {
        (_, Some(Json::Array(symbols))) if symbols.contains(&Json::Null) => true,
        (Form::Any, None) => true,
        _ => part.is_nullable,
    }
}

/// Returns whether a value may have a form, without looking inside it.
fn has_kind(form: &Form, json: &Json) -> bool {
    match (form, json) {
        (_, Json::Null) => true,
        (Form::Scalar("boolean"), _) => matches!(json, Json::Bool(_)),
        (Form::Scalar("string"), _) => matches!(json, Json::String(_)),
        (Form::Scalar(_), _) => matches!(json, Json::Int(_) | Json::Number(_)),
        (Form::Array(_) | Form::AnyArray, _) => matches!(json, Json::Array(_)),
        (Form::Object(_) | Form::Map(_) | Form::AnyObject, _) => matches!(json, Json::Object(_)),
        _ => true,
    }
}
