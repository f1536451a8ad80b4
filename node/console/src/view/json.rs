//! Colours the names and values of JSON.

use std::sync::LazyLock;

use maud::{Html, html};
use regex::Regex;

/// A string with the colon that follows a name, a number or keyword, or the punctuation between them. Together they
/// match any text, so nothing is lost.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"(?s)"(\\.|[^"])*"?:?|[-+.0-9a-zE]+|[^-+.0-9a-zE"]+"#).expect("the pattern is valid")
});

pub(crate) fn highlight(json: &str) -> Html {
    html! {
        @for token in TOKEN.find_iter(json).map(|token| token.as_str()) {
            @match token.as_bytes() {
                [b'"', .., b':'] => span.json-name { (token) },
                [b'"', ..] => span.json-string { (token) },
                [b'-' | b'0'..=b'9' | b'a'..=b'z', ..] => span.json-literal { (token) },
                _ => (token),
            }
        }
    }
}
