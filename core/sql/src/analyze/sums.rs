//! Chooses the types of sums. In ksqlDB a sum has the type of its argument, which even two values can exceed.

use crate::error::{Result, excerpt};
use crate::expr::{Expr, Op};
use crate::plan::Plan;
use crate::types::SqlType;

/// The digits that a sum of decimals gains, which hold ten billion of the largest values.
const ADDED_DIGITS: u32 = 10;
/// The most digits that Flink and many databases support.
const PORTABLE_PRECISION: u32 = 38;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sums {
    /// As in ksqlDB.
    Narrow,
    /// For a topic. No format's encoding depends on the precision, but readers rely on getting an INT.
    WideDecimals,
    /// For a client.
    Wide,
}

impl Sums {
    pub(super) fn result_type(self, argument: &SqlType) -> SqlType {
        match *argument {
            SqlType::Int if self == Self::Wide => SqlType::BigInt,
            SqlType::Decimal(precision @ ..PORTABLE_PRECISION, scale) if self != Self::Narrow => {
                SqlType::Decimal((precision + ADDED_DIGITS).min(PORTABLE_PRECISION), scale)
            }
            _ => argument.clone(),
        }
    }

    /// Plans with ksqlDB's types if only those are valid, as for a sum that is passed to a parameter of the type INT.
    pub(super) fn or_narrow<T>(self, mut plan: impl FnMut(Self) -> Result<T>) -> Result<T> {
        plan(self).or_else(|_| plan(Self::Narrow))
    }
}

/// Returns the sums that could have been wider.
pub(super) fn narrow(plan: &Plan) -> impl Iterator<Item = &Expr> {
    plan.aggregation.iter().flat_map(|aggregation| &aggregation.aggregates).filter(|call| {
        matches!(&call.op, Op::Call(function) if function.name == "SUM")
            && call.ty == call.args[0].ty
            && Sums::Wide.result_type(&call.ty) != call.ty
    })
}

pub(super) fn warning(plan: &Plan) -> Option<String> {
    // A sum of constants counts rows.
    let is_constant = |it: &Expr| it.as_literal().is_some() || it.ty == SqlType::Boolean;
    let counts = |it: &Expr| is_constant(it) || it.op == Op::Case && it.args.iter().all(is_constant);
    let call = narrow(plan).find(|call| call.ty != SqlType::Int || !counts(&call.args[0]))?;
    let warning = format!(
        "{} has the type {}, as in ksqlDB, and is NULL while the total does not fit. For larger totals, write \
        SUM(CAST({} AS {})).",
        excerpt(call),
        call.ty,
        excerpt(&call.args[0]),
        Sums::Wide.result_type(&call.ty)
    );
    Some(tidelog_text::escape(&warning).into_owned())
}
