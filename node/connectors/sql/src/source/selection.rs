//! Selects tables, and the columns by which to follow each, by names and patterns.

use tidelog_connectors_common::near_miss::is_near;
use tidelog_connectors_common::settings::{ConfigError, Reader};
use tidelog_pattern::{Mode, Pattern, TooExpensive};
use tidelog_sdk::Task;

use crate::database::{Dialect, TableKind, TableName};
use crate::settings::strings;

/// The names by which a config can refer to a table, starting with the longest.
pub(super) struct Names(pub(super) Vec<String>);

impl Names {
    pub(super) fn new(catalog: Option<&str>, table: &TableName) -> Self {
        let full = catalog.map(|catalog| format!("{catalog}.{table}"));
        Self(full.into_iter().chain([table.to_string(), table.name.clone()]).collect())
    }

    /// Returns the first of `rules` whose pattern matches one of the names.
    fn find<'a, T>(&self, rules: &'a [(T, Pattern)]) -> Result<Option<&'a T>, TooExpensive> {
        for (found, pattern) in rules {
            for name in &self.0 {
                if pattern.is_full_match(name)? {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }
}

/// Returns whether a task reads this table or query. A hash of the name decides, so that new tables move no others.
pub(super) fn is_assigned(name: &str, task: Task) -> bool {
    name.bytes().fold(0u32, |hash, byte| hash.wrapping_mul(131).wrapping_add(byte.into())) % task.count.max(1)
        == task.index
}

fn pattern(config: &Reader<'_>, key: &str, text: &str) -> Option<Pattern> {
    let pattern = Pattern::with_mode(text, Mode::Ascii);
    config.ok_at(key, pattern.map_err(|error| format!("invalid pattern {text:?}: it {error}")))
}

fn items<'a>(config: &Reader<'a>, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    tidelog_pattern::split(config.get(key).unwrap_or_default(), Mode::Ascii)
}

fn patterns(config: &Reader<'_>, names_key: &str, patterns_key: &str) -> Vec<(String, Pattern)> {
    let literal = |name: &str| [name, &name.replace(['"', '`'], "")].map(tidelog_pattern::escape).join("|");
    let names = config.list(names_key).into_iter().map(|name| (name, pattern(config, names_key, &literal(name))));
    let all = names.chain(items(config, patterns_key).map(|text| (text, pattern(config, patterns_key, text))));
    all.filter_map(|(text, pattern)| Some((text.to_owned(), pattern?))).collect()
}

pub(super) struct Selection {
    included: Vec<(String, Pattern)>,
    excluded: Vec<(String, Pattern)>,
    kinds: Vec<TableKind>,
    schema_pattern: Option<String>,
    catalog_pattern: Option<String>,
}

impl Selection {
    pub(super) fn read(config: &Reader<'_>) -> Self {
        let kind = |name: &str| match name.to_uppercase().as_str() {
            "TABLE" => Ok(TableKind::Table),
            "VIEW" => Ok(TableKind::View),
            "PARTITIONED TABLE" => Ok(TableKind::Partitioned),
            "MATERIALIZED VIEW" => Ok(TableKind::MaterializedView),
            "FOREIGN TABLE" => Ok(TableKind::Foreign),
            _ => {
                let known = "TABLE, VIEW, PARTITIONED TABLE, MATERIALIZED VIEW or FOREIGN TABLE";
                Err(ConfigError::new("table.types", format!("{name:?} is not supported: use {known}")))
            }
        };
        Self {
            included: patterns(config, "table.whitelist", "table.include.list"),
            excluded: patterns(config, "table.blacklist", "table.exclude.list"),
            kinds: config.list("table.types").into_iter().filter_map(|name| config.ok(kind(name))).collect(),
            schema_pattern: config.get("schema.pattern").map(str::to_owned),
            catalog_pattern: config.get("catalog.pattern").map(str::to_owned),
        }
    }

