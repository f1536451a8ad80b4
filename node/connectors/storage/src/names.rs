//! Turns text from records and settings into parts of object names.

pub(crate) use tidelog_store::transport::{escape, url_path};

/// The limit of S3, GCS and Azure on a name.
const NAME_BYTES_MAX: usize = 1024;
/// The limit of HDFS and of local file systems on the text between two slashes.
const SEGMENT_BYTES_MAX: usize = 255;

/// Appends a relative name to a directory, which may be empty.
pub(crate) fn join(directory: &str, name: &str) -> String {
    if directory.is_empty() { name.to_owned() } else { format!("{directory}/{name}") }
}

/// Checks that every store accepts the name, and that it stays below the store's root.
pub(crate) fn validate(name: &str) -> Result<(), String> {
    let problem = if name.len() > NAME_BYTES_MAX {
        format!("is longer than {NAME_BYTES_MAX} bytes")
    } else if name.split('/').any(|segment| segment.len() > SEGMENT_BYTES_MAX) {
        format!("has more than {SEGMENT_BYTES_MAX} bytes between two slashes")
    } else if name.split('/').any(|segment| matches!(segment, "" | "." | "..")) {
        "has a segment that is empty, . or ..".to_owned()
    } else if name.contains(|it: char| it.is_control() || it == '\\') {
        "has a control character or a backslash".to_owned()
    } else {
        return Ok(());
    };
    Err(format!("the object name {:?} {problem}", name.chars().take(100).collect::<String>()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaped_text_is_one_valid_segment() {
        for (text, escaped) in [("..", ".%2E"), ("../a", "..%2Fa"), ("é %\n\\", "%C3%A9%20%25%0A%5C"), ("a.b", "a.b")]
        {
            assert_eq!(escape(text), escaped);
            assert_eq!(validate(escaped), Ok(()));
        }
    }

    #[test]
    fn names_that_leave_the_root_or_are_too_long_are_invalid() {
        for name in ["/a", "a/../b", "a//b", "a\0", &"a".repeat(256), &["a"; 513].join("/")] {
            assert!(validate(name).is_err(), "{name}");
        }
    }
}
