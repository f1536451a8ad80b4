//! The rules of a data contract, such as the encryption of a field. A registry returns them with a schema, and leaves
//! it to each client to run them. This crate runs none, so a schema refuses the work that needs one, as Confluent's
//! serializers do for a rule whose executor they lack.

use serde_json::Value as Json;

use crate::error::{ValueError, excerpt};

/// What a rule applies to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Usage {
    /// Writing a record with the schema.
    Write,
    /// Reading a record with the schema.
    Read,
    /// Converting a record of an earlier version to the schema.
    Upgrade,
}

/// The first rule that each [`Usage`] needs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Rules(Vec<(Usage, String)>);

impl Rules {
    /// Reads the `ruleSet` of a registry's response.
    pub(crate) fn parse(rule_set: &Json) -> Self {
        if matches!(rule_set["enableAt"].as_str(), Some("GATEWAY" | "SERVER" | "NONE")) {
            return Self::default();
        }
        let needed = [Usage::Write, Usage::Read, Usage::Upgrade].into_iter().filter_map(|usage| {
            let lists: &[&str] =
                if usage == Usage::Upgrade { &["migrationRules"] } else { &["domainRules", "encodingRules"] };
            let rule = lists.iter().find_map(|list| {
                rule_set[list].as_array()?.iter().find(|rule| is_needed(rule, usage, *list == "encodingRules"))
            })?;
            let text = |name: &str| excerpt(rule[name].as_str().unwrap_or("?"));
            Some((usage, format!("{} of type {}", text("name"), text("type"))))
        });
        Self(needed.collect())
    }

    pub(crate) fn check(&self, usage: Usage) -> Result<(), ValueError> {
        let Some((_, rule)) = self.0.iter().find(|(known, _)| *known == usage) else { return Ok(()) };
        let action = if usage == Usage::Write { "write" } else { "read" };
        Err(ValueError::new(format!(
            "the schema has the rule {rule}, and tidelog cannot run rules: {action} these records with a client that \
             can, or disable the rule"
        )))
    }
}

fn is_needed(rule: &Json, usage: Usage, changes_encoding: bool) -> bool {
    let applies = match (rule["mode"].as_str(), usage) {
        (Some("WRITE"), _) => usage == Usage::Write,
        (Some("READ"), _) => usage == Usage::Read,
        (Some("DOWNGRADE"), _) => false,
        _ => true,
    };
    // A rule for both directions may have an action for each.
    let mut actions = rule["onFailure"].as_str().unwrap_or_default().split(',');
    let action = if usage == Usage::Read { actions.next_back() } else { actions.next() };
    // A reader may go on with an encrypted field, but a writer must never store the plain one.
    let transforms_output = usage == Usage::Write && rule["kind"] != "CONDITION";
    let is_optional = action.map(str::trim) == Some("NONE") && !transforms_output && !changes_encoding;
    applies && rule["disabled"] != true && !is_optional
}
