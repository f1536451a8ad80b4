//! Keeps the tips of a usage error from proposing a destructive command to a user who meant something else.

use clap::error::{ContextKind, ContextValue};
use tidelog_spi::definition::nearest;

/// The starts of the names that destroy something, or that turn off a check.
const DESTRUCTIVE: [&str; 13] = [
    "--accept-data-loss",
    "--execute",
    "--force",
    "--permanent",
    "abort",
    "decommission",
    "delete",
    "discard",
    "recover",
    "remove",
    "rm",
    "trim",
    "uninstall",
];

/// Keeps such a name only if the user has evidently mistyped or shortened it.
pub(super) fn without_destructive(mut error: clap::Error) -> clap::Error {
    for (typed, suggested) in [
        (ContextKind::InvalidSubcommand, ContextKind::SuggestedSubcommand),
        (ContextKind::InvalidArg, ContextKind::SuggestedArg),
    ] {
        let Some(typed) = error.get(typed).map(ToString::to_string) else { continue };
        let is_safe = |name: &str| {
            // Any short word is near to a name as short as `rm`.
            let is_typo = name.trim_start_matches('-').len() > 4 && nearest(&typed, &[name]).is_some();
            is_typo || name.starts_with(&typed) || !DESTRUCTIVE.iter().any(|start| name.starts_with(start))
        };
        match error.remove(suggested) {
            Some(ContextValue::String(name)) if is_safe(&name) => {
                error.insert(suggested, ContextValue::String(name));
            }
            Some(ContextValue::Strings(mut names)) if names.iter().any(|name| is_safe(name)) => {
                names.retain(|name| is_safe(name));
                error.insert(suggested, ContextValue::Strings(names));
            }
            _ => {}
        }
    }
    error
}
