//! The columns that the expressions of a query can name.
//!
//! Their positions are those in a row with all columns of all inputs. The unused ones are removed at the end.

use std::ops::Range;

use crate::error::{Result, SqlError, excerpt};
use crate::expr::Expr;
use crate::source::{Role, SYSTEM_COLUMNS, Source};
use crate::types::SqlType;

/// The kinds of column, in the order in which `*` lists them. It leaves out `System`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Class {
    Key,
    WindowBound,
    Value,
    Header,
    System,
}

#[derive(Clone, Debug)]
pub(super) struct Visible {
    /// The generated key of a join has no input.
    pub(super) input: Option<usize>,
    pub(super) name: String,
    pub(super) class: Class,
    pub(super) expr: Expr,
}

#[derive(Default)]
pub(super) struct Scope {
    pub(super) columns: Vec<Visible>,
    pub(super) aliases: Vec<String>,
    /// The positions of each input's columns.
    pub(super) ranges: Vec<Range<usize>>,
    pub(super) width: usize,
}

pub(super) fn is_system_column(name: &str) -> bool {
    SYSTEM_COLUMNS.iter().any(|(known, _)| *known == name)
}

impl Scope {
    /// In a join, the labels of columns include the name of their source.
    pub(super) fn add_input(&mut self, alias: &str, source: &Source, is_join: bool) {
        let start = self.width;
        for (position, field) in source.all_fields().into_iter().enumerate() {
            let class = match source.columns.get(position).map(|column| &column.role) {
                Some(Role::Key) => Class::Key,
                Some(Role::Value) => Class::Value,
                Some(_) => Class::Header,
                None if field.name.starts_with("WINDOW") => Class::WindowBound,
                None => Class::System,
            };
            let label = if is_join { format!("{}.{}", source.name, field.name) } else { field.name.clone() };
            let expr = self.append(label, field.ty);
            // The key of a query with PARTITION BY ROWTIME hides that system column.
            if class != Class::System || source.columns.iter().all(|column| column.field.name != field.name) {
                self.columns.push(Visible { input: Some(self.aliases.len()), name: field.name, class, expr });
            }
        }
        self.aliases.push(alias.to_owned());
        self.ranges.push(start..self.width);
    }

    /// Adds a column that no name refers to.
    pub(super) fn append(&mut self, label: impl Into<String>, ty: SqlType) -> Expr {
        self.width += 1;
        Expr::column(self.width - 1, label, ty)
    }

    /// Returns the columns of one class of an input.
    pub(super) fn of_class(&self, input: usize, class: Class) -> Vec<Expr> {
        let wanted = self.columns.iter().filter(|column| column.input == Some(input) && column.class == class);
        wanted.map(|column| column.expr.clone()).collect()
    }

    pub(super) fn input_named(&self, alias: &str) -> Result<usize> {
        self.aliases.iter().position(|known| known == alias).ok_or_else(|| {
            SqlError::new(format!("{} is not a stream, table or alias in the FROM clause", excerpt(alias)))
                .hint("Use -> for a field of a struct.")
                .suggest(alias, self.aliases.iter().map(String::as_str))
        })
    }

    pub(super) fn input_of(&self, position: usize) -> Option<usize> {
        self.ranges.iter().position(|range| range.contains(&position))
    }

    pub(super) fn find(&self, alias: Option<&str>, name: &str) -> Result<&Visible> {
        let input = alias.map(|alias| self.input_named(alias)).transpose()?;
        let candidates = || self.columns.iter().filter(|column| input.is_none() || column.input == input);
        let mut found = candidates().filter(|column| column.name == name);
        let shown = || excerpt(alias.map_or(name.to_owned(), |alias| format!("{alias}.{name}")));
        match (found.next(), found.next()) {
            (Some(column), None) => Ok(column),
            (Some(first), Some(second)) => {
                let [first, second] = [first, second].map(|it| excerpt(&self.aliases[it.input.unwrap_or(0)]));
                let name = shown();
                Err(SqlError::new(format!("The column {name} is ambiguous"))
                    .hint(format!("Write {first}.{name} or {second}.{name}.")))
            }
            _ if name.starts_with("WINDOW") && is_system_column(name) => {
                Err(SqlError::new(format!("{name} is not available here"))
                    .hint("It exists in the SELECT and HAVING of a query with WINDOW, outside of aggregates."))
            }
            _ => Err(SqlError::new(format!("Unknown column {}", shown()))
                .hint("DESCRIBE lists the columns. A string needs single quotes.")
                .suggest(name, candidates().map(|column| &*column.name))),
        }
    }

    /// Returns the name of a column with that of its input in front, as a join's `*` has it.
    pub(super) fn prefixed(&self, column: &Visible) -> String {
        match column.input {
            Some(input) if self.aliases.len() > 1 => format!("{}_{}", self.aliases[input], column.name),
            _ => column.name.clone(),
        }
    }
}
