//! Findings: violated properties and their evidence.

use tidelog_properties::Violation;

use crate::report::invariants;

/// A violated property, described for a reader.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize)]
pub struct Finding {
    /// The name of the violated property, such as `lost-write`.
    pub property: String,
    /// A one-sentence description in a Kafka user's terms.
    pub sentence: String,
    /// The observations that demonstrate the violation.
    pub evidence: Vec<String>,
    /// The brokers, Raft groups and clients involved, such as `broker 2`. Used to select related events from the
    /// timeline.
    #[serde(skip)]
    pub about: Vec<String>,
    /// The virtual time of the earliest evidence, in microseconds, if known.
    #[serde(skip)]
    pub around: Option<u64>,
}

impl From<Violation> for Finding {
    fn from(violation: Violation) -> Self {
        let Violation { kind, sentence, mut evidence } = violation;
        let mut about = invariants::groups_in(&sentence);
        about.extend(invariants::brokers_in(&sentence));
        let around = evidence.iter().filter_map(|line| invariants::parse_timestamp(line)).min();
        let sentence = match invariants::explanation_of(kind) {
            Some(explanation) => {
                evidence.insert(0, sentence);
                explanation.to_owned()
            }
            None => sentence,
        };
        Self { property: kind.to_owned(), sentence, evidence, about, around }
    }
}

impl Finding {
    /// A finding about one broker, without further evidence.
    pub(crate) fn of_broker(property: &str, node: impl std::fmt::Display, sentence: String) -> Self {
        let about = vec![format!("broker {node}")];
        Self { property: property.to_owned(), sentence, evidence: Vec::new(), about, around: None }
    }
}