    pub(super) fn has_lists(&self) -> bool {
        !self.included.is_empty() || !self.excluded.is_empty()
    }

    /// JDBC calls the databases of MySQL catalogs.
    pub(super) fn schema_pattern(&self, dialect: Dialect) -> Option<&str> {
        self.catalog_pattern.as_deref().filter(|_| dialect.is_mysql()).or(self.schema_pattern.as_deref())
    }

    pub(super) fn includes(&self, names: &Names, kind: TableKind) -> Result<bool, TooExpensive> {
        Ok(self.kinds.contains(&kind)
            && (self.included.is_empty() || names.find(&self.included)?.is_some())
            && names.find(&self.excluded)?.is_none())
    }

    /// Returns an exclusion that matches no table, and the similar name of a selected one.
    pub(super) fn near_miss<'a>(
        &'a self,
        selected: &'a [Names],
        skipped: &[Names],
    ) -> Option<(&'a String, &'a String)> {
        let mut unmatched = self.excluded.iter().filter(|rule| matches_none(rule, skipped));
        unmatched.find_map(|(text, _)| {
            let name = selected.iter().flat_map(|names| &names.0).find(|name| is_near(text, name))?;
            Some((text, name))
        })
    }

    /// Returns the included names and patterns that match no selected table, and the excluded ones that match no table.
    pub(super) fn unmatched(&self, selected: &[Names], skipped: &[Names]) -> Vec<&str> {
        let included = self.included.iter().filter(|rule| matches_none(rule, selected));
        let excluded = self.excluded.iter().filter(|rule| matches_none(rule, skipped));
        included.chain(excluded).map(|(text, _)| text.as_str()).collect()
    }
}

fn matches_none(rule: &(String, Pattern), tables: &[Names]) -> bool {
    tables.iter().all(|names| names.find(std::slice::from_ref(rule)) == Ok(None))
}

/// The columns for the tables that match each pattern, and for all others.
pub(super) struct ColumnRules {
    rules: Vec<(Vec<String>, Pattern)>,
    default: Vec<String>,
}

impl ColumnRules {
    pub(super) fn read(config: &Reader<'_>, default_key: &str, rules_key: &str) -> Self {
        let rule = |entry: &str| {
            let parts = entry.rsplit_once(':').ok_or_else(|| format!("{entry:?} is not PATTERN:COLUMN"));
            let (tables, columns) = config.ok_at(rules_key, parts)?;
            let columns = columns.trim_matches(['[', ']', ' ']).split('|').map(|name| name.trim().to_owned());
            Some((columns.collect(), pattern(config, rules_key, tables.trim())?))
        };
        let rules = items(config, rules_key).filter_map(rule).collect();
        Self { rules, default: strings(config, default_key) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rules.is_empty() && self.default.is_empty()
    }

    pub(super) fn columns(&self, names: &Names) -> Result<&[String], TooExpensive> {
        Ok(names.find(&self.rules)?.unwrap_or(&self.default))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn includes(list: &str, name: &str) -> Result<bool, TooExpensive> {
        let config = Reader::new([("table.include.list", list), ("table.types", "TABLE")]);
        config.finish(Selection::read(&config)).unwrap().includes(&Names(vec![name.to_owned()]), TableKind::Table)
    }

    #[test]
    fn table_patterns_have_javas_syntax_with_ascii_classes_and_exact_case() {
        let list = r"t\w, x{1,2}, (?!tmp)\p{Lower}+_y";
        let included = ["t1", "xx", "a_y"].map(|name| includes(list, name));
        let excluded = ["té", "T1", "t12", "tmp_y"].map(|name| includes(list, name));
        assert_eq!((included.to_vec(), excluded.to_vec()), (vec![Ok(true); 3], vec![Ok(false); 4]));
        assert!(includes(r"(a|aa)+\1(?=b)c", &"a".repeat(60)).is_err());
    }
}
