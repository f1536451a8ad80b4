//! Keeps a change event from giving a column a value that the database does not have: NULL for a column that was renamed
//! or dropped, or Debezium's placeholder for a large value that an update has not changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::records::Record;
use crate::error::excerpt;
use crate::expr::{Expr, Op};
use crate::format::{Part, RowDecoder, path_to_row};
use crate::plan::Plan;
use crate::value::Value;

const PLACEHOLDER: &str = "__debezium_unavailable_value";
/// Its forms for an `hstore` as JSON, and for a UUID.
const HSTORE_PLACEHOLDER: &str = r#"{"__debezium_unavailable_value":"__debezium_unavailable_value"}"#;
const UUID_PLACEHOLDER: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";

/// When events have had a column. A column that an event lacks is NULL or its default only if it was added later.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Presence {
    /// The time and the partition of the earliest event with the column.
    first: Option<(i64, u32)>,
    /// The time of the latest event without it.
    lacks: Option<i64>,
}

/// A used field of the new row.
struct Column {
    name: String,
    /// Its position as in [`RowDecoder::absent`].
    field: usize,
    /// Its position in the row, and then in structs.
    path: Vec<usize>,
    /// False if a stream only passes on the whole row, in which the placeholder keeps its meaning.
    needs_value: bool,
    presence: Presence,
}

pub(super) struct RowCheck {
    columns: Vec<Column>,
    /// Whether the records of a partition come in the order of their offsets.
    is_ordered: bool,
}

/// Adds the fields of the struct at `path` that an expression reads. `None` stands for the whole struct.
fn add_uses(expr: &Expr, path: &[usize], uses: &mut BTreeSet<Option<usize>>) {
    let mut own = Vec::new();
    let mut base = if expr.op == Op::IsNull { &expr.args[0] } else { expr };
    while let Op::Field(index) = base.op {
        own.push(index);
        base = &base.args[0];
    }
    let Some(column) = base.as_column() else {
        return expr.args.iter().for_each(|argument| add_uses(argument, path, uses));
    };
    own.push(column);
    own.reverse();
    if own.len() > path.len() && own.starts_with(path) {
        uses.insert(Some(own[path.len()]));
    } else if path.starts_with(&own) && expr.op != Op::IsNull {
        uses.insert(None);
    }
}

/// Returns the used fields of a declared `after`.
fn fields_of_after(plan: &Plan, index: usize) -> Option<Vec<Column>> {
    let input = &plan.inputs[index];
    let values = input.source.fields(Part::Value);
    let mut path = path_to_row(&values)?;
    let fields = path.iter().fold(&values[..], |fields, position| fields[*position].ty.fields());
    path[0] = input.columns.binary_search(&input.source.positions(Part::Value)[path[0]]).ok()?;
    let mut uses = BTreeSet::new();
    let mut joined = path.clone();
    if let Some(join) = index.checked_sub(1) {
        plan.joins[join].right_keys.iter().for_each(|key| add_uses(key, &path, &mut uses));
        joined[0] += plan.inputs[..index].iter().map(|input| input.columns.len()).sum::<usize>();
        joined[0] += plan.joins[..join].iter().map(|join| join.left_keys.len()).sum::<usize>();
    }
    plan.clone().row_expressions().into_iter().for_each(|expr| add_uses(expr, &joined, &mut uses));
    let mut columns = Vec::new();
    for field in (0..fields.len()).filter(|field| uses.contains(&None) || uses.contains(&Some(*field))) {
        columns.push(Column {
            name: fields[field].name.clone(),
            field,
            path: [&path[..], &[field]].concat(),
            needs_value: input.source.is_table() || uses.contains(&Some(field)),
            presence: Presence::default(),
        });
    }
    Some(columns)
}

fn is_placeholder(value: &Value) -> bool {
    match value {
        Value::String(text) => [PLACEHOLDER, HSTORE_PLACEHOLDER, UUID_PLACEHOLDER].contains(&&**text),
        Value::Bytes(_) => value.as_bytes() == PLACEHOLDER.as_bytes(),
        Value::Array(items) if items.len() == PLACEHOLDER.len() => {
            items.iter().zip(PLACEHOLDER.bytes()).all(|(item, byte)| match item {
                Value::Double(number) => *number == f64::from(byte),
                _ => item.as_i64() == i64::from(byte),
            })
        }
        Value::Array(items) => items.len() == 1 && is_placeholder(&items[0]),
        // A geometry has it in its bytes.
        Value::Struct(fields) => fields.iter().any(is_placeholder),
        Value::Map(entries) => entries.len() == 1 && is_placeholder(&entries[0].0),
        _ => false,
    }
}

