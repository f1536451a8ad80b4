//! By what a failure is known again when its run, or the source, was changed.

use crate::report::invariants;
use crate::report::verdict::{Outcome, Verdict};

/// So many words of a panic tell it from others of its file.
const WORDS: usize = 8;

/// The rule that was broken, and of what kind of thing.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Fingerprint {
    verdict: Verdict,
    property: String,
    /// `controller`, `partition`, `broker`, or nothing; of a panic, its file and first words.
    of: String,
}

impl Fingerprint {
    /// Of the gravest finding; none if the run did not fail.
    pub fn of(outcome: &Outcome) -> Option<Self> {
        let verdict = outcome.verdict;
        let (property, of) = match (verdict, outcome.findings.first()) {
            (Verdict::Pass | Verdict::Vacuous, _) => return None,
            (_, None) => (verdict.name().to_owned(), String::new()),
            (Verdict::Panic, Some(finding)) => (finding.property.clone(), of_panic(&finding.sentence)),
            (_, Some(finding)) => (finding.property.clone(), invariants::kind_of(&finding.about).to_owned()),
        };
        Some(Self { verdict, property, of })
    }
}

/// Of `WHO: WORDS (FILE:LINE)`, what neither another run, nor an edit of the file, nor another machine changes.
fn of_panic(sentence: &str) -> String {
    let (said, place) = sentence.rsplit_once(" (").unwrap_or((sentence, ""));
    let path = place.rsplit_once(':').map_or(place, |(path, _)| path);
    let file = path.rsplit_once("src/").map_or(path, |(_, file)| file);
    let said = said.split_once(": ").map_or(said, |(_, said)| said);
    let said = said.split_once("` failed: ").map_or(said, |(_, said)| said).lines().next().unwrap_or_default();
    let plain = |word: &&str| word.chars().all(|letter| letter.is_ascii_lowercase());
    let words: Vec<&str> = said.split_whitespace().filter(plain).take(WORDS).collect();
    format!("{file} ({})", words.join(" "))
}

impl std::fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.of.as_str() {
            "" => f.write_str(&self.property),
            of => write!(f, "{} of {of}", self.property),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_the_same_in_another_line_and_with_other_numbers() {
        let one = of_panic("broker 1 broke one: group 7 is out of range (/a/src/b/raft-0.7/src/log.rs:10)");
        assert_eq!(one, "log.rs (group is out of range)");
        assert_eq!(one, of_panic("broker 2 broke one: group 9 is out of range (/c/raft-0.7/src/log.rs:12)"));
        assert_ne!(one, of_panic("broker 2 broke one: group 9 is gone (/c/raft-0.7/src/log.rs:12)"));
    }
}
