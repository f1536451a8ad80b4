//! Compiles the patterns of a schema. As in Confluent's validators, they have Java's syntax. What Java does not accept
//! is read as ECMA 262, which the specification names.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jsonschema::error::ValidationErrorKind;
use jsonschema::{PatternCache, PatternOptions, PatternSyntax, Retrieve, ValidationError, ValidationOptions};
use serde_json::json;
use tidelog_pattern::{Mode, translate};

use super::metered::Metered;
use super::model::{Graph, Shape};
use crate::error::{SchemaError, excerpt, invalid};

/// The memory of all compiled patterns of a schema, and of one.
const PATTERNS_BYTES_MAX: usize = 64 * 1024 * 1024;
const PATTERN_BYTES_MAX: usize = 10 * 1024 * 1024;
/// The number of different patterns, and their total length.
const PATTERNS_MAX: usize = 4_096;
const TEXT_BYTES_MAX: usize = 256 * 1024;
/// Translating from ECMA 262 can take quadratic time.
const ECMA_BYTES_MAX: usize = 4 * 1024;
const BACKTRACKS_MAX: usize = 100_000;

#[derive(Debug)]
pub(super) struct Patterns {
    /// Each pattern in the syntax of the engine.
    translated: BTreeMap<String, String>,
    cache: PatternCache,
    bytes_each: usize,
}

impl Patterns {
    pub(super) fn compile(graph: &Graph) -> Result<Self, SchemaError> {
        let mut all = BTreeSet::new();
        for node in &graph.0 {
            match &node.shape {
                Shape::String(_, pattern) => all.extend(pattern),
                Shape::Object(object) => all.extend(object.patterns.keys()),
                _ => {}
            }
        }
        if all.len() > PATTERNS_MAX || all.iter().map(|it| it.len()).sum::<usize>() > TEXT_BYTES_MAX {
            let limits = format!("{PATTERNS_MAX} different patterns, with {TEXT_BYTES_MAX} bytes in total");
            return Err(invalid(format!("a schema may have at most {limits}")));
        }
        let bytes_each = (PATTERNS_BYTES_MAX / all.len().max(1)).min(PATTERN_BYTES_MAX);
        let mut patterns = Self { translated: BTreeMap::new(), cache: PatternCache::new(), bytes_each };
        all.into_iter().try_for_each(|pattern| patterns.get(pattern).map(drop))?;
        Ok(patterns)
    }

    /// Returns the options for a validator that has the results of [`Self::get`] as its patterns.
    pub(super) fn options(&self) -> ValidationOptions<'static, Arc<dyn Retrieve>, Metered> {
        let engine = PatternOptions::fancy_regex().syntax(PatternSyntax::Engine).backtrack_limit(BACKTRACKS_MAX);
        let engine = engine.size_limit(self.bytes_each).dfa_size_limit(self.bytes_each);
        jsonschema::options_for::<Metered>().with_pattern_options(engine).with_pattern_cache(self.cache.clone())
    }

    /// Returns a pattern in the syntax of the engine.
    pub(super) fn get(&mut self, pattern: &str) -> Result<String, SchemaError> {
        if let Some(known) = self.translated.get(pattern) {
            return Ok(known.clone());
        }
        let compiles = |text: &String| {
            self.options()
                .should_validate_formats(false)
                .build(&json!({ "patternProperties": { text: false } }))
                .is_ok()
        };
        let usable =
            |text: String| if compiles(&text) { Some(text) } else { Some(count_repeats(&text)).filter(compiles) };
        let ecma = || (pattern.len() <= ECMA_BYTES_MAX).then(|| jsonschema_regex::to_rust_regex(pattern).ok())?;
        let Some(found) = usable(translate(pattern, Mode::Ascii)).or_else(|| usable(ecma()?.into_owned())) else {
            return Err(invalid(format!(
                "the pattern {} is not a regular expression, or is too large",
                excerpt(pattern)
            )));
        };
        self.translated.insert(pattern.to_owned(), found.clone());
        Ok(found)
    }

    /// Describes an error with the pattern as it was written.
    pub(super) fn describe(&self, error: &ValidationError<'_>) -> String {
        if let ValidationErrorKind::Pattern { pattern } = error.kind()
            && let Some((written, _)) = self.translated.iter().find(|(_, known)| *known == pattern)
        {
            return excerpt(format_args!("{} does not match \"{written}\"", error.instance()));
        }
        excerpt(error)
    }
}

/// Makes the engine count the repeats of a class, as in `\p{L}{1,255}`, instead of compiling a copy for each. It does
/// so for a group with a look-ahead.
fn count_repeats(pattern: &str) -> String {
    let mut out = String::new();
    let mut start = 0;
    let mut depth = 0_usize;
    let mut rest = pattern;
    while let Some(first) = rest.chars().next() {
        let length = match (first, rest[first.len_utf8()..].chars().next()) {
            ('\\', Some('p' | 'P' | 'x' | 'u')) if rest[2..].starts_with('{') => {
                rest.find('}').map_or(rest.len(), |at| at + 1)
            }
            ('\\', Some(second)) => 1 + second.len_utf8(),
            _ => first.len_utf8(),
        };
        let (token, after) = rest.split_at(length);
        if depth == 0 {
            start = out.len();
        }
        depth = (depth + usize::from(token == "[")).saturating_sub(usize::from(token == "]"));
        out.push_str(token);
        let is_class = matches!(token, "]" | ".") || token.starts_with(r"\p{") || token.starts_with(r"\P{");
        if depth == 0 && is_class && after.starts_with('{') {
            out.insert_str(start, r"(?:(?!\z)");
            out.push(')');
        }
        rest = after;
    }
    out
}
