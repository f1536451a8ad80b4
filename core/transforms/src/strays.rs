//! Rejects the settings that no transform reads, if they were probably meant to keep data out.
//!
//! Other unknown settings only get a warning. With these, a typo would let the data through.

use std::collections::BTreeSet;

use tidelog_config::Reader;
use tidelog_spi::definition::nearest;

use crate::classes::{NEGATE, PREDICATE, TYPE};

/// The transforms that exist to remove or to mask data.
const HIDING: [&str; 4] = ["DropHeaders", "Filter", "MaskField", "ReplaceField"];
const FIELD_LISTS: [&str; 4] = ["blacklist", "exclude", "include", "whitelist"];

fn is_hiding(class: &str) -> bool {
    class.rsplit('.').next().and_then(|name| name.split('$').next()).is_some_and(|name| HIDING.contains(&name.trim()))
}

/// Checks all keys of transforms and predicates that are not in `recognized`.
pub(crate) fn check(settings: &Reader<'_>, recognized: &[String]) {
    let known: BTreeSet<&str> = recognized.iter().map(String::as_str).collect();
    let is_stray = |(key, value): &(&str, &str)| {
        (key.starts_with("transform") || key.starts_with("predicate")) && !known.contains(key) && !value.is_empty()
    };
    for (key, value) in settings.iter().filter(is_stray).take_while(|_| !settings.is_full()) {
        let Some((_, last)) = key.rsplit_once('.') else { continue };
        // The prefix of the listed transform or predicate that the key belongs to. An alias may contain dots.
        let mut prefixes = key.rmatch_indices('.').map(|(at, _)| &key[..=at]);
        let owner = prefixes.find(|prefix| known.contains(&*format!("{prefix}{TYPE}")));
        let Some(prefix) = owner else {
            if (last == TYPE && is_hiding(value)) || FIELD_LISTS.contains(&last) {
                let hint = "list its alias in transforms, or remove its settings";
                settings.fail(key, format!("{key} belongs to no listed transform, so it would hide nothing: {hint}"));
            }
            continue;
        };
        let class = format!("{prefix}{TYPE}");
        let is_critical = prefix.starts_with("predicates.")
            || settings.get(&class).is_some_and(is_hiding)
            || FIELD_LISTS.contains(&last)
            || nearest(last, &[PREDICATE, NEGATE]).is_some();
        // Nested fields need no setting here.
        if is_critical && settings.is_valid(&[&class]) && !key.ends_with(".field.syntax.version") {
            let own: Vec<&str> = known.range(prefix..).map_while(|known| known.strip_prefix(prefix)).collect();
            let hint = match nearest(&key[prefix.len()..], &own) {
                Some(name) => format!("did you mean {prefix}{name}?"),
                None => format!("its class has only {}", own.join(", ")),
            };
            settings.fail(key, format!("{key} is unknown, and ignoring it could let data through: {hint}"));
        }
    }
}
