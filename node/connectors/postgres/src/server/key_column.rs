//! Writes the two sides of a comparison between a column of a key and the text of a value.
//!
//! PostgreSQL cannot compare a plain literal with a composite type, a domain over an enum, or a type such as
//! `regclass`. A `CASE` gives both sides the column's underlying type without naming it. The planner removes the
//! `CASE`, so the comparison still uses the key's index.

use tidelog_postgres_client::{quote_identifier, quote_literal};

use crate::events::Definition;

/// Returns the statement after which the transaction's comparisons use the operators of a table's unique indexes, which
/// an extension may have in another schema.
pub(super) fn use_key_operators(table: u32) -> String {
    format!(
        "SELECT set_config('search_path', concat_ws(',', nullif(current_setting('search_path'), ''),
            string_agg(DISTINCT opcnamespace::regnamespace::text, ',')), true)
        FROM pg_index JOIN pg_opclass o ON o.oid = ANY(indclass)
        WHERE indrelid = {table} AND indisunique AND opcnamespace <> 'pg_catalog'::regnamespace"
    )
}

/// Returns the condition that compares the columns of a key with the texts of values.
pub(super) fn compare_key(table: &Definition, key: &[String], operator: &str, texts: &[String]) -> String {
    let columns: Vec<KeyColumn> = key.iter().map(|name| KeyColumn::new(table, name)).collect();
    let operands: Vec<String> = columns.iter().map(KeyColumn::operand).collect();
    let values: Vec<String> = columns.iter().zip(texts).map(|(column, text)| column.value(text)).collect();
    format!("({}) {operator} ({})", operands.join(", "), values.join(", "))
}

pub(super) struct KeyColumn {
    /// The quoted name.
    name: String,
    needs_case: bool,
}

impl KeyColumn {
    pub(super) fn new(table: &Definition, name: &str) -> Self {
        let base = table.columns.iter().find(|column| column.name == name).map(|column| &column.sql_type.base);
        let needs_case = base.is_none_or(|base| base.is_empty() || base.starts_with("reg"));
        Self { name: quote_identifier(name), needs_case }
    }

    pub(super) fn renamed(self, name: &str) -> Self {
        Self { name: quote_identifier(name), ..self }
    }

    pub(super) fn operand(&self) -> String {
        if self.needs_case { format!("CASE WHEN true THEN {} END", self.name) } else { self.name.clone() }
    }

    pub(super) fn value(&self, text: &str) -> String {
        let literal = quote_literal(text);
        if self.needs_case { format!("CASE WHEN true THEN {literal} ELSE {} END", self.name) } else { literal }
    }
}
