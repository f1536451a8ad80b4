//! Finds out which configs a target cluster refuses, so that the mirror can leave them out.
//!
//! Brokers word their errors differently, and most name only the first config. So after a refusal, the target validates
//! the request once without configs, and once with each config alone.

use tidelog_client::{Failure, Operation};
use tidelog_protocol::kafka::ErrorCode;

use crate::clients::{CallResult, has_code};

/// A config to set, or with `None` to reset.
pub(super) type ConfigChange = (String, Option<String>);

/// Returns whether a config may be the cause of a failure.
pub(super) fn is_refusal(failure: &Failure) -> bool {
    has_code(failure, &[ErrorCode::InvalidConfig, ErrorCode::PolicyViolation, ErrorCode::InvalidRequest])
}

/// Returns the validations for a refused request. `request` builds that request with other configs.
pub(super) fn validations(configs: &[ConfigChange], request: impl Fn(&[ConfigChange]) -> Operation) -> Vec<Operation> {
    let subsets = [&[][..]].into_iter().chain(configs.chunks(1));
    subsets.map(|subset| Operation::ValidateOnly { operation: Box::new(request(subset)) }).collect()
}

/// Removes the refused configs, given the results of [`validations`]. Returns their names, each with the target's error.
pub(super) fn remove_refused(configs: &mut Vec<ConfigChange>, results: &[CallResult]) -> Vec<(String, String)> {
    // A policy may refuse the topic for another reason, and then it refuses every config too.
    let [Ok(_), results @ ..] = results else { return Vec::new() };
    let mut refused = Vec::new();
    for (config, result) in std::mem::take(configs).into_iter().zip(results) {
        match result {
            Err(failure) if is_refusal(failure) => refused.push((config.0, failure.to_string())),
            Ok(_) | Err(_) => configs.push(config),
        }
    }
    refused
}

#[cfg(test)]
mod tests {
    use tidelog_client::Outcome;

    use super::*;

    #[test]
    fn configs_stay_if_the_topic_is_refused_without_them_or_a_validation_gets_no_verdict() {
        let failure = |error| Err(Failure::Definite { error, message: "no".to_owned() });
        let mut configs = vec![("a".to_owned(), None), ("b".to_owned(), None)];
        assert_eq!(remove_refused(&mut configs, &[ErrorCode::PolicyViolation; 3].map(failure)), []);
        let results = [Ok(Outcome::Altered), failure(ErrorCode::RequestTimedOut), failure(ErrorCode::PolicyViolation)];
        assert_eq!(remove_refused(&mut configs, &results)[0].0, "b");
        assert_eq!(configs, [("a".to_owned(), None)]);
    }
}
