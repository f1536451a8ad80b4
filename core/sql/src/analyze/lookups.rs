//! Finds the keys to which a pull query's filter restricts a table.

use crate::expr::{Comparison, Expr, Op};
use crate::types::SqlType;
use crate::value::Value;

/// With more keys than this, the query scans the table.
const KEYS_MAX: usize = 10_000;

/// The values of some key columns.
type Partial = Vec<Option<Value>>;

/// Returns a superset of the keys that satisfy `filter`, in order, or `None` if any key may.
pub(super) fn lookups(filter: &Expr, keys: &[Expr]) -> Option<Vec<Vec<Value>>> {
    // Values of these types can be equal although their encodings differ.
    if keys.iter().any(|key| key.ty.contains(&|ty| matches!(ty, SqlType::Double | SqlType::Decimal(..)))) {
        return None;
    }
    let complete = alternatives(filter, keys)?.into_iter().map(|partial| partial.into_iter().collect());
    let mut found = complete.collect::<Option<Vec<Vec<Value>>>>()?;
    found.sort();
    found.dedup();
    Some(found)
}

fn alternatives(condition: &Expr, keys: &[Expr]) -> Option<Vec<Partial>> {
    let equal = |column: &Expr, value: &Expr| {
        let mut partial = vec![None; keys.len()];
        partial[keys.iter().position(|key| key == column)?] = Some(value.as_literal()?.clone());
        Some(partial)
    };
    let found: Vec<Partial> = match (&condition.op, &condition.args[..]) {
        (Op::Compare(Comparison::Equal), [left, right]) => vec![equal(left, right).or_else(|| equal(right, left))?],
        (Op::In, [column, values @ ..]) => {
            values.iter().take(KEYS_MAX + 1).map(|value| equal(column, value)).collect::<Option<_>>()?
        }
        (Op::Or, parts) => parts.iter().map(|part| alternatives(part, keys)).collect::<Option<Vec<_>>>()?.concat(),
        (Op::And, parts) => parts.iter().filter_map(|part| alternatives(part, keys)).reduce(combine)?,
        _ => return None,
    };
    (found.len() <= KEYS_MAX).then_some(found)
}

fn combine(left: Vec<Partial>, right: Vec<Partial>) -> Vec<Partial> {
    if left.len() * right.len() > KEYS_MAX {
        return left;
    }
    let merge = |left: &Partial, right: &Partial| {
        left.iter().zip(right).map(|(a, b)| a.clone().or_else(|| b.clone())).collect()
    };
    left.iter().flat_map(|left| right.iter().map(move |right| merge(left, right))).collect()
}
