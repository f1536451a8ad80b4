//! The names that log rotation gives to old files.

/// The extensions of compressed files. The host can decompress only the first.
const COMPRESSED: [&str; 7] = [".gz", ".bz2", ".lz4", ".xz", ".Z", ".zip", ".zst"];

/// The number of digits from which a suffix is taken for a date.
const DATE_DIGITS_MIN: usize = 6;

fn without_compression(name: &str) -> &str {
    COMPRESSED.iter().find_map(|extension| name.strip_suffix(extension)).unwrap_or(name)
}

pub(super) fn is_compressed(name: &str) -> bool {
    without_compression(name) != name
}

pub(super) fn is_readable(name: &str) -> bool {
    !is_compressed(name) || name.ends_with(COMPRESSED[0])
}

/// Returns whether `name` is that of a compressed file whose original still exists, so that it may be incomplete.
pub(super) fn is_compressed_copy(name: &str, exists: impl Fn(&str) -> bool) -> bool {
    is_compressed(name) && exists(without_compression(name))
}

/// Returns whether `name` is `live` with a number or date after it or before its extension.
///
/// A short number needs a dot before it, because `app-2.log` may well be the live log of another process.
pub(super) fn is_rotated(live: &str, name: &str) -> bool {
    let name = without_compression(name);
    let (stem, extension) = live.split_at(live.rfind('.').unwrap_or(live.len()));
    let inserted = [name.strip_prefix(live), name.strip_prefix(stem).and_then(|rest| rest.strip_suffix(extension))];
    inserted.into_iter().flatten().any(|inserted| {
        let digits = inserted.bytes().filter(u8::is_ascii_digit).count();
        let is_separated = inserted.starts_with('.') || (inserted.starts_with(['-', '_']) && digits >= DATE_DIGITS_MIN);
        is_separated && digits > 0 && inserted.bytes().all(|byte| byte.is_ascii_digit() || b"._-:TZ".contains(&byte))
    })
}

/// Returns whether `name` is one that people give to a manual copy of `live`.
pub(super) fn is_backup(live: &str, name: &str) -> bool {
    let suffix = without_compression(name).strip_prefix(live);
    suffix.is_some_and(|suffix| [".bak", ".backup", ".old", ".orig", ".prev", ".save"].contains(&suffix))
}

/// Returns a name with each number replaced by `0`. The files of one rotation scheme have the same pattern.
pub(super) fn pattern(name: &str) -> Vec<u8> {
    let bytes = without_compression(name).bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte });
    let mut pattern: Vec<u8> = bytes.collect();
    pattern.dedup_by(|next, previous| *next == b'0' && *previous == b'0');
    pattern
}

/// Returns the digits that `name` has in addition to those of `live`, as one number.
pub(super) fn number(live: &str, name: &str) -> u128 {
    let name = without_compression(name);
    let shared = live.bytes().zip(name.bytes()).take_while(|(one, other)| one == other).count();
    let digits = name.bytes().skip(shared).filter(u8::is_ascii_digit);
    digits.fold(0, |number, digit| number.saturating_mul(10).saturating_add(u128::from(digit - b'0')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_from_common_rotation_tools_are_recognized() {
        for name in ["app.log.1", "app.log.2.gz", "app.log-20260301", "app.1.log", "app-2026-03-01T09-15-04.log.gz"] {
            assert!(is_rotated("app.log", name), "{name}");
        }
        for name in ["app.log", "app.log.gz", "app.log.bak", "app-2.log", "app2.log", "app.err.1", "myapp.log.1"] {
            assert!(!is_rotated("app.log", name), "{name}");
        }
        assert_eq!((pattern("app-12.log.gz"), number("app7.log", "app7.log.12.bz2")), (pattern("app-3.log"), 12));
    }
}
