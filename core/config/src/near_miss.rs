//! Compares the name of a field with one that a user has listed in order to hide it.

/// Returns whether two names differ at most in case and punctuation, as `tax_id` and `taxId` do.
pub fn is_variant(a: &str, b: &str) -> bool {
    a == b || (letters(a).eq(letters(b)) && letters(a).next().is_some())
}

/// Returns whether two names are [variants](is_variant), or one may be the other with a typing error.
pub fn is_near(a: &str, b: &str) -> bool {
    let lengths = [a, b].map(|name| letters(name).count());
    // Short names such as `id` and `ip` are always close to each other.
    let edits_max = match lengths[0].min(lengths[1]) {
        ..3 => return is_variant(a, b),
        3..8 => 1,
        _ => 2,
    };
    lengths[0].abs_diff(lengths[1]) <= edits_max
        && strsim::osa_distance(&String::from_iter(letters(a)), &String::from_iter(letters(b))) <= edits_max
}

fn letters(name: &str) -> impl Iterator<Item = char> {
    name.chars().filter(|letter| letter.is_alphanumeric()).flat_map(char::to_lowercase)
}
