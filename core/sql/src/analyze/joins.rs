//! Plans the FROM clause, and finds the key of its rows.

use super::binder::{Binder, field};
use super::environment::{find_source, require_distinct};
use super::scope::{Class, Scope};
use crate::catalog::Catalog;
use crate::error::{Result, SqlError, excerpt, list};
use crate::expr::{Comparison, Expr, Op};
use crate::format::KeyWindow;
use crate::plan::{Input, Join, JoinKind, JoinMethod, JoinWindow};
use crate::source::Source;
use crate::syntax::ast::{JoinClause, Node, NodeKind, Query};
use crate::time::DAY_MS;
use crate::types::SqlType;

/// The rows of a FROM clause.
pub(super) struct Rows {
    pub(super) inputs: Vec<Input>,
    pub(super) joins: Vec<Join>,
    pub(super) keys: Vec<Expr>,
    /// The start and end of the window, if the keys have one.
    pub(super) bounds: Vec<Expr>,
    /// After a join, the expressions that equal each column of its key. A column among them may stand for it in SELECT.
    pub(super) equivalents: Vec<Vec<Expr>>,
    /// The expressions that also equal the key in a row that an outer join has not matched.
    always_equal: Vec<Expr>,
}

impl Rows {
    pub(super) fn first(&self) -> &Source {
        &self.inputs[0].source
    }

    /// Returns whether the key is that of a join. A foreign-key join keeps the key of its left side.
    pub(super) fn has_join_key(&self) -> bool {
        !self.joins.iter().all(Join::is_on_foreign_key)
    }

    /// Notes the sides of a join's equalities.
    fn add_equivalents(&mut self, kind: JoinKind, left: Vec<Expr>, right: Vec<Expr>) {
        match kind {
            JoinKind::Inner => self.always_equal.extend(left.into_iter().chain(right.clone())),
            JoinKind::Left => {}
            JoinKind::Right => self.always_equal.clone_from(&right),
            JoinKind::Full => self.always_equal.clear(),
        }
        for (equivalents, column) in self.equivalents.iter_mut().zip(right) {
            equivalents.push(column);
            if kind == JoinKind::Full {
                equivalents.clear();
            }
        }
    }

    /// Returns the keys and the bounds.
    pub(super) fn full_key(&self) -> Vec<Expr> {
        [&self.keys[..], &self.bounds[..]].concat()
    }
}

pub(super) fn plan_from(query: &Query, catalog: &Catalog, binder: &mut Binder<'_>) -> Result<Rows> {
    let sources = query.relations().map(|relation| (&*relation.source.text, relation.source.position));
    require_distinct(sources, "stream or table")
        .map_err(|it| it.hint("For a self join, declare a second one on the same topic."))?;
    require_distinct(query.relations().map(|relation| (&*relation.alias.text, relation.alias.position)), "alias")?;
    let first = &find_source(catalog, &query.from.source)?.source;
    binder.scope.add_input(&query.from.alias.text, first, !query.joins.is_empty());
    let mut rows = Rows {
        inputs: vec![Input { source: first.clone(), columns: Vec::new() }],
        joins: Vec::new(),
        keys: binder.scope.of_class(0, Class::Key),
        bounds: binder.scope.of_class(0, Class::WindowBound),
        equivalents: Vec::new(),
        always_equal: Vec::new(),
    };
    for clause in &query.joins {
        let right = &find_source(catalog, &clause.relation.source)?.source;
        binder.scope.add_input(&clause.relation.alias.text, right, true);
        let mut pairs = Vec::new();
        condition(&clause.condition, binder, &mut pairs).map_err(|error| error.at(clause.condition.position))?;
        let keys = match_key(pairs, right, &binder.scope.of_class(rows.inputs.len(), Class::Key))?;
        add_join(&mut rows, clause, right, keys, binder).map_err(|it| it.at(clause.relation.source.position))?;
    }
    if binder.semantics.three_valued_logic {
        for equivalents in &mut rows.equivalents {
            equivalents.retain(|it| rows.always_equal.contains(it));
        }
    }
    Ok(rows)
}

