//! Expands and names the items of SELECT, as ksqlDB does.

use std::collections::{BTreeMap, BTreeSet};

use super::binder::{Binder, field};
use super::scope::{Class, Scope, Visible};
use crate::error::{Position, Result, SqlError, excerpt};
use crate::expr::Expr;
use crate::limits::COLUMNS_MAX;
use crate::syntax::ast::{Item, Node, NodeKind};
use crate::types::SqlType;

const GENERATED: &str = "KSQL_COL";

#[derive(Clone, Debug)]
pub(super) struct Selected {
    pub(super) name: String,
    pub(super) expr: Expr,
    pub(super) position: Position,
}

/// Generates names that no column of an input has. For each stem, it holds the numbers that are taken.
pub(super) struct Names(BTreeMap<String, BTreeSet<u32>>);

/// Splits `NAME_3` into its stem and number. The number of a name without one is 0.
fn split_number(name: &str) -> (&str, u32) {
    name.rsplit_once('_').and_then(|(stem, number)| Some((stem, number.parse().ok()?))).unwrap_or((name, 0))
}

impl Names {
    pub(super) fn new(scope: &Scope) -> Self {
        let mut taken: BTreeMap<String, BTreeSet<u32>> = BTreeMap::new();
        for (stem, number) in scope.columns.iter().map(|column| split_number(&column.name)) {
            taken.entry(stem.to_owned()).or_default().insert(number);
        }
        Self(taken)
    }

    pub(super) fn next(&mut self, stem: &str) -> String {
        let taken = self.0.entry(stem.to_owned()).or_default();
        let number = (0..u32::MAX).find(|number| taken.insert(*number)).unwrap_or(0);
        if number == 0 && stem != GENERATED { stem.to_owned() } else { format!("{stem}_{number}") }
    }

    fn for_node(&mut self, node: &Node, scope: &Scope) -> String {
        match &node.kind {
            NodeKind::Column(Some(alias), name) if scope.find(None, name).is_err() && scope.aliases.len() > 1 => {
                format!("{alias}_{name}")
            }
            NodeKind::Column(_, name) => name.clone(),
            NodeKind::Field(name) => self.next(split_number(name).0),
            _ => self.next(GENERATED),
        }
    }
}

/// `partition_by` has the bound expressions of that clause, which change what `*` stands for.
pub(super) fn select(items: &[Item], partition_by: &[(&Node, Expr)], binder: &mut Binder<'_>) -> Result<Vec<Selected>> {
    let mut names = Names::new(&binder.scope);
    let mut selected = Vec::new();
    for item in items {
        let (position, expanded) = match item {
            Item::Single(node, alias) => {
                let expr = binder.bind(node, "SELECT")?;
                let name =
                    alias.as_ref().map_or_else(|| names.for_node(node, &binder.scope), |alias| alias.text.clone());
                (node.position, vec![(name, expr)])
            }
            Item::Fields(node) => (node.position, fields(node, binder).map_err(|error| error.at(node.position))?),
            Item::All(alias, position) => {
                let input = alias.as_ref().map(|alias| binder.scope.input_named(&alias.text)).transpose();
                (*position, star(&binder.scope, input.map_err(|error| error.at(*position))?, partition_by))
            }
        };
        for (name, expr) in expanded {
            binder.count(&expr).map_err(|error| error.at(position))?;
            if expr.ty.contains(&|ty| *ty == SqlType::Null) {
                let error = SqlError::new(format!("The type of {} is unknown", excerpt(&expr))).at(position);
                return Err(error.hint("Give NULL a type, like CAST(NULL AS STRING)."));
            }
            selected.push(Selected { name, expr, position });
        }
        if selected.len() > COLUMNS_MAX {
            let error = SqlError::new(format!("The query has more than {COLUMNS_MAX} columns")).at(position);
            return Err(error.hint("Select only those that you need."));
        }
    }
    Ok(selected)
}

fn fields(node: &Node, binder: &mut Binder<'_>) -> Result<Vec<(String, Expr)>> {
    let base = binder.bind(node, "SELECT")?;
    if !matches!(base.ty, SqlType::Struct(_)) {
        return Err(SqlError::new(format!("{} is not a STRUCT", excerpt(&base))).hint("Remove the ->*."));
    }
    // Binding the base again counts each copy towards the size of the plan.
    base.ty.fields().iter().map(|it| Ok((it.name.clone(), field(binder.bind(node, "SELECT")?, &it.name)?))).collect()
}

fn star(scope: &Scope, input: Option<usize>, partition_by: &[(&Node, Expr)]) -> Vec<(String, Expr)> {
    let is_listed = |column: &&Visible| column.class != Class::System && (input.is_none() || column.input == input);
    let mut columns: Vec<&Visible> = scope.columns.iter().filter(is_listed).collect();
    columns.sort_by_key(|column| (column.input, column.class));
    let named = |column: &Visible| (scope.prefixed(column), column.expr.clone());
    if partition_by.is_empty() || input.is_some() && scope.aliases.len() > 1 {
        return columns.into_iter().map(named).collect();
    }
    // The new keys come first, and the former ones last.
    columns.sort_by_key(|column| (column.input, column.class == Class::Key));
    let mut names = Names::new(scope);
    let mut expanded = Vec::new();
    for (node, key) in partition_by.iter().filter(|(_, key)| key.ty != SqlType::Null) {
        expanded.push(match columns.iter().position(|column| column.expr == *key) {
            Some(position) => named(columns.remove(position)),
            None => (names.for_node(node, scope), key.clone()),
        });
    }
    expanded.extend(columns.into_iter().map(named));
    expanded
}
