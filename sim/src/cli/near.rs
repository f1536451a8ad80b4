//! Suggestions for a misspelled name.

/// The `count` names that are most similar to `input`, best match first.
pub(crate) fn nearest<'a>(input: &str, known: impl Iterator<Item = &'a str>, count: usize) -> Vec<&'a str> {
    // A substring is a good match, however many characters are missing.
    let distance = |name: &str| match name.contains(input) || input.contains(name) {
        true => 1,
        false => edit_distance(input, name),
    };
    let mut ranked: Vec<(usize, &str)> = known.map(|name| (distance(name), name)).collect();
    ranked.sort_unstable();
    ranked.into_iter().take(count).map(|(_, name)| name).collect()
}

/// The Levenshtein distance between two strings.
fn edit_distance(one: &str, other: &str) -> usize {
    let mut row: Vec<usize> = (0..=other.chars().count()).collect();
    for (above, a) in one.chars().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], above + 1);
        for (at, b) in other.chars().enumerate() {
            let replaced = diagonal + usize::from(a != b);
            diagonal = row[at + 1];
            row[at + 1] = replaced.min(row[at] + 1).min(diagonal + 1);
        }
    }
    row.last().copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closest_name_is_suggested_first() {
        assert_eq!(
            (edit_distance("kitten", "sitting"), edit_distance("", "abc"), edit_distance("abc", "abc")),
            (3, 3, 0)
        );
        let known = ["vote-before-sync", "ack-before-sync", "recycle-early", "vote-forgotten"];
        assert_eq!(nearest("ack-befor-sync", known.into_iter(), 2), ["ack-before-sync", "vote-before-sync"]);
        assert_eq!(nearest("recycle", known.into_iter(), 1), ["recycle-early"]);
    }
}
