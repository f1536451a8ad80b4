//! Checks topic names that come from settings or from an external system.

use tidelog_sdk::Key;
use tidelog_sdk::protocol::FRAME_BYTES_MAX;

const LENGTH_MAX: usize = 249;

/// Defines the setting by which the topics that the worker creates for a source accept its largest records. It allows
/// 1 MiB for what the converters add.
pub fn size_key() -> Key {
    let doc = "The max.message.bytes of the topics that the worker creates. The default fits the largest rows.";
    crate::settings::long("topic.creation.default.max.message.bytes", FRAME_BYTES_MAX as i64 + (1 << 20), doc)
}

fn is_legal(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '.' | '_' | '-')
}

/// Checks that Kafka accepts the name.
pub fn validate(name: &str) -> Result<(), String> {
    if matches!(name, "" | "." | "..") || name.len() > LENGTH_MAX || !name.chars().all(is_legal) {
        let shown: String = name.chars().take(LENGTH_MAX).collect();
        return Err(format!("{shown:?} is not a topic name: use 1 to {LENGTH_MAX} letters, digits, '.', '_' and '-'"));
    }
    Ok(())
}

/// Returns a name that Kafka accepts: other characters become `_`, and a long name is cut.
pub fn sanitize(name: &str) -> String {
    if matches!(name, "" | "." | "..") {
        return "_".repeat(name.len().max(1));
    }
    name.chars().take(LENGTH_MAX).map(|it| if is_legal(it) { it } else { '_' }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_invalid_name_is_valid_once_sanitized() {
        for name in ["", "..", "a b/ü", &"x".repeat(250)] {
            assert!(validate(name).is_err(), "{name}");
            assert_eq!(validate(&sanitize(name)), Ok(()));
        }
        assert_eq!(sanitize("shop.public.order-lines ü"), "shop.public.order-lines__");
    }
}
