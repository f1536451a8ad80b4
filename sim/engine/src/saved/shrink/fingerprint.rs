//! Fingerprints identify a failure across changes to its run or to the source code.

use crate::report::invariants;
use crate::report::partition_names::METADATA_LOG;
use crate::report::verdict::{Outcome, Verdict};

/// The number of words of a panic message that distinguish it from other panics in the same file.
const PANIC_WORDS: usize = 8;

/// The violated property and the kind of its subject.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Fingerprint {
    verdict: Verdict,
    property: String,
    /// `controller`, `partition`, `broker`, or empty. For a panic, its file and the first words of its message.
    of: String,
}

impl Fingerprint {
    /// The fingerprint of the most severe finding, or `None` if the run did not fail.
    pub fn of(outcome: &Outcome) -> Option<Self> {
        let verdict = outcome.verdict;
        let (property, of) = match (verdict, outcome.findings.first()) {
            (Verdict::Pass | Verdict::Vacuous, _) => return None,
            (_, None) => (verdict.name().to_owned(), String::new()),
            (Verdict::Panic, Some(finding)) => (finding.property.clone(), panic_signature(&finding.sentence)),
            // The first wait that is found in a stuck run changes as the run is shrunk.
            (_, Some(finding)) if finding.property == "stuck" => (finding.property.clone(), String::new()),
            (_, Some(finding)) => (finding.property.clone(), invariants::kind_of(&finding.about).to_owned()),
        };
        Some(Self { verdict, property, of })
    }
}

/// Reduces `SUBJECT: MESSAGE (FILE:LINE)` to the parts that do not depend on the run, the line number or the build
/// path.
fn panic_signature(sentence: &str) -> String {
    let (message, location) = sentence.rsplit_once(" (").unwrap_or((sentence, ""));
    let path = location.rsplit_once(':').map_or(location, |(path, _)| path);
    let file = path.rsplit_once("src/").map_or(path, |(_, file)| file);
    let message = message.split_once(": ").map_or(message, |(_, message)| message);
    let message =
        message.split_once("` failed: ").map_or(message, |(_, message)| message).lines().next().unwrap_or_default();
    // Like a partition's name, this one says where the panic happened in one run.
    let message = message.replace(METADATA_LOG, "").replace("The metadata log", "");
    let plain = |word: &&str| word.chars().all(|letter| letter.is_ascii_lowercase());
    let words: Vec<&str> = message.split_whitespace().filter(plain).take(PANIC_WORDS).collect();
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
    fn panic_signature_ignores_which_raft_group_is_named() {
        for name in ["topic-0-1", "the metadata log", "The metadata log"] {
            let sentence = format!("broker 1 panicked: {name} has a gap (src/log.rs:10)");
            assert_eq!(panic_signature(&sentence), "log.rs (has a gap)");
        }
    }

    #[test]
    fn panic_signature_ignores_line_numbers_and_values() {
        let one = panic_signature("broker 1 panicked: group 7 is out of range (/a/src/b/raft-0.7/src/log.rs:10)");
        assert_eq!(one, "log.rs (group is out of range)");
        assert_eq!(one, panic_signature("broker 2 panicked: group 9 is out of range (/c/raft-0.7/src/log.rs:12)"));
        assert_ne!(one, panic_signature("broker 2 panicked: group 9 is gone (/c/raft-0.7/src/log.rs:12)"));
    }
}
