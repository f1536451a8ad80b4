//! Turns the details of a failed compatibility check into sentences.
//!
//! Registries write each as `{errorType:'RULE', description:'TEXT'}`, with further fields. That is not JSON: nothing is
//! escaped, and the quotes differ between the formats.

const QUOTES: [char; 2] = ['\'', '"'];

/// Returns a registry's error message, with any list of incompatibilities as sentences.
pub fn readable(message: &str) -> String {
    let Some((summary, details)) = message.split_once(", details: [") else { return message.to_owned() };
    let reasons = incompatibilities(details);
    if reasons.is_empty() { message.to_owned() } else { format!("{summary}. {}.", reasons.join(". ")) }
}

/// Returns each incompatibility in `details` as a sentence without its period.
pub fn incompatibilities(details: &str) -> Vec<String> {
    // The old schema follows them, and may contain any text.
    let (entries, rest) = details.split_once("{oldSchema").unwrap_or((details, ""));
    let mut reasons: Vec<String> = entries.split("{errorType:").skip(1).filter_map(sentence).collect();
    if let Some((version, _)) = rest.strip_prefix("Version: ").and_then(|rest| rest.split_once('}'))
        && !reasons.is_empty()
    {
        reasons.push(format!("The old schema is version {version}"));
    }
    reasons
}

fn sentence(entry: &str) -> Option<String> {
    let (head, text) = entry.split_once(", description:")?;
    let text = text.split_once(", additionalInfo:").map_or(text, |(text, _)| text);
    let text = unquote(text.trim_end_matches([' ', ',', ']', '}'])).trim_end_matches('.');
    Some(match head.split_once(", path:") {
        Some((rule, path)) => format!("{}: {text} ({})", unquote(path), unquote(rule)),
        None => format!("{text} ({})", unquote(head)),
    })
}

fn unquote(text: &str) -> &str {
    let text = text.strip_prefix(QUOTES).unwrap_or(text);
    text.strip_suffix(QUOTES).unwrap_or(text)
}
