//! Maps the fields of a change to columns, and builds the statements for rows that have the same fields.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::change::Change;
use super::convert::Converter;
use super::fit::{self, Misfit};
use super::settings::Operation;
use crate::database::{Cell, Column, ColumnType, Dialect, Generation, Statement, Table, find_column};

/// The values of one row, in the order of a plan's columns.
pub(super) type Cells<'a> = &'a [Cell<'a>];

pub(super) struct Plan {
    pub(super) table: Rc<Table>,
    pub(super) operation: Operation,
    pub(super) key_length: usize,
    dialect: Dialect,
    is_event: bool,
    fields: Vec<(String, Target)>,
    pub(super) quoted_table: String,
    quoted_columns: Vec<String>,
    /// For each cell of a row, the index of its field and that of its column.
    origins: Vec<(usize, usize)>,
    /// The cells that an insert has. The database computes a generated key itself.
    inserted: Vec<usize>,
    /// The cells that an update assigns.
    assigned: Vec<usize>,
    /// The other cells outside the key, whose columns are `GENERATED ALWAYS AS IDENTITY`.
    identities: Vec<usize>,
    /// The cells that may not fit their column.
    checked: Vec<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    Column,
    Computed,
    /// The field is null and has no schema, so it needs no column yet.
    Missing,
}

/// `TRUNCATE` would end a transaction of MySQL.
pub(super) fn delete_all(quoted_table: &str) -> String {
    format!("DELETE FROM {quoted_table}")
}

impl Plan {
    pub(super) fn new(table: Rc<Table>, change: &Change<'_>, dialect: Dialect) -> Result<Self, String> {
        let mut origins: Vec<(usize, usize)> = Vec::new();
        let (mut fields, mut quoted_columns, mut used) = (Vec::new(), Vec::new(), BTreeSet::new());
        for (nth, field) in change.fields.iter().enumerate() {
            let index = find_column(&table.columns, field.column_name());
            let target = match index.map(|index| (index, &table.columns[index])) {
                None => Target::Missing,
                Some((_, column)) if column.generation == Generation::Computed && nth >= change.key_length => {
                    Target::Computed
                }
                Some((index, column)) if used.insert(index) => {
                    quoted_columns.push(dialect.quote(&column.name));
                    origins.push((nth, index));
                    Target::Column
                }
                Some((index, column)) => {
                    let first = origins.iter().find(|(_, other)| *other == index).map_or(nth, |(first, _)| *first);
                    return Err(format!(
                        "the fields {:?} and {:?} both belong to the column {:?}: give each a column of exactly its \
                         name, or rename or drop one with ReplaceField",
                        change.fields[first].name, field.name, column.name
                    ));
                }
            };
            fields.push((field.name.to_string(), target));
        }
        let Change { operation, key_length, .. } = *change;
        if quoted_columns.is_empty() && operation != Operation::Truncate {
            return Err("the record has no fields to write".to_owned());
        }
        let cells = |first: usize, is_selected: &dyn Fn(&Column) -> bool| -> Vec<usize> {
            (first..origins.len()).filter(|cell| is_selected(&table.columns[origins[*cell].1])).collect()
        };
        // An integer is never rounded, and only a change event can widen its column.
        let may_act = |column: &Column| change.is_event() || !matches!(column.kind, ColumnType::Integer(_));
        let needs_check = |column: &Column| may_act(column) && fit::is_limited(column);
        Ok(Self {
            inserted: cells(0, &|column| column.generation != Generation::Computed),
            assigned: cells(key_length, &|column| column.generation != Generation::Identity),
            identities: cells(key_length, &|column| column.generation == Generation::Identity),
            checked: cells(0, &|column| operation != Operation::Delete && needs_check(column)),
            quoted_table: dialect.quote_table(&table.name),
            is_event: change.is_event(),
            table,
            operation,
            key_length,
            dialect,
            fields,
            quoted_columns,
            origins,
        })
    }

    /// Returns whether the plan also applies to another change of its table.
    pub(super) fn fits(&self, change: &Change<'_>) -> bool {
        let mut pairs = self.fields.iter().zip(&change.fields);
        (self.operation, self.key_length, self.is_event, self.fields.len())
            == (change.operation, change.key_length, change.is_event(), change.fields.len())
            && pairs
                .all(|((name, target), field)| *name == field.name && (*target != Target::Missing || !field.is_typed()))
    }

    pub(super) fn cells<'a>(&self, change: &Change<'a>, converter: &Converter<'_>) -> Result<Vec<Cell<'a>>, String> {
        let mut cells = Vec::with_capacity(self.quoted_columns.len());
        for (field, column) in &self.origins {
            cells.push(converter.field(&change.fields[*field], &self.table.columns[*column].kind)?);
        }
        Ok(cells)
    }

    /// Returns the cells that do not fit, each as the index of its field and its column.
    pub(super) fn misfits(&self, row: &[Cell<'_>]) -> impl Iterator<Item = (Misfit, usize, &Column)> {
        self.checked.iter().filter_map(move |&cell| {
            let column = self.column(cell);
            Some((fit::misfit(row[cell].as_str()?, column, self.dialect)?, self.origins[cell].0, column))
        })
    }

    fn column(&self, cell: usize) -> &Column {
        &self.table.columns[self.origins[cell].1]
    }

    fn columns(&self) -> impl Iterator<Item = &Column> {
        (0..self.origins.len()).map(|cell| self.column(cell))
    }

    fn names<'p>(&'p self, cells: &'p [usize]) -> impl Iterator<Item = &'p str> {
        cells.iter().map(|cell| self.quoted_columns[*cell].as_str())
    }

    /// Returns whether the table requires a value that the rows lack, so that they cannot be inserted.
    pub(super) fn lacks_required_column(&self) -> bool {
        let mut required = self.table.columns.iter().filter(|it| it.is_not_null && it.generation == Generation::None);
        required.any(|required| self.columns().all(|column| column.name != required.name))
    }

    /// Returns whether the database's own upsert finds rows only by the key. MySQL's uses every unique index.
    pub(super) fn has_native_upsert(&self) -> bool {
        let key: BTreeSet<_> = self.columns().take(self.key_length).map(|column| &column.name).collect();
        let is_key = |index: &Vec<String>| index.iter().collect::<BTreeSet<_>>() == key;
        let indexes = &self.table.unique_keys;
        indexes.iter().any(is_key)
            && (!self.dialect.is_mysql() || indexes.iter().all(is_key))
            && !self.lacks_required_column()
    }

    /// Returns a `COPY` statement, if that is equivalent to `INSERT`.
    pub(super) fn copy(&self) -> Option<String> {
        (self.table.supports_copy && self.inserted.len() == self.origins.len())
            .then(|| format!("COPY {} ({}) FROM STDIN", self.quoted_table, self.quoted_columns.join(", ")))
    }

    pub(super) fn insert<'a>(&self, rows: &[Cells<'a>]) -> Statement<'a> {
        // A replica keeps the ids of its source, also in a column that is GENERATED ALWAYS AS IDENTITY.
        let overrides = self.columns().any(|column| column.generation == Generation::Identity);
        let overriding = if overrides { " OVERRIDING SYSTEM VALUE" } else { "" };
        let names = self.names(&self.inserted).collect::<Vec<_>>().join(", ");
        let start = format!("INSERT INTO {} ({names}){overriding} VALUES (", self.quoted_table);
        let mut statement = Statement::new(self.dialect, start);
        statement.join("), (", rows, |statement, row| {
            statement.join(", ", self.inserted.iter().map(|cell| &row[*cell]), Statement::bind)
        });
        statement.push(")");
        statement
    }

    pub(super) fn upsert<'a>(&self, rows: &[Cells<'a>]) -> Statement<'a> {
        let key = self.quoted_columns[..self.key_length].join(", ");
        let mut statement = self.insert(rows);
        if self.dialect.is_mysql() {
            let names = self.names(if self.assigned.is_empty() { &self.inserted } else { &self.assigned });
            statement.push(" ON DUPLICATE KEY UPDATE ");
            statement.join(", ", names, |statement, name| statement.push(&format!("{name} = VALUES({name})")));
        } else if self.assigned.is_empty() {
            statement.push(&format!(" ON CONFLICT ({key}) DO NOTHING"));
        } else {
            statement.push(&format!(" ON CONFLICT ({key}) DO UPDATE SET "));
            let names = self.names(&self.assigned);
            statement.join(", ", names, |statement, name| statement.push(&format!("{name} = EXCLUDED.{name}")));
        }
        statement
    }

    /// Returns `None` if there is nothing to assign.
    pub(super) fn update<'a>(&self, row: Cells<'a>) -> Option<Statement<'a>> {
        (!self.assigned.is_empty()).then(|| self.assign(&self.assigned, row))
    }

    fn assign<'a>(&self, cells: &[usize], row: Cells<'a>) -> Statement<'a> {
        let mut statement = Statement::new(self.dialect, format!("UPDATE {} SET ", self.quoted_table));
        statement.join(", ", cells, |statement, &cell| {
            statement.push(&self.quoted_columns[cell]).push(" = ").bind(&row[cell])
        });
        self.match_key(statement.push(" WHERE "), row);
        statement
    }

    pub(super) fn select<'a>(&self, row: Cells<'a>) -> Statement<'a> {
        let mut statement = Statement::new(self.dialect, format!("SELECT 1 FROM {} WHERE ", self.quoted_table));
        self.match_key(&mut statement, row);
        statement
    }

    /// Returns whether the rows have values that no update may assign.
    pub(super) fn has_identities(&self) -> bool {
        !self.identities.is_empty()
    }

    /// Selects the stored rows whose identity columns differ from those of the given ones.
    pub(super) fn select_other_identities<'a>(&self, rows: &[Cells<'a>]) -> Statement<'a> {
        let mut statement = Statement::new(self.dialect, format!("SELECT 1 FROM {} WHERE ", self.quoted_table));
        statement.join(" OR ", rows, |statement, row| {
            self.match_key(statement, row).push(" AND (").join(" OR ", &self.identities, |statement, &cell| {
                statement.push(&self.quoted_columns[cell]).push(" <> ").bind(&row[cell])
            });
            statement.push(")")
        });
        statement
    }

    pub(super) fn update_identities<'a>(&self, row: Cells<'a>) -> Statement<'a> {
        self.assign(&self.identities, row)
    }

    /// Makes the identity columns outside the key `ALWAYS` or `BY DEFAULT`.
    pub(super) fn alter_identities(&self, generated: &str) -> String {
        let changes = self.names(&self.identities).map(|name| format!("ALTER {name} SET GENERATED {generated}"));
        // A table with pending checks cannot be altered.
        format!(
            "SET CONSTRAINTS ALL IMMEDIATE; ALTER TABLE {} {}",
            self.quoted_table,
            changes.collect::<Vec<_>>().join(", ")
        )
    }

    pub(super) fn delete<'a>(&self, rows: &[Cells<'a>]) -> Statement<'a> {
        let mut statement = Statement::new(self.dialect, delete_all(&self.quoted_table));
        statement.push(" WHERE ").join(" OR ", rows, |statement, row| self.match_key(statement, row));
        statement
    }

    fn match_key<'s, 'a>(&self, statement: &'s mut Statement<'a>, row: Cells<'a>) -> &'s mut Statement<'a> {
        statement.join(" AND ", 0..self.key_length, |statement, cell| {
            let cast = self.column(cell).compared_as.as_ref().map(|name| format!("::{name}")).unwrap_or_default();
            statement.push(&self.quoted_columns[cell]).push(&cast).push(" = ").bind(&row[cell]).push(&cast)
        })
    }
}
