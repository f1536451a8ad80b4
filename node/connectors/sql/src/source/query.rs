//! Reads as much of the user's query as is needed to find a qualified column, such as `e.id`, in its result.
//!
//! The databases cannot do that: the result of Postgres or SQLite does not name the alias that a column comes from.

use crate::database::Dialect;

#[derive(PartialEq)]
enum Token {
    /// A keyword, a number or a name without quotes, in lower case.
    Word(String),
    /// A name in quotes, in lower case.
    Quoted(String),
    Symbol(char),
}

impl Token {
    fn name(&self) -> Option<&str> {
        match self {
            Self::Word(name) | Self::Quoted(name) => Some(name),
            Self::Symbol(_) => None,
        }
    }

    fn is(&self, keyword: &str) -> bool {
        matches!(self, Self::Word(word) if word == keyword)
    }
}

/// The tokens of a query, each with the number of brackets around it. Comments are left out.
pub(super) struct Query(Vec<(usize, Token)>);

impl Query {
    pub(super) fn new(sql: &str, dialect: Dialect) -> Self {
        let sql = sql.to_lowercase();
        let is_word = |it: char| it.is_alphanumeric() || matches!(it, '_' | '$');
        let mut rest = sql.trim_start();
        let mut depth = 0_usize;
        let mut tokens = Vec::new();
        while let Some(first) = rest.chars().next() {
            let after = &rest[first.len_utf8()..];
            let until = |end| after.split_once(end).unwrap_or((after, ""));
            let (token, next) = match first {
                '-' if after.starts_with('-') => (None, until("\n").1),
                '#' if dialect.is_mysql() => (None, until("\n").1),
                '/' if after.starts_with('*') => (None, until("*/").1),
                '\'' => (Some(Token::Symbol(first)), until("'").1),
                '"' | '`' => {
                    let (name, next) = until(&rest[..1]);
                    (Some(Token::Quoted(name.to_owned())), next)
                }
                _ if is_word(first) => {
                    let (word, next) = rest.split_at(rest.find(|it| !is_word(it)).unwrap_or(rest.len()));
                    (Some(Token::Word(word.to_owned())), next)
                }
                _ => (Some(Token::Symbol(first)), after),
            };
            depth = depth.saturating_sub(usize::from(first == ')'));
            tokens.extend(token.map(|token| (depth, token)));
            depth += usize::from(first == '(');
            rest = next.trim_start();
        }
        Self(tokens)
    }

    fn tokens(&self, depth: usize) -> Vec<&Token> {
        self.0.iter().filter(|(own, _)| *own == depth).map(|(_, token)| token).collect()
    }

    /// Returns whether the outermost query limits the number of its rows.
    pub(super) fn has_limit(&self) -> bool {
        let is_clause =
            |pair: &[&Token]| (pair[1].is("limit") || pair[1].is("fetch")) && *pair[0] != Token::Symbol('.');
        self.tokens(0).windows(2).any(is_clause)
    }

    /// Returns the names, in lower case, under which the query may return the column of a table or an alias. It looks
    /// at the outermost select lists whose queries mention that table.
    pub(super) fn result_names(&self, table: &str, column: &str) -> Vec<String> {
        let table = table.to_lowercase();
        let column = column.to_lowercase();
        let mentions = self.0.iter().filter(|(_, token)| token.name() == Some(&table));
        let tokens = self.tokens(mentions.map(|(depth, _)| *depth).min().unwrap_or(0));
        let mut names = Vec::new();
        for select in tokens.split(|token| token.is("select")).skip(1) {
            let end = select.windows(2).position(|pair| pair[1].is("from") && !pair[0].is("distinct"));
            let list = match &select[..end.map_or(select.len(), |last| last + 1)] {
                [distinct, on, _, _, list @ ..] if distinct.is("distinct") && on.is("on") => list,
                [modifier, list @ ..] if modifier.is("distinct") || modifier.is("all") => list,
                list => list,
            };
            let items = list.split(|token| **token == Token::Symbol(','));
            names.extend(items.filter_map(|item| result_name(item, &table, &column)).map(str::to_owned));
        }
        names
    }
}

/// Returns the name that an item of a select list gives to the column, if it selects that column unchanged.
fn result_name<'a>(mut item: &[&'a Token], table: &str, column: &'a str) -> Option<&'a str> {
    let mut qualifier = None;
    while let [name, Token::Symbol('.'), rest @ ..] = item {
        qualifier = name.name();
        item = rest;
    }
    match item {
        _ if qualifier.is_some_and(|qualifier| qualifier != table) => None,
        [Token::Symbol('*')] => Some(column),
        [name, ..] if name.name() != Some(column) => None,
        [_] => Some(column),
        [_, alias] => alias.name(),
        [_, keyword, alias] if keyword.is("as") => alias.name(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn qualified_column_is_found_under_its_name_in_the_result() {
        for (sql, expected) in [
            ("SELECT e.id AS event_id, p.id FROM events e JOIN parcels p", Some("event_id")),
            ("select distinct `E`.`id` `a b` from events e", Some("a b")),
            ("SELECT DISTINCT ON (p.a, e.id) shop.e.id n FROM shop.e, p", Some("n")),
            ("SELECT a IS DISTINCT FROM b, /* e.id x, */ ', e.id y,', -- e.id z,\n e.* FROM e", Some("id")),
            ("SELECT * FROM (SELECT e.id AS n, p.id FROM events e, p) x", Some("n")),
            ("SELECT * FROM (SELECT p.id FROM p) e", Some("id")),
            ("SELECT id FROM events", Some("id")),
            ("SELECT p.*, coalesce(1, e.id, 2) FROM e, p ORDER BY 1, e.id, 2", None),
            ("SELECT e.id + 1 AS id FROM e WHERE a IN (SELECT e.id FROM e)", None),
            ("))'\"é", None),
        ] {
            let names = Query::new(sql, Dialect::Postgres).result_names("e", "ID");
            assert_eq!(names, Vec::from_iter(expected), "{sql}");
        }
    }

    #[test]
    fn only_the_outermost_limit_counts() {
        let has_limit = |sql| Query::new(sql, Dialect::MySql).has_limit();
        assert!(has_limit("SELECT * FROM t LIMIT 5"));
        assert!(!has_limit("SELECT t.limit, `limit`, (SELECT 1 LIMIT 1) FROM t # LIMIT 5"));
    }
}