/// Returns a hash of the positions of a row's placeholders, or 0 if it has none.
pub(super) fn placeholders(row: &[Value]) -> u64 {
    let mut hash = 0;
    for (value, number) in row.iter().zip(1_u64..) {
        let own = if let Value::Struct(fields) = value { placeholders(fields) } else { is_placeholder(value).into() };
        if own != 0 {
            hash = (hash ^ own ^ number << 1).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
        }
    }
    hash
}

fn value_at<'a>(row: &'a [Value], path: &[usize]) -> Option<&'a Value> {
    path[1..].iter().try_fold(row.get(path[0])?, |value, position| value.items().get(*position))
}

fn set_at(row: &mut [Value], path: &[usize], value: Value) {
    match (&mut row[path[0]], &path[1..]) {
        (Value::Struct(fields), rest @ [_, ..]) => set_at(&mut Arc::make_mut(fields)[..], rest, value),
        (own, _) => *own = value,
    }
}

impl RowCheck {
    pub(super) fn new(plan: &Plan, index: usize, known: Option<&BTreeMap<String, Presence>>) -> Self {
        let input = &plan.inputs[index];
        let mut columns = Vec::new();
        if input.source.is_captured() {
            for position in input.source.positions(Part::Value) {
                let Ok(slot) = input.columns.binary_search(&position) else { continue };
                let name = input.source.columns[position].field.name.clone();
                let presence = Presence::default();
                columns.push(Column { name, field: columns.len(), path: vec![slot], needs_value: true, presence });
            }
        } else {
            columns = fields_of_after(plan, index).unwrap_or_default();
        }
        for column in &mut columns {
            column.presence = known.and_then(|known| known.get(&column.name).copied()).unwrap_or_default();
        }
        Self { columns, is_ordered: !plan.is_pull() || !input.source.is_table() }
    }

    pub(super) fn presence(&self) -> BTreeMap<String, Presence> {
        let seen = self.columns.iter().filter(|column| column.presence != Presence::default());
        seen.map(|column| (column.name.clone(), column.presence)).collect()
    }

    /// Notes which columns the event that was just decoded has. Returns the problem if one has vanished.
    pub(super) fn find_vanished(&mut self, decoder: &RowDecoder, record: &Record, row: &[Value]) -> Option<String> {
        let time = decoder.change.time.unwrap_or(record.timestamp);
        for Column { name, field, path, presence, .. } in &mut self.columns {
            // An event without a row shows no columns.
            value_at(row, path)?;
            let mut has_vanished = false;
            if let Some(absent) = decoder.absent.iter().find(|absent| absent.field == *field) {
                presence.lacks = presence.lacks.max(Some(time));
                has_vanished =
                    absent.has_vanished || self.is_ordered && presence.first == Some((time, record.partition));
            } else if presence.first.is_none_or(|(first, _)| time < first) {
                presence.first = Some((time, record.partition));
            }
            if has_vanished || presence.first.is_some_and(|(first, _)| presence.lacks > Some(first)) {
                return Some(format!(
                    "the column {} was dropped from the database's table, or renamed without a link between its names: \
                    use only the other columns, or capture the table into a new topic and declare that",
                    excerpt(name)
                ));
            }
        }
        None
    }

    /// Returns the name of a column that has the placeholder.
    pub(super) fn find_placeholder(&self, row: &[Value]) -> Option<&str> {
        let has_placeholder = |it: &&Column| it.needs_value && value_at(row, &it.path).is_some_and(is_placeholder);
        self.columns.iter().find(has_placeholder).map(|column| &*column.name)
    }

    /// Replaces the placeholders with the values of the key's former row.
    pub(super) fn restore(&self, row: &mut [Value], former: &[Value]) {
        for Column { path, .. } in &self.columns {
            if value_at(row, path).is_some_and(is_placeholder)
                && let Some(value) = value_at(former, path)
            {
                set_at(row, path, value.clone());
            }
        }
    }
}
