//! Selects topics, groups and topic configs with lists of patterns.

use std::sync::OnceLock;

use tidelog_config::{ConfigError, Reader};
use tidelog_pattern::Pattern;

/// Selects names with an include list and an exclude list.
pub(crate) struct Filter {
    /// Each pattern with its key, and with whether a name must match it or must not.
    rules: Vec<(String, Pattern, bool)>,
    failure: OnceLock<String>,
}

impl Filter {
    /// Reads `KEY.exclude`, and `KEY` itself if the filter `has_include`.
    pub(super) fn read(settings: &Reader<'_>, key: &str, has_include: bool) -> Self {
        let (current, former) = (format!("{key}.exclude"), format!("{key}.blacklist"));
        let exclude = if !settings.is_set(&current) && settings.is_set(&former) { former } else { current };
        let keys = has_include.then(|| (key.to_owned(), true)).into_iter().chain([(exclude, false)]);
        let rules = keys.filter_map(|(key, wanted)| pattern(settings, &key).map(|pattern| (key, pattern, wanted)));
        Self { rules: rules.collect(), failure: OnceLock::new() }
    }

    /// Returns whether a name is selected. If that cannot be decided, it is not, and [`Self::failure`] has the reason.
    pub(crate) fn accepts(&self, name: &str) -> bool {
        self.rules.iter().all(|(key, pattern, wanted)| {
            let matches = pattern.is_full_match(name);
            matches.inspect_err(|error| _ = self.failure.set(format!("{key}: {error}"))) == Ok(*wanted)
        })
    }

    /// Returns the error of the first match that exceeded the backtracking limit.
    pub(super) fn failure(&self) -> Option<&String> {
        self.failure.get()
    }
}

/// An empty list matches no name, and does not select the default.
fn pattern(settings: &Reader<'_>, key: &str) -> Option<Pattern> {
    let list = settings.exact(key).or(settings.default(key)).unwrap_or_default();
    // The comma of a repetition such as `{1,3}` does not separate items.
    let mut in_braces = false;
    let items = list.split(|letter| {
        in_braces = letter == '{' || (in_braces && letter != '}');
        letter == ',' && !in_braces
    });
    let pattern = Pattern::new(&items.map(str::trim).collect::<Vec<_>>().join("|"));
    settings.ok(pattern.map_err(|why| ConfigError::of_value(key, list, &why.to_string())))
}