/// Appends the left and the right side of each equality in a condition.
fn condition(node: &Node, binder: &mut Binder<'_>, pairs: &mut Vec<[Expr; 2]>) -> Result<()> {
    if matches!(node.kind, NodeKind::And) {
        return node.args.iter().try_for_each(|part| condition(part, binder, pairs));
    }
    let (NodeKind::Compare(Comparison::Equal), [first, second]) = (&node.kind, &node.args[..]) else {
        let error = SqlError::new("The condition of a join must be one equality, or several with AND");
        return Err(error.hint("Move other conditions to WHERE."));
    };
    let mut sides = [binder.bind(first, "ON")?, binder.bind(second, "ON")?];
    let scope = &binder.scope;
    let input = |side: &Expr| {
        let inputs: Vec<_> = side.columns().into_iter().map(|column| scope.input_of(column)).collect();
        if inputs.windows(2).all(|pair| pair[0] == pair[1]) { *inputs.first()? } else { None }
    };
    sides.sort_by_key(input);
    let last = scope.aliases.len() - 1;
    if !matches!(sides.each_ref().map(input), [Some(left), Some(right)] if left < last && right == last) {
        let message = format!(
            "The join must compare columns of {} with columns of one input before it",
            excerpt(&scope.aliases[last])
        );
        return Err(SqlError::new(message).hint("Write it like ON a.id = b.id."));
    }
    if sides[0].ty != sides[1].ty {
        let [left, right] = sides.map(|side| format!("{} ({})", excerpt(&side), excerpt(&side.ty)));
        return Err(SqlError::new(format!("Cannot join {left} with {right}")).hint("Convert the left side with CAST."));
    }
    require_key_type(&sides[0].ty)?;
    if !pairs.contains(&sides) {
        pairs.push(sides);
    }
    Ok(())
}

/// Returns the left and the right sides in the order of the right input's `key`. For a table, an equality of structs
/// stands for those of their fields.
fn match_key(mut pairs: Vec<[Expr; 2]>, right: &Source, key: &[Expr]) -> Result<[Vec<Expr>; 2]> {
    if let [[left, built]] = &pairs[..]
        && built.op == Op::Struct
        && right.is_table()
    {
        let part = |index: usize, name| {
            if left.op == Op::Struct { Ok(left.args[index].clone()) } else { field(left.clone(), name) }
        };
        let fields = built.ty.fields().iter().zip(&built.args).enumerate();
        pairs = fields.map(|(index, (own, arg))| Ok([part(index, &own.name)?, arg.clone()])).collect::<Result<_>>()?;
    }
    pairs.sort_by_key(|[_, right]| key.iter().position(|column| column == right));
    Ok([0, 1].map(|side| pairs.iter().map(|pair| pair[side].clone()).collect()))
}

pub(super) fn require_key_type(ty: &SqlType) -> Result<()> {
    if ty.contains(&|ty| matches!(ty, SqlType::Map(..))) {
        return Err(SqlError::new(format!("A key cannot have the type {}", excerpt(ty)))
            .hint("Use a STRUCT instead of the MAP."));
    }
    Ok(())
}

fn add_join(
    rows: &mut Rows,
    clause: &JoinClause,
    source: &Source,
    [left, right]: [Vec<Expr>; 2],
    binder: &mut Binder<'_>,
) -> Result<()> {
    let scope = &mut binder.scope;
    let input = rows.inputs.len();
    let is_equivalent =
        rows.equivalents.len() == left.len() && rows.equivalents.iter().zip(&left).all(|(all, it)| all.contains(it));
    let is_current_key = is_equivalent || rows.keys == left;
    let shares_key = |earlier: &usize| earlier.checked_sub(1).is_none_or(|join| !rows.joins[join].is_on_foreign_key());
    let is_left_key =
        is_current_key || (0..input).filter(shares_key).any(|earlier| scope.of_class(earlier, Class::Key) == left);
    let right_key = scope.of_class(input, Class::Key);
    check_windows(rows.first(), source, is_left_key && right_key == right)?;
    let mut method = method(clause, rows.first(), source)?;
    if source.is_table() && right_key != right {
        let error = SqlError::new(format!("A join with the table {} must be on its whole primary key", source.name));
        return Err(error.hint(format!(
            "Compare exactly {}, with AND between several. For other columns, create a table with GROUP BY.",
            excerpt(list(right_key))
        )));
    }
    rows.inputs.push(Input { source: source.clone(), columns: Vec::new() });
    let keys = right.iter().map(|column| scope.append(format!("the key of join {input}"), column.ty.clone())).collect();
    if rows.first().is_table() && !is_left_key {
        if !matches!(clause.kind, JoinKind::Inner | JoinKind::Left) {
            let message = format!("A join on the foreign key {} cannot be RIGHT or FULL", excerpt(list(left)));
            return Err(SqlError::new(message).hint("Use JOIN or LEFT JOIN."));
        }
        let primary_key = rows.keys.clone();
        rows.joins.push(Join {
            kind: clause.kind,
            method,
            left_keys: left,
            right_keys: right,
            primary_key,
            guard: None,
        });
        return Ok(());
    }
    let former_keys = std::mem::replace(&mut rows.keys, keys);
    let mut left_key = if is_current_key || rows.first().is_table() { &former_keys } else { &left };
    let needs_guard = binder.semantics.three_valued_logic && *left_key != left;
    let mut guard = if needs_guard { guard(&left, &rows.joins, scope) } else { None };
    // In a full join, a left row whose column is NULL has the key NULL. A table cannot have several such rows.
    if clause.kind == JoinKind::Full && guard.take().is_some() {
        require_stream(source, &left)?;
        left_key = &left;
    }
    if let JoinMethod::TableTable { required } = &mut method {
        *required = (!is_current_key && guard.is_none()).then(|| left[0].clone());
    }
    let left_keys = [&left_key[..], &rows.bounds[..]].concat();
    let right_keys = [right.clone(), scope.of_class(input, Class::WindowBound)].concat();
    rows.bounds = rows.bounds.iter().map(|bound| scope.append(bound.to_string(), SqlType::BigInt)).collect();
    if *left_key == left {
        rows.always_equal.clone_from(&left);
    }
    if !is_equivalent {
        rows.equivalents = left.iter().map(|column| vec![column.clone()]).collect();
    }
    rows.add_equivalents(clause.kind, left, right);
    rows.joins.push(Join { kind: clause.kind, method, left_keys, right_keys, primary_key: Vec::new(), guard });
    Ok(())
}

