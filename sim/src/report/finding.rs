//! What is wrong with a run: a promise that was broken, and the facts that prove it.

use tidelog_properties::Violation;

use crate::report::invariants;

/// What is wrong, so that a person can understand it.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize)]
pub struct Finding {
    /// The property that does not hold, by name.
    pub property: String,
    /// One sentence in a Kafka user's words.
    pub sentence: String,
    /// The facts that prove it.
    pub evidence: Vec<String>,
    /// Words by which the moments are found that led to it.
    #[serde(skip)]
    pub about: Vec<String>,
    /// When it began, if that is known: virtual microseconds.
    #[serde(skip)]
    pub around: Option<u64>,
}

impl From<Violation> for Finding {
    fn from(violation: Violation) -> Self {
        let Violation { kind, sentence, mut evidence } = violation;
        let mut about = invariants::groups_in(&sentence);
        about.extend(invariants::brokers_in(&sentence));
        let around = evidence.iter().filter_map(|line| invariants::moment_of(line)).min();
        let sentence = match invariants::for_users(kind) {
            Some(words) => {
                evidence.insert(0, sentence);
                words.to_owned()
            }
            None => sentence,
        };
        Self { property: kind.to_owned(), sentence, evidence, about, around }
    }
}

impl Finding {
    /// One about a broker, of which the sentence says all.
    pub(crate) fn of_broker(property: &str, node: impl std::fmt::Display, sentence: String) -> Self {
        let about = vec![format!("broker {node}")];
        Self { property: property.to_owned(), sentence, evidence: Vec::new(), about, around: None }
    }
}
