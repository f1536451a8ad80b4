//! Suggestions for a misspelled name.

/// The `count` names that are most similar to `input`, best match first.
pub(crate) fn nearest<'a>(input: &str, known: impl Iterator<Item = &'a str>, count: usize) -> Vec<&'a str> {
    // A substring is a good match, however many characters are missing.
    let distance = |name: &str| match name.contains(input) || input.contains(name) {
        true => 1,
        false => strsim::levenshtein(input, name),
    };
    let mut ranked: Vec<(usize, &str)> = known.map(|name| (distance(name), name)).collect();
    ranked.sort_unstable();
    ranked.into_iter().take(count).map(|(_, name)| name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closest_name_is_suggested_first() {
        let known = ["vote-before-sync", "ack-before-sync", "recycle-early", "vote-forgotten"];
        assert_eq!(nearest("ack-befor-sync", known.into_iter(), 2), ["ack-before-sync", "vote-before-sync"]);
        assert_eq!(nearest("recycle", known.into_iter(), 1), ["recycle-early"]);
    }
}