/// Checks the right side of a full join whose left `keys` can be NULL.
fn require_stream(source: &Source, keys: &[Expr]) -> Result<()> {
    if !source.is_table() {
        return Ok(());
    }
    let message =
        format!("A FULL join of tables cannot be on {}, which an outer join can leave NULL", excerpt(list(keys)));
    Err(SqlError::new(message).hint("Create a table from the earlier joins, and join on its key."))
}

/// Returns the condition that none of `keys` is NULL, if one of the `earlier` joins can have made it so.
fn guard(keys: &[Expr], earlier: &[Join], scope: &Scope) -> Option<Expr> {
    let can_be_missing = |input: usize| {
        let is_optional = input > 0 && matches!(earlier[input - 1].kind, JoinKind::Left | JoinKind::Full);
        is_optional || earlier[input..].iter().any(|join| matches!(join.kind, JoinKind::Right | JoinKind::Full))
    };
    let boolean = |op, args| Expr::new(op, args, SqlType::Boolean);
    let mut nulls = Vec::new();
    for key in keys {
        if key.columns().into_iter().filter_map(|column| scope.input_of(column)).any(can_be_missing) {
            nulls.push(boolean(Op::IsNull, vec![key.clone()]));
        }
    }
    (!nulls.is_empty()).then(|| boolean(Op::Not, vec![boolean(Op::Or, nulls)]))
}

fn check_windows(left: &Source, right: &Source, is_on_keys: bool) -> Result<()> {
    let is_session = |source: &Source| source.window.map(|window| window == KeyWindow::Session);
    if is_session(left) != is_session(right) {
        let error =
            SqlError::new(format!("The keys of {} and {} have different kinds of window", left.name, right.name));
        return Err(error.hint("Join only inputs that both have no windows, time windows or sessions."));
    }
    if left.window.is_some() && !is_on_keys {
        return Err(SqlError::new("A join of windowed inputs must be on their keys")
            .hint("Use PARTITION BY in a query before it."));
    }
    Ok(())
}

fn method(clause: &JoinClause, left: &Source, right: &Source) -> Result<JoinMethod> {
    let fail = |message: &str, hint: &str| Err(SqlError::new(message).hint(hint));
    match (left.is_table(), right.is_table(), clause.within) {
        (true, false, _) => fail("A table cannot be joined with a stream", "Put the stream first."),
        (_, true, Some(_)) => fail("Only a join of two streams has WITHIN", "Remove it."),
        (true, true, None) => Ok(JoinMethod::TableTable { required: None }),
        (false, true, None) if matches!(clause.kind, JoinKind::Inner | JoinKind::Left) => Ok(JoinMethod::StreamTable),
        (false, true, None) => fail("A stream and a table have no RIGHT or FULL join", "Use JOIN or LEFT JOIN."),
        (false, false, None) => fail(
            "A join of two streams needs WITHIN",
            "Add, for example, WITHIN 1 HOUR GRACE PERIOD 1 MINUTE before ON.",
        ),
        (false, false, Some((before, after))) => {
            let grace = clause.grace.unwrap_or((DAY_MS - before - after).max(0));
            Ok(JoinMethod::StreamStream(JoinWindow { before, after, grace, is_eager: clause.grace.is_none() }))
        }
    }
}
