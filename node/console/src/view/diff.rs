//! Shows the lines in which two texts differ.

use maud::{Html, html};
use tidelog_html::escape;

/// The unchanged lines around a change.
const CONTEXT_LINES: usize = 3;
/// Beyond this many pairs of lines, the part between the first and the last change is shown as replaced.
const PAIRS_MAX: usize = 1_000_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Edit {
    Kept,
    Removed,
    Added,
}

/// In JSON, a member that gets a successor also gets a comma.
fn is_same(a: &str, b: &str) -> bool {
    a.trim_end_matches(',') == b.trim_end_matches(',')
}

/// Returns the lines of both texts, and keeps a longest common subsequence of them.
fn edits<'a>(old: &[&'a str], new: &[&'a str]) -> Vec<(Edit, &'a str)> {
    let start = old.iter().zip(new).take_while(|(a, b)| is_same(a, b)).count();
    let end = old[start..].iter().rev().zip(new[start..].iter().rev()).take_while(|(a, b)| is_same(a, b)).count();
    let removed = &old[start..old.len() - end];
    let added = &new[start..new.len() - end];
    let mut all: Vec<_> = new[..start].iter().map(|line| (Edit::Kept, *line)).collect();
    let (mut i, mut j) = (0, 0);
    if removed.len() * added.len() <= PAIRS_MAX {
        // The length of the longest common subsequence of `removed[i..]` and `added[j..]`.
        let mut common = vec![vec![0_u16; added.len() + 1]; removed.len() + 1];
        for (i, a) in removed.iter().enumerate().rev() {
            for (j, b) in added.iter().enumerate().rev() {
                common[i][j] =
                    if is_same(a, b) { common[i + 1][j + 1] + 1 } else { common[i + 1][j].max(common[i][j + 1]) };
            }
        }
        while i < removed.len() && j < added.len() {
            let edit = match is_same(removed[i], added[j]) {
                true => Edit::Kept,
                false if common[i + 1][j] >= common[i][j + 1] => Edit::Removed,
                false => Edit::Added,
            };
            all.push((edit, if edit == Edit::Removed { removed[i] } else { added[j] }));
            i += usize::from(edit != Edit::Added);
            j += usize::from(edit != Edit::Removed);
        }
    }
    all.extend(removed[i..].iter().map(|line| (Edit::Removed, *line)));
    all.extend(added[j..].iter().map(|line| (Edit::Added, *line)));
    all.extend(new[new.len() - end..].iter().map(|line| (Edit::Kept, *line)));
    all
}

/// Shows the changed lines with a few others around them, and at most `lines_max` in all.
pub(crate) fn diff(old: &str, new: &str, lines_max: usize) -> Html {
    let all = edits(&Vec::from_iter(old.lines()), &Vec::from_iter(new.lines()));
    let is_near_change = |at: &usize| {
        let around = at.saturating_sub(CONTEXT_LINES)..all.len().min(at + CONTEXT_LINES + 1);
        all[around].iter().any(|(edit, _)| *edit != Edit::Kept)
    };
    let shown: Vec<usize> = (0..all.len()).filter(is_near_change).collect();
    html! {
        @if shown.is_empty() {
            p.muted { "The texts are equal." }
        } @else {
            pre #diff .diff tabindex="0" {
                @for (nth, at) in shown.iter().take(lines_max).enumerate() {
                    @if nth > 0 && shown[nth - 1] + 1 < *at { span.muted { "…" } }
                    @match all[*at] {
                        (Edit::Kept, line) => span { "  " (escape(line)) },
                        (Edit::Removed, line) => del { "- " (escape(line)) },
                        (Edit::Added, line) => ins { "+ " (escape(line)) },
                    }
                }
            }
            @if shown.len() > lines_max { p.muted { "The further differences are not shown." } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Edit::{Added, Kept, Removed};
    use super::*;

    #[test]
    fn common_lines_are_kept_whatever_their_commas() {
        let found = edits(&["a", "b", "c", "d", "e"], &["a,", "c", "x", "d,", "y", "e"]);
        let expected =
            [(Kept, "a,"), (Removed, "b"), (Kept, "c"), (Added, "x"), (Kept, "d,"), (Added, "y"), (Kept, "e")];
        assert_eq!(found, expected);
        assert_eq!(edits(&["a"], &["a", "a"]), [(Kept, "a"), (Added, "a")]);
    }
}
