//! Moves aggregates and table functions out of the expressions that use them.

use super::binder::WINDOW_BOUNDS;
use super::scope::Scope;
use crate::error::{Result, SqlError, excerpt};
use crate::expr::{Expr, Op};
use crate::functions::FunctionKind;
use crate::limits::{COLUMNS_MAX, ROWS_PER_RECORD_MAX};
use crate::plan::{Window, WindowKind};
use crate::syntax::ast::WindowClause;
use crate::time::DAY_MS;
use crate::types::SqlType;

fn is_call(expr: &Expr, kind: FunctionKind) -> bool {
    matches!(&expr.op, Op::Call(function) if function.kind() == kind)
}

/// Returns the distinct calls of one kind. It stops when there are more than a row can have.
pub(super) fn calls<'a>(exprs: impl Iterator<Item = &'a Expr>, kind: FunctionKind) -> Vec<Expr> {
    let mut found = Vec::new();
    for expr in exprs {
        expr.walk(&mut |part| {
            if is_call(part, kind) && found.len() <= COLUMNS_MAX && !found.contains(part) {
                found.push(part.clone());
            }
        });
    }
    found
}

/// Replaces each call of a table function with a column that is appended to the row.
pub(super) fn extract_table_functions(expr: &mut Expr, scope: &mut Scope, found: &mut Vec<Expr>) {
    if is_call(expr, FunctionKind::Table) {
        let column = scope.append(expr.to_string(), expr.ty.clone());
        found.push(std::mem::replace(expr, column));
    }
    expr.args.iter_mut().for_each(|argument| extract_table_functions(argument, scope, found));
}

/// The columns of an aggregated row: the keys, and then the aggregates.
pub(super) struct Grouped(pub(super) Vec<Expr>);

impl Grouped {
    pub(super) fn column(&self, index: usize) -> Expr {
        Expr::column(index, self.0[index].to_string(), self.0[index].ty.clone())
    }

    pub(super) fn bounds(&self) -> [Expr; 2] {
        [0, 1].map(|index| Expr::column(self.0.len() + index, WINDOW_BOUNDS[index].1, SqlType::BigInt))
    }

    /// Turns an expression on the input row into one on the aggregated row.
    pub(super) fn rewrite(&self, expr: &mut Expr) -> Result<()> {
        if let Some(index) = self.0.iter().position(|known| known == expr) {
            *expr = self.column(index);
            return Ok(());
        }
        if let Some(position) = expr.as_column() {
            let bound = WINDOW_BOUNDS.iter().position(|(known, _)| *known == position).ok_or_else(|| {
                SqlError::new(format!("The column {} is neither in GROUP BY nor in an aggregate", excerpt(&*expr)))
                    .hint("Add it to GROUP BY, or use an aggregate such as LATEST_BY_OFFSET.")
            })?;
            *expr = self.bounds()[bound].clone();
            return Ok(());
        }
        let done = usize::from(self.rewrite_prefix(expr));
        expr.args[done..].iter_mut().try_for_each(|argument| self.rewrite(argument))
    }

    /// Replaces the start of a chain such as `a + b + c` if it is a key.
    fn rewrite_prefix(&self, expr: &mut Expr) -> bool {
        let Op::Arithmetic(steps) = &mut expr.op else { return false };
        let is_prefix = |key: &Expr| {
            matches!(&key.op, Op::Arithmetic(own) if steps.starts_with(own)) && expr.args.starts_with(&key.args)
        };
        let Some(index) = self.0.iter().position(is_prefix) else { return false };
        let length = self.0[index].args.len();
        steps.drain(..length - 1);
        expr.args.splice(..length, [self.column(index)]);
        true
    }
}

pub(super) fn window(clause: &WindowClause, is_final: bool) -> Result<Window> {
    let fail = |message: &str, hint: &str| Err(SqlError::new(message).at(clause.position).hint(hint));
    let size = match clause.kind {
        WindowKind::Tumbling { size: 0 } | WindowKind::Hopping { advance: 0, .. } | WindowKind::Session { gap: 0 } => {
            return fail("A window cannot be empty", "Use at least 1 MILLISECOND.");
        }
        WindowKind::Hopping { size, advance } if advance > size => {
            return fail("The windows advance by more than their size", "Use at most the SIZE for ADVANCE BY.");
        }
        WindowKind::Hopping { size, advance } if size / advance >= ROWS_PER_RECORD_MAX as i64 => {
            return fail(
                &format!("Each row would be in {ROWS_PER_RECORD_MAX} or more windows"),
                "Increase ADVANCE BY.",
            );
        }
        WindowKind::Tumbling { size } | WindowKind::Hopping { size, .. } | WindowKind::Session { gap: size } => size,
    };
    if clause.retention.is_some_and(|retention| retention < size + clause.grace.unwrap_or(0)) {
        return fail("RETENTION is shorter than the window and its grace period", "Increase it.");
    }
    let default = if is_final { 0 } else { (DAY_MS - size).max(0) };
    Ok(Window { kind: clause.kind, grace: clause.grace.unwrap_or(default) })
}
