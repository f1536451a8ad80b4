//! Tests that run at the end of a simulation and give a broker damaged or outdated files, or malformed messages.

pub(crate) mod corrupt_messages;
pub(crate) mod forged_envelopes;
pub(crate) mod formats;
pub(crate) mod outdated;
pub(crate) mod recovery;

/// A failed robustness test. `stimulus` and `observed` complete the sentence "Broker 1 ...".
#[derive(Debug)]
pub(crate) struct TestFailure {
    pub(crate) stimulus: String,
    pub(crate) expected: String,
    pub(crate) observed: String,
}

impl TestFailure {
    fn new(stimulus: impl Into<String>, expected: impl Into<String>, observed: impl Into<String>) -> Self {
        Self { stimulus: stimulus.into(), expected: expected.into(), observed: observed.into() }
    }
}
