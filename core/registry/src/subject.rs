//! The names of subjects. `:.staging:orders` is the subject `orders` in the context `.staging`, and each context has
//! ids of its own.
//!
//! A *scope* is what a config or a mode applies to: a subject, `:.staging:` for a context, the empty name for the
//! default context, or [`GLOBAL_SCOPE`].

pub(crate) const DEFAULT_CONTEXT: &str = ".";
/// The scope of all contexts.
pub(crate) const GLOBAL_SCOPE: &str = ":.__GLOBAL:";
/// Stands for any context in a prefix.
pub(crate) const ANY_CONTEXT: &str = ":*:";

/// Returns the context and the rest of a name.
pub(crate) fn split(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT_CONTEXT, subject),
    }
}

pub(crate) fn context_of(subject: &str) -> &str {
    split(subject).0
}

pub(crate) fn join(context: &str, name: &str) -> String {
    if context == DEFAULT_CONTEXT && !name.starts_with(":.") { name.to_owned() } else { format!(":{context}:{name}") }
}

/// Returns the one spelling of a name. A name without a context gets `context`.
pub(crate) fn qualify(subject: &str, context: &str) -> String {
    let (own, name) = split(subject);
    join(if subject.starts_with(":.") { own } else { context }, name)
}

/// Returns the scopes that apply to a subject or scope, from the widest to its own.
pub(crate) fn scopes(subject: &str) -> [String; 3] {
    [GLOBAL_SCOPE.to_owned(), join(context_of(subject), ""), subject.to_owned()]
}

pub(crate) fn is_in_scope(subject: &str, scope: &str) -> bool {
    let (context, name) = split(scope);
    scope == GLOBAL_SCOPE || subject == scope || name.is_empty() && context_of(subject) == context
}
